//! Top-N and deduplication. A rank is bound without a limit; a later condition on its column sets it.

use super::order::sort_key;
use super::relation::{Record, Relation, WindowResults, field_of};
use super::time::Time;
use super::{Binder, Context};
use crate::compile::over::partition_keys;
use crate::compile::scope::TypedExpr;
use crate::compile::typer::{RowResolver, compile_expr, location_of};
use crate::sql::Error;
use crate::sql::walk::function_name;
use leat_plan::Field;
use leat_plan::graph::{Calc, NodeId, NodeKind, Rank, RankFunction, RankMode, SortKey, Ties};
use leat_values::expr::{Comparison, Expr};
use leat_values::value::{Type, Value};
use sqlparser::ast::{self, WindowSpec};
use sqlparser::tokenizer::Location;

/// A `Rank` node whose limit can still be lowered.
#[derive(Debug, Clone)]
pub(super) struct OpenRank {
    node: NodeId,
    /// The column of the rank.
    pub(super) column: usize,
    /// What the rows are with a limit of 1, if they are ordered by descending event time.
    pub(super) versions: Option<Versions>,
}

/// A deduplication that keeps the latest row of each key. Its input rows are a table's versions.
#[derive(Debug, Clone)]
pub(super) struct Versions {
    node: NodeId,
    pub(super) key: Vec<usize>,
    pub(super) time: usize,
    pub(super) micros_time: Option<usize>,
}

pub(super) fn rank_function(call: &ast::Expr) -> Option<RankFunction> {
    match function_name(call)?.as_str() {
        "ROW_NUMBER" => Some(RankFunction::RowNumber),
        "RANK" => Some(RankFunction::Rank),
        "DENSE_RANK" => Some(RankFunction::DenseRank),
        _ => None,
    }
}

/// The lowest and highest rank that can satisfy a condition, and whether all between them do.
fn bounds(condition: &Expr, column: usize) -> Option<(i64, i64, bool)> {
    let is_rank = |expr: &Expr| *expr == Expr::Column(column);
    let constant = |expr: &Expr| if let Expr::Literal(Value::Int(value)) = expr { Some(*value) } else { None };
    match condition {
        Expr::Compare(comparison, left, right) => {
            let (value, is_reversed) = if is_rank(left) { (constant(right)?, false) } else { (constant(left)?, true) };
            match (comparison, is_reversed) {
                (_, true) if !is_rank(right) => None,
                (Comparison::Eq, _) => Some((value, value, true)),
                (Comparison::LtEq, false) | (Comparison::GtEq, true) => Some((1, value, true)),
                (Comparison::Lt, false) | (Comparison::Gt, true) => Some((1, value.saturating_sub(1), true)),
                _ => None,
            }
        }
        Expr::Between(rank, low, high) if is_rank(rank) => Some((constant(low)?, constant(high)?, true)),
        Expr::In(rank, list) if is_rank(rank) => {
            Some((1, list.iter().map(constant).collect::<Option<Vec<i64>>>()?.into_iter().max()?, false))
        }
        _ => None,
    }
}

