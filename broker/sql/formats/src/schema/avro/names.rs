//! Relates the names of fields and branches to those of columns.

use std::collections::HashMap;

use leat_plan::Mapping;
use leat_schema::avro::{Field, Kind, Name, Node, NodeId, Record, Schema};

use super::types::value_branches;

/// The attribute of a field that has the name of its column, if Avro forbids that name.
pub(super) const COLUMN_NAME: &str = "leat.name";

/// The field for a branch in the struct that stands for its union.
pub(super) fn branch_name(node: &Node) -> &str {
    node.kind.name().map_or(node.kind.keyword(), Name::simple)
}

/// The name of a branch whose [`branch_name`] is ambiguous.
pub(crate) fn qualified_branch_name(node: &Node) -> String {
    match node.kind.name().filter(|name| !name.namespace().is_empty()) {
        Some(name) => field_name(name.full()),
        None => format!("{}_{}", branch_name(node), node.kind.keyword()),
    }
}

/// A full name without its namespace.
pub(super) fn simple_name(full: &str) -> &str {
    full.rsplit_once('.').map_or(full, |(_, simple)| simple)
}

/// The name of a column's field. ksqlDB replaces dots.
pub(super) fn field_name(column: &str) -> String {
    column.replace('.', "_")
}

/// The name of the column that a field was derived from.
pub(crate) fn column_name(field: &Field) -> &str {
    field.property(COLUMN_NAME).and_then(|name| name.as_str()).unwrap_or(&field.name)
}

/// Finds the field or the branch of a column. An exact match wins, then a name over an alias.
pub(super) struct NameIndex {
    exact: HashMap<String, usize>,
    /// Empty unless case is ignored.
    uppercase: HashMap<String, usize>,
    /// Whether a name can have dots.
    has_column_names: bool,
}

impl NameIndex {
    /// Aliases count, so that a column follows a field that is renamed compatibly.
    pub(super) fn of_fields(record: &Record, mapping: Mapping) -> NameIndex {
        NameIndex::of_records(&[record], mapping)
    }

    /// The fields of all records in a union.
    pub(super) fn of_branch_fields(schema: &Schema, id: NodeId, mapping: Mapping) -> NameIndex {
        let records = schema.branches(&id).iter().filter_map(|&branch| match &schema[branch].kind {
            Kind::Record(record) => Some(&**record),
            _ => None,
        });
        NameIndex::of_records(&records.collect::<Vec<_>>(), mapping)
    }

    fn of_records(records: &[&Record], mapping: Mapping) -> NameIndex {
        let mut names = NameIndex::new(mapping);
        let fields = || records.iter().flat_map(|record| record.fields.iter().enumerate());
        fields().for_each(|(index, field)| names.add(index, &field.name, mapping));
        for (index, field) in fields() {
            if mapping.resolves {
                names.add(index, column_name(field), mapping);
            }
            field.aliases.iter().for_each(|alias| names.add(index, alias, mapping));
        }
        names
    }

    pub(super) fn of_branches(schema: &Schema, id: NodeId, mapping: Mapping) -> NameIndex {
        let (mut names, branches) = (NameIndex::new(mapping), value_branches(schema, id));
        branches.iter().for_each(|&(index, id)| names.add(index, branch_name(&schema[id]), mapping));
        for (index, id) in branches.into_iter().filter(|_| mapping.resolves) {
            names.add(index, &qualified_branch_name(&schema[id]), mapping);
            for alias in schema[id].kind.name().into_iter().flat_map(Name::aliases) {
                names.add(index, simple_name(alias), mapping);
            }
        }
        names
    }

    fn new(mapping: Mapping) -> NameIndex {
        NameIndex { exact: HashMap::new(), uppercase: HashMap::new(), has_column_names: mapping.resolves }
    }

    fn add(&mut self, index: usize, name: &str, mapping: Mapping) {
        self.exact.entry(name.to_owned()).or_insert(index);
        if mapping.ignores_case {
            self.uppercase.entry(name.to_uppercase()).or_insert(index);
        }
    }

    pub(super) fn find(&self, column: &str) -> Option<usize> {
        let find = |name: &str| self.exact.get(name).or_else(|| self.uppercase.get(&name.to_uppercase())).copied();
        find(column).filter(|_| self.has_column_names).or_else(|| find(&field_name(column)))
    }

    pub(super) fn has_exactly(&self, column: &str) -> bool {
        self.exact.contains_key(column)
    }
}
