//! Builds a reader. Recursion follows the columns' types, so a recursive schema does not extend it.

use std::cell::OnceCell;
use std::collections::BTreeSet;
use std::sync::Arc;

use leat_plan::{Conventions, Mapping};
use leat_rows::codec::tag;
use leat_schema::InvalidPayload;
use leat_schema::protobuf::{Field, Kind, Label, Message, Schema, Types, missing_required_field};
use leat_values::value::Type;

use super::index::FieldIndex;
use super::resolve::{Oneof, Resolution, Versions};
use super::scalar::ScalarReader;
use super::{Column, FieldReader, MapReader, MessageReader, OneofReader, Reader, Root, Shape, ValueReader};
use crate::schema::protobuf::derive::is_derived;
use crate::schema::protobuf::error::{MappingError, in_field};
use crate::schema::protobuf::members::{self, mismatch};
use crate::schema::protobuf::text::JsonText;
use crate::schema::{Lineage, NamedSchema, ReadColumn, path_of};
use crate::{WarningKind, Warnings};

impl Reader {
    /// A reader of these columns from the message of `writer` that has these indexes. It is resolved
    /// to the message of the same name in `reader`.
    pub(crate) fn new(
        writer: &Schema,
        indexes: &[u32],
        reader: Option<NamedSchema<'_, Schema>>,
        lineage: Option<&Lineage>,
        columns: &[ReadColumn<'_>],
        mapping: Mapping,
        warnings: &Warnings,
    ) -> Result<Reader, String> {
        let written = writer.message(indexes).map_err(|error| error.to_string())?;
        let reader = reader.filter(|_| mapping.resolves && !is_derived(written)).map(|(schema, _)| schema.types());
        let message = Versions { writer: written, reader: reader.and_then(|it| it.message_named(&written.full_name)) };
        let (writer, reader) = (writer.types(), reader.unwrap_or(writer.types()));
        let is_writer_newer = lineage.is_some_and(|it| it.is_writer_newer);
        let compiler = Compiler { writer, reader, is_writer_newer, combined: OnceCell::new(), mapping, warnings };
        Ok(Reader(match columns {
            [column] if mapping.is_unwrapped => {
                let unfit = || format!("message {} does not match {}", written.full_name, column.data_type);
                let value = compiler.message_value(message, column.data_type, column.name)?;
                Root::Unwrapped(value.ok_or_else(unfit)?, column.slot)
            }
            _ => {
                let wanted: Vec<_> = columns.iter().map(|column| (column.name, column.data_type)).collect();
                Root::Fields(compiler.message(message, &wanted, "")?, columns.iter().map(|it| it.slot).collect())
            }
        }))
    }
}

struct Compiler<'a> {
    writer: &'a Types,
    reader: &'a Types,
    is_writer_newer: bool,
    /// The types of both, once a column is JSON text.
    combined: OnceCell<Arc<Types>>,
    mapping: Mapping,
    warnings: &'a Warnings,
}

