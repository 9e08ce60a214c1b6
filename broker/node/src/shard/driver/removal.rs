//! Holds back the removal of a voter until the retained replicas are verified. Every reassignment
//! passes here, whoever started it. Until then, the old voters can still repair the others.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use leat_replica::TargetMembership;
use leat_storage::GroupId;

use super::OpenReplica;
use crate::shard::ShardContext;
use crate::verification::RemovalCheck;

impl OpenReplica {
    pub(super) fn awaits_verification(
        &mut self,
        group: GroupId,
        retained: &[leat_metadata::Replica],
        target: &TargetMembership,
        context: &ShardContext,
    ) -> bool {
        self.removal_check.take_if(|check| !self.replica.is_leader() || check.retained != retained);
        // Every broker has the whole metadata in memory, and saves it with each membership change.
        if group == GroupId::METADATA || !self.replica.is_about_to_remove_voter(target) {
            return false;
        }
        let check = self.removal_check.get_or_insert_with(|| {
            let check = Arc::new(RemovalCheck { group, retained: retained.to_vec(), has_passed: false.into() });
            (context.verify_retained)(Arc::downgrade(&check));
            check
        });
        !check.has_passed.load(Ordering::Acquire)
    }
}
