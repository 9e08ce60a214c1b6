//! The services that handle requests from clients, other brokers and HTTP. They are layered above
//! [`Server`], which does not depend on them.

use std::sync::Arc;
use std::thread::JoinHandle;

use leat_net::Requests;

use leat_node::coordinators::Coordinators;
use leat_node::peers::PeerCall;
use leat_node::server::Server;
use leat_sql_runtime::Pipelines;
use tokio::sync::Semaphore;

use crate::history::History;

/// The imports that a broker runs at once. Each has a process, and a copy of its file.
pub(crate) const IMPORTS_MAX: usize = 2;

/// The services of one broker. Clones share them.
#[derive(Debug, Clone)]
pub struct Services {
    pub server: Arc<Server>,
    pub requests: Arc<Requests>,
    pub coordinators: Arc<Coordinators>,
    pub pipelines: Arc<Pipelines>,
    pub(crate) history: Arc<History>,
    pub(crate) import_permits: Arc<Semaphore>,
}

impl Services {
    /// `request_bytes_max` limits the total size of in-flight client requests.
    pub fn new(server: Arc<Server>, request_bytes_max: usize) -> Services {
        Services {
            requests: Arc::new(Requests::new(request_bytes_max)),
            coordinators: Coordinators::new(server.clone()),
            pipelines: Pipelines::new(server.clone()),
            history: Arc::new(History::new()),
            import_permits: Arc::new(Semaphore::new(IMPORTS_MAX)),
            server,
        }
    }

    /// Starts the thread that creates the pipelines of SQL views on demand. It exits when the
    /// broker stops.
    pub fn start_views(&self) -> std::io::Result<JoinHandle<()>> {
        leat_sql::start_views(self.pipelines.clone())
    }

    /// The receiver of the API's queries from other brokers. It does not block.
    pub fn peer_call_handler(&self) -> Box<dyn Fn(PeerCall) + Send + Sync> {
        let history = self.history.clone();
        Box::new(move |call| history.enqueue(call))
    }
}
