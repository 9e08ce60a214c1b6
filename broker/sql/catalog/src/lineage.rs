//! Which pipelines feed which others, through their topics.

use std::collections::{BTreeMap, BTreeSet};

use leat_metadata::{Image, PipelineTopicIds};
use leat_protocol::Uuid;

use crate::{Catalog, CatalogEntry};

/// The pipelines that write each topic, by their numbers.
#[derive(Debug)]
pub struct Lineage<'a> {
    writers: BTreeMap<Uuid, Vec<(u64, &'a PipelineTopicIds)>>,
}

fn pipelines(image: &Image) -> impl Iterator<Item = (u64, &PipelineTopicIds)> {
    image.statements().filter_map(|statement| Some((statement.number, statement.topics.as_ref()?)))
}

impl<'a> Lineage<'a> {
    /// Follows results, but not late or rejected rows.
    pub fn of_results(image: &'a Image) -> Lineage<'a> {
        Lineage::new(image, |topics| vec![topics.output])
    }

    fn new(image: &'a Image, outputs: impl Fn(&PipelineTopicIds) -> Vec<Uuid>) -> Lineage<'a> {
        let mut writers: BTreeMap<Uuid, Vec<_>> = BTreeMap::new();
        for (number, topics) in pipelines(image) {
            for output in outputs(topics) {
                writers.entry(output).or_default().push((number, topics));
            }
        }
        Lineage { writers }
    }

    /// The pipelines whose records reach these topics, directly or through others.
    pub fn upstream(&self, topics: impl IntoIterator<Item = Uuid>) -> BTreeSet<u64> {
        let (mut pending, mut found) = (Vec::from_iter(topics), BTreeSet::new());
        while let Some(topic) = pending.pop() {
            for (number, topics) in self.writers.get(&topic).into_iter().flatten() {
                if found.insert(*number) {
                    pending.extend(topics.inputs());
                }
            }
        }
        found
    }
}

/// Whether the records of a topic reach one of `sources`, also through pipelines and their side outputs.
pub fn feeds(image: &Image, topic: Uuid, sources: Vec<Uuid>) -> bool {
    if sources.contains(&topic) {
        return true;
    }
    let upstream = Lineage::new(image, |topics| topics.outputs().collect()).upstream(sources);
    pipelines(image).any(|(number, topics)| upstream.contains(&number) && topics.inputs().any(|id| id == topic))
}

/// The sets of pipelines in which each feeds all others and itself, also through side outputs.
pub fn cycles(image: &Image) -> Vec<BTreeSet<u64>> {
    let lineage = Lineage::new(image, |topics| topics.outputs().collect());
    // Two pipelines that feed themselves are in one cycle exactly if they have the same upstream.
    let mut cycles: BTreeMap<BTreeSet<u64>, BTreeSet<u64>> = BTreeMap::new();
    for (number, topics) in pipelines(image) {
        let upstream = lineage.upstream(topics.inputs());
        if upstream.contains(&number) {
            cycles.entry(upstream).or_default().insert(number);
        }
    }
    cycles.into_values().collect()
}

impl Catalog {
    /// The pipelines whose output is a topic, hidden or not.
    pub fn writers(&self, topic: Uuid) -> impl Iterator<Item = &CatalogEntry> {
        let writes = move |entry: &&CatalogEntry| entry.statement.topics.as_ref().is_some_and(|it| it.output == topic);
        self.all_including_hidden().filter(writes)
    }

    /// Some pipelines and all those upstream of them, each after those whose results it reads.
    pub fn with_upstream<'a>(&'a self, pipelines: Vec<&'a CatalogEntry>) -> Vec<&'a CatalogEntry> {
        let (mut ordered, mut visited) = (Vec::new(), BTreeSet::new());
        let mut pending: Vec<_> = pipelines.into_iter().rev().map(|entry| (entry, false)).collect();
        while let Some((entry, is_expanded)) = pending.pop() {
            if is_expanded {
                ordered.push(entry);
            } else if visited.insert(entry.statement.number) {
                pending.push((entry, true));
                let inputs = entry.statement.topics.iter().flat_map(|topics| topics.inputs());
                pending.extend(inputs.flat_map(|topic| self.writers(topic)).map(|writer| (writer, false)));
            }
        }
        ordered
    }
}
