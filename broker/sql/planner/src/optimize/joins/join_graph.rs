//! Collects adjacent inner joins, with the filters and projections between and after them, into a form
//! that has no order.

use std::ops::Range;

use leat_plan::graph::{Expiry, Graph, JoinKind, JoinMode, Node, NodeId, NodeKind};
use leat_values::expr::Expr;
use leat_values::value::Type;

use super::search::Order;
use crate::optimize::conditions::{Equality, factored, is_fallible, lenient, prefilter};
use crate::optimize::expressions::columns_of;
use crate::optimize::order::consumer_counts;

/// A set of a join graph's inputs, with a bit for each.
pub(super) type InputSet = u128;

pub(super) fn is_subset(subset: InputSet, set: InputSet) -> bool {
    subset & !set == 0
}

/// The place of a node in a join graph.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    Outside,
    Inside,
    /// The last node of one. It can be an input of others.
    Root,
}

pub(super) fn roles(graph: &Graph) -> Vec<Role> {
    let consumers = consumer_counts(graph);
    let (mut roles, mut input_counts) = (vec![Role::Outside; consumers.len()], vec![0; consumers.len()]);
    for (id, node) in graph.nodes.iter().enumerate() {
        match &node.kind {
            NodeKind::Join(join)
                if join.kind == JoinKind::Inner && join.mode == JoinMode::Regular(Expiry::default()) =>
            {
                roles[id] = Role::Root;
            }
            NodeKind::Calc(_) => {}
            _ => continue,
        }
        input_counts[id] = node.inputs.len();
        for &input in &node.inputs {
            let count = input_counts[id] - 1 + input_counts[input];
            if roles[input] == Role::Root && consumers[input] == 1 && count <= InputSet::BITS as usize {
                (roles[input], roles[id], input_counts[id]) = (Role::Inside, Role::Root, count);
            }
        }
    }
    roles
}

/// Columns that are all equal, so any two of them can be a join key.
#[derive(Debug)]
pub(super) struct EquivalenceClass {
    pub(super) columns: Vec<usize>,
    pub(super) nulls_match: bool,
}

/// All expressions are over [`JoinGraph::columns`].
#[derive(Debug, Default)]
pub(super) struct JoinGraph {
    /// The nodes that are joined, from left to right, each with its columns.
    pub(super) inputs: Vec<(NodeId, Range<usize>)>,
    /// The columns of the inputs, and those that are computed from earlier ones.
    pub(super) columns: Vec<(String, Type)>,
    pub(super) definitions: Vec<Option<Expr>>,
    /// For each column, the inputs that must be joined before it is computed.
    pub(super) requirements: Vec<InputSet>,
    pub(super) classes: Vec<EquivalenceClass>,
    /// The conditions that cannot fail, with their inputs. Each applies as early as possible.
    pub(super) predicates: Vec<(Expr, InputSet)>,
    /// The conditions that can fail. They apply last, so that no order gives them additional rows.
    pub(super) final_filters: Vec<Expr>,
    pub(super) output: Vec<usize>,
    pub(super) written_order: Order,
    /// The sets of inputs that the conditions so far connect.
    components: Vec<InputSet>,
    /// The columns whose computation can fail.
    fallible: Vec<usize>,
    is_strict: bool,
}

impl JoinGraph {
    pub(super) fn collect(graph: &Graph, root: NodeId, roles: &[Role], is_strict: bool) -> JoinGraph {
        let is_inside = |id: NodeId| id == root || roles[id] == Role::Inside;
        let (mut ids, mut pending) = (Vec::new(), vec![root]);
        while let Some(id) = pending.pop() {
            ids.push(id);
            pending.extend(graph.nodes[id].inputs.iter().filter(|_| is_inside(id)));
        }
        // The first input and the columns of each subtree whose consumer is still to come.
        let (mut joins, mut operands) =
            (JoinGraph { is_strict, ..JoinGraph::default() }, Vec::<(usize, Vec<usize>)>::new());
        for id in ids.into_iter().rev() {
            let node = &graph.nodes[id];
            let operand = match &node.kind {
                NodeKind::Calc(calc) if is_inside(id) => {
                    let (first, row) = operands.pop().unwrap_or_default();
                    calc.filters.iter().flat_map(|it| factored(over(it, &row))).for_each(|it| joins.add_condition(it));
                    let projection = calc.projection.iter().zip(&node.columns);
                    (first, projection.map(|(expr, column)| joins.define(over(expr, &row), column, first)).collect())
                }
                NodeKind::Join(join) if is_inside(id) => {
                    let (second, right) = operands.pop().unwrap_or_default();
                    let (first, mut row) = operands.pop().unwrap_or_default();
                    for (index, &nulls_match) in join.nulls_match.iter().enumerate() {
                        joins.equate([row[join.keys[0][index]], right[join.keys[1][index]]], nulls_match);
                    }
                    row.extend(right);
                    for conjunct in join.condition.iter().flat_map(|it| factored(over(it, &row))) {
                        joins.add_condition(if is_strict { conjunct } else { lenient(conjunct) });
                    }
                    joins.written_order.push([first, second]);
                    (first, row)
                }
                _ => (joins.inputs.len(), joins.add_input(id, node).collect()),
            };
            operands.push(operand);
        }
        joins.output = operands.pop().unwrap_or_default().1;
        joins
    }

