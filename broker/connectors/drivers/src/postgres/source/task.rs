//! One run of a source: from its position, through the missing snapshots, to the stream.

use leat_connector_api::{self as api, Context, SourceOutput, Table};
use prost::Message as _;

use super::capture::Capture;
use super::fingerprint::Fingerprint;
use super::position::Position;
use super::publication::Publication;
use super::slot::{Server, Slot, SlotStatus};
use super::stream::Stream;
use super::{connect, snapshot};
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
    /// The table gets a new snapshot, as soon as it is not paused.
    Resync(usize, String),
    /// The slot cannot continue, so the table stops until `RESUME ... RESYNC`.
    Gap(usize, String),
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
    position.tables.retain(|it| tables.iter().any(|table| it.belongs_to(table)));
    for table in tables {
        cx.reporter.snapshotting(table.id, !table.is_paused && position.index_of(table).is_none());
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
        let mut has_unpublished = self.unpublish_others(UNPUBLISH_TIMEOUT_MS).await?;
        while !self.missing_snapshots().is_empty() {
            let index = snapshot::publish_next(self, server).await?;
            snapshot::take(self, server, index).await.map_err(|exit| exit.confine(index))?;
        }
        let mut stream = Stream::open(self).await?;
        loop {
            stream = stream.follow().await?;
            has_unpublished = has_unpublished || stream.task.unpublish_others(UNPUBLISH_TIMEOUT_MS).await?;
        }
    }

    /// The indexes of the running tables that need a snapshot.
    pub(super) fn missing_snapshots(&self) -> Vec<usize> {
        let is_missing = |table: &Table| !table.is_paused && self.position.index_of(table).is_none();
        (0..self.tables.len()).filter(|index| is_missing(&self.tables[*index])).collect()
    }

    /// The running tables that have their snapshots.
    pub(super) fn streaming_tables(&self) -> Vec<&'a Table> {
        self.tables.iter().filter(|it| !it.is_paused && self.position.index_of(it).is_some()).collect()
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
        if gap.is_none() && self.publication.oid(&mut self.sql).await? != Some(self.position.publication_oid) {
            gap = Some(format!("the publication {} was dropped or replaced", self.publication.name));
        }
        let Some(gap) = gap else { return Ok(server) };
        if let Some(table) = self.tables.iter().position(|it| !it.is_paused && self.position.index_of(it).is_some()) {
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
        let capture = Capture::inspect(&mut self.sql, table, &self.publication).await?.map_err(stop)?;
        if let Some(entry) = self.position.index_of(table) {
            let current = Fingerprint::read(&mut self.sql, &capture, &self.publication).await?;
            let stored = &mut self.position.tables[entry].fingerprint;
            stored.check(&current, &capture).map_err(stop)?;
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

    async fn unpublish_others(&mut self, lock_timeout_ms: u32) -> client::Result<bool> {
        let oids: Vec<_> = self.position.tables.iter().map(|it| it.fingerprint.oid).collect();
        self.publication.retain(&mut self.sql, &oids, lock_timeout_ms).await
    }

    /// Commits that the table needs a snapshot.
    async fn invalidate(&mut self, table: &Table) -> api::Result<()> {
        self.position.tables.retain(|it| !it.belongs_to(table));
        self.commit().await
    }

    async fn finish(&mut self, exit: Exit) -> api::Result<()> {
        let tables = self.tables;
        match exit {
            Exit::Error(error) => Err(error.into()),
            Exit::Gap(index, reason) => {
                let remedy = format!("run RESUME {} RESYNC to take a new snapshot", tables[index].name);
                self.output.fail(index, &format!("{reason}; changes can be missing, so {remedy}")).await
            }
            Exit::Resync(index, reason) => {
                self.cx.reporter.warn(tables[index].id, &format!("{reason}, which causes a new snapshot"));
                self.invalidate(&tables[index]).await
            }
            Exit::Stop(index, reason) => {
                self.invalidate(&tables[index]).await?;
                // After some changes, PostgreSQL refuses the application's updates of a published table.
                // If other tables run, they repeat the attempt.
                while !self.unpublish_others(URGENT_UNPUBLISH_TIMEOUT_MS).await? && self.streaming_tables().is_empty() {
                    self.cx.reporter.retrying(&format!("{reason}; a lock in PostgreSQL keeps the table published"));
                }
                if self.position.tables.is_empty() {
                    self.slot.remove(&mut self.sql).await?;
                }
                let remedy = "takes a new snapshot; for other columns, drop the table and create it again";
                self.output.fail(index, &format!("{reason}. RESUME {} {remedy}", tables[index].name)).await
            }
        }
    }
}
