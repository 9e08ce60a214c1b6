//! Renders SQL events as a table, JSON, CSV or Parquet.
//!
//! On a terminal, the table of a query that can retract rows is updated in place. Elsewhere, a table
//! and CSV get a first column with `+` or `-`. In JSON, a retracted row is `{"retract": ROW}`.

mod csv;
mod live;
mod parquet;
mod table;

use std::io::{IsTerminal, Write};
use std::time::{Duration, Instant};

use leat_client::sql::{ChangeEvent, Column, Event, Sql};
use serde_json::{Map, Value as Json, json};

use self::csv::CsvWriter;
use self::live::LiveTable;
pub(crate) use self::parquet::ParquetOutput;
use self::table::TableWriter;
use crate::terminal::error::{Error, Result};
use crate::terminal::frame::Frame;
use crate::terminal::output::Out;
use crate::terminal::progress::RecordProgress;
use crate::terminal::report;
use crate::terminal::signals::Signals;
use crate::terminal::table::TableOptions;

/// How long to wait for more rows before rendering.
const RENDER_LINGER: Duration = Duration::from_millis(150);

/// How long a row waits at most while further rows keep arriving.
const RENDER_DELAY_MAX: Duration = Duration::from_millis(500);

/// Maximum number of rows rendered at once.
const RENDER_BATCH_ROWS_MAX: usize = 1_000;

/// The column that says whether a row is added or retracted.
const OPERATION_COLUMN: &str = "op";

/// Output format of rows.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum OutputFormat {
    /// A human-readable table
    #[default]
    Table,
    /// A line for each column of each row
    Vertical,
    /// One JSON object for each row
    Json,
    /// Comma-separated values under a header
    Csv,
    /// Apache Parquet with the types of the columns, for a file or a pipe
    Parquet,
}

/// How results are rendered.
#[derive(Debug, Clone, Copy, Default, clap::Args)]
pub(crate) struct RenderOptions {
    /// The output format
    #[arg(short, long, alias = "format", value_name = "FORMAT", default_value = "table")]
    pub output: OutputFormat,

    /// In CSV, do not put ' before cells that a spreadsheet would run as a formula
    #[arg(long)]
    pub raw_cells: bool,

    /// In CSV, write null as this text [default: an empty cell]
    #[arg(long, value_name = "TEXT", value_parser = csv::null_text, allow_hyphen_values = true)]
    pub null: Option<&'static str>,

    /// On a terminal, print each change of a result instead of updating its table in place
    #[arg(long)]
    pub no_live: bool,

    #[command(flatten)]
    pub table_options: TableOptions,
}

impl RenderOptions {
    /// Opts in to the events that only a terminal shows. Older brokers ignore these settings.
    pub(crate) fn configure(self, sql: &mut Sql) {
        if std::io::stderr().is_terminal() {
            sql.set("progress", "true");
        }
        if self.is_live() {
            sql.set("retractions", "true");
        }
    }

    fn is_live(self) -> bool {
        self.output == OutputFormat::Table && !self.no_live && Frame::is_supported()
    }
}

/// Executes statements and renders their results. A signal cancels them with
/// [`Error::Interrupted`].
pub(crate) async fn execute_and_render(
    sql: &mut Sql,
    text: &str,
    options: RenderOptions,
    signals: &mut Signals,
) -> Result<()> {
    let mut renderer = Renderer { options, ..Renderer::default() };
    let result = tokio::select! {
        result = render_events(sql, text, &mut renderer) => result,
        _ = signals.next() => Err(Error::Interrupted),
    };
    let rewound = if matches!(result, Err(Error::Interrupted)) { rewind_line() } else { Ok(()) };
    let finished = renderer.finish(result.is_ok());
    result.and(rewound).and(finished)
}

/// Lets the next line overwrite the `^C` that a terminal has echoed.
fn rewind_line() -> Result<()> {
    let mut out = Out::stdout();
    if out.is_terminal() {
        out.with(|out| out.write_all(b"\r"))?;
    }
    out.flush()
}

