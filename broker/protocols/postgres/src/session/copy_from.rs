//! `COPY ... FROM STDIN`, which runs as `INSERT ... VALUES` for one batch of rows after the other.

use std::rc::Rc;

use leat_planner::sql::quote_identifier;
use leat_sql::prepared::Statement;
use leat_values::postgres::PgType;
use leat_values::value::Value;
use pgwire::messages::copy::CopyInResponse;

use super::Session;
use super::copy::{CopyFormat, CopyOptions};
use super::copy_reader::{CopyReader, Field};
use super::error::{Error, Result};
use super::extended::elements_max;
use super::portal::State;
use crate::encoding::{Format, decode};

/// A batch ends with the row that reaches one of these.
const BATCH_VALUES: usize = 4_096;
const BATCH_BYTES: usize = 1 << 20;

/// The rows that are not inserted yet.
struct Batch<'a> {
    relation: &'a str,
    columns: &'a [String],
    /// The statement of the previous batch.
    insert: Option<Rc<Statement>>,
    values: Vec<Value>,
    bytes: usize,
}

impl Batch<'_> {
    fn text(&self, rows: usize) -> String {
        let width = self.columns.len();
        let row = |row: usize| Vec::from_iter((1..=width).map(|it| format!("${}", row * width + it))).join(",");
        let rows = Vec::from_iter((0..rows).map(row)).join("),(");
        format!("INSERT INTO {} ({}) VALUES ({rows})", self.relation, self.columns.join(","))
    }
}

impl Session<'_> {
    pub(super) async fn copy_from(
        &mut self,
        relation: &str,
        columns: &[String],
        options: &CopyOptions,
    ) -> Result<State> {
        let mut columns = columns.to_vec();
        if columns.is_empty() {
            let query = self.compile_derived(format!("SELECT * FROM {relation}")).await?;
            columns.extend(query.columns().unwrap_or_default().iter().map(|(name, _)| quote_identifier(name)));
        }
        let mut batch = Batch { relation, columns: &columns, insert: None, values: Vec::new(), bytes: 0 };
        let one_row = self.compile_derived(batch.text(1)).await?;
        self.join_transaction(&one_row).await?;
        let format = if options.format == CopyFormat::Binary { Format::Binary } else { Format::Text };
        let code = i8::from(format == Format::Binary);
        let count = i16::try_from(columns.len()).unwrap_or(i16::MAX);
        self.client.socket.send(CopyInResponse::new(code, count, vec![code.into(); count as usize]));
        let (mut reader, mut rows, mut is_done) = (CopyReader::new(options, columns.len()), 0_u64, false);
        while !is_done {
            let _memory = self.memory.charge(reader.bytes() + batch.bytes);
            let data = self.client.read_copy_data().await?;
            is_done = data.is_none();
            reader.push(data.as_deref());
            while let Some(row) =
                reader.next_row().map_err(|error| error.with_hint(format!("It is row {}.", rows + 1)))?
            {
                rows += 1;
                for ((field, &pg_type), column) in row.iter().zip(one_row.parameters()).zip(&columns) {
                    let hint =
                        || format!("In row {rows}, column {} has the type {}.", column.trim(), pg_type.sql_name());
                    let value = self.decode_field(field, pg_type, format).map_err(|error| error.with_hint(hint()))?;
                    batch.bytes += value.memory_bytes();
                    batch.values.push(value);
                }
                if batch.values.len() >= BATCH_VALUES || batch.bytes >= BATCH_BYTES {
                    self.insert(&mut batch).await?;
                }
            }
        }
        self.insert(&mut batch).await?;
        Ok(State::done(format!("COPY {rows}")))
    }

    fn decode_field(&self, field: &Field, pg_type: PgType, format: Format) -> Result<Value> {
        let Some(bytes) = field else { return Ok(Value::Null) };
        if pg_type.element().is_some() {
            self.memory.check_elements(elements_max(bytes, format))?;
        }
        decode(bytes, pg_type, format, &self.settings.current().style).map_err(Error::from)
    }

    async fn insert(&mut self, batch: &mut Batch<'_>) -> Result<()> {
        let values = std::mem::take(&mut batch.values);
        batch.bytes = 0;
        let insert = match batch.insert.take().filter(|it| it.parameters().len() == values.len()) {
            _ if values.is_empty() => return Ok(()),
            Some(insert) => insert,
            None => self.compile_derived(batch.text(values.len() / batch.columns.len())).await?,
        };
        self.start(batch.insert.insert(insert), values).await.map(drop)
    }
}
