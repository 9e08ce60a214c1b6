//! The steps of [coercions](crate::compile::coercion) that need the whole graph.

use leat_plan::{Column, Format, Source};

use super::Binder;
use super::relation::Selection;
use crate::compile::coercion::encoded_type;
use crate::compile::coercion::output::OutputTypes;
use crate::compile::source::Options;
use crate::notice::{Code, Notice};
use crate::optimize::encoded;
use crate::sql::CreateAs;

impl Binder<'_> {
    /// Gives the results of a pipeline the types that it writes.
    pub(super) fn coerce_output(&mut self, create: &CreateAs, selection: &mut Selection) {
        self.trace(&mut selection.relation);
        if !selection.relation.scope.rules.has_coercible_columns {
            return;
        }
        let default = match selection.relation.record.has_nullable_key() && !self.is_append_only(&selection.relation) {
            true => Format::Json,
            false => self.default_output(selection).key_format,
        };
        let key_format = Options(&create.settings).format(&["key_format", "key.format", "format"], default, false).ok();
        let types = OutputTypes {
            lineage: selection.relation.scope.lineage.clone(),
            sources: self.sources(),
            session: self.session,
            has_kafka_key: key_format == Some(Format::Kafka) && !self.is_materialized_view,
        };
        self.omit_empty_records(selection, &types.omitted(&selection.fields.value));
        let notices = types.apply(&mut selection.fields.key, &mut selection.fields.value);
        notices.into_iter().for_each(|notice| self.context.note(notice));
    }

    /// Removes the values at these ascending positions.
    pub(super) fn omit_empty_records(&self, selection: &mut Selection, positions: &[usize]) {
        for &position in positions.iter().rev() {
            let name = selection.fields.remove_value(position).name;
            let message = format!("'{name}' has no fields, and is left out, because the target lacks it.");
            self.context.note(Notice::new(Code::Compatibility, message));
        }
    }

    /// Lets the scans read the fields that coercions need as they are encoded.
    pub(super) fn read_encoded_fields(&mut self) {
        let sources = || self.scans.iter().map(|site| &site.definition);
        if sources().flat_map(|it| &it.columns).flat_map(|it| it.coercions.iter().flatten()).all(|it| !it.reads_field())
        {
            return;
        }
        let type_of = |source: &Source, column: &Column| {
            let definition = sources().find(|it| it.name == source.name && !it.has_change_events())?;
            encoded_type(
                definition.columns.iter().find(|it| it.origin == column.origin && it.data_type == column.data_type)?,
            )
        };
        for notice in encoded::resolve(&mut self.graph, &type_of) {
            self.context.note(notice);
        }
    }
}
