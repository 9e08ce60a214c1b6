//! One run of a source: from its position, through the missing snapshots, to the stream.

use leat_connector_api::{self as api, Context, SourceOutput, Table};
use prost::Message as _;

use super::capture::{Capture, UNENFORCED_KEY};
use super::fingerprint::Fingerprint;
use super::position::Position;
use super::publication::Publication;
use super::slot::{Server, Slot, SlotStatus};
use super::stream::{self, Stream};
use super::{connect, evolution, renames, snapshot};
use crate::postgres::client::{self, Client, Config, Mode};

/// How long all tables wait for the lock of one that is to be unpublished.
const UNPUBLISH_TIMEOUT_MS: u32 = 20;
/// For a table that stops. It exceeds `deadlock_timeout`, after which autovacuum yields its lock.
const URGENT_UNPUBLISH_TIMEOUT_MS: u32 = 2000;

/// Why a run ends. A table is an index of the task's tables.
#[derive(Debug)]
pub(super) enum Exit {
    Error(client::Error),
    /// The table stops until `RESUME`, and then gets a new snapshot.
    Stop(usize, String),
    /// The table stops, and continues with its next change once an option says where that is.
    Halt(usize, String),
    /// The table gets a new snapshot.
    Resync(usize, String),
    /// A paused table loses its position, and so gets a snapshot when it is resumed.
    Forget(usize, String),
    /// The slot cannot continue, so the table stops until `RESUME ... RESYNC`.
    Gap(usize, String),
    /// A table is being replaced.
    Evolve,
}

pub(super) type Result<T> = std::result::Result<T, Exit>;

impl From<client::Error> for Exit {
    fn from(error: client::Error) -> Exit {
        Exit::Error(error)
    }
}

impl From<api::Error> for Exit {
    fn from(error: api::Error) -> Exit {
        Exit::Error(error.into())
    }
}

impl Exit {
    /// Confines a lasting error of the server to `table`, so that the others continue.
    pub(super) fn confine(self, table: usize) -> Exit {
        match self {
            Exit::Error(error @ client::Error::Server(_)) => match api::Error::from(error) {
                api::Error::Fatal(reason) => Exit::Stop(table, reason),
                transient => transient.into(),
            },
            other => other,
        }
    }

    /// Keeps an error from being confined to the table of a snapshot.
    pub(super) fn unconfined(self) -> Exit {
        match self {
            Exit::Error(error) => api::Error::from(error).into(),
            other => other,
        }
    }
}

pub(super) struct Task<'a> {
    pub(super) cx: Context<'a>,
    pub(super) tables: &'a [Table],
    pub(super) output: &'a mut dyn SourceOutput,
    /// Includes the records that `output` has buffered.
    pub(super) position: Position,
    pub(super) sql: Client,
    pub(super) publication: Publication,
    pub(super) slot: Slot,
    /// While a snapshot starts, the slot must not pass the point from which its table needs changes.
    pub(super) confirmed_lsn_max: Option<u64>,
    pub(super) config: Config,
}

pub(super) async fn run(cx: Context<'_>, tables: &[Table], output: &mut dyn SourceOutput) -> api::Result<()> {
    let mut position = Position::parse(&output.position())?;
    for entry in position.tables.iter_mut().filter(|_| output.has_level_6()) {
        if let Some(table) = tables.iter().find(|it| entry.id == it.id.as_bytes() && entry.resync_id != it.resync_id) {
            (entry.resync_id, entry.is_stale) = (table.resync_id, true);
        }
    }
    position.tables.retain(|it| tables.iter().any(|table| it.belongs_to(table)));
    for table in tables {
        cx.reporter.snapshotting(table.id, !table.is_paused && !position.has_snapshot(table));
    }
    let Some(first) = position.main_table(tables) else {
        return Ok(());
    };
    let (config, publication) = (Config::parse(&first.options)?, Publication::of(cx, first));
    let (sql, slot) = (connect(cx, &config).await?, Slot::permanent(cx));
    let mut task = Task { cx, tables, output, position, sql, publication, slot, confirmed_lsn_max: None, config };
    match task.replicate().await {
        Ok(()) => Ok(()),
        Err(exit) => task.finish(exit).await,
    }
}

impl<'a> Task<'a> {
    async fn replicate(&mut self) -> Result<()> {
        let server = self.check_position().await?;
        // A deposed task fails here, before it changes anything in PostgreSQL.
        self.commit().await?;
        Slot::temporary(self.cx).remove(&mut self.sql).await?;
        let mut has_unpublished = self.unpublish_others(None, UNPUBLISH_TIMEOUT_MS).await?;
        if !self.missing_snapshots().is_empty() {
            // Tables that were altered together get their columns before any of them leaves the last boundary.
            for index in 0..self.tables.len() {
                if self.is_streaming(&self.tables[index]) {
                    self.inspect(index).await?;
                }
            }
        }
        while !self.missing_snapshots().is_empty() {
            let index = snapshot::publish_next(self, server).await?;
            snapshot::take(self, server, index).await.map_err(|exit| exit.confine(index))?;
        }
        let mut stream = Stream::open(self).await?;
        loop {
            stream = stream.follow().await?;
            has_unpublished = has_unpublished || stream.task.unpublish_others(None, UNPUBLISH_TIMEOUT_MS).await?;
        }
    }

