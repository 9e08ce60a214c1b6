//! Plans the forced recovery of a partition that has lost its majority: which replica survives, and
//! what is lost.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use leat_metadata::record::PartitionRecovered;
use leat_metadata::{ApiError, Partition, Placer, Replica, Topic};
use leat_protocol::ErrorCode;
use leat_replica::{Condition, ROLLBACK_WARNING, Report, TERMS_SKIPPED_PER_LOSS, TERMS_SKIPPED_WITHOUT_LOSS};
use leat_storage::GroupId;
use prost::Message as _;

use crate::peers::{PeerRequest, PeerResponse};
use crate::server::Server;
use crate::verification::Verdict;

/// The partition is offline, so its recovery does not wait until a large log is verified.
const VERIFICATION_TIMEOUT: Duration = Duration::from_secs(3);

/// A forced recovery, with a summary of its consequences for the operator.
#[derive(Debug)]
pub struct RecoveryPlan {
    pub record: PartitionRecovered,
    pub summary: String,
}

/// A partition's replicas, each with its report on the state of its log if it responded.
struct ReplicaReports(Vec<(Replica, Option<Report>)>);

impl Server {
    /// Whether a partition has a leader, and enough live replicas to commit.
    pub fn is_available(&self, group: GroupId, placement: &Partition) -> bool {
        let alive = self.peers.alive();
        self.leader_of(group).is_some() && placement.has_majority(|node| alive.contains_key(&node))
    }

    /// The local replica's report on the state of its log, encoded for another broker.
    pub async fn encoded_report(&self, group: GroupId) -> Result<PeerResponse, ApiError> {
        let unavailable = || ApiError::new(ErrorCode::REPLICA_NOT_AVAILABLE, "the replica is not open");
        let partition = self.partition_of(group).ok_or_else(unavailable)?;
        let report = self.shard(&partition).inspect(&partition, leat_replica::Replica::report).await;
        Ok(PeerResponse { index: 0, body: Bytes::from(report.ok_or_else(unavailable)?.encode_to_vec()) })
    }

