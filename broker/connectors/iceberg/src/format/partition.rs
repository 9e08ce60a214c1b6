//! Partition specs, and the transforms that derive a row's partition.

use std::fmt;

use leat_values::expr::time::civil_from_days;
use leat_values::value::Value;
use serde::{Deserialize, Serialize};

use super::datum::{self, Row};
use super::schema::{Field, Type, find_field};

const HOUR_MICROS: i64 = 3_600_000_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub(crate) enum Transform {
    Identity,
    Bucket(u32),
    Truncate(u32),
    Year,
    Month,
    Day,
    Hour,
    Void,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct PartitionField {
    pub(crate) name: String,
    pub(crate) transform: Transform,
    pub(crate) source_id: i32,
    pub(crate) field_id: i32,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Spec {
    pub(crate) spec_id: i32,
    pub(crate) fields: Vec<PartitionField>,
}

impl Transform {
    pub(crate) fn new(name: &str, argument: Option<&str>) -> Option<Transform> {
        let argument = argument.map(|it| it.trim().parse::<i32>().ok().filter(|it| *it > 0).map(i32::unsigned_abs));
        Some(match (name, argument) {
            ("identity", None) => Transform::Identity,
            ("bucket", Some(count)) => Transform::Bucket(count?),
            ("truncate", Some(width)) => Transform::Truncate(width?),
            ("year" | "years", None) => Transform::Year,
            ("month" | "months", None) => Transform::Month,
            ("day" | "days", None) => Transform::Day,
            ("hour" | "hours", None) => Transform::Hour,
            ("void", None) => Transform::Void,
            _ => return None,
        })
    }

    /// `None` if it does not apply to the type.
    pub(crate) fn result_type(self, source: &Type) -> Option<Type> {
        use Type::{Binary, Boolean, Date, Decimal, Double, Float, Int, Long, String, Timestamp, TimestampTz};
        match (self, source) {
            (_, source) if !source.is_primitive() => None,
            (Transform::Identity | Transform::Void, _) => Some(source.clone()),
            (Transform::Truncate(_), Int | Long | Decimal(..) | String | Binary) => Some(source.clone()),
            (Transform::Bucket(_), Boolean | Float | Double) => None,
            (Transform::Bucket(_), _) | (Transform::Hour, Timestamp | TimestampTz) => Some(Int),
            (Transform::Year | Transform::Month, Date | Timestamp | TimestampTz) => Some(Int),
            (Transform::Day, Date | Timestamp | TimestampTz) => Some(Date),
            _ => None,
        }
    }

    /// Overflows wrap, as in the reference implementation, whose readers apply this to their filters.
    fn apply(self, value: &Value, source: &Type) -> Value {
        let days = |time: i64| if *source == Type::Date { time } else { time.div_euclid(24 * HOUR_MICROS) };
        match (self, value) {
            (Transform::Void, _) | (_, Value::Null) => Value::Null,
            (Transform::Bucket(count), _) => {
                let bytes = datum::to_binary(value, if matches!(value, Value::Int(_)) { &Type::Long } else { source });
                let hash = murmur3::murmur3_32(&mut &bytes[..], 0).unwrap_or_default();
                Value::Int(((hash & (u32::MAX >> 1)) % count).into())
            }
            (Transform::Truncate(width), Value::Int(int)) => {
                let int = int.wrapping_sub(int.rem_euclid(width.into()));
                Value::Int(if *source == Type::Int { (int as i32).into() } else { int })
            }
            (Transform::Truncate(width), Value::Decimal(scale, _)) => {
                let unscaled = datum::unscaled(value);
                datum::decimal(unscaled - unscaled.rem_euclid(width.into()), *scale).unwrap_or_else(|| value.clone())
            }
            (Transform::Truncate(width), Value::String(text)) => {
                Value::string(&text[..text.char_indices().nth(width as usize).map_or(text.len(), |it| it.0)])
            }
            (Transform::Truncate(width), Value::Bytes(bytes)) => {
                Value::Bytes(bytes[..bytes.len().min(width as usize)].into())
            }
            (Transform::Year, Value::Int(time)) => Value::Int(civil_from_days(days(*time)).0 - 1970),
            (Transform::Month, Value::Int(time)) => {
                let (year, month, _) = civil_from_days(days(*time));
                Value::Int((year - 1970) * 12 + month - 1)
            }
            (Transform::Day, Value::Int(time)) => Value::Int(days(*time)),
            (Transform::Hour, Value::Int(time)) => Value::Int((time.div_euclid(HOUR_MICROS) as i32).into()),
            _ => value.clone(),
        }
    }
}

impl fmt::Display for Transform {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Transform::Bucket(count) => write!(f, "bucket[{count}]"),
            Transform::Truncate(width) => write!(f, "truncate[{width}]"),
            _ => f.write_str(&format!("{self:?}").to_ascii_lowercase()),
        }
    }
}

