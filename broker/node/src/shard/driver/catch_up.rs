//! Reads entries that a follower is missing and that are no longer in memory.

use std::sync::Arc;

use bytes::Bytes;
use leat_replica::{Event, ReadRequest};

use super::{OpenReplica, Phase, ReplicaDriver, ShardIo};
use crate::partition::Partition;
use crate::shard::Command;
use leat_disk::Slot;

impl OpenReplica {
    /// Reads entries on the pool. Reads that only learners need are throttled, so that many new
    /// replicas do not slow down the others.
    pub(super) fn read(&mut self, partition: &Arc<Partition>, slot: Slot, request: ReadRequest, io: &ShardIo<'_>) {
        // Raft repeats the request with every heartbeat.
        if !self.reads_in_flight.insert(request.first_index) {
            return;
        }
        // Metadata reads are never throttled, because everything else depends on the metadata.
        let is_throttled = self.machine.is_none() && self.replica.only_learners_need(request.first_index);
        let throttle = is_throttled.then(|| io.context.catch_up_throttle.clone());
        let (partition, sender, pool) = (partition.clone(), io.sender.clone(), io.context.pool.clone());
        let read_throttle = throttle.clone();
        let read = move || {
            let frames = read_entry_frames(&partition, &request);
            if let Some(throttle) = read_throttle {
                throttle.record(frames.iter().flatten().map(|frame| frame.len() as u64).sum());
            }
            // The shard outlives the pool's work for it.
            let _ = sender.send(Command::EntriesRead { slot, request, frames });
        };
        match throttle {
            None => pool.spawn(read),
            Some(throttle) => drop(tokio::task::spawn_local(async move {
                throttle.ready().await;
                pool.spawn(read);
            })),
        }
    }
}

impl ReplicaDriver {
    /// Passes the entries to Raft. If the read failed, Raft requests them again.
    pub(in crate::shard) fn on_read(&mut self, request: ReadRequest, frames: Option<Vec<Bytes>>) {
        if let Phase::Open(open_replica) = &mut self.phase {
            open_replica.reads_in_flight.remove(&request.first_index);
        }
        if let Some(frames) = frames {
            self.step(Event::Read { request, frames });
        }
    }
}

fn read_entry_frames(partition: &Partition, request: &ReadRequest) -> Option<Vec<Bytes>> {
    let read = partition.reader()?.read_local_entries(request.first_index, request.end_index, request.bytes_max);
    // A throttled read can outlive a replica that has moved away.
    if let Err(error) = &read
        && !partition.is_removed()
    {
        tracing::warn!(partition = %partition.dir_name(), first = request.first_index, %error, "cannot read entries for a follower");
    }
    read.ok()
}
