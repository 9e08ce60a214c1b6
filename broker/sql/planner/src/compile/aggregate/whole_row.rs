//! `COUNT(t.*)`: counts a hidden constant of the table, which is null where an outer join pads it.
//! `to_json(t)` reads a hidden struct in the same way.

use crate::compile::bind::expressions;
use crate::compile::scope::{Scope, TypedExpr};
use crate::sql::walk::{called_name, contains};
use crate::sql::walk::{function_name, operands};
use crate::sql::{Error, Identifier, Query, to_identifier};
use leat_plan::Field;
use leat_values::expr::Expr;
use leat_values::value::{Type, Value};
use sqlparser::ast::{self, FunctionArg, FunctionArgExpr, FunctionArguments};

const MARKER: &str = "_leat_row";

/// The `t` of `COUNT(t.*)`.
pub(in crate::compile) fn counted_table(call: &ast::Function) -> Option<Identifier> {
    let FunctionArguments::List(list) = &call.args else { return None };
    let [FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(name))] = list.args.as_slice() else { return None };
    let [ast::ObjectNamePart::Identifier(table)] = name.0.as_slice() else { return None };
    let is_count = list.duplicate_treatment.is_none() && called_name(call) == "COUNT";
    is_count.then(|| to_identifier(table))
}

/// Adds the constant to the scope of a table whose rows the query counts.
pub(in crate::compile) fn add_row_marker(query: &Query, table: &mut Scope) {
    if table.rules.has_postgres_types {
        add_row_value(query, table);
    }
    let counts_rows = |expr: &ast::Expr| match expr {
        ast::Expr::Function(call) => counted_table(call).is_some_and(|name| table.is_qualifier(&name)),
        _ => false,
    };
    if table.rules.corrections.resolves_qualifiers && expressions(query).any(|expr| contains(expr, counts_rows)) {
        let expr = Expr::Literal(Value::Bool(true));
        table.add_hidden(&[Field { name: MARKER.to_owned(), data_type: Type::Boolean, expr }]);
    }
}

pub(super) fn row_marker(scope: &Scope, table: &Identifier) -> Result<TypedExpr, Error> {
    if !scope.is_qualifier(table) {
        return Err(scope.unknown_qualifier(table));
    }
    scope
        .qualified_column(table, &Identifier { text: MARKER.to_owned(), quoted: true, schema: None, at: table.at })
        .map_err(|_| {
            Error::unsupported(table.at, format!("COUNT({}.*) is not supported here", table.text))
                .expected("COUNT of a column")
        })
}

/// Adds a column with the name of the table, if the query converts that to JSON.
fn add_row_value(query: &Query, table: &mut Scope) {
    let is_row = |expr: &ast::Expr| match expr {
        ast::Expr::Identifier(name) => {
            to_identifier(name).matches(table.source_alias()) && table.find(&to_identifier(name)).is_none()
        }
        _ => false,
    };
    let reads_row = |expr: &ast::Expr| {
        function_name(expr).is_some_and(|name| name.contains("JSON")) && operands(expr).into_iter().any(is_row)
    };
    if expressions(query).any(|expr| contains(expr, reads_row)) {
        let columns = table
            .declared_columns()
            .map(|(_, it)| it.clone())
            .filter(|(name, _)| !crate::compile::is_hidden_column(name));
        let (fields, values) =
            columns.map(|(name, it)| ((name, it.data_type), crate::compile::postgresql::displayed(it.expr))).unzip();
        let name = table.source_alias().to_owned();
        table.add_hidden(&[Field { name, data_type: Type::Struct(fields), expr: Expr::Struct(values) }]);
    }
}
