//! Copies the partitions that this broker leads, with one fetch session for each broker of the source.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use leat_client::raw::{self, Leader, PartitionFetch};
use leat_client::{IsolationLevel, OffsetSpec, TopicPartition};
use leat_disk::throttle::SharedThrottle;
use leat_metadata::record::{MirrorState, MirroredPartitionUpdate};
use leat_node::clock::now_ms;
use leat_node::partition::Partition;
use leat_protocol::messages::fetch::PartitionData;
use leat_protocol::{ErrorCode, Uuid};
use leat_storage::GroupId;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::error::{Error, Result};
use crate::follower::{DIVERGED_REMEDY, Failure, Follower};
use crate::link::{self, Link};
use crate::status::{Part, Status};
use crate::topics;

const ASSIGNMENT_INTERVAL: Duration = Duration::from_millis(200);
const RETRY_BACKOFF: Duration = Duration::from_millis(500);
const FETCH_WAIT: Duration = Duration::from_millis(500);
/// A partition that cannot commit delays the others of its session at most this long.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);
/// A response can exceed its limit by one batch.
const FETCH_BYTES_MAX: u64 = 8 << 20;
const FETCH_BYTES_MIN: u64 = 16 << 10;
const PARTITION_BYTES_MAX: u64 = 2 << 20;

/// Partitions here, with their leaders at the source.
type Assignment = Vec<(Arc<Partition>, Leader)>;

/// Keeps a session running for each broker of the source that leads one of the partitions.
pub(crate) async fn run(link: &Rc<Link>, status: &Arc<Status>) {
    let (mut sessions, mut tasks) = (BTreeMap::<i32, watch::Sender<Assignment>>::new(), JoinSet::new());
    let throttle = Rc::new(SharedThrottle::new(u64::MAX));
    while let Ok(mirror) = link.mirror() {
        let rate = if mirror.bytes_per_second == 0 { u64::MAX } else { mirror.bytes_per_second };
        throttle.set_rate(rate);
        let assignments = assign(link, status);
        sessions.retain(|node, sender| assignments.contains_key(node) && !sender.is_closed());
        for (node, assignment) in assignments {
            let sender = sessions.entry(node).or_insert_with(|| {
                let (sender, receiver) = watch::channel(Assignment::new());
                tasks.spawn_local(run_session(link.clone(), status.clone(), throttle.clone(), node, receiver));
                sender
            });
            sender.send_replace(assignment);
        }
        while tasks.try_join_next().is_some() {}
        sleep(ASSIGNMENT_INTERVAL).await;
    }
}

/// By the source's broker, the running partitions that this broker leads.
fn assign(link: &Link, status: &Status) -> BTreeMap<i32, Assignment> {
    let (server, image, mut led) = (link.server(), link.server().image(), Vec::new());
    for (id, topic) in image.topics_of_mirror(&link.name).filter(|it| it.1.state() == MirrorState::Following) {
        let Some(local) = server.partitions.topic(id) else { continue };
        let runs = |it: &&Arc<Partition>| topic.partitions.get(&it.index()).is_none_or(|it| it.stop_reason.is_empty());
        led.extend(local.iter().flatten().filter(|it| it.is_local_leader()).filter(runs).cloned());
    }
    raw::track(&link.source, led.iter().map(|it| it.topic.clone()).collect());
    let (parts, mut assignments) =
        (BTreeSet::from_iter(led.iter().map(|it| Part::from(it.group))), BTreeMap::<_, Assignment>::new());
    let mut counts = status.0.lock();
    counts.lags.retain(|part, _| parts.contains(part));
    counts.errors.retain(|part, _| !matches!(part, Part::Partition(..)) || parts.contains(part));
    for partition in led {
        match raw::leader(&link.source, &TopicPartition::new(partition.topic.clone(), partition.index())) {
            Some(leader) => assignments.entry(leader.node).or_default().push((partition, leader)),
            None => {
                let error = || ("a partition has no leader at the source".to_owned(), Instant::now());
                counts.errors.entry(partition.group.into()).or_insert_with(error);
            }
        }
    }
    assignments
}

