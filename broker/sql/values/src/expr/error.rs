//! Why a row is rejected: a reason for people, and a class for programs.

use serde::{Deserialize, Serialize};

use crate::SqlState;

/// An error from evaluating an expression; the row is rejected. The box keeps results small.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct EvalError(pub String, pub Box<ErrorClass>);

/// What programs may know about an [`EvalError`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ErrorClass {
    pub state: SqlState,
    pub diagnosis: Diagnosis,
}

/// What has gone wrong, as far as that decides the remedy. It never outlives a query.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Diagnosis {
    /// An expression has failed.
    #[default]
    Expression,
    /// The result of an aggregate does not fit its type.
    AggregateOverflow,
    /// The function that has failed knows the remedy.
    Remedy { cause: String, remedy: String },
    /// The key or the value of a record is not in its format.
    Unreadable,
    /// A field of a record does not fit its column. `mismatch` says what was expected and found.
    TypeMismatch { column: String, mismatch: String },
}

impl Diagnosis {
    /// One line of JSON.
    pub fn encode(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }

    pub fn decode(text: &str) -> Diagnosis {
        serde_json::from_str(text).unwrap_or_default()
    }
}

impl EvalError {
    pub fn new(reason: impl Into<String>) -> EvalError {
        EvalError::of(SqlState::DATA_EXCEPTION, reason)
    }

    pub fn of(state: SqlState, reason: impl Into<String>) -> EvalError {
        EvalError(reason.into(), Box::new(ErrorClass { state, diagnosis: Diagnosis::Expression }))
    }

    #[must_use]
    pub fn with_diagnosis(mut self, diagnosis: Diagnosis) -> EvalError {
        self.1.diagnosis = diagnosis;
        self
    }

    /// Appends a remedy to the reason, which takes the place of the general ones.
    #[must_use]
    pub fn with_remedy(self, remedy: &str) -> EvalError {
        let EvalError(cause, class) = self;
        EvalError(format!("{cause}; {remedy}"), class)
            .with_diagnosis(Diagnosis::Remedy { cause, remedy: remedy.to_owned() })
    }

    /// The form in the temporary state of a query: a line each for the code and the diagnosis, then the reason.
    pub fn encode(&self) -> Vec<u8> {
        format!("{}\n{}\n{}", self.1.state.code(), self.1.diagnosis.encode(), self.0).into_bytes()
    }

    pub fn decode(bytes: &[u8]) -> EvalError {
        let text = String::from_utf8_lossy(bytes);
        let mut lines = text.splitn(3, '\n');
        let [code, diagnosis, reason] = std::array::from_fn(|_| lines.next().unwrap_or_default());
        let state = SqlState::from_code(code).unwrap_or(SqlState::DATA_EXCEPTION);
        EvalError::of(state, reason).with_diagnosis(Diagnosis::decode(diagnosis))
    }
}
