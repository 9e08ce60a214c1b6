//! The error of a statement, and the conversions that assign an error kind to each underlying
//! error.

use leat_metadata::{ApiError, ErrorKind, RecordError};
use leat_operators::stage::StageError;
use leat_plan::PlanError;
use leat_planner::compile::IncompatiblePlan;
use leat_planner::sql;
use leat_protocol::records::BatchError;
use leat_sql_catalog::{CatalogError, MissingPermission};
use leat_sql_runtime::scheduler::Interrupted;
use leat_values::SqlState;
use leat_values::expr::EvalError;

/// Why a statement failed. The statements after it were not started.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Failure {
    kind: ErrorKind,
    state: Option<SqlState>,
    is_stale_plan: bool,
    is_outdated: bool,
    pub message: String,
    /// What to write instead. `text` says so too, but `message` does not.
    pub remedy: Option<Box<str>>,
    /// The 1-based position of the error in the script; 0 if it has none.
    pub line: u64,
    pub column: u64,
    /// The message, with the source line and a caret if the error has a position.
    pub text: String,
}

impl Failure {
    /// A failure without a position in the statement.
    pub fn new(kind: ErrorKind, message: impl Into<String>) -> Failure {
        let message = message.into();
        Failure {
            kind,
            state: None,
            is_stale_plan: false,
            is_outdated: false,
            text: message.clone(),
            message,
            remedy: None,
            line: 0,
            column: 0,
        }
    }

    /// A failure of the kind that the class of `state` implies.
    pub fn of_state(state: SqlState, message: impl Into<String>) -> Failure {
        let kind = match state.code().as_bytes() {
            b"42501" => ErrorKind::Denied,
            [b'2', b'8', ..] => ErrorKind::Unauthenticated,
            [b'5', b'3', ..] => ErrorKind::Exhausted,
            [b'X', b'X', ..] => ErrorKind::Internal,
            _ => ErrorKind::Invalid,
        };
        Failure::new(kind, message).with_state(state)
    }

    /// The failure of a statement whose columns have changed since it was prepared.
    pub fn stale_plan() -> Failure {
        // PostgreSQL's message, by which drivers know that they have to prepare the statement again.
        let message = "cached plan must not change result type";
        Failure { is_stale_plan: true, ..Failure::of_state(SqlState::FEATURE_NOT_SUPPORTED, message) }
    }

    pub fn is_stale_plan(&self) -> bool {
        self.is_stale_plan
    }

    /// The failure of a statement that was compiled before another one changed.
    pub(crate) fn outdated() -> Failure {
        let message = "a table or pipeline that the statement depends on was changed meanwhile: try again";
        Failure { is_outdated: true, ..Failure::new(ErrorKind::Retriable, message) }
    }

    pub(crate) fn is_outdated(&self) -> bool {
        self.is_outdated
    }

    pub fn with_state(self, state: SqlState) -> Failure {
        Failure { state: Some(state), ..self }
    }

    /// The SQLSTATE that was set where the error arose, or else that of its kind.
    pub fn sql_state(&self) -> SqlState {
        self.state.unwrap_or(match self.kind {
            ErrorKind::Invalid => SqlState::SYNTAX_ERROR_OR_ACCESS_RULE_VIOLATION,
            ErrorKind::NotFound => SqlState::UNDEFINED_OBJECT,
            ErrorKind::AlreadyExists => SqlState::DUPLICATE_OBJECT,
            ErrorKind::Unauthenticated => SqlState::INVALID_AUTHORIZATION_SPECIFICATION,
            ErrorKind::Denied => SqlState::INSUFFICIENT_PRIVILEGE,
            ErrorKind::Conflict => SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
            ErrorKind::Exhausted => SqlState::INSUFFICIENT_RESOURCES,
            // Pools close the connection after a state of class 08 or 57P, and 40 promises a rollback.
            ErrorKind::Retriable => SqlState::SYSTEM_ERROR,
            ErrorKind::Internal => SqlState::INTERNAL_ERROR,
        })
    }

    /// Adds a sentence to the message.
    pub fn with_hint(self, hint: &str) -> Failure {
        Failure { message: format!("{}. {hint}", self.message), text: format!("{}\n{hint}", self.text), ..self }
    }

    pub(crate) fn with_kind(self, kind: ErrorKind) -> Failure {
        Failure { kind, ..self }
    }

    /// The category of the failure, which determines the status code that the client receives.
    pub fn kind(&self) -> ErrorKind {
        self.kind
    }

