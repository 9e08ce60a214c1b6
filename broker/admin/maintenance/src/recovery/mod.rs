//! The last resort after a majority is permanently lost: turns the data directory of one surviving
//! broker into a standalone cluster. `strays` and `restore` handle partitions that are not in the
//! metadata; `incarnations`, `inventory`, `deleted_dirs` and `wait_reasons` handle replicas that
//! were rolled back.
//!
//! ```text
//!   new cluster id -> each log: make this replica the only member -> metadata log: likewise, and record the lost brokers
//! ```
//!
//! The cluster id changes first, so that no other broker can connect to this one, whose logs may be
//! missing entries that the others have acknowledged. If the procedure is interrupted, the broker
//! finds no majority on its next start, and the procedure can be repeated.

pub mod deleted_dirs;
pub mod incarnations;
pub mod inventory;
mod restore;
pub mod strays;
pub mod wait_reasons;

use std::path::Path;

use bytes::{Bytes, BytesMut};
use leat_metadata::record::{Kind, MetadataReplica, OthersLost, SurvivingReplica};
use leat_metadata::{Batch, Image, ProducerIds};
use leat_protocol::Uuid;
use leat_protocol::records::entry;
use leat_protocol::records::{self, Builder, Compression};
use leat_replica::{KnownMembers, TERMS_SKIPPED_PER_LOSS};
use leat_storage::log_tail::{self, LogTail};
use leat_storage::{
    BootstrapInfo, Checkpoint, DataDir, Env, GroupId, HardState, HardStateStore, InitialVoter, Log, LogConfig,
    LogIdentity, OpenHint,
};

use leat_node::clock::now_ms;
use leat_node::cluster::{METADATA_TOPIC, changes};
use leat_node::error::Error;
use leat_node::peers::new_cluster_id;

/// The contents of a stopped broker's data directory, from which a lost cluster can be recovered.
#[derive(Debug)]
pub struct Survivor {
    pub cluster_id: String,
    /// The cluster id below which the object store has its chunks, if any topic was tiered.
    pub tiered_cluster_id: Option<String>,
    /// Whether the new cluster continues to use those chunks, which needs feature level 5.
    pub keeps_chunks: bool,
    pub node_id: i32,
    bootstrap: BootstrapInfo,
    image: Image,
    /// The metadata log.
    pub metadata: LogTail,
    /// Every partition of the cluster, by topic.
    pub partitions: Vec<Survived>,
}

/// One partition of the cluster, and what is left of it in the surviving data directory.
#[derive(Debug)]
pub struct Survived {
    pub topic: String,
    pub partition: i32,
    /// The brokers that had a replica.
    pub nodes: Vec<i32>,
    /// The local log; `None` if there is none.
    pub log: Option<LogTail>,
}

impl Survivor {
    /// The highest schema id in its metadata; 0 if there is none.
    pub fn max_schema_id(&self) -> i32 {
        self.image.schemas().max_id()
    }

    /// Reads a data directory. It changes nothing, except that it replays the journal after a power loss.
    ///
    /// # Errors
    /// Fails if the directory is not a broker's data directory, or its metadata can't be read.
    pub fn look(directory: &Path) -> Result<Survivor, Error> {
        let env = Env::default();
        let (cluster_id, node_id) = read_cluster_and_node_id(&env, directory)?;
        let bootstrap = BootstrapInfo::load(&env, directory)?.ok_or_else(|| not_a_data_dir(directory))?;
        let (image, metadata) = read_metadata(&env, &directory.join(dir_name(METADATA_TOPIC, 0)))?;
        if DataDir::needs_replay(&env, directory)
            && let Err(error) = DataDir::open(&env, directory, Some(&cluster_id), node_id)
        {
            tracing::warn!(%error, "cannot replay the journal");
        }
        DataDir::warn_if_not_replayed(&env, directory);
        let mut partitions = Vec::new();
        for topic in image.topics() {
            for (partition, placement) in (0..).zip(&topic.partitions) {
                let log = directory.join(dir_name(&topic.name, partition));
                // The log may belong to an earlier topic of that name.
                let log = log_tail::read(&env, &log, u64::MAX, &mut |_, _, _| ())?
                    .filter(|log| log.identity.topic_id == topic.id);
                partitions.push(Survived { topic: topic.name.to_string(), partition, nodes: placement.nodes(), log });
            }
        }
        let prefix = image.store_claim().map_or(&cluster_id, |claim| &claim.prefix);
        let tiered_cluster_id = image.tiered_topics().next().map(|_| prefix.clone());
        let keeps_chunks = image.store_claim().is_some();
        Ok(Survivor { cluster_id, tiered_cluster_id, keeps_chunks, node_id, bootstrap, image, metadata, partitions })
    }

