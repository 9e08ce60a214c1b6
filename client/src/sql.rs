//! A client for the broker's SQL API over HTTP: manages pipelines and queries their results.
//!
//! ```no_run
//! use leat_client::sql::Sql;
//!
//! #[derive(serde::Deserialize)]
//! struct Views {
//!     pageid: String,
//!     view_count: i64,
//! }
//!
//! # async fn guide() -> Result<(), leat_client::Error> {
//! let mut sql = Sql::new("127.0.0.1:9644");
//! sql.execute("CREATE STREAM page_views (pageid VARCHAR) WITH (kafka_topic='page_views', value_format='JSON')").await?;
//! let views: Vec<Views> = sql.rows("SELECT pageid, view_count FROM page_view_counts").await?;
//! # Ok(())
//! # }
//! ```

mod discovery;
mod notice;
mod startup;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::{Buf, Bytes, BytesMut};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::header::{ACCEPT, CONTENT_TYPE, HOST};
use hyper::{Request, StatusCode};
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json};
use tokio::sync::{Mutex, mpsc, oneshot};

pub use self::discovery::DiscoveryError;
use self::notice::NoticeLine;
pub use self::notice::{Notice, Severity};
use crate::net::ConnectionSecurity;
use crate::net::http::Endpoint;
use crate::{AdminConfig, Error};

/// The maximum length of a response line.
const LINE_BYTES_MAX: usize = 64 << 20;

/// A SQL session: the broker's address and the settings changed with `SET`.
///
/// Dropping a future while its statements run cancels a query, but statements that modify state run
/// to completion. The session's next statements wait for them.
#[derive(Debug, Clone)]
pub struct Sql {
    endpoint: Endpoint,
    settings: BTreeMap<String, String>,
    until_end: bool,
    lock: SessionLock,
}

// The lock guards no data and the TLS configuration is immutable, so a panic cannot leave a session
// inconsistent.
impl std::panic::UnwindSafe for Sql {}
impl std::panic::RefUnwindSafe for Sql {}

/// Held while statements run, so that a session has one request in flight. A cloned session gets a
/// new lock, because it is a separate session.
#[derive(Debug, Default)]
struct SessionLock(Arc<Mutex<()>>);

impl Clone for SessionLock {
    fn clone(&self) -> Self {
        Self::default()
    }
}

/// An event emitted by a statement. Events arrive in order.
#[derive(Debug, Clone, PartialEq)]
pub enum Event {
    /// The text of a hint or a warning. [`Events::last_notice`] has its code and severity.
    Notice(String),
    /// A statement's completion message.
    Done(String),
    /// The columns of the rows that follow.
    Columns(Vec<Column>),
    /// A row, in the order of the columns.
    Row(Vec<Json>),
}

/// An event of a response that can retract rows; see [`Events::next_change`].
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub enum ChangeEvent {
    /// An event that [`Events::next`] returns too. A row is added to the result.
    Event(Event),
    /// Follows the columns of a query that can retract rows.
    Changelog,
    /// A row that the query has returned is no longer in its result. An update is a retraction
    /// followed by the new row.
    Retract(Vec<Json>),
    /// Follows [`ChangeEvent::Changelog`] if the query has an `ORDER BY`, by which the caller can
    /// sort the current rows. Sent only if the session has the setting `retractions` = `true`.
    Order(Vec<SortColumn>),
    /// How far a batch query has read. Sent only if the session has the setting `progress` = `true`.
    Progress(Progress),
}

/// An item of `ORDER BY`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct SortColumn {
    /// The index of the result column.
    pub column: usize,
    /// Whether the largest value comes first.
    pub descending: bool,
    /// Whether null comes before all values.
    pub nulls_first: bool,
}

/// The progress of a batch query.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Progress {
    /// The number of records that the query has read.
    pub records: u64,
    /// The number of records that it has to read in all.
    pub total: u64,
}

/// A column of a result.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct Column {
    /// The column name.
    pub name: String,
    /// The column's SQL type.
    #[serde(rename = "type")]
    pub of: String,
}

#[derive(Debug, Deserialize)]
struct ColumnMetadata {
    #[serde(flatten)]
    column: Column,
    /// Absent if it is the column's type.
    logical_type: Option<String>,
}

/// One line of the response.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
enum SqlResponseLine {
    Notice(NoticeLine),
    Done(String),
    Columns(Vec<ColumnMetadata>),
    Row(Vec<Json>),
    Changelog(IgnoredAny),
    Retract(Vec<Json>),
    Order(Vec<SortColumn>),
    Progress(Progress),
    Set {
        name: String,
        value: Option<String>,
    },
    Error {
        text: String,
        #[serde(default)]
        kind: FailureKind,
    },
}

