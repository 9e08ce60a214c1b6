//! Builds the expressions that apply coercions, to scalars and within arrays, maps and structs.

use leat_values::decimal::DIGITS_MAX;
use leat_values::expr::function::{ENCODED_FIELD, TIME_COUNT, with_id};
use leat_values::expr::{CallContext, CastRules, Expr, Lambda, LambdaOp, NumericType, Operator};
use leat_values::logical::LogicalType;
use leat_values::value::{Type, Value};

use super::outliers::{is_nested, keeps_original_text};
use super::{Coercion, Conversion, Unit};
use crate::compile::catalog::DefinitionColumn;
use crate::compile::coerce::{common_type, precision_and_scale};
use crate::compile::logical::{Hint, conform};
use crate::compile::scope::TypedExpr;
use crate::compile::time;
use crate::optimize::encoded::reads_encoded_field;

const NANOS_PER_MICRO: i64 = 1_000;
const NULL: Expr = Expr::Literal(Value::Null);

/// A scalar that can be converted.
pub(super) struct Scalar<'a> {
    pub(super) hint: &'a Hint,
    pub(super) coercion: &'a Coercion,
    from: &'a Type,
    to: &'a Type,
    /// What the target of an assignment has in its place.
    pub(super) target: Option<&'a Type>,
}

impl Scalar<'_> {
    /// Whether its target takes it only, or exactly, once it is converted.
    pub(super) fn suits_target(&self) -> bool {
        self.target.is_some_and(|target| match self.coercion.conversion {
            Conversion::Signed => matches!(target, Type::Integer | Type::BigInt),
            Conversion::Narrow => false,
            _ => {
                target == self.to
                    || (common_type(self.from, target).is_none() && common_type(self.to, target).is_some())
            }
        })
    }
}

pub(super) fn is_number(data_type: &Type) -> bool {
    *data_type == Type::Double || precision_and_scale(data_type).is_some()
}

/// The coercion of a scalar, and the type that it gives.
pub(super) fn coercion_of(hint: &Hint, data_type: &Type) -> Option<(Coercion, Type)> {
    let only_if_needed = |conversion| Coercion::preferred(conversion).weakened();
    if hint.is_wide_integer(data_type) {
        let inferred = hint.coercion().filter(|it| it.conversion == Conversion::Signed).cloned();
        return Some((inferred.unwrap_or(only_if_needed(Conversion::Signed)), Type::BigInt));
    }
    let coercion = hint.coercion()?;
    let to = match (&coercion.conversion, data_type) {
        (Conversion::Count(unit), Type::Date | Type::Time) if unit.time == *data_type => Type::Integer,
        (Conversion::Count(unit), _) if unit.time == *data_type => Type::BigInt,
        // The median of dates can be a noon.
        (Conversion::Time(Unit { time: Type::Date, .. }), Type::Double) => Type::Timestamp,
        (Conversion::Time(unit), _) if is_number(data_type) => unit.time.clone(),
        (Conversion::Field { from, to }, _) if from == data_type => to.clone(),
        (Conversion::Original, _) if keeps_original_text(data_type) || is_nested(data_type) => Type::String,
        (Conversion::Text, Type::Bytes) => Type::String,
        (Conversion::Widen, Type::Integer) => Type::BigInt,
        (Conversion::Widen | Conversion::Narrow, Type::BigInt) => {
            return Some((only_if_needed(Conversion::Narrow), Type::Integer));
        }
        _ => return None,
    };
    Some((coercion.clone(), to))
}

/// Converts the parts of a value that only then suit a column of type `to`.
pub(in crate::compile) fn assigned(value: TypedExpr, hint: &Hint, to: &Type) -> TypedExpr {
    convert(&value, hint, Some(to), &|it| it.suits_target()).unwrap_or(value)
}

