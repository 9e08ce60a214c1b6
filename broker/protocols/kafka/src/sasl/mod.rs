//! SASL authentication: SaslHandshake selects a mechanism, and SaslAuthenticate carries its
//! messages. Until authentication completes, the only other request that a connection can send is
//! ApiVersions.
//!
//! ```text
//! Start -- SaslHandshake --> Chosen -- SaslAuthenticate (SCRAM: 2, others: 1) --> Done
//!                              ^                                                  |
//!                              +-------------------- SaslHandshake ---------------+   re-authentication (KIP-368)
//! ```
//!
//! A connection re-authenticates as the same user. Failed authentication closes the connection. The
//! response is delayed by `connection.failed.authentication.delay.ms` to slow down password
//! guessing.

use std::cell::{Cell, RefCell};

use bytes::Bytes;
use leat_admin::authentication::{Rejection, ScramExchange, Session, delay_failure};
use leat_metadata::ApiError;
use leat_net::CloseReason;
use leat_protocol::messages::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use leat_protocol::{ApiKey, ErrorCode, Str};
use leat_security::oauth::InitialResponse;
use leat_security::plain;
use leat_security::scram::AuthError;

use super::context::Context;
use leat_node::listeners::SaslMechanism;

/// The error that a client receives for its bearer token; the log has the details.
const INVALID_TOKEN: &str = r#"{"status":"invalid_token"}"#;

/// The authentication state of one connection.
#[derive(Debug, Default)]
pub(crate) struct Authenticator {
    state: RefCell<State>,
    /// The client has authenticated, or does not need to.
    is_authenticated: Cell<bool>,
    /// The mechanism of the first authentication. Re-authentication must use the same one.
    mechanism: Cell<Option<SaslMechanism>>,
}

#[derive(Debug, Default)]
enum State {
    #[default]
    Idle,
    /// The client has selected a mechanism. `is_raw` is set after a version 0 handshake: the SASL
    /// messages then have no request header.
    Chosen {
        mechanism: SaslMechanism,
        is_raw: bool,
    },
    /// The SCRAM challenge was sent, and the client must prove that it knows the password.
    Challenged {
        exchange: Box<ScramExchange>,
        mechanism: SaslMechanism,
        is_raw: bool,
    },
    /// The client was notified that its bearer token is rejected. It acknowledges that with one
    /// more message, and then authentication fails (RFC 7628).
    TokenRejected {
        is_raw: bool,
    },
    Failed,
}

/// The outcome of processing one SASL message.
enum Step {
    /// The exchange continues in this state.
    Challenge(State, Vec<u8>),
    Done(Session, Vec<u8>),
}

impl Authenticator {
    pub(crate) fn is_authenticated(&self) -> bool {
        self.is_authenticated.get()
    }

    /// Marks the connection as authenticated without SASL: its certificate or its listener
    /// determines the principal.
    pub(crate) fn mark_authenticated(&self) {
        self.is_authenticated.set(true);
    }

    /// Whether the next frame is a raw SASL token without a request header.
    pub(super) fn expects_raw_token(&self) -> bool {
        matches!(
            &*self.state.borrow(),
            State::Chosen { is_raw: true, .. }
                | State::Challenged { is_raw: true, .. }
                | State::TokenRejected { is_raw: true, .. }
        )
    }

    /// Checks that this API is allowed in the current authentication state. An error closes the
    /// connection.
    pub(super) fn check_api_allowed(&self, api: ApiKey, session: &Session) -> Result<(), CloseReason> {
        match &*self.state.borrow() {
            State::Failed => return Err(CloseReason::Unauthenticated("authentication has failed".into())),
            State::Chosen { .. } | State::Challenged { .. } | State::TokenRejected { .. }
                if api != ApiKey::SaslAuthenticate =>
            {
                return Err(CloseReason::Unauthenticated(
                    format!("unexpected {} request during authentication", api.name()).into(),
                ));
            }
            _ => {}
        }
        let is_auth_api = matches!(api, ApiKey::ApiVersions | ApiKey::SaslHandshake | ApiKey::SaslAuthenticate);
        if is_auth_api {
            return Ok(());
        }
        if !self.is_authenticated.get() {
            return Err(CloseReason::Unauthenticated(
                format!(
                    "unexpected {} request before authentication (does the client use this listener's protocol?)",
                    api.name()
                )
                .into(),
            ));
        }
        match session.is_expired() {
            true => Err(CloseReason::Unauthenticated(
                "the session expired and the client did not re-authenticate (connections.max.reauth.ms)".into(),
            )),
            false => Ok(()),
        }
    }
}

