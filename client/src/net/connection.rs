//! An open connection: requests are written immediately by the calling task, and responses arrive
//! in order.
//!
//! The caller's task writes to the socket itself when nothing is queued; a writer task takes over
//! only when the socket is full. A reader task matches responses to pending requests and runs their
//! callbacks, which must not block. During re-authentication (KIP-368), other requests are deferred
//! because the broker accepts none. This module does not limit the number of requests in flight;
//! its callers do.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use leat_cluster_api::wire::API_KEY as CLUSTER_API_KEY;
use leat_protocol::ApiKey;
use leat_protocol::Str;
use leat_protocol::header::{self, RequestHeader, ResponseHeader};
use leat_protocol::messages::{Message, Request};
use leat_protocol::wire::Writer;
use leat_protocol::wire::{Part, Reader};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

use super::Versions;
use super::frames::FrameReader;
use super::sasl::{self, Reauthentication};
use super::transport::{self, ReadHalf, WriteHalf};
use crate::Error;

/// Runs when a request's response arrives, or can no longer arrive.
type ResponseCallback = Box<dyn FnOnce(Result<Bytes, Error>) + Send>;

/// The maximum number of buffers per `writev`.
const WRITE_PARTS_MAX: usize = 64;

struct PendingRequest {
    correlation_id: i32,
    api_key: i16,
    sent_at: Instant,
    /// When the request was sent, or the previous response arrived if that was later.
    waiting_since: Instant,
    deadline: Instant,
    callback: ResponseCallback,
}

/// The wait for a connection's next response.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ResponseWait {
    pub(crate) sent_at: Instant,
    /// When a broker without load would have responded.
    pub(crate) expected_at: Instant,
    /// Whether any of the pending requests is for the leader of a partition.
    pub(crate) needs_leader: bool,
}

#[derive(Default)]
struct Outgoing {
    queue: VecDeque<Bytes>,
    next_correlation_id: i32,
    /// `Some` during re-authentication: the encoded requests that are deferred until it completes.
    deferred: Option<Vec<(Vec<Bytes>, Option<PendingRequest>)>>,
}

/// A connection that has negotiated its versions.
pub(crate) struct Connection {
    id: u64,
    address: Arc<str>,
    versions: Versions,
    client_id: Option<Str>,
    max_idle: Duration,
    socket: WriteHalf,
    outgoing: Mutex<Outgoing>,
    /// The requests that await a response, oldest first. Lock order: `outgoing` before `pending`.
    pending: Mutex<VecDeque<PendingRequest>>,
    /// The next scheduled re-authentication. Lock order: `outgoing` before `reauthentication`.
    reauthentication: Mutex<Option<Reauthentication>>,
    socket_full: Notify,
    closing: Notify,
    closed: AtomicBool,
}

impl std::fmt::Debug for Connection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Connection").field("address", &self.address).finish_non_exhaustive()
    }
}

impl Connection {
    /// Takes ownership of a stream with nothing in flight, and spawns its reader and writer tasks.
    pub(super) fn start(
        (reader, socket): (ReadHalf, WriteHalf),
        frames: FrameReader,
        address: Arc<str>,
        versions: Versions,
        client_id: Option<Str>,
        max_idle: Duration,
    ) -> Arc<Self> {
        static NEXT_ID: AtomicU64 = AtomicU64::new(0);
        let connection = Arc::new(Self {
            id: NEXT_ID.fetch_add(1, Ordering::Relaxed),
            address,
            versions,
            client_id,
            max_idle,
            socket,
            outgoing: Mutex::default(),
            pending: Mutex::default(),
            reauthentication: Mutex::default(),
            socket_full: Notify::new(),
            closing: Notify::new(),
            closed: AtomicBool::new(false),
        });
        tokio::spawn(connection.clone().run_reader(reader, frames));
        tokio::spawn(connection.clone().run_writer());
        connection
    }

    /// Returns an id that is unique among the connections of this process.
    pub(crate) fn id(&self) -> u64 {
        self.id
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.closed.load(Ordering::Acquire)
    }

    pub(crate) fn address(&self) -> &str {
        &self.address
    }

    /// `None` if no request is pending. What a fetch's timeout adds to `request_timeout` is its long poll.
    pub(crate) fn response_wait(&self, request_timeout: Duration) -> Option<ResponseWait> {
        use ApiKey::{Fetch, ListOffsets, OffsetForLeaderEpoch, Produce, ShareAcknowledge, ShareFetch};
        let pending = self.pending.lock();
        let PendingRequest { api_key, sent_at, waiting_since, deadline, .. } = *pending.front()?;
        let long_poll = match ApiKey::from_i16(api_key) {
            Some(Fetch | ShareFetch) => (deadline - sent_at).saturating_sub(request_timeout),
            _ => Duration::ZERO,
        };
        let needs_leader = (pending.iter().filter_map(|request| ApiKey::from_i16(request.api_key))).any(|api| {
            matches!(api, Produce | Fetch | ListOffsets | OffsetForLeaderEpoch | ShareFetch | ShareAcknowledge)
        });
        Some(ResponseWait { sent_at, expected_at: waiting_since + long_poll, needs_leader })
    }

