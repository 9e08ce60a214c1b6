//! SQL definitions that have the name of a topic on which their owners lack permission.

use super::{Exposure, Kind};

/// A topic whose name a stream, table or view has taken.
#[derive(Debug)]
pub struct ShadowedTopic {
    pub topic: String,
    pub definition: String,
    /// The principal that owns the definition.
    pub owner: String,
    /// Whether the definition applies to other users' new statements.
    pub is_in_effect: bool,
}

/// Lists them. Returns `None` until the SQL layer, which is above this one, has compiled its catalog.
pub type ShadowedTopics = Box<dyn Fn() -> Option<Vec<ShadowedTopic>> + Send + Sync>;

impl ShadowedTopic {
    /// `is_visible` is whether the caller may describe the topic.
    pub(super) fn exposure(&self, is_visible: bool) -> Exposure {
        let (ShadowedTopic { topic, definition, owner, is_in_effect }, key) = (self, super::authorization::AUTHORIZER);
        if !is_visible {
            let problem = "a SQL definition shadows a topic that its owner may not create";
            return Kind::ShadowedTopic.at(key, problem, "run `leat doctor` as a user who may describe all topics");
        }
        let effect = match is_in_effect {
            true => "it decides what all users read from that topic",
            false => "other users' new statements ignore it, but their stored ones may still use it",
        };
        let user = owner.strip_prefix("User:").unwrap_or(owner);
        Kind::ShadowedTopic.at(
            key,
            format!("the SQL definition {definition} of {owner} shadows topic {topic}, which its owner may not create: {effect}"),
            format!(
                "review it with SHOW CREATE STREAM public.\"{definition}\"; then DROP it by that name, or accept it with \
                 `leat acl add '{user}' --allow create --topic {topic}`"
            ),
        )
    }
}
