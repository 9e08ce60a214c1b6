//! A connection after authentication: the simple and the extended query protocol.
//!
//! ```text
//! text --prepare--> PreparedCommand --bind--> Portal --start--> Rows --> DataRow, CopyData
//! ```
//!
//! A simple query takes the same steps for each of its statements. The server may drop a session at
//! any await, so the socket's buffer never has half a message there.

mod client;
mod command;
mod copy;
mod copy_from;
mod copy_reader;
mod cursor;
mod error;
mod extended;
mod limits;
mod parameters;
mod portal;
mod response;
mod rows;
mod settings;
mod statement;
mod transaction;

use std::collections::BTreeMap;
use std::rc::Rc;

use leat_planner::compile::ClientInfo;
use leat_sql::notice::{self, Notice};
use leat_sql::prepared::Connection;
use leat_sql_runtime::account::Reservation;
use leat_values::SqlState;
use pgwire::messages::PgWireFrontendMessage as Message;
use pgwire::messages::response::{EmptyQueryResponse, ErrorResponse, NoticeResponse, ReadyForQuery};
use tokio::time::Instant;

use self::client::{Client, expiry};
use self::command::Command;
use self::error::{Error, Result};
pub(crate) use self::limits::BrokerLimits;
use self::limits::Memory;
use self::parameters::Severity;
use self::portal::Portal;
use self::response::Formats;
use self::settings::Settings;
use self::statement::PreparedCommand;
use self::transaction::Transaction;
use crate::server::Startup;
use crate::socket::{ReadError, Socket};

struct Session<'a> {
    client: Client<'a>,
    connection: Connection,
    memory: Memory,
    settings: Settings,
    transaction: Transaction,
    /// The unnamed statement and the unnamed portal have the empty name.
    statements: BTreeMap<String, Rc<PreparedCommand>>,
    unnamed_statement_memory: Option<Reservation>,
    /// Includes the cursors.
    portals: BTreeMap<String, Portal>,
    limits: BrokerLimits,
    next_portal_id: u64,
    /// A message of the extended protocol has failed.
    skips_to_sync: bool,
    /// No message has followed ReadyForQuery. Only then do the idle timeouts apply.
    is_ready: bool,
}

/// Serves a client until it disconnects or has been sent a fatal error.
pub(crate) async fn run(socket: &mut Socket, startup: Startup) {
    let Startup { pipelines, session, parameters, backend_pid, cancel, has_tls, limits } = startup;
    let user = parameters.get("user").cloned().unwrap_or_default();
    let database = parameters.get("database").filter(|name| !name.is_empty()).unwrap_or(&user).clone();
    let connections_max = pipelines.server.config().leat_postgres_max_connections;
    let memory = Memory(pipelines.memory.script());
    let connection =
        Connection::new(pipelines, session, ClientInfo { user, database, backend_pid, ..ClientInfo::default() });
    let settings =
        match Box::pin(Settings::at_startup(&connection, &memory, &parameters, connections_max, has_tls)).await {
            Ok(settings) => settings,
            Err(error) => return socket.fatal(error.state, &error.message).await,
        };
    let mut session = Session {
        client: Client::new(socket, cancel),
        transaction: Transaction::new(settings.snapshot(), 0),
        connection,
        memory,
        settings,
        statements: BTreeMap::new(),
        unnamed_statement_memory: None,
        portals: BTreeMap::new(),
        limits,
        next_portal_id: 0,
        skips_to_sync: false,
        is_ready: false,
    };
    session.send_ready();
    let mut needs_flush = true;
    while !session.client.is_closed {
        let message = session.receive(needs_flush).await;
        needs_flush = session.handle(message).await;
    }
}

