//! Charges work that a client requests over HTTP to the same quotas as its Kafka requests.
//!
//! Kafka throttles by muting a connection after the response. An HTTP client could simply open
//! another connection, so it waits before the work is done.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use leat_authorizer::Caller;
use leat_metadata::quota::QuotaType;
use leat_node::server::Server;

/// The quotas of one caller. The `charge` methods return the throttle time.
#[derive(Debug, Clone)]
pub struct Meter {
    server: Arc<Server>,
    caller: Caller,
}

impl Meter {
    pub fn new(server: Arc<Server>, caller: Caller) -> Meter {
        Meter { server, caller }
    }

    pub fn caller(&self) -> &Caller {
        &self.caller
    }

    /// Whether the caller has a quota of this type.
    #[inline]
    pub fn has_quota(&self, quota_type: QuotaType) -> bool {
        if !self.server.quotas.is_enabled() {
            return false;
        }
        let (user, client_id) = self.client();
        self.server.image().quotas().for_client(quota_type, user, client_id).is_some()
    }

    /// Charges bytes that are produced or consumed. Calls `bytes` only if the caller has the quota.
    pub fn charge_bytes(&self, quota_type: QuotaType, bytes: impl FnOnce() -> usize) -> Duration {
        match self.has_quota(quota_type) {
            true => self.server.quotas.charge(&self.server.image(), quota_type, self.client(), bytes() as f64),
            false => Duration::ZERO,
        }
    }

    /// Charges time that a thread has spent on the caller's request.
    #[inline]
    pub fn charge_time(&self, time: Duration) -> Duration {
        match self.server.quotas.is_enabled() {
            true => self.server.quotas.charge_time(&self.server.image(), self.client(), time),
            false => Duration::ZERO,
        }
    }

    /// Runs a future and charges its poll time. It is never delayed, because it may hold a lock: it
    /// has to call [`Self::wait_for_time`] where it holds none.
    pub async fn measure<T>(&self, future: impl Future<Output = T>) -> T {
        let mut future = pin!(future);
        poll_fn(|context| {
            let started = Instant::now();
            let poll = future.as_mut().poll(context);
            self.charge_time(started.elapsed());
            poll
        })
        .await
    }

    /// Waits for the throttle time of the request time quota.
    pub async fn wait_for_time(&self) {
        if self.has_quota(QuotaType::RequestTime) {
            // Yield, so that `measure` charges the current poll.
            tokio::task::yield_now().await;
            tokio::time::sleep(self.charge_time(Duration::ZERO)).await;
        }
    }

    /// Fails with the throttle time if the caller has exceeded its mutation quota.
    pub fn check_mutations(&self) -> Result<(), Duration> {
        self.server.quotas.record_mutations(&self.server.image(), self.client(), 0.0, true).map(drop)
    }

    #[inline]
    fn client(&self) -> (&str, &str) {
        (self.caller.user(), self.caller.client_id())
    }
}
