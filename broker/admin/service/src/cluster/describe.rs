//! Health, status and restart checks. They need the Describe permission on the cluster, name only
//! topics that the caller can describe, and work on any broker, also without a metadata leader.

use std::time::Duration;

use futures_util::future::BoxFuture;
use leat_authorizer::operation::Describe;
use leat_cluster_api::{ClusterStatus, Health, RestartCheck};
use leat_controller::{Cluster, health};
use leat_metadata::acl::{Operation, Resource};
use leat_node::clock;
use leat_node::server::Server;
use leat_protocol::ErrorCode;

use super::monitor::Monitor;
use super::report::ReportRequest;
use super::status;
use super::survey::{Survey, survey};
use crate::{Admin, Caller, Error, Result};

/// How long a restart check waits for the metadata leader to confirm this broker's image.
const RESTART_SYNC_TIMEOUT: Duration = Duration::from_secs(2);

/// The same for a status, which can do with an outdated image.
const STATUS_SYNC_TIMEOUT: Duration = Duration::from_secs(1);

/// The status and the health of a cluster, from the same reports.
#[derive(Debug)]
pub struct Overview {
    pub status: ClusterStatus,
    pub health: Health,
    pub offline_partitions: usize,
    /// Available partitions with a replica that is not in sync.
    pub under_replicated_partitions: usize,
}

impl<'a> Admin<'a> {
    pub async fn cluster_health(self, caller: &Caller) -> Result<Health> {
        let request = ReportRequest { includes_replicas: false, includes_problems: true };
        self.describe(caller, request, |survey, can_describe| {
            health_of(survey, survey.monitor.checks.check(survey, true, can_describe))
        })
        .await
    }

    /// With a topic, reports only that topic's moves.
    pub async fn cluster_status(self, caller: &Caller, topic: Option<&str>) -> Result<ClusterStatus> {
        self.authorize_cluster::<Describe>(caller)?;
        // A client that follows a change must not see the image from before it.
        if self.server.peers.alive().contains_key(&self.server.metadata.leader().0) {
            let _ = self.server.sync_image(STATUS_SYNC_TIMEOUT).await;
        }
        if let Some(topic) = topic {
            if !self.with_authorizer(caller, |authorizer| authorizer.check(Operation::Describe, Resource::Topic, topic))
            {
                return Err(ErrorCode::TOPIC_AUTHORIZATION_FAILED.into());
            }
            if self.server.image().topic(topic).is_none() {
                return Err(Error::rejected(
                    ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
                    format!("Topic {topic} does not exist."),
                ));
            }
        }
        let (request, topic) =
            (ReportRequest { includes_replicas: true, includes_problems: false }, topic.map(str::to_owned));
        self.describe(caller, request, move |survey, can_describe| {
            status::build(survey, topic.as_deref(), can_describe)
        })
        .await
    }

    pub async fn cluster_overview(self, caller: &Caller) -> Result<Overview> {
        let request = ReportRequest { includes_replicas: true, includes_problems: true };
        self.describe(caller, request, |survey, can_describe| {
            let findings = survey.monitor.checks.check(survey, true, can_describe);
            Overview {
                status: status::build(survey, None, can_describe),
                offline_partitions: findings.offline_partitions,
                under_replicated_partitions: findings.under_replicated_partitions,
                health: health_of(survey, findings),
            }
        })
        .await
    }

    /// Whether `broker` can stop now. Everything that the result rests on is confirmed after this
    /// call begins; what cannot be confirmed makes the restart unsafe.
    pub async fn check_restart(self, caller: &Caller, broker: i32) -> Result<RestartCheck> {
        self.authorize_cluster::<Describe>(caller)?;
        let server = self.server;
        let synced = server.sync_image(RESTART_SYNC_TIMEOUT).await;
        let image = server.image();
        if synced.is_ok() && image.broker(broker).is_none() {
            let nodes: Vec<String> = image.brokers().map(|broker| broker.node_id.to_string()).collect();
            let message = format!("Broker {broker} is not registered. The brokers are {}.", nodes.join(", "));
            return Err(Error::rejected(ErrorCode::BROKER_ID_NOT_REGISTERED, message));
        }
        let request = ReportRequest { includes_replicas: true, includes_problems: false };
        let check = survey_in_turn(server, request, move |survey| restart_check(&survey, broker, synced.is_ok()));
        check.await.ok_or_else(stopping)
    }

    /// Authorizes the caller, and evaluates the brokers' reports on the compute pool. The second
    /// argument of `evaluate` tells whether the caller can describe a topic.
    fn describe<R: Send + 'static>(
        self,
        caller: &Caller,
        request: ReportRequest,
        evaluate: impl FnOnce(&Survey<'_>, &dyn Fn(&str) -> bool) -> R + Send + 'static,
    ) -> BoxFuture<'a, Result<R>> {
        let caller = caller.clone();
        Box::pin(async move {
            self.authorize_cluster::<Describe>(&caller)?;
            let described = survey_in_turn(self.server, request, move |survey| {
                Admin::new(survey.server).with_authorizer(&caller, |authorizer| {
                    evaluate(&survey, &|topic| authorizer.permits(Operation::Describe, Resource::Topic, topic))
                })
            });
            described.await.ok_or_else(stopping)
        })
    }
}

/// Runs a client's survey after those of earlier clients.
async fn survey_in_turn<R: Send + 'static>(
    server: &Server,
    request: ReportRequest,
    evaluate: impl FnOnce(Survey<'_>) -> R + Send + 'static,
) -> Option<R> {
    let monitor = Monitor::of(server)?;
    let _turn = monitor.describing.lock().await;
    survey(server, request, evaluate).await
}

fn stopping() -> Error {
    Error::rejected(ErrorCode::BROKER_NOT_AVAILABLE, "The broker is stopping; try another.")
}

fn health_of(survey: &Survey<'_>, findings: health::Findings) -> Health {
    Health { node_id: survey.server.node_id, now: clock::now_ms(), problems: findings.problems }
}

fn restart_check(survey: &Survey<'_>, broker: i32, is_image_current: bool) -> RestartCheck {
    let (observed, settings) = (survey.observations(), survey.settings());
    let mut check =
        health::check_restart(Cluster { image: &survey.image, observed: &observed, settings: &settings }, broker);
    if !is_image_current {
        let node = survey.server.node_id;
        check.blockers.push(format!("Broker {node} cannot confirm that its metadata is current."));
        check.is_safe = false;
    }
    check
}
