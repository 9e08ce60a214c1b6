//! The SQL type of a message.

use leat_plan::{Conventions, Mapping};
use leat_schema::protobuf::{Field, Kind, Label, Message, Schema, Types, WellKnown};
use leat_values::decimal::DIGITS_MAX;
use leat_values::logical::LogicalType;
use leat_values::value::Type;

use super::annotation;
use super::error::{MappingError, in_field};
use super::members::{self, Member};

/// The number of fields in a type, counting a message once for each use.
const FIELDS_MAX: usize = 10_000;

/// The nesting of messages. A list of messages takes two of the 64 levels that a value can have.
const DEPTH_MAX: usize = 30;

/// The levels that a statement can declare, of which the columns are the first.
const TYPE_DEPTH_MAX: usize = 17;

/// The scale of a decimal whose field declares none. Connect's zero would reject every fraction.
const DEFAULT_SCALE: u32 = 9;

/// The struct for the message with these indexes. With [`Mapping::resolves`], a message is JSON text
/// where it contains itself, or where the type would get too deep or too large.
pub(crate) fn infer(schema: &Schema, indexes: &[u32], mapping: Mapping) -> Result<LogicalType, String> {
    let message = schema.message(indexes).map_err(|error| error.to_string())?;
    let mut depth_max = TYPE_DEPTH_MAX;
    loop {
        let mut inference =
            Inference { types: schema.types(), mapping, enclosing: Vec::new(), field_count: 0, depth_max };
        match inference.nested(message, &|this| this.members(message, None, 0)) {
            Err(_) if mapping.resolves && inference.field_count > FIELDS_MAX && depth_max > 1 => depth_max -= 1,
            inferred => return inferred.map_err(String::from),
        }
    }
}

struct Inference<'a> {
    types: &'a Types,
    mapping: Mapping,
    enclosing: Vec<&'a str>,
    field_count: usize,
    depth_max: usize,
}

impl<'a> Inference<'a> {
    fn is_standard(&self) -> bool {
        self.mapping.conventions == Conventions::Standard
    }

    fn nested(
        &mut self,
        message: &'a Message,
        infer: &dyn Fn(&mut Self) -> Result<LogicalType, MappingError>,
    ) -> Result<LogicalType, MappingError> {
        let name = message.full_name.as_str();
        if self.enclosing.contains(&name) {
            return Err(format!("message {name} contains itself, which no SQL type can: declare the columns").into());
        }
        if self.enclosing.len() == DEPTH_MAX {
            return Err(format!("messages are nested more than {DEPTH_MAX} deep: declare the columns").into());
        }
        self.enclosing.push(name);
        let inferred = infer(self);
        self.enclosing.pop();
        inferred
    }

    fn members(
        &mut self,
        message: &'a Message,
        oneof: Option<usize>,
        depth: usize,
    ) -> Result<LogicalType, MappingError> {
        let mut fields = Vec::new();
        for (name, member) in members::list(message, oneof, self.mapping) {
            self.field_count += 1;
            let data_type = match member {
                _ if self.field_count > FIELDS_MAX => {
                    Err(format!("there are more than {FIELDS_MAX} fields: declare the columns").into())
                }
                Member::Field(field) => self.field(field, depth + 1),
                Member::Oneof(index) => self.members(message, Some(index), depth + 1),
            };
            let data_type = data_type.map_err(|error| in_field(&name, error))?;
            fields.push((name, data_type));
        }
        Ok(LogicalType::Struct(fields))
    }

    fn field(&mut self, field: &'a Field, depth: usize) -> Result<LogicalType, MappingError> {
        let entry = members::map_entry(self.types, field);
        if let Some(entry) = entry.filter(|it| it.is_map_entry || !self.exceeds_limits(it, depth)) {
            let value = self.nested(entry, &|this| this.field(&entry.fields[1], depth + 1))?;
            return Ok(LogicalType::Map(self.key(&entry.fields[0]).into(), value.into()));
        }
        match field.label {
            Label::Repeated => Ok(LogicalType::Array(self.value(field, depth + 1)?.into())),
            _ => self.value(field, depth),
        }
    }

    fn key(&self, key: &Field) -> LogicalType {
        let holds = |it: &LogicalType| members::holds_key(self.types, key, &it.data_type(), self.mapping);
        let typed = match self.mapping.conventions {
            Conventions::Flink => {
                [LogicalType::Boolean, LogicalType::Integer, LogicalType::BigInt].into_iter().find(holds)
            }
            Conventions::Standard => annotation::logical_type(key).filter(holds),
            Conventions::Ksql => None,
        };
        typed.unwrap_or(LogicalType::String)
    }

