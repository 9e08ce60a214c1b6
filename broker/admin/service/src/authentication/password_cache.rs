//! Spares a client that sends its password with every request the slow hash. It caches only that a
//! password matches a credential, so a changed password or a removed user takes effect at once.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use leat_node::server::Server;
use leat_security::scram::{AuthError, Credential, Mechanism};
use tokio::sync::{Semaphore, oneshot};
use zeroize::Zeroizing;

use super::credentials;

/// Beyond this many users, the cache starts over.
const USERS_MAX: usize = 10_000;

/// The password that each user has last authenticated with.
#[derive(Debug)]
pub struct PasswordCache {
    entries: Mutex<HashMap<String, Entry>>,
    /// One hash at a time, so that wrong passwords cannot occupy the compute pool.
    hash_permit: Arc<Semaphore>,
}

#[derive(Debug)]
struct Entry {
    /// The stored credential that the password matches.
    stored: Credential,
    /// The same password, salted and hashed with a single iteration.
    quick: Credential,
}

impl Default for PasswordCache {
    fn default() -> Self {
        PasswordCache { entries: Mutex::default(), hash_permit: Arc::new(Semaphore::new(1)) }
    }
}

impl PasswordCache {
    /// Verifies a password against the user's newest credential.
    pub(super) async fn verify(
        &self,
        server: &Server,
        user: &str,
        password: Zeroizing<String>,
    ) -> Result<(), AuthError> {
        if self.matches(user, &credentials::newest(server, user), &password) {
            return Ok(());
        }
        let permit = self.hash_permit.clone().acquire_owned().await.map_err(|_| AuthError::InvalidCredentials)?;
        // An earlier request of the same client may have filled the cache meanwhile.
        let stored = credentials::newest(server, user);
        if self.matches(user, &stored, &password) {
            return Ok(());
        }
        let (reply, verified) = oneshot::channel();
        // The task owns the permit, because a client that disconnects does not cancel it.
        server.pool.compute(move || {
            let entry = stored.verify(&password).map(|()| Entry {
                quick: Credential::new(Mechanism::Sha256, &password, &credentials::random(), 1),
                stored,
            });
            let _ = reply.send((entry, permit));
        });
        // The pool drops a task only during shutdown.
        let (entry, _permit) = verified.await.map_err(|_| AuthError::InvalidCredentials)?;
        let (entry, mut entries) = (entry?, self.entries());
        if entries.len() >= USERS_MAX {
            entries.clear();
        }
        entries.insert(user.to_owned(), entry);
        Ok(())
    }

    /// A mismatch removes the entry. Otherwise passwords could be guessed at the speed of the quick
    /// hash, by not waiting for the slow one.
    fn matches(&self, user: &str, stored: &Credential, password: &str) -> bool {
        let mut entries = self.entries();
        let is_match =
            entries.get(user).is_some_and(|entry| entry.stored == *stored && entry.quick.verify(password).is_ok());
        if !is_match {
            entries.remove(user);
        }
        is_match
    }

    fn entries(&self) -> MutexGuard<'_, HashMap<String, Entry>> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