    /// Plans a forced recovery from the replica with the most up-to-date log among those that
    /// respond. Its log must have entries unless `allows_empty` is set.
    pub async fn plan_recovery(&self, topic: &Topic, index: i32, allows_empty: bool) -> Result<RecoveryPlan, ApiError> {
        let api_error = |code: ErrorCode| ApiError::from(code);
        let placement = topic.partition(index).ok_or_else(|| api_error(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION))?;
        let group = GroupId { topic_id: topic.id, partition: index };
        if placement.reassignment.is_none() && self.is_available(group, placement) {
            return Err(api_error(ErrorCode::ELECTION_NOT_NEEDED));
        }
        let reports = self.collect_reports(group, placement).await;
        let best = reports.best();
        if best.is_some_and(|(_, best)| best.is_quorum(|id| reports.is_participating(id))) {
            return Err(api_error(ErrorCode::ELECTION_NOT_NEEDED));
        }
        let no_eligible_leader = |reason: String| {
            ApiError::new(ErrorCode::ELIGIBLE_LEADERS_NOT_AVAILABLE, format!("{}. {reason}", reports.describe()))
        };
        let image = self.image();
        let longest =
            || reports.reports().filter(|(_, it)| it.last.index > 0 && Some(it.last) == best.map(|it| it.1.last));
        let candidates: Vec<Replica> = longest().map(|(replica, _)| replica).collect();
        let verdicts = self.verify(group, &candidates, VERIFICATION_TIMEOUT).await;
        let has_verdict = |replica: Replica, verdict| verdicts.contains(&(replica, verdict));
        let best = longest().max_by_key(|(replica, report)| (!has_verdict(*replica, Verdict::Damaged), report.rank()));
        let damage = match best {
            Some((replica, _)) if has_verdict(replica, Verdict::Damaged) => {
                " However, its log is damaged: some earlier records cannot be read. The other logs become strays."
            }
            Some((replica, _)) if !has_verdict(replica, Verdict::Intact) => {
                " Its log is not fully verified yet: check `leat cluster health` before removing any stray."
            }
            _ => "",
        };
        if best.is_none() && !allows_empty {
            let remedy = "`leat topic recover --allow-empty` restarts it at offset 0; first check `leat strays list` on \
             each broker";
            return Err(no_eligible_leader(format!("No live replica has a log: {remedy}.")));
        }
        let alive = self.peers.alive();
        let mut nodes: Vec<i32> = placement.replicas.iter().map(|replica| replica.node_id).collect();
        if best.is_none() && !nodes.iter().any(|node| alive.contains_key(node)) {
            let is_up = |node: i32| alive.contains_key(&node);
            let mut placer = Placer::new(&image, is_up);
            placer.set_role(image.topic_by_id(group.topic_id).map(|topic| topic.role).unwrap_or_default());
            nodes = placer.replace(placement, |node| !is_up(node));
        }
        let first_alive = nodes.iter().copied().find(|node| alive.contains_key(node));
        let node_id = best.map(|(replica, _)| replica.node_id).or(first_alive).unwrap_or(self.node_id);
        let last_epoch = u64::try_from(self.peers.leader_cache.last_epoch(group)).unwrap_or(0);
        // An earlier forced recovery may never have reached its replica.
        let last_term = placement.recovery.as_ref().map_or(0, |recovery| recovery.term).max(last_epoch);
        // If the others are no majority, they commit nothing without the survivor, even after this plan.
        let is_lossless = placement.reassignment.is_none()
            && best.is_some_and(|(survivor, report)| {
                placement.replicas.len() == 2
                    && reports.is_intact(survivor.id)
                    && !report.is_quorum(|id| id != survivor.id)
            });
        let skip = if is_lossless { TERMS_SKIPPED_WITHOUT_LOSS } else { TERMS_SKIPPED_PER_LOSS };
        let record = PartitionRecovered {
            topic_id: topic.id.as_bytes().to_vec(),
            partition: index,
            replica_ids: placement.members().map(|replica| replica.id).collect(),
            node_id,
            last_index: best.map_or(0, |(_, best)| best.last.index),
            term: reports.reports().map(|(_, report)| report.term).fold(last_term, u64::max) + skip,
            nodes,
        };
        let outcome = match best {
            None => format!("Broker {node_id} restarts at offset 0: all records are lost. {ROLLBACK_WARNING}"),
            Some((_, best)) if best.is_quorum(|id| !reports.is_intact(id)) => {
                let end_offset = best.end_offset;
                format!(
                    "Broker {node_id} continues at offset {end_offset}: any acknowledged record from there on is lost. \
                     {ROLLBACK_WARNING}"
                )
            }
            Some((_, best)) => {
                let end_offset = best.end_offset;
                format!(
                    "Broker {node_id} continues at offset {end_offset}: no record acknowledged with acks=all is lost."
                )
            }
        };
        let warning = match placement.has_majority(|node| !alive.contains_key(&node)) {
            true => {
                " Make sure that the brokers that are down have stopped: if they are only cut off, they may still \
                     accept records, which are then lost too."
            }
            false => "",
        };
        let history = if image.restores_history(topic) {
            " Records that are in the object store are not lost: the partition first appends those that it lacks, \
             and rejects producers until then. Stop its consumers meanwhile, or they may reset their offsets. Records \
             that were deleted after the last upload can reappear."
        } else if image.was_ever_tiered(topic.id) && image.store_claim().is_none() {
            " Uploaded records that it lacks stay unreadable, unless `leat cluster upgrade` comes first."
        } else {
            ""
        };
        Ok(RecoveryPlan { record, summary: format!("{}. {outcome}{history}{damage}{warning}", reports.describe()) })
    }

    async fn collect_reports(&self, group: GroupId, placement: &Partition) -> ReplicaReports {
        let alive = self.peers.alive();
        let request = async |replica: Replica| {
            let response = match replica.node_id {
                node if node == self.node_id => self.encoded_report(group).await.ok(),
                node if alive.contains_key(&node) => {
                    self.peers.request(node, PeerRequest::Report(group.into())).await.ok()
                }
                _ => None,
            };
            (replica, response.and_then(|response| Report::decode(response.body).ok()))
        };
        ReplicaReports(join_all(placement.members().map(request)).await)
    }
}

impl ReplicaReports {
    fn reports(&self) -> impl Iterator<Item = (Replica, &Report)> {
        self.0.iter().filter_map(|(replica, report)| Some((*replica, report.as_ref()?)))
    }

    fn best(&self) -> Option<(Replica, &Report)> {
        self.reports().max_by_key(|(_, report)| report.rank())
    }

    fn is_participating(&self, id: u64) -> bool {
        self.reports().any(|(replica, report)| replica.id == id && !report.is_polling)
    }

    fn is_intact(&self, id: u64) -> bool {
        self.reports().any(|(replica, report)| replica.id == id && report.condition() == Condition::Intact)
    }

    fn describe(&self) -> String {
        let describe = |(replica, report): &(Replica, Option<Report>)| {
            let state = match report.as_ref().map(|report| (report.condition(), report.end_offset, report.last.term)) {
                None => "does not report (it is down, is starting, or cannot open its log)".to_owned(),
                Some((Condition::LogLost, ..)) => "has lost its log".to_owned(),
                Some((Condition::Outdated, end, term)) => format!("has a copy up to offset {end} of epoch {term}"),
                Some((Condition::Intact, end, term)) => format!("has its log up to offset {end} of epoch {term}"),
            };
            format!("{} {state}", replica.node_id)
        };
        format!("Broker {}", self.0.iter().map(describe).collect::<Vec<_>>().join(", broker "))
    }
}
