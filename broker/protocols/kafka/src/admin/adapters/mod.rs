//! Translates Kafka's admin requests into calls of [`Admin`], and its results into responses.
//!
//! An adapter only translates: its only logic is what depends on the request's version.

pub(crate) mod acls;
pub(crate) mod cluster;
pub(crate) mod configs;
mod exposures;
pub(crate) mod quotas;
pub(crate) mod records;
pub(crate) mod tokens;
pub(crate) mod topics;
pub(crate) mod users;

use leat_admin::{Admin, Caller, Result};
use leat_protocol::{ErrorCode, Str};

use crate::throttling::QuotaMeter;

/// The context of one admin request. An adapter has access to nothing else.
pub(crate) struct Session<'a> {
    pub(crate) admin: Admin<'a>,
    pub(crate) caller: &'a Caller,
    pub(crate) meter: &'a QuotaMeter,
    /// The request's version.
    pub(crate) version: i16,
}

/// The `error_code` and `error_message` of a result.
fn error_fields<T>(result: &Result<T>) -> (ErrorCode, Option<Str>) {
    match result {
        Ok(_) => (ErrorCode::NONE, None),
        Err(error) => (error.code(), Some(error.kafka_message())),
    }
}
