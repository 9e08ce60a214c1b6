//! Delegation tokens (KIP-48), which let a client authenticate as the token's owner without the
//! owner's password.

use std::fmt;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use leat_protocol::messages::{
    CreatableRenewers, CreateDelegationTokenRequest, CreateDelegationTokenResponse, DescribeDelegationTokenOwner,
    DescribeDelegationTokenRequest, DescribeDelegationTokenResponse, ExpireDelegationTokenRequest,
    ExpireDelegationTokenResponse, RenewDelegationTokenRequest, RenewDelegationTokenResponse,
};
use leat_protocol::{ErrorCode, Str};

use super::{Admin, Attempts, Target, check_item};
use crate::{Error, Login};

/// A delegation token and its secret HMAC, which is omitted from the `Debug` output. Principals
/// have the form `User:NAME`; timestamps are milliseconds since the Unix epoch.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct DelegationToken {
    pub id: Str,
    /// The principal that the token authenticates as.
    pub owner: Str,
    /// The principal that created the token; empty if the broker is too old to report it.
    pub requester: Str,
    /// The principals that may renew the token, in addition to its owner.
    pub renewers: Vec<Str>,
    pub issued_ms: i64,
    pub expires_ms: i64,
    /// The timestamp beyond which the token cannot be renewed.
    pub max_ms: i64,
    hmac: Bytes,
}

/// Options for a new token. By default, the caller owns it and it has the longest lifetime that the
/// broker allows.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NewDelegationToken {
    /// Another user to own the token. The caller must be authorized to create tokens for that user.
    pub owner: Option<Str>,
    /// The users that may renew the token, in addition to its owner.
    pub renewers: Vec<Str>,
    /// The maximum lifetime, beyond which the token cannot be renewed.
    pub lifetime: Option<Duration>,
}

impl DelegationToken {
    /// Reconstructs a token created elsewhere from its id and [password](Self::password). That is
    /// enough to authenticate with it, renew it and expire it.
    ///
    /// # Errors
    /// The password is not valid Base64.
    pub fn known(id: impl Into<Str>, password: &str) -> Result<Self, Error> {
        let hmac = BASE64
            .decode(password)
            .map_err(|_| Error::Invalid("the password of a delegation token must be valid Base64".into()))?;
        let (id, hmac) = (id.into(), hmac.into());
        let (owner, requester, renewers) = (Str::default(), Str::default(), Vec::new());
        Ok(Self { id, owner, requester, renewers, issued_ms: -1, expires_ms: -1, max_ms: -1, hmac })
    }

    /// Returns the token's HMAC in Base64. This is the SCRAM password, for use with `id` as the
    /// user name and the `tokenauth` option.
    pub fn password(&self) -> String {
        BASE64.encode(&self.hmac)
    }

    /// Returns credentials that authenticate with this token.
    pub fn login(&self) -> Login {
        Login::delegation_token(self.id.to_string(), self.password())
    }
}

impl fmt::Debug for DelegationToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { id, owner, expires_ms, .. } = self;
        f.debug_struct("DelegationToken")
            .field("id", id)
            .field("owner", owner)
            .field("expires_ms", expires_ms)
            .finish_non_exhaustive()
    }
}

/// Formats a principal as `User:NAME`. Returns an empty string if the name is empty.
fn principal(principal_type: &Str, name: &Str) -> Str {
    if name.is_empty() { Str::default() } else { format!("{principal_type}:{name}").into() }
}

/// Converts to milliseconds. `None` becomes -1, the longest period that the broker allows.
fn period_ms(period: Option<Duration>) -> i64 {
    period.map_or(-1, |period| i64::try_from(period.as_millis()).unwrap_or(i64::MAX))
}

