//! Restores strays as partitions of a topic. The topic keeps its id, so that committed offsets
//! remain valid, and this broker hosts the only replicas.

use std::collections::BTreeMap;
use std::sync::Arc;

use leat_metadata::Image;
use leat_metadata::record::{ConfigEntry, Kind, Placement, TopicCreated};
use leat_metadata::topics::name;
use leat_protocol::Uuid;
use leat_replica::{KnownMembers, encode_membership, members};
use leat_storage::strays::RestoreTarget;
use leat_storage::{Checkpoint, Env, GroupId, LogIdentity, Stray};

use leat_node::coordinators;
use leat_node::error::Error;
use leat_node::server::Server;

/// A restored topic retains all records until an operator sets its retention.
const UNLIMITED_RETENTION: [(&str, &str); 2] = [("retention.bytes", "-1"), ("retention.ms", "-1")];

/// A request to restore one partition.
struct RestoreRequest {
    stray: Stray,
    identity: LogIdentity,
    /// The minimum partition count of its topic.
    partition_count_min: i32,
}

/// Restores the strays that an operator has marked for restore. One that can't be restored remains
/// a stray, and the reason is logged.
pub(super) async fn restore_requested(server: &Arc<Server>, env: &Env) {
    let mut topics: BTreeMap<(Uuid, String), Vec<RestoreRequest>> = BTreeMap::new();
    let strays = server.strays.store.lock().list().to_vec();
    for stray in strays {
        let Some(RestoreTarget { topic, partitions: partition_count_min }) = stray.restore_target.clone() else {
            continue;
        };
        let identity = server.strays.store.lock().identity(&stray.directory);
        match identity {
            Ok(Some(identity)) => {
                topics.entry((identity.topic_id, topic)).or_default().push(RestoreRequest {
                    stray,
                    identity,
                    partition_count_min,
                });
            }
            Ok(None) => {
                tracing::error!(folder = %stray.directory, "could not restore a stray: no segment identifies its topic")
            }
            Err(error) => tracing::error!(folder = %stray.directory, %error, "could not restore a stray"),
        }
    }
    for ((id, topic), requests) in topics {
        match restore(server, env, id, &topic, &requests).await {
            Ok(()) => tracing::info!(%topic, partition_count_min = requests.len(), "restored a topic"),
            Err(error) => {
                tracing::error!(%topic, %error, "could not restore a topic; its partitions remain quarantined")
            }
        }
        for RestoreRequest { stray, .. } in &requests {
            if let Err(error) = server.strays.store.lock().request_restore(&stray.directory, None) {
                tracing::warn!(%error, "could not clear a stray's restore request; the next start retries it");
            }
        }
    }
}

async fn restore(
    server: &Arc<Server>,
    env: &Env,
    topic_id: Uuid,
    topic: &str,
    requests: &[RestoreRequest],
) -> Result<(), Error> {
    name::check(topic).map_err(|error| Error::Failed(error.to_string()))?;
    // The logs contain producer ids that this metadata never allocated.
    server.metadata.set_rolled_back();
    if server.image().topic_by_id(topic_id).is_none() {
        let partition_count =
            requests.iter().map(|request| request.partition_count_min.max(request.stray.partition + 1)).max();
        let record = recreate_topic_record(server, &server.image(), topic_id, topic, partition_count.unwrap_or(1));
        let result = server.commit_records(vec![record.into()]).await;
        if let Some(Err(rejection)) = result.map_err(|error| Error::Failed(error.message))?.first() {
            return Err(Error::Failed(rejection.to_string()));
        }
    }
    for RestoreRequest { stray, identity, .. } in requests {
        let partition = server.partitions.get(topic_id, stray.partition);
        let partition = partition.filter(|partition| *partition.topic == *topic);
        let Some(partition) = partition.filter(|local| !server.directory.join(local.dir_name()).exists()) else {
            return Err(Error::Failed(format!("the cluster already has partition {} of the topic", stray.partition)));
        };
        let local = LogIdentity { replica_id: partition.replica_id, ..*identity };
        let mut strays = server.strays.store.lock();
        strays.reassign(&stray.directory, local.replica_id)?;
        let group = GroupId { topic_id, partition: stray.partition };
        let term = server.hard_states.lock().get(group).map_or(0, |hard_state| hard_state.term);
        let directory = strays.path(&stray.directory);
        if let Some(checkpoint) = Checkpoint::load(env, &directory)? {
            let membership = encode_membership(&members([local.replica_id].into_iter()));
            Checkpoint { membership, ..checkpoint }.save(env, &directory)?;
        }
        // The page cache may have been lost since the log was last in use.
        super::force_single_member(env, &directory, local, KnownMembers::new(std::iter::empty()), term, false, None)?;
        strays.restore(&stray.directory, &partition.dir_name())?;
    }
    Ok(())
}

/// The record that recreates the topic.
fn recreate_topic_record(server: &Server, image: &Image, id: Uuid, topic: &str, partition_count: i32) -> Kind {
    let alive = server.peers.alive();
    let coordinator_topic = coordinators::create_topic(topic, image, &alive, &server.config(), || id);
    let (partitions_min, configs) = match coordinator_topic {
        Some(Ok(Kind::TopicCreated(created))) => (created.partitions.len(), created.configs),
        _ => (0, UNLIMITED_RETENTION.map(|(key, value)| ConfigEntry::set(key, value)).to_vec()),
    };
    let placement = Placement::new(vec![server.node_id]);
    let partitions = vec![placement; partitions_min.max(usize::try_from(partition_count).unwrap_or(1))];
    Kind::TopicCreated(TopicCreated {
        name: topic.to_owned(),
        id: id.as_bytes().to_vec(),
        partitions,
        configs,
        ..Default::default()
    })
}