impl Session<'_> {
    async fn receive(&mut self, needs_flush: bool) -> std::result::Result<Message, ReadError> {
        tokio::task::coop::consume_budget().await;
        let values = self.settings.current();
        let (timeout, state, cause) = match self.transaction.is_block() {
            true => (
                values.idle_in_transaction_timeout,
                SqlState::IDLE_IN_TRANSACTION_SESSION_TIMEOUT,
                "idle-in-transaction",
            ),
            false => (values.idle_session_timeout, SqlState::IDLE_SESSION_TIMEOUT, "idle-session"),
        };
        let timeout = if std::mem::take(&mut self.is_ready) { timeout } else { None };
        tokio::select! {
            biased;
            message = self.client.read(needs_flush) => return message,
            () = expiry(timeout.map(|timeout| Instant::now() + timeout)) => {}
        }
        self.client.socket.fatal(state, &format!("terminating connection due to {cause} timeout")).await;
        Err(ReadError::Closed)
    }

    /// Returns whether the client may now be waiting for the responses.
    async fn handle(&mut self, message: std::result::Result<Message, ReadError>) -> bool {
        let is_sync = matches!(message, Ok(Message::Sync(_)) | Err(ReadError::Invalid { tag: b'S', .. }));
        let is_query = matches!(message, Ok(Message::Query(_)) | Err(ReadError::Invalid { tag: b'Q' | b'F', .. }));
        self.client.start_statement(self.settings.current().statement_timeout);
        let result = match message {
            Ok(Message::Terminate(_)) | Err(ReadError::Closed) => {
                self.client.is_closed = true;
                return false;
            }
            _ if self.skips_to_sync && !is_sync => return false,
            Ok(Message::Query(query)) => Box::pin(self.query(&query.query)).await,
            Ok(Message::Parse(parse)) => Box::pin(self.parse(parse)).await,
            Ok(Message::Bind(bind)) => self.bind(bind).await,
            Ok(Message::Describe(describe)) => self.describe(describe),
            Ok(Message::Execute(execute)) => self.execute(execute).await,
            Ok(Message::Close(close)) => self.close(close),
            Ok(Message::Sync(_)) => self.sync().await,
            Ok(Message::Flush(_)) => return true,
            // A client may send these before it has seen that its COPY FROM has failed.
            Ok(Message::CopyData(_) | Message::CopyDone(_) | Message::CopyFail(_)) => Ok(()),
            Ok(_) => {
                self.client.socket.fatal(SqlState::PROTOCOL_VIOLATION, "unexpected message after authentication").await;
                self.client.is_closed = true;
                return false;
            }
            Err(ReadError::Invalid { failure, .. }) => Err(failure.into()),
        };
        if let Err(error) = &result {
            self.abort();
            self.client.socket.send(ErrorResponse::new(error.fields("ERROR")));
        }
        let ends_cycle = is_sync || is_query;
        self.skips_to_sync = result.is_err() && !ends_cycle;
        if ends_cycle {
            self.evict_unnamed_statement();
            self.send_ready();
        }
        ends_cycle || result.is_err()
    }

    async fn query(&mut self, text: &str) -> Result<()> {
        self.statements.remove("");
        self.portals.remove("");
        let mut ranges = command::split(text).peekable();
        if ranges.peek().is_none() {
            self.commit_implicit().await?;
            self.client.socket.send(EmptyQueryResponse::new());
        }
        let mut has_several = false;
        while let Some(range) = ranges.next() {
            if !has_several && ranges.peek().is_some() {
                has_several = true;
                self.check_syntax(text).await?;
            }
            self.transaction.has_several_statements = has_several;
            self.client.start_statement(self.settings.current().statement_timeout);
            self.client.proceed().await?;
            let prepared = self.prepare(text, Some(range), &[]).await?;
            if let count @ 1.. = prepared.parameters.len() {
                return Err(Error::new(SqlState::UNDEFINED_PARAMETER, format!("there is no parameter ${count}")));
            }
            let formats = match &prepared.command {
                Command::Fetch { name, .. } => self.portal(name)?.formats.clone(),
                _ => Formats::default(),
            };
            if let Some(columns) = self.columns(&prepared) {
                response::describe_rows(self.client.socket, Some(&columns), &formats)?;
            }
            let mut portal = self.new_portal("", Rc::new(prepared), Vec::new(), formats)?;
            let completion = self.run_portal(&mut portal, u64::MAX).await?;
            // The last statement is complete only once the rows are written.
            if ranges.peek().is_none() {
                self.commit_implicit().await?;
            }
            completion.send(self.client.socket);
        }
        Ok(())
    }

    fn send_ready(&mut self) {
        self.is_ready = true;
        self.settings.report(self.client.socket);
        self.client.socket.send(ReadyForQuery::new(self.transaction.status()));
    }

    fn notify(&mut self, severity: Severity, state: SqlState, message: &str) {
        if severity >= self.settings.current().min_severity {
            self.client.socket.send(NoticeResponse::new(Error::new(state, message).fields(severity.name())));
        }
    }

    /// Sends a statement's notice. Its code is in the field Routine, which drivers expose but do not print.
    fn send_notice(&mut self, notice: &Notice) {
        let (severity, state) = match notice.severity() {
            notice::Severity::Info => (Severity::Notice, SqlState::SUCCESSFUL_COMPLETION),
            notice::Severity::Warning => (Severity::Warning, SqlState::WARNING),
        };
        if severity >= self.settings.current().min_severity {
            let mut fields = Error::new(state, &*notice.message).fields(severity.name());
            fields.push((b'R', notice.code.name().to_owned()));
            self.client.socket.send(NoticeResponse::new(fields));
        }
    }
}
