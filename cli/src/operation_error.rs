//! Errors of cluster operations.

use crate::terminal::error::Error;

/// Converts a client error. It is `Unavailable` if a retry may succeed, and a rejection is only the
/// broker's message, which names cause and remedy.
pub(crate) fn convert(error: leat_client::Error) -> Error {
    let is_retryable = error.is_retryable();
    let is_missing = error.code() == Some(leat_protocol::ErrorCode::RESOURCE_NOT_FOUND);
    let explanation = match &error {
        leat_client::Error::Broker { message: Some(message), .. } if !message.is_empty() => Some(message.clone()),
        _ => None,
    };
    match Error::from(error) {
        Error::Failed(message) if is_missing => Error::NotFound(explanation.unwrap_or(message)),
        Error::Failed(message) if is_retryable => Error::Unavailable(message),
        Error::Failed(message) => Error::Failed(explanation.unwrap_or(message)),
        Error::NotFound(message) => Error::NotFound(explanation.unwrap_or(message)),
        error => error,
    }
}
