//! Describes and alters the SCRAM credentials of users (KIP-554).
//!
//! Unlike in Kafka, a password change ends the old password for every mechanism, and removing a
//! user removes the user's delegation tokens.

use std::collections::BTreeMap;

use leat_authorizer::operation::{Alter, Describe};
use leat_authorizer::{Authorized, Caller, Cluster};
use leat_config::Config;
use leat_metadata::record::{CredentialRemoved, CredentialSet, Kind, Record, SessionRevoked, TokenRemoved};
use leat_metadata::{ApiError, Image};
use leat_node::clock::now_ms;
use leat_protocol::{ErrorCode, Str};
use leat_security::Principal;
use leat_security::scram::{Credential, ITERATIONS_MAX, ITERATIONS_MIN, Mechanism};

use crate::audit::Changes;
use crate::authentication::credentials::{self, random};
use crate::duplicates::duplicates;
use crate::plan::Plan;
use crate::service::{errors, fail_all};
use crate::{Admin, Error, Result};

const NAME_BYTES_MAX: usize = 1024;
const SALT_BYTES_MAX: usize = 256;

/// Why a credential cannot be described or altered.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum CredentialError {
    #[error("{0}")]
    NotFound(&'static str),
    #[error("{0}")]
    DuplicateUser(&'static str),
    #[error("{0}")]
    Unacceptable(&'static str),
    #[error("Unknown SCRAM mechanism")]
    UnknownMechanism,
}

impl CredentialError {
    pub(crate) fn code(self) -> ErrorCode {
        match self {
            Self::NotFound(_) => ErrorCode::RESOURCE_NOT_FOUND,
            Self::DuplicateUser(_) => ErrorCode::DUPLICATE_RESOURCE,
            Self::Unacceptable(_) => ErrorCode::UNACCEPTABLE_CREDENTIAL,
            Self::UnknownMechanism => ErrorCode::UNSUPPORTED_SASL_MECHANISM,
        }
    }
}

/// The public part of a credential.
#[derive(Debug, Clone, Copy)]
pub struct CredentialInfo {
    /// Kafka's id of the mechanism.
    pub mechanism: i32,
    pub iterations: u32,
}

/// Sets or deletes one credential of a user.
#[derive(Debug, Clone, Copy)]
pub struct CredentialAlteration<'a> {
    pub user: &'a str,
    /// `None` if the request names a mechanism that this release does not know.
    pub mechanism: Option<Mechanism>,
    /// `None` deletes the credential.
    pub password: Option<SaltedPassword<'a>>,
}

/// A password that the client has hashed.
#[derive(Clone, Copy)]
pub struct SaltedPassword<'a> {
    pub hash: &'a [u8],
    pub salt: &'a [u8],
    pub iterations: u32,
}

impl std::fmt::Debug for SaltedPassword<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SaltedPassword").field("iterations", &self.iterations).finish_non_exhaustive()
    }
}

