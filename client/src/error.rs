//! The error type of all clients. Its messages are written for the person who reads them in a log.

use std::fmt;
use std::time::Duration;

use leat_protocol::ErrorCode;

use crate::{RecordField, TopicPartition};

/// Starts the description of every error that [requires an abort](Error::requires_abort). Such an
/// error keeps its variant, because applications match on that, and a variant cannot gain a field.
const ABORT_REQUIRED: &str = "the transaction can only be aborted: ";

/// Starts the description of every error whose change [may have been applied](Error::may_have_been_applied).
const MAY_HAVE_BEEN_APPLIED: &str = "an earlier attempt of this request may have succeeded: ";

/// Ends the description of the timeout of a record that [was never sent](Error::was_never_sent).
const NEVER_SENT: &str = " (never sent)";

/// The message for a record that [was rejected with its batch](Error::is_rejected_with_batch).
const REJECTED_WITH_BATCH: &str = "another record in the batch is invalid, so the broker rejected the whole batch";

/// An error from a client. Cheap to clone, because a failed batch reports it once per record.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Error {
    /// A property is unknown, or its value is invalid.
    Config(String),
    /// A connection could not be established, or was lost. The `address` of a broker is
    /// `HOST:PORT`, and that of a schema registry is a URL.
    Connection { address: String, reason: String },
    /// The broker rejected this client's credentials or certificate, or this client rejected the
    /// broker's; or a SQL request was forbidden. Not retryable.
    Authentication { address: String, reason: String },
    /// An operation exceeded its configured timeout.
    Timeout {
        what: String,
        after: Duration,
        /// The last error seen while waiting, if there was one.
        cause: Option<Box<Error>>,
    },
    /// A broker rejected a request.
    Broker {
        code: ErrorCode,
        message: Option<String>,
        /// The request or partition that the error refers to.
        context: String,
    },
    /// The cluster has no such topic or partition.
    UnknownTopic(String),
    /// A partition currently has no leader.
    NoLeader(TopicPartition),
    /// One record is larger than `max.request.size` or `buffer.memory` allows.
    RecordTooLarge { size: usize, limit: usize, limit_key: &'static str },
    /// A non-blocking call would have had to wait.
    WouldBlock(String),
    /// A partition has no position and `auto.offset.reset` is `none`.
    NoOffset {
        partition: TopicPartition,
        /// The offset that was out of range, if any.
        offset: Option<i64>,
    },
    /// Invalid data, usually from a broker.
    Corrupt { context: String, reason: String },
    /// The broker does not support what this call needs.
    Unsupported(String),
    /// The call is invalid, because of its arguments or of the client's state.
    Invalid(String),
    /// The client was closed.
    Closed,
    /// A key or value cannot be represented in its format.
    #[non_exhaustive]
    Serialize { topic: String, field: RecordField, reason: String },
    /// The key or value of a consumed record does not have the expected format or type.
    #[non_exhaustive]
    Deserialize { topic: String, partition: i32, offset: i64, field: RecordField, reason: String },
    /// A schema registry rejected a request.
    #[non_exhaustive]
    SchemaRegistry { address: String, code: RegistryErrorCode, message: String },
    /// A rebalance listener or a partition assignor panicked. The consumer has left its group, and
    /// commits nothing more.
    #[non_exhaustive]
    Panicked { callback: &'static str, message: String },
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Error::Config(message) | Error::Unsupported(message) | Error::Invalid(message) => f.write_str(message),
            Error::Connection { address, reason } | Error::Authentication { address, reason } => {
                write!(f, "{} {address}: {reason}", server_kind(address))
            }
            Error::Timeout { what, after, cause } => {
                write!(f, "{what} took longer than {after:?}{}", cause_suffix(cause))
            }
            Error::Broker { code, message, context } => {
                write!(f, "{context}: {} ({}){}", code.name(), code.0, detail(message, *code))
            }
            Error::UnknownTopic(name) => write!(f, "unknown topic or partition {name}"),
            Error::NoLeader(partition) => write!(f, "partition {partition} has no leader"),
            Error::RecordTooLarge { size, limit, limit_key } => {
                write!(f, "a record of {size} bytes is larger than {limit_key} = {limit} allows")
            }
            Error::WouldBlock(what) => write!(f, "the call would block waiting for {what}"),
            Error::NoOffset { partition, offset } => write!(
                f,
                "partition {partition} has no position{} and auto.offset.reset is none",
                offset_suffix(offset)
            ),
            Error::Corrupt { context, reason } => write!(f, "{context}: {reason}"),
            Error::Closed => f.write_str("the client is closed"),
            Error::Panicked { callback, message } => {
                write!(f, "the consumer left its group because {callback} panicked: {message}")
            }
            Error::Serialize { topic, field, reason } => {
                write!(f, "cannot serialize the {field} of a record for topic {topic}: {reason}")
            }
            Error::Deserialize { topic, partition, offset, field, reason } => {
                write!(f, "cannot deserialize the {field} of {topic}-{partition} at offset {offset}: {reason}")
            }
            Error::SchemaRegistry { address, code, message } => {
                write!(f, "schema registry {address}: {message} (error code {})", code.0)
            }
        }
    }
}

