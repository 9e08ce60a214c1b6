//! Users, ACLs and quotas.

mod acls;
mod quotas;
mod users;

use schemars::JsonSchema;
use serde::Deserialize;

use crate::error::Error;
use crate::operation::Method::{Delete, Get, Patch, Post, Put};
use crate::operation::Operation;
use crate::selection::{LIMIT_MAX, SEARCH_CHARS_MAX, Selection};

pub(crate) fn operations() -> Vec<Operation> {
    vec![
        Operation::new(Get, "/v1/users", "listUsers", "Lists the users that have a password", users::list),
        Operation::new(Put, "/v1/users/{user}", "setPassword", "Creates a user or changes the password", users::set),
        Operation::new(Delete, "/v1/users/{user}", "deleteUser", "Deletes a user, but not its ACLs", users::delete),
        Operation::new(Get, "/v1/acls", "listAcls", "Lists ACLs", acls::list),
        Operation::new(Post, "/v1/acls", "createAcls", "Creates the ACLs that do not exist yet", acls::create),
        Operation::new(Post, "/v1/acls/delete", "deleteAcls", "Deletes exactly the given ACLs", acls::delete),
        Operation::new(Get, "/v1/quotas", "listQuotas", "Lists client quotas", quotas::list),
        Operation::new(Patch, "/v1/quotas", "alterQuotas", "Sets and removes quotas of one entity", quotas::alter),
    ]
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct ListParameters {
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
    fn selection(&self) -> Result<Selection, Error> {
        Selection::new(self.search.as_deref(), self.offset, self.limit)
    }
}

/// The longest name or password. The admin service has the same limit for the names of users.
const STRING_BYTES_MAX: usize = 1024;

fn check_length(field: &str, value: &str) -> Result<(), Error> {
    if (1..=STRING_BYTES_MAX).contains(&value.len()) {
        return Ok(());
    }
    Err(Error::invalid(format!("{field} must have from 1 to {STRING_BYTES_MAX} bytes")))
}
