//! An S3 server for tests, and a proxy that injects faults in front of it. Both listen on loopback.
//!
//! ```text
//! broker or Store ──► Proxy (optional) ──► Minio
//! ```

mod minio;
mod proxy;

pub use minio::{ACCESS_KEY, BUCKET, Minio, OPTIONS, SECRET_KEY};
pub use proxy::{Fault, Proxy};

/// The broker keys for the test bucket at `endpoint`, which is that of a [`Minio`] or a [`Proxy`].
pub fn settings(endpoint: &str) -> Vec<(&'static str, String)> {
    vec![
        ("leat.remote.url", format!("s3://{BUCKET}/leat")),
        ("leat.remote.endpoint", endpoint.to_owned()),
        ("leat.remote.options", OPTIONS.to_owned()),
    ]
}