/// The type to read a column's field with, if its value lacks something that a coercion needs. The second
/// type has times in place of nanoseconds.
pub(in crate::compile) fn encoded_type(column: &DefinitionColumn) -> Option<[Type; 2]> {
    column.coercions.first()?;
    let value = TypedExpr::new(Expr::Column(0), column.data_type.clone());
    let (hint, applies) =
        (Hint::of_column(column), |it: &Scalar<'_>| it.coercion.is_preferred && !it.coercion.is_copied);
    let converted = convert(&value, &hint, None, &applies).filter(|it| reads_encoded_field(&it.expr))?;
    let is_nanos = |it: &Scalar<'_>| matches!(it.coercion.conversion, Conversion::Count(Unit { is_nanos: true, .. }));
    let without_nanos = convert(&value, &hint, None, &|it| applies(it) && !is_nanos(it)).unwrap_or(value);
    Some([converted.data_type, without_nanos.data_type])
}

/// Whether the value stands for records without fields, which release 0.3.0 left out.
pub(super) fn is_empty_record(hint: &Hint) -> bool {
    match hint {
        Hint::Array(item) | Hint::Map(_, item) => is_empty_record(item),
        Hint::Struct(fields) => fields.iter().all(is_empty_record),
        Hint::Coercible(_, it) => {
            matches!(&it.conversion, Conversion::Field { to: Type::Struct(to), .. } if to.is_empty())
        }
        _ => false,
    }
}

/// Converts the scalars of a value that `applies` selects; `None` if there are none.
pub(super) fn convert(
    value: &TypedExpr,
    hint: &Hint,
    target: Option<&Type>,
    applies: &dyn Fn(&Scalar<'_>) -> bool,
) -> Option<TypedExpr> {
    let converts_whole = hint.coercion().is_some_and(|it| it.conversion == Conversion::Original);
    match &value.data_type {
        Type::Array(item) | Type::Map(_, item) if !converts_whole => {
            let target = if let Some(Type::Array(it) | Type::Map(_, it)) = target { Some(&**it) } else { None };
            let parameter = Expr::Column(usize::from(matches!(value.data_type, Type::Map(..))));
            let body = convert(&TypedExpr::new(parameter, Type::clone(item)), &hint.element(), target, applies)?;
            Some(transformed(value, body))
        }
        Type::Struct(fields) if !converts_whole => convert_fields(&value.expr, fields, hint, target, applies),
        from => {
            let (coercion, to) = coercion_of(hint, from)?;
            let is_selected = applies(&Scalar { hint, coercion: &coercion, from, to: &to, target });
            is_selected.then(|| TypedExpr::new(convert_scalar(value, &coercion, &to), to))
        }
    }
}

/// An array or map with `body` in place of each element.
fn transformed(collection: &TypedExpr, body: TypedExpr) -> TypedExpr {
    let (keeps_values, is_encoded) = (matches!(body.expr, Expr::Column(_)), reads_encoded_field(&body.expr));
    let (op, to) = match &collection.data_type {
        Type::Map(key, _) => {
            (LambdaOp::TransformMap(Expr::Column(0), body.expr), Type::Map(key.clone(), body.data_type.into()))
        }
        _ => (LambdaOp::Transform(body.expr), Type::Array(body.data_type.into())),
    };
    if keeps_values {
        return TypedExpr::new(collection.expr.clone(), to);
    }
    let lambda = Expr::Lambda(Lambda { op, collection: collection.expr.clone(), captures: Vec::new() }.into());
    TypedExpr::new(if is_encoded { encoded(collection, &to, lambda) } else { lambda }, to)
}

fn convert_fields(
    value: &Expr,
    fields: &[(String, Type)],
    hint: &Hint,
    target: Option<&Type>,
    applies: &dyn Fn(&Scalar<'_>) -> bool,
) -> Option<TypedExpr> {
    let targets = if let Some(Type::Struct(targets)) = target { &targets[..] } else { &[] };
    let (mut values, mut types) = (Vec::new(), Vec::new());
    for (index, (name, data_type)) in fields.iter().enumerate() {
        let (own, hint) =
            (TypedExpr::new(Expr::Field(value.clone().into(), index), data_type.clone()), hint.field(index));
        let target = targets.iter().find(|it| it.0.eq_ignore_ascii_case(name)).map(|it| &it.1);
        if target.is_some() || targets.is_empty() || !is_empty_record(&hint) {
            let field = convert(&own, &hint, target, applies).unwrap_or(own);
            values.push(field.expr);
            types.push((name.clone(), field.data_type));
        }
    }
    let expr = match values.len() == fields.len() && values.iter().all(|it| matches!(it, Expr::Field(..))) {
        true => value.clone(),
        false => Expr::Case(vec![(Expr::IsNull(value.clone().into()), NULL)], Expr::Struct(values).into()),
    };
    (types != fields).then(|| TypedExpr::new(expr, Type::Struct(types)))
}

fn convert_scalar(value: &TypedExpr, coercion: &Coercion, to: &Type) -> Expr {
    let (own, from) = (value.expr.clone(), &value.data_type);
    let cast = |operand: Expr, from: &Type, to: &Type| Expr::Cast {
        operand: operand.into(),
        from: from.clone(),
        to: to.clone(),
        lenient: false,
        casts: CastRules::V1,
    };
    // A time is an integer to the engine.
    let scaled = |op, integer: Expr, unit: &Unit| {
        let factor = Expr::Literal(Value::Int(if unit.is_nanos { NANOS_PER_MICRO } else { 1 }));
        Expr::Arithmetic(op, NumericType::BigInt, integer.into(), factor.into())
    };
    match &coercion.conversion {
        Conversion::Count(unit) if unit.is_nanos => encoded(value, to, scaled(Operator::Multiply, own, unit)),
        Conversion::Count(unit) => scaled(Operator::Multiply, own, unit),
        Conversion::Time(unit) if unit.time != *to => time::days_to_millis(own),
        Conversion::Time(_) if let Some(difference) = difference_of_times(&own) => time::justified(difference),
        Conversion::Time(unit) if to.is_interval() && *from == Type::Double => {
            let divisor = Expr::Literal(Value::Double(if unit.is_nanos { 1e3 } else { 1.0 }));
            let count = Expr::Arithmetic(Operator::Divide, NumericType::Double, own.into(), divisor.into());
            time::justified(time::rounded_interval(count))
        }
        Conversion::Time(unit) => {
            let whole = Type::Decimal(DIGITS_MAX, 0);
            let count = if *from == Type::BigInt { own } else { cast(cast(own, from, &whole), &whole, &Type::BigInt) };
            let time = scaled(Operator::Divide, count, unit);
            if to.is_interval() { time::justified(time) } else { time }
        }
        Conversion::Field { .. } if from.is_timestamp() && *to == Type::String => {
            encoded(value, to, time::iso_text(value))
        }
        Conversion::Field { .. } if *to == Type::String || is_number(to) => encoded(value, to, cast(own, from, to)),
        Conversion::Field { .. } => encoded(value, to, NULL),
        Conversion::Text => conform(own, LogicalType::String),
        Conversion::Original => {
            let text = match with_id("All TO_JSON_STRING(Any)").filter(|_| is_nested(from)) {
                Some(to_json) => {
                    let json =
                        Expr::Call(to_json, vec![own.clone()], Some(CallContext::Types(vec![from.clone()]).into()));
                    Expr::Case(vec![(Expr::IsNull(own.into()), NULL)], json.into())
                }
                None if from.is_timestamp() => time::iso_text(value),
                None => cast(own, from, to),
            };
            if coercion.is_lenient() { encoded(value, to, text) } else { text }
        }
        Conversion::Widen | Conversion::Nested(_) | Conversion::Float => own,
        Conversion::Narrow | Conversion::Signed => cast(own, from, to),
    }
}

/// For `finish - start` in nanoseconds: the interval between the two times, which adds up to `finish` again.
fn difference_of_times(count: &Expr) -> Option<Expr> {
    let first_argument = |expr: &Expr, of| match expr {
        Expr::Call(function, arguments, _) if *function == of => arguments.first().cloned(),
        _ => None,
    };
    let Expr::Arithmetic(Operator::Subtract, _, finish, start) = first_argument(count, &TIME_COUNT)? else {
        return None;
    };
    let (finish, start) = (first_argument(&finish, &ENCODED_FIELD)?, first_argument(&start, &ENCODED_FIELD)?);
    Some(Expr::Arithmetic(Operator::Subtract, NumericType::BigInt, finish.into(), start.into()))
}

/// A call of [`ENCODED_FIELD`].
fn encoded(value: &TypedExpr, to: &Type, substitute: Expr) -> Expr {
    Expr::Call(
        &ENCODED_FIELD,
        vec![value.expr.clone(), substitute, Expr::Literal(Value::string(&to.to_string()))],
        None,
    )
}

/// Marks a number as one that converts back to a time.
pub(super) fn counting(number: TypedExpr, unit: &Unit) -> TypedExpr {
    let time = Value::string(&LogicalType::from(&unit.time).to_string());
    let arguments = vec![number.expr, Expr::Literal(time), Expr::Literal(Value::Bool(unit.is_nanos))];
    TypedExpr::new(Expr::Call(&TIME_COUNT, arguments, None), number.data_type)
}

/// The coercion of a call of [`TIME_COUNT`].
pub(in crate::compile) fn counted_time(arguments: &[Expr]) -> Option<Coercion> {
    let [_, Expr::Literal(time), Expr::Literal(Value::Bool(is_nanos))] = arguments else { return None };
    let time = time.as_str()?.parse::<LogicalType>().ok()?.data_type();
    Some(Coercion::preferred(Conversion::Time(Unit { time, is_nanos: *is_nanos })))
}
