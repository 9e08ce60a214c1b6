//! Finds a reader schema for the columns that the plan's lacks, for example because the subject did
//! not exist yet: the nearest version before the writer's that names them.

use std::sync::Arc;

use leat_schema::Schema;
use leat_values::value::Type;

use super::{Fit, ReadColumn};

/// An earlier version of a writer's schema, and the columns that are resolved to it.
pub(super) struct Ancestor<'a> {
    pub(super) id: i32,
    pub(super) schema: Arc<Schema>,
    pub(super) columns: Vec<ReadColumn<'a>>,
}

/// Moves the columns that a version of `ancestors` names better than the writer's schema does, and
/// the reader's not at all. `type_name` is that of the writer's message.
pub(super) fn split_off<'a>(
    columns: &mut Vec<ReadColumn<'a>>,
    (writer, type_name): (&Schema, Option<&str>),
    reader: Option<&Schema>,
    is_unwrapped: bool,
    mut ancestors: impl Iterator<Item = (i32, Arc<Schema>)>,
) -> Vec<Ancestor<'a>> {
    let mut pending = Vec::new();
    for column in columns.iter() {
        let data_type = column.data_type.clone();
        let payload = if is_unwrapped { data_type } else { Type::Struct(vec![(column.name.to_owned(), data_type)]) };
        let fit = Fit::of(writer, type_name, &payload);
        if !fit.is_complete(&payload) && reader.is_none_or(|reader| Fit::of(reader, None, &payload).count() == 0) {
            pending.push((*column, payload, fit));
        }
    }
    let mut found = Vec::new();
    while !pending.is_empty()
        && let Some((id, schema)) = ancestors.next().filter(|(_, it)| it.schema_type() == writer.schema_type())
    {
        let named = pending.extract_if(.., |(_, payload, fit)| Fit::of(&schema, type_name, payload).extends(fit));
        let named: Vec<ReadColumn<'a>> = named.map(|(column, ..)| column).collect();
        if !named.is_empty() {
            columns.retain(|column| named.iter().all(|it| it.slot != column.slot));
            found.push(Ancestor { id, schema, columns: named });
        }
    }
    found
}
