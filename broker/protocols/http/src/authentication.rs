//! Extracts the credentials of an HTTP request. The port has no rules of its own: it requires
//! authentication if any Kafka listener does, and accepts what one of them would accept.
//!
//! Credentials from another machine are requested and accepted only over HTTPS. Every
//! request is authenticated against the current metadata; only the hashing of passwords is cached.

use std::net::IpAddr;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use hyper::header::{AUTHORIZATION, HeaderValue, WWW_AUTHENTICATE};
use hyper::{HeaderMap, StatusCode};
use leat_admin::authentication::{Authenticator, PasswordCache, Rejection, Session, delay_failure};
use leat_config::Protocol;
use leat_security::plain::Credentials;
use leat_security::tls::ClientAuth;
use zeroize::Zeroizing;

use super::connection::Connection;
use super::error::ApiError;
use super::https::client_auth;
use super::session_token::TokenKey;
use leat_node::clock::now_ms;
use leat_node::listeners::{ClientListener, SaslMechanism};
use leat_node::server::Server;

/// The mechanism in the audit log.
const MECHANISM: &str = "HTTP";

/// What the connection reveals about a client.
#[derive(Debug)]
pub(super) struct Peer {
    pub(super) host: IpAddr,
    pub(super) is_encrypted: bool,
    /// The client's verified certificate in DER.
    pub(super) certificate: Option<Vec<u8>>,
    /// The names of the listeners for which `certificate` is valid; empty without one.
    pub(super) trusting_listeners: Vec<String>,
}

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
    let is_required = uses_sasl || server.listeners.iter().any(|it| client_auth(it) == ClientAuth::Required);
    // Without SASL, the header is meant for a proxy.
    let header = headers.get(AUTHORIZATION).filter(|_| uses_sasl);
    if is_required && !peer.is_encrypted && !peer.host.is_loopback() {
        let reason = "credentials must be encrypted: use https (which needs ssl.keystore.location on the broker)";
        if header.is_some() {
            Rejection::new("", reason).audit(server, anonymous.caller(), MECHANISM);
        }
        return Err(ApiError::new(StatusCode::FORBIDDEN, reason));
    }
    let listeners = EligibleListeners::new(server, peer);
    let unauthorized = |reason: &str| {
        ApiError::new(StatusCode::UNAUTHORIZED, reason).with_header(WWW_AUTHENTICATE, listeners.challenge(headers))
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

fn uses_sasl(server: &Server) -> bool {
    server.listeners.iter().any(|listener| listener.protocol.has_login())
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

/// The listeners whose TLS handshake the client would pass, shortest session lifetime first.
struct EligibleListeners<'a>(Vec<Authenticator<'a>>);

impl<'a> EligibleListeners<'a> {
    fn new(server: &'a Arc<Server>, peer: &Peer) -> Self {
        let is_eligible = |listener: &&ClientListener| {
            client_auth(listener) != ClientAuth::Required || peer.trusting_listeners.contains(&listener.name)
        };
        let eligible = server.listeners.iter().filter(is_eligible);
        let mut eligible: Vec<_> =
            eligible.map(|listener| Authenticator { server, listener, host: peer.host }).collect();
        eligible.sort_by_key(|it| it.listener.session_lifetime.unwrap_or(Duration::MAX));
        EligibleListeners(eligible)
    }

    fn with_mechanism(&self, matches: fn(&SaslMechanism) -> bool) -> Vec<Authenticator<'a>> {
        self.0.iter().copied().filter(move |it| it.listener.mechanisms.iter().any(matches)).collect()
    }

    /// The `WWW-Authenticate` header. A browser responds to `Basic` with a prompt of its own, so a
    /// script that sends `X-Requested-With` gets another scheme, with the accepted credentials.
    fn challenge(&self, headers: &HeaderMap) -> HeaderValue {
        if !headers.contains_key("x-requested-with") {
            return HeaderValue::from_static("Basic realm=\"leat\", charset=\"UTF-8\"");
        }
        let accepts_password = !self.with_mechanism(|it| *it != SaslMechanism::OAuthBearer).is_empty();
        let accepts_token = !self.with_mechanism(|it| *it == SaslMechanism::OAuthBearer).is_empty();
        HeaderValue::from_static(match (accepts_password, accepts_token) {
            (true, true) => r#"Session realm="leat", credentials="password oauth""#,
            (true, false) => r#"Session realm="leat", credentials="password""#,
            (false, true) => r#"Session realm="leat", credentials="oauth""#,
            (false, false) => r#"Session realm="leat", credentials="certificate""#,
        })
    }

    async fn verify_bearer_token(&self, token: &str) -> Result<Session, Rejection> {
        let mut result = Err(not_accepted("", "OAuth tokens"));
        for authenticator in self.with_mechanism(|mechanism| *mechanism == SaslMechanism::OAuthBearer) {
            result = authenticator.bearer_token(token).await;
            if result.is_ok() {
                break;
            }
        }
        result
    }

    /// Verifies the password of a user, or the secret of the delegation token that `user` names.
    async fn verify_password(
        &self,
        passwords: &PasswordCache,
        Credentials { user, password }: Credentials,
    ) -> Result<Session, Rejection> {
        let scram = self.with_mechanism(|mechanism| matches!(mechanism, SaslMechanism::Scram(_))).first().copied();
        if let Some(scram) = scram.filter(|scram| scram.server.image().token(&user).is_some()) {
            return scram.delegation_token(&user, &Zeroizing::new(BASE64.decode(&*password).unwrap_or_default()));
        }
        match self.with_mechanism(|mechanism| *mechanism != SaslMechanism::OAuthBearer).first() {
            Some(authenticator) => authenticator.cached_password(passwords, &user, password).await,
            None => Err(not_accepted(&user, "passwords")),
        }
    }

    /// Maps the client's certificate to a principal. `None` if it has none, or if no listener
    /// identifies clients by it.
    fn map_certificate(&self, peer: &Peer) -> Option<Result<Session, Rejection>> {
        let der = peer.certificate.as_deref()?;
        let identifies = |it: &&Authenticator<'_>| {
            it.listener.protocol == Protocol::Ssl && peer.trusting_listeners.contains(&it.listener.name)
        };
        self.0.iter().filter(identifies).map(|it| it.certificate(der)).reduce(Result::or)
    }
}

fn not_accepted(user: &str, credentials: &str) -> Rejection {
    Rejection::new(
        user,
        format!("no listener accepts {credentials}, or those that do also require a client certificate"),
    )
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
