//! Relates columns, which have the names of a reader schema, to the fields of another version.

use leat_plan::Mapping;
use leat_schema::Schema;
use leat_values::value::Type;

use super::{Lineage, avro, protobuf};

/// The most fields without a column that are listed.
const UNREAD_MAX: usize = 1_000;

/// The paths of the fields that no column stands for.
#[derive(Debug, Default)]
pub(super) struct UnreadFields(pub(super) Vec<String>);

impl UnreadFields {
    pub(super) fn add(&mut self, path: String) {
        if self.0.len() < UNREAD_MAX {
            self.0.push(path);
        }
    }

    /// The fields that two sets of columns both leave out.
    pub(super) fn intersection(self, other: UnreadFields) -> UnreadFields {
        let all = self.0.iter().chain(&other.0);
        UnreadFields(all.filter(|path| self.covers(path) && other.covers(path)).cloned().collect())
    }

    fn covers(&self, path: &str) -> bool {
        let mut rests = self.0.iter().filter_map(|it| path.strip_prefix(it.as_str()));
        rests.any(|rest| rest.is_empty() || rest.starts_with('.'))
    }
}

/// The name under which warnings about a field of `parent` are counted.
pub(crate) fn path_of(parent: &str, name: &str) -> String {
    if parent.is_empty() { name.to_owned() } else { format!("{parent}.{name}") }
}

/// Gives columns and nested fields the names that they have in `writer`. `indexes` are those of its
/// Protobuf message.
pub(super) fn align(
    (writer, indexes): (&Schema, &[u32]),
    reader: Option<&Schema>,
    lineage: Option<&Lineage>,
    columns: &mut [(String, Type)],
    mapping: Mapping,
) -> UnreadFields {
    match (writer, reader) {
        (Schema::Avro(writer), Some(Schema::Avro(reader))) => avro::align(writer, reader, lineage, columns, mapping),
        (Schema::Avro(writer), _) => avro::align(writer, writer, None, columns, mapping),
        (Schema::Protobuf(writer), Some(Schema::Protobuf(reader))) => {
            protobuf::align(writer, indexes, reader, columns, mapping)
        }
        (Schema::Protobuf(writer), _) => protobuf::align(writer, indexes, writer, columns, mapping),
        (Schema::Json(_), _) => UnreadFields::default(),
    }
}
