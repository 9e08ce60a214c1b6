//! Scalar functions, in one table per kind of value.
//!
//! Each table entry is one overload. A name can have several overloads: for different arguments
//! (strings or bytes), for different dialects, and for different editions. [`Library`] chooses.

mod aggregate;
mod array;
mod bytes;
mod calendar;
mod conditional;
mod dialect_math;
mod duckdb;
mod hash;
mod json;
pub mod ksql;
mod library;
mod map;
mod mask;
mod math;
mod micros;
pub mod postgresql;
mod printf;
mod random;
mod resolution;
mod rounding;
mod search;
mod signature;
mod strict;
mod string;
mod temporal;
mod time_format;
mod time_text;
mod url;
mod v1;
mod v3;

pub use aggregate::{CHECK_RESULT, CHECK_SIZE, DESCENDING, OUT_OF_RANGE, SINGLE_ROW};
pub use array::CUBE;
pub use json::{ITEMS as JSON_ITEMS, NONE as NO_JSON};
pub use library::{Edition, Library, find};
pub use random::RANDOM;
pub use resolution::Resolution;
pub use search::{ASCII_CLASSES, LIKE};
pub use signature::{Parameter, Returns};
pub use strict::{
    CANONICAL, CHECK_NOT_NULL, CONFORM, ENCODED_ELEMENTS, ENCODED_FIELD, ENCODED_PAIRS, MATCH_FLOAT, ORDINAL,
    TIME_COUNT,
};
pub use temporal::is_field as is_time_field;

use super::{EvalError, Expr, JsonPath, Pattern, TimeFormat};
use crate::SqlState;
use crate::guard;
use crate::logical::LogicalType;
use crate::value::{Type, Value};
use std::borrow::Cow;

/// Maximum number of arguments of a call.
pub const ARGUMENTS_MAX: usize = 16;

/// Maximum length of a string or an array that a function builds from shorter ones.
const RESULT_LENGTH_MAX: usize = 1 << 20;

/// Argument values.
pub type Arguments<'a, 'b> = &'a [Cow<'b, Value>];

type EvalResult = Result<Value, EvalError>;

/// One overload of a function.
pub struct Function {
    /// Its names in upper case: first the canonical name, then aliases from other dialects.
    pub names: &'static [&'static str],
    /// The dialect that this overload belongs to.
    pub semantics: Semantics,
    /// The first edition that has it. From then on, it takes the place of an earlier row with the same
    /// dialect, names and parameters.
    pub since: Edition,
    /// Restricts it to some of the calls that its parameters accept, by the types of their arguments.
    pub applies: fn(Library, &[&Type]) -> bool,
    /// The parameter types.
    pub parameters: &'static [Parameter],
    /// Number of required arguments.
    pub required: usize,
    /// The last parameter may be repeated.
    pub variadic: bool,
    /// Whether the function is also called with null arguments. If not, the result is null if any
    /// argument is null.
    pub takes_null: bool,
    /// The type of its result.
    pub result: Returns,
    /// Its implementation.
    pub eval: Eval,
    /// An example call and its result as a string. The docs show it and a test runs it.
    pub example: (&'static str, &'static str),
}

/// The dialect that an overload belongs to. Among overloads with the same name, those of the
/// statement's dialect take precedence.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Semantics {
    /// Used by every dialect that has no overload of its own.
    All,
    /// ksqlDB.
    Ksql,
    /// Flink.
    Flink,
    /// PostgreSQL; see [`postgresql`].
    Postgres,
    /// Semantics version 1: the behaviour of the functions in plans compiled under that version,
    /// which their pipelines keep.
    V1,
    /// Semantics version 3: replaces the overload of all dialects, or Flink's.
    V3,
    /// Date and time functions from feature level 5, for all dialects; see [`time_overload`].
    Time,
    /// Replaces the overload of all dialects, or Flink's, in a strict dialect.
    Strict,
}

/// How a function is evaluated. Any context that it needs besides the argument values is prepared
/// at compile time if it is constant.
#[derive(Debug, Clone, Copy)]
pub enum Eval {
    /// Evaluated from the argument values alone.
    Plain(fn(Arguments<'_, '_>) -> EvalResult),
    /// Evaluated with a regular expression, which is compiled from the argument at this index.
    Regex(usize, fn(&Pattern, Arguments<'_, '_>) -> EvalResult),
    /// Evaluated with a JSON path, which is parsed from the argument at this index.
    Path(usize, fn(&JsonPath, Arguments<'_, '_>) -> EvalResult),
    /// Evaluated with a date-time pattern, which is the argument at this index, and a time zone,
    /// which is the next argument. Both have defaults.
    Time(usize, fn(&TimeFormat, Arguments<'_, '_>) -> EvalResult),
    /// Evaluated from the types and the values of the arguments.
    Typed(fn(&[Type], Arguments<'_, '_>) -> EvalResult),
    /// Evaluated with the type in its [`CallContext::Logical`], which need not be that of its result.
    Logical(fn(&LogicalType, Arguments<'_, '_>) -> EvalResult),
    /// The call is rewritten to another expression.
    Rewrite(fn(Vec<Expr>) -> Expr),
    /// It takes a lambda; see `compile/lambda.rs`.
    Lambda,
}

