//! The client's conformance suite for any Kafka-compatible broker. Each function takes the
//! bootstrap servers, creates its own topics and panics on failure; `for_each_test!` lists them
//! all.

mod access;
mod admin;
mod auth_proxy;
pub(crate) mod cancellation;
mod consume;
mod degraded;
mod drop_without_close;
mod extensions;
mod faults;
mod groups;
mod lost_responses;
mod maintenance;
mod memberships;
mod per_partition;
mod produce;
mod proxy;
mod resets;
mod secured;
mod sessions;
mod shares;
mod stream_position;
mod traces;
mod transaction_aborts;
mod transactions;
mod typed;

use std::time::Duration;

use leat_client::{Admin, Consumer, ConsumerRecord, NewTopic, Producer, ProducerRecord, Start, TopicPartition};
use leat_tests::wait::{TIMEOUT, wait_until_async};

pub(crate) use access::*;
pub(crate) use admin::*;
pub(crate) use cancellation::*;
pub(crate) use consume::*;
pub(crate) use degraded::*;
pub(crate) use drop_without_close::*;
pub(crate) use extensions::*;
pub(crate) use faults::*;
pub(crate) use groups::*;
pub(crate) use lost_responses::*;
pub(crate) use maintenance::*;
pub(crate) use memberships::*;
pub(crate) use per_partition::*;
pub(crate) use produce::*;
pub(crate) use resets::*;
pub(crate) use secured::*;
pub(crate) use sessions::*;
pub(crate) use shares::*;
pub(crate) use stream_position::*;
pub(crate) use traces::*;
pub(crate) use transaction_aborts::*;
pub(crate) use transactions::*;
pub(crate) use typed::*;

