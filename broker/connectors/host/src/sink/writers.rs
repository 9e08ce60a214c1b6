//! Lets several pipelines write one sink: the tombstone of one deletes no row that another has for the key.
//!
//! Such a tombstone would still hide that row from compaction and from other readers, so the sink appends the row again.
//! This *repair* names the record that it follows. If the key has had a later one, the sink ignores it and appends another.

use std::collections::HashMap;

use bytes::Bytes;
use leat_client::{ConsumerRecord, ProducerRecord};
use leat_connector_api::Result;
use leat_formats::BATCH_BYTES_MAX;
use leat_metadata::pipeline_of_producer;
use leat_protocol::records::{self, BatchHeader};
use leat_sql_runtime::connectors::{IF_WRITTEN_HEADER, WRITER_HEADER, header_number, writer_of};
use leat_sql_runtime::records_from;
use leat_state::{Group, Store};
use leat_storage::GroupId;
use prost::Message;

use crate::clients::unavailable;
use crate::key_set::spill_error;
use crate::state::unreadable;
use crate::task::Task;
use crate::topic::{Topic, header};

/// The offset of the key's last record before a repair, apart from other repairs.
pub(super) const REPAIRS_HEADER: &str = "leat.repairs";

/// What the records of a key have left.
#[derive(Clone, PartialEq, Message)]
struct KeyState {
    #[prost(int64, optional, tag = "1")]
    last_offset: Option<i64>,
    /// At most one for each pipeline. The target has the last.
    #[prost(message, repeated, tag = "2")]
    rows: Vec<Row>,
}

#[derive(Clone, PartialEq, Message)]
struct Row {
    #[prost(uint64, optional, tag = "1")]
    writer: Option<u64>,
    #[prost(bytes = "bytes", tag = "2")]
    value: Bytes,
}

/// A record of the topic.
struct Write {
    offset: i64,
    writer: Option<u64>,
    value: Option<Bytes>,
    repairs: Option<i64>,
    needs_row: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) enum Delivery {
    #[default]
    Unchanged,
    Skipped,
    Replaced(Bytes),
}

/// By the number of each running pipeline and of its predecessors, the number of the former.
type Lineages = HashMap<u64, u64>;

impl KeyState {
    /// Also returns whether the topic needs a repair.
    fn apply(&mut self, write: Write, lineages: &Lineages) -> (Delivery, bool) {
        let row = write.value.map(|value| Row { writer: write.writer, value });
        match write.repairs {
            Some(offset) if Some(offset) == self.last_offset && self.rows.last() == row.as_ref() => {
                return (Delivery::Skipped, false);
            }
            Some(offset) if Some(offset) < self.last_offset => return (Delivery::Skipped, true),
            // Compaction has removed the records before it, or its pipeline has ended since.
            Some(offset) => {
                let is_change = row.is_some() || !self.rows.is_empty();
                *self = KeyState { last_offset: Some(offset), rows: Vec::from_iter(row) };
                return (if is_change { Delivery::Unchanged } else { Delivery::Skipped }, false);
            }
            None => self.last_offset = Some(write.offset),
        }
        let (previous, running) = (self.rows.last().cloned(), |writer: Option<u64>| lineages.get(&writer?));
        let is_other = |it: &Row| running(it.writer).is_some_and(|it| Some(it) != running(write.writer));
        self.rows.retain(|it| write.writer.is_some() && is_other(it));
        match (row, self.rows.last()) {
            (Some(row), _) => self.rows.push(row),
            (None, Some(kept)) if previous.as_ref().is_some_and(|it| it.value == kept.value) => {
                return (Delivery::Skipped, true);
            }
            (None, Some(kept)) => return (Delivery::Replaced(kept.value.clone()), true),
            (None, None) if write.needs_row && previous.is_none() => return (Delivery::Skipped, false),
            (None, None) => {}
        }
        (Delivery::Unchanged, false)
    }

