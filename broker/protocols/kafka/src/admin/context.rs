//! The connection state that this crate's handlers need.

use std::fmt;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use leat_admin::{Admin, Caller};
use leat_metadata::acl::{Operation, Resource};
use leat_node::server::Server;
use leat_node::view::Viewer;
use leat_protocol::{ApiKey, Str};

/// The quota accounting of a connection.
pub trait Throttle {
    /// Mutes the connection for this long, and reports that in the next response.
    fn throttle(&self, time: Duration);

    /// Charges the request's CPU time. Returns the `throttle_time_ms` of its response.
    fn finish_request(&self, api: ApiKey) -> i32;
}

/// The state of the connection on which a request arrived.
pub struct Context {
    pub server: Arc<Server>,
    pub caller: Caller,
    /// The listener's name.
    pub listener: Str,
    /// The address that the client connected to, if the listener advertises none.
    pub local_address: Option<SocketAddr>,
    pub throttle: Rc<dyn Throttle>,
}

impl Context {
    pub(crate) fn admin(&self) -> Admin<'_> {
        Admin::new(&self.server)
    }

    pub(crate) fn viewer(&self) -> Viewer<'_> {
        Viewer { server: &self.server, listener: &self.listener, local_address: self.local_address }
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

impl fmt::Debug for Context {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Context").field("caller", &self.caller).finish_non_exhaustive()
    }
}
