//! A cluster on one machine, and one in containers that switches to TLS.

use super::operations::RESTART;
use super::operator::Operator;
use super::page::{self, Step};
use super::wait_for_brokers;
use crate::cli::certificates::issue_certificate;
use crate::harness::{TIMEOUT_SETTINGS, free_base_port, wait_until};

pub(super) const LOCAL: &[&str] = &["On one machine"];
pub(super) const CONTAINERS: &[&str] = &["Containers and multiple networks", "Encrypt inter-broker traffic"];

/// Creates a stopped local cluster. Its ports and settings persist; they keep this machine's load
/// and free space out of the cluster's health.
fn create_local_cluster(operator: &Operator, options: &str) {
    let (port, timeouts) = (free_base_port(), TIMEOUT_SETTINGS.join(" --set "));
    let up = format!("leat cluster up --base-port {port} --set leat.disk.low.percent=0 --set {timeouts} {options}");
    operator.run(&up).ok();
    operator.run("leat cluster down").ok();
}

#[test]
fn a_local_cluster_is_operated_without_connection_options() {
    let mut operator = Operator::new(LOCAL);
    create_local_cluster(&operator, "");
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
fn a_cluster_of_an_earlier_release_shrinks_and_is_then_upgraded() {
    let mut operator = Operator::new(&[]);
    create_local_cluster(&operator, "--set leat.shards=1");
    operator.run("rm -r leat-cluster/node-1 leat-cluster/node-2 leat-cluster/node-3").ok();
    let released = crate::released::archive::unpack("b81221a", "three");
    operator.run(&format!("mv '{}'/node-? leat-cluster", released.path().display())).ok();
    operator.run("leat cluster up").ok();
    operator.run("leat cluster health --wait 120").ok();
    let level = |operator: &Operator| operator.json("leat cluster describe")["feature_level"].as_u64().unwrap();
    assert_eq!(level(&operator), 5);
    operator.run("leat cluster remove 3").ok();

    let mut upgrade = page::steps(RESTART).into_iter().filter(|step| step.command.contains("upgrade"));
    assert!(operator.perform(&upgrade.next().unwrap()).contains("Nothing was changed"));
    assert_eq!(level(&operator), 5);
    operator.perform(&upgrade.next().unwrap());
    wait_until("the level is raised", || level(&operator) > 5);
    assert_eq!(operator.json("leat cluster balance")["balancer"]["state"], "off");

    // Unlike `remove`, `decommission` leaves the node in the cluster's directory.
    operator.run("leat cluster decommission 2 --allow-fewer-replicas --execute").ok();
    wait_until("node 2 has exited", || operator.run("leat cluster status").ok().contains("removed"));
    operator.run("leat cluster down").ok();
    operator.run("leat cluster up").ok();
    assert_eq!(operator.json("leat cluster status")["node"], 1);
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
