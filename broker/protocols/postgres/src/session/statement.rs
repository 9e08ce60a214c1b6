//! Prepared statements, which Parse messages and `PREPARE` create in one namespace.

use std::borrow::Cow;
use std::ops::Range;
use std::rc::Rc;

use bytes::BytesMut;
use leat_planner::compile::{ClientInfo, CursorInfo, StatementInfo};
use leat_sql::Failure;
use leat_sql::prepared::{Kind, Statement, are_alike};
use leat_sql_runtime::account::Reservation;
use leat_values::SqlState;
use leat_values::postgres::PgType;
use leat_values::value::Value;

use super::Session;
use super::command::{Command, Sql, check_name, split, without_nested_comments};
use super::error::{Error, Result};
use super::limits::{STATEMENTS_MAX, UNRESERVED_BYTES_MAX, check_count};
use super::response::Column;
use crate::encoding::{Format, decode, encode};

/// An idle session keeps only the text and the types of a larger unnamed statement.
const UNNAMED_BYTES_MAX: usize = 1 << 20;

pub(super) struct PreparedCommand {
    pub(super) command: Command,
    text: String,
    /// It is the body of a `PREPARE`.
    is_from_sql: bool,
    pub(super) parameters: Vec<PgType>,
    /// The statement that the command is or contains.
    statement: Option<Rc<Statement>>,
    /// `statement` was dropped to free its memory.
    is_evicted: bool,
    /// The columns of `statement`, or of `SHOW`.
    pub(super) columns: Option<Rc<[Column]>>,
    /// Empty for the unnamed statement.
    memory: Option<Reservation>,
    bytes: usize,
}

impl PreparedCommand {
    fn new(
        text: &str,
        command: Command,
        statement: Option<Rc<Statement>>,
        types: &[Option<PgType>],
    ) -> PreparedCommand {
        let parameters = match statement.as_ref().filter(|_| !matches!(command, Command::Prepare { .. })) {
            Some(statement) => statement.parameters().to_vec(),
            None => types.iter().map(|pg_type| pg_type.unwrap_or(PgType::TEXT)).collect(),
        };
        let columns = match &command {
            Command::Show(name) => Some(super::settings::show_columns(name.as_deref())),
            _ => statement.as_ref().and_then(|statement| statement.columns()).map(Rc::from),
        };
        let bytes = size_of::<PreparedCommand>()
            + 2 * text.len()
            + size_of_val(parameters.as_slice())
            + columns.as_deref().map_or(0, size_of_val)
            + statement.as_ref().map_or(0, |statement| statement.memory_bytes());
        PreparedCommand {
            command,
            text: text.to_owned(),
            is_from_sql: false,
            parameters,
            statement,
            is_evicted: false,
            columns,
            memory: None,
            bytes,
        }
    }

    pub(super) fn statement(&self) -> Result<&Rc<Statement>> {
        self.statement
            .as_ref()
            .ok_or_else(|| Error::new(SqlState::WRONG_OBJECT_TYPE, "expected a query, not a session command"))
    }

    /// The memory that a portal has to reserve to keep the command.
    pub(super) fn unreserved_bytes(&self) -> usize {
        if self.memory.is_some() { 0 } else { self.bytes }
    }
}