    /// Whether the cluster bumps the producer epoch at the end of each transaction (KIP-890).
    pub(crate) fn has_transaction_v2(&self) -> bool {
        self.versions.has_transaction_v2
    }

    /// Returns the highest version of `R` that both sides support, capped at `max_version`.
    pub(crate) fn version<R: Request>(&self, max_version: Option<i16>) -> Result<i16, Error> {
        self.versions
            .negotiate(R::KEY, max_version)
            .map_err(|reason| Error::Unsupported(format!("broker {}: {reason}", self.address)))
    }

    /// Sends a request in the highest common version and waits for its response.
    pub(crate) async fn call<R: Request>(&self, request: &R, timeout: Duration) -> Result<R::Response, Error> {
        let version = self.version::<R>(None)?;
        self.call_version(request, version, timeout).await
    }

    /// Sends a request in the given version and waits for its response.
    pub(crate) async fn call_version<R: Request>(
        &self,
        request: &R,
        version: i16,
        timeout: Duration,
    ) -> Result<R::Response, Error> {
        let (sender, receiver) = oneshot::channel();
        self.send(request, version, timeout, Some(Box::new(|frame| _ = sender.send(frame))));
        let frame = receiver.await.unwrap_or_else(|_| Err(self.connection_error("closed")))?;
        self.decode::<R>(frame, version)
    }

    /// Decodes a frame as the response to `R`.
    pub(crate) fn decode<R: Request>(&self, frame: Bytes, version: i16) -> Result<R::Response, Error> {
        let corrupt = |error| {
            Error::corrupt(format!("{} v{version} response from broker {}", R::KEY.name(), self.address), error)
        };
        let mut reader = Reader::new(frame);
        ResponseHeader::decode(&mut reader, R::KEY, version).map_err(corrupt)?;
        R::Response::decode(&mut reader, version).map_err(corrupt)
    }

    /// Sends a request. `callback` runs exactly once, possibly before this returns. Without a
    /// callback, no response is expected.
    pub(crate) fn send<R: Request>(
        &self,
        request: &R,
        version: i16,
        timeout: Duration,
        callback: Option<ResponseCallback>,
    ) {
        let encode = |header: &RequestHeader| {
            header::encode_request(header, request).map_err(|error| format!("{} v{version}: {error}", R::KEY.name()))
        };
        self.send_frame(R::KEY as i16, version, &encode, timeout, callback);
    }

    /// Sends a cluster operation, an API of Leat's own, and returns the body of its response.
    pub(crate) async fn call_cluster_api(&self, body: Bytes, timeout: Duration) -> Result<Bytes, Error> {
        if !self.versions.serves(CLUSTER_API_KEY) {
            let reason = "does not serve cluster operations, which need Leat 0.3.0 or later";
            return Err(Error::Unsupported(format!("broker {}: {reason}", self.address)));
        }
        let encode = |header: &RequestHeader| {
            let mut writer = Writer::new();
            writer.i32(0);
            header.encode(&mut writer).map_err(|error| error.to_string())?;
            writer.slice(&body);
            writer.set_size_prefix().map_err(|error| error.to_string())?;
            Ok(writer.finish())
        };
        let (sender, receiver) = oneshot::channel();
        self.send_frame(CLUSTER_API_KEY, 0, &encode, timeout, Some(Box::new(|frame| _ = sender.send(frame))));
        let frame = receiver.await.unwrap_or_else(|_| Err(self.connection_error("closed")))?;
        // The frame was matched to its request by the correlation id, so it has one.
        Ok(frame.slice(size_of::<i32>()..))
    }

