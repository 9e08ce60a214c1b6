//! Delegation tokens (KIP-48), with which programs authenticate as a user without the password.

use leat_authorizer::operation::CreateTokens;
use leat_authorizer::{Authorized, Caller, User};
use leat_config::Config;
use leat_metadata::Image;
use leat_metadata::acl::{Operation, Resource};
use leat_metadata::record::{Kind, TokenRemoved, TokenSet};
use leat_node::clock::now_ms;
use leat_protocol::{Bytes, ErrorCode, Uuid};
use leat_security::Principal;
use leat_security::scram::DelegationTokenKey;

use crate::audit::Changes;
use crate::authentication::credentials::delegation_token_key;
use crate::plan::Change;
use crate::{Admin, Error, Result};

/// The most unexpired tokens that one user can have requested.
const TOKENS_PER_REQUESTER_MAX: usize = 1_000;

/// The resource names for the audit log: none, because these requests identify a token by its
/// secret.
const NO_NAMES: [&str; 0] = [];

/// Why a token request has failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{}", self.code().message())]
pub enum TokenError {
    /// `delegation.token.secret.key` is not set.
    Disabled,
    /// The caller is anonymous, has authenticated with a token, or is a user that was removed.
    NotAllowed,
    /// Only users own and renew tokens.
    InvalidPrincipalType,
    NotFound,
    Expired,
    /// The caller is neither the token's owner, requester nor renewer.
    OwnerMismatch,
}

impl TokenError {
    pub(crate) fn code(self) -> ErrorCode {
        match self {
            Self::Disabled => ErrorCode::DELEGATION_TOKEN_AUTH_DISABLED,
            Self::NotAllowed => ErrorCode::DELEGATION_TOKEN_REQUEST_NOT_ALLOWED,
            Self::InvalidPrincipalType => ErrorCode::INVALID_PRINCIPAL_TYPE,
            Self::NotFound => ErrorCode::DELEGATION_TOKEN_NOT_FOUND,
            Self::Expired => ErrorCode::DELEGATION_TOKEN_EXPIRED,
            Self::OwnerMismatch => ErrorCode::DELEGATION_TOKEN_OWNER_MISMATCH,
        }
    }
}

/// A token to create.
#[derive(Debug, Clone)]
pub struct NewToken {
    /// The token's owner; `None` means the caller.
    pub owner: Option<Principal>,
    pub renewers: Vec<Principal>,
    /// The token's maximum lifetime. Ignored unless it is positive and below
    /// `delegation.token.max.lifetime.ms`.
    pub lifetime_ms: i64,
}

/// A delegation token with its HMAC, which is its secret.
pub struct Token {
    pub info: TokenSet,
    pub hmac: Bytes,
}

impl Token {
    fn new(token_key: &DelegationTokenKey, info: TokenSet) -> Token {
        Token { hmac: Bytes::copy_from_slice(&token_key.secret(&info.id)), info }
    }
}

impl std::fmt::Debug for Token {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Token").field("info", &self.info).finish_non_exhaustive()
    }
}

