//! What is wrong with a cluster, how far its moves are, and whether a broker can be restarted.

mod quorum;
mod restart;
mod text;

pub use self::restart::check_restart;
