//! A connection that sends arbitrary bytes and reads frames. Requests and responses use
//! leat-protocol's types.

use std::io::{ErrorKind, Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpStream};

use leat_protocol::header::{RequestHeader, ResponseHeader, encode_request};
use leat_protocol::wire::{Part, Reader};
use leat_protocol::{Bytes, Message, Request, Str};
use rustix::net::{self, AddressFamily, SocketType};

use super::TIMEOUT;

/// The timeout of a request that must not time out. The response still arrives within `TIMEOUT`.
pub(crate) const TIMEOUT_MS: i32 = 60_000;

/// A session, lock or transaction timeout that a test lets expire, but only after a few further
/// requests, which a busy machine may delay.
pub(crate) const EXPIRY_MS: i32 = 4_000;

/// A wait time for requests that is effectively unbounded. It exceeds `TIMEOUT`, so a test fails if
/// the broker waits for all of it.
pub(crate) const FOREVER_MS: i32 = 3_600_000;

#[derive(Debug)]
pub(crate) struct Connection {
    stream: TcpStream,
    correlation_id: i32,
}

impl Connection {
    pub(crate) fn open(address: SocketAddr) -> Self {
        Self::from_stream(TcpStream::connect(address).expect("the broker accepts connections"))
    }

    /// Like `open`, for a broker that may be down.
    pub(crate) fn try_open(address: SocketAddr) -> Option<Self> {
        TcpStream::connect(address).ok().map(Self::from_stream)
    }

    fn from_stream(stream: TcpStream) -> Self {
        stream.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
        stream.set_write_timeout(Some(TIMEOUT)).expect("a timeout");
        stream.set_nodelay(true).expect("nodelay");
        Self { stream, correlation_id: 0 }
    }

    /// Like `open`, from another local address such as 127.0.0.2.
    pub(crate) fn open_from(source: Ipv4Addr, address: SocketAddr) -> Self {
        let socket = net::socket(AddressFamily::INET, SocketType::STREAM, None).expect("a socket");
        net::bind(&socket, &SocketAddr::from((source, 0))).expect("an address of loopback");
        net::connect(&socket, &address).expect("the broker accepts connections");
        Self::from_stream(socket.into())
    }

    /// A second handle to the connection, for another thread.
    pub(crate) fn duplicate_handle(&self) -> Self {
        let stream = self.stream.try_clone().expect("a second handle");
        Self { stream, correlation_id: self.correlation_id }
    }

    /// Sends a request and returns its response.
    pub(crate) fn call<R: Request>(&mut self, version: i16, request: &R) -> R::Response {
        self.send(version, request);
        self.receive::<R>(version)
    }

    pub(crate) fn send<R: Request>(&mut self, version: i16, request: &R) {
        self.correlation_id += 1;
        let frame = frame(version, self.correlation_id, request);
        self.send_bytes(&frame);
    }

    /// Receives the response to the last request. `receive_earlier` receives the response to an
    /// earlier request.
    pub(crate) fn receive<R: Request>(&mut self, version: i16) -> R::Response {
        self.receive_earlier::<R>(version, 0)
    }

    pub(crate) fn receive_earlier<R: Request>(&mut self, version: i16, requests_ago: i32) -> R::Response {
        self.receive_with_correlation_id::<R>(version, self.correlation_id - requests_ago)
    }

    /// Receives the next response, which must have this correlation id.
    pub(crate) fn receive_with_correlation_id<R: Request>(&mut self, version: i16, correlation_id: i32) -> R::Response {
        let frame = self.receive_frame().expect("a response, not a closed connection");
        let mut reader = Reader::new(frame);
        let header = ResponseHeader::decode(&mut reader, R::KEY, version).expect("a response header");
        assert_eq!(header.correlation_id, correlation_id, "responses arrive in order");
        let response = <R::Response as Message>::decode(&mut reader, version).expect("a response");
        reader.expect_end().expect("nothing after the response");
        response
    }

    pub(crate) fn send_bytes(&mut self, bytes: &[u8]) {
        self.stream.write_all(bytes).expect("the broker reads");
    }

    /// Like `send_bytes`, but tolerates that the broker has closed the connection.
    pub(crate) fn try_send_bytes(&mut self, bytes: &[u8]) {
        let _ = self.stream.write_all(bytes);
    }

    /// Shuts down the write half.
    pub(crate) fn shutdown_write(&mut self) {
        let _ = self.stream.shutdown(Shutdown::Write);
    }

    /// The payload of the next frame, or `None` once the broker has closed the connection.
    pub(crate) fn receive_frame(&mut self) -> Option<Bytes> {
        let mut size = [0; 4];
        if !self.read(&mut size) {
            return None;
        }
        let size = usize::try_from(i32::from_be_bytes(size)).expect("a size that is not negative");
        let mut frame = vec![0; size];
        assert!(self.read(&mut frame), "the connection was closed inside a response");
        Some(frame.into())
    }

    /// Whether unread data has arrived.
    pub(crate) fn has_response(&self) -> bool {
        self.stream.set_nonblocking(true).expect("a socket");
        let peeked = self.stream.peek(&mut [0]);
        self.stream.set_nonblocking(false).expect("a socket");
        peeked.is_ok()
    }

    /// Panics if the broker responds instead of closing the connection.
    pub(crate) fn expect_closed(&mut self) {
        if let Some(frame) = self.receive_frame() {
            panic!("expected the connection to close, got a response of {} bytes", frame.len());
        }
    }

    /// Fills `buffer`. Returns false if the connection was closed before the first byte.
    fn read(&mut self, buffer: &mut [u8]) -> bool {
        let mut bytes_read = 0;
        while bytes_read < buffer.len() {
            match self.stream.read(&mut buffer[bytes_read..]) {
                Ok(0) if bytes_read == 0 => return false,
                Ok(0) => panic!("the connection was closed inside a frame"),
                Ok(read) => bytes_read += read,
                Err(error) if error.kind() == ErrorKind::ConnectionReset => return false,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => panic!("no response: {error}"),
            }
        }
        true
    }
}

/// Encodes a request as a whole frame, including the size prefix.
pub(crate) fn frame<R: Request>(version: i16, correlation_id: i32, request: &R) -> Vec<u8> {
    let header = RequestHeader {
        api_key: R::KEY as i16,
        api_version: version,
        correlation_id,
        client_id: Some(Str::from_static("leat-tests")),
    };
    let parts = encode_request(&header, request).expect("a request that is encodable in this version");
    let mut frame = Vec::new();
    for part in parts {
        match part {
            Part::Bytes(bytes) => frame.extend_from_slice(&bytes),
            Part::External { .. } => unreachable!("requests have no file parts"),
        }
    }
    frame
}
