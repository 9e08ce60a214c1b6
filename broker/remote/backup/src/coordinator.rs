//! Creates one restore point, on the metadata leader: the cut, the uploads, and last the manifest.

use std::collections::{BTreeMap, HashMap};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::{join_all, try_join, try_join_all};
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use leat_cluster_api::Omission;
use leat_metadata::Image;
use leat_node::clock::now_ms;
use leat_node::peers::PeerRequest;
use leat_object_store::layout as store_layout;
use leat_storage::{Chunk, GroupId};
use prost::Message;

use crate::cut::Reports;
use crate::jobs::Job;
use crate::manifest::EncodedEntry;
use crate::participant::SESSION_TIMEOUT;
use crate::piece::read_chunk;
use crate::service::Service;
use crate::upload::{SMALL_REQUESTS_IN_FLIGHT, ignore_damage};
use crate::wire::{self, CutReport, Progress, Step};
use crate::writer::{PieceWriter, StoredPieces, by_hash};
use crate::{Error, Manifest, PartitionEntry, Piece, PointId, Result};

/// A cut is retried for this long, which covers the election of new leaders after a failure.
const CUT_TIMEOUT: Duration = Duration::from_secs(20);

/// A partial backup waits this long for a partition before it leaves it out.
const PARTIAL_CUT_DELAY: Duration = Duration::from_secs(6);

/// The backoff between cuts doubles, since each one can stall producers.
const CUT_BACKOFF_MIN: Duration = Duration::from_millis(50);
const CUT_BACKOFF_MAX: Duration = Duration::from_secs(4);

/// A broker that does not hold within this time is left out, so that the others' leases last.
const HOLD_TIMEOUT: Duration = Duration::from_secs(1);

/// How often a backup starts over after a failed upload. It keeps the pieces that were uploaded.
const ATTEMPTS_MAX: usize = 3;

/// The further attempts for leaders that find their logs corrupt, one at a time.
const CORRUPT_LEADERS_MAX: usize = 100;

const POLL_INTERVAL_MIN: Duration = Duration::from_millis(10);
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(250);

#[derive(Clone, Copy, Default)]
pub(crate) struct Options {
    /// Shares no piece with an earlier restore point.
    pub(crate) is_full: bool,
    pub(crate) is_scheduled: bool,
    pub(crate) is_from_copy: bool,
    /// Leaves out unavailable partitions, missing chunks, and what a sole replica cannot read.
    pub(crate) skips_lost: bool,
}

pub(crate) struct Coordinator<'a> {
    pub(crate) service: &'a Service,
    pub(crate) job: &'a Job,
    pub(crate) id: PointId,
    pub(crate) base: Option<PointId>,
    pub(crate) options: Options,
}

struct Cut {
    number: u64,
    time_ms: i64,
    image: Image,
    encoded_image: Bytes,
    /// The partitions that each broker uploads.
    assignment: BTreeMap<i32, Vec<GroupId>>,
    /// The partitions that have no capture.
    omissions: HashMap<GroupId, Omission>,
}