/// Why a statement failed, as far as this crate acts on it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum FailureKind {
    NotFound,
    #[serde(alias = "already_exists")]
    Conflict,
    Retriable,
    /// Any other kind, or a broker that reports none.
    #[default]
    #[serde(other)]
    Other,
}

/// The response lines that arrived in one chunk of the HTTP body.
type Lines = VecDeque<Result<SqlResponseLine, Error>>;

#[derive(Debug, Serialize)]
struct SqlRequest<'a> {
    sql: &'a str,
    settings: &'a BTreeMap<String, String>,
    until_end: bool,
}

/// The streaming response to a sequence of statements. Dropping it cancels a push query.
#[derive(Debug)]
pub struct Events<'a> {
    session: &'a mut Sql,
    lines: Lines,
    /// Buffers one chunk of the response for a slow reader; the rest stays on the broker.
    chunks: mpsc::Receiver<Lines>,
    failure_kind: Option<FailureKind>,
    logical_types: Vec<String>,
    last_notice: Option<Notice>,
}

impl Sql {
    /// Creates a session for a broker's HTTP address, given as `host:port`.
    pub fn new(address: impl Into<String>) -> Sql {
        Sql {
            endpoint: Endpoint { address: address.into(), ..Endpoint::default() },
            settings: BTreeMap::new(),
            until_end: false,
            lock: SessionLock::default(),
        }
    }

    /// Applies the TLS and authentication settings that `config` has for Kafka connections.
    ///
    /// HTTP sends the password or token itself, even if the SASL mechanism is SCRAM. So without
    /// TLS, statements fail with [`Error::Authentication`] unless the address is on loopback.
    ///
    /// ```
    /// use leat_client::sql::Sql;
    /// use leat_client::{Admin, Login};
    ///
    /// # fn main() -> Result<(), leat_client::Error> {
    /// let config = Admin::builder().login(Login::plain("ann", "correct horse"));
    /// let sql = Sql::new("kafka.example:9644").secured(&config)?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// A property is invalid, or a file that it refers to cannot be read.
    pub fn secured(mut self, config: &AdminConfig) -> Result<Sql, Error> {
        self.endpoint.security = ConnectionSecurity::new(&config.common)?;
        self.endpoint.bootstrap_servers.clone_from(&config.common.bootstrap_servers);
        Ok(self)
    }

    /// Accepts a TLS certificate for this host name, in addition to one for the host of the
    /// address. On loopback, a certificate for one of the bootstrap servers is always accepted.
    #[must_use]
    pub fn server_name(mut self, name: impl Into<String>) -> Sql {
        self.endpoint.server_name = Some(name.into());
        self
    }

    /// Returns the settings for the schema registry of the same broker, with the session's TLS
    /// settings and credentials.
    #[cfg(feature = "schema-registry")]
    pub fn schema_registry(&self) -> crate::schema_registry::RegistryConfig {
        crate::schema_registry::RegistryConfig::for_broker(self.endpoint.clone())
    }

    /// Sets whether queries stop at the log end offset as of their start, after closing all
    /// windows.
    pub fn until_end(mut self, until_end: bool) -> Sql {
        self.until_end = until_end;
        self
    }

    pub(crate) fn address(&self) -> &str {
        &self.endpoint.address
    }

    /// Changes a session setting, like `SET`.
    pub fn set(&mut self, name: impl Into<String>, value: impl Into<String>) {
        self.settings.insert(name.into(), value.into());
    }

