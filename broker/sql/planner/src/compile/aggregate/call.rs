//! Compiles an aggregate call to one accumulator, and the expression over its result.

use super::finalizer::{Finalizer, Step};
use super::names::{Kind, kind_of};
use super::syntax::CallSyntax;
use super::whole_row::{counted_table, row_marker};
use crate::compile::coerce::{cast_to, coerce};
use crate::compile::coercion::{self, Usage};
use crate::compile::postgresql;
use crate::compile::scope::{Scope, TypedExpr};
use crate::compile::typer::{RowResolver, compile_expr, condition};
use crate::sql::Error;
use leat_plan::{AggregateCall, Function};
use leat_values::SqlState;
use leat_values::expr::Expr;
use leat_values::value::{Type, Value};
use sqlparser::ast;
use sqlparser::tokenizer::Location;

/// Compiles an aggregate call over the rows of a scope.
pub(in crate::compile) fn aggregate_call(
    scope: &Scope,
    call: &ast::Function,
    name: &str,
    at: Location,
) -> Result<(AggregateCall, Finalizer), Error> {
    compile_call(scope, call, name, false, at).or_else(|error| match scope.rules.has_coercible_columns {
        true => compile_call(scope, call, name, true, at).map_err(|_| error),
        false => Err(error),
    })
}

/// With `coerces`, it is the overload for the arguments after their coercions.
fn compile_call(
    scope: &Scope,
    call: &ast::Function,
    name: &str,
    coerces: bool,
    at: Location,
) -> Result<(AggregateCall, Finalizer), Error> {
    let context = &scope.context;
    let syntax = CallSyntax::of(call, scope.rules, at)?;
    let filter = call.filter.as_ref().map(|filter| condition(filter, &mut RowResolver(scope))).transpose()?;
    let is_unordered = |over: &ast::WindowType| match over {
        ast::WindowType::WindowSpec(spec) => spec.order_by.is_empty() && spec.window_name.is_none(),
        ast::WindowType::NamedWindow(_) => false,
    };
    let has_window_order = !call.over.iter().all(is_unordered);
    let mut compiler = CallCompiler {
        scope,
        has_window_order,
        name,
        at,
        syntax,
        arguments: Vec::new(),
        finalizer: Finalizer::default(),
    };
    let mut aggregated = None;
    for argument in &compiler.syntax.arguments {
        let mut value = compiler.compile(argument)?;
        if coerces && let Some(converted) = coercion::implicit(&value, &RowResolver(scope)) {
            value = converted;
        }
        aggregated.get_or_insert_with(|| value.expr.clone());
        if compiler.syntax.is_distinct {
            if name == "COUNT" {
                value = postgresql::json::sort_key(value, &RowResolver(scope));
            }
            if scope.rules.has_postgres_types {
                postgresql::json::note_text_equality(
                    &scope.lineage.expr(&value.expr).refine(&value.data_type),
                    context,
                );
            }
            value = compiler.with_one_zero(value);
        }
        compiler.arguments.push(value);
    }
    if let Some(table) = counted_table(call) {
        compiler.arguments.push(row_marker(scope, &table)?);
    }
    for order in compiler.syntax.order {
        scope.rules.corrections.require_extended_syntax("ORDER BY or WITHIN GROUP in an aggregate", at)?;
        let key = compiler.compile(&order.expr)?;
        if compiler.syntax.is_within_group {
            aggregated = Some(key.expr);
        }
    }
    let aggregate = compiler.call(name)?;
    compiler
        .finalizer
        .0
        .extend(aggregated.filter(|it| postgresql::aggregate_keeps_type(name, it, context)).map(Step::Retype));
    if aggregate.function.is_extension() || !matches!(kind_of(name), Some(Kind::Basic(_))) {
        let distinct = if compiler.syntax.is_distinct { "(DISTINCT)" } else { "" };
        scope.rules.corrections.require_extended_syntax(&format!("{name}{distinct}"), at)?;
    }
    Ok((AggregateCall { filter, ..aggregate }, compiler.finalizer))
}

/// A call that is being compiled.
pub(super) struct CallCompiler<'a> {
    pub(super) scope: &'a Scope,
    /// As written, in upper case.
    pub(super) name: &'a str,
    pub(super) at: Location,
    /// Its `OVER` may have an `ORDER BY`.
    pub(super) has_window_order: bool,
    pub(super) syntax: CallSyntax<'a>,
    pub(super) arguments: Vec<TypedExpr>,
    pub(super) finalizer: Finalizer,
}

