//! The groups whose results are due, in the order of their windows and keys.

use std::collections::BTreeSet;

use leat_plan::window::Span;

use crate::entry_limit::WINDOW_BYTES;
use crate::panes::Key;

#[derive(Debug, Default)]
pub(super) struct ChangedGroups {
    groups: BTreeSet<(Span, Key)>,
    bytes: usize,
}

impl ChangedGroups {
    pub(super) fn push(&mut self, group: (Span, Key)) {
        let bytes = WINDOW_BYTES + group.1.len();
        if self.groups.insert(group) {
            self.bytes += bytes;
        }
    }

    pub(super) fn extend(&mut self, groups: impl IntoIterator<Item = (Span, Key)>) {
        groups.into_iter().for_each(|group| self.push(group));
    }

    /// Estimated memory.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn take(&mut self) -> BTreeSet<(Span, Key)> {
        std::mem::take(self).groups
    }
}
