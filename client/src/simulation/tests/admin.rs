//! Retries and timeouts of admin calls.

use leat_protocol::{ApiKey, ErrorCode, Uuid};
use tokio::time::{sleep, timeout};

use crate::TopicPartition;
use crate::simulation::{Fault, PARTITIONS, Simulation, TOPIC, ms};

#[tokio::test(start_paused = true)]
async fn a_retried_delete_spares_a_topic_that_was_recreated_between_the_attempts() {
    let simulation = Simulation::start(0);
    let admin = simulation.admin().build().await.unwrap();
    simulation.inject(ApiKey::DeleteTopics, Fault::LostResponse, 1);
    let new_id = Uuid::from_u128(200);
    let recreate = async {
        sleep(ms(50)).await;
        assert_eq!(simulation.state().model.topic_id.replace(new_id), None);
    };
    let (results, ()) = tokio::join!(admin.delete_topics(&[TOPIC]), recreate);
    assert_eq!(simulation.state().model.topic_id, Some(new_id));
    let error = results.unwrap().remove(0).unwrap_err();
    assert!(error.code() == Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) && error.may_have_been_applied(), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_retried_delete_has_a_result_for_each_name() {
    let simulation = Simulation::start(0);
    let admin = simulation.admin().build().await.unwrap();
    simulation.inject(ApiKey::DeleteTopics, Fault::LostRequest, 1);
    let results = admin.delete_topics(&["absent", TOPIC]).await.unwrap();
    let codes: Vec<_> = results.into_iter().map(|result| result.map_err(|error| error.code())).collect();
    assert_eq!(codes, [Err(Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)), Ok(())]);
    assert_eq!(simulation.state().model.topic_id, None);
}

#[tokio::test(start_paused = true)]
async fn deleting_records_of_an_unknown_partition_fails_within_the_timeout() {
    let admin = Simulation::start(0).admin().default_api_timeout(ms(300)).build().await.unwrap();
    let offsets = [(TopicPartition::new(TOPIC, PARTITIONS), 0)];
    assert!(timeout(ms(310), admin.delete_records(&offsets)).await.unwrap()[0].is_err());
}
