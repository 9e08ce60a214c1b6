//! Finds the bounds that a condition puts on the times of two rows. A window join is the case in
//! which it equates the ends of their windows.

use super::condition::{Condition, Equality, RIGHT};
use crate::compile::bind::time::Time;
use leat_values::expr::time::MICROS_PER_MS;
use leat_values::expr::{Comparison, Expr, Operator};
use leat_values::value::Type;

/// `lower_ms <= right time - left time <= upper_ms`.
#[derive(Debug, Clone, Copy)]
pub(super) struct Bounds {
    /// The time column of each side.
    pub(super) times: [usize; 2],
    pub(super) lower_ms: i64,
    pub(super) upper_ms: i64,
}

/// A time attribute plus a constant.
#[derive(Debug, Clone, Copy)]
struct Term {
    side: usize,
    column: usize,
    /// In microseconds if `is_micros`, or else in milliseconds.
    offset: i64,
    is_micros: bool,
    /// Its scans follow another time so far.
    needs_switch: bool,
}

fn term(expr: &Expr, times: [&Time; 2]) -> Option<Term> {
    let constant = |expr: &Expr| if expr.is_constant() { expr.eval(&[]).ok()?.as_int() } else { None };
    let plus = |term: Term, amount: i64| Some(Term { offset: term.offset.checked_add(amount)?, ..term });
    match expr {
        Expr::Column(column) => {
            let (side, column) = column.checked_sub(RIGHT).map_or((0, *column), |column| (1, column));
            let time = times[side];
            let (is_micros, column) = (time.in_millis(column) != column, time.in_millis(column));
            let term = Term { side, column, offset: 0, is_micros, needs_switch: false };
            match time.windows.iter().find(|window| window.end == column) {
                Some(window) => Some(Term { column: window.time, offset: 1, ..term }),
                None if time.event.contains(&column) => Some(term),
                None => (time.processing.contains(&column) && !time.unused_scans.is_empty())
                    .then_some(Term { needs_switch: true, ..term }),
            }
        }
        Expr::Cast { operand, from: Type::Timestamp, to: Type::TimestampMicros, .. } => {
            let term = term(operand, times)?;
            Some(Term { offset: term.offset.checked_mul(MICROS_PER_MS)?, is_micros: true, ..term })
        }
        Expr::OrNull(inner) => term(inner, times),
        Expr::Arithmetic(Operator::Add, _, left, right) => match constant(left) {
            Some(amount) => plus(term(right, times)?, amount),
            None => plus(term(left, times)?, constant(right)?),
        },
        Expr::Arithmetic(Operator::Subtract, _, left, right) => {
            plus(term(left, times)?, constant(right)?.checked_neg()?)
        }
        _ => None,
    }
}

/// The bound of `smaller + gap <= larger`; the other bound is infinite.
fn bound(smaller: &Expr, larger: &Expr, gap: i64, times: [&Time; 2]) -> Option<Bounds> {
    let (smaller, larger) = (term(smaller, times)?, term(larger, times)?);
    // Processing time is only comparable with processing time.
    let is_processing_time = |term: Term| times[term.side].processing.contains(&term.column);
    if (smaller.needs_switch || larger.needs_switch) && !(is_processing_time(smaller) && is_processing_time(larger)) {
        return None;
    }
    let min_distance = smaller.offset.checked_add(gap)?.checked_sub(larger.offset)?;
    // The bounds only limit the rows that are kept. The condition itself compares the microseconds.
    let min_distance_ms = if smaller.is_micros { min_distance.div_euclid(MICROS_PER_MS) } else { min_distance };
    match (smaller.side, larger.side) {
        (0, 1) => {
            Some(Bounds { times: [smaller.column, larger.column], lower_ms: min_distance_ms, upper_ms: i64::MAX })
        }
        (1, 0) => Some(Bounds {
            times: [larger.column, smaller.column],
            lower_ms: i64::MIN,
            upper_ms: min_distance_ms.checked_neg()?,
        }),
        _ => None,
    }
}

/// A conjunct as inequalities: the smaller operand, the larger one, and their minimum distance.
fn inequalities(conjunct: &Expr) -> Vec<(&Expr, &Expr, i64)> {
    match conjunct {
        Expr::Between(value, low, high) => vec![(low, value, 0), (value, high, 0)],
        Expr::Compare(Comparison::Eq, a, b) => vec![(a, b, 0), (b, a, 0)],
        Expr::Compare(Comparison::LtEq, a, b) | Expr::Compare(Comparison::GtEq, b, a) => vec![(a, b, 0)],
        Expr::Compare(Comparison::Lt, a, b) | Expr::Compare(Comparison::Gt, b, a) => vec![(a, b, 1)],
        _ => Vec::new(),
    }
}

/// The bounds of the first pair of time attributes that is bounded in both directions.
pub(super) fn find_bounds(condition: &Condition, times: [&Time; 2]) -> Option<Bounds> {
    // A time attribute is never null, so `IS NOT DISTINCT FROM` is an equality.
    let equalities = condition.equalities.iter().map(|it| Equality { nulls_match: false, ..it.clone() }.to_expr());
    let equalities: Vec<Expr> = equalities.collect();
    let mut found: Vec<Bounds> = Vec::new();
    for (smaller, larger, gap) in equalities.iter().chain(&condition.others).flat_map(inequalities) {
        let Some(bound) = bound(smaller, larger, gap, times) else { continue };
        match found.iter_mut().find(|other| other.times == bound.times) {
            Some(other) => {
                (other.lower_ms, other.upper_ms) =
                    (other.lower_ms.max(bound.lower_ms), other.upper_ms.min(bound.upper_ms));
            }
            None => found.push(bound),
        }
    }
    found.into_iter().find(|bounds| bounds.lower_ms > i64::MIN && bounds.upper_ms < i64::MAX)
}
