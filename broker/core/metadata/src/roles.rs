//! The topics that belong to SQL, and the brokers that hold its state.

use leat_config::broker::SQL_TAG;
use leat_config::key::items;

use super::image::Image;
use super::record::TopicRole;
use super::topic::Topic;

const TAGS_KEY: &str = "leat.broker.tags";

impl Image {
    /// Whether a broker is preferred for topics with [`TopicRole::State`].
    pub fn has_sql_tag(&self, node_id: i32) -> bool {
        let dynamic = self.broker_configs(node_id).and_then(|configs| configs.get(TAGS_KEY));
        match dynamic.or_else(|| self.cluster_configs().get(TAGS_KEY)) {
            Some(tags) => items(tags).any(|tag| tag == SQL_TAG),
            None => self.broker(node_id).is_some_and(|broker| broker.tags.iter().any(|tag| tag == SQL_TAG)),
        }
    }

    /// Whether a topic was created for state, but no pipeline or savepoint uses it.
    pub fn is_unused_state(&self, topic: &Topic) -> bool {
        let mut pipelines = self.statements().filter_map(|statement| statement.topics.as_ref());
        topic.role == TopicRole::State
            && !pipelines.any(|topics| topics.inputs().chain(topics.outputs()).any(|id| id == topic.id))
            && self.savepoints().all(|savepoint| savepoint.state_topic != topic.id)
    }

    /// Whether a topic is or was the output of a pipeline. If that has not recorded itself as the
    /// creator, it is known by the topic that it leaves for rejected rows.
    pub fn has_results(&self, topic: &Topic) -> bool {
        topic.created_by.is_some() || self.topic(&format!("{}-rejected", topic.name)).is_some()
    }

    /// Gives roles to the topics from before feature level 5. The side outputs of a terminated
    /// pipeline are known only by their names.
    pub(super) fn infer_topic_roles(&mut self) {
        let partials = self.statements().filter_map(|statement| statement.topics.as_ref()?.partials);
        let state: Vec<_> = partials.chain(self.savepoints().map(|savepoint| savepoint.state_topic)).collect();
        let role_of = |topic: &Topic| {
            if state.contains(&topic.id) {
                return Some(TopicRole::State);
            }
            let output = topic.name.strip_suffix("-late").or(topic.name.strip_suffix("-rejected"))?;
            self.topic(output).map(|_| TopicRole::SideOutput)
        };
        let changed: Vec<Topic> =
            self.topics().filter_map(|topic| Some(Topic { role: role_of(topic)?, ..Topic::clone(topic) })).collect();
        changed.into_iter().for_each(|topic| self.replace_topic(topic));
    }
}
