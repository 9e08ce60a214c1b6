//! Looks up the SCRAM credentials of users and delegation tokens, and verifies passwords.

use std::sync::Arc;

use leat_metadata::record::{CredentialSet, TokenSet};
use leat_node::clock::now_ms;
use leat_node::server::Server;
use leat_protocol::Uuid;
use leat_security::scram::{AuthError, Credential, DelegationTokenKey, Mechanism};
use tokio::sync::oneshot;
use zeroize::Zeroizing;

/// Unpredictable bytes: the random bits of two UUIDs.
pub(crate) fn random() -> [u8; 24] {
    let mut random = [0; 24];
    random[..16].copy_from_slice(Uuid::new_v4().as_bytes());
    random[16..].copy_from_slice(&Uuid::new_v4().as_bytes()[..8]);
    random
}

/// A user's stored credential for a mechanism. If there is none, returns a fake one that looks the
/// same to a client, so that authentication does not reveal which users exist.
pub(crate) fn for_mechanism(server: &Server, user: &str, mechanism: Mechanism) -> Credential {
    let image = server.image();
    let mechanism_code = i32::from(mechanism.code());
    if let Some(credential) =
        image.credentials_of(user).find(|stored| stored.mechanism == mechanism_code).and_then(|stored| decode(stored))
    {
        return credential;
    }
    let template =
        image.decoy_credential(user, |stored| stored.mechanism == mechanism_code).and_then(|stored| decode(stored));
    template.map_or_else(|| Credential::placeholder(mechanism), |template| Credential::decoy(user, &template))
}

/// Like [`for_mechanism`], but for a plaintext password: the credential that was set last, whatever
/// its mechanism.
pub(crate) fn newest(server: &Server, user: &str) -> Credential {
    let image = server.image();
    if let Some(credential) = image.credentials_of(user).find_map(|stored| decode(stored)) {
        return credential;
    }
    let template = image.decoy_credential(user, |_| true).and_then(|stored| decode(stored));
    template.map_or_else(|| Credential::placeholder(Mechanism::Sha256), |template| Credential::decoy(user, &template))
}

/// The key that derives the secrets of delegation tokens, if one is configured.
pub(crate) fn delegation_token_key(server: &Server) -> Option<DelegationTokenKey> {
    server.config().delegation_token_secret_key.as_deref().map(DelegationTokenKey::new)
}

/// Returns a delegation token's SCRAM credential, and the token. Deriving the credential takes
/// milliseconds, so it runs on the compute pool.
pub(super) async fn of_token(
    server: &Arc<Server>,
    token_id: &str,
    mechanism: Mechanism,
) -> Result<(Credential, Arc<TokenSet>), AuthError> {
    let token = server.image().token(token_id).filter(|token| !token.is_expired(now_ms())).cloned();
    let (Some(token), Some(token_key)) = (token, delegation_token_key(server)) else {
        return Err(AuthError::InvalidCredentials);
    };
    let (reply, derived) = oneshot::channel();
    let token_id = token_id.to_owned();
    server.pool.compute(move || {
        // The client may have disconnected.
        let _ = reply.send(token_key.credential(&token_id, mechanism));
    });
    derived.await.map(|credential| (credential, token)).map_err(|_| AuthError::InvalidCredentials)
}

pub(crate) fn decode(stored: &CredentialSet) -> Option<Credential> {
    let mechanism = i8::try_from(stored.mechanism).ok().and_then(Mechanism::from_code)?;
    let CredentialSet { iterations, salt, stored_key, server_key, .. } = stored.clone();
    Some(Credential { mechanism, iterations, salt, stored_key, server_key })
}

/// Verifies a password. Hashing takes milliseconds, so it runs on the compute pool.
pub(super) async fn verify(
    server: &Server,
    credential: Credential,
    password: Zeroizing<String>,
) -> Result<(), AuthError> {
    let (reply, receiver) = oneshot::channel();
    server.pool.compute(move || {
        // The client may have disconnected.
        let _ = reply.send(credential.verify(&password));
    });
    // The pool drops a task only during shutdown.
    receiver.await.unwrap_or(Err(AuthError::InvalidCredentials))
}
