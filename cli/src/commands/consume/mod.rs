//! `leat consume`: prints the records between two positions.
//!
//! Without `--group` it joins no consumer group and leaves no state on the broker.

mod group;

use crate::records::consume::{Printer, Style};
use crate::records::decode::Decoder;
use leat_client::{RecordField, Start};

use crate::logging;
use crate::partitions;
use crate::position::{self, Position};
use crate::records::template::{self, Template};
use crate::registry::RegistryOptions;
use crate::session::{self, Connection, WithConsumer};
use crate::terminal::error::{Error, Result};
use group::GroupConsumeOptions;

const EXAMPLES: &str = "\
Examples:
  leat consume flights                  all records, then wait for more
  leat consume flights --until latest   all records, then exit
  leat consume flights --from -10       the last ten of each partition first
  leat consume flights --from -1h -e    the last hour, then exit
  leat consume flights --from 2013-01-15 --until 2013-01-16
  leat consume flights --from 2013-01-15T08:00-05:00 --count 5
  leat consume flights --group report   continue at the committed offsets
  leat consume flights --partition 0,3 --format '%T %k %s\\n'
  leat consume flights --until latest --json | jq .key
  leat consume orders --decode          Avro, Protobuf or JSON Schema as JSON
  leat consume orders -X isolation.level=read_committed
                                        skip aborted and open transactions";

/// Consume records from a topic, starting at any position
#[derive(Debug, clap::Args)]
#[command(after_help = format!("{}\n\n{}\n\n{EXAMPLES}", position::HELP, template::HELP))]
pub(crate) struct Args {
    /// The topic to consume
    topic: String,

    /// Start at this position. With --group: earliest or latest, for partitions without a committed
    /// offset
    #[arg(short = 'o', long, value_name = "POSITION", default_value = "earliest", allow_hyphen_values = true)]
    from: Position,

    /// Stop before this position, resolved when the command starts [default: wait for more records]
    #[arg(short, long, value_name = "POSITION", allow_hyphen_values = true)]
    until: Option<Position>,

    /// Exit at the end of the topic, as kcat does. The same as --until latest
    #[arg(short, long, conflicts_with = "until")]
    exit: bool,

    /// Stop after N records, counted over all partitions
    #[arg(short, long, value_name = "N")]
    count: Option<u64>,

    /// Join this consumer group: resume at its committed offsets, and commit offsets
    #[arg(short, long)]
    group: Option<String>,

    /// Only consume these partitions
    #[arg(short, long, value_name = "N,...", value_delimiter = ',', conflicts_with = "group", value_parser = clap::value_parser!(i32).range(0..))]
    partition: Vec<i32>,

    /// Write each record as a JSON object on a line
    #[arg(short = 'J', long, conflicts_with = "format")]
    json: bool,

    /// Write each record in this format, with the specifiers below [default: '%s\n']
    #[arg(short, long, value_name = "FORMAT")]
    format: Option<Template>,

    /// Write values that have a registered schema as JSON. One that cannot be decoded is reported
    /// and written as it is, and the exit code is 1
    #[arg(short, long)]
    decode: bool,

    /// Like --decode, for keys
    #[arg(long)]
    decode_key: bool,

    #[command(flatten)]
    connection: Connection<WithConsumer>,

    #[command(flatten)]
    registry: RegistryOptions,
}

pub(crate) fn run(args: Args) -> Result<()> {
    logging::start("warn", logging::Format::Text)?;
    session::block_on(consume(args))
}

async fn consume(args: Args) -> Result<()> {
    let until = args.until.or(args.exit.then_some(Position::Latest));
    let style = match args.format {
        Some(template) => Style::Template(template),
        None if args.json => Style::Json,
        None => Style::Values,
    };
    if args.decode_key && !style.shows(RecordField::Key) {
        return Err(Error::Usage("--decode-key needs output that has keys: add --json, or --format with %k".into()));
    }
    let mut printer = Printer::new(style, args.count);
    if args.decode || args.decode_key {
        let registry = args.registry.connect(&args.connection).await?;
        printer.key_decoder = args.decode_key.then(|| Decoder::new(registry.deserializer(), RecordField::Key));
        printer.value_decoder = args.decode.then(|| Decoder::new(registry.deserializer(), RecordField::Value));
    }
    if let Some(group) = &args.group {
        let options = GroupConsumeOptions { group, topic: &args.topic, from: args.from, until };
        return group::consume(&args.connection, options, printer).await;
    }
    let consumer = args.connection.consumer().await?;
    let partitions = partitions::find(&args.connection, &consumer, &args.topic, &args.partition).await?;
    let ends = match until {
        Some(until) => Some(partitions::resolve(&consumer, &partitions, until).await?),
        None => None,
    };
    let starts: Vec<_> = match args.from {
        // As an end, `-N` counts offsets, so the start must do the same.
        Position::Last(count) if !matches!(until, Some(Position::Last(_))) => {
            let latest = consumer.end_offsets(&partitions).await?;
            let offsets = args.connection.consumer().await?.find_last_records(&latest, count).await?;
            offsets.into_iter().map(|(partition, offset)| (partition, Start::Offset(offset))).collect()
        }
        position => partitions.iter().map(|partition| (partition.clone(), start_position(position))).collect(),
    };
    consumer.assign(&partitions).await?;
    consumer.seek_many(&starts).await?;
    let bounded = ends.is_some();
    printer.end_offsets = ends.into_iter().flatten().collect();
    printer.write_assigned(&consumer, bounded).await?;
    consumer.close().await;
    Ok(())
}

/// Where the consumer starts for `--from`.
fn start_position(position: Position) -> Start {
    match position {
        Position::Earliest => Start::Earliest,
        Position::Latest => Start::Latest,
        Position::Offset(offset) => Start::Offset(offset),
        Position::Last(count) => Start::Last(count),
        Position::Time(millis) => Start::Timestamp(millis),
    }
}
