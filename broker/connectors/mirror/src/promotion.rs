//! Makes mirrored topics writable. One metadata entry does so, after checks that change nothing, so a promotion that is
//! interrupted is simply repeated.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use leat_client::{IsolationLevel, OffsetSpec, TopicPartition};
use leat_metadata::Topic;
use leat_metadata::record::{Mirror, MirrorChange, MirrorState, MirroredPartitionUpdate, MirroredTopic};
use leat_protocol::Str;
use leat_sql_runtime::Pipelines;

use crate::commands::Selection;
use crate::error::{Error, Result};
use crate::link::{self, Link};
use crate::patterns::Patterns;
use crate::{groups, schemas, topics};

/// The source must get no record for this long.
const QUIET_PERIOD: Duration = Duration::from_secs(1);

type Ends = HashMap<TopicPartition, i64>;

/// Fails unless this cluster has all that the source has of the selected topics.
pub(crate) async fn promote(pipelines: &Arc<Pipelines>, mirror: &Mirror, selection: &Selection<'_>) -> Result<()> {
    let is_done = selection.topics.is_empty() && (!selection.is_whole || mirror.state() == MirrorState::Promoted);
    if is_done {
        return commit(pipelines, mirror, selection, &Ends::new()).await;
    }
    let name = &mirror.name;
    for (topic, mirrored) in &selection.topics {
        if let Some((index, partition)) = mirrored.partitions.iter().find(|(_, it)| !it.stop_reason.is_empty()) {
            return Err(Error::new(format!(
                "partition {index} of {} has stopped: {}",
                topic.name, partition.stop_reason
            )));
        }
        if mirrored.state() == MirrorState::Paused || link::is_inherited(&pipelines.server, mirror) {
            return Err(Error::new(format!("{} is paused; run `leat mirror resume {name}` first", topic.name)));
        }
    }
    let without_source = |error| Error::new(format!("{error}. Without the source, use `leat mirror failover {name}`"));
    let link = &Link::open(pipelines, mirror).await.map_err(without_source)?;
    let partitions = source_partitions(link, mirror, selection).await?;
    let ends = complete_ends(link, &partitions).await?;
    let names: BTreeSet<_> = selection.topics.iter().map(|(topic, _)| topic.name.clone()).collect();
    check_groups(link, mirror, &names, &ends).await?;
    topics::copy_configs(link, &Vec::from_iter(selection.topics.iter().map(|it| it.0))).await?;
    if let Some(schemas) = &link.schemas {
        let is_needed = |subject: &String| names.iter().any(|it| subject.contains(&format!(":{it}-")));
        if let Some(subject) = schemas.skipped_subjects().await?.into_iter().find(is_needed) {
            return Err(Error::new(format!(
                "the subject {subject} is in a context, and not copied; fail over to do without it"
            )));
        }
        schemas.import(link, true).await?;
        schemas.copy_levels(link).await?;
    }
    tokio::time::sleep(QUIET_PERIOD).await;
    if let Some((partition, _)) =
        complete_ends(link, &partitions).await?.iter().find(|(it, end)| ends.get(it) != Some(end))
    {
        return Err(Error::not_yet(format!("{partition} still gets records at the source; stop its producers")));
    }
    check_groups(link, mirror, &names, &ends).await?;
    commit(pipelines, mirror, selection, &ends).await
}

async fn source_partitions(link: &Link, mirror: &Mirror, selection: &Selection<'_>) -> Result<Vec<TopicPartition>> {
    let (image, listed, mut partitions) = (link.server().image(), topics::list(link, mirror).await?, Vec::new());
    let patterns = Patterns::new(selection.patterns)?;
    if let Some(name) =
        topics::missing(&image, &mirror.name, &listed).into_iter().find(|it| selection.is_whole || patterns.matches(it))
    {
        return Err(match image.topic(name) {
            Some(_) => Error::new(format!(
                "{name} is not copied, because this cluster has another topic of that name; delete that, or promote the others with --topics"
            )),
            None => Error::not_yet(format!("the topic {name} is not copied yet")),
        });
    }
    for (topic, mirrored) in &selection.topics {
        let source = listed.get(&topic.name).filter(|it| topics::is_same(mirrored, it.id));
        let source = source
            .ok_or_else(|| Error::new(format!("the source no longer has {}; fail over to keep it", topic.name)))?;
        if source.partitions.len() > topic.partitions.len() {
            return Err(Error::not_yet(format!("the new partitions of {} are not copied yet", topic.name)));
        }
        partitions.extend(topics::partitions(&topic.name, source.partitions.len()));
    }
    Ok(partitions)
}

