//! Removes the outer references from the plan of a subquery, as in Neumann and Kemper, "Unnesting
//! Arbitrary Queries" (2015).
//!
//! The *domain* has the distinct values of the outer columns that the subquery uses. Each node that
//! depends on them is replaced by one that has its rows for all these values at once: its own
//! columns, followed by those of the domain. Rows for other values may occur, and match nothing.

mod domain;
mod joins;
mod nodes;
mod operators;
mod references;

pub(super) use self::nodes::{columns, null_safe_join};
pub(super) use self::operators::{is_total, results_or_empty};
pub(super) use self::references::{has_failing_expr, is_correlated, reads_outer_row, replace_outer};

use self::references::{for_each_expr, for_each_outer};
use super::Binder;
use super::calc::boolean;
use crate::sql::Error;
use leat_plan::Field;
use leat_plan::graph::{JoinMode, NodeId, NodeKind, Recursion};
use leat_values::expr::Expr;
use leat_values::value::Type;
use sqlparser::tokenizer::Location;
use std::collections::{BTreeMap, BTreeSet};

/// The place of a subquery in its enclosing query.
pub(super) struct Correlation {
    /// The node with the outer rows, which are not upserts.
    pub(super) outer: NodeId,
    /// The level of the references to those rows.
    pub(super) level: usize,
    /// Conditions that hold for the outer rows that evaluate the subquery.
    pub(super) guards: Vec<Expr>,
    pub(super) at: Location,
}

/// The rows of a subquery for all outer rows.
pub(super) struct Decorrelation {
    pub(super) node: NodeId,
    /// Values of the outer row. Without outer references, this is one constant.
    pub(super) outer_keys: Vec<Field>,
    /// The columns of `node` that are identical to those values.
    pub(super) keys: Vec<usize>,
    /// The rows are computed from the outer rows, so they arrive too late for a lookup.
    pub(super) reads_outer: bool,
}

struct Decorrelator<'b, 'a> {
    binder: &'b mut Binder<'a>,
    correlation: &'b Correlation,
    /// The columns of the domain, over the outer rows.
    keys: Vec<Field>,
    /// An expression can fail, so it must not see rows for values outside of the domain.
    can_fail: bool,
    domain: Option<NodeId>,
    replacements: BTreeMap<NodeId, NodeId>,
}

impl Binder<'_> {
    /// With `omits_empty_groups`, `root` [is a total](is_total) whose result over no rows is left to
    /// the caller, which saves a join.
    pub(super) fn decorrelate(
        &mut self,
        root: NodeId,
        correlation: &Correlation,
        omits_empty_groups: bool,
    ) -> Result<Decorrelation, Error> {
        let (mut dependent, outer_columns) = self.dependent_nodes(root, correlation);
        let can_fail = dependent.iter().any(|&id| has_failing_expr(&mut self.graph.nodes[id].kind));
        dependent.extend(omits_empty_groups.then_some(root));
        let mut keys: Vec<Field> = outer_columns.into_iter().map(|it| self.node_field(correlation.outer, it)).collect();
        if keys.is_empty() {
            keys.push(Field { name: "all_rows".to_owned(), data_type: Type::Boolean, expr: boolean(true) });
        }
        let width = self.width(root);
        let mut pass =
            Decorrelator { binder: self, correlation, keys, can_fail, domain: None, replacements: BTreeMap::new() };
        for id in dependent {
            let replacement = pass.replace(id, omits_empty_groups && id == root)?;
            pass.replacements.insert(id, replacement);
        }
        let node = pass.with_domain(root, Vec::new())?;
        let keys = pass.domain_at(width).collect();
        Ok(Decorrelation { node, keys, reads_outer: pass.domain.is_some(), outer_keys: pass.keys })
    }

    /// The nodes up to `root` that depend on the outer row, and the outer columns that they use.
    pub(super) fn dependent_nodes(
        &mut self,
        root: NodeId,
        correlation: &Correlation,
    ) -> (BTreeSet<NodeId>, BTreeSet<usize>) {
        let nodes = &mut self.graph.nodes[..=root];
        let (mut dependent, mut outer_columns) = (BTreeSet::new(), BTreeSet::new());
        // A join with the domain would change the order of upserts, and the event time of rows.
        let (mut used, mut ordered, mut failing) = (BTreeSet::from([root]), BTreeSet::new(), BTreeSet::new());
        for (id, node) in nodes.iter_mut().enumerate().rev() {
            if !used.contains(&id) {
                continue;
            }
            used.extend(node.inputs.iter().copied());
            let needs_order = match &node.kind {
                NodeKind::Join(join) => !matches!(join.mode, JoinMode::Regular(_)),
                kind => matches!(kind, NodeKind::Normalize(_)),
            };
            if needs_order || ordered.contains(&id) {
                ordered.extend(node.inputs.iter().copied());
            } else if has_failing_expr(&mut node.kind) {
                failing.insert(id);
            }
            for_each_expr(&mut node.kind, &mut |expr| {
                for_each_outer(expr, correlation.level, &mut |column| {
                    dependent.insert(id);
                    outer_columns.insert(column);
                });
            });
        }
        // Without a reference, it still depends on the outer rows whether an expression may fail.
        if dependent.is_empty() && self.is_batch && !correlation.guards.is_empty() {
            dependent = failing;
            dependent.retain(|id| self.scans.iter().all(|site| site.node + 1 != *id));
        }
        let mut next = 0;
        while let Some(&id) = used.range(next..).next() {
            next = id + 1;
            if nodes[id].inputs.iter().any(|input| dependent.contains(input)) {
                dependent.insert(id);
            }
            // The rows of a recursive term return to its working table.
            let is_union = matches!(nodes[id].kind, NodeKind::Recursion(Recursion::Union { .. }));
            if is_union && dependent.contains(&id) && dependent.insert(nodes[id].inputs[0]) {
                next = nodes[id].inputs[0];
            }
        }
        (dependent, outer_columns)
    }
}
