//! Decorrelates the joins within a subquery.

use super::Decorrelator;
use super::nodes::columns;
use crate::compile::bind::calc::{and_all, uses_column};
use crate::optimize::conditions::is_fallible;
use crate::optimize::expressions::split_conjuncts;
use crate::sql::Error;
use leat_plan::graph::{Join, JoinKind, NodeId};
use leat_values::expr::Expr;

/// The side of a join that has all columns of an expression, if that has any.
fn only_side(expr: &Expr, left_width: usize) -> Option<usize> {
    let uses_right = uses_column(expr, |column| column >= left_width);
    (uses_right != uses_column(expr, |column| column < left_width)).then_some(usize::from(uses_right))
}

impl Decorrelator<'_, '_> {
    pub(super) fn replace_join(&mut self, id: NodeId, mut join: Join, originals: [NodeId; 2]) -> Result<NodeId, Error> {
        let (kind, left_width) = (join.kind, self.binder.width(originals[0]));
        let mut conjuncts = Vec::new();
        join.condition.take().into_iter().for_each(|condition| split_conjuncts(condition, &mut conjuncts));
        let (mut inputs, mut has_domain) = (originals, [false; 2]);
        for side in [1, 0] {
            // A row without a match is emitted once for each value of the domain.
            let is_preserved = kind.emits_unmatched(side);
            let is_filter = |it: &mut Expr| {
                !is_preserved && self.uses_outer(it) && !is_fallible(it) && only_side(it, left_width) == Some(side)
            };
            let mut filters: Vec<Expr> = conjuncts.extract_if(.., is_filter).collect();
            filters.iter_mut().for_each(|filter| filter.map_columns(&|column| column - side * left_width));
            has_domain[side] = is_preserved
                || !filters.is_empty()
                || self.replacements.contains_key(&originals[side])
                || (side == 0 && (!has_domain[1] || (kind == JoinKind::Semi && !conjuncts.is_empty())));
            if has_domain[side] {
                inputs[side] = self.with_domain(originals[side], filters)?;
            }
        }
        let mut right_domain = self.domain_at(self.binder.width(originals[1]));
        if kind == JoinKind::Semi && !has_domain[0] {
            // A join with the distinct keys avoids the product of the left side and the domain.
            let key_count = join.keys[1].len();
            let keys = std::mem::replace(&mut join.keys[1], (0..key_count).collect());
            inputs[1] =
                self.binder.group_node(inputs[1], keys.into_iter().chain(right_domain).collect(), Vec::new())?;
            (join.kind, right_domain) = (JoinKind::Inner, self.domain_at(key_count));
        }
        if has_domain == [true; 2] {
            join.keys[0].extend(self.domain_at(left_width));
            join.keys[1].extend(right_domain.clone());
            join.nulls_match.resize(join.keys[0].len(), true);
        }
        let added = self.binder.width(inputs[0]) - left_width;
        for conjunct in &mut conjuncts {
            conjunct.map_columns(&|column| if column < left_width { column } else { column + added });
            self.resolve(conjunct, left_width + if has_domain[0] { 0 } else { right_domain.start });
        }
        let joined = self.binder.join_nodes(Join { condition: and_all(conjuncts), ..join }, inputs)?;
        let first_right = self.binder.width(inputs[0]);
        let mut projection = columns((0..left_width).chain(first_right..).take(self.binder.width(id)));
        projection.extend(self.domain_at(left_width).zip(right_domain).map(|(left, right)| match kind {
            JoinKind::Full => Expr::Coalesce(columns([left, first_right + right])),
            _ if kind == JoinKind::Right || !has_domain[0] => Expr::Column(first_right + right),
            _ => Expr::Column(left),
        }));
        self.project(joined, id, projection)
    }
}
