//! The part of a topic that a batch query has to read, according to its conditions.

use std::ops::RangeInclusive;

use leat_values::expr::time::MICROS_PER_MS;
use leat_values::expr::{Comparison, Expr};
use leat_values::value::Type;

use super::{Graph, NodeId, NodeKind, Scan};
use crate::ColumnOrigin;

const ALL: RangeInclusive<i64> = i64::MIN..=i64::MAX;

/// Bounds on the records that can pass the filter after a scan.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScanRange {
    pub partitions: RangeInclusive<i64>,
    pub offsets: RangeInclusive<i64>,
    /// The record timestamps.
    pub timestamps: RangeInclusive<i64>,
}

impl ScanRange {
    /// Every record.
    pub const ALL: ScanRange = ScanRange { partitions: ALL, offsets: ALL, timestamps: ALL };

    fn bounds_of(&mut self, scan: &Scan, column: usize) -> Option<&mut RangeInclusive<i64>> {
        let source = &scan.source;
        // The event time follows the source's columns.
        let event_time = source.event_time.is_none().then_some(&ColumnOrigin::RowTime);
        match source.columns.get(column).map(|column| &column.origin).or(event_time)? {
            ColumnOrigin::RowPartition => Some(&mut self.partitions),
            ColumnOrigin::RowOffset => Some(&mut self.offsets),
            ColumnOrigin::RowTime if !source.uses_log_append_time => Some(&mut self.timestamps),
            _ => None,
        }
    }
}

impl Graph {
    /// The records that a scan must read. In any but a batch query that is all of them, because a
    /// filtered row still advances the watermark.
    pub fn scan_range(&self, id: NodeId) -> ScanRange {
        let mut range = ScanRange::ALL;
        let consumers: Vec<&NodeKind> = self.consumers(id).map(|(consumer, _)| &self.nodes[consumer].kind).collect();
        if let (true, NodeKind::Scan(scan), [NodeKind::Calc(calc)]) =
            (self.is_batch, &self.nodes[id].kind, consumers.as_slice())
        {
            for (column, values) in calc.filters.iter().filter_map(possible_values) {
                if let Some(bounds) = range.bounds_of(scan, column) {
                    *bounds = *bounds.start().max(values.start())..=*bounds.end().min(values.end());
                }
            }
        }
        range
    }
}

/// The column that a condition compares with constants, and a range with all values that satisfy it.
fn possible_values(condition: &Expr) -> Option<(usize, RangeInclusive<i64>)> {
    let (compared, values) = compared_values(condition)?;
    let to_ms =
        |bound: i64| if [i64::MIN, i64::MAX].contains(&bound) { bound } else { bound.div_euclid(MICROS_PER_MS) };
    match compared {
        Expr::Column(column) => Some((*column, values)),
        Expr::Cast { operand, from: Type::Timestamp, to: Type::TimestampMicros, .. }
            if let Expr::Column(column) = **operand =>
        {
            Some((column, to_ms(*values.start())..=to_ms(*values.end())))
        }
        _ => None,
    }
}

/// Like [`possible_values`], for any operand.
pub(super) fn compared_values(condition: &Expr) -> Option<(&Expr, RangeInclusive<i64>)> {
    let constant = |expr: &Expr| expr.is_constant().then(|| expr.eval(&[]).ok()?.as_int()).flatten();
    match condition {
        Expr::Compare(comparison, left, right) => {
            let (operand, value, is_reversed) = match constant(right) {
                Some(value) => (&**left, value, false),
                None => (&**right, constant(left)?, true),
            };
            let is_upper_bound = match comparison {
                Comparison::Eq => return Some((operand, value..=value)),
                Comparison::NotEq => return None,
                Comparison::Lt | Comparison::LtEq => !is_reversed,
                Comparison::Gt | Comparison::GtEq => is_reversed,
            };
            Some((operand, if is_upper_bound { i64::MIN..=value } else { value..=i64::MAX }))
        }
        Expr::Between(operand, low, high) => Some((&**operand, constant(low)?..=constant(high)?)),
        Expr::In(operand, list) => {
            let values = list.iter().map(constant).collect::<Option<Vec<i64>>>()?;
            Some((&**operand, *values.iter().min()?..=*values.iter().max()?))
        }
        _ => None,
    }
}
