//! What is wrong with a cluster, how far its moves are, and whether a broker can be restarted.
//!
//! ```text
//! tracker     one broker's successive checks: since when each problem exists
//! partitions  offline and under-replicated partitions, apart from brief elections
//! brokers     brokers that are down, full, in maintenance or not upgraded
//! connectors  connectors that are stopped, paused or not cleaned up
//! placement   racks, balance and decommissioning
//! racks       racks whose loss would cost a majority
//! moves       the progress of moves, and what blocks them
//! restart     whether a broker can stop
//! ```

mod brokers;
mod connectors;
mod moves;
mod partitions;
mod placement;
mod problem;
mod quorum;
mod racks;
mod restart;
#[cfg(test)]
mod tests;
mod text;
mod tracker;

pub use self::brokers::feature_level_max;
pub use self::moves::moves;
pub use self::quorum::{has_metadata_quorum, metadata_partition};
pub(crate) use self::racks::{missing as missing_racks, rack_count, rack_name};
pub use self::restart::check_restart;
pub use self::tracker::{BrokerCondition, Evidence, Findings, FirstSeen, Tracker};
