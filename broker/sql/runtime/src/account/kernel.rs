//! The memory that the kernel charges to the process's cgroup and cannot reclaim, such as socket buffers.

use std::fs;
use std::path::PathBuf;
use std::sync::OnceLock;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

/// Their names in cgroup version 2. Version 1 does not tell them from reclaimable memory.
const COUNTERS: [&str; 5] = ["sock", "kernel_stack", "pagetables", "percpu", "slab_unreclaimable"];

static CGROUP: OnceLock<(Vec<PathBuf>, u64)> = OnceLock::new();
static EXCESS_BYTES: AtomicU64 = AtomicU64::new(0);

/// Sets the `memory.stat` files of the process's cgroup, and by how much its limit exceeds
/// `leat.memory.bytes`. The kernel's memory beyond that counts as the process's.
pub fn set_cgroup(stat_paths: Vec<PathBuf>, spare_bytes: u64) {
    CGROUP.get_or_init(|| (stat_paths, spare_bytes));
}

pub(super) fn measure() {
    let Some((paths, spare_bytes)) = CGROUP.get() else { return };
    let stats = paths.iter().filter_map(|path| fs::read_to_string(path).ok());
    let bytes = stats.map(|stat| unreclaimable_bytes(&stat)).max().unwrap_or(0);
    EXCESS_BYTES.store(bytes.saturating_sub(*spare_bytes), Relaxed);
}

/// What the kernel took from `leat.memory.bytes` at the last measurement.
pub(super) fn excess_bytes() -> u64 {
    EXCESS_BYTES.load(Relaxed)
}

fn unreclaimable_bytes(stat: &str) -> u64 {
    let counters = stat.lines().filter_map(|line| line.split_once(' ')).filter(|(name, _)| COUNTERS.contains(name));
    counters.filter_map(|(_, bytes)| bytes.parse::<u64>().ok()).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sockets_count_and_caches_do_not() {
        let stat =
            "anon 9000\nfile 9000\nkernel 9021\npagetables 1\nsock 300\nslab_reclaimable 9000\nslab_unreclaimable 20\n";
        assert_eq!(unreclaimable_bytes(stat), 321);
    }
}
