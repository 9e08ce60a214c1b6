//! A running statement. It is a task of its own, so `TERMINATE`, a revocation or the memory budget
//! can stop it while its client fetches nothing.

use std::rc::Rc;
use std::sync::Arc;

use leat_metadata::ErrorKind;
use leat_planner::compile::{DIALECT_SETTING, Dialect};
use leat_planner::notice::{Code, Notice};
use leat_planner::sql::StatementKind;
use leat_values::value::Value;
use tokio::task::JoinHandle;

use super::describe::RecentPlan;
use super::lookup::Attempt;
use super::slots::{EventReceiver, QuerySlots};
use super::{Columns, Connection, Kind, PendingWrites, Statement, rows};
use crate::{Event, EventSender, Failure, Script, ScriptError, boxed, script_memory, settings};

/// What a statement returns.
#[derive(Debug)]
pub enum Output {
    /// A query is authorized, and has fixed the offsets that it reads.
    Started,
    Row(Vec<Value>),
    /// Something that the user should know about the result.
    Notice(Notice),
    /// A routine message, which only the shell shows by default.
    Info(String),
    /// Rows for [`Connection::commit`].
    Writes(PendingWrites),
    /// A call of `set_config`.
    Parameter {
        name: String,
        value: Option<String>,
        is_local: bool,
    },
}

/// Dropping it stops a query, but not a change.
#[derive(Debug)]
pub struct Execution {
    connection: Connection,
    statement: Rc<Statement>,
    state: State,
    columns: Columns,
    /// The columns of the current result, if it is not the described one.
    further_columns: Option<Columns>,
    /// A `SELECT` waits for one of these, unless it is a cached lookup.
    pub query_slots: Option<Arc<QuerySlots>>,
}

#[derive(Debug)]
enum State {
    LookingUp(Attempt),
    Buffered(std::vec::IntoIter<Output>),
    Bound(Vec<Value>),
    Running(Arc<EventReceiver>, JoinHandle<Result<(), ScriptError>>),
    Done,
}

impl Execution {
    pub(super) fn new(connection: Connection, statement: Rc<Statement>, values: Vec<Value>) -> Execution {
        let columns = statement.columns.clone().unwrap_or_default();
        let state = Attempt::start(&connection, &statement, values).map_or_else(State::Bound, State::LookingUp);
        Execution { connection, statement, state, columns, further_columns: None, query_slots: None }
    }

    /// The columns to encode the rows with, from the first row on. They have the described types of
    /// PostgreSQL, but their scale and precision can depend on the parameters.
    pub fn columns(&self) -> Columns {
        self.columns.clone()
    }

    /// `None` once the statement has completed. It is cancel-safe.
    pub async fn next(&mut self) -> Result<Option<Output>, Failure> {
        loop {
            match &mut self.state {
                State::LookingUp(attempt) => match attempt.0.as_mut().await {
                    Ok((columns, outputs)) => {
                        (self.columns, self.state) = (columns, State::Buffered(outputs.into_iter()))
                    }
                    Err(values) => self.state = State::Bound(values),
                },
                State::Buffered(outputs) => return Ok(outputs.next()),
                State::Bound(values) => {
                    let (out, events) = self.connection.channel();
                    let events = match (&self.query_slots, &self.statement.parsed[0].kind) {
                        (Some(slots), StatementKind::Select(_)) => slots.admit(events).await?,
                        _ => EventReceiver::new(events, None),
                    };
                    let values = std::mem::take(values);
                    let (connection, statement) = (self.connection.clone(), self.statement.clone());
                    let task =
                        async move { out.meter.measure(boxed(run(&connection, &statement, values, &out))).await };
                    self.state = State::Running(events, tokio::task::spawn_local(task));
                }
                State::Running(events, task) => {
                    let Some(event) = events.recv().await else {
                        let result = task.await;
                        self.state = State::Done;
                        let result = result.map_err(|error| Failure::new(ErrorKind::Internal, error.to_string()))?;
                        return result.map(|()| None).map_err(ScriptError::into_failure);
                    };
                    if let Some(output) = self.convert(event).inspect_err(|_| self.state = State::Done)? {
                        return Ok(Some(output));
                    }
                }
                State::Done => return Ok(None),
            }
        }
    }

