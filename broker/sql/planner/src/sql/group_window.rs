//! Flink's legacy group window syntax: `GROUP BY TUMBLE(t, INTERVAL '1' HOUR)`. The call is
//! replaced by the window bounds.

use super::select::interval_ms;
use super::{Error, WindowClause, to_identifier};
use leat_plan::Window;
use sqlparser::ast::{Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, GroupByExpr, Ident, Select};
use sqlparser::tokenizer::Location;

/// Extracts the window from `GROUP BY`, if it has one.
pub(super) fn extract(select: &mut Select) -> Result<Option<WindowClause>, Error> {
    let GroupByExpr::Expressions(group_by_exprs, _) = &mut select.group_by else { return Ok(None) };
    let is_window_call = |expr: &Expr| match expr {
        Expr::Function(call) => ["TUMBLE", "HOP", "SESSION"].contains(&call.name.to_string().to_uppercase().as_str()),
        _ => false,
    };
    let Some(index) = group_by_exprs.iter().position(is_window_call) else { return Ok(None) };
    let Expr::Function(call) = group_by_exprs.remove(index) else { return Ok(None) };
    for bound in ["window_end", "window_start"] {
        group_by_exprs.insert(index, Expr::Identifier(Ident::new(bound)));
    }
    to_window_clause(&call).map(Some)
}

fn to_window_clause(call: &Function) -> Result<WindowClause, Error> {
    let name = call.name.to_string().to_uppercase();
    let at = call.name.0.first().and_then(|part| part.as_ident()).map_or(Location::new(0, 0), |ident| ident.span.start);
    let arguments: Vec<&Expr> = match &call.args {
        FunctionArguments::List(list) => list.args.iter().filter_map(argument).collect(),
        _ => Vec::new(),
    };
    let durations = arguments.iter().skip(1).map(|duration| match duration {
        Expr::Interval(interval) => interval_ms(interval).filter(|ms| *ms > 0),
        _ => None,
    });
    let durations: Option<Vec<i64>> = durations.collect();
    let shape = match (name.as_str(), durations.as_deref()) {
        ("TUMBLE", Some(&[size_ms])) => Window::Hopping { size_ms, advance_ms: size_ms, offset_ms: 0 },
        ("HOP", Some(&[advance_ms, size_ms])) if advance_ms <= size_ms => {
            Window::Hopping { size_ms, advance_ms, offset_ms: 0 }
        }
        ("SESSION", Some(&[gap_ms])) => Window::Session { gap_ms },
        _ => {
            let durations = if name == "HOP" { "a slide and a size" } else { "an INTERVAL" };
            return Err(Error::at(at, format!("invalid arguments for {name}"))
                .expected(format!("the column of the event time and {durations}")));
        }
    };
    let (qualifier, time_column) = match arguments.first() {
        Some(Expr::Identifier(column)) => (None, column),
        Some(Expr::CompoundIdentifier(parts)) if parts.len() == 2 => (Some(to_identifier(&parts[0])), &parts[1]),
        _ => return Err(Error::at(at, format!("{name} has no column")).expected("the column of the event time")),
    };
    let descriptor = Some(to_identifier(time_column));
    Ok(WindowClause {
        shape,
        named_shapes: None,
        has_plain_arguments: false,
        descriptor,
        qualifier,
        partition_by: Vec::new(),
        grace_ms: None,
        retention_ms: None,
        at,
    })
}

fn argument(argument: &FunctionArg) -> Option<&Expr> {
    if let FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) = argument { Some(expr) } else { None }
}
