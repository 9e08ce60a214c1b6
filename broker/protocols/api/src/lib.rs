//! The operations of the HTTP API. `leat_http` routes and authenticates their requests.
//!
//! ```text
//!   handler ─► Call ─► leat_client ─► gateway ─► Kafka handlers of this broker
//!                                        └─ tunnel ─► those of another broker
//! ```
//!
//! Handlers reach the cluster as Kafka clients with the caller's principal, so ACLs, quotas,
//! validation and the audit log have one implementation. The OpenAPI document is derived from the
//! handlers' types.
//!
//! Imports point one way: `openapi` and `sampler`, the subjects, `operation`, `call` and `query`,
//! `services`, `history`. A subject's `mod.rs` lists its routes; its files import nothing from it.

#![forbid(unsafe_code)]

mod administration;
mod call;
mod clients;
mod cluster;
mod connectors;
mod content_encoding;
mod dashboards;
mod error;
mod groups;
mod history;
pub mod import;
mod openapi;
mod operation;
mod pipelines;
mod query;
mod records;
pub mod sampler;
mod security;
mod selection;
pub mod services;
mod session;
mod session_token;
mod sql;
mod subjects;
mod topics;
mod untyped_records;
mod upload;

pub use self::call::Request;
pub use self::error::Error;
pub use self::openapi::operations;
pub use self::operation::{Body, Method, Operation, Response};
pub use self::session_token::{SessionId, SessionToken, TokenIssuer};
pub use self::sql::{SCRIPTS_MAX, SqlRequest, SqlText};
pub use self::upload::Upload;
