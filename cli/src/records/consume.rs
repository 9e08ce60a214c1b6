//! The poll loops of `leat consume`, with and without a consumer group.

use std::collections::HashMap;
use std::io::Write;
use std::time::Duration;

use crate::terminal::error::{Error, Result};
use crate::terminal::escape::escape_json;
use crate::terminal::output::{Out, format_count};
use crate::terminal::report;
use leat_client::{Consumer, ConsumerRecord, RecordField, TimestampType, TopicPartition};

use crate::records::decode::{self, Decoder, Decoding};
use crate::records::record::{self, RecordView};
use crate::records::template::{Template, write_field};

/// How long one poll waits; output is flushed after each.
const POLL_TIMEOUT: Duration = Duration::from_millis(500);

/// A poll that returns at least this many records is assumed not to have reached the end offsets.
const BACKLOG_POLL_RECORDS: usize = 500;

/// How records are written.
#[derive(Debug)]
pub(crate) enum Style {
    Values,
    Json,
    Template(Template),
}

impl Style {
    /// Whether the output has this field's bytes.
    pub(crate) fn shows(&self, field: RecordField) -> bool {
        match self {
            Style::Values => field == RecordField::Value,
            Style::Json => true,
            Style::Template(template) => template.shows(field),
        }
    }
}

/// Writes consumed records to standard output, until a count or the end offsets are reached.
#[derive(Debug)]
pub(crate) struct Printer {
    style: Style,
    /// Records still to be written; `None` means no limit.
    remaining: Option<u64>,
    /// The exclusive end offset of each partition. Finished partitions are removed.
    pub end_offsets: HashMap<TopicPartition, i64>,
    pub key_decoder: Option<Decoder>,
    pub value_decoder: Option<Decoder>,
    /// The fields that are shown, and for which decoding has not been suggested yet.
    unsuggested: Vec<RecordField>,
    out: Out,
}

impl Printer {
    /// Writes to standard output, at most `count` records.
    pub(crate) fn new(style: Style, count: Option<u64>) -> Self {
        let unsuggested = [RecordField::Key, RecordField::Value].into_iter().filter(|&it| style.shows(it)).collect();
        let (end_offsets, out) = (HashMap::new(), Out::stdout());
        Printer { style, remaining: count, end_offsets, key_decoder: None, value_decoder: None, unsuggested, out }
    }

    /// Fails if a key or value could not be decoded.
    fn check_decoded(&self) -> Result<()> {
        let failures = [(&self.key_decoder, "key"), (&self.value_decoder, "value")].into_iter();
        let failures = failures.filter_map(|(decoder, noun)| {
            decoder.as_ref().filter(|it| it.failures > 0).map(|it| format_count(it.failures, noun))
        });
        match failures.collect::<Vec<_>>().join(" and ") {
            counts if counts.is_empty() => Ok(()),
            counts => {
                Err(Error::Failed(format!("{counts} could not be decoded; the output has the raw bytes instead")))
            }
        }
    }

    /// Writes the records of the assigned partitions; if `bounded`, only those before
    /// `end_offsets`.
    pub(crate) async fn write_assigned(&mut self, consumer: &Consumer, bounded: bool) -> Result<()> {
        if bounded { self.write_until_end_offsets(consumer).await } else { self.write_until_count(consumer).await }
    }

    /// Writes and commits the records of a subscription; if `bounded`, only those before
    /// `end_offsets`.
    pub(crate) async fn write_subscribed(
        &mut self,
        consumer: &Consumer,
        partitions: &[TopicPartition],
        bounded: bool,
    ) -> Result<()> {
        let mut has_backlog = false;
        while self.remaining != Some(0)
            && (has_backlog || !bounded || !has_reached_ends(consumer, partitions, self).await?)
        {
            let mut written: Vec<ConsumerRecord> = Vec::new();
            let records = consumer.poll(POLL_TIMEOUT).await?;
            // Skip the end check while records arrive in bulk.
            has_backlog = records.len() >= BACKLOG_POLL_RECORDS;
            for record in records {
                let partition = TopicPartition::new(record.topic.clone(), record.partition);
                let is_before_end = |end: &i64| record.offset < *end;
                if self.remaining == Some(0) || bounded && !self.end_offsets.get(&partition).is_some_and(is_before_end)
                {
                    continue;
                }
                self.write(&record).await?;
                written.push(record);
            }
            self.out.flush()?;
            if !written.is_empty() {
                consumer.commit_records(&written).await?;
            }
        }
        self.check_decoded()
    }

    /// Writes incoming records until the count is reached.
    async fn write_until_count(&mut self, consumer: &Consumer) -> Result<()> {
        while self.remaining != Some(0) {
            for record in consumer.poll(POLL_TIMEOUT).await? {
                if self.remaining == Some(0) {
                    break;
                }
                self.write(&record).await?;
            }
            self.out.flush()?;
        }
        self.check_decoded()
    }