    /// Marks a data directory as restored from a backup: each of its replicas recovers at the next
    /// start.
    ///
    /// # Errors
    /// Fails if the directory is in use by a broker or can't be written.
    pub fn mark_restored(directory: &Path) -> Result<(), Error> {
        let env = Env::default();
        let (cluster_id, node_id) = read_cluster_and_node_id(&env, directory)?;
        let data = DataDir::open(&env, directory, Some(&cluster_id), node_id)?;
        Ok(HardStateStore::open(&env, directory, data.same_boot())?.mark_all_votes_lost()?)
    }

    /// Turns the data directory into a standalone cluster.
    ///
    /// # Errors
    /// Fails if the directory is in use by a broker or can't be written. The call can be retried.
    pub fn go_on_alone(directory: &Path) -> Result<Survivor, Error> {
        let env = Env::default();
        let (cluster_id, node_id) = read_cluster_and_node_id(&env, directory)?;
        // From here on, no broker can use the directory.
        let mut data = DataDir::open(&env, directory, Some(&cluster_id), node_id)?;
        let mut survivor = Survivor::look(directory)?;
        if survivor.image.broker(node_id).is_none() {
            return Err(Error::Failed(format!("node {node_id} was not yet, or is no longer, a broker of its cluster")));
        }
        survivor.cluster_id = new_cluster_id();
        data.set_cluster_id(&survivor.cluster_id)?;
        let mut hard_states = HardStateStore::open(&env, directory, data.same_boot())?;
        hard_states.clear_lost_votes()?;
        survivor.mark_missing_logs(&mut hard_states)?;
        let term_of = |group: GroupId| hard_states.get(group).map_or(0, |hard_state| hard_state.term);
        let mut local_replicas = Vec::new();
        for Survived { topic, partition, log, nodes } in &survivor.partitions {
            let Some(log) = log else { continue };
            let (topic_id, replica_id) = (log.identity.topic_id, log.identity.replica_id);
            let placement = survivor.image.topic(topic).and_then(|topic| topic.partition(*partition));
            let members = placement
                .iter()
                .flat_map(|placement| placement.initial_voters.iter().copied().chain(placement.members()));
            let known_members = KnownMembers::new(members.map(|replica| replica.id));
            // The gap reveals the rollback to consumers, coordinators and pipelines.
            let skip = if *nodes == [node_id] { 0 } else { TERMS_SKIPPED_PER_LOSS };
            let term = term_of(GroupId { topic_id, partition: *partition }).max(log.last_term) + skip;
            let directory = directory.join(dir_name(topic, *partition));
            force_single_member(&env, &directory, log.identity, known_members, term, data.same_boot(), None)?;
            local_replicas.push(SurvivingReplica {
                topic_id: topic_id.as_bytes().to_vec(),
                partition: *partition,
                replica_id,
            });
        }
        let voter = |voter: &InitialVoter| MetadataReplica { node_id: voter.node_id, replica_id: voter.replica_id };
        let initial_voters: Vec<_> = survivor.bootstrap.initial_voters.iter().map(voter).collect();
        let members = survivor.image.metadata().members().map(|replica| replica.id);
        let known_members = KnownMembers::new(initial_voters.iter().map(|voter| voter.replica_id).chain(members));
        let skip = ProducerIds::skip_record(node_id, Uuid::new_v4().as_fields().0);
        let lost = Batch::from(vec![
            Kind::OthersLost(OthersLost { node_id, surviving_replicas: local_replicas, initial_voters }).into(),
            skip,
        ]);
        let (metadata, term) = (directory.join(dir_name(METADATA_TOPIC, 0)), term_of(GroupId::METADATA));
        force_single_member(
            &env,
            &metadata,
            survivor.metadata.identity,
            known_members,
            term,
            data.same_boot(),
            Some(lost),
        )?;
        data.close()?;
        Ok(survivor)
    }

    /// Makes the partitions that restart at offset 0 skip the leader epochs that groups have stored.
    fn mark_missing_logs(&self, hard_states: &mut HardStateStore) -> Result<(), Error> {
        let logs = self.partitions.iter().filter_map(|it| it.log.as_ref());
        let term = logs.map(|log| log.last_term).fold(self.metadata.last_term, u64::max) + TERMS_SKIPPED_PER_LOSS;
        for missing in self.partitions.iter().filter(|it| it.log.is_none() && it.nodes != [self.node_id]) {
            if let Some(topic) = self.image.topic(&missing.topic) {
                let group = GroupId { topic_id: topic.id, partition: missing.partition };
                hard_states.record(group, HardState::lost(term, 1));
            }
        }
        Ok(hard_states.sync()?)
    }
}

