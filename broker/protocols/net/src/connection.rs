//! One connection: reads frames, starts their requests, and sends the responses in request order.
//!
//! Requests run one after another, as in Kafka. Only produce requests are pipelined: one that
//! follows another is proposed to Raft at once, so that many share a disk write and an fsync. While
//! `leat.connection.requests.max` requests or `leat.connection.bytes.max` bytes are in progress, or
//! the client leaves responses unread, the connection starts no request and does not read the
//! socket.
//!
//! Until a client has authenticated as its listener requires, its resources are limited: one frame
//! of 64 KiB, one request at a time, and the TLS handshake state, less than 256 KiB in total. The
//! connection is closed after half a minute of inactivity.

use std::collections::VecDeque;
use std::future::{pending, poll_fn};
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::BytesMut;
use leat_protocol::ApiKey;
use leat_security::rustls::ServerConfig;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::Instant;

use super::budget::Budget;
use super::frame::FrameReader;
use super::outbox::{Outbox, Reply};
use super::reservation::Reservation;
use super::service::{Limits, ResponseFuture, Service, StartedRequest};
use super::tls::Session;
use super::{CloseReason, Requests};

/// An incomplete frame is charged to the budget once this many of its bytes have arrived. No frame
/// is charged more than `CHARGE_BYTES_MAX`: otherwise two half-read frames could wait for each
/// other.
const CHARGE_THRESHOLD_BYTES: usize = 64 << 10;
const CHARGE_BYTES_MAX: usize = 1 << 20;

/// Frames that may be queued before the client has authenticated.
const UNAUTHENTICATED_FRAMES_MAX: usize = 8;

/// A connection is closed if its client stalls for this long in the middle of a request, or before
/// it has authenticated.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);

/// A connection is closed if its client reads nothing of a converted response for this long, and
/// another conversion needs the memory. The client reconnects and fetches the same records again.
const CONVERSION_STALL_TIMEOUT: Duration = Duration::from_secs(5);

/// After a TLS alert, input is discarded until the client closes the connection, or up to these
/// limits.
const LINGER_TIMEOUT: Duration = Duration::from_secs(1);
const LINGER_BYTES_MAX: u64 = 256 << 10;

struct InFlightRequest {
    api: ApiKey,
    is_pipelined: bool,
    bytes: usize,
    started_at: Instant,
    response: ResponseFuture,
}

struct Connection<S> {
    stream: TcpStream,
    tls: Option<Box<Session>>,
    service: Rc<S>,
    budget: Arc<Budget>,
    limits: Limits,
    reader: FrameReader,
    frames: VecDeque<BytesMut>,
    /// The share of the memory budget that is reserved for the frame that is read or started next.
    reservation: Reservation,
    /// Requests that wait for their responses.
    in_flight: VecDeque<InFlightRequest>,
    bytes_in_flight: usize,
    outbox: Outbox,
    /// The client has completed the authentication that its listener requires, if any.
    is_authenticated: bool,
    /// No more requests are read: the client has closed its side, or the broker is stopping.
    is_read_closed: bool,
}

/// Serves a connection until it closes. Returns `Ok` if the client closed it or the broker is
/// stopping, and otherwise the reason for closing it.
pub async fn serve<S: Service>(
    stream: TcpStream,
    tls_config: Option<Arc<ServerConfig>>,
    service: Rc<S>,
    mut stop: tokio::sync::watch::Receiver<bool>,
) -> Result<(), CloseReason> {
    let (limits, budget) = (service.limits(), service.requests().budget.clone());
    let tls = tls_config.map(Session::new).transpose().map_err(CloseReason::transport)?;
    let is_authenticated = tls.is_none() && service.is_authenticated();
    let mut connection = Connection {
        stream,
        tls: tls.map(Box::new),
        service,
        budget,
        limits,
        reader: FrameReader::new(limits.frame_bytes_max),
        frames: VecDeque::new(),
        reservation: Reservation::default(),
        in_flight: VecDeque::new(),
        bytes_in_flight: 0,
        outbox: Outbox::default(),
        is_authenticated,
        is_read_closed: false,
    };
    connection.reader.set_unauthenticated(!is_authenticated && connection.service.requires_sasl());
    let (stop_watch, mut was_polled) = (stop.clone(), false);
    let stopping = stop.wait_for(|stop| *stop);
    tokio::pin!(stopping);
    let stopped = poll_fn(|context| {
        // The task wakes for each request, but polls the stop signal again only if it has changed.
        match std::mem::replace(&mut was_polled, true) && !stop_watch.has_changed().unwrap_or(true) {
            true => Poll::Pending,
            false => stopping.as_mut().poll(context).map(drop),
        }
    });
    let result = tokio::select! {
        biased;
        result = connection.run() => result,
        () = stopped => {
            // Requests that were already read still get responses, for as long as the stopping
            // broker waits.
            connection.is_read_closed = true;
            connection.run().await
        }
    };
    if connection.tls.as_ref().is_some_and(|tls| tls.has_failed()) {
        // The connection is closed whatever the outcome.
        let _ = tokio::time::timeout(LINGER_TIMEOUT, linger(&mut connection.stream)).await;
    }
    result
}

