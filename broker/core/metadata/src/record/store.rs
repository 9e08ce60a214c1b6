//! The record about the object store. Written from feature level 5 on.

use prost::Message;

/// The cluster claims the object store with a new token, or updates the claim that has this token.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct StoreClaimed {
    /// A random number, which the store's marker must have.
    #[prost(fixed64, tag = "1")]
    pub token: u64,
    /// The token of the claim that this one replaces.
    #[prost(fixed64, optional, tag = "2")]
    pub previous_token: Option<u64>,
    /// A term of the metadata group in which the cluster was no copy.
    #[prost(uint64, tag = "3")]
    pub term: u64,
    /// Whether an operator allows it to replace the marker of another owner.
    #[prost(bool, tag = "4")]
    pub is_takeover: bool,
    /// Whether the marker was written. It is then never written again.
    #[prost(bool, tag = "5")]
    pub is_written: bool,
}
