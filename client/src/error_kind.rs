//! Classifies errors by what the caller can do about them.

use leat_protocol::ErrorCode;

use crate::Error;

/// The remedy for an [`Error`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ErrorKind {
    /// Abort the transaction, and begin again. See [`Error::requires_abort`].
    AbortRequired,
    /// Close the client. See [`Error::is_fatal`].
    Fatal,
    /// Check whether the change took effect. See [`Error::may_have_been_applied`].
    MayHaveBeenApplied,
    /// Try again later. See [`Error::is_retryable`].
    Retryable,
    /// Keep polling: the consumer's group has moved on, and uncommitted records are delivered again.
    Rebalanced,
    /// Correct the credentials, the certificates or the ACLs.
    Denied,
    /// Skip or correct the record.
    Data,
    /// Upgrade the broker, or do without the feature.
    Unsupported,
    /// Repeating the call does not help: correct it, the configuration or the cluster, as the message says.
    Invalid,
}

impl Error {
    /// Returns what to do about this error. If several kinds apply, it is the first in [`ErrorKind`].
    pub fn kind(&self) -> ErrorKind {
        match self {
            _ if self.requires_abort() => ErrorKind::AbortRequired,
            _ if self.is_fatal() => ErrorKind::Fatal,
            _ if self.may_have_been_applied() => ErrorKind::MayHaveBeenApplied,
            _ if self.is_retryable() => ErrorKind::Retryable,
            Error::Authentication { .. } => ErrorKind::Denied,
            Error::SchemaRegistry { code, .. } if matches!(code.status(), 401 | 403 | 407) => ErrorKind::Denied,
            Error::RecordTooLarge { .. } | Error::Serialize { .. } | Error::Deserialize { .. } => ErrorKind::Data,
            Error::Unsupported(_) => ErrorKind::Unsupported,
            Error::Broker { code, .. } => kind_of_rejection(*code),
            _ => ErrorKind::Invalid,
        }
    }
}

fn kind_of_rejection(code: ErrorCode) -> ErrorKind {
    match code {
        ErrorCode::REBALANCE_IN_PROGRESS
        | ErrorCode::ILLEGAL_GENERATION
        | ErrorCode::UNKNOWN_MEMBER_ID
        | ErrorCode::FENCED_MEMBER_EPOCH => ErrorKind::Rebalanced,
        ErrorCode::TOPIC_AUTHORIZATION_FAILED
        | ErrorCode::GROUP_AUTHORIZATION_FAILED
        | ErrorCode::CLUSTER_AUTHORIZATION_FAILED
        | ErrorCode::DELEGATION_TOKEN_AUTHORIZATION_FAILED
        | ErrorCode::SASL_AUTHENTICATION_FAILED => ErrorKind::Denied,
        ErrorCode::MESSAGE_TOO_LARGE
        | ErrorCode::RECORD_LIST_TOO_LARGE
        | ErrorCode::INVALID_RECORD
        | ErrorCode::INVALID_TIMESTAMP => ErrorKind::Data,
        ErrorCode::UNSUPPORTED_VERSION => ErrorKind::Unsupported,
        _ => ErrorKind::Invalid,
    }
}

#[cfg(test)]
mod tests {
    use std::error::Error as _;
    use std::time::Duration;

    use super::*;

    #[test]
    fn the_kind_is_the_most_urgent_remedy() {
        let rejected = |code| Error::broker(code, None, "a request");
        assert_eq!(rejected(ErrorCode::PRODUCER_FENCED).kind(), ErrorKind::Fatal);
        assert_eq!(rejected(ErrorCode::TOPIC_AUTHORIZATION_FAILED).kind(), ErrorKind::Denied);
        assert_eq!(rejected(ErrorCode::MESSAGE_TOO_LARGE).kind(), ErrorKind::Data);
        let mut error = rejected(ErrorCode::NOT_COORDINATOR);
        assert_eq!(error.kind(), ErrorKind::Retryable);
        error.set_requires_abort();
        assert_eq!(error.kind(), ErrorKind::AbortRequired);
        let mut error = rejected(ErrorCode::TOPIC_ALREADY_EXISTS);
        assert_eq!(error.kind(), ErrorKind::Invalid);
        error.set_may_have_been_applied();
        assert_eq!(error.kind(), ErrorKind::MayHaveBeenApplied);
    }

    #[test]
    fn the_source_of_a_timeout_is_its_last_error() {
        let cause = Error::UnknownTopic("orders".to_owned());
        let error = Error::timeout("a request", Duration::ZERO, Some(cause.clone()));
        assert_eq!(error.source().unwrap().downcast_ref::<Error>(), Some(&cause));
    }
}
