//! The operator's actions on real processes and directories.

use leat_protocol::ErrorCode;
use leat_tests::operator::Action;

use super::sequence::Sequence;
use crate::harness::{Cluster, delete_topic, wait_until};
use crate::operator::identity::expect_refusal;
use crate::operator::{admin, files};

/// Errors after which a change of the metadata may or may not have happened.
const TRANSIENT: [ErrorCode; 2] = [ErrorCode::REQUEST_TIMED_OUT, ErrorCode::NOT_CONTROLLER];

/// Repeats a request until its outcome is certain.
fn decided(mut request: impl FnMut() -> ErrorCode) -> ErrorCode {
    let mut code = ErrorCode::NONE;
    wait_until("the metadata takes a change", || {
        code = request();
        !TRANSIENT.contains(&code)
    });
    code
}

impl Sequence {
    /// Returns false if the action would take the data from a majority, whichever broker it were applied to.
    pub(super) fn perform(&mut self, action: Action) -> bool {
        let index = self.random.below(self.workloads.len());
        let name = self.workloads[index].topic.name.clone();
        let all: Vec<usize> = (0..self.workloads.len()).collect();
        let (label, factor) = (format!("{action:?}"), self.workloads[index].losses.voters().len());
        match action {
            Action::Wipe => return self.lose(&label, true, &all, files::wipe),
            Action::Restore => return self.lose(&label, true, &all, files::restore),
            Action::RestorePartition => {
                let restore = |cluster: &Cluster, node| files::restore_partition(cluster, node, &name);
                return self.lose(&format!("{label} {name}"), false, &[index], restore);
            }
            Action::DeletePartitionDirectory => {
                let delete = |cluster: &Cluster, node| files::delete_partition(cluster, node, &name);
                return self.lose(&format!("{label} {name}"), false, &[index], delete);
            }
            Action::DeleteMetadataDirectory => {
                let delete = |cluster: &Cluster, node| files::delete_partition(cluster, node, files::METADATA);
                return self.lose(&label, true, &[], delete);
            }
            Action::Unregister => return self.unregister(),
            Action::Backup => self.back_up(),
            Action::Clone => self.start_clone(),
            Action::Reassign => self.reassign_anywhere(index, factor),
            Action::Cancel => self.cancel(index, factor),
            Action::ChangeReplicationFactor => self.change_replication_factor(index),
            Action::RecreateTopic => self.recreate(index, &name),
        }
        true
    }

    /// Takes the data of some workloads, and perhaps the metadata, from a broker that they can do without.
    fn lose(&mut self, label: &str, metadata: bool, workloads: &[usize], harm: impl Fn(&Cluster, usize)) -> bool {
        let candidates = self.random.shuffled(&self.members);
        let losses = || workloads.iter().map(|&index| &self.workloads[index].losses);
        let is_affected = |node: usize| metadata || losses().any(|losses| losses.involves(node));
        let is_tolerated =
            |node: usize| (!metadata || self.metadata.tolerates(node)) && losses().all(|losses| losses.tolerates(node));
        let Some(node) = candidates.into_iter().find(|&node| is_affected(node) && is_tolerated(node)) else {
            return false;
        };
        self.stop(node);
        self.note(&format!("{label} on {node}"));
        harm(&self.cluster, node);
        self.metadata.nodes.extend(metadata.then_some(node));
        for &index in workloads {
            self.workloads[index].losses.nodes.insert(node);
        }
        true
    }

    fn back_up(&mut self) {
        let node = self.random.shuffled(&self.members)[0];
        self.stop(node);
        self.note(&format!("Backup of {node}"));
        files::back_up(&self.cluster, node);
    }

    /// The original runs; otherwise the clone would be a restore at another address.
    fn start_clone(&mut self) {
        self.ensure_metadata();
        let node = self.random.shuffled(&self.cluster.serving())[0];
        self.note(&format!("Clone of {node}"));
        let clone = self.cluster.folder(node).with_file_name(format!("clone-{node}"));
        files::replace(&files::backup_directory(&self.cluster, node), &clone);
        let log = expect_refusal(self.cluster.launch_clone(node, &clone), &clone);
        assert!(log.lines().last().is_some_and(|line| line.contains("is used twice")), "{log}");
    }

