//! Reports a clock that the other brokers do not confirm, in the log and to health checks.

use std::time::Duration;

use leat_cluster_api::{Problem, ProblemKind};
use leat_metadata::CLOCK_LAG_LEVEL;
use tokio::sync::oneshot;

use crate::clock::{SKEW_MS_MAX, local_ms};
use crate::server::Server;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// For this long after a start, it is normal that no other broker has reported its clock.
const REPORT_TIMEOUT: Duration = Duration::from_secs(60);

impl Server {
    /// Runs until the future is dropped.
    pub async fn monitor_clock(&self) {
        let mut was_wrong = false;
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let problem = self.clock_problem();
            match (std::mem::replace(&mut was_wrong, problem.is_some()), &problem) {
                (false, Some(it)) => tracing::error!(it.summary, it.detail, "this machine's clock may be wrong"),
                (true, None) => tracing::info!("this machine's clock agrees with the other brokers"),
                _ => {}
            }
            self.problems.set(ProblemKind::WrongClock, problem);
            self.save_clock_lag().await;
        }
    }

    async fn save_clock_lag(&self) {
        let now = self.peers.now();
        let lag = self.env.clock_lag.clone().filter(|lag| lag.check((now.uncertainty_ms == 0).then_some(now.wall_ms)));
        let Some(lag) = lag.filter(|_| self.image().level() >= CLOCK_LAG_LEVEL) else { return };
        let (env, directory, (reply, saved)) = (self.env.clone(), self.directory.clone(), oneshot::channel());
        self.pool.spawn(move || drop(reply.send(lag.save(&env, &directory))));
        if let Ok(Err(error)) = saved.await {
            tracing::debug!(%error, "cannot save when the clock was behind; retrying");
        }
    }

    fn clock_problem(&self) -> Option<Problem> {
        let (now, local_ms) = (self.peers.now(), local_ms());
        let skew_ms = now.wall_ms.abs_diff(local_ms);
        let (state, detail) = match now.uncertainty_ms {
            0 if skew_ms <= SKEW_MS_MAX => return None,
            0 => (
                format!("is {} s {}", skew_ms / 1000, if local_ms > now.wall_ms { "ahead" } else { "behind" }),
                "The broker uses the time of the other brokers instead.",
            ),
            u64::MAX if self.peers.started_at.elapsed() < REPORT_TIMEOUT => return None,
            u64::MAX => (
                "is not confirmed by any other broker".to_owned(),
                "The broker deletes nothing for its age, and does not compact logs.",
            ),
            ms => (
                format!("differs from another broker's by {} s", ms / 1000),
                "No majority decides which is right. Data expires by the earlier one, records get their timestamps \
                 from the later one, and logs are not compacted.",
            ),
        };
        Some(Problem {
            summary: format!("The clock of broker {} {state}", self.node_id),
            detail: detail.into(),
            remedy: "Synchronize the clocks with NTP, and start or decommission brokers that are down.".into(),
            ..Problem::default()
        })
    }
}
