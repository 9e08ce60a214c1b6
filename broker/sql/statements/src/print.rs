//! `PRINT topic`: shows records without a stream or table definition, as JSON if they name a schema.

use std::time::Duration;

use leat_admin::Caller;
use leat_formats::read_records;
use leat_operators::ScanInput;
use leat_plan::StartPosition;
use leat_plan::graph::ScanRange;
use leat_planner::notice::{Code, Notice};
use leat_planner::sql::Print;
use leat_protocol::records::Record;
use leat_schema::framing::{Frame, KEY_HEADER, VALUE_HEADER};
use leat_schema::protobuf::ambiguity_warning;
use leat_values::logical::LogicalType;
use leat_values::value::{Type, Value};
use serde_json::{Value as Json, json};

use super::query::Context;
use super::schemas::CallerSubjects;
use super::topics::require;
use super::{Event, Failure, ScriptError};
use leat_node::server::Server;
use leat_sql_runtime::query::{Cursor, Cursors};
use leat_sql_runtime::scheduler::Priority;

/// How often to look for added partitions while there are no records.
const IDLE_INTERVAL: Duration = Duration::from_millis(200);

pub(super) const COLUMNS: [(&str, LogicalType); 5] = [
    ("rowtime", LogicalType::Timestamp),
    ("partition", LogicalType::Integer),
    ("offset", LogicalType::BigInt),
    ("key", LogicalType::String),
    ("value", LogicalType::String),
];

/// Prints a topic's records as they arrive. With `until_end`, stops at the current end of the
/// topic.
pub(super) async fn run(cx: Context<'_>, print: &Print, until_end: bool) -> Result<(), ScriptError> {
    let mut cursors = Cursors::new(cx.pipelines, cx.account.clone());
    let start = if print.from_beginning { StartPosition::Earliest } else { StartPosition::Latest };
    cursors.open(require(&cx.pipelines.server.image(), &print.topic)?, &start, &ScanRange::ALL, until_end).await?;
    cx.out.send(Event::Columns(COLUMNS.map(|(name, data_type)| (name.to_owned(), data_type.into())).to_vec())).await?;
    let (mut records_seen, mut has_warned) = (0, false);
    while !(until_end && cursors.all().iter().all(Cursor::has_reached_end)) {
        let mut is_idle = cursors.open_added_partition().is_none();
        for index in 0..cursors.all().len() {
            let Some((entries, _reservation)) = cursors.read(index).await? else { continue };
            is_idle = false;
            let partition = cursors.all()[index].group.partition;
            if !send_records(cx, print, partition, entries, &mut records_seen, &mut has_warned).await? {
                return Ok(());
            }
        }
        cx.out.send_updates(cursors.poll()).await?;
        if is_idle {
            cursors.wait(IDLE_INTERVAL).await;
        }
    }
    Ok(())
}

/// Returns false once the client has all records that `LIMIT` allows.
async fn send_records(
    Context { pipelines, account, out }: Context<'_>,
    print: &Print,
    partition: i32,
    entries: Vec<ScanInput>,
    records_seen: &mut u64,
    has_warned: &mut bool,
) -> Result<bool, ScriptError> {
    let mut renderer = Renderer {
        server: &pipelines.server,
        caller: out.caller(),
        topic: &print.topic,
        subjects: None,
        ambiguous_message: None,
    };
    let mut reservation = account.reservation();
    for entry in entries {
        let ScanInput::Batch { batch, first_offset, .. } = entry else { continue };
        let records = pipelines.scheduler.run(account, Priority::Normal, move || read_records(&batch)).await;
        let records = records.map_err(Failure::from)??;
        reservation.set(records.body().len() as u64);
        for record in records {
            let record = record?;
            *records_seen += u64::from(record.offset >= first_offset);
            if record.offset >= first_offset && records_seen.is_multiple_of(print.interval) {
                out.send(Event::Row(renderer.row(partition, &record).await)).await?;
                if !*has_warned && let Some(name) = renderer.ambiguous_message.take() {
                    *has_warned = true;
                    out.send_updates(vec![Notice::warning(Code::Schema, ambiguity_warning(&name))]).await?;
                }
                if print.limit == Some(*records_seen / print.interval) {
                    return Ok(false);
                }
            }
        }
    }
    Ok(true)
}

/// Renders records that have been read before it is first used.
struct Renderer<'a> {
    server: &'a Server,
    caller: &'a Caller,
    topic: &'a str,
    /// Opened for the first record that names a schema; `Some(None)` if that has failed.
    subjects: Option<Option<CallerSubjects<'a>>>,
    /// The first Protobuf message that can have been mistaken for another.
    ambiguous_message: Option<String>,
}

impl Renderer<'_> {
    async fn row(&mut self, partition: i32, record: &Record) -> Vec<Json> {
        let time = leat_values::expr::format_value(&Value::Int(record.timestamp), &Type::Timestamp);
        let mut row = vec![json!(time), json!(partition), json!(record.offset)];
        for (part, header, bytes) in [("key", KEY_HEADER, &record.key), ("value", VALUE_HEADER, &record.value)] {
            let header = record.headers.iter().rfind(|it| *it.key == *header).and_then(|it| it.value.as_deref());
            let decoded = self.decode(part, header, bytes.as_deref()).await;
            row.push(decoded.map_or_else(|| render_bytes(bytes.as_deref()), Json::String));
        }
        row
    }

    /// A key or value as JSON text, if it has a schema that the caller may read.
    async fn decode(&mut self, part: &str, header: Option<&[u8]>, bytes: Option<&[u8]>) -> Option<String> {
        let frame = Frame::parse(header, bytes?).ok()?;
        // A BIGINT or DOUBLE of Kafka's serializers can look like a schema id and a payload.
        let has_subject = || self.server.image().schemas().latest(&format!("{}-{part}", self.topic)).is_some();
        if header.is_none() && bytes?.len() == 8 && !has_subject() {
            return None;
        }
        if self.subjects.is_none() {
            self.subjects = Some(CallerSubjects::open(self.server, self.caller).await.ok());
        }
        let mut text = Vec::new();
        let found = self.subjects.as_ref()?.as_ref()?.find(frame.key).ok()?;
        self.ambiguous_message = self.ambiguous_message.take().or_else(|| found.schema.ambiguous_message(&frame));
        found.schema.write_bounded_json(&frame, &mut text).ok()?;
        String::from_utf8(text).ok()
    }
}

/// Renders printable UTF-8 as is, other values of four or eight bytes as big-endian integers (as
/// Kafka's integer serializers write them), and the rest in hexadecimal.
fn render_bytes(bytes: Option<&[u8]>) -> Json {
    let Some(bytes) = bytes else { return Json::Null };
    match std::str::from_utf8(bytes) {
        Ok(text) if text.chars().all(|char| !char.is_control() || char.is_whitespace()) => return json!(text),
        _ => {}
    }
    if let Ok(bytes) = <[u8; 4]>::try_from(bytes) {
        return json!(i32::from_be_bytes(bytes).to_string());
    }
    if let Ok(bytes) = <[u8; 8]>::try_from(bytes) {
        return json!(i64::from_be_bytes(bytes).to_string());
    }
    json!(format!("0x{}", bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>()))
}
