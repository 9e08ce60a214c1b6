//! Records that keep access from coming back once it has ended. Written from feature level 5 on.

use prost::Message;

/// What a broker enforces for its clients.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct AccessControl {
    /// At least one listener authenticates its clients.
    #[prost(bool, tag = "1")]
    pub authenticates: bool,
    /// It enforces ACLs.
    #[prost(bool, tag = "2")]
    pub authorizes: bool,
}

/// A broker has started with other security settings than before.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct AccessControlChanged {
    #[prost(int32, tag = "1")]
    pub node_id: i32,
    #[prost(message, required, tag = "2")]
    pub enforced: AccessControl,
}

/// A user has logged out of an HTTP session.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct SessionRevoked {
    #[prost(string, tag = "1")]
    pub principal: String,
    /// The token's nonce.
    #[prost(bytes = "vec", tag = "2")]
    pub id: Vec<u8>,
    #[prost(int64, tag = "3")]
    pub expires_ms: i64,
    /// Sessions that had expired by this time are forgotten.
    #[prost(int64, tag = "4")]
    pub revoked_ms: i64,
}
