//! Decides whether the columns of a row stand for the branches of a union or for fields of records.

use std::collections::{HashMap, HashSet};

use leat_plan::Mapping;
use leat_schema::avro::{Kind, NodeId, Schema};
use leat_values::value::Type;

use crate::schema::ReadColumn;
use crate::schema::avro::names::NameIndex;
use crate::schema::avro::types::value_branches;

/// What the columns of a row are.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Level {
    /// Those columns of a source that one query uses.
    Payload,
    /// All fields of a STRUCT, whichever a query uses.
    Struct,
}

/// Where the columns of a row come from in one schema.
#[derive(Default)]
pub(super) struct Sources<'c> {
    /// The columns that hold a branch as a whole.
    by_branch: HashMap<NodeId, Vec<ReadColumn<'c>>>,
    /// Whether the other columns are read from the fields of records.
    pub(super) has_fields: bool,
}

impl<'c> Sources<'c> {
    pub(super) fn new(
        schema: &Schema,
        id: NodeId,
        columns: &[ReadColumn<'c>],
        level: Level,
        mapping: Mapping,
    ) -> Sources<'c> {
        let (names, fields) =
            (NameIndex::of_branches(schema, id, mapping), NameIndex::of_branch_fields(schema, id, mapping));
        let is_union = value_branches(schema, id).len() > 1;
        let branch_of = |column: &ReadColumn<'_>| names.find(column.name).map(|index| schema.branches(&id)[index]);
        let is_field = |column: &ReadColumn<'_>| {
            let prefers_branch = mapping.resolves && is_union && names.has_exactly(column.name);
            if prefers_branch { fields.has_exactly(column.name) } else { fields.find(column.name).is_some() }
        };
        let is_struct = |column: &ReadColumn<'_>| matches!(column.data_type, Type::Struct(_));
        let is_for_branch = |column: &ReadColumn<'_>| match branch_of(column).map(|branch| &schema[branch].kind) {
            Some(Kind::Record(_)) if is_struct(column) => is_union || !is_field(column),
            Some(Kind::Record(_)) => mapping.resolves && is_union && *column.data_type == Type::String,
            other => other.is_some(),
        };
        let has_fields = match level {
            // The schema alone decides what a name stands for, so that a column has the same value
            // in every query: a field if any record has it, or else one of several branches.
            Level::Payload => !is_union || columns.iter().any(is_field),
            // These are all fields or all branches. The latter also holds for a single type, which
            // a later version may have widened to a union. A record may share its name with a
            // column, so one plain column that is only a field shows that all are fields.
            Level::Struct => {
                !columns.iter().any(is_for_branch)
                    || columns.iter().any(|it| !is_struct(it) && branch_of(it).is_none() && is_field(it))
            }
        };
        let mut sources = Sources { by_branch: HashMap::new(), has_fields };
        for column in columns {
            let is_whole = if level == Level::Payload { is_union && !is_field(column) } else { !has_fields };
            if let Some(branch) = branch_of(column).filter(|_| is_whole) {
                sources.by_branch.entry(branch).or_default().push(*column);
            }
        }
        sources
    }

    pub(super) fn has_branches(&self) -> bool {
        !self.by_branch.is_empty()
    }

    /// The columns that hold this branch.
    pub(super) fn of_branch(&self, id: Option<NodeId>) -> &[ReadColumn<'c>] {
        id.and_then(|id| self.by_branch.get(&id)).map(Vec::as_slice).unwrap_or_default()
    }

    /// Those of `columns` that hold no branch.
    pub(super) fn others(&self, columns: &[ReadColumn<'c>]) -> Vec<ReadColumn<'c>> {
        let slots: HashSet<usize> = self.by_branch.values().flatten().map(|column| column.slot).collect();
        columns.iter().copied().filter(|column| !slots.contains(&column.slot)).collect()
    }
}
