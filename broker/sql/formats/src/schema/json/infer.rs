//! The SQL type of a JSON Schema.

use leat_plan::{Conventions, Mapping};
use leat_schema::json::{Combinator, JsonType, Schema, Shape, Subschema};
use leat_values::decimal::DIGITS_MAX;
use leat_values::logical::LogicalType;

use super::{ADDITIONAL, DATE, DECIMAL, PRECISION, SQL_TYPE, TIME, TIMESTAMP};

/// The nesting of SQL types that a statement can declare.
const TYPE_DEPTH_MAX: usize = 16;

/// The nesting of combinations within one value.
const COMBINATION_DEPTH_MAX: usize = 8;

/// The subschemas that are visited. Shared definitions can make a type exponentially large.
const STEPS_MAX: usize = 20_000;

/// In an [`encoded_type`], the name of the field [`ADDITIONAL`], whose entries are members of the object.
pub(super) const ADDITIONAL_IN_PLACE: &str = "\0";

/// The type of the whole payload. Fields have the names that the schema gives them.
///
/// A value that may have any type, or one of several that no SQL type covers, is a `STRING` with
/// its text. Alternative objects are one `STRUCT` with the fields of all. With [`Mapping::resolves`],
/// a field that is recursive, or too deep for a type of limited size, is JSON text.
///
/// # Errors
/// Fails, naming the field, if the schema is recursive or too large, or has an invalid decimal.
pub(crate) fn infer(schema: &Schema, mapping: Mapping) -> Result<LogicalType, String> {
    let inferred = run(schema, mapping, false, TYPE_DEPTH_MAX)?;
    Ok(if mapping.conventions == Conventions::Standard { inferred } else { inferred.data_type().into() })
}

/// Like [`infer`], for the form that values have in a document: a string is a `STRING` unless it is a
/// local timestamp, and only a nested document is `JSON`.
pub(super) fn encoded_type(schema: &Schema, mapping: Mapping) -> Result<LogicalType, String> {
    run(schema, mapping, true, TYPE_DEPTH_MAX)
}

fn run(schema: &Schema, mapping: Mapping, is_encoded: bool, text_depth: usize) -> Result<LogicalType, String> {
    let mut inference = Inference {
        path: Vec::new(),
        enclosing: Vec::new(),
        steps: 0,
        text_depth: mapping.resolves.then_some(text_depth),
        recursions: 0,
        is_standard: mapping.conventions == Conventions::Standard,
        is_encoded,
    };
    let result = inference.value(schema.root());
    if inference.steps > STEPS_MAX && mapping.resolves && text_depth > 1 {
        return run(schema, mapping, is_encoded, text_depth - 1);
    }
    result.map_err(|why| {
        let path: Vec<_> = inference.path.iter().flatten().copied().collect();
        let place = if path.is_empty() { "the schema".to_owned() } else { format!("field {}", path.join(".")) };
        format!("{place} {why}: declare the columns instead")
    })
}

struct Inference<'a> {
    /// The enclosing fields, with `None` for arrays and maps. An error leaves it as it was.
    path: Vec<Option<&'a str>>,
    enclosing: Vec<Subschema<'a>>,
    steps: usize,
    /// At this depth nested types are text. Without it, they and recursive ones are errors.
    text_depth: Option<usize>,
    /// How often a subschema was found within itself.
    recursions: usize,
    is_standard: bool,
    is_encoded: bool,
}

impl<'a> Inference<'a> {
    fn value(&mut self, subschema: Subschema<'a>) -> Result<LogicalType, String> {
        Ok(self.constraint(subschema, 0)?.filter(|found| *found != LogicalType::Null).unwrap_or(LogicalType::String))
    }

    fn nested(&mut self, name: Option<&'a str>, subschema: Subschema<'a>) -> Result<LogicalType, String> {
        if self.path.len() == TYPE_DEPTH_MAX {
            return Err(format!("is recursive, or nested more than {TYPE_DEPTH_MAX} deep"));
        }
        self.path.push(name);
        self.spend(name.map_or(0, str::len) / 64)?;
        let data_type = self.value(subschema)?;
        self.path.pop();
        Ok(data_type)
    }

    fn spend(&mut self, steps: usize) -> Result<(), String> {
        self.steps += steps;
        if self.steps > STEPS_MAX { Err(format!("expands to more than {STEPS_MAX} types")) } else { Ok(()) }
    }

    /// `None` if the subschema does not restrict the type.
    fn constraint(&mut self, subschema: Subschema<'a>, depth: usize) -> Result<Option<LogicalType>, String> {
        self.spend(1 + subschema.size() / 16)?;
        if self.text_depth.is_some() && self.enclosing.iter().any(|it| it.is_same(subschema)) {
            self.recursions += 1;
            return Ok(Some(LogicalType::Json));
        }
        self.enclosing.push(subschema);
        let constraint = self.of_shape(subschema, depth);
        self.enclosing.pop();
        constraint
    }