impl Admin<'_> {
    /// Creates a token. If the owner is not the caller, this needs CreateTokens on that user.
    pub async fn create_token(self, caller: &Caller, new_token: &NewToken) -> Result<Token> {
        let mut changes = Changes::default();
        let created = async {
            let token_key = self.token_key(caller)?;
            let owner =
                new_token.owner.as_ref().map_or_else(|| Ok(caller.principal().to_owned()), require_user_principal)?;
            let owner = self.with_authorizer(caller, |authorizer| authorizer.authorize_token_owner(User(&owner)))?;
            let renewers = new_token.renewers.iter().map(require_user_principal).collect::<Result<_>>()?;
            let token = issue_token(&self.server.config(), &owner, caller, renewers, new_token.lifetime_ms);
            let info = self.commit_one(&mut changes, |image| plan_creation(image, caller, token)).await?;
            Ok(Token::new(&token_key, info))
        };
        let result = created.await;
        self.audit(
            caller,
            "CreateDelegationToken",
            new_token.owner.iter().map(Principal::name),
            result.as_ref().err(),
            changes,
        );
        result
    }

    /// Renews a token and returns its new expiry time. `period_ms` is ignored unless it is positive
    /// and below `delegation.token.expiry.time.ms`.
    pub async fn renew_token(self, caller: &Caller, hmac: &[u8], period_ms: i64) -> Result<i64> {
        let period_ms = cap_duration_ms(period_ms, self.server.config().delegation_token_expiry_time_ms);
        let mut changes = Changes::default();
        let result = self.change_token(caller, hmac, &mut changes, |token| expire_after(token, period_ms)).await;
        self.audit(caller, "RenewDelegationToken", NO_NAMES, result.as_ref().err(), changes);
        result
    }

    /// Sets a token to expire after `period_ms` and returns its expiry time. A negative period
    /// deletes it.
    pub async fn expire_token(self, caller: &Caller, hmac: &[u8], period_ms: i64) -> Result<i64> {
        let change = |token: &TokenSet| match period_ms {
            ..0 => (period_ms, vec![Kind::TokenRemoved(TokenRemoved { id: token.id.clone() }).into()]),
            _ => expire_after(token, period_ms),
        };
        let mut changes = Changes::default();
        let result = self.change_token(caller, hmac, &mut changes, change).await;
        self.audit(caller, "ExpireDelegationToken", NO_NAMES, result.as_ref().err(), changes);
        result
    }

    /// The unexpired tokens of `owners`, or of all users, that the caller is authorized to see.
    /// Without an authorizer that is every token, as in Kafka.
    pub fn describe_tokens(self, caller: &Caller, owners: Option<&[Principal]>) -> Result<Vec<Token>> {
        let (token_key, image, now) = (self.token_key(caller)?, self.server.image(), now_ms());
        let owners: Option<Vec<String>> = owners.map(|owners| owners.iter().map(Principal::to_string).collect());
        let is_requested = |token: &TokenSet| {
            owners.as_ref().is_none_or(|owners| owners.iter().any(|owner| token.is_owner_or_renewer(owner)))
        };
        Ok(self.with_authorizer(caller, |authorizer| {
            let is_visible = |token: &TokenSet| {
                token.is_owner_or_renewer(caller.principal())
                    || authorizer.permits(Operation::Describe, Resource::DelegationToken, &token.id)
                    || authorizer.permits(Operation::DescribeTokens, Resource::User, &token.owner)
            };
            let tokens =
                image.tokens().filter(|token| !token.is_expired(now) && is_requested(token) && is_visible(token));
            tokens.map(|token| Token::new(&token_key, TokenSet::clone(token))).collect()
        }))
    }

    /// Returns the key that derives token secrets. Fails if the caller is anonymous or has
    /// authenticated with a token.
    fn token_key(&self, caller: &Caller) -> Result<DelegationTokenKey> {
        if caller.principal() == Principal::anonymous().to_string() || caller.is_delegated() {
            return Err(TokenError::NotAllowed.into());
        }
        Ok(delegation_token_key(self.server).ok_or(TokenError::Disabled)?)
    }

    /// Commits a change to the token with this HMAC. No ACL applies: the token's owner, requester
    /// and renewers are authorized.
    async fn change_token(
        &self,
        caller: &Caller,
        hmac: &[u8],
        changes: &mut Changes,
        change: impl FnOnce(&TokenSet) -> Change<i64>,
    ) -> Result<i64> {
        let token_key = self.token_key(caller)?;
        let planned = |image: &Image| match image.tokens().find(|token| token_key.verify_secret(&token.id, hmac)) {
            None => Err(TokenError::NotFound.into()),
            Some(token) if token.is_expired(now_ms()) => Err(TokenError::Expired.into()),
            Some(token) if !token.is_owner_or_renewer(caller.principal()) => Err(TokenError::OwnerMismatch.into()),
            Some(token) => Ok(change(token)),
        };
        self.commit_one(changes, planned).await
    }
}

fn require_user_principal(principal: &Principal) -> Result<String> {
    if principal.kind() == "User" { Ok(principal.to_string()) } else { Err(TokenError::InvalidPrincipalType.into()) }
}

fn issue_token(
    config: &Config,
    owner: &Authorized<CreateTokens, User<'_>>,
    requester: &Caller,
    renewers: Vec<String>,
    lifetime_ms: i64,
) -> TokenSet {
    let (id, issued_ms) = (Uuid::new_v4().to_string(), now_ms());
    let max_timestamp_ms =
        issued_ms.saturating_add(cap_duration_ms(lifetime_ms, config.delegation_token_max_lifetime_ms));
    let expires_ms = max_timestamp_ms.min(issued_ms.saturating_add(config.delegation_token_expiry_time_ms));
    let (owner, requester) = (owner.0.to_owned(), requester.principal().to_owned());
    TokenSet { id, owner, requester, renewers, issued_ms, expires_ms, max_timestamp_ms }
}

/// Plans storing a new token, and removing all expired tokens in the same commit.
fn plan_creation(image: &Image, caller: &Caller, token: TokenSet) -> Result<Change<TokenSet>> {
    // A connection outlives its user, and must not get access that outlives the connection.
    if caller.has_password() && image.credentials_of(caller.user()).next().is_none() {
        return Err(TokenError::NotAllowed.into());
    }
    let (expired, live): (Vec<_>, Vec<_>) = image.tokens().partition(|existing| existing.is_expired(token.issued_ms));
    if live.iter().filter(|existing| existing.requester == token.requester).count() >= TOKENS_PER_REQUESTER_MAX {
        return Err(Error::PolicyViolation(
            format!("A user may request at most {TOKENS_PER_REQUESTER_MAX} tokens.").into(),
        ));
    }
    let removals = expired.iter().map(|expired| Kind::TokenRemoved(TokenRemoved { id: expired.id.clone() }));
    let records = removals.chain([Kind::TokenSet(token.clone())]).map(Into::into).collect();
    Ok((token, records))
}

fn expire_after(token: &TokenSet, period_ms: i64) -> Change<i64> {
    let expires_ms = token.max_timestamp_ms.min(now_ms().saturating_add(period_ms));
    (expires_ms, vec![Kind::TokenSet(TokenSet { expires_ms, ..token.clone() }).into()])
}

fn cap_duration_ms(requested_ms: i64, max_ms: i64) -> i64 {
    if requested_ms > 0 { max_ms.min(requested_ms) } else { max_ms }
}