/// The context that a call needs besides the argument values, prepared once.
#[derive(Debug, Clone, PartialEq)]
pub enum CallContext {
    /// The compiled regular expression for [`Eval::Regex`].
    Regex(Pattern),
    /// The parsed JSON path for [`Eval::Path`].
    Path(JsonPath),
    /// The parsed date-time pattern and time zone for [`Eval::Time`].
    Time(TimeFormat),
    /// The argument types for [`Eval::Typed`].
    Types(Vec<Type>),
    /// Semantics version 1: a non-finite result is an error.
    Finite,
    /// A result that is null or not finite is an error, unless an argument is so too.
    Defined,
    /// The result has to be of this type; see [`LogicalType::conform`].
    Logical(LogicalType),
    /// What [`postgresql::system::SYSTEM_CALL`] calls.
    Closure(postgresql::system::Closure),
}

impl std::fmt::Debug for Function {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name())
    }
}

impl PartialEq for Function {
    fn eq(&self, other: &Function) -> bool {
        std::ptr::eq(self, other)
    }
}

impl Function {
    /// Its canonical name.
    pub fn name(&self) -> &'static str {
        self.names[0]
    }

    /// Whether `SHOW FUNCTIONS` and the manual list it.
    pub fn is_listed(&self) -> bool {
        !self.example.0.is_empty()
    }

    /// Identifies the overload in stored plans, so it can never change: `Flink TO_DATE(Text, Text)`.
    pub(super) fn id(&self) -> String {
        let parameters: Vec<String> = self.parameters.iter().map(|parameter| format!("{parameter:?}")).collect();
        let id = format!("{:?} {}({})", self.semantics, self.name(), parameters.join(", "));
        match self.since {
            Edition::Revision(revision @ 1..) => format!("{id} r{revision}"),
            _ => id,
        }
    }

    /// The parameter for the argument at an index.
    pub fn parameter(&self, index: usize) -> Option<Parameter> {
        let last = self.parameters.len().checked_sub(1)?;
        self.parameters.get(if self.variadic { index.min(last) } else { index }).copied()
    }

    /// Whether the argument at an index is the source of a [`Pattern`].
    pub fn takes_pattern_at(&self, index: usize) -> bool {
        matches!(self.eval, Eval::Regex(at, _) if at == index) || (self.name() == "STR_TO_MAP" && index > 0)
    }

    /// Its signature, for error messages.
    pub fn usage(&self) -> String {
        let describe = |parameter: &Parameter| match (self.semantics, parameter) {
            (Semantics::Postgres, Parameter::Number) => "numeric".to_owned(),
            (Semantics::Postgres, Parameter::Double) => "double precision".to_owned(),
            _ => parameter.description().to_owned(),
        };
        let mut arguments: Vec<String> = self.parameters.iter().map(describe).collect();
        for optional in arguments.iter_mut().skip(self.required) {
            *optional = format!("[{optional}]");
        }
        if self.variadic {
            arguments.push("...".to_owned());
        }
        format!("{}({})", self.name(), arguments.join(", "))
    }

    /// Prepares the context of a call, if it is constant. With `is_finite`, NaN and infinity are errors.
    ///
    /// # Errors
    /// Fails if a pattern is invalid.
    pub fn prepare(
        &self,
        arguments: &[Expr],
        types: &[Type],
        is_finite: bool,
    ) -> Result<Option<CallContext>, EvalError> {
        let constant = |index: usize| {
            let argument = arguments.get(index).filter(|argument| argument.is_constant())?;
            Some(argument.eval(&[]).ok()?.as_str()?.to_owned())
        };
        Ok(match self.eval {
            Eval::Regex(index, _) => {
                constant(index).map(|text| Pattern::new(&text)).transpose()?.map(CallContext::Regex)
            }
            Eval::Path(index, _) => {
                constant(index).map(|text| JsonPath::new(&text)).transpose()?.map(CallContext::Path)
            }
            Eval::Time(index, _) => {
                let (pattern, zone) = (constant(index), constant(index + 1));
                let is_constant = |index: usize, text: &Option<String>| text.is_some() || index >= arguments.len();
                let are_constant = is_constant(index, &pattern) && is_constant(index + 1, &zone);
                let prepare =
                    || TimeFormat::with_zone_name(pattern.as_deref(), zone.as_deref(), self.semantics == Semantics::V1);
                are_constant.then(prepare).transpose()?.map(CallContext::Time)
            }
            Eval::Typed(_) => Some(CallContext::Types(types.to_vec())),
            Eval::Plain(_) if is_finite && self.result == Returns::Double => Some(CallContext::Finite),
            _ => None,
        })
    }

    /// Evaluates the function for arguments that match its parameters, and that are not null unless
    /// it takes nulls.
    ///
    /// # Errors
    /// Fails if the function has no result for these arguments.
    pub fn value(&self, context: Option<&CallContext>, values: Arguments<'_, '_>) -> EvalResult {
        if self.variadic {
            // Such as `CONCAT`, whose result is as large as all its arguments.
            guard::check_value(values.iter().map(|value| value.memory_bytes()).sum());
        }
        self.call(context, values).inspect(|result| guard::check_value(result.memory_bytes()))
    }

    #[inline]
    fn call(&self, context: Option<&CallContext>, values: Arguments<'_, '_>) -> EvalResult {
        let optional_str = |at: usize| values.get(at).and_then(|value| value.as_str());
        match (self.eval, context) {
            (_, Some(CallContext::Closure(closure))) => (closure.eval)(values),
            (Eval::Plain(eval), Some(CallContext::Finite)) => match eval(values)? {
                Value::Double(double) if !double.is_finite() => Err(EvalError::of(
                    SqlState::NUMERIC_VALUE_OUT_OF_RANGE,
                    format!("the result of {} is not a finite number", self.name()),
                )),
                value => Ok(value),
            },
            (Eval::Plain(eval), Some(CallContext::Defined)) => self.check_defined(eval(values)?, values),
            (Eval::Plain(eval), Some(CallContext::Logical(logical_type))) => logical_type.conform(&eval(values)?),
            (Eval::Plain(eval), _) => eval(values),
            (Eval::Regex(_, eval), Some(CallContext::Regex(regex))) => eval(regex, values),
            (Eval::Regex(at, eval), _) => eval(&*Pattern::cached(str_arg(values, at))?, values),
            (Eval::Path(_, eval), Some(CallContext::Path(path))) => eval(path, values),
            (Eval::Path(at, eval), _) => eval(&JsonPath::new(str_arg(values, at))?, values),
            (Eval::Time(_, eval), Some(CallContext::Time(format))) => eval(format, values),
            (Eval::Time(at, eval), _) => {
                eval(&TimeFormat::with_zone_name(optional_str(at), optional_str(at + 1), false)?, values)
            }
            (Eval::Typed(eval), Some(CallContext::Types(types))) => eval(types, values),
            (Eval::Logical(eval), Some(CallContext::Logical(logical_type))) => eval(logical_type, values),
            (Eval::Typed(_) | Eval::Logical(_) | Eval::Rewrite(_) | Eval::Lambda, _) => {
                Err(EvalError::new("this is not a scalar function"))
            }
        }
    }
}

