//! The admin and describe APIs of the Kafka protocol.
//!
//! ```text
//! dispatch  the table from API to handler
//! adapters  translate between Kafka's messages and `leat_admin`, which authorizes and audits
//! cluster_api  the one API of Leat's own: health, status and changes of the cluster
//! describe  read-only APIs that are served from a view of the cluster
//! ```

mod adapters;
pub(crate) mod cluster_api;
mod context;
mod describe;
mod dispatch;

pub(crate) use self::context::Context;
pub(crate) use self::dispatch::dispatch;
