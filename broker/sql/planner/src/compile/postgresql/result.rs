//! What clients of PostgreSQL's protocol see of a result, although the columns of a plan cannot hold it.

use leat_values::expr::Expr;
use leat_values::expr::function::postgresql::operator::{FIXED_SCALE, OUTPUT};
use sqlparser::ast::{self, SelectItem};

use super::operand::apply;
use crate::compile::context::CompileContext;
use crate::compile::session::DialectRules;
use crate::compile::time;
use crate::sql::{Query, to_identifier};

/// Precedes the number that makes the name of a column unique. A client cannot send it.
pub(in crate::compile) const REPEATED: &str = "\0";

/// The type of an interval as text, with its months, days and hours apart.
pub(super) const EXACT_INTERVAL: ast::DataType = ast::DataType::Unspecified;

pub(in crate::compile) fn result_name(name: &str, rules: DialectRules) -> String {
    name.split(REPEATED).next().filter(|_| rules.has_postgres_client).unwrap_or(name).to_owned()
}

/// The text of a `numeric` whose scale differs by row.
pub(in crate::compile) fn exact_digits(expr: &Expr, rules: DialectRules) -> Option<Expr> {
    match expr {
        Expr::Call(function, arguments, _) if rules.has_postgres_client && **function == FIXED_SCALE => {
            Some(apply(&OUTPUT, arguments[0].clone()))
        }
        _ => None,
    }
}

/// Casts the selected intervals that a length would not represent to [`EXACT_INTERVAL`], unless they are compared.
pub(in crate::compile) fn select_exact_intervals(query: &mut Query, context: &CompileContext) {
    if query.select.distinct.is_some() || crate::compile::grouped::is_grouped(query) {
        return;
    }
    for index in 0..query.select.projection.len() {
        let (expr, alias) = match &query.select.projection[index] {
            SelectItem::UnnamedExpr(expr) if time::has_interval_parts(expr, context) => {
                (expr.clone(), ast::Ident::with_quote('"', super::column_name(expr, query)))
            }
            SelectItem::ExprWithAlias { expr, alias } if time::has_interval_parts(expr, context) => {
                (expr.clone(), alias.clone())
            }
            _ => continue,
        };
        let is_sorted = query.order_by.iter().any(|order| match &order.expr {
            ast::Expr::Identifier(name) => {
                [alias.value.as_str(), "all"].iter().any(|it| to_identifier(name).matches(it))
            }
            other => other.to_string().parse::<usize>() == Ok(index + 1),
        });
        if !is_sorted {
            let expr = ast::Expr::Cast {
                kind: ast::CastKind::Cast,
                expr: expr.into(),
                data_type: EXACT_INTERVAL,
                format: None,
            };
            query.select.projection[index] = SelectItem::ExprWithAlias { expr, alias };
        }
    }
}