fn overloads() -> impl Iterator<Item = &'static Function> {
    let string_tables = [string::FUNCTIONS, search::FUNCTIONS, mask::FUNCTIONS, url::FUNCTIONS, json::FUNCTIONS];
    let scalar_tables = [
        bytes::FUNCTIONS,
        hash::FUNCTIONS,
        math::FUNCTIONS,
        rounding::FUNCTIONS,
        temporal::FUNCTIONS,
        time_format::FUNCTIONS,
    ];
    let other_tables =
        [dialect_math::FUNCTIONS, array::FUNCTIONS, map::FUNCTIONS, conditional::FUNCTIONS, v1::FUNCTIONS];
    let other_tables =
        other_tables.into_iter().chain([printf::FUNCTIONS, ksql::FUNCTIONS, v3::FUNCTIONS, strict::FUNCTIONS]);
    string_tables.into_iter().chain(scalar_tables).chain(other_tables).flatten()
}

/// The overloads that an expression can call, including those that only the compiler names.
pub(super) fn storable() -> impl Iterator<Item = &'static Function> {
    let is_called = |function: &&Function| !matches!(function.eval, Eval::Rewrite(_) | Eval::Lambda);
    let postgresql = postgresql::functions().chain(postgresql::unnamed()).chain(duckdb::FUNCTIONS);
    overloads()
        .filter(is_called)
        .chain(postgresql)
        .chain(time_overloads())
        .chain([&CANONICAL, &ORDINAL, &CONFORM, &CHECK_NOT_NULL, &ENCODED_FIELD, &ENCODED_PAIRS, &TIME_COUNT])
        .chain([
            &ksql::COMPLETE_DATE,
            &ksql::CHECK_ARITHMETIC,
            &ASCII_CLASSES,
            &RANDOM,
            &ENCODED_ELEMENTS,
            &MATCH_FLOAT,
        ])
        .chain([&LIKE, &CUBE, &JSON_ITEMS, &NO_JSON, &CHECK_RESULT, &CHECK_SIZE, &SINGLE_ROW, &DESCENDING])
}

