//! Sizes a broker by the CPUs and the memory that it can use.

use std::num::NonZero;
use std::path::Path;
use std::thread;

use leat_config::Config;

use super::cgroup;

/// The sizes that the configuration does not hold.
#[derive(Debug, Clone, Copy)]
pub(super) struct Sizing {
    pub(super) shard_count: usize,
    pub(super) in_flight_request_bytes: usize,
}

impl Sizing {
    /// Lowers the default budgets in `config` to the cgroup's limit, and logs the result.
    pub(super) fn apply(config: &mut Config) -> Sizing {
        let limit_bytes = cgroup::memory_limit_bytes(Path::new("/"));
        if let Some(limit_bytes) = limit_bytes.filter(|bytes| *bytes < config.leat_memory_bytes) {
            tracing::warn!(limit_bytes, "leat.memory.bytes exceeds the cgroup's limit; the kernel may kill the broker");
        }
        config.fit_to_memory(limit_bytes);
        if let Some(limit_bytes) = limit_bytes {
            let spare_bytes = limit_bytes.saturating_sub(config.leat_memory_bytes);
            leat_sql_runtime::account::set_cgroup(cgroup::memory_stat_paths(Path::new("/")), spare_bytes);
        }
        // This is the lower of the cpuset's size and the lowest quota of the cgroup and its
        // ancestors, rounded down: a shard for a fraction of a CPU would get all shards throttled.
        // The thread pools use the same number.
        let cpus = thread::available_parallelism().map_or(1, NonZero::get);
        let shard_count = if config.leat_shards == 0 { cpus } else { config.leat_shards as usize };
        let request_bytes = config.request_budget(leat_sql_runtime::account::machine_bytes());
        tracing::info!(
            cpus,
            shards = shard_count,
            memory_bytes = NonZero::new(config.leat_memory_bytes),
            request_bytes,
            leat.pipeline.memory.bytes = config.leat_pipeline_memory_bytes,
            dedupe_buffer_bytes = config.log_cleaner_dedupe_buffer_size,
            "sized the broker"
        );
        Sizing { shard_count, in_flight_request_bytes: request_bytes as usize }
    }
}
