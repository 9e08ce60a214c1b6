//! The generated keys that encrypt the secrets of connectors (docs/internals/disk.md, "`connector-keys`"). A key
//! is never removed.

use std::path::Path;

use crate::env::Env;
use crate::error::Result;
use crate::frame::{self, Kind};
use crate::ownership;

pub(crate) const FILE_NAME: &str = "connector-keys";

pub type Key = [u8; 32];

/// The keys, oldest first. A damaged file has none, so that they are fetched from other brokers.
pub fn load(env: &Env, directory: &Path) -> Result<Vec<Key>> {
    match frame::load(&*env.fs, &directory.join(FILE_NAME), Kind::CONNECTOR_KEYS) {
        Ok(body) => Ok(body.unwrap_or_default().as_chunks::<32>().0.to_vec()),
        Err(error) if error.is_damage() => {
            tracing::warn!(%error, "ignored the damaged keys of connectors");
            Ok(Vec::new())
        }
        Err(error) => Err(error),
    }
}

/// Durable on return, also if an earlier call has failed to sync the key. Calls must not overlap.
pub fn add(env: &Env, directory: &Path, key: Key) -> Result<()> {
    let (path, mut keys) = (directory.join(FILE_NAME), load(env, directory)?);
    if keys.contains(&key) {
        return ownership::sync_parent(&*env.fs, &path);
    }
    keys.push(key);
    ownership::replace(&*env.fs, &path, &frame::encode(Kind::CONNECTOR_KEYS, keys.as_flattened()))
}
