//! Traverses the expressions that the compiler supports.

use crate::compile::is_listed_function;
use sqlparser::ast::{
    AccessExpr, BinaryOperator, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArgumentClause,
    FunctionArguments, SelectItem, Subscript, WindowType,
};

/// The direct operands of an expression. Those of a subquery are not included.
pub(crate) fn operands(expr: &Expr) -> Vec<&Expr> {
    match expr {
        Expr::Nested(operand)
        | Expr::IsNull(operand)
        | Expr::IsNotNull(operand)
        | Expr::IsTrue(operand)
        | Expr::IsNotTrue(operand)
        | Expr::IsFalse(operand)
        | Expr::IsNotFalse(operand)
        | Expr::IsUnknown(operand)
        | Expr::IsNotUnknown(operand) => vec![operand],
        Expr::UnaryOp { expr, .. }
        | Expr::Cast { expr, .. }
        | Expr::Extract { expr, .. }
        | Expr::Ceil { expr, .. }
        | Expr::Floor { expr, .. }
        | Expr::Collate { expr, .. }
        | Expr::IsJson { expr, .. } => vec![expr],
        Expr::InSubquery { expr, .. } => row_values(expr).iter().collect(),
        Expr::AnyOp { left, right, .. } | Expr::AllOp { left, right, .. } => match **right {
            Expr::Subquery(_) => row_values(left).iter().collect(),
            _ => vec![left, right],
        },
        Expr::BinaryOp { left, right, .. } if matches!((&**left, &**right), (Expr::Tuple(_), Expr::Subquery(_))) => {
            row_values(left).iter().collect()
        }
        Expr::BinaryOp { left, right, .. }
        | Expr::IsDistinctFrom(left, right)
        | Expr::IsNotDistinctFrom(left, right)
        | Expr::Position { expr: left, r#in: right }
        | Expr::Like { expr: left, pattern: right, .. }
        | Expr::ILike { expr: left, pattern: right, .. }
        | Expr::SimilarTo { expr: left, pattern: right, .. } => vec![left, right],
        Expr::AtTimeZone { timestamp, time_zone } => vec![timestamp, time_zone],
        Expr::Interval(interval) if !matches!(*interval.value, Expr::Value(_)) => vec![&interval.value],
        Expr::Between { expr, low, high, .. } => vec![expr, low, high],
        Expr::InList { expr, list, .. } => std::iter::once(&**expr).chain(list).collect(),
        Expr::Tuple(list) => list.iter().collect(),
        Expr::Array(array) => array.elem.iter().collect(),
        Expr::Substring { expr, substring_from, substring_for, .. } => {
            [Some(&**expr), substring_from.as_deref(), substring_for.as_deref()].into_iter().flatten().collect()
        }
        Expr::Overlay { expr, overlay_what, overlay_from, overlay_for } => {
            [&**expr, overlay_what, overlay_from].into_iter().chain(overlay_for.as_deref()).collect()
        }
        Expr::Trim { expr, trim_what, trim_characters, .. } => {
            std::iter::once(&**expr).chain(trim_what.as_deref()).chain(trim_characters.iter().flatten()).collect()
        }
        Expr::Case { operand, conditions, else_result, .. } => {
            let branches = conditions.iter().flat_map(|when| [&when.condition, &when.result]);
            operand.as_deref().into_iter().chain(branches).chain(else_result.as_deref()).collect()
        }
        Expr::CompoundFieldAccess { root, access_chain } => {
            let indexes = access_chain.iter().filter_map(|access| match access {
                AccessExpr::Subscript(Subscript::Index { index }) => Some(index),
                _ => None,
            });
            std::iter::once(&**root).chain(indexes).collect()
        }
        Expr::Function(call) => {
            let mut operands: Vec<&Expr> = call.filter.as_deref().into_iter().collect();
            if let FunctionArguments::List(list) = &call.args {
                operands.extend(list.args.iter().filter_map(argument_value));
                for clause in &list.clauses {
                    if let FunctionArgumentClause::OrderBy(order) = clause {
                        operands.extend(order.iter().map(|order| &order.expr));
                    }
                }
            }
            operands.extend(call.within_group.iter().map(|order| &order.expr));
            if let Some(WindowType::WindowSpec(spec)) = &call.over {
                operands.extend(spec.partition_by.iter().chain(spec.order_by.iter().map(|order| &order.expr)));
            }
            operands
        }
        _ => Vec::new(),
    }
}

/// Like [`operands`], to replace them.
pub(crate) fn operands_mut(expr: &mut Expr) -> Vec<&mut Expr> {
    match expr {
        Expr::Nested(expr)
        | Expr::IsNull(expr)
        | Expr::IsNotNull(expr)
        | Expr::IsTrue(expr)
        | Expr::IsNotTrue(expr)
        | Expr::IsFalse(expr)
        | Expr::IsNotFalse(expr)
        | Expr::IsUnknown(expr)
        | Expr::IsNotUnknown(expr)
        | Expr::UnaryOp { expr, .. }
        | Expr::Cast { expr, .. }
        | Expr::Extract { expr, .. }
        | Expr::Ceil { expr, .. }
        | Expr::Floor { expr, .. }
        | Expr::IsJson { expr, .. }
        | Expr::Collate { expr, .. }
        | Expr::InSubquery { expr, .. } => vec![&mut **expr],
        // The name of a field is no operand.
        Expr::BinaryOp { left, op: BinaryOperator::Arrow, .. } => vec![&mut **left],
        Expr::BinaryOp { left, right, .. }
        | Expr::AnyOp { left, right, .. }
        | Expr::AllOp { left, right, .. }
        | Expr::IsDistinctFrom(left, right)
        | Expr::IsNotDistinctFrom(left, right)
        | Expr::Position { expr: left, r#in: right }
        | Expr::Like { expr: left, pattern: right, .. }
        | Expr::ILike { expr: left, pattern: right, .. }
        | Expr::SimilarTo { expr: left, pattern: right, .. }
        | Expr::AtTimeZone { timestamp: left, time_zone: right } => vec![&mut **left, &mut **right],
        Expr::Interval(interval) => vec![&mut *interval.value],
        Expr::Between { expr, low, high, .. } => vec![&mut **expr, &mut **low, &mut **high],
        Expr::InList { expr, list, .. } => std::iter::once(&mut **expr).chain(list).collect(),
        Expr::Tuple(list) => list.iter_mut().collect(),
        Expr::Array(array) => array.elem.iter_mut().collect(),
        Expr::Substring { expr, substring_from, substring_for, .. } => {
            std::iter::once(expr).chain(substring_from).chain(substring_for).map(|it| &mut **it).collect()
        }
        Expr::Overlay { expr, overlay_what, overlay_from, overlay_for } => {
            [expr, overlay_what, overlay_from].into_iter().chain(overlay_for).map(|it| &mut **it).collect()
        }
        Expr::Trim { expr, trim_what, trim_characters, .. } => {
            let characters = trim_characters.iter_mut().flatten();
            std::iter::once(&mut **expr).chain(trim_what.as_deref_mut()).chain(characters).collect()
        }
        Expr::Case { operand, conditions, else_result, .. } => {
            let branches = conditions.iter_mut().flat_map(|when| [&mut when.condition, &mut when.result]);
            operand.as_deref_mut().into_iter().chain(branches).chain(else_result.as_deref_mut()).collect()
        }
        Expr::CompoundFieldAccess { root, access_chain } => {
            // Before a dot, the root can be a table.
            let root = (!matches!(access_chain.first(), Some(AccessExpr::Dot(_)))).then_some(&mut **root);
            let indexes = access_chain.iter_mut().filter_map(|access| match access {
                AccessExpr::Subscript(Subscript::Index { index }) => Some(index),
                _ => None,
            });
            root.into_iter().chain(indexes).collect()
        }
        Expr::Function(call) => {
            let mut operands: Vec<&mut Expr> = call.filter.as_deref_mut().into_iter().collect();
            if let FunctionArguments::List(list) = &mut call.args {
                operands.extend(list.args.iter_mut().filter_map(|argument| match argument {
                    FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => Some(expr),
                    _ => None,
                }));
            }
            operands.extend(call.within_group.iter_mut().map(|order| &mut order.expr));
            if let Some(WindowType::WindowSpec(spec)) = &mut call.over {
                operands.extend(&mut spec.partition_by);
                operands.extend(spec.order_by.iter_mut().map(|order| &mut order.expr));
            }
            operands
        }
        _ => Vec::new(),
    }
}

/// The values of `(a, b)`, or else the expression itself.
pub(crate) fn row_values(expr: &Expr) -> &[Expr] {
    if let Expr::Tuple(values) = expr { values } else { std::slice::from_ref(expr) }
}

pub(crate) fn argument_value(argument: &FunctionArg) -> Option<&Expr> {
    let (FunctionArg::Named { arg, .. } | FunctionArg::ExprNamed { arg, .. } | FunctionArg::Unnamed(arg)) = argument;
    if let FunctionArgExpr::Expr(expr) = arg { Some(expr) } else { None }
}

/// The outermost parts of some expressions for which `is_match` holds, from left to right.
pub(crate) fn find_all<'a>(
    exprs: impl IntoIterator<Item = &'a Expr>,
    is_match: impl Fn(&Expr) -> bool,
) -> Vec<&'a Expr> {
    let (mut found, mut pending): (Vec<&Expr>, Vec<&Expr>) = (Vec::new(), exprs.into_iter().collect());
    pending.reverse();
    while let Some(expr) = pending.pop() {
        if is_match(expr) {
            found.push(expr);
        } else {
            pending.extend(operands(expr).into_iter().rev());
        }
    }
    found
}

