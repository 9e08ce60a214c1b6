//! `leat load`: loads files of rows into a topic, ready for SQL.
//!
//! Every file is read and validated before the topic is created or changed. A stream is copied to a
//! temporary file for that.

mod catalog;
mod paths;
mod report;
mod topic;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use encoding_rs::Encoding;
use jiff::tz::TimeZone;
use serde_json::json;
use tokio::sync::Notify;

use self::topic::Target;
use super::produce;
use crate::logging;
use crate::records::input::table::{
    DeclaredType, Orient, Partition, Schema, Survey, TableFile, TableFormat, TableOptions, declared_type,
};
use crate::records::input::time::{self, TimeParser};
use crate::records::input::{self, BadInput, CsvOptions, RECORD_BYTES_MAX, text};
use crate::records::produce::Destination;
use crate::records::produce::input::Input;
use crate::records::produce::limits::{LimitedSource, Limits};
use crate::records::produce::send::{self, ProduceRun};
use crate::session::{self, Connection, WithProducer};
use crate::terminal::error::{Error, Result};
use crate::terminal::output::{Out, format_count, format_thousands};
use crate::terminal::progress::Progress;
use crate::terminal::report;
use crate::terminal::signals::Signals;

const HELP: &str = "\
Each row becomes a JSON object. The format, the delimiter, the header and the
type of each column are detected; gzip and Zstandard are decompressed. Dates
are converted to ISO 8601, and markers such as NA among numbers become null.
Nothing is loaded unless every row can be.

A new topic has one partition, so that the rows stay in order, and retains them
without a time limit. A topic that has records needs --append or --replace.

Examples:
  leat load weather weather.csv
  leat load trips january.parquet february.parquet
  leat load orders lake/orders/
  leat load sales sales.csv --replace --encoding windows-1252 --time-format dmy
  leat load budget budget.xlsx --sheet 2024
  leat load visits visits.tsv --columns at,page,ms --quote none
  leat load quakes quakes.geojson --type properties.time=timestamp";

/// What a batch takes in addition to the value of its only record, rounded up.
const BATCH_OVERHEAD_BYTES: usize = 128;

/// Load CSV, TSV, JSON, Parquet or Excel files into a topic, ready for SQL
#[derive(Debug, clap::Args)]
#[command(after_help = HELP)]
pub(crate) struct Args {
    /// The topic to load into. It is created if it does not exist
    topic: String,

    /// The files or directories to read; standard input if omitted or -
    files: Vec<PathBuf>,

    /// Add the rows to the topic's records
    #[arg(long, conflicts_with = "replace")]
    append: bool,

    /// Delete the topic's records once the rows are loaded
    #[arg(long)]
    replace: bool,

    /// Only show the format and the columns. No broker is needed
    #[arg(long)]
    dry_run: bool,

    /// Number of partitions of a new topic [default: 1]
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    partitions: Option<i32>,

    /// The column that is the record key
    #[arg(short, long, value_name = "COLUMN")]
    key: Option<String>,

    /// The column that is the record timestamp [default: the time of loading]
    #[arg(short, long, value_name = "COLUMN")]
    timestamp: Option<String>,

    /// The format [default: detected from the content and the name]
    #[arg(short, long, visible_alias = "format", value_name = "FORMAT")]
    input: Option<TableFormat>,

    /// Do not load directory names such as day=2024-03-01 as columns
    #[arg(long)]
    no_path_columns: bool,

    /// The encoding of non-Unicode input, such as windows-1252
    #[arg(long, value_name = "NAME", value_parser = text::encoding)]
    encoding: Option<&'static Encoding>,

    /// The array of rows in a document, such as result.items, or . for none (json)
    #[arg(long, value_name = "PATH")]
    rows: Option<String>,

    /// How one object holds a table, in the terms of pandas (json)
    #[arg(long, value_name = "LAYOUT")]
    orient: Option<Orient>,

    /// The name of the sheet, or its position from 1 (xlsx) [default: the first with cells]
    #[arg(long, value_name = "NAME")]
    sheet: Option<String>,

    /// Repeat the value of a merged cell in each of its rows (xlsx)
    #[arg(long)]
    fill_merged: bool,

    /// The first line is a header, even if it looks like a row (csv)
    #[arg(long, conflicts_with = "no_header")]
    header: bool,

    #[command(flatten)]
    csv: CsvOptions,

    /// Skip and count rows with the wrong number of cells, truncated lines, and invalid JSON
    #[arg(long)]
    skip_bad_rows: bool,

    /// The decimal mark, . or , (csv); the other one separates thousands
    #[arg(long, value_name = "MARK", value_parser = input::csv::options::decimal)]
    decimal: Option<char>,

    /// Load every cell unchanged, as a string (csv)
    #[arg(long)]
    strings: bool,

