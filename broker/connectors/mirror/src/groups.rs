//! Copies the offsets of consumer groups, until they move here.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::{Duration, Instant};

use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use leat_client::{CommittedOffset, GroupListing, TopicPartition};
use leat_metadata::record::{Mirror, MirrorChange, MirrorState};
use leat_protocol::Str;

use crate::error::{Error, Result};
use crate::link::{self, Link};
use crate::patterns::Patterns;
use crate::topics;

const CONCURRENT_CALLS: usize = 16;
/// Of a group that is idle at the source, whose offsets here can expire or be committed.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Without leader epochs, which differ between the clusters.
pub(crate) type Offsets = BTreeMap<TopicPartition, CommittedOffset>;

pub(crate) fn is_share_group(group: &GroupListing) -> bool {
    group.group_type.as_deref().is_some_and(|it| it.eq_ignore_ascii_case("share"))
}

/// The source's groups that a mirror selects.
pub(crate) async fn list(link: &Link, mirror: &Mirror) -> Result<Vec<GroupListing>> {
    let patterns = Patterns::new(&mirror.groups)?;
    let mut groups = if mirror.groups.is_empty() {
        Vec::new()
    } else {
        link.source.list_groups().await.map_err(Error::of_source)?
    };
    groups.retain(|it| patterns.matches(&it.group));
    Ok(groups)
}

/// The source's offsets in these topics, of the groups that have some and have not moved.
pub(crate) async fn source_offsets(
    link: &Link,
    mirror: &Mirror,
    groups: &[GroupListing],
    topics: &BTreeSet<Str>,
) -> Result<BTreeMap<Str, Offsets>> {
    let copied =
        groups.iter().filter(|it| !is_share_group(it) && !mirror.moved_groups.iter().any(|name| *name == *it.group));
    let read = async |group: &GroupListing| {
        let offsets =
            read(&link.source, &group.group, |it| topics.contains(&it.topic)).await.map_err(Error::of_source)?;
        Ok::<_, Error>((!offsets.is_empty()).then(|| (group.group.clone(), offsets)))
    };
    let offsets: Vec<_> = stream::iter(copied).map(read).buffer_unordered(CONCURRENT_CALLS).try_collect().await?;
    Ok(offsets.into_iter().flatten().collect())
}

/// The offsets of a group here, in the partitions of `like`.
pub(crate) async fn target_offsets(link: &Link, group: &str, like: &Offsets) -> Result<Offsets> {
    read(&link.target, group, |it| like.contains_key(it)).await.map_err(Error::of_target)
}

async fn read(
    admin: &leat_client::Admin,
    group: &str,
    selects: impl Fn(&TopicPartition) -> bool,
) -> Result<Offsets, leat_client::Error> {
    let offsets = admin.list_group_offsets(group).await?.into_iter().filter(|(partition, _)| selects(partition));
    Ok(offsets.map(|(partition, it)| (partition, CommittedOffset { leader_epoch: None, ..it })).collect())
}

/// An offset beyond the copy would make a consumer start over.
pub(crate) fn clamp(offsets: Offsets, ends: &HashMap<TopicPartition, i64>) -> Offsets {
    let clamp = |(partition, it): (TopicPartition, CommittedOffset)| {
        let offset = it.offset.min(*ends.get(&partition)?);
        Some((partition, CommittedOffset { offset, ..it }))
    };
    offsets.into_iter().filter_map(clamp).collect()
}

#[derive(Default)]
pub(crate) struct GroupCopy {
    written: HashMap<Str, Written>,
}

/// What this loop has written for a group.
#[derive(Default)]
struct Written {
    offsets: Offsets,
    /// Those of a later commit that may have failed.
    attempted: Offsets,
    checked_at: Option<Instant>,
}