impl Coordinator<'_> {
    pub(crate) async fn run(&self) -> Result<Manifest> {
        let (mut attempts, mut attempts_max) = (1, ATTEMPTS_MAX);
        let manifest = loop {
            // The listing precedes the cut, so a store that is down stalls no producer.
            let writer = PieceWriter::new(&self.service.server, &self.job.store, self.id).await?;
            let cut = self.cut_with_retries().await?;
            let result = self.upload(&cut, &writer).await;
            self.job.upload_waiting_for.take();
            self.end(cut.number).await;
            attempts_max +=
                usize::from(matches!(result, Err(Error::CorruptLeader { .. })) && attempts < CORRUPT_LEADERS_MAX);
            match result {
                Err(error) if attempts < attempts_max => tracing::warn!(id = %self.id, %error, "restarting a backup"),
                result => break result?,
            }
            attempts += 1;
            self.service.schedule.on_failed_attempt();
        };
        self.publish(&manifest).await?;
        Ok(manifest)
    }

    async fn cut_with_retries(&self) -> Result<Cut> {
        let (started_at, mut backoff, mut omitted_before) = (Instant::now(), CUT_BACKOFF_MIN, HashMap::new());
        loop {
            self.service.check_leader(self.id.term)?;
            let number = rand::random();
            let is_partial = self.options.skips_lost && started_at.elapsed() >= PARTIAL_CUT_DELAY;
            let reason = match self.cut(number, is_partial).await {
                // A partition that misses a single cut may only have changed its leader.
                Ok(cut) if cut.omissions.keys().all(|group| omitted_before.contains_key(group)) => return Ok(cut),
                Ok(cut) => {
                    omitted_before = cut.omissions;
                    "the unavailable partitions keep changing".to_owned()
                }
                Err(reason) => reason,
            };
            self.end(number).await;
            if started_at.elapsed() >= CUT_TIMEOUT {
                return Err(Error::Failed(format!("no consistent cut: {reason}; see `leat cluster health`")));
            }
            tracing::debug!(id = %self.id, reason, "retrying the cut of a backup");
            tokio::time::sleep(backoff).await;
            backoff = (backoff * 2).min(CUT_BACKOFF_MAX);
        }
    }

    async fn cut(&self, number: u64, is_partial: bool) -> std::result::Result<Cut, String> {
        let server = &self.service.server;
        let mut absent = Vec::new();
        let nodes = self.call_all(&self.live_nodes(), number, Step::Prepare(()), Duration::MAX, &mut absent).await;
        let nodes: Vec<i32> = nodes.into_keys().collect();
        if !is_partial {
            self.check_leaders(&nodes).map_err(|reason| with_absent(reason, &absent))?;
        }
        let nodes = self.call_all(&nodes, number, Step::Hold(()), HOLD_TIMEOUT, &mut absent).await;
        let (nodes, time_ms) = (Vec::from_iter(nodes.into_keys()), now_ms());
        let mut reports = Reports::default();
        for (node, report) in self.call_all(&nodes, number, Step::Capture(()), Duration::MAX, &mut absent).await {
            reports.add(node, CutReport::decode(report).map_err(|error| format!("broker {node}: {error}"))?);
        }
        let encoded_image = match reports.owner(GroupId::METADATA, 0) {
            Ok(node) if node == server.node_id => self.service.participant.captured_image(number),
            Ok(_) => None,
            Err(reason) => return Err(with_absent(format!("the metadata: {reason}"), &absent)),
        };
        let encoded_image = encoded_image.ok_or("the metadata leader changed")?;
        let mut image = Image::from_snapshot(&encoded_image).map_err(|error| format!("the metadata: {error}"))?;
        let had_secrets = (self.service.redact)(&mut image);
        let encoded_image = if had_secrets { image.to_snapshot().into() } else { encoded_image };
        let (assignment, omissions) = reports.assign(&image);
        match omissions.values().min().filter(|_| !is_partial) {
            Some(first) => Err(with_absent(unavailable(&first.topic, first.partition, &first.reason), &absent)),
            None => Ok(Cut { number, time_ms, image, encoded_image, assignment, omissions }),
        }
    }

    fn live_nodes(&self) -> Vec<i32> {
        let server = &self.service.server;
        let mut nodes: Vec<i32> = server.peers.alive().keys().copied().filter(|node| *node != server.node_id).collect();
        nodes.push(server.node_id);
        nodes
    }

    /// Fails if a cut among `nodes` cannot succeed, before it stalls any producer.
    fn check_leaders(&self, nodes: &[i32]) -> std::result::Result<(), String> {
        let server = &self.service.server;
        for topic in server.image().topics() {
            for partition in 0..topic.partition_count() {
                let group = GroupId { topic_id: topic.id, partition };
                if !server.leader_of(group).is_some_and(|report| nodes.contains(&report.leader)) {
                    return Err(unavailable(&topic.name, partition, "it has no leader"));
                }
            }
        }
        Ok(())
    }

    async fn upload(&self, cut: &Cut, writer: &PieceWriter<'_>) -> Result<Manifest> {
        let start = async |(node, groups): (&i32, &Vec<GroupId>)| {
            let groups = groups.iter().map(|group| (*group).into()).collect();
            let upload = wire::Upload {
                point: self.id.to_string(),
                base: self.base.map(|it| it.to_string()),
                groups,
                skips_lost: self.options.skips_lost,
            };
            self.call(*node, cut.number, Step::Upload(upload)).await
        };
        try_join_all(cut.assignment.iter().map(start)).await?;
        let (image, uploads) = try_join(self.write_image(cut, writer), self.wait_for_uploads(cut)).await?;
        let (mut entries, mut uploaded_bytes) = (HashMap::new(), 0);
        let mut omissions: Vec<Omission> = cut.omissions.values().cloned().collect();
        for progress in uploads {
            omissions.extend(progress.omissions.into_iter().map(Omission::from));
            uploaded_bytes += progress.uploaded_bytes;
            entries
                .extend(progress.partitions.into_iter().filter_map(EncodedEntry::into_entry).map(|it| (it.group, it)));
        }
        entries.extend(cut.omissions.iter().map(|(group, it)| (*group, PartitionEntry::empty(*group, &it.topic))));
        let groups = cut
            .image
            .topics()
            .flat_map(|topic| (0..topic.partition_count()).map(|partition| GroupId { topic_id: topic.id, partition }));
        let partitions: Option<Vec<PartitionEntry>> = groups.map(|group| entries.remove(&group)).collect();
        let mut manifest = Manifest {
            id: self.id,
            cluster_id: self.service.server.store_prefix(),
            created_ms: cut.time_ms,
            feature_level: cut.image.level(),
            image,
            partitions: partitions.ok_or_else(|| Error::Failed("a broker omitted a partition".to_owned()))?,
            uploaded_bytes: uploaded_bytes + writer.uploaded_bytes.get(),
            is_scheduled: self.options.is_scheduled,
            is_from_copy: self.options.is_from_copy,
            omissions,
        };
        let missing_chunks = self.check_existence(&manifest).await?;
        manifest.omissions.extend(missing_chunks);
        manifest.omissions.sort();
        Ok(manifest)
    }

    async fn write_image(&self, cut: &Cut, writer: &PieceWriter<'_>) -> Result<Vec<Piece>> {
        let (server, store) = (&self.service.server, &self.job.store);
        let base = match self.base {
            Some(base) => ignore_damage(crate::load(store, &server.store_prefix(), base).await)?,
            None => None,
        };
        let Some(base) = base else { return writer.write_value(cut.encoded_image.clone(), &HashMap::new()).await };
        match ignore_damage(base.read_image(store).await)? {
            Some(earlier) if earlier.restores_like(&cut.image) => Ok(base.image),
            earlier => {
                writer
                    .write_value(cut.encoded_image.clone(), &by_hash(base.image.iter().filter(|_| earlier.is_some())))
                    .await
            }
        }
    }

    async fn wait_for_uploads(&self, cut: &Cut) -> Result<Vec<Progress>> {
        let mut uploads: Vec<_> =
            cut.assignment.keys().map(|node| (*node, Progress::default(), Instant::now())).collect();
        let poll = async |(node, progress, responded_at): &mut (i32, Progress, Instant)| {
            match self.call(*node, cut.number, Step::Progress(())).await {
                Ok(body) => {
                    *progress = Progress::decode(body).map_err(|error| on_broker(*node, error))?;
                    *responded_at = Instant::now();
                }
                // A busy broker can miss a request.
                Err(Error::Unreachable { .. })
                    if responded_at.elapsed() < SESSION_TIMEOUT && self.live_nodes().contains(node) => {}
                Err(error) => return Err(error),
            }
            match progress.error.take() {
                Some(reason) if progress.needs_other_replica => Err(Error::CorruptLeader { node: *node, reason }),
                Some(reason) => Err(on_broker(*node, reason)),
                None => Ok(()),
            }
        };
        let mut interval = POLL_INTERVAL_MIN;
        while uploads.iter().any(|(_, progress, _)| !progress.is_complete) {
            tokio::time::sleep(interval).await;
            interval = (interval * 2).min(POLL_INTERVAL_MAX);
            self.service.check_leader(self.id.term)?;
            try_join_all(uploads.iter_mut().filter(|(_, progress, _)| !progress.is_complete).map(&poll)).await?;
            let sum = |bytes: fn(&Progress) -> u64| uploads.iter().map(|(_, progress, _)| bytes(progress)).sum();
            self.job.set_progress(sum(|it| it.bytes_done), sum(|it| it.bytes_total));
            self.job
                .upload_waiting_for
                .replace(uploads.iter().find_map(|(_, progress, _)| progress.waiting_for.clone()));
        }
        Ok(uploads.into_iter().map(|(_, progress, _)| progress).collect())
    }

    /// A chunk may have been deleted before its pin was written, and a broker may be configured
    /// with a different store. Returns the chunks that a partial backup leaves out.
    async fn check_existence(&self, manifest: &Manifest) -> Result<Vec<Omission>> {
        let (store, cluster_id) = (&self.job.store, &manifest.cluster_id);
        let stored = StoredPieces::list(store, cluster_id).await?;
        let check = async |entry: &PartitionEntry| {
            if let Some(piece) = entry.snapshot.iter().find(|piece| !stored.contains(piece)) {
                let name = piece.name(cluster_id);
                return Err(Error::Failed(format!("{name} is missing; do all brokers use the same store?")));
            }
            let snapshot = if entry.chunk_bytes > 0 { manifest.read_snapshot(store, entry).await? } else { None };
            let Some(snapshot) = snapshot else { return Ok(Vec::new()) };
            let objects = store.list(&store_layout::partition(cluster_id, entry.group)).await?;
            let sizes: HashMap<&str, u64> = objects.iter().map(|object| (&*object.name, object.size)).collect();
            let mut omissions = Vec::new();
            for chunk in snapshot.checkpoint.remote.chunks() {
                let name = store_layout::chunk(cluster_id, entry.group, chunk);
                if self.is_usable(entry.group, chunk, &name, sizes.get(&*name).copied()).await? {
                    continue;
                }
                let reason = format!("its chunk {name} is missing or damaged");
                if !self.options.skips_lost {
                    let (topic, partition, end) = (&entry.topic, entry.group.partition, chunk.end_offset);
                    return Err(Error::Failed(format!(
                        "partition {topic}-{partition}: {reason}. Put the object back, or leave it out with \
                         --skip-lost. If its records cannot be read any more, you can also delete them and all \
                         earlier ones: `leat records delete {topic} --partition {partition} --before {end}`"
                    )));
                }
                omissions.push(entry.omission(Some(chunk.base_offset..chunk.end_offset), reason));
            }
            Ok(omissions)
        };
        stream::iter(&manifest.partitions).map(check).buffer_unordered(SMALL_REQUESTS_IN_FLIGHT).try_concat().await
    }

    /// Reads a chunk only if its listed size is wrong or it is known as corrupt, after an attempt to repair it.
    async fn is_usable(&self, group: GroupId, chunk: &Chunk, name: &str, size: Option<u64>) -> Result<bool> {
        let damaged = self.service.server.image().damaged_chunks(group.topic_id, group.partition);
        if size == Some(chunk.len.into()) && !damaged.contains(&chunk.nonce) && !self.service.damage.is_corrupt(name) {
            return Ok(true);
        }
        if !leat_tiering::repair_chunk(&self.service.server, group, *chunk).await && size != Some(chunk.len.into()) {
            return Ok(false);
        }
        match read_chunk(&self.job.store, name, chunk).await {
            Err(error) if error.is_damage() => Ok(false),
            result => result.map(|_| true),
        }
    }

    /// A later leader deletes the pieces that no manifest lists. So the manifest counts only if no
    /// such leader existed when it was written.
    async fn publish(&self, manifest: &Manifest) -> Result<()> {
        self.service.confirm_leader(self.id.term).await?;
        let write = async {
            self.job.store.put(&manifest.name(), manifest.encode()).await?;
            self.service.confirm_leader(self.id.term).await
        };
        let result = write.await;
        if result.is_err()
            && let Err(error) = self.service.delete_points(&[self.id]).await
        {
            tracing::warn!(id = %self.id, %error, "the manifest of a failed backup may exist; verify or delete it");
        }
        result
    }

    async fn end(&self, cut: u64) {
        // A broker that misses this ends the attempt after a timeout.
        self.call_all(&self.live_nodes(), cut, Step::End(()), HOLD_TIMEOUT, &mut Vec::new()).await;
    }

    /// Returns the responses by broker, and adds the failures to `errors`.
    async fn call_all(
        &self,
        nodes: &[i32],
        cut: u64,
        step: Step,
        timeout: Duration,
        errors: &mut Vec<Error>,
    ) -> BTreeMap<i32, Bytes> {
        let call = async |node: &i32| {
            let response = tokio::time::timeout(timeout, self.call(*node, cut, step.clone())).await;
            (*node, response.unwrap_or(Err(Error::Unreachable { node: *node })))
        };
        let responses = join_all(nodes.iter().map(call)).await.into_iter();
        responses.filter_map(|(node, response)| Some((node, response.map_err(|it| errors.push(it)).ok()?))).collect()
    }

    async fn call(&self, node: i32, cut: u64, step: Step) -> Result<Bytes> {
        let (server, term) = (&self.service.server, self.id.term);
        if node == server.node_id {
            return self.service.participant.handle(term, cut, step).await.map_err(|error| on_broker(node, error));
        }
        let request = wire::Request { term, cut, step: Some(step), skips_lost: false }.encode_to_vec();
        match server.peers.request(node, PeerRequest::Backup(request.into())).await {
            Ok(response) => Ok(response.body),
            Err(error) if error.code == leat_protocol::ErrorCode::NOT_CONTROLLER => Err(Error::Unreachable { node }),
            Err(error) => Err(on_broker(node, error.message)),
        }
    }
}

fn unavailable(topic: &str, partition: i32, reason: &str) -> String {
    format!("partition {topic}-{partition}: {reason}; --skip-lost leaves it out")
}

fn on_broker(node: i32, reason: impl std::fmt::Display) -> Error {
    Error::Failed(format!("broker {node}: {reason}"))
}

/// Adds the first broker that took no part in the cut, which is the likely cause.
fn with_absent(reason: String, absent: &[Error]) -> String {
    match absent.first() {
        Some(error) => format!("{reason} ({error})"),
        None => reason,
    }
}
