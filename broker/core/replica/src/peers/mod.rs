//! A broker's view of its peers: their addresses, their liveness and the routes to them.

mod addresses;
mod liveness;
mod routes;

pub use self::addresses::Addresses;
pub use self::liveness::Liveness;
pub use self::routes::{PROBE_INTERVAL, Routes};
