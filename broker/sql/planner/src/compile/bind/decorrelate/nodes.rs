//! Adds nodes whose rows have no names, times or records. Their keys are compared by their bytes.

use crate::compile::bind::Binder;
use crate::compile::bind::relation::column_of;
use crate::sql::Error;
use leat_plan::graph::{Aggregate, Calc, Expiry, Join, JoinKind, JoinMode, NodeId, NodeKind, Phase};
use leat_plan::{AggregateCall, Field};
use leat_values::expr::Expr;
use leat_values::value::Type;

pub(in crate::compile::bind) fn columns(indexes: impl IntoIterator<Item = usize>) -> Vec<Expr> {
    indexes.into_iter().map(Expr::Column).collect()
}

impl Binder<'_> {
    pub(in crate::compile::bind) fn node_field(&self, node: NodeId, column: usize) -> Field {
        let (name, data_type) = self.columns(node)[column].clone();
        Field { name, data_type, expr: Expr::Column(column) }
    }

    pub(super) fn filter_node(&mut self, input: NodeId, filters: Vec<Expr>) -> Result<NodeId, Error> {
        if filters.is_empty() {
            return Ok(input);
        }
        let calc = Calc { filters, projection: columns(0..self.width(input)) };
        self.add(NodeKind::Calc(calc), vec![input], self.columns(input).to_vec())
    }

    /// Appends a column for each field.
    pub(super) fn extend_node(&mut self, input: NodeId, fields: Vec<Field>) -> Result<NodeId, Error> {
        if fields.is_empty() {
            return Ok(input);
        }
        let (mut projection, mut types) = (columns(0..self.width(input)), self.columns(input).to_vec());
        for Field { name, data_type, expr } in fields {
            projection.push(expr);
            types.push((name, data_type));
        }
        self.add(NodeKind::Calc(Calc { filters: Vec::new(), projection }), vec![input], types)
    }

    /// Adds an aggregate. Its last column is never null, so it marks the matches of an outer join.
    pub(in crate::compile::bind) fn group_node(
        &mut self,
        input: NodeId,
        keys: Vec<usize>,
        mut calls: Vec<AggregateCall>,
    ) -> Result<NodeId, Error> {
        let has_changing_input = self.graph.is_changing(input);
        calls.iter_mut().for_each(|call| call.retracts = has_changing_input);
        let mut types: Vec<_> = keys.iter().map(|&key| self.columns(input)[key].clone()).collect();
        types.extend(["window_start", "window_end"].map(|name| (name.to_owned(), Type::BigInt)));
        types
            .extend(calls.iter().enumerate().map(|(index, it)| (format!("aggregate_{index}"), it.result_type.clone())));
        types.push(("group".to_owned(), Type::Boolean));
        let aggregate = Aggregate {
            keys,
            calls,
            window: None,
            having: None,
            has_changing_input,
            keeps_empty_groups: false,
            emits_empty_result: false,
            ttl_ms: None,
            is_batch: self.is_batch,
            phase: Phase::Complete,
        };
        self.add(NodeKind::Aggregate(Box::new(aggregate)), vec![input], types)
    }

    /// Adds an aggregate whose first columns have the distinct values of the fields.
    pub(in crate::compile::bind) fn distinct_node(&mut self, input: NodeId, fields: &[Field]) -> Result<NodeId, Error> {
        let (width, mut computed, mut keys) = (self.width(input), Vec::new(), Vec::new());
        for field in fields {
            keys.push(column_of(&field.expr).unwrap_or_else(|| {
                computed.push(field.clone());
                width + computed.len() - 1
            }));
        }
        let input = self.extend_node(input, computed)?;
        self.group_node(input, keys, Vec::new())
    }

    pub(in crate::compile::bind) fn join_nodes(&mut self, join: Join, inputs: [NodeId; 2]) -> Result<NodeId, Error> {
        let mut types = self.columns(inputs[0]).to_vec();
        types.extend(self.columns(inputs[1]).iter().filter(|_| join.kind.has_right_columns()).cloned());
        self.add(NodeKind::Join(Box::new(join)), inputs.into(), types)
    }
}

/// A regular join in whose keys null matches null.
pub(in crate::compile::bind) fn null_safe_join(kind: JoinKind, keys: [Vec<usize>; 2]) -> Join {
    let (nulls_match, mode) = (vec![true; keys[0].len()], JoinMode::Regular(Expiry::default()));
    Join { kind, keys, nulls_match, condition: None, mode, right_name: "subquery".to_owned() }
}
