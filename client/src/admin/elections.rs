//! Elections of partition leaders.

use leat_protocol::messages::elect_leaders::{ALLOW_EMPTY, DRY_RUN, PREFERRED, UNCLEAN};
use leat_protocol::messages::{ElectLeadersRequest, ElectLeadersResponse, TopicPartitions};

use super::{Admin, To, by_topic, controller_answered, item, missing};
use crate::{Error, TopicPartition};

/// Which replica becomes the leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Election {
    /// The first one in the partition's list of replicas, if it is in sync.
    Preferred,
    /// Any live replica, if none in sync is left. Records that it lacks are lost.
    Unclean,
}

/// Options of [`Admin::recover_partitions`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[must_use]
pub struct PartitionRecovery {
    dry_run: bool,
    allow_empty: bool,
}

impl PartitionRecovery {
    /// Changes nothing, and only reports what would be lost.
    pub fn dry_run(self, dry_run: bool) -> Self {
        Self { dry_run, ..self }
    }

    /// Lets a partition begin again at offset 0 if no live replica has a log.
    pub fn allow_empty(self, allow_empty: bool) -> Self {
        Self { allow_empty, ..self }
    }
}

impl Admin {
    /// Elects the leaders of these partitions, in the order asked; `None`: of all partitions that need it. In Leat, an
    /// [unclean](Election::Unclean) election is a [forced recovery](Admin::recover_partitions).
    ///
    /// # Errors
    /// No broker answered within `default.api.timeout.ms`, or refused all. Each partition has its own result: `ELECTION_NOT_NEEDED` if its leader
    /// is the right one already.
    pub async fn elect_leaders(
        &self,
        election: Election,
        partitions: Option<&[TopicPartition]>,
    ) -> Result<Vec<(TopicPartition, Result<(), Error>)>, Error> {
        let election_type = match election {
            Election::Preferred => PREFERRED,
            Election::Unclean => UNCLEAN,
        };
        let results = self.elect(election_type, partitions).await?;
        Ok(results.into_iter().map(|(partition, result)| (partition, result.map(drop))).collect())
    }

    /// Continues partitions that have lost the majority of their replicas, each with the longest log that a live broker
    /// has; `None`: all such partitions. Each result says what the replicas have and what is lost. Apache Kafka refuses
    /// both options.
    ///
    /// # Errors
    /// As [`Admin::elect_leaders`]. A partition that can elect a leader by itself has `ELECTION_NOT_NEEDED`, one that
    /// cannot be recovered `ELIGIBLE_LEADERS_NOT_AVAILABLE` with the reason.
    pub async fn recover_partitions(
        &self,
        recovery: PartitionRecovery,
        partitions: Option<&[TopicPartition]>,
    ) -> Result<Vec<(TopicPartition, Result<String, Error>)>, Error> {
        let flag = |is_set: bool, flag: i8| if is_set { flag } else { 0 };
        self.elect(UNCLEAN | flag(recovery.dry_run, DRY_RUN) | flag(recovery.allow_empty, ALLOW_EMPTY), partitions)
            .await
    }

    /// Returns each partition's message, if the election has succeeded.
    async fn elect(
        &self,
        election_type: i8,
        partitions: Option<&[TopicPartition]>,
    ) -> Result<Vec<(TopicPartition, Result<String, Error>)>, Error> {
        let topic = |(topic, partitions)| TopicPartitions { topic, partitions };
        let request = ElectLeadersRequest {
            election_type,
            topic_partitions: partitions.map(|partitions| by_topic(partitions).map(topic).collect()),
            timeout_ms: self.timeout_ms(),
        };
        let check = |response: &ElectLeadersResponse| {
            let partitions = response.replica_election_results.iter().flat_map(|topic| &topic.partition_result);
            controller_answered(partitions.map(|partition| partition.error_code).chain([response.error_code]))?;
            Error::check(response.error_code, None, || "ElectLeaders".to_owned())
        };
        let response = self.call(To::Controller, &request, check).await?;
        let mut results = Vec::new();
        for topic in response.replica_election_results {
            for answer in topic.partition_result {
                let partition = TopicPartition { topic: topic.topic.clone(), partition: answer.partition_id };
                let result = item(answer.error_code, &answer.error_message, || format!("election in {partition}"));
                results.push((partition, result.map(|()| answer.error_message.as_deref().unwrap_or("").to_owned())));
            }
        }
        let Some(asked) = partitions else { return Ok(results) };
        let one = |partition: &TopicPartition| {
            let found = results.iter().find(|(answered, _)| answered == partition).cloned();
            found.unwrap_or_else(|| (partition.clone(), missing("ElectLeaders", partition)))
        };
        Ok(asked.iter().map(one).collect())
    }
}
