//! The admin and describe APIs of the Kafka protocol.
//!
//! These APIs are called rarely, so this crate is compiled with little optimization. [`dispatch`]
//! is not generic and returns a boxed future for that reason: decoding, handling and encoding are
//! compiled here, not in the crate that polls the future.
//!
//! ```text
//! dispatch  the table from API to handler
//! adapters  translate between Kafka's messages and `leat_admin`, which authorizes and audits
//! cluster_api  the one API of Leat's own: health, status and changes of the cluster
//! describe  read-only APIs that are served from a view of the cluster
//! ```

#![forbid(unsafe_code)]

mod adapters;
pub mod cluster_api;
mod context;
mod decision;
mod describe;
mod dispatch;
mod response;

pub use self::context::{Context, Throttle};
pub use self::decision::Decision;
pub use self::dispatch::dispatch;
pub use self::response::encode;
