//! Why a driver has returned.

/// The text names the cause and the remedy, and never contains a secret.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The task starts again after a backoff, as often as it takes.
    #[error("{0}")]
    Transient(String),
    /// The task's connectors stop until `RESUME`.
    #[error("{0}")]
    Fatal(String),
}

pub type Result<T, E = Error> = std::result::Result<T, E>;

impl Error {
    pub fn transient(message: impl Into<String>) -> Error {
        Error::Transient(message.into())
    }

    pub fn fatal(message: impl Into<String>) -> Error {
        Error::Fatal(message.into())
    }
}

impl From<std::io::Error> for Error {
    fn from(error: std::io::Error) -> Error {
        Error::Transient(format!("the connection failed: {error}"))
    }
}
