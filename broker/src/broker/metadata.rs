//! The steps of a broker's startup that wait for the metadata.

use std::thread;
use std::time::Duration;

use leat_metadata::ApiError;
use leat_node::error::Error;
use leat_node::partition::State;
use leat_node::server::Server;
use leat_protocol::ErrorCode;

use super::{Broker, block_on};

/// How often to check whether a corrupt metadata log has been replaced.
const REPAIR_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// How often a starting broker checks whether its metadata log has failed.
const FAILURE_CHECK_INTERVAL: Duration = Duration::from_millis(500);

impl Broker {
    /// Returns once the image is current, and either new or at a level at which this release serves.
    pub(super) fn load_metadata(&self) -> Result<(), Error> {
        self.open_metadata()?;
        // Twice: the cluster may be out of reach for long, and a new broker has no metadata before.
        self.check_access_control()?;
        self.catch_up()?;
        self.check_access_control()?;
        self.upgrade()
    }

    fn open_metadata(&self) -> Result<(), Error> {
        let metadata = self.server.metadata.clone();
        // Start with `true`: a snapshot from another node may replace the log as soon as the
        // corruption is detected, before this loop observes it.
        let mut was_corrupt = true;
        loop {
            block_on(self.server.shard(&metadata).open(&metadata))?;
            if let Some(reason) = self.failure() {
                return Err(Error::Failed(reason));
            }
            // Read once, because a snapshot closes and reopens the log at any time.
            let state = metadata.state();
            let is_corrupt =
                state == State::Closed || self.server.peers.is_corrupt(self.server.node_id, metadata.group);
            match state {
                State::Open => return Ok(()),
                State::Closed | State::Offline if is_corrupt || was_corrupt => {}
                _ => {
                    let reason = metadata.offline_reason().map_or_else(String::new, |reason| reason.to_string());
                    return Err(Error::Failed(format!("cannot open the metadata log: {reason}")));
                }
            }
            was_corrupt = is_corrupt;
            thread::sleep(REPAIR_CHECK_INTERVAL);
        }
    }

    /// Waits until the image has caught up with the cluster.
    fn catch_up(&self) -> Result<(), Error> {
        let server = &self.server;
        if !server.peers.is_clustered() && server.metadata.leader().0 != server.node_id {
            return Err(Error::Failed(format!(
                "node {} is a member of cluster {}, which has other brokers: set leat.peer.listen (--peer-listen) and \
                 leat.cluster (--cluster)",
                server.node_id, server.cluster_id
            )));
        }
        self.unless_metadata_fails(server.catch_up())?;
        self.failure().map_or(Ok(()), |reason| Err(Error::Failed(reason)))
    }

    /// Repeats a metadata change of the startup for as long as no leader commits it.
    pub(super) fn until_committed<T: Send, F>(&self, change: impl Fn() -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, ApiError>> + Send,
    {
        loop {
            match self.unless_metadata_fails(change())? {
                Err(ApiError { code: ErrorCode::NOT_CONTROLLER, message: reason, .. })
                    if self.server.peers.is_clustered() && !*self.server.stopping.borrow() =>
                {
                    tracing::info!(%reason, "waiting for a metadata leader to commit this broker's start");
                    thread::sleep(REPAIR_CHECK_INTERVAL);
                    self.catch_up()?;
                }
                Err(error) => return Err(metadata_failure(&self.server).unwrap_or(Error::Failed(error.message))),
                Ok(value) => return Ok(value),
            }
        }
    }

    /// Runs a step of the startup that waits for the metadata, which a failed log would never deliver.
    fn unless_metadata_fails<T: Send>(&self, step: impl Future<Output = T> + Send) -> Result<T, Error> {
        let server = &self.server;
        let failure = async {
            // Twice, because a corrupt log goes offline before it is reported for repair.
            let mut had_failed = false;
            loop {
                tokio::time::sleep(FAILURE_CHECK_INTERVAL).await;
                match metadata_failure(server) {
                    Some(error) if had_failed => return error,
                    failure => had_failed = failure.is_some(),
                }
            }
        };
        block_on(async {
            tokio::select! {
                value = step => Ok(value),
                error = failure => Err(error),
            }
        })?
    }
}

/// The error if the open metadata log has failed in a way that only a restart recovers from.
fn metadata_failure(server: &Server) -> Option<Error> {
    let metadata = &server.metadata;
    let has_failed = metadata.state() == State::Offline && !server.peers.is_corrupt(server.node_id, metadata.group);
    let reason = metadata.offline_reason().filter(|_| has_failed)?;
    Some(Error::Failed(format!("the metadata log has failed: {reason}. Repair the disk, and start the broker again")))
}