/// Lets the client read a TLS alert. A TLS 1.3 client goes on writing after its certificate, and a
/// closed socket would reset the connection: the client would see a failed write instead of the
/// alert, and retry.
async fn linger(stream: &mut TcpStream) -> io::Result<u64> {
    stream.shutdown().await?;
    tokio::io::copy(&mut stream.take(LINGER_BYTES_MAX), &mut tokio::io::sink()).await
}

impl<S: Service> Connection<S> {
    async fn run(&mut self) -> Result<(), CloseReason> {
        let idle_timeout = self.limits.idle_timeout;
        let mut timeout = if self.is_authenticated { idle_timeout } else { idle_timeout.min(STALL_TIMEOUT) };
        let mut deadline = Instant::now() + timeout;
        // The timer may fire before `deadline`, and is then set again: resetting it for each
        // request would cost more than the request.
        let timer = tokio::time::sleep_until(deadline);
        tokio::pin!(timer);
        loop {
            if deadline < timer.deadline() {
                timer.as_mut().reset(deadline);
            }
            let muted_until = self.service.muted_until().map(Instant::from_std);
            if muted_until.is_none() {
                self.start_requests()?;
            }
            let has_unsent = !self.outbox.is_empty() || self.tls.as_ref().is_some_and(|tls| tls.has_unsent());
            if self.is_read_closed && self.frames.is_empty() && self.in_flight.is_empty() && !has_unsent {
                if let Some(tls) = &mut self.tls {
                    tls.close(&self.stream);
                }
                return Ok(());
            }
            // Yield to other connections in the middle of a large response.
            if has_unsent {
                tokio::task::yield_now().await;
            }
            let permit_bytes = self.needed_permit_bytes();
            let should_read = muted_until.is_none()
                && !self.is_read_closed
                && self.frames.is_empty()
                && permit_bytes.is_none()
                && !self.is_full();
            let stalled_since = self.outbox.conversion_stalled_since();
            let blocks_others = self.reservation.blocks_others(self.service.requests());
            // The clock is read once per iteration.
            let mut now = None;
            tokio::select! {
                biased;
                response = next_response(&mut self.in_flight), if !self.in_flight.is_empty() => {
                    if let Some(InFlightRequest { api, bytes, started_at, .. }) = self.in_flight.pop_front() {
                        self.bytes_in_flight -= bytes;
                        let now = now.insert(Instant::now());
                        self.service.on_response(api, now.duration_since(started_at));
                        if self.in_flight.is_empty() {
                            self.service.pending_request().finish();
                        }
                    }
                    if let Some(reply) = response? {
                        self.outbox.push(reply);
                    }
                    if !self.is_authenticated {
                        self.refresh_authentication();
                    }
                    // Responses that are ready together are written together.
                    if self.in_flight.is_empty() && self.frames.is_empty() {
                        self.write()?;
                    }
                }
                ready = ready(&self.stream, should_read, has_unsent), if should_read || has_unsent => {
                    let (is_readable, is_writable) = ready.map_err(CloseReason::transport)?;
                    if is_writable {
                        self.write()?;
                    }
                    if is_readable {
                        self.read()?;
                        self.reservation.on_read(*now.insert(Instant::now()), !self.frames.is_empty());
                    }
                }
                () = self.reservation.acquire(self.service.requests(), permit_bytes.unwrap_or(0), !self.frames.is_empty()),
                    if permit_bytes.is_some() && muted_until.is_none() => {}
                () = blocks_others, if should_read => {
                    let (size, received) = self.reader.incomplete_frame().unwrap_or_default();
                    self.reservation.confine(self.service.requests(), size.min(CHARGE_BYTES_MAX), received)?;
                    continue;
                }
                () = tokio::time::sleep_until(muted_until.unwrap_or(deadline)), if muted_until.is_some() => {}
                () = blocks_conversions(self.service.requests(), stalled_since), if stalled_since.is_some() => {
                    return Err(CloseReason::ConversionUnread(CONVERSION_STALL_TIMEOUT));
                }
                // A client is not idle while the broker keeps it waiting.
                () = &mut timer, if self.in_flight.is_empty() && muted_until.is_none() && permit_bytes.is_none() => {
                    if Instant::now() < deadline {
                        timer.as_mut().reset(deadline);
                        continue;
                    }
                    return Err(CloseReason::Idle { idle: timeout, stall_max: STALL_TIMEOUT });
                }
            }
            timeout = if self.reader.incomplete_frame().is_some() || !self.is_authenticated {
                idle_timeout.min(STALL_TIMEOUT)
            } else {
                idle_timeout
            };
            deadline = now.unwrap_or_else(Instant::now) + timeout;
        }
    }

    fn write(&mut self) -> Result<(), CloseReason> {
        self.outbox.write(&self.stream, self.tls.as_deref_mut()).map_err(CloseReason::transport)
    }

