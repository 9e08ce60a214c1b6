//! Runs the planner's balancing moves, a few at a time. A plan is run to its end: planning again
//! after each move would stop at the edge of the tolerance, and would cost far more.

use std::collections::{BTreeMap, BTreeSet};

use leat_cluster_api::BalancerState;
use leat_metadata::record::BrokerMode;
use leat_metadata::{Image, Record};

use super::moves::{self, Moves, Purpose, Slots};
use super::stability::Stability;
use super::{has_elapsed, retry_interval_ms};
use crate::planner::{self, Move};
use crate::{Cluster, PartitionId};

/// How long a partition stays where it is after an operator has cancelled its move.
const COOLDOWN_MS: u64 = 3_600_000;

/// After this long, sizes have changed enough that the rest of a plan is planned again.
const PLAN_AGE_MAX_MS: u64 = 600_000;

/// While the cluster is balanced and its metadata is unchanged, only sizes can change. They are
/// checked after `leat.balancer.delay.ms`, or after this many retry intervals if that is longer.
const IDLE_RETRY_INTERVALS: u64 = 10;

/// The inputs of a plan, other than brokers and sizes, whose change calls for a new one: the
/// numbers of partitions and of pinned ones, the two thresholds, and the tagged brokers.
type PlanInputs = (u64, u64, u32, u32, Vec<i32>);

#[derive(Debug, Default)]
pub(super) struct Balancer {
    plan: Option<Plan>,
    /// A plan did not run to its end, so the next one continues it even within the tolerance.
    is_interrupted: bool,
    /// A live broker whose report was missing when a plan was due.
    unreported_broker: Option<i32>,
    cancelled_at_ms: BTreeMap<PartitionId, i64>,
    /// The moves that the balancer itself has cancelled.
    abandoned: BTreeSet<PartitionId>,
}

#[derive(Debug)]
struct Plan {
    planned_at_ms: i64,
    inputs: PlanInputs,
    /// The cluster was not stable, so the plan has only the moves that relieve full disks.
    is_relief: bool,
    has_moves: bool,
    /// The brokers whose disks were above the high mark.
    high_disks: Vec<i32>,
    /// The brokers that get no replicas because an operator has moved all of theirs away.
    emptied_brokers: Vec<i32>,
    /// The moves that have not started, most urgent first.
    queue: Vec<Move>,
    /// The number of moves that were left out because an operator had cancelled them.
    cooling_count: usize,
}

impl Balancer {
    /// Notes cancelled moves. Returns whether an operator has cancelled any of them.
    pub(super) fn cool_down(&mut self, cancelled: &[PartitionId], now_ms: i64) -> bool {
        let by_operator: Vec<_> = cancelled.iter().filter(|id| !self.abandoned.remove(id)).collect();
        self.cancelled_at_ms.extend(by_operator.iter().map(|id| (**id, now_ms)));
        !by_operator.is_empty()
    }

    /// Drops a plan that is no longer valid.
    pub(super) fn update(&mut self, cluster: Cluster<'_>, moves: &Moves, is_disturbed: bool) {
        self.cancelled_at_ms.retain(|_, at_ms| !has_elapsed(cluster, *at_ms, COOLDOWN_MS));
        self.abandoned.retain(|id| moves.is_copying(*id));
        if is_disturbed || !cluster.settings.is_balancing_enabled {
            let is_running = self.queued_count() > 0 || moves.with_purpose(Purpose::Balancing).next().is_some();
            self.is_interrupted = cluster.settings.is_balancing_enabled && (self.is_interrupted || is_running);
            (self.plan, self.unreported_broker) = (None, None);
        }
    }

    pub(super) fn queued_count(&self) -> usize {
        self.plan.as_ref().map_or(0, |plan| plan.queue.len())
    }

    pub(super) fn has_work(&self, cluster: Cluster<'_>, moves: &Moves, stability: &Stability) -> bool {
        is_enabled(cluster)
            && (self.queued_count() > 0
                || self.is_plan_due(cluster, moves, stability)
                || moves_to_lost_brokers(cluster, moves, stability).next().is_some())
    }