/// The ends of the source's partitions, if the copies have the same.
async fn complete_ends(link: &Link, partitions: &[TopicPartition]) -> Result<Ends> {
    let stable = link.source_offsets(partitions, OffsetSpec::Latest, IsolationLevel::ReadCommitted).await?;
    let ends = link.source_offsets(partitions, OffsetSpec::Latest, IsolationLevel::ReadUncommitted).await?;
    let copied = link::target_ends(&link.target, partitions).await?;
    for partition in partitions {
        let [stable, end, copied] = [&stable, &ends, &copied].map(|it| it.get(partition).copied().unwrap_or(-1));
        if copied != end || end < 0 {
            return Err(Error::not_yet(match copied == stable {
                true => format!("{partition} has an open transaction or new records at the source; stop its producers"),
                false => format!("{partition} ends at offset {copied} here, and at {end} at the source"),
            }));
        }
    }
    Ok(ends)
}

async fn check_groups(link: &Link, mirror: &Mirror, topics: &BTreeSet<Str>, ends: &Ends) -> Result<()> {
    let listed = groups::list(link, mirror).await?;
    let offsets = groups::source_offsets(link, mirror, &listed, topics).await?;
    let is_idle = |state: &str| ["Empty", "Dead"].contains(&state);
    let active = listed.iter().filter(|it| !groups::is_share_group(it) && !it.state.as_deref().is_some_and(is_idle));
    let active = Vec::from_iter(active);
    for (group, description) in
        active.iter().zip(link.source.describe_groups(&Vec::from_iter(active.iter().map(|it| &*it.group))).await)
    {
        let may_read = match description {
            Ok(it) if &*it.state == "Stable" && !it.members.is_empty() => {
                it.members.iter().flat_map(|it| &it.assignment).any(|it| topics.contains(&it.topic))
            }
            // Old brokers list no states.
            Ok(it) if group.state.is_none() && is_idle(&it.state) => false,
            // A group that rebalances shows no assignment, and a streams group no members.
            _ => offsets.contains_key(&group.group),
        };
        if may_read {
            return Err(Error::not_yet(format!(
                "the group {} still reads at the source; stop its consumers",
                group.group
            )));
        }
    }
    for (name, offsets) in offsets {
        if groups::target_offsets(link, &name, &offsets).await? != groups::clamp(offsets, ends) {
            return Err(Error::not_yet(format!("the offsets of the group {name} are not copied yet")));
        }
    }
    Ok(())
}

/// Returns warnings of what may be lost.
pub(crate) async fn fail_over(
    pipelines: &Arc<Pipelines>,
    mirror: &Mirror,
    selection: &Selection<'_>,
) -> Result<Vec<String>> {
    let partitions =
        Vec::from_iter(selection.topics.iter().flat_map(|(it, _)| topics::partitions(&it.name, it.partitions.len())));
    let ends = link::target_ends(&link::target(&pipelines.server).await?, &partitions).await?;
    commit(pipelines, mirror, selection, &ends).await?;
    let name = &mirror.name;
    Ok(vec![
        "The records that were not copied yet are lost, and a transaction can have only some of its records."
            .to_owned(),
        "Groups can repeat the records of their last seconds, since their offsets are copied periodically.".to_owned(),
        format!(
            "Once the source responds, `leat mirror describe {name}` shows how many offsets it has beyond the copy."
        ),
    ])
}

async fn commit(pipelines: &Pipelines, mirror: &Mirror, selection: &Selection<'_>, ends: &Ends) -> Result<()> {
    let promote = |(topic, _): &(&Topic, &MirroredTopic)| {
        let update = |it: TopicPartition| {
            (
                it.partition,
                MirroredPartitionUpdate {
                    promoted_offset: ends.get(&it).copied(),
                    ..MirroredPartitionUpdate::default()
                },
            )
        };
        topics::update(
            topic.id,
            Some(MirrorState::Promoted),
            topics::partitions(&topic.name, topic.partitions.len()).map(update),
        )
    };
    let mut records = Vec::from_iter(selection.topics.iter().map(promote));
    if selection.is_whole && mirror.state() != MirrorState::Promoted {
        let current = link::require(&pipelines.server, &mirror.name)?;
        records.push(
            MirrorChange::Store(Mirror { state: MirrorState::Promoted.into(), ..Mirror::clone(&current) }).into(),
        );
    }
    link::commit(&pipelines.server, records).await?;
    if mirror.has_registry { schemas::release(&pipelines.server).await } else { Ok(()) }
}
