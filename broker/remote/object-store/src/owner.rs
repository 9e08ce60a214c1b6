//! The marker that identifies a cluster's store and its owner (docs/internals/tiering.md). The only
//! way to delete an object is [`Store::delete`], which first compares the marker with a [`Claim`].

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

/// Why a store does not confirm a [`Claim`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ClaimError {
    #[error("the object store has no valid marker of this cluster")]
    NoMarker,
    #[error("the marker in the object store names another owner")]
    OtherOwner,
    #[error("this cluster continues from a copy of its disks, and has not taken over the object store")]
    Copy,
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
            marker => Some(decode(&marker?).ok_or(ClaimError::NoMarker)?),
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
        self.put(&layout::marker(cluster_id), encode(token).into()).await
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

fn encode(token: u64) -> String {
    let line = format!("owner {token:016x}\n");
    format!("{line}crc32 {:08x}\n", crc32fast::hash(line.as_bytes()))
}

fn decode(marker: &[u8]) -> Option<u64> {
    let digits = str::from_utf8(marker).ok()?.strip_prefix("owner ")?.get(..16)?;
    u64::from_str_radix(digits, 16).ok().filter(|token| encode(*token).as_bytes() == marker)
}
