//! The type of a result column, as its client sees it.

use leat_formats::{to_json, to_push_json};
use leat_plan::TimestampFormat;
use leat_values::logical::LogicalType;
use leat_values::postgres::PgType;
use leat_values::value::{Type, Value};
use serde_json::Value as Json;

/// The types of a result column, and how its values become JSON.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ResultType {
    /// The member `logical_type` of the column's metadata.
    pub logical_type: LogicalType,
    data_type: Type,
    /// Has an integer in place of each decimal that is shown as one; `None` if none is.
    json_type: Option<Type>,
    pg_type: PgType,
    pg_modifier: i32,
}

impl From<LogicalType> for ResultType {
    fn from(logical_type: LogicalType) -> ResultType {
        let (pg_type, pg_modifier) = (PgType::of(&logical_type), PgType::modifier(&logical_type));
        let logical_type = logical_type.for_column();
        let signed = logical_type.map_scalars(&|scalar| match scalar {
            LogicalType::UnsignedBigInt => LogicalType::BigInt,
            other => other.clone(),
        });
        let json_type = (signed != logical_type).then(|| signed.data_type());
        ResultType { data_type: logical_type.data_type(), logical_type, json_type, pg_type, pg_modifier }
    }
}

impl ResultType {
    /// The type that clients of PostgreSQL's protocol see.
    pub fn pg_type(&self) -> PgType {
        self.pg_type
    }

    /// The modifier of [`ResultType::pg_type`]; -1 if it has none.
    pub fn pg_modifier(&self) -> i32 {
        self.pg_modifier
    }

    /// Replaces [`ResultType::pg_type`].
    pub fn with_pg_type(self, pg_type: PgType) -> ResultType {
        ResultType { pg_type, pg_modifier: -1, ..self }
    }

    /// The member `type` of the column's metadata, which has only the values of release 0.3.0.
    pub fn released_name(&self) -> String {
        self.json_type.as_ref().unwrap_or(&self.data_type).in_millis().to_string()
    }

    /// Shows the decimals of a field that stand for integers as those.
    pub(super) fn show_integers(&mut self, field: &leat_plan::Field, hint: &super::logical::Hint) {
        if let Some(shown) = super::coercion::output::shown_type(field, hint) {
            self.show_as(&shown);
        }
    }

    /// Shows decimals as the integers that `released` has in their place.
    pub(super) fn show_as(&mut self, released: &Type) {
        let shown = with_integers_of(self.json_type.as_ref().unwrap_or(&self.data_type), released);
        self.json_type = Some(shown).filter(|shown| *shown != self.data_type);
    }

    /// Converts a value: with `timestamps` as in a record, and otherwise as in a pull query.
    pub fn to_json(&self, value: &Value, timestamps: Option<TimestampFormat>) -> Json {
        let mut json = match timestamps {
            Some(timestamps) => to_push_json(&self.data_type, value, timestamps),
            None => to_json(&self.data_type, value),
        };
        if let Some(json_type) = &self.json_type {
            replace_decimals(&mut json, value, json_type);
        }
        json
    }
}

fn with_integers_of(own: &Type, other: &Type) -> Type {
    match (own, other) {
        (Type::Decimal(_, 0), Type::BigInt) => other.clone(),
        (Type::Array(own), Type::Array(other)) => Type::Array(with_integers_of(own, other).into()),
        (Type::Map(key, own), Type::Map(_, other)) => Type::Map(key.clone(), with_integers_of(own, other).into()),
        (Type::Struct(own), Type::Struct(other)) if own.len() == other.len() => {
            let fields = own.iter().zip(other).map(|(own, other)| (own.0.clone(), with_integers_of(&own.1, &other.1)));
            Type::Struct(fields.collect())
        }
        _ => own.clone(),
    }
}

fn replace_decimals(json: &mut Json, value: &Value, json_type: &Type) {
    let replace = |json: Option<&mut Json>, value: &Value, json_type: &Type| {
        json.into_iter().for_each(|json| replace_decimals(json, value, json_type));
    };
    match (value, json_type) {
        (Value::Decimal(..), Type::BigInt) => {
            // Beyond 64 bits, a sum stays a string.
            if let Some(number) = value.as_decimal().and_then(|it| serde_json::Number::from_i128(it.truncated())) {
                *json = Json::Number(number);
            }
        }
        (Value::Array(values), Type::Array(item)) => {
            values.iter().enumerate().for_each(|(index, value)| replace(json.get_mut(index), value, item));
        }
        (Value::Map(entries), Type::Map(_, item)) => {
            entries.iter().for_each(|(key, value)| replace(json.get_mut(&**key), value, item));
        }
        (Value::Struct(values), Type::Struct(fields)) => {
            fields.iter().zip(values).for_each(|((name, field), value)| replace(json.get_mut(name), value, field));
        }
        _ => {}
    }
}
