//! The broker to which statements go. It is replaced when it fails, or when it hangs and another
//! broker responds.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use tokio::sync::{Mutex, watch};
use tokio::time::{sleep, timeout};

use crate::cluster::OVERDUE;
use crate::log_limit::warn_limited;
use crate::sql::{DiscoveryError, Sql};
use crate::{Admin, AdminConfig, Error, Node};

/// A broker that is merely busy with a statement answers a health check within this time.
const HEALTH_CHECK_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct SessionSource {
    pub(super) config: AdminConfig,
    pub(super) admin: Admin,
    /// The session to clone for each request, and its broker's id, unless the address is fixed.
    current: watch::Sender<(Option<i32>, Sql)>,
    /// Held during a health check.
    health_check: Mutex<()>,
}

impl SessionSource {
    pub(super) async fn connect(config: AdminConfig, fixed_address: Option<String>) -> Result<Arc<Self>, Error> {
        let admin = config.clone().build().await?;
        let current = match fixed_address {
            Some(address) => (None, Sql::new(address).secured(&config)?),
            None => {
                let discovered = Sql::discover_among(&admin, &config, brokers(&admin)).await;
                discovered.map(|(id, session)| (Some(id), session)).map_err(DiscoveryError::into_error)?
            }
        };
        Ok(Arc::new(Self { config, admin, current: watch::Sender::new(current), health_check: Mutex::default() }))
    }

    /// Runs `request` with a session. Fails with a retryable error if its broker hangs.
    pub(super) async fn run<F: Future>(self: &Arc<Self>, request: impl FnOnce(Sql) -> F) -> Result<F::Output, Error> {
        let mut failovers = self.current.subscribe();
        // A caller with a short timeout has to recover too.
        let mut check_on_drop = CheckOnDrop(Some(self));
        let session = failovers.borrow_and_update().1.clone();
        let address = session.address().to_owned();
        let response = request(session);
        tokio::pin!(response);
        loop {
            tokio::select! {
                biased;
                output = &mut response => {
                    check_on_drop.0 = None;
                    return Ok(output);
                }
                _ = failovers.changed() => return Err(Error::Connection { address, reason: "does not respond".to_owned() }),
                () = sleep(OVERDUE) => self.start_health_check(),
            }
        }
    }

    /// Replaces the broker in the background if another one is healthier.
    pub(super) fn start_health_check(self: &Arc<Self>) {
        let source = self.clone();
        self.admin.cluster().runtime().spawn(async move { source.check_health().await });
    }

    async fn check_health(&self) {
        let Ok(_exclusive) = self.health_check.try_lock() else { return };
        let (Some(id), session) = self.current.borrow().clone() else { return };
        let mut best = health(&session).await;
        if best == Health::Ready {
            return;
        }
        let cluster = self.admin.cluster();
        cluster.request_refresh();
        // This includes the same broker, which may have another address now.
        let mut checks = FuturesUnordered::from_iter(brokers(&self.admin).into_iter().map(|node| async {
            let discover = Sql::discover_among(&self.admin, &self.config, vec![node]);
            let (id, session) = timeout(2 * HEALTH_CHECK_TIMEOUT, discover).await.ok()?.ok()?;
            Some((health(&session).await, id, session))
        }));
        while best < Health::Ready
            && let Some(check) = checks.next().await
        {
            let Some((health, other_id, other)) = check.filter(|(health, ..)| *health > best) else { continue };
            best = health;
            if other.address() != session.address() {
                warn_limited!(
                    cluster.log_limit(),
                    id,
                    broker = id,
                    "a broker is unavailable; statements go to another"
                );
                self.current.send_replace((Some(other_id), other));
            }
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Health {
    Down,
    /// Starting, stopping, or cut off from the other brokers.
    NotReady,
    Ready,
}

async fn health(session: &Sql) -> Health {
    match timeout(HEALTH_CHECK_TIMEOUT, session.not_ready_reason()).await {
        Ok(Ok(None)) => Health::Ready,
        Ok(Ok(Some(_))) => Health::NotReady,
        _ => Health::Down,
    }
}

/// The cached list, because a request for it could go to the broker that hangs.
fn brokers(admin: &Admin) -> Vec<Node> {
    let metadata = admin.cluster().metadata();
    let mut nodes =
        Vec::from_iter(metadata.brokers().map(|(id, it)| Node { id, host: it.host, port: it.port, rack: it.rack }));
    nodes.sort_by_key(|node| node.id);
    nodes
}

struct CheckOnDrop<'a>(Option<&'a Arc<SessionSource>>);

impl Drop for CheckOnDrop<'_> {
    fn drop(&mut self) {
        self.0.inspect(|source| source.start_health_check());
    }
}
