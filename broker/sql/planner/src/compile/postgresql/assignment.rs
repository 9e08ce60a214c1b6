//! Converts the values of `INSERT INTO ... VALUES` as PostgreSQL does: like a cast to their column's type.

use leat_values::SqlState;
use leat_values::logical::LogicalType;
use leat_values::postgres::PgType;
use leat_values::value::Type;
use sqlparser::ast;
use sqlparser::dialect::PostgreSqlDialect;
use sqlparser::parser::Parser;

use crate::compile::context::CompileContext;
use crate::compile::parameters;
use crate::compile::scope::Scope;
use crate::compile::session::DialectRules;
use crate::compile::typer::{RowResolver, compile_expr, location_of};
use crate::sql::Error;

/// The conversion to one column.
pub(in crate::compile) struct Assignment {
    pg_type: PgType,
    /// `None` if PostgreSQL lacks the type.
    cast: Option<ast::DataType>,
}

impl Assignment {
    pub(in crate::compile) fn to(column: &LogicalType) -> Assignment {
        let parse = |name: String| Parser::new(&PostgreSqlDialect {}).try_with_sql(&name).ok()?.parse_data_type().ok();
        Assignment { pg_type: PgType::of(column), cast: type_name(column).and_then(parse) }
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
            (_, Some(data_type)) => ast::Expr::Cast {
                kind: ast::CastKind::Cast,
                expr: value.clone().into(),
                data_type: data_type.clone(),
                format: None,
            },
            (_, None) => value.clone(),
        })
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

fn type_name(column: &LogicalType) -> Option<String> {
    let name = PgType::of(column).sql_name();
    match (column, column.data_type()) {
        (LogicalType::Array(element), _) if PgType::of(column) != PgType::JSONB => {
            Some(format!("{}[]", type_name(element)?))
        }
        (_, Type::Array(_) | Type::Map(..) | Type::Struct(_)) => None,
        (_, Type::Decimal(precision, scale)) => Some(format!("numeric({precision}, {scale})")),
        (_, Type::Timestamp) => Some(name.replacen(' ', "(3) ", 1)),
        (_, Type::Time) => Some("time(3)".to_owned()),
        (_, Type::TimeMicros) => Some("time".to_owned()),
        _ => Some(name.to_owned()),
    }
}
