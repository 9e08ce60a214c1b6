//! Builds the data directories of a new cluster from a restore point, without any broker.
//!
//! ```text
//!   mark the directories -> claim the cluster id -> each partition: copy chunks, write logs
//!                        -> metadata log, hard state, identity -> remove the marks
//! ```
//!
//! What is written depends only on the [`Request`] and the restore point, so the nodes of one
//! cluster can be restored by separate processes.

mod chunks;
mod claim;
mod filler;
mod frames;
mod log;
mod losses;
mod partitions;
mod warnings;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

use leat_cluster_api::Omission;
use leat_config::Config;
use leat_metadata::{Image, Topic};
use leat_node::server::Server;
use leat_object_store::Store;
use leat_protocol::Uuid;
use leat_storage::restore_target::{RestoreMarker, RestoreTarget};
use leat_storage::{BootstrapInfo, DataDir, Env, GroupId, InitialVoter};
use parking_lot::Mutex;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::Semaphore;

use self::claim::Claim;
use self::losses::Losses;
use crate::Manifest;
use crate::restore::point::{self, LATEST};
use crate::restore::{Error, Result};

const CLUSTER_ID_BYTES_MAX: usize = 64;

/// The most brokers that a data directory can list as initial voters.
const BROKERS_MAX: usize = 1024;

/// What to restore, and where.
#[derive(Debug, Clone, Default)]
pub struct Request {
    /// The cluster that took the restore point; needed only if that is ambiguous.
    pub source: Option<String>,
    /// By default, the point of an interrupted restore into these directories, or else the latest.
    pub point: Option<String>,
    /// The id of the new cluster. It can be generated only if all its brokers are in `directories`.
    pub cluster_id: Option<String>,
    /// The node id and peer address of every broker. A standalone broker's address may be empty.
    pub brokers: Vec<(i32, String)>,
    /// The rack of every broker. If it is empty, brokers on separate machines are assumed to be in the
    /// racks that their node ids had.
    pub racks: BTreeMap<i32, String>,
    /// Leaves out the records of missing and damaged objects.
    pub skips_lost: bool,
    /// Replaces the replication factor of every topic.
    pub replication_factor: Option<usize>,
    /// The nodes to restore here, with their data directories.
    pub directories: Vec<(i32, PathBuf)>,
}

/// The stores of a restore, which may be the same.
#[derive(Debug, Clone)]
pub struct Stores {
    /// Has the restore point, and is only read.
    pub source: Store,
    /// The store of the new cluster.
    pub destination: Store,
}

/// A completed restore.
#[derive(Debug)]
pub struct Summary {
    pub cluster_id: String,
    pub source: String,
    pub point: String,
    /// The time of the restore point, in Unix milliseconds.
    pub created_ms: i64,
    pub topics: usize,
    pub partitions: u64,
    /// Whether it has access control, which only the brokers' configuration can enforce.
    pub has_access_control: bool,
    /// The racks over which the replicas were spread, by node id.
    pub racks: BTreeMap<i32, String>,
    /// Whether the old cluster had racks.
    pub had_racks: bool,
    /// The highest schema id; 0 if there is none.
    pub max_schema_id: i32,
    /// What the restored nodes lack.
    pub omissions: Vec<Omission>,
    /// The pipelines that read or write a topic that lacks records.
    pub affected_pipelines: Vec<String>,
    /// The topics that have records older than their `retention.ms`.
    pub expiring_topics: Vec<String>,
    /// The tables that have a connector.
    pub paused_connectors: Vec<String>,
}

/// A data directory that this process fills.
#[derive(Debug)]
struct Node {
    id: i32,
    target: RestoreTarget,
}

/// What the steps of a restore share.
#[derive(Debug)]
struct Context<'a> {
    env: Env,
    source: &'a Store,
    destination: &'a Store,
    manifest: Manifest,
    cluster_id: String,
    /// The metadata of the new cluster.
    image: Image,
    nodes: Vec<Node>,
    losses: Losses,
    chunk_memory: Semaphore,
    omissions: Mutex<BTreeSet<Omission>>,
    /// The timestamp of each topic's oldest batch or chunk.
    oldest_timestamps: Mutex<BTreeMap<Uuid, i64>>,
}

