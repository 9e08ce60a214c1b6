//! The identity on whose behalf an operation runs.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use leat_metadata::acl::Client;

/// An authenticated client, or the broker itself.
#[derive(Debug, Clone)]
pub struct Caller {
    /// The principal, in the form `User:NAME`.
    principal: Arc<str>,
    host: IpAddr,
    client_id: Option<Arc<str>>,
    origin: Origin,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Origin {
    Client,
    Password,
    DelegationToken,
    /// A client whose SQL statement has been authorized as a whole.
    Statement,
    Broker,
}

impl Caller {
    /// A client. `principal` has the form `User:NAME`.
    pub fn new(principal: &str, host: IpAddr) -> Caller {
        Caller { principal: principal.into(), host: host.to_canonical(), client_id: None, origin: Origin::Client }
    }

    /// A client that has authenticated with a delegation token of `principal`.
    pub fn delegated(principal: &str, host: IpAddr) -> Caller {
        Caller { origin: Origin::DelegationToken, ..Caller::new(principal, host) }
    }

    /// A client that has authenticated with the password of a stored user.
    pub fn with_password(principal: &str, host: IpAddr) -> Caller {
        Caller { origin: Origin::Password, ..Caller::new(principal, host) }
    }

    /// The same client, executing a SQL statement that has been authorized as a whole. It has every
    /// permission, but its quotas apply and it is audited.
    pub fn for_authorized_statement(&self) -> Caller {
        Caller { origin: Origin::Statement, ..self.clone() }
    }

    /// The broker acting on its own behalf. It has every permission, no quota, and is not audited.
    pub fn internal() -> Caller {
        Caller { origin: Origin::Broker, ..Caller::new("Broker:internal", Ipv4Addr::UNSPECIFIED.into()) }
    }

    /// Sets the client id, which determines the quotas that apply.
    pub fn with_client_id(self, client_id: Option<&str>) -> Caller {
        Caller { client_id: client_id.map(Arc::from), ..self }
    }

    /// The principal, in the form `User:NAME`.
    pub fn principal(&self) -> &str {
        &self.principal
    }

    /// The principal's name without its type.
    pub fn user(&self) -> &str {
        self.principal.split_once(':').map_or(&self.principal, |(_, name)| name)
    }

    /// The client id; empty if the client has sent none.
    pub fn client_id(&self) -> &str {
        self.client_id.as_deref().unwrap_or_default()
    }

    /// The principal and host, as ACLs match them.
    #[inline]
    pub fn client(&self) -> Client<'_> {
        Client { principal: &self.principal, host: self.host }
    }

    #[inline]
    pub fn is_internal(&self) -> bool {
        self.origin == Origin::Broker
    }

    #[inline]
    pub(crate) fn bypasses_acls(&self) -> bool {
        matches!(self.origin, Origin::Statement | Origin::Broker)
    }

    /// Whether the client has authenticated with the password of a stored user.
    pub fn has_password(&self) -> bool {
        self.origin == Origin::Password
    }

    /// Whether the client has authenticated with a delegation token.
    pub fn is_delegated(&self) -> bool {
        self.origin == Origin::DelegationToken
    }
}
