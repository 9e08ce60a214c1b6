//! Overload resolution with coercions. An operation takes the first of these that it is defined for:
//! the operands as its [`Usage`] prefers them, as they are, all converted, and one converted. Each
//! operand is typed once, without regard to the operation.

use leat_values::expr::Expr;
use leat_values::value::{Type, Value};
use sqlparser::ast::{self, BinaryOperator};
use sqlparser::tokenizer::Location;

use super::outliers::is_nested;
use super::value::{Scalar, assigned, coercion_of, convert, counting, is_number};
use super::{Coercion, Conversion, Unit};
use crate::compile::coerce::common_type;
use crate::compile::context::CompileContext;
use crate::compile::logical::{Hint, conform};
use crate::compile::scope::TypedExpr;
use crate::compile::session::DialectRules;
use crate::compile::time::is_temporal;
use crate::compile::typer::{Resolver, compile_expr, compile_operation};
use crate::sql::walk::function_name;
use crate::sql::{Error, parse_type};

/// Of more operands than these, the rest are converted only together.
const SINGLE_CONVERSIONS_MAX: usize = 8;

/// What an operation does with its operands, as far as it has a meaning with and without a coercion.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::compile) enum Usage {
    /// Compares or selects them.
    Selection,
    /// Tests whether one equals constant strings.
    Equality,
    /// Casts to a number.
    Number,
    /// Takes text, or makes it.
    Text,
    /// Like `Text`, but it also joins arrays.
    Concatenation,
    /// Joins values of any type as text.
    Listing,
    /// Could make text, but its caller needs bytes.
    Bytes,
    /// Takes a time, or a number in a unit of its own.
    Time,
    Subtraction,
    /// Returns a value between two of them.
    Interpolation,
    /// In PostgreSQL, computes otherwise with a `bigint` than with a `numeric`.
    Integer,
    /// Any other.
    Computation,
}

impl Usage {
    /// `None` if the expression is no operation, or resolves its operands elsewhere.
    pub(in crate::compile) fn of(expr: &ast::Expr) -> Option<Usage> {
        use ast::Expr::{Between, BinaryOp, Cast, CompoundIdentifier, Extract, Identifier, InList, Nested, Value};
        Some(match expr {
            InList { list, .. } if list.iter().all(is_string) => Usage::Equality,
            BinaryOp { op: BinaryOperator::Arrow, .. } | InList { .. } | Between { .. } => Usage::Selection,
            Identifier(_) | CompoundIdentifier(_) | Value(_) | Nested(_) | BinaryOp { .. } => return None,
            Cast { data_type, .. } => {
                parse_type(&data_type.to_string()).map_or(Usage::Computation, |to| Usage::of_cast(&to))
            }
            Extract { .. } => Usage::Time,
            ast::Expr::Substring { .. } => Usage::Text,
            ast::Expr::Ceil { .. } | ast::Expr::Floor { .. } => Usage::Integer,
            _ => match function_name(expr) {
                Some(name) if crate::compile::lambda::takes_lambda(&name) => return None,
                name => name.map_or(Usage::Computation, |name| Usage::of_function(&name)),
            },
        })
    }

    fn of_cast(to: &Type) -> Usage {
        match to {
            Type::String => Usage::Text,
            _ if is_number(to) => Usage::Number,
            _ if is_temporal(to) => Usage::Time,
            _ => Usage::Computation,
        }
    }

    pub(in crate::compile) fn of_function(name: &str) -> Usage {
        match name {
            "COUNT" | "MIN" | "MAX" => Usage::Selection,
            "CONCAT" | "CONCAT_WS" | "SUBSTRING" | "SUBSTR" | "LPAD" | "RPAD" => Usage::Text,
            "STRING_AGG" | "LISTAGG" | "GROUP_CONCAT" | "ARRAY_JOIN" | "ARRAY_TO_STRING" => Usage::Listing,
            "EPOCH" | "EPOCH_MS" | "EPOCH_US" | "EPOCH_NS" | "DATE_PART" => Usage::Time,
            "MEDIAN" | "PERCENTILE_CONT" | "QUANTILE_CONT" => Usage::Interpolation,
            "ROUND" | "TRUNC" | "CEILING" | "SIGN" | "SQRT" | "POWER" | "POW" | "EXP" | "LN" | "LOG" | "LOG10" => {
                Usage::Integer
            }
            _ => Usage::Computation,
        }
    }

