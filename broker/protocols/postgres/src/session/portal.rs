//! A portal is a command with the values of its parameters. This module starts and resumes it.

use std::rc::Rc;

use leat_net::Permit;
use leat_sql_runtime::account::Reservation;
use leat_values::SqlState;
use leat_values::value::Value;
use tokio::sync::OwnedSemaphorePermit;

use super::Session;
use super::command::{Command, check_name};
use super::error::{Error, Result};
use super::limits::{PORTALS_MAX, check_count};
use super::parameters::Severity;
use super::response::{Column, Completion, Formats};
use super::rows::{Rows, Sink};
use super::statement::PreparedCommand;

pub(super) struct Portal {
    pub(super) prepared: Rc<PreparedCommand>,
    pub(super) columns: Option<Rc<[Column]>>,
    pub(super) formats: Formats,
    pub(super) state: State,
    /// Ascends, so that a rollback knows which portals are newer than its savepoint.
    pub(super) id: u64,
    /// It outlives its transaction, if that commits.
    pub(super) is_held: bool,
    /// A driver has opened it as a cursor object, which takes a short fetch for the end and hides notices:
    /// by describing a declared cursor (psycopg 3), or by a Sync between Bind and Execute (asyncpg).
    pub(super) expects_full_fetches: bool,
    /// `None` for the unnamed portal.
    memory: Option<(Reservation, OwnedSemaphorePermit)>,
    unnamed_values: Option<Permit>,
}

pub(super) enum State {
    Ready(Vec<Value>),
    Rows(Rows),
    /// A `FETCH`, which the row limit of an Execute message can suspend.
    Fetch {
        cursor: String,
        remaining: u64,
    },
    /// Has the completion until it is sent.
    Done(Option<Completion>),
}

impl State {
    pub(super) fn done(tag: impl Into<String>) -> State {
        State::Done(Some(Completion::Tag(tag.into())))
    }
}

