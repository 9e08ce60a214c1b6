//! Builds a writer, and rejects columns that a schema has no place for.

use std::cell::OnceCell;
use std::sync::Arc;

use leat_plan::{Conventions, Mapping};
use leat_schema::protobuf::{Field, Kind, Label, Message, Schema, Types, WellKnown};
use leat_values::decimal::DIGITS_MAX;
use leat_values::value::Type;

use super::{Content, FieldWriter, MessageWriter, Root, Shape, Source, ValueWriter, Writer};
use crate::schema::protobuf::error::{MappingError, in_field};
use crate::schema::protobuf::members::{self, Member, mismatch};
use crate::schema::protobuf::text::JsonText;

impl Writer {
    /// A writer of these columns as the message of `schema` that has these indexes.
    pub(crate) fn new(
        schema: &Schema,
        indexes: &[u32],
        fields: &[(String, Type)],
        mapping: Mapping,
    ) -> Result<Writer, String> {
        let message = schema.message(indexes).map_err(|error| error.to_string())?;
        let compiler = Compiler { types: schema.types(), shared_types: OnceCell::new(), mapping };
        Ok(Writer(match fields {
            [(_, data_type)] if mapping.is_unwrapped => {
                let unfit = || format!("message {} does not match {data_type}", message.full_name);
                Root::Unwrapped(compiler.content(message, data_type)?.ok_or_else(unfit)?)
            }
            _ => Root::Fields(compiler.message(message, fields)?),
        }))
    }
}

struct Compiler<'a> {
    types: &'a Types,
    /// A copy for the columns that are JSON text.
    shared_types: OnceCell<Arc<Types>>,
    mapping: Mapping,
}

