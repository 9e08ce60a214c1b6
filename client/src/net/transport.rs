//! The read and write halves of a connection, in plaintext, over TLS, or in memory for unit tests.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};

#[cfg(feature = "tls")]
use super::tls;
use crate::Error;

/// The read half of a connection.
#[derive(Debug)]
pub(crate) enum ReadHalf {
    Plain(OwnedReadHalf),
    #[cfg(feature = "tls")]
    Tls(tls::ReadHalf),
    #[cfg(test)]
    Memory(tokio::io::DuplexStream),
}

/// The write half of a connection.
#[derive(Debug)]
pub(crate) enum WriteHalf {
    Plain(OwnedWriteHalf),
    #[cfg(feature = "tls")]
    Tls(tls::WriteHalf),
    #[cfg(test)]
    Memory(crate::simulation::RequestWriter),
}

/// Splits a plaintext stream into its halves.
pub(crate) fn plain(stream: TcpStream) -> (ReadHalf, WriteHalf) {
    let (reader, writer) = stream.into_split();
    (ReadHalf::Plain(reader), WriteHalf::Plain(writer))
}

/// Converts an I/O error into a client error. A TLS rejection is not retryable.
pub(crate) fn connection_error(address: &str, error: &io::Error) -> Error {
    #[cfg(feature = "tls")]
    if let Some(reason) = tls::rejection_reason(error) {
        return Error::Authentication { address: address.to_owned(), reason };
    }
    Error::Connection { address: address.to_owned(), reason: error.to_string() }
}

impl WriteHalf {
    /// Writes as much as possible without blocking.
    pub(super) fn try_write_vectored(&self, parts: &[IoSlice<'_>]) -> io::Result<usize> {
        match self {
            Self::Plain(socket) => socket.try_write_vectored(parts),
            #[cfg(feature = "tls")]
            Self::Tls(writer) => writer.try_write_vectored(parts),
            #[cfg(test)]
            Self::Memory(writer) => writer.try_write_vectored(parts),
        }
    }

    /// Flushes buffered data to the socket. Returns `WouldBlock` if the socket is full.
    pub(super) fn try_flush(&self) -> io::Result<()> {
        match self {
            Self::Plain(_) => Ok(()),
            #[cfg(feature = "tls")]
            Self::Tls(writer) => writer.try_flush(),
            #[cfg(test)]
            Self::Memory(_) => Ok(()),
        }
    }

    /// Waits until the socket is writable.
    pub(super) async fn writable(&self) -> io::Result<()> {
        self.socket().writable().await
    }

    fn socket(&self) -> &TcpStream {
        match self {
            Self::Plain(socket) => socket.as_ref(),
            #[cfg(feature = "tls")]
            Self::Tls(writer) => writer.socket(),
            #[cfg(test)]
            Self::Memory(_) => unreachable!("an in-memory connection is never full"),
        }
    }

    fn poll_until_done<T>(&self, cx: &mut Context<'_>, operation: impl Fn() -> io::Result<T>) -> Poll<io::Result<T>> {
        loop {
            match operation() {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    std::task::ready!(self.socket().poll_write_ready(cx))?;
                }
                result => return Poll::Ready(result),
            }
        }
    }
}

impl AsyncRead for ReadHalf {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(socket) => Pin::new(socket).poll_read(cx, buf),
            #[cfg(feature = "tls")]
            Self::Tls(reader) => reader.poll_read(cx, buf),
            #[cfg(test)]
            Self::Memory(reader) => Pin::new(reader).poll_read(cx, buf),
        }
    }
}

impl AsyncWrite for WriteHalf {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_until_done(cx, || self.try_write_vectored(&[IoSlice::new(bytes)]))
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_until_done(cx, || self.try_flush())
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(socket) => Pin::new(socket).poll_shutdown(cx),
            // Both halves are dropped together, which closes the connection.
            #[cfg(feature = "tls")]
            Self::Tls(_) => Poll::Ready(Ok(())),
            #[cfg(test)]
            Self::Memory(_) => Poll::Ready(Ok(())),
        }
    }
}
