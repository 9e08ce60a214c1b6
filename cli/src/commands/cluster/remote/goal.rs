//! The state in which a change is done. The cluster keeps no record of finished changes, so a goal
//! is checked against the state itself: moves that merely end may have been cancelled.

use std::collections::BTreeSet;
use std::time::Duration;

use leat_client::cluster_api::{
    BalancerState, BrokerMode, BrokerStatus, Change, ClusterStatus, MoveProgress, ProblemKind, RestartCheck,
};
use leat_client::{Admin, AdminConfig, Node};
use tokio::time::timeout;

use super::watch::{Deadline, Observation, Pending, watch};
use crate::commands::cluster::format_size;
use crate::operation_error::convert;
use crate::terminal::error::{Error, Result};
use crate::terminal::output::format_count;

/// How long to try another broker, after a poll has failed.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug)]
pub(crate) enum Goal {
    /// The partitions are where the change puts them.
    Placed(Change),
    /// No partition of the topic, or of any topic, is moving.
    NoMoves(Option<String>),
    /// The cancelled moves of the topic, or of all topics, have removed their new replicas.
    Reverted(Option<String>),
    /// The election has nothing left to do.
    Elected(Change),
    /// The broker is in maintenance, and leads nothing that another broker could lead.
    Drained(i32),
    Unregistered(i32),
    /// Exactly these brokers vote on the metadata.
    Voting(Vec<i32>),
    /// These brokers are up, and the cluster is balanced.
    Balanced(Vec<i32>),
}

impl Goal {
    /// `None` if the change is done as soon as it is executed.
    pub(super) fn of(change: &Change) -> Option<Goal> {
        Some(match change {
            Change::Reassign { .. } | Change::Move { .. } | Change::SetReplicationFactor { .. } => {
                Goal::Placed(change.clone())
            }
            Change::CancelMoves { topic, .. } => Goal::Reverted(topic.clone()),
            Change::CancelDecommission { .. } => Goal::Reverted(None),
            Change::ElectLeaders { .. } => Goal::Elected(change.clone()),
            Change::StartMaintenance { broker, .. } => Goal::Drained(*broker),
            Change::Decommission { broker, .. } => Goal::Unregistered(*broker),
            Change::SetBalancing { enabled: true } => Goal::Balanced(Vec::new()),
            Change::SetVoters { brokers } if !brokers.is_empty() => Goal::Voting(brokers.clone()),
            _ => return None,
        })
    }

    pub(super) fn success_message(&self) -> String {
        match self {
            Goal::Placed(_) => "Done: the replicas are in place.".to_owned(),
            Goal::NoMoves(_) => "No partition is moving.".to_owned(),
            Goal::Reverted(_) => "Done: no cancelled move is left.".to_owned(),
            Goal::Elected(_) => "Done: every preferred leader that is in sync leads.".to_owned(),
            Goal::Drained(broker) => format!("Done: broker {broker} leads nothing that another broker could lead."),
            Goal::Unregistered(broker) => format!("Done: broker {broker} has left the cluster."),
            Goal::Voting(_) => "Done: the chosen brokers are the voters.".to_owned(),
            Goal::Balanced(_) => "Done: no move would improve the balance.".to_owned(),
        }
    }

    /// Shows progress until the goal is reached. `config` is that of `admin`.
    pub(crate) async fn wait(&self, mut admin: Admin, config: &AdminConfig) -> Result<()> {
        let brokers = admin.describe_cluster().await.map(|cluster| cluster.brokers).unwrap_or_default();
        let mut brokers = brokers.iter().cycle();
        watch(Deadline::Never, async || {
            let observation = self.observe(&admin).await;
            // A client stays with a broker that responds, even one that was removed or is cut off.
            if matches!(observation, Err(Error::Unavailable(_)))
                && let Some(Node { host, port, .. }) = brokers.next()
            {
                let address = if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") };
                if let Ok(Ok(other)) = timeout(CONNECT_TIMEOUT, config.clone().bootstrap(address).build()).await {
                    admin = other;
                }
            }
            observation
        })
        .await
    }