// Not derived: the source would then downcast to `Box<Error>` instead of `Error`.
impl std::error::Error for Error {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Error::Timeout { cause: Some(cause), .. } => Some(&**cause),
            _ => None,
        }
    }
}

/// An `error_code` of Confluent's REST API, or the HTTP status of a response that has none.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct RegistryErrorCode(pub i32);

impl RegistryErrorCode {
    pub const SUBJECT_NOT_FOUND: Self = Self(40401);
    pub const VERSION_NOT_FOUND: Self = Self(40402);
    pub const SCHEMA_NOT_FOUND: Self = Self(40403);
    pub const SUBJECT_SOFT_DELETED: Self = Self(40404);
    pub const SUBJECT_NOT_SOFT_DELETED: Self = Self(40405);
    pub const VERSION_SOFT_DELETED: Self = Self(40406);
    pub const VERSION_NOT_SOFT_DELETED: Self = Self(40407);
    pub const SUBJECT_CONFIG_NOT_FOUND: Self = Self(40408);
    pub const SUBJECT_MODE_NOT_FOUND: Self = Self(40409);
    /// Confluent's registry returns 409 for this, and 40901 in newer releases. Both become 40901.
    pub const INCOMPATIBLE_SCHEMA: Self = Self(40901);
    pub const INVALID_SCHEMA: Self = Self(42201);
    pub const INVALID_VERSION: Self = Self(42202);
    pub const INVALID_COMPATIBILITY_LEVEL: Self = Self(42203);
    pub const INVALID_MODE: Self = Self(42204);
    pub const OPERATION_NOT_PERMITTED: Self = Self(42205);
    pub const REFERENCE_EXISTS: Self = Self(42206);
    pub const INVALID_SUBJECT: Self = Self(42208);
    pub const SCHEMA_TOO_LARGE: Self = Self(42209);
    pub const OPERATION_TIMEOUT: Self = Self(50002);
    pub const UNKNOWN_LEADER: Self = Self(50004);

    /// The HTTP status, which is the first three digits.
    pub fn status(self) -> i32 {
        std::iter::successors(Some(self.0), |code| Some(code / 10)).find(|code| *code < 1000).unwrap_or(self.0)
    }

    /// Whether the registry reports that something does not exist. A bare 404 does not count: it
    /// comes from a wrong URL.
    pub fn is_not_found(self) -> bool {
        self.0 / 100 == 404
    }

    /// Whether the same request may succeed later.
    pub fn is_retryable(self) -> bool {
        matches!(self.status(), 408 | 429 | 500 | 502..=504)
    }
}

/// The string of an error that says what failed, if it has one.
macro_rules! description {
    ($error:expr) => {
        match $error {
            Error::Broker { context: description, .. }
            | Error::Corrupt { context: description, .. }
            | Error::Timeout { what: description, .. }
            | Error::Connection { reason: description, .. }
            | Error::Authentication { reason: description, .. }
            | Error::Unsupported(description)
            | Error::Invalid(description) => Some(description),
            _ => None,
        }
    };
}

/// Quotes a text that would otherwise pass for one of the markers above. Any text that a user or a
/// server can start or end must go through this.
fn unmarked(text: impl Into<String>) -> String {
    let text: String = text.into();
    let has_marker = text.starts_with(ABORT_REQUIRED)
        || text.starts_with(MAY_HAVE_BEEN_APPLIED)
        || text.ends_with(NEVER_SENT)
        || text == REJECTED_WITH_BATCH;
    if has_marker { format!("\"{text}\"") } else { text }
}

