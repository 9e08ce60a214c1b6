//! Disconnects the clients that a fenced broker cannot serve.
//!
//! Clients refresh their metadata over a connection that is already open, so they would retry at
//! this broker forever. A new connection is always served: the other brokers may really be down.

use std::cell::Cell;
use std::time::{Duration, Instant};

use leat_net::CloseReason;
use leat_node::gateway;
use leat_protocol::Message;

use crate::Context;

/// How long a connection is served after its first retryable error, so that a tool can finish.
const GRACE_PERIOD: Duration = Duration::from_secs(1);

/// When a connection first got a retryable error while the broker was fenced.
#[derive(Debug, Default)]
pub(crate) struct Eviction(Cell<Option<Instant>>);

impl Context {
    /// Starts the grace period if this broker is fenced and the client will retry.
    pub(crate) fn schedule_eviction(&self, response: &impl Message) {
        // The HTTP API has no other way into the cluster.
        if self.server.peers.fence.reason().is_some() && *self.listener != *gateway::LISTENER {
            response.errors(&mut |error| {
                if error.is_retryable() && self.eviction.0.get().is_none() {
                    self.eviction.0.set(Some(Instant::now()));
                }
            });
        }
    }

    /// Fails once the grace period has ended, if the broker is still fenced.
    pub(crate) fn check_eviction(&self) -> Result<(), CloseReason> {
        if self.eviction.0.get().is_none_or(|since| since.elapsed() < GRACE_PERIOD) {
            return Ok(());
        }
        self.eviction.0.set(None);
        self.server.peers.fence.reason().map_or(Ok(()), |_| Err(CloseReason::Fenced))
    }
}
