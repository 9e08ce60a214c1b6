//! Appends one partition's records on its leader, from wherever its log ends.

use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;

use bytes::BytesMut;
use futures_util::StreamExt as _;
use leat_node::partition::Partition;
use leat_node::server::Server;
use leat_node::shard::{ReplicaCommand, Ticket};
use leat_protocol::records::BatchHeader;
use leat_replica::{Acks, ProposalOutcome};
use tokio::sync::oneshot;

use super::batch;
use super::source::Source;
use super::transactions::Uncommitted;
use crate::restore::{Error, Result};

/// Limits on the batches that are proposed and not yet committed.
const IN_FLIGHT_BYTES_MAX: usize = 8 << 20;
const IN_FLIGHT_BATCHES_MAX: usize = 4096;

/// Returns the partition's end offset once all its records are committed.
pub(super) async fn restore(server: &Server, source: &Source, partition: &Arc<Partition>) -> Result<i64> {
    // A partition that was added during the restore stays empty.
    let Some(entry) = usize::try_from(partition.index()).ok().and_then(|index| source.entries.get(index)) else {
        return Ok(0);
    };
    let Some(snapshot) = source.manifest.read_snapshot(&source.store, entry).await? else { return Ok(0) };
    let (log_start, end) = (snapshot.checkpoint.log_start_offset, snapshot.checkpoint.end_offset_at_applied);
    let uncommitted = Uncommitted::load(source, partition.index(), &snapshot.checkpoint).await?;
    let mut appender = Appender::start(server, partition, log_start).await?;
    let mut objects = pin!(source.batches(entry.group, &snapshot, appender.next_offset.max(log_start)));
    while appender.next_offset < end
        && let Some(batches) = objects.next().await.transpose()?
    {
        for (header, batch) in batches {
            let is_visible = header.records_count > 0 && !header.is_control() && !uncommitted.contains(&header);
            if is_visible && header.next_offset() > appender.next_offset.max(log_start) {
                appender.skip_to(header.base_offset).await?;
                appender.append(batch::without_producer(&header, &batch)).await?;
            }
        }
    }
    appender.skip_to(end).await?;
    // Also if it has no effect: the entry is applied only once all earlier ones are synced.
    appender.trim().await?;
    match appender.next_offset {
        offset if offset == end => Ok(end),
        offset => Err(Error::Inconsistent(format!("the partition ends at offset {end}, its copy at {offset}"))),
    }
}

/// Proposes consecutive batches without waiting for each.
struct Appender<'a> {
    server: &'a Server,
    partition: &'a Arc<Partition>,
    /// The log start of the source, which can lie within a batch.
    log_start: i64,
    is_trimmed: bool,
    next_offset: i64,
    in_flight: VecDeque<(usize, oneshot::Receiver<ProposalOutcome>)>,
    in_flight_bytes: usize,
}

impl<'a> Appender<'a> {
    async fn start(server: &'a Server, partition: &'a Arc<Partition>, log_start: i64) -> Result<Self> {
        // Commit whatever an earlier attempt has left in the log, to learn where that ends.
        let next_offset = appended_offset(server.shard(partition).trim(partition, 0).await)?;
        let (in_flight, is_trimmed) = (VecDeque::new(), log_start == 0);
        Ok(Appender { server, partition, log_start, is_trimmed, next_offset, in_flight, in_flight_bytes: 0 })
    }

    async fn skip_to(&mut self, offset: i64) -> Result<()> {
        while self.next_offset < offset {
            self.append(batch::gap(self.next_offset, offset)?).await?;
        }
        Ok(())
    }

    async fn append(&mut self, batch: BytesMut) -> Result<()> {
        let (header, len) = (BatchHeader::parse(&batch)?, batch.len());
        if header.base_offset != self.next_offset || header.next_offset() <= header.base_offset {
            let (offset, expected) = (header.base_offset, self.next_offset);
            return Err(Error::Inconsistent(format!("a batch is at offset {offset}, expected {expected}")));
        }
        if self.partition.is_disk_full() || self.server.env.is_reserve_released() {
            return Err(Error::Interrupted(format!("the disk of broker {} is full", self.server.node_id)));
        }
        let (mut ticket, outcome) = Ticket::new();
        ticket.keeps_offset = true;
        let (first_sequence_max, is_epoch_bumped, acks) = (None, false, Acks::All);
        let proposal = ReplicaCommand::Propose { batch, header, first_sequence_max, is_epoch_bumped, acks, ticket };
        self.server.shard(self.partition).send_to(self.partition, proposal);
        self.next_offset = header.next_offset();
        self.in_flight.push_back((len, outcome));
        self.in_flight_bytes += len;
        if !self.is_trimmed && self.next_offset >= self.log_start {
            return self.trim().await;
        }
        while self.in_flight_bytes > IN_FLIGHT_BYTES_MAX || self.in_flight.len() > IN_FLIGHT_BATCHES_MAX {
            self.wait_for_oldest().await?;
        }
        Ok(())
    }

    /// Waits for all proposals, and then advances the log start to that of the source.
    async fn trim(&mut self) -> Result<()> {
        while !self.in_flight.is_empty() {
            self.wait_for_oldest().await?;
        }
        self.is_trimmed = true;
        let offset = self.log_start.min(self.next_offset);
        appended_offset(self.server.shard(self.partition).trim(self.partition, offset).await).map(drop)
    }

    async fn wait_for_oldest(&mut self) -> Result<()> {
        let Some((len, outcome)) = self.in_flight.pop_front() else { return Ok(()) };
        self.in_flight_bytes -= len;
        appended_offset(outcome.await.unwrap_or(ProposalOutcome::NotLeader)).map(drop)
    }
}

fn appended_offset(outcome: ProposalOutcome) -> Result<i64> {
    match outcome {
        ProposalOutcome::Appended { base_offset, .. } => Ok(base_offset),
        ProposalOutcome::Rejected(_, reason) => Err(Error::Interrupted(reason)),
        _ => Err(Error::Interrupted("its leader has changed".to_owned())),
    }
}
