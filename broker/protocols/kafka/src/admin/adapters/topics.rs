//! CreateTopics, DeleteTopics and CreatePartitions.

use leat_admin::configs::ConfigValue;
use leat_admin::topics::{CreatedTopic, NewPartitions, NewTopic, TopicRef};
use leat_admin::{Error, MutationOptions, Result};
use leat_protocol::messages::create_topics::CreatableTopicConfigs;
use leat_protocol::messages::*;
use leat_protocol::{ErrorCode, Str};

use super::{Session, error_fields};

/// The first versions of CreateTopics, DeleteTopics and CreatePartitions whose clients understand
/// THROTTLING_QUOTA_EXCEEDED.
const CREATE_QUOTA_VERSION: i16 = 6;
const DELETE_QUOTA_VERSION: i16 = 5;
const PARTITIONS_QUOTA_VERSION: i16 = 3;

/// The first version whose clients know TOPIC_DELETION_DISABLED.
const DELETION_DISABLED_VERSION: i16 = 3;

pub(crate) async fn create(session: &Session<'_>, request: CreateTopicsRequest) -> CreateTopicsResponse {
    let topics: Vec<_> = request.topics.iter().map(new_topic).collect();
    let permissive_quota = session.version < CREATE_QUOTA_VERSION;
    let options = MutationOptions { validate_only: request.validate_only, permissive_quota };
    let created = session.admin.create_topics(session.caller, &topics, options).await;
    session.meter.throttle(created.throttle_time);
    let topics = created.results.into_iter().map(|(name, result)| creation_result(name, result));
    CreateTopicsResponse { topics: topics.collect(), ..Default::default() }
}

fn new_topic(topic: &CreatableTopic) -> NewTopic<'_> {
    NewTopic {
        name: &topic.name,
        partitions: topic.num_partitions,
        replication_factor: topic.replication_factor,
        assignments: topic
            .assignments
            .iter()
            .map(|assignment| (assignment.partition_index, &*assignment.broker_ids))
            .collect(),
        configs: topic.configs.iter().map(|entry| (&*entry.name, entry.value.as_deref())).collect(),
        ..Default::default()
    }
}

fn creation_result(name: &str, result: Result<CreatedTopic>) -> CreatableTopicResult {
    let ((error_code, error_message), name) = (error_fields(&result), name.into());
    let default_result =
        CreatableTopicResult { name, error_code, error_message, configs: Some(Vec::new()), ..Default::default() };
    let config = |config: ConfigValue| CreatableTopicConfigs {
        is_sensitive: config.is_sensitive(),
        name: config.name.into(),
        value: config.value.map(Str::from),
        read_only: config.read_only,
        config_source: config.source.code(),
    };
    match result {
        Err(Error::Denied(_)) => {
            CreatableTopicResult { error_message: Some("Authorization failed.".into()), ..default_result }
        }
        Err(_) => default_result,
        Ok(CreatedTopic { id, settings: None }) => CreatableTopicResult {
            topic_id: id,
            topic_config_error_code: ErrorCode::TOPIC_AUTHORIZATION_FAILED,
            ..default_result
        },
        Ok(CreatedTopic { id, settings: Some(settings) }) => CreatableTopicResult {
            topic_id: id,
            num_partitions: settings.partitions,
            replication_factor: settings.replication_factor,
            configs: Some(settings.configs().into_iter().map(config).collect()),
            ..default_result
        },
    }
}

/// Topics are identified by name up to version 5, and by name or id from version 6.
pub(crate) async fn delete(session: &Session<'_>, request: DeleteTopicsRequest) -> DeleteTopicsResponse {
    let by_name = request.topic_names.into_iter().map(|name| TopicRef { name: Some(name), id: None });
    let to_topic_ref =
        |topic: DeleteTopicState| TopicRef { name: topic.name, id: Some(topic.topic_id).filter(|id| !id.is_nil()) };
    let topics: Vec<_> = by_name.chain(request.topics.into_iter().map(to_topic_ref)).collect();
    let options = MutationOptions { validate_only: false, permissive_quota: session.version < DELETE_QUOTA_VERSION };
    let deleted = session.admin.delete_topics(session.caller, &topics, options).await;
    session.meter.throttle(deleted.throttle_time);
    let responses = deleted.results.into_iter().map(|(topic, result)| deletion_result(session.version, topic, &result));
    DeleteTopicsResponse { responses: responses.collect(), ..Default::default() }
}

fn deletion_result(version: i16, topic: TopicRef, result: &Result<()>) -> DeletableTopicResult {
    let (mut error_code, error_message) = error_fields(result);
    if error_code == ErrorCode::TOPIC_DELETION_DISABLED && version < DELETION_DISABLED_VERSION {
        error_code = ErrorCode::INVALID_REQUEST;
    }
    DeletableTopicResult { name: topic.name, topic_id: topic.id.unwrap_or_default(), error_code, error_message }
}

pub(crate) async fn create_partitions(
    session: &Session<'_>,
    request: CreatePartitionsRequest,
) -> CreatePartitionsResponse {
    let topics = request.topics.iter().map(|topic| NewPartitions {
        topic: &topic.name,
        count: topic.count,
        assignments: topic
            .assignments
            .as_ref()
            .map(|all| all.iter().map(|assignment| &*assignment.broker_ids).collect()),
    });
    let topics: Vec<_> = topics.collect();
    let permissive_quota = session.version < PARTITIONS_QUOTA_VERSION;
    let options = MutationOptions { validate_only: request.validate_only, permissive_quota };
    let created = session.admin.create_partitions(session.caller, &topics, options).await;
    session.meter.throttle(created.throttle_time);
    let results = created.results.into_iter().map(|(name, result)| {
        let (error_code, message) = error_fields(&result);
        let error_message = message.filter(|_| !matches!(result, Err(Error::Denied(_))));
        CreatePartitionsTopicResult { name: name.into(), error_code, error_message }
    });
    CreatePartitionsResponse { results: results.collect(), ..Default::default() }
}

#[cfg(test)]
mod tests {
    use leat_protocol::Uuid;

    use super::*;

    #[test]
    fn old_clients_get_invalid_request_if_deletion_is_disabled() {
        let disabled = Err(ErrorCode::TOPIC_DELETION_DISABLED.into());
        let code = |version| deletion_result(version, TopicRef::default(), &disabled).error_code;
        assert_eq!((code(2), code(5)), (ErrorCode::INVALID_REQUEST, ErrorCode::TOPIC_DELETION_DISABLED));
    }

    #[test]
    fn a_failed_or_undescribable_topic_has_no_settings() {
        let failed = creation_result("a", Err(ErrorCode::TOPIC_ALREADY_EXISTS.into()));
        assert_eq!((failed.num_partitions, failed.topic_id, failed.configs), (-1, Uuid::nil(), Some(Vec::new())));
        let hidden = creation_result("a", Ok(CreatedTopic { id: Uuid::from_u128(1), settings: None }));
        assert_eq!((hidden.error_code, hidden.num_partitions, hidden.replication_factor), (ErrorCode::NONE, -1, -1));
        assert_eq!(hidden.topic_config_error_code, ErrorCode::TOPIC_AUTHORIZATION_FAILED);
    }
}
