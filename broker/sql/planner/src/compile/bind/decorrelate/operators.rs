//! Decorrelates the operators of a subquery. Those that have a key get the domain as part of it.

use super::Decorrelator;
use super::nodes::{columns, null_safe_join};
use super::references::{call_exprs, for_each_expr};
use crate::compile::aggregate::is_never_retractable;
use crate::compile::bind::calc::is_null;
use crate::optimize::expressions::{map_references, passed_columns, split_conjuncts};
use crate::sql::Error;
use leat_plan::AggregateCall;
use leat_plan::aggregate::Accumulator;
use leat_plan::graph::{Aggregate, JoinKind, JoinMode, MatchRecognize, Node, NodeId, NodeKind, RankMode};
use leat_values::expr::Expr;

/// Whether an aggregate has one group, also if it has no input.
pub(in crate::compile::bind) fn is_total(aggregate: &Aggregate) -> bool {
    aggregate.keys.is_empty() && aggregate.window.is_none()
}

/// The columns of a group row without keys, which an outer join has put at `first`. A missing group
/// has the results of an empty input, such as a count of 0.
pub(in crate::compile::bind) fn results_or_empty(calls: &[AggregateCall], first: usize) -> Vec<Expr> {
    let last = first + 2 + calls.len();
    let mut results = columns(first..=last);
    for (result, call) in results[2..].iter_mut().zip(calls) {
        let empty = Accumulator::new(call).result(call);
        if !empty.is_null() {
            *result = Expr::Case(vec![(is_null(Expr::Column(last)), Expr::Literal(empty))], result.clone().into());
        }
    }
    results
}

impl Decorrelator<'_, '_> {
    pub(super) fn replace(&mut self, id: NodeId, omits_empty_groups: bool) -> Result<NodeId, Error> {
        let Node { kind, inputs, .. } = self.binder.graph.nodes[id].clone();
        match kind {
            NodeKind::Calc(mut calc) => {
                let (width, mut conjuncts) = (self.binder.width(inputs[0]), Vec::new());
                calc.filters.into_iter().for_each(|filter| split_conjuncts(filter, &mut conjuncts));
                let input = self.with_domain(inputs[0], conjuncts)?;
                if calc.projection == columns(0..width) {
                    return Ok(input);
                }
                calc.projection.iter_mut().for_each(|expr| self.resolve(expr, width));
                calc.projection.extend(columns(self.domain_at(width)));
                self.project(input, id, calc.projection)
            }
            kind @ (NodeKind::Union | NodeKind::Recursion(_)) => {
                let inputs = inputs.into_iter().map(|input| self.with_domain(input, Vec::new()));
                let inputs: Vec<NodeId> = inputs.collect::<Result<_, _>>()?;
                let types = self.binder.columns(inputs[0]).to_vec();
                self.binder.add(kind, inputs, types)
            }
            NodeKind::Join(join) if matches!(join.mode, JoinMode::Regular(_)) => {
                self.replace_join(id, *join, [inputs[0], inputs[1]])
            }
            NodeKind::Join(_) | NodeKind::Normalize(_) => {
                let message = "a join with WITHIN, WAIT or FOR SYSTEM_TIME AS OF cannot depend on an enclosing query";
                Err(Error::at(self.correlation.at, message).expected("the outer columns in WHERE, after that join"))
            }
            NodeKind::Aggregate(aggregate) => self.replace_aggregate(id, *aggregate, inputs[0], omits_empty_groups),
            NodeKind::MatchRecognize(plan) => self.replace_match(id, *plan, inputs[0]),
            kind => self.replace_appending(id, kind, inputs[0]),
        }
    }

    /// The input of a stateful operator. In a batch query it is append-only if the original was.
    fn stateful_input(&mut self, original: NodeId, needs_event_time: bool) -> Result<NodeId, Error> {
        let input = self.with_domain(original, Vec::new())?;
        let binder = &mut *self.binder;
        if needs_event_time && !binder.is_batch && self.domain.is_some() {
            let message = "in a continuous query, this correlation removes the event time that a window or OVER needs";
            let error = Error::at(self.correlation.at, message);
            return Err(error.expected("the window in a subquery in FROM, and the outer columns after it"));
        }
        if binder.is_batch && binder.graph.is_changing(input) && !binder.graph.is_changing(original) {
            return binder.add(NodeKind::Sort(Vec::new()), vec![input], binder.columns(input).to_vec());
        }
        Ok(input)
    }