fn server_kind(address: &str) -> &'static str {
    if address.starts_with("http://") || address.starts_with("https://") { "schema registry" } else { "broker" }
}

fn detail(message: &Option<String>, code: ErrorCode) -> String {
    match message {
        Some(message) if !message.is_empty() => format!(": {message}"),
        _ => format!(": {}", code.message()),
    }
}

fn cause_suffix(cause: &Option<Box<Error>>) -> String {
    cause.as_ref().map_or_else(String::new, |cause| format!("; last error: {cause}"))
}

fn offset_suffix(offset: &Option<i64>) -> String {
    offset.map_or_else(String::new, |offset| format!(" (offset {offset} is out of range)"))
}

impl Error {
    /// Returns whether the same call may succeed later. The clients have already retried such
    /// errors for as long as their timeouts allow.
    pub fn is_retryable(&self) -> bool {
        match self {
            _ if self.requires_abort() => false,
            Error::Connection { .. } | Error::Timeout { .. } | Error::NoLeader(_) | Error::UnknownTopic(_) => true,
            Error::WouldBlock(_) => true,
            // A consumer group member receives its new epoch with its next heartbeat.
            Error::Broker { code, .. } => code.is_retryable() || *code == ErrorCode::STALE_MEMBER_EPOCH,
            Error::SchemaRegistry { code, .. } => code.is_retryable(),
            // The response may have been corrupted in transit.
            Error::Corrupt { .. } => true,
            _ => false,
        }
    }

    /// Returns whether the open transaction has failed. Call
    /// [`abort_transaction`](crate::Producer::abort_transaction), return the consumer to the
    /// transaction's first records, and begin again. Such an error is neither retryable nor fatal.
    pub fn requires_abort(&self) -> bool {
        description!(self).is_some_and(|description| description.starts_with(ABORT_REQUIRED))
    }

    /// Returns whether the producer or consumer can no longer be used: it is closed, another one
    /// has taken over its `transactional.id` or `group.instance.id`, it is not authorized to use
    /// its `transactional.id`, or a callback has panicked. Close it.
    pub fn is_fatal(&self) -> bool {
        match self {
            _ if self.requires_abort() => false,
            Error::Closed | Error::Panicked { .. } => true,
            Error::Broker { code, .. } => matches!(
                *code,
                ErrorCode::PRODUCER_FENCED
                    | ErrorCode::INVALID_PRODUCER_EPOCH
                    | ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED
                    | ErrorCode::FENCED_INSTANCE_ID
            ),
            _ => false,
        }
    }

    /// Returns whether an [`Admin`](crate::Admin) call was retried, and then rejected in the way
    /// that a repeated change is: for example with `TOPIC_ALREADY_EXISTS` for a new topic. Either
    /// an earlier attempt applied the change and its response was lost, or the first attempt was
    /// invalid too. The cluster's state before the call tells which. Also true with
    /// `OPERATION_NOT_ATTEMPTED`, for a call that was [not retried](crate#errors).
    pub fn may_have_been_applied(&self) -> bool {
        description!(self).is_some_and(|description| description.starts_with(MAY_HAVE_BEEN_APPLIED))
    }

    /// Returns whether a record timed out before its first attempt, so that it is certainly not in the log.
    #[doc(hidden)]
    pub fn was_never_sent(&self) -> bool {
        matches!(self, Error::Timeout { what, .. } if what.ends_with(NEVER_SENT))
    }

    /// Returns whether a record was rejected only because another one in its batch is invalid.
    #[doc(hidden)]
    pub fn is_rejected_with_batch(&self) -> bool {
        matches!(self, Error::Broker { message: Some(message), .. } if message == REJECTED_WITH_BATCH)
    }

    /// Marks this error as one whose change [may have been applied](Error::may_have_been_applied).
    pub(crate) fn set_may_have_been_applied(&mut self) {
        if let Some(description) = description!(self) {
            description.insert_str(0, MAY_HAVE_BEEN_APPLIED);
        }
    }

    /// Marks this error as one that [requires an abort](Error::requires_abort).
    pub(crate) fn set_requires_abort(&mut self) {
        if !self.requires_abort()
            && let Some(description) = description!(self)
        {
            description.insert_str(0, ABORT_REQUIRED);
        }
    }

    /// The error of a call in a transaction that `cause` has made abort-only.
    pub(crate) fn abort_only(cause: &Error) -> Self {
        let mut error = Error::Invalid(cause.to_string().replacen(ABORT_REQUIRED, "", 1));
        error.set_requires_abort();
        error
    }

