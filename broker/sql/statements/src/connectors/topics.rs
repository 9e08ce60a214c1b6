//! The topics of a new connector. It takes over none that holds other records, and leaves none behind
//! if it cannot be stored.

use leat_admin::Caller;
use leat_admin::topics::NewTopic;
use leat_connector_api::Role;
use leat_metadata::record::{StatementStored, TopicRole};
use leat_metadata::{Connector, ErrorKind, Image};
use leat_planner::compile::Definition;
use leat_sql_runtime::Pipelines;
use leat_values::SqlState;

use super::planned_with::PlannedWith;
use crate::topics::{self, new_topic};
use crate::{Failure, stored};

/// The largest row.
pub(super) const ROW_BYTES_MAX: usize = 16 << 20;

/// A change event can have a row twice.
const RECORD_BYTES_MAX: usize = 2 * ROW_BYTES_MAX + (1 << 20);

fn names(table: &Definition) -> [String; 2] {
    [table.topic.clone(), format!("{}-rejected", table.topic)]
}

pub(super) fn check_unused(image: &Image, table: &Definition) -> Result<(), Failure> {
    let Some(topic) = names(table).into_iter().find(|name| image.topic(name).is_some()) else { return Ok(()) };
    let message = format!(
        "topic '{topic}' already exists, and a connector needs its own: choose another name, or delete the topic"
    );
    Err(Failure::new(ErrorKind::AlreadyExists, message).with_state(SqlState::DUPLICATE_TABLE))
}

/// Creates the topics, and commits the statement with its connector.
pub(super) async fn create_and_store(
    pipelines: &Pipelines,
    caller: &Caller,
    table: &Definition,
    record: StatementStored,
    mut connector: Connector,
    planned_with: &PlannedWith,
) -> Result<(), Failure> {
    let server = &pipelines.server;
    let ([name, rejected], record_bytes) = (names(table), RECORD_BYTES_MAX.to_string());
    let is_complete_copy = table.connector_role() == Some(Role::TableSource);
    let retention_ms = table.retention_ms.or(is_complete_copy.then_some(-1)).map(|ms| ms.to_string());
    let policy = match (table.physical_columns().1.is_empty(), table.retention_ms) {
        (true, _) => "delete",
        (false, None) => "compact",
        (false, Some(_)) => "compact,delete",
    };
    let (size, replicas) = (("max.message.bytes", record_bytes.as_str()), table.replicas.unwrap_or(-1));
    let mut configs = vec![size, ("cleanup.policy", policy)];
    configs.extend(retention_ms.iter().map(|ms| ("retention.ms", ms.as_str())));
    let rows = new_topic(&name, table.partitions.unwrap_or(-1), replicas, &configs);
    let rejected = new_topic(&rejected, 1, replicas, &[size, ("cleanup.policy", "delete")]);
    let rejected = NewTopic { role: TopicRole::SideOutput, ..rejected };
    topics::transact(server, caller, |transaction| {
        planned_with.require(transaction)?;
        let topic_id = match table.sink_input() {
            Some(input) => topics::require(transaction.image(), &input.source.topic)?.id,
            None => topics::create(transaction, &rows)?,
        };
        connector.topic_id = topic_id.as_bytes().to_vec();
        connector.rejected_topic_id = topics::create(transaction, &rejected)?.as_bytes().to_vec();
        let record = StatementStored { connector: Some(Box::new(connector.clone())), ..record.clone() };
        stored::add_all(pipelines, transaction, vec![stored::to_record(record)])
    })
    .await
}
