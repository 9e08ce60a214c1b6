//! Compares a mirror with its source.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use leat_admin::{Admin, Caller};
use leat_client::{IsolationLevel, OffsetSpec, TopicDescription};
use leat_cluster_api::{MirrorDescription, MirroredGroup, MirroredTopic, ProblemKind};
use leat_metadata::Image;
use leat_metadata::record::{Mirror, MirrorState};
use leat_node::server::Server;
use leat_protocol::Str;
use leat_sql_runtime::Pipelines;

use crate::error::Result;
use crate::link::{self, Link};
use crate::{groups, status, topics};

const NOT_COPIED: &str =
    "Users, ACLs and quotas are not copied: create them with `leat user`, `leat acl` and `leat quota`.";

fn state_name(state: MirrorState) -> &'static str {
    match state {
        MirrorState::Following => "following",
        MirrorState::Paused => "paused",
        MirrorState::Promoted => "promoted",
    }
}

/// What the metadata says.
pub(crate) fn stored(server: &Server, mirror: &Mirror) -> MirrorDescription {
    let (image, is_inherited) = (server.image(), link::is_inherited(server, mirror));
    let state =
        |state| state_name(if is_inherited && state == MirrorState::Following { MirrorState::Paused } else { state });
    let mut topics = Vec::from_iter(topics::local(&image, &mirror.name).map(|(topic, mirrored)| {
        let stopped =
            mirrored.partitions.iter().filter(|(_, it)| !it.stop_reason.is_empty() && image.is_mirrored(topic.id));
        let stop_reasons = BTreeMap::from_iter(stopped.map(|(index, it)| (*index, it.stop_reason.clone())));
        let state = if stop_reasons.is_empty() { state(mirrored.state()) } else { "stopped" }.to_owned();
        MirroredTopic {
            name: topic.name.to_string(),
            state,
            partitions: topic.partition_count(),
            lag: None,
            stop_reasons,
        }
    }));
    topics.sort_by(|one, other| one.name.cmp(&other.name));
    let inherited =
        "It is paused because this cluster was restored or copied. Resume it, unless its topics were promoted since.";
    let moved = |name: &String| {
        format!("The group {name} has joined or committed here, so it keeps its offsets here, whatever the source has.")
    };
    MirrorDescription {
        missing_topics: Vec::new(),
        name: mirror.name.clone(),
        source: mirror.source.clone(),
        state: state(mirror.state()).to_owned(),
        topics,
        groups: mirror
            .moved_groups
            .iter()
            .map(|name| MirroredGroup { name: name.clone(), state: "moved".to_owned() })
            .collect(),
        errors: Vec::new(),
        warnings: is_inherited
            .then(|| inherited.to_owned())
            .into_iter()
            .chain(mirror.moved_groups.iter().map(moved))
            .collect(),
    }
}

/// Also asks the source, and the other brokers.
pub(crate) async fn describe(pipelines: &Arc<Pipelines>, mirror: &Mirror) -> MirrorDescription {
    let (mut description, caller) = (stored(&pipelines.server, mirror), Caller::internal());
    let compared = async { compare(&Link::open(pipelines, mirror).await?, mirror, &mut description).await };
    let (compared, health) = tokio::join!(compared, Admin::new(&pipelines.server).cluster_health(&caller));
    let command = Some(status::describe_command(&mirror.name));
    let problems = health.into_iter().flat_map(|it| it.problems);
    let retries =
        problems.filter(|it| it.kind == ProblemKind::RetryingMirrors && it.command == command).map(|it| it.detail);
    description.errors =
        Vec::from_iter(BTreeSet::from_iter(compared.err().map(|it| it.to_string()).into_iter().chain(retries)));
    description
}