    /// The timeout of a record that [was never sent](Error::was_never_sent).
    pub(crate) fn never_sent(operation: &str, after: Duration, cause: Option<Error>) -> Self {
        Error::Timeout { what: unmarked(operation) + NEVER_SENT, after, cause: cause.map(Box::new) }
    }

    /// Turns the error of a batch into that of a record that [was rejected with it](Error::is_rejected_with_batch).
    pub(crate) fn into_rejected_with_batch(mut self) -> Self {
        if let Error::Broker { message, .. } = &mut self {
            *message = Some(REJECTED_WITH_BATCH.to_owned());
        }
        self
    }

    pub(crate) fn panicked(callback: &'static str, payload: &(dyn std::any::Any + Send)) -> Self {
        let message = payload.downcast_ref::<String>().map(String::as_str).or(payload.downcast_ref().copied());
        Error::Panicked { callback, message: message.unwrap_or("no message").to_owned() }
    }

    /// An [`Error::Invalid`] whose text comes from a user or a server.
    pub(crate) fn invalid(text: String) -> Self {
        Error::Invalid(unmarked(text))
    }

    /// Returns the broker's error code, if a broker rejected the request.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            Error::Broker { code, .. } => Some(*code),
            Error::Timeout { cause: Some(cause), .. } => cause.code(),
            _ => None,
        }
    }

    /// Returns the schema registry's error code, if a registry rejected the request.
    pub fn registry_code(&self) -> Option<RegistryErrorCode> {
        match self {
            Error::SchemaRegistry { code, .. } => Some(*code),
            _ => None,
        }
    }

    pub(crate) fn unknown_key(key: &str, nearest: Option<&'static str>) -> Self {
        Error::Config(match nearest {
            Some(nearest) => format!("unknown property {key:?}; did you mean {nearest:?}?"),
            None => format!("unknown property {key:?}"),
        })
    }

    pub(crate) fn invalid_value(key: &str, value: &str, expected: &str) -> Self {
        Error::Config(format!("{key} = {value:?} is invalid: it must be {expected}"))
    }

    /// Converts an error code into a result: `Ok` for `ErrorCode::NONE`.
    pub(crate) fn check(code: ErrorCode, message: Option<&str>, context: impl FnOnce() -> String) -> Result<(), Self> {
        if code == ErrorCode::NONE { Ok(()) } else { Err(Self::broker(code, message, context())) }
    }

    pub(crate) fn broker(code: ErrorCode, message: Option<&str>, context: impl Into<String>) -> Self {
        Error::Broker { code, message: message.map(unmarked), context: unmarked(context) }
    }

    pub(crate) fn timeout(operation: impl Into<String>, after: Duration, cause: Option<Error>) -> Self {
        Error::Timeout { what: unmarked(operation), after, cause: cause.map(Box::new) }
    }

    pub(crate) fn corrupt(context: impl Into<String>, reason: impl ToString) -> Self {
        Error::Corrupt { context: unmarked(context), reason: reason.to_string() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_from_users_and_servers_satisfies_no_predicate() {
        for text in [ABORT_REQUIRED, MAY_HAVE_BEEN_APPLIED, NEVER_SENT, REJECTED_WITH_BATCH] {
            for error in [
                Error::invalid(text.to_owned()),
                Error::broker(ErrorCode::INVALID_RECORD, Some(text), text),
                Error::timeout(text, Duration::ZERO, None),
                Error::corrupt(text, text),
            ] {
                assert!(!error.requires_abort() && !error.may_have_been_applied(), "{error}");
                assert!(!error.was_never_sent() && !error.is_rejected_with_batch(), "{error}");
                assert!(error.to_string().contains(text), "{error}");
            }
        }
    }

    #[test]
    fn errors_of_records_keep_their_meaning_in_a_failed_transaction() {
        let mut expired = Error::never_sent("delivery to orders-0", Duration::from_secs(1), None);
        assert_eq!(expired.to_string(), "delivery to orders-0 (never sent) took longer than 1s");
        expired.set_requires_abort();
        assert!(expired.requires_abort() && expired.was_never_sent());
        let mut rejected = Error::broker(ErrorCode::INVALID_RECORD, None, "orders-0").into_rejected_with_batch();
        rejected.set_requires_abort();
        assert!(rejected.requires_abort() && rejected.is_rejected_with_batch());
    }
}