    pub(in crate::compile) fn of_operator(left: &ast::Expr, op: &BinaryOperator, right: &ast::Expr) -> Option<Usage> {
        use BinaryOperator::{And, Divide, Eq, Gt, GtEq, Lt, LtEq, Minus, NotEq, Or, Plus, StringConcat};
        Some(match op {
            And | Or => return None,
            Plus | Minus if matches!(right, ast::Expr::Interval(_)) => Usage::Time,
            Eq | NotEq if is_string(left) || is_string(right) => Usage::Equality,
            Eq | NotEq | Lt | LtEq | Gt | GtEq => Usage::Selection,
            StringConcat => Usage::Concatenation,
            Minus => Usage::Subtraction,
            Divide => Usage::Integer,
            _ => Usage::Computation,
        })
    }

    fn prefers(self, coercion: &Coercion, rules: DialectRules) -> bool {
        match &coercion.conversion {
            Conversion::Time(_) => self == Usage::Time || (self == Usage::Text && coercion.is_preferred),
            _ if !coercion.is_preferred => false,
            Conversion::Count(unit) => {
                self == Usage::Number || (self == Usage::Interpolation && !unit.time.is_interval())
            }
            Conversion::Text => self == Usage::Text,
            Conversion::Original => matches!(self, Usage::Text | Usage::Listing),
            Conversion::Widen => !matches!(self, Usage::Selection | Usage::Equality),
            Conversion::Signed => self == Usage::Integer && rules.has_postgres_types,
            Conversion::Field { to, .. } => self == Usage::Bytes && *to == Type::Bytes,
            Conversion::Narrow | Conversion::Nested(_) | Conversion::Float => false,
        }
    }

    /// An operand as the operation prefers it.
    pub(in crate::compile) fn preferred(self, value: TypedExpr, resolver: &dyn Resolver) -> TypedExpr {
        let rules = resolver.rules();
        if !rules.has_coercible_columns {
            return value;
        }
        if self == Usage::Concatenation {
            return if is_nested(&value.data_type) { value } else { Usage::Text.preferred(value, resolver) };
        }
        let hint = resolver.hint(&value.expr);
        let converted = convert(&value, &hint, None, &|it| self.prefers(it.coercion, rules));
        match (self, converted, hint.coercion().map(|it| &it.conversion)) {
            (Usage::Interpolation, Some(count), Some(Conversion::Count(unit))) => counting(count, unit),
            // A cast that has nothing to do must still give an ordinary number.
            (Usage::Number, None, Some(Conversion::Time(_) | Conversion::Signed))
                if rules.has_postgres_types && matches!(value.data_type, Type::BigInt | Type::Decimal(_, 0)) =>
            {
                TypedExpr::new(conform(value.expr, (&value.data_type).into()), value.data_type)
            }
            (_, converted, _) => converted.unwrap_or(value),
        }
    }
}

/// Converts a value for an operation that does not take it as it is; `None` if it has no coercion.
pub(in crate::compile) fn implicit(value: &TypedExpr, resolver: &dyn Resolver) -> Option<TypedExpr> {
    resolver.rules().has_coercible_columns.then(|| convert(value, &resolver.hint(&value.expr), None, &|_| true))?
}

/// Converts a `BIGINT UNSIGNED` for a clause that takes an integer.
pub(in crate::compile) fn signed(value: TypedExpr, resolver: &dyn Resolver) -> TypedExpr {
    implicit(&value, resolver).filter(|_| resolver.hint(&value.expr).is_wide_integer(&value.data_type)).unwrap_or(value)
}