    async fn observe(&self, admin: &Admin) -> Result<Observation> {
        match self {
            Goal::Placed(change) => placed(admin, change).await,
            Goal::NoMoves(topic) => Ok(moving(&status(admin, topic.as_deref()).await?, |_| true)
                .map_or(Observation::Done, Observation::Pending)),
            Goal::Reverted(topic) => {
                let status = status(admin, topic.as_deref()).await?;
                let left = status.moves.iter().filter(|progress| progress.cancelled);
                // Any move that the status does not list may be a cancelled one.
                let unlisted = status.move_count.saturating_sub(status.moves.len() as u64);
                let noun = if unlisted == 0 { "cancelled move" } else { "move" };
                Ok(count_down(left.clone().count() as u64 + unlisted, noun, first_obstacle(left)))
            }
            Goal::Elected(change) => {
                let plan = admin.plan_change(change).await.map_err(convert)?;
                if plan.has_effect {
                    // Elections are not stored, so one that a failure has interrupted is repeated.
                    admin.execute_change(change).await.map_err(convert)?;
                }
                Ok(count_down(plan.move_count, "election", None))
            }
            Goal::Drained(broker) => drained(admin, *broker).await,
            Goal::Unregistered(broker) => unregistered(admin, *broker).await,
            Goal::Voting(brokers) => voting(admin, brokers).await,
            Goal::Balanced(brokers) => Ok(balanced(&status(admin, None).await?, brokers)),
        }
    }
}

/// Checks once whether a broker's restart has to wait. The caller decides about the check's outages.
pub(crate) async fn restart_is_safe(admin: &Admin, broker: i32) -> Result<(RestartCheck, Observation)> {
    let check = admin.check_restart(broker).await.map_err(convert)?;
    let observation = match check.blockers.is_empty() {
        true => Observation::Done,
        false => Observation::Pending(Pending {
            text: format!("it is not safe to restart broker {broker}"),
            remaining: None,
            obstacle: Some(check.blockers.join(" ")),
        }),
    };
    Ok((check, observation))
}

/// The status according to a broker that is in contact with the metadata leader. Another broker's
/// view can be arbitrarily old.
async fn status(admin: &Admin, topic: Option<&str>) -> Result<ClusterStatus> {
    let status = admin.cluster_status(topic).await.map_err(convert)?;
    match status.controller {
        Some(_) => Ok(status),
        None => Err(Error::Unavailable(format!("broker {} knows no metadata leader", status.node_id))),
    }
}

async fn placed(admin: &Admin, change: &Change) -> Result<Observation> {
    if let Some(pending) = moves_of(admin, change).await? {
        return Ok(Observation::Pending(pending));
    }
    let plan = admin.plan_change(change).await.map_err(convert);
    let plan = plan.map_err(|error| error.context("the moves have ended, but cannot be verified"))?;
    if plan.move_count > 0 {
        let left = format_count(plan.move_count, "move");
        return Ok(Observation::Abandoned(format!("the change was cancelled or replaced, with {left} not done")));
    }
    // The plan is also empty while the moves run, which the first status may have been too old to show.
    Ok(moves_of(admin, change).await?.map_or(Observation::Done, Observation::Pending))
}

/// The progress of the moves that belong to a change; `None` if there are none.
async fn moves_of(admin: &Admin, change: &Change) -> Result<Option<Pending>> {
    Ok(match change {
        Change::Reassign { assignments } => {
            let topic = assignments.first().map(|first| first.topic.as_str());
            let topic = topic.filter(|topic| assignments.iter().all(|other| other.topic == *topic));
            let partitions: BTreeSet<_> = assignments.iter().map(|entry| (&entry.topic, entry.partition)).collect();
            moving(&status(admin, topic).await?, |progress| partitions.contains(&(&progress.topic, progress.partition)))
        }
        Change::Move { topic, partitions, from, to } => moving(&status(admin, topic.as_deref()).await?, |progress| {
            let must_leave = |broker: &i32| if from.is_empty() { !to.contains(broker) } else { from.contains(broker) };
            (partitions.is_empty() || partitions.contains(&progress.partition)) && progress.from.iter().any(must_leave)
        }),
        Change::SetReplicationFactor { topic, .. } => moving(&status(admin, Some(topic)).await?, |_| true),
        _ => None,
    })
}

/// The progress of the selected moves. Those that the status does not list count as selected.
fn moving(status: &ClusterStatus, is_selected: impl Fn(&MoveProgress) -> bool) -> Option<Pending> {
    let (selected, others): (Vec<_>, Vec<_>) = status.moves.iter().partition(|progress| is_selected(progress));
    let count = status.move_count.saturating_sub(others.len() as u64);
    let other_bytes = others.iter().map(|other| other.total_bytes.saturating_sub(other.copied_bytes));
    let bytes = other_bytes.fold(status.remaining_bytes, u64::saturating_sub);
    let is_unknown = selected.iter().any(|progress| progress.is_total_unknown);
    let size = if is_unknown { "an unknown amount".to_owned() } else { format_size(bytes) };
    (count > 0).then(|| Pending {
        text: format!("{} left, {size} to copy", format_count(count, "move")),
        remaining: Some(bytes.saturating_add(count)),
        obstacle: first_obstacle(selected),
    })
}

