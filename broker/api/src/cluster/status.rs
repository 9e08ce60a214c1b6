//! The state that only a broker itself knows: its disk, its replicas and its pipeline stages.

use leat_node::gateway;
use leat_node::partition::{Partition, State};
use leat_node::view::Viewer;
use leat_sql_runtime::local_stages;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::query::Query;
use crate::services::Services;

#[derive(Serialize, Deserialize)]
pub(super) struct StatusQuery {}

#[derive(Serialize, Deserialize)]
pub(super) struct Status {
    pub(super) version: String,
    pub(super) started_ms: i64,
    pub(super) disk: Option<Disk>,
    /// The number of replicas whose log is offline or corrupt.
    pub(super) failed_replicas: usize,
    /// The numbers of the pipelines with a stage that has stopped.
    pub(super) stopped_pipelines: Vec<u64>,
}

/// The volume of a broker's data directory.
#[derive(Clone, Copy, Serialize, Deserialize, JsonSchema)]
pub(super) struct Disk {
    pub(super) total_bytes: i64,
    pub(super) free_bytes: i64,
}

impl Query for StatusQuery {
    const NAME: &str = "status";
    type Response = Status;

    async fn run(&self, services: &Services) -> Status {
        let server = &services.server;
        let viewer = Viewer { server, listener: gateway::LISTENER, local_address: None };
        let directory = viewer.view(|view| view.partitions.log_dir());
        let disk = Disk { total_bytes: directory.total_bytes, free_bytes: directory.usable_bytes };
        let has_failed = |partition: &Partition| {
            partition.state() == State::Offline || partition.reader().is_some_and(|reader| reader.is_corrupt())
        };
        let image = server.image();
        let stopped = image.statements().filter(|statement| {
            local_stages(&services.pipelines, statement).any(|stage| stage.status.stop_reason.is_some())
        });
        Status {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            started_ms: services.history.started_ms,
            disk: (disk.total_bytes > 0).then_some(disk),
            failed_replicas: server.partitions.all().iter().filter(|partition| has_failed(partition)).count(),
            stopped_pipelines: stopped.map(|statement| statement.number).collect(),
        }
    }
}