/// Calls a macro with the name of every test.
macro_rules! for_each_test {
    ($then:ident) => {
        // These assert that a single poll is pending. On another thread, the client's tasks would
        // keep running.
        $then! {
            #[tokio::test]
            a_send_that_is_dropped_gives_its_memory_back,
            a_transaction_that_could_not_begin_can_be_aborted,
            closing_a_producer_aborts_what_is_open,
            offsets_belong_to_their_transaction_even_if_nobody_waits_for_them,
        }
        $then! {
            #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            admin_manages_topics,
            admin_manages_configs,
            admin_deletes_records,
            admin_describes_the_cluster,
            admin_moves_replicas_between_log_dirs,
            admin_lists_offsets,
            admin_manages_acls,
            admin_manages_quotas,
            admin_manages_scram_credentials,
            admin_elects_leaders,
            admin_lists_partition_reassignments,
            admin_removes_members_from_a_group,
            admin_shows_transactions_and_fences_their_producers,
            admin_aborts_a_transaction_in_its_partition,
            admin_describes_the_quorum_of_the_metadata,
            admin_changes_voters_where_the_cluster_lets_it,
            admin_describes_and_updates_features,
            a_record_keeps_key_value_headers_and_timestamp,
            every_codec_round_trips,
            keys_go_where_java_puts_them,
            records_without_keys_reach_every_partition,
            records_without_keys_leave_no_batch_half_full,
            records_as_large_as_a_batch_reach_every_partition,
            a_partition_keeps_its_order_with_many_batches_in_flight,
            idempotent_producers_have_an_id_and_sequences,
            large_records_pass_and_too_large_ones_are_rejected,
            a_batch_too_large_for_the_broker_is_split,
            batches_grow_under_load_within_the_limit_of_their_topic,
            acks_none_and_leader,
            sending_to_an_invalid_topic_or_partition_fails,
            a_closed_producer_rejects_records,
            replay_from_earliest_latest_offset_timestamp_and_last,
            seeking_while_polling_takes_effect_at_once,
            paused_partitions_keep_their_position,
            position_lag_and_ends_agree,
            auto_offset_reset_decides_where_to_start,
            prefetch_is_bounded,
            a_poll_that_ends_on_the_last_record_frees_the_buffer,
            a_stream_yields_every_record,
            a_stream_consumes_only_what_it_has_yielded,
            a_position_within_a_batch_is_exact,
            deleted_records_are_skipped_by_reset,
            a_live_consumer_sees_records_soon,
            retried_batches_are_written_once_and_in_order,
            a_consumer_continues_when_connections_break,
            a_rejected_retry_says_that_the_change_may_have_been_applied,
            topic_commands_succeed_if_only_the_response_is_lost,
            invalid_topic_commands_fail_although_the_response_is_lost,
            a_retried_create_does_not_claim_the_topic_of_another_client,
            a_retried_delete_removes_only_the_original_topic,
            retried_deletions_spare_newer_topics_and_offsets,
            retried_changes_spare_newer_records_offsets_and_topics,
            recv_returns_records_one_by_one,
            a_partition_can_have_a_dedicated_stream,
            partitions_are_added_and_removed_one_by_one,
            a_paused_partition_with_a_backlog_does_not_hold_up_the_others,
            commits_use_the_stored_offsets,
            a_partitioner_decides_unless_the_record_does,
            a_custom_assignor_assigns_the_partitions,
            a_dropped_consumer_leaves_its_group,
            a_dropped_producer_fails_what_it_has_not_delivered,
            a_deleted_topic_comes_back_only_if_it_is_used,
            a_send_that_never_waits,
            corrupt_data_is_an_error_of_poll,
            commits_continue_if_one_partition_cannot_be_committed,
            a_group_resumes_at_its_committed_offsets,
            positions_are_committed_in_the_background_and_on_close,
            a_members_failed_final_commit_is_returned,
            a_fenced_members_final_commit_fails,
            records_and_offsets_are_committed_one_by_one,
            commits_never_overtake_each_other,
            a_seek_inside_a_group_wins_over_what_was_committed,
            manually_assigned_partitions_start_at_the_committed_offsets,
            without_a_group_there_is_no_subscription,
            admin_lists_describes_alters_and_deletes_groups,
            a_group_is_reset_unless_it_is_running,
            a_recreated_topic_is_read_from_its_start_and_gets_no_old_offset,
            a_recreated_topic_is_an_error_without_auto_offset_reset,
            a_producer_follows_a_topic_that_is_recreated_with_fewer_partitions,
            members_share_partitions_with_every_assignor,
            eager_members_give_up_everything_and_cooperative_ones_only_what_moves,
            the_coordinator_moves_partitions_and_disturbs_nobody_else,
            a_listener_commits_before_partitions_move,
            a_static_member_regains_its_assignment,
            a_second_static_member_of_the_same_name_fences_the_first,
            a_member_that_stops_polling_is_evicted_until_it_polls,
            a_pattern_finds_topics_that_appear_later,
            a_group_takes_up_new_partitions,
            a_member_may_change_its_subscription_and_leave,
            a_group_survives_broken_connections,
            a_transaction_is_seen_whole_or_not_at_all,
            consume_transform_produce_is_exactly_once,
            the_next_producer_of_a_transactional_id_fences_the_one_before,
            a_rejected_record_fails_only_its_transaction,
            a_transactional_producer_sends_in_transactions_only,
            fetching_committed_offsets_waits_for_an_open_transaction,
            a_session_reads_the_records_of_an_aborted_transaction_again,
            a_seek_after_a_dropped_transaction_is_not_undone,
            a_rebalance_waits_for_the_open_transaction,
            the_transaction_of_a_removed_member_aborts,
            a_session_continues_after_a_transaction_timeout,
            a_fenced_session_fails_for_good,
            a_session_reports_a_failure_that_would_recur,
            errors_of_a_transaction_say_how_to_continue,
            a_malformed_record_names_its_offset_and_affects_no_other,
            a_custom_format_gets_the_topic_and_the_field,
            borrowed_data_is_sent_and_headers_are_found_by_name,
            spans_follow_the_messaging_conventions,
            the_trace_context_is_sent_only_by_option,
            workers_share_one_partition,
            records_of_a_lost_worker_are_redelivered_at_once,
            a_record_is_accepted_released_rejected_or_renewed,
            the_next_poll_accepts_what_the_program_has_processed,
            a_commit_reports_that_a_record_was_redelivered,
            a_group_of_another_kind_is_rejected,
            a_poll_that_is_dropped_loses_no_record,
            a_share_group_survives_broken_connections,
            admin_describes_moves_and_deletes_share_groups,
            reauthentication_happens_while_records_flow,
            a_rejected_client_gets_the_reason_at_once,
            dropped_futures_of_a_producer_leave_nothing_half_done,
            dropped_futures_of_transactions_leave_nothing_half_done,
            dropped_futures_of_a_session_leave_nothing_half_done,
            dropped_futures_of_a_consumer_leave_nothing_half_done,
            dropped_futures_of_a_group_leave_nothing_half_done,
            dropped_futures_of_a_share_group_leave_nothing_half_done,
            dropped_futures_of_an_admin_leave_nothing_half_done,
        }
    };
}

