//! Reads the body of a request within the limits, and tracks that of a response until it is sent.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::body::{Body, Bytes, HttpBody};
use http_body_util::BodyExt as _;
use hyper::StatusCode;
use hyper::body::{Frame, SizeHint};
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::activity::Activity;
use crate::error::ApiError;
use crate::limits::{BODY_BYTES_MAX, BODY_TIMEOUT, UPLOAD_BYTES_MAX};

/// The size of the pieces in which a response is handed to the connection.
const CHUNK_BYTES_MAX: usize = 64 << 10;

/// Reads a request's body. Memory grows as bytes arrive, not by the declared length.
pub(crate) async fn read(body: &mut Body) -> Result<Bytes, ApiError> {
    let too_large = || {
        let message = format!("cannot read the request body: length limit exceeded ({BODY_BYTES_MAX} bytes)");
        ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, message)
    };
    if body.size_hint().lower() > BODY_BYTES_MAX as u64 {
        return Err(too_large());
    }
    let read = async {
        let mut bytes = Vec::new();
        while let Some(frame) = body.frame().await {
            let frame = frame.map_err(|error| {
                ApiError::new(StatusCode::BAD_REQUEST, format!("cannot read the request body: {error}"))
            })?;
            let data = frame.into_data().unwrap_or_default();
            if bytes.len() + data.len() > BODY_BYTES_MAX {
                return Err(too_large());
            }
            bytes.extend_from_slice(&data);
        }
        Ok(Bytes::from(bytes))
    };
    let timed_out = |_| Err(ApiError::new(StatusCode::REQUEST_TIMEOUT, "timed out reading the request body"));
    timeout(BODY_TIMEOUT, read).await.unwrap_or_else(timed_out)
}

/// Passes a request's body to its handler piece by piece, and takes `body` at its end.
pub(crate) async fn forward(body: &mut Option<Body>, pieces: &mpsc::Sender<Option<Bytes>>) -> Result<(), ApiError> {
    let mut length: u64 = 0;
    while let Some(unread) = body {
        if length.saturating_add(unread.size_hint().lower()) > UPLOAD_BYTES_MAX {
            let message = format!("the file is larger than {} GiB; use `leat load`", UPLOAD_BYTES_MAX >> 30);
            return Err(ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, message));
        }
        let frame = timeout(BODY_TIMEOUT, unread.frame()).await;
        let frame = frame.map_err(|_| ApiError::new(StatusCode::REQUEST_TIMEOUT, "timed out reading the file"))?;
        let Some(frame) = frame else { break };
        let frame =
            frame.map_err(|error| ApiError::new(StatusCode::BAD_REQUEST, format!("cannot read the file: {error}")))?;
        let piece = frame.into_data().unwrap_or_default();
        length += piece.len() as u64;
        if pieces.send(Some(piece)).await.is_err() {
            // The handler's response has the reason.
            return Ok(());
        }
    }
    if length == 0 {
        return Err(ApiError::new(StatusCode::BAD_REQUEST, "the file is empty"));
    }
    *body = None;
    let _ = pieces.send(None).await;
    Ok(())
}

/// The body of a response. When it is dropped, its connection becomes idle.
///
/// hyper would buffer a large body as a whole and drop it at once. In chunks, the body lives, and
/// the request keeps its permits, for as long as a slow client makes the broker retain its bytes.
#[derive(Debug)]
pub(crate) struct ResponseBody {
    body: Body,
    unsent: Bytes,
    activity: Arc<Activity>,
    idle_timeout: Option<Duration>,
}

impl ResponseBody {
    pub(crate) fn new(body: Body, activity: Arc<Activity>, idle_timeout: Option<Duration>) -> ResponseBody {
        activity.begin_response(body.size_hint().exact().is_none());
        ResponseBody { body, unsent: Bytes::new(), activity, idle_timeout }
    }
}

impl HttpBody for ResponseBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        while self.unsent.is_empty() {
            match ready!(Pin::new(&mut self.body).poll_frame(context)) {
                Some(Ok(frame)) => self.unsent = frame.into_data().unwrap_or_default(),
                end => return Poll::Ready(end),
            }
        }
        let length = self.unsent.len().min(CHUNK_BYTES_MAX);
        Poll::Ready(Some(Ok(Frame::data(self.unsent.split_to(length)))))
    }

    fn is_end_stream(&self) -> bool {
        self.unsent.is_empty() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        let exact = self.body.size_hint().exact();
        exact.map_or_else(SizeHint::new, |length| SizeHint::with_exact(length + self.unsent.len() as u64))
    }
}

impl Drop for ResponseBody {
    fn drop(&mut self) {
        self.activity.begin_idle(self.idle_timeout);
    }
}
