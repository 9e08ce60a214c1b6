//! One broker address: its connection and its reconnect backoff.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::RwLock;
use tokio::sync::{Mutex, Notify};
use tokio::time::Instant;

use crate::Error;
use crate::config::CommonConfig;
use crate::net::{Backoff, Connection, ConnectionSecurity, ResponseWait, dial};

/// How long a broker counts as unresponsive after a connection attempt. This expires because the
/// brokers that do respond may be partitioned from the cluster.
const UNRESPONSIVE_EXPIRY: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(super) struct Peer {
    address: String,
    connection: RwLock<Option<Arc<Connection>>>,
    closed: AtomicBool,
    /// The start of the last connection attempt, if it is pending, was cancelled, or timed out.
    /// Or when the connection was abandoned.
    unresponsive_at: RwLock<Option<Instant>>,
    /// Held while connecting, so that callers share one attempt.
    reconnect_state: Mutex<ReconnectState>,
    abandoned: Notify,
}

#[derive(Debug, Default)]
struct ReconnectState {
    consecutive_failures: u32,
    retry_at: Option<Instant>,
}

impl Peer {
    pub(super) fn new(address: String) -> Self {
        Self {
            address,
            connection: RwLock::default(),
            closed: AtomicBool::new(false),
            unresponsive_at: RwLock::default(),
            reconnect_state: Mutex::default(),
            abandoned: Notify::new(),
        }
    }

    pub(super) fn existing_connection(&self) -> Option<Arc<Connection>> {
        self.connection.read().as_ref().filter(|connection| !connection.is_closed()).cloned()
    }

    /// When the last connection attempt started, if that was recently and it got no response.
    pub(super) fn unresponsive_at(&self) -> Option<Instant> {
        self.unresponsive_at.read().filter(|started| started.elapsed() < UNRESPONSIVE_EXPIRY)
    }

    /// The wait for a response or for a connection, if there is one.
    pub(super) fn response_wait(&self, config: &CommonConfig) -> Option<ResponseWait> {
        if let Some(connection) = self.existing_connection() {
            return connection.response_wait(config.request_timeout);
        }
        let started = self.unresponsive_at().filter(|_| self.reconnect_state.try_lock().is_err())?;
        Some(ResponseWait { sent_at: started, expected_at: started, needs_leader: true })
    }

    /// Fails the pending requests and connection attempts, so that their callers look for another broker.
    pub(super) fn abandon(&self) {
        *self.unresponsive_at.write() = Some(Instant::now());
        self.abandoned.notify_waiters();
        if let Some(connection) = self.existing_connection() {
            connection.fail(&self.abandoned_error());
        }
    }

    pub(super) async fn until_abandoned(&self) -> Error {
        self.abandoned.notified().await;
        self.abandoned_error()
    }

    fn abandoned_error(&self) -> Error {
        let reason = "does not respond, and the cluster has moved on".to_owned();
        Error::Connection { address: self.address.clone(), reason }
    }

    /// Returns the open connection, or connects once the backoff has elapsed.
    pub(super) async fn connect(
        &self,
        config: &CommonConfig,
        security: &ConnectionSecurity,
    ) -> Result<Arc<Connection>, Error> {
        if let Some(open_connection) = self.existing_connection() {
            return Ok(open_connection);
        }
        let mut reconnect_state = self.reconnect_state.lock().await;
        if let Some(open_connection) = self.existing_connection() {
            return Ok(open_connection);
        }
        if let Some(retry_at) = reconnect_state.retry_at {
            tokio::time::sleep_until(retry_at).await;
        }
        let started = Instant::now();
        *self.unresponsive_at.write() = Some(started);
        let result = dial(&self.address, config, security).await;
        if result.is_ok() || started.elapsed() < config.handshake_timeout() {
            *self.unresponsive_at.write() = None;
        }
        match result {
            Ok(connection) => {
                *reconnect_state = ReconnectState::default();
                *self.connection.write() = Some(connection.clone());
                // If the peer was closed during the attempt, `close` may have missed the new
                // connection, so close it here.
                if self.closed.load(Ordering::Acquire) {
                    self.close();
                    return Err(Error::Closed);
                }
                Ok(connection)
            }
            Err(error) => {
                reconnect_state.consecutive_failures += 1;
                let backoff = Backoff::new(config.reconnect_backoff, config.reconnect_backoff_max);
                reconnect_state.retry_at = Some(Instant::now() + backoff.after(reconnect_state.consecutive_failures));
                tracing::debug!(%error, reconnect_state = reconnect_state.consecutive_failures, "could not connect");
                Err(error)
            }
        }
    }

    pub(super) fn close(&self) {
        self.closed.store(true, Ordering::Release);
        let open_connection = self.connection.write().take();
        if let Some(open_connection) = open_connection {
            open_connection.close();
        }
    }
}
