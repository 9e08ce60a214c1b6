//! Follows the source's topics, their partitions and their configs.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use leat_admin::topics::{NewPartitions, NewTopic};
use leat_admin::{Admin, Caller, MutationOptions};
use leat_client::{ConfigResource, IsolationLevel, OffsetSpec, TopicDescription, TopicPartition};
use leat_config::Overrides;
use leat_metadata::record::{
    ConfigEntry, Mirror, MirrorChange, MirrorState, MirroredPartition, MirroredPartitionUpdate, MirroredTopic,
    MirroredTopicUpdate, TopicConfigChanged,
};
use leat_metadata::{Image, Kind, Record, Topic, is_internal};
use leat_protocol::{Str, Uuid};

use crate::error::{Error, Result};
use crate::link::{self, Link};
use crate::patterns::Patterns;

/// Those for replication, flushing and tiering would weaken this cluster's durability, or mean nothing here.
const COPIED_CONFIGS: [&str; 14] = [
    "cleanup.policy",
    "compression.type",
    "delete.retention.ms",
    "max.compaction.lag.ms",
    "max.message.bytes",
    "message.timestamp.after.max.ms",
    "message.timestamp.before.max.ms",
    "message.timestamp.type",
    "min.cleanable.dirty.ratio",
    "min.compaction.lag.ms",
    "retention.bytes",
    "retention.ms",
    "segment.bytes",
    "segment.ms",
];
const CONFIGS_INTERVAL: Duration = Duration::from_secs(30);

/// Some brokers of the source may not know a new topic yet.
const DELETION_DELAY: Duration = Duration::from_secs(5);

/// The source's topics that a mirror selects, by name.
pub(crate) async fn list(link: &Link, mirror: &Mirror) -> Result<BTreeMap<Str, TopicDescription>> {
    let (patterns, listed) =
        (Patterns::new(&mirror.topics)?, link.source.list_topics().await.map_err(Error::of_source)?);
    let selected =
        listed.iter().filter(|it| !it.internal && !is_internal(&it.name) && patterns.matches_topic(&it.name));
    let names = Vec::from_iter(selected.map(|it| &*it.name));
    let described = if names.is_empty() {
        Vec::new()
    } else {
        link.source.describe_topics(&names).await.map_err(Error::of_source)?
    };
    Ok(described.into_iter().flatten().map(|it| (it.name.clone(), it)).collect())
}

/// The topics of a mirror, including the promoted ones.
pub(crate) fn local<'a>(image: &'a Image, mirror: &'a str) -> impl Iterator<Item = (&'a Topic, &'a MirroredTopic)> {
    image.topics_of_mirror(mirror).filter_map(|(id, mirrored)| Some((&**image.topic_by_id(id)?, &**mirrored)))
}

pub(crate) fn partitions(name: &Str, count: usize) -> impl Iterator<Item = TopicPartition> {
    (0..).take(count).map(|index| TopicPartition::new(name.clone(), index))
}

/// Whether the topic of this id at the source is the one that was copied.
pub(crate) fn is_same(mirrored: &MirroredTopic, source_id: Uuid) -> bool {
    let copied_id = Uuid::from_slice(&mirrored.source_id).unwrap_or_default();
    copied_id == source_id || copied_id.is_nil() || source_id.is_nil()
}

pub(crate) fn update(
    id: Uuid,
    state: Option<MirrorState>,
    partitions: impl IntoIterator<Item = (i32, MirroredPartitionUpdate)>,
) -> Record {
    let (topic_id, partitions) = (id.as_bytes().to_vec(), partitions.into_iter().collect());
    MirrorChange::UpdateTopic(MirroredTopicUpdate { topic_id, state: state.map(i32::from), partitions }).into()
}

pub(crate) fn stop(reason: &str) -> MirroredPartitionUpdate {
    MirroredPartitionUpdate { stop_reason: Some(reason.to_owned()), ..MirroredPartitionUpdate::default() }
}

