//! The versions that Kafka 4 removed (KIP-896), as their clients send them. Kafka 4 cannot serve as
//! a reference, so each test starts its own broker.
//!
//! ```text
//! wire      requests and message sets, encoded independently of the broker's code
//! produce   Produce 0 to 2
//! fetch     Fetch 0 to 3
//! offsets   ListOffsets, OffsetCommit, OffsetFetch, OffsetForLeaderEpoch
//! admin     topics, configurations, ACLs, log directories, tokens, transaction markers
//! limits    authorization, quotas, memory and metrics
//! ```

#[macro_use]
pub(crate) mod wire;

mod admin;
mod fetch;
mod limits;
mod offsets;
mod produce;

use std::net::SocketAddr;

use tempfile::TempDir;

use crate::harness::{Broker, Partition, Target};
use crate::http::start_with_http;

struct Fixture {
    target: Target,
    http: SocketAddr,
    _broker: Broker,
    directory: TempDir,
}

impl Fixture {
    fn start(settings: &[(&str, &str)]) -> Fixture {
        let (broker, http, directory) = start_with_http(settings);
        Fixture { target: Target::of(&broker), http, _broker: broker, directory }
    }

    fn partition(&self, configs: &[(&str, &str)]) -> Partition {
        Partition::with_configs(&self.target, "legacy", configs)
    }
}
