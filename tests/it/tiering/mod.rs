//! Tiered storage, with a directory as the object store unless a test needs S3.

pub(crate) mod fixture;
