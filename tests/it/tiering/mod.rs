//! Tiered storage, with a directory as the object store unless a test needs S3.

mod compacted;
mod damage;
mod deletion;
pub(crate) mod fixture;
mod local_damage;
mod ownership;
mod pipelines;
mod reads;
mod recovery;
mod replicas;
mod retention;
mod s3;
mod upgrade;
mod uploads;
