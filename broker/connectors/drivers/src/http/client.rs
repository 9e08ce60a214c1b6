//! Posts to a webhook on one persistent connection. It follows no redirects and uses no proxy: either
//! would reach an address that the dialer has not checked.

use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::StatusCode;
use hyper::header::RETRY_AFTER;
use jiff::Timestamp;
use jiff::fmt::rfc2822::DateTimeParser;
use leat_connector_api::{Dialer, Error, Result, Verification};
use tokio::time::timeout;

use super::webhook::Webhook;

/// The status decides the outcome. A body beyond these limits only costs the connection.
const BODY_BYTES_MAX: usize = 64 << 10;
const BODY_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) struct Response {
    pub(super) status: StatusCode,
    pub(super) retry_after: Option<Duration>,
    pub(super) body: Bytes,
}

type Connection = leat_http_client::Connection<Full<Bytes>>;

pub(super) struct Client<'a> {
    dialer: &'a Dialer,
    webhook: &'a Webhook,
    idle: Option<Connection>,
}

impl<'a> Client<'a> {
    pub(super) fn new(dialer: &'a Dialer, webhook: &'a Webhook) -> Self {
        Client { dialer, webhook, idle: None }
    }

    pub(super) async fn post(&mut self, id: &str, body: &Bytes) -> Result<Response> {
        let webhook = self.webhook;
        loop {
            let is_reused = self.idle.is_some();
            let mut connection = match self.idle.take() {
                Some(connection) => connection,
                None => self.connect().await?,
            };
            let request = webhook.request(id, Timestamp::now().as_second(), body)?;
            let (head, body) = match timeout(webhook.timeout, connection.send(request)).await {
                Ok(Ok(response)) => response.into_parts(),
                // A server may close an idle connection at any time.
                Ok(Err(_)) if is_reused => continue,
                Ok(Err(error)) => return Err(self.failure(&error)),
                Err(_) => {
                    return Err(Error::Transient(format!("{webhook} did not respond within {:?}", webhook.timeout)));
                }
            };
            let body = timeout(BODY_TIMEOUT, Limited::new(body, BODY_BYTES_MAX).collect()).await;
            let body = body.ok().and_then(|body| body.ok()).map(|body| body.to_bytes());
            self.idle = body.is_some().then_some(connection);
            let retry_after = head.headers.get(RETRY_AFTER).and_then(|value| value.to_str().ok());
            let retry_after = retry_after.and_then(|text| parse_retry_after(text, Timestamp::now()));
            return Ok(Response { status: head.status, retry_after, body: body.unwrap_or_default() });
        }
    }

    async fn connect(&self) -> Result<Connection> {
        let Webhook { host, port, is_tls, ca_pem, .. } = self.webhook;
        let mut stream = self.dialer.connect(host, *port).await?;
        if *is_tls {
            stream = stream.start_tls(host, Verification::Full, ca_pem.as_deref()).await?;
        }
        Connection::handshake(stream, None).await.map_err(|error| self.failure(&error))
    }

    fn failure(&self, error: &dyn std::error::Error) -> Error {
        let cause = error.source().map_or_else(|| error.to_string(), ToString::to_string);
        Error::Transient(format!("the request to {} failed: {cause}", self.webhook))
    }
}

fn parse_retry_after(text: &str, now: Timestamp) -> Option<Duration> {
    match text.parse() {
        Ok(seconds) => Some(Duration::from_secs(seconds)),
        Err(_) => DateTimeParser::new().parse_timestamp(text).ok()?.duration_since(now).try_into().ok(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_is_seconds_or_a_date() {
        let seconds = |text| parse_retry_after(text, Timestamp::UNIX_EPOCH).map(|delay| delay.as_secs());
        assert_eq!(seconds("7"), Some(7));
        assert_eq!(seconds("Thu, 01 Jan 1970 00:02:00 GMT"), Some(120));
        assert_eq!(seconds("Wed, 31 Dec 1969 00:00:00 GMT"), None);
        assert_eq!(seconds("-1"), None);
    }
}
