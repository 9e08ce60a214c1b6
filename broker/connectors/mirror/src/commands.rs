//! Executes the requests of `leat mirror`.

use std::sync::Arc;

use futures_util::future::join_all;
use leat_client::{IsolationLevel, OffsetSpec, TopicPartition};
use leat_cluster_api::{MirrorDescription, MirrorRequest, NewMirror};
use leat_metadata::record::{Mirror, MirrorChange, MirrorState, MirroredPartitionUpdate, MirroredTopic};
use leat_metadata::{Image, MIRROR_LEVEL, MirrorError, Topic};
use leat_sql_runtime::Pipelines;

use crate::error::{Error, Result};
use crate::follower::{DIVERGED_REMEDY, SKIP_REMEDY};
use crate::link::{self, Link, REGISTRY_URL};
use crate::patterns::Patterns;
use crate::{describe, promotion, schemas, topics};

const NAME_BYTES_MAX: usize = 100;

/// The topics of a mirror that a request names, unless they are promoted.
pub(crate) struct Selection<'a> {
    pub(crate) patterns: &'a [String],
    pub(crate) is_whole: bool,
    pub(crate) topics: Vec<(&'a Topic, &'a MirroredTopic)>,
}

impl<'a> Selection<'a> {
    fn new(image: &'a Image, mirror: &'a str, patterns: &'a [String]) -> Result<Selection<'a>> {
        let (compiled, is_whole) = (Patterns::new(patterns)?, patterns.is_empty());
        let mut topics =
            Vec::from_iter(topics::local(image, mirror).filter(|it| is_whole || compiled.matches(&it.0.name)));
        if topics.is_empty() && !is_whole {
            return Err(Error::new(format!("no topic of the mirror {mirror} matches {}", patterns.join(" or "))));
        }
        topics.retain(|(_, it)| it.state() != MirrorState::Promoted);
        Ok(Selection { patterns, is_whole, topics })
    }
}

pub(crate) async fn handle(pipelines: &Arc<Pipelines>, request: MirrorRequest) -> Result<Vec<MirrorDescription>> {
    let server = &pipelines.server;
    server.refresh_image().await?;
    let (image, mut warnings) = (server.image(), Vec::new());
    let require = |name: &str| link::require(server, name);
    let name = match request {
        MirrorRequest::Create { mirror, dry_run } => return Ok(vec![create(pipelines, mirror, dry_run).await?]),
        MirrorRequest::Describe { name } => {
            let mirrors =
                name.map_or_else(|| Ok(image.mirrors().cloned().collect()), |name| require(&name).map(|it| vec![it]))?;
            return Ok(join_all(mirrors.iter().map(|it| describe::describe(pipelines, it))).await);
        }
        MirrorRequest::Delete { name } => {
            let has_registry = require(&name)?.has_registry;
            link::commit(server, vec![MirrorChange::Delete(name).into()]).await?;
            if has_registry {
                schemas::release(server).await?;
            }
            return Ok(Vec::new());
        }
        MirrorRequest::Alter { name, source, properties, bytes_per_second } => {
            let mut mirror = Arc::unwrap_or_clone(require(&name)?);
            mirror.bytes_per_second = bytes_per_second.unwrap_or(mirror.bytes_per_second);
            let is_address = |key: &String| key == REGISTRY_URL;
            if (source.is_some() || properties.is_some())
                && properties.as_ref().is_none_or(|it| it.0.keys().all(is_address))
                && link::unseal(pipelines, &mirror).await.is_ok_and(|old| !old.0.keys().all(is_address))
                && properties.as_ref().is_none_or(|it| !it.0.is_empty())
            {
                return Err(Error::new("another address needs the credentials again: add --source-config"));
            }
            if let Some(mut properties) = properties.clone() {
                // A file of credentials need not repeat the registry's address.
                let url =
                    link::unseal(pipelines, &mirror).await.ok().and_then(|mut old| old.0.remove_entry(REGISTRY_URL));
                if let Some((key, url)) = url {
                    properties.0.entry(key).or_insert(url);
                }
                if properties.0.contains_key(REGISTRY_URL) != mirror.has_registry {
                    return Err(Error::new("a mirror keeps its --registry, or its lack of one"));
                }
                mirror.properties = link::seal(pipelines, &properties).await?;
            }
            if source.is_some() || properties.is_some() {
                mirror.source = source.unwrap_or(mirror.source);
                Link::open(pipelines, &mirror).await?;
            }
            link::commit(server, vec![MirrorChange::Store(mirror).into()]).await?;
            name
        }
        MirrorRequest::Pause { name, topics } => {
            set_state(
                pipelines,
                &*require(&name)?,
                &Selection::new(&image, &name, &topics)?,
                MirrorState::Paused,
                false,
            )
            .await?;
            name
        }
        MirrorRequest::Resume { name, topics, skips_lost } => {
            let (mirror, selection) = (require(&name)?, Selection::new(&image, &name, &topics)?);
            set_state(pipelines, &mirror, &selection, MirrorState::Following, skips_lost).await?;
            name
        }
        MirrorRequest::Promote { name, topics } => {
            promotion::promote(pipelines, &*require(&name)?, &Selection::new(&image, &name, &topics)?).await?;
            name
        }
        MirrorRequest::Failover { name, topics } => {
            warnings =
                promotion::fail_over(pipelines, &*require(&name)?, &Selection::new(&image, &name, &topics)?).await?;
            name
        }
        _ => return Err(Error::new("this release does not know the request; upgrade the brokers")),
    };
    let mut description = describe::stored(server, &*require(&name)?);
    description.warnings.extend(warnings);
    Ok(vec![description])
}

async fn create(pipelines: &Arc<Pipelines>, new: NewMirror, dry_run: bool) -> Result<MirrorDescription> {
    let (server, image) = (&pipelines.server, pipelines.server.image());
    if image.level() < MIRROR_LEVEL {
        return Err(Error::new(format!("mirrors need feature level {MIRROR_LEVEL}; see `leat cluster upgrade`")));
    }
    let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    if !(1..=NAME_BYTES_MAX).contains(&new.name.len()) || !new.name.bytes().all(is_legal) || new.name.starts_with('-') {
        return Err(Error::new(format!(
            "the name of a mirror has up to {NAME_BYTES_MAX} letters, digits, '.', '_' and '-'"
        )));
    }
    Patterns::new(&new.groups)?;
    let mut mirror = Mirror {
        name: new.name,
        source: new.source,
        topics: new.topics,
        groups: new.groups,
        has_registry: new.properties.0.contains_key(REGISTRY_URL),
        from_ms: new.from_ms,
        bytes_per_second: new.bytes_per_second,
        replication_factor: new.replication_factor.unwrap_or(-1).into(),
        term: link::metadata_term(server),
        ..Mirror::default()
    };
    // The client repeats a request whose response was lost.
    let is_repeated = |old: &Mirror| {
        (&old.source, &old.topics, &old.groups, old.version) == (&mirror.source, &mirror.topics, &mirror.groups, 1)
    };
    let existing = image.mirror(&mirror.name);
    if existing.is_some_and(|old| !is_repeated(old) || old.has_registry != mirror.has_registry) {
        return Err(Error::new(MirrorError::Exists));
    }
    let link = Link::with_properties(pipelines, &mirror, &new.properties).await?;
    mirror.source_cluster_id.clone_from(&link.source_cluster_id);
    let listed = topics::list(&link, &mirror).await?;
    let names = Vec::from_iter(listed.keys().filter(|name| image.topic(name).is_none()));
    topics::configs(&link, &names).await?.into_iter().try_for_each(|configs| configs.map(drop))?;
    if let Some(schemas) = link.schemas.as_ref().filter(|_| existing.is_none()) {
        schemas.check(&image).await?;
    }
    let mut errors = Vec::new();
    if !dry_run {
        if existing.is_none() {
            mirror.properties = link::seal(pipelines, &new.properties).await?;
            link::commit(server, vec![MirrorChange::Store(mirror.clone()).into()]).await?;
        }
        // So that the next command finds them. The metadata leader retries what fails.
        errors.extend(topics::create_missing(&link, &mirror, &listed).await.err().map(|it| it.to_string()));
    }
    let mut description = MirrorDescription { errors, ..describe::stored(server, &mirror) };
    description.warnings.extend(describe::not_copied(&server.image(), &mirror, &listed));
    description.topics.extend(names.iter().filter(|_| dry_run).map(|&name| leat_cluster_api::MirroredTopic {
        name: name.to_string(),
        state: "new".to_owned(),
        partitions: listed[name].partitions.len() as i32,
        ..leat_cluster_api::MirroredTopic::default()
    }));
    Ok(description)
}

/// The partitions that have stopped for such a reason.
fn stopped((topic, mirrored): &(&Topic, &MirroredTopic), selects: impl Fn(&str) -> bool) -> Vec<TopicPartition> {
    let stopped = mirrored.partitions.iter().filter(|(_, it)| !it.stop_reason.is_empty() && selects(&it.stop_reason));
    stopped.map(|(index, _)| TopicPartition::new(topic.name.clone(), *index)).collect()
}

/// Pauses or resumes. A partition whose source has other records stays stopped.
async fn set_state(
    pipelines: &Arc<Pipelines>,
    mirror: &Mirror,
    selection: &Selection<'_>,
    state: MirrorState,
    skips_lost: bool,
) -> Result<()> {
    let (server, resumes) = (&pipelines.server, state == MirrorState::Following);
    if mirror.state() == MirrorState::Promoted {
        return Err(Error::new(format!("the mirror {} is promoted, which is final", mirror.name)));
    }
    let is_retried = |reason: &str| resumes && reason != topics::RECREATED && !reason.ends_with(DIVERGED_REMEDY);
    let mut ends = std::collections::HashMap::new();
    if skips_lost {
        let partitions =
            Vec::from_iter(selection.topics.iter().flat_map(|it| stopped(it, |reason| reason.ends_with(SKIP_REMEDY))));
        let link = Link::open(pipelines, mirror).await?;
        ends = link.source_offsets(&partitions, OffsetSpec::Latest, IsolationLevel::ReadUncommitted).await?;
    }
    let restart = |it: TopicPartition| {
        (it.partition, MirroredPartitionUpdate { skips_below: ends.get(&it).copied(), ..topics::stop("") })
    };
    let mut records = Vec::from_iter(
        selection
            .topics
            .iter()
            .map(|it| topics::update(it.0.id, Some(state), stopped(it, is_retried).into_iter().map(restart))),
    );
    let mut next = mirror.clone();
    if selection.is_whole {
        next.set_state(state);
    }
    if resumes && link::is_inherited(server, mirror) {
        if !selection.is_whole {
            return Err(Error::new(
                "after a restore, fail over the topics that must not continue, and resume the whole mirror",
            ));
        }
        (next.is_inherited, next.term) = (false, link::metadata_term(server));
    }
    records.extend((next != *mirror).then(|| MirrorChange::Store(next).into()));
    link::commit(server, records).await
}
