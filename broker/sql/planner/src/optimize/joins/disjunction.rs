//! Splits a join on `a.x = b.x OR a.y = b.y`, which has no key, into a join on each equality.
//!
//! A pair belongs to the first equality that it satisfies, and a row is unmatched if it passes an anti
//! join on each. So no row is emitted twice, and equal rows keep their number.

use leat_plan::graph::{Calc, Expiry, Graph, Join, JoinKind, JoinMode, Node, NodeId, NodeKind};
use leat_values::expr::{Comparison, Expr};
use leat_values::value::Value;

use super::key::{between_sides, columns_of_all};
use super::push_final_rows;
use crate::optimize::Options;
use crate::optimize::conditions::{disjuncts, factored, is_fallible, is_not_true, unwrapped};
use crate::optimize::expressions::conjunction;

/// Each join stores both sides again.
const BRANCHES_MAX: usize = 8;

/// A join whose condition implies one of several keys.
struct Split {
    join: Join,
    inputs: [NodeId; 2],
    arities: [usize; 2],
    /// Each is a conjunction of equalities between the sides.
    keys: Vec<Expr>,
}

/// Appends the joins, whose equalities are still in their conditions, and returns their union.
pub(super) fn split(graph: &mut Graph, id: NodeId, options: &Options<'_>) -> Option<NodeId> {
    let split = Split::of(graph, id)?;
    let (kind, mut parts) = (split.join.kind, Vec::new());
    // Anti joins retract rows, which the readers of an append-only semi join do not expect.
    let adds_retractions = kind == JoinKind::Semi && !graph.is_changing(id);
    match kind {
        JoinKind::Anti => return Some(split.unmatched(graph, 0)),
        JoinKind::Semi if adds_retractions && !options.is_batch => return None,
        JoinKind::Semi => {
            let mut rest = split.inputs[0];
            for key in &split.keys {
                parts.push(split.push_join(graph, JoinKind::Semi, (0, rest), vec![key.clone()]));
                rest = split.push_join(graph, JoinKind::Anti, (0, rest), vec![key.clone()]);
            }
        }
        JoinKind::Inner | JoinKind::Left | JoinKind::Right | JoinKind::Full => {
            for (index, key) in split.keys.iter().enumerate() {
                let conditions = split.keys[..index].iter().cloned().map(is_not_true).chain([key.clone()]);
                parts.push(split.push_join(graph, JoinKind::Inner, (0, split.inputs[0]), conditions.collect()));
            }
            parts.extend((0..2).filter(|&side| kind.emits_unmatched(side)).map(|side| split.padded(graph, side)));
        }
    }
    let union = graph.push(Node::new(NodeKind::Union, parts, graph.nodes[id].columns.clone()));
    Some(if adds_retractions { push_final_rows(graph, union) } else { union })
}

/// The conditions of which one must be true, also those of an `IN` list.
fn branches(condition: &Expr) -> Vec<Expr> {
    let expand = |branch: &Expr| match unwrapped(branch) {
        Expr::In(operand, list) if list.len() <= BRANCHES_MAX => {
            list.iter().map(|item| Expr::Compare(Comparison::Eq, operand.clone(), item.clone().into())).collect()
        }
        _ => vec![branch.clone()],
    };
    disjuncts(condition).into_iter().flat_map(expand).collect()
}

impl Split {
    fn of(graph: &Graph, id: NodeId) -> Option<Split> {
        let node = &graph.nodes[id];
        let NodeKind::Join(join) = &node.kind else { return None };
        if !join.keys[0].is_empty() || join.mode != JoinMode::Regular(Expiry::default()) {
            return None;
        }
        let (conjuncts, inputs) = (factored(join.condition.clone()?), [node.inputs[0], node.inputs[1]]);
        let (columns, arities) = (columns_of_all(graph, &inputs), inputs.map(|it| graph.nodes[it].columns.len()));
        let is_key = |conjunct: &Expr| between_sides(conjunct, &columns, arities[0]).is_some();
        if conjuncts.iter().any(is_key) {
            return None;
        }
        let key_of = |branch: Expr| {
            conjunction(factored(branch).into_iter().filter(|it| is_key(it) && !is_fallible(it)).collect())
        };
        let keys_of = |conjunct: &Expr| branches(conjunct).into_iter().map(key_of).collect::<Option<Vec<Expr>>>();
        let keys = conjuncts.iter().filter_map(keys_of).find(|keys| (1..=BRANCHES_MAX).contains(&keys.len()))?;
        Some(Split { join: Join::clone(join), inputs, arities, keys })
    }

    /// Joins some rows of a side with the other side, on further conditions and the original one.
    fn push_join(
        &self,
        graph: &mut Graph,
        kind: JoinKind,
        (side, rows): (usize, NodeId),
        further: Vec<Expr>,
    ) -> NodeId {
        let mut condition = conjunction(further.into_iter().chain(self.join.condition.clone()).collect());
        if let Some(condition) = condition.as_mut().filter(|_| side == 1) {
            condition.map_columns(&|column| column.checked_sub(self.arities[0]).unwrap_or(column + self.arities[1]));
        }
        let inputs = vec![rows, self.inputs[1 - side]];
        let columns = columns_of_all(graph, &inputs[..=usize::from(kind.has_right_columns())]);
        graph.push(Node::new(NodeKind::Join(Box::new(Join { kind, condition, ..self.join.clone() })), inputs, columns))
    }

    fn unmatched(&self, graph: &mut Graph, side: usize) -> NodeId {
        let without = |rows: NodeId, key: &Expr| self.push_join(graph, JoinKind::Anti, (side, rows), vec![key.clone()]);
        self.keys.iter().fold(self.inputs[side], without)
    }

    /// The unmatched rows of a side, with nulls for the other.
    fn padded(&self, graph: &mut Graph, side: usize) -> NodeId {
        let (rows, columns) = (self.unmatched(graph, side), columns_of_all(graph, &self.inputs));
        let mut projection: Vec<Expr> = (0..self.arities[side]).map(Expr::Column).collect();
        projection.resize(columns.len(), Expr::Literal(Value::Null));
        projection.rotate_right(side * self.arities[0]);
        graph.push(Node::new(NodeKind::Calc(Calc { filters: Vec::new(), projection }), vec![rows], columns))
    }
}
