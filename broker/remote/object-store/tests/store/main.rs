//! Tests of [`Store`] against a directory, MinIO and scripted servers, all on this machine.

mod conformance;
mod directory;
mod s3;
mod scripted;

use bytes::Bytes;
use leat_object_store::{Claim, Store, StoreConfig};

fn open_directory(root: &std::path::Path) -> Store {
    Store::open(&StoreConfig::new(root.to_str().unwrap(), None, None).unwrap()).unwrap()
}

/// Owns a store without a marker.
fn claim() -> Claim {
    Claim { cluster_id: "cluster".to_owned(), token: None, is_copy: false }
}

fn pattern(length: usize) -> Bytes {
    (0..251).collect::<Vec<u8>>().repeat(length / 251 + 1)[..length].to_vec().into()
}

async fn names(store: &Store, prefix: &str) -> Vec<String> {
    store.list(prefix).await.unwrap().into_iter().map(|object| object.name).collect()
}
