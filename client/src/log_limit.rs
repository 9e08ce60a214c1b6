//! Rate limits for warnings that a retry loop would otherwise repeat many times a second.

use std::collections::HashMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

const INTERVAL: Duration = Duration::from_secs(30);

/// For how many brokers, topics or partitions one warning is logged in an interval.
const SUBJECTS_MAX: usize = 32;

/// Logs a warning about `subject`, at most once in 30 seconds. Repetitions have the debug level.
macro_rules! warn_limited {
    ($limit:expr, $subject:expr, $($event:tt)*) => {
        match $limit.admit(concat!(file!(), line!()), &$subject.to_string()) {
            Some(suppressed) => tracing::warn!(suppressed = std::num::NonZero::new(suppressed), $($event)*),
            None => tracing::debug!($($event)*),
        }
    };
}

pub(crate) use warn_limited;

/// The warnings that one client has logged recently.
#[derive(Debug, Default)]
pub(crate) struct LogLimit {
    is_silent: bool,
    call_sites: Mutex<HashMap<&'static str, CallSite>>,
}

#[derive(Debug, Default)]
struct CallSite {
    logged: Vec<(String, Instant)>,
    suppressed: u64,
}

impl LogLimit {
    pub(crate) fn new(is_silent: bool) -> Self {
        Self { is_silent, ..Self::default() }
    }

    /// If the warning is due, returns how many of its call site were suppressed since the last one.
    pub(crate) fn admit(&self, call_site: &'static str, subject: &str) -> Option<u64> {
        let mut call_sites = self.call_sites.lock();
        let CallSite { logged, suppressed } = call_sites.entry(call_site).or_default();
        logged.retain(|(_, at)| at.elapsed() < INTERVAL);
        if self.is_silent || logged.len() == SUBJECTS_MAX || logged.iter().any(|(logged, _)| logged == subject) {
            *suppressed += 1;
            return None;
        }
        logged.push((subject.to_owned(), Instant::now()));
        Some(std::mem::take(suppressed))
    }
}
