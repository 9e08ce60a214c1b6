//! The HTTP API.

mod cluster;
mod groups;
mod pipelines;
mod records;
mod security;
mod topics;