/// Restores the nodes in `request.directories`. `on_progress` receives the bytes that are done and
/// their total. `config` has the brokers' defaults. Blocks, so call it outside of a runtime.
///
/// # Errors
/// The request is invalid, a directory or the cluster id is in use, an object is missing or damaged,
/// or the store or a disk failed. Repeating the call continues where it stopped.
pub fn restore(
    stores: &Stores,
    config: &Config,
    mut request: Request,
    on_progress: &(dyn Fn(u64, u64) + Sync),
) -> Result<Summary> {
    let Stores { source, destination } = stores;
    request.brokers.sort();
    request.validate()?;
    let (env, runtime) = (Env::default(), runtime()?);
    let interrupted = request.inspect_directories(&env)?;
    let manifest = runtime.block_on(request.find_point(source, interrupted.first()))?;
    if manifest.is_from_copy {
        tracing::warn!(
            point = %manifest.id,
            "a copy of the cluster took this restore point; if that was only a drill, choose another with --point"
        );
    }
    let source_image = runtime.block_on(manifest.read_image(source))?;
    if request.racks.is_empty() && request.directories.len() < request.brokers.len() {
        let former_rack = |(id, _): &(i32, String)| Some((*id, source_image.broker(*id)?.rack.as_deref()?.to_owned()));
        request.racks = request.brokers.iter().map(former_rack).collect::<Option<_>>().unwrap_or_default();
    }
    let plan = request.plan(&manifest);
    let is_resumable = |marker: &&RestoreMarker| marker.request.starts_with(plan.as_bytes());
    let resumed_id = interrupted.iter().find(is_resumable).map(|marker| marker.cluster_id.clone());
    let cluster_id = request.cluster_id.clone().or(resumed_id).unwrap_or_else(leat_node::peers::new_cluster_id);
    if cluster_id == manifest.cluster_id {
        return Err(Error::InUse(format!(
            "{cluster_id} is the id of the cluster that took the restore point; choose a new --cluster-id"
        )));
    }
    let losses = match request.skips_lost {
        true => runtime.block_on(Losses::find(source, &manifest, on_progress))?,
        false => Losses::default(),
    };
    let claim = Claim { store: destination, cluster_id: &cluster_id, plan: &plan, losses: &losses.fingerprint() };
    let markers = request.markers(&env, &cluster_id, &[claim.plan, claim.losses].concat())?;
    let directory_ids: Vec<_> = markers.iter().map(|(id, _, marker)| (*id, marker.directory_id)).collect();
    runtime.block_on(claim.check(&directory_ids))?;
    let open =
        |(id, path, marker): (i32, PathBuf, _)| Ok(Node { id, target: RestoreTarget::open(&env, &path, marker)? });
    let nodes = markers.into_iter().map(open).collect::<Result<Vec<Node>>>()?;
    runtime.block_on(claim.acquire(&directory_ids))?;

    let seed = cluster_id.bytes().fold(0u32, |hash, byte| hash.wrapping_mul(0x0100_0193) ^ u32::from(byte));
    let image = source_image.for_new_cluster(&request.brokers, &request.racks, request.replication_factor, seed);
    let context = Context {
        env,
        source,
        destination,
        manifest,
        cluster_id: cluster_id.clone(),
        image,
        nodes,
        losses,
        chunk_memory: Semaphore::new(chunks::MEMORY_BYTES_MAX as usize),
        omissions: Mutex::default(),
        oldest_timestamps: Mutex::default(),
    };
    let terms = partitions::restore_all(&context, on_progress)?;
    for node in &context.nodes {
        context.initialize(node, &request.brokers, &terms)?;
    }
    runtime.block_on(claim.complete(&directory_ids))?;
    let (expiring_topics, affected_pipelines) = (context.expiring_topics(config), context.affected_pipelines());
    let Context { manifest, image, nodes, omissions, .. } = context;
    nodes.into_iter().try_for_each(|node| node.target.complete())?;
    Ok(Summary {
        cluster_id,
        has_access_control: point::has_access_control(&source_image),
        max_schema_id: image.schemas().max_id(),
        racks: request.racks,
        had_racks: source_image.brokers().any(|broker| broker.rack.is_some()),
        omissions: omissions.into_inner().into_iter().collect(),
        affected_pipelines,
        expiring_topics,
        paused_connectors: image.connectors().map(|connector| connector.name.clone()).collect(),
        point: manifest.id.to_string(),
        source: manifest.cluster_id,
        created_ms: manifest.created_ms,
        topics: image.topic_count(),
        partitions: image.partition_count(),
    })
}

