//! Finds the coordinator of a group or transactional id and sends requests to it. If a response
//! shows that the coordinator has moved, it is looked up again.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use leat_protocol::messages::{FindCoordinatorRequest, Request};
use leat_protocol::{ErrorCode, Str};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::cluster::{Cluster, ConnectionKind, OVERDUE, lookup_interval};
use crate::net::Connection;
use crate::{Error, Node};

/// From this version on, several groups can be looked up at once.
const BATCHED_LOOKUP_MIN_VERSION: i16 = 4;

/// FindCoordinator's key type: whether the key is a group id or a transactional id.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum CoordinatorKeyType {
    Group = 0,
    Transactions = 1,
}

/// The coordinator of one group or transactional id.
#[derive(Debug)]
pub(crate) struct Coordinator {
    cluster: Arc<Cluster>,
    kind: CoordinatorKeyType,
    key: Str,
    cached_node: Mutex<Option<Node>>,
}

impl Coordinator {
    pub(crate) fn new(cluster: Arc<Cluster>, group: Str) -> Self {
        Self { cluster, kind: CoordinatorKeyType::Group, key: group, cached_node: Mutex::default() }
    }

    pub(crate) fn for_transactions(cluster: Arc<Cluster>, id: Str) -> Self {
        Self { cluster, kind: CoordinatorKeyType::Transactions, key: id, cached_node: Mutex::default() }
    }

    pub(crate) fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    pub(crate) fn group(&self) -> &Str {
        &self.key
    }

    pub(crate) fn key(&self) -> &Str {
        &self.key
    }

    fn display_name(&self) -> String {
        match self.kind {
            CoordinatorKeyType::Group => format!("group {}", self.key),
            CoordinatorKeyType::Transactions => format!("transactional id {}", self.key),
        }
    }

    /// Returns the coordinator's broker, looking it up if it is not cached.
    pub(crate) async fn node(&self) -> Result<Node, Error> {
        let cached_node = self.cached_node.lock().clone();
        if let Some(node) = cached_node {
            return Ok(node);
        }
        let node = self.find().await?;
        *self.cached_node.lock() = Some(node.clone());
        Ok(node)
    }

    /// Runs `attempt` once, with a connection to the coordinator. If that does not respond, and the
    /// other brokers name a new coordinator, the connection fails.
    pub(crate) async fn attempt<T, F>(
        &self,
        kind: ConnectionKind,
        attempt: impl FnOnce(Arc<Connection>) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let node = self.node().await?.id;
        let result = tokio::select! {
            biased;
            result = async { attempt(self.cluster.connection(node, kind).await?).await } => result,
            never = Box::pin(self.watch(node, kind)) => match never {},
        };
        self.invalidate_on_error(result.as_ref().err());
        result
    }

    async fn watch(&self, node: i32, kind: ConnectionKind) -> Infallible {
        let (started, address) = (Instant::now(), self.cluster.metadata().address(node));
        tokio::time::sleep(OVERDUE).await;
        loop {
            if let Some(address) = &address
                && self.cluster.can_fail_over(address)
                && self.find().await.is_ok_and(|coordinator| coordinator.id != node)
            {
                self.cluster.abandon(address, kind);
            }
            tokio::time::sleep(lookup_interval(started.elapsed())).await;
        }
    }

    /// Whether this connection to the coordinator has a pending request.
    pub(crate) fn is_busy(&self, kind: ConnectionKind) -> bool {
        let node = self.cached_node.lock().as_ref().map(|node| node.id);
        let connection = node.and_then(|node| self.cluster.existing_connection(node, kind));
        connection.is_some_and(|connection| connection.response_wait(Duration::ZERO).is_some())
    }

    /// Returns an already open connection to the coordinator, if there is one.
    pub(crate) fn existing_connection(&self) -> Option<Arc<Connection>> {
        let node = self.cached_node.lock().as_ref()?.id;
        [ConnectionKind::General, ConnectionKind::Join]
            .into_iter()
            .find_map(|connection_kind| self.cluster.existing_connection(node, connection_kind))
    }

    /// Clears the cached broker if `error` shows that the coordinator may have moved.
    pub(crate) fn invalidate_on_error(&self, error: Option<&Error>) {
        let moved = match error {
            Some(Error::Connection { .. }) => true,
            Some(Error::Broker { code, .. }) => matches!(
                *code,
                ErrorCode::NOT_COORDINATOR | ErrorCode::COORDINATOR_NOT_AVAILABLE | ErrorCode::REQUEST_TIMED_OUT
            ),
            _ => false,
        };
        if moved {
            *self.cached_node.lock() = None;
        }
    }

    /// Sends one request, without retries. `error_code_of` extracts the error code from the
    /// response.
    pub(crate) async fn send<R: Request>(
        &self,
        connection_kind: ConnectionKind,
        request: &R,
        timeout: Duration,
        error_code_of: fn(&R::Response) -> ErrorCode,
    ) -> Result<R::Response, Error> {
        let response =
            self.attempt(connection_kind, |connection| async move { connection.call(request, timeout).await }).await?;
        self.invalidate_on_error(Error::check(error_code_of(&response), None, String::new).as_ref().err());
        Ok(response)
    }

    /// Runs `attempt` with a connection to the coordinator, retrying retryable errors for at most
    /// `timeout`. `operation` names the call in logs and errors.
    pub(crate) async fn call<T, F, Fut>(&self, operation: &str, timeout: Duration, attempt: F) -> Result<T, Error>
    where
        F: Fn(Arc<Connection>) -> Fut,
        Fut: Future<Output = Result<T, Error>>,
    {
        let deadline = Instant::now() + timeout;
        let mut failures = 0;
        loop {
            let error = match self.attempt(ConnectionKind::General, &attempt).await {
                Err(error) if error.is_retryable() => error,
                result => return result,
            };
            failures += 1;
            let wait = self.cluster.retry_backoff().after(failures);
            if Instant::now() + wait >= deadline {
                return Err(Error::timeout(format!("{operation} of {}", self.display_name()), timeout, Some(error)));
            }
            tracing::debug!(%error, of = %self.display_name(), "{operation}: retrying");
            tokio::time::sleep(wait).await;
        }
    }

    async fn find(&self) -> Result<Node, Error> {
        self.cluster.query_any(|connection| self.find_at(connection)).await
    }

    async fn find_at(&self, connection: Arc<Connection>) -> Result<Node, Error> {
        let version = connection.version::<FindCoordinatorRequest>(None)?;
        let key_type = self.kind as i8;
        let request = if version >= BATCHED_LOOKUP_MIN_VERSION {
            FindCoordinatorRequest { key_type, coordinator_keys: vec![self.key.clone()], ..Default::default() }
        } else {
            FindCoordinatorRequest { key_type, key: self.key.clone(), ..Default::default() }
        };
        let mut response = connection.call_version(&request, version, self.cluster.config().request_timeout).await?;
        let context = || format!("coordinator of {}", self.display_name());
        let coordinator = if version >= BATCHED_LOOKUP_MIN_VERSION {
            let coordinator = response.coordinators.pop();
            coordinator.ok_or_else(|| Error::corrupt(context(), "missing from the response"))?
        } else {
            leat_protocol::messages::Coordinator {
                key: self.key.clone(),
                node_id: response.node_id,
                host: response.host,
                port: response.port,
                error_code: response.error_code,
                error_message: response.error_message,
            }
        };
        Error::check(coordinator.error_code, coordinator.error_message.as_deref(), context)?;
        Ok(Node { id: coordinator.node_id, host: coordinator.host, port: coordinator.port, rack: None })
    }
}
