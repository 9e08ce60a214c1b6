//! The handle with which a reader waits for remote data.

use std::pin::Pin;
use std::task::{Context, Poll};

use crate::error::Result;

/// A download in progress.
#[derive(Debug, Clone)]
pub struct Download(());

/// Keeps downloaded data in the cache.
#[derive(Debug, Clone)]
pub struct Pinned(());

impl Download {
    /// Blocks until the download ends.
    pub fn wait(self) -> Result<Pinned> {
        Ok(Pinned(()))
    }
}

impl Future for Download {
    type Output = Result<Pinned>;

    fn poll(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Self::Output> {
        Poll::Ready(Ok(Pinned(())))
    }
}