async fn run_session(
    link: Rc<Link>,
    status: Arc<Status>,
    throttle: Rc<SharedThrottle>,
    node: i32,
    assignment: watch::Receiver<Assignment>,
) {
    let (fetcher, account) = (raw::Fetcher::new(&link.source, node), link.pipelines.memory.script());
    let mut session = Session {
        link: &link,
        status: &status,
        fetcher,
        followers: HashMap::new(),
        retry_at: HashMap::new(),
        updates: BTreeMap::new(),
    };
    while assignment.has_changed().is_ok() {
        throttle.ready().await;
        let rate = link.mirror().map_or(0, |it| it.bytes_per_second);
        let limits = [FETCH_BYTES_MAX, account.pool().limit_bytes() / 16, if rate == 0 { u64::MAX } else { rate / 4 }];
        let max_bytes = limits.into_iter().min().unwrap_or_default().max(FETCH_BYTES_MIN);
        // The response, and the copies of its batches. It is not held, so that an idle source delays no query.
        let admitted = account.reserve((2 * max_bytes).min(account.pool().request_bytes_max())).await.map(drop);
        let (partitions, mut reservation) = (assignment.borrow().clone(), account.reservation());
        let received = |bytes: u64| {
            reservation.set(2 * bytes);
            throttle.record(bytes);
            status.0.lock().bytes += bytes;
        };
        let result = match admitted {
            Ok(()) => session.round(&partitions, max_bytes, received).await,
            Err(cancellation) => Err(Error::new(cancellation.0)),
        };
        drop(reservation);
        if let Err(error) = &result {
            session.followers.clear();
            session.updates.clear();
            partitions.iter().for_each(|(partition, _)| status.report(&link.name, partition.group.into(), Some(error)));
        }
        if session.followers.is_empty() {
            // The old session would omit the partitions that have not changed.
            session.fetcher = raw::Fetcher::new(&link.source, node);
            sleep(RETRY_BACKOFF).await;
        }
    }
}

struct Session<'a> {
    link: &'a Link,
    status: &'a Status,
    fetcher: raw::Fetcher,
    /// One that fails is removed, and starts again at the end of its log.
    followers: HashMap<GroupId, Follower<'a>>,
    retry_at: HashMap<GroupId, Instant>,
    /// For the next commit, by topic and partition.
    updates: BTreeMap<Uuid, BTreeMap<i32, MirroredPartitionUpdate>>,
}

impl<'a> Session<'a> {
    /// Fetches once, and appends what it gets.
    async fn round(&mut self, assignment: &Assignment, max_bytes: u64, received: impl FnOnce(u64)) -> Result<()> {
        self.start_followers(assignment).await?;
        self.validate(assignment).await?;
        let fetch = |(partition, leader): &(Arc<Partition>, Leader)| {
            let follower = self.followers.get(&partition.group)?;
            Some(PartitionFetch {
                partition: follower.source.clone(),
                topic_id: leader.topic_id,
                offset: follower.fetch_offset(),
                leader_epoch: leader.epoch,
                max_bytes: max_bytes.min(PARTITION_BYTES_MAX) as i32,
            })
        };
        let (mut fetches, fetched_ms) = (Vec::from_iter(assignment.iter().filter_map(fetch)), now_ms());
        if !fetches.is_empty() {
            // Without a session, the source would always fill its response with the same partitions.
            let first = fetched_ms.unsigned_abs() as usize % fetches.len();
            fetches.rotate_left(first);
            let response =
                self.fetcher.fetch(&fetches, max_bytes as i32, FETCH_WAIT).await.map_err(Error::of_source)?;
            received(response.values().filter_map(|it| it.records.as_ref()).map(|it| it.len() as u64).sum());
            self.receive(&response).await?;
            self.append().await?;
            let server = self.link.server();
            self.step(|_| true, async |follower| follower.finish_round(server, fetched_ms).await).await;
        }
        self.report_progress();
        self.store_updates().await
    }

