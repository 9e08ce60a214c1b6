//! Decides, as `leat load --append` does, whether Parquet gets the forms of release 0.3.0.

use std::time::Duration;

use leat_client::{Consumer, TopicPartition};
use leat_metadata::Topic;
use leat_metadata::acl::{Operation, Resource};

use crate::call::Call;
use crate::import::{ImportFormat, ImportParameters, ReleasedForms, has_untyped_records};

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);
const FETCH_BYTES: i32 = 1 << 20;

pub(super) async fn decide(call: &Call, topic: &Topic, parameters: &ImportParameters) -> ReleasedForms {
    if parameters.subject.is_some() || parameters.format.is_some_and(|format| format != ImportFormat::Parquet) {
        return Ok(false);
    }
    let config = call
        .configure(Consumer::builder())
        .default_api_timeout(LOOKUP_TIMEOUT)
        .allow_auto_create_topics(false)
        .fetch_max_bytes(FETCH_BYTES)
        .queued_max_kbytes(FETCH_BYTES as u32 >> 10);
    let consumer = config.build().await.map_err(|error| error.to_string())?;
    let partitions: Vec<_> =
        (0..topic.partition_count()).map(|index| TopicPartition::new(parameters.topic.as_str(), index)).collect();
    // An import does not need this permission, so it must not cause an audited denial.
    let forms = if call.permits(Operation::Read, Resource::Topic, &parameters.topic) {
        has_untyped_records(&consumer, &partitions).await.map_err(|error| error.to_string())
    } else if consumer.end_offsets(&partitions).await.is_ok_and(|ends| ends.into_iter().all(|(_, end)| end == 0)) {
        Ok(false)
    } else {
        Err("that needs the read permission".to_owned())
    };
    consumer.close().await;
    forms
}