impl Binder<'_> {
    /// Computes `ROW_NUMBER`, `RANK` or `DENSE_RANK`.
    pub(super) fn rank(
        &mut self,
        input: Relation,
        call: &ast::Expr,
        function: RankFunction,
        spec: &WindowSpec,
        cx: Context<'_>,
    ) -> Result<Relation, Error> {
        let at = location_of(call);
        let has_arguments = matches!(call, ast::Expr::Function(it) if !crate::compile::call::arguments(it, at, self.context)?.is_empty());
        if spec.order_by.is_empty() || spec.window_frame.is_some() || has_arguments {
            let error = Error::at(at, "a rank needs ORDER BY, and has neither arguments nor a frame");
            return Err(error.expected("ROW_NUMBER() OVER (PARTITION BY ... ORDER BY ...)"));
        }
        let mut relation = self.add_rank_over(input, function, spec, at, cx)?;
        let rank = Expr::Column(self.width(relation.node) - 1);
        relation.scope.add_computed(call, TypedExpr::new(rank, Type::BigInt));
        Ok(relation)
    }

    /// Appends the rank of each row within the partitions and the order of `spec`.
    fn add_rank_over(
        &mut self,
        mut input: Relation,
        function: RankFunction,
        spec: &WindowSpec,
        at: Location,
        cx: Context<'_>,
    ) -> Result<Relation, Error> {
        let keys = partition_keys(&spec.partition_by, &input.scope, cx.session)?;
        let order = spec.order_by.iter().map(|order| compile_expr(&order.expr, &mut RowResolver(&input.scope)));
        let order: Vec<Field> = order
            .map(|value| {
                Ok(field_of("order".to_owned(), crate::compile::postgresql::sorted(value?, &RowResolver(&input.scope))))
            })
            .collect::<Result<_, Error>>()?;
        let window = input.time.window_among(keys.iter().map(|key| &key.expr));
        if window.is_some() && matches!(input.window_results, Some(WindowResults::Table(_))) {
            self.read_final_results(&mut input)?;
        }
        let mut input = self.normalize(input)?;
        let is_append_only = self.is_append_only(&input);
        let rules = input.scope.rules;
        let partition = self.append(&mut input, &keys)?;
        let columns = self.append(&mut input, &order)?;
        let sort_keys = spec.order_by.iter().zip(columns).map(|(order, column)| sort_key(order, column, rules));
        let mut rank = unlimited_rank(partition, sort_keys.collect::<Result<_, _>>()?, function);
        let mut latest_by = None;
        if let (&[key], RankFunction::RowNumber, true) = (rank.order.as_slice(), function, is_append_only) {
            if input.time.processing.contains(&key.column) {
                rank.order.clear();
                (rank.ties, rank.mode) = if key.is_descending {
                    (Ties::Last, RankMode::Changes)
                } else {
                    (Ties::First, RankMode::OnArrival)
                };
            } else if key.is_descending && input.time.is_event_time(&Expr::Column(key.column)) {
                let time = input.time.in_millis(key.column);
                latest_by = Some((time, input.time.micros_of(time)));
            }
        }
        if let Some(window) = window.filter(|_| is_append_only) {
            rank.mode = RankMode::AtWatermark { time: window.time };
        }
        let (key, needs_limit) = (rank.partition.clone(), rank.mode != RankMode::OnArrival && !self.is_batch);
        let (mut relation, column) = self.add_rank(input, rank, keys)?;
        let node = relation.node;
        let versions = latest_by.map(|(time, micros_time)| Versions { node, key, time, micros_time });
        relation.open_rank = Some(OpenRank { node, column, versions });
        self.unlimited_ranks.extend(needs_limit.then_some((node, at)));
        Ok(relation)
    }

    /// Adds the node, and returns the column of the rank too.
    pub(super) fn add_rank(
        &mut self,
        mut input: Relation,
        mut rank: Rank,
        keys: Vec<Field>,
    ) -> Result<(Relation, usize), Error> {
        if self.is_batch && rank.mode == RankMode::Changes {
            self.rank_at_end(&mut input, &mut rank)?;
        }
        let mut columns = self.columns(input.node).to_vec();
        let (column, mode) = (columns.len(), rank.mode);
        columns.push(("rank".to_owned(), Type::BigInt));
        self.is_flat = false;
        let node = self.add(NodeKind::Rank(rank), vec![input.node], columns)?;
        let mut relation = match mode {
            RankMode::Changes => input.subset(node, Time::default()),
            RankMode::AtWatermark { time } if !self.is_batch => input.ordered_by_time(node, time),
            RankMode::AtWatermark { .. } | RankMode::OnArrival => {
                let time = input.time.clone();
                input.subset(node, time)
            }
        };
        if mode == RankMode::Changes {
            relation.record.is_final = None;
        }
        if !relation.record.is_key_unique {
            relation.record = Record::keyed_by(keys);
        }
        Ok((relation, column))
    }

    /// Lowers the limit of a relation's open rank if a condition bounds it. Returns whether that
    /// makes the condition true for every row.
    pub(super) fn limit_rank(&mut self, relation: &mut Relation, condition: &Expr) -> bool {
        let Some(open) = &relation.open_rank else { return false };
        let Some((lowest, highest, is_exact)) = bounds(condition, open.column) else { return false };
        let NodeKind::Rank(rank) = &mut self.graph.nodes[open.node].kind else { return false };
        let is_first_limit = rank.limit == u64::MAX;
        rank.limit = rank.limit.min(highest.max(1).unsigned_abs());
        if rank.limit == 1 && open.versions.is_some() {
            // Of two rows with the same time, the one that arrives later is the latest.
            rank.ties = Ties::Last;
            let is_by_row = rank.mode == RankMode::Changes || self.is_batch;
            if is_first_limit && is_by_row && self.is_unfiltered(relation.node, open.node) {
                relation.versions.clone_from(&open.versions);
            }
        }
        self.unlimited_ranks.retain(|(node, _)| *node != open.node);
        is_exact && lowest <= 1 && highest >= 1
    }

    /// Whether a node has every row of an earlier one, and no other.
    fn is_unfiltered(&self, mut node: NodeId, earlier: NodeId) -> bool {
        while node != earlier {
            match &self.graph.nodes[node].kind {
                NodeKind::Calc(calc) if calc.filters.is_empty() => node = self.graph.nodes[node].inputs[0],
                _ => return false,
            }
        }
        true
    }

    /// Removes a deduplication, so that every version reaches a temporal join.
    pub(super) fn keep_all_versions(&mut self, versions: &Versions) {
        let rank_column = self.width(versions.node) - 1;
        let projection = (0..rank_column).map(Expr::Column).chain([Expr::Literal(Value::Int(1))]).collect();
        self.graph.nodes[versions.node].kind = NodeKind::Calc(Calc { filters: Vec::new(), projection });
    }
}

pub(super) fn unlimited_rank(partition: Vec<usize>, order: Vec<SortKey>, function: RankFunction) -> Rank {
    Rank {
        partition,
        order,
        ties: Ties::First,
        function,
        limit: u64::MAX,
        has_rank_column: true,
        ttl_ms: None,
        mode: RankMode::Changes,
    }
}