pub(crate) const RECREATED: &str = "the source has deleted the topic and created it again; delete it here to copy the new one, or fail over to keep it";
const DELETED: &str = "the source has deleted the topic, or no longer lets the mirror describe it; resume the mirror \
                       if it is back, or fail over to keep it";

#[derive(Default)]
pub(crate) struct TopicCopy {
    configs_copied_at: Option<Instant>,
    missing_since: BTreeMap<Uuid, Instant>,
}

impl TopicCopy {
    /// A failure for one topic delays no other.
    pub(crate) async fn copy(&mut self, link: &Link) -> Result<()> {
        let (mirror, image) = (link.mirror()?, link.server().image());
        let following = Vec::from_iter(local(&image, &link.name).filter(|it| it.1.state() == MirrorState::Following));
        if following.is_empty() && mirror.state() != MirrorState::Following {
            return Ok(());
        }
        link.check_cluster().await?;
        let (listed, mut results, mut current) = (list(link, &mirror).await?, Vec::new(), Vec::new());
        self.missing_since.retain(|id, _| image.topic_by_id(*id).is_some_and(|it| !listed.contains_key(&it.name)));
        for (topic, mirrored) in following {
            results.push(match listed.get(&topic.name) {
                Some(source) if is_same(mirrored, source.id) => {
                    current.push(topic);
                    add_partitions(link, topic, source).await
                }
                Some(_) => stop_topic(link, topic, mirrored, RECREATED).await,
                None if self.missing_since.entry(topic.id).or_insert_with(Instant::now).elapsed() < DELETION_DELAY => {
                    Ok(())
                }
                None => stop_topic(link, topic, mirrored, DELETED).await,
            });
        }
        if self.configs_copied_at.is_none_or(|at| at.elapsed() >= CONFIGS_INTERVAL) {
            let result = copy_configs(link, &current).await;
            self.configs_copied_at = result.is_ok().then(Instant::now);
            results.push(result);
        }
        if mirror.state() == MirrorState::Following {
            results.push(create_missing(link, &mirror, &listed).await);
        }
        results.into_iter().collect()
    }
}

async fn stop_topic(link: &Link, topic: &Topic, mirrored: &MirroredTopic, reason: &str) -> Result<()> {
    let runs = |index: &i32| mirrored.partitions.get(index).is_none_or(|it| it.stop_reason != reason);
    let stops = Vec::from_iter((0..topic.partition_count()).filter(runs).map(|index| (index, stop(reason))));
    if stops.is_empty() {
        return Ok(());
    }
    tracing::error!(mirror = link.name, topic = %topic.name, reason, "a mirrored topic has stopped");
    link::commit(link.server(), vec![update(topic.id, None, stops)]).await
}

async fn add_partitions(link: &Link, topic: &Topic, source: &TopicDescription) -> Result<()> {
    if source.partitions.len() <= topic.partitions.len() {
        return Ok(());
    }
    let request = [NewPartitions { topic: &topic.name, count: source.partitions.len() as i32, assignments: None }];
    let options = MutationOptions { validate_only: false, permissive_quota: true };
    let added = Admin::new(link.server()).create_partitions(&Caller::internal(), &request, options).await;
    let failure = |error| Error::new(format!("cannot add partitions to {}: {error}", topic.name));
    added.results.into_iter().try_for_each(|(_, result)| result.map_err(failure))
}

/// The effective values, since the defaults here may be lower. A value that this cluster lacks is left out.
pub(crate) async fn configs(link: &Link, names: &[&Str]) -> Result<Vec<Result<Overrides>>> {
    let resources = Vec::from_iter(names.iter().map(|&name| ConfigResource::topic(name.clone())));
    let described = if names.is_empty() {
        Vec::new()
    } else {
        link.source.describe_configs(&resources).await.map_err(Error::of_source)?
    };
    let copied = |entry: leat_client::ConfigEntry| {
        let value = entry.value.filter(|_| COPIED_CONFIGS.contains(&&*entry.name))?;
        Some((entry.name.to_string(), leat_config::topic::check(&entry.name, &value).ok()?))
    };
    let to_overrides = |(name, entries): (&&Str, Result<Vec<_>, leat_client::Error>)| match entries {
        Ok(entries) => Ok(entries.into_iter().filter_map(copied).collect()),
        Err(error) => {
            Err(Error::of_source(format!("cannot read the configs of {name}, which needs DescribeConfigs: {error}")))
        }
    };
    Ok(names.iter().zip(described).map(to_overrides).collect())
}