    /// A value that is null in every column. Can be repeated
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    null: Vec<String>,

    /// Load a column as varchar, timestamp or decimal(PRECISION,SCALE). Can be repeated
    #[arg(long = "type", value_name = "COLUMN=TYPE", value_parser = declared_type)]
    types: Vec<(String, DeclaredType)>,

    /// The format of times: dmy, mdy, ymd, a pattern such as '%d.%m.%Y %H:%M', or a unit: s, ms,
    /// us, ns or excel
    #[arg(long, value_name = "FORMAT", value_parser = time::format)]
    time_format: Option<time::Format>,

    /// The time zone for times without one, such as Europe/Paris [default: UTC]
    #[arg(long, value_name = "ZONE", value_parser = time::zone, allow_hyphen_values = true)]
    time_zone: Option<TimeZone>,

    /// Declare times without a zone as WITHOUT TIME ZONE, so that every client sees them as written
    #[arg(long, conflicts_with = "time_zone")]
    local_times: bool,

    /// Write a summary as one JSON object
    #[arg(long)]
    json: bool,

    /// Show only notes and errors
    #[arg(short, long)]
    quiet: bool,

    #[command(flatten)]
    connection: Connection<WithProducer>,
}

/// The validated files.
struct Table {
    files: Vec<(Input, TableFile)>,
    schema: Arc<Schema>,
    row_count: u64,
}

pub(crate) fn run(args: Args) -> Result<()> {
    logging::start("warn", logging::Format::Text)?;
    let inputs = match args.files.as_slice() {
        [] => vec![Input::open(None)?],
        arguments => paths::expand(arguments)?.iter().map(|path| Input::open(Some(path))).collect::<Result<_>>()?,
    };
    if inputs.iter().any(Input::is_interactive) {
        return Err(Error::Usage(format!("no file to load: `leat load {} FILE` loads one", args.topic)));
    }
    if args.dry_run {
        return args.print_json(&session::block_on(args.survey(inputs, None))?);
    }
    session::block_on(load(&args, inputs))
}

async fn load(args: &Args, inputs: Vec<Input>) -> Result<()> {
    let started = Instant::now();
    let request_bytes = RECORD_BYTES_MAX.to_string();
    let settings = [("batch.size", "262144"), ("max.request.size", &request_bytes), ("buffer.memory", &request_bytes)];
    let producer_config = args.connection.producer_config(&settings)?;
    let mut target = Target::inspect(args).await?;
    // No signal is caught yet, so Ctrl-C ends the process while nothing is changed.
    let table = args.survey(inputs, Some(&target)).await?;
    let largest_batch_bytes = args.check_limits(&table, &target.limits(&producer_config), target.batch_bytes_max())?;

    // A buffer for the largest record would otherwise fill with small ones.
    let buffer_bytes = largest_batch_bytes.max(32 << 20).to_string();
    let request_bytes = largest_batch_bytes.max(1 << 20).to_string();
    let settings = [settings[0], ("max.request.size", &request_bytes), ("buffer.memory", &buffer_bytes)];
    let producer = args.connection.producer(&settings).await?;
    let mut signals = Signals::catch()?;
    for line in target.prepare(&table.schema, largest_batch_bytes).await? {
        if !args.quiet || line.starts_with("note:") {
            report!("{line}");
        }
    }
    let destination = Destination { topic: args.topic.clone(), partition: None, headers: Vec::new() };
    let (mut loaded, mut result) = (0, Ok(()));
    for (input, file) in &table.files {
        let (first_record, progress) = (Notify::new(), args.progress(file));
        let mut run = ProduceRun::new(&destination, input, &producer, &first_record);
        let (schema, file, reader_progress) = (table.schema.clone(), file.clone(), progress.clone());
        let records = send::read(true, Box::new(move || schema.records(&file, &reader_progress)));
        let stalled = produce::stall::watch(&args.connection, &args.topic, &first_record);
        result = produce::deliver(&mut run, records, stalled, &mut signals, &progress).await;
        loaded += run.tally().records();
        if result.is_err() {
            break;
        }
    }
    producer.close().await;
    if let Err(error) = result {
        let remedy = match (args.append, args.replace) {
            (true, _) => "--append would repeat them",
            (_, true) => "no record was deleted, and --replace starts over",
            _ => "--replace starts over",
        };
        let rows = format_count(table.row_count, "row");
        report!("{} of {rows} were loaded into {}: {remedy}", format_thousands(loaded), args.topic);
        return Err(error);
    }
    let deleted = target.finish().await?;
    if !args.quiet {
        if let Some(line) = deleted {
            report!("{line}");
        }
        let (rows, seconds) = (format_count(loaded, "row"), started.elapsed().as_secs_f64());
        report!("loaded {rows} into {} in {seconds:.2} s. Try:", args.topic);
        report!("  {}", report::first_query(&args.topic, &args.connection));
    }
    args.print_json(&table)
}

