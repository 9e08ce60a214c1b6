//! Computes the domain, and gives its columns to the rows that do not depend on it yet.

use super::Decorrelator;
use super::nodes::{columns, null_safe_join};
use super::references::{for_each_outer, replace_outer};
use crate::compile::bind::calc::and_all;
use crate::optimize::conditions::is_fallible;
use crate::optimize::expressions::columns_of;
use crate::sql::Error;
use leat_plan::Field;
use leat_plan::graph::{Calc, Join, JoinKind, NodeId, NodeKind};
use leat_values::expr::{Comparison, Expr};
use std::ops::Range;

/// The operands of `=` or `IS NOT DISTINCT FROM`.
fn equality_operands(expr: &Expr) -> Option<[&Expr; 2]> {
    match expr {
        Expr::Compare(Comparison::Eq, left, right) => Some([&**left, &**right]),
        Expr::Not(operand) if let Expr::Distinct(left, right) = &**operand => Some([&**left, &**right]),
        _ => None,
    }
}

impl Decorrelator<'_, '_> {
    pub(super) fn domain_at(&self, first: usize) -> Range<usize> {
        first..first + self.keys.len()
    }

    pub(super) fn uses_outer(&self, expr: &Expr) -> bool {
        let mut is_used = false;
        for_each_outer(expr, self.correlation.level, &mut |_| is_used = true);
        is_used
    }

    /// Replaces outer references by the columns of the domain, which start at `first`.
    pub(super) fn resolve(&self, expr: &mut Expr, first: usize) {
        let position = |column| self.keys.iter().take_while(|key| key.expr != Expr::Column(column)).count();
        replace_outer(expr, self.correlation.level, &|column| first + position(column));
    }

    /// Adds a projection to the columns of `original`, followed by those of the domain.
    pub(super) fn project(&mut self, input: NodeId, original: NodeId, projection: Vec<Expr>) -> Result<NodeId, Error> {
        let mut types = self.binder.columns(original).to_vec();
        types.extend(self.keys.iter().map(|key| (key.name.clone(), key.data_type.clone())));
        self.binder.add(NodeKind::Calc(Calc { filters: Vec::new(), projection }), vec![input], types)
    }

    /// The node whose first columns are the domain.
    pub(super) fn domain(&mut self) -> Result<NodeId, Error> {
        if let Some(domain) = self.domain {
            return Ok(domain);
        }
        let guards = if self.can_fail { self.correlation.guards.clone() } else { Vec::new() };
        let used: Vec<usize> = self.keys.iter().map(|key| &key.expr).chain(&guards).flat_map(columns_of).collect();
        let origin = self.origin(&used);
        let rows = self.binder.filter_node(origin, guards)?;
        let domain = self.binder.distinct_node(rows, &self.keys)?;
        Ok(*self.domain.insert(domain))
    }

    /// The earliest node with the same values in these columns as the outer rows. The subqueries of
    /// one query thereby share their domains, and do not see each other's retractions.
    fn origin(&self, used: &[usize]) -> NodeId {
        let (nodes, mut id) = (&self.binder.graph.nodes, self.correlation.outer);
        while let Some(&input) = nodes[id].inputs.first() {
            let keeps_values = match &nodes[id].kind {
                _ if matches!(nodes[input].kind, NodeKind::Scan(_)) => false,
                NodeKind::Calc(calc) => {
                    let only_appends = calc.projection.starts_with(&columns(0..nodes[input].columns.len()));
                    only_appends && calc.filters.is_empty()
                }
                NodeKind::Join(join) => join.kind == JoinKind::Left,
                _ => false,
            };
            if !keeps_values || used.iter().any(|&column| column >= nodes[input].columns.len()) {
                break;
            }
            id = input;
        }
        id
    }

    /// The rows of an original node that meet some conditions, with the columns of the domain.
    pub(super) fn with_domain(&mut self, id: NodeId, mut conjuncts: Vec<Expr>) -> Result<NodeId, Error> {
        let width = self.binder.width(id);
        let node = match self.replacements.get(&id) {
            Some(&replacement) => replacement,
            None => {
                let local = conjuncts.extract_if(.., |it| !self.uses_outer(it) && !is_fallible(it)).collect();
                let input = self.binder.filter_node(id, local)?;
                match self.substitutes(&conjuncts) {
                    Some(fields) => self.binder.extend_node(input, fields)?,
                    None => return self.join_domain(input, conjuncts),
                }
            }
        };
        conjuncts.iter_mut().for_each(|conjunct| self.resolve(conjunct, width));
        self.binder.filter_node(node, conjuncts)
    }

    /// If each column of the domain equals a value of the subquery's own row, these can replace it.
    fn substitutes(&self, conjuncts: &[Expr]) -> Option<Vec<Field>> {
        let substitute = |key: &Field| {
            let Expr::Column(column) = key.expr else { return Some(key.clone()) };
            // Such values can be equal without being identical, as 0.0 and -0.0 are.
            if key.data_type.has_double() {
                return None;
            }
            let outer = Expr::Outer { level: self.correlation.level, column };
            let mut pairs = conjuncts.iter().filter_map(equality_operands).flat_map(|[a, b]| [(a, b), (b, a)]);
            let (_, own) = pairs.find(|(first, second)| **first == outer && !self.uses_outer(second))?;
            Some(Field { expr: own.clone(), ..key.clone() })
        };
        if self.can_fail { None } else { self.keys.iter().map(substitute).collect() }
    }

    /// The optimizer finds the keys of this join among the conjuncts.
    fn join_domain(&mut self, input: NodeId, mut conjuncts: Vec<Expr>) -> Result<NodeId, Error> {
        let (width, domain) = (self.binder.width(input), self.domain()?);
        conjuncts.iter_mut().for_each(|conjunct| self.resolve(conjunct, width));
        let join = Join { condition: and_all(conjuncts), ..null_safe_join(JoinKind::Inner, [Vec::new(), Vec::new()]) };
        let joined = self.binder.join_nodes(join, [input, domain])?;
        self.project(joined, input, columns(0..width + self.keys.len()))
    }
}