    /// Runs semicolon-separated statements. The caller must read the returned events to get their
    /// results.
    ///
    /// # Errors
    /// The broker is unreachable or rejects the request.
    pub async fn run(&mut self, sql: &str) -> Result<Events<'_>, Error> {
        let payload = SqlRequest { sql, settings: &self.settings, until_end: self.until_end };
        let body = serde_json::to_vec(&payload).map_err(|error| Error::Invalid(error.to_string()))?;
        let request = Request::post("/v1/sql")
            .header(HOST, &self.endpoint.address)
            .header(ACCEPT, "application/x-ndjson; notices=coded")
            .header(CONTENT_TYPE, "application/json")
            .body(Full::new(Bytes::from(body)))
            .map_err(|error| Error::Invalid(error.to_string()))?;
        let lock = self.lock.0.clone().lock_owned().await;
        let (status_sender, status_receiver) = oneshot::channel();
        let (chunk_sender, chunks) = mpsc::channel(1);
        let endpoint = self.endpoint.clone();
        tokio::spawn(async move {
            send_request(&endpoint, request, status_sender, chunk_sender).await;
            drop(lock);
        });
        status_receiver.await.unwrap_or(Err(Error::Closed))?;
        Ok(Events {
            session: self,
            lines: Lines::new(),
            chunks,
            failure_kind: None,
            logical_types: Vec::new(),
            last_notice: None,
        })
    }

    /// Runs statements and waits until they are done. Returns their messages; rows are ignored.
    ///
    /// ```no_run
    /// # use leat_client::*;
    /// # async fn guide(mut sql: sql::Sql) -> Result<(), Error> {
    /// sql.execute("CREATE STREAM clicks (page STRING) WITH (kafka_topic='clicks', value_format='JSON')").await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Same as [`Sql::run`], plus [`Error::Invalid`] with the location of the error in an invalid
    /// statement.
    pub async fn execute(&mut self, text: &str) -> Result<Vec<String>, Error> {
        let mut messages = Vec::new();
        let mut events = self.run(text).await?;
        while let Some(event) = events.next_change().await? {
            if let ChangeEvent::Event(Event::Notice(text) | Event::Done(text)) = event {
                messages.push(text);
            }
        }
        Ok(messages)
    }

    /// Runs a query and deserializes each row into a `T` whose field names match the column names.
    ///
    /// # Errors
    /// Same as [`Sql::execute`], plus [`Error::Corrupt`] if a row cannot be deserialized into `T`.
    pub async fn rows<T: DeserializeOwned>(&mut self, text: &str) -> Result<Vec<T>, Error> {
        let mut rows = Vec::new();
        let mut columns = Vec::new();
        let mut events = self.run(text).await?;
        while let Some(event) = events.next().await? {
            match event {
                Event::Columns(new_columns) => columns = new_columns,
                Event::Row(values) => rows.push(deserialize_row(&columns, values)?),
                Event::Notice(_) | Event::Done(_) => {}
            }
        }
        Ok(rows)
    }
}

fn deserialize_row<T: DeserializeOwned>(columns: &[Column], values: Vec<Json>) -> Result<T, Error> {
    let fields: Map<String, Json> = columns.iter().map(|column| column.name.clone()).zip(values).collect();
    serde_json::from_value(Json::Object(fields))
        .map_err(|error| Error::Corrupt { context: "a row".to_owned(), reason: error.to_string() })
}

impl Events<'_> {
    /// The kind of the failure that `next` has returned, if that was a statement's.
    pub(crate) fn failure_kind(&self) -> Option<FailureKind> {
        self.failure_kind
    }

    /// The SQL types of the latest [`Event::Columns`], as their sources declare them. A column of
    /// type `DOUBLE` can be a `FLOAT` here, a `STRING` a `UUID`, and a `TIMESTAMP` a `TIMESTAMP(6)`.
    pub fn logical_types(&self) -> &[String] {
        &self.logical_types
    }

    /// The latest [`Event::Notice`], with its code and severity.
    pub fn last_notice(&self) -> Option<&Notice> {
        self.last_notice.as_ref()
    }

    /// Returns the next event, or `None` at the end of the response.
    ///
    /// # Errors
    /// The connection was lost, or a statement failed. The statements after a failed one are not
    /// run. Also fails at a retraction, which only [`Events::next_change`] can return.
    pub async fn next(&mut self) -> Result<Option<Event>, Error> {
        loop {
            match self.next_change().await? {
                None => return Ok(None),
                Some(ChangeEvent::Event(event)) => return Ok(Some(event)),
                Some(ChangeEvent::Changelog | ChangeEvent::Order(_) | ChangeEvent::Progress(_)) => {}
                Some(ChangeEvent::Retract(_)) => {
                    let message = "the query has retracted a row: read it with Events::next_change, or set \
                                   Sql::until_end to get only the final rows";
                    return Err(Error::Invalid(message.to_owned()));
                }
            }
        }
    }

    /// Like [`Events::next`], for unbounded queries that retract rows, such as outer joins and
    /// Top-N.
    ///
    /// # Errors
    /// The connection was lost, or a statement failed.
    pub async fn next_change(&mut self) -> Result<Option<ChangeEvent>, Error> {
        loop {
            let Some(line) = self.lines.pop_front() else {
                match self.chunks.recv().await {
                    Some(lines) => self.lines = lines,
                    None => return Ok(None),
                }
                continue;
            };
            let event = match line? {
                SqlResponseLine::Notice(line) => Event::Notice(self.last_notice.insert(line.into()).text.clone()),
                SqlResponseLine::Done(text) => Event::Done(text),
                SqlResponseLine::Columns(columns) => {
                    let logical_type = |it: &ColumnMetadata| it.logical_type.as_ref().unwrap_or(&it.column.of).clone();
                    self.logical_types = columns.iter().map(logical_type).collect();
                    Event::Columns(columns.into_iter().map(|it| it.column).collect())
                }
                SqlResponseLine::Row(values) => Event::Row(values),
                SqlResponseLine::Changelog(_) => return Ok(Some(ChangeEvent::Changelog)),
                SqlResponseLine::Retract(values) => return Ok(Some(ChangeEvent::Retract(values))),
                SqlResponseLine::Order(order) => return Ok(Some(ChangeEvent::Order(order))),
                SqlResponseLine::Progress(progress) => return Ok(Some(ChangeEvent::Progress(progress))),
                SqlResponseLine::Error { text, kind } => {
                    self.failure_kind = Some(kind);
                    return Err(Error::invalid(text));
                }
                SqlResponseLine::Set { name, value } => {
                    match value {
                        Some(value) => self.session.settings.insert(name, value),
                        None => self.session.settings.remove(&name),
                    };
                    continue;
                }
            };
            return Ok(Some(ChangeEvent::Event(event)));
        }
    }
}

