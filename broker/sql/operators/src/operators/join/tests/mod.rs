//! Compares joins with brute force. The rows of both inputs are a key, a value and a time.

mod batch;
mod interval;
mod regular;
mod table;

use leat_plan::graph::{Join, JoinKind, JoinMode, NodeKind};
use leat_values::expr::{Comparison, Expr};
use leat_values::value::Value;

use crate::operators::model::{Random, Replicas, Rows, add};

const KINDS: [JoinKind; 6] =
    [JoinKind::Inner, JoinKind::Left, JoinKind::Right, JoinKind::Full, JoinKind::Semi, JoinKind::Anti];

fn plan(kind: JoinKind, mode: JoinMode) -> Join {
    Join { kind, keys: [vec![0], vec![0]], nulls_match: vec![false], condition: None, mode, right_name: "p".to_owned() }
}

/// A join with or without a key, and with or without the condition `left value <= right value`.
fn random_plan(random: &mut Random, kinds: &[JoinKind], mode: JoinMode) -> Join {
    let mut plan = Join { nulls_match: vec![random.one_in(3)], ..plan(random.pick(kinds), mode) };
    if random.one_in(8) {
        (plan.keys, plan.nulls_match) = Default::default();
    }
    let condition = Expr::Compare(Comparison::LtEq, Box::new(Expr::Column(1)), Box::new(Expr::Column(4)));
    plan.condition = random.one_in(2).then_some(condition);
    plan
}

fn start(plan: &Join, is_changing: [bool; 2]) -> Replicas {
    let arity = if plan.kind.has_right_columns() { 6 } else { 3 };
    Replicas::new(NodeKind::Join(Box::new(plan.clone())), &is_changing.map(|it| (3, it)), arity)
}

fn time_of(row: &[Value]) -> i64 {
    row[2].as_int().unwrap()
}

fn can_match(plan: &Join, row: &[Value]) -> bool {
    plan.nulls_match != [false] || !row[0].is_null()
}

fn has_same_key(plan: &Join, left: &[Value], right: &[Value]) -> bool {
    plan.nulls_match.is_empty() || (left[0] == right[0] && can_match(plan, left))
}

fn is_match(plan: &Join, left: &[Value], right: &[Value]) -> bool {
    let is_in_time = match plan.mode {
        JoinMode::Interval(it) => (it.lower_ms..=it.upper_ms).contains(&(time_of(right) - time_of(left))),
        _ => true,
    };
    let holds = plan.condition.is_none() || (!left[1].is_null() && !right[1].is_null() && left[1] <= right[1]);
    has_same_key(plan, left, right) && holds && is_in_time
}

fn padded(plan: &Join, port: usize, row: &[Value]) -> Vec<Value> {
    let nulls = vec![Value::Null; if plan.kind.has_right_columns() { 3 } else { 0 }];
    if port == 0 { [row, &nulls].concat() } else { [&nulls, row].concat() }
}

fn brute_force(plan: &Join, [lefts, rights]: [&Rows; 2]) -> Rows {
    let mut joined = Rows::new();
    for (left, &weight) in lefts {
        let matches: Vec<_> = rights.iter().filter(|(right, _)| is_match(plan, left, right)).collect();
        if if matches.is_empty() { plan.kind.emits_unmatched(0) } else { plan.kind == JoinKind::Semi } {
            add(&mut joined, padded(plan, 0, left), weight);
        }
        for (right, right_weight) in matches.into_iter().filter(|_| plan.kind.has_right_columns()) {
            add(&mut joined, [&left[..], right].concat(), weight * right_weight);
        }
    }
    for (right, &weight) in rights {
        if plan.kind.emits_unmatched(1) && !lefts.keys().any(|left| is_match(plan, left, right)) {
            add(&mut joined, padded(plan, 1, right), weight);
        }
    }
    joined
}
