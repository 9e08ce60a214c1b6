//! Chooses the data files to rewrite: small ones of the same partition, and those with many deleted rows.

use std::collections::BTreeMap;

use super::tiers;
use crate::format::datum::key_of;
use crate::table::files::{Files, LiveFile};
use crate::table::names::{Author, FileId, Names};

const TINY_BYTES: u64 = 256 << 10;
const DELETED_PERCENT_MAX: u64 = 30;

/// Bounds the requests of one commit.
const FILES_MAX: usize = 500;

fn live_bytes(file: &LiveFile) -> u64 {
    let live_rows = u128::from(file.row_count - file.deleted.len());
    (u128::from(file.size_bytes) * live_rows / u128::from(file.row_count.max(1))) as u64
}

/// The groups of files for one commit, each of which becomes one file. `is_indexed` is whether the sink has read all files.
pub(crate) fn plan(files: &Files, names: &Names, is_indexed: bool, file_bytes: u64) -> Vec<Vec<FileId>> {
    if files.opaque_deletes().is_some() {
        return Vec::new();
    }
    let mut partitions = BTreeMap::<_, Vec<_>>::new();
    for (id, file) in files.data().filter(|(_, it)| is_indexed || names.author(&it.path) != Author::Unknown) {
        partitions.entry((file.spec_id, key_of(&file.partition))).or_default().push((id, file));
    }
    let (mut groups, mut bytes, mut count) = (Vec::new(), 0, 0);
    for partition in partitions.into_values() {
        let mut group =
            tiers::select(partition.iter().map(|it| (live_bytes(it.1), it.0)).collect(), TINY_BYTES, file_bytes);
        group.truncate(FILES_MAX);
        bytes += group.iter().map(|id| live_bytes(&files.live[id])).sum::<u64>();
        for (id, file) in partition {
            let is_sparse = file.deleted.len() * 100 >= file.row_count.max(1).saturating_mul(DELETED_PERCENT_MAX);
            if is_sparse && bytes < file_bytes && !group.contains(&id) {
                bytes += live_bytes(file);
                group.push(id);
            }
        }
        count += group.len();
        // Rows keep their order, by which readers skip row groups.
        group.sort_unstable();
        groups.extend((!group.is_empty()).then_some(group));
        if bytes >= file_bytes || count >= FILES_MAX {
            break;
        }
    }
    groups
}