    fn of_shape(&mut self, subschema: Subschema<'a>, depth: usize) -> Result<Option<LogicalType>, String> {
        Ok(match subschema.shape() {
            Shape::Type(json_type) => Some(self.of_type(subschema, json_type)?),
            Shape::Enumeration | Shape::Constant => subschema.value_types().into_iter().map(plain).reduce(union),
            Shape::Combination(..) if depth == COMBINATION_DEPTH_MAX => {
                return Err(format!("is recursive, or has combinations that are nested more than {depth} deep"));
            }
            Shape::Combination(combinator, branches) => {
                let mut types = Vec::new();
                for branch in branches {
                    types.push(self.constraint(branch, depth + 1)?);
                }
                match combinator {
                    Combinator::All => types.into_iter().flatten().reduce(intersection),
                    _ if types.contains(&None) => None,
                    _ => types.into_iter().flatten().reduce(union),
                }
            }
            Shape::Nothing => Some(LogicalType::Null),
            _ => None,
        })
    }

    fn of_type(&mut self, subschema: Subschema<'a>, json_type: JsonType) -> Result<LogicalType, String> {
        let connect_type = subschema.connect_annotation("connect.type", &[]).unwrap_or_default();
        let is_number = matches!(json_type, JsonType::Integer | JsonType::Number);
        Ok(match (json_type, connect_type, subschema.title().unwrap_or_default()) {
            (JsonType::Object | JsonType::Array, ..) if self.text_depth == Some(self.path.len()) => LogicalType::Json,
            (JsonType::Object, ..) => self.object(subschema)?,
            (JsonType::Array, ..) => match subschema.items() {
                Some(items) => self.collection(items, LogicalType::Array)?,
                None => LogicalType::Array(Box::new(LogicalType::String)),
            },
            _ if let Some(standard) = self.standard_type(subschema, json_type, connect_type) => standard,
            // Connect can also write a decimal as a string of Base64 bytes, which stays `BYTES`.
            (JsonType::String, "bytes", _) => LogicalType::Bytes,
            _ if !is_number => plain(json_type),
            (_, "bytes", DECIMAL) => decimal(subschema)?,
            (_, "int32", DATE) => LogicalType::Date,
            (_, "int32", TIME) => LogicalType::Time,
            (_, "int64", TIMESTAMP) | (JsonType::Integer, "", TIMESTAMP) => LogicalType::Timestamp,
            (_, "int8" | "int16" | "int32", _) => LogicalType::Integer,
            (_, "int64", _) => LogicalType::BigInt,
            (_, "float32" | "float64", _) => LogicalType::Double,
            _ => plain(json_type),
        })
    }

    /// The type of a scalar, if the standard conventions know more than Connect's.
    fn standard_type(&self, subschema: Subschema<'a>, json_type: JsonType, connect_type: &str) -> Option<LogicalType> {
        let found = match (json_type, connect_type, subschema.format()) {
            (JsonType::Null | JsonType::Boolean, ..) => return None,
            _ if let Some(named) = named_type(subschema) => named,
            (JsonType::String, _, Some("date-time")) => LogicalType::TimestampMicros,
            (JsonType::String, _, Some("date")) => LogicalType::Date,
            (JsonType::String, _, Some("uuid")) => LogicalType::Uuid,
            (JsonType::Integer, _, Some("uint64")) => LogicalType::UnsignedBigInt,
            (JsonType::Integer, "int8", _) => LogicalType::TinyInt,
            (JsonType::Integer, "int16", _) => LogicalType::SmallInt,
            (JsonType::Number, "float32", _) => LogicalType::Float,
            _ => return None,
        };
        let is_local = matches!(found, LogicalType::LocalTimestamp | LogicalType::LocalTimestampMicros);
        (self.is_standard && (!self.is_encoded || json_type != JsonType::String || is_local)).then_some(found)
    }

    /// A collection of recursive items is text as a whole, except in ksqlDB, whose text of an array
    /// is not JSON.
    fn collection(
        &mut self,
        item: Subschema<'a>,
        of: impl FnOnce(Box<LogicalType>) -> LogicalType,
    ) -> Result<LogicalType, String> {
        let (recursions, item) = (self.recursions, self.nested(None, item)?);
        let is_text = self.is_standard && item == LogicalType::Json && self.recursions > recursions;
        Ok(if is_text { item } else { of(Box::new(item)) })
    }

    /// The map for the members beside an object's `properties`, if the schema gives them a type.
    fn additional(&mut self, object: Subschema<'a>) -> Result<Option<LogicalType>, String> {
        let (mut schemas, additional) = (object.pattern_properties(), object.additional_properties());
        schemas.extend(additional);
        if schemas.iter().all(|it| matches!(it.shape(), Shape::Anything | Shape::Nothing)) {
            return Ok(None);
        }
        if self.text_depth == Some(self.path.len() + 1) {
            return Ok(Some(LogicalType::Json));
        }
        let mut value = if additional.is_some() { LogicalType::Null } else { LogicalType::String };
        self.path.push(None);
        for schema in schemas.into_iter().filter(|it| !matches!(it.shape(), Shape::Nothing)) {
            value = union(value, self.nested(None, schema)?);
        }
        self.path.pop();
        Ok(Some(LogicalType::string_keyed_map(value)))
    }

