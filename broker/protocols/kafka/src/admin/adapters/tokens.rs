//! CreateDelegationToken, RenewDelegationToken, ExpireDelegationToken and DescribeDelegationToken.

use leat_admin::tokens::{NewToken, Token};
use leat_protocol::Str;
use leat_protocol::messages::*;
use leat_security::Principal;

use super::{Session, error_fields};

/// Splits a principal such as `User:NAME` into its type and name.
fn split_principal(principal: &str) -> (Str, Str) {
    let (kind, name) = principal.split_once(':').unwrap_or(("User", principal));
    (kind.into(), name.into())
}

pub(crate) async fn create(
    session: &Session<'_>,
    request: CreateDelegationTokenRequest,
) -> CreateDelegationTokenResponse {
    let owner = request.owner_principal_name.as_deref().filter(|name| !name.is_empty());
    let new_token = NewToken {
        owner: owner.map(|name| Principal::new(request.owner_principal_type.as_deref().unwrap_or("User"), name)),
        renewers: request
            .renewers
            .iter()
            .map(|principal| Principal::new(&principal.principal_type, &principal.principal_name))
            .collect(),
        lifetime_ms: request.max_lifetime_ms,
    };
    let Token { info, hmac } = match session.admin.create_token(session.caller, &new_token).await {
        Ok(token) => token,
        Err(error) => return CreateDelegationTokenResponse { error_code: error.code(), ..Default::default() },
    };
    let ((principal_type, principal_name), requester) =
        (split_principal(&info.owner), split_principal(&info.requester));
    CreateDelegationTokenResponse {
        principal_type,
        principal_name,
        token_requester_principal_type: requester.0,
        token_requester_principal_name: requester.1,
        issue_timestamp_ms: info.issued_ms,
        expiry_timestamp_ms: info.expires_ms,
        max_timestamp_ms: info.max_timestamp_ms,
        token_id: info.id.into(),
        hmac,
        ..Default::default()
    }
}

pub(crate) async fn renew(session: &Session<'_>, request: RenewDelegationTokenRequest) -> RenewDelegationTokenResponse {
    match session.admin.renew_token(session.caller, &request.hmac, request.renew_period_ms).await {
        Ok(expiry_timestamp_ms) => RenewDelegationTokenResponse { expiry_timestamp_ms, ..Default::default() },
        Err(error) => RenewDelegationTokenResponse { error_code: error.code(), ..Default::default() },
    }
}

pub(crate) async fn expire(
    session: &Session<'_>,
    request: ExpireDelegationTokenRequest,
) -> ExpireDelegationTokenResponse {
    match session.admin.expire_token(session.caller, &request.hmac, request.expiry_time_period_ms).await {
        Ok(expiry_timestamp_ms) => ExpireDelegationTokenResponse { expiry_timestamp_ms, ..Default::default() },
        Err(error) => ExpireDelegationTokenResponse { error_code: error.code(), ..Default::default() },
    }
}

pub(crate) async fn describe(
    session: &Session<'_>,
    request: DescribeDelegationTokenRequest,
) -> DescribeDelegationTokenResponse {
    let owners: Option<Vec<_>> = request.owners.map(|owners| {
        owners.iter().map(|principal| Principal::new(&principal.principal_type, &principal.principal_name)).collect()
    });
    let result = session.admin.describe_tokens(session.caller, owners.as_deref());
    let error_code = error_fields(&result).0;
    let tokens = result.into_iter().flatten().map(to_described_token).collect();
    DescribeDelegationTokenResponse { error_code, tokens, ..Default::default() }
}

fn to_described_token(Token { info, hmac }: Token) -> DescribedDelegationToken {
    let ((principal_type, principal_name), requester) =
        (split_principal(&info.owner), split_principal(&info.requester));
    let renewers = info.renewers.iter().map(|renewer| split_principal(renewer));
    DescribedDelegationToken {
        principal_type,
        principal_name,
        token_requester_principal_type: requester.0,
        token_requester_principal_name: requester.1,
        issue_timestamp: info.issued_ms,
        expiry_timestamp: info.expires_ms,
        max_timestamp: info.max_timestamp_ms,
        token_id: info.id.as_str().into(),
        hmac,
        renewers: renewers
            .map(|(principal_type, principal_name)| DescribedDelegationTokenRenewer { principal_type, principal_name })
            .collect(),
    }
}
