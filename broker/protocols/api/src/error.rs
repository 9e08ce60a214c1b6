//! Why an operation has failed.

use leat_metadata::ErrorKind;
use leat_protocol::ErrorCode;

/// An HTTP status, and a message that names the cause and the remedy.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    pub status: u16,
    /// The `error_code` of the response. Its first three digits are the status.
    pub code: u32,
    pub message: String,
}

impl Error {
    pub fn new(status: u16, message: impl Into<String>) -> Error {
        Error { status, code: status.into(), message: message.into() }
    }

    pub fn invalid(message: impl Into<String>) -> Error {
        Error::new(400, message)
    }

    pub fn forbidden(message: impl Into<String>) -> Error {
        Error::new(403, message)
    }

    pub fn not_found(message: impl Into<String>) -> Error {
        Error::new(404, message)
    }

    pub fn unavailable(message: impl Into<String>) -> Error {
        Error::new(503, message)
    }
}

impl From<leat_client::Error> for Error {
    fn from(error: leat_client::Error) -> Error {
        use leat_client::Error as Client;
        let status = match &error {
            Client::Broker { code, .. } => status_of(*code),
            Client::UnknownTopic(_) => 404,
            Client::RecordTooLarge { .. } => 413,
            Client::Config(_) | Client::Invalid(_) | Client::Unsupported(_) | Client::NoOffset { .. } => 400,
            Client::Serialize { .. } | Client::Deserialize { .. } => 400,
            _ => 503,
        };
        Error::new(status, error.to_string())
    }
}

/// The HTTP status of a Kafka error code.
pub(crate) fn status_of(code: ErrorCode) -> u16 {
    match code {
        ErrorCode::TOPIC_AUTHORIZATION_FAILED
        | ErrorCode::GROUP_AUTHORIZATION_FAILED
        | ErrorCode::CLUSTER_AUTHORIZATION_FAILED
        | ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED => 403,
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
        | ErrorCode::UNKNOWN_TOPIC_ID
        | ErrorCode::GROUP_ID_NOT_FOUND
        | ErrorCode::RESOURCE_NOT_FOUND => 404,
        ErrorCode::TOPIC_ALREADY_EXISTS
        | ErrorCode::NON_EMPTY_GROUP
        | ErrorCode::UNKNOWN_MEMBER_ID
        | ErrorCode::REBALANCE_IN_PROGRESS
        | ErrorCode::GROUP_SUBSCRIBED_TO_TOPIC
        | ErrorCode::REASSIGNMENT_IN_PROGRESS
        | ErrorCode::SECURITY_DISABLED => 409,
        ErrorCode::MESSAGE_TOO_LARGE | ErrorCode::RECORD_LIST_TOO_LARGE => 413,
        ErrorCode::THROTTLING_QUOTA_EXCEEDED => 429,
        ErrorCode::UNKNOWN_SERVER_ERROR => 500,
        _ if code.is_retryable() => 503,
        _ => 400,
    }
}

/// The HTTP status of an error of the admin service or of SQL.
pub(crate) fn status_of_kind(kind: ErrorKind) -> u16 {
    match kind {
        ErrorKind::Invalid => 400,
        ErrorKind::Unauthenticated => 401,
        ErrorKind::Denied => 403,
        ErrorKind::NotFound => 404,
        ErrorKind::AlreadyExists | ErrorKind::Conflict => 409,
        ErrorKind::Exhausted => 429,
        ErrorKind::Internal => 500,
        ErrorKind::Retriable => 503,
    }
}
