use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;

use leat_security::authority::CertificateAuthority;
use tempfile::TempDir;

use super::{Client, current_validity, write};
use crate::cluster::members::create_topic_on;
use crate::cluster::{create, wait_in_sync, write as produce};
use crate::harness::{Cluster, Process, TIMEOUT, free_port, log_of, skip_unless_leat, start, wait_until};

/// Each broker is restarted twice: first with a certificate while still accepting plaintext peers,
/// then with TLS only.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_open_cluster_becomes_a_secured_one_by_rolling_restarts() {
    if skip_unless_leat("an_open_cluster_becomes_a_secured_one_by_rolling_restarts") {
        return;
    }
    let directory = tempfile::tempdir().expect("a directory");
    let ca = CertificateAuthority::new("an authority", current_validity()).expect("a CA");
    let node = ca.issue("broker", &["127.0.0.1"], current_validity()).expect("a certificate");
    let path = |name: &str| directory.path().join(name).to_str().expect("a UTF-8 path").to_owned();
    write(&path("node.pem"), &node);
    std::fs::write(path("ca.pem"), ca.certificate()).expect("a file");

    let mut cluster = Cluster::start(3, &[]);
    let bootstrap = cluster.bootstrap();
    create(&cluster, "t", 1).await;
    assert_eq!(produce(&bootstrap, "t", 0..10).await, 9);
    cluster.overrides.extend([
        "security.inter.broker.protocol=SSL".to_owned(),
        format!("ssl.keystore.location={}", path("node.pem")),
        format!("ssl.truststore.location={}", path("ca.pem")),
    ]);
    let tls_only_overrides = cluster.overrides.clone();
    let mut written = 10;
    for extra_setting in [Some("leat.peer.plaintext=true"), None] {
        cluster.overrides = tls_only_overrides.iter().cloned().chain(extra_setting.map(str::to_owned)).collect();
        for node in 1..=3 {
            cluster.terminate(node);
            cluster.restart(node);
            wait_in_sync(&bootstrap, "t", 0).await;
            let last = produce(&bootstrap, "t", written..written + 10).await;
            written += 10;
            assert_eq!(usize::try_from(last), Ok(written - 1));
        }
    }

    // A plaintext peer gets no response.
    let mut plaintext_peer = TcpStream::connect(cluster.peer_address(1)).expect("a connection");
    plaintext_peer.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
    plaintext_peer.write_all(&[0, 0, 0, 4, 0, 0, 0, 0]).expect("it is sent");
    assert_eq!(plaintext_peer.read(&mut [0; 16]).unwrap_or(0), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_peer_secret_is_rotated_by_rolling_restarts() {
    if skip_unless_leat("the_peer_secret_is_rotated_by_rolling_restarts") {
        return;
    }
    let mut cluster = Cluster::start(3, &["leat.peer.secret=old"]);
    let bootstrap = cluster.bootstrap();
    create(&cluster, "t", 1).await;
    let mut written = 0;
    for (own, alternate) in [("old", "new"), ("new", "old"), ("new", "")] {
        cluster
            .overrides
            .extend([format!("leat.peer.secret={own}"), format!("leat.peer.alternate.secret={alternate}")]);
        for node in 1..=3 {
            cluster.terminate(node);
            cluster.restart(node);
            assert_eq!(usize::try_from(produce(&bootstrap, "t", written..written + 1).await), Ok(written));
            written += 1;
            wait_in_sync(&bootstrap, "t", 0).await;
        }
    }
}

#[test]
fn a_broker_of_a_secured_cluster_is_opened_only_on_purpose() {
    if skip_unless_leat("a_broker_of_a_secured_cluster_is_opened_only_on_purpose") {
        return;
    }
    let mut cluster = Cluster::start(
        3,
        &[
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users=User:ANONYMOUS",
        ],
    );
    cluster.terminate(3);
    cluster.overrides.retain(|setting| !setting.starts_with("authorizer"));
    cluster.launch_command(3, cluster.command(3).env("LEAT_AUTHORIZER_CLASS_NAME", ""));
    let new_node = cluster.add_stopped();
    cluster.launch(new_node);
    for node in [3, new_node] {
        assert!(!cluster.wait_for_exit(node).success());
        assert!(cluster.log(node).contains("no ACL would be enforced"), "{}", cluster.log(node));
    }
    cluster.overrides.push("leat.security.downgrade=true".to_owned());
    cluster.restart(3);
    cluster.kill(3);
    cluster.overrides.pop();
    cluster.restart(3);
    cluster.cli(3, "topic list").ok();
}

/// The files and the peer port of a broker with a certificate.
struct Node {
    directory: TempDir,
    ca: CertificateAuthority,
    peer: SocketAddr,
}

impl Node {
    fn new(common_name: &str) -> Node {
        let ca = CertificateAuthority::new("an authority", current_validity()).expect("a CA");
        let directory = tempfile::tempdir().expect("a directory");
        let node = Node { directory, ca, peer: SocketAddr::from(([127, 0, 0, 1], free_port())) };
        std::fs::write(node.path("ca.pem"), node.ca.certificate()).expect("a file");
        node.renew(common_name);
        node
    }

    fn renew(&self, common_name: &str) {
        let issued =
            self.ca.issue(common_name, &["localhost", "127.0.0.1"], current_validity()).expect("a certificate");
        write(&self.path("node.pem"), &issued);
    }

    fn path(&self, name: &str) -> String {
        self.directory.path().join(name).to_str().expect("a UTF-8 path").to_owned()
    }

    fn data(&self) -> PathBuf {
        self.directory.path().join("data")
    }

    fn settings(&self, extra_settings: &[&str]) -> Vec<String> {
        let defaults = [
            format!("leat.peer.listen={}", self.peer),
            format!("ssl.keystore.location={}", self.path("node.pem")),
            format!("ssl.truststore.location={}", self.path("ca.pem")),
        ];
        defaults.into_iter().chain(extra_settings.iter().map(|set| (*set).to_owned())).collect()
    }

    fn start(&self, listener: &str, extra_settings: &[&str]) -> Process {
        let settings = self.settings(extra_settings);
        let settings: Vec<&str> = settings.iter().map(String::as_str).collect();
        Process::start(&self.data(), &format!("{listener}://127.0.0.1:0"), &settings)
    }
}

const PEER_TLS: &str = "security.inter.broker.protocol=SSL";

#[test]
fn the_inter_broker_protocol_applies_beside_a_plaintext_inter_broker_listener() {
    if skip_unless_leat("the_inter_broker_protocol_applies_beside_a_plaintext_inter_broker_listener") {
        return;
    }
    let node = Node::new("broker");
    let audit = node.directory.path().join("audit.log");
    let audit_setting = format!("leat.audit.file={}", audit.display());
    let inside = [
        "listener.security.protocol.map=INSIDE:PLAINTEXT",
        "inter.broker.listener.name=INSIDE",
        PEER_TLS,
        &audit_setting,
    ];
    let _broker = node.start("INSIDE", &inside);
    let keys = [("ssl.truststore.certificates", node.ca.certificate()), ("ssl.enabled.protocols", "TLSv1.2")];
    let error = Client::encrypted(node.peer, &keys).err().expect("a peer without a certificate is rejected");
    assert!(error.contains("CertificateRequired"), "{error}");
    super::fixture::audit_until(&audit, |event| event["mechanism"] == "SSL" && event["refused"].is_string());
}

#[test]
fn a_peer_port_that_is_weaker_than_a_client_listener_is_warned_of() {
    if skip_unless_leat("a_peer_port_that_is_weaker_than_a_client_listener_is_warned_of") {
        return;
    }
    let (open, unencrypted) = (Some("the peer port is open"), Some("the peer port is not encrypted"));
    let cases: [(&str, &[&str], _); 7] = [
        ("SSL", &[], open),
        ("SASL_PLAINTEXT", &["leat.peer.secret="], open),
        ("SASL_SSL", &[PEER_TLS, "leat.peer.plaintext=true"], open),
        ("SASL_SSL", &["leat.peer.secret=s"], unencrypted),
        ("SASL_PLAINTEXT", &["leat.peer.secret=s"], None),
        ("SASL_SSL", &[PEER_TLS], None),
        ("PLAINTEXT", &[], None),
    ];
    for (listener, settings, warning) in cases {
        let node = Node::new("broker");
        // A clean stop flushes the log.
        node.start(listener, settings).terminate();
        let log = log_of(&node.data());
        assert_eq!(
            log.contains(warning.unwrap_or("the peer port")),
            warning.is_some(),
            "{listener} {settings:?}: {log}"
        );
    }
}

#[test]
fn a_broker_certificate_with_an_empty_subject_is_rejected_at_start_and_at_renewal() {
    if skip_unless_leat("a_broker_certificate_with_an_empty_subject_is_rejected_at_start_and_at_renewal") {
        return;
    }
    let node = Node::new("");
    let settings = node.settings(&[PEER_TLS]);
    let settings: Vec<_> = settings.iter().filter_map(|set| set.split_once('=')).collect();
    let error = start(&node.data(), &settings).expect_err("the start fails");
    assert!(error.contains("ssl.keystore.location") && error.contains("empty subject"), "{error}");

    node.renew("broker");
    let _broker = node.start("PLAINTEXT", &[PEER_TLS]);
    node.renew("");
    wait_until("the renewal is rejected", || log_of(&node.data()).contains("empty subject"));
}

/// The rig's proxies cannot distinguish encrypted peers, so an outdated trust store breaks the link.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_relay_carries_connections_with_tls_and_a_secret() {
    if skip_unless_leat("a_relay_carries_connections_with_tls_and_a_secret") {
        return;
    }
    let (common, second) = (Node::new("broker"), Node::new("broker"));
    let both = common.path("both.pem");
    std::fs::write(&both, format!("{}\n{}", common.ca.certificate(), second.ca.certificate())).expect("a file");
    let stores = [
        format!("ssl.truststore.location={both}"),
        format!("ssl.keystore.location={}", common.path("node.pem")),
        format!("2:ssl.keystore.location={}", second.path("node.pem")),
    ];
    let builder = Cluster::builder(3).timeouts(2_000, 3_000);
    let mut cluster = builder.set(&[PEER_TLS, "leat.peer.secret=0123456789abcdef"]).set(&stores).start();
    create_topic_on(&cluster, "pair", &[1, 2]).await;
    assert_eq!(produce(&cluster.bootstrap(), "pair", 0..10).await, 9);

    cluster.terminate(1);
    cluster.overrides.push(format!("1:ssl.truststore.location={}", common.path("ca.pem")));
    cluster.restart(1);
    assert_eq!(produce(&cluster.bootstrap(), "pair", 10..20_000).await, 19_999);
    wait_until("health names the link", || {
        cluster.cli(3, "cluster health --json").out.contains("It reaches broker 2 through broker 3")
    });
}
