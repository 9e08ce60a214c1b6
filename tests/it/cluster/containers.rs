//! Brokers as the pods of a StatefulSet: one configuration, ids from host names, and peers whose
//! names resolve late, wrongly, or to addresses that drop packets.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::Output;

use tempfile::TempDir;

use crate::harness::networks::{Machine, create_network, rerun_in_namespace, run};
use crate::harness::{Cluster, broker_command, leat_command, log_of, skip_unless_leat, wait_until};

/// The pods by ordinal. Each has an address 10.1.0.HOST, and they share a hosts file.
struct Pods {
    /// The node of a pod is its ordinal plus one.
    cluster: Cluster,
    running: BTreeMap<usize, Pod>,
    /// The number of machines so far, which names their links.
    machine_count: usize,
    directory: TempDir,
}

struct Pod {
    host: usize,
    link: String,
    _machine: Machine,
}

impl Pods {
    fn new() -> Pods {
        create_network("pods");
        run("ip", "address add 10.1.0.254/24 dev pods");
        let (cluster, directory) = (Cluster::builder(5).build(), tempfile::tempdir().unwrap());
        let pods = Pods { cluster, running: BTreeMap::new(), machine_count: 0, directory };
        // No machine has this address, so a name that is not in the hosts file hangs the resolver.
        fs::write(pods.directory.path().join("resolv.conf"), "nameserver 10.1.0.253\noptions timeout:2 attempts:1\n")
            .unwrap();
        pods.publish_names();
        pods
    }

    /// Makes the names of the running pods resolve to their current addresses.
    fn publish_names(&self) {
        let lines = self.running.iter().map(|(ordinal, pod)| format!("10.1.0.{} leat-{ordinal}.test\n", pod.host));
        fs::write(self.directory.path().join("hosts"), lines.collect::<String>()).unwrap();
    }

    /// Starts a pod of a StatefulSet with `replicas` pods.
    fn start(&mut self, ordinal: usize, host: usize, replicas: usize) {
        self.machine_count += 1;
        let (directory, name) = (self.directory.path(), self.machine_count.to_string());
        let machine = Machine::new(directory, &name, &[("pods", &format!("10.1.0.{host}"))]);
        // An earlier pod at this address had another hardware address.
        run("ip", "neighbour flush dev pods");
        let (files, leat) = (directory.display(), machine.leat.display());
        let script = format!(
            "#!/bin/sh\nexec unshare --uts --mount sh -ec 'echo leat-{ordinal}.test > /proc/sys/kernel/hostname\n\
             for file in hosts resolv.conf; do mount --bind {files}/$file /etc/$file; done\n\
             export LEAT_BROKER_RACK= LEAT_PORT=tcp://10.1.0.252:9092 LEAT_SERVICE_HOST=10.1.0.252\n\
             exec {leat} \"$@\"' sh \"$@\"\n"
        );
        let names: Vec<String> = (0..replicas).map(|ordinal| format!("leat-{ordinal}.test:9192")).collect();
        let settings = [
            "leat.node.id.from.hostname=true",
            "default.replication.factor=3",
            "leat.http.listen=0.0.0.0:9644",
            "leat.peer.listen=0.0.0.0:9192",
            &format!("leat.peer.advertised=leat-{ordinal}.test:9192"),
            &format!("leat.cluster={}", names.join(",")),
        ];
        let script_path = directory.join(format!("pod-{name}"));
        fs::write(&script_path, script).unwrap();
        fs::set_permissions(&script_path, fs::Permissions::from_mode(0o755)).unwrap();
        let volume = self.volume(ordinal);
        fs::create_dir_all(volume.join("lost+found")).unwrap();
        let mut command = broker_command(&script_path, &volume, &format!("10.1.0.{host}:9092"), &settings);
        self.cluster.launch_command(ordinal + 1, &mut command);
        self.running.insert(ordinal, Pod { host, link: format!("pods-{name}"), _machine: machine });
    }

    fn volume(&self, ordinal: usize) -> PathBuf {
        self.cluster.directory(ordinal + 1)
    }