impl Session<'_> {
    pub(super) fn new_portal(
        &mut self,
        name: &str,
        prepared: Rc<PreparedCommand>,
        values: Vec<Value>,
        formats: Formats,
    ) -> Result<Portal> {
        let (mut memory, mut unnamed_values) = (None, None);
        let value_bytes: usize = values.iter().map(Value::memory_bytes).sum();
        if name.is_empty() {
            self.portals.remove("");
            unnamed_values = self.limits.reserve_values(value_bytes)?;
        } else {
            check_name(name)?;
            if self.portals.contains_key(name) {
                return Err(Error::new(SqlState::DUPLICATE_CURSOR, format!("cursor \"{name}\" already exists")));
            }
            let count = self.portals.len() - usize::from(self.portals.contains_key(""));
            check_count(count, PORTALS_MAX, "portals and cursors", "CLOSE")?;
            let permit = self.limits.portals.clone().try_acquire_owned().map_err(|_| {
                Error::new(SqlState::OUT_OF_MEMORY, "the broker's sessions have too many open portals and cursors")
                    .with_hint("Close some, use another broker, or raise leat.memory.bytes.")
            })?;
            memory = Some((self.memory.reserve(name.len() + value_bytes + prepared.unreserved_bytes())?, permit));
        }
        let (id, columns) = (self.next_portal_id, self.columns(&prepared));
        self.next_portal_id += 1;
        Ok(Portal {
            prepared,
            columns,
            formats,
            state: State::Ready(values),
            id,
            is_held: false,
            expects_full_fetches: false,
            memory,
            unnamed_values,
        })
    }

    pub(super) fn portal(&self, name: &str) -> Result<&Portal> {
        self.portals.get(name).ok_or_else(|| missing_portal(name))
    }

    /// A portal that fails is not put back, which stops its query.
    pub(super) fn take_portal(&mut self, name: &str) -> Result<Portal> {
        self.portals.remove(name).ok_or_else(|| missing_portal(name))
    }

    /// Sends at most `limit` rows.
    pub(super) async fn run_portal(&mut self, portal: &mut Portal, limit: u64) -> Result<Completion> {
        if let State::Ready(values) = &mut portal.state {
            let values = std::mem::take(values);
            portal.state = match portal.prepared.command {
                Command::Sql(_) => State::Rows(self.start(portal.prepared.statement()?, values).await?),
                _ => Box::pin(self.start_command(&portal.prepared, values)).await?,
            };
        }
        let mut sink = Sink::Client(&portal.formats);
        match &mut portal.state {
            State::Rows(rows) => {
                if portal.memory.is_some() {
                    rows.exempt_from_query_limit();
                }
                rows.expects_full_fetches = portal.expects_full_fetches;
                let count = self.send_rows(rows, &mut sink, limit).await?;
                let completion = rows.completion(count);
                if rows.is_done() {
                    drop(portal.unnamed_values.take());
                }
                if portal.columns.is_none() {
                    portal.state = State::Done(None);
                }
                return Ok(completion);
            }
            State::Fetch { cursor, remaining } => {
                let count = Box::pin(self.advance(cursor, &mut sink, limit.min(*remaining))).await?;
                *remaining = match &self.portal(cursor)?.state {
                    // `FETCH ALL` ends only with its cursor.
                    State::Rows(rows) if *remaining == u64::MAX && !rows.is_done() => u64::MAX,
                    _ if count == limit => *remaining - count,
                    _ => 0,
                };
                return Ok(if *remaining > 0 {
                    Completion::Suspended
                } else {
                    Completion::Tag(format!("FETCH {count}"))
                });
            }
            State::Done(completion) => completion.take(),
            State::Ready(_) => None,
        }
        .ok_or_else(|| {
            Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, "the portal has already run: bind it again")
        })
    }

    async fn start_command(&mut self, prepared: &Rc<PreparedCommand>, values: Vec<Value>) -> Result<State> {
        let tag = match &prepared.command {
            Command::Empty | Command::Sql(_) => return Ok(State::Done(Some(Completion::Empty))),
            Command::Show(name) => return self.settings.show(name.as_deref()).map(State::Rows),
            Command::Fetch { name, direction, is_move } => return self.fetch(name, *direction, *is_move).await,
            Command::Copy { options, .. } => return self.copy(prepared.statement()?, values, options).await,
            Command::CopyFrom { relation, columns, options } => {
                return self.copy_from(relation, columns, options).await;
            }
            Command::Execute { name, .. } => {
                let (statement, values) = self.resolve(name, prepared, values).await?;
                return self.start(&statement, values).await.map(State::Rows);
            }
            Command::NoEffect { tag } => *tag,
            Command::Begin { modes, tag } => self.begin(modes).await.map(|()| *tag)?,
            Command::End { commits, chains } => self.end(*commits, *chains).await?,
            Command::Savepoint(name) => self.savepoint(name).map(|()| "SAVEPOINT")?,
            Command::Release(name) => self.transaction.release(name).map(|()| "RELEASE")?,
            Command::RollbackTo(name) => self.rollback_to(name).map(|()| "ROLLBACK")?,
            Command::Set { assignments, is_local, tag } => {
                if *is_local && self.transaction.is_single_statement() {
                    let message = "SET LOCAL and SET TRANSACTION have no effect outside of a transaction block";
                    self.notify(Severity::Warning, SqlState::NO_ACTIVE_SQL_TRANSACTION, message);
                }
                self.set(assignments, *is_local).await.map(|()| *tag)?
            }
            Command::ResetAll => self.reset_all().await.map(|()| "RESET")?,
            Command::DiscardAll => {
                self.transaction.refuse_in_block("DISCARD ALL")?;
                self.portals.clear();
                self.statements.retain(|name, _| name.is_empty());
                self.reset_all().await.map(|()| "DISCARD ALL")?
            }
            Command::Prepare { name, body, .. } => self.add_body(name, body, prepared).map(|()| "PREPARE")?,
            Command::Deallocate(Some(name)) => {
                self.statement(name)?;
                self.statements.remove(name);
                "DEALLOCATE"
            }
            Command::Deallocate(None) => {
                self.statements.retain(|name, _| name.is_empty());
                "DEALLOCATE ALL"
            }
            Command::Declare { name, is_binary, is_held, .. } => {
                let portal = self.new_portal(name, prepared.clone(), values, Formats::uniform(*is_binary))?;
                let cursor = Portal { columns: prepared.columns.clone(), is_held: *is_held, ..portal };
                self.declare(name, cursor).await.map(|()| "DECLARE CURSOR")?
            }
            Command::Close(Some(name)) => self.take_portal(name).map(|_| "CLOSE CURSOR")?,
            Command::Close(None) => {
                self.portals.clear();
                "CLOSE CURSOR ALL"
            }
        };
        Ok(State::done(tag))
    }
}

fn missing_portal(name: &str) -> Error {
    Error::new(SqlState::INVALID_CURSOR_NAME, format!("cursor \"{name}\" does not exist"))
        .with_hint("A portal or cursor ends with its transaction, unless it is declared WITH HOLD, and when it fails.")
}
