//! Turns the rows of an import into records, with the schema of a subject if one is named.

use std::collections::BTreeMap;

use bytes::Bytes;
use leat_client::{Header, ProducerRecord};
use leat_formats::{Transcoder, Warning, WarningKind};
use leat_planner::sql::COLUMNS_MAX;
use leat_schema::framing::SchemaKey;
use leat_schema::{InvalidPayload, Schema};
use serde_json::Value;
use serde_json::value::RawValue;

use super::super::line;
use super::super::schemas::{NamedSchema, SchemaName, Schemas};
use crate::call::Call;
use crate::error::Error;
use crate::import::{Encoding, ImportParameters, ImportSummary, Row};

type Cells = BTreeMap<String, Box<RawValue>>;
type EncodeError = Box<dyn std::error::Error>;

const NOTES_MAX: usize = 100;

pub(super) struct Encoder {
    schemas: Schemas,
    schema: Option<NamedSchema>,
    encoding: Encoding,
    keeps_partition: bool,
    /// Encodes the rows of a file that has types.
    transcoder: Option<Transcoder>,
    /// What stands for an empty cell in each field that cannot be null; `None` leaves it out.
    empty_cells: BTreeMap<String, Option<Box<RawValue>>>,
}

impl Encoder {
    pub(super) async fn new(call: &Call, parameters: &ImportParameters) -> Result<Encoder, Error> {
        let mut schemas = Schemas::new(call);
        let schema = match &parameters.subject {
            Some(subject) => Some(schemas.get(SchemaName::Version(subject.clone(), None)).await?),
            None => None,
        };
        let keeps_partition = parameters.keep_partition;
        Ok(Encoder {
            schemas,
            schema,
            encoding: Encoding::Text,
            keeps_partition,
            transcoder: None,
            empty_cells: BTreeMap::new(),
        })
    }

    /// Fails if the schema cannot hold columns of these types.
    /// Adds a note if the preview has a spreadsheet's serial date in one of Avro's date fields.
    pub(super) fn begin(
        &mut self,
        summary: &mut ImportSummary,
        encoding: Encoding,
        types: &[(String, String)],
    ) -> Result<(), Error> {
        self.encoding = encoding;
        let Some((SchemaKey::Id(id), schema)) = &self.schema else { return Ok(()) };
        if types.len() > COLUMNS_MAX {
            return Err(Error::invalid(format!(
                "a file with over {COLUMNS_MAX} columns must be imported without a subject"
            )));
        }
        if !types.is_empty() {
            let mismatch =
                |reason: String| Error::invalid(format!("the columns do not match schema {id}: {reason:.1000}"));
            self.transcoder = Some(Transcoder::new(*id, schema, types).map_err(|error| mismatch(error.to_string()))?);
        }
        let rows = summary.preview.iter().filter_map(|row| serde_json::from_str::<Cells>(&row.value).ok());
        let note = rows.flatten().find_map(|(name, mut cell)| {
            convert(schema, &name, &mut cell).ok()?;
            let value: Value = serde_json::from_str(cell.get()).ok()?;
            schema.serial_date_warning(&Value::from_iter([(name, value)]))
        });
        summary.notes.extend(note);
        Ok(())
    }

    /// What has been encoded so far, but not exactly. The remedies of SQL do not apply to a file.
    pub(super) fn notes(&self) -> Vec<String> {
        let note = |warning: Warning| {
            let loss = match warning.kind {
                WarningKind::DroppedDigits => "times were truncated to the unit of the field, or to microseconds",
                WarningKind::RoundedToFloat => "numbers were rounded, because the field is a float",
                WarningKind::NullAsDefault => "null became the default, because the field is not optional",
                _ => return warning.to_string(),
            };
            format!("column {}: {loss}; an import without a subject keeps the values", warning.name)
        };
        self.transcoder.iter().flat_map(Transcoder::warnings).take(NOTES_MAX).map(note).collect()
    }

