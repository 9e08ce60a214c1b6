//! The messages of one connection. No declared length sizes a buffer before it has been checked and
//! reserved, and every method can be cancelled without losing a byte.

mod frame;
mod stream;

use std::cell::Cell;
use std::io;
use std::mem::MaybeUninit;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf as _, BufMut as _, BytesMut};
use leat_net::{Budget, Permit};
use leat_sql::Failure;
use leat_values::SqlState;
use pgwire::messages::response::ErrorResponse;
use pgwire::messages::{Message, PgWireFrontendMessage};
use socket2::SockRef;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, Interest};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use self::frame::HEADER_BYTES;
pub(crate) use self::stream::Stream;

/// A larger message is skipped, and fails with 54000.
const MESSAGE_BYTES_MAX: usize = 16 << 20;

/// Every connection may buffer this much. A larger message takes a share of the common budget.
const SMALL_MESSAGE_BYTES_MAX: usize = 64 << 10;

/// The budget for larger messages that are being received or served. Further ones fail with 53200.
pub(crate) const LARGE_MESSAGES_BYTES_MAX: usize = 256 << 20;

/// The time in which such a message must arrive. Then the connection is closed.
const LARGE_MESSAGE_TIMEOUT: Duration = Duration::from_secs(60);

/// The time in which a client has to read its last messages.
pub(crate) const CLOSE_TIMEOUT: Duration = Duration::from_millis(500);

const READ_BYTES_MIN: usize = 4 << 10;

/// How often to look for a disconnect while the input is not being read.
const DISCONNECT_CHECK_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Debug)]
pub(crate) enum ReadError {
    /// The connection has ended, or must end.
    Closed,
    /// The message with this tag is invalid. The next one can be read.
    Invalid { tag: u8, failure: Failure },
}

#[derive(Debug)]
pub(crate) struct Socket {
    stream: Box<dyn Stream>,
    input: BytesMut,
    output: BytesMut,
    /// The rest of a rejected message.
    bytes_to_skip: usize,
    budget: Arc<Budget>,
    /// The share and the deadline of the large message that is being received.
    receiving: Option<(Permit, Instant)>,
    /// The share of the message that was returned last.
    serving: Option<Permit>,
    is_idle: Rc<Cell<bool>>,
}

impl Socket {
    pub(crate) fn new(stream: Box<dyn Stream>, budget: Arc<Budget>) -> Socket {
        let (input, output) = (BytesMut::new(), BytesMut::new());
        Socket {
            stream,
            input,
            output,
            bytes_to_skip: 0,
            budget,
            receiving: None,
            serving: None,
            is_idle: Rc::default(),
        }
    }

    /// A flag that is set while the connection waits for a message.
    pub(crate) fn idle_flag(&self) -> Rc<Cell<bool>> {
        self.is_idle.clone()
    }

    /// Reads the next message of an authenticated client. It does not flush.
    pub(crate) async fn read(&mut self) -> Result<PgWireFrontendMessage, ReadError> {
        drop(self.serving.take());
        loop {
            if let Some((tag, bytes)) = self.header() {
                self.admit(tag, bytes)?;
                if self.input.len() >= bytes {
                    let frame = self.input.split_to(bytes);
                    if let Some((permit, _)) = self.receiving.take() {
                        // Otherwise the connection would keep the large allocation.
                        self.input = BytesMut::from(&self.input[..]);
                        self.serving = Some(permit);
                    }
                    self.is_idle.set(false);
                    return frame::decode(tag, frame).map_err(|failure| ReadError::Invalid { tag, failure });
                }
            }
            self.is_idle.set(true);
            if self.output.is_empty() && self.output.try_reclaim(SMALL_MESSAGE_BYTES_MAX) {
                self.output = BytesMut::new();
            }
            let filled = match self.receiving.as_ref().map(|(_, deadline)| *deadline) {
                Some(deadline) => timeout_at(deadline, self.fill()).await,
                None => Ok(self.fill().await),
            };
            let Ok(filled) = filled else {
                return Err(self.violation(&format!("a message did not arrive within {LARGE_MESSAGE_TIMEOUT:?}")));
            };
            filled.map_err(|_| ReadError::Closed)?;
        }
    }

    /// Reads the body of a client's response to an authentication request.
    pub(crate) async fn read_credentials(&mut self) -> io::Result<BytesMut> {
        loop {
            match self.header() {
                Some((b'p', bytes @ HEADER_BYTES..=SMALL_MESSAGE_BYTES_MAX)) if self.input.len() >= bytes => {
                    return Ok(self.input.split_to(bytes).split_off(HEADER_BYTES));
                }
                Some((b'p', HEADER_BYTES..=SMALL_MESSAGE_BYTES_MAX)) | None => self.fill().await?,
                Some((b'X', _)) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Some(_) => {
                    self.send_fatal(SqlState::PROTOCOL_VIOLATION, "expected a password message of at most 64 KiB");
                    return Err(io::ErrorKind::InvalidData.into());
                }
            }
        }
    }

