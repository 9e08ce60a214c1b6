//! The broker under test.

use std::env;
use std::net::{Ipv4Addr, SocketAddr, ToSocketAddrs};
use std::path::Path;
use std::sync::OnceLock;

use leat_broker::{Broker, Config, Error};
use tempfile::TempDir;

use super::Connection;

/// The environment variable with the address of an external broker to test instead of an in-process
/// Leat.
const BOOTSTRAP_ENV: &str = "LEAT_TEST_BOOTSTRAP";

/// The group settings of `just tool apache-kafka`: no initial rebalance delay, and short session
/// timeouts are allowed.
pub(crate) const FAST_GROUP_SETTINGS: [(&str, &str); 3] = [
    ("group.initial.rebalance.delay.ms", "0"),
    ("group.consumer.heartbeat.interval.ms", "100"),
    ("group.min.session.timeout.ms", "100"),
];

/// A running broker.
#[derive(Debug)]
pub(crate) struct Target {
    address: SocketAddr,
}

impl Target {
    pub(crate) fn of(broker: &Broker) -> Self {
        Self { address: broker.address() }
    }

    pub(crate) fn at(address: SocketAddr) -> Self {
        Self { address }
    }

    /// The bootstrap server for clients.
    pub(crate) fn bootstrap(&self) -> String {
        self.address.to_string()
    }

    /// A connection from another address of this machine.
    pub(crate) fn connect_from(&self, source: Ipv4Addr) -> Connection {
        Connection::open_from(source, self.address)
    }

    pub(crate) fn connect(&self) -> Connection {
        Connection::open(self.address)
    }
}

/// The broker that all tests share, each with its own topics. It lives as long as the process.
pub(crate) fn target() -> &'static Target {
    static TARGET: OnceLock<(Target, Option<(Broker, TempDir)>)> = OnceLock::new();
    let (target, _) = TARGET.get_or_init(|| match env::var(BOOTSTRAP_ENV) {
        Ok(bootstrap) => {
            let address = bootstrap.to_socket_addrs().expect("host:port").next().expect("an address");
            (Target { address }, None)
        }
        Err(_) => {
            let directory = tempfile::tempdir().expect("a directory");
            // Many tests write records with old timestamps, which a retention check would delete under them.
            let settings = [&FAST_GROUP_SETTINGS[..], &[("log.retention.check.interval.ms", "86400000")]].concat();
            let broker = start(directory.path(), &settings).expect("a broker");
            (Target::of(&broker), Some((broker, directory)))
        }
    });
    target
}

/// Starts a Leat broker in this process, with its data in `directory`.
pub(crate) fn start(directory: &Path, overrides: &[(&str, &str)]) -> Result<Broker, Error> {
    Broker::start(config(directory, overrides).expect("a configuration"))
}

pub(crate) fn config(directory: &Path, overrides: &[(&str, &str)]) -> Result<Config, leat_config::Error> {
    let data = directory.to_str().expect("a UTF-8 path");
    let defaults = [("log.dirs", data), ("listeners", "PLAINTEXT://127.0.0.1:0"), ("leat.http.listen", "")];
    let overrides: Vec<_> =
        defaults.iter().chain(overrides).map(|&(key, value)| (key.to_owned(), value.to_owned())).collect();
    Config::load(None, [], &overrides)
}

/// Whether the broker under test is Leat.
pub(crate) fn is_leat() -> bool {
    env::var_os(BOOTSTRAP_ENV).is_none()
}

/// Whether the broker supports the additions of Kafka 4.4. Leat does, but an Apache Kafka under
/// test may be older.
pub(crate) fn supports_kafka_4_4() -> bool {
    let api_versions_key = leat_protocol::ApiKey::ApiVersions as i16;
    let versions = target().connect().call(
        3,
        &leat_protocol::messages::ApiVersionsRequest {
            client_software_name: "leat-tests".into(),
            client_software_version: "1".into(),
            ..Default::default()
        },
    );
    versions.api_keys.iter().any(|versions| versions.api_key == api_versions_key && versions.max_version >= 5)
}

/// Whether a Leat-specific test has to be skipped. Prints a notice if so.
pub(crate) fn skip_unless_leat(test: &str) -> bool {
    if !is_leat() {
        leat_tests::skip::not_applicable(format_args!("{test} is specific to Leat"));
    }
    !is_leat()
}