fn first_obstacle<'a>(moves: impl IntoIterator<Item = &'a MoveProgress>) -> Option<String> {
    moves.into_iter().find_map(|progress| {
        Some(format!("{}-{} is blocked: {}", progress.topic, progress.partition, progress.blocked_by.as_ref()?))
    })
}

fn count_down(count: u64, noun: &str, obstacle: Option<String>) -> Observation {
    if count == 0 {
        return Observation::Done;
    }
    Observation::Pending(Pending {
        text: format!("{} left", format_count(count, noun)),
        remaining: Some(count),
        obstacle,
    })
}

fn find_broker(status: &ClusterStatus, id: i32) -> Option<&BrokerStatus> {
    status.brokers.iter().find(|broker| broker.id == id)
}

async fn drained(admin: &Admin, id: i32) -> Result<Observation> {
    let status = status(admin, None).await?;
    let Some(broker) = find_broker(&status, id).filter(|broker| broker.mode == BrokerMode::Maintenance) else {
        return Ok(Observation::Abandoned(format!("broker {id} is no longer in maintenance")));
    };
    if broker.transferable_leaders == 0 {
        return Ok(Observation::Done);
    }
    let check = admin.check_restart(id).await.map_err(convert)?;
    Ok(count_down(broker.transferable_leaders, "leadership transfer", check.blockers.into_iter().next()))
}

async fn unregistered(admin: &Admin, id: i32) -> Result<Observation> {
    let status = status(admin, None).await?;
    let Some(broker) = find_broker(&status, id) else { return Ok(Observation::Done) };
    if broker.mode != BrokerMode::Decommissioning {
        return Ok(Observation::Abandoned(format!("the decommissioning of broker {id} was cancelled")));
    }
    let leaving = || status.moves.iter().filter(|progress| progress.from.contains(&id));
    let mut obstacle = first_obstacle(leaving());
    if leaving().next().is_none() {
        let problems = admin.cluster_health().await.map_err(convert)?.problems;
        let stall = problems.into_iter().find(|problem| {
            problem.kind == ProblemKind::StalledDecommission && problem.broker.is_none_or(|stalled| stalled == id)
        });
        obstacle = stall.map(|problem| format!("{} {}", problem.detail, problem.remedy));
    }
    let text = match broker.replicas {
        0 => format!("broker {id} is empty, and is being unregistered"),
        replicas => format!("{} left on broker {id}", format_count(replicas, "replica")),
    };
    Ok(Observation::Pending(Pending { text, remaining: Some(broker.replicas), obstacle }))
}

async fn voting(admin: &Admin, brokers: &[i32]) -> Result<Observation> {
    if admin.plan_change(&Change::SetVoters { brokers: brokers.to_vec() }).await.map_err(convert)?.has_effect {
        return Ok(Observation::Abandoned("another choice of voters has replaced this one".to_owned()));
    }
    let quorum = admin.describe_metadata_quorum().await.map_err(convert)?;
    let voters: BTreeSet<i32> = quorum.voters.iter().map(|voter| voter.id).collect();
    let left = voters.symmetric_difference(&brokers.iter().copied().collect()).count();
    Ok(count_down(left as u64, "voter change", first_absent(&status(admin, None).await?, brokers)))
}

/// Describes the first of these brokers that is not up.
fn first_absent(status: &ClusterStatus, brokers: &[i32]) -> Option<String> {
    brokers.iter().find_map(|id| match find_broker(status, *id).filter(|broker| !broker.addresses.is_empty()) {
        None => Some(format!("broker {id} has not registered")),
        Some(broker) => (!broker.alive).then(|| format!("broker {id} is down")),
    })
}

fn balanced(status: &ClusterStatus, brokers: &[i32]) -> Observation {
    if let Some(text) = first_absent(status, brokers) {
        return Observation::Pending(Pending { text, ..Pending::default() });
    }
    let detail = Some(status.balancer.detail.clone());
    match (status.balancer.state, moving(status, |_| true)) {
        (BalancerState::Off, _) => Observation::Abandoned("balancing is off".to_owned()),
        // The balancer starts a few moves at a time, so their bytes do not measure its progress.
        (_, Some(moves)) => Observation::Pending(Pending { remaining: None, ..moves }),
        (BalancerState::Balanced, None) => Observation::Done,
        (_, None) => {
            Observation::Pending(Pending { text: "not balanced yet".to_owned(), remaining: None, obstacle: detail })
        }
    }
}
