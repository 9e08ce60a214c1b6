//! Topics and their configuration. Reads come from this broker's metadata image, so they never
//! create a topic; only offsets and sizes come from the partitions' leaders.

mod configs;
mod create;
mod delete;
mod describe;
mod list;
mod logs;
mod lookup;
mod partitions;
mod pipelines;
mod summary;
mod tiers;

pub(crate) use self::describe::permitted_operations;
pub(crate) use self::logs::LogsQuery;
use crate::operation::Method::{Delete, Get, Patch, Post};
use crate::operation::Operation;

pub(crate) fn operations() -> Vec<Operation> {
    let (topic, configs) = ("/v1/topics/{topic}", "/v1/topics/{topic}/configs");
    let (partitions, deletion) = ("/v1/topics/{topic}/partitions", "/v1/topics/{topic}/delete-records");
    vec![
        Operation::new(Get, "/v1/topics", "listTopics", "Lists the topics that the caller may describe", list::list),
        Operation::new(Post, "/v1/topics", "createTopic", "Creates a topic", create::create),
        Operation::new(Get, topic, "getTopic", "Describes a topic and its partitions", describe::get),
        Operation::new(Delete, topic, "deleteTopic", "Deletes a topic with its records", delete::delete),
        Operation::new(Get, configs, "getTopicConfigs", "Describes the configs of a topic", configs::get),
        Operation::new(Patch, configs, "alterTopicConfigs", "Sets and resets configs of a topic", configs::alter),
        Operation::new(Post, partitions, "addPartitions", "Increases the partition count", partitions::add),
        Operation::new(Post, deletion, "deleteRecords", "Deletes the oldest records", partitions::delete_records),
    ]
}