    fn repair(&self, topic: &Topic, partition: i32, key: Bytes) -> ProducerRecord {
        let row = self.rows.last();
        let headers = [
            header(REPAIRS_HEADER, self.last_offset.unwrap_or(-1)),
            header(WRITER_HEADER, row.and_then(|it| it.writer).map_or_else(String::new, |it| it.to_string())),
        ];
        let (key, value, headers) = (Some(key), row.map(|it| it.value.clone()), headers.into());
        ProducerRecord { topic: topic.name.clone(), key, value, headers, ..Default::default() }.partition(partition)
    }
}

/// The rows of each key by their writers. It reads a partition from its start once a record depends on that.
pub(super) struct Writers<'a> {
    task: &'a Task,
    topic: &'a Topic,
    store: Store,
    /// Of the partitions in the store.
    next_offsets: HashMap<i32, i64>,
    /// By partition and offset, for the polled records that are not simply delivered.
    outcomes: HashMap<(i32, i64), (Delivery, Option<ProducerRecord>)>,
}

impl<'a> Writers<'a> {
    pub(super) fn new(task: &'a Task, topic: &'a Topic) -> Writers<'a> {
        let store = Store::new(task.pipelines.backend.clone());
        Writers { task, topic, store, next_offsets: HashMap::new(), outcomes: HashMap::new() }
    }

    /// Before a seek.
    pub(super) fn clear(&mut self) {
        *self = Writers::new(self.task, self.topic);
    }

    /// Decides about polled records. Cancellation safe.
    pub(super) async fn prepare(&mut self, records: &[ConsumerRecord]) -> Result<()> {
        let image = self.task.server.image();
        let running = image.statements().filter(|it| it.topics.as_ref().is_some_and(|it| it.output == self.topic.id));
        let lineages: Lineages =
            running.flat_map(|it| it.lineage.iter().chain([&it.number]).map(|&number| (number, it.number))).collect();
        for run in records.chunk_by(|one, next| one.partition == next.partition) {
            let has_header = |it: &ConsumerRecord| it.header(WRITER_HEADER).or(it.header(IF_WRITTEN_HEADER)).is_some();
            let mut undecided = run.iter().filter(|it| it.value.is_none() || has_header(it));
            let Some(first) = undecided.next() else { continue };
            let (partition, offsets) =
                (first.partition, first.offset..undecided.next_back().unwrap_or(first).offset + 1);
            if self.next_offsets.contains_key(&partition)
                || run.iter().any(has_header)
                || self.has_rival(partition, offsets.clone(), &lineages).await?
            {
                self.read(partition, offsets, &lineages).await?;
            }
        }
        Ok(())
    }

    /// What to do with a prepared record, and a repair to commit before its position.
    pub(super) fn take(&mut self, record: &ConsumerRecord) -> (Delivery, Option<ProducerRecord>) {
        if self.outcomes.is_empty() {
            return Default::default();
        }
        self.outcomes.remove(&(record.partition, record.offset)).unwrap_or_default()
    }

    async fn batches(&self, partition: i32, offset: i64) -> Result<(Vec<Bytes>, i64)> {
        let read = records_from(&self.task.server, GroupId { topic_id: self.topic.id, partition }, offset).await;
        read.map_err(unavailable)?.ok_or_else(|| unavailable("a partition ends before its polled records"))
    }

    /// Whether a pipeline has written among these offsets while another one runs.
    async fn has_rival(&self, partition: i32, mut offsets: std::ops::Range<i64>, lineages: &Lineages) -> Result<bool> {
        while !lineages.is_empty() && !offsets.is_empty() {
            let batches;
            (batches, offsets.start) = self.batches(partition, offsets.start).await?;
            for batch in batches {
                let writer = pipeline_of_producer(BatchHeader::parse(&batch).map_err(unavailable)?.producer_id);
                if writer.is_some_and(|writer| lineages.values().any(|it| Some(it) != lineages.get(&writer))) {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// Applies the records up to the end of `polled`, and keeps the outcomes of those.
    async fn read(&mut self, partition: i32, polled: std::ops::Range<i64>, lineages: &Lineages) -> Result<()> {
        let (mut next, mut stored) = (*self.next_offsets.entry(partition).or_default(), Vec::new());
        while next < polled.end {
            let (batches, end) = self.batches(partition, next).await?;
            for batch in batches {
                let producer_id = BatchHeader::parse(&batch).map_err(unavailable)?.producer_id;
                for record in records::records(&batch, BATCH_BYTES_MAX).map_err(unavailable)? {
                    let record = record.map_err(unavailable)?;
                    let Some(key) = record.key.filter(|_| (next..polled.end).contains(&record.offset)) else {
                        continue;
                    };
                    let (group, headers) = (Group { table: partition.unsigned_abs(), key: &key }, &record.headers);
                    let write = Write {
                        offset: record.offset,
                        writer: writer_of(producer_id, headers),
                        value: record.value,
                        repairs: header_number(headers, REPAIRS_HEADER)
                            .filter(|_| pipeline_of_producer(producer_id).is_none()),
                        needs_row: headers.iter().any(|it| &*it.key == IF_WRITTEN_HEADER),
                    };
                    let mut state = match self.store.get(group, &[], &mut stored).map_err(spill_error)? {
                        true => KeyState::decode(&stored[..]).map_err(unreadable)?,
                        false => KeyState::default(),
                    };
                    let (delivery, needs_repair) = state.apply(write, lineages);
                    self.store.put(group, &[], &state.encode_to_vec()).map_err(spill_error)?;
                    if self.store.needs_maintenance() {
                        self.store.maintain().map_err(spill_error)?;
                    }
                    if record.offset >= polled.start && delivery != Delivery::Unchanged {
                        let repair = needs_repair.then(|| state.repair(self.topic, partition, key));
                        self.outcomes.insert((partition, record.offset), (delivery, repair));
                    }
                }
            }
            next = end.min(polled.end);
            self.next_offsets.insert(partition, next);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each write is a pipeline and its value. A repair is appended `delay` records after its cause.
    fn run(writes: &[(u64, Option<u8>)], delay: usize) -> (Option<Bytes>, Option<Bytes>) {
        let write = |writer, value, repairs| Write { offset: 0, writer, value, repairs, needs_row: false };
        let mut log =
            Vec::from_iter(writes.iter().map(|&(it, value)| write(Some(it), value.map(|it| vec![it].into()), None)));
        let (mut state, mut target, mut last, mut offset) = (KeyState::default(), None, None, 0);
        while !log.is_empty() {
            let record = Write { offset, ..log.remove(0) };
            (last, offset) = (record.value.clone(), offset + 1);
            let (delivery, needs_repair) = state.apply(record, &[(1, 1), (2, 2)].into());
            match delivery {
                Delivery::Unchanged => target.clone_from(&last),
                Delivery::Replaced(value) => target = Some(value),
                Delivery::Skipped => {}
            }
            if needs_repair {
                let row = state.rows.last();
                let repair = write(row.and_then(|it| it.writer), row.map(|it| it.value.clone()), state.last_offset);
                log.insert(delay.min(log.len()), repair);
            }
        }
        (target, last)
    }

    #[test]
    fn a_repair_restores_the_row_of_a_pipeline_that_has_ended() {
        let (mut state, row, running) = (KeyState::default(), Some(Bytes::from("b")), [(1, 1)].into());
        let write =
            |offset, writer, value, repairs| Write { offset, writer: Some(writer), value, repairs, needs_row: false };
        state.apply(write(0, 2, row.clone(), None), &running);
        state.apply(write(1, 1, None, None), &running);
        assert_eq!(state.apply(write(2, 2, row, Some(1)), &running), (Delivery::Unchanged, false));
    }

    #[test]
    fn the_target_and_the_last_record_have_the_latest_row_that_a_pipeline_still_has() {
        for (choices, delay) in (0..4_u32.pow(6)).flat_map(|it| [(it, 0), (it, 1), (it, 3)]) {
            let write = |at: u8| (u64::from(choices >> (2 * at) & 1) + 1, (choices >> (2 * at) & 2 == 0).then_some(at));
            let writes = Vec::from_iter((0..6).map(write));
            let latest = [1, 2].map(|writer| writes.iter().rfind(|it| it.0 == writer).and_then(|it| it.1));
            let expected = latest.into_iter().max().flatten().map(|it| Bytes::from(vec![it]));
            assert_eq!(run(&writes, delay), (expected.clone(), expected), "{writes:?}, delay {delay}");
        }
    }
}
