//! A store that the cluster does not own, such as that of Iceberg tables.

use std::ops::Deref;

use crate::{Result, Store, StoreConfig, StoreFuture};

/// It has no marker, so its user decides what is safe to delete.
#[derive(Clone, Debug)]
pub struct ExternalStore(Store);

impl ExternalStore {
    /// `config` must not be that of `leat.remote.url`.
    pub fn open(config: &StoreConfig) -> Result<ExternalStore> {
        Store::open(config).map(ExternalStore)
    }

    /// Missing objects count as deleted. After an error, any of them may remain.
    pub fn delete(&self, names: Vec<String>) -> StoreFuture<()> {
        self.0.delete_unchecked(names)
    }
}

impl Deref for ExternalStore {
    type Target = Store;

    fn deref(&self) -> &Store {
        &self.0
    }
}
