//! The client's socket, and what interrupts a statement: a cancel request, its timeout or a
//! disconnect.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use leat_values::SqlState;
use pgwire::messages::PgWireFrontendMessage as Message;
use tokio::time::{Instant, sleep_until};

use super::error::{Error, Result};
use crate::server::Cancel;
use crate::socket::{ReadError, Socket};

/// With this much output, a session does nothing more until the client has read it.
const BUFFERED_BYTES_MAX: usize = 64 << 10;

pub(super) struct Client<'a> {
    pub(super) socket: &'a mut Socket,
    cancel: Arc<Cancel>,
    pub(super) is_closed: bool,
    deadline: Option<Instant>,
}

impl<'a> Client<'a> {
    pub(super) fn new(socket: &'a mut Socket, cancel: Arc<Cancel>) -> Client<'a> {
        Client { socket, cancel, is_closed: false, deadline: None }
    }

    pub(super) fn set_committing(&self, is_committing: bool) {
        self.cancel.set_committing(is_committing);
    }

    pub(super) fn start_statement(&mut self, timeout: Option<Duration>) {
        self.deadline = timeout.map(|timeout| Instant::now() + timeout);
    }

    /// Waits for a message. A cancel request has no effect unless input has arrived before it.
    pub(super) async fn read(&mut self, needs_flush: bool) -> std::result::Result<Message, ReadError> {
        let needs_flush = needs_flush || self.is_full();
        self.cancel.set_idle(true);
        loop {
            let is_requested = self.cancel.is_requested();
            let is_canceled = is_requested && self.socket.has_input();
            if is_canceled {
                self.cancel.set_idle(false);
            } else if is_requested {
                self.cancel.clear();
            }
            let socket = &mut *self.socket;
            let read = async {
                if needs_flush {
                    socket.flush().await.map_err(|_| ReadError::Closed)?;
                }
                socket.read().await
            };
            tokio::select! {
                biased;
                message = read => {
                    self.cancel.set_idle(false);
                    return message;
                }
                () = self.cancel.requested(), if !is_canceled => {}
            }
        }
    }

    /// Waits for the next data of a `COPY FROM`; `None` at its end.
    pub(super) async fn read_copy_data(&mut self) -> Result<Option<Bytes>> {
        self.flush().await?;
        loop {
            self.proceed().await?;
            let message = tokio::select! {
                biased;
                message = self.socket.read() => message,
                error = interruption(&self.cancel, self.deadline) => return Err(error),
            };
            return match message {
                Ok(Message::CopyData(message)) => Ok(Some(message.data)),
                Ok(Message::CopyDone(_)) => Ok(None),
                // A driver sends these before it knows that the statement is a COPY.
                Ok(Message::Flush(_) | Message::Sync(_)) => continue,
                Ok(Message::CopyFail(failure)) => {
                    Err(Error::new(SqlState::QUERY_CANCELED, format!("COPY from stdin failed: {}", failure.message)))
                }
                Ok(Message::Terminate(_)) | Err(ReadError::Closed) => Err(self.disconnected()),
                Ok(_) => Err(Error::new(SqlState::PROTOCOL_VIOLATION, "unexpected message during COPY from stdin")),
                Err(ReadError::Invalid { failure, .. }) => Err(failure.into()),
            };
        }
    }

    /// Runs `work` unless the statement is interrupted first.
    pub(super) async fn wait<T>(&mut self, work: impl Future<Output = T>) -> Result<T> {
        tokio::select! {
            biased;
            value = work => Ok(value),
            error = interruption(&self.cancel, self.deadline) => Err(error),
            () = self.socket.closed() => Err(self.disconnected()),
        }
    }

    pub(super) async fn flush(&mut self) -> Result<()> {
        tokio::select! {
            biased;
            result = self.socket.flush() => result.map_err(|_| self.disconnected()),
            error = interruption(&self.cancel, self.deadline) => Err(error),
        }
    }

    pub(super) fn is_full(&mut self) -> bool {
        self.socket.buffer().len() >= BUFFERED_BYTES_MAX
    }

    /// Precedes each step of a loop whose work may never have to wait. It applies backpressure,
    /// notices interruptions, and lets the thread's other connections run.
    pub(super) async fn proceed(&mut self) -> Result<()> {
        tokio::task::coop::consume_budget().await;
        if self.cancel.is_requested() || self.deadline.is_some_and(|deadline| deadline <= Instant::now()) {
            return Err(interruption(&self.cancel, self.deadline).await);
        }
        if self.is_full() { self.flush().await } else { Ok(()) }
    }

    fn disconnected(&mut self) -> Error {
        self.is_closed = true;
        Error::new(SqlState::CONNECTION_FAILURE, "the client has disconnected")
    }
}

async fn interruption(cancel: &Cancel, deadline: Option<Instant>) -> Error {
    let cause = tokio::select! {
        () = cancel.requested() => "user request",
        () = expiry(deadline) => "statement timeout",
    };
    cancel.clear();
    Error::new(SqlState::QUERY_CANCELED, format!("canceling statement due to {cause}"))
}

/// Never completes without a deadline.
pub(super) async fn expiry(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => sleep_until(deadline).await,
        None => std::future::pending().await,
    }
}
