//! AlterPartitionReassignments, ElectLeaders, UpdateFeatures and UnregisterBroker.

use std::time::Duration;

use leat_admin::Error;
use leat_admin::elections::{ElectionType, TopicElections};
use leat_admin::features::FeatureUpdate;
use leat_admin::reassignments::TopicReassignment;
use leat_protocol::messages::elect_leaders::{ALLOW_EMPTY, DRY_RUN, PREFERRED, UNCLEAN_ELECTION};
use leat_protocol::messages::*;

use super::{Session, error_fields};

pub(crate) async fn alter_reassignments(
    session: &Session<'_>,
    request: AlterPartitionReassignmentsRequest,
) -> AlterPartitionReassignmentsResponse {
    let topics = request.topics.iter().map(|topic| TopicReassignment {
        topic: &topic.name,
        partitions: topic
            .partitions
            .iter()
            .map(|partition| (partition.partition_index, partition.replicas.as_deref()))
            .collect(),
    });
    let (topics, allow_replication_factor_change) = (Vec::from_iter(topics), request.allow_replication_factor_change);
    let result = session.admin.alter_reassignments(session.caller, &topics, allow_replication_factor_change).await;
    let (error_code, error_message) = error_fields(&result);
    let mut response = AlterPartitionReassignmentsResponse { error_code, error_message, ..Default::default() };
    let mut results = match result {
        Ok(results) => {
            response.allow_replication_factor_change = allow_replication_factor_change;
            results
        }
        // Kafka repeats the authorization error for each partition.
        Err(error @ Error::Denied(_)) => vec![Err(error); topics.iter().map(|topic| topic.partitions.len()).sum()],
        Err(_) => return response,
    }
    .into_iter();
    for topic in &request.topics {
        let partitions = topic.partitions.iter().zip(&mut results).map(|(partition, result)| {
            let (error_code, error_message) = error_fields(&result);
            ReassignablePartitionResponse { partition_index: partition.partition_index, error_code, error_message }
        });
        response
            .responses
            .push(ReassignableTopicResponse { name: topic.name.clone(), partitions: partitions.collect() });
    }
    response
}

pub(crate) async fn elect_leaders(session: &Session<'_>, request: ElectLeadersRequest) -> ElectLeadersResponse {
    let election_type = match request.election_type {
        PREFERRED => ElectionType::Preferred,
        id if id & !(DRY_RUN | ALLOW_EMPTY) == UNCLEAN_ELECTION => {
            ElectionType::Unclean { dry_run: id & DRY_RUN != 0, allow_empty: id & ALLOW_EMPTY != 0 }
        }
        _ => ElectionType::Unknown,
    };
    let topics: Option<Vec<(&str, &[i32])>> = request.topic_partitions.as_ref().map(|topics| {
        topics.iter().map(|topic_partitions| (&*topic_partitions.topic, &*topic_partitions.partitions)).collect()
    });
    let timeout = Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0));
    let result = session.admin.elect_leaders(session.caller, election_type, topics.as_deref(), timeout).await;
    let error_code = error_fields(&result).0;
    let elections = result.unwrap_or_else(|error| {
        // Kafka repeats the authorization error for each partition.
        let denied = topics.iter().flatten().filter(|_| matches!(error, Error::Denied(_)));
        let elections = denied.map(|&(topic, partitions)| TopicElections {
            topic: topic.into(),
            partitions: partitions.iter().map(|index| (*index, Err(error.clone()))).collect(),
        });
        elections.collect()
    });
    let results = elections.into_iter().map(|TopicElections { topic, partitions }| {
        let partitions = partitions.into_iter().map(|(partition_id, result)| {
            let (error_code, message) = error_fields(&result);
            // For a successful unclean election, `error_message` summarizes the lost data.
            PartitionResult {
                partition_id,
                error_code,
                error_message: result.ok().flatten().map(Into::into).or(message),
            }
        });
        ReplicaElectionResult { topic, partition_result: partitions.collect() }
    });
    ElectLeadersResponse { error_code, replica_election_results: results.collect(), ..Default::default() }
}

pub(crate) async fn update_features(session: &Session<'_>, request: UpdateFeaturesRequest) -> UpdateFeaturesResponse {
    let updates = request
        .feature_updates
        .iter()
        .map(|update| FeatureUpdate { feature: &update.feature, level: update.max_version_level });
    let result = session.admin.update_features(session.caller, &Vec::from_iter(updates), request.validate_only).await;
    let (error_code, error_message) = error_fields(&result);
    UpdateFeaturesResponse { error_code, error_message, ..Default::default() }
}

pub(crate) async fn unregister_broker(
    session: &Session<'_>,
    request: UnregisterBrokerRequest,
) -> UnregisterBrokerResponse {
    let (error_code, error_message) =
        error_fields(&session.admin.unregister_broker(session.caller, request.broker_id).await);
    UnregisterBrokerResponse { error_code, error_message, ..Default::default() }
}
