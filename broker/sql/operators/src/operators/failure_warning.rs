//! Finds the expressions whose failure [`FailureHandling`] cannot attribute to a result, so that users can guard them.

use leat_plan::graph::{Graph, NodeKind};
use leat_values::expr::{CallContext, Expr, Operator};
use leat_values::value::Type;

use super::failures::{FailureHandling, with_placeholder_columns};

/// A kind of expression in a sink's pipeline that ordinary data makes fail, where no result is known to keep, and the
/// function that prevents that.
pub fn deleting_failure(graph: &Graph) -> Option<(&'static str, &'static str)> {
    let graph = Graph { limits: graph.limits_for_connector(), ..graph.clone() };
    let graph = with_placeholder_columns(&graph).unwrap_or(graph);
    let (handling, changing, mut found) = (FailureHandling::of(&graph), graph.changing(), None);
    // For each node, whether it follows a join or a window function, and no `UpdateCheck` covers it.
    let mut is_unchecked = Vec::new();
    for (id, (node, handling)) in graph.nodes.iter().zip(&handling).enumerate() {
        is_unchecked.push(match &node.kind {
            NodeKind::Normalize(_) | NodeKind::Aggregate(_) | NodeKind::Scan(_) => false,
            NodeKind::Calc(_) | NodeKind::Exchange(_) | NodeKind::Union => {
                node.inputs.iter().any(|&it| is_unchecked[it])
            }
            _ => changing[id],
        });
        let expressions = match (&node.kind, &handling.placeholder) {
            _ if !is_unchecked[id] => Vec::new(),
            (NodeKind::Calc(calc), Some(placeholder)) => placeholder.key_of(calc),
            (NodeKind::Calc(calc), None) => [&calc.filters[..], &calc.projection].concat(),
            (NodeKind::Join(join), _) if handling.deferred_condition.is_none() => {
                Vec::from_iter(join.condition.clone())
            }
            _ => Vec::new(),
        };
        found = found.or_else(|| expressions.iter().find_map(common_failure));
    }
    found
}

fn common_failure(expr: &Expr) -> Option<(&'static str, &'static str)> {
    let divisor = match expr {
        Expr::Case(..) | Expr::OrNull(_) => return None,
        Expr::Arithmetic(Operator::Divide | Operator::Modulo, _, _, divisor) => Some(&**divisor),
        Expr::Call(function, arguments, _) if ["/", "DIV", "MOD"].contains(&function.name()) => arguments.last(),
        _ => None,
    };
    let mut found = divisor.is_some_and(|it| !is_guarded(it)).then_some(("A division", "NULLIF"));
    found = found.or_else(|| parses_string(expr).then_some(("A CAST of a string", "TRY_CAST")));
    expr.for_each_child(&mut |child| found = found.or_else(|| common_failure(child)));
    found
}

fn is_guarded(divisor: &Expr) -> bool {
    fn has_guard(expr: &Expr) -> bool {
        let mut is_found = match expr {
            Expr::Call(function, ..) => ["NULLIF", "GREATEST"].contains(&function.name()),
            _ => matches!(expr, Expr::Case(..)),
        };
        expr.for_each_child(&mut |child| is_found |= has_guard(child));
        is_found
    }
    divisor.is_constant() || has_guard(divisor)
}

fn parses_string(expr: &Expr) -> bool {
    let is_cast = match expr {
        Expr::Cast { from: Type::String, to, lenient: false, .. } => *to != Type::String,
        Expr::Call(function, _, context) => match context.as_deref() {
            Some(CallContext::Types(types)) => function.name() == "CAST" && types.first() == Some(&Type::String),
            _ => function.name() == "INPUT" || function.name().starts_with("TEXT_TO_"),
        },
        _ => false,
    };
    is_cast && !expr.is_constant()
}
