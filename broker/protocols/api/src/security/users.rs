//! Users with SCRAM credentials. Passwords and their hashes are never returned or logged.

use std::time::Duration;

use leat_admin::users::{CredentialAlteration, SaltedPassword};
use leat_metadata::acl::{CLUSTER, Operation, Resource};
use leat_protocol::Uuid;
use leat_security::scram::{ITERATIONS_MAX, ITERATIONS_MIN, Mechanism};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;

use super::parameters::{ListParameters, STRING_BYTES_MAX, check_length};
use crate::administration::{rejection, run_to_completion, single};
use crate::call::Call;
use crate::error::Error;
use crate::operation::Json;

/// How long to wait for the changes that other brokers have committed.
const SYNC_TIMEOUT: Duration = Duration::from_secs(2);

/// A change takes one step for each mechanism. If those of two changes interleaved, the mechanisms
/// could end up with different passwords. The lock also limits hashing to one thread.
static CHANGE_LOCK: Mutex<()> = Mutex::const_new(());

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct UserParameters {
    /// The name, without `User:`.
    #[schemars(length(min = 1, max = STRING_BYTES_MAX))]
    user: String,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct UserList {
    /// Sorted by name.
    users: Vec<User>,
    /// The number of matches on all pages.
    total: usize,
}

#[derive(Serialize, JsonSchema)]
struct User {
    name: String,
    credentials: Vec<UserCredential>,
}

#[derive(Serialize, JsonSchema)]
struct UserCredential {
    /// `SCRAM-SHA-256` or `SCRAM-SHA-512`.
    mechanism: &'static str,
    iterations: u32,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct NewPassword {
    /// It is valid for SCRAM-SHA-256, SCRAM-SHA-512, PLAIN and HTTP.
    #[schemars(length(min = 1, max = STRING_BYTES_MAX))]
    password: String,
    /// By default 4096. More iterations slow down both guessing and authentication.
    #[schemars(range(min = ITERATIONS_MIN, max = ITERATIONS_MAX))]
    iterations: Option<u32>,
}

pub(super) async fn list(call: Call, parameters: ListParameters, (): ()) -> Result<Json<UserList>, Error> {
    let selection = parameters.selection()?;
    let users = call.admin_service().describe_users(call.caller(), &[]).map_err(rejection)?;
    let users: Vec<_> = users.into_iter().filter(|(name, _)| selection.matches(name)).collect();
    let total = users.len();
    let users = selection.page(users).into_iter().map(|(name, credentials)| {
        let credentials = credentials.into_iter().flatten().filter_map(|credential| {
            Some(UserCredential {
                mechanism: mechanism(credential.mechanism)?.name(),
                iterations: credential.iterations,
            })
        });
        User { name: name.to_string(), credentials: credentials.collect() }
    });
    Ok(Json(UserList { users: users.collect(), total }))
}

pub(super) async fn set(
    call: Call,
    UserParameters { user }: UserParameters,
    Json(NewPassword { password, iterations }): Json<NewPassword>,
) -> Result<(), Error> {
    authorize(&call)?;
    check_length("user", &user)?;
    check_length("password", &password)?;
    let iterations = iterations.unwrap_or(ITERATIONS_MIN);
    if !(ITERATIONS_MIN..=ITERATIONS_MAX).contains(&iterations) {
        return Err(Error::invalid(format!(
            "iterations={iterations} is not from {ITERATIONS_MIN} to {ITERATIONS_MAX}"
        )));
    }
    let guard = CHANGE_LOCK.lock().await;
    run_to_completion(async move {
        let _guard = guard;
        let hash = move |mechanism: Mechanism| {
            let salt = [Uuid::new_v4().into_bytes(), Uuid::new_v4().into_bytes()].concat();
            (mechanism, mechanism.salted_password(&password, &salt, iterations), salt)
        };
        let hashed = tokio::task::spawn_blocking(move || Mechanism::ALL.map(hash)).await;
        let mut hashed = hashed.map_err(|error| Error::new(500, format!("could not hash the password: {error}")))?;
        // Replacing a credential deletes those of the other mechanisms, so an existing one goes
        // first.
        let existing = mechanisms_of(&call, &user).await;
        hashed.sort_by_key(|(mechanism, ..)| !existing.contains(mechanism));
        for (mechanism, hash, salt) in &hashed {
            alter(&call, &user, *mechanism, Some(SaltedPassword { hash, salt, iterations })).await?;
        }
        Ok(())
    })
    .await
}

pub(super) async fn delete(call: Call, UserParameters { user }: UserParameters, (): ()) -> Result<(), Error> {
    authorize(&call)?;
    check_length("user", &user)?;
    let guard = CHANGE_LOCK.lock().await;
    run_to_completion(async move {
        let _guard = guard;
        let existing = mechanisms_of(&call, &user).await;
        if existing.is_empty() {
            return Err(Error::not_found(format!("there is no user {user}")));
        }
        for mechanism in existing {
            alter(&call, &user, mechanism, None).await?;
        }
        Ok(())
    })
    .await
}

/// Precedes the admin service's own check, so that a caller without permission can neither cause
/// hashing nor learn which users exist.
fn authorize(call: &Call) -> Result<(), Error> {
    if call.check(Operation::Alter, Resource::Cluster, CLUSTER) {
        return Ok(());
    }
    Err(Error::forbidden(format!("not authorized for Alter on Cluster '{CLUSTER}'")))
}

fn mechanism(code: i32) -> Option<Mechanism> {
    Mechanism::from_code(i8::try_from(code).ok()?)
}

/// Includes what another broker has just added. Without a metadata leader the result may be
/// outdated, but then the change fails too.
async fn mechanisms_of(call: &Call, user: &str) -> Vec<Mechanism> {
    let _ = call.server().sync_image(SYNC_TIMEOUT).await;
    call.server().image().credentials_of(user).filter_map(|stored| mechanism(stored.mechanism)).collect()
}

async fn alter(
    call: &Call,
    user: &str,
    mechanism: Mechanism,
    password: Option<SaltedPassword<'_>>,
) -> Result<(), Error> {
    let alteration = CredentialAlteration { user, mechanism: Some(mechanism), password };
    single(call.admin_service().alter_users(call.caller(), &[alteration]).await.into_iter().map(|(_, result)| result))
}