pub(crate) fn connection_error(error: leat_client::Error) -> Error {
    match error {
        leat_client::Error::Connection { address, reason } => Error::Unavailable(format!(
            "no broker accepts SQL at {address}: {reason}. A broker prints its HTTP address after http="
        )),
        error => error.into(),
    }
}

fn statement_error(error: leat_client::Error) -> Error {
    match error {
        leat_client::Error::Invalid(text) => Error::Failed(text),
        error => error.into(),
    }
}

async fn render_events(sql: &mut Sql, text: &str, renderer: &mut Renderer) -> Result<()> {
    let mut events = sql.run(text).await.map_err(connection_error)?;
    loop {
        // Rows that arrive together are rendered together, so that their columns line up.
        match tokio::time::timeout(RENDER_LINGER, events.next_change()).await {
            // Scripts compare the text, so only a terminal also gets the code.
            Ok(Ok(Some(ChangeEvent::Event(Event::Notice(text))))) if std::io::stdout().is_terminal() => {
                let code = events.last_notice().and_then(|notice| notice.code.as_ref());
                renderer.write_message(&code.map(|code| format!("{text} [{code}]")).unwrap_or(text), false)?;
            }
            Ok(Ok(Some(event))) => renderer.push(event)?,
            Ok(Ok(None)) => return Ok(()),
            Ok(Err(error)) => return Err(statement_error(error)),
            Err(_) => renderer.flush()?,
        }
    }
}

/// Renders events to standard output. For JSON and CSV, everything but rows goes to standard error.
#[derive(Debug, Default)]
struct Renderer {
    options: RenderOptions,
    columns: Vec<Column>,
    /// The result can have retractions.
    is_changelog: bool,
    /// The writer of the current result.
    writer: Option<Writer>,
    /// The rows that are not written yet. A live table takes its rows at once.
    rows: Vec<Vec<Json>>,
    /// Since when the output lacks a change.
    stale_since: Option<Instant>,
    progress: RecordProgress,
}

#[derive(Debug)]
enum Writer {
    Table(TableWriter),
    Live(LiveTable),
    Json,
    Csv { csv: CsvWriter, header: Option<Vec<Json>> },
}

impl Renderer {
    fn push(&mut self, event: ChangeEvent) -> Result<()> {
        match event {
            ChangeEvent::Event(Event::Row(row)) => return self.push_row(row, false),
            ChangeEvent::Retract(row) => return self.push_row(row, true),
            ChangeEvent::Event(Event::Notice(text)) => return self.write_message(&text, false),
            ChangeEvent::Event(Event::Done(text)) => return self.write_message(&text, true),
            ChangeEvent::Event(Event::Columns(columns)) => {
                self.finish(true)?;
                (self.columns, self.is_changelog) = (columns, false);
                self.writer = Some(self.new_writer());
            }
            ChangeEvent::Changelog => {
                self.is_changelog = true;
                self.writer = Some(self.new_writer());
                // A live table is shown before its first row.
                self.stale_since = self.options.is_live().then(Instant::now);
            }
            ChangeEvent::Order(order) => {
                if let Some(Writer::Live(live)) = &mut self.writer {
                    live.set_order(order);
                }
            }
            ChangeEvent::Progress(progress) => self.progress.show(progress.records, progress.total),
            other => return Err(Error::Failed(format!("cannot show the event {other:?}"))),
        }
        Ok(())
    }

