//! `leat.memory.bytes`: fits the defaults of the memory budgets to the broker's memory.
//!
//! It never changes a value that is set, nor a limit at which work is rejected
//! (`leat.pipeline.state.bytes`, `leat.groups.bytes.max`) or that has to be the same on all brokers
//! (`leat.schemas.bytes.max`, `leat.group.bytes.max`).

use super::broker;
use super::settings::{Settings, Source};
use super::{Config, Error};

const KEY: &str = "leat.memory.bytes";

/// With this much memory, every budget has its full size. Together they are about half of it, which
/// leaves the rest to connections, partitions and the page cache.
const AMPLE_MEMORY_BYTES: u64 = 2 << 30;

/// Budgets shrink no further than for this much memory.
const MEMORY_BYTES_MIN: u64 = 128 << 20;

/// The budget of requests in flight with ample memory.
const REQUEST_BYTES: u64 = 48 << 20;

/// Twice what one connection can use by default.
const REQUEST_BYTES_MIN: u64 = 16 << 20;
const DEFAULT_REQUEST_BYTES_MAX: u64 = 1 << 30;

impl Config {
    /// The memory for the requests in flight on all connections. `machine_bytes` applies if
    /// `leat.memory.bytes` is 0.
    pub fn request_budget(&self, machine_bytes: u64) -> u64 {
        let memory_bytes = if self.leat_memory_bytes == 0 { machine_bytes } else { self.leat_memory_bytes };
        let default = self.memory_budget(REQUEST_BYTES) + memory_bytes.saturating_sub(AMPLE_MEMORY_BYTES) / 16;
        let configured = u64::try_from(self.queued_max_request_bytes).ok().filter(|bytes| *bytes > 0);
        configured.unwrap_or(default.min(DEFAULT_REQUEST_BYTES_MAX)).max(REQUEST_BYTES_MIN)
    }

    /// Scales a budget that is meant for ample memory to `leat.memory.bytes`.
    pub fn memory_budget(&self, full_bytes: u64) -> u64 {
        if self.leat_memory_bytes == 0 {
            return full_bytes;
        }
        let memory_bytes = self.leat_memory_bytes.clamp(MEMORY_BYTES_MIN, AMPLE_MEMORY_BYTES);
        (u128::from(full_bytes) * u128::from(memory_bytes) / u128::from(AMPLE_MEMORY_BYTES)) as u64
    }

    /// Lowers the defaults of the budgets. `limit_bytes` applies if `leat.memory.bytes` is 0.
    /// Idempotent.
    pub fn fit_to_memory(&mut self, limit_bytes: Option<u64>) {
        if let Some((limit_bytes, key)) = limit_bytes.filter(|_| self.leat_memory_bytes == 0).zip(broker::key(KEY)) {
            self.leat_memory_bytes = limit_bytes;
            // In the effective layer, because an explicit 0 would hide a default.
            self.settings.put(key, self.settings.get(key).1, limit_bytes.to_string());
        }
        let mut settings = self.settings.clone();
        let mut lower = |name, bytes| self.lower_default(&mut settings, name, bytes);
        let pipeline_bytes = lower("leat.pipeline.memory.bytes", self.leat_pipeline_memory_bytes);
        let dedupe_bytes = lower("log.cleaner.dedupe.buffer.size", self.log_cleaner_dedupe_buffer_size as u64);
        let cache_bytes = lower("leat.remote.cache.bytes", self.leat_remote_cache_bytes);
        self.leat_remote_cache_bytes = cache_bytes;
        self.leat_pipeline_memory_bytes = pipeline_bytes;
        self.log_cleaner_dedupe_buffer_size = dedupe_bytes as usize;
        self.settings = settings;
    }

    /// Records a key's lowered default, and returns the new value of its field.
    fn lower_default(&self, settings: &mut Settings, name: &str, field_bytes: u64) -> u64 {
        let Some(key) = broker::key(name) else { return field_bytes };
        let Some(full_bytes) = key.default.and_then(|text| text.parse().ok()) else { return field_bytes };
        let (value, source) = settings.get(key);
        // A program can assign the field without a setting.
        let is_default = source == Source::Default && value == Some(&field_bytes.to_string());
        let bytes = self.memory_budget(full_bytes);
        if bytes < full_bytes {
            settings.put(key, Source::Default, bytes.to_string());
        }
        if is_default { bytes } else { field_bytes }
    }

    /// Rejects a value that was most likely meant as megabytes.
    pub(super) fn check_memory(&self) -> Result<(), Error> {
        // A cgroup's limit is stored under this key too, and is far higher if a broker runs at all.
        if (1..1 << 20).contains(&self.leat_memory_bytes) {
            return Err(
                self.invalid_value(KEY, "the unit is bytes: write 536870912 for 512 MiB, or 0 for the cgroup's limit")
            );
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fitted(sets: &[(&str, &str)], limit_bytes: Option<u64>) -> Config {
        let sets: Vec<_> = sets.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        let mut config = Config::load(None, [], &sets).expect("a configuration");
        config.fit_to_memory(limit_bytes);
        config
    }

    fn mebibytes(config: &Config) -> [u64; 4] {
        let dedupe_bytes = config.log_cleaner_dedupe_buffer_size as u64;
        [config.leat_pipeline_memory_bytes, config.leat_groups_bytes_max, dedupe_bytes, config.memory_budget(64 << 20)]
            .map(|bytes| bytes >> 20)
    }

    #[test]
    fn budgets_shrink_with_the_memory_and_never_grow() {
        assert_eq!(mebibytes(&fitted(&[], None)), [256, 256, 128, 64]);
        assert_eq!(mebibytes(&fitted(&[], Some(64 << 30))), [256, 256, 128, 64]);
        assert_eq!(mebibytes(&fitted(&[], Some(512 << 20))), [64, 256, 32, 16]);
        assert_eq!(mebibytes(&fitted(&[], Some(16 << 20))), [16, 256, 8, 4]);
        assert_eq!(mebibytes(&fitted(&[(KEY, "1073741824")], Some(512 << 20))), [128, 256, 64, 32]);
        assert!(Config::load(None, [], &[(KEY.to_owned(), "512".to_owned())]).is_err());
    }

    #[test]
    fn the_request_budget_follows_the_memory_unless_it_is_set() {
        let limits = [Some(128 << 20), Some(2 << 30), None, Some(64 << 30)];
        assert_eq!(limits.map(|limit| fitted(&[], limit).request_budget(4 << 30) >> 20), [16, 48, 176, 1024]);
        assert_eq!(fitted(&[("queued.max.request.bytes", "20000000")], None).request_budget(4 << 30), 20_000_000);
    }

    #[test]
    fn only_defaults_are_lowered_also_after_dynamic_updates() {
        let config = fitted(&[(KEY, "0"), ("log.cleaner.dedupe.buffer.size", "134217728")], Some(512 << 20));
        assert_eq!(mebibytes(&config), [64, 256, 128, 16]);
        assert!(!config.is_set("leat.pipeline.memory.bytes"));
        let altered = config.with_dynamic([("leat.pipeline.memory.bytes", "1073741824")], []);
        assert_eq!(mebibytes(&altered), [1024, 256, 128, 16]);
        assert_eq!(mebibytes(&altered.with_dynamic([], [])), [64, 256, 128, 16]);
        let limits = |it: &Config| (it.leat_pipeline_state_bytes, it.leat_schemas_bytes_max, it.leat_group_bytes_max);
        assert_eq!(limits(&config), limits(&Config::default()));
    }
}
