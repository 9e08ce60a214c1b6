//! The connections that the sinks of one thread share. A sink has one only while it reads or writes the database.

use std::cell::{Cell, RefCell};
use std::rc::{Rc, Weak};
use std::time::Duration;

use leat_connector_api::{Context, Result};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout};

use crate::postgres::client::{Client, Config, Mode};

/// A sink that has waited this long opens another connection, up to [`CONNECTIONS_MAX`].
const GROWTH_DELAY: Duration = Duration::from_millis(200);
const CONNECTIONS_MAX: usize = 3;
/// If no connection was released for this long, as behind locks, a further one is opened beyond that limit.
const STALL_TIMEOUT: Duration = Duration::from_secs(2);
/// A connection that was not needed for this long is closed.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
const PING_INTERVAL: Duration = Duration::from_secs(5);

thread_local! {
    /// A connection belongs to the runtime of its thread.
    static POOLS: RefCell<Vec<Weak<Pool>>> = const { RefCell::new(Vec::new()) };
}

struct Pool {
    config: Config,
    /// A permit for each connection that may be open. It serves the waiting sinks in order.
    permits: std::sync::Arc<Semaphore>,
    size: Cell<usize>,
    /// Each with the time of its release, the latest last.
    idle: RefCell<Vec<(Client, Instant)>>,
    grown_at: Cell<Instant>,
    released_at: Cell<Instant>,
}

impl Pool {
    async fn acquire(&self) -> Option<OwnedSemaphorePermit> {
        let mut permit = std::pin::pin!(self.permits.clone().acquire_owned());
        loop {
            if let Ok(permit) = timeout(GROWTH_DELAY, &mut permit).await {
                return permit.ok();
            }
            let is_stalled = self.grown_at.get().max(self.released_at.get()).elapsed() >= STALL_TIMEOUT;
            if is_stalled || (self.size.get() < CONNECTIONS_MAX && self.grown_at.get().elapsed() >= GROWTH_DELAY) {
                self.permits.add_permits(1);
                self.size.set(self.size.get() + 1);
                self.grown_at.set(Instant::now());
            }
        }
    }

    fn shrink(&self) {
        self.idle.borrow_mut().retain(|(_, since)| since.elapsed() < IDLE_TIMEOUT);
        if self.size.get() > CONNECTIONS_MAX && self.grown_at.get().elapsed() >= IDLE_TIMEOUT {
            self.size.set(self.size.get() - self.permits.forget_permits(self.size.get() - CONNECTIONS_MAX));
        }
    }
}

/// A sink's use of the pool. Dropping it closes a connection that was not released, and so ends its transaction.
pub(super) struct Session<'a> {
    cx: Context<'a>,
    pool: Rc<Pool>,
    lease: Option<(Client, Option<OwnedSemaphorePermit>)>,
}

impl<'a> Session<'a> {
    pub(super) fn new(cx: Context<'a>, mut config: Config) -> Session<'a> {
        // It only qualifies the name of a table.
        config.schema = None;
        let pool = POOLS.with_borrow_mut(|pools| {
            pools.retain(|pool| pool.strong_count() > 0);
            pools.iter().filter_map(Weak::upgrade).find(|pool| pool.config == config).unwrap_or_else(|| {
                let pool = Rc::new(Pool {
                    config,
                    permits: Semaphore::new(1).into(),
                    size: Cell::new(1),
                    idle: RefCell::default(),
                    grown_at: Cell::new(Instant::now()),
                    released_at: Cell::new(Instant::now()),
                });
                pools.push(Rc::downgrade(&pool));
                pool
            })
        });
        Session { cx, pool, lease: None }
    }

    /// The same connection until [`Session::release`].
    pub(super) async fn client(&mut self) -> Result<&mut Client> {
        let lease = match self.lease.take() {
            Some(lease) => lease,
            None => {
                let permit = self.pool.acquire().await;
                let idle = self.pool.idle.borrow_mut().pop();
                match idle {
                    Some((client, _)) => (client, permit),
                    None => (Client::connect(self.cx, &self.pool.config, Mode::Pooled).await?, permit),
                }
            }
        };
        Ok(&mut self.lease.insert(lease).0)
    }

    /// No transaction may be open.
    pub(super) fn release(&mut self) {
        if let Some((client, permit)) = self.lease.take() {
            self.pool.idle.borrow_mut().push((client, Instant::now()));
            self.pool.released_at.set(Instant::now());
            drop(permit);
            self.pool.shrink();
        }
    }
}

/// Waits for other work within a transaction, which PostgreSQL would end if it were idle for long.
pub(super) async fn keep_alive<T>(client: &mut Client, work: impl Future<Output = Result<T>>) -> Result<T> {
    let mut work = std::pin::pin!(work);
    loop {
        match timeout(PING_INTERVAL, &mut work).await {
            Ok(result) => return result,
            Err(_) => drop(client.simple_query("SELECT").await?),
        }
    }
}