    pub(super) async fn record(&mut self, row: Row) -> Result<ProducerRecord, Error> {
        if self.encoding == Encoding::Record {
            let record = line::parse(row.value.trim_ascii(), &mut self.schemas).await?;
            return Ok(ProducerRecord { partition: record.partition.filter(|_| self.keeps_partition), ..record });
        }
        let record =
            ProducerRecord { key: row.key.map(Bytes::from), timestamp: row.timestamp, ..ProducerRecord::default() };
        let Some(schema) = self.schema.clone() else {
            let headers =
                row.headers.into_iter().map(|(key, value)| Header { key: key.into(), value: Some(value.into()) });
            return Ok(ProducerRecord { value: Some(row.value.into()), headers: headers.collect(), ..record });
        };
        let encoded = match self.encoding {
            Encoding::Text => encode(&schema, &Value::from(row.value).to_string()),
            Encoding::TypedCells => self.encode_object(&schema, &row.value),
            Encoding::Cells => self.encode_cells(&schema, &row.value),
            Encoding::Json | Encoding::Record => encode(&schema, &row.value),
        };
        let mismatch = |reason| Error::invalid(format!("the value does not match schema {}: {reason}", schema.0));
        Ok(ProducerRecord { value: Some(encoded.map_err(mismatch)?), ..record })
    }

    fn encode_object(&mut self, schema: &NamedSchema, json: &str) -> Result<Bytes, EncodeError> {
        match &mut self.transcoder {
            Some(transcoder) => Ok(transcoder.transcode(json.as_bytes())?.into()),
            None => encode(schema, json),
        }
    }

    fn encode_cells(&mut self, schema: &NamedSchema, json: &str) -> Result<Bytes, EncodeError> {
        let mut cells: Cells = serde_json::from_str(json)?;
        if self.transcoder.is_none() {
            cells.iter_mut().try_for_each(|(name, cell)| convert(&schema.1, name, cell))?;
        }
        // A table cannot tell null from empty or absent, so the schema decides, once for each field.
        loop {
            cells.retain(|name, cell| match self.empty_cells.get(name).filter(|_| cell.get() == "null") {
                Some(Some(empty)) => {
                    cell.clone_from(empty);
                    true
                }
                Some(None) => false,
                None => true,
            });
            let result = self.encode_object(schema, &serde_json::to_string(&cells)?);
            let invalid = result.as_ref().err().and_then(|error| error.downcast_ref::<InvalidPayload>());
            let name = invalid.map(|invalid| invalid.path.clone());
            let Some(name) = name.filter(|name| cells.get(name).is_some_and(|cell| cell.get() == "null")) else {
                return result;
            };
            let is_string =
                ["1", "true", "[]", "{}"].iter().all(|text| schema.1.value_of_text(None, &name, text).is_string());
            self.empty_cells.insert(name, is_string.then(|| serde_json::value::to_raw_value("")).transpose()?);
        }
    }
}

/// Gives a scalar the type of the field `name`. A number keeps its digits.
fn convert(schema: &Schema, name: &str, cell: &mut Box<RawValue>) -> Result<(), serde_json::Error> {
    let text: String = match cell.get().as_bytes() {
        [b'"', ..] => serde_json::from_str(cell.get())?,
        [b'n' | b'{' | b'[', ..] => return Ok(()),
        // JSON Schema would make a string of every property that it does not declare.
        _ if matches!(schema, Schema::Json(_)) => return Ok(()),
        _ => cell.get().to_owned(),
    };
    let value = schema.value_of_text(None, name, &text);
    *cell = match RawValue::from_string(text) {
        Ok(number) if value.is_number() => number,
        _ => serde_json::value::to_raw_value(&value)?,
    };
    Ok(())
}

fn encode((key, schema): &NamedSchema, json: &str) -> Result<Bytes, EncodeError> {
    line::encode(*key, schema, None, json).map(|(prefix, payload)| [prefix, payload].concat().into())
}
