//! The Leat server: a Kafka-compatible log broker, packaged as a library.
//!
//! This crate starts and stops the broker's threads. The crates below it perform the I/O, and
//! decisions are made by state machines in `leat_replica`, `leat_metadata`, `leat_coordinator` and
//! `leat_pipeline`.
//!
//! For the tests of an application, [`TestBroker::start`] starts a temporary broker on free ports.
//!
//! ARCHITECTURE.md lists the crates in layers; each depends only on the layers below it.
//!
//! ```no_run
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! use leat_broker::{Broker, Config};
//!
//! let sets = [("log.dirs".into(), "data".into()), ("listeners".into(), "PLAINTEXT://127.0.0.1:0".into())];
//! let broker = Broker::start(Config::load(None, [], &sets)?)?;
//! println!("bootstrap={}", broker.bootstrap());
//! broker.stop();
//! # Ok(())
//! # }
//! ```

#![forbid(unsafe_code)]

mod broker;
mod drivers;
mod peer_requests;
mod test_broker;

pub use broker::Broker;
pub use leat_config::Config;
#[doc(hidden)]
pub use leat_http::import;
pub use leat_maintenance::recovery::{Survived, Survivor};
pub use leat_net::fetch_session;
pub use leat_node::error::Error;
pub use leat_node::loggers::open_log_levels;
pub use leat_sql_runtime::account::set_allocator_purge;
pub use test_broker::TestBroker;