impl TryFrom<String> for Transform {
    type Error = String;

    fn try_from(text: String) -> Result<Transform, String> {
        let parts = text.strip_suffix(']').and_then(|it| it.split_once('['));
        let (name, argument) = parts.map_or((text.as_str(), None), |(name, argument)| (name, Some(argument)));
        Transform::new(name, argument).ok_or_else(|| format!("unknown transform {text}"))
    }
}

impl From<Transform> for String {
    fn from(transform: Transform) -> String {
        transform.to_string()
    }
}

/// A spec that is bound to the fields of a schema.
#[derive(Debug)]
pub(crate) struct Partitioner(Vec<(Transform, Vec<usize>, Type)>);

impl Partitioner {
    /// `None` if the spec does not fit the fields.
    pub(crate) fn new(spec: &Spec, fields: &[Field]) -> Option<Partitioner> {
        let bind = |it: &PartitionField| match find_field(fields, it.source_id) {
            _ if it.transform == Transform::Void => Some((it.transform, vec![0], Type::Int)),
            Some((path, Field { data_type, .. })) => {
                it.transform.result_type(data_type).map(|_| (it.transform, path, data_type.clone()))
            }
            None => None,
        };
        spec.fields.iter().map(bind).collect::<Option<_>>().map(Partitioner)
    }

    pub(crate) fn partition(&self, row: &[Value]) -> Row {
        let values = self.0.iter().map(|(transform, path, source)| {
            let value = path[1..].iter().fold(&row[path[0]], |value, index| match value {
                Value::Struct(fields) => &fields[*index],
                null => null,
            });
            transform.apply(value, source)
        });
        values.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn int(transform: Transform, value: Value, source: Type) -> Option<i64> {
        transform.apply(&value, &source).as_int()
    }

    /// The values are those of the specification's appendix B.
    #[test]
    fn buckets_have_the_specified_hashes() {
        let hash = |value, source| int(Transform::Bucket(u32::MAX >> 1), value, source);
        let positive = |hash: i32| Some(i64::from(hash & i32::MAX));
        assert_eq!(hash(Value::Int(34), Type::Int), positive(2_017_239_379));
        assert_eq!(hash(datum::decimal(1420, 2).unwrap(), Type::Decimal(9, 2)), positive(-500_754_589));
        assert_eq!(hash(Value::Int(17_486), Type::Date), positive(-653_330_422));
        assert_eq!(hash(Value::string("iceberg"), Type::String), positive(1_210_000_089));
    }

    #[test]
    fn times_before_1970_round_down() {
        for transform in [Transform::Year, Transform::Month, Transform::Day, Transform::Hour] {
            assert_eq!(int(transform, Value::Int(-1), Type::Timestamp), Some(-1));
            assert_eq!(int(transform, Value::Int(0), Type::Timestamp), Some(0));
        }
        assert_eq!(int(Transform::Truncate(10), Value::Int(-1), Type::Long), Some(-10));
    }
}
