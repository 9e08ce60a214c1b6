//! Derives the schema that ksqlDB or Flink registers for columns, down to the order of properties,
//! so that a subject gets no new version when a query moves here.

use std::collections::HashSet;

use leat_schema::avro::Schema;
use leat_values::decimal::DIGITS_MAX;
use leat_values::value::Type;
use serde_json::{Value, json};

use super::types::{describe, field_name};
use crate::format::schema::{Conventions, Mapping};

/// The canonical text of the schema for these columns, all of which are nullable.
///
/// # Errors
/// A name is not valid in Avro, or the keys of a map are not strings.
pub fn derive(fields: &[(String, Type)], full_name: Option<&str>, mapping: Mapping) -> Result<String, String> {
    let is_ksql = mapping.conventions == Conventions::Ksql;
    let name = full_name.map_or(if is_ksql { KSQL_NAME } else { FLINK_NAME }, str::trim);
    let mut derivation = Derivation { is_ksql, names: HashSet::new() };
    let json = match fields {
        [(_, data_type)] if mapping.is_unwrapped => {
            let mut json = derivation.required(data_type, name)?;
            // ksqlDB loses the version when it makes the outermost type required.
            if let Some(object) = json.as_object_mut() {
                object.shift_remove("connect.version");
            }
            json
        }
        _ => derivation.record(fields, name)?,
    };
    let schema = Schema::parse(&json.to_string(), &[]);
    Ok(schema.map_err(|error| format!("the schema is not compatible with Avro: {error}"))?.canonical_text())
}

const KSQL_NAME: &str = "io.confluent.ksql.avro_schemas.KsqlDataSourceSchema";
const FLINK_NAME: &str = "org.apache.flink.avro.generated.record";

struct Derivation {
    is_ksql: bool,
    /// The names of the records so far.
    names: HashSet<String>,
}

impl Derivation {
    /// `name` is for the outermost record within the type.
    fn required(&mut self, data_type: &Type, name: &str) -> Result<Value, String> {
        Ok(match data_type {
            Type::Boolean => json!("boolean"),
            Type::Integer => json!("int"),
            Type::BigInt | Type::Interval | Type::IntervalMicros => json!("long"),
            Type::Double => json!("double"),
            Type::String | Type::Null => json!("string"),
            Type::Bytes => json!("bytes"),
            Type::Timestamp => self.temporal("long", "Timestamp", "timestamp-millis"),
            Type::TimestampMicros => json!({"type": "long", "logicalType": "timestamp-micros"}),
            Type::TimeMicros => json!({"type": "long", "logicalType": "time-micros"}),
            Type::Date => self.temporal("int", "Date", "date"),
            Type::Time => self.temporal("int", "Time", "time-millis"),
            Type::Decimal(precision, scale) if self.is_ksql => {
                let precision = DIGITS_MAX.min(*precision);
                json!({
                    "type": "bytes", "scale": scale, "precision": precision, "connect.version": 1,
                    "connect.parameters": {"scale": scale.to_string(), "connect.decimal.precision": precision.to_string()},
                    "connect.name": "org.apache.kafka.connect.data.Decimal", "logicalType": "decimal",
                })
            }
            Type::Decimal(precision, scale) => {
                let precision = DIGITS_MAX.min(*precision);
                json!({"type": "bytes", "logicalType": "decimal", "precision": precision, "scale": scale})
            }
            Type::Array(item) => json!({"type": "array", "items": self.nullable(item, name)?}),
            Type::Map(key, _) if **key != Type::String => {
                return Err(format!("Avro only supports MAPs with STRING keys, not {}", describe(data_type)));
            }
            // ksqlDB's keys are nullable, which those of Avro's maps are not.
            Type::Map(key, item) if self.is_ksql => {
                let name = self.unique(name);
                let fields = [self.field("key", key, &name)?, self.field("value", item, &format!("{name}_MapValue"))?];
                let entry =
                    json!({"type": "record", "name": name, "fields": fields, "connect.internal.type": "MapEntry"});
                json!({"type": "array", "items": entry, "connect.name": name})
            }
            Type::Map(_, item) => json!({"type": "map", "values": self.nullable(item, name)?}),
            Type::Struct(fields) => self.record(fields, name)?,
        })
    }

    fn nullable(&mut self, data_type: &Type, name: &str) -> Result<Value, String> {
        Ok(json!(["null", self.required(data_type, name)?]))
    }

    fn temporal(&self, underlying: &str, connect_name: &str, logical_type: &str) -> Value {
        if !self.is_ksql {
            return json!({"type": underlying, "logicalType": logical_type});
        }
        let connect_name = format!("org.apache.kafka.connect.data.{connect_name}");
        json!({"type": underlying, "connect.version": 1, "connect.name": connect_name, "logicalType": logical_type})
    }

    fn record(&mut self, columns: &[(String, Type)], name: &str) -> Result<Value, String> {
        let (name, mut fields) = (self.unique(name), Vec::new());
        for (column, data_type) in columns {
            let field = field_name(column);
            fields.push(self.field(&field, data_type, &format!("{name}_{field}"))?);
        }
        let mut record = json!({"type": "record", "name": name, "fields": fields});
        if self.is_ksql {
            record["connect.name"] = name.into();
        }
        Ok(record)
    }

    fn field(&mut self, field: &str, data_type: &Type, name: &str) -> Result<Value, String> {
        Ok(json!({"name": field, "type": self.nullable(data_type, name)?, "default": null}))
    }

    /// The structs `A_B` and `A.B` would have the same name, which fails in ksqlDB and Flink.
    fn unique(&mut self, name: &str) -> String {
        let mut name = name.to_owned();
        while !self.names.insert(name.clone()) {
            name.push('_');
        }
        name
    }
}
