//! The errors of the schema registry. Clients match on Confluent's messages, so they start alike.

use leat_authorizer::Denial;
use leat_metadata::RecordError;
use leat_metadata::schemas::SchemaError;
use leat_protocol::ErrorCode;
use leat_schema::InvalidSchema;

pub type Result<T> = std::result::Result<T, Error>;

/// Why an operation of the registry has failed. Each variant has one of Confluent's error codes.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Denied(#[from] Denial),
    /// Does not name a subject, which the caller may not be authorized to know.
    #[error("not authorized for Describe on any subject of schema {0}")]
    SchemaDenied(String),
    #[error("Subject '{0}' not found.")]
    SubjectNotFound(String),
    #[error("Version {0} not found.")]
    VersionNotFound(i32),
    /// With the id or GUID, if the request had one.
    #[error("Schema {}not found", .0.as_ref().map_or(String::new(), |key| format!("{key} ")))]
    SchemaNotFound(Option<String>),
    #[error("Subject '{0}' was soft deleted.Set permanent=true to delete permanently")]
    SubjectSoftDeleted(String),
    #[error("Subject '{0}' was not deleted first before being permanently deleted")]
    SubjectNotSoftDeleted(String),
    #[error("Subject '{0}' Version {1} was soft deleted.Set permanent=true to delete permanently")]
    VersionSoftDeleted(String, i32),
    #[error("Subject '{0}' Version {1} was not deleted first before being permanently deleted")]
    VersionNotSoftDeleted(String, i32),
    #[error("Subject '{0}' does not have subject-level compatibility configured")]
    NoSubjectConfig(String),
    #[error("Subject '{0}' does not have subject-level mode configured")]
    NoSubjectMode(String),
    #[error(
        "Schema being registered is incompatible with an earlier schema for subject \"{subject}\", details: [{}]",
        .reasons.join("; ")
    )]
    Incompatible { subject: String, reasons: Vec<String> },
    #[error("Invalid schema: {0}")]
    InvalidSchema(String),
    #[error("Invalid schema: Empty schema")]
    EmptySchema,
    #[error("The specified subject '{name}' is not a valid subject: {reason}.")]
    InvalidSubject { name: String, reason: &'static str },
    #[error("Invalid ruleSet: {0}")]
    InvalidRuleSet(String),
    /// The mode or a limit forbids the operation.
    #[error("{0}")]
    NotPermitted(String),
    #[error("{0}")]
    Referenced(String),
    #[error("{0}")]
    TooLarge(String),
    /// The change may still take effect.
    #[error("The operation timed out, and may still take effect: {0}")]
    Timeout(String),
    #[error("Leader not known: {0}")]
    NoLeader(String),
    #[error("{0}")]
    Internal(String),
}

impl Error {
    /// The closest of Kafka's error codes. The audit log records its name for every protocol.
    pub fn code(&self) -> ErrorCode {
        match self {
            Error::Denied(denial) => crate::Error::Denied(denial.clone()).code(),
            Error::SchemaDenied(_) => ErrorCode::TOPIC_AUTHORIZATION_FAILED,
            Error::SubjectNotFound(_)
            | Error::VersionNotFound(_)
            | Error::SchemaNotFound(_)
            | Error::SubjectSoftDeleted(_)
            | Error::VersionSoftDeleted(..)
            | Error::NoSubjectConfig(_)
            | Error::NoSubjectMode(_) => ErrorCode::RESOURCE_NOT_FOUND,
            Error::InvalidSchema(_)
            | Error::EmptySchema
            | Error::InvalidSubject { .. }
            | Error::InvalidRuleSet(_)
            | Error::TooLarge(_) => ErrorCode::INVALID_REQUEST,
            Error::SubjectNotSoftDeleted(_)
            | Error::VersionNotSoftDeleted(..)
            | Error::Incompatible { .. }
            | Error::NotPermitted(_)
            | Error::Referenced(_) => ErrorCode::POLICY_VIOLATION,
            Error::Timeout(_) => ErrorCode::REQUEST_TIMED_OUT,
            Error::NoLeader(_) => ErrorCode::NOT_CONTROLLER,
            Error::Internal(_) => ErrorCode::UNKNOWN_SERVER_ERROR,
        }
    }
}

impl From<Error> for crate::Error {
    fn from(error: Error) -> crate::Error {
        match error {
            Error::Denied(denial) => crate::Error::Denied(denial),
            other => crate::Error::rejected(other.code(), other.to_string()),
        }
    }
}

impl From<InvalidSchema> for Error {
    fn from(InvalidSchema(reason): InvalidSchema) -> Error {
        Error::InvalidSchema(reason)
    }
}

impl From<RecordError> for Error {
    fn from(rejection: RecordError) -> Error {
        let message = rejection.to_string();
        match rejection {
            RecordError::Schema(SchemaError::Outdated) => Error::Timeout(message),
            RecordError::Schema(SchemaError::Referenced(_)) => Error::Referenced(message),
            RecordError::Schema(SchemaError::TooLarge(_)) => Error::TooLarge(message),
            RecordError::Schema(_) => Error::NotPermitted(message),
            _ => Error::Internal(message),
        }
    }
}