impl Compiler<'_> {
    fn message(&self, message: &Message, columns: &[(String, Type)]) -> Result<MessageWriter, MappingError> {
        let mut sources = Vec::new();
        self.add_sources(message, None, columns, &mut sources)?;
        let number = |source: &Source| source.writer.field.number;
        sources.sort_by_key(number);
        if let Some(pair) = sources.windows(2).find(|pair| number(&pair[0]) == number(&pair[1])) {
            return Err(in_field(&pair[0].writer.field.name, "two columns match it: rename one"));
        }
        let is_missing =
            |it: &&Field| it.label == Label::Required && sources.binary_search_by_key(&it.number, number).is_err();
        if let Some(field) = message.fields.iter().find(is_missing) {
            return Err(in_field(&field.name, "the schema requires it: add a column with that name"));
        }
        Ok(MessageWriter { sources, oneofs: vec![false; message.oneofs.len()] })
    }

    /// With `oneof`, the columns are the fields of a struct: the oneof's index, and its column.
    fn add_sources(
        &self,
        message: &Message,
        oneof: Option<(usize, usize)>,
        columns: &[(String, Type)],
        sources: &mut Vec<Source>,
    ) -> Result<(), MappingError> {
        for (position, (name, data_type)) in columns.iter().enumerate() {
            let (column, member) = oneof.map_or((position, None), |(_, column)| (column, Some(position)));
            let added = match (members::find(message, oneof.map(|it| it.0), name, self.mapping), data_type) {
                (None, _) => {
                    Err(format!("message {} has no such field: rename or remove the column", message.full_name).into())
                }
                (Some(Member::Field(field)), _) => {
                    self.field(field, data_type).map(|writer| sources.push(Source { column, member, writer }))
                }
                (Some(Member::Oneof(index)), Type::Struct(fields)) => {
                    self.add_sources(message, Some((index, column)), fields, sources)
                }
                (Some(Member::Oneof(_)), _) => {
                    Err(format!("the schema has a oneof, which is a STRUCT and not {data_type}").into())
                }
            };
            added.map_err(|error| in_field(name, error))?;
        }
        Ok(())
    }

    fn field(&self, field: &Field, data_type: &Type) -> Result<FieldWriter, MappingError> {
        let (shape, value) = match (field.label, data_type, members::map_entry(self.types, field)) {
            (Label::Repeated, Type::Array(item), _) => {
                (Shape::Array(self.mapping.conventions == Conventions::Flink), self.value(field, item)?)
            }
            (_, Type::Map(key_type, item), Some(entry)) => {
                // Keys are stored as text, which is parsed for the type of the field.
                let own_type = match members::unwrapped_kind(self.types, &entry.fields[0]) {
                    Kind::String => &Type::String,
                    _ if **key_type != Type::String => &**key_type,
                    Kind::Bool => &Type::Boolean,
                    _ => &Type::BigInt,
                };
                let key = self.field(&entry.fields[0], own_type).map_err(|error| in_field("key", error))?;
                let item = self.field(&entry.fields[1], item).map_err(|error| in_field("value", error))?;
                (Shape::Map(key.into(), item.into()), ValueWriter::Scalar(None))
            }
            (Label::Repeated, ..) if *data_type != Type::Null => {
                return Err(mismatch(self.types, field, data_type).into());
            }
            _ => (Shape::Single, self.value(field, data_type)?),
        };
        Ok(FieldWriter { field: field.clone(), shape, value, lost_nulls: None })
    }

    fn value(&self, field: &Field, data_type: &Type) -> Result<ValueWriter, MappingError> {
        let is_integer = matches!(data_type, Type::Integer | Type::BigInt);
        let is_decimal = self.types.message_of(field).is_some_and(|it| it.well_known == Some(WellKnown::Decimal));
        let writer = match (field.kind, data_type) {
            // Connect's consumers reject a value whose scale is not that of its field.
            (_, Type::Decimal(..)) if is_decimal && field.scale.is_some() => {
                let scale = field.scale.unwrap_or_default();
                let precision = field.precision.filter(|&it| it > 0).unwrap_or(u32::MAX).min(DIGITS_MAX.into());
                (scale <= precision).then_some(ValueWriter::Message(Content::Decimal(precision as u8, scale as u8)))
            }
            (Kind::Message(index) | Kind::Group(index), _) => {
                self.content(self.types.message(index), data_type)?.map(ValueWriter::Message)
            }
            (Kind::Enum(index), _) if is_integer || *data_type == Type::String => {
                Some(ValueWriter::Scalar(Some(self.types.enumeration(index).clone())))
            }
            (Kind::Bool, Type::Boolean)
            | (Kind::Double | Kind::Float, Type::Double)
            | (Kind::Double, Type::Integer)
            | (Kind::String, Type::String)
            | (Kind::Bytes, Type::Bytes)
            | (_, Type::Null) => Some(ValueWriter::Scalar(None)),
            (kind, _) if data_type.is_micros() => kind.is_integer().then_some(ValueWriter::Millis(None)),
            (kind, Type::Timestamp | Type::Date | Type::Time | Type::Interval | Type::Decimal(_, 0)) => {
                kind.is_integer().then_some(ValueWriter::Scalar(None))
            }
            (kind, _) => (kind.is_integer() && is_integer).then_some(ValueWriter::Scalar(None)),
        };
        writer.ok_or_else(|| (mismatch(self.types, field, data_type) + ": cast the column").into())
    }

    /// `None` if a value of this type cannot be that message.
    fn content(&self, message: &Message, data_type: &Type) -> Result<Option<Content>, MappingError> {
        Ok(Some(match (message.well_known, members::wrapped_field(message, self.mapping), data_type) {
            (.., Type::Struct(fields)) => Content::Struct(self.message(message, fields)?, Vec::new()),
            (.., Type::Null) => Content::Struct(self.message(message, &[])?, Vec::new()),
            (Some(_), Some(field), _) | (_, Some(field), Type::Array(_) | Type::Map(..)) => {
                Content::Wrapper(self.field(field, data_type)?.into())
            }
            (Some(meaning), ..) if members::is_logical(meaning, data_type, self.mapping) => {
                Content::Logical(meaning, data_type.is_micros())
            }
            (.., Type::String) if self.mapping.resolves => {
                let types = self.shared_types.get_or_init(|| Arc::new(self.types.clone()));
                Content::Text(JsonText::new(types.clone(), message))
            }
            _ => return Ok(None),
        }))
    }
}
