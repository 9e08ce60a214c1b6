//! Moves conditions towards the scans, so that fewer rows are exchanged and stored.

use leat_plan::graph::{Graph, Join, JoinMode, NodeKind};
use leat_values::expr::Expr;

use super::conditions::{factored, implied, is_fallible, lenient};
use super::expressions::{
    can_fail, columns_of, conjunction, deleted_unless, is_trivial, passed_columns, push_filter, split_conjuncts,
    substitute,
};
use super::order::{consumer_counts, sorted_from};

/// How conditions move. The default is that of plans from before feature level 5.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Pass {
    /// A condition that can fail stays above every operator that removes rows.
    pub(super) is_strict: bool,
    /// The pass before joins are ordered. It also derives conditions for the sides of a join from those
    /// that cannot move there. It stops at other operators, so that equal subqueries stay equal.
    pub(super) prepares_joins: bool,
}

impl Pass {
    fn split(self, condition: Expr, conjuncts: &mut Vec<Expr>) {
        if self.prepares_joins { conjuncts.extend(factored(condition)) } else { split_conjuncts(condition, conjuncts) }
    }
}

pub(super) fn push_down(mut graph: Graph, pass: Pass) -> Graph {
    let Some(root) = graph.nodes.len().checked_sub(1) else { return graph };
    let consumers = consumer_counts(&graph);
    // The conditions that the only consumer of a node has handed to it, over the node's output.
    let mut received: Vec<Vec<Expr>> = vec![Vec::new(); graph.nodes.len()];
    for id in (0..=root).rev() {
        let input_arity = |port: usize| graph.nodes[id].inputs.get(port).map_or(0, |&it| graph.nodes[it].columns.len());
        let (arity, input_count) = (input_arity(0), graph.nodes[id].inputs.len());
        let mut moves = Moves { inputs: vec![Vec::new(); input_count], pass, ..Moves::default() };
        moves.distribute(&mut graph.nodes[id].kind, arity, std::mem::take(&mut received[id]));

        for (port, filters) in moves.inputs.into_iter().enumerate().filter(|(_, filters)| !filters.is_empty()) {
            let input = graph.nodes[id].inputs[port];
            match &mut graph.nodes[id].kind {
                _ if consumers[input] == 1 => received[input] = filters,
                NodeKind::Calc(calc) => drop(calc.filters.splice(..0, filters)),
                _ => graph.nodes[id].inputs[port] = push_filter(&mut graph, input, filters),
            }
        }
        if let (NodeKind::Normalize(normalize), Some(condition)) = (&graph.nodes[id].kind, conjunction(moves.upserts)) {
            let (deleted, input) = (normalize.deleted, graph.nodes[id].inputs[0]);
            let calc = push_filter(&mut graph, input, Vec::new());
            if let NodeKind::Calc(calc) = &mut graph.nodes[calc].kind {
                calc.projection[deleted] = deleted_unless(Expr::Column(deleted), condition);
            }
            graph.nodes[id].inputs[0] = calc;
        }
        if !moves.stays.is_empty() {
            // The filter takes the node's place, since that is what its consumer reads.
            let moved = graph.push(graph.nodes[id].clone());
            let filter = push_filter(&mut graph, moved, moves.stays);
            graph.nodes.swap(id, filter);
        }
    }
    sorted_from(graph, root)
}

/// Where the conditions on a node go.
#[derive(Debug, Default)]
struct Moves {
    pass: Pass,
    /// Over each input.
    inputs: Vec<Vec<Expr>>,
    /// Over the upserts of a `Normalize`: one that fails them deletes its key.
    upserts: Vec<Expr>,
    /// Over the node's output.
    stays: Vec<Expr>,
}