/// Converts one of two values that are compared, if they have no common type.
pub(in crate::compile) fn align([left, right]: [TypedExpr; 2], rows: [&dyn Resolver; 2]) -> [TypedExpr; 2] {
    let aligned = |value: TypedExpr, other: &Type, row: &dyn Resolver| {
        // The comparison parses such a string.
        let is_comparable =
            common_type(&value.data_type, other).is_some() || (is_temporal(&value.data_type) && *other == Type::String);
        if is_comparable || !row.rules().has_coercible_columns {
            return value;
        }
        let hint = row.hint(&value.expr);
        assigned(value, &hint, other)
    };
    let left = aligned(left, &right.data_type, rows[0]);
    let right = aligned(right, &left.data_type, rows[1]);
    [left, right]
}

/// Like [`align`], for the value and the default of `LAG` or `LEAD`. A string takes any constant as its default.
pub(in crate::compile) fn align_default(both: [TypedExpr; 2], row: &dyn Resolver) -> [TypedExpr; 2] {
    let [value, default] = align(both, [row, row]);
    let is_epoch_ms = value.data_type.is_timestamp() && default.data_type == Type::BigInt;
    let is_mismatch =
        !is_epoch_ms && is_number(&default.data_type) && common_type(&value.data_type, &default.data_type).is_none();
    let text = implicit(&value, row).filter(|it| is_mismatch && it.data_type == Type::String);
    [text.unwrap_or(value), default]
}

/// Gets the leading operand, if that is typed already, and compiles the others with the resolver.
type Operation<'a> = &'a dyn Fn(&[TypedExpr], &mut dyn Resolver) -> Result<TypedExpr, Error>;

/// Compiles an expression that is one operation. `TRY_CAST` of a lenient column also tries its text.
pub(in crate::compile) fn resolve_expr(
    usage: Usage,
    expr: &ast::Expr,
    resolver: &mut dyn Resolver,
) -> Result<TypedExpr, Error> {
    let apply: Operation<'_> = &|_, operands| compile_operation(expr, operands);
    if let ast::Expr::Cast { expr: source, data_type, .. } = expr
        && let Some(to) = parse_type(&data_type.to_string()).ok().filter(is_nested)
    {
        return resolve(usage, None, resolver, &|_, row| {
            let (sources, values) =
                (vec![ast::Expr::clone(source)], vec![cast_parts(compile_expr(source, row)?, &to, row)]);
            Operands { row, leading: None, sources, values, errors: Vec::new() }.apply(&[], apply)
        });
    }
    let mut result = resolve(usage, None, resolver, apply)?;
    if let ast::Expr::Cast { kind: ast::CastKind::TryCast | ast::CastKind::SafeCast, expr: operand, .. } = expr
        && usage != Usage::Text
        && matches!(**operand, ast::Expr::Identifier(_) | ast::Expr::CompoundIdentifier(_))
        && let Ok(column) = compile_expr(operand, resolver)
        && resolver.hint(&column.expr).coercion().is_some_and(Coercion::is_lenient)
        && let Ok(parsed) = resolve(Usage::Text, None, resolver, apply)
        && parsed.data_type == result.data_type
    {
        result.expr = Expr::Coalesce(vec![result.expr, parsed.expr]);
    }
    Ok(result)
}

/// Converts the scalars of an array, map or struct as a cast of each would.
fn cast_parts(value: TypedExpr, to: &Type, resolver: &dyn Resolver) -> TypedExpr {
    let applies =
        |it: &Scalar<'_>| it.target.is_some_and(|to| Usage::of_cast(to).prefers(it.coercion, resolver.rules()));
    convert(&value, &resolver.hint(&value.expr), Some(to), &applies).unwrap_or(value)
}