    /// Writes the records before each partition's end offset.
    async fn write_until_end_offsets(&mut self, consumer: &Consumer) -> Result<()> {
        self.pause_finished(consumer).await?;
        while self.remaining != Some(0) && !self.end_offsets.is_empty() {
            for record in consumer.poll(POLL_TIMEOUT).await? {
                let partition = TopicPartition::new(record.topic.clone(), record.partition);
                let is_in_range = self.end_offsets.get(&partition).is_some_and(|&end| record.offset < end);
                if is_in_range && self.remaining != Some(0) {
                    self.write(&record).await?;
                }
            }
            self.out.flush()?;
            self.pause_finished(consumer).await?;
        }
        self.check_decoded()
    }

    /// Pauses the partitions whose position has reached their end offset. It uses the position, not
    /// the last record, because the offsets before the end may hold no record.
    async fn pause_finished(&mut self, consumer: &Consumer) -> Result<()> {
        let mut finished = Vec::new();
        for (partition, &end) in &self.end_offsets {
            if consumer.position(partition).await? >= end {
                finished.push(partition.clone());
            }
        }
        for partition in &finished {
            self.end_offsets.remove(partition);
        }
        if !finished.is_empty() {
            consumer.pause(&finished);
        }
        Ok(())
    }

    async fn decode(&mut self, record: &ConsumerRecord, field: RecordField) -> Result<Decoding> {
        let (decoder, option) = match field {
            RecordField::Key => (&mut self.key_decoder, "--decode-key"),
            _ => (&mut self.value_decoder, "--decode"),
        };
        if let Some(decoder) = decoder {
            return decoder.decode(record).await;
        }
        if self.unsuggested.contains(&field) && decode::looks_framed(record, field) {
            self.unsuggested.retain(|other| *other != field);
            report!("note: the {field}s appear to have a registered schema: {option} shows them as JSON");
        }
        Ok(Decoding::None)
    }

    async fn write(&mut self, record: &ConsumerRecord) -> Result<()> {
        let decodings = [self.decode(record, RecordField::Key).await?, self.decode(record, RecordField::Value).await?];
        let mut record_view = view(record);
        record_view.key = decodings[0].json().or(record_view.key);
        record_view.value = decodings[1].json().or(record_view.value);
        let (style, is_terminal) = (&self.style, self.out.is_terminal());
        self.out.with(|out| match style {
            Style::Json if is_terminal => {
                let mut json = Vec::new();
                record::write_json(&mut json, &record_view, &decodings)?;
                out.write_all(escape_json(&String::from_utf8_lossy(&json)).as_bytes())
            }
            Style::Json => record::write_json(out, &record_view, &decodings),
            Style::Template(template) => template.write(out, &record_view, is_terminal),
            Style::Values => {
                write_field(out, record_view.value.unwrap_or_default(), is_terminal)?;
                out.write_all(b"\n")
            }
        })?;
        if let Some(remaining) = &mut self.remaining {
            *remaining -= 1;
        }
        Ok(())
    }
}

/// Whether the group as a whole has committed up to the end offsets. Empty partitions count as
/// finished.
async fn has_reached_ends(consumer: &Consumer, partitions: &[TopicPartition], printer: &mut Printer) -> Result<bool> {
    let mut committed = consumer.committed(partitions).await?;
    for partition in partitions {
        // Offsets without a record, such as transaction markers, are passed without a commit. A
        // partition reassigned in the meantime is left to its new owner.
        if consumer.assignment().contains(partition)
            && let Ok(offset) = consumer.position(partition).await
        {
            let progress = committed.entry(partition.clone()).or_insert_with(|| offset.into());
            progress.offset = progress.offset.max(offset);
        }
    }
    let is_unfinished = |(partition, end): (&TopicPartition, &i64)| {
        committed.get(partition).is_none_or(|committed| committed.offset < *end)
    };
    Ok(!printer.end_offsets.iter().any(is_unfinished))
}

fn view(record: &ConsumerRecord) -> RecordView<'_> {
    let timestamp_type = match record.timestamp_type {
        _ if record.timestamp < 0 => "none",
        TimestampType::CreateTime => "create",
        TimestampType::LogAppendTime => "append",
    };
    RecordView {
        topic: &record.topic,
        partition: record.partition,
        offset: record.offset,
        timestamp: record.timestamp,
        timestamp_type,
        key: record.key.as_deref(),
        value: record.value.as_deref(),
        headers: record.headers.iter().map(|header| (&*header.key, header.value.as_deref())).collect(),
    }
}
