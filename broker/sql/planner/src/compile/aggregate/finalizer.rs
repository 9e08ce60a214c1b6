//! The expression that turns the result of an accumulator into the value of its SQL function.

use crate::compile::call::{function, value};
use crate::compile::catalog::Dialect;
use crate::compile::context::CompileContext;
use crate::compile::number::arithmetic;
use crate::compile::postgresql;
use crate::compile::scope::TypedExpr;
use crate::compile::session::DialectRules;
use crate::sql::Error;
use leat_values::expr::function::postgresql::operator::VARIANCE;
use leat_values::expr::function::{CHECK_RESULT, CHECK_SIZE};
use leat_values::expr::{Expr, Lambda, LambdaOp, Operator};
use leat_values::value::{Type, Value};
use sqlparser::tokenizer::Location;

/// The steps after a call's accumulator, in order.
#[derive(Debug, Default)]
pub(in crate::compile) struct Finalizer(pub(super) Vec<Step>);

#[derive(Debug)]
pub(super) enum Step {
    /// Fails with this message for a number that is out of range.
    CheckRange(String),
    /// Fails with this message for a list of more than so many values.
    CheckSize(i64, String),
    NullIfEmpty,
    /// Sets each count of a histogram to 1.
    CountOnce,
    /// The value after its sort keys.
    LastField,
    /// Divides a sum by a count.
    Divide(DialectRules),
    /// PostgreSQL's variance, or its root, of numbers with this scale.
    Variance {
        scale: u8,
        is_sample: bool,
        is_root: bool,
    },
    /// Joins strings with this separator.
    Join(String),
    Json,
    Document(postgresql::json::Aggregation),
    /// Gives the result the PostgreSQL type of this argument.
    Retype(Expr),
}

impl Finalizer {
    /// `result` is the column with the call's result.
    pub(in crate::compile) fn apply(
        &self,
        result: TypedExpr,
        at: Location,
        context: &CompileContext,
    ) -> Result<TypedExpr, Error> {
        self.0.iter().try_fold(result, |result, step| step.apply(result, at, context))
    }
}

impl Step {
    fn apply(&self, result: TypedExpr, at: Location, context: &CompileContext) -> Result<TypedExpr, Error> {
        // Flink's ARRAY_JOIN skips nulls.
        let flink = DialectRules::latest(Dialect::Flink);
        let expr = match self {
            Step::CheckRange(message) => Expr::Call(&CHECK_RESULT, vec![result.expr, value(message).expr], None),
            Step::CheckSize(limit, message) => {
                Expr::Call(&CHECK_SIZE, vec![result.expr, Expr::Literal(Value::Int(*limit)), value(message).expr], None)
            }
            Step::NullIfEmpty => {
                let has_values = Expr::Distinct(result.expr.clone().into(), Expr::Array(Vec::new()).into());
                Expr::Case(vec![(has_values, result.expr)], Expr::Literal(Value::Null).into())
            }
            Step::Retype(argument) => postgresql::retyped(argument, result.expr, context),
            Step::CountOnce => {
                let op = LambdaOp::TransformMap(Expr::Column(0), Expr::Literal(Value::Int(1)));
                Expr::Lambda(Box::new(Lambda { op, collection: result.expr, captures: Vec::new() }))
            }
            Step::Document(aggregation) => return Ok(aggregation.apply(result.expr)),
            Step::LastField => return Ok(field_from_end(&result, 1)),
            Step::Divide(rules) => {
                return arithmetic(
                    Operator::Divide,
                    field_from_end(&result, 2),
                    field_from_end(&result, 1),
                    *rules,
                    at,
                    context,
                );
            }
            Step::Variance { scale, is_sample, is_root } => {
                let mut arguments = vec![field_from_end(&result, 2).expr, field_from_end(&result, 1).expr];
                arguments.extend(
                    [Value::Int((*scale).into()), Value::Bool(*is_sample), Value::Bool(*is_root)].map(Expr::Literal),
                );
                return Ok(postgresql::numeric(Expr::Call(&VARIANCE, arguments, None)));
            }
            Step::Join(separator) => return function("ARRAY_JOIN", flink, vec![result, value(separator)], at, context),
            Step::Json => return function("JSON_STRING", flink, vec![result], at, context),
        };
        Ok(TypedExpr::new(expr, result.data_type))
    }
}

fn field_from_end(row: &TypedExpr, position: usize) -> TypedExpr {
    let Type::Struct(fields) = &row.data_type else { return row.clone() };
    let index = fields.len() - position;
    TypedExpr::new(Expr::Field(row.expr.clone().into(), index), fields[index].1.clone())
}
