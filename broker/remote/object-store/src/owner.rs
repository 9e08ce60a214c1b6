//! The marker that identifies a cluster's store and its owner (docs/internals/tiering.md). The only
//! way to delete its objects is [`Store::delete`], which first compares the marker with a [`Claim`].

use crate::{Error, Result, Store, layout};

/// What a cluster's metadata says about its store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claim {
    pub cluster_id: String,
    /// The token in the marker; `None` if the store must have no marker.
    pub token: Option<u64>,
    /// Whether the cluster continues from a copy of its disks. Its original has the same token.
    pub is_copy: bool,
}

/// The latest state of the owner that the store knows. A snapshot of its disks has an earlier one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Generation {
    pub token: u64,
    pub number: u64,
    /// Since when the broker that raised it had been running as the owner, in Unix milliseconds.
    pub owner_since_ms: u64,
}

/// Why a store does not confirm a [`Claim`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ClaimError {
    #[error("the object store has no valid marker of this cluster")]
    NoMarker,
    #[error("the marker in the object store names another owner")]
    OtherOwner,
    #[error("this cluster continues from a copy of its disks, and has not taken over the object store")]
    Copy,
    #[error("the metadata has no leader that could confirm the ownership of the object store")]
    NoLeader,
}

/// The last deletion, if it failed.
#[derive(Clone, Debug)]
pub(crate) struct FailedDeletion {
    names: Vec<String>,
    error: Error,
}

impl Store {
    /// Reads the marker, and fails with [`Error::Claim`] unless this is the store of `claim`.
    pub async fn check_identity(&self, claim: &Claim) -> Result<()> {
        let token = match self.get(&layout::marker(&claim.cluster_id)).await {
            Err(error) if error.is_not_found() => None,
            marker => Some(decode(&marker?).map(|[token]: [u64; 1]| token).ok_or(ClaimError::NoMarker)?),
        };
        match token {
            token if token == claim.token => Ok(()),
            Some(_) => Err(ClaimError::OtherOwner.into()),
            None => Err(ClaimError::NoMarker.into()),
        }
    }

    /// Like [`Store::check_identity`], but also fails for a copy of the owner.
    pub async fn check_ownership(&self, claim: &Claim) -> Result<()> {
        self.check_identity(claim).await?;
        if claim.is_copy { Err(ClaimError::Copy.into()) } else { Ok(()) }
    }

    /// Makes the cluster that has `token` the owner.
    pub async fn write_marker(&self, cluster_id: &str, token: u64) -> Result<()> {
        self.put(&layout::marker(cluster_id), encode([token]).into()).await
    }

    /// `None` if the object is missing or damaged.
    pub async fn read_generation(&self, cluster_id: &str) -> Result<Option<Generation>> {
        let fields: Option<[u64; 3]> = match self.get(&layout::generation(cluster_id)).await {
            Err(error) if error.is_not_found() => None,
            object => decode(&object?),
        };
        Ok(fields.map(|[token, number, owner_since_ms]| Generation { token, number, owner_since_ms }))
    }

    pub async fn write_generation(&self, cluster_id: &str, generation: Generation) -> Result<()> {
        let Generation { token, number, owner_since_ms } = generation;
        self.put(&layout::generation(cluster_id), encode([token, number, owner_since_ms]).into()).await
    }

    /// Deletes objects if `claim` owns the store; missing ones count as deleted. After an error, any
    /// of them may remain.
    pub async fn delete(&self, claim: &Claim, names: Vec<String>) -> Result<()> {
        if names.is_empty() {
            return Ok(());
        }
        self.check_ownership(claim).await?;
        let result = self.delete_unchecked(names.clone()).await;
        *self.failed_deletion().lock() = result.clone().err().map(|error| FailedDeletion { names, error });
        result
    }

    /// Why the last deletion failed, unless its objects are gone: another broker may have retried it.
    pub async fn deletion_error(&self) -> Option<Error> {
        loop {
            let last = |failed: &FailedDeletion| Some((failed.names.last()?.clone(), failed.error.clone()));
            let (name, error) = self.failed_deletion().lock().as_ref().and_then(last)?;
            if self.size(&name).await != Ok(None) {
                return Some(error);
            }
            if let Some(failed) = self.failed_deletion().lock().as_mut() {
                failed.names.pop_if(|last| *last == name);
            }
        }
    }
}

fn encode<const N: usize>(fields: [u64; N]) -> String {
    let line = format!("owner {}\n", fields.map(|field| format!("{field:016x}")).join(" "));
    format!("{line}crc32 {:08x}\n", crc32fast::hash(line.as_bytes()))
}

fn decode<const N: usize>(object: &[u8]) -> Option<[u64; N]> {
    let (mut words, mut fields) = (str::from_utf8(object).ok()?.split_whitespace().skip(1), [0; N]);
    for field in &mut fields {
        *field = u64::from_str_radix(words.next()?, 16).ok()?;
    }
    (encode(fields).as_bytes() == object).then_some(fields)
}
