//! Session tokens as handlers see them. The HTTP server seals and opens them.

use std::fmt;

use schemars::JsonSchema;
use serde::Serialize;

use crate::error::Error;

/// Creates a session token from the credentials of a request, which handlers cannot read.
pub trait TokenIssuer: fmt::Debug + Send + Sync {
    fn issue(&self) -> Result<SessionToken, Error>;
}

/// Identifies a session token without revealing it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SessionId {
    pub nonce: [u8; 12],
    pub expires_at: i64,
}

#[derive(Serialize, JsonSchema)]
pub struct SessionToken {
    /// Send it as `Authorization: Session TOKEN`.
    pub token: String,
    /// When the token expires. It fails earlier if the credentials that created it become invalid.
    pub expires_at: i64,
}

impl fmt::Debug for SessionToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SessionToken").field("expires_at", &self.expires_at).finish_non_exhaustive()
    }
}
