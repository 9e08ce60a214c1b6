//! The errors of a connection, and which of them are worth a retry.

use std::fmt;

use leat_connector_api as api;

/// Messages quote values, which can be of any size.
const FIELD_BYTES_MAX: usize = 1000;

pub(crate) type Result<T> = std::result::Result<T, Error>;

#[derive(Debug)]
pub(crate) enum Error {
    /// Unless the server has closed it, the connection is ready for the next query.
    Server(Box<ServerError>),
    /// The connection is unusable.
    Connection(api::Error),
    /// No host accepted the connection, and one was at its limit, as when no WAL sender is free.
    TooManyConnections(api::Error),
}

/// An ErrorResponse.
#[derive(Debug, Default)]
pub(crate) struct ServerError {
    /// The SQLSTATE.
    pub(crate) code: String,
    pub(crate) message: String,
    detail: String,
    hint: String,
    /// The server's function that has raised it. Unlike the message, it is not translated.
    pub(crate) routine: String,
}

impl Error {
    /// The SQLSTATE; empty unless the server has sent the error.
    pub(crate) fn code(&self) -> &str {
        match self {
            Error::Server(error) => &error.code,
            Error::Connection(_) | Error::TooManyConnections(_) => "",
        }
    }

    pub(super) fn parse(body: &[u8]) -> Error {
        let mut error = Box::<ServerError>::default();
        for (tag, text) in body.split(|&byte| byte == 0).filter_map(<[u8]>::split_first) {
            let text = String::from_utf8_lossy(&text[..text.len().min(FIELD_BYTES_MAX)]).into_owned();
            match tag {
                b'C' => error.code = text,
                b'M' => error.message = text,
                b'D' => error.detail = text,
                b'H' => error.hint = text,
                b'R' => error.routine = text,
                _ => {}
            }
        }
        Error::Server(error)
    }

    pub(super) fn fatal(message: impl Into<String>) -> Error {
        api::Error::fatal(message).into()
    }

    pub(super) fn malformed() -> Error {
        api::Error::transient("the server does not follow PostgreSQL's protocol; check the host and the port").into()
    }
}

impl ServerError {
    fn is_transient(&self) -> bool {
        // The classes: connection, transaction state (as on a standby), rollback, resources, operator
        // intervention, and I/O. The codes: object in use, lock timeout, and a wrong password, as
        // during its rotation.
        matches!(self.code.get(..2), None | Some("08" | "25" | "40" | "53" | "57" | "58"))
            || matches!(&*self.code, "55006" | "55P03" | "28P01")
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let error = match self {
            Error::Server(error) => error,
            Error::Connection(error) | Error::TooManyConnections(error) => return write!(f, "{error}"),
        };
        write!(f, "PostgreSQL: {} (SQLSTATE {})", error.message, error.code)?;
        let mut remarks = [&error.detail, &error.hint].into_iter().filter(|text| !text.is_empty());
        remarks.try_for_each(|text| write!(f, ". {}", text.trim_end_matches('.')))
    }
}

impl From<Error> for api::Error {
    fn from(error: Error) -> api::Error {
        match &error {
            Error::Server(server) if server.is_transient() => api::Error::Transient(error.to_string()),
            Error::Server(_) => api::Error::Fatal(error.to_string()),
            Error::Connection(error) | Error::TooManyConnections(error) => error.clone(),
        }
    }
}

impl From<api::Error> for Error {
    fn from(error: api::Error) -> Error {
        Error::Connection(error)
    }
}

impl From<std::io::Error> for Error {
    fn from(error: std::io::Error) -> Error {
        Error::Connection(error.into())
    }
}
