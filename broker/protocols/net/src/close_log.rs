//! Rate-limits log lines about closed connections. A rejected client may reconnect immediately and
//! indefinitely.

use std::collections::HashMap;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// After a log line, closes of the same client for the same reason are only counted for this long.
const SUPPRESS_INTERVAL: Duration = Duration::from_secs(60);

/// The most (client, reason) pairs that are tracked.
const TRACKED_CLIENTS_MAX: usize = 1_000;

/// Tracks the latest log line for each client and close reason.
#[derive(Debug, Default)]
pub struct CloseLogLimiter(Mutex<HashMap<(IpAddr, String), LastLogLine>>);

#[derive(Debug)]
struct LastLogLine {
    logged_at: Instant,
    /// The number of closes that were not logged since `logged_at`.
    suppressed_count: u64,
}

impl CloseLogLimiter {
    /// Records a closed connection. Returns `None` if the log line should be suppressed, and
    /// otherwise how many lines for this client and reason were suppressed since the last one.
    pub fn record(&self, client: IpAddr, reason: &str, now: Instant) -> Option<u64> {
        let is_recent = |line: &LastLogLine| now.duration_since(line.logged_at) < SUPPRESS_INTERVAL;
        let mut last_lines = self.0.lock();
        let key = (client, reason.to_owned());
        if let Some(line) = last_lines.get_mut(&key).filter(|line| is_recent(line)) {
            line.suppressed_count += 1;
            return None;
        }
        if last_lines.len() >= TRACKED_CLIENTS_MAX {
            last_lines.retain(|_, line| is_recent(line));
        }
        let previous_line = match last_lines.len() < TRACKED_CLIENTS_MAX {
            true => last_lines.insert(key, LastLogLine { logged_at: now, suppressed_count: 0 }),
            // The map is full, so this pair is not tracked, and each of its closes is logged.
            false => last_lines.remove(&key),
        };
        Some(previous_line.map_or(0, |line| line.suppressed_count))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_is_logged_once_per_interval_and_reason() {
        let (limiter, started) = (CloseLogLimiter::default(), Instant::now());
        let [one, other] = [[10, 0, 0, 1], [10, 0, 0, 2]].map(IpAddr::from);
        assert_eq!(limiter.record(one, "a", started), Some(0));
        assert_eq!(limiter.record(one, "a", started), None);
        assert_eq!(limiter.record(one, "a", started + SUPPRESS_INTERVAL / 2), None);
        assert_eq!(limiter.record(one, "b", started), Some(0));
        assert_eq!(limiter.record(other, "a", started), Some(0));
        assert_eq!(limiter.record(one, "a", started + SUPPRESS_INTERVAL), Some(2));
        assert_eq!(limiter.record(one, "a", started + SUPPRESS_INTERVAL), None);
        for number in 0..2 * TRACKED_CLIENTS_MAX {
            assert_eq!(limiter.record(other, &number.to_string(), started), Some(0));
        }
        assert!(limiter.0.lock().len() <= TRACKED_CLIENTS_MAX);
    }
}
