//! Estimates how many rows each node of a logical graph has, and how many distinct values each column.

use leat_plan::graph::{Calc, Graph, Join, Node, NodeId, NodeKind};
use leat_plan::{ColumnOrigin, Source, TombstonePolicy};
use leat_values::expr::{Comparison, Expr};
use leat_values::value::Value;

use super::conditions::unwrapped;
use super::expressions::columns_of;
use super::statistics::Statistics;

/// What is assumed of a source without records. A join on a key then beats one on other columns.
const DEFAULT_TABLE_ROWS: f64 = 10_000.0;
const DEFAULT_STREAM_ROWS: f64 = 100_000.0;
const DEFAULT_DISTINCT: f64 = 100.0;

/// The share of rows that pass a condition of which nothing is known.
pub(super) const DEFAULT_SELECTIVITY: f64 = 0.3;

/// Keeps the products of cross joins finite.
pub(super) const ROWS_MAX: f64 = 1e100;

/// A condition with more operators and operands is not tested on the sample.
const TESTED_SIZE_MAX: usize = 200;

#[derive(Debug, Clone)]
pub(super) struct Estimate<'a> {
    pub(super) rows: f64,
    columns: Vec<ColumnEstimate<'a>>,
}

#[derive(Debug, Clone, Copy)]
struct ColumnEstimate<'a> {
    distinct: f64,
    /// The scan that the column comes from, and its sampled values.
    sample: Option<(NodeId, &'a [Value])>,
}

impl ColumnEstimate<'_> {
    fn new(distinct: f64) -> Self {
        ColumnEstimate { distinct, sample: None }
    }
}

/// The estimate of each node.
pub(super) fn estimate<'a>(graph: &Graph, statistics: &'a Statistics) -> Vec<Estimate<'a>> {
    let mut all: Vec<Estimate<'a>> = Vec::with_capacity(graph.nodes.len());
    for (id, node) in graph.nodes.iter().enumerate() {
        let inputs: Vec<&Estimate<'a>> = node.inputs.iter().map(|&input| &all[input]).collect();
        let mut estimate = match &node.kind {
            NodeKind::Scan(scan) => of_scan(id, &scan.source, statistics),
            NodeKind::Values(values) => Estimate { rows: values.row_count() as f64, columns: Vec::new() },
            _ => of_operator(node, &inputs),
        };
        estimate.rows = estimate.rows.clamp(1.0, ROWS_MAX);
        estimate.columns.resize(node.columns.len(), ColumnEstimate::new(estimate.rows));
        all.push(estimate);
    }
    all
}

/// The rows of an inner join, given those of its sides and the distinct values of each key on both.
pub(super) fn joined_rows([left, right]: [f64; 2], keys: impl Iterator<Item = [f64; 2]>) -> f64 {
    let combinations: f64 = keys.map(|distinct| distinct[0].min(left).max(distinct[1].min(right))).product();
    // The columns of a composite key are rarely independent.
    left * right / combinations.min(left.max(right))
}

fn of_scan<'a>(id: NodeId, source: &Source, statistics: &'a Statistics) -> Estimate<'a> {
    let statistics = statistics.get(&source.name).filter(|it| it.rows > 0.0);
    let is_table = source.tombstones == TombstonePolicy::Delete;
    let rows = statistics.map_or(if is_table { DEFAULT_TABLE_ROWS } else { DEFAULT_STREAM_ROWS }, |it| it.rows);
    let key_count = source.columns.iter().filter(|column| matches!(column.origin, ColumnOrigin::Key(_))).count();
    let columns = source.columns.iter().map(|column| {
        let known =
            statistics.and_then(|it| it.columns.get(&column.name)).filter(|it| it.data_type == column.data_type);
        match (known, &column.origin) {
            (Some(known), ColumnOrigin::Key(_) | ColumnOrigin::Value(_)) => {
                ColumnEstimate { distinct: known.distinct, sample: Some((id, &known.sample[..])) }
            }
            (_, ColumnOrigin::Key(_)) if is_table => ColumnEstimate::new(rows.powf(1.0 / key_count as f64)),
            (_, ColumnOrigin::Key(_) | ColumnOrigin::Value(_)) => ColumnEstimate::new(DEFAULT_DISTINCT),
            _ => ColumnEstimate::new(rows),
        }
    });
    Estimate { rows, columns: columns.collect() }
}