impl Session<'_> {
    pub(super) async fn prepare(
        &mut self,
        text: &str,
        range: Option<Range<usize>>,
        types: &[Option<PgType>],
    ) -> Result<PreparedCommand> {
        let command = range.clone().map_or(Ok(Command::Empty), |range| Command::parse(text, range))?;
        self.transaction.admit(&command)?;
        let statement = match &command {
            Command::Sql(sql) | Command::Execute { arguments: Some(sql), .. } => {
                Some(self.compile(text, sql, types).await?)
            }
            Command::Declare { query, .. } | Command::Copy { query, .. } => {
                let statement = self.compile(text, query, types).await?;
                if statement.columns().is_none() || !matches!(statement.kind(), Kind::Query | Kind::Continuous) {
                    return Err(Error::new(
                        SqlState::SYNTAX_ERROR,
                        format!("expected a query, not {}", statement.tag()),
                    ));
                }
                Some(statement)
            }
            Command::Prepare { types, body, .. } => {
                let mut declared = Vec::new();
                if let Some(types) = types {
                    let query = self.compile(text, types, &[]).await?;
                    declared.extend(query.columns().unwrap_or_default().iter().map(|(_, it)| Some(it.pg_type())));
                }
                Some(self.compile(text, body, &declared).await?)
            }
            _ => None,
        };
        Ok(PreparedCommand::new(&text[range.unwrap_or_default()], command, statement, types))
    }

    async fn compile(&mut self, text: &str, sql: &Sql, types: &[Option<PgType>]) -> Result<Rc<Statement>> {
        let source = source_of(text, sql);
        let result = self.client.wait(Box::pin(self.connection.prepare(&source, types))).await?;
        result.map_err(|failure| locate(failure, text, sql))
    }

    /// Prepares a statement that the client has not written.
    pub(super) async fn compile_derived(&mut self, text: String) -> Result<Rc<Statement>> {
        self.compile("", &Sql::Derived(text), &[]).await
    }

    /// Finds a syntax error in any statement of a text, before the first one changes something.
    pub(super) async fn check_syntax(&mut self, text: &str) -> Result<()> {
        for range in split(text) {
            self.client.proceed().await?;
            let sql = match Command::parse(text, range) {
                Ok(
                    Command::Sql(sql)
                    | Command::Execute { arguments: Some(sql), .. }
                    | Command::Declare { query: sql, .. }
                    | Command::Copy { query: sql, .. }
                    | Command::Prepare { body: sql, .. },
                ) => sql,
                Err(error) if error.state == SqlState::SYNTAX_ERROR => return Err(error),
                _ => continue,
            };
            let source = source_of(text, &sql);
            let result = self.client.wait(self.connection.check_syntax(&source)).await?;
            result.map_err(|failure| locate(failure, text, &sql))?;
        }
        Ok(())
    }

    /// The columns of the DataRow messages that a command sends.
    pub(super) fn columns(&self, prepared: &PreparedCommand) -> Option<Rc<[Column]>> {
        match &prepared.command {
            Command::Sql(_) | Command::Show(_) => prepared.columns.clone(),
            Command::Execute { name, .. } => self.statements.get(name)?.columns.clone(),
            Command::Fetch { name, is_move: false, .. } => self.portals.get(name)?.columns.clone(),
            _ => None,
        }
    }

    pub(super) fn statement(&self, name: &str) -> Result<&Rc<PreparedCommand>> {
        self.statements.get(name).ok_or_else(|| {
            Error::new(SqlState::INVALID_SQL_STATEMENT_NAME, format!("prepared statement \"{name}\" does not exist"))
        })
    }

    pub(super) fn add_statement(&mut self, name: String, mut prepared: PreparedCommand) -> Result<()> {
        if !name.is_empty() {
            check_name(&name)?;
            if self.statements.contains_key(&name) {
                let message = format!("prepared statement \"{name}\" already exists");
                return Err(Error::new(SqlState::DUPLICATE_PREPARED_STATEMENT, message));
            }
            let count = self.statements.len() - usize::from(self.statements.contains_key(""));
            check_count(count, STATEMENTS_MAX, "prepared statements", "DEALLOCATE")?;
            prepared.memory = Some(self.memory.reserve(name.len() + prepared.bytes)?);
        }
        self.statements.insert(name, Rc::new(prepared));
        Ok(())
    }

    /// Frees a large syntax tree, which each connection of a pool would otherwise keep after a bulk insert.
    /// A smaller one stays if there is memory for it.
    pub(super) fn evict_unnamed_statement(&mut self) {
        self.unnamed_statement_memory = None;
        if let Some(prepared) = self.statements.get_mut("")
            && prepared.bytes > UNRESERVED_BYTES_MAX
            && prepared.statement.is_some()
        {
            if prepared.bytes <= UNNAMED_BYTES_MAX
                && let Ok(memory) = self.memory.reserve(prepared.bytes)
            {
                self.unnamed_statement_memory = Some(memory);
                return;
            }
            let types = Vec::from_iter(prepared.parameters.iter().copied().map(Some));
            let Ok(command) = Command::parse(&prepared.text, 0..prepared.text.len()) else { return };
            let evicted = PreparedCommand::new(&prepared.text, command, None, &types);
            *prepared = Rc::new(PreparedCommand { columns: prepared.columns.clone(), is_evicted: true, ..evicted });
            self.connection.discard_recent_plan();
        }
    }

    /// The statement for a Bind message, which is prepared again if it was evicted.
    pub(super) async fn load_statement(&mut self, name: &str) -> Result<Rc<PreparedCommand>> {
        let old = self.statement(name)?.clone();
        if !old.is_evicted {
            return Ok(old);
        }
        let types = Vec::from_iter(old.parameters.iter().copied().map(Some));
        let new = Rc::new(Box::pin(self.prepare(&old.text, Some(0..old.text.len()), &types)).await?);
        if !are_alike(old.columns.as_deref().unwrap_or_default(), new.columns.as_deref().unwrap_or_default()) {
            return Err(leat_sql::Failure::stale_plan().into());
        }
        self.statements.insert(name.to_owned(), new.clone());
        Ok(new)
    }

    /// Runs `PREPARE`.
    pub(super) fn add_body(&mut self, name: &str, body: &Sql, prepare: &PreparedCommand) -> Result<()> {
        let prepared = PreparedCommand::new(&prepare.text, Command::Sql(body.clone()), prepare.statement.clone(), &[]);
        self.add_statement(name.to_owned(), PreparedCommand { is_from_sql: true, ..prepared })
    }

    /// Supplies the rows of `pg_cursors` and `pg_prepared_statements`.
    pub(super) fn publish_objects(&self) {
        let cursors = self.portals.iter().map(|(name, portal)| CursorInfo {
            name: name.clone(),
            text: portal.prepared.text.clone(),
            is_held: portal.is_held,
            is_binary: matches!(portal.prepared.command, Command::Declare { is_binary: true, .. }),
        });
        let statements = self.statements.iter().filter(|(name, _)| !name.is_empty()).map(|(name, it)| StatementInfo {
            name: name.clone(),
            text: it.text.clone(),
            parameters: it.parameters.clone(),
            is_from_sql: it.is_from_sql,
        });
        let client = ClientInfo::clone(&self.connection.client());
        self.connection.set_client(ClientInfo {
            cursors: cursors.collect(),
            statements: statements.collect(),
            ..client
        });
    }

    /// The statement that `EXECUTE` names, and the values of its parameters.
    pub(super) async fn resolve(
        &mut self,
        name: &str,
        execute: &PreparedCommand,
        values: Vec<Value>,
    ) -> Result<(Rc<Statement>, Vec<Value>)> {
        let target = self.statement(name)?.clone();
        if !matches!(target.command, Command::Sql(_)) {
            let message = format!("prepared statement \"{name}\" is a session command, which needs an Execute message");
            return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        let (row, columns) = match &execute.statement {
            Some(arguments) => self.first_row(arguments, values).await?,
            None => Default::default(),
        };
        if row.len() != target.parameters.len() {
            let message =
                format!("prepared statement \"{name}\" has {} parameters, not {}", target.parameters.len(), row.len());
            return Err(Error::new(SqlState::SYNTAX_ERROR, message));
        }
        let style = self.settings.current().exact_style()?;
        let mut converted = Vec::new();
        // Each argument is converted as if a Bind message had it in text format.
        for ((value, (_, result_type)), pg_type) in row.iter().zip(columns.iter()).zip(&target.parameters) {
            let mut text = BytesMut::new();
            converted.push(match value {
                Value::Null => Value::Null,
                _ => encode(value, result_type, Format::Text, &style, &mut text)
                    .and_then(|()| decode(&text, *pg_type, Format::Text, &style))?,
            });
        }
        Ok((target.statement()?.clone(), converted))
    }
}

fn source_of<'a>(text: &'a str, sql: &'a Sql) -> Cow<'a, str> {
    without_nested_comments(match sql {
        Sql::Written(range) => &text[range.clone()],
        Sql::Derived(derived) => derived.as_str(),
    })
}

fn locate(failure: Failure, text: &str, sql: &Sql) -> Error {
    match sql {
        Sql::Written(range) => Error::in_text(failure, text, range.start),
        Sql::Derived(_) => failure.into(),
    }
}
