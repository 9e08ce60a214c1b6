//! The schema that Kafka Connect's JSON converter writes beside each payload.

use std::collections::BTreeMap;

use leat_values::decimal::DIGITS_MAX;
use leat_values::logical::LogicalType;
use serde::Deserialize;
use serde::de::IgnoredAny;

use crate::schema::connect::Semantic;

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct ConnectSchema {
    #[serde(rename = "type")]
    kind: String,
    name: Option<String>,
    parameters: Option<BTreeMap<String, serde_json::Value>>,
    /// Its name in the enclosing struct.
    pub(super) field: String,
    pub(super) optional: bool,
    pub(super) default: Option<IgnoredAny>,
    pub(super) fields: Vec<ConnectSchema>,
    pub(crate) items: Option<Box<ConnectSchema>>,
    keys: Option<Box<ConnectSchema>>,
    values: Option<Box<ConnectSchema>>,
}

impl ConnectSchema {
    pub(crate) fn field(&self, name: &str, ignores_case: bool) -> Option<&ConnectSchema> {
        let exact = self.fields.iter().find(|it| it.field == name);
        exact.or_else(|| self.fields.iter().find(|it| ignores_case && it.field.eq_ignore_ascii_case(name)))
    }

    pub(crate) fn semantic(&self) -> Option<Semantic> {
        Semantic::named(self.name.as_deref()?)
    }

    pub(crate) fn parameter(&self, name: &str) -> Option<i32> {
        let value = self.parameters.as_ref()?.get(name)?;
        value.as_str().map_or_else(|| value.as_i64()?.try_into().ok(), |text| text.parse().ok())
    }

    pub(super) fn columns(&self) -> Vec<(String, LogicalType)> {
        self.fields.iter().map(|it| (it.field.clone(), it.logical_type())).collect()
    }

    fn logical_type(&self) -> LogicalType {
        let nested =
            |schema: &Option<Box<ConnectSchema>>| schema.as_ref().map_or(LogicalType::String, |it| it.logical_type());
        match (self.semantic(), self.kind.as_str()) {
            (Some(Semantic::Decimal), _) => self.decimal_type(),
            (Some(Semantic::Uuid), _) => LogicalType::Uuid,
            (Some(Semantic::Json), _) => LogicalType::Json,
            (Some(semantic), _) => semantic.data_type().into(),
            (_, "boolean") => LogicalType::Boolean,
            (_, "int8") => LogicalType::TinyInt,
            (_, "int16") => LogicalType::SmallInt,
            (_, "int32") => LogicalType::Integer,
            (_, "int64") => LogicalType::BigInt,
            (_, "float" | "float32") => LogicalType::Float,
            (_, "double" | "float64") => LogicalType::Double,
            (_, "bytes") => LogicalType::Bytes,
            (_, "array") => LogicalType::Array(Box::new(nested(&self.items))),
            (_, "map") if nested(&self.keys) == LogicalType::String => {
                LogicalType::string_keyed_map(nested(&self.values))
            }
            (_, "struct") if !self.fields.is_empty() => LogicalType::Struct(self.columns()),
            _ => LogicalType::String,
        }
    }

    /// A decimal with more digits than SQL has is text.
    fn decimal_type(&self) -> LogicalType {
        let scale = i64::from(self.parameter("scale").unwrap_or(0));
        let declared = self.parameter("connect.decimal.precision").map(|digits| i64::from(digits) - scale.min(0));
        match u8::try_from(declared.unwrap_or(DIGITS_MAX.into()).max(scale)) {
            Ok(precision @ 1..=DIGITS_MAX) => LogicalType::Decimal(precision, scale.max(0) as u8),
            _ => LogicalType::String,
        }
    }
}