    fn reassign(&mut self, index: usize, target: &[usize]) {
        self.ensure_metadata();
        let name = self.workloads[index].topic.name.clone();
        self.note(&format!("Reassign {name} to {target:?}"));
        assert_eq!(decided(|| admin::reassign(&self.cluster, &name, Some(target))), ErrorCode::NONE);
        self.workloads[index].losses.begin_move(target);
    }

    fn reassign_anywhere(&mut self, index: usize, factor: usize) {
        let mut target = self.random.shuffled(&self.members);
        target.truncate(factor);
        self.reassign(index, &target);
    }

    /// Begins a move first unless one is under way, since most are over within a moment.
    fn cancel(&mut self, index: usize, factor: usize) {
        self.ensure_metadata();
        let name = self.workloads[index].topic.name.clone();
        if !admin::is_moving(&self.cluster, admin::contact(&self.cluster), &name) {
            self.reassign_anywhere(index, factor);
        }
        let code = decided(|| admin::reassign(&self.cluster, &name, None));
        self.note(&format!("Cancel {name}: {code:?}"));
        assert!([ErrorCode::NONE, ErrorCode::NO_REASSIGNMENT_IN_PROGRESS].contains(&code), "{code:?}");
    }

    fn change_replication_factor(&mut self, index: usize) {
        let mut target = self.random.shuffled(self.workloads[index].losses.voters());
        let factors: Vec<usize> = (1..=self.members.len()).filter(|factor| *factor != target.len()).collect();
        let others: Vec<usize> = self.members.iter().copied().filter(|node| !target.contains(node)).collect();
        target.extend(self.random.shuffled(&others));
        target.truncate(self.random.shuffled(&factors).first().copied().unwrap_or(1));
        self.reassign(index, &target);
    }

    fn unregister(&mut self) -> bool {
        let order = self.random.shuffled(&self.members);
        let [node, ref others @ ..] = order[..] else { return false };
        if others.is_empty() {
            return false;
        }
        self.start_all();
        for index in 0..self.workloads.len() {
            let replicas = self.workloads[index].losses.voters();
            let kept = replicas.iter().filter(|replica| **replica != node);
            let added = others.iter().filter(|other| !replicas.contains(other));
            let target: Vec<usize> = kept.chain(added).copied().take(replicas.len()).collect();
            self.reassign(index, &target);
            self.workloads[index].topic.wait_for_replicas(&self.cluster, &target);
        }
        if self.random.one_in(2) && self.metadata.has_majority(others) {
            self.stop(node);
        }
        self.note(&format!("Unregister {node}"));
        // A broker that has just started may not count as alive yet.
        admin::wait_for_liveness(&self.cluster);
        let code = decided(|| admin::unregister(&self.cluster, node).0);
        assert!([ErrorCode::NONE, ErrorCode::BROKER_ID_NOT_REGISTERED].contains(&code), "{code:?}");
        let mut voters = Vec::new();
        wait_until("the broker has lost its vote", || {
            voters = admin::voters(&self.cluster).unwrap_or_default();
            !voters.is_empty() && !voters.contains(&node)
        });
        self.metadata.settle(voters);
        self.stop(node);
        self.members.retain(|member| *member != node);
        true
    }

    /// The old topic is judged first, which needs all brokers. One of them may then miss the deletion.
    fn recreate(&mut self, index: usize, name: &str) {
        self.start_all();
        self.judge(index);
        self.stop_any();
        self.ensure_metadata();
        self.note(&format!("delete {name}"));
        let code = decided(|| delete_topic(&mut self.cluster.connect(admin::contact(&self.cluster)), name));
        assert!([ErrorCode::NONE, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION].contains(&code), "{code:?}");
        self.create_workload(name);
    }
}