/// Compiles one operation.
pub(in crate::compile) fn resolve(
    usage: Usage,
    leading: Option<(&ast::Expr, TypedExpr)>,
    resolver: &mut dyn Resolver,
    apply: Operation<'_>,
) -> Result<TypedExpr, Error> {
    let (leading, first) = leading.unzip();
    let mut operands =
        Operands { row: resolver, leading, sources: Vec::new(), values: Vec::from_iter(first), errors: Vec::new() };
    let unconverted = operands.apply(&[], apply);
    let own = operands.values.clone();
    if usage == Usage::Subtraction
        && let Some((counts, unit)) = operands.counts_in_one_unit()
    {
        return operands.apply(&counts, apply).map(|difference| counting(difference, &unit));
    }
    let preferred = operands.preferred(usage);
    if preferred != own
        && let Ok(result) = operands.apply(&preferred, apply)
    {
        return Ok(result);
    }
    if usage == Usage::Equality
        && let Ok(typed) = &unconverted
        && let Some(result) = operands.with_outliers(&own, typed, apply)
    {
        return Ok(result);
    }
    unconverted.or_else(|error| {
        let converted: Vec<_> = preferred
            .iter()
            .enumerate()
            .filter_map(|(index, it)| Some((index, operands.converted(index, it)?)))
            .collect();
        let singles = converted.chunks(1).take(SINGLE_CONVERSIONS_MAX);
        // A collection is left alone if its index is enough.
        let scalars = Vec::from_iter(converted.iter().filter(|(_, it)| !is_nested(&it.data_type)).cloned());
        let mut choices = [&scalars[..], &converted[..]].into_iter().filter(|it| !it.is_empty()).chain(singles);
        let result = choices.find_map(|choice| {
            let mut values = preferred.clone();
            choice.iter().for_each(|(index, value)| values[*index].clone_from(value));
            operands.apply(&values, apply).ok()
        });
        result.ok_or(error)
    })
}

fn is_string(expr: &ast::Expr) -> bool {
    use ast::Value::{EscapedStringLiteral, SingleQuotedString};
    match expr {
        ast::Expr::Nested(inner) => is_string(inner),
        ast::Expr::Value(it) => matches!(it.value, SingleQuotedString(_) | EscapedStringLiteral(_)),
        _ => false,
    }
}

/// Whether a choice among literals has a string that is no number.
fn can_be_other_text(expr: &Expr) -> bool {
    let is_other = |it: &Expr| matches!(it, Expr::Literal(Value::String(text)) if text.trim().parse::<f64>().is_err());
    matches!(expr, Expr::Case(branches, otherwise) if branches.iter().map(|it| &it.1).chain([&**otherwise]).any(is_other))
}

/// Types each operand of an operation when that first asks for it, and from then on returns `values`.
struct Operands<'a> {
    row: &'a mut dyn Resolver,
    leading: Option<&'a ast::Expr>,
    /// The syntax of the values after the leading one.
    sources: Vec<ast::Expr>,
    values: Vec<TypedExpr>,
    errors: Vec<(ast::Expr, Error)>,
}

