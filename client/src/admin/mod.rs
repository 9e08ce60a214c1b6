//! The admin client: topics, configs, offsets, groups, transactions, brokers and ACLs.
//!
//! A call fails as a whole only if its request gets no response. A call with several items returns
//! one result per item, in input order.

mod acls;
mod attempts;
mod backups;
mod cluster;
mod configs;
mod elections;
mod features;
mod groups;
mod members;
mod mirrors;
mod offsets;
mod operations;
mod quorum;
mod quotas;
mod reassign;
mod records;
mod reset;
mod restore;
mod scram;
mod shares;
mod tokens;
mod topic_ids;
mod topics;
mod transactions;

use std::collections::BTreeMap;
use std::future::{Ready, ready};
use std::sync::Arc;
use std::time::Duration;

use leat_protocol::messages::Request;
use leat_protocol::{ErrorCode, Str};
use tokio::time::Instant;

pub use acls::{Acl, AclFilter, AclOperation, AclPattern, AclPatternFilter, AclPermission, AclResource, DeletedAcl};
pub use cluster::{ClusterDescription, LogDir, LogDirPartition, Node};
pub use configs::{
    ConfigEntry, ConfigOperation, ConfigResource, ConfigSource, ConfigSynonym, ConfigType, ResourceKind,
};
pub use elections::{Election, PartitionRecovery};
pub use features::{Feature, FeatureDirection, FeatureUpdate};
pub use groups::GroupListing;
pub use members::{GroupDescription, GroupMember, MemberName};
pub use offsets::{ListedOffset, OffsetSpec};
pub use quorum::{QuorumDescription, QuorumListener, QuorumNode, QuorumReplica};
pub use quotas::{ClientQuotas, QuotaChange, QuotaEntity, QuotaFilter, QuotaKind, QuotaMatch};
pub use reassign::PartitionReassignment;
pub use records::ProducerState;
pub use reset::{GroupReset, OffsetChange};
pub use scram::{ScramChange, ScramCredential, ScramMechanism};
pub use shares::ShareGroupOffset;
pub use tokens::{DelegationToken, NewDelegationToken};
pub use topics::{CreatedTopic, NewPartitions, NewTopic, PartitionDescription, TopicDescription, TopicListing};
pub use transactions::{FencedProducer, TransactionDescription, TransactionFilter, TransactionListing};

use self::attempts::Attempts;
use crate::baseline::{Baseline, Objects, or_empty};
use crate::cluster::{Cluster, ConnectionKind};
use crate::coordinator::Coordinator;
use crate::net::Connection;
use crate::{AdminConfig, Error, TopicPartition};

/// Manages a cluster. Cheap to clone; clones share connections.
///
/// ```no_run
/// # use leat_client::*;
/// # async fn guide() -> Result<(), Error> {
/// let admin = Admin::builder().bootstrap("localhost:9092").build().await?;
/// for topic in admin.list_topics().await? {
///     println!("{}", topic.name);
/// }
/// # Ok(()) }
/// ```
#[derive(Debug, Clone)]
pub struct Admin {
    cluster: Arc<Cluster>,
}

impl AdminConfig {
    /// Builds the admin client and connects to the cluster.
    ///
    /// # Errors
    /// A property is invalid, or no broker responds within `default.api.timeout.ms`.
    pub async fn build(self) -> Result<Admin, Error> {
        self.check()?;
        Ok(Admin { cluster: Cluster::connect(self.common, false).await? })
    }
}

/// The broker that a request must be sent to.
#[derive(Debug, Clone, Copy)]
enum Target {
    Any,
    Controller,
    Node(i32),
}

impl Admin {
    /// Returns a builder with Kafka's default properties.
    pub fn builder() -> AdminConfig {
        AdminConfig::default()
    }

    /// An admin client on another client's connections.
    pub(crate) fn of(cluster: Arc<Cluster>) -> Self {
        Self { cluster }
    }

    pub(crate) fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// Closes all connections.
    pub async fn close(&self) {
        self.cluster.close();
    }

    async fn connection(&self, target: Target) -> Result<Arc<Connection>, Error> {
        match target {
            Target::Node(node) => self.cluster.connection(node, ConnectionKind::General).await,
            Target::Controller => match self.cluster.metadata().controller {
                Some(node) => self.cluster.connection(node, ConnectionKind::General).await,
                None => self.cluster.any_connection().await,
            },
            Target::Any => self.cluster.any_connection().await,
        }
    }

    /// Sends a request until `check` accepts the response, retrying retryable errors for up to
    /// `default.api.timeout.ms`.
    async fn call<R: Request>(
        &self,
        target: Target,
        request: &R,
        check: impl Fn(&R::Response) -> Result<(), Error>,
    ) -> Result<R::Response, Error> {
        self.call_counted(&Attempts::default(), target, request, check).await
    }

    /// Like [`Self::call`], for a change that is not idempotent.
    async fn call_counted<R: Request>(
        &self,
        attempts: &Attempts,
        target: Target,
        request: &R,
        check: impl Fn(&R::Response) -> Result<(), Error>,
    ) -> Result<R::Response, Error> {
        self.call_guarded(attempts, target, request, no_objects, check).await
    }