    fn add_input(&mut self, id: NodeId, node: &Node) -> Range<usize> {
        let range = self.columns.len()..self.columns.len() + node.columns.len();
        self.columns.extend_from_slice(&node.columns);
        if let NodeKind::Calc(calc) = &node.kind {
            self.fallible.extend(range.clone().filter(|&column| is_fallible(&calc.projection[column - range.start])));
        }
        self.definitions.resize(range.end, None);
        self.requirements.resize(range.end, 1 << self.inputs.len());
        self.inputs.push((id, range.clone()));
        range
    }

    fn inputs_of(&self, expr: &Expr) -> InputSet {
        columns_of(expr).into_iter().fold(0, |inputs, column| inputs | self.requirements[column])
    }

    /// An expression that can fail waits for the joins that, as written, remove rows before it.
    fn requirement_of(&self, expr: &Expr) -> InputSet {
        if is_fallible(expr) { self.component_of(self.inputs_of(expr)) } else { self.inputs_of(expr) }
    }

    fn component_of(&self, inputs: InputSet) -> InputSet {
        self.components.iter().filter(|other| **other & inputs != 0).fold(inputs, |all, other| all | other)
    }

    fn connect(&mut self, inputs: InputSet) {
        let component = self.component_of(inputs);
        self.components.retain(|other| other & component == 0);
        self.components.push(component);
    }

    /// The column of an expression. A constant belongs to `input`.
    fn define(&mut self, expr: Expr, column: &(String, Type), input: usize) -> usize {
        if let Expr::Column(column) = expr {
            return column;
        }
        let requirement = self.requirement_of(&expr);
        self.requirements.push(if requirement == 0 { 1 << input } else { requirement });
        self.fallible.extend(is_fallible(&expr).then_some(self.columns.len()));
        self.columns.push(column.clone());
        self.definitions.push(Some(expr));
        self.columns.len() - 1
    }

    fn equate(&mut self, pair: [usize; 2], nulls_match: bool) {
        self.connect(self.requirements[pair[0]] | self.requirements[pair[1]]);
        // A derived equality could become a filter, and fail for a row that the join removes.
        let can_fail = |columns: &[usize]| self.is_strict && columns.iter().any(|it| self.fallible.contains(it));
        let overlaps = |class: &mut EquivalenceClass| {
            class.nulls_match == nulls_match
                && !can_fail(&pair)
                && !can_fail(&class.columns)
                && pair.iter().any(|column| class.columns.contains(column))
        };
        let mut columns: Vec<usize> =
            self.classes.extract_if(.., overlaps).flat_map(|it| it.columns).chain(pair).collect();
        columns.sort_unstable();
        columns.dedup();
        self.classes.push(EquivalenceClass { columns, nulls_match });
    }

    fn add_condition(&mut self, condition: Expr) {
        if let Some(Equality { operands, data_type, nulls_match }) = Equality::of(&condition, &self.columns)
            && self.requirement_of(&operands[0]) & self.requirement_of(&operands[1]) == 0
        {
            let column = ("key".to_owned(), data_type);
            let pair = operands.map(|operand| self.define(operand, &column, 0));
            return self.equate(pair, nulls_match);
        }
        let (inputs, can_fail) = (self.inputs_of(&condition), is_fallible(&condition));
        self.connect(inputs);
        // The prefilter over the columns of one input is already in that input.
        let is_computed = |column: usize| self.definitions[column].is_some();
        if !can_fail || inputs.count_ones() > 1 || columns_of(&condition).into_iter().any(is_computed) {
            self.predicates.push((prefilter(&condition), inputs.max(1)));
        }
        self.final_filters.extend(can_fail.then_some(condition));
    }

    /// The columns of a class that a join of these inputs has.
    pub(super) fn members(&self, class: &EquivalenceClass, inputs: InputSet) -> impl Iterator<Item = usize> {
        class.columns.iter().copied().filter(move |&column| is_subset(self.requirements[column], inputs))
    }

    /// The predicates that apply to the join of two sets of inputs, and to neither alone.
    pub(super) fn predicates_between(&self, [left, right]: [InputSet; 2]) -> impl Iterator<Item = &Expr> {
        let is_new = move |it: InputSet| is_subset(it, left | right) && !is_subset(it, left) && !is_subset(it, right);
        self.predicates.iter().filter(move |(_, inputs)| is_new(*inputs)).map(|(predicate, _)| predicate)
    }
}

/// An expression over a node's input, renumbered to the columns of the join graph.
fn over(expr: &Expr, row: &[usize]) -> Expr {
    let mut expr = expr.clone();
    expr.map_columns(&|column| row[column]);
    expr
}
