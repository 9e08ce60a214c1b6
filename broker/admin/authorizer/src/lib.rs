//! Authorization of clients against the cluster's ACLs. Nothing here does I/O or reads a clock.
//!
//! ```text
//! caller      who sends a request
//! authorizer  checks a caller's permissions, and is the only source of proofs
//! authorized  the proof that a caller has permission for one operation on one resource
//! operation   operations as types
//! evaluation  the ACL decision, and its per-connection cache
//! ```

#![forbid(unsafe_code)]

mod authorized;
mod authorizer;
mod caller;
mod evaluation;
pub mod operation;

pub use authorized::{Authorized, Cluster, HasAclResource, SubjectName, TopicName, User};
pub use authorizer::{Authorizer, Denial, DenialLog};
pub use caller::Caller;
pub use evaluation::{
    CachingAuthorizer, authorize, can_alter_acls, can_define_name, can_use_sql, is_authorization_enabled,
    is_reserved_for_view,
};