    fn report_progress(&self) {
        let mut counts = self.status.0.lock();
        for (&group, follower) in &self.followers {
            counts.errors.remove(&group.into());
            counts.lags.insert(group.into(), follower.lag());
        }
    }

    async fn start_followers(&mut self, assignment: &Assignment) -> Result<()> {
        let (server, now) = (self.link.server(), Instant::now());
        let assigned: HashMap<GroupId, &Arc<Partition>> = assignment.iter().map(|(it, _)| (it.group, it)).collect();
        self.followers.retain(|group, it| assigned.get(group).is_some_and(|new| Arc::ptr_eq(new, it.partition())));
        self.retry_at.retain(|_, at| *at > now);
        let is_due = |group: &GroupId| !self.followers.contains_key(group) && !self.retry_at.contains_key(group);
        let start = async |partition: &Arc<Partition>| {
            (partition.group, within_timeout(Follower::start(server, partition)).await)
        };
        let started = join_all(assigned.values().filter(|it| is_due(&it.group)).map(|it| start(it))).await;
        if !started.is_empty() {
            // Another leader may have stored an epoch, or accepted producers after a promotion.
            server.sync_image(COMMIT_TIMEOUT).await?;
        }
        for (group, result) in started {
            match result {
                Ok(follower) => drop(self.followers.insert(group, follower)),
                Err(failure) => self.fail(group, failure),
            }
        }
        let image = server.image();
        self.followers.retain(|group, follower| {
            let topic = image.mirrored_topic(group.topic_id).filter(|it| it.state() == MirrorState::Following);
            follower.state = topic.and_then(|it| it.partitions.get(&group.partition)).cloned().unwrap_or_default();
            topic.is_some() && follower.state.stop_reason.is_empty()
        });
        Ok(())
    }

    /// Checks that each new leader at the source still has the last record of the copy.
    async fn validate(&mut self, assignment: &Assignment) -> Result<()> {
        let (image, mut unchecked) = (self.link.server().image(), Vec::new());
        for (partition, leader) in assignment {
            let Some(follower) = self.followers.get_mut(&partition.group).filter(|it| it.validated != Some(*leader))
            else {
                continue;
            };
            follower.validated = Some(*leader);
            if image.mirrored_topic(partition.group.topic_id).is_some_and(|it| !topics::is_same(it, leader.topic_id)) {
                // The cached metadata can be that of an earlier topic, so the metadata leader decides about a stop.
                raw::refresh(&self.link.source);
                self.fail(partition.group, Failure::Retry(Error::of_source("the topic has another id")));
            } else if let Some(epoch) = follower.state.epoch_before(follower.end_offset()) {
                unchecked.push((
                    partition.group,
                    (follower.source.clone(), leader.epoch, epoch),
                    follower.end_offset(),
                ));
            }
        }
        if unchecked.is_empty() {
            return Ok(());
        }
        let queries = Vec::from_iter(unchecked.iter().map(|it| it.1.clone()));
        let ends = self.fetcher.epoch_ends(&queries).await.map_err(Error::of_source)?;
        for (group, (source, _, epoch), end_offset) in unchecked {
            match ends.get(&source) {
                Some(end) if end.error_code.is_err() => self.fail(group, source_error(&source, end.error_code)),
                Some(end) if end.leader_epoch == epoch && end.end_offset >= end_offset => {}
                Some(_) => {
                    let reason = format!(
                        "the source has truncated its log, and lost records before offset {end_offset} that were copied"
                    );
                    self.fail(group, Failure::Stop(format!("{reason}; {DIVERGED_REMEDY}")));
                }
                None => self.fail(group, source_error(&source, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)),
            }
        }
        Ok(())
    }

