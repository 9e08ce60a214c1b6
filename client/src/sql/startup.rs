//! Waits for a broker that is starting. Its HTTP port opens first, for health checks, and refuses all
//! other requests until the metadata is loaded.

use std::time::Duration;

use http_body_util::{BodyExt, Full, Limited};
use hyper::header::HOST;
use hyper::{Request, StatusCode};
use tokio::time::{sleep, timeout};

use super::Sql;
use crate::Error;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
const REASON_BYTES_MAX: usize = 64 << 10;

impl Sql {
    /// Waits while the broker is starting, for at most `limit`. It sends no credentials.
    ///
    /// # Errors
    /// The broker is unreachable, or is still starting. The error then has what it is waiting for.
    pub async fn wait_until_started(&self, limit: Duration) -> Result<(), Error> {
        let mut last_reason = None;
        let wait = async {
            loop {
                match self.startup_reason().await {
                    Ok(Some(reason)) => last_reason = Some(reason),
                    // It may be restarting.
                    Err(Error::Connection { reason, .. }) if last_reason.is_some() => last_reason = Some(reason),
                    result => return result.map(drop),
                }
                sleep(POLL_INTERVAL).await;
            }
        };
        let result = timeout(limit, wait).await;
        result.unwrap_or_else(|_| {
            let reason = format!("timed out after {limit:?}: {}", last_reason.as_deref().unwrap_or("no response"));
            Err(Error::Connection { address: self.endpoint.address.clone(), reason })
        })
    }

    async fn startup_reason(&self) -> Result<Option<String>, Error> {
        Ok(self.readiness().await?.and_then(|(reason, is_starting)| is_starting.then_some(reason)))
    }

    /// `None` if the broker is ready.
    pub(crate) async fn not_ready_reason(&self) -> Result<Option<String>, Error> {
        Ok(self.readiness().await?.map(|(reason, _)| reason))
    }

    /// Why the broker is not ready, and whether it is starting. With any other cause, it still serves SQL.
    async fn readiness(&self) -> Result<Option<(String, bool)>, Error> {
        let request = Request::get("/readyz").header(HOST, &self.endpoint.address).body(Full::default());
        let request = request.map_err(|error| Error::Invalid(error.to_string()))?;
        let mut connection = self.endpoint.open().await?;
        let response = connection.send(request).await?;
        if response.status() != StatusCode::SERVICE_UNAVAILABLE {
            return Ok(None);
        }
        let is_starting = response.headers().get("leat-cause").is_some_and(|cause| cause == "starting");
        let body = Limited::new(response.into_body(), REASON_BYTES_MAX).collect().await.ok();
        let reason = body.map(|body| String::from_utf8_lossy(&body.to_bytes()).trim().to_owned());
        Ok(Some((reason.unwrap_or_default(), is_starting)))
    }
}