impl Admin {
    /// Creates a token. The brokers must have a `delegation.token.secret.key`, and the caller must
    /// be authenticated by a password or a certificate.
    ///
    /// # Errors
    /// The request was rejected, or no broker responded within `default.api.timeout.ms`.
    pub async fn create_delegation_token(&self, options: &NewDelegationToken) -> Result<DelegationToken, Error> {
        let user = || Str::from_static("User");
        let renewer = |name: &Str| CreatableRenewers { principal_type: user(), principal_name: name.clone() };
        let request = CreateDelegationTokenRequest {
            owner_principal_type: options.owner.as_ref().map(|_| user()),
            owner_principal_name: options.owner.clone(),
            renewers: options.renewers.iter().map(renewer).collect(),
            max_lifetime_ms: period_ms(options.lifetime),
        };
        let check = |response: &CreateDelegationTokenResponse| check_code(response.error_code);
        let created = self.call(Target::Controller, &request, check).await?;
        Ok(DelegationToken {
            owner: principal(&created.principal_type, &created.principal_name),
            requester: principal(&created.token_requester_principal_type, &created.token_requester_principal_name),
            renewers: options.renewers.iter().map(|name| principal(&user(), name)).collect(),
            id: created.token_id,
            issued_ms: created.issue_timestamp_ms,
            expires_ms: created.expiry_timestamp_ms,
            max_ms: created.max_timestamp_ms,
            hmac: created.hmac,
        })
    }

    /// Renews a token for the given period from now, or, with `None`, for as long as the broker
    /// allows. Returns the new expiry timestamp.
    ///
    /// # Errors
    /// Same as [`Admin::create_delegation_token`].
    pub async fn renew_delegation_token(
        &self,
        token: &DelegationToken,
        renew_period: Option<Duration>,
    ) -> Result<i64, Error> {
        let request =
            RenewDelegationTokenRequest { hmac: token.hmac.clone(), renew_period_ms: period_ms(renew_period) };
        let check = |response: &RenewDelegationTokenResponse| check_code(response.error_code);
        Ok(self.call(Target::Controller, &request, check).await?.expiry_timestamp_ms)
    }

    /// Expires a token immediately. Connections already authenticated with it stay open until its
    /// original expiry time.
    ///
    /// # Errors
    /// Same as [`Admin::create_delegation_token`].
    pub async fn expire_delegation_token(&self, token: &DelegationToken) -> Result<(), Error> {
        let request = ExpireDelegationTokenRequest { hmac: token.hmac.clone(), expiry_time_period_ms: -1 };
        let check = |response: &ExpireDelegationTokenResponse| check_code(response.error_code);
        let attempts = Attempts::default();
        let result = self.call_counted(&attempts, Target::Controller, &request, check).await;
        attempts.annotate(ErrorCode::DELEGATION_TOKEN_NOT_FOUND, result).map(drop)
    }

    /// Returns the tokens that the caller is authorized to describe and that one of `owners` owns
    /// or may renew. An empty `owners` matches all tokens.
    ///
    /// # Errors
    /// Same as [`Admin::create_delegation_token`].
    pub async fn describe_delegation_tokens(&self, owners: &[&str]) -> Result<Vec<DelegationToken>, Error> {
        let owner = |name: &&str| DescribeDelegationTokenOwner {
            principal_type: Str::from_static("User"),
            principal_name: Str::from(*name),
        };
        let owners = (!owners.is_empty()).then(|| owners.iter().map(owner).collect());
        let check = |response: &DescribeDelegationTokenResponse| check_code(response.error_code);
        let described = self.call(Target::Any, &DescribeDelegationTokenRequest { owners }, check).await?;
        let tokens = described.tokens.into_iter().map(|token| DelegationToken {
            owner: principal(&token.principal_type, &token.principal_name),
            requester: principal(&token.token_requester_principal_type, &token.token_requester_principal_name),
            renewers: token
                .renewers
                .iter()
                .map(|renewer| principal(&renewer.principal_type, &renewer.principal_name))
                .collect(),
            id: token.token_id,
            issued_ms: token.issue_timestamp,
            expires_ms: token.expiry_timestamp,
            max_ms: token.max_timestamp,
            hmac: token.hmac,
        });
        Ok(tokens.collect())
    }
}

fn check_code(code: ErrorCode) -> Result<(), Error> {
    check_item(code, &None, || "delegation token".to_owned())
}
