//! The records that a bounded scan can leave out because of their contents.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use leat_values::expr::Expr;
use leat_values::value::{Type, Value};
use serde::{Deserialize, Serialize};

use super::range::compared_values;
use super::{Calc, Graph, JoinMode, NodeId, NodeKind};
use crate::{ColumnOrigin, Format, Source};

const TRUE: Expr = Expr::Literal(Value::Bool(true));

/// Which records of a scan can affect the result.
#[derive(Debug, Clone, Default)]
pub struct ScanPruning {
    /// Only the latest record of each key in each partition can.
    pub needs_only_latest: bool,
    /// Only the records for which the value is in this range can.
    pub bounds: Option<(RecordValue, RangeInclusive<i64>)>,
}

/// An integer or a time that is computed from a record. It is the same for all queries that compare this value.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct RecordValue {
    /// It has only the columns that `expr` reads.
    pub source: Source,
    pub expr: Expr,
    /// It reads only the key, so a tombstone has it too.
    pub is_of_key: bool,
}

impl RecordValue {
    /// `None` unless the expression reads only fields of the key and, for a stream, of the value.
    fn new(source: &Source, expr: &Expr, is_table: bool) -> Option<RecordValue> {
        let used = Vec::from_iter(columns_of(expr));
        let columns = used.iter().map(|&column| source.columns.get(column).cloned()).collect::<Option<Vec<_>>>()?;
        let is_allowed = |origin: &ColumnOrigin| match origin {
            ColumnOrigin::Key(_) => true,
            ColumnOrigin::Value(_) | ColumnOrigin::Encoded(_) => !is_table,
            _ => false,
        };
        if columns.is_empty() || !columns.iter().all(|it| is_allowed(&it.origin)) || source.schemas.envelope.is_some() {
            return None;
        }
        let (mut source, mut expr) = (Source { columns, event_time: None, ..source.clone() }, expr.clone());
        expr.map_columns(&|column| used.partition_point(|other| *other < column));
        let is_of_key = source.columns.iter().all(|it| matches!(it.origin, ColumnOrigin::Key(_)));
        if is_of_key {
            (source.value_format, source.unwrapped.value) = (Format::None, false);
            source.schemas.value = Default::default();
        }
        Some(RecordValue { source, expr, is_of_key })
    }

    fn reads_time(&self) -> bool {
        self.source.columns.iter().any(|it| it.data_type.is_timestamp() || it.data_type == Type::Date)
    }
}

impl ScanPruning {
    /// For a scan whose rows count only if all `conditions` are true. Those of a table apply to its current rows.
    pub fn new<'a>(source: &Source, conditions: impl IntoIterator<Item = &'a Expr>, is_table: bool) -> ScanPruning {
        let (mut pending, mut ranges) = (Vec::from_iter(conditions), Vec::<(&Expr, RangeInclusive<i64>)>::new());
        while let Some(condition) = pending.pop() {
            if let Expr::And(left, right) = condition {
                pending.extend([&**left, &**right]);
            } else if let Some((operand, values)) = compared_values(condition) {
                match ranges.iter_mut().find(|(other, _)| *other == operand) {
                    Some((_, range)) => *range = *range.start().max(values.start())..=*range.end().min(values.end()),
                    None => ranges.push((operand, values)),
                }
            }
        }
        // A column that is compared with a single number is rarely in the order of the log.
        let candidates = ranges
            .into_iter()
            .filter_map(|(operand, range)| Some((RecordValue::new(source, operand, is_table)?, range)))
            .filter(|(value, range)| value.reads_time() || range.start() != range.end());
        let bounds = candidates.max_by_key(|(value, range)| (value.reads_time(), *range.start() > i64::MIN));
        ScanPruning { needs_only_latest: is_table, bounds }
    }
}

impl Graph {
    /// Only a batch query can leave records out: otherwise they advance the watermark, or have results of their own.
    pub fn scan_pruning(&self, id: NodeId) -> ScanPruning {
        let NodeKind::Scan(scan) = &self.nodes[id].kind else { return ScanPruning::default() };
        let next = self.only_consumer(id).filter(|_| self.is_batch);
        let pruning = next.and_then(|next| match (&self.nodes[next].kind, scan.source.deletion_column()) {
            (NodeKind::Calc(calc), None) => Some(ScanPruning::new(&scan.source, &calc.filters, false)),
            (NodeKind::Calc(calc), Some(_)) => self.table_pruning(&scan.source, calc, self.only_consumer(next)?),
            _ => {
                let projection = (0..self.nodes[id].columns.len()).map(Expr::Column).collect();
                self.table_pruning(&scan.source, &Calc { filters: Vec::new(), projection }, next)
            }
        });
        pruning.unwrap_or_default()
    }

    /// `None` unless the results of `calc` go to the node `next`, and are reduced there to the latest of each key.
    fn table_pruning(&self, source: &Source, calc: &Calc, mut next: NodeId) -> Option<ScanPruning> {
        if matches!(self.nodes[next].kind, NodeKind::Exchange(_)) && self.nodes[next].inputs.len() == 1 {
            next = self.only_consumer(next)?;
        }
        let NodeKind::Normalize(normalize) = &self.nodes[next].kind else { return None };
        let is_key =
            |column: usize| matches!(source.columns.get(column).map(|it| &it.origin), Some(ColumnOrigin::Key(_)));
        let has_record_key = normalize.key.iter().flat_map(|&key| columns_of(&calc.projection[key])).all(is_key);
        let reads_versions = self
            .nodes
            .iter()
            .any(|node| matches!(&node.kind, NodeKind::Join(join) if matches!(join.mode, JoinMode::Temporal(_))));
        let keeps_earlier = normalize.counts_copies || normalize.keeps_upserts || !calc.filters.is_empty();
        let is_upserts = source.deletion_column().is_some() && source.schemas.envelope.is_none();
        // A record of another type replaces no row.
        let selects_type = source.schemas.value.selected_type.is_some();
        (is_upserts && !selects_type && has_record_key && !reads_versions && !keeps_earlier)
            .then(|| ScanPruning::new(source, conditions_of(&calc.projection[normalize.deleted]), true))
    }

    fn only_consumer(&self, id: NodeId) -> Option<NodeId> {
        let mut consumers = self.consumers(id);
        consumers.next().filter(|_| consumers.next().is_none()).map(|(consumer, _)| consumer)
    }
}

fn columns_of(expr: &Expr) -> BTreeSet<usize> {
    let mut columns = BTreeSet::new();
    expr.for_each_column(&mut |column| _ = columns.insert(column));
    columns
}

/// The conditions of `WHERE` in a deletion column: an upsert is a deletion unless all are true.
fn conditions_of(deleted: &Expr) -> Vec<&Expr> {
    match deleted {
        Expr::Distinct(condition, value) if **value == TRUE => vec![condition],
        Expr::Case(branches, _) => branches
            .iter()
            .take_while(|(_, result)| *result == TRUE)
            .flat_map(|(when, _)| conditions_of(when))
            .collect(),
        _ => Vec::new(),
    }
}
