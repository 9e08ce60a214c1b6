//! The position of a task, and the transactions that change it.
//!
//! A producer writes only from the position that was read after it had fenced all others. So even two
//! brokers that both run a task never commit the same records twice.

use bytes::Bytes;
use leat_client::{Producer, ProducerRecord, TopicPartition};
use leat_connector_api::{Error, Reporter, Result};
use leat_metadata::CONNECTOR_STATE_TOPIC;
use leat_protocol::Uuid;
use prost::Message;

use crate::clients::unavailable;
use crate::task::{BACKOFF_MAX, BACKOFF_MIN, Task};

/// The search for a task's last record starts this far before the end of the partition.
const SEARCH_OFFSETS_MIN: i64 = 1024;

/// A value of the state topic (docs/internals/disk.md, "Positions of connectors").
#[derive(Clone, PartialEq, Message)]
struct State {
    /// Random. It reveals whether a commit without a response has taken effect.
    #[prost(fixed64, tag = "1")]
    commit_id: u64,
    #[prost(bytes = "bytes", tag = "2")]
    position: Bytes,
}

pub(crate) struct StateLog<'a> {
    task: &'a Task,
    key: Bytes,
    state: State,
    /// Of the task's partition, when `state` was read.
    leader_epoch: Option<i32>,
    /// Absent during a transaction, so that one that fails or is cancelled makes `state` be read again.
    producer: Option<Producer>,
}

impl<'a> StateLog<'a> {
    pub(crate) fn new(task: &'a Task) -> StateLog<'a> {
        StateLog { task, key: task.id.to_string().into(), state: State::default(), leader_epoch: None, producer: None }
    }

    pub(crate) fn position(&self) -> Bytes {
        self.state.position.clone()
    }

    /// Of the task's partition, when the position was read.
    pub(crate) fn leader_epoch(&self) -> Option<i32> {
        self.leader_epoch
    }

    /// Brings the position up to date.
    pub(crate) async fn open(&mut self) -> Result<()> {
        if self.producer.is_none() || self.confirm_ownership().await.is_err() {
            self.close();
            self.producer = Some(self.take_over().await?);
        }
        Ok(())
    }

    pub(crate) fn close(&mut self) {
        self.producer = None;
    }

    /// Fails if another broker may have run the task since the position was read.
    pub(crate) async fn confirm_ownership(&self) -> Result<()> {
        if Some(self.confirm_leadership().await?.0) == self.leader_epoch { Ok(()) } else { Err(moved()) }
    }

    /// Returns the leader epoch and the end offset, once a majority has confirmed that this broker leads.
    async fn confirm_leadership(&self) -> Result<(i32, i64)> {
        let Task { server, group, .. } = self.task;
        let partition = server.partition_of(*group).ok_or_else(moved)?;
        server.shard(&partition).open(&partition).await;
        let (leader, epoch) = partition.leader();
        let end_offset = self.task.end_offset(*group).await?;
        if leader == server.node_id && partition.leader() == (leader, epoch) {
            Ok((epoch, end_offset))
        } else {
            Err(moved())
        }
    }

    async fn take_over(&mut self) -> Result<Producer> {
        // The first check only keeps a deposed task from disturbing its successor.
        self.confirm_leadership().await?;
        let producer = self.task.producer().await?;
        let (leader_epoch, end_offset) = self.confirm_leadership().await?;
        (self.state, self.leader_epoch) = (self.read(end_offset).await?, Some(leader_epoch));
        Ok(producer)
    }

    /// Searches backwards, since a busy partition has many records that are not yet compacted.
    async fn read(&self, mut end: i64) -> Result<State> {
        let partition = TopicPartition::new(CONNECTOR_STATE_TOPIC, self.task.group.partition);
        let (mut value, mut count) = (None, SEARCH_OFFSETS_MIN);
        while value.is_none() && end > 0 {
            let start = (end - count).max(0);
            let scan = self.task.scan(partition.clone(), start..end, |record| {
                if record.key.as_ref() == Some(&self.key) {
                    value = Some(record.value.unwrap_or_default());
                }
                Ok(())
            });
            scan.await?;
            (end, count) = (start, count.saturating_mul(16));
        }
        // From a slice, so that the position does not pin the fetch response.
        State::decode(value.as_deref().unwrap_or_default()).map_err(unreadable)
    }

    /// Commits records and a position exactly once. Fails only if another broker has committed first.
    pub(crate) async fn commit(&mut self, records: &[ProducerRecord], position: Bytes) -> Result<()> {
        self.replace(records, State { commit_id: Uuid::new_v4().as_u64_pair().1, position }).await
    }

    pub(crate) async fn delete(&mut self) -> Result<()> {
        self.replace(&[], State::default()).await
    }

    async fn replace(&mut self, records: &[ProducerRecord], next: State) -> Result<()> {
        let (previous_id, mut backoff, mut failures) = (self.state.commit_id, BACKOFF_MIN, 0_u64);
        while self.state.commit_id != next.commit_id {
            if self.state.commit_id != previous_id {
                return Err(moved());
            }
            let result = match self.producer.take() {
                Some(producer) => self.transact(producer, records, &next).await.map_err(unavailable),
                None => self.open().await,
            };
            if let Err(error) = result {
                // One failure is normal, as after the transactional id of an idle task has expired.
                failures += 1;
                if failures > 1 {
                    self.task.status.retrying(&error.to_string());
                }
                tokio::time::sleep(backoff).await;
                backoff = BACKOFF_MAX.min(backoff * 2);
            }
        }
        if failures > 1 && self.task.status.has_run() {
            self.task.status.running();
        }
        Ok(())
    }

    async fn transact(
        &mut self,
        producer: Producer,
        records: &[ProducerRecord],
        next: &State,
    ) -> std::result::Result<(), leat_client::Error> {
        let state = ProducerRecord {
            key: Some(self.key.clone()),
            value: (next.commit_id != 0).then(|| next.encode_to_vec().into()),
            ..ProducerRecord::to(CONNECTOR_STATE_TOPIC).partition(self.task.group.partition)
        };
        producer.begin_transaction()?;
        // The commit fails unless every record was delivered.
        for record in records.iter().chain([&state]) {
            if producer.try_send(record).is_err() {
                drop(producer.send(record.clone()).await?);
            }
        }
        producer.commit_transaction().await?;
        (self.state, self.producer) = (next.clone(), Some(producer));
        Ok(())
    }
}

pub(crate) fn moved() -> Error {
    Error::transient("the connector is moving to another broker")
}

pub(crate) fn unreadable(error: prost::DecodeError) -> Error {
    Error::Transient(format!("its position in {CONNECTOR_STATE_TOPIC} is unreadable ({error}); create the table again"))
}