    /// Like [`Self::call_counted`], but does not retry once `affected` returns a new object.
    async fn call_guarded<R: Request, F: Future<Output = Result<Objects, Error>>>(
        &self,
        attempts: &Attempts,
        target: Target,
        request: &R,
        affected: impl Fn() -> F,
        check: impl Fn(&R::Response) -> Result<(), Error>,
    ) -> Result<R::Response, Error> {
        self.call_with_retry_request(attempts, target, [request; 2], affected, check).await
    }

    /// Like [`Self::call_guarded`], but all attempts after the first send `retry_request`.
    async fn call_with_retry_request<R: Request, F: Future<Output = Result<Objects, Error>>>(
        &self,
        attempts: &Attempts,
        target: Target,
        [first_request, retry_request]: [&R; 2],
        affected: impl Fn() -> F,
        check: impl Fn(&R::Response) -> Result<(), Error>,
    ) -> Result<R::Response, Error> {
        let (mut retry, baseline) = (self.retry(R::KEY.name()), Baseline::default());
        loop {
            let request = if attempts.count() == 0 { first_request } else { retry_request };
            let result = match self.connection(target).await {
                Ok(connection) => {
                    baseline.check(R::KEY.name(), &or_empty(affected().await)?)?;
                    attempts.send(&connection, request, self.cluster.config().request_timeout).await
                }
                Err(error) => Err(error),
            };
            match result.and_then(|response| check(&response).map(|()| response)) {
                Ok(response) => return Ok(response),
                Err(error) => retry.backoff(error).await?,
            }
        }
    }

    /// Returns the API version negotiated with the target, for requests whose fields differ between
    /// versions.
    async fn version<R: Request>(&self, target: Target) -> Result<i16, Error> {
        let mut retry = self.retry(R::KEY.name());
        loop {
            match self.connection(target).await {
                Ok(connection) => return connection.version::<R>(None),
                Err(error) => retry.backoff(error).await?,
            }
        }
    }

    fn retry(&self, api: &'static str) -> Retry<'_> {
        let timeout = self.cluster.config().default_api_timeout;
        Retry { cluster: &self.cluster, api, timeout, deadline: Instant::now() + timeout, failures: 0 }
    }

    fn timeout_ms(&self) -> i32 {
        millis(self.cluster.config().request_timeout)
    }

    fn coordinator(&self, group: &str) -> Coordinator {
        Coordinator::new(self.cluster.clone(), group.into())
    }

    /// Returns `default.api.timeout.ms`, which bounds a whole call, and `request.timeout.ms`, which
    /// bounds a single request.
    fn timeouts(&self) -> (Duration, Duration) {
        let config = self.cluster.config();
        (config.default_api_timeout, config.request_timeout)
    }
}

/// The retry state of a call, bounded by `default.api.timeout.ms`.
struct Retry<'a> {
    cluster: &'a Cluster,
    api: &'static str,
    timeout: Duration,
    deadline: Instant,
    failures: u32,
}

impl Retry<'_> {
    /// Backs off before the next attempt. Fails if the error is not retryable or the deadline would
    /// pass.
    async fn backoff(&mut self, error: Error) -> Result<(), Error> {
        if !error.is_retryable() {
            return Err(error);
        }
        self.failures += 1;
        let wait = self.cluster.retry_backoff().after(self.failures);
        if Instant::now() + wait >= self.deadline {
            return Err(Error::timeout(self.api, self.timeout, Some(error)));
        }
        tracing::debug!(%error, api = self.api, "retrying");
        self.cluster.request_refresh();
        tokio::time::sleep(wait).await;
        Ok(())
    }
}

/// The baseline of a request that can always be repeated.
fn no_objects() -> Ready<Result<Objects, Error>> {
    ready(Ok(Objects::new()))
}

fn millis(duration: Duration) -> i32 {
    i32::try_from(duration.as_millis()).unwrap_or(i32::MAX)
}

/// Groups partition indexes by topic, as most requests require.
fn by_topic(partitions: &[TopicPartition]) -> impl Iterator<Item = (Str, Vec<i32>)> {
    let mut topics: BTreeMap<Str, Vec<i32>> = BTreeMap::new();
    for TopicPartition { topic, partition } in partitions {
        topics.entry(topic.clone()).or_default().push(*partition);
    }
    topics.into_iter()
}

/// Checks the per-item error codes of a response. Fails, so that the request is retried, only on
/// `NOT_CONTROLLER`.
fn check_controller(codes: impl IntoIterator<Item = ErrorCode>) -> Result<(), Error> {
    match codes.into_iter().find(|code| *code == ErrorCode::NOT_CONTROLLER) {
        Some(code) => Err(Error::broker(code, None, "request for the controller")),
        None => Ok(()),
    }
}

/// Converts one item's error code into a result.
fn check_item(code: ErrorCode, message: &Option<Str>, context: impl FnOnce() -> String) -> Result<(), Error> {
    Error::check(code, message.as_deref(), context)
}

/// Returns the error for an item that is missing from the response.
fn missing<T>(api: &str, name: impl std::fmt::Display) -> Result<T, Error> {
    Err(Error::corrupt(format!("{api} for {name}"), "missing from the response"))
}
