//! Runs a statement, and passes its rows on no faster than the client reads them.

use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;

use futures_util::FutureExt;
use leat_sql::prepared::{Execution, Kind, Output, Statement};
use leat_values::SqlState;
use leat_values::value::Value;
use tokio::time::Instant;

use super::Session;
use super::client::expiry;
use super::copy::CopyWriter;
use super::error::Result;
use super::parameters::Severity;
use super::response::{Column, Completion, Formats, put_message, put_row};

/// How long a fetch from a query without end waits for more rows after its first.
const LINGER: Duration = Duration::from_millis(250);

const ENDLESS_NOTICE: &str = "This query runs until it is canceled, and most clients show no rows before the end. \
                              Read it with a cursor and FETCH n, or with COPY (...) TO STDOUT, or add a LIMIT.";
const SHORT_FETCH_NOTICE: &str = "This query has no end, so a fetch returns the rows that have arrived. \
                                  If the client stops at a short result, SET partial_fetch = off.";
const FULL_FETCH_NOTICE: &str = "This query has no end, and the fetch waits for all the rows that it has requested. \
                                 To get them sooner, fetch fewer, or SET partial_fetch = on.";

/// A result that is being read.
#[derive(Default)]
pub(super) struct Rows {
    /// `None` for `SHOW`.
    pub(super) statement: Option<Rc<Statement>>,
    /// `None` once the statement has ended.
    execution: Option<Execution>,
    queue: VecDeque<Vec<Value>>,
    /// Known from the first row on.
    columns: Option<Rc<[Column]>>,
    /// The number of rows that have been passed on.
    pub(super) position: u64,
    inserted_rows: usize,
    is_started: bool,
    has_fetch_notice: bool,
    /// Copied from the portal.
    pub(super) expects_full_fetches: bool,
}

impl Rows {
    pub(super) fn constant(columns: Rc<[Column]>, queue: VecDeque<Vec<Value>>) -> Rows {
        Rows { columns: Some(columns), queue, ..Rows::default() }
    }

    pub(super) fn is_done(&self) -> bool {
        self.execution.is_none() && self.queue.is_empty()
    }

    /// For named portals and cursors, which have a limit of their own.
    pub(super) fn exempt_from_query_limit(&mut self) {
        if let Some(execution) = &mut self.execution {
            execution.query_slots = None;
        }
    }

    fn kind(&self) -> Kind {
        self.statement.as_ref().map_or(Kind::Query, |statement| statement.kind())
    }

    fn is_endless(&self) -> bool {
        self.statement.as_ref().is_some_and(|statement| statement.kind() == Kind::Continuous && !statement.has_limit())
    }

    pub(super) fn completion(&self, count: u64) -> Completion {
        match self.statement.as_ref().map_or("SHOW", |statement| statement.tag()) {
            _ if !self.is_done() => Completion::Suspended,
            "SELECT" => Completion::Tag(format!("SELECT {count}")),
            "INSERT" => Completion::Tag(format!("INSERT 0 {}", self.inserted_rows)),
            tag => Completion::Tag(tag.to_owned()),
        }
    }
}

