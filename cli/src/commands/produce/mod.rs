//! `leat produce`: turns text input into records.
//!
//! A file is read twice: once to validate all of it, then to send it. A stream is sent as it
//! arrives.
//!
//! A separate thread reads the input, so that a delivery failure is reported while the user is
//! still typing. The first failure ends the command; records accepted before it are flushed, and
//! their number is reported.

mod retention;
mod schemas;
pub(super) mod stall;
pub(super) mod topic_config;

use std::path::PathBuf;
use std::time::Instant;

use encoding_rs::Encoding;
use jiff::tz::TimeZone;
use tokio::sync::{Notify, mpsc};

use self::schemas::SchemaOptions;
use self::topic_config::TopicConfig;
use crate::logging;
use crate::records::input::encode::Encoders;
use crate::records::input::time::{self, TimeParser};
use crate::records::input::{self, Chunk, CsvOptions, Format, Options, table, text};
use crate::records::produce::Destination;
use crate::records::produce::input::Input;
use crate::records::produce::limits::{LimitedSource, Limits};
use crate::records::produce::send::{self, ProduceRun};
use crate::registry::RegistryOptions;
use crate::session::{self, Connection, WithProducer, key_value};
use crate::terminal::error::{Error, Result};
use crate::terminal::progress::Progress;
use crate::terminal::report;
use crate::terminal::signals::Signals;
use crate::terminal::table::escape_controls;

const HELP: &str = "\
Input (--input)
  lines    each line is a value
  keyed    key, delimiter (--key-delimiter, a tab by default), value
  json     JSON documents: one per line, spanning lines, or the elements of an
           array. Each becomes a value; --key and --timestamp name its fields
  csv      a header, then rows. Each row becomes a JSON object with a field per
           column; --key and --timestamp name columns. The delimiter is a comma,
           semicolon, tab or pipe. Empty rows and a title are skipped
  records  what `leat consume --json` writes: key, value, headers and timestamp
Text is UTF-8, UTF-16, or in the encoding given by --encoding.
Files compressed with gzip or Zstandard are decompressed.

Cells (csv)
  Unambiguous numbers become numbers: 12.50, 1.5E+03, 1,234.50. Values such as
  1,234 or 12,5 need --decimal. Empty cells become null. Everything else is a
  string, including integers that do not fit in 64 bits.

Timestamps (--timestamp)
  A date and time with a zone: 2013-01-15T13:00Z, 2013-01-15 08:00 -0500.
  Without a zone, --time-zone is needed.
  A number is Unix time. Its length gives the unit: seconds (9 or 10 digits),
  milliseconds (12 or 13), microseconds (15 or 16) or nanoseconds (18 or 19).
  Five digits are a spreadsheet day number, and 20130115 is a date.
  --time-format resolves ambiguous values: s, ms, us, ns, excel; dmy, mdy or ymd
  for 01/02/2013; or a pattern.

Schemas (--subject, --key-subject)
  Keys and values are JSON, as `leat consume --decode` writes it, and are sent
  as Avro, Protobuf or JSON Schema. A CSV cell gets the type of its field.

A file is validated before anything is sent; a stream is sent as it arrives.
--from-line resumes after a failure.
To query a table with SQL, `leat load` is simpler: it gives each column a type.

Examples:
  echo 'hello' | leat produce greetings
  leat produce users --input keyed --key-delimiter : users.txt
  leat produce flights --input csv --key carrier --timestamp departed flights.csv
  leat produce sales --input csv --encoding windows-1252 --decimal , sales.csv
  leat produce orders --input csv --subject orders-value orders.csv
  leat consume flights --until latest --json | leat produce copy --input records";

/// Produce records to a topic, from a file or standard input
#[derive(Debug, clap::Args)]
#[command(after_help = HELP)]
pub(crate) struct Args {
    /// The topic to produce to
    topic: String,

    /// The file to read; standard input if omitted or -
    file: Option<PathBuf>,

    /// The input format [default: lines; keyed with --key-delimiter]
    #[arg(short, long, value_name = "FORMAT")]
    input: Option<Format>,

    /// The column or field that is the key (csv, json)
    #[arg(short, long, value_name = "NAME")]
    key: Option<String>,

