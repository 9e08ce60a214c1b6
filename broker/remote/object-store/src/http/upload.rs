//! A request body that reports its progress.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use hyper::body::{Body, Frame};
use object_store::client::{HttpError, HttpRequestBody};
use parking_lot::Mutex;
use tokio::time::Instant;

/// The connection takes the next frame only once the socket has accepted most of the previous ones.
const FRAME_BYTES: usize = 256 << 10;

pub(super) struct Upload {
    body: HttpRequestBody,
    /// What is left of the body's current frame.
    rest: Bytes,
    progress_at: Arc<Mutex<Instant>>,
}

impl Upload {
    pub(super) fn new(body: HttpRequestBody, progress_at: Arc<Mutex<Instant>>) -> Self {
        Self { body, rest: Bytes::new(), progress_at }
    }
}

impl Body for Upload {
    type Data = Bytes;
    type Error = HttpError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, HttpError>>> {
        while self.rest.is_empty() {
            let Some(frame) = ready!(Pin::new(&mut self.body).poll_frame(cx)) else { return Poll::Ready(None) };
            self.rest = frame?.into_data().unwrap_or_default();
        }
        let length = self.rest.len().min(FRAME_BYTES);
        *self.progress_at.lock() = Instant::now();
        Poll::Ready(Some(Ok(Frame::data(self.rest.split_to(length)))))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty() && self.body.is_end_stream()
    }
}