impl Moves {
    /// `arity` is that of the first input.
    fn distribute(&mut self, kind: &mut NodeKind, arity: usize, mut filters: Vec<Expr>) {
        let mut fallible: Vec<Expr> = filters.extract_if(.., |it| self.pass.is_strict && is_fallible(it)).collect();
        match kind {
            NodeKind::Join(join) => {
                self.distribute_over_join(join, arity, filters);
                self.stays.append(&mut fallible);
                self.derive_for_sides(join, arity);
            }
            NodeKind::Calc(calc) => {
                std::mem::take(&mut calc.filters).into_iter().for_each(|it| self.pass.split(it, &mut self.inputs[0]));
                let origin = |column: usize| Some(calc.projection[column].clone()).filter(is_trivial);
                self.hand_on(filters, &origin);
                // A condition that stays may be what keeps a later one from failing.
                for filter in fallible.drain(..) {
                    if self.stays.is_empty() { self.hand_on(vec![filter], &origin) } else { self.stays.push(filter) }
                }
            }
            _ if self.pass.prepares_joins => self.stays = filters,
            NodeKind::Union => {
                filters.append(&mut fallible);
                self.inputs.fill(filters);
            }
            NodeKind::Unnest(_) | NodeKind::Window(_) => {
                self.hand_on(filters, &|column| (column < arity).then_some(Expr::Column(column)));
            }
            NodeKind::Aggregate(aggregate) => {
                let (constant, others) = filters.into_iter().partition(Expr::is_constant);
                self.stays = constant;
                self.hand_on(others, &|column| aggregate.keys.get(column).copied().map(Expr::Column));
            }
            NodeKind::Rank(rank) => {
                self.hand_on(filters, &|it| rank.partition.contains(&it).then_some(Expr::Column(it)))
            }
            NodeKind::Analytic(analytic) => {
                self.hand_on(filters, &|it| analytic.partition.contains(&it).then_some(Expr::Column(it)))
            }
            NodeKind::MatchRecognize(plan) => {
                let passed = passed_columns(plan, arity);
                self.hand_on(filters, &|it| {
                    passed.get(it).copied().filter(|it| plan.keys.contains(it)).map(Expr::Column)
                });
            }
            NodeKind::Over(over) => self.hand_on(filters, &|it| over.keys.contains(&it).then_some(Expr::Column(it))),
            NodeKind::Normalize(normalize) if normalize.counts_copies => self.stays = filters,
            // A rejected upsert would leave the previous row of its key in place.
            NodeKind::Normalize(_) => (self.stays, self.upserts) = filters.into_iter().partition(can_fail),
            _ => self.stays = filters,
        }
        self.stays.append(&mut fallible);
    }

    /// Hands on the conditions whose columns all have an `origin` in the first input.
    fn hand_on(&mut self, filters: Vec<Expr>, origin: &dyn Fn(usize) -> Option<Expr>) {
        for mut filter in filters {
            let columns = columns_of(&filter);
            if columns.iter().any(|&column| origin(column).is_none()) {
                self.stays.push(filter);
                continue;
            }
            let count = columns.iter().max().map_or(0, |last| last + 1);
            let origins: Vec<Expr> = (0..count).map(|column| origin(column).unwrap_or(Expr::Column(column))).collect();
            substitute(&mut filter, &origins);
            self.inputs[0].push(filter);
        }
    }

    fn distribute_over_join(&mut self, join: &mut Join, left_arity: usize, filters: Vec<Expr>) {
        // Filtering the upserts of a table would leave their older versions in place.
        let can_filter = [true, matches!(join.mode, JoinMode::Regular(_) | JoinMode::Interval(_))];
        let only_side = |expr: &Expr| {
            let columns = columns_of(expr);
            (0..2).find(|&side| can_filter[side] && columns.iter().all(|&it| usize::from(it >= left_arity) == side))
        };
        let over_side = |mut expr: Expr, side: usize| {
            expr.map_columns(&|column| column - side * left_arity);
            expr
        };
        for filter in filters {
            // Removing a row would turn its matches into unmatched rows of the other side.
            match only_side(&filter).filter(|side| !join.kind.emits_unmatched(1 - side)) {
                Some(side) => self.inputs[side].push(over_side(filter, side)),
                None => self.stays.push(filter),
            }
        }
        let (mut conjuncts, mut remaining) = (Vec::new(), Vec::new());
        join.condition.take().into_iter().for_each(|condition| self.pass.split(condition, &mut conjuncts));
        for conjunct in conjuncts {
            match only_side(&conjunct).filter(|&side| !join.kind.emits_unmatched(side)) {
                Some(_) if self.pass.is_strict && is_fallible(&conjunct) => remaining.push(conjunct),
                Some(side) if self.pass.is_strict || self.pass.prepares_joins => {
                    self.inputs[side].push(lenient(over_side(conjunct, side)))
                }
                // A join's condition is false if it fails, whereas a filter rejects the row.
                Some(side) => self.inputs[side].push(Expr::OrNull(over_side(conjunct, side).into())),
                None => remaining.push(conjunct),
            }
        }
        join.condition = conjunction(remaining);
    }

    /// Gives each side what follows for it from the conditions that stay in or above the join, such as
    /// `a.x = 1 OR a.x = 2` from `(a.x = 1 AND b.y = 3) OR (a.x = 2 AND b.y = 4)`.
    fn derive_for_sides(&mut self, join: &Join, left_arity: usize) {
        for side in (0..2).filter(|_| self.pass.prepares_joins) {
            if side == 1 && !matches!(join.mode, JoinMode::Regular(_) | JoinMode::Interval(_)) {
                continue;
            }
            let filters = self.stays.iter().filter(|_| !join.kind.emits_unmatched(1 - side));
            for condition in filters.chain(join.condition.iter().filter(|_| !join.kind.emits_unmatched(side))) {
                let derived = implied(condition, &|column| usize::from(column >= left_arity) == side);
                if let Some(mut derived) = derived.filter(|derived| !derived.is_constant()) {
                    derived.map_columns(&|column| column - side * left_arity);
                    split_conjuncts(derived, &mut self.inputs[side]);
                }
            }
        }
    }
}
