//! Encodes results as record keys and values.

use crate::schema::{PayloadWriter, Schemas};
use leat_plan::{Field, Format, KeySource, KeyWindow, Output, PayloadSchema, PlanError, TimestampFormat};
use leat_schema::InvalidPayload;
use leat_values::value::{Type, Value};

/// Writes the key or the value of a pipeline's results.
#[derive(Debug)]
pub struct Encoder {
    pub(crate) format: Format,
    /// The single field is written without an enclosing object.
    pub(crate) is_unwrapped: bool,
    /// If the single field is null, the key or value is null too.
    pub(crate) omits_null: bool,
    timestamp_format: TimestampFormat,
    pub fields: Vec<(String, Type)>,
    /// The values of `fields` are followed by the bounds of this window.
    pub window: Option<KeyWindow>,
    /// Writes a format with a schema.
    pub writer: Option<PayloadWriter>,
    /// `key` or `value`.
    part: &'static str,
}

/// Why the schema of the output cannot hold a result, which goes to the rejected-records topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnwritableResult(pub String);

impl Encoder {
    pub fn for_key(output: &Output, fields: &[Field], schemas: &Schemas) -> Result<Encoder, PlanError> {
        let format = output.key_format;
        let omits_null = match format {
            Format::Json | Format::Schema(_) => output.unwrapped.key,
            Format::Delimited { .. } | Format::Kafka => output.key_source != KeySource::Legacy,
            Format::None => false,
        };
        let window = output.key_window.filter(|window| fields.len() > window.key_columns);
        let fields = &fields[..window.map_or(fields.len(), |window| window.key_columns)];
        let encoder =
            Encoder { window, part: "key", ..Encoder::new(output, format, fields, output.unwrapped.key, omits_null) };
        // Rows without key columns have no schema for their keys either.
        let format = if fields.is_empty() && format.schema_format().is_some() { Format::None } else { format };
        Encoder { format, ..encoder }.with_writer(&output.schemas.key, schemas)
    }

    pub fn for_value(output: &Output, fields: &[Field], schemas: &Schemas) -> Result<Encoder, PlanError> {
        let format = output.value_format;
        let omits_null = output.unwrapped.value || (format == Format::Kafka && output.key_source != KeySource::Legacy);
        Encoder::new(output, format, fields, output.unwrapped.value, omits_null)
            .with_writer(&output.schemas.value, schemas)
    }

    fn new(output: &Output, format: Format, fields: &[Field], unwrapped: bool, omits_null: bool) -> Encoder {
        let fields: Vec<_> = fields.iter().map(|field| (field.name.clone(), field.data_type.clone())).collect();
        let has_single_field = fields.len() == 1;
        let (is_unwrapped, omits_null) = (has_single_field && unwrapped, has_single_field && omits_null);
        Encoder {
            format,
            is_unwrapped,
            omits_null,
            timestamp_format: output.timestamps,
            fields,
            window: None,
            writer: None,
            part: "value",
        }
    }

    fn with_writer(mut self, schema: &PayloadSchema, schemas: &Schemas) -> Result<Encoder, PlanError> {
        if let Format::Schema(format) = self.format {
            let writer = PayloadWriter::new(format, schema, &self.fields, self.is_unwrapped, schemas);
            self.writer =
                Some(writer.map_err(|error| PlanError::Schema { part: self.part, reason: error.to_string() })?);
        }
        Ok(self)
    }

    #[cold]
    pub fn unwritable(&self, error: &InvalidPayload) -> UnwritableResult {
        UnwritableResult(format!("the schema of the output cannot hold the result's {}: {error}", self.part))
    }

    pub fn has_schema(&self) -> bool {
        self.writer.is_some()
    }

    pub fn field_count(&self) -> usize {
        self.fields.len()
    }

    pub fn encode(&mut self, values: &[Value]) -> Result<Option<Vec<u8>>, UnwritableResult> {
        let mut out = Vec::with_capacity(64);
        Ok(self.encode_into(values, &mut out)?.then_some(out))
    }

    /// Appends to `out`. Returns false if the key or value is null.
    pub fn encode_into(&mut self, values: &[Value], out: &mut Vec<u8>) -> Result<bool, UnwritableResult> {
        let Some(window) = self.window else { return self.encode_fields(values, out) };
        let (values, bounds) = values.split_at(self.fields.len().min(values.len()));
        let has_key = self.encode_fields(values, out)?;
        if has_key {
            crate::append_window(bounds, window, out);
        }
        Ok(has_key)
    }

    fn encode_fields(&mut self, values: &[Value], out: &mut Vec<u8>) -> Result<bool, UnwritableResult> {
        if self.omits_null && values.iter().all(Value::is_null) {
            return Ok(false);
        }
        if let Some(writer) = &mut self.writer {
            return writer.write_values(values, out).map(|()| true).map_err(|error| self.unwritable(&error));
        }
        if self.is_unwrapped
            && let (Some(field), Some(value)) = (self.fields.first(), values.first())
        {
            crate::encode_unwrapped(field, value, self.format, self.timestamp_format, out);
            return Ok(true);
        }
        crate::encode(&self.fields, values, self.format, self.timestamp_format, out);
        Ok(self.format != Format::None)
    }
}
