//! SQL over PostgreSQL's protocol, message by message. `leat_tools postgres-clients` runs real
//! drivers.

mod broker_limits;
mod catalog;
pub(crate) mod client;
mod copy;
mod cursors;
mod fuzz;
mod inserts;
mod interruptions;
mod lookups;
mod protocol;
mod settings;
mod sql_states;
mod statements;
mod transactions;
mod types;
mod views;

use std::net::SocketAddr;

use tempfile::TempDir;

use self::client::Client;
use crate::harness::{Broker, start};

pub(crate) struct Server {
    pub(crate) broker: Broker,
    _directory: TempDir,
}

impl Server {
    pub(crate) fn start(overrides: &[(&str, &str)]) -> Server {
        let directory = tempfile::tempdir().expect("a directory");
        let overrides = [&[("leat.postgres.listen", "127.0.0.1:0")], overrides].concat();
        Server { broker: start(directory.path(), &overrides).expect("a broker"), _directory: directory }
    }

    /// Has the empty stream `events (n INT)`.
    pub(crate) fn with_events() -> Server {
        let server = Server::start(&[]);
        server
            .connect()
            .rows("CREATE STREAM events (n INT) WITH (kafka_topic='events', value_format='json', partitions=1)");
        server
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.broker.postgres_addresses()[0]
    }

    pub(crate) fn connect(&self) -> Client {
        Client::connect(self.address(), &[]).expect("a session")
    }
}
