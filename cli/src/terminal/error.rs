//! Command errors and their exit codes.
//!
//! Messages are for the user: they name the problem, the value and the remedy.

use std::fmt::Display;
use std::io;
use std::process::ExitCode;

use leat_client::ErrorCode;

/// A command's failure. [`Error::exit_code`] is part of the interface: scripts rely on it.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    /// The operation failed: the broker rejected it, a file was unreadable, or a record was
    /// malformed.
    #[error("{0}")]
    Failed(String),
    /// The command line is invalid.
    #[error("{0}")]
    Usage(String),
    /// No broker responded in time. A retry may succeed.
    #[error("{0}")]
    Unavailable(String),
    /// A topic, partition, offset, group or schema that the command names does not exist.
    #[error("{0}")]
    NotFound(String),
    /// Ctrl-C or SIGTERM arrived; work accepted before it was completed.
    #[error("interrupted")]
    Interrupted,
    /// The reader closed standard output, as `head` does. Not a failure.
    #[error("the output was closed")]
    OutputClosed,
}

/// Result type of this crate.
pub(crate) type Result<T, E = Error> = std::result::Result<T, E>;

/// The exit codes, as `leat --help` shows them.
pub(crate) const EXIT_CODES: &str = "\
Exit codes:
  0    success, even if the reader closes the output early
  1    failure: a rejected request, an unreadable file, a corrupt log
  2    invalid command line
  3    no broker is reachable: a retry may help
  4    a topic, partition, offset, group or schema does not exist
  130  interrupted by Ctrl-C or SIGTERM";

impl Error {
    /// The process's exit code for this failure.
    pub(crate) fn exit_code(&self) -> ExitCode {
        ExitCode::from(match self {
            Error::OutputClosed => 0,
            Error::Failed(_) => 1,
            Error::Usage(_) => 2,
            Error::Unavailable(_) => 3,
            Error::NotFound(_) => 4,
            Error::Interrupted => 130,
        })
    }

    /// Prefixes the message with `what`, keeping the error kind.
    pub(crate) fn context(self, what: impl Display) -> Self {
        self.map_message(|message| format!("{what}: {message}"))
    }

    /// Combines several failures, one per line. The first determines the exit code.
    pub(crate) fn all(failures: Vec<Error>) -> Result<()> {
        let mut failures = failures.into_iter();
        let Some(first) = failures.next() else { return Ok(()) };
        let others: String = failures.map(|error| format!("\nleat: {error}")).collect();
        Err(first.map_message(|message| message + &others))
    }

    fn map_message(self, map: impl FnOnce(String) -> String) -> Self {
        match self {
            Error::Failed(message) => Error::Failed(map(message)),
            Error::Usage(message) => Error::Usage(map(message)),
            Error::Unavailable(message) => Error::Unavailable(map(message)),
            Error::NotFound(message) => Error::NotFound(map(message)),
            Error::Interrupted | Error::OutputClosed => self,
        }
    }

    /// A failure to read or write the file `name`.
    pub(crate) fn file(name: impl Display, error: &io::Error) -> Self {
        Error::Failed(format!("{name}: {error}"))
    }

    /// A failure to write to standard output.
    pub(crate) fn output(error: &io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::BrokenPipe => Error::OutputClosed,
            _ => Error::Failed(format!("standard output: {error}")),
        }
    }
}

/// Adds the failed operation to an error message.
pub(crate) trait Context<T> {
    /// Prefixes the error message with `what`.
    fn context(self, what: impl Display) -> Result<T>;
}

impl<T, E: Into<Error>> Context<T> for Result<T, E> {
    fn context(self, what: impl Display) -> Result<T> {
        self.map_err(|error| error.into().context(what))
    }
}

impl From<leat_client::Error> for Error {
    fn from(error: leat_client::Error) -> Self {
        use leat_client::Error as ClientError;
        let text = error.to_string();
        match (&error, error.code()) {
            (ClientError::NoOffset { partition, offset: Some(offset) }, _) => Error::NotFound(format!(
                "{partition} has no offset {offset}. `leat offsets {}` shows the valid range",
                partition.topic
            )),
            (ClientError::Config(_) | ClientError::Invalid(_), _) => Error::Usage(text),
            (ClientError::UnknownTopic(name), _) => unknown_topic(name),
            (ClientError::NoOffset { .. }, _) => Error::NotFound(text),
            (ClientError::Timeout { cause: Some(cause), .. }, _) if matches!(**cause, ClientError::UnknownTopic(_)) => {
                Error::from(ClientError::clone(cause))
            }
            (ClientError::SchemaRegistry { code, .. }, _) if code.is_not_found() => Error::NotFound(text),
            (ClientError::SchemaRegistry { code, .. }, _) if code.is_retryable() => Error::Unavailable(text),
            (_, Some(code)) if is_not_found(code) => Error::NotFound(text),
            (ClientError::Connection { .. } | ClientError::Timeout { .. } | ClientError::NoLeader(_), _) => {
                Error::Unavailable(text)
            }
            _ => Error::Failed(text),
        }
    }
}

/// The error for a topic that does not exist.
pub(crate) fn unknown_topic(name: &str) -> Error {
    Error::NotFound(format!(
        "there is no topic {name}. `leat topic list` shows all topics, `leat topic create {name}` creates it"
    ))
}

/// Whether an error code means that a requested resource does not exist.
fn is_not_found(code: ErrorCode) -> bool {
    [
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
        ErrorCode::UNKNOWN_TOPIC_ID,
        ErrorCode::OFFSET_OUT_OF_RANGE,
        ErrorCode::GROUP_ID_NOT_FOUND,
        ErrorCode::TRANSACTIONAL_ID_NOT_FOUND,
    ]
    .contains(&code)
}
