//! The connection state that the admin handlers need.

use std::rc::Rc;
use std::sync::Arc;

use leat_admin::{Admin, Caller};
use leat_metadata::acl::{Operation, Resource};
use leat_node::server::Server;
use leat_node::view::Viewer;

/// The state of the connection on which a request arrived.
pub(crate) struct Context {
    pub server: Arc<Server>,
    pub caller: Caller,
    pub connection: Rc<crate::Context>,
}

impl Context {
    pub(crate) fn admin(&self) -> Admin<'_> {
        Admin::new(&self.server)
    }

    pub(crate) fn viewer(&self) -> Viewer<'_> {
        self.connection.viewer()
    }

    /// Whether the caller has a permission that its request needs. A denial is audited.
    pub(crate) fn check(&self, operation: Operation, resource: Resource, name: &str) -> bool {
        self.admin().with_authorizer(&self.caller, |authorizer| authorizer.check(operation, resource, name))
    }

    /// Like [`Self::check`], but does not audit a denial. Used to filter a response.
    pub(crate) fn permits(&self, operation: Operation, resource: Resource, name: &str) -> bool {
        self.admin().with_authorizer(&self.caller, |authorizer| authorizer.permits(operation, resource, name))
    }
}