/// Makes the replica in a directory its group's only member, and treats its entire log as
/// committed. `known_members` lists members that do not appear in the log; `term` is the last term
/// that the replica knew.
pub(crate) fn force_single_member(
    env: &Env,
    directory: &Path,
    identity: LogIdentity,
    mut known_members: KnownMembers,
    term: u64,
    same_boot: bool,
    final_records: Option<Batch>,
) -> Result<(), Error> {
    let checkpoint = Checkpoint::load(env, directory)?;
    known_members.add_from_checkpoint(checkpoint.as_ref().map_or(&[], |checkpoint| &checkpoint.membership));
    let hint = OpenHint { checkpoint: checkpoint.clone(), same_boot };
    let mut log = Log::open(env, directory, identity, LogConfig::default(), hint, &mut |_, _, frame| {
        known_members.add_entry(frame)
    })?;
    let term = term.max(log.last_entry().1) + 1;
    let too_many_terms = |_| Error::Failed(format!("{} has had too many leaders", directory.display()));
    let term = i32::try_from(term).map_err(too_many_terms)?;
    let mut frames = known_members.removal_frames(identity.replica_id, log.end_offset(), term);
    if let Some(batch) = final_records {
        frames.push(encode_entry(&batch, log.end_offset(), term)?);
    }
    log.append(&frames, now_ms())?;
    let commit = log.last_entry().0;
    log.close()?;
    Checkpoint { commit, ..checkpoint.unwrap_or_default() }.save(env, directory)?;
    Ok(())
}

fn read_cluster_and_node_id(env: &Env, directory: &Path) -> Result<(String, i32), Error> {
    DataDir::owner_of(env, directory)?.ok_or_else(|| not_a_data_dir(directory))
}

fn not_a_data_dir(directory: &Path) -> Error {
    Error::Failed(format!("{} is not the data directory of a broker", directory.display()))
}

fn dir_name(topic: &str, partition: i32) -> String {
    format!("{topic}-{partition}")
}

/// The cluster id and the newest image in a data directory. Changes nothing.
///
/// # Errors
/// Fails if the directory is not a broker's data directory, or its metadata can't be read.
pub fn stored_image(env: &Env, directory: &Path) -> Result<(String, Image), Error> {
    let (cluster_id, _) = read_cluster_and_node_id(env, directory)?;
    Ok((cluster_id, read_metadata(env, &directory.join(dir_name(METADATA_TOPIC, 0)))?.0))
}

/// Reads the image as of the end of the log, whether or not all entries were committed.
fn read_metadata(env: &Env, directory: &Path) -> Result<(Image, LogTail), Error> {
    let checkpoint = Checkpoint::load(env, directory)?.unwrap_or_default();
    let unreadable = |reason: String| Error::Failed(format!("cannot read the metadata: {reason}"));
    let mut image = match checkpoint.producers.is_empty() {
        true => Image::default(),
        false => Image::from_snapshot(&checkpoint.producers).map_err(|error| unreadable(error.to_string()))?,
    };
    let mut decode_error = None;
    let log = log_tail::read(env, directory, checkpoint.applied, &mut |_, _, frame| {
        if matches!(entry::parse(frame), Ok(None)) {
            match changes(&Bytes::copy_from_slice(frame)) {
                Ok(changes) => changes.iter().for_each(|change| drop(image.apply(change))),
                Err(error) => decode_error = Some(error.to_string()),
            }
        }
    })?;
    match (decode_error, log) {
        (Some(reason), _) => Err(unreadable(reason)),
        (None, None) => Err(unreadable("the partition has no log".to_owned())),
        (None, Some(log)) => Ok((image, log)),
    }
}

/// Encodes records as a metadata log entry.
fn encode_entry(batch: &Batch, end_offset: i64, term: i32) -> Result<Bytes, Error> {
    let mut builder = Builder::new(Compression::None, None);
    builder.push(now_ms(), None, Some(&batch.encode()), &[]);
    let mut frame = BytesMut::from(builder.finish().map_err(|error| Error::Failed(error.to_string()))?);
    records::set_base_offset(&mut frame, end_offset);
    records::set_leader_epoch(&mut frame, term);
    Ok(frame.freeze())
}