impl Admin<'_> {
    /// Describes these users, or all if `users` is empty. Needs Describe on the cluster.
    pub fn describe_users(self, caller: &Caller, users: &[&str]) -> Result<BTreeMap<Str, Result<Vec<CredentialInfo>>>> {
        Ok(describe(&self.authorize_cluster(caller)?, &self.server.image(), users))
    }

    /// Returns one result per user, sorted by name; if the caller is not authorized, one per
    /// alteration, as in Kafka. Needs Alter on the cluster.
    pub async fn alter_users<'u>(
        self,
        caller: &Caller,
        alterations: &[CredentialAlteration<'u>],
    ) -> Vec<(&'u str, Result<()>)> {
        let requested_users = || alterations.iter().map(|alteration| alteration.user);
        let mut changes = Changes::default();
        let (users, results): (Vec<_>, _) = match self.authorize_cluster(caller) {
            Ok(cluster) => {
                let duplicates = duplicates(requested_users());
                let duplicate_error =
                    CredentialError::DuplicateUser("A user credential cannot be altered twice in the same request");
                let entry = |alteration: &CredentialAlteration<'u>| {
                    (
                        alteration.user,
                        if duplicates.contains(alteration.user) {
                            Err(duplicate_error.into())
                        } else {
                            Ok(*alteration)
                        },
                    )
                };
                let by_user: BTreeMap<_, _> = alterations.iter().map(entry).collect();
                let (users, entries): (_, Vec<_>) = by_user.into_iter().unzip();
                (users, self.commit(&mut changes, |image| plan(&cluster, image, &entries)).await)
            }
            Err(error) => (requested_users().collect(), fail_all(alterations.len(), &error)),
        };
        self.audit(caller, "AlterUserScramCredentials", requested_users(), errors(&results), changes);
        users.into_iter().zip(results).collect()
    }

    /// Creates `leat.bootstrap.user` if the cluster has no user, and warns if no client could
    /// authenticate. The broker calls this at startup, so there is no caller to authorize.
    /// It fails only if the metadata has no leader, and can then be repeated.
    pub async fn create_bootstrap_user(self, config: &Config) -> std::result::Result<(), ApiError> {
        let (server, image) = (self.server, self.server.image());
        let Some((user, password)) = config.leat_bootstrap_user.as_ref().and_then(|user| user.split_once(':')) else {
            // Clients with a bearer token need no stored user.
            let needs_user = server.listeners.iter().all(|it| it.protocol.has_login() && it.issuer.is_none());
            if needs_user && !image.has_users() {
                tracing::warn!(
                    "no user exists, so no client can authenticate: start a broker once with \
                     leat.bootstrap.user=NAME:PASSWORD"
                );
            }
            return Ok(());
        };
        if image.credentials_of(user).next().is_some() {
            return Ok(());
        }
        let created = if image.has_users() {
            Ok(false)
        } else if unused_bootstrap_credential(config, &image).is_some() {
            // Another broker may have created a user meanwhile.
            self.create_user_unless(user, password, Image::has_users).await
        } else {
            tracing::warn!(%user, "the bootstrap user was removed: to create it again, give it a new password");
            return Ok(());
        };
        match created {
            Ok(true) => tracing::info!(%user, "created the bootstrap user"),
            Ok(false) => tracing::info!(%user, "ignoring leat.bootstrap.user, because the cluster already has a user"),
            Err(Error::Uncommitted { code: code @ ErrorCode::NOT_CONTROLLER, reason }) => {
                return Err(ApiError { code, message: reason.to_string() });
            }
            Err(reason) => tracing::warn!(%reason, "could not create the bootstrap user"),
        }
        Ok(())
    }

    /// Creates a user unless it exists. The program that runs the broker calls this, so there is no
    /// caller to authorize.
    pub async fn create_user(self, user: &str, password: &str) -> Result<()> {
        self.create_user_unless(user, password, |image| image.credentials_of(user).next().is_some()).await.map(drop)
    }

    /// Whether the user can authenticate with `password` by the SASL mechanism of this name.
    pub fn has_password(self, user: &str, mechanism: &str, password: &str) -> bool {
        let credential = match mechanism.parse() {
            Ok(scram) => credentials::for_mechanism(self.server, user, scram),
            Err(_) if mechanism == "PLAIN" => credentials::newest(self.server, user),
            Err(_) => return false,
        };
        credential.verify(password).is_ok()
    }

    /// Ends one of the caller's own HTTP sessions, which needs no permission.
    pub async fn revoke_session(self, caller: &Caller, id: &[u8], expires_ms: i64) -> Result<()> {
        let principal = caller.principal().to_owned();
        let record = SessionRevoked { principal, id: id.to_vec(), expires_ms, revoked_ms: now_ms() };
        let mut changes = Changes::default();
        let revoked = self.commit_one(&mut changes, |_| Ok(((), vec![Kind::SessionRevoked(record).into()])));
        let revoked = revoked.await;
        self.audit(caller, "DeleteSession", [caller.user()], revoked.as_ref().err(), changes);
        revoked
    }

    /// Returns whether it has created the user.
    async fn create_user_unless(
        self,
        user: &str,
        password: &str,
        exists: impl Fn(&Image) -> bool + Sync,
    ) -> Result<bool> {
        let records =
            Mechanism::ALL.map(|mechanism| Record::from(Kind::CredentialSet(hash(user, mechanism, password))));
        let mut unaudited = Changes::default();
        let created = self.commit_one(&mut unaudited, |image| {
            Ok(if exists(image) { (false, Vec::new()) } else { (true, records.into()) })
        });
        created.await
    }
}

/// A hash of `leat.bootstrap.user`, unless the cluster remembers that value.
pub(crate) fn unused_bootstrap_credential(config: &Config, image: &Image) -> Option<CredentialSet> {
    let (user, password) = config.leat_bootstrap_user.as_ref()?.split_once(':')?;
    let mut used = image.bootstrap_credentials().iter().filter(|it| it.user == user).filter_map(credentials::decode);
    used.all(|credential| credential.verify(password).is_err()).then(|| hash(user, Mechanism::Sha256, password))
}

fn hash(user: &str, mechanism: Mechanism, password: &str) -> CredentialSet {
    let salt = [random(), random()].concat();
    to_stored(user, Credential::new(mechanism, password, &salt[..32], ITERATIONS_MIN))
}

