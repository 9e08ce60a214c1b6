//! A single broker with several listeners, or with a wildcard listener.

use std::net::SocketAddr;

use leat_protocol::messages::MetadataRequest;

use crate::harness::{Connection, free_port, skip_unless_leat, start};

/// The address advertised to a client that connects to `address`.
fn advertised_address(address: SocketAddr) -> (String, i32) {
    let response = Connection::open(address).call(12, &MetadataRequest::default());
    assert_eq!(response.brokers.len(), 1);
    (response.brokers[0].host.to_string(), response.brokers[0].port)
}

#[test]
fn each_listener_binds_and_advertises_its_own_address() {
    if skip_unless_leat("each_listener_binds_and_advertises_its_own_address") {
        return;
    }
    let map = ("listener.security.protocol.map", "A:PLAINTEXT,B:PLAINTEXT,C:PLAINTEXT");
    let ports = [free_port(), free_port(), free_port()];
    let listeners = format!("A://127.0.0.1:{},B://127.0.0.1:{},C://127.0.0.1:{}", ports[0], ports[1], ports[2]);
    let advertised = ("advertised.listeners", "C://proxy.example:0,A://[fd00::1]:9");
    let directory = tempfile::tempdir().expect("a directory");
    let broker = start(directory.path(), &[map, ("listeners", &listeners), advertised]).expect("a broker");
    let at = |port: u16| SocketAddr::from(([127, 0, 0, 1], port));
    assert_eq!(broker.address(), at(ports[0]));
    assert_eq!(broker.bootstrap(), "[fd00::1]:9");
    assert_eq!(advertised_address(at(ports[0])), ("fd00::1".to_owned(), 9));
    assert_eq!(advertised_address(at(ports[2])), ("proxy.example".to_owned(), i32::from(ports[2])));
    let unadvertised = Connection::open(at(ports[1])).call(12, &MetadataRequest::default());
    assert_eq!(unadvertised.brokers, []);
}

#[test]
#[ignore = "needs IPv6"]
fn an_ipv4_and_an_ipv6_wildcard_share_a_port() {
    if skip_unless_leat("an_ipv4_and_an_ipv6_wildcard_share_a_port") {
        return;
    }
    let port = free_port();
    let listeners = format!("A://0.0.0.0:{port},B://[::]:{port}");
    let sets = [("listener.security.protocol.map", "A:PLAINTEXT,B:PLAINTEXT"), ("listeners", &listeners)];
    let directory = tempfile::tempdir().expect("a directory");
    let _broker = start(directory.path(), &sets).expect("a broker");
    // There is no other broker, so the client can use the address that it has reached.
    for host in ["127.0.0.1", "127.0.0.2", "::1"] {
        let address = SocketAddr::new(host.parse().expect("an address"), port);
        assert_eq!(advertised_address(address), (host.to_owned(), i32::from(port)));
    }
}

#[test]
#[ignore = "needs IPv6"]
fn lone_ipv6_wildcard_accepts_ipv4_too() {
    if skip_unless_leat("lone_ipv6_wildcard_accepts_ipv4_too") {
        return;
    }
    let port = free_port();
    let directory = tempfile::tempdir().expect("a directory");
    let _broker = start(directory.path(), &[("listeners", &format!("[::]:{port}"))]).expect("a broker");
    assert_eq!(advertised_address(([127, 0, 0, 1], port).into()), ("127.0.0.1".to_owned(), i32::from(port)));
}