    fn send_frame(
        &self,
        api_key: i16,
        api_version: i16,
        encode: &dyn Fn(&RequestHeader) -> Result<Vec<Part>, String>,
        timeout: Duration,
        callback: Option<ResponseCallback>,
    ) {
        let mut outgoing = self.outgoing.lock();
        // After a pause of the process, a request can come before the timer that re-authenticates.
        if self.reauthentication.lock().as_ref().is_some_and(|next| next.at <= Instant::now()) {
            outgoing.deferred.get_or_insert_default();
        }
        // Only SASL requests may be sent during re-authentication.
        let must_wait = outgoing.deferred.is_some() && !ApiKey::from_i16(api_key).is_some_and(sasl::is_sasl_request);
        let correlation_id = outgoing.next_correlation_id;
        let header = RequestHeader { api_key, api_version, correlation_id, client_id: self.client_id.clone() };
        let parts = match encode(&header) {
            Ok(parts) => parts,
            Err(reason) => {
                drop(outgoing);
                if let Some(callback) = callback {
                    callback(Err(Error::Unsupported(reason)));
                }
                return;
            }
        };
        if self.is_closed() {
            drop(outgoing);
            if let Some(callback) = callback {
                callback(Err(self.connection_error("closed")));
            }
            return;
        }
        outgoing.next_correlation_id = correlation_id.wrapping_add(1);
        let pending = callback.map(|callback| {
            let now = Instant::now();
            PendingRequest {
                correlation_id,
                api_key,
                sent_at: now,
                waiting_since: now,
                deadline: now + timeout,
                callback,
            }
        });
        let parts = parts.into_iter().filter_map(|part| match part {
            Part::Bytes(bytes) if !bytes.is_empty() => Some(bytes),
            _ => None,
        });
        if must_wait && let Some(deferred) = &mut outgoing.deferred {
            deferred.push((parts.collect(), pending));
            return;
        }
        self.pending.lock().extend(pending);
        let was_empty = outgoing.queue.is_empty();
        outgoing.queue.extend(parts);
        self.write_or_wake(outgoing, was_empty);
    }

    /// Writes the queue unless the writer task is already doing so, and wakes that task if the
    /// socket fills up. `queue_was_empty` is whether the queue was empty before this request.
    fn write_or_wake(&self, mut outgoing: MutexGuard<'_, Outgoing>, queue_was_empty: bool) {
        let flushed_all = if queue_was_empty { self.flush(&mut outgoing) } else { Ok(true) };
        drop(outgoing);
        match flushed_all {
            Ok(true) => {}
            Ok(false) => self.socket_full.notify_one(),
            Err(error) => self.fail(&self.io_error(&error)),
        }
    }

    /// Defers all requests except SASL requests.
    pub(super) fn defer_requests(&self) {
        self.outgoing.lock().deferred.get_or_insert_default();
    }

    /// Sends the deferred requests.
    pub(super) fn send_deferred(&self) {
        let mut outgoing = self.outgoing.lock();
        let was_empty = outgoing.queue.is_empty();
        for (parts, pending) in outgoing.deferred.take().into_iter().flatten() {
            self.pending.lock().extend(pending);
            outgoing.queue.extend(parts);
        }
        self.write_or_wake(outgoing, was_empty);
    }

    /// Schedules the next re-authentication.
    pub(super) fn schedule_reauthentication(&self, reauthentication: Option<Reauthentication>) {
        *self.reauthentication.lock() = reauthentication;
    }

