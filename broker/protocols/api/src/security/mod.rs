//! Users, ACLs and quotas.

mod acls;
mod parameters;
mod quotas;
mod users;

use crate::operation::Method::{Delete, Get, Patch, Post, Put};
use crate::operation::Operation;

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
