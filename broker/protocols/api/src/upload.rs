//! The body of a request that is too large to buffer.

use bytes::Bytes;
use tokio::sync::mpsc;

use crate::error::Error;

/// A body that is read as it arrives. `None` marks its end. The channel is closed if the request
/// fails or its client disconnects before the response.
#[derive(Debug)]
pub struct Upload(pub mpsc::Receiver<Option<Bytes>>);

impl Upload {
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>, Error> {
        self.0.recv().await.ok_or_else(|| Error::invalid("the upload was abandoned"))
    }

    /// Completes when nobody waits for the response any more.
    pub(crate) async fn abandoned(&mut self) -> Error {
        loop {
            if let Err(error) = self.next().await {
                return error;
            }
        }
    }
}
