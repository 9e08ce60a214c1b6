//! Gives a column the type that release 0.3.0 inferred, in the catalog of one statement.

use std::sync::Arc;

use leat_values::expr::Expr;
use leat_values::value::Type;

use crate::compile::catalog::Definition;
use crate::compile::logical::changed::ChangedColumn;
use crate::compile::schemas::declarable;
use crate::notice::{Code, Notice};

impl<'a> ChangedColumn<'a> {
    /// The column without its records that have no fields, which that release left out. `None` if it has none.
    pub(super) fn without_empty_records(&self) -> Option<ChangedColumn<'a>> {
        let encoding = self.source.value_format.schema_format()?.encoding;
        let released_type = declarable(self.released_type.clone()?, encoding, &mut Vec::new());
        (released_type != self.released_type).then_some(ChangedColumn { released_type, ..*self })
    }

    pub(super) fn name(&self) -> &str {
        &self.source.columns[self.index].name
    }

    pub(super) fn has_interval(&self) -> bool {
        self.source.columns[self.index].logical_type.contains(&|it| it.data_type().in_millis() == Type::Interval)
    }

    /// Gives the column its released type, if the definition is its source or a view of that.
    pub(super) fn apply(&self, definition: &mut Definition) {
        if let Some(view) = &mut definition.view {
            return Arc::make_mut(view).inputs.iter_mut().for_each(|input| self.apply(input));
        }
        let is_source = definition.name == self.source.name;
        let Some(index) = definition.columns.iter().position(|it| is_source && it.name == self.name()) else { return };
        let Some(released_type) = &self.released_type else { return remove_column(definition, index) };
        let column = &mut definition.columns[index];
        (column.data_type, column.logical_type) = (released_type.data_type(), released_type.clone());
        if is_event_time(definition, index) {
            definition.time_column = definition.columns.iter().position(|column| column.data_type == Type::Timestamp);
            definition.event_time = definition.time_column.map(Expr::Column);
        }
    }

    pub(super) fn notice(&self) -> Notice {
        let effect = match (!self.is_unsigned, is_event_time(self.source, self.index)) {
            (true, true) => "It is then not the event time. The type of a declared column is never changed",
            (true, false) => "The type of a declared column is never changed",
            (false, _) => "Values from 2^63 on do not fit: to keep them, cast it to DECIMAL(20, 0)",
        };
        let (name, source) = (self.name(), &self.source.name);
        let Some(released_type) = &self.released_type else {
            return Notice::new(
                Code::Compatibility,
                format!("'{name}' of {source} has no fields, and is left out as in release 0.3.0."),
            );
        };
        let released = leat_values::expr::shorten(&released_type.to_string());
        Notice::new(
            Code::Compatibility,
            format!(
                "The statement uses '{name}' of {source} as a {released}, so it is read as in release 0.3.0. \
                 {effect}."
            ),
        )
    }
}

/// The definition has no computed columns.
fn remove_column(definition: &mut Definition, index: usize) {
    let new_index = |old: usize| old - usize::from(old > index);
    definition.columns.remove(index);
    definition.time_column = definition.time_column.map(new_index);
    definition.event_time.iter_mut().for_each(|time| time.map_columns(&new_index));
    definition.constraints.retain(|it| it.column != index);
    definition.constraints.iter_mut().for_each(|it| it.column = new_index(it.column));
}

fn is_event_time(definition: &Definition, column: usize) -> bool {
    let mut is_used = definition.time_column == Some(column);
    if let Some(time) = &definition.event_time {
        time.for_each_column(&mut |other| is_used |= other == column);
    }
    is_used
}
