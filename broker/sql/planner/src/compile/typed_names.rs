//! Finds the names that a query computes with, before their types are known.
//!
//! A sampled column with a few values of another type can be read as text, which holds all of them,
//! or as the type of the others, which rejects those few. Only these names need the latter.

use std::collections::BTreeSet;

use leat_values::expr::function::{self, Parameter};
use leat_values::expr::time::parse_timestamp;
use sqlparser::ast::{BinaryOperator as Op, Expr, Value};

use crate::sql::walk::{called_name, operands};
use crate::sql::{Statement, StatementKind};

/// What an expression needs its operand to be.
#[derive(Clone, Copy)]
enum Need {
    Text,
    /// Text would be refused, or compared wrongly.
    Typed,
    Any,
}

/// The columns and fields, in lower case, that a statement computes with and never handles as text.
pub fn typed_names(statement: &Statement) -> BTreeSet<String> {
    let query = match &statement.without_explain().kind {
        StatementKind::Select(query) | StatementKind::InsertSelect { query, .. } => query,
        StatementKind::CreateAs(create) => &create.query,
        _ => return BTreeSet::new(),
    };
    let mut typed = BTreeSet::from_iter(query.time_columns().iter().map(|name| name.text.to_lowercase()));
    let mut texts = BTreeSet::new();
    let mut pending = Vec::from_iter(query.all_expressions().into_iter().map(|expr| (expr, Need::Any)));
    while let Some((expr, need)) = pending.pop() {
        let name = match expr {
            Expr::Identifier(name) => Some(name),
            Expr::CompoundIdentifier(parts) => parts.last(),
            _ => None,
        };
        match need {
            Need::Text => texts.extend(name.map(|it| it.value.to_lowercase())),
            Need::Typed => typed.extend(name.map(|it| it.value.to_lowercase())),
            Need::Any => {}
        }
        let operands = operands(expr);
        let need = need_of_operands(expr, &operands, need);
        pending.extend(operands.into_iter().map(|operand| (operand, need)));
    }
    &typed - &texts
}

/// `own` is what the result of `expr` needs to be.
fn need_of_operands(expr: &Expr, operands: &[&Expr], own: Need) -> Need {
    let mut strings = operands.iter().filter_map(|operand| match operand {
        Expr::Value(literal) if let Value::SingleQuotedString(text) = &literal.value => Some(text),
        _ => None,
    });
    match expr {
        Expr::Between { .. } | Expr::BinaryOp { op: Op::Lt | Op::LtEq | Op::Gt | Op::GtEq, .. } => {
            // Unlike a date, a time has several notations, which do not sort alike.
            let has_time = strings.any(|text| text.contains(':') && parse_timestamp(text).is_some());
            if has_time { Need::Typed } else { Need::Any }
        }
        Expr::Function(call) => need_of_arguments(&called_name(call), strings.next().is_some(), own),
        Expr::AtTimeZone { .. } => Need::Typed,
        _ if strings.next().is_some() => Need::Text,
        Expr::BinaryOp { op: Op::Plus | Op::Minus | Op::Multiply | Op::Divide | Op::Modulo, .. }
        | Expr::UnaryOp { .. }
        | Expr::Extract { .. }
        | Expr::Ceil { .. }
        | Expr::Floor { .. } => Need::Typed,
        Expr::BinaryOp { op: Op::StringConcat, .. }
        | Expr::Cast { .. }
        | Expr::Substring { .. }
        | Expr::Trim { .. } => Need::Text,
        Expr::Nested(_) | Expr::Case { operand: None, .. } | Expr::BinaryOp { op: Op::Arrow, .. } => own,
        _ => Need::Any,
    }
}

fn need_of_arguments(name: &str, has_string: bool, own: Need) -> Need {
    use Parameter::{CastToText, Date, Double, Number, Same, Sized, Temporal, Text, TextOrBytes, Timestamp};
    let overloads = function::all().filter(|function| function.names.contains(&name));
    let firsts = Vec::from_iter(overloads.filter_map(|function| function.parameter(0)));
    let takes = |parameters: &[Parameter]| firsts.iter().any(|first| parameters.contains(first));
    match name {
        "SUM" | "AVG" | "DATE_TRUNC" | "DATE_BIN" | "TIME_BUCKET" => Need::Typed,
        _ if name.starts_with("STDDEV") || name.starts_with("VAR") => Need::Typed,
        _ if takes(&[Text, TextOrBytes, CastToText, Sized]) || (takes(&[Same]) && has_string) => Need::Text,
        _ if takes(&[Number, Double, Timestamp, Temporal, Date]) => Need::Typed,
        _ if takes(&[Same]) || matches!(name, "MIN" | "MAX") => own,
        _ => Need::Any,
    }
}
