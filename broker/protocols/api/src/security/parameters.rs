//! The parameters and limits that users, ACLs and quotas share.

use schemars::JsonSchema;
use serde::Deserialize;

use crate::error::Error;
use crate::selection::{LIMIT_MAX, SEARCH_CHARS_MAX, Selection};

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ListParameters {
    /// A part of the name, in any case.
    #[schemars(length(max = SEARCH_CHARS_MAX))]
    search: Option<String>,
    /// The number of entries to skip.
    #[schemars(range(max = u32::MAX))]
    offset: Option<u32>,
    /// By default 100.
    #[schemars(range(min = 1, max = LIMIT_MAX))]
    limit: Option<u32>,
}

impl ListParameters {
    pub(super) fn selection(&self) -> Result<Selection, Error> {
        Selection::new(self.search.as_deref(), self.offset, self.limit)
    }
}

/// The longest name or password. The admin service has the same limit for the names of users.
pub(super) const STRING_BYTES_MAX: usize = 1024;

pub(super) fn check_length(field: &str, value: &str) -> Result<(), Error> {
    if (1..=STRING_BYTES_MAX).contains(&value.len()) {
        return Ok(());
    }
    Err(Error::invalid(format!("{field} must have from 1 to {STRING_BYTES_MAX} bytes")))
}
