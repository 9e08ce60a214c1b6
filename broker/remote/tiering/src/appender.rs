//! Appends batches from the object store or another cluster to a partition that rejects other writers. A batch is
//! appended only at its own offset, so an attempt that is repeated or late has no effect.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::BytesMut;
use leat_node::append::gap;
use leat_node::partition::Partition;
use leat_node::server::Server;
use leat_node::shard::{ReplicaCommand, Ticket};
use leat_protocol::records::{self, BatchError, BatchHeader};
use leat_replica::{Acks, ProposalOutcome};
use tokio::sync::oneshot;

/// Limits on the batches that are proposed and not yet committed.
const IN_FLIGHT_BYTES_MAX: usize = 8 << 20;
const IN_FLIGHT_BATCHES_MAX: usize = 4096;

/// The low byte of a batch's attributes, and two of its flags (docs/internals/disk.md).
const ATTRIBUTES_LOW_BYTE: usize = 22;
const TRANSACTIONAL: u8 = 0x10;
const HAS_DELETE_HORIZON: u8 = 0x40;
/// Producer id, producer epoch and base sequence. Each is -1 in a batch without a producer.
const PRODUCER_FIELDS: std::ops::Range<usize> = 43..57;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The leader cannot append for now. A later attempt continues.
    #[error("{0}")]
    Interrupted(String),
    #[error("{0}")]
    Inconsistent(String),
    #[error(transparent)]
    Batch(#[from] BatchError),
}

pub type Result<T> = std::result::Result<T, Error>;

/// Proposes consecutive batches without waiting for each.
#[derive(Debug)]
pub struct Appender<'a> {
    server: &'a Server,
    pub partition: Arc<Partition>,
    /// Its batches are rejected once the topic is promoted.
    pub is_mirror: bool,
    /// The log start of the source, which can lie within a batch.
    log_start: i64,
    is_trimmed: bool,
    next_offset: i64,
    in_flight: VecDeque<(usize, oneshot::Receiver<ProposalOutcome>)>,
    in_flight_bytes: usize,
}

impl<'a> Appender<'a> {
    pub async fn start(server: &'a Server, partition: &Arc<Partition>, log_start: i64) -> Result<Self> {
        // Commit whatever an earlier attempt has left in the log, to learn where that ends.
        let next_offset = appended_offset(server.shard(partition).trim(partition, 0).await)?;
        let (in_flight, is_trimmed) = (VecDeque::new(), log_start == 0);
        let partition = partition.clone();
        Ok(Appender {
            server,
            partition,
            is_mirror: false,
            log_start,
            is_trimmed,
            next_offset,
            in_flight,
            in_flight_bytes: 0,
        })
    }

    pub fn next_offset(&self) -> i64 {
        self.next_offset
    }

    /// Trims the log to `offset` once it has reached that, if the source was trimmed further.
    pub(crate) fn raise_log_start(&mut self, offset: i64) {
        if offset > self.log_start {
            (self.log_start, self.is_trimmed) = (offset, false);
        }
    }

    pub async fn skip_to(&mut self, offset: i64) -> Result<()> {
        while self.next_offset < offset {
            self.append(gap(self.next_offset, offset)?).await?;
        }
        Ok(())
    }

    pub async fn append(&mut self, batch: BytesMut) -> Result<()> {
        let (header, len) = (BatchHeader::parse(&batch)?, batch.len());
        if header.base_offset != self.next_offset || header.next_offset() <= header.base_offset {
            let (offset, expected) = (header.base_offset, self.next_offset);
            return Err(Error::Inconsistent(format!("a batch is at offset {offset}, expected {expected}")));
        }
        if self.partition.is_disk_full() || self.server.env.is_reserve_released() {
            return Err(Error::Interrupted(format!("the disk of broker {} is full", self.server.node_id)));
        }
        let (mut ticket, outcome) = Ticket::new();
        (ticket.keeps_offset, ticket.is_mirrored) = (true, self.is_mirror);
        let (first_sequence_max, marker_check, acks) = (None, None, Acks::All);
        let proposal = ReplicaCommand::Propose { batch, header, first_sequence_max, marker_check, acks, ticket };
        self.server.shard(&self.partition).send_to(&self.partition, proposal);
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

    /// Waits for all proposals.
    pub async fn flush(&mut self) -> Result<()> {
        while !self.in_flight.is_empty() {
            self.wait_for_oldest().await?;
        }
        Ok(())
    }

    /// Waits for all proposals, and then advances the log start to that of the source.
    pub async fn trim(&mut self) -> Result<()> {
        self.flush().await?;
        self.is_trimmed = true;
        let offset = self.log_start.min(self.next_offset);
        appended_offset(self.server.shard(&self.partition).trim(&self.partition, offset).await).map(drop)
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

/// A copy of a checked batch without its producer and transaction: this cluster may have given the
/// producer id to another client.
pub fn without_producer(header: &BatchHeader, batch: &[u8]) -> BytesMut {
    without_flags(header, batch, TRANSACTIONAL)
}

/// Likewise for a batch of another cluster, whose tombstones get the whole `delete.retention.ms` here.
pub fn without_producer_and_horizon(header: &BatchHeader, batch: &[u8]) -> BytesMut {
    without_flags(header, batch, TRANSACTIONAL | HAS_DELETE_HORIZON)
}

fn without_flags(header: &BatchHeader, batch: &[u8], flags: u8) -> BytesMut {
    let mut batch = BytesMut::from(batch);
    batch[ATTRIBUTES_LOW_BYTE] &= !flags;
    batch[PRODUCER_FIELDS].fill(0xFF);
    // This recomputes the checksum.
    records::set_max_timestamp(&mut batch, header.max_timestamp);
    batch
}
