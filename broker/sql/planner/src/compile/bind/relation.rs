//! What the binder knows about the output of a node.

use super::join::JoinKey;
use super::rank::{OpenRank, Versions};
use super::time::Time;
use crate::compile::fields::ResultFields;
use crate::compile::scope::{Scope, TypedExpr};
use leat_plan::graph::{NodeId, SortKey};
use leat_plan::{Field, Format, KeyWindow};
use leat_values::expr::Expr;

/// The output of a node. All expressions and column indexes refer to that node's columns.
#[derive(Debug, Clone)]
pub(super) struct Relation {
    pub(super) node: NodeId,
    pub(super) scope: Scope,
    /// The index of its first scan, whose dialect and formats the results have.
    pub(super) scan: usize,
    pub(super) time: Time,
    pub(super) record: Record,
    /// The rows are still the upserts of a table with these key columns.
    pub(super) upsert_key: Option<Vec<usize>>,
    /// A BOOLEAN column that is true for a deletion or a tombstone.
    pub(super) deleted: Option<usize>,
    /// The rows are results of windows, which can be limited to the final ones.
    pub(super) window_results: Option<WindowResults>,
    /// The rank that a condition can still limit.
    pub(super) open_rank: Option<OpenRank>,
    /// The rows are the latest of each key by event time.
    pub(super) versions: Option<Versions>,
    /// An expression over this column or a later one gives null if it fails, because no single
    /// record could be rejected for it. A strict dialect rejects the row instead.
    pub(super) lenient_from: Option<usize>,
    /// In a batch query: the `ORDER BY` of the subquery that the rows come from. Only steps that work
    /// row by row keep it.
    pub(super) order: Vec<SortKey>,
}

/// What produces the results of windows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum WindowResults {
    /// The scan with this index, of a windowed table.
    Table(usize),
    /// This `Aggregate` node.
    Aggregate { node: NodeId, is_in_view: bool },
}

/// How a row becomes a record, unless the statement says otherwise.
#[derive(Debug, Clone, Default)]
pub(super) struct Record {
    pub(super) key: Vec<Field>,
    /// `None` chooses a format that fits the key.
    pub(super) key_format: Option<Format>,
    /// No two rows have the same key at the same time.
    pub(super) is_key_unique: bool,
    /// The last two fields of the key are window bounds.
    pub(super) is_windowed: bool,
    /// The last two fields of the key are written as a binary window, also in a stream.
    pub(super) key_window: Option<KeyWindow>,
    /// The key is that of a join in the ksqlDB dialect.
    pub(super) join_key: Option<JoinKey>,
    /// If all fields of the key are null, the record has no key.
    pub(super) omits_null_key: bool,
    /// Expressions that equal a field of the key, with that field's value. Selecting one selects
    /// the field.
    pub(super) key_synonyms: Vec<(Expr, TypedExpr)>,
    /// The column with the key of the source record, as long as the row keeps that key.
    pub(super) source_key: Option<usize>,
    /// The columns with the key and value of the source record.
    pub(super) source_record: Option<[usize; 2]>,
    pub(super) headers: Option<usize>,
    /// The BOOLEAN column that marks the final result of a window.
    pub(super) is_final: Option<usize>,
}

/// The result of a query: expressions over a relation, split into a record's key and value.
pub(super) struct Selection {
    pub(super) relation: Relation,
    pub(super) fields: ResultFields,
    /// `ORDER BY`, over the relation.
    pub(super) order_by: Vec<SortKey>,
    /// `ORDER BY` has chosen the rows for a `LIMIT`.
    pub(super) is_limited: bool,
}

impl Relation {
    /// A relation of which nothing is known but its names.
    pub(super) fn new(node: NodeId, scope: Scope, scan: usize) -> Relation {
        Relation {
            node,
            scope,
            scan,
            time: Time::default(),
            record: Record::default(),
            upsert_key: None,
            deleted: None,
            window_results: None,
            open_rank: None,
            versions: None,
            lenient_from: None,
            order: Vec::new(),
        }
    }

    /// The output of a stateful node that starts with this relation's columns, and keeps or drops
    /// each of its rows.
    pub(super) fn subset(self, node: NodeId, time: Time) -> Relation {
        let record = Record { source_key: None, source_record: None, headers: None, ..self.record };
        Relation { time, record, lenient_from: self.lenient_from, ..Relation::new(node, self.scope, self.scan) }
    }
}

impl Record {
    /// The fields of the key that are the start and the end of its window.
    pub(super) fn window_bounds(&self) -> Option<&[Field; 2]> {
        self.key.last_chunk().filter(|_| self.is_windowed || self.key_window.is_some())
    }

    /// Whether the key is new, and so can be null where its format does not provide for that. The
    /// keys of sources, groups and ksqlDB's joins bring their own formats and rules for null.
    pub(super) fn has_nullable_key(&self) -> bool {
        self.key_format.is_none() && self.join_key.is_none() && self.key_window.is_none()
    }

    pub(super) fn keyed_by(key: Vec<Field>) -> Record {
        Record { key, ..Record::default() }
    }
}

impl Selection {
    pub(super) fn new(relation: Relation, fields: ResultFields) -> Selection {
        Selection { relation, fields, order_by: Vec::new(), is_limited: false }
    }
}

/// The column that an expression is, if it is one.
pub(super) fn column_of(expr: &Expr) -> Option<usize> {
    if let Expr::Column(column) = expr { Some(*column) } else { None }
}

pub(super) fn field_of(name: String, TypedExpr { expr, data_type }: TypedExpr) -> Field {
    Field { name, data_type, expr }
}
