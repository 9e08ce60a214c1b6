//! One request, as the server passes it in and as a handler sees it.

use std::sync::Arc;

use bytes::Bytes;
use leat_admin::authentication::Session;
use leat_authorizer::Caller;
use leat_metadata::acl::{Operation, Resource};
use leat_node::server::Server;
use tokio::time::Instant;

use crate::services::Services;
use crate::session_token::{SessionId, TokenIssuer};
use crate::upload::Upload;

/// An authenticated request with its whole body.
#[derive(Debug)]
pub struct Request {
    pub services: Services,
    pub session: Session,
    /// `None` unless a session token has authenticated the request.
    pub session_id: Option<SessionId>,
    /// `None` unless a password or an OAuth token has authenticated the request.
    pub token_issuer: Option<Arc<dyn TokenIssuer>>,
    /// The decoded parameters of the path.
    pub path: Vec<(String, String)>,
    /// The query string, still encoded.
    pub query: String,
    /// The headers that are text, with names in lowercase. Credentials are not among them.
    pub headers: Vec<(String, String)>,
    pub body: Bytes,
    /// Instead of `body`, if the operation takes an upload.
    pub upload: Option<Upload>,
    /// When the server gives up on the handler, and responds with 503.
    pub deadline: Instant,
}

/// The caller of an operation, and the broker that serves it.
#[derive(Debug, Clone)]
pub(crate) struct Call {
    pub(crate) services: Services,
    pub(crate) session: Session,
    pub(crate) session_id: Option<SessionId>,
    pub(crate) token_issuer: Option<Arc<dyn TokenIssuer>>,
    pub(crate) headers: Vec<(String, String)>,
    pub(crate) deadline: Instant,
}

impl Call {
    /// The broker's state. Whoever reads it must authorize the caller.
    pub(crate) fn server(&self) -> &Arc<Server> {
        &self.services.server
    }

    pub(crate) fn caller(&self) -> &Caller {
        self.session.caller()
    }

    /// The value of a header, by its lowercase name; empty if it is missing.
    pub(crate) fn header(&self, name: &str) -> &str {
        self.headers.iter().find(|(key, _)| key == name).map_or("", |(_, value)| value)
    }

    /// Whether the caller has a permission that its request needs. A denial is audited.
    pub(crate) fn check(&self, operation: Operation, resource: Resource, name: &str) -> bool {
        let admin = leat_admin::Admin::new(self.server());
        admin.with_authorizer(self.caller(), |authorizer| authorizer.check(operation, resource, name))
    }

    /// Like [`Self::check`], but does not audit a denial. Used to filter a response.
    pub(crate) fn permits(&self, operation: Operation, resource: Resource, name: &str) -> bool {
        let admin = leat_admin::Admin::new(self.server());
        admin.with_authorizer(self.caller(), |authorizer| authorizer.permits(operation, resource, name))
    }
}
