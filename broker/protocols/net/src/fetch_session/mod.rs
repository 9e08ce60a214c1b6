//! Fetch sessions (KIP-227): a consumer lists its partitions once, and then sends and receives only
//! what changed.
//!
//! ```text
//!   FetchRequest -> SessionCache::begin -> Context: the partitions to read, in order
//!                                             |  read, wait, read again
//!   FetchResponse <- Context::respond <- one PartitionData for each of them
//! ```
//!
//! Nothing here reads a clock, looks a topic up or does I/O. A cache belongs to one shard, and
//! shards allocate ids from separate ranges. A cache limits its sessions and its partitions: if it
//! is full, a consumer gets session id 0 and continues with full fetches. A response never omits
//! records, errors or a changed high watermark or log start.
//!
//! A caller that watches partitions can mark them as idle. Later fetches leave those out, until the
//! client lists them or the caller activates them.
//!
//! The rules match the wire behavior of Apache Kafka 4.3.1. In particular, a partition whose
//! records were sent moves to the end of its session, so that none starves under `max_bytes`.

mod cache;
mod context;
mod partitions;

#[cfg(test)]
mod tests;

pub use self::cache::SessionCache;
pub use self::context::{Context, Read, ReadResult, TopicKey, failed};

/// The epoch of a request for a new session.
const INITIAL_EPOCH: i32 = 0;
/// The epoch of a sessionless request. If the request has a session id, that session is closed.
const FINAL_EPOCH: i32 = -1;
/// The id that stands for no session.
const NO_SESSION: i32 = 0;
/// The first Fetch version that identifies topics by id.
const TOPIC_ID_VERSION: i16 = 13;

/// The epoch of the following request. It wraps around to 1, because 0 requests a new session.
fn next_epoch(epoch: i32) -> i32 {
    match epoch {
        i32::MAX => 1,
        _ => epoch + 1,
    }
}