    pub(super) fn step(
        &mut self,
        cluster: Cluster<'_>,
        moves: &Moves,
        stability: &Stability,
        slots: Slots,
    ) -> Vec<Record> {
        if !is_enabled(cluster) {
            return Vec::new();
        }
        let abandoned: Vec<PartitionId> = moves_to_lost_brokers(cluster, moves, stability).collect();
        if !abandoned.is_empty() {
            self.abandoned.extend(&abandoned);
            return abandoned.into_iter().map(|id| moves::record(cluster.image, id, None)).collect();
        }
        if self.is_plan_due(cluster, moves, stability) {
            self.replan(cluster, moves, !stability.is_stable(cluster));
        }
        self.plan.as_mut().map_or_else(Vec::new, |plan| plan.start_moves(cluster, slots))
    }

    fn is_plan_due(&self, cluster: Cluster<'_>, moves: &Moves, stability: &Stability) -> bool {
        let is_stable = stability.is_stable(cluster);
        if !is_stable && !stability.is_overdue(cluster) {
            return false;
        }
        let Some(plan) = self.plan.as_ref().filter(|plan| plan.is_relief != is_stable) else { return true };
        let retry_ms = retry_interval_ms(cluster.image);
        let age_max_ms = if !plan.queue.is_empty() || moves.with_purpose(Purpose::Balancing).next().is_some() {
            PLAN_AGE_MAX_MS
        } else if plan.has_moves || plan.inputs != inputs(cluster, moves) {
            retry_ms
        } else {
            cluster.settings.delay_ms.max(retry_ms * IDLE_RETRY_INTERVALS)
        };
        has_elapsed(cluster, plan.planned_at_ms, age_max_ms)
    }

    fn replan(&mut self, cluster: Cluster<'_>, moves: &Moves, is_relief: bool) {
        let unreported = cluster
            .observed
            .brokers
            .iter()
            .find(|(node, broker)| !broker.has_reported && cluster.image.broker(**node).is_some());
        self.unreported_broker = unreported.map(|(node, _)| *node);
        let is_relief_only = is_relief || self.unreported_broker.is_some();
        let high_disks: Vec<i32> =
            cluster.observed.brokers.keys().copied().filter(|node| is_disk_high(cluster, *node)).collect();
        let mut queue = if is_relief_only {
            let relieves = |it: &Move| moves::added(&it.to, &it.from).any(|removed| high_disks.contains(&removed));
            let planned = if high_disks.is_empty() { Vec::new() } else { planner::balance(cluster) };
            planned.into_iter().filter(relieves).collect()
        } else if std::mem::take(&mut self.is_interrupted) || self.queued_count() > 0 {
            planner::continue_balancing(cluster)
        } else {
            planner::balance(cluster)
        };
        let planned_count = queue.len();
        queue.retain(|it| !self.cancelled_at_ms.contains_key(&it.partition));
        self.plan = Some(Plan {
            planned_at_ms: cluster.observed.now_ms,
            inputs: inputs(cluster, moves),
            is_relief,
            has_moves: !queue.is_empty(),
            high_disks,
            emptied_brokers: emptied_brokers(cluster.image),
            cooling_count: planned_count - queue.len(),
            queue,
        });
    }

    pub(super) fn state(&self, cluster: Cluster<'_>, moves: &Moves, stability: &Stability) -> (BalancerState, String) {
        if !cluster.settings.is_balancing_enabled {
            return (BalancerState::Off, "`leat cluster balance on` turns it on.".to_owned());
        }
        if !is_enabled(cluster) {
            return (BalancerState::Balanced, "The cluster has one broker.".to_owned());
        }
        let (running, queued) = (moves.with_purpose(Purpose::Balancing).count(), self.queued_count());
        let progress = format!("Moves in progress: {running}; still to start: {queued}.");
        if !stability.is_stable(cluster) {
            return match self.plan.as_ref().filter(|plan| plan.has_moves && running > 0) {
                Some(_) => (BalancerState::Balancing, format!("Only full disks are relieved. {progress}")),
                None => (BalancerState::Waiting, stability.describe(cluster)),
            };
        }
        let waiting = match (&self.plan, self.unreported_broker) {
            _ if running + queued > 0 => return (BalancerState::Balancing, progress),
            (_, Some(node)) => format!("Broker {node} has not reported the sizes of its replicas."),
            (Some(plan), _) if plan.has_moves => return (BalancerState::Balancing, progress),
            (Some(plan), _) if plan.is_relief || plan.inputs != inputs(cluster, moves) => "A plan is due.".to_owned(),
            (Some(Plan { cooling_count: 0, emptied_brokers, .. }), _) => {
                let note =
                    |node| format!(" Broker {node} was emptied, and is left alone until it has a replica again.");
                let notes: String = emptied_brokers.iter().map(note).collect();
                return (BalancerState::Balanced, format!("No move would improve the balance.{notes}"));
            }
            (Some(Plan { cooling_count, .. }), _) => {
                format!("Moves that wait for up to an hour because an operator cancelled them: {cooling_count}.")
            }
            (None, _) => "A plan is due.".to_owned(),
        };
        (BalancerState::Waiting, waiting)
    }
}