    fn value(&mut self, field: &'a Field, depth: usize) -> Result<LogicalType, MappingError> {
        let is_standard = self.is_standard();
        let annotated = annotation::logical_type(field).filter(|_| is_standard);
        let inferred = match members::unwrapped_kind(self.types, field) {
            Kind::Message(index) | Kind::Group(index) => match self.types.message(index).well_known {
                Some(WellKnown::Timestamp) if is_standard => LogicalType::TimestampMicros,
                Some(WellKnown::Timestamp) => LogicalType::Timestamp,
                Some(WellKnown::Date) => LogicalType::Date,
                Some(WellKnown::TimeOfDay) if is_standard => LogicalType::TimeMicros,
                Some(WellKnown::TimeOfDay) => LogicalType::Time,
                Some(WellKnown::Decimal) => decimal(field)?,
                // Any other stays a struct, because an interval has no nanoseconds.
                Some(WellKnown::Duration) if annotated == Some(LogicalType::IntervalMicros) => {
                    LogicalType::IntervalMicros
                }
                Some(WellKnown::Duration) if annotated == Some(LogicalType::Interval) => LogicalType::Interval,
                _ => return self.message(field, self.types.message(index), depth),
            },
            Kind::Bool => LogicalType::Boolean,
            Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => LogicalType::Integer,
            Kind::Uint32 | Kind::Fixed32 if is_standard => LogicalType::UnsignedInteger,
            Kind::Uint64 | Kind::Fixed64 if is_standard => LogicalType::UnsignedBigInt,
            Kind::Float if is_standard => LogicalType::Float,
            Kind::Double | Kind::Float => LogicalType::Double,
            Kind::String | Kind::Enum(_) => LogicalType::String,
            Kind::Bytes => LogicalType::Bytes,
            _ => LogicalType::BigInt,
        };
        let refines = |it: &LogicalType| match (it.data_type(), inferred.data_type()) {
            (Type::Timestamp, Type::TimestampMicros) | (Type::Time, Type::TimeMicros) => true,
            (annotated, inferred) => annotated == inferred,
        };
        Ok(annotated.filter(refines).unwrap_or(inferred))
    }

    fn message(&mut self, field: &Field, message: &'a Message, depth: usize) -> Result<LogicalType, MappingError> {
        let is_text = match message.well_known {
            Some(WellKnown::JsonContainer | WellKnown::JsonValue) => self.mapping.resolves,
            Some(WellKnown::Any) => self.is_standard(),
            // SQL has no empty struct, and the text shows that the field is set.
            _ => message.fields.is_empty() && (self.is_standard() || self.mapping.resolves && field.oneof.is_some()),
        };
        if is_text || self.exceeds_limits(message, depth) {
            return Ok(if self.is_standard() { LogicalType::Json } else { LogicalType::String });
        }
        match members::wrapped_field(message, self.mapping) {
            Some(wrapped) => self.nested(message, &|this| this.field(wrapped, depth)),
            None => self.nested(message, &|this| this.members(message, None, depth)),
        }
    }

    /// Whether a message at this depth has to be text.
    fn exceeds_limits(&self, message: &Message, depth: usize) -> bool {
        let has_two_levels = message.fields.iter().any(|it| it.oneof.is_some() || it.label == Label::Repeated);
        let is_too_deep = depth + usize::from(has_two_levels) >= self.depth_max;
        self.mapping.resolves && (is_too_deep || self.enclosing.contains(&message.full_name.as_str()))
    }
}

/// A precision above the maximum is reduced, and the reader rejects the values that need it.
fn decimal(field: &Field) -> Result<LogicalType, MappingError> {
    let declared = field.precision.filter(|&precision| precision > 0);
    let precision = declared.unwrap_or(u32::MAX).min(DIGITS_MAX.into());
    match field.scale.unwrap_or(if declared.is_some() { 0 } else { DEFAULT_SCALE }) {
        scale if scale <= precision => Ok(LogicalType::Decimal(precision as u8, scale as u8)),
        scale => {
            Err(format!("the decimal has the scale {scale}, and at most {precision} is possible: declare the columns")
                .into())
        }
    }
}