impl GroupCopy {
    pub(crate) async fn copy(&mut self, link: &Link) -> Result<()> {
        let (mirror, image) = (link.mirror()?, link.server().image());
        let following =
            Vec::from_iter(topics::local(&image, &link.name).filter(|it| it.1.state() == MirrorState::Following));
        if following.is_empty() || mirror.groups.is_empty() {
            return Ok(());
        }
        let names = BTreeSet::from_iter(following.iter().map(|(topic, _)| topic.name.clone()));
        let listed = list(link, &mirror).await?;
        let (groups, listed) = (
            source_offsets(link, &mirror, &listed, &names).await?,
            BTreeSet::from_iter(listed.iter().map(|it| &it.group)),
        );
        self.written.retain(|name, _| listed.contains(name));
        if groups.is_empty() {
            return Ok(());
        }
        // The offsets in a recreated topic or a stopped partition may be those of other records.
        let described = link.source.describe_topics(&Vec::from_iter(names.iter().map(|it| &**it))).await;
        let ids = HashMap::<_, _>::from_iter(
            described.map_err(Error::of_source)?.into_iter().flatten().map(|it| (it.name, it.id)),
        );
        let mut partitions = Vec::new();
        for (topic, mirrored) in &following {
            let is_same = ids.get(&topic.name).is_some_and(|id| topics::is_same(mirrored, *id));
            let runs = |it: &TopicPartition| {
                is_same && mirrored.partitions.get(&it.partition).is_none_or(|it| it.stop_reason.is_empty())
            };
            partitions.extend(topics::partitions(&topic.name, topic.partitions.len()).filter(runs));
        }
        let (ends, here) = (
            link::target_ends(&link.target, &partitions).await?,
            link.target.list_groups().await.map_err(Error::of_target)?,
        );
        let joined = BTreeSet::from_iter(here.iter().filter(|it| !it.protocol_type.is_empty()).map(|it| &it.group));
        let (mut moved, mut result) = (Vec::new(), Ok(()));
        for (name, offsets) in groups {
            let copied = if joined.contains(&name) {
                Ok(false)
            } else {
                self.copy_group(link, &name, clamp(offsets, &ends)).await
            };
            moved.extend(matches!(copied, Ok(false)).then(|| name.to_string()));
            result = result.and(copied.map(drop));
        }
        if !moved.is_empty() {
            tracing::info!(mirror = link.name, groups = ?moved, "groups have moved here, and their offsets are no longer copied");
            let mut mirror = Mirror::clone(&*link.mirror()?);
            mirror.moved_groups.extend(moved);
            link::commit(link.server(), vec![MirrorChange::Store(mirror).into()]).await?;
        }
        result
    }

    /// Returns false if somebody else has committed for the group.
    async fn copy_group(&mut self, link: &Link, name: &Str, offsets: Offsets) -> Result<bool> {
        let written = self.written.entry(name.clone()).or_default();
        let is_written = offsets.iter().all(|(partition, offset)| written.offsets.get(partition) == Some(offset));
        if is_written && written.checked_at.is_some_and(|at| at.elapsed() < CHECK_INTERVAL) {
            return Ok(true);
        }
        let current = target_offsets(link, name, &offsets).await?;
        let is_foreign = |(partition, current): (&TopicPartition, &CommittedOffset)| {
            let known = [&written.offsets, &written.attempted, &offsets].map(|it| it.get(partition));
            // A predecessor has written nothing beyond the source's offsets, unless those were reset since.
            !known.contains(&Some(current)) && (known[0].is_some() || current.offset > offsets[partition].offset)
        };
        if current.iter().any(is_foreign) {
            return Ok(false);
        }
        if !link.server().metadata.is_local_leader() {
            return Ok(true);
        }
        let image = link.server().image();
        let is_due = |(partition, offset): &(TopicPartition, CommittedOffset)| {
            current.get(partition) != Some(offset)
                && image.topic(&partition.topic).is_some_and(|it| image.is_mirrored(it.id))
        };
        let changes = Vec::from_iter(offsets.clone().into_iter().filter(is_due));
        written.offsets.extend(current);
        (written.attempted, written.checked_at) = (offsets.clone(), None);
        if !changes.is_empty() {
            let failure = |error| Error::of_target(format!("cannot copy the offsets of the group {name}: {error}"));
            let results = link.target.alter_group_offsets(name, &changes).await.map_err(failure)?;
            results.into_iter().collect::<Result<(), _>>().map_err(failure)?;
        }
        written.offsets.extend(offsets);
        written.checked_at = Some(Instant::now());
        Ok(true)
    }
}
