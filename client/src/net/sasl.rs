//! SASL authentication: when a connection is opened, and again before the session lifetime expires
//! (KIP-368).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use leat_protocol::messages::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use leat_protocol::{ApiKey, ErrorCode, Str};
use leat_security::{plain, scram};
use rand::RngExt as _;
use tokio::time::Instant;

use super::Connection;
use crate::Error;
use crate::config::{Credentials, Login};

/// The fraction of the session lifetime after which to re-authenticate. Randomized, as in Java, so
/// that clients do not all do it at once.
const REAUTH_LIFETIME_FRACTION: std::ops::Range<f64> = 0.85..0.95;

/// A scheduled re-authentication.
#[derive(Debug)]
pub(super) struct Reauthentication {
    pub(super) at: Instant,
    login: Arc<Login>,
    timeout: Duration,
}

/// Whether a request is part of the SASL exchange.
pub(super) fn is_sasl_request(api: ApiKey) -> bool {
    matches!(api, ApiKey::SaslHandshake | ApiKey::SaslAuthenticate)
}

/// Authenticates and schedules the next re-authentication.
pub(super) async fn authenticate(connection: &Connection, login: Arc<Login>, timeout: Duration) -> Result<(), Error> {
    let exchange = Exchange { connection, login: &login, timeout };
    let lifetime = exchange.run().await?;
    connection.schedule_reauthentication(lifetime.map(|lifetime| {
        let at = Instant::now() + lifetime.mul_f64(crate::random::rng().random_range(REAUTH_LIFETIME_FRACTION));
        Reauthentication { at, login, timeout }
    }));
    Ok(())
}

/// Re-authenticates while other requests are deferred.
pub(super) async fn reauthenticate(connection: Arc<Connection>, reauthentication: Reauthentication) {
    connection.defer_requests();
    match authenticate(&connection, reauthentication.login, reauthentication.timeout).await {
        Ok(()) => connection.send_deferred(),
        Err(error) => connection.fail(&error),
    }
}

struct Exchange<'a> {
    connection: &'a Connection,
    login: &'a Login,
    timeout: Duration,
}

impl Exchange<'_> {
    /// Runs the exchange. Returns the session lifetime, or `None` if it is unlimited.
    async fn run(&self) -> Result<Option<Duration>, Error> {
        self.choose_mechanism().await?;
        let final_response = match &self.login.0 {
            Credentials::Plain { user, password } => {
                let credentials =
                    plain::Credentials { user: user.clone(), password: password.reveal().to_owned().into() };
                self.send_authenticate(&credentials.to_message()).await?
            }
            Credentials::Scram { mechanism, user, password, is_token } => {
                let nonce = scram::nonce(rand::random());
                let new_client = if *is_token { scram::Client::with_token } else { scram::Client::new };
                self.scram(new_client(*mechanism, user, password.reveal(), nonce)).await?
            }
            Credentials::Token(_) | Credentials::TokenFile(_) => {
                let token = self.login.fetch_token().await;
                let token = token
                    .map_err(|reason| self.auth_error(format!("cannot get a token for authentication: {reason}")))?;
                self.token(&token).await?
            }
        };
        Ok(u64::try_from(final_response.session_lifetime_ms).ok().filter(|ms| *ms > 0).map(Duration::from_millis))
    }

    async fn choose_mechanism(&self) -> Result<(), Error> {
        let mechanism = self.login.mechanism();
        let request = SaslHandshakeRequest { mechanism: Str::from_static(mechanism) };
        let SaslHandshakeResponse { error_code, mechanisms } = self.connection.call(&request, self.timeout).await?;
        match error_code {
            ErrorCode::NONE => Ok(()),
            ErrorCode::UNSUPPORTED_SASL_MECHANISM => {
                let offered = mechanisms.iter().map(|name| &**name).collect::<Vec<_>>().join(", ");
                Err(self.auth_error(format!("it does not support sasl.mechanism = {mechanism}; it supports {offered}")))
            }
            ErrorCode::ILLEGAL_SASL_STATE => Err(self.auth_error(
                "this listener does not use SASL: set security.protocol = SSL or PLAINTEXT, or use another port"
                    .to_owned(),
            )),
            code => Err(Error::broker(code, None, format!("authentication with broker {}", self.connection.address()))),
        }
    }

    async fn scram(&self, mut client: scram::Client) -> Result<SaslAuthenticateResponse, Error> {
        let challenge = self.send_authenticate(&client.first()).await?.auth_bytes;
        // Hashing takes milliseconds, too long for a runtime worker thread.
        let computed = tokio::task::spawn_blocking(move || client.respond(&challenge).map(|proof| (client, proof)));
        let (client, proof) =
            computed.await.map_err(|_| Error::Closed)?.map_err(|reason| self.auth_error(reason.to_string()))?;
        let final_response = self.send_authenticate(&proof).await?;
        client.finish(&final_response.auth_bytes).map_err(|reason| self.auth_error(reason.to_string()))?;
        Ok(final_response)
    }

    /// OAUTHBEARER (RFC 7628). A broker that rejects the token sends the reason, and ends the
    /// exchange after a final client message.
    async fn token(&self, token: &str) -> Result<SaslAuthenticateResponse, Error> {
        let message = format!("n,,\u{1}auth=Bearer {token}\u{1}\u{1}");
        let response = self.send_authenticate(message.as_bytes()).await?;
        if response.auth_bytes.is_empty() {
            return Ok(response);
        }
        self.send_authenticate(b"\x01").await?;
        Err(self.auth_error(format!("it rejected the token: {}", String::from_utf8_lossy(&response.auth_bytes))))
    }

    async fn send_authenticate(&self, message: &[u8]) -> Result<SaslAuthenticateResponse, Error> {
        let request = SaslAuthenticateRequest { auth_bytes: Bytes::copy_from_slice(message) };
        let response = self.connection.call(&request, self.timeout).await?;
        if response.error_code == ErrorCode::NONE {
            return Ok(response);
        }
        let reason = response.error_message.as_deref().filter(|reason| !reason.is_empty());
        let subject = match &self.login.0 {
            Credentials::Plain { user, .. } | Credentials::Scram { user, .. } => format!("user {user}"),
            Credentials::Token(_) | Credentials::TokenFile(_) => "the token".to_owned(),
        };
        let reason = reason.unwrap_or(response.error_code.message());
        Err(self.auth_error(format!("it rejected {subject} ({}): {reason}", self.login.mechanism())))
    }

    fn auth_error(&self, reason: String) -> Error {
        Error::Authentication { address: self.connection.address().to_owned(), reason }
    }
}