fn of_operator<'a>(node: &Node, inputs: &[&Estimate<'a>]) -> Estimate<'a> {
    let input = inputs[0];
    let rows = match &node.kind {
        NodeKind::Calc(calc) => return input.after_calc(calc),
        NodeKind::Join(join) => return of_join(join, [input, inputs[1]]),
        NodeKind::Aggregate(aggregate) => {
            let rows = if aggregate.window.is_some() { input.rows } else { input.distinct(&aggregate.keys) };
            return Estimate { rows, columns: aggregate.keys.iter().map(|&key| input.columns[key]).collect() };
        }
        NodeKind::MatchRecognize(plan) => {
            let passed = super::expressions::passed_columns(plan, input.columns.len());
            return Estimate { rows: input.rows, columns: passed.into_iter().map(|it| input.columns[it]).collect() };
        }
        NodeKind::Normalize(normalize) => input.distinct(&normalize.key),
        NodeKind::Rank(rank) => input.rows.min(input.distinct(&rank.partition) * rank.limit as f64),
        _ => inputs.iter().map(|it| it.rows).sum(),
    };
    Estimate { rows, columns: input.columns.clone() }
}

fn of_join<'a>(join: &Join, [left, right]: [&Estimate<'a>; 2]) -> Estimate<'a> {
    let keys = join.keys[0].iter().zip(&join.keys[1]).map(|(&a, &b)| [left.distinct(&[a]), right.distinct(&[b])]);
    let selectivity = if join.condition.is_some() { DEFAULT_SELECTIVITY } else { 1.0 };
    let matches = joined_rows([left.rows, right.rows], keys) * selectivity;
    let preserved =
        [left.rows, right.rows].into_iter().enumerate().filter(|(side, _)| join.kind.emits_unmatched(*side));
    let rows = preserved.map(|(_, rows)| rows).fold(matches, f64::max);
    let rows = if join.kind.has_right_columns() { rows } else { rows.min(left.rows) };
    Estimate { rows, columns: left.columns.iter().chain(&right.columns).copied().collect() }
}

impl<'a> Estimate<'a> {
    /// The number of distinct combinations of some columns.
    pub(super) fn distinct(&self, columns: &[usize]) -> f64 {
        let known = columns.iter().filter_map(|&column| self.columns.get(column));
        known.map(|column| column.distinct).product::<f64>().min(self.rows)
    }

    fn after_calc(&self, calc: &Calc) -> Estimate<'a> {
        let mut filtered = self.clone();
        for filter in &calc.filters {
            let listed = listed_values(filter);
            let guess = listed.map_or(DEFAULT_SELECTIVITY, |(column, count)| count / self.distinct(&[column]));
            filtered.rows =
                (filtered.rows * self.sampled_selectivity(filter, guess).unwrap_or(guess).min(1.0)).max(1.0);
            if let Some((column, count)) = listed {
                filtered.columns[column].distinct = count;
            }
        }
        let column = |expr: &Expr| match expr {
            Expr::Column(column) => filtered.columns[*column],
            Expr::IsNull(_) => ColumnEstimate::new(2.0),
            _ => {
                let operands = columns_of(expr).into_iter().map(|column| filtered.distinct(&[column]));
                ColumnEstimate::new(operands.fold(1.0, f64::max))
            }
        };
        Estimate { rows: filtered.rows, columns: calc.projection.iter().map(column).collect() }
    }

    /// The share of the sampled rows that pass a condition over the columns of one scan.
    fn sampled_selectivity(&self, condition: &Expr, guess: f64) -> Option<f64> {
        let columns = Some(columns_of(condition)).filter(|_| evaluation_cost(condition) <= TESTED_SIZE_MAX)?;
        let (scan, first) = self.columns.get(*columns.first()?)?.sample?;
        let (mut row, mut passed) = (vec![Value::Null; self.columns.len()], 0_u32);
        for index in 0..first.len() {
            for &column in &columns {
                let (_, values) = self.columns.get(column)?.sample.filter(|(other, _)| *other == scan)?;
                row[column] = values.get(index)?.clone();
            }
            passed += u32::from(condition.is_true(&row).unwrap_or(true));
        }
        let share = f64::from(passed.max(1)) / first.len() as f64;
        Some(if passed <= 1 { share.min(guess) } else { share })
    }
}

/// The column that a condition limits to some constants, and their number.
fn listed_values(condition: &Expr) -> Option<(usize, f64)> {
    match unwrapped(condition) {
        Expr::Compare(Comparison::Eq, left, right) => match (&**left, &**right) {
            (Expr::Column(column), value) | (value, Expr::Column(column)) => {
                value.is_constant().then_some((*column, 1.0))
            }
            _ => None,
        },
        Expr::In(operand, list) if let Expr::Column(column) = **operand => {
            list.iter().all(Expr::is_constant).then_some((column, list.len().max(1) as f64))
        }
        _ => None,
    }
}

/// A function can take any time, which the planner does not have.
fn evaluation_cost(expr: &Expr) -> usize {
    let mut cost = if matches!(expr, Expr::Call(..) | Expr::Lambda(_)) { TESTED_SIZE_MAX + 1 } else { 1 };
    expr.for_each_child(&mut |child| cost += evaluation_cost(child));
    cost
}