impl Operands<'_> {
    fn apply(&mut self, values: &[TypedExpr], apply: Operation<'_>) -> Result<TypedExpr, Error> {
        self.values[..values.len()].clone_from_slice(values);
        let leading = self.leading.map(|_| self.values[0].clone());
        apply(leading.as_slice(), self)
    }

    fn coercion(&self, value: &TypedExpr) -> Option<Coercion> {
        Some(coercion_of(&self.row.hint(&value.expr), &value.data_type)?.0)
    }

    /// Extends the comparison of a lenient column to its outliers, which are compared by their text.
    fn with_outliers(&mut self, own: &[TypedExpr], typed: &TypedExpr, apply: Operation<'_>) -> Option<TypedExpr> {
        // The result repeats the operand, which would multiply with nested choices.
        let is_lenient = |it: &&TypedExpr| {
            matches!(it.expr, Expr::Column(_) | Expr::Field(..) | Expr::Element(..) | Expr::Entry(..))
                && self.coercion(it).is_some_and(|it| it.is_lenient())
        };
        let is_null = Expr::IsNull(own.iter().find(is_lenient)?.expr.clone().into());
        let texts = Vec::from_iter(own.iter().map(|it| Usage::Text.preferred(it.clone(), self)));
        let branches = vec![(is_null, self.apply(&texts, apply).ok()?.expr)];
        Some(TypedExpr::new(Expr::Case(branches, typed.expr.clone().into()), typed.data_type.clone()))
    }

    /// The numbers for two times that are encoded alike, and the unit of their difference.
    fn counts_in_one_unit(&self) -> Option<([TypedExpr; 2], Unit)> {
        let [left, right] = &self.values[..] else { return None };
        let [first, second] = [left, right].map(|it| Some(self.coercion(it).filter(|it| it.is_preferred)?.conversion));
        let Conversion::Count(unit) = first.filter(|it| second.as_ref() == Some(it))? else { return None };
        let time = match unit.time {
            Type::Timestamp | Type::Time => Type::Interval,
            Type::TimestampMicros | Type::TimeMicros => Type::IntervalMicros,
            _ => return None,
        };
        Some(([implicit(left, self)?, implicit(right, self)?], Unit { time, ..unit }))
    }

    fn preferred(&self, usage: Usage) -> Vec<TypedExpr> {
        // Beside a time, an ordinary number would count milliseconds or days.
        let has_time = self.values.iter().any(|it| is_temporal(&it.data_type));
        let counts_time = |it| matches!(self.coercion(it), Some(Coercion { conversion: Conversion::Time(_), .. }));
        // A comparison would parse a constant subquery only when it meets a row.
        let has_text = self.values.iter().any(|it| can_be_other_text(&it.expr));
        let is_lenient = |it| self.coercion(it).is_some_and(|it| it.is_lenient());
        let usage = |value| match usage {
            _ if has_time && counts_time(value) => Usage::Time,
            Usage::Selection | Usage::Equality
                if has_text && !has_time && is_lenient(value) && is_number(&value.data_type) =>
            {
                Usage::Text
            }
            usage => usage,
        };
        self.values.iter().map(|value| usage(value).preferred(value.clone(), self)).collect()
    }

    fn converted(&mut self, index: usize, value: &TypedExpr) -> Option<TypedExpr> {
        implicit(value, self).or_else(|| {
            // A part of loaded bytes, or of a binary UUID, is text, unless bytes are needed.
            let source = self.leading.into_iter().chain(&self.sources).nth(index)?;
            let is_text = value.data_type == Type::String && Usage::of(source) == Some(Usage::Text);
            let has_flat_operands =
                || crate::sql::walk::operands(source).into_iter().all(|it| crate::sql::walk::operands(it).is_empty());
            (is_text && has_flat_operands())
                .then(|| resolve(Usage::Bytes, None, self.row, &|_, row| compile_operation(source, row)).ok())?
                .filter(|it| it.data_type == Type::Bytes)
        })
    }
}

impl Resolver for Operands<'_> {
    fn rules(&self) -> DialectRules {
        self.row.rules()
    }

    fn context(&self) -> CompileContext {
        self.row.context()
    }

    fn hint(&self, expr: &Expr) -> Hint {
        self.row.hint(expr)
    }

    fn compile_whole(&mut self, expr: &ast::Expr) -> Result<Option<TypedExpr>, Error> {
        if matches!(expr, ast::Expr::Value(_)) {
            return compile_expr(expr, self.row).map(Some);
        }
        if let Some(index) = self.sources.iter().position(|it| it == expr) {
            return Ok(Some(self.values[usize::from(self.leading.is_some()) + index].clone()));
        }
        if let Some((_, error)) = self.errors.iter().find(|(it, _)| it == expr) {
            return Err(error.clone());
        }
        let value =
            compile_expr(expr, self.row).inspect_err(|error| self.errors.push((expr.clone(), error.clone())))?;
        self.sources.push(expr.clone());
        self.values.push(value.clone());
        Ok(Some(value))
    }

    fn resolve_name(&mut self, expr: &ast::Expr) -> Result<TypedExpr, Error> {
        self.row.resolve_name(expr)
    }

    fn compile_call(&mut self, call: &ast::Function, name: &str, at: Location) -> Result<Option<TypedExpr>, Error> {
        self.row.compile_call(call, name, at)
    }

    fn compile_over(
        &mut self,
        call: &ast::Function,
        over: &ast::WindowType,
        name: &str,
        at: Location,
    ) -> Result<TypedExpr, Error> {
        self.row.compile_over(call, over, name, at)
    }
}