    /// The column or field that is the record timestamp (csv, json)
    #[arg(short, long, value_name = "NAME")]
    timestamp: Option<String>,

    /// The delimiter between key and value (keyed)
    #[arg(short = 'K', long, value_name = "TEXT", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    key_delimiter: Option<String>,

    /// The timestamp format: s, ms, us, ns, excel, dmy, mdy, ymd, or a pattern such as
    /// '%d.%m.%Y %H:%M'
    #[arg(long, value_name = "FORMAT", value_parser = time::format, requires = "timestamp")]
    time_format: Option<time::Format>,

    /// The time zone for timestamps without one, such as UTC, Europe/Paris or -05:00
    #[arg(long, value_name = "ZONE", value_parser = time::zone, requires = "timestamp", allow_hyphen_values = true)]
    time_zone: Option<TimeZone>,

    /// The encoding of non-Unicode input, such as windows-1252
    #[arg(long, value_name = "NAME", value_parser = text::encoding)]
    encoding: Option<&'static Encoding>,

    #[command(flatten)]
    csv: CsvOptions,

    /// The decimal mark, . or , (csv); the other one separates thousands
    #[arg(long, value_name = "MARK", value_parser = input::csv::options::decimal)]
    decimal: Option<char>,

    /// Treat every cell as a string (csv)
    #[arg(long)]
    strings: bool,

    /// The string that represents null (lines, keyed, csv)
    #[arg(long, value_name = "TEXT")]
    null: Option<String>,

    /// Add this header to each record. Can be repeated
    #[arg(short = 'H', long, value_name = "NAME=VALUE", value_parser = key_value)]
    header: Vec<(String, String)>,

    /// Produce to this partition, regardless of the key
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(i32).range(0..))]
    partition: Option<i32>,

    /// Produce each record to its original partition (records)
    #[arg(long, conflicts_with = "partition")]
    keep_partition: bool,

    /// Skip records that start before this line, to resume an interrupted import
    #[arg(long, value_name = "N", default_value = "1", hide_default_value = true, value_parser = clap::value_parser!(u64).range(1..))]
    from_line: u64,

    /// Compress batches: none, gzip, snappy, lz4 or zstd
    #[arg(short = 'z', long, value_name = "CODEC", default_value = "none")]
    compression: String,

    /// Required acknowledgement: all (a majority), 1 (the leader), 0 (none)
    #[arg(long, value_name = "ACKS", default_value = "all")]
    acks: String,

    /// Write a summary as one JSON object
    #[arg(long)]
    json: bool,

    /// Show neither progress nor a summary
    #[arg(short, long)]
    quiet: bool,

    #[command(flatten)]
    schemas: SchemaOptions,

    #[command(flatten)]
    connection: Connection<WithProducer>,

    #[command(flatten)]
    registry: RegistryOptions,
}

pub(crate) fn run(args: Args) -> Result<()> {
    logging::start("warn", logging::Format::Text)?;
    let options = args.options()?;
    let input = Input::open(args.file.as_deref())?;
    let is_format_chosen = args.input.is_some() || args.key_delimiter.is_some() || args.schemas.has_value_schema();
    if !is_format_chosen && input.contents().is_some_and(|contents| table::looks_like_table(&input.name, &contents)) {
        let file = args.file.as_ref().map_or_else(String::new, |path| format!(" {}", path.display()));
        let note = format!(
            "{} looks like a table, but each line becomes a record as it is: `leat load {}{file}` loads its \
             rows with their columns",
            input.name, args.topic
        );
        report!("note: {}", escape_controls(&note));
    }
    session::block_on(produce(args, options, input))
}