impl Plan {
    /// Takes the moves that can start from the queue, and drops those that are outdated.
    fn start_moves(&mut self, cluster: Cluster<'_>, mut slots: Slots) -> Vec<Record> {
        let (mut records, is_relief) = (Vec::new(), self.is_relief);
        self.queue.retain(|planned| {
            let free =
                if moves::is_reorder(&planned.from, &planned.to) { &mut slots.cheap_moves } else { &mut slots.moves };
            if *free == 0 {
                return true;
            }
            if !is_valid(cluster, planned, &self.high_disks) {
                return false;
            }
            if !can_start(cluster, planned, is_relief) {
                return true;
            }
            *free -= 1;
            records.push(moves::record(cluster.image, planned.partition, Some(planned.to.clone())));
            false
        });
        records
    }
}

fn is_enabled(cluster: Cluster<'_>) -> bool {
    cluster.settings.is_balancing_enabled && cluster.image.brokers().nth(1).is_some()
}

fn emptied_brokers(image: &Image) -> Vec<i32> {
    let partitions = || image.topics().flat_map(|topic| &topic.partitions);
    let is_emptied = |&node: &i32| image.is_vacated(node) && partitions().all(|it| it.replica_on(node).is_none());
    image.brokers().map(|broker| broker.node_id).filter(is_emptied).collect()
}

fn inputs(cluster: Cluster<'_>, moves: &Moves) -> PlanInputs {
    let Cluster { image, settings, .. } = cluster;
    let tagged = image.brokers().map(|broker| broker.node_id).filter(|node| image.has_sql_tag(*node)).collect();
    (image.partition_count(), moves.pinned_count(image), settings.tolerance_percent, settings.disk_high_percent, tagged)
}

fn moves_to_lost_brokers<'a>(
    cluster: Cluster<'a>,
    moves: &'a Moves,
    stability: &'a Stability,
) -> impl Iterator<Item = PartitionId> {
    let balancing = moves.with_purpose(Purpose::Balancing);
    balancing.filter(move |(_, running)| running.added().any(|node| stability.is_lost(cluster, node))).map(|(id, _)| id)
}

/// Whether the partition is still as it was planned from, and its new brokers can still take it.
fn is_valid(cluster: Cluster<'_>, planned: &Move, high_disks: &[i32]) -> bool {
    // If all disks are above the mark, the planner may choose one knowingly.
    let has_filled_up = |node| is_disk_high(cluster, node) && !high_disks.contains(&node);
    let can_take = |node| {
        moves::is_writable(cluster, node)
            && cluster.image.broker_mode(node) == BrokerMode::Active
            && !has_filled_up(node)
    };
    moves::partition(cluster.image, planned.partition)
        .is_some_and(|partition| !partition.is_pinned && moves::nodes(&partition.replicas) == planned.from)
        && moves::added(&planned.from, &planned.to).all(can_take)
}

/// A move must not take a replica from a partition that is short of one already, unless a disk is
/// filling up.
fn can_start(cluster: Cluster<'_>, planned: &Move, is_relief: bool) -> bool {
    let partition = moves::partition(cluster.image, planned.partition);
    let Some(observed) = cluster.observed.partitions.get(&planned.partition) else { return false };
    let is_urgent = is_relief || moves::added(&planned.to, &planned.from).any(|node| is_disk_high(cluster, node));
    let mut retained = planned.to.iter().filter(|node| planned.from.contains(node));
    partition.is_some_and(|partition| partition.reassignment.is_none() && partition.recovery.is_none())
        && observed.leader.is_some()
        && (is_urgent || retained.all(|node| observed.in_sync.contains(node)))
}

fn is_disk_high(cluster: Cluster<'_>, node: i32) -> bool {
    cluster.observed.brokers.get(&node).and_then(|broker| broker.disk).is_some_and(|disk| {
        let used = u128::from(disk.total_bytes.saturating_sub(disk.free_bytes));
        used * 100 > u128::from(disk.total_bytes) * u128::from(cluster.settings.disk_high_percent)
    })
}
