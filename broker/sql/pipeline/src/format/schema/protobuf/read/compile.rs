//! Builds a reader. Recursion follows the columns' types, so a recursive schema does not extend it.

use leat_schema::InvalidPayload;
use leat_schema::protobuf::{Field, Label, Message, Schema, Types, WellKnown, missing_required_field};
use leat_values::value::Type;

use super::scalar::ScalarReader;
use super::{Column, Entry, FieldIndex, FieldReader, MapReader, MessageReader, Reader, Root, Shape, ValueReader};
use crate::codec::tag;
use crate::format::Warnings;
use crate::format::schema::protobuf::members::{self, Member, in_field, mismatch};
use crate::format::schema::{Conventions, Mapping, NamedSchema, ReadColumn};

/// Field numbers below this are looked up in a table.
const LOW_NUMBERS: u32 = 512;

impl Reader {
    /// A reader of these columns from the message of `writer` that has these indexes.
    pub fn new(
        writer: &Schema,
        indexes: &[u32],
        _reader: Option<NamedSchema<'_, Schema>>,
        columns: &[ReadColumn<'_>],
        mapping: Mapping,
        _warnings: &Warnings,
    ) -> Result<Reader, String> {
        let message = writer.message(indexes).map_err(|error| error.to_string())?;
        let compiler = Compiler { types: writer.types(), mapping };
        Ok(Reader(match columns {
            [column] if mapping.is_unwrapped => {
                let unfit = || format!("message {} does not match {}", message.full_name, column.data_type);
                Root::Unwrapped(compiler.message_value(message, column.data_type)?.ok_or_else(unfit)?, column.slot)
            }
            _ => {
                let wanted: Vec<_> = columns.iter().map(|column| (column.name, column.data_type)).collect();
                Root::Fields(compiler.message(message, &wanted)?, columns.iter().map(|column| column.slot).collect())
            }
        }))
    }
}

struct Compiler<'a> {
    types: &'a Types,
    mapping: Mapping,
}

fn borrowed(fields: &[(String, Type)]) -> Vec<(&str, &Type)> {
    fields.iter().map(|(name, data_type)| (name.as_str(), data_type)).collect()
}

