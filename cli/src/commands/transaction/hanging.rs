//! Finds the transactions that are open in a partition, and that no coordinator will end.

use std::collections::BTreeSet;

use leat_client::{Admin, ProducerState, TopicPartition, TransactionFilter};

use crate::terminal::error::{Error, Result};

const STATE_TOPIC: &str = "__transaction_state";
const PARTITIONS_PER_CALL: usize = 500;

pub(super) type OpenTransaction = (TopicPartition, ProducerState);

/// The partitions of a topic, or of all topics.
pub(super) async fn partitions(admin: &Admin, topic: Option<&str>) -> Result<Vec<TopicPartition>> {
    let listed = if topic.is_none() { admin.list_topics().await? } else { Vec::new() };
    let names: Vec<&str> = listed.iter().map(|it| &*it.name).filter(|name| *name != STATE_TOPIC).chain(topic).collect();
    let mut partitions = Vec::new();
    for described in admin.describe_topics(&names).await? {
        let described = described?;
        let indexes = described.partitions.iter().map(|it| it.partition);
        partitions.extend(indexes.map(|partition| TopicPartition { topic: described.name.clone(), partition }));
    }
    Ok(partitions)
}

pub(super) async fn open_in(admin: &Admin, partitions: &[TopicPartition]) -> Result<Vec<OpenTransaction>> {
    let mut open = Vec::new();
    for chunk in partitions.chunks(PARTITIONS_PER_CALL) {
        for (partition, producers) in chunk.iter().zip(admin.describe_producers(chunk).await) {
            let producers = producers?.into_iter().filter(|producer| producer.transaction_start.is_some());
            open.extend(producers.map(|producer| (partition.clone(), producer)));
        }
    }
    Ok(open)
}

/// Those of the open transactions that hang.
pub(super) async fn among(admin: &Admin, mut open: Vec<OpenTransaction>) -> Result<Vec<OpenTransaction>> {
    if open.is_empty() {
        return Ok(open);
    }
    check_coordinators(admin).await?;
    let producer_ids = open.iter().map(|(_, producer)| producer.producer_id).collect();
    let listed = admin.list_transactions(&TransactionFilter { producer_ids, ..TransactionFilter::default() }).await?;
    let ids: Vec<&str> = listed.iter().map(|listing| &*listing.transactional_id).collect();
    for known in admin.describe_transactions(&ids).await {
        let known = known?;
        open.retain(|(partition, it)| it.producer_id != known.producer_id || !known.partitions.contains(partition));
    }
    // No coordinator knows a transaction that has ended meanwhile either.
    let partitions: BTreeSet<_> = open.iter().map(|(partition, _)| partition.clone()).collect();
    let still_open = open_in(admin, &Vec::from_iter(partitions)).await?;
    open.retain(|transaction| still_open.contains(transaction));
    Ok(open)
}

/// A listing silently omits the transactions of a coordinator that is offline.
async fn check_coordinators(admin: &Admin) -> Result<()> {
    for described in admin.describe_topics(&[STATE_TOPIC]).await? {
        let partitions = match described.map_err(Error::from) {
            Err(Error::NotFound(_)) => continue,
            described => described?.partitions,
        };
        if let Some(offline) = partitions.iter().find(|partition| partition.leader.is_none()) {
            return Err(Error::Failed(format!(
                "{STATE_TOPIC}-{} has no leader, and may have committed an open transaction: start its brokers, or \
                 run `leat topic recover`",
                offline.partition
            )));
        }
    }
    Ok(())
}
