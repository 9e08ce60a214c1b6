//! Encodes binary rows as record keys and values, with the same bytes as [`Encoder`].

mod json;

use leat_plan::graph::SinkField;
use leat_plan::{Field, Format, Output, PlanError};
use leat_rows::codec::{CorruptState, Reader, tag};
use leat_rows::{NULL, Row};
use leat_values::expr::Expr;
use leat_values::value::Type;

use self::json::{JsonWriter, MemberPrefix};
use crate::Warnings;
use crate::encoder::{Encoder, UnwritableResult};
use crate::schema::Schemas;

/// A row with at most this many columns is passed to a schema's writer without an allocation.
const FEW_COLUMNS: usize = 16;

/// Writes some columns of a row as the key or the value of a record.
#[derive(Debug)]
pub struct RowEncoder {
    columns: Vec<usize>,
    /// Decides on wrapping and nulls, and writes the formats that have no [`Layout`] of their own.
    general: Encoder,
    layout: Layout,
    buffer: Vec<u8>,
}

#[derive(Debug)]
enum Layout {
    /// For each column, the text before its value, and its writer.
    JsonObject(Vec<(MemberPrefix, JsonWriter)>),
    JsonValue(JsonWriter),
    /// The types of the primitive and, in a windowed key, of the window's start.
    Kafka(Vec<Type>),
    /// The writer of a format with a schema.
    Payload,
    General,
}

/// Why a row cannot be encoded.
#[derive(Debug)]
pub enum EncodeError {
    Corrupt(CorruptState),
    Unwritable(UnwritableResult),
}

impl From<CorruptState> for EncodeError {
    fn from(error: CorruptState) -> EncodeError {
        EncodeError::Corrupt(error)
    }
}

impl RowEncoder {
    pub fn for_key(
        output: &Output,
        fields: &[SinkField],
        input: &[(String, Type)],
        schemas: &Schemas,
    ) -> Result<RowEncoder, PlanError> {
        RowEncoder::new(output, fields, input, &|fields| Encoder::for_key(output, fields, schemas))
    }

    pub fn for_value(
        output: &Output,
        fields: &[SinkField],
        input: &[(String, Type)],
        schemas: &Schemas,
    ) -> Result<RowEncoder, PlanError> {
        RowEncoder::new(output, fields, input, &|fields| Encoder::for_value(output, fields, schemas))
    }

    fn new(
        output: &Output,
        sink_fields: &[SinkField],
        input: &[(String, Type)],
        general: &dyn Fn(&[Field]) -> Result<Encoder, PlanError>,
    ) -> Result<RowEncoder, PlanError> {
        let mut fields = Vec::new();
        for SinkField { name, column } in sink_fields {
            let (_, data_type) = input.get(*column).ok_or(PlanError::Invalid("a sink's field has no column"))?;
            fields.push(Field { name: name.clone(), data_type: data_type.clone(), expr: Expr::Column(*column) });
        }
        let general = general(&fields)?;
        let layout = match (general.format, general.fields.as_slice()) {
            _ if general.window.is_some() => Layout::General,
            (Format::Json, [(_, data_type)]) if general.is_unwrapped => {
                Layout::JsonValue(JsonWriter::new(data_type, output.timestamps))
            }
            (Format::Json, fields) => Layout::JsonObject(JsonWriter::members(fields, output.timestamps)),
            (Format::Kafka, fields) => {
                Layout::Kafka(fields.iter().take(2).map(|(_, data_type)| data_type.clone()).collect())
            }
            (Format::Schema(_), _) => Layout::Payload,
            (Format::Delimited { .. } | Format::None, _) => Layout::General,
        };
        let columns = sink_fields.iter().map(|field| field.column).collect();
        Ok(RowEncoder { columns, general, layout, buffer: Vec::new() })
    }

    /// Counts what is written, but not exactly.
    pub fn reporting_to(mut self, warnings: &Warnings) -> RowEncoder {
        self.general.writer.iter_mut().for_each(|writer| writer.report_to(warnings));
        self
    }

    /// The key or value, which is valid until the next call; `None` is null.
    pub fn encode(&mut self, row: Row<'_>) -> Result<Option<&[u8]>, EncodeError> {
        if self.general.omits_null && self.columns.iter().all(|&column| row.is_null(column)) {
            return Ok(None);
        }
        let out = &mut self.buffer;
        out.clear();
        match &self.layout {
            Layout::JsonObject(members) => {
                out.push(b'{');
                for ((prefix, writer), &column) in members.iter().zip(&self.columns) {
                    prefix.write(out);
                    writer.write_first(row.starting_at(column), out)?;
                }
                out.push(b'}');
            }
            Layout::JsonValue(writer) => writer.write_first(row.starting_at(self.columns[0]), out)?,
            Layout::Kafka(types) => {
                for (data_type, &column) in types.iter().zip(&self.columns) {
                    match row.field(column) {
                        [tag::STRING | tag::BYTES, rest @ ..] => out.extend_from_slice(Reader::new(rest).bytes()?),
                        _ => crate::write_primitive(&row.value(column), data_type, out),
                    }
                }
            }
            Layout::Payload => {
                let (mut few, many);
                let fields = self.columns.iter().map(|&column| row.field(column));
                let fields: &[&[u8]] = if self.columns.len() <= FEW_COLUMNS {
                    few = [NULL; FEW_COLUMNS];
                    few.iter_mut().zip(fields).for_each(|(slot, field)| *slot = field);
                    &few[..self.columns.len()]
                } else {
                    many = fields.collect::<Vec<_>>();
                    &many
                };
                let writer = self.general.writer.as_mut().ok_or(CorruptState("a format has no writer"))?;
                writer.write(fields, out).map_err(|error| EncodeError::Unwritable(self.general.unwritable(&error)))?;
            }
            Layout::General => {
                let values: Vec<_> = self.columns.iter().map(|&column| row.value(column)).collect();
                let Some(bytes) = self.general.encode(&values).map_err(EncodeError::Unwritable)? else {
                    return Ok(None);
                };
                *out = bytes;
            }
        }
        Ok(Some(out))
    }
}

#[cfg(test)]
mod tests;
