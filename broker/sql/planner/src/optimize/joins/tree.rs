//! Builds the nodes of a join graph in a given order. They depend on nothing but that order, so a stored
//! order always gives the same plan.

use std::collections::BTreeSet;

use leat_plan::graph::{Expiry, Graph, Join, JoinKind, JoinMode, Node, NodeId, NodeKind};
use leat_values::expr::{Comparison, Expr};

use super::join_graph::{InputSet, JoinGraph, is_subset};
use super::source_name;
use crate::optimize::expressions::{columns_of, conjunction, push_columns, push_filter, push_selection};

/// The join of some inputs, with all their predicates and equalities applied.
#[derive(Debug, Default)]
struct Subtree {
    node: NodeId,
    inputs: InputSet,
    /// The column of the join graph for each column of the node.
    columns: Vec<usize>,
}

impl Subtree {
    fn position(&self, column: usize) -> usize {
        self.columns.iter().position(|other| *other == column).expect("a column is computed before its use")
    }

    fn can_evaluate(&self, expr: &Expr) -> bool {
        columns_of(expr).iter().all(|column| self.columns.contains(column))
    }

    fn renumbered(&self, expr: &Expr) -> Expr {
        let mut expr = expr.clone();
        expr.map_columns(&|column| self.position(column));
        expr
    }
}

struct Builder<'a> {
    graph: &'a mut Graph,
    joins: &'a JoinGraph,
}

/// Appends the nodes, and returns the last one.
pub(super) fn build(graph: &mut Graph, joins: &JoinGraph, order: &[[usize; 2]]) -> NodeId {
    let mut builder = Builder { graph, joins };
    let mut subtrees: Vec<Subtree> = (0..joins.inputs.len()).map(|index| builder.input(index)).collect();
    for &pair in order {
        let sides = pair.map(|index| std::mem::take(&mut subtrees[index]));
        subtrees[pair[0]] = builder.join(sides);
    }
    let mut tree = subtrees.swap_remove(0);
    builder.filter(&mut tree, joins.final_filters.iter().collect());
    builder.compute(&mut tree, joins.output.clone());
    let output: Vec<usize> = joins.output.iter().map(|&column| tree.position(column)).collect();
    push_selection(builder.graph, tree.node, Vec::new(), &output)
}

impl Builder<'_> {
    fn input(&mut self, index: usize) -> Subtree {
        let joins = self.joins;
        let (node, columns) = joins.inputs[index].clone();
        let mut tree = Subtree { node, inputs: 1 << index, columns: columns.collect() };
        let predicates = joins.predicates.iter().filter(|(_, inputs)| *inputs == tree.inputs).map(|it| &it.0).collect();
        self.filter(&mut tree, predicates);
        self.equate_new_columns(&mut tree, [0, 0]);
        tree
    }

    fn join(&mut self, mut sides: [Subtree; 2]) -> Subtree {
        let (joins, inputs) = (self.joins, [sides[0].inputs, sides[1].inputs]);
        let (mut keys, mut nulls_match) = ([Vec::new(), Vec::new()], Vec::new());
        for class in &joins.classes {
            if let [Some(left), Some(right)] = inputs.map(|side| joins.members(class, side).next()) {
                keys[0].push(left);
                keys[1].push(right);
                nulls_match.push(class.nulls_match);
            }
        }
        for (side, key) in sides.iter_mut().zip(&mut keys) {
            self.compute(side, key.clone());
            key.iter_mut().for_each(|column| *column = side.position(*column));
        }
        let [mut tree, right] = sides;
        tree.inputs |= right.inputs;
        tree.columns.extend(right.columns);
        let (conditions, filters): (Vec<&Expr>, Vec<&Expr>) =
            joins.predicates_between(inputs).partition(|predicate| tree.can_evaluate(predicate));
        let join = Join {
            kind: JoinKind::Inner,
            keys,
            nulls_match,
            condition: conjunction(conditions.into_iter().map(|condition| tree.renumbered(condition)).collect()),
            mode: JoinMode::Regular(Expiry::default()),
            right_name: source_name(self.graph, right.node).unwrap_or_default().to_owned(),
        };
        let columns = tree.columns.iter().map(|&column| joins.columns[column].clone()).collect();
        tree.node = self.graph.push(Node::new(NodeKind::Join(Box::new(join)), vec![tree.node, right.node], columns));
        self.filter(&mut tree, filters);
        self.equate_new_columns(&mut tree, inputs);
        tree
    }

    /// Compares the columns that neither side has had with the others of their class.
    fn equate_new_columns(&mut self, tree: &mut Subtree, sides: [InputSet; 2]) {
        let (joins, mut filters) = (self.joins, Vec::new());
        let is_old = |column: &usize| sides.iter().any(|&side| is_subset(joins.requirements[*column], side));
        for class in &joins.classes {
            let (old, mut columns): (Vec<usize>, Vec<usize>) = joins.members(class, tree.inputs).partition(is_old);
            columns.extend(old.first());
            for pair in columns.windows(2) {
                let (left, right) = (Box::new(Expr::Column(pair[0])), Box::new(Expr::Column(pair[1])));
                filters.push(match class.nulls_match {
                    true => Expr::Not(Expr::Distinct(left, right).into()),
                    false => Expr::Compare(Comparison::Eq, left, right),
                });
            }
        }
        self.filter(tree, filters.iter().collect());
    }

    /// Applies conditions in order. A column is computed only for the rows that the earlier ones pass.
    fn filter(&mut self, tree: &mut Subtree, conditions: Vec<&Expr>) {
        let mut conditions = conditions.into_iter().peekable();
        while let Some(first) = conditions.peek() {
            self.compute(tree, columns_of(first));
            let ready = std::iter::from_fn(|| conditions.next_if(|condition| tree.can_evaluate(condition)));
            let filters = ready.map(|condition| tree.renumbered(condition)).collect();
            tree.node = push_filter(self.graph, tree.node, filters);
        }
    }

    /// Appends the columns that a subtree lacks, after those that they are computed from.
    fn compute(&mut self, tree: &mut Subtree, mut needed: Vec<usize>) {
        let (joins, mut seen, mut missing) = (self.joins, BTreeSet::new(), Vec::<(usize, &Expr)>::new());
        while let Some(column) = needed.pop() {
            if let Some(expr) = &joins.definitions[column]
                && !tree.columns.contains(&column)
                && seen.insert(column)
            {
                needed.extend(columns_of(expr));
                missing.push((column, expr));
            }
        }
        missing.sort_by_key(|(column, _)| *column);
        while !missing.is_empty() {
            let count = missing.iter().take_while(|(_, expr)| tree.can_evaluate(expr)).count().max(1);
            let ready =
                missing[..count].iter().map(|&(column, expr)| (tree.renumbered(expr), joins.columns[column].clone()));
            tree.node = push_columns(self.graph, tree.node, ready.collect());
            tree.columns.extend(missing.drain(..count).map(|(column, _)| column));
        }
    }
}
