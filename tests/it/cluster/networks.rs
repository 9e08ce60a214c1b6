//! Three brokers on an internal network and on an external one for clients, as is common with
//! containers.

use std::collections::BTreeSet;
use std::io::Write;
use std::process::{Command, Stdio};

use crate::harness::networks::{Machine, create_network, rerun_in_namespace};
use crate::harness::{Cluster, TIMEOUT_SETTINGS, broker_command, skip_unless_leat};

const PARTITIONS: usize = 6;
const RECORDS: usize = 200;

/// Runs `leat` on a machine with `input` on its stdin, and returns its stdout.
fn run_leat(machine: &Machine, bootstrap: &str, args: &[&str], input: &str) -> String {
    let mut command = Command::new(&machine.leat);
    command.args(args).args(["--bootstrap-server", bootstrap]).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = command.spawn().expect("the leat binary");
    child.stdin.take().expect("its input").write_all(input.as_bytes()).expect("it reads");
    let output = child.wait_with_output().expect("the process exits");
    assert!(output.status.success(), "leat {args:?}");
    String::from_utf8(output.stdout).expect("text")
}

#[test]
#[ignore = "needs ip, unshare and user namespaces"]
fn clients_on_two_networks_reach_every_partition() {
    if skip_unless_leat("clients_on_two_networks_reach_every_partition")
        || !rerun_in_namespace("cluster::networks::clients_on_two_networks_reach_every_partition")
    {
        return;
    }
    let directory = tempfile::tempdir().expect("a directory");
    create_network("inside");
    create_network("outside");
    let addresses = |host: usize| [("inside", format!("10.1.0.{host}")), ("outside", format!("10.2.0.{host}"))];
    let machines: Vec<Machine> = (1..=3)
        .map(|node| {
            let [(inside, internal_ip), (outside, external_ip)] = &addresses(node);
            Machine::new(directory.path(), &node.to_string(), &[(inside, internal_ip), (outside, external_ip)])
        })
        .collect();
    let internal = Machine::new(directory.path(), "within", &[("inside", "10.1.0.9")]);
    let external = Machine::new(directory.path(), "without", &[("outside", "10.2.0.9")]);

    let command = |node: usize| {
        let [(_, internal_ip), (_, external_ip)] = addresses(node);
        let overrides = [
            "listener.security.protocol.map=INSIDE:PLAINTEXT,OUTSIDE:PLAINTEXT",
            &format!("advertised.listeners=INSIDE://{internal_ip}:9092,OUTSIDE://{external_ip}:9093"),
            "inter.broker.listener.name=INSIDE",
            "leat.peer.listen=0.0.0.0:9192",
            "leat.cluster=10.1.0.1:9192,10.1.0.2:9192,10.1.0.3:9192",
            "default.replication.factor=3",
            &format!("node.id={node}"),
        ];
        let data_dir = directory.path().join(format!("node-{node}"));
        let listen = "INSIDE://0.0.0.0:9092,OUTSIDE://0.0.0.0:9093";
        broker_command(&machines[node - 1].leat, &data_dir, listen, &[&overrides[..], &TIMEOUT_SETTINGS].concat())
    };
    let mut cluster = Cluster::builder(3).build();
    (1..=3).for_each(|node| cluster.launch_command(node, &mut command(node)));
    cluster.wait_until_serving();

    let clients = [(&internal, "10.1.0.1:9092", "within"), (&external, "10.2.0.2:9093", "without")];
    let partitions = PARTITIONS.to_string();
    run_leat(&internal, clients[0].1, &["topic", "create", "reached", "--partitions", &partitions], "");
    for (machine, bootstrap, name) in clients {
        let keyed_input: String = (0..RECORDS).map(|record| format!("{record}:{name}\n")).collect();
        run_leat(machine, bootstrap, &["produce", "reached", "--key-delimiter", ":"], &keyed_input);
    }
    for (machine, bootstrap, name) in clients {
        let standalone: &[&str] = &["consume", "reached", "--until", "latest", "--format", "%p %s\\n"];
        for args in [standalone, &[standalone, &["--group", name]].concat()] {
            let output = run_leat(machine, bootstrap, args, "");
            assert_eq!(output.lines().count(), 2 * RECORDS, "{args:?}");
            let distinct_lines: BTreeSet<&str> = output.lines().collect();
            assert_eq!(distinct_lines.len(), 2 * PARTITIONS, "records of both in each partition: {distinct_lines:?}");
        }
    }
}