impl CallCompiler<'_> {
    fn call(&mut self, name: &str) -> Result<AggregateCall, Error> {
        let is_distinct = self.syntax.is_distinct;
        let Some(kind) = kind_of(name) else { return Err(Error::at(self.at, format!("{name} is no aggregate"))) };
        let is_condition = matches!(&self.arguments[..], [only] if only.data_type == Type::Boolean);
        match kind {
            _ if name == "SUM" && is_condition && self.scope.rules.is_strict => self.call("COUNT_IF"),
            Kind::Basic(function) => self.basic(function, name),
            Kind::Alias(name) => self.call(name),
            Kind::WithNulls(function) => {
                self.syntax.nulls.get_or_insert(ast::NullTreatment::RespectNulls);
                self.basic(function, name)
            }
            Kind::Document => {
                let aggregation = postgresql::json::Aggregation::new(name, &self.arguments, &RowResolver(self.scope));
                self.arguments = match name.contains("OBJECT") {
                    true => vec![row_of(self.exact_arguments::<2>("key, value")?.into())],
                    false => self.exact_arguments::<1>("value")?.into(),
                };
                let call = self.call("ARRAY_AGG")?;
                self.finalizer.0.push(Step::Document(aggregation));
                Ok(call)
            }
            Kind::CountIf => {
                let (condition, int) = (self.condition()?.expr, |int| Expr::Literal(Value::Int(int)));
                let branches = vec![(condition.clone(), int(1)), (Expr::Not(condition.into()), int(0))];
                let count = TypedExpr::new(Expr::Case(branches, Expr::Literal(Value::Null).into()), Type::BigInt);
                Ok(new_call(if is_distinct { Function::Max } else { Function::Sum }, count, Type::BigInt))
            }
            Kind::Boolean(function) => Ok(new_call(function, self.condition()?, Type::Boolean)),
            Kind::AnyValue => self.any_value(),
            Kind::ByKey { is_descending } => self.by_key(is_descending),
            Kind::Median => self.median(),
            Kind::Percentile { is_continuous } => self.percentile(is_continuous),
            Kind::Mode => self.mode(),
            Kind::PairCount => Ok(new_call(
                if is_distinct { Function::CountDistinct } else { Function::Count },
                self.pair()?,
                Type::BigInt,
            )),
            Kind::Statistic(statistic) => self.statistic(statistic, Function::Statistic { statistic, is_distinct }),
            Kind::Grouping => Err(Error::at(self.at, format!("{name} cannot have OVER"))),
        }
    }

    /// Compiles an argument or a sort key. `(a, b)` is one value, which is never null.
    pub(super) fn compile(&self, expr: &ast::Expr) -> Result<TypedExpr, Error> {
        let ast::Expr::Tuple(fields) = expr else {
            let row = &mut RowResolver(self.scope);
            return Ok(Usage::of_function(self.name).preferred(compile_expr(expr, row)?, row));
        };
        self.scope.rules.corrections.require_extended_syntax("a row as the argument of an aggregate", self.at)?;
        let fields = fields.iter().map(|field| self.compile(field).map(|value| self.with_one_zero(value)));
        Ok(row_of(fields.collect::<Result<_, _>>()?))
    }

    /// The arguments, if there are exactly `N`.
    pub(super) fn exact_arguments<const N: usize>(&self, usage: &str) -> Result<[TypedExpr; N], Error> {
        let name = self.name;
        <[TypedExpr; N]>::try_from(self.arguments.clone()).map_err(|_| {
            Error::of(SqlState::UNDEFINED_FUNCTION, self.at, format!("invalid arguments for {name}"))
                .expected(format!("{name}({usage})"))
        })
    }

    fn condition(&self) -> Result<TypedExpr, Error> {
        let [value] = self.exact_arguments("condition")?;
        Ok(TypedExpr::new(coerce(value, &Type::Boolean, self.at, &self.scope.context)?, Type::Boolean))
    }

    pub(super) fn constant(&self, value: &TypedExpr, role: &str) -> Result<Value, Error> {
        if !value.expr.is_constant() {
            return Err(Error::at(self.at, format!("the {role} of {} must be a constant", self.name)));
        }
        Ok(value.expr.eval(&[]).map_err(|error| Error::evaluating(self.at, error))?.into_owned())
    }

    pub(super) fn undefined_for(&self, value: &TypedExpr) -> Error {
        Error::of(
            SqlState::UNDEFINED_FUNCTION,
            self.at,
            format!("{} of a {} is not defined", self.name, value.data_type),
        )
    }

    /// Accumulators compare the bits of doubles.
    pub(super) fn with_one_zero(&self, value: TypedExpr) -> TypedExpr {
        TypedExpr::new(
            crate::compile::strict::canonical(value.expr, &value.data_type, self.scope.rules),
            value.data_type,
        )
    }
}

/// A call that is null over no rows.
pub(super) fn new_call(function: Function, argument: TypedExpr, result_type: Type) -> AggregateCall {
    let (argument, argument_type) = (Some(argument.expr), argument.data_type);
    AggregateCall {
        function,
        argument,
        argument_type,
        filter: None,
        result_type,
        empty_result: Value::Null,
        retracts: false,
    }
}

/// A struct with the fields `f1`, `f2` and so on.
pub(super) fn row_of(fields: Vec<TypedExpr>) -> TypedExpr {
    let types = fields.iter().zip(1..).map(|(field, number)| (format!("f{number}"), field.data_type.clone())).collect();
    TypedExpr::new(Expr::Struct(fields.into_iter().map(|field| field.expr).collect()), Type::Struct(types))
}

/// Packs several columns into one argument: an array of them, typed as a struct.
pub(super) fn pack_columns(columns: &[TypedExpr], cast_to_double: bool, at: Location) -> Result<TypedExpr, Error> {
    let columns = columns.iter().cloned();
    let columns: Vec<TypedExpr> = if cast_to_double {
        columns.map(|column| cast_to(column, &Type::Double, false, at)).collect::<Result<_, Error>>()?
    } else {
        columns.collect()
    };
    let names = (0..).map(|at| if at == 0 { "sort_col".to_owned() } else { format!("col{}", at - 1) });
    let data_type = Type::Struct(names.zip(columns.iter().map(|column| column.data_type.clone())).collect());
    Ok(TypedExpr::new(Expr::Array(columns.into_iter().map(|column| column.expr).collect()), data_type))
}
