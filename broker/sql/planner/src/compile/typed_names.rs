//! Finds the names that a query computes with, before their types are known.
//!
//! A sampled column with a few values of another type can be read as text, which holds all of them,
//! or as the type of the others, which rejects those few. Only these names need the latter.

use std::collections::{BTreeMap, BTreeSet};

use leat_values::expr::function::{self, Parameter};
use leat_values::expr::time::parse_timestamp;
use sqlparser::ast::{BinaryOperator as Op, Expr, Value};

use crate::sql::walk::{called_name, operands};
use crate::sql::{Statement, StatementKind};

/// What an expression needs its operand to be.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Need<'a> {
    Text,
    /// Text would be refused.
    Typed,
    /// It is compared with a time, so text is right only in the same [`notation`].
    Notation((u8, &'a str)),
    Any,
}

/// How a statement uses each column and field, by its name in lower case.
#[derive(Debug, Default)]
pub struct TypedNames<'a>(BTreeMap<String, BTreeSet<Need<'a>>>);

impl TypedNames<'_> {
    /// Whether the statement computes with a name and never handles it as text. `time` is one of its
    /// values, if those are times.
    pub fn contains(&self, name: &str, time: Option<&str>) -> bool {
        let needs_type = |need: &Need<'_>| match *need {
            Need::Notation(compared) => time.and_then(notation) != Some(compared),
            need => need == Need::Typed,
        };
        self.0
            .get(&name.to_lowercase())
            .is_some_and(|needs| !needs.contains(&Need::Text) && needs.iter().any(needs_type))
    }
}

/// The separator after the date of a timestamp, and its zone.
fn notation(text: &str) -> Option<(u8, &str)> {
    parse_timestamp(text)?;
    let (date, time) = text.split_at_checked("yyyy-MM-ddT".len())?;
    Some((date.bytes().next_back()?, time.trim_start_matches(|it| matches!(it, '0'..='9' | ':' | '.'))))
}

/// Collects the uses of all names in a statement.
pub fn typed_names(statement: &Statement) -> TypedNames<'_> {
    let mut names = TypedNames::default();
    let query = match &statement.without_explain().kind {
        StatementKind::Select(query) | StatementKind::InsertSelect { query, .. } => query,
        StatementKind::CreateAs(create) => &create.query,
        _ => return names,
    };
    let mut add = |name: &str, need| names.0.entry(name.to_lowercase()).or_default().insert(need);
    for name in query.time_columns() {
        add(&name.text, Need::Typed);
    }
    let mut pending = Vec::from_iter(query.all_expressions().into_iter().map(|expr| (expr, Need::Any)));
    while let Some((expr, need)) = pending.pop() {
        let name = match expr {
            Expr::Identifier(name) => Some(name),
            Expr::CompoundIdentifier(parts) => parts.last(),
            _ => None,
        };
        if let Some(name) = name {
            add(&name.value, need);
        }
        let operands = operands(expr);
        let need = need_of_operands(expr, &operands, need);
        pending.extend(operands.into_iter().map(|operand| (operand, need)));
    }
    names
}

/// `own` is what the result of `expr` needs to be.
fn need_of_operands<'a>(expr: &Expr, operands: &[&'a Expr], own: Need<'a>) -> Need<'a> {
    let mut strings = operands.iter().copied().filter_map(|operand| match operand {
        Expr::Value(literal) if let Value::SingleQuotedString(text) = &literal.value => Some(text.as_str()),
        _ => None,
    });
    match expr {
        Expr::Between { .. } | Expr::BinaryOp { op: Op::Lt | Op::LtEq | Op::Gt | Op::GtEq, .. } => {
            strings.find_map(notation).map_or(Need::Any, Need::Notation)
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

fn need_of_arguments<'a>(name: &str, has_string: bool, own: Need<'a>) -> Need<'a> {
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
