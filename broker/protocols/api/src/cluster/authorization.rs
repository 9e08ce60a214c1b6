//! The permission that reading the state of the cluster needs.

use leat_metadata::acl::{self, Resource};

use crate::call::Call;
use crate::error::Error;

pub(super) fn authorize(call: &Call) -> Result<(), Error> {
    if call.check(acl::Operation::Describe, Resource::Cluster, acl::CLUSTER) {
        return Ok(());
    }
    Err(Error::forbidden(format!("{} needs the Describe permission on the cluster", call.caller().principal())))
}
