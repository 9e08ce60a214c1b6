//! Extracts the credentials of an HTTP request. The port has no rules of its own: it requires
//! authentication if any Kafka listener does, and accepts what one of them would accept.
//!
//! Credentials from another machine are requested and accepted only over HTTPS. Every
//! request is authenticated against the current metadata; only the hashing of passwords is cached.

use std::sync::{Arc, PoisonError};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use hyper::header::{AUTHORIZATION, HeaderValue, WWW_AUTHENTICATE};
use hyper::{HeaderMap, StatusCode};
pub(super) use leat_admin::authentication::Peer;
use leat_admin::authentication::{
    EligibleListeners, PasswordCache, Rejection, Session, delay_failure, is_required, uses_sasl,
};
use leat_security::plain::Credentials;
use zeroize::Zeroizing;

use super::error::ApiError;
use super::request::Connection;
use super::session_token::TokenKey;
use leat_node::clock::now_ms;
use leat_node::server::Server;

/// The mechanism in the audit log.
const MECHANISM: &str = "HTTP";

/// Returns the session of a request, or why it is rejected.
pub(super) async fn authenticate(
    server: &Arc<Server>,
    passwords: &PasswordCache,
    token_key: &TokenKey,
    connection: &Connection,
    headers: &HeaderMap,
) -> Result<Session, ApiError> {
    let peer = &connection.peer;
    let anonymous = Session::anonymous(peer.host);
    let uses_sasl = uses_sasl(server);
    let is_required = is_required(server);
    // Without SASL, the header is meant for a proxy.
    let header = headers.get(AUTHORIZATION).filter(|_| uses_sasl);
    if is_required && !peer.is_encrypted && !peer.host.is_loopback() {
        let reason = "credentials must be encrypted: use https (which needs ssl.keystore.location on the broker)";
        if header.is_some() {
            Rejection::new("", reason).audit(server, anonymous.caller(), MECHANISM);
        }
        return Err(ApiError::new(StatusCode::FORBIDDEN, reason).with_cause(crate::error::Cause::HttpsRequired));
    }
    let listeners = EligibleListeners::new(server, peer);
    let unauthorized = |reason: &str| {
        ApiError::new(StatusCode::UNAUTHORIZED, reason).with_header(WWW_AUTHENTICATE, challenge(&listeners, headers))
    };
    let sealed = header.and_then(session_token).map(|token| token_key.open(token, now_ms()));
    let sealed = sealed.transpose().map_err(|error| unauthorized(&error.to_string()))?;
    let (sealed, session_id) = sealed.unzip();
    let is_logged_out = |session: &Session| {
        session_id
            .is_some_and(|id| server.image().is_session_revoked(session.caller().principal(), &id.nonce, id.expires_at))
    };
    let header = sealed.as_ref().or(header);
    let result = if let Some(token) = header.and_then(bearer_token) {
        listeners.verify_bearer_token(token).await
    } else if let Some(credentials) = header.and_then(basic_credentials) {
        listeners.verify_password(passwords, credentials).await
    } else if let Some(result) = listeners.map_certificate(peer) {
        result
    } else if is_required {
        return Err(unauthorized(if uses_sasl { PASSWORD_REMEDY } else { CERTIFICATE_REMEDY }));
    } else {
        return Ok(anonymous);
    };
    match result {
        Ok(session) if session.is_expired() => Err(unauthorized("the token or the session has expired")),
        Ok(session) if is_logged_out(&session) => Err(unauthorized("the session has ended; log in again")),
        Ok(session) => {
            audit_success(server, connection, &session);
            Ok(session)
        }
        Err(rejection) => {
            rejection.audit(server, anonymous.caller(), MECHANISM);
            tracing::info!(peer = %peer.host, reason = %rejection, "authentication failed");
            delay_failure(server).await;
            Err(unauthorized("invalid user, password, token or certificate; the broker's log has the reason"))
        }
    }
}

/// The header of an authenticated request, if it holds a password or an OAuth token. These take
/// precedence in [`authenticate`], so they have been verified.
pub(super) fn login_credentials<'a>(server: &Server, headers: &'a HeaderMap) -> Option<&'a HeaderValue> {
    let header = headers.get(AUTHORIZATION).filter(|_| uses_sasl(server))?;
    (bearer_token(header).is_some() || basic_credentials(header).is_some()).then_some(header)
}

/// The id of an authenticated request's session token, if it has one.
pub(super) fn session_id(token_key: &TokenKey, headers: &HeaderMap) -> Option<leat_api::SessionId> {
    Some(token_key.open(session_token(headers.get(AUTHORIZATION)?)?, now_ms()).ok()?.1)
}

/// Audits one authentication per connection and principal, as for a Kafka connection.
fn audit_success(server: &Server, connection: &Connection, session: &Session) {
    let mut audited = connection.audited_principal.lock().unwrap_or_else(PoisonError::into_inner);
    if *audited != session.caller().principal() {
        session.caller().principal().clone_into(&mut audited);
        server.audit.authenticated(session.caller().client(), MECHANISM);
    }
}

const PASSWORD_REMEDY: &str = "authenticate as a user of the broker: curl -u NAME:PASSWORD";
const CERTIFICATE_REMEDY: &str = "authenticate with a client certificate: curl --cert FILE https://...";

/// The `WWW-Authenticate` header. A browser responds to `Basic` with a prompt of its own, so a
/// script that sends `X-Requested-With` gets another scheme, with the accepted credentials.
fn challenge(listeners: &EligibleListeners<'_>, headers: &HeaderMap) -> HeaderValue {
    if !headers.contains_key("x-requested-with") {
        return HeaderValue::from_static("Basic realm=\"leat\", charset=\"UTF-8\"");
    }
    HeaderValue::from_static(match (listeners.accept_passwords(), listeners.accept_bearer_tokens()) {
        (true, true) => r#"Session realm="leat", credentials="password oauth""#,
        (true, false) => r#"Session realm="leat", credentials="password""#,
        (false, true) => r#"Session realm="leat", credentials="oauth""#,
        (false, false) => r#"Session realm="leat", credentials="certificate""#,
    })
}

fn bearer_token(header: &HeaderValue) -> Option<&str> {
    token_of_scheme(header, "Bearer")
}

fn session_token(header: &HeaderValue) -> Option<&str> {
    token_of_scheme(header, "Session")
}

fn token_of_scheme<'a>(header: &'a HeaderValue, expected: &str) -> Option<&'a str> {
    let (scheme, token) = header.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case(expected).then(|| token.trim())
}

/// Parses a `Basic` header: `NAME:PASSWORD` in Base64.
fn basic_credentials(header: &HeaderValue) -> Option<Credentials> {
    let (scheme, encoded) = header.to_str().ok()?.split_once(' ')?;
    let credentials = Zeroizing::new(BASE64.decode(encoded.trim()).ok()?);
    let (user, password) = str::from_utf8(&credentials).ok()?.split_once(':')?;
    let credentials = Credentials { user: user.to_owned(), password: Zeroizing::new(password.to_owned()) };
    scheme.eq_ignore_ascii_case("Basic").then_some(credentials)
}
