//! The partitions that a pipeline's sources had at its creation, and where they ended. Tasks may
//! start much later, so these are stored with the statement.
//!
//! The setting has an item for each source, separated by `;`: its number of partitions and, if it is
//! read from LATEST, the end offset of each, separated by `,`.

use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use leat_metadata::{ApiError, INTEGRITY_LEVEL, Image};
use leat_node::server::Server;
use leat_pipeline::operator::{Role, Stage};
use leat_pipeline::plan::{PhysicalPlan, Source, StartPosition};
use leat_protocol::ErrorCode;
use leat_storage::GroupId;

pub const SETTING: &str = "start.offsets";

const LEADER_TIMEOUT: Duration = Duration::from_secs(10);

/// How a partition came to be an input of a pipeline.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PartitionOrigin {
    /// It existed at the creation, with this end offset if that was recorded.
    Initial(Option<i64>),
    Added,
}

/// The value of [`SETTING`] for a pipeline that is created now.
pub async fn capture(server: &Server, plan: &PhysicalPlan) -> Result<String, ApiError> {
    let (sources, mut items): (Vec<&Source>, _) = (plan.sources().collect(), Vec::new());
    for source in sources {
        let numbers = capture_source(server, source).await?;
        items.push(numbers.iter().map(i64::to_string).collect::<Vec<_>>().join(","));
    }
    Ok(items.join(";"))
}

async fn capture_source(server: &Server, source: &Source) -> Result<Vec<i64>, ApiError> {
    let topic = server.image().topic(&source.topic).map(|topic| (topic.id, topic.partition_count()));
    // The topic after an upstream join is created with the pipeline, and never gains partitions.
    let Some((topic_id, count)) = topic.filter(|_| !source.upstream_watermark) else { return Ok(Vec::new()) };
    let (mut numbers, deadline) = (vec![i64::from(count)], Instant::now() + LEADER_TIMEOUT);
    if source.start == StartPosition::Latest {
        let ends = (0..count).map(|partition| server.read_index_with_retry(GroupId { topic_id, partition }, deadline));
        numbers.extend(try_join_all(ends).await.map_err(|_| {
            let message = format!(
                "a partition of {} has no leader, so its LATEST offset is unknown: try again once \
                 `leat cluster health` passes, or use START FROM TIMESTAMP",
                source.topic
            );
            ApiError::new(ErrorCode::NOT_LEADER_OR_FOLLOWER, message)
        })?);
    }
    Ok(numbers)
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
            // The pipeline is older than the feature level. Its side topics were created with as many
            // partitions as its first source had.
            None if role.stage == Stage::Source && role.partition < pipeline.side_partitions => {
                PartitionOrigin::Initial(None)
            }
            None if image.level() >= INTEGRITY_LEVEL => PartitionOrigin::Added,
            None => PartitionOrigin::Initial(None),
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
