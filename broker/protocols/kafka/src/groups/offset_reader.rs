//! Reads of offsets, for which a majority first confirms the coordinator's leadership.

use std::collections::BTreeMap;

use leat_coordinator::groups::Groups;
use leat_protocol::ErrorCode;

use super::{Context, offsets_partition, query_committed_state};

/// Reads offsets for one request, and confirms the leadership of each partition once.
pub(super) struct OffsetReader<'a> {
    pub(super) context: &'a Context,
    is_confirmed: BTreeMap<usize, bool>,
}

impl<'a> OffsetReader<'a> {
    pub(super) fn new(context: &'a Context) -> Self {
        Self { context, is_confirmed: BTreeMap::new() }
    }

    pub(super) async fn query<R: Send + 'static>(
        &mut self,
        group: &str,
        query: impl FnOnce(&Groups) -> R + Send + 'static,
    ) -> Result<R, ErrorCode> {
        let (index, partition) = offsets_partition(self.context, group).ok_or(ErrorCode::NOT_COORDINATOR)?;
        let is_confirmed = match self.is_confirmed.get(&index) {
            Some(is_confirmed) => *is_confirmed,
            None => self.context.server.confirm_coordinator(partition.group).await,
        };
        self.is_confirmed.insert(index, is_confirmed);
        if !is_confirmed {
            return Err(ErrorCode::NOT_COORDINATOR);
        }
        query_committed_state(self.context, group, query).await
    }
}