/// Checks the options and the restore point of a restore to `count` brokers on this machine, before
/// their addresses and directories are chosen. Blocks.
///
/// # Errors
/// The request is invalid, or the restore point is missing or unreadable.
pub fn check(store: &Store, request: &Request, count: u32) -> Result<()> {
    let ids = (1..).take((count as usize).min(BROKERS_MAX + 1));
    let brokers = ids.clone().map(|id: i32| (id, id.to_string())).collect();
    Request { brokers, directories: ids.map(|id| (id, PathBuf::new())).collect(), ..request.clone() }.validate()?;
    runtime()?.block_on(request.find_point(store, None)).map(drop)
}

/// Fails at the first start of a restored broker if it lacks the store to which the restore copied the
/// tiered topics. The cluster would otherwise claim the wrong store, and split its records over both.
pub async fn check_first_start(server: &Server) -> Result<()> {
    let image = server.image();
    if !image.is_newly_restored(server.node_id) || image.tiered_topics().next().is_none() {
        return Ok(());
    }
    if let Some(store) = server.store()
        && store.size(&claim::name(&server.cluster_id, server.node_id)).await?.is_some()
    {
        return Ok(());
    }
    let is_needed = |topic: &&Arc<Topic>| {
        server.store().is_some() || topic.partitions.iter().any(|it| it.replica_on(server.node_id).is_some())
    };
    match image.tiered_topics().filter_map(|id| image.topic_by_id(id)).find(is_needed) {
        Some(topic) => Err(Error::Invalid(format!(
            "the restored topic {} has records in an object store that this broker does not use; \
             set leat.remote.url as `leat restore` printed it. If that is the URL, the restore has not completed for \
             this node: empty its data directory, and run it again",
            topic.name
        ))),
        None => Ok(()),
    }
}

fn runtime() -> Result<Runtime> {
    Ok(Builder::new_current_thread().build()?)
}

impl Request {
    fn validate(&self) -> Result<()> {
        let invalid = |message: String| Err(Error::Invalid(message));
        let is_id = |id: &String| {
            let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
            (1..=CLUSTER_ID_BYTES_MAX).contains(&id.len()) && id.bytes().all(is_allowed)
        };
        if let Some(id) = self.cluster_id.as_ref().filter(|id| !is_id(id)) {
            return invalid(format!("--cluster-id {id:?}: use 1 to {CLUSTER_ID_BYTES_MAX} letters, digits, - and _"));
        }
        let count = self.brokers.len();
        if !(1..=BROKERS_MAX).contains(&count) {
            return invalid(format!("a restored cluster has 1 to {BROKERS_MAX} brokers, not {count}"));
        }
        for (position, (id, address)) in self.brokers.iter().enumerate() {
            if self.brokers[..position].iter().any(|other| other.0 == *id || other.1 == *address) {
                return invalid(format!("--voters: {id}@{address} repeats a node id or an address"));
            }
        }
        if let Some((id, _)) = self.directories.iter().find(|(id, _)| self.brokers.iter().all(|it| it.0 != *id)) {
            return invalid(format!("--voters does not list node {id}; give this machine's id with --node-id"));
        }
        if self.directories.len() < count && self.cluster_id.is_none() {
            return invalid("--voters needs --cluster-id: a new id, the same on every machine".to_owned());
        }
        let has_rack = |(id, _): &(i32, String)| self.racks.contains_key(id);
        if !self.racks.is_empty() && (self.racks.len() != count || !self.brokers.iter().all(has_rack)) {
            return invalid("--racks must list the same node ids as --voters".to_owned());
        }
        match self.replication_factor {
            Some(factor) if !(1..=count).contains(&factor) => {
                invalid(format!("--replication-factor {factor}: it must be 1 to {count}, the number of brokers"))
            }
            _ => Ok(()),
        }
    }

    /// Returns the markers of interrupted restores. Fails if a directory has other data.
    fn inspect_directories(&self, env: &Env) -> Result<Vec<RestoreMarker>> {
        let (mut markers, mut used) = (Vec::new(), Vec::new());
        for (_, path) in &self.directories {
            match RestoreMarker::load(env, path)? {
                Some(marker) => markers.push(marker),
                None if RestoreTarget::is_unused(env, path)? => {}
                None => used.push((path, DataDir::cluster_id_of(env, path)?)),
            }
        }
        // A restore may have been interrupted between the removal of two markers.
        let is_restored = |owner: &Option<String>| markers.iter().any(|it| Some(&it.cluster_id) == owner.as_ref());
        match used.iter().find(|(_, owner)| !is_restored(owner)) {
            Some((path, _)) => Err(not_empty(path)),
            None => Ok(markers),
        }
    }

