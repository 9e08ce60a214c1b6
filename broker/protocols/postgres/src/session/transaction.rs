//! Transactions. Inserted rows stay in the session until the commit, so a rollback has nothing to
//! undo in a log. A block refuses any read that would miss its rows, and the changes that cannot be
//! reversed. An implicit transaction writes its rows early instead.

use leat_sql::prepared::{Kind, PendingWrites, Statement};
use leat_sql_runtime::account::Reservation;
use leat_values::SqlState;
use pgwire::messages::response::TransactionStatus;

use super::Session;
use super::command::{Assignment, Command};
use super::error::{Error, Result};
use super::limits::{SAVEPOINTS_MAX, check_count};
use super::parameters::Severity;
use super::settings::Snapshot;

pub(super) struct Transaction {
    status: TransactionStatus,
    start: Savepoint,
    savepoints: Vec<(String, Savepoint, Reservation)>,
    writes: Vec<PendingWrites>,
    /// One for each of `writes`.
    reservations: Vec<Reservation>,
    /// The current Query message has more than one.
    pub(super) has_several_statements: bool,
    /// It has changed something that a rollback does not undo.
    pub(super) has_lasting_changes: bool,
}

#[derive(Clone)]
struct Savepoint {
    settings: Snapshot,
    next_portal_id: u64,
    writes: usize,
}

impl Transaction {
    pub(super) fn new(settings: Snapshot, next_portal_id: u64) -> Transaction {
        Transaction {
            status: TransactionStatus::Idle,
            start: Savepoint { settings, next_portal_id, writes: 0 },
            savepoints: Vec::new(),
            writes: Vec::new(),
            reservations: Vec::new(),
            has_several_statements: false,
            has_lasting_changes: false,
        }
    }

    pub(super) fn status(&self) -> TransactionStatus {
        self.status
    }

    /// Whether it began with `BEGIN`.
    pub(super) fn is_block(&self) -> bool {
        self.status != TransactionStatus::Idle
    }

    pub(super) fn is_single_statement(&self) -> bool {
        !self.is_block() && !self.has_several_statements
    }

    /// A failed block accepts only the commands that leave that state.
    pub(super) fn admit(&self, command: &Command) -> Result<()> {
        let is_allowed = matches!(command, Command::End { .. } | Command::RollbackTo(_) | Command::Empty);
        if is_allowed || self.status != TransactionStatus::Error {
            return Ok(());
        }
        let message = "current transaction is aborted, commands ignored until end of transaction block";
        Err(Error::new(SqlState::IN_FAILED_SQL_TRANSACTION, message))
    }

    pub(super) fn refuse_in_block(&self, command: &str) -> Result<()> {
        if !self.is_block() {
            return Ok(());
        }
        let error =
            Error::new(SqlState::ACTIVE_SQL_TRANSACTION, format!("{command} cannot run inside a transaction block"));
        Err(error.with_hint(
            "ROLLBACK could not undo it. Turn on autocommit: autocommit=True in psycopg, \
             isolation_level=\"AUTOCOMMIT\" in SQLAlchemy.",
        ))
    }

    fn require_block(&self, command: &str) -> Result<()> {
        if self.is_block() {
            return Ok(());
        }
        Err(Error::new(
            SqlState::NO_ACTIVE_SQL_TRANSACTION,
            format!("{command} can only be used in transaction blocks"),
        ))
    }

    fn find_savepoint(&self, name: &str, command: &str) -> Result<usize> {
        self.require_block(command)?;
        self.savepoints.iter().rposition(|(other, ..)| other == name).ok_or_else(|| {
            Error::new(SqlState::INVALID_SAVEPOINT_SPECIFICATION, format!("savepoint \"{name}\" does not exist"))
        })
    }

    pub(super) fn release(&mut self, name: &str) -> Result<()> {
        let index = self.find_savepoint(name, "RELEASE SAVEPOINT")?;
        self.savepoints.truncate(index);
        Ok(())
    }
}

