//! The auxiliary topics of pipelines. `leat topic list` hides them, unless they hold late or
//! rejected rows.

use std::collections::HashSet;

use leat_client::{TopicDescription, TopicPartition};

use crate::session::{Connection, WithConsumer};
use crate::terminal::error::Result;

/// The names of the topics to hide: intermediate results, and empty topics for late and rejected
/// rows.
pub(super) async fn hidden_topics(
    connection: &Connection<WithConsumer>,
    topics: &[TopicDescription],
) -> Result<HashSet<String>> {
    let names: HashSet<&str> = topics.iter().map(|topic| &*topic.name).collect();
    // A topic is a pipeline's output if it has a `-rejected` topic, since every pipeline creates
    // one.
    let is_pipeline_output = |name: &str| names.contains(name) && names.contains(&*format!("{name}-rejected"));
    let is_auxiliary_topic = |topic: &&TopicDescription, suffix: &str| {
        // Further pipelines that write to the same topic have numbered intermediate topics.
        let numbered = topic.name.rsplit_once('-').filter(|(_, n)| suffix == "-partials" && n.parse::<u32>().is_ok());
        let output = numbered.map_or(&*topic.name, |(name, _)| name).strip_suffix(suffix);
        output.is_some_and(|output| {
            is_pipeline_output(output) || output.strip_suffix("-joined").is_some_and(is_pipeline_output)
        })
    };
    let intermediate_topics =
        topics.iter().filter(|topic| ["-partials", "-joined"].iter().any(|suffix| is_auxiliary_topic(topic, suffix)));
    let mut hidden: HashSet<String> = intermediate_topics.map(|topic| topic.name.to_string()).collect();
    let side_outputs: Vec<_> = topics
        .iter()
        .filter(|topic| ["-late", "-rejected"].iter().any(|suffix| is_auxiliary_topic(topic, suffix)))
        .collect();
    if side_outputs.is_empty() {
        return Ok(hidden);
    }
    let consumer = connection.consumer().await?;
    let partitions = |topic: &TopicDescription| {
        let online = topic.partitions.iter().filter(|partition| partition.leader.is_some());
        online.map(|partition| TopicPartition::new(topic.name.clone(), partition.partition)).collect::<Vec<_>>()
    };
    let online: Vec<_> = side_outputs.iter().flat_map(|topic| partitions(topic)).collect();
    let (starts, ends) = (consumer.beginning_offsets(&online).await?, consumer.end_offsets(&online).await?);
    let is_empty = |topic: &&&TopicDescription| {
        let online = partitions(topic);
        online.len() == topic.partitions.len()
            && online.iter().all(|partition| starts.get(partition) == ends.get(partition))
    };
    hidden.extend(side_outputs.iter().filter(is_empty).map(|topic| topic.name.to_string()));
    Ok(hidden)
}