impl Args {
    fn options(&self) -> Result<Options> {
        let default_format = if self.key_delimiter.is_some() { Format::Keyed } else { Format::Lines };
        let format = self.input.unwrap_or(default_format);
        let require_format = |is_set: bool, option: &str, formats: &[Format]| match is_set && !formats.contains(&format)
        {
            true => Err(Error::Usage(format!("--{option} cannot be used with --input {}", format_name(format)))),
            false => Ok(()),
        };
        require_format(self.key.is_some(), "key", &[Format::Csv, Format::Json])?;
        require_format(self.timestamp.is_some(), "timestamp", &[Format::Csv, Format::Json])?;
        require_format(self.key_delimiter.is_some(), "key-delimiter", &[Format::Keyed])?;
        require_format(self.csv.first_set().is_some(), self.csv.first_set().unwrap_or_default(), &[Format::Csv])?;
        require_format(self.decimal.is_some(), "decimal", &[Format::Csv])?;
        require_format(self.strings, "strings", &[Format::Csv])?;
        require_format(self.null.is_some(), "null", &[Format::Lines, Format::Keyed, Format::Csv])?;
        require_format(self.keep_partition, "keep-partition", &[Format::Records])?;
        let has_keys = self.key.is_some() || matches!(format, Format::Keyed | Format::Records);
        if self.schemas.has_key_schema() && !has_keys {
            return Err(Error::Usage(
                "the keys have a schema, but there are none: specify --key or --input keyed".into(),
            ));
        }
        Ok(Options {
            format,
            encoding: self.encoding,
            key: self.key.clone(),
            timestamp: self.timestamp.clone(),
            time_parser: TimeParser { format: self.time_format.clone(), zone: self.time_zone.clone() },
            key_delimiter: self.key_delimiter.clone().unwrap_or_else(|| "\t".into()),
            csv: self.csv.clone(),
            decimal: self.decimal,
            all_strings: self.strings,
            null_text: self.null.clone(),
            keep_partition: self.keep_partition,
            encoders: Encoders::default(),
        })
    }
}

fn format_name(format: Format) -> String {
    use clap::ValueEnum;
    format.to_possible_value().map_or_else(String::new, |value| value.get_name().to_owned())
}

async fn produce(args: Args, mut options: Options, mut input: Input) -> Result<()> {
    options.encoders = args.schemas.encoders(&args.topic, &args.registry, &args.connection).await?;
    let settings = [("compression.type", &*args.compression), ("acks", &args.acks), ("batch.size", "262144")];
    let producer_config = args.connection.producer_config(&settings)?;
    let admin = args.connection.admin().await?;
    let limits = TopicConfig::fetch(&admin, &args.topic).await.limits(&args.topic, &producer_config);
    let limits = Limits { headers: args.header.clone(), ..limits };
    admin.close().await;
    input.check(&options, &limits, args.from_line, !args.quiet)?;

    let mut signals = Signals::catch()?;
    let producer = args.connection.producer(&settings).await?;
    let (text, progress) = input.read(!args.quiet)?;
    let started = Instant::now();
    let first_record = Notify::new();
    let destination = Destination { topic: args.topic.clone(), partition: args.partition, headers: args.header };
    let mut run = ProduceRun::new(&destination, &input, &producer, &first_record);
    let from_line = args.from_line;
    let records = send::read(
        input.is_checked(),
        Box::new(move || Ok(Box::new(LimitedSource::new(input::open(text, options)?, limits, from_line)))),
    );
    let stalled = stall::watch(&args.connection, &args.topic, &first_record);
    let result = deliver(&mut run, records, stalled, &mut signals, &progress).await;
    producer.close().await;
    run.tally().report(&args.topic, args.json, args.quiet, started.elapsed())?;
    match (&result, run.min_timestamp()) {
        (Ok(()), Some(oldest)) => retention::warn_if_expired(&args.connection, &args.topic, oldest).await,
        (Ok(()), None) => {}
        (Err(_), _) => run.print_resume_hint(),
    }
    result
}

/// Sends `records` until their end, a failure or a signal, and waits for what was sent.
pub(super) async fn deliver(
    run: &mut ProduceRun<'_>,
    records: mpsc::Receiver<Chunk>,
    stalled: impl Future<Output = Error>,
    signals: &mut Signals,
    progress: &Progress,
) -> Result<()> {
    tokio::pin!(stalled);
    let sent = tokio::select! {
        sent = run.send_all(records, signals, progress) => sent,
        error = &mut stalled => Err(error),
    };
    let drained = tokio::select! {
        drained = run.drain() => drained,
        error = &mut stalled, if sent.is_ok() => Err(error),
        // A second signal abandons the records in flight.
        _ = signals.next() => Err(Error::Interrupted),
    };
    progress.clear();
    sent.and(drained)
}
