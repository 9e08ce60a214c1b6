//! Chooses the snapshots to expire. Their files are left to the sweep.

use std::collections::BTreeSet;

use crate::format::metadata::{MAIN, Metadata, Update};
use crate::now_ms;
use crate::settings::Settings;

/// `added` is the number of snapshots that the same commit adds.
pub(crate) fn expire(table: &Metadata, settings: &Settings, added: usize) -> Vec<Update> {
    let oldest_ms = now_ms().saturating_sub(settings.snapshot_age_max.as_millis() as i64);
    let mut expired =
        BTreeSet::from_iter(table.snapshots.iter().filter(|it| it.timestamp_ms < oldest_ms).map(|it| it.snapshot_id));
    // A snapshot that is no ancestor may be staged for an audit, so only its age counts.
    expired.extend(table.ancestors(table.head_id()).skip(settings.snapshots_max - added).map(|it| it.snapshot_id));
    for (name, reference) in &table.refs {
        let count = if name != MAIN && reference.kind == "branch" { usize::MAX } else { 1 };
        table.ancestors(Some(reference.snapshot_id)).take(count).for_each(|it| _ = expired.remove(&it.snapshot_id));
    }
    expired.retain(|id| Some(*id) != table.head_id());
    let is_allowed = settings.maintains && super::can_collect_garbage(table);
    // Older catalogs take one id per update.
    expired.into_iter().filter(|_| is_allowed).map(|id| Update::RemoveSnapshots { snapshot_ids: vec![id] }).collect()
}