    /// Kills a pod without closing its connections.
    fn lose(&mut self, ordinal: usize) {
        run("ip", &format!("link set {} down", self.running[&ordinal].link));
        self.cluster.kill(ordinal + 1);
        self.running.remove(&ordinal);
    }

    /// Waits until `leat broker probe` with these options reports `expected`.
    fn wait_for_probe(&mut self, ordinal: usize, options: &[&str], expected: &str) {
        let pod = &self.running[&ordinal];
        wait_until(&format!("pod {ordinal} reports {expected:?}"), || {
            self.cluster.assert_none_exited();
            let mut probe = leat_command();
            probe.args(["broker", "probe", "--http", &format!("10.1.0.{}:9644", pod.host)]).args(options);
            let Output { status, stdout, stderr } = probe.output().unwrap();
            assert_eq!(status.code(), Some(i32::from(stdout != b"ok\n")));
            String::from_utf8([stdout, stderr].concat()).unwrap().contains(expected)
        });
    }

    fn wait_until_in_sync(&mut self) {
        for ordinal in self.running.keys().copied().collect::<Vec<_>>() {
            self.wait_for_probe(ordinal, &["--in-sync"], "ok\n");
        }
    }

    /// Runs a client command against a pod, and returns its output.
    fn client(&self, ordinal: usize, args: &str) -> String {
        let bootstrap = format!("10.1.0.{}:9092", self.running[&ordinal].host);
        let mut command = leat_command();
        command.current_dir(self.directory.path()).args(args.split(' ')).args(["--bootstrap-server", &bootstrap]);
        let output = command.output().unwrap();
        assert!(output.status.success(), "{args}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    }
}

#[test]
#[ignore = "needs ip, unshare and user namespaces"]
fn pods_find_each_other_through_changes_of_address_and_lost_volumes() {
    const NAME: &str = "cluster::containers::pods_find_each_other_through_changes_of_address_and_lost_volumes";
    if skip_unless_leat(NAME) || !rerun_in_namespace(NAME) {
        return;
    }
    let mut pods = Pods::new();
    fs::write(pods.directory.path().join("record"), "r\n").unwrap();

    // No name resolves yet, not even a pod's own.
    (0..3).rev().for_each(|ordinal| pods.start(ordinal, 10 + ordinal, 3));
    pods.wait_for_probe(2, &[], "waiting for the other brokers of the cluster: leat-0.test:9192: ");
    pods.wait_for_probe(2, &["--live"], "ok\n");
    pods.publish_names();
    pods.wait_until_in_sync();
    pods.client(0, "topic create kept --partitions 3");
    pods.client(0, "produce kept record");

    // The old address of pod 2 drops packets, and that of pod 1 now belongs to pod 2.
    pods.lose(1);
    pods.lose(2);
    pods.start(1, 21, 3);
    pods.start(2, 11, 3);
    pods.wait_for_probe(1, &["--live"], "ok\n");
    let volume = pods.volume(0);
    wait_until("pod 0 meets the wrong pod", || log_of(&volume).contains("found another node"));
    pods.publish_names();
    pods.wait_until_in_sync();
    pods.client(2, "produce kept record");

    // Pod 0 has lost its volume, and cannot resolve the others at first.
    pods.lose(0);
    fs::remove_dir_all(&volume).unwrap();
    fs::write(pods.directory.path().join("hosts"), "10.1.0.20 leat-0.test\n").unwrap();
    pods.start(0, 20, 3);
    pods.wait_for_probe(0, &[], "waiting for the other brokers of the cluster: leat-1.test:9192: ");
    pods.client(1, "produce kept record");
    pods.publish_names();
    pods.wait_until_in_sync();

    // Two more pods start before the others restart with the longer list.
    pods.start(4, 14, 5);
    pods.start(3, 13, 5);
    pods.publish_names();
    pods.wait_until_in_sync();
    for ordinal in (0..3).rev() {
        pods.cluster.terminate(ordinal + 1);
        pods.running.remove(&ordinal);
        pods.start(ordinal, 30 + ordinal, 5);
        pods.publish_names();
        pods.wait_until_in_sync();
    }
    pods.client(4, "topic create wide --replication-factor 5");
    assert_eq!(pods.client(0, "consume kept --until latest"), "r\nr\nr\n");
}
