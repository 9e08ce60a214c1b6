//! Which topics need common boundaries, because they derive from one topic, one PostgreSQL connection or the clock.

use std::collections::{BTreeMap, BTreeSet};

use leat_metadata::Image;
use leat_plan::PhysicalPlan;
use leat_planner::notice::{Code, Notice};
use leat_protocol::Uuid;
use leat_sql_catalog::{Catalog, CatalogEntry};

use super::Writer;

/// Stands for `NOW()` among the topics that a pipeline reads.
pub(super) const CLOCK: Uuid = Uuid::max();

/// Some topics, and those that reach them through pipelines with boundaries.
#[derive(Debug)]
pub struct Upstream(BTreeMap<Uuid, Origin>);

#[derive(Debug)]
pub(super) struct Origin {
    /// That of the writer, or without one the topic's id.
    pub(super) key: Uuid,
    pub(super) writer: Option<Writer>,
    /// If the writer is a pipeline: the topics of its [cut scans](leat_plan::graph::Graph::cut_scans), and
    /// with a temporal filter the [`CLOCK`].
    pub(super) inputs: Vec<Uuid>,
}

fn cut_inputs(entry: &CatalogEntry) -> Vec<Uuid> {
    let scans = entry.plan.as_ref().and_then(|plan| plan.graph()).map(|graph| graph.cut_scans());
    let inputs = entry.statement.topics.iter().flat_map(|topics| topics.inputs()).enumerate();
    inputs.filter(|(scan, _)| scans.as_ref().is_none_or(|scans| scans.contains(scan))).map(|(_, topic)| topic).collect()
}

pub(super) fn reads_clock(entry: &CatalogEntry) -> bool {
    entry.plan.as_ref().and_then(|plan| plan.graph()).is_some_and(|graph| graph.reads_clock())
}

impl Upstream {
    pub fn new(image: &Image, catalog: &Catalog, topics: impl IntoIterator<Item = Uuid>) -> Upstream {
        let (mut origins, mut pending) = (BTreeMap::new(), Vec::from_iter(topics));
        while let Some(topic) = pending.pop() {
            origins.entry(topic).or_insert_with(|| {
                let writer = Writer::of(image, catalog, topic);
                let entry = writer.as_ref().and_then(|writer| catalog.by_number(writer.pipeline?));
                let mut inputs = entry.map(cut_inputs).unwrap_or_default();
                inputs.extend(entry.is_some_and(reads_clock).then_some(CLOCK));
                pending.extend(&inputs);
                Origin { key: writer.as_ref().map_or(topic, |writer| writer.key), writer, inputs }
            });
        }
        Upstream(origins)
    }

    /// Whether a temporal filter is among what computes the topics.
    pub(crate) fn reads_clock(&self) -> bool {
        self.0.contains_key(&CLOCK)
    }

    pub(super) fn origin(&self, topic: Uuid) -> &Origin {
        &self.0[&topic]
    }

    /// The keys of some topics and of all that they derive from, except through the writer with the key `avoided`.
    fn keys(&self, topics: &[Uuid], avoided: Option<Uuid>) -> BTreeSet<Uuid> {
        let (mut keys, mut pending) = (BTreeSet::new(), topics.to_vec());
        while let Some(origin) = pending.pop().map(|topic| self.origin(topic)) {
            if Some(origin.key) != avoided && keys.insert(origin.key) {
                pending.extend(&origin.inputs);
            }
        }
        keys
    }

    /// Divides topics into the groups that need common boundaries.
    pub fn groups(&self, topics: impl IntoIterator<Item = Uuid>) -> BTreeSet<BTreeSet<Uuid>> {
        let mut groups: Vec<(BTreeSet<Uuid>, BTreeSet<Uuid>)> = Vec::new();
        for topic in topics {
            let (mut members, own_keys) = (BTreeSet::from([topic]), self.keys(&[topic], None));
            let mut keys = own_keys.clone();
            for (other_members, other_keys) in groups.extract_if(.., |(_, keys)| !keys.is_disjoint(&own_keys)) {
                members.extend(other_members);
                keys.extend(other_keys);
            }
            groups.push((members, keys));
        }
        groups.into_iter().map(|(members, _)| members).collect()
    }

    /// Whether a writer has to end a cut at a barrier, because something that it reads also reaches `topics` on another
    /// path. In a cycle, it would wait for its own barrier.
    pub(super) fn needs_barrier(&self, origin: &Origin, topics: &[Uuid]) -> bool {
        let sources = self.keys(&origin.inputs, None);
        !sources.contains(&origin.key) && !sources.is_disjoint(&self.keys(topics, Some(origin.key)))
    }
}

/// The cut scans of a new plan with boundaries, and their topics.
fn scanned_topics(image: &Image, plan: &PhysicalPlan) -> BTreeMap<usize, Uuid> {
    let scans = plan.graph().filter(|graph| graph.has_boundaries()).map(|graph| graph.cut_scans());
    let topic = |scan: usize| Some((scan, image.topic(&plan.sources().nth(scan)?.topic)?.id));
    scans.into_iter().flatten().filter_map(topic).collect()
}

/// A new pipeline's plan, which waits for the boundaries of all sources that have them or need common ones.
pub fn with_boundary_scans(image: &Image, catalog: &Catalog, plan: &PhysicalPlan) -> PhysicalPlan {
    let topics = scanned_topics(image, plan);
    let upstream = Upstream::new(image, catalog, topics.values().copied());
    let has_boundaries = |(scan, topic): &(&usize, &Uuid)| {
        let others = Vec::from_iter(topics.iter().filter(|(other, _)| other != scan).map(|(_, other)| *other));
        upstream.origin(**topic).writer.is_some() || upstream.keys(&others, None).contains(topic)
    };
    plan.with_boundary_scans(topics.iter().filter(has_boundaries).map(|(scan, _)| *scan).collect())
}

/// For a plan that reads a topic on two paths, of which one has a pipeline without boundaries.
pub fn unaligned_sources_notice(image: &Image, catalog: &Catalog, plan: &PhysicalPlan) -> Option<Notice> {
    let topics = Vec::from_iter(scanned_topics(image, plan).into_values());
    let upstream = Upstream::new(image, catalog, topics.iter().copied());
    // No barrier passes the writers of these topics.
    for (&topic, _) in upstream.0.iter().filter(|(_, origin)| origin.writer.is_none() && topics.len() > 1) {
        for writer in catalog.writers(topic) {
            let others = Vec::from_iter(upstream.keys(&topics, Some(topic)));
            let [own, others] = [cut_inputs(writer), others].map(|it| with_all_sources(catalog, it, topic));
            if !own.is_disjoint(&others) && !catalog.is_hidden(&writer.statement.name) {
                let message = format!(
                    "Pipeline {} passes on no cuts, and what it reads also reaches this query on another path. While \
                     records arrive, a result can mix two moments of that. To avoid this, put its query into a view.",
                    writer.statement.name
                );
                return Some(Notice::new(Code::IncompleteResult, message));
            }
        }
    }
    None
}

/// Some topics and all that any pipeline derives them from, except through the topic `avoided`.
fn with_all_sources(catalog: &Catalog, mut pending: Vec<Uuid>, avoided: Uuid) -> BTreeSet<Uuid> {
    let mut topics = BTreeSet::new();
    while let Some(topic) = pending.pop() {
        if topic != avoided && topics.insert(topic) {
            pending.extend(catalog.writers(topic).flat_map(cut_inputs));
        }
    }
    topics
}