    fn object(&mut self, subschema: Subschema<'a>) -> Result<LogicalType, String> {
        let mut properties = subschema.properties();
        if let Some(values) = subschema.additional_properties().filter(|_| properties.is_empty())
            && !matches!(values.shape(), Shape::Nothing)
        {
            let key = named_type(subschema).filter(|_| self.is_standard).unwrap_or(LogicalType::String);
            return self.collection(values, |value| LogicalType::Map(Box::new(key), value));
        }
        let index = |property: Subschema<'_>| property.connect_annotation("connect.index", &[])?.parse().ok();
        properties.sort_by_key(|(_, property)| index(*property).unwrap_or(usize::MAX));
        let mut fields = Vec::new();
        for (name, property) in properties {
            fields.push((name.to_owned(), self.nested(Some(name), property)?));
        }
        if self.is_standard
            && !fields.is_empty()
            && fields.iter().all(|(name, _)| name != ADDITIONAL)
            && let Some(map) = self.additional(subschema)?
        {
            fields.push((if self.is_encoded { ADDITIONAL_IN_PLACE } else { ADDITIONAL }.to_owned(), map));
        }
        Ok(LogicalType::Struct(fields))
    }
}

/// The scalar type that a derived schema names.
fn named_type(subschema: Subschema<'_>) -> Option<LogicalType> {
    let named: LogicalType = subschema.connect_annotation("connect.parameters", &[SQL_TYPE])?.parse().ok()?;
    (!matches!(named, LogicalType::Array(_) | LogicalType::Map(..) | LogicalType::Struct(_))).then_some(named)
}

fn plain(json_type: JsonType) -> LogicalType {
    match json_type {
        JsonType::Null => LogicalType::Null,
        JsonType::Boolean => LogicalType::Boolean,
        JsonType::Integer => LogicalType::BigInt,
        JsonType::Number => LogicalType::Double,
        JsonType::String | JsonType::Array | JsonType::Object => LogicalType::String,
    }
}

/// A precision that is missing or too large is the largest. The reader rejects what does not fit.
fn decimal(subschema: Subschema<'_>) -> Result<LogicalType, String> {
    let parameter = |name| subschema.connect_annotation("connect.parameters", &[name])?.parse::<u8>().ok();
    let precision = parameter(PRECISION).map_or(DIGITS_MAX, |precision| precision.clamp(1, DIGITS_MAX));
    let scale = parameter("scale").filter(|&scale| scale <= precision);
    Ok(LogicalType::Decimal(
        precision,
        scale.ok_or_else(|| format!("is a decimal without a scale from 0 to {precision}"))?,
    ))
}

/// A type that holds the values of both.
fn union(left: LogicalType, right: LogicalType) -> LogicalType {
    match (left, right) {
        (LogicalType::Null, other) | (other, LogicalType::Null) => other,
        (left, right) if left == right => left,
        (LogicalType::Integer | LogicalType::BigInt, LogicalType::Integer | LogicalType::BigInt) => LogicalType::BigInt,
        (
            LogicalType::Integer | LogicalType::BigInt | LogicalType::Double,
            LogicalType::Integer | LogicalType::BigInt | LogicalType::Double,
        ) => LogicalType::Double,
        (LogicalType::Array(left), LogicalType::Array(right)) => LogicalType::Array(Box::new(union(*left, *right))),
        (LogicalType::Struct(left), LogicalType::Struct(right)) => merge(left, right, union),
        (LogicalType::Json, LogicalType::Array(_) | LogicalType::Map(..) | LogicalType::Struct(_))
        | (LogicalType::Array(_) | LogicalType::Map(..) | LogicalType::Struct(_), LogicalType::Json) => {
            LogicalType::Json
        }
        (left, right) if !left.is_plain() || !right.is_plain() => {
            union(left.data_type().into(), right.data_type().into())
        }
        _ => LogicalType::String,
    }
}

/// A type that holds the values that are of both, which either of them does.
fn intersection(left: LogicalType, right: LogicalType) -> LogicalType {
    match (left, right) {
        (LogicalType::Struct(left), LogicalType::Struct(right)) => merge(left, right, intersection),
        (LogicalType::Struct(fields), other) if fields.is_empty() => other,
        (LogicalType::String, LogicalType::Struct(fields)) if fields.is_empty() => LogicalType::String,
        (LogicalType::Struct(_), LogicalType::Json) => LogicalType::Json,
        // It may stand for any value, so the other type is at least as specific.
        (LogicalType::String, other) => other,
        (LogicalType::Double, integer @ (LogicalType::Integer | LogicalType::BigInt)) => integer,
        (left, _) => left,
    }
}

fn merge(
    mut fields: Vec<(String, LogicalType)>,
    others: Vec<(String, LogicalType)>,
    combine: fn(LogicalType, LogicalType) -> LogicalType,
) -> LogicalType {
    for (name, other) in others {
        match fields.iter_mut().find(|field| field.0 == name) {
            Some((_, data_type)) => *data_type = combine(std::mem::replace(data_type, LogicalType::Null), other),
            None => fields.push((name, other)),
        }
    }
    LogicalType::Struct(fields)
}
