//! The administrative client: topics, configs, offsets, groups, transactions, brokers, and who may do what.
//!
//! A call fails as a whole only if its request got no answer. If a call has several items, each has its own result, in the order asked.

mod acls;
mod cluster;
mod configs;
mod elections;
mod features;
mod groups;
mod members;
mod offsets;
mod quorum;
mod quotas;
mod reassign;
mod records;
mod scram;
mod shares;
mod tokens;
mod topics;
mod transactions;

use std::collections::BTreeMap;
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
pub use scram::{ScramChange, ScramCredential, ScramMechanism};
pub use shares::ShareGroupOffset;
pub use tokens::{DelegationToken, NewDelegationToken};
pub use topics::{CreatedTopic, NewPartitions, NewTopic, PartitionDescription, TopicDescription, TopicListing};
pub use transactions::{FencedProducer, TransactionDescription, TransactionFilter, TransactionListing};

use crate::cluster::{Cluster, Lane};
use crate::coordinator::Coordinator;
use crate::net::Connection;
use crate::{AdminConfig, Error, TopicPartition};

/// Manages a cluster. Cheap to clone; clones share connections.
#[derive(Debug, Clone)]
pub struct Admin {
    cluster: Arc<Cluster>,
}

impl AdminConfig {
    /// Connects.
    ///
    /// # Errors
    /// A property is invalid, or no broker answers within `default.api.timeout.ms`.
    pub async fn build(self) -> Result<Admin, Error> {
        self.check()?;
        Ok(Admin { cluster: Cluster::connect(self.common, false).await? })
    }
}

/// Which broker has to answer a request.
#[derive(Debug, Clone, Copy)]
enum To {
    Any,
    Controller,
    Node(i32),
}

impl Admin {
    /// Properties with Kafka's defaults.
    pub fn builder() -> AdminConfig {
        AdminConfig::default()
    }

    /// Ends the connections.
    pub async fn close(&self) {
        self.cluster.close();
    }

    async fn connection(&self, to: To) -> Result<Arc<Connection>, Error> {
        match to {
            To::Node(node) => self.cluster.connection(node, Lane::Calls).await,
            To::Controller => match self.cluster.metadata().controller {
                Some(node) => self.cluster.connection(node, Lane::Calls).await,
                None => self.cluster.any_connection().await,
            },
            To::Any => self.cluster.any_connection().await,
        }
    }

    /// Repeats a request until `check` accepts the answer, while errors are temporary and `default.api.timeout.ms` is not over.
    async fn call<R: Request>(
        &self,
        to: To,
        request: &R,
        check: impl Fn(&R::Response) -> Result<(), Error>,
    ) -> Result<R::Response, Error> {
        let mut patience = self.patience(R::KEY.name());
        loop {
            let answer = self.call_once(to, request).await;
            match answer.and_then(|response| check(&response).map(|()| response)) {
                Ok(response) => return Ok(response),
                Err(error) => patience.after(error).await?,
            }
        }
    }

    /// The version that a broker is asked in, for requests whose fields differ between versions.
    async fn version<R: Request>(&self, to: To) -> Result<i16, Error> {
        let mut patience = self.patience(R::KEY.name());
        loop {
            match self.connection(to).await {
                Ok(connection) => return connection.version::<R>(None),
                Err(error) => patience.after(error).await?,
            }
        }
    }

    fn patience(&self, api: &'static str) -> Patience<'_> {
        let limit = self.cluster.config().default_api_timeout;
        Patience { cluster: &self.cluster, api, limit, deadline: Instant::now() + limit, failures: 0 }
    }

    async fn call_once<R: Request>(&self, to: To, request: &R) -> Result<R::Response, Error> {
        let connection = self.connection(to).await?;
        connection.call(request, self.cluster.config().request_timeout).await
    }

    fn timeout_ms(&self) -> i32 {
        millis(self.cluster.config().request_timeout)
    }

    fn coordinator(&self, group: &str) -> Coordinator {
        Coordinator::new(self.cluster.clone(), group.into())
    }

    /// How long a call and how long one request may take.
    fn limits(&self) -> (Duration, Duration) {
        let config = self.cluster.config();
        (config.default_api_timeout, config.request_timeout)
    }
}

/// The retries of a call, within `default.api.timeout.ms`.
struct Patience<'a> {
    cluster: &'a Cluster,
    api: &'static str,
    limit: Duration,
    deadline: Instant,
    failures: u32,
}

impl Patience<'_> {
    /// Waits before the next attempt. Returns the error if there is none.
    async fn after(&mut self, error: Error) -> Result<(), Error> {
        if !error.is_retryable() {
            return Err(error);
        }
        self.failures += 1;
        let wait = self.cluster.retry_backoff().after(self.failures);
        if Instant::now() + wait >= self.deadline {
            return Err(Error::timeout(self.api, self.limit, Some(error)));
        }
        tracing::debug!(%error, api = self.api, "asking again");
        self.cluster.request_refresh();
        tokio::time::sleep(wait).await;
        Ok(())
    }
}

fn millis(duration: Duration) -> i32 {
    i32::try_from(duration.as_millis()).unwrap_or(i32::MAX)
}

/// The partitions' numbers by topic, as most requests have them.
fn by_topic(partitions: &[TopicPartition]) -> impl Iterator<Item = (Str, Vec<i32>)> {
    let mut topics: BTreeMap<Str, Vec<i32>> = BTreeMap::new();
    for TopicPartition { topic, partition } in partitions {
        topics.entry(topic.clone()).or_default().push(*partition);
    }
    topics.into_iter()
}

/// For answers with an error per item: fails, so that the request is retried, only if a broker that is not the controller answered.
fn controller_answered(codes: impl IntoIterator<Item = ErrorCode>) -> Result<(), Error> {
    match codes.into_iter().find(|code| *code == ErrorCode::NOT_CONTROLLER) {
        Some(code) => Err(Error::broker(code, None, "request for the controller")),
        None => Ok(()),
    }
}

/// An item's own result.
fn item(code: ErrorCode, message: &Option<Str>, context: impl FnOnce() -> String) -> Result<(), Error> {
    Error::check(code, message.as_deref(), context)
}

/// The error for an item that the answer lacks.
fn missing<T>(what: &str, name: impl std::fmt::Display) -> Result<T, Error> {
    Err(Error::corrupt(format!("{what} for {name}"), "the answer does not mention it"))
}