/// Whether `is_match` holds for an expression or a part of it.
pub(crate) fn contains(expr: &Expr, is_match: impl Fn(&Expr) -> bool) -> bool {
    !find_all([expr], is_match).is_empty()
}

/// Splits a condition into the operands of its top-level `AND`s.
pub(crate) fn conjuncts(expr: &Expr) -> Vec<&Expr> {
    find_all([expr], |expr| !matches!(expr, Expr::BinaryOp { op: BinaryOperator::And, .. } | Expr::Nested(_)))
}

/// The expression of an item of a `SELECT`; `None` for `*`.
pub(crate) fn item_expr(item: &SelectItem) -> Option<&Expr> {
    match item {
        SelectItem::UnnamedExpr(expr)
        | SelectItem::ExprWithAlias { expr, .. }
        | SelectItem::ExprWithAliases { expr, .. } => Some(expr),
        SelectItem::Wildcard(_) | SelectItem::QualifiedWildcard(..) => None,
    }
}

/// The name of a called function, in upper case.
pub(crate) fn called_name(call: &Function) -> String {
    quoted_built_in(call).unwrap_or_else(|| call.name.to_string().to_uppercase())
}

/// The name in a call like `"substring"(x, 2)`, whose quotes only turn off special syntax.
pub(crate) fn quoted_built_in(call: &Function) -> Option<String> {
    let parts = || call.name.0.iter().filter_map(|part| part.as_ident());
    parts().next_back().filter(|it| it.quote_style.is_some() && is_listed_function(&it.value.to_uppercase()))?;
    Some(Vec::from_iter(parts().map(|it| it.value.to_uppercase())).join("."))
}

/// The [`called_name`] of an expression that is a call.
pub(crate) fn function_name(expr: &Expr) -> Option<String> {
    if let Expr::Function(call) = expr { Some(called_name(call)) } else { None }
}