    /// The indexes of the running tables that need a snapshot.
    pub(super) fn missing_snapshots(&self) -> Vec<usize> {
        let is_missing = |table: &Table| !table.is_paused && !self.position.has_snapshot(table);
        (0..self.tables.len()).filter(|index| is_missing(&self.tables[*index])).collect()
    }

    /// Whether a table runs, and has its snapshot.
    pub(super) fn is_streaming(&self, table: &Table) -> bool {
        !table.is_paused && self.position.has_snapshot(table)
    }

    pub(super) fn streaming_tables(&self) -> Vec<&'a Table> {
        self.tables.iter().filter(|it| self.is_streaming(it)).collect()
    }

    pub(super) fn warn_of_skipped_changes(&self, index: usize, cause: &str) {
        let message = format!("its topic lacks some changes from before its next snapshot, because {cause}");
        self.cx.reporter.warn(self.tables[index].id, &message);
    }

    /// Gives up the changes of all tables.
    pub(super) fn forget_tables(&mut self, cause: &str) {
        let known = (0..self.tables.len()).filter(|index| self.position.index_of(&self.tables[*index]).is_some());
        known.for_each(|index| self.warn_of_skipped_changes(index, cause));
        self.position.tables.clear();
    }

    pub(super) async fn measure(&mut self) -> client::Result<Option<SlotStatus>> {
        self.slot.measure(self.cx, &mut self.sql, self.position.lsn).await
    }

    /// Ensures that the slot has every change that the tables of the position need.
    async fn check_position(&mut self) -> Result<Server> {
        let status = self.measure().await?;
        let mut replication = self.connect_for_replication().await?;
        let server = Server::identify(&mut replication).await?;
        let mut gap = server.adopt(&mut replication, &mut self.position).await?;
        gap = gap.or_else(|| self.slot.gap(status, self.position.lsn));
        gap = gap.or_else(|| self.slot.gap(status, self.position.lsn.min(self.position.resume_lsn())));
        if gap.is_none() && self.publication.oid(&mut self.sql).await? != Some(self.position.publication_oid) {
            gap = Some(format!("the publication {} was dropped or replaced", self.publication.name));
        }
        let Some(gap) = gap else { return Ok(server) };
        if let Some(table) = self.tables.iter().position(|it| self.is_streaming(it)) {
            return Err(Exit::Gap(table, gap));
        }
        if self.position.lsn > 0 && status.is_some_and(|it| it.is_active && it.confirmed_lsn > self.position.lsn) {
            let message = format!(
                "another client reads the replication slot {}, such as the cluster of which this one is a copy; stop \
                 that client, or create the table with a new connection",
                self.slot.name
            );
            return Err(api::Error::Transient(message).into());
        }
        self.forget_tables(&gap);
        self.position = Position::default();
        Ok(server)
    }

    pub(super) async fn connect_for_replication(&self) -> client::Result<Client> {
        let mut replication = Client::connect(self.cx, &self.config, Mode::Replication).await?;
        // A policy must fail a snapshot, and not filter it. The timeout ends a session that cannot
        // commit, which would otherwise block the server's shutdown.
        let settings = "SET row_security = off; SET wal_sender_timeout = '30s'";
        // In this form, a failure is not confined to one table.
        replication.simple_query(settings).await.map_err(api::Error::from)?;
        Ok(replication)
    }

    /// Reads the catalog, and checks that a table's topic still follows the table.
    pub(super) async fn inspect(&mut self, index: usize) -> Result<Capture> {
        let (table, stop) = (&self.tables[index], |reason: String| Exit::Stop(index, reason));
        if Publication::of(self.cx, table) != self.publication
            || Config::parse(&table.options)?.database != self.config.database
        {
            return Err(stop("all tables of a connection need the same database and 'publication.name'".to_owned()));
        }
        let capture = Capture::inspect(&mut self.sql, table, &self.publication).await?;
        if capture.is_err() {
            renames::check_table(self, index).await?;
        }
        let capture = capture.map_err(|reason| match reason.starts_with(UNENFORCED_KEY) {
            true => {
                let remedy =
                    format!("Restore that and run RESUME {} RESYNC, or drop the table and create it again", table.name);
                Exit::Halt(index, format!("{reason}. {remedy}"))
            }
            false => stop(reason),
        })?;
        renames::check_columns(self, index, &capture)?;
        evolution::check(self, index, &capture)?;
        self.cx.reporter.set_warning(table.id, "narrow columns", capture.narrow_columns(table).as_deref());
        if let Some(entry) = self.position.index_of(table).filter(|_| self.position.has_snapshot(table)) {
            let current = Fingerprint::read(self, index, &capture).await?;
            let stored = &mut self.position.tables[entry].fingerprint;
            if let Some(reason) = stored.check(&current, &capture, !table.primary_key.is_empty()).map_err(stop)? {
                return Err(Exit::Resync(index, reason));
            }
            if stored.has_partition_changes(&mut self.sql, &capture).await? {
                let reason = "a partition was attached, removed, truncated or rewritten";
                return Err(Exit::Resync(index, reason.to_owned()));
            }
            let remedy =
                capture.partitions.iter().any(|it| !it.has_full_identity).then(|| capture.identity_remedy(false));
            self.cx.reporter.set_warning(table.id, "replica identity", remedy.as_deref());
            *stored = current;
        }
        Ok(capture)
    }

    pub(super) async fn commit(&mut self) -> api::Result<()> {
        self.output.commit(self.position.encode_to_vec().into()).await
    }

    /// Keeps the tables of the position published, except one that stops.
    async fn unpublish_others(&mut self, stopped: Option<&Table>, lock_timeout_ms: u32) -> client::Result<bool> {
        let kept = self.position.tables.iter().filter(|it| stopped.is_none_or(|table| !it.belongs_to(table)));
        let oids: Vec<_> = kept.map(|it| it.fingerprint.oid).collect();
        self.publication.retain(&mut self.sql, &oids, lock_timeout_ms).await
    }

    /// Commits that the table needs a snapshot.
    async fn invalidate(&mut self, index: usize) -> api::Result<()> {
        match self.position.index_of(&self.tables[index]) {
            Some(entry) if self.output.has_level_6() => self.position.tables[entry].is_stale = true,
            Some(entry) => {
                self.warn_of_skipped_changes(index, "the cluster's feature level is below 6");
                self.position.tables.remove(entry);
            }
            None => {}
        }
        self.commit().await
    }

    /// Commits that the table needs a snapshot, and none of the changes before it.
    async fn forget(&mut self, table: &Table) -> api::Result<()> {
        self.position.tables.retain(|it| !it.belongs_to(table));
        self.commit().await
    }

    /// Writes the changes that a stale table has had so far.
    async fn read_backlog(&mut self, index: usize) -> api::Result<()> {
        let Some(status) = self.measure().await? else { return Ok(()) };
        loop {
            match stream::read_backlog(self, index, status.end_lsn).await {
                Ok(()) => return Ok(()),
                Err(Exit::Evolve) => return Err(api::Error::transient("a table gets other columns")),
                Err(Exit::Forget(other, reason)) => self.skip_paused(other, &reason).await?,
                Err(Exit::Error(error)) => match error.into() {
                    api::Error::Fatal(cause) => break self.warn_of_skipped_changes(index, &cause),
                    transient => return Err(transient),
                },
                Err(Exit::Stop(_, cause) | Exit::Halt(_, cause) | Exit::Resync(_, cause) | Exit::Gap(_, cause)) => {
                    break self.warn_of_skipped_changes(index, &cause);
                }
            }
        }
        Ok(())
    }

    async fn skip_paused(&mut self, index: usize, reason: &str) -> api::Result<()> {
        let tables = self.tables;
        self.cx.reporter.warn(tables[index].id, &format!("{reason}; RESUME takes a new snapshot"));
        self.forget(&tables[index]).await
    }

    async fn finish(&mut self, exit: Exit) -> api::Result<()> {
        let tables = self.tables;
        match exit {
            Exit::Error(error) => Err(error.into()),
            Exit::Evolve => Ok(()),
            Exit::Gap(index, reason) => {
                let remedy = format!("run RESUME {} RESYNC to take a new snapshot", tables[index].name);
                self.output.fail(index, &format!("{reason}; changes can be missing, so {remedy}")).await
            }
            Exit::Resync(index, reason) => {
                self.cx.reporter.warn(tables[index].id, &format!("{reason}, which causes a new snapshot"));
                self.invalidate(index).await
            }
            Exit::Forget(index, reason) => self.skip_paused(index, &reason).await,
            Exit::Halt(index, reason) => self.output.fail(index, &reason).await,
            Exit::Stop(index, reason) => {
                self.invalidate(index).await?;
                // After some changes, PostgreSQL refuses the application's updates of a published table.
                // If other tables run, they repeat the attempt.
                while !self.unpublish_others(Some(&tables[index]), URGENT_UNPUBLISH_TIMEOUT_MS).await?
                    && self.streaming_tables().is_empty()
                {
                    self.cx.reporter.retrying(&format!("{reason}; a lock in PostgreSQL keeps the table published"));
                }
                self.read_backlog(index).await?;
                self.forget(&tables[index]).await?;
                if self.position.tables.is_empty() {
                    self.slot.remove(&mut self.sql).await?;
                }
                let remedy = "takes a new snapshot; for incompatible columns, drop the table and create it again";
                self.output.fail(index, &format!("{reason}. RESUME {} {remedy}", tables[index].name)).await
            }
        }
    }
}