pub(crate) use for_each_test;

/// A linger or fetch wait that never ends during a test.
const NEVER: Duration = Duration::from_secs(600);

/// A topic name that no other test has.
fn unique(name: &str) -> String {
    use std::sync::atomic::{AtomicU32, Ordering};
    static NEXT: AtomicU32 = AtomicU32::new(0);
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap();
    format!("{name}-{:x}-{}-{}", now.as_millis(), std::process::id(), NEXT.fetch_add(1, Ordering::Relaxed))
}

async fn admin(bootstrap: &str) -> Admin {
    Admin::builder().bootstrap(bootstrap).build().await.unwrap()
}

/// Creates a topic with a unique name.
async fn topic(bootstrap: &str, name: &str, partitions: i32) -> String {
    let name = unique(name);
    create(bootstrap, NewTopic::new(name.as_str()).partitions(partitions)).await;
    name
}

/// Creates a topic and waits until the broker knows it: Apache Kafka's controller responds before
/// the metadata reaches its brokers. Retention is disabled, because some tests use timestamps of
/// 1970 and retention may run at any time.
async fn create(bootstrap: &str, new: NewTopic) {
    let (admin, name) = (admin(bootstrap).await, new.name.clone());
    admin.create_topic(new.config("retention.ms", "-1")).await.unwrap();
    wait_until_async("the topic has leaders", async || {
        let described = admin.describe_topics(&[&name]).await.unwrap().remove(0);
        described.is_ok_and(|topic| topic.partitions.iter().all(|partition| partition.leader.is_some()))
    })
    .await;
}

async fn producer(bootstrap: &str) -> Producer {
    Producer::builder().bootstrap(bootstrap).build().await.unwrap()
}

/// A consumer of all partitions, positioned at `start`.
async fn consumer(bootstrap: &str, topic: &str, start: Start) -> Consumer {
    let consumer = Consumer::builder().bootstrap(bootstrap).build().await.unwrap();
    consumer.assign(&consumer.partitions(topic).await.unwrap()).await.unwrap();
    consumer.seek_all(start).await.unwrap();
    consumer
}

/// Polls until there are `count` records.
async fn read(consumer: &Consumer, count: usize) -> Vec<ConsumerRecord> {
    let mut records = Vec::new();
    while records.len() < count {
        let polled = consumer.poll(TIMEOUT).await.unwrap();
        assert!(!polled.is_empty(), "only {} of {count} records came", records.len());
        records.extend(polled);
    }
    assert_eq!(records.len(), count, "more records than were produced");
    records
}

/// Sends `count` records to each of the first `partitions` partitions.
async fn fill_partitions(bootstrap: &str, topic: &str, partitions: i32, count: i32) {
    let producer = producer(bootstrap).await;
    for number in 0..count * partitions {
        drop(producer.send(ProducerRecord::to(topic).partition(number % partitions)).await.unwrap());
    }
    producer.close().await;
}

/// Sends numbered records to one partition with timestamps 1000, 2000, 3000...
async fn fill(bootstrap: &str, topic: &str, count: i64) {
    // Only a full batch or the flush sends records, so that the batches are the same in every run.
    let producer = Producer::builder().bootstrap(bootstrap).linger(NEVER).build().await.unwrap();
    let mut previous_topic = None;
    for i in 0..count {
        let record = ProducerRecord::to(topic).partition(0).value(i.to_string()).timestamp((i + 1) * 1000);
        previous_topic = Some(producer.send(record).await.unwrap());
    }
    producer.flush().await;
    if let Some(previous_topic) = previous_topic {
        assert_eq!(previous_topic.await.unwrap().offset, count - 1);
    }
    producer.close().await;
}

fn first(topic: &str) -> TopicPartition {
    TopicPartition::new(topic, 0)
}

fn numbers(records: &[ConsumerRecord]) -> Vec<i64> {
    let number =
        |record: &ConsumerRecord| std::str::from_utf8(record.value.as_ref().unwrap()).unwrap().parse().unwrap();
    records.iter().map(number).collect()
}
