//! Follows the consumer's topics in the metadata: binds positions to topic ids, restarts the
//! partitions of a recreated topic, and warns of those that cannot be read.

use std::time::Duration;

use leat_protocol::Uuid;
use tokio::time::{MissedTickBehavior, interval};

use super::state::State;
use super::{Inner, Start};
use crate::leaders::no_leader_error;
use crate::log_limit::warn_limited;
use crate::{Error, ErrorKind, OffsetReset, TopicPartition};

/// A topic that is unavailable at two checks gets a warning. A new topic often is at one.
const AVAILABILITY_CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Never returns.
pub(super) async fn follow(inner: &Inner) {
    let (mut state_changes, mut refreshes) = (inner.state_changes.subscribe(), inner.cluster.refreshes());
    let (mut checks, mut unavailable) = (interval(AVAILABILITY_CHECK_INTERVAL), Vec::new());
    checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        bind_topic_ids(inner);
        tokio::select! {
            biased;
            _ = checks.tick() => {
                retry_denied(inner);
                let before = std::mem::replace(&mut unavailable, availability_errors(inner));
                for error in unavailable.iter().filter(|error| before.contains(error)) {
                    inner.cluster.request_refresh();
                    warn_limited!(inner.cluster.log_limit(), error, %error, "waiting for a topic or partition that cannot be read");
                }
            }
            _ = state_changes.changed() => {}
            _ = refreshes.changed() => {}
        }
    }
}

/// Reads partitions again to which access was denied, because the permission may have been granted.
fn retry_denied(inner: &Inner) {
    let mut state = inner.state.lock();
    let errors = state.partitions.values_mut().map(|state| &mut state.fatal_error);
    let count = errors.filter_map(|error| error.take_if(|error| error.kind() == ErrorKind::Denied)).count();
    drop(state);
    if count > 0 {
        inner.notify_changed();
    }
}

fn availability_errors(inner: &Inner) -> Vec<Error> {
    let (cluster, metadata) = (&inner.cluster, inner.cluster.metadata());
    let subscribed = inner.group.iter().flat_map(|group| group.subscribed_topics());
    let mut errors: Vec<_> = subscribed.filter_map(|name| metadata.topic(&name)?.clone().err()).collect();
    let state = inner.state.lock();
    let leaderless = state.partitions.keys().filter(|partition| cluster.leader(partition).is_none());
    errors.extend(leaderless.map(|partition| no_leader_error(cluster, partition)));
    errors
}

fn bind_topic_ids(inner: &Inner) {
    let refreshed_at = inner.cluster.refreshes().borrow().started_at;
    let metadata = inner.cluster.metadata();
    let is_member = inner.group.as_ref().is_some_and(|group| group.is_subscribed());
    let mut state = inner.state.lock();
    let changes = Vec::from_iter(state.partitions.iter().filter_map(|(partition, partition_state)| {
        let topic_id = metadata.topic(&partition.topic)?.as_ref().ok()?.id;
        (!partition_state.belongs_to(topic_id)).then(|| (partition.clone(), topic_id))
    }));
    for (partition, topic_id) in &changes {
        bind(inner, &mut state, partition, *topic_id, is_member);
    }
    for partition_state in state.partitions.values_mut() {
        partition_state.sought_at.take_if(|at| Some(*at) <= refreshed_at);
    }
    drop(state);
    if !changes.is_empty() {
        inner.notify_changed();
        inner.records_available.notify_waiters();
    }
}

fn bind(inner: &Inner, state: &mut State, partition: &TopicPartition, topic_id: Uuid, is_member: bool) {
    let Some(old) = state.partitions.get_mut(partition) else { return };
    if old.topic_id.is_nil() {
        old.topic_id = topic_id;
        // The deletion of a topic usually revokes its partitions.
        if is_member && *state.first_topic_ids.entry(partition.topic.clone()).or_insert(topic_id) != topic_id {
            old.deleted_topic_position = Some(0);
            old.start = old.start.map(|_| Start::Earliest);
        }
        return;
    }
    let (position, was_fetched) = (old.position.or(old.deleted_topic_position), old.end_offsets.is_some());
    let sought = old.sought_at.take().and(old.position).filter(|_| !inner.config.fails_on_recreated_topic);
    let Some(new) = state.change_topic(partition, topic_id) else { return };
    let topic = &partition.topic;
    if let Some(offset) = sought {
        warn_limited!(inner.cluster.log_limit(), topic, %topic, "the topic was deleted and created again; the last seek applies to the new one");
        return state.seek(partition, offset);
    }
    if new.position.is_some() {
        return;
    }
    new.deleted_topic_position = Some(position.unwrap_or(0));
    if inner.config.fails_on_recreated_topic {
        new.fatal_error =
            Some(Error::Invalid(format!("{:?} was deleted and created again: read its results anew", &**topic)));
        return;
    }
    warn_limited!(inner.cluster.log_limit(), topic, %topic, "the topic was deleted and created again; its positions are reset");
    if inner.group.is_some() && !was_fetched {
        // The metadata may have been older than the assignment, and the group far into the new topic.
        new.awaits_committed_offset = true;
    } else if inner.config.auto_offset_reset == OffsetReset::None {
        new.fatal_error = Some(Error::NoOffset { partition: partition.clone(), offset: position });
    } else {
        // Even with `latest`: all records of the new topic are later than the old position.
        new.start = Some(Start::Earliest);
    }
}