    /// Whether a message has begun to arrive. It asks the kernel, which knows before the runtime does.
    pub(crate) fn has_input(&self) -> bool {
        !self.input.is_empty() || SockRef::from(self.stream.tcp()).peek(&mut [MaybeUninit::uninit()]).is_ok()
    }

    /// Completes when the client has disconnected. What it sends until then stays to be read.
    pub(crate) async fn closed(&mut self) {
        while self.input.len() < SMALL_MESSAGE_BYTES_MAX {
            if self.fill().await.is_err() {
                return;
            }
        }
        while self.stream.tcp().ready(Interest::READABLE).await.is_ok_and(|ready| !ready.is_read_closed()) {
            sleep(DISCONNECT_CHECK_INTERVAL).await;
        }
    }

    /// Buffers a message.
    pub(crate) fn send<M: Message>(&mut self, message: M) {
        // `Message::encode` rejects valid messages, such as a description of 10,000 parameters.
        let start = self.output.len();
        self.output.extend_from_slice(M::message_type().as_slice());
        self.output.put_u32(message.message_length() as u32);
        if let Err(error) = message.encode_body(&mut self.output) {
            self.output.truncate(start);
            self.send_fatal(SqlState::INTERNAL_ERROR, &format!("cannot encode a message: {error}"));
        }
    }

    /// The unsent bytes. They must be whole messages at every `await`.
    pub(crate) fn buffer(&mut self) -> &mut BytesMut {
        &mut self.output
    }

    pub(crate) async fn flush(&mut self) -> io::Result<()> {
        self.stream.write_all_buf(&mut self.output).await?;
        self.stream.flush().await
    }

    /// Sends the error with which the connection ends, unless the client does not read.
    pub(crate) async fn fatal(&mut self, state: SqlState, message: &str) {
        self.send_fatal(state, message);
        let _ = timeout(CLOSE_TIMEOUT, self.flush()).await;
    }

    /// Sends what is buffered, and waits briefly for the client to disconnect: closing with unread
    /// input resets the connection, and the client would lose the last error.
    pub(crate) async fn close(mut self) {
        let close = async {
            self.flush().await?;
            self.stream.shutdown().await?;
            tokio::io::copy(&mut self.stream, &mut tokio::io::sink()).await
        };
        let _ = timeout(CLOSE_TIMEOUT, close).await;
    }

    fn send_fatal(&mut self, state: SqlState, message: &str) {
        let fields = [(b'S', "FATAL"), (b'V', "FATAL"), (b'C', state.code()), (b'M', message)];
        self.send(ErrorResponse::new(fields.map(|(code, value)| (code, value.replace('\0', ""))).into()));
    }

    fn violation(&mut self, message: &str) -> ReadError {
        self.send_fatal(SqlState::PROTOCOL_VIOLATION, message);
        ReadError::Closed
    }

    /// The tag and the whole size of the next message.
    fn header(&self) -> Option<(u8, usize)> {
        let [tag, length @ ..] = *self.input.first_chunk::<HEADER_BYTES>()?;
        Some((tag, (u32::from_be_bytes(length) as usize).saturating_add(1)))
    }

    /// Checks the header of the next message, and reserves memory for it.
    fn admit(&mut self, tag: u8, bytes: usize) -> Result<(), ReadError> {
        let Some(plausible_bytes_max) = frame::plausible_bytes_max(tag) else {
            return Err(self.violation(&format!("invalid frontend message type {tag}")));
        };
        if !(HEADER_BYTES..=plausible_bytes_max).contains(&bytes) {
            return Err(self.violation(&format!("invalid message length {}", bytes - 1)));
        }
        if bytes <= SMALL_MESSAGE_BYTES_MAX || self.receiving.is_some() {
            return Ok(());
        }
        // ADBC sends the data of a COPY in parts of exactly this size.
        let failure = if bytes - usize::from(tag == b'd') * HEADER_BYTES > MESSAGE_BYTES_MAX {
            let message =
                format!("a message of {bytes} bytes exceeds the limit of {MESSAGE_BYTES_MAX}; split the statement");
            Failure::of_state(SqlState::PROGRAM_LIMIT_EXCEEDED, message)
        } else if let Some(permit) = self.budget.try_acquire(bytes) {
            self.receiving = Some((permit, Instant::now() + LARGE_MESSAGE_TIMEOUT));
            self.input.reserve((bytes + READ_BYTES_MIN).saturating_sub(self.input.len()));
            return Ok(());
        } else {
            Failure::of_state(SqlState::OUT_OF_MEMORY, "too many large statements are in progress; try again")
        };
        self.bytes_to_skip = bytes;
        self.skip();
        Err(ReadError::Invalid { tag, failure })
    }

    async fn fill(&mut self) -> io::Result<()> {
        self.input.reserve(READ_BYTES_MIN);
        if self.stream.read_buf(&mut self.input).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        self.skip();
        Ok(())
    }

    fn skip(&mut self) {
        let bytes = self.bytes_to_skip.min(self.input.len());
        self.input.advance(bytes);
        self.bytes_to_skip -= bytes;
    }
}
