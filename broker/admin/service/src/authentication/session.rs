//! The result of authentication: who a client is, and for how long.

use std::net::IpAddr;
use std::time::{Duration, Instant};

use leat_authorizer::Caller;
use leat_security::Principal;

/// The identity under which a Kafka connection or an HTTP request is served.
#[derive(Debug, Clone)]
pub struct Session {
    caller: Caller,
    /// The session's whole lifetime, and when it ends. `None` if there is no limit.
    lifetime: Option<Duration>,
    expires_at: Option<Instant>,
}

impl Session {
    pub(super) fn new(caller: Caller, lifetime: Option<Duration>) -> Session {
        Session { caller, lifetime, expires_at: lifetime.and_then(|lifetime| Instant::now().checked_add(lifetime)) }
    }

    /// The session of a client that has not authenticated.
    pub fn anonymous(host: IpAddr) -> Session {
        Session::new(Caller::new(&Principal::anonymous().to_string(), host), None)
    }

    /// The session of a gateway connection. The HTTP API has authenticated the caller, and does so
    /// again for each of its requests.
    pub fn of_gateway(caller: Caller) -> Session {
        Session::new(caller, None)
    }

    #[inline]
    pub fn caller(&self) -> &Caller {
        &self.caller
    }

    /// The time from authentication to expiry; `None` if the session does not expire.
    pub fn lifetime(&self) -> Option<Duration> {
        self.lifetime
    }

    #[inline]
    pub fn is_expired(&self) -> bool {
        self.expires_at.is_some_and(|expires_at| expires_at <= Instant::now())
    }

    /// Completes when the session expires, which may be never.
    pub async fn expired(&self) {
        match self.expires_at {
            Some(expires_at) => tokio::time::sleep_until(expires_at.into()).await,
            None => std::future::pending().await,
        }
    }
}
