//! The broker under test.

use std::env;
use std::net::{Ipv4Addr, SocketAddr, ToSocketAddrs};
use std::process::{Child, Command, Stdio};
use std::sync::OnceLock;

use tempfile::TempDir;

use super::{Broker, Connection, start};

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
    type Resources = (Option<Child>, Broker, TempDir);
    static TARGET: OnceLock<(Target, Option<Resources>)> = OnceLock::new();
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
            (Target::of(&broker), Some((kill_at_exit(&broker), broker, directory)))
        }
    });
    target
}

/// Kills a broker's process once this one has exited, which closes the pipe. A static is never dropped.
fn kill_at_exit(broker: &Broker) -> Option<Child> {
    let mut watcher = Command::new("sh");
    watcher.args(["-c", &format!("read _; kill -KILL {}", broker.process_id())]);
    watcher.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
    (broker.process_id() != std::process::id()).then(|| watcher.spawn().expect("a shell"))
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
