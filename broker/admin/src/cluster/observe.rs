//! STUB

use leat_controller::Observations;
use leat_node::server::Server;

/// Collects the reports of all live brokers, and what this broker knows of leaders.
pub async fn observe(_server: &Server) -> Observations {
    Observations::default()
}
