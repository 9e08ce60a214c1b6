//! Turns the rows of an import into records, with the schema of a subject if one is named.

use std::collections::BTreeMap;

use bytes::Bytes;
use leat_client::{Header, ProducerRecord};
use leat_schema::{InvalidPayload, Schema};
use serde_json::Value;
use serde_json::value::RawValue;

use super::super::line;
use super::super::schemas::{NamedSchema, SchemaName, Schemas};
use super::typed;
use crate::call::Call;
use crate::error::Error;
use crate::import::{Encoding, ImportParameters, ImportSummary, Row};

type Cells = BTreeMap<String, Box<RawValue>>;
type EncodeError = Box<dyn std::error::Error>;

pub(super) struct Encoder {
    schemas: Schemas,
    schema: Option<NamedSchema>,
    encoding: Encoding,
    keeps_partition: bool,
    /// The SQL type of each column, if the file has types.
    types: BTreeMap<String, String>,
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
            types: BTreeMap::new(),
            empty_cells: BTreeMap::new(),
        })
    }

    /// Adds a note if the preview has a spreadsheet's serial date in one of Avro's date fields.
    pub(super) fn begin(&mut self, summary: &mut ImportSummary, encoding: Encoding) {
        self.encoding = encoding;
        self.types = summary.columns.iter().map(|column| (column.name.clone(), column.data_type.clone())).collect();
        let Some((_, schema)) = &self.schema else { return };
        let rows = summary.preview.iter().filter_map(|row| serde_json::from_str::<Cells>(&row.value).ok());
        let note = rows.flatten().find_map(|(name, mut cell)| {
            convert(schema, &name, &mut cell).ok()?;
            let value: Value = serde_json::from_str(cell.get()).ok()?;
            schema.serial_date_warning(&Value::from_iter([(name, value)]))
        });
        summary.notes.extend(note);
    }

    pub(super) async fn record(&mut self, row: Row) -> Result<ProducerRecord, Error> {
        if self.encoding == Encoding::Record {
            let record = line::parse(row.value.trim_ascii().as_bytes(), &mut self.schemas).await?;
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
            Encoding::Cells | Encoding::TypedCells => self.encode_cells(&schema, &row.value),
            Encoding::Json | Encoding::Record => encode(&schema, &row.value),
        };
        let mismatch = |reason| Error::invalid(format!("the value does not match schema {}: {reason}", schema.0));
        Ok(ProducerRecord { value: Some(encoded.map_err(mismatch)?), ..record })
    }

    fn encode_cells(&mut self, schema: &NamedSchema, json: &str) -> Result<Bytes, EncodeError> {
        let mut cells: Cells = serde_json::from_str(json)?;
        for (name, cell) in &mut cells {
            let sql_type = self.types.get(name.as_str());
            match sql_type.and_then(|sql_type| typed::convert(&schema.1, name, sql_type, cell.get())) {
                Some(value) => *cell = serde_json::value::to_raw_value(&value)?,
                None if self.encoding == Encoding::TypedCells && cell.get() == "\"\"" => {}
                None => convert(&schema.1, name, cell)?,
            }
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
            let result = encode(schema, &serde_json::to_string(&cells)?);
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