/// The overload with this id.
pub fn with_id(id: &str) -> Option<&'static Function> {
    storable().find(|function| id.contains(function.name()) && function.id() == id)
}

/// All listed functions, except the overloads that exist only for semantics version 1.
pub fn all() -> impl Iterator<Item = &'static Function> {
    overloads()
        .filter(|function| function.semantics != Semantics::V1)
        .chain(postgresql::functions())
        .chain(duckdb::FUNCTIONS)
        .chain(time_overloads())
        .filter(|function| function.is_listed())
}

fn time_overloads() -> impl Iterator<Item = &'static Function> {
    calendar::FUNCTIONS.iter().chain(time_text::FUNCTIONS).chain(micros::FUNCTIONS)
}

/// The only overload of a name with [`Semantics::Time`]. [`find`] does not return these, because the
/// compiler converts their arguments itself.
pub fn time_overload(name: &str) -> Option<&'static Function> {
    time_overloads().find(|function| function.names.contains(&name))
}

/// Whether an identifier at this argument position is a time unit rather than a column.
pub fn has_unit(name: &str, index: usize) -> bool {
    let is_unit =
        |function: &&Function| matches!(function.parameters.get(index), Some(Parameter::Unit | Parameter::DateUnit));
    find(name, Semantics::All).iter().any(is_unit)
}

/// Defines a function with exactly these parameters that returns null if any argument is null, as
/// most do.
const fn function(
    names: &'static [&'static str],
    parameters: &'static [Parameter],
    result: Returns,
    eval: fn(Arguments<'_, '_>) -> EvalResult,
    example: (&'static str, &'static str),
) -> Function {
    function_with(names, parameters, result, Eval::Plain(eval), example)
}

/// Like [`function`], for a function that needs more than the argument values.
const fn function_with(
    names: &'static [&'static str],
    parameters: &'static [Parameter],
    result: Returns,
    eval: Eval,
    example: (&'static str, &'static str),
) -> Function {
    Function {
        names,
        semantics: Semantics::All,
        since: Edition::Initial,
        applies: |_, _| true,
        parameters,
        required: parameters.len(),
        variadic: false,
        takes_null: false,
        result,
        eval,
        example,
    }
}

/// Defines a row that statements have from a revision of the rules.
const fn since(revision: u32, function: Function) -> Function {
    Function { since: Edition::Revision(revision), ..function }
}

fn str_arg<'a>(values: Arguments<'a, '_>, index: usize) -> &'a str {
    values.get(index).and_then(|value| value.as_str()).unwrap_or_default()
}

fn bytes<'a>(values: Arguments<'a, '_>, index: usize) -> &'a [u8] {
    match values.get(index).map(AsRef::as_ref) {
        Some(Value::Bytes(bytes)) => bytes,
        _ => &[],
    }
}

/// The bytes of a string or bytes argument.
fn raw_arg<'a>(values: Arguments<'a, '_>, index: usize) -> &'a [u8] {
    values.get(index).and_then(|value| value.as_str()).map_or_else(|| bytes(values, index), str::as_bytes)
}

fn int_arg(values: Arguments<'_, '_>, index: usize) -> Option<i64> {
    values.get(index).and_then(|value| value.as_int())
}

fn double_arg(values: Arguments<'_, '_>, index: usize) -> f64 {
    values.get(index).and_then(|value| value.as_double()).unwrap_or_default()
}

fn array_arg<'a>(values: Arguments<'a, '_>, index: usize) -> &'a [Value] {
    match values.get(index).map(AsRef::as_ref) {
        Some(Value::Array(elements)) => elements,
        _ => &[],
    }
}

fn count_result(count: usize) -> EvalResult {
    i64::try_from(count).map(Value::Int).map_err(|_| EvalError::new("too long"))
}

/// Converts an optional string to a value; `None` becomes null.
fn string_result(text: Option<impl Into<Box<str>>>) -> EvalResult {
    Ok(text.map_or(Value::Null, |text| Value::String(text.into())))
}

/// Joins strings. The separator can make the result far larger than the arguments.
fn join_strings(parts: &[impl std::borrow::Borrow<str>], separator: &str) -> String {
    guard::check_value(parts.len().saturating_mul(separator.len()));
    parts.join(separator)
}