impl Compiler<'_> {
    fn message(
        &self,
        message: Versions<&Message>,
        wanted: &[(&str, &Type)],
        path: &str,
    ) -> Result<MessageReader, MappingError> {
        let fields = &message.writer.fields;
        let resolutions: Vec<_> = wanted.iter().map(|(name, _)| message.resolve(None, name, self.mapping)).collect();
        let mut used: Vec<&Field> = Vec::new();
        for resolution in &resolutions {
            match resolution {
                Resolution::Field(field) => used.push(field.writer),
                Resolution::Oneof(oneof) => used.extend(fields.iter().filter(|it| message.is_member(it, *oneof))),
                Resolution::Default(_) | Resolution::Unmatched => {}
            }
        }
        let numbers: BTreeSet<u32> = used.iter().map(|field| field.number).collect();
        let oneofs: BTreeSet<usize> = used.iter().filter_map(|field| field.oneof).collect();
        let is_used = |it: &&Field| numbers.contains(&it.number) || it.oneof.is_some_and(|it| oneofs.contains(&it));
        let index = FieldIndex::new(fields.iter().filter(is_used).cloned().collect());
        let columns = wanted.iter().zip(resolutions).map(|(&(name, data_type), resolution)| {
            self.column(message, resolution, data_type, &index, &path_of(path, name)).map_err(|it| in_field(name, it))
        });
        Ok(MessageReader { columns: columns.collect::<Result<_, _>>()?, index })
    }

    fn column(
        &self,
        message: Versions<&Message>,
        resolution: Resolution<'_>,
        data_type: &Type,
        index: &FieldIndex,
        path: &str,
    ) -> Result<Column, MappingError> {
        let counted = |kind, column: Column| Column::Counted(self.warnings.counter(kind, path), column.into());
        let unmatched = || counted(WarningKind::UnmatchedColumn, Column::Constant(vec![tag::NULL]));
        let (column, declared) = match resolution {
            Resolution::Field(field) => (Column::Field(self.field(field, data_type, index, path)?), field.reader),
            Resolution::Oneof(oneof) => (self.oneof(message, oneof, data_type, index, path)?, None),
            Resolution::Default(field) => {
                let column = match self.default(field, data_type).map(Column::Constant) {
                    Some(default) if self.is_writer_newer => counted(WarningKind::RemovedField, default),
                    default => default.unwrap_or_else(unmatched),
                };
                (column, Some(field))
            }
            Resolution::Unmatched if self.mapping.resolves => (unmatched(), None),
            Resolution::Unmatched => (Column::Constant(vec![tag::NULL]), None),
        };
        let is_renumbered = declared.is_some_and(|field| message.is_renumbered(field));
        Ok(if is_renumbered { counted(WarningKind::RenumberedField, column) } else { column })
    }

    /// The binary field for a field of the reader that is not set. `None` if it is required, or does
    /// not match the column.
    fn default(&self, field: &Field, data_type: &Type) -> Option<Vec<u8>> {
        match (field.label, data_type) {
            (Label::Required, _) => None,
            _ if !self.reads_default(field) => Some(vec![tag::NULL]),
            (Label::Repeated, Type::Array(_)) => Some(vec![tag::ARRAY, 0]),
            (Label::Repeated, Type::Map(..)) => Some(vec![tag::MAP, 0]),
            (Label::Repeated, _) => None,
            _ => {
                let (default, mut out) = (field.default_value(), Vec::new());
                let scalar = ScalarReader::new(self.reader, field.kind, data_type, self.mapping)?;
                scalar.write(default.bits, default.bytes, &mut out).ok().map(|()| out)
            }
        }
    }

    /// Whether a field that is not set has its default, and not null.
    fn reads_default(&self, field: &Field) -> bool {
        let is_flink = self.mapping.conventions == Conventions::Flink;
        match field.has_presence() {
            true => self.mapping.resolves && !is_flink && field.declares_default && field.oneof.is_none(),
            false => field.label != Label::Repeated || !is_flink,
        }
    }

    fn oneof(
        &self,
        message: Versions<&Message>,
        oneof: Oneof,
        data_type: &Type,
        index: &FieldIndex,
        path: &str,
    ) -> Result<Column, MappingError> {
        let Type::Struct(fields) = data_type else {
            return Err(format!("the schema has a oneof, which is a STRUCT and not {data_type}").into());
        };
        let (mut columns, mut members, mut unknown) = (Vec::new(), Vec::new(), Vec::new());
        for (name, data_type) in fields {
            let resolution = message.resolve(Some(oneof), name, self.mapping);
            let column = self.column(message, resolution, data_type, index, &path_of(path, name));
            columns.push(column.map_err(|error| in_field(name, error))?);
        }
        for (entry, field) in index.fields.iter().enumerate() {
            let is_column = || columns.iter().any(|it| matches!(it, Column::Field(it) if it.entry == entry));
            let is_known = || message.reader.is_some_and(|it| it.field_numbered(field.number).is_some());
            if message.is_member(field, oneof) || is_column() {
                members.push(entry);
            } else if field.oneof.is_some() && field.oneof == oneof.writer && !is_known() {
                unknown.push((entry, self.warnings.counter(WarningKind::UnmatchedValue, path)));
            }
        }
        Ok(Column::Oneof(OneofReader { columns, members, unknown }))
    }

    fn field(
        &self,
        field: Versions<&Field>,
        data_type: &Type,
        index: &FieldIndex,
        path: &str,
    ) -> Result<FieldReader, MappingError> {
        let written = field.writer;
        let is_repeated = written.label == Label::Repeated;
        let has_other_label = field.reader.is_some_and(|it| (it.label == Label::Repeated) != is_repeated);
        let shape = match (data_type, members::map_entry(self.writer, written)) {
            (Type::Array(item), _) if is_repeated || has_other_label => Shape::Array(self.value(field, item, path)?),
            (Type::Map(key, value), Some(writer)) => {
                let reader = field.reader.and_then(|it| members::map_entry(self.reader, it));
                Shape::Map(self.map(Versions { writer, reader }, key, value, path)?.into())
            }
            _ if is_repeated && !has_other_label => return Err(mismatch(self.writer, written, data_type).into()),
            _ => match self.value(field, data_type, path)? {
                ValueReader::Scalar(scalar) => Shape::Scalar(scalar),
                value => Shape::Message(value, Vec::new()),
            },
        };
        let shape = match shape {
            Shape::Scalar(_) | Shape::Message(..) if is_repeated => {
                Shape::Last(shape.into(), self.warnings.counter(WarningKind::RepeatedField, path))
            }
            _ => shape,
        };
        let entry = index.position(written.number).ok_or("the field is not indexed")?;
        let mut reader = FieldReader { entry, shape, absent: Ok(vec![tag::NULL]) };
        if written.label == Label::Required {
            reader.absent = Err(missing_required_field(written));
        } else if let Some(default) = field.reader.and_then(|it| self.default(it, data_type)) {
            reader.absent = Ok(default);
        } else if self.reads_default(written) {
            reader.use_default(written);
        }
        Ok(reader)
    }

    fn map(
        &self,
        entry: Versions<&Message>,
        key_type: &Type,
        value_type: &Type,
        path: &str,
    ) -> Result<MapReader, MappingError> {
        let field =
            |at: usize| Versions { writer: &entry.writer.fields[at], reader: entry.reader.map(|it| &it.fields[at]) };
        let (key, value) = (field(0).writer, field(1).writer);
        if !members::holds_key(self.writer, key, key_type, self.mapping) {
            return Err(in_field("key", mismatch(self.writer, key, key_type)));
        }
        let index = FieldIndex::new(entry.writer.fields.clone());
        let mut key_reader = self.field(Versions::only(key), &Type::String, &index, path)?;
        key_reader.use_default(key);
        // A missing value is the default, as Protobuf has it, unless the schema can express null.
        let mut value_reader = self.field(field(1), value_type, &index, path).map_err(|it| in_field("value", it))?;
        let has_default = match value_reader.shape {
            Shape::Scalar(_) => entry.writer.is_map_entry,
            Shape::Message(ValueReader::Struct(_) | ValueReader::Text(_), _) => {
                value.label != Label::Optional || entry.writer.is_map_entry
            }
            _ => false,
        };
        if has_default {
            value_reader.use_default(value);
        }
        let entry = MessageReader { index, columns: vec![Column::Field(key_reader), Column::Field(value_reader)] };
        Ok(MapReader { entry, unsorted: Vec::new(), spans: Vec::new() })
    }

    fn value(&self, field: Versions<&Field>, data_type: &Type, path: &str) -> Result<ValueReader, MappingError> {
        let reader = match self.writer.message_of(field.writer) {
            Some(writer) => {
                let reader = field.reader.and_then(|it| self.reader.message_of(it));
                self.message_value(Versions { writer, reader }, data_type, path)?
            }
            None => self.scalar(field, data_type).map(ValueReader::Scalar),
        };
        reader.ok_or_else(|| mismatch(self.writer, field.writer, data_type).into())
    }

    /// An integer keeps the value that was written, where Protobuf's libraries would truncate it.
    fn scalar(&self, field: Versions<&Field>, data_type: &Type) -> Option<ScalarReader> {
        let written = field.writer.kind;
        let declared = field.reader.map(|it| it.kind).filter(|it| it.can_read(written));
        if let (Some(Kind::Enum(index)), Type::String) = (declared, data_type) {
            let names = self.reader.enumeration(index);
            let names = match written {
                Kind::Enum(index) => Arc::new(names.extended_by(self.writer.enumeration(index))),
                _ => names.clone(),
            };
            return Some(ScalarReader::Enum(names, written, self.mapping.conventions));
        }
        ScalarReader::new(self.writer, written, data_type, self.mapping)
            .or_else(|| ScalarReader::new(self.reader, declared?, data_type, self.mapping))
    }

    /// `None` if the message cannot be a value of this type.
    fn message_value(
        &self,
        message: Versions<&Message>,
        data_type: &Type,
        path: &str,
    ) -> Result<Option<ValueReader>, MappingError> {
        Ok(Some(match (message.writer.well_known, members::wrapped_field(message.writer, self.mapping), data_type) {
            (.., Type::Struct(fields)) => {
                let wanted: Vec<_> = fields.iter().map(|(name, data_type)| (name.as_str(), data_type)).collect();
                ValueReader::Struct(self.message(message, &wanted, path)?.into())
            }
            (Some(_), Some(field), _) | (_, Some(field), Type::Array(_) | Type::Map(..)) => {
                let wanted = [(field.name.as_str(), data_type)];
                ValueReader::Wrapper(self.message(Versions::only(message.writer), &wanted, path)?.into())
            }
            (Some(meaning), ..) if members::is_logical(meaning, data_type, self.mapping) => ValueReader::Logical(
                meaning,
                data_type.clone(),
                self.warnings.counter(WarningKind::DroppedDigits, path),
            ),
            (.., Type::String) if self.mapping.resolves => {
                let types = self.combined.get_or_init(|| Arc::new(self.reader.extended_by(self.writer)));
                ValueReader::Text(JsonText::new(types.clone(), message.writer))
            }
            _ => return Ok(None),
        }))
    }
}

impl FieldReader {
    /// Reads a message without this field as if it had the default.
    fn use_default(&mut self, field: &Field) {
        let (default, mut out) = (field.default_value(), Vec::new());
        let written: Result<(), InvalidPayload> = match &mut self.shape {
            Shape::Scalar(scalar) => scalar.write(default.bits, default.bytes, &mut out),
            Shape::Message(value, _) => value.write(0, &[], &mut out),
            Shape::Last(..) => return,
            Shape::Array(_) => return self.absent = Ok(vec![tag::ARRAY, 0]),
            Shape::Map(_) => return self.absent = Ok(vec![tag::MAP, 0]),
        };
        self.absent = written.map(|()| out).map_err(|error| error.in_field(&field.name));
    }
}