pub(super) enum Sink<'a> {
    Client(&'a Formats),
    Copy(CopyWriter<'a>),
    Nowhere,
}

impl Session<'_> {
    /// Starts a query, or runs any other statement to its end.
    pub(super) async fn start(&mut self, statement: &Rc<Statement>, values: Vec<Value>) -> Result<Rows> {
        self.client.proceed().await?;
        self.join_transaction(statement).await?;
        if statement.lists_session_objects {
            self.publish_objects();
        }
        let mut execution = self.connection.execute(statement, values);
        execution.query_slots = Some(self.limits.queries.clone());
        let mut rows = Rows { statement: Some(statement.clone()), execution: Some(execution), ..Rows::default() };
        while rows.execution.is_some() && !matches!(statement.kind(), Kind::Query | Kind::Continuous) {
            self.step(&mut rows, None).await?;
        }
        match statement.kind() {
            Kind::Change => self.transaction.has_lasting_changes = true,
            Kind::Setting => self.settings.adopt(&self.connection, &self.memory)?,
            _ => {}
        }
        // Tools that create a materialized view in a block expect its rows afterwards.
        if let Some(text) = statement.refresh_text().filter(|_| self.transaction.is_block()) {
            let refresh = self.compile_derived(text).await?;
            Box::pin(self.first_row(&refresh, Vec::new())).await?;
        }
        Ok(rows)
    }

    /// Waits until the query has fixed the offsets that it reads.
    pub(super) async fn wait_until_started(&mut self, rows: &mut Rows) -> Result<()> {
        while !rows.is_started && rows.queue.is_empty() && !rows.is_done() {
            self.step(rows, None).await?;
        }
        Ok(())
    }

    pub(super) async fn first_row(
        &mut self,
        query: &Rc<Statement>,
        values: Vec<Value>,
    ) -> Result<(Vec<Value>, Rc<[Column]>)> {
        let mut rows = self.start(query, values).await?;
        while rows.queue.is_empty() && !rows.is_done() {
            self.step(&mut rows, None).await?;
        }
        Ok(rows.queue.pop_front().zip(rows.columns).unwrap_or_default())
    }

    /// Passes at most `limit` rows to the sink, and returns their number.
    pub(super) async fn send_rows(&mut self, rows: &mut Rows, sink: &mut Sink<'_>, limit: u64) -> Result<u64> {
        let is_endless = rows.is_endless() && matches!(sink, Sink::Client(_));
        if is_endless && limit == u64::MAX {
            self.notify(Severity::Notice, SqlState::SUCCESSFUL_COMPLETION, ENDLESS_NOTICE);
        }
        let allows_partial = self.settings.current().partial_fetch.unwrap_or(!rows.expects_full_fetches);
        let (mut count, mut deadline) = (0, None);
        while count < limit && !rows.is_done() {
            self.client.proceed().await?;
            if rows.queue.is_empty() && !self.step(rows, deadline).await? {
                if !std::mem::replace(&mut rows.has_fetch_notice, true) {
                    let notice = if allows_partial { SHORT_FETCH_NOTICE } else { FULL_FETCH_NOTICE };
                    self.notify(Severity::Notice, SqlState::SUCCESSFUL_COMPLETION, notice);
                }
                if allows_partial {
                    break;
                }
                deadline = None;
            }
            let (Some(row), Some(columns)) = (rows.queue.pop_front(), &rows.columns) else { continue };
            let (out, style) = (self.client.socket.buffer(), &self.settings.current().style);
            match sink {
                Sink::Client(formats) => put_message(out, b'D', |out| put_row(out, &row, columns, formats, style))?,
                Sink::Copy(writer) => writer.put_row(out, &row, columns, style)?,
                Sink::Nowhere => {}
            }
            rows.position += 1;
            count += 1;
            if is_endless && limit < u64::MAX {
                deadline.get_or_insert_with(|| Instant::now() + LINGER);
            }
        }
        Ok(count)
    }

    /// Handles the statement's next output. Returns `false` if there was none by the deadline.
    async fn step(&mut self, rows: &mut Rows, deadline: Option<Instant>) -> Result<bool> {
        let kind = rows.kind();
        let Some(execution) = &mut rows.execution else { return Ok(true) };
        let available = execution.next().now_or_never();
        let output = match available {
            Some(output) => output,
            // These cannot be stopped, so the client has to learn their outcome.
            None if matches!(kind, Kind::Change | Kind::Setting) => execution.next().await,
            None => {
                if kind == Kind::Continuous {
                    self.client.flush().await?;
                }
                tokio::select! {
                    biased;
                    output = self.client.wait(execution.next()) => output?,
                    () = expiry(deadline) => return Ok(false),
                }
            }
        };
        match output? {
            None => rows.execution = None,
            Some(Output::Started) => rows.is_started = true,
            Some(Output::Row(row)) => {
                rows.columns.get_or_insert_with(|| execution.columns());
                rows.queue.push_back(row);
            }
            Some(Output::Notice(notice)) => self.send_notice(&notice),
            Some(Output::Info(text)) => self.notify(Severity::Debug, SqlState::SUCCESSFUL_COMPLETION, &text),
            Some(Output::Writes(writes)) => {
                rows.inserted_rows += writes.rows();
                self.buffer(writes).await?;
            }
            Some(Output::Parameter { name, value, is_local }) => self.set(&[(name, value)], is_local).await?,
        }
        Ok(true)
    }
}
