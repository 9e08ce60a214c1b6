//! Polls a cluster until a condition holds, through the failure of any broker, and shows progress:
//! a bar on a terminal, otherwise a line now and then.

use std::time::{Duration, Instant};

use crate::terminal::error::{Error, Result};
use crate::terminal::progress::TaskProgress;
use crate::terminal::report;

/// Polls start quickly, for small changes, and slow down: each makes a broker query all others.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(100);
const POLL_INTERVAL_MAX: Duration = Duration::from_secs(2);

/// How long a change must appear cancelled: the next broker may not have applied it yet.
const CONFIRMATION_TIME: Duration = Duration::from_secs(5);

/// How long a wait without a deadline outlasts an outage of the whole cluster.
const UNREACHABLE_TIMEOUT: Duration = Duration::from_secs(300);

/// The shortest time between lines of progress, and between lines with a new obstacle.
const LINE_INTERVAL: Duration = Duration::from_secs(30);
const OBSTACLE_INTERVAL: Duration = Duration::from_secs(2);

/// The result of one poll.
#[derive(Debug)]
pub(crate) enum Observation {
    Done,
    Pending(Pending),
    /// The condition will not come to hold, for this reason.
    Abandoned(String),
}

#[derive(Debug, Default)]
pub(crate) struct Pending {
    pub(super) text: String,
    /// The work that is left, in any unit; `None` if it cannot be measured.
    pub(super) remaining: Option<u64>,
    /// Why there is no progress.
    pub(super) obstacle: Option<String>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Deadline {
    Never,
    After(Duration),
}

/// Polls until the condition holds.
///
/// # Errors
/// `Failed` if it is abandoned or the deadline passes, `Unavailable` if no broker responds by then,
/// and any error of `observe` that a retry cannot fix.
pub(crate) async fn watch(deadline: Deadline, mut observe: impl AsyncFnMut() -> Result<Observation>) -> Result<()> {
    let started = Instant::now();
    let (mut display, mut interval) = (Display::default(), POLL_INTERVAL_MIN);
    let (mut last_response, mut abandoned_since) = (started, None);
    loop {
        let observation = observe().await;
        let has_expired = match deadline {
            Deadline::After(timeout) => started.elapsed() >= timeout,
            Deadline::Never => observation.is_err() && last_response.elapsed() >= UNREACHABLE_TIMEOUT,
        };
        if observation.is_ok() {
            last_response = Instant::now();
        }
        if !matches!(observation, Ok(Observation::Abandoned(_))) {
            abandoned_since = None;
        }
        match observation {
            Ok(Observation::Done) => return Ok(()),
            Ok(Observation::Abandoned(reason)) => {
                if has_expired || abandoned_since.get_or_insert(last_response).elapsed() >= CONFIRMATION_TIME {
                    return Err(Error::Failed(reason));
                }
            }
            Ok(Observation::Pending(pending)) if has_expired => return Err(Error::Failed(pending.describe())),
            Ok(Observation::Pending(pending)) => display.show(&pending),
            Err(Error::Unavailable(reason)) if !has_expired => display.show(&Pending {
                text: "no broker responds; retrying".to_owned(),
                remaining: None,
                obstacle: Some(reason),
            }),
            Err(error) => return Err(error),
        }
        tokio::time::sleep(interval).await;
        interval = (interval + interval / 4).min(POLL_INTERVAL_MAX);
    }
}

impl Pending {
    fn describe(&self) -> String {
        match &self.obstacle {
            Some(obstacle) => format!("{}: {obstacle}", self.text),
            None => self.text.clone(),
        }
    }
}

#[derive(Debug, Default)]
struct Display {
    bar: TaskProgress,
    /// The most work that was ever left.
    total: u64,
    /// When the last line was written, and its obstacle.
    last_line: Option<(Instant, Option<String>)>,
}

impl Display {
    fn show(&mut self, pending: &Pending) {
        self.total = self.total.max(pending.remaining.unwrap_or(0));
        if TaskProgress::is_visible() {
            let done = pending.remaining.filter(|_| self.total > 0).map(|left| (self.total - left, self.total));
            return self.bar.show(done, &pending.text, pending.obstacle.as_deref());
        }
        let is_due = self.last_line.as_ref().is_none_or(|(written, obstacle)| {
            written.elapsed() >= if *obstacle == pending.obstacle { LINE_INTERVAL } else { OBSTACLE_INTERVAL }
        });
        if is_due {
            report!("Waiting: {}", pending.describe());
            self.last_line = Some((Instant::now(), pending.obstacle.clone()));
        }
    }
}