    /// Writes as much as the socket accepts now. Returns whether the queue was fully flushed.
    fn flush(&self, outgoing: &mut Outgoing) -> io::Result<bool> {
        while !outgoing.queue.is_empty() {
            let mut slices = [IoSlice::new(&[]); WRITE_PARTS_MAX];
            let mut count = 0;
            for (slice, part) in slices.iter_mut().zip(&outgoing.queue) {
                *slice = IoSlice::new(part);
                count += 1;
            }
            let mut written = match self.socket.try_write_vectored(&slices[..count]) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(written) => written,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(false),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) => return Err(error),
            };
            while written > 0
                && let Some(front) = outgoing.queue.front_mut()
            {
                let step = written.min(front.len());
                front.advance(step);
                written -= step;
                if front.is_empty() {
                    outgoing.queue.pop_front();
                }
            }
        }
        match self.socket.try_flush() {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(false),
            flushed => flushed.map(|()| true),
        }
    }

    /// The writer task: flushes the queue when a full socket becomes writable again.
    async fn run_writer(self: Arc<Self>) {
        while !self.is_closed() {
            self.socket_full.notified().await;
            loop {
                if self.is_closed() || self.socket.writable().await.is_err() {
                    break;
                }
                let mut outgoing = self.outgoing.lock();
                let flushed_all = self.flush(&mut outgoing);
                drop(outgoing);
                match flushed_all {
                    Ok(true) => break,
                    Ok(false) => {}
                    Err(error) => self.fail(&self.io_error(&error)),
                }
            }
        }
    }

    /// The reader task: runs until the connection closes.
    async fn run_reader(self: Arc<Self>, mut socket: ReadHalf, mut frames: FrameReader) {
        let mut last_used = Instant::now();
        let mut awaits_first_response = true;
        let timeout_timer = tokio::time::sleep_until(last_used + self.max_idle.min(TIMEOUT_CHECK_MAX_INTERVAL));
        tokio::pin!(timeout_timer);
        let error = loop {
            if self.is_closed() {
                break self.connection_error("closed");
            }
            // The timer is set for the oldest request. A request sent while none is pending is
            // noticed when the timer next fires.
            tokio::select! {
                biased;
                frame = frames.next(&mut socket, &self.address) => match frame {
                    Ok(Some(frame)) => {
                        last_used = Instant::now();
                        awaits_first_response = false;
                        if let Err(error) = self.dispatch_response(frame) {
                            break error;
                        }
                    }
                    Ok(None) if awaits_first_response && !self.pending.lock().is_empty() => {
                        break self.connection_error("closed the connection at its first request. Does it require authentication \
                         (security.protocol)?");
                    }
                    Ok(None) => break self.connection_error("closed the connection"),
                    Err(error) => break error,
                },
                () = self.closing.notified() => break self.connection_error("closed"),
                () = timeout_timer.as_mut() => match self.check_timeouts(last_used) {
                    Ok(next) => timeout_timer.as_mut().reset(next),
                    Err(error) => break error,
                },
            }
        };
        self.fail(&error);
    }

    /// Returns when to check for timeouts again, or the error with which to close the connection.
    fn check_timeouts(self: &Arc<Self>, last_used: Instant) -> Result<Instant, Error> {
        let now = Instant::now();
        let mut outgoing = self.outgoing.lock();
        let mut reauthentication = self.reauthentication.lock();
        if let Some(due) = reauthentication.take_if(|reauthentication| reauthentication.at <= now) {
            outgoing.deferred.get_or_insert_default();
            tokio::spawn(sasl::reauthenticate(self.clone(), due));
        }
        let next_check = reauthentication.as_ref().map_or(now + TIMEOUT_CHECK_MAX_INTERVAL, |reauthentication| {
            reauthentication.at.min(now + TIMEOUT_CHECK_MAX_INTERVAL)
        });
        drop((reauthentication, outgoing));
        match self.pending.lock().front() {
            Some(oldest) if oldest.deadline <= now => {
                Err(self.connection_error("did not respond within request.timeout.ms"))
            }
            Some(oldest) => Ok(oldest.deadline.min(next_check)),
            None if now >= last_used + self.max_idle => Err(self.connection_error("idle for connections.max.idle.ms")),
            None => Ok((last_used + self.max_idle).min(next_check)),
        }
    }

    fn dispatch_response(&self, frame: Bytes) -> Result<(), Error> {
        let Some(id) = frame.first_chunk::<4>().map(|id| i32::from_be_bytes(*id)) else {
            return Err(Error::corrupt(format!("response from broker {}", self.address), "shorter than its header"));
        };
        let mut requests = self.pending.lock();
        let pending = requests.pop_front();
        if let Some(next) = requests.front_mut() {
            next.waiting_since = Instant::now();
        }
        drop(requests);
        match pending {
            Some(pending) if pending.correlation_id == id => {
                (pending.callback)(Ok(frame));
                Ok(())
            }
            Some(pending) => {
                let reason = format!("received correlation id {id}, expected {}", pending.correlation_id);
                let error = Error::corrupt(format!("response from broker {}", self.address), reason);
                (pending.callback)(Err(error.clone()));
                Err(error)
            }
            None => Err(Error::corrupt(format!("response from broker {}", self.address), "no request is pending")),
        }
    }

    /// Closes the connection. Pending requests fail.
    pub(crate) fn close(&self) {
        self.fail(&self.connection_error("closed by this client"));
    }

    pub(crate) fn fail(&self, error: &Error) {
        let mut outgoing = self.outgoing.lock();
        let was_open = !self.closed.swap(true, Ordering::AcqRel);
        let mut pending = std::mem::take(&mut *self.pending.lock());
        pending.extend(outgoing.deferred.take().into_iter().flatten().filter_map(|(_, pending)| pending));
        drop(outgoing);
        if was_open {
            tracing::debug!(%error, "connection closed");
        }
        self.socket_full.notify_one();
        self.closing.notify_one();
        for request in pending {
            (request.callback)(Err(error.clone()));
        }
    }

    fn io_error(&self, error: &io::Error) -> Error {
        transport::connection_error(&self.address, error)
    }

    fn connection_error(&self, reason: &str) -> Error {
        Error::Connection { address: self.address.to_string(), reason: reason.to_owned() }
    }
}

/// The maximum interval between two checks for timed-out requests.
const TIMEOUT_CHECK_MAX_INTERVAL: Duration = Duration::from_secs(1);
