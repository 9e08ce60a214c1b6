//! Which pipelines feed which others, through their topics.

use std::collections::{BTreeMap, BTreeSet};

use leat_metadata::{Image, PipelineTopicIds};
use leat_protocol::Uuid;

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