fn describe(
    _: &Authorized<Describe, Cluster>,
    image: &Image,
    users: &[&str],
) -> BTreeMap<Str, Result<Vec<CredentialInfo>>> {
    let duplicates = duplicates(users.iter().copied());
    let describe_one = |user: &str| {
        let info =
            |stored: &CredentialSet| CredentialInfo { mechanism: stored.mechanism, iterations: stored.iterations };
        let mut credentials: Vec<_> = image.credentials_of(user).map(|stored| info(stored)).collect();
        credentials.sort_by_key(|credential| credential.mechanism);
        let result = if duplicates.contains(user) {
            let message = "Cannot describe SCRAM credentials for the same user twice in a single request.";
            Err(CredentialError::DuplicateUser(message).into())
        } else if credentials.is_empty() {
            Err(CredentialError::NotFound("Attempt to describe a user credential that does not exist.").into())
        } else {
            Ok(credentials)
        };
        (Str::from(user), result)
    };
    match users {
        [] => image.credentials().map(|stored| describe_one(&stored.user)).collect(),
        users => users.iter().map(|user| describe_one(user)).collect(),
    }
}

fn plan(_: &Authorized<Alter, Cluster>, image: &Image, entries: &[Result<CredentialAlteration<'_>>]) -> Plan<()> {
    Plan::for_entries(entries, |&CredentialAlteration { user, mechanism, password }| {
        if user.is_empty() || user.len() > NAME_BYTES_MAX {
            return Err(CredentialError::Unacceptable("Username must not be empty, nor longer than 1024 bytes").into());
        }
        let mechanism = mechanism.ok_or(CredentialError::UnknownMechanism)?;
        let records = match password {
            Some(password) => plan_upsertion(image, to_stored(user, credential(mechanism, password)?)),
            None => plan_deletion(image, user, mechanism)?,
        };
        Ok(((), records))
    })
}

/// Sets a credential. If it replaces one, the password has changed, and the credentials of the
/// other mechanisms are deleted: the broker gets only a hash, from which it cannot update them. A
/// request can name a user only once, so tools set those again with their next request.
fn plan_upsertion(image: &Image, new: CredentialSet) -> Vec<Record> {
    let (same, others): (Vec<_>, Vec<_>) =
        image.credentials_of(&new.user).partition(|stored| stored.mechanism == new.mechanism);
    // A retried request changes nothing.
    let is_password_change =
        same.iter().any(|stored| ***stored != CredentialSet { sequence: stored.sequence, ..new.clone() });
    let outdated = others.into_iter().filter(|_| is_password_change);
    let mut records: Vec<Record> = outdated.map(|stored| removal_record(stored)).collect();
    let sequence = image.next_credential_sequence(&new.user);
    records.push(Kind::CredentialSet(CredentialSet { sequence, ..new }).into());
    records
}

/// Deletes a credential. With a user's last one go the delegation tokens that the user owns or has
/// requested, since the user knows their secrets.
fn plan_deletion(image: &Image, user: &str, mechanism: Mechanism) -> Result<Vec<Record>> {
    let deleted = image.credentials_of(user).find(|stored| stored.mechanism == i32::from(mechanism.code()));
    let deleted =
        deleted.ok_or(CredentialError::NotFound("Attempt to delete a user credential that does not exist"))?;
    let mut records = vec![removal_record(deleted)];
    if image.credentials_of(user).count() == 1 {
        let principal = Principal::user(user).to_string();
        let tokens = image.tokens().filter(|token| token.owner == principal || token.requester == principal);
        records.extend(tokens.map(|token| Record::from(Kind::TokenRemoved(TokenRemoved { id: token.id.clone() }))));
    }
    Ok(records)
}

fn removal_record(stored: &CredentialSet) -> Record {
    Kind::CredentialRemoved(CredentialRemoved { user: stored.user.clone(), mechanism: stored.mechanism }).into()
}

fn credential(
    mechanism: Mechanism,
    SaltedPassword { hash, salt, iterations }: SaltedPassword<'_>,
) -> Result<Credential> {
    let reason = if iterations < ITERATIONS_MIN {
        "Too few iterations"
    } else if iterations > ITERATIONS_MAX {
        "Too many iterations"
    } else if hash.len() != mechanism.hash_bytes() || salt.is_empty() || salt.len() > SALT_BYTES_MAX {
        "The salted password does not have the length of the mechanism's hash, or the salt is empty or too long"
    } else {
        return Ok(Credential::from_salted(mechanism, hash, salt, iterations));
    };
    Err(CredentialError::Unacceptable(reason).into())
}

fn to_stored(user: &str, credential: Credential) -> CredentialSet {
    let Credential { mechanism, iterations, salt, stored_key, server_key } = credential;
    let mechanism = mechanism.code().into();
    CredentialSet { user: user.to_owned(), mechanism, iterations, salt, stored_key, server_key, sequence: 0 }
}
