//! The partitions that a pipeline's sources had at its creation, and where they ended. Tasks may
//! start much later, so these are stored with the statement.
//!
//! The setting has an item for each source, separated by `;`: its number of partitions and, if it is
//! read from LATEST, the end offset of each, separated by `,`, or -1 for one without a leader.

use std::time::{Duration, Instant};

use futures_util::future::join_all;
use leat_metadata::Image;
use leat_node::server::Server;
use leat_pipeline::operator::Role;
use leat_plan::{PhysicalPlan, Source, Stage, StartPosition};
use leat_storage::GroupId;

pub const SETTING: &str = "start.offsets";

/// In place of the end offset of a partition that had no leader.
pub(crate) const UNKNOWN_OFFSET: i64 = -1;

const LEADER_TIMEOUT: Duration = Duration::from_secs(10);

/// How a partition came to be an input of a pipeline.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PartitionOrigin {
    /// It existed at the creation, with this end offset if that was recorded.
    Initial(Option<i64>),
    Added,
}

/// The value of [`SETTING`] for a pipeline that is created now.
pub async fn capture(server: &Server, plan: &PhysicalPlan) -> String {
    let (sources, mut items): (Vec<&Source>, _) = (plan.sources().collect(), Vec::new());
    for source in sources {
        let numbers = capture_source(server, source).await;
        items.push(numbers.iter().map(i64::to_string).collect::<Vec<_>>().join(","));
    }
    items.join(";")
}

async fn capture_source(server: &Server, source: &Source) -> Vec<i64> {
    let topic = server.image().topic(&source.topic).map(|topic| (topic.id, topic.partition_count()));
    // The topic after an upstream join is created with the pipeline, and never gains partitions.
    let Some((topic_id, count)) = topic.filter(|_| !source.upstream_watermark) else { return Vec::new() };
    let (mut numbers, deadline) = (vec![i64::from(count)], Instant::now() + LEADER_TIMEOUT);
    if source.start == StartPosition::Latest {
        let ends = (0..count).map(|partition| server.read_index_with_retry(GroupId { topic_id, partition }, deadline));
        numbers.extend(join_all(ends).await.into_iter().map(|end| end.unwrap_or(UNKNOWN_OFFSET)));
    }
    numbers
}

/// Whether a value of [`SETTING`] lacks the end offset of a partition.
pub fn has_unknown_offset(value: &str) -> bool {
    value.split([',', ';']).any(|number| number.parse::<i64>() == Ok(UNKNOWN_OFFSET))
}

impl PartitionOrigin {
    /// For a stage that has neither started on its partition, nor a part in a savepoint.
    pub(crate) fn of(image: &Image, role: &Role) -> PartitionOrigin {
        let pipeline = &role.pipeline;
        let statement = image.statements().find(|it| it.number == pipeline.number);
        let settings = statement.map(|it| it.previous_generations.first().map_or(&it.settings, |it| &it.settings));
        let source = if role.stage == Stage::Table { 1 } else { usize::from(role.stage.scan_index()) };
        match settings.and_then(|settings| settings.get(SETTING)?.split(';').nth(source)) {
            _ if pipeline.savepoint != 0 => PartitionOrigin::Added,
            Some(item) => PartitionOrigin::parse(item, role.partition),
            // The pipeline is older than this setting. Its side topics were created with as many
            // partitions as its first source had.
            None if role.stage == Stage::Source && role.partition < pipeline.side_partitions => {
                PartitionOrigin::Initial(None)
            }
            None => PartitionOrigin::Added,
        }
    }

    fn parse(item: &str, partition: i32) -> PartitionOrigin {
        let mut numbers = item.split(',').map_while(|number| number.parse::<i64>().ok());
        match numbers.next() {
            Some(count) if i64::from(partition) >= count => PartitionOrigin::Added,
            _ => PartitionOrigin::Initial(numbers.nth(partition.unsigned_abs() as usize)),
        }
    }
}