impl Session<'_> {
    pub(super) async fn begin(&mut self, modes: &[Assignment]) -> Result<()> {
        if self.transaction.is_block() {
            self.notify(
                Severity::Warning,
                SqlState::ACTIVE_SQL_TRANSACTION,
                "there is already a transaction in progress",
            );
        }
        self.set(modes, true).await?;
        self.transaction.status = TransactionStatus::Transaction;
        Ok(())
    }

    /// Runs `COMMIT` or `ROLLBACK`, and returns which of them took effect.
    pub(super) async fn end(&mut self, commits: bool, chains: bool) -> Result<&'static str> {
        if chains {
            self.transaction.require_block("AND CHAIN")?;
        } else if !self.transaction.is_block() {
            self.notify(Severity::Warning, SqlState::NO_ACTIVE_SQL_TRANSACTION, "there is no transaction in progress");
        }
        let modes = chains.then(|| self.settings.transaction_modes());
        let commits = commits && self.transaction.status != TransactionStatus::Error;
        // A commit that fails ends the block too.
        self.transaction.status = TransactionStatus::Idle;
        if commits {
            self.commit_implicit().await?;
        } else {
            self.abort();
        }
        if let Some(modes) = modes {
            self.begin(&modes).await?;
        }
        Ok(if commits { "COMMIT" } else { "ROLLBACK" })
    }

    /// Commits unless a block is open.
    pub(super) async fn commit_implicit(&mut self) -> Result<()> {
        if !self.transaction.is_block() {
            self.write().await?;
            self.settings.commit(&self.connection);
            self.start_transaction();
        }
        Ok(())
    }

    /// Marks a block as failed, or rolls an implicit transaction back.
    pub(super) fn abort(&mut self) {
        if self.transaction.is_block() {
            self.transaction.status = TransactionStatus::Error;
            let latest =
                self.transaction.savepoints.last().map_or(&self.transaction.start, |(_, savepoint, _)| savepoint);
            // No command can get at the later rows and portals again.
            return self.discard_since(&latest.clone());
        }
        if self.transaction.has_lasting_changes {
            let message = "earlier statements have written rows or changed definitions, and are not rolled back";
            self.notify(Severity::Warning, SqlState::WARNING, message);
        }
        self.restore(self.transaction.start.clone());
        self.start_transaction();
    }

    fn start_transaction(&mut self) {
        self.portals.retain(|_, portal| portal.is_held);
        self.transaction = Transaction::new(self.settings.snapshot(), self.next_portal_id);
    }

    pub(super) fn savepoint(&mut self, name: &str) -> Result<()> {
        self.transaction.require_block("SAVEPOINT")?;
        check_count(self.transaction.savepoints.len(), SAVEPOINTS_MAX, "savepoints", "RELEASE")?;
        let memory = self.memory.reserve(name.len() + size_of::<(String, Savepoint, Reservation)>())?;
        let (settings, writes) = (self.settings.snapshot(), self.transaction.writes.len());
        let savepoint = Savepoint { settings, next_portal_id: self.next_portal_id, writes };
        self.transaction.savepoints.push((name.to_owned(), savepoint, memory));
        Ok(())
    }

    pub(super) fn rollback_to(&mut self, name: &str) -> Result<()> {
        let index = self.transaction.find_savepoint(name, "ROLLBACK TO SAVEPOINT")?;
        self.transaction.savepoints.truncate(index + 1);
        self.restore(self.transaction.savepoints[index].1.clone());
        self.transaction.status = TransactionStatus::Transaction;
        Ok(())
    }

    fn restore(&mut self, savepoint: Savepoint) {
        self.discard_since(&savepoint);
        self.settings.restore(&self.connection, savepoint.settings);
    }

    fn discard_since(&mut self, savepoint: &Savepoint) {
        self.transaction.writes.truncate(savepoint.writes);
        self.transaction.reservations.truncate(savepoint.writes);
        self.portals.retain(|_, portal| portal.id < savepoint.next_portal_id);
    }

    /// Precedes every statement of the planner.
    pub(super) async fn join_transaction(&mut self, statement: &Statement) -> Result<()> {
        if matches!(statement.kind(), Kind::Insert | Kind::Change) && self.settings.current().is_read_only {
            let message = format!("cannot execute {} in a read-only transaction", statement.tag());
            return Err(Error::new(SqlState::READ_ONLY_SQL_TRANSACTION, message));
        }
        if statement.kind() == Kind::Change {
            // Tools create tables and views within a block.
            let tag = statement.tag();
            if !statement.is_reversible() || !self.transaction.writes.is_empty() {
                self.transaction.refuse_in_block(tag)?;
            } else if self.transaction.is_block() && !self.transaction.has_lasting_changes {
                let message = format!("{tag} takes effect at once, and ROLLBACK does not undo it");
                self.notify(Severity::Warning, SqlState::WARNING, &message);
            }
            return self.write().await;
        }
        if self.transaction.writes.is_empty() {
            return Ok(());
        }
        match self.connection.affected_relation(statement, &self.transaction.writes) {
            None => Ok(()),
            Some(name) if self.transaction.is_block() => {
                let message =
                    format!("cannot read \"{name}\" while this transaction has uncommitted rows that affect it");
                Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message)
                    .with_hint("Inserted rows are written at COMMIT. Commit before reading, or turn on autocommit."))
            }
            Some(_) => self.write().await,
        }
    }

    pub(super) async fn buffer(&mut self, writes: PendingWrites) -> Result<()> {
        let bytes = writes.bytes() + size_of::<(PendingWrites, Reservation)>();
        let reservation = match self.memory.reserve(bytes) {
            Err(_) if !self.transaction.is_block() => self.write().await.map(|()| self.memory.charge(bytes)),
            reservation => reservation,
        };
        self.transaction.reservations.push(reservation?);
        self.transaction.writes.push(writes);
        Ok(())
    }

    /// Appends the buffered rows. Only the end of the connection interrupts this, since the outcome would be unknown.
    async fn write(&mut self) -> Result<()> {
        if self.transaction.writes.is_empty() {
            return Ok(());
        }
        let _reservations = std::mem::take(&mut self.transaction.reservations);
        self.client.set_committing(true);
        let result = Box::pin(self.connection.commit(std::mem::take(&mut self.transaction.writes))).await;
        self.client.set_committing(false);
        result?;
        self.transaction.has_lasting_changes = true;
        Ok(())
    }
}
