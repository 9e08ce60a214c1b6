//! Offset lookups. The partitions do not have to be assigned to the consumer.

use std::collections::HashMap;

use leat_protocol::messages::{OffsetForLeaderEpochRequest, OffsetForLeaderPartition, OffsetForLeaderTopic};

use crate::cluster::{Cluster, ConnectionKind};
use crate::leaders::{self, LeaderResults, PartitionQuery};
use crate::offsets::{self, Query};
use crate::{Consumer, Error, IsolationLevel, TopicPartition};

impl Consumer {
    /// Returns the consumer's `isolation.level`, which decides where its logs end.
    pub fn isolation_level(&self) -> IsolationLevel {
        self.inner.config.isolation_level
    }

    /// Returns the log start offsets of these partitions.
    ///
    /// # Errors
    /// The offsets could not be fetched within `default.api.timeout.ms`.
    pub async fn beginning_offsets(
        &self,
        partitions: &[TopicPartition],
    ) -> Result<HashMap<TopicPartition, i64>, Error> {
        self.list_offsets(partitions, Query::EARLIEST).await
    }

    /// Returns the end offsets of these partitions: the offsets after their last records, or the
    /// last stable offsets with `read_committed`.
    ///
    /// # Errors
    /// The offsets could not be fetched within `default.api.timeout.ms`.
    pub async fn end_offsets(&self, partitions: &[TopicPartition]) -> Result<HashMap<TopicPartition, i64>, Error> {
        self.list_offsets(partitions, Query::LATEST).await
    }

    /// Whether each log has, or has had, a record with this offset and leader epoch.
    #[doc(hidden)]
    pub async fn are_in_history(&self, records: Vec<(TopicPartition, (i64, i32))>) -> Result<bool, Error> {
        let cluster = &self.inner.cluster;
        let send = |leader, items| check_history(cluster, leader, items);
        let results = leaders::query_leaders(cluster, "checking the epoch", records, self.api_timeout(), send).await;
        results.into_iter().try_fold(true, |all, (_, _, result)| Ok(result? && all))
    }

    async fn list_offsets(
        &self,
        partitions: &[TopicPartition],
        query: Query,
    ) -> Result<HashMap<TopicPartition, i64>, Error> {
        let queries = partitions.iter().map(|partition| (partition.clone(), query)).collect();
        let listed =
            offsets::list_all(&self.inner.cluster, queries, self.inner.config.isolation_level, self.api_timeout())
                .await?;
        Ok(listed.into_iter().map(|(partition, listed)| (partition, listed.offset)).collect())
    }

    /// Returns, for each partition, the offset and timestamp of the first record whose timestamp is
    /// at or after the given one, or `None` if there is no such record.
    ///
    /// # Errors
    /// The offsets could not be fetched within `default.api.timeout.ms`.
    pub async fn offsets_for_times(
        &self,
        timestamps: &[(TopicPartition, i64)],
    ) -> Result<HashMap<TopicPartition, Option<(i64, i64)>>, Error> {
        let queries = timestamps.iter().map(|(partition, time)| (partition.clone(), Query::at(*time))).collect();
        let listed =
            offsets::list_all(&self.inner.cluster, queries, self.inner.config.isolation_level, self.api_timeout())
                .await?;
        let offset_and_timestamp =
            |listed: offsets::OffsetInfo| (listed.offset >= 0).then_some((listed.offset, listed.timestamp));
        Ok(listed.into_iter().map(|(partition, listed)| (partition, offset_and_timestamp(listed))).collect())
    }
}

async fn check_history(
    cluster: &Cluster,
    leader: i32,
    items: Vec<PartitionQuery<(i64, i32)>>,
) -> Result<LeaderResults<bool>, Error> {
    let connection = cluster.connection(leader, ConnectionKind::General).await?;
    let mut results = LeaderResults::new();
    for PartitionQuery { partition, query: (offset, epoch), leader_epoch } in items {
        let partitions = vec![OffsetForLeaderPartition {
            partition: partition.partition,
            current_leader_epoch: leader_epoch,
            leader_epoch: epoch,
        }];
        let topics = vec![OffsetForLeaderTopic { topic: partition.topic.clone(), partitions }];
        let request = OffsetForLeaderEpochRequest { replica_id: -1, topics };
        let response = connection.call(&request, cluster.config().request_timeout).await?;
        if let Some(end) = response.topics.first().and_then(|topic| topic.partitions.first()) {
            let result = Error::check(end.error_code, None, || format!("OffsetForLeaderEpoch for {partition}"));
            results.insert(partition, result.map(|()| end.leader_epoch == epoch && offset < end.end_offset));
        }
    }
    Ok(results)
}