pub(super) async fn handshake(context: &Context, request: SaslHandshakeRequest, version: i16) -> SaslHandshakeResponse {
    let enabled_mechanisms = &context.listener_config().mechanisms;
    if enabled_mechanisms.is_empty() {
        return SaslHandshakeResponse { error_code: ErrorCode::ILLEGAL_SASL_STATE, mechanisms: Vec::new() };
    }
    let mechanisms = enabled_mechanisms.iter().map(|candidate| Str::from_static(candidate.name())).collect();
    let chosen = enabled_mechanisms.iter().find(|candidate| *candidate.name() == *request.mechanism);
    let error_code = match chosen {
        Some(&candidate) => {
            *context.authenticator.state.borrow_mut() = State::Chosen { mechanism: candidate, is_raw: version == 0 };
            ErrorCode::NONE
        }
        None => {
            *context.authenticator.state.borrow_mut() = State::Failed;
            ErrorCode::UNSUPPORTED_SASL_MECHANISM
        }
    };
    SaslHandshakeResponse { error_code, mechanisms }
}

pub(super) async fn authenticate(
    context: &Context,
    request: SaslAuthenticateRequest,
    _version: i16,
) -> SaslAuthenticateResponse {
    match process_message(context, &request.auth_bytes).await {
        Ok(token) => SaslAuthenticateResponse {
            auth_bytes: Bytes::from(token),
            session_lifetime_ms: lifetime_ms(context),
            ..SaslAuthenticateResponse::default()
        },
        Err(ApiError { code: error_code, message }) => SaslAuthenticateResponse {
            error_code,
            error_message: Some(message.into()),
            ..SaslAuthenticateResponse::default()
        },
    }
}

/// Handles a raw SASL token, which has no request header.
pub(super) async fn authenticate_raw(context: &Context, message: &[u8]) -> Result<Vec<u8>, CloseReason> {
    process_message(context, message).await.map_err(|error| CloseReason::Unauthenticated(error.message.into()))
}

/// The session lifetime; 0 if it is unlimited, or if authentication is not complete.
fn lifetime_ms(context: &Context) -> i64 {
    let is_complete = matches!(&*context.authenticator.state.borrow(), State::Idle);
    let session_lifetime = context.session.borrow().lifetime().filter(|_| is_complete);
    session_lifetime.map_or(0, |session_lifetime| i64::try_from(session_lifetime.as_millis()).unwrap_or(i64::MAX))
}

