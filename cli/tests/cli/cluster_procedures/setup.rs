//! A cluster on one machine, and one in containers that switches to TLS.

use super::operator::Operator;
use super::page::{self, Step};
use super::wait_for_brokers;
use crate::certificates::issue_certificate;

pub(super) const LOCAL: &[&str] = &["On one machine"];
pub(super) const CONTAINERS: &[&str] = &["Containers and multiple networks", "Encrypt inter-broker traffic"];

#[test]
fn a_local_cluster_is_operated_without_connection_options() {
    let mut operator = Operator::new(LOCAL);
    operator.open(LOCAL[0]);
    operator.follow_through("remove 4");
    operator.run("leat cluster health --wait 120").ok();
    operator.follow_through("health");
    assert_eq!(operator.json("leat cluster describe")["brokers"].as_array().unwrap().len(), 3);

    let both = operator.run("leat cluster health --dir leat-cluster -b host-a:9092").failed(2);
    assert!(both.contains("give one"), "{both}");
    operator.run("leat cluster health --dir missing").failed(4);
    operator.finish();
    operator.run("leat cluster health --dir leat-cluster").failed(3);
}

#[test]
fn containers_serve_two_networks_and_switch_to_tls() {
    let mut operator = Operator::new(CONTAINERS);
    operator.open(CONTAINERS[0]);
    operator.follow_rest();
    let [first] = &page::steps(CONTAINERS[0])[..] else { panic!("the page shows only the first container") };
    for id in 2..=3 {
        let command = first.command.replace("--node-id 1", &format!("--node-id {id}"));
        let command = command.replace("://leat-1:", &format!("://leat-{id}:"));
        operator.perform(&Step { host: format!("leat-{id}"), command });
    }
    operator.wait_until_started();
    let outside = "-b leat-1:19092,leat-2:19092";
    wait_for_brokers(&operator, outside, 3);
    operator.run(&format!("leat topic create orders --partitions 3 {outside}")).ok();

    operator.open(CONTAINERS[1]);
    issue_certificate(&operator.path(""), "127.0.0.1");
    let pem = ["tls.key", "tls.crt"].map(|name| std::fs::read_to_string(operator.path(name)).unwrap());
    std::fs::write(operator.path("broker.pem"), pem.concat()).unwrap();
    let spans = page::code_spans(CONTAINERS[1]);
    let set = |key: &str, value: &str| {
        assert!(spans.iter().any(|span| span == key), "the page does not name {key}");
        format!(" --set {key}{value}")
    };
    let tls = set("security.inter.broker.protocol=SSL", "")
        + &set("ssl.keystore.location", "=../broker.pem")
        + &set("ssl.truststore.location", "=../ca.crt");
    for options in [tls.clone() + &set("leat.peer.plaintext=true", ""), tls] {
        for id in 1..=3 {
            operator.run(&format!("leat cluster wait-safe {id} {outside}")).ok();
            operator.stop(&format!("leat-{id}"));
            operator.start(&format!("leat-{id}"), &options);
            operator.wait_until_started();
        }
    }
    operator.run(&format!("leat cluster health --wait 120 {outside}")).ok();
    operator.finish();
}