    fn read(&mut self) -> Result<(), CloseReason> {
        let Some(tls) = &mut self.tls else {
            self.is_read_closed = !self.reader.read(&self.stream, &mut self.frames).map_err(CloseReason::transport)?;
            return self.check_unauthenticated_frames();
        };
        let was_established = tls.is_established();
        let read = tls.read(&self.stream, |bytes| self.reader.feed(bytes, &mut self.frames));
        self.is_read_closed = !read.map_err(CloseReason::transport)?;
        let has_unsent = tls.has_unsent();
        if tls.is_established() && !was_established {
            self.service.on_tls_established(tls.certificate())?;
            self.refresh_authentication();
        }
        if has_unsent {
            self.write()?;
        }
        self.check_unauthenticated_frames()
    }

    fn check_unauthenticated_frames(&self) -> Result<(), CloseReason> {
        match !self.is_authenticated && self.frames.len() > UNAUTHENTICATED_FRAMES_MAX {
            true => Err(CloseReason::Unauthenticated("the client sends requests before it has authenticated".into())),
            false => Ok(()),
        }
    }

    fn refresh_authentication(&mut self) {
        self.is_authenticated = self.service.is_authenticated();
        self.reader.set_unauthenticated(!self.is_authenticated);
    }

    /// Whether the client has reached a limit on requests in progress or on unread responses. One
    /// request is always accepted.
    fn is_full(&self) -> bool {
        self.in_flight.len() >= self.limits.requests_max
            || self.bytes_in_flight >= self.limits.bytes_max
            || self.outbox.is_full()
    }

    /// Whether the request in `frame` may start: pipelined requests run together, any other runs by
    /// itself. So at most one large response is built while the client leaves earlier ones unread.
    fn can_start(&self, frame: &[u8]) -> bool {
        self.in_flight.back().is_none_or(|last| last.is_pipelined && self.service.is_pipelined(frame))
    }

    /// The bytes to acquire from the budget before the connection can continue: for a complete
    /// frame, or for a large one of which `CHARGE_THRESHOLD_BYTES` have arrived. A size prefix
    /// alone reserves nothing.
    fn needed_permit_bytes(&self) -> Option<usize> {
        if self.reservation.is_granted() || self.is_full() {
            return None;
        }
        let size = match (self.frames.front(), self.reader.incomplete_frame()) {
            (Some(frame), _) if self.can_start(frame) => frame.len(),
            (None, Some((size, received))) if received >= CHARGE_THRESHOLD_BYTES => size,
            _ => return None,
        };
        Some(size.min(CHARGE_BYTES_MAX))
    }

    /// Starts the requests whose frames have arrived, as far as the memory budget and the limits on
    /// requests in flight allow.
    fn start_requests(&mut self) -> Result<(), CloseReason> {
        let mut now = None;
        while !self.is_full() {
            let Some(frame) = self.frames.front().filter(|frame| self.can_start(frame)) else { break };
            let Some(permit) =
                self.reservation.take().or_else(|| self.budget.try_acquire(frame.len().min(CHARGE_BYTES_MAX)))
            else {
                break;
            };
            let Some(frame) = self.frames.pop_front() else { break };
            let bytes = frame.len();
            let started_at = *now.get_or_insert_with(Instant::now);
            self.service.requests().overdue.start(self.service.pending_request(), started_at.into_std());
            let StartedRequest { api, is_pipelined, response } = self.service.clone().start(frame, permit)?;
            self.bytes_in_flight += bytes;
            self.in_flight.push_back(InFlightRequest { api, is_pipelined, bytes, started_at, response });
        }
        Ok(())
    }
}

/// Waits until the socket is readable or writable, as requested, and returns
/// `(is_readable, is_writable)`. Cheaper than [`TcpStream::ready`], which supports any number of
/// waiting tasks.
async fn ready(stream: &TcpStream, wants_read: bool, wants_write: bool) -> io::Result<(bool, bool)> {
    poll_fn(|context| {
        let is_readable = wants_read && stream.poll_read_ready(context)?.is_ready();
        let is_writable = wants_write && stream.poll_write_ready(context)?.is_ready();
        if is_readable || is_writable { Poll::Ready(Ok((is_readable, is_writable))) } else { Poll::Pending }
    })
    .await
}

/// Completes once a converted response has stalled for too long and another conversion waits for
/// memory.
async fn blocks_conversions(requests: &Requests, stalled_since: Option<Instant>) {
    let Some(stalled_since) = stalled_since else { return pending().await };
    tokio::time::sleep_until(stalled_since + CONVERSION_STALL_TIMEOUT).await;
    requests.conversions.exhausted().await;
}

/// Waits for the response to the oldest request in flight.
async fn next_response(in_flight: &mut VecDeque<InFlightRequest>) -> Result<Option<Reply>, CloseReason> {
    poll_fn(|context| match in_flight.front_mut() {
        Some(oldest) => oldest.response.as_mut().poll(context),
        None => Poll::Pending,
    })
    .await
}
