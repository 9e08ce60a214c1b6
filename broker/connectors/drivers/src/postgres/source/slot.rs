//! Replication slots, and whether one can continue from a position.

use leat_connector_api::Context;

use super::object_name;
use super::position::{Position, format_lsn, parse_lsn};
use crate::postgres::client::{Client, Result};

const STATUS: &str = "
    SELECT coalesce(confirmed_flush_lsn, '0/0'), coalesce(restart_lsn, '0/0'), pg_current_wal_flush_lsn(), active,
        wal_status = 'lost' OR restart_lsn IS NULL OR to_jsonb(s) ->> 'invalidation_reason' IS NOT NULL,
        safe_wal_size
    FROM pg_replication_slots s WHERE slot_name = $1 AND database = current_database()";

/// The identity of a server's WAL.
#[derive(Debug, Clone, Copy)]
pub(super) struct Server {
    pub(super) system_id: u64,
    pub(super) timeline: u32,
    pub(super) major_version: u32,
}

impl Server {
    pub(super) async fn identify(replication: &mut Client) -> Result<Server> {
        let system = replication.simple_query("IDENTIFY_SYSTEM").await?.pop().unwrap_or_default();
        let version = replication.simple_query("SHOW server_version_num").await?.pop().unwrap_or_default();
        let major_version = version.parse::<u32>(0)? / 10_000;
        Ok(Server { system_id: system.parse(0)?, timeline: system.parse(1)?, major_version })
    }

    /// Moves `position` to the server's timeline, or returns why it is not in the server's history.
    pub(super) async fn adopt(&self, replication: &mut Client, position: &mut Position) -> Result<Option<String>> {
        if position.system_id != self.system_id {
            return Ok(Some("the server has another system identifier, as after an upgrade or a reload".into()));
        }
        if position.timeline < self.timeline {
            let command = format!("TIMELINE_HISTORY {}", self.timeline);
            let history = replication.simple_query(&command).await?.pop().unwrap_or_default();
            let prefix = format!("{}\t", position.timeline);
            let fork = history.text(1).lines().find_map(|line| line.strip_prefix(&prefix)?.split('\t').next());
            if let Some(fork) = fork.map(parse_lsn).transpose()?.filter(|fork| *fork >= position.written_lsn()) {
                (position.timeline, position.lsn) = (self.timeline, position.lsn.min(fork));
            }
        }
        Ok((position.timeline != self.timeline).then(|| {
            format!("the server's timeline {} lacks changes that were read before its failover", self.timeline)
        }))
    }
}

#[derive(Debug, Clone, Copy)]
pub(super) struct SlotStatus {
    pub(super) confirmed_lsn: u64,
    restart_lsn: u64,
    /// The end of the WAL.
    pub(super) end_lsn: u64,
    /// How much more WAL the slot can retain, if `max_slot_wal_keep_size` limits that.
    pub(super) safe_bytes: Option<i64>,
    pub(super) is_active: bool,
    is_invalid: bool,
}

#[derive(Debug)]
pub(super) struct Slot {
    /// Needs no quotes.
    pub(super) name: String,
    is_temporary: bool,
}

impl Slot {
    pub(super) fn permanent(cx: Context<'_>) -> Slot {
        Slot { name: object_name(cx), is_temporary: false }
    }

    /// Provides the snapshot of a further table.
    pub(super) fn temporary(cx: Context<'_>) -> Slot {
        Slot { name: object_name(cx) + "_snapshot", is_temporary: true }
    }

    /// Waits for running transactions. Then `replication` is in a transaction that sees exactly those
    /// that committed before the returned LSN.
    pub(super) async fn create(&self, replication: &mut Client, server: Server) -> Result<u64> {
        let options = match (self.is_temporary, server.major_version) {
            (true, _) => "TEMPORARY LOGICAL pgoutput USE_SNAPSHOT",
            (false, ..17) => "LOGICAL pgoutput USE_SNAPSHOT",
            (false, _) => "LOGICAL pgoutput (SNAPSHOT 'use', FAILOVER)",
        };
        replication.simple_query("BEGIN READ ONLY ISOLATION LEVEL REPEATABLE READ").await?;
        let mut rows = replication.simple_query(&format!("CREATE_REPLICATION_SLOT {} {options}", self.name)).await?;
        Ok(parse_lsn(rows.pop().unwrap_or_default().text(1))?)
    }

    /// Reports the WAL after `lsn`, and that which the slot retains.
    pub(super) async fn measure(&self, cx: Context<'_>, sql: &mut Client, lsn: u64) -> Result<Option<SlotStatus>> {
        let status = self.status(sql).await?;
        let (start, end) = status.filter(|it| !it.is_invalid).map_or((0, 0), |it| (it.restart_lsn, it.end_lsn));
        cx.reporter.lag_bytes(end.saturating_sub(lsn.max(start)), end.saturating_sub(start));
        Ok(status)
    }

    pub(super) async fn can_be_created(&self, sql: &mut Client) -> Result<bool> {
        let query = "SELECT count(*) < current_setting('max_replication_slots')::int \
            FROM pg_replication_slots WHERE slot_name <> $1";
        Ok(sql.query(query, &[&self.name]).await?.iter().any(|row| row.is_true(0)))
    }

    async fn status(&self, sql: &mut Client) -> Result<Option<SlotStatus>> {
        let Some(row) = sql.query(STATUS, &[&self.name]).await?.pop() else { return Ok(None) };
        Ok(Some(SlotStatus {
            confirmed_lsn: parse_lsn(row.text(0))?,
            restart_lsn: parse_lsn(row.text(1))?,
            end_lsn: parse_lsn(row.text(2))?,
            safe_bytes: row.parse(5).ok(),
            is_active: row.is_true(3),
            is_invalid: row.is_true(4),
        }))
    }

    /// Why it cannot deliver all changes from `lsn` on. PostgreSQL would skip them silently.
    pub(super) fn gap(&self, status: Option<SlotStatus>, lsn: u64) -> Option<String> {
        let cause = match status {
            None => "no longer exists".to_owned(),
            Some(status) if status.is_invalid => "was invalidated, as by max_slot_wal_keep_size".to_owned(),
            Some(status) if status.confirmed_lsn > lsn => format!(
                "is at {}, ahead of the connector at {}, as when it is recreated, Leat is restored, or a copy of \
                 this cluster reads it",
                format_lsn(status.confirmed_lsn),
                format_lsn(lsn)
            ),
            Some(status) if status.end_lsn < lsn => "is in a database that was restored to an earlier state".to_owned(),
            Some(_) => return None,
        };
        Some(format!("the replication slot {} {cause}", self.name))
    }

    /// Ends the session of a predecessor, whose failure the server may not have noticed.
    pub(super) async fn release(&self, sql: &mut Client) -> Result<()> {
        let terminate = "SELECT pg_terminate_backend(pid, 5000) FROM pg_replication_slots \
            JOIN pg_stat_activity ON pid = active_pid WHERE slot_name = $1 AND usename = current_user";
        sql.query(terminate, &[&self.name]).await.map(drop)
    }

    pub(super) async fn remove(&self, sql: &mut Client) -> Result<()> {
        const UNDEFINED_OBJECT: &str = "42704";
        self.release(sql).await?;
        let remove = "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name = $1";
        match sql.query(remove, &[&self.name]).await {
            Err(error) if error.code() != UNDEFINED_OBJECT => Err(error),
            _ => Ok(()),
        }
    }
}