    /// The category as the `error` event names it.
    pub(crate) fn kind_name(&self) -> &'static str {
        match self.kind {
            ErrorKind::Invalid => "invalid",
            ErrorKind::NotFound => "not_found",
            ErrorKind::AlreadyExists => "already_exists",
            ErrorKind::Unauthenticated => "unauthenticated",
            ErrorKind::Denied => "denied",
            ErrorKind::Conflict => "conflict",
            ErrorKind::Exhausted => "exhausted",
            ErrorKind::Retriable => "retriable",
            ErrorKind::Internal => "internal",
        }
    }
}

impl From<sql::Error> for Failure {
    fn from(error: sql::Error) -> Failure {
        let expected = error.expected.iter().map(|what| format!("Expected {what}."));
        let nearest = error.nearest.iter().map(|name| format!("Did you mean '{name}'?"));
        let remedy = expected.chain(nearest).reduce(|first, second| format!("{first} {second}"));
        Failure {
            kind: ErrorKind::Invalid,
            state: error.state,
            is_stale_plan: false,
            is_outdated: false,
            text: error.render(),
            message: error.message,
            remedy: remedy.map(String::into_boxed_str),
            line: error.line,
            column: error.column,
        }
    }
}

impl From<StageError> for Failure {
    fn from(error: StageError) -> Failure {
        let kind = match error {
            StageError::Overflow(_)
            | StageError::EntryTooLarge(_)
            | StageError::RecursionLimit(_)
            | StageError::PatternLimit(_) => ErrorKind::Exhausted,
            StageError::InvalidMatch(_) => ErrorKind::Invalid,
            StageError::Corrupt(_) | StageError::SpillUnreadable(_) => ErrorKind::Internal,
        };
        Failure::new(kind, error.to_string())
    }
}

impl From<ApiError> for Failure {
    fn from(error: ApiError) -> Failure {
        Failure::new(error.kind(), error.to_string())
    }
}

impl From<RecordError> for Failure {
    fn from(rejection: RecordError) -> Failure {
        match rejection {
            // Kafka has no error code for this.
            RecordError::StatementExists(_) => Failure::new(ErrorKind::AlreadyExists, rejection.to_string()),
            _ => ApiError::from(rejection).into(),
        }
    }
}

impl From<leat_admin::registry::Error> for Failure {
    fn from(error: leat_admin::registry::Error) -> Failure {
        let message = error.to_string();
        Failure::new(leat_admin::Error::from(error).kind(), message.trim_end_matches('.'))
    }
}

impl From<CatalogError> for Failure {
    fn from(error: CatalogError) -> Failure {
        let state = match &error {
            CatalogError::UnknownName { .. } => Some(SqlState::UNDEFINED_TABLE),
            CatalogError::NameInUse { .. } => Some(SqlState::DUPLICATE_TABLE),
            CatalogError::Sql(error) => error.state,
            _ => None,
        };
        Failure { state, ..Failure::new(error.kind(), error.to_string()) }
    }
}

impl From<leat_sql_runtime::Error> for Failure {
    fn from(error: leat_sql_runtime::Error) -> Failure {
        Failure::new(error.kind(), error.to_string())
    }
}

impl From<Interrupted> for Failure {
    fn from(reason: Interrupted) -> Failure {
        let kind = match reason {
            Interrupted::Stopping => ErrorKind::Retriable,
            Interrupted::Cancelled(_) | Interrupted::Panicked(_) => ErrorKind::Internal,
        };
        Failure::new(kind, reason.to_string())
    }
}

impl From<leat_connector_api::Error> for Failure {
    fn from(error: leat_connector_api::Error) -> Failure {
        match error {
            leat_connector_api::Error::Transient(reason) => Failure::new(ErrorKind::Retriable, reason),
            leat_connector_api::Error::Fatal(reason) => Failure::new(ErrorKind::Invalid, reason),
        }
    }
}

impl From<MissingPermission> for Failure {
    fn from(error: MissingPermission) -> Failure {
        Failure::new(ErrorKind::Denied, error.to_string())
    }
}

impl From<PlanError> for Failure {
    fn from(error: PlanError) -> Failure {
        Failure::new(ErrorKind::Invalid, error.to_string())
    }
}

impl From<EvalError> for Failure {
    fn from(error: EvalError) -> Failure {
        Failure::of_state(error.1.state, error.0)
    }
}

impl From<IncompatiblePlan> for Failure {
    fn from(error: IncompatiblePlan) -> Failure {
        Failure::new(ErrorKind::Conflict, error.to_string())
    }
}

impl From<BatchError> for Failure {
    fn from(error: BatchError) -> Failure {
        Failure::new(ErrorKind::Internal, error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_query_that_a_shutdown_interrupts_can_be_retried() {
        assert_eq!(Failure::from(Interrupted::Stopping).kind_name(), "retriable");
        assert_eq!(Failure::from(Interrupted::Panicked("a bug".to_owned())).kind_name(), "internal");
    }
}