pub(crate) async fn copy_configs(link: &Link, topics: &[&Topic]) -> Result<()> {
    let (mut records, mut result) = (Vec::new(), Ok(()));
    for (topic, configs) in topics.iter().zip(configs(link, &Vec::from_iter(topics.iter().map(|it| &it.name))).await?) {
        let changed = configs.iter().flatten().filter(|(key, value)| topic.configs.get(*key) != Some(value));
        let changes = Vec::from_iter(changed.map(|(key, value)| ConfigEntry::set(key, value)));
        if !changes.is_empty() && link.server().image().is_mirrored(topic.id) {
            records.push(
                Kind::TopicConfigChanged(TopicConfigChanged { topic_id: topic.id.as_bytes().to_vec(), changes }).into(),
            );
        }
        result = result.and(configs.map(drop));
    }
    link::commit(link.server(), records).await.and(result)
}

/// Creates the listed topics whose names are free.
pub(crate) async fn create_missing(
    link: &Link,
    mirror: &Mirror,
    listed: &BTreeMap<Str, TopicDescription>,
) -> Result<()> {
    let image = link.server().image();
    let names = Vec::from_iter(listed.keys().filter(|name| image.topic(name).is_none()));
    let mut result = Ok(());
    for (name, configs) in names.iter().zip(configs(link, &names).await?) {
        let created = async { create(link, mirror, &listed[*name], &configs?).await };
        result =
            result.and(created.await.map_err(|error| Error::new(format!("cannot create the topic {name}: {error}"))));
    }
    result
}

async fn create(link: &Link, mirror: &Mirror, source: &TopicDescription, configs: &Overrides) -> Result<()> {
    let all = Vec::from_iter(partitions(&source.name, source.partitions.len()));
    let list = async |spec| link.source_offsets(&all, spec, IsolationLevel::ReadCommitted).await;
    let mut starts = list(if mirror.from_ms.is_some() { OffsetSpec::Latest } else { OffsetSpec::Earliest }).await?;
    if let Some(time) = mirror.from_ms {
        starts.extend(list(OffsetSpec::Timestamp(time)).await?);
    }
    let starts = starts.into_iter().filter(|(_, offset)| *offset > 0);
    let partitions =
        BTreeMap::from_iter(starts.map(|(it, start_offset)| {
            (it.partition, MirroredPartition { start_offset, ..MirroredPartition::default() })
        }));
    let request = NewTopic {
        name: &source.name,
        partitions: all.len() as i32,
        replication_factor: mirror.replication_factor as i16,
        configs: configs.iter().map(|(key, value)| (key.as_str(), Some(value.as_str()))).collect(),
        ..NewTopic::default()
    };
    let caller = Caller::internal();
    let created = Admin::new(link.server()).transact(&caller, Duration::ZERO, |transaction| {
        // The command that has created the mirror does this too.
        if transaction.image().topic(&source.name).is_some() {
            return Ok(());
        }
        let topic = MirroredTopic {
            topic_id: transaction.create_topic(&request).map_err(Error::new)?.as_bytes().to_vec(),
            mirror: mirror.name.clone(),
            source_id: source.id.as_bytes().to_vec(),
            state: MirrorState::Following.into(),
            partitions: partitions.clone(),
        };
        Ok(transaction.push(MirrorChange::AddTopic(topic).into())?)
    });
    created.await
}

/// The names of the listed topics that the mirror lacks.
pub(crate) fn missing<'a>(image: &Image, mirror: &str, listed: &'a BTreeMap<Str, TopicDescription>) -> Vec<&'a Str> {
    let own = BTreeSet::from_iter(local(image, mirror).map(|(topic, _)| &topic.name));
    listed.keys().filter(|name| !own.contains(name)).collect()
}