/// Sends a request and forwards the broker's response, even if the caller is gone.
async fn send_request(
    endpoint: &Endpoint,
    mut request: Request<Full<Bytes>>,
    mut status_sender: oneshot::Sender<Result<(), Error>>,
    chunks: mpsc::Sender<Lines>,
) {
    let address = &endpoint.address;
    let connection_error = |reason: String| Error::Connection { address: address.to_owned(), reason };
    let connect = async {
        endpoint.authenticate(&mut request).await?;
        endpoint.open().await
    };
    let mut connected = tokio::select! {
        connected = connect => connected,
        // No statement has started yet.
        () = status_sender.closed() => return,
    };
    let response_body = async {
        let response = connected.as_mut().map_err(|error| error.clone())?.send(request).await?;
        let status = response.status();
        let body = response.into_body();
        if status == StatusCode::OK {
            return Ok(body);
        }
        let reason = body.collect().await.map_err(|error| connection_error(error.to_string()))?.to_bytes();
        let reason = format!("{status}: {}", String::from_utf8_lossy(&reason).trim());
        match status {
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => {
                Err(Error::Authentication { address: address.to_owned(), reason })
            }
            StatusCode::BAD_REQUEST => Err(Error::Invalid(format!("broker {address}: {reason}"))),
            _ => Err(connection_error(reason)),
        }
    };
    match response_body.await {
        Ok(body) => {
            // The caller may be gone, but the statements run nevertheless.
            _ = status_sender.send(Ok(()));
            if let Err(error) = forward_lines(body, &chunks, connection_error).await {
                _ = chunks.send(Lines::from([Err(error)])).await;
            }
        }
        Err(error) => _ = status_sender.send(Err(error)),
    }
}

/// Splits the response into lines and forwards them. If the receiver is dropped, a query is
/// cancelled, while all other statements continue.
async fn forward_lines(
    mut body: Incoming,
    chunks: &mpsc::Sender<Lines>,
    connection_error: impl Fn(String) -> Error,
) -> Result<(), Error> {
    let corrupt =
        |error: serde_json::Error| Error::Corrupt { context: "/v1/sql".to_owned(), reason: error.to_string() };
    let truncated = || connection_error("the connection was lost, so the response is truncated".to_owned());
    let mut buffer = BytesMut::new();
    let mut is_query = false;
    loop {
        let frame = tokio::select! {
            frame = body.frame() => frame,
            () = chunks.closed(), if is_query => return Ok(()),
        };
        let Some(frame) = frame else {
            return if buffer.is_empty() { Ok(()) } else { Err(truncated()) };
        };
        if let Some(data) = frame.map_err(|_| truncated())?.data_ref() {
            buffer.extend_from_slice(data);
        }
        let mut lines = Lines::new();
        while let Some(end) = buffer.iter().position(|&byte| byte == b'\n') {
            lines.push_back(serde_json::from_slice(&buffer.split_to(end)).map_err(corrupt));
            buffer.advance(1);
        }
        use SqlResponseLine::{Changelog, Columns, Notice, Order, Progress, Retract, Row};
        // A query can send notices while it runs.
        if let Some(last) = lines.iter().rfind(|line| !matches!(line, Ok(Notice(_)))) {
            is_query = matches!(last, Ok(Columns(_) | Row(_) | Changelog(_) | Retract(_) | Order(_) | Progress(_)));
        }
        if !lines.is_empty() {
            // This fails only if the receiver was dropped, which is checked above.
            _ = chunks.send(lines).await;
        }
        if buffer.len() > LINE_BYTES_MAX {
            return Err(connection_error(format!("a response line exceeds {LINE_BYTES_MAX} bytes")));
        }
    }
}