    /// Replaces an operator whose output starts with the columns of its input.
    fn replace_appending(&mut self, id: NodeId, mut kind: NodeKind, original: NodeId) -> Result<NodeId, Error> {
        let width = self.binder.width(original);
        let input = self.stateful_input(original, kind.waits_for_watermark(0))?;
        let first = if let NodeKind::TemporalFilter(filter) = &kind { 1 + filter.columns.len() } else { width };
        for_each_expr(&mut kind, &mut |expr| self.resolve(expr, first));
        match &mut kind {
            NodeKind::Rank(rank) => {
                rank.partition.extend(self.domain_at(width));
                if self.binder.graph.is_changing(input) {
                    rank.mode = RankMode::Changes;
                }
            }
            NodeKind::Over(over) => over.keys.extend(self.domain_at(width)),
            NodeKind::Analytic(analytic) => analytic.partition.extend(self.domain_at(width)),
            NodeKind::TemporalFilter(filter) => filter.columns.extend(self.domain_at(width)),
            _ => {}
        }
        let types = [self.binder.columns(input), &self.binder.columns(id)[width..]].concat();
        let node = self.binder.add(kind, vec![input], types)?;
        self.move_domain_last(node, id, width)
    }

    fn replace_match(&mut self, id: NodeId, plan: MatchRecognize, original: NodeId) -> Result<NodeId, Error> {
        let (width, input) = (self.binder.width(original), self.stateful_input(original, true)?);
        let (first, domain) = (passed_columns(&plan, width).len(), self.domain_at(width));
        let mut kind = NodeKind::MatchRecognize(Box::new(plan));
        map_references(&mut kind, &|_, column| if column < width { column } else { column + domain.len() });
        if let NodeKind::MatchRecognize(plan) = &mut kind {
            plan.keys.extend(domain);
        }
        let (passed, measures) = self.binder.columns(id).split_at(first);
        let types = [passed, &self.binder.columns(input)[width..], measures].concat();
        let node = self.binder.add(kind, vec![input], types)?;
        self.move_domain_last(node, id, first)
    }

    fn move_domain_last(&mut self, node: NodeId, original: NodeId, first: usize) -> Result<NodeId, Error> {
        let domain = self.domain_at(first);
        let projection = columns((0..first).chain(domain.end..self.binder.width(node)).chain(domain));
        self.project(node, original, projection)
    }

    fn replace_aggregate(
        &mut self,
        id: NodeId,
        mut aggregate: Aggregate,
        original: NodeId,
        omits_empty_groups: bool,
    ) -> Result<NodeId, Error> {
        let (width, key_count, added) = (self.binder.width(original), aggregate.keys.len(), self.keys.len());
        let input = self.stateful_input(original, aggregate.window.is_some())?;
        let adds_empty_groups = is_total(&aggregate) && !omits_empty_groups;
        let mut late_having = aggregate.having.take_if(|_| adds_empty_groups);
        if let Some(having) = &mut aggregate.having {
            having.map_columns(&|column| if column < key_count { column } else { column + added });
            self.resolve(having, key_count);
        }
        aggregate.calls.iter_mut().flat_map(call_exprs).for_each(|expr| self.resolve(expr, width));
        aggregate.keys.extend(self.domain_at(width));
        (aggregate.keeps_empty_groups, aggregate.emits_empty_result) = (false, false);
        if !aggregate.has_changing_input && self.binder.graph.is_changing(input) {
            self.accept_retractions(&mut aggregate)?;
        }
        let (keys, results) = self.binder.columns(id).split_at(key_count);
        let (types, calls) = ([keys, &self.binder.columns(input)[width..], results].concat(), aggregate.calls.clone());
        let groups = self.binder.add(NodeKind::Aggregate(Box::new(aggregate)), vec![input], types)?;
        if !adds_empty_groups {
            return self.move_domain_last(groups, id, key_count);
        }
        let (domain, keys) = (self.domain()?, Vec::from_iter(0..added));
        let joined = self.binder.join_nodes(null_safe_join(JoinKind::Left, [keys.clone(), keys]), [domain, groups])?;
        let projection = [results_or_empty(&calls, self.binder.width(domain) + added), columns(0..added)].concat();
        let groups = self.project(joined, id, projection)?;
        late_having.iter_mut().for_each(|having| self.resolve(having, self.binder.width(id)));
        self.binder.filter_node(groups, late_having.into_iter().collect())
    }

    /// The domain of changing outer rows retracts even the rows of a stream.
    fn accept_retractions(&self, aggregate: &mut Aggregate) -> Result<(), Error> {
        if aggregate.calls.iter().any(|call| is_never_retractable(call.function)) {
            let message = "TOPK and approximate aggregates cannot follow the changes of the enclosing query's rows";
            return Err(Error::at(self.correlation.at, message).expected("an exact aggregate, or a batch query"));
        }
        aggregate.has_changing_input = true;
        aggregate.calls.iter_mut().for_each(|call| call.retracts = true);
        Ok(())
    }
}
