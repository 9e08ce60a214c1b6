//! Finds where an expression is in the text of its statement.

use sqlparser::ast;
use sqlparser::tokenizer::Location;

/// The location at which an expression starts.
pub(in crate::compile) fn location_of(expr: &ast::Expr) -> Location {
    let mut expr = expr;
    loop {
        expr = match expr {
            ast::Expr::Identifier(ident) => return ident.span.start,
            ast::Expr::CompoundIdentifier(parts) => {
                return parts.first().map_or(UNKNOWN_LOCATION, |part| part.span.start);
            }
            ast::Expr::Value(value) => return value.span.start,
            ast::Expr::TypedString(text) => return text.value.span.start,
            ast::Expr::Function(call) => return function_location(call),
            ast::Expr::Case { case_token, .. } => return case_token.0.span.start,
            ast::Expr::BinaryOp { left, .. } | ast::Expr::AnyOp { left, .. } | ast::Expr::AllOp { left, .. } => left,
            ast::Expr::CompoundFieldAccess { root, .. } => root,
            ast::Expr::AtTimeZone { timestamp, .. } => timestamp,
            ast::Expr::Interval(interval) => &interval.value,
            ast::Expr::Array(array) => match array.elem.first() {
                Some(first) => first,
                None => return UNKNOWN_LOCATION,
            },
            ast::Expr::Nested(operand)
            | ast::Expr::IsNull(operand)
            | ast::Expr::IsNotNull(operand)
            | ast::Expr::IsTrue(operand)
            | ast::Expr::IsFalse(operand)
            | ast::Expr::IsDistinctFrom(operand, _)
            | ast::Expr::IsNotDistinctFrom(operand, _) => operand,
            ast::Expr::InList { expr, .. }
            | ast::Expr::Between { expr, .. }
            | ast::Expr::Like { expr, .. }
            | ast::Expr::ILike { expr, .. }
            | ast::Expr::SimilarTo { expr, .. }
            | ast::Expr::InSubquery { expr, .. }
            | ast::Expr::UnaryOp { expr, .. }
            | ast::Expr::Cast { expr, .. }
            | ast::Expr::Extract { expr, .. }
            | ast::Expr::Ceil { expr, .. }
            | ast::Expr::Floor { expr, .. }
            | ast::Expr::Position { expr, .. }
            | ast::Expr::Substring { expr, .. }
            | ast::Expr::Trim { expr, .. } => expr,
            _ => return UNKNOWN_LOCATION,
        };
    }
}

pub(super) const UNKNOWN_LOCATION: Location = Location { line: 0, column: 0 };

fn function_location(call: &ast::Function) -> Location {
    call.name.0.first().and_then(ast::ObjectNamePart::as_ident).map_or(UNKNOWN_LOCATION, |ident| ident.span.start)
}
