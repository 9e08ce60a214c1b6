//! Derives the schema that ksqlDB or Flink registers for columns, down to the order of properties,
//! so that a subject gets no new version when a query moves here. The standard conventions extend
//! ksqlDB's.

use std::collections::HashSet;

use leat_plan::{Conventions, Mapping};
use leat_schema::avro::{Schema, is_valid_name};
use leat_values::decimal::DIGITS_MAX;
use leat_values::logical::LogicalType;
use serde_json::{Value, json};

use super::names::{COLUMN_NAME, field_name};
use super::types::{SQL_TYPE, describe};

/// The canonical text of the schema for these columns, all of which are nullable.
///
/// # Errors
/// In ksqlDB and Flink, a name is not valid in Avro, or the keys of a map are not strings.
pub(crate) fn derive(
    fields: &[(String, LogicalType)],
    full_name: Option<&str>,
    mapping: Mapping,
) -> Result<String, String> {
    let is_ksql = mapping.conventions != Conventions::Flink;
    let name = full_name.map_or(if is_ksql { KSQL_NAME } else { FLINK_NAME }, str::trim);
    let mut derivation =
        Derivation { is_ksql, is_standard: mapping.conventions == Conventions::Standard, names: HashSet::new() };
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
    is_standard: bool,
    /// The names of the records so far.
    names: HashSet<String>,
}

impl Derivation {
    /// `name` is for the outermost record within the type.
    fn required(&mut self, data_type: &LogicalType, name: &str) -> Result<Value, String> {
        let annotated = |mut json: Value| {
            json[SQL_TYPE] = data_type.to_string().into();
            json
        };
        Ok(match data_type {
            LogicalType::Boolean => json!("boolean"),
            LogicalType::Integer => json!("int"),
            LogicalType::TinyInt => json!({"type": "int", "connect.type": "int8"}),
            LogicalType::SmallInt => json!({"type": "int", "connect.type": "int16"}),
            LogicalType::UnsignedTinyInt | LogicalType::UnsignedSmallInt => annotated(json!({"type": "int"})),
            LogicalType::UnsignedInteger | LogicalType::IntervalMicros => annotated(json!({"type": "long"})),
            LogicalType::UnsignedBigInt => annotated(self.required(&data_type.data_type().into(), name)?),
            // Avro's durations cannot be negative.
            LogicalType::Interval if self.is_standard => annotated(json!({"type": "long"})),
            LogicalType::BigInt | LogicalType::Interval => json!("long"),
            LogicalType::Float => json!("float"),
            LogicalType::Double => json!("double"),
            LogicalType::String | LogicalType::Null | LogicalType::Postgres(..) => json!("string"),
            LogicalType::Uuid => json!({"type": "string", "logicalType": "uuid"}),
            LogicalType::Json => annotated(json!({"type": "string"})),
            LogicalType::Binary(size) => json!({"type": "fixed", "name": self.unique(name), "size": size}),
            LogicalType::Bytes => json!("bytes"),
            LogicalType::Timestamp => self.temporal("long", "Timestamp", "timestamp-millis"),
            LogicalType::TimestampMicros => json!({"type": "long", "logicalType": "timestamp-micros"}),
            LogicalType::LocalTimestamp => json!({"type": "long", "logicalType": "local-timestamp-millis"}),
            LogicalType::LocalTimestampMicros => json!({"type": "long", "logicalType": "local-timestamp-micros"}),
            LogicalType::TimeMicros => json!({"type": "long", "logicalType": "time-micros"}),
            LogicalType::Date => self.temporal("int", "Date", "date"),
            LogicalType::Time => self.temporal("int", "Time", "time-millis"),
            LogicalType::Decimal(precision, scale) if self.is_ksql => {
                let precision = DIGITS_MAX.min(*precision);
                json!({
                    "type": "bytes", "scale": scale, "precision": precision, "connect.version": 1,
                    "connect.parameters": {"scale": scale.to_string(), "connect.decimal.precision": precision.to_string()},
                    "connect.name": "org.apache.kafka.connect.data.Decimal", "logicalType": "decimal",
                })
            }
            LogicalType::Decimal(precision, scale) => {
                let precision = DIGITS_MAX.min(*precision);
                json!({"type": "bytes", "logicalType": "decimal", "precision": precision, "scale": scale})
            }
            LogicalType::Array(item) => json!({"type": "array", "items": self.nullable(item, name)?}),
            LogicalType::Map(key, _) if **key != LogicalType::String && !self.is_standard => {
                return Err(format!(
                    "Avro only supports MAPs with STRING keys, not {}",
                    describe(&data_type.data_type())
                ));
            }
            // ksqlDB's keys are nullable, which those of Avro's maps are not.
            LogicalType::Map(key, item) if **key != LogicalType::String || (self.is_ksql && !self.is_standard) => {
                let name = self.unique(name);
                let fields = [self.field("key", key, &name)?, self.field("value", item, &format!("{name}_MapValue"))?];
                let entry =
                    json!({"type": "record", "name": name, "fields": fields, "connect.internal.type": "MapEntry"});
                json!({"type": "array", "items": entry, "connect.name": name})
            }
            LogicalType::Map(_, item) => json!({"type": "map", "values": self.nullable(item, name)?}),
            LogicalType::Struct(fields) => self.record(fields, name)?,
        })
    }

    fn nullable(&mut self, data_type: &LogicalType, name: &str) -> Result<Value, String> {
        Ok(json!(["null", self.required(data_type, name)?]))
    }

    fn temporal(&self, underlying: &str, connect_name: &str, logical_type: &str) -> Value {
        if !self.is_ksql {
            return json!({"type": underlying, "logicalType": logical_type});
        }
        let connect_name = format!("org.apache.kafka.connect.data.{connect_name}");
        json!({"type": underlying, "connect.version": 1, "connect.name": connect_name, "logicalType": logical_type})
    }

    fn record(&mut self, columns: &[(String, LogicalType)], name: &str) -> Result<Value, String> {
        let (name, mut fields) = (self.unique(name), Vec::new());
        let mut taken: HashSet<String> = columns.iter().map(|(column, _)| column.clone()).collect();
        for (column, data_type) in columns {
            let is_replaced = self.is_standard && !is_valid_name(column);
            let field = if is_replaced { valid_name(column, &mut taken) } else { field_name(column) };
            let mut json = self.field(&field, data_type, &format!("{name}_{field}"))?;
            if is_replaced {
                json[COLUMN_NAME] = column.as_str().into();
            }
            fields.push(json);
        }
        let mut record = json!({"type": "record", "name": name, "fields": fields});
        if self.is_ksql {
            record["connect.name"] = name.into();
        }
        Ok(record)
    }

    fn field(&mut self, field: &str, data_type: &LogicalType, name: &str) -> Result<Value, String> {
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

/// A new name for a column whose own Avro forbids.
fn valid_name(column: &str, taken: &mut HashSet<String>) -> String {
    let mut name = column.replace(|char: char| !char.is_alphanumeric(), "_");
    if !is_valid_name(&name) {
        name.insert(0, '_');
    }
    while !taken.insert(name.clone()) {
        name.push('_');
    }
    name
}