    fn new_writer(&self) -> Writer {
        let RenderOptions { output, raw_cells, null, table_options, .. } = self.options;
        let names = self.columns.iter().map(|column| column.name.as_str());
        let header: Vec<&str> = self.is_changelog.then_some(OPERATION_COLUMN).into_iter().chain(names).collect();
        match output {
            _ if self.is_changelog && self.options.is_live() => {
                Writer::Live(LiveTable::new(self.columns.clone(), table_options))
            }
            OutputFormat::Table | OutputFormat::Vertical => {
                Writer::Table(TableWriter::new(&header, table_options, output == OutputFormat::Vertical))
            }
            OutputFormat::Json => Writer::Json,
            OutputFormat::Parquet => unreachable!("`ParquetOutput` writes Parquet"),
            OutputFormat::Csv => Writer::Csv {
                csv: CsvWriter::new(raw_cells, null.unwrap_or_default()),
                header: Some(header.into_iter().map(Json::from).collect()),
            },
        }
    }

    fn push_row(&mut self, mut row: Vec<Json>, is_retracted: bool) -> Result<()> {
        if self.writer.is_none() {
            // A notice has ended the table in the middle of the result.
            self.writer = Some(self.new_writer());
        }
        match &mut self.writer {
            Some(Writer::Live(live)) => live.apply(row, is_retracted),
            Some(Writer::Json) => {
                let names = self.columns.iter().map(|column| column.name.clone());
                let object = Json::Object(names.zip(row).collect::<Map<String, Json>>());
                self.rows.push(vec![if is_retracted { json!({ "retract": object }) } else { object }]);
            }
            _ => {
                if self.is_changelog {
                    row.insert(0, Json::from(if is_retracted { "-" } else { "+" }));
                }
                self.rows.push(row);
            }
        }
        // A retraction is usually half of an update, which is shown as a whole.
        let is_due = self.stale_since.get_or_insert_with(Instant::now).elapsed() >= RENDER_DELAY_MAX && !is_retracted;
        if is_due || self.rows.len() >= RENDER_BATCH_ROWS_MAX { self.flush() } else { Ok(()) }
    }

    fn write_message(&mut self, text: &str, ends_result: bool) -> Result<()> {
        self.progress.clear();
        if matches!(self.options.output, OutputFormat::Json | OutputFormat::Csv) {
            self.flush()?;
            report!("{text}");
            return Ok(());
        }
        let mut out = Out::stdout();
        match &mut self.writer {
            Some(Writer::Live(live)) if !ends_result => {
                live.erase(&mut out)?;
                self.stale_since.get_or_insert_with(Instant::now);
            }
            _ => self.finish(true)?,
        }
        out.paragraph(text, self.options.table_options)?;
        out.flush()
    }

    /// Brings the output up to date.
    fn flush(&mut self) -> Result<()> {
        if self.stale_since.take().is_none() {
            return Ok(());
        }
        self.progress.clear();
        let (mut out, rows) = (Out::stdout(), std::mem::take(&mut self.rows));
        match &mut self.writer {
            Some(Writer::Table(table)) => table.write(&mut out, rows.iter().map(Vec::as_slice))?,
            Some(Writer::Live(live)) => live.draw(&mut out)?,
            Some(Writer::Json) => rows.iter().flatten().try_for_each(|object| out.json(object))?,
            Some(Writer::Csv { csv, header }) => {
                header.take().iter().chain(&rows).try_for_each(|row| csv.write(&mut out, row))?;
            }
            None => {}
        }
        out.flush()
    }

    /// Ends the current result. An empty one shows its header, but only if it is complete.
    fn finish(&mut self, is_complete: bool) -> Result<()> {
        self.progress.clear();
        self.flush()?;
        let mut out = Out::stdout();
        match self.writer.take() {
            Some(Writer::Table(table)) if is_complete || !table.is_empty() => table.finish(&mut out)?,
            Some(Writer::Live(live)) if is_complete => live.finish(&mut out)?,
            Some(Writer::Csv { mut csv, header }) => {
                header.iter().try_for_each(|header| csv.write(&mut out, header))?;
                out.flush()?;
                if let Some(notice) = csv.notice() {
                    report!("{notice}");
                }
            }
            _ => {}
        }
        out.flush()
    }
}
