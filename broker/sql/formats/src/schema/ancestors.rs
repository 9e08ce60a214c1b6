//! Finds a reader schema for the columns that the plan's lacks, for example because the subject did
//! not exist yet: the nearest version before the writer's that names them. That version may be of
//! another subject, so it counts only for fields that have been renamed since, and not for removed ones.

use std::collections::BTreeSet;
use std::sync::Arc;

use leat_schema::Schema;
use leat_schema::avro::{Kind, Name};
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
    let (mut found, mut aliases) = (Vec::new(), BTreeSet::new());
    add_aliases(writer, &mut aliases);
    while !pending.is_empty()
        && let Some((id, schema)) = ancestors.next().filter(|(_, it)| it.schema_type() == writer.schema_type())
    {
        let named = pending.extract_if(.., |(_, payload, fit)| {
            let earlier = Fit::of(&schema, type_name, payload);
            let may_be_renamed = |name: &String| match writer {
                Schema::Avro(_) => aliases.contains(&name.to_ascii_lowercase()),
                // Only its members identify a oneof.
                Schema::Protobuf(_) | Schema::Json(_) => true,
            };
            earlier.extends(fit)
                && (fit.renames(&earlier) || earlier.unnumbered_beyond(fit).into_iter().any(may_be_renamed))
        });
        let named: Vec<ReadColumn<'a>> = named.map(|(column, ..)| column).collect();
        add_aliases(&schema, &mut aliases);
        if !named.is_empty() {
            columns.retain(|column| named.iter().all(|it| it.slot != column.slot));
            found.push(Ancestor { id, schema, columns: named });
        }
    }
    found
}

/// Adds the aliases of Avro's fields and types, in lower case and without a namespace.
fn add_aliases(schema: &Schema, aliases: &mut BTreeSet<String>) {
    let Schema::Avro(schema) = schema else { return };
    for node in schema.nodes() {
        if let Kind::Record(record) = &node.kind {
            aliases.extend(record.fields.iter().flat_map(|it| &it.aliases).map(|it| it.to_ascii_lowercase()));
        }
        let of_type = node.kind.name().into_iter().flat_map(Name::aliases);
        aliases.extend(of_type.filter_map(|it| it.rsplit('.').next()).map(str::to_ascii_lowercase));
    }
}
