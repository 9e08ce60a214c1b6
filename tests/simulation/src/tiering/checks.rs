//! The invariants of a tiered log.

use bytes::Bytes;
use leat_protocol::records::{BatchHeader, split};
use leat_storage::{Error, LogReader};

use super::world::World;

impl World {
    /// Replicas have the same list and log start at the same applied index, and the list has only
    /// chunks that were uploaded and acknowledged.
    pub(super) fn check_list(&mut self, node_index: usize) -> Result<(), String> {
        let node = &self.nodes[node_index];
        let Some(replica) = &node.replica else { return Ok(()) };
        let (state, applied) = ((node.log_start, replica.remote().clone()), replica.applied());
        if *self.states.entry(applied).or_insert_with(|| state.clone()) != state {
            return Err(format!("node {node_index} has {state:?} at entry {applied}, not {:?}", self.states[&applied]));
        }
        match replica.remote().chunks().last() {
            Some(chunk) if !self.store.contains(chunk) => Err(format!("{chunk:?} is listed and not in the store")),
            Some(chunk) if self.orphans.contains(&chunk.name()) => Err(format!("the orphan {chunk:?} is listed")),
            _ => Ok(()),
        }
    }

    /// Reads a replica from its log start like a consumer. It gets every committed batch in order,
    /// up to the end or an error of the store.
    pub(super) fn check_records(&mut self, node_index: usize) -> Result<(), String> {
        let node = &self.nodes[node_index];
        let (Some(replica), Some(reader)) = (&node.replica, node.disk.reader()) else { return Ok(()) };
        let (start, end) = (reader.log_start_offset(), replica.applied_end_offset());
        let remote_end = reader.remote().chunks().last().map_or(start, |last| last.end_offset.max(start));
        if start > node.log_start || reader.local_start_offset() > remote_end {
            return Err(format!("node {node_index} has lost records: it starts at {start}, and has {reader:?}"));
        }
        let mut batches = Vec::new();
        let is_complete = match self.read(&reader, start, end, &mut batches) {
            Ok(()) => true,
            Err(Error::Remote { .. }) if !self.faults_disabled => false,
            Err(error) => return Err(format!("node {node_index} cannot be read: {error}")),
        };
        let expected =
            self.ledger.committed_between(start, end).take(if is_complete { usize::MAX } else { batches.len() });
        if !batches.iter().eq(expected) || reader.is_corrupt() {
            return Err(format!("node {node_index} returns other batches than were committed in {start}..{end}"));
        }
        for header in batches.iter().filter_map(|batch| BatchHeader::parse(batch).ok()) {
            let (epoch, end_offset) = reader.epoch_end_offset(header.partition_leader_epoch, end);
            if epoch != header.partition_leader_epoch || end_offset < header.next_offset() {
                return Err(format!("node {node_index} has lost the epoch of offset {}", header.base_offset));
            }
        }
        if reader.is_remote(start) {
            self.count(if is_complete { "remote reads" } else { "failed reads" });
        }
        Ok(())
    }

    fn read(&self, reader: &LogReader, mut from: i64, until: i64, batches: &mut Vec<Bytes>) -> Result<(), Error> {
        let mut pins = Vec::new();
        while from < until {
            let slice = match reader.read(from, until, 4000, true) {
                Err(Error::NotCached(download)) => {
                    self.store.complete_reads();
                    pins.push(download.wait()?);
                    continue;
                }
                slice => slice?,
            };
            for range in &slice.ranges {
                batches.extend(split(&range.read_to_bytes()?).map(|batch| batch.expect("a whole batch").1));
            }
            assert!(slice.next_offset > from, "a read at offset {from} of {until} returned nothing");
            from = slice.next_offset;
        }
        drop(pins);
        Ok(())
    }
}