/// Processes the next SASL message.
async fn process_message(context: &Context, message: &[u8]) -> Result<Vec<u8>, ApiError> {
    let authenticator = &context.authenticator;
    if matches!(&*authenticator.state.borrow(), State::Idle) {
        return Err(ApiError::new(ErrorCode::ILLEGAL_SASL_STATE, "SaslHandshake must be sent first.".to_owned()));
    }
    // If this future is dropped before it completes, authentication counts as failed.
    let state = authenticator.state.replace(State::Failed);
    let (sasl_mechanism, is_raw) = match &state {
        State::Chosen { mechanism: sasl_mechanism, is_raw }
        | State::Challenged { mechanism: sasl_mechanism, is_raw, .. } => (*sasl_mechanism, *is_raw),
        State::TokenRejected { .. } => {
            delay_failure(&context.server).await;
            return Err(ApiError::new(ErrorCode::SASL_AUTHENTICATION_FAILED, INVALID_TOKEN.to_owned()));
        }
        State::Failed | State::Idle => {
            return Err(ApiError::new(ErrorCode::ILLEGAL_SASL_STATE, "Authentication has failed.".to_owned()));
        }
    };
    let failure = match step(context, state, sasl_mechanism, is_raw, message).await {
        Ok(Step::Challenge(state, challenge)) => {
            *authenticator.state.borrow_mut() = state;
            return Ok(challenge);
        }
        Ok(Step::Done(session, final_message)) => match check_reauthentication(context, &session, sasl_mechanism) {
            Ok(()) => {
                context.start_session(session, sasl_mechanism.name());
                authenticator.mechanism.set(Some(sasl_mechanism));
                authenticator.is_authenticated.set(true);
                *authenticator.state.borrow_mut() = State::Idle;
                return Ok(final_message);
            }
            Err(reason) => {
                record_failure(context, sasl_mechanism, &Rejection::new(session.caller().user(), &reason));
                reason
            }
        },
        Err(rejection) => {
            record_failure(context, sasl_mechanism, &rejection);
            format!(
                "Authentication failed during authentication due to invalid credentials with SASL mechanism {}",
                sasl_mechanism.name()
            )
        }
    };
    delay_failure(&context.server).await;
    Err(ApiError::new(ErrorCode::SASL_AUTHENTICATION_FAILED, failure))
}

/// Decodes a message of the chosen mechanism, and verifies the credentials in it.
async fn step(
    context: &Context,
    state: State,
    mechanism: SaslMechanism,
    is_raw: bool,
    message: &[u8],
) -> Result<Step, Rejection> {
    let (verifier, malformed) = (context.credential_verifier(), |error: AuthError| Rejection::new("", error));
    match (state, mechanism) {
        (State::Challenged { exchange, .. }, _) => {
            let (session, final_message) = verifier.finish_scram(*exchange, message)?;
            Ok(Step::Done(session, final_message))
        }
        (_, SaslMechanism::Scram(hash)) => {
            let (exchange, challenge) = verifier.start_scram(hash, message).await?;
            Ok(Step::Challenge(State::Challenged { exchange: Box::new(exchange), mechanism, is_raw }, challenge))
        }
        (_, SaslMechanism::Plain) => {
            let plain::Credentials { user, password } = plain::Credentials::from_message(message).map_err(malformed)?;
            Ok(Step::Done(verifier.password(&user, password).await?, Vec::new()))
        }
        (_, SaslMechanism::OAuthBearer) => {
            let InitialResponse { authzid, token } = InitialResponse::from_message(message).map_err(malformed)?;
            match verifier.bearer_token(&token).await {
                Ok(session) if authzid.is_some_and(|user| user != session.caller().user()) => {
                    Err(Rejection::new(session.caller().user(), AuthError::AuthzidMismatch))
                }
                Ok(session) => Ok(Step::Done(session, Vec::new())),
                Err(rejection) => {
                    record_failure(context, mechanism, &rejection);
                    Ok(Step::Challenge(State::TokenRejected { is_raw }, INVALID_TOKEN.as_bytes().to_vec()))
                }
            }
        }
    }
}

fn record_failure(context: &Context, mechanism: SaslMechanism, rejection: &Rejection) {
    rejection.audit(&context.server, &context.caller(), mechanism.name());
    tracing::info!(peer = %context.peer, mechanism = mechanism.name(), reason = %rejection, "authentication failed");
}

/// Fails with the message for the client if re-authentication changes the principal or the
/// mechanism.
fn check_reauthentication(context: &Context, session: &Session, mechanism: SaslMechanism) -> Result<(), String> {
    let Some(previous_mechanism) = context.authenticator.mechanism.get() else { return Ok(()) };
    let caller = context.caller();
    let (previous, principal) = (caller.principal(), session.caller().principal());
    if previous != principal {
        return Err(format!("Cannot change principals during re-authentication from {previous} to {principal}"));
    }
    if previous_mechanism != mechanism {
        let (previous, mechanism) = (previous_mechanism.name(), mechanism.name());
        return Err(format!("Cannot change SASL mechanisms during re-authentication from {previous} to {mechanism}"));
    }
    Ok(())
}
