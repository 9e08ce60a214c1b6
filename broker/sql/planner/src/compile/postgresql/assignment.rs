//! Converts the values of `INSERT INTO ... VALUES` as PostgreSQL does: like a cast to their column's type.

use leat_values::SqlState;
use leat_values::decimal::DIGITS_MAX;
use leat_values::logical::LogicalType;
use leat_values::postgres::PgType;
use leat_values::value::{Type, Value};
use sqlparser::ast;
use sqlparser::dialect::PostgreSqlDialect;
use sqlparser::parser::Parser;

use super::WIDE_SCALE;
use crate::compile::catalog::DefinitionColumn;
use crate::compile::context::CompileContext;
use crate::compile::insert::eval_constant;
use crate::compile::parameters;
use crate::compile::scope::Scope;
use crate::compile::session::DialectRules;
use crate::compile::typer::{RowResolver, compile_expr, location_of};
use crate::notice::{Code, Notice};
use crate::sql::Error;

/// The conversion to one column.
pub(in crate::compile) struct Assignment {
    pg_type: PgType,
    /// `None` if PostgreSQL lacks the type.
    cast: Option<ast::DataType>,
    /// The name of a `numeric` column without a scale, in which PostgreSQL would keep every digit.
    wide_column: Option<String>,
}

impl Assignment {
    pub(in crate::compile) fn to(column: &DefinitionColumn) -> Assignment {
        let parse = |name: String| Parser::new(&PostgreSqlDialect {}).try_with_sql(&name).ok()?.parse_data_type().ok();
        let (name, exact) = (column.name.clone(), column.exact_type());
        Assignment {
            pg_type: PgType::of(&exact),
            cast: type_name(&exact, column.time_digits).and_then(parse),
            wide_column: (column.data_type == Type::Decimal(DIGITS_MAX, WIDE_SCALE)).then_some(name),
        }
    }

    pub(in crate::compile) fn apply(
        &self,
        value: &ast::Expr,
        rules: DialectRules,
        context: &CompileContext,
    ) -> Result<ast::Expr, Error> {
        parameters::declare(value, || Some(self.pg_type), context);
        self.check(value, rules, context)?;
        Ok(match (value, &self.cast) {
            (ast::Expr::Identifier(word), _)
                if word.quote_style.is_none() && word.value.eq_ignore_ascii_case("DEFAULT") =>
            {
                ast::Expr::value(ast::Value::Null)
            }
            (_, Some(data_type)) => {
                let converted = cast(value, data_type.clone());
                self.warn_of_rounding(value, &converted, rules, context);
                converted
            }
            (_, None) => value.clone(),
        })
    }

    fn warn_of_rounding(&self, value: &ast::Expr, held: &ast::Expr, rules: DialectRules, context: &CompileContext) {
        let Some(name) = &self.wide_column else { return };
        let exact = cast(value, ast::DataType::Numeric(ast::ExactNumberInfo::None));
        let op = ast::BinaryOperator::NotEq;
        let differs = ast::Expr::BinaryOp { left: exact.into(), op, right: held.clone().into() };
        if eval_constant(&differs, &Type::Boolean, rules, context).is_ok_and(|it| it == Value::Bool(true)) {
            let message = format!(
                "'{name}' has {WIDE_SCALE} decimal places, so a value loses digits. Round it, or declare the column as \
                 NUMERIC(38, places) or DOUBLE PRECISION."
            );
            context.note(Notice::warning(Code::InexactValue, message));
        }
    }

    /// Only an explicit cast converts between numbers and booleans.
    fn check(&self, value: &ast::Expr, rules: DialectRules, context: &CompileContext) -> Result<(), Error> {
        let refused = match self.pg_type.category() {
            'B' => Type::Integer,
            'N' => Type::Boolean,
            _ => return Ok(()),
        };
        if compile_expr(value, &mut RowResolver(&Scope::empty(rules, context))).is_ok_and(|it| it.data_type == refused)
        {
            let message = format!("the column has the type {}, but this is a {refused}", self.pg_type.sql_name());
            return Err(Error::of(SqlState::DATATYPE_MISMATCH, location_of(value), message).expected("a cast"));
        }
        Ok(())
    }
}

fn cast(value: &ast::Expr, data_type: ast::DataType) -> ast::Expr {
    ast::Expr::Cast { kind: ast::CastKind::Cast, expr: value.clone().into(), data_type, format: None }
}

fn type_name(column: &LogicalType, time_digits: Option<u32>) -> Option<String> {
    let name = PgType::of(column).sql_name();
    match (column, column.data_type()) {
        (LogicalType::Array(element), _) if PgType::of(column) != PgType::JSONB => {
            Some(format!("{}[]", type_name(element, time_digits)?))
        }
        (_, Type::Array(_) | Type::Map(..) | Type::Struct(_)) => None,
        (_, Type::Decimal(precision, scale)) => Some(format!("numeric({precision}, {scale})")),
        (_, Type::Time | Type::TimeMicros) if let Some(digits) = time_digits => Some(format!("time({digits})")),
        _ if let Some(digits) = time_digits => Some(name.replacen(' ', &format!("({digits}) "), 1)),
        (_, Type::Timestamp) => Some(name.replacen(' ', "(3) ", 1)),
        (_, Type::Time) => Some("time(3)".to_owned()),
        (_, Type::TimeMicros) => Some("time".to_owned()),
        _ => Some(name.to_owned()),
    }
}
