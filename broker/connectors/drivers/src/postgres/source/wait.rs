//! Follows a task's other tables while the start of a snapshot waits in PostgreSQL, and reports for what.

use std::cell::Cell;
use std::pin::pin;
use std::time::Duration;

use futures_util::future::try_join;
use tokio::time::{Instant, sleep, timeout};

use super::stream::Stream;
use super::task::{Exit, Result, Task};
use crate::postgres::client::{Client, Error, Row};

/// Most waits are shorter, and not worth a replication session.
const STREAM_DELAY: Duration = Duration::from_millis(500);
const REPORT_DELAY: Duration = Duration::from_secs(3);
pub(super) const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Without the text of queries, which can contain secrets.
const BLOCKERS: &str = "
    SELECT l.locktype = 'transactionid', coalesce(l.relation::regclass::text, 'the catalog'),
        string_agg(DISTINCT CASE blocker WHEN 0 THEN 'a prepared transaction (see pg_prepared_xacts)'
            ELSE format('process %s (%s)', blocker,
                concat_ws(', ', coalesce(a.usename::text, a.backend_type), nullif(a.application_name, ''))) END, ', ')
    FROM pg_locks l CROSS JOIN unnest(pg_blocking_pids($1)) blocker LEFT JOIN pg_stat_activity a ON a.pid = blocker
    WHERE l.pid = $1 AND NOT l.granted GROUP BY 1, 2";

/// The server process of a connection that may have to wait.
pub(super) struct Waiter {
    pid: String,
    started_at: Instant,
}

impl Waiter {
    pub(super) async fn of(client: &mut Client) -> Result<Waiter> {
        // Otherwise a waiting process outlives its connection, with its slot. Some platforms refuse it.
        if let Err(error) = client.simple_query("SET client_connection_check_interval = '1s'").await {
            tracing::debug!(%error, "could not set client_connection_check_interval");
        }
        let row = client.simple_query("SELECT pg_backend_pid()").await?.pop().unwrap_or_default();
        Ok(Waiter { pid: row.text(0).to_owned(), started_at: Instant::now() })
    }

    /// Runs `work`, which uses the connection. The task's output is left without buffered records.
    pub(super) async fn run<T>(&self, task: &mut Task<'_>, work: impl Future<Output = Result<T>>) -> Result<T> {
        let (mut work, is_done) = (pin!(work), Cell::new(false));
        let result = match timeout(STREAM_DELAY, &mut work).await {
            Ok(result) => result,
            Err(_) => {
                // The stream is not cancellation safe, so even a failure of `work` waits for it.
                let work = async {
                    let result = work.await;
                    is_done.set(true);
                    Ok(result)
                };
                match try_join(work, self.follow(task, &is_done)).await {
                    Ok((result, ())) => result,
                    Err(exit) => Err(exit.unconfined()),
                }
            }
        };
        for table in task.tables {
            task.cx.reporter.blocked(table.id, None);
        }
        result
    }

    async fn follow(&self, task: &mut Task<'_>, is_done: &Cell<bool>) -> Result<()> {
        let (reporter, others) = (task.cx.reporter, task.streaming_tables());
        if !others.is_empty() {
            match Stream::open(task).await {
                Ok(mut stream) => {
                    while !is_done.get() {
                        stream = stream.follow().await?;
                        self.check(stream.task).await?;
                    }
                    return Ok(stream.task.commit().await?);
                }
                Err(Exit::Error(Error::TooManyConnections(error))) => {
                    let reason = format!("its changes wait for the snapshot of another table: {error}");
                    others.iter().for_each(|table| reporter.blocked(table.id, Some(&reason)));
                }
                Err(exit) => return Err(exit),
            }
        }
        while !is_done.get() {
            self.check(task).await?;
            sleep(CHECK_INTERVAL).await;
        }
        Ok(())
    }

    async fn check(&self, task: &mut Task<'_>) -> Result<()> {
        let Some(blockers) = task.sql.query(BLOCKERS, &[&self.pid]).await?.pop() else { return Ok(()) };
        // A slot becomes consistent only after the transaction for which it still waits.
        if blockers.is_true(0) && task.confirmed_lsn_max.is_some() {
            task.confirmed_lsn_max = Some(task.position.lsn);
        }
        if self.started_at.elapsed() >= REPORT_DELAY {
            for index in task.missing_snapshots() {
                task.cx.reporter.blocked(task.tables[index].id, Some(&describe(&blockers)));
            }
        }
        Ok(())
    }
}

fn describe(blockers: &Row) -> String {
    let (relation, processes) = (blockers.text(1), blockers.text(2));
    if blockers.is_true(0) {
        format!("its snapshot waits for open transactions in PostgreSQL, now for {processes}")
    } else {
        format!("its snapshot waits for a lock on {relation} in PostgreSQL, behind {processes}")
    }
}
