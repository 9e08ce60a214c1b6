//! The error of an admin operation, or of one entry of a batch.

use leat_authorizer::Denial;
use leat_metadata::acl::Resource;
use leat_metadata::{ApiError, ErrorKind};
use leat_protocol::{ErrorCode, Str};

use crate::tokens::TokenError;
use crate::users::CredentialError;

pub type Result<T> = std::result::Result<T, Error>;

/// Why an operation has failed. [`Error::kind`] classifies it for protocols other than Kafka's.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Denied(#[from] Denial),
    /// The caller has used up its `controller_mutation_rate`.
    #[error("{}", ErrorCode::THROTTLING_QUOTA_EXCEEDED.message())]
    Throttled,
    /// The request is malformed, contradictory, or names a resource twice.
    #[error("{0}")]
    InvalidRequest(Str),
    #[error("{0}")]
    InvalidConfig(Str),
    /// The request exceeds a limit.
    #[error("{0}")]
    PolicyViolation(Str),
    /// This release does not support the request.
    #[error("{0}")]
    Unsupported(Str),
    #[error("No Authorizer is configured.")]
    AuthorizerDisabled,
    #[error(transparent)]
    Credential(#[from] CredentialError),
    #[error(transparent)]
    Token(#[from] TokenError),
    /// The metadata image or a partition has rejected the operation. Both report Kafka's error
    /// codes.
    #[error("{message}")]
    Rejected { code: ErrorCode, message: Str },
    /// The change could not be committed. If the cause is a timeout, it may still take effect.
    #[error("{reason}")]
    Uncommitted { code: ErrorCode, reason: Str },
}

impl Error {
    pub fn kind(&self) -> ErrorKind {
        match self {
            Error::Denied(_) => ErrorKind::Denied,
            Error::Throttled => ErrorKind::Exhausted,
            Error::InvalidRequest(_) | Error::InvalidConfig(_) => ErrorKind::Invalid,
            Error::PolicyViolation(_) | Error::Unsupported(_) | Error::AuthorizerDisabled => ErrorKind::Conflict,
            Error::Uncommitted { .. } => ErrorKind::Retriable,
            Error::Credential(CredentialError::NotFound(_)) | Error::Token(TokenError::NotFound) => ErrorKind::NotFound,
            Error::Token(TokenError::NotAllowed | TokenError::OwnerMismatch) => ErrorKind::Denied,
            Error::Token(TokenError::Disabled | TokenError::Expired) => ErrorKind::Conflict,
            Error::Credential(_) | Error::Token(TokenError::InvalidPrincipalType) => ErrorKind::Invalid,
            Error::Rejected { code, .. } => (*code).into(),
        }
    }

    /// Kafka's error code. The audit log records its name for every protocol.
    pub fn code(&self) -> ErrorCode {
        match self {
            Error::Denied(denial) => match denial.resource_type {
                Resource::Topic => ErrorCode::TOPIC_AUTHORIZATION_FAILED,
                Resource::Group => ErrorCode::GROUP_AUTHORIZATION_FAILED,
                Resource::Cluster => ErrorCode::CLUSTER_AUTHORIZATION_FAILED,
                Resource::TransactionalId => ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
                Resource::DelegationToken | Resource::User => ErrorCode::DELEGATION_TOKEN_AUTHORIZATION_FAILED,
            },
            Error::Throttled => ErrorCode::THROTTLING_QUOTA_EXCEEDED,
            Error::InvalidRequest(_) => ErrorCode::INVALID_REQUEST,
            Error::InvalidConfig(_) => ErrorCode::INVALID_CONFIG,
            Error::PolicyViolation(_) => ErrorCode::POLICY_VIOLATION,
            Error::Unsupported(_) => ErrorCode::UNSUPPORTED_VERSION,
            Error::AuthorizerDisabled => ErrorCode::SECURITY_DISABLED,
            Error::Credential(error) => error.code(),
            Error::Token(error) => error.code(),
            Error::Rejected { code, .. } | Error::Uncommitted { code, .. } => *code,
        }
    }

    /// The message of Kafka's response. For a denial it does not name the resource, which the
    /// caller may not be authorized to know.
    pub fn kafka_message(&self) -> Str {
        match self {
            Error::Denied(_) | Error::Uncommitted { .. } => Str::from_static(self.code().message()),
            other => other.to_string().into(),
        }
    }

    pub(crate) fn invalid(message: impl Into<Str>) -> Error {
        Error::InvalidRequest(message.into())
    }

    pub(crate) fn rejected(code: ErrorCode, message: impl Into<Str>) -> Error {
        Error::Rejected { code, message: message.into() }
    }
}

impl From<ApiError> for Error {
    fn from(ApiError { code, message }: ApiError) -> Error {
        Error::rejected(code, message)
    }
}

/// A rejection with Kafka's standard message.
impl From<ErrorCode> for Error {
    fn from(code: ErrorCode) -> Error {
        Error::rejected(code, Str::from_static(code.message()))
    }
}

impl From<leat_metadata::RecordError> for Error {
    fn from(rejection: leat_metadata::RecordError) -> Error {
        Error::rejected(rejection.error_code(), rejection.to_string())
    }
}