    async fn receive(&mut self, response: &HashMap<TopicPartition, PartitionData>) -> Result<()> {
        let (mut failures, mut out_of_range) = (Vec::new(), Vec::new());
        for (&group, follower) in &mut self.followers {
            match response.get(&follower.source) {
                Some(data) if data.error_code == ErrorCode::OFFSET_OUT_OF_RANGE => {
                    out_of_range.push(follower.source.clone())
                }
                Some(data) if data.error_code.is_err() => {
                    failures.push((group, source_error(&follower.source, data.error_code)))
                }
                Some(data) => follower.receive(data),
                None => {}
            }
        }
        let list = async |spec| self.link.source_offsets(&out_of_range, spec, IsolationLevel::ReadUncommitted).await;
        let (starts, ends) = (list(OffsetSpec::Earliest).await?, list(OffsetSpec::Latest).await?);
        for (&group, follower) in &mut self.followers {
            if let Some((&start, &end)) = starts.get(&follower.source).zip(ends.get(&follower.source)) {
                failures.extend(follower.handle_out_of_range(start, end).err().map(|failure| (group, failure)));
            }
        }
        failures.into_iter().for_each(|(group, failure)| self.fail(group, failure));
        Ok(())
    }

    async fn append(&mut self) -> Result<()> {
        self.import_schemas().await;
        while self.followers.values().any(Follower::has_work) {
            self.step(Follower::has_work, async |follower| follower.append().await).await;
            self.store_updates().await?;
        }
        Ok(())
    }

    /// A schema that cannot be imported delays only the partitions that have its id.
    async fn import_schemas(&mut self) {
        let (Some(schemas), image) = (&self.link.schemas, self.link.server().image()) else { return };
        let ids = |it: &Follower<'_>| schemas.missing_ids(&image, it.pending.iter().filter_map(|it| it.bytes.as_ref()));
        let needs = Vec::from_iter(self.followers.iter().map(|(group, it)| (*group, ids(it))));
        let all = BTreeSet::from_iter(needs.iter().flat_map(|it| &it.1).copied());
        if !all.is_empty()
            && let Some((missing, error)) = schemas.import_ids(self.link, all).await
        {
            for (group, _) in needs.iter().filter(|(_, ids)| !ids.is_disjoint(&missing)) {
                self.fail(*group, Failure::Retry(error.clone()));
            }
        }
    }

    /// Runs a step of the selected followers concurrently.
    async fn step(
        &mut self,
        selects: impl Fn(&Follower<'a>) -> bool,
        step: impl AsyncFn(&mut Follower<'a>) -> Result<Option<MirroredPartitionUpdate>, Failure>,
    ) {
        let (step, selected) = (&step, self.followers.iter_mut().filter(|(_, it)| selects(it)));
        let results =
            join_all(selected.map(|(&group, it)| async move { (group, within_timeout(step(it)).await) })).await;
        for (group, result) in results {
            match result {
                Ok(None) => {}
                Ok(Some(update)) => {
                    drop(self.updates.entry(group.topic_id).or_default().insert(group.partition, update))
                }
                Err(failure) => self.fail(group, failure),
            }
        }
    }

    fn fail(&mut self, group: GroupId, failure: Failure) {
        let follower = self.followers.remove(&group);
        self.retry_at.insert(group, Instant::now() + RETRY_BACKOFF);
        match failure {
            Failure::Retry(error) => self.status.report(&self.link.name, group.into(), Some(&error)),
            Failure::Stop(reason) => {
                let partition = follower.map(|it| it.source.to_string());
                tracing::error!(mirror = self.link.name, partition, reason, "a mirrored partition has stopped");
                self.updates.entry(group.topic_id).or_default().insert(group.partition, topics::stop(&reason));
            }
        }
    }

    async fn store_updates(&mut self) -> Result<()> {
        let updates = std::mem::take(&mut self.updates).into_iter();
        link::commit(self.link.server(), updates.map(|(id, partitions)| topics::update(id, None, partitions)).collect())
            .await
    }
}

async fn within_timeout<T>(work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    let elapsed =
        |_| Failure::Retry(Error::of_target(format!("a partition has not committed within {COMMIT_TIMEOUT:?}")));
    timeout(COMMIT_TIMEOUT, work).await.map_err(elapsed)?
}

fn source_error(partition: &TopicPartition, code: ErrorCode) -> Failure {
    Failure::Retry(Error::of_source(format!("topic {}: {code}", partition.topic)))
}