async fn compare(link: &Link, mirror: &Mirror, description: &mut MirrorDescription) -> Result<()> {
    let (image, listed) = (link.server().image(), topics::list(link, mirror).await?);
    description.warnings.extend(not_copied(&image, mirror, &listed));
    description.missing_topics.extend(topics::missing(&image, &mirror.name, &listed).iter().map(ToString::to_string));
    let (mut here, mut there, mut followed) = (Vec::new(), Vec::new(), BTreeSet::new());
    for (topic, mirrored) in topics::local(&image, &mirror.name) {
        let Some(source) = listed.get(&topic.name).filter(|it| topics::is_same(mirrored, it.id)) else { continue };
        here.extend(topics::partitions(&topic.name, topic.partitions.len()));
        there.extend(topics::partitions(&topic.name, source.partitions.len()));
        followed.extend(image.is_mirrored(topic.id).then(|| topic.name.clone()));
    }
    let ends = link::target_ends(&link.target, &here).await?;
    let mut lags = BTreeMap::<&str, u64>::new();
    let source_ends = link.source_offsets(&there, OffsetSpec::Latest, IsolationLevel::ReadUncommitted).await?;
    for (partition, source_end) in &source_ends {
        let state = image
            .topic(&partition.topic)
            .and_then(|it| image.mirrored_topic(it.id)?.partitions.get(&partition.partition));
        let end = match followed.contains(&partition.topic) {
            true => ends.get(partition).copied().max(state.map(|it| it.start_offset)),
            false => state.map(|it| it.promoted_offset),
        };
        *lags.entry(&partition.topic).or_default() += (source_end - end.unwrap_or(0)).max(0).unsigned_abs();
    }
    for topic in &mut description.topics {
        topic.lag = lags.get(topic.name.as_str()).copied();
        if let Some(lag @ 1..) = topic.lag.filter(|_| !followed.contains(topic.name.as_str())) {
            let name = &topic.name;
            description.warnings.push(format!(
                "Warning: the source's topic {name} was written after its promotion. Offsets that are not copied: {lag}."
            ));
        }
    }
    if let Some(schemas) = link.schemas.as_ref().filter(|_| mirror.state() != MirrorState::Promoted) {
        let skipped = schemas.skipped_subjects().await?;
        description
            .warnings
            .extend(skipped.iter().map(|it| format!("The subject {it} is in a context, and not copied.")));
    }
    let listed = groups::list(link, mirror).await?;
    let shared = listed.iter().filter(|it| groups::is_share_group(it));
    description.warnings.extend(shared.map(|it| format!("The share group {} is not copied.", it.group)));
    for (name, offsets) in groups::source_offsets(link, mirror, &listed, &followed).await? {
        let is_copied = groups::target_offsets(link, &name, &offsets).await? == groups::clamp(offsets, &source_ends);
        let state = if is_copied { "copied" } else { "behind" }.to_owned();
        description.groups.push(MirroredGroup { name: name.to_string(), state });
    }
    description.groups.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(())
}

/// Warnings of what the mirror leaves out.
pub(crate) fn not_copied(image: &Image, mirror: &Mirror, listed: &BTreeMap<Str, TopicDescription>) -> Vec<String> {
    let mut warnings = Vec::from_iter(topics::missing(image, &mirror.name, listed).into_iter().filter_map(|name| {
        let reason = match mirror.state() {
            _ if image.topic(name).is_some() => {
                "this cluster has another topic of that name; delete that one to copy it"
            }
            MirrorState::Following => return None,
            MirrorState::Paused => "the mirror is paused",
            MirrorState::Promoted => "the mirror is promoted",
        };
        Some(format!("The topic {name} is not copied, because {reason}."))
    }));
    warnings
        .extend(listed.is_empty().then(|| "No topic that the mirror may describe matches its patterns.".to_owned()));
    warnings.extend(
        mirror.groups.is_empty().then(|| "The offsets of groups are not copied, which needs --groups.".to_owned()),
    );
    warnings.extend((!mirror.has_registry).then(|| "Schemas are not copied, which needs --registry.".to_owned()));
    warnings.push(NOT_COPIED.to_owned());
    warnings
}