    async fn find_point(&self, store: &Store, interrupted: Option<&RestoreMarker>) -> Result<Manifest> {
        let (source, point) = (self.source.as_deref(), self.point.as_deref());
        // A later backup must not discard the work of an interrupted restore.
        if let Some(marker) = interrupted.filter(|_| point.is_none_or(|point| point == LATEST)) {
            let plan = String::from_utf8_lossy(&marker.request);
            let field = |name| plan.lines().find_map(|line| line.strip_prefix(name));
            match point::find(store, source.or(field("source ")), field("point ")).await {
                Err(Error::NotFound(_)) => {}
                found => return found,
            }
        }
        point::find(store, source, point).await
    }

    /// Everything on which the nodes of one restore must agree.
    fn plan(&self, manifest: &Manifest) -> String {
        let voters: Vec<_> = self.brokers.iter().map(|(id, address)| format!("{id}@{address}")).collect();
        let factor = self.replication_factor.map_or("unchanged".to_owned(), |factor| factor.to_string());
        let (source, point, voters) = (&manifest.cluster_id, manifest.id, voters.join(","));
        let cluster_id = self.cluster_id.as_deref().unwrap_or("(generated)");
        let racks = if self.racks.is_empty() { String::new() } else { format!("racks {:?}\n", self.racks) };
        format!(
            "source {source}\npoint {point}\nvoters {voters}\n{racks}replication-factor {factor}\ncluster-id {cluster_id}\n"
        )
    }

    /// The node id, directory and marker of each node that remains to be restored.
    fn markers(&self, env: &Env, cluster_id: &str, plan: &str) -> Result<Vec<(i32, PathBuf, RestoreMarker)>> {
        let mut markers = Vec::new();
        for (id, path) in &self.directories {
            let request = plan.as_bytes().to_vec();
            let new = RestoreMarker {
                cluster_id: cluster_id.to_owned(),
                node_id: *id,
                directory_id: Uuid::new_v4(),
                request,
            };
            let marker = match (RestoreMarker::load(env, path)?, DataDir::owner_of(env, path)?) {
                (Some(old), _) if RestoreMarker { directory_id: new.directory_id, ..old.clone() } == new => old,
                (None, Some(owner)) if owner == (cluster_id.to_owned(), *id) => continue,
                (None, Some(_)) => return Err(not_empty(path)),
                _ => new,
            };
            markers.push((*id, path.clone(), marker));
        }
        Ok(markers)
    }
}

fn not_empty(path: &std::path::Path) -> Error {
    Error::InUse(format!("{} already has a broker's data; restore into an empty directory", path.display()))
}

impl Context<'_> {
    fn omit(&self, omission: Omission) {
        self.omissions.lock().insert(omission);
    }

    /// Writes a node's metadata log, hard state and identity. `terms` has the first term of each
    /// partition that this process has restored.
    fn initialize(&self, node: &Node, brokers: &[(i32, String)], terms: &[(GroupId, u64)]) -> Result<()> {
        let voter = |((node_id, address), replica_id): (&(i32, String), u64)| InitialVoter {
            node_id: *node_id,
            replica_id,
            address: address.clone(),
        };
        let initial_voters: Vec<InitialVoter> = brokers.iter().zip(1..).map(voter).collect();
        let replica_id = initial_voters.iter().find(|voter| voter.node_id == node.id).map_or(0, |it| it.replica_id);
        let bootstrap = BootstrapInfo { directory_id: node.target.marker().directory_id, replica_id, initial_voters };
        let metadata_term = log::write_metadata(self, &node.target, &bootstrap)?;
        let is_local = |(group, _): &(GroupId, u64)| {
            let partition = self.image.topic_by_id(group.topic_id).and_then(|topic| topic.partition(group.partition));
            partition.is_some_and(|partition| partition.replica_on(node.id).is_some())
        };
        let terms: Vec<_> =
            terms.iter().copied().filter(is_local).chain([(GroupId::METADATA, metadata_term)]).collect();
        Ok(node.target.initialize(&bootstrap, &terms)?)
    }
}