fn rejected(name: &str, bad: &BadInput) -> Error {
    Error::Failed(format!("{}; nothing was loaded", bad.describe(name)))
}

impl Args {
    fn options(&self) -> TableOptions {
        TableOptions {
            format: self.input,
            encoding: self.encoding,
            csv: self.csv.clone(),
            header: self.header,
            skips_bad_rows: self.skip_bad_rows,
            rows: self.rows.clone(),
            orient: self.orient,
            sheet: self.sheet.clone(),
            fills_merged: self.fill_merged,
            has_local_times: self.local_times,
            decimal: self.decimal,
            all_strings: self.strings,
            nulls: self.null.clone(),
            types: self.types.clone(),
            time_parser: TimeParser { format: self.time_format.clone(), zone: self.time_zone.clone() },
            key: self.key.clone(),
            timestamp: self.timestamp.clone(),
            ..TableOptions::default()
        }
    }

    fn progress(&self, file: &TableFile) -> Progress {
        Progress::new(!self.quiet, Some(file.size()))
    }

    /// Reads every file once, and reports what was detected.
    async fn survey(&self, inputs: Vec<Input>, mut target: Option<&Target<'_>>) -> Result<Table> {
        let options = self.options();
        let mut survey = Survey::new(options.clone());
        let (mut files, mut row_count) = (Vec::new(), 0);
        let mut file_report = report::FileReport::default();
        for mut input in inputs {
            let contents = match input.contents() {
                Some(contents) => contents,
                None => {
                    let temporary = tempfile::tempfile().map_err(|error| Error::file("a file in TMPDIR", &error))?;
                    input.spool(temporary, !self.quiet)?
                }
            };
            let mut file =
                TableFile::open(&input.name, contents, &options).map_err(|bad| rejected(&input.name, &bad))?;
            if !self.no_path_columns {
                file.partition = Partition::of_file(Path::new(&input.name));
            }
            if file.format() == TableFormat::Parquet
                && let Some(target) = target.take()
                && target.needs_released_forms().await?
            {
                survey.keep_released_forms();
            }
            let progress = self.progress(&file);
            let summary = survey.read(&file, &progress);
            progress.clear();
            let summary = summary.map_err(|bad| rejected(&input.name, &bad))?;
            file_report.add(&file, &summary, self.quiet).iter().for_each(|line| report!("{line}"));
            row_count += summary.rows;
            files.push((input, file));
        }
        file_report.finish(self.quiet).iter().for_each(|line| report!("{line}"));
        if row_count == 0 {
            return Err(Error::Failed("the input is empty: it has no rows; nothing was loaded".to_owned()));
        }
        let schema = survey.finish().map_err(|reasons| Error::Failed(format!("{reasons}; nothing was loaded")))?;
        if !self.quiet {
            report!("{}", report::columns(&schema));
        }
        schema.notes().iter().for_each(|note| report!("note: {note}"));
        Ok(Table { files, schema: Arc::new(schema), row_count })
    }

    /// Reads the files again if a record could exceed a limit. Returns a bound on the size of a
    /// batch with one record, which is exact if it is above `usual_batch_bytes`.
    fn check_limits(&self, table: &Table, limits: &Limits, usual_batch_bytes: usize) -> Result<usize> {
        // A key is a part of the value.
        let bound = table.schema.value_bytes_max() * (1 + usize::from(self.key.is_some())) + BATCH_OVERHEAD_BYTES;
        let fits = bound <= usual_batch_bytes && limits.batch_bytes.as_ref().is_none_or(|(limit, _)| bound <= *limit);
        if fits && self.timestamp.is_none() && !limits.needs_key {
            return Ok(bound);
        }
        let mut largest = 0;
        for (_, file) in &table.files {
            let progress = self.progress(file);
            let checked = table.schema.clone().records(file, &progress).and_then(|records| {
                let mut records = LimitedSource::new(records, limits.clone(), 0);
                input::check(&mut records).map(|_| records.batch_bytes_max())
            });
            progress.clear();
            largest = largest.max(checked.map_err(|bad| rejected(&file.name, &bad))?);
        }
        Ok(largest)
    }

    fn print_json(&self, table: &Table) -> Result<()> {
        if !self.json {
            return Ok(());
        }
        let columns: Vec<_> =
            table.schema.columns().map(|(name, kind)| json!({ "name": name, "type": kind })).collect();
        let mut out = Out::stdout();
        out.json(&json!({ "topic": self.topic, "records": table.row_count, "columns": columns }))?;
        out.flush()
    }
}