    fn convert(&mut self, event: Event) -> Result<Option<Output>, Failure> {
        let (syntax, has_op) = (&self.statement.parsed[0].kind, self.statement.has_op);
        Ok(match event {
            Event::Values { mut row, is_retraction } => {
                if has_op {
                    row.insert(0, Value::string(if is_retraction { "-" } else { "+" }));
                }
                Some(Output::Row(row))
            }
            Event::Row(row) => Some(match &self.further_columns {
                Some(columns) => Output::Notice(Notice::new(Code::Detail, rows::to_notice(columns, &row))),
                None => Output::Row(rows::from_json(&self.columns, &row)),
            }),
            Event::Columns(columns) => {
                let columns = rows::with_op(has_op, columns);
                match rows::are_alike(&self.columns, &columns) {
                    true => (self.columns, self.further_columns) = (columns, None),
                    false if matches!(syntax, StatementKind::Select(_)) => return Err(Failure::stale_plan()),
                    false => self.further_columns = Some(columns),
                }
                Some(Output::Started)
            }
            Event::Changelog if has_op => None,
            Event::Changelog | Event::Retract(_) => return Err(Failure::stale_plan()),
            Event::Notice(notice) => Some(Output::Notice(notice)),
            // In PostgreSQL, this statement would run only once.
            Event::Done(text) if matches!(syntax, StatementKind::InsertSelect { .. }) => {
                Some(Output::Notice(Notice::new(Code::Semantics, text)))
            }
            Event::Done(text) => Some(Output::Info(text)),
            Event::Writes(writes) => Some(Output::Writes(writes)),
            Event::Parameter { name, value, is_local } => Some(Output::Parameter { name, value, is_local }),
            Event::Setting(name, value) => {
                if name == DIALECT_SETTING {
                    self.connection.0.confirms_dialect.set(value.as_deref() == Some(Dialect::Postgres.name()));
                }
                let mut all = self.connection.settings();
                settings::set(&mut all, &name, value.as_ref());
                self.connection.set_settings(all);
                None
            }
            Event::Order(_) | Event::Progress { .. } => None,
            Event::Error(failure) => return Err(failure),
        })
    }
}

/// Plans the statement with its values as constants, and runs it.
async fn run(
    connection: &Connection,
    statement: &Rc<Statement>,
    values: Vec<Value>,
    out: &EventSender,
) -> Result<(), ScriptError> {
    let (pipelines, has_values) = (&*connection.0.pipelines, !values.is_empty());
    let _memory = script_memory::reserve(pipelines, statement.text()).await?;
    let parsed = statement.bind(pipelines, values)?;
    let is_reusable = |recent: &RecentPlan| !has_values || recent.plan.catalog.definitions.system().is_none();
    let plan = match RecentPlan::take(connection, statement).filter(is_reusable) {
        Some(RecentPlan { mut plan, notices, .. }) => {
            out.send_notices(notices).await?;
            if has_values {
                plan.settings.remove(leat_planner::compile::JOIN_ORDER_SETTING);
                plan.compiled = settings::compile(&pipelines.server, &plan.catalog, &parsed[0], &plan.settings, false)?;
            }
            Some(plan)
        }
        // The commit catches up, once for all rows.
        None if statement.kind == Kind::Insert => None,
        None => crate::catch_up(pipelines, out).await.map(|()| None)?,
    };
    let script = Script { settings: connection.settings(), ..Script::default() };
    crate::execute_statements(pipelines, &connection.0.session, &script, &parsed, plan, out).await
}