impl Compiler<'_> {
    fn message(&self, message: &Message, wanted: &[(&str, &Type)]) -> Result<MessageReader, String> {
        let (mut numbers, mut oneofs) = (Vec::new(), vec![false; message.oneofs.len()]);
        for (name, _) in wanted {
            match members::find(message, None, name, self.mapping) {
                Some(Member::Field(&Field { oneof: Some(oneof), .. }) | Member::Oneof(oneof)) => oneofs[oneof] = true,
                Some(Member::Field(field)) => numbers.push(field.number),
                None => {}
            }
        }
        numbers.sort_unstable();
        let is_used = |it: &&Field| it.oneof.map_or_else(|| numbers.binary_search(&it.number).is_ok(), |it| oneofs[it]);
        let index = FieldIndex::new(message.fields.iter().filter(is_used).cloned().collect());
        Ok(MessageReader { columns: self.columns(message, None, wanted, &index)?, index })
    }

    fn columns(
        &self,
        message: &Message,
        oneof: Option<usize>,
        wanted: &[(&str, &Type)],
        index: &FieldIndex,
    ) -> Result<Vec<Column>, String> {
        let column = |name, data_type: &Type| match (members::find(message, oneof, name, self.mapping), data_type) {
            (None, _) => Ok(Column::Missing),
            (Some(Member::Field(field)), _) => self.field(field, data_type, index).map(Column::Field),
            (Some(Member::Oneof(oneof)), Type::Struct(fields)) => {
                self.columns(message, Some(oneof), &borrowed(fields), index).map(|it| Column::Oneof(oneof, it))
            }
            (Some(Member::Oneof(_)), _) => {
                Err(format!("the schema has a oneof, which is a STRUCT and not {data_type}"))
            }
        };
        wanted.iter().map(|&(name, data_type)| column(name, data_type).map_err(|it| in_field(name, &it))).collect()
    }

    fn field(&self, field: &Field, data_type: &Type, index: &FieldIndex) -> Result<FieldReader, String> {
        let shape = match (field.label, data_type, members::map_entry(self.types, field)) {
            (Label::Repeated, Type::Array(item), _) => Shape::Array(self.value(field, item)?),
            (_, Type::Map(key, value), Some(entry)) => Shape::Map(self.map(entry, key, value)?.into()),
            (Label::Repeated, ..) => return Err(mismatch(self.types, field, data_type)),
            _ => match self.value(field, data_type)? {
                ValueReader::Scalar(scalar) => Shape::Scalar(scalar),
                value => Shape::Message(value, Vec::new()),
            },
        };
        let entry = index.position(field.number).ok_or("the field is not indexed")?;
        let mut reader = FieldReader { entry, shape, absent: Ok(vec![tag::NULL]) };
        if field.label == Label::Required {
            reader.absent = Err(missing_required_field(field));
        } else if !field.has_presence()
            && (field.label != Label::Repeated || self.mapping.conventions == Conventions::Ksql)
        {
            reader.use_default(field);
        }
        Ok(reader)
    }

    fn map(&self, entry: &Message, key_type: &Type, value_type: &Type) -> Result<MapReader, String> {
        let (key, value) = (&entry.fields[0], &entry.fields[1]);
        if !members::holds_key(members::unwrapped_kind(self.types, key), key_type) {
            return Err(in_field("key", &mismatch(self.types, key, key_type)));
        }
        let index = FieldIndex::new(entry.fields.clone());
        let mut key_reader = self.field(key, &Type::String, &index)?;
        key_reader.use_default(key);
        // A missing value is the default, as Protobuf has it, unless the schema can express null.
        let mut value_reader = self.field(value, value_type, &index).map_err(|error| in_field("value", &error))?;
        match value_reader.shape {
            Shape::Scalar(_) if entry.is_map_entry => value_reader.use_default(value),
            Shape::Message(ValueReader::Struct(_), _) if value.label != Label::Optional || entry.is_map_entry => {
                value_reader.use_default(value);
            }
            _ => {}
        }
        let entry = MessageReader { index, columns: vec![Column::Field(key_reader), Column::Field(value_reader)] };
        Ok(MapReader { entry, unsorted: Vec::new(), spans: Vec::new() })
    }

    fn value(&self, field: &Field, data_type: &Type) -> Result<ValueReader, String> {
        let reader = match self.types.message_of(field) {
            Some(message) => self.message_value(message, data_type)?,
            None => ScalarReader::new(self.types, field.kind, data_type, self.mapping).map(ValueReader::Scalar),
        };
        reader.ok_or_else(|| mismatch(self.types, field, data_type))
    }

    /// `None` if the message cannot be a value of this type.
    fn message_value(&self, message: &Message, data_type: &Type) -> Result<Option<ValueReader>, String> {
        Ok(Some(match (message.well_known, data_type) {
            (_, Type::Struct(fields)) => ValueReader::Struct(self.message(message, &borrowed(fields))?.into()),
            (Some(WellKnown::Wrapper), _) => {
                ValueReader::Wrapper(self.message(message, &[(&message.fields[0].name, data_type)])?.into())
            }
            (Some(meaning), _) if members::is_logical(meaning, data_type) => {
                ValueReader::Logical(meaning, data_type.clone())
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
            Shape::Array(_) => return self.absent = Ok(vec![tag::ARRAY, 0]),
            Shape::Map(_) => return self.absent = Ok(vec![tag::MAP, 0]),
        };
        self.absent = written.map(|()| out).map_err(|error| error.in_field(&field.name));
    }
}

impl FieldIndex {
    fn new(mut fields: Vec<Field>) -> FieldIndex {
        fields.sort_by_key(|field| field.number);
        let mut index = FieldIndex::default();
        for (position, field) in fields.iter().enumerate() {
            let (wire_type, is_in_oneof) = (field.kind.wire_type(), field.oneof.is_some());
            index.entries.push(Entry { wire_type, is_in_oneof, ..Entry::default() });
            if field.number < LOW_NUMBERS {
                index.by_number.resize(field.number as usize, u32::MAX);
                index.by_number.push(position as u32);
            } else {
                index.has_high_numbers = true;
            }
        }
        index.oneofs = vec![None; fields.iter().filter_map(|field| field.oneof).max().map_or(0, |last| last + 1)];
        FieldIndex { fields, ..index }
    }
}
