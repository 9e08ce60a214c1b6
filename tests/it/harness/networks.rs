//! Machines on several networks, simulated by network namespaces that are bridged inside a
//! namespace private to the test. The host's network is not changed.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::{env, process};

use super::{CommandOutput, leat, wait_until};

/// Set in the test process that runs in the private namespace.
const IN_NAMESPACE_ENV: &str = "LEAT_TEST_APART";

/// Reruns a test in a private namespace in which it can create networks. Returns true in that
/// process, and false in the parent.
pub(crate) fn rerun_in_namespace(test: &str) -> bool {
    if env::var_os(IN_NAMESPACE_ENV).is_some() {
        run("ip", "link set lo up");
        return true;
    }
    let mut rerun = Command::new("unshare");
    rerun.args(["--map-root-user", "--net"]).arg(env::current_exe().expect("a path"));
    rerun.args(["--exact", test, "--include-ignored"]).env(IN_NAMESPACE_ENV, "").env("LEAT_BIN", leat());
    let CommandOutput { code, out, err } = rerun.output().expect("unshare").into();
    assert!(code == 0 && out.contains(" 1 passed"), "{test} did not pass in its network namespace:\n{out}{err}");
    false
}

/// Runs a program with the words of `args`, and asserts that it succeeds.
pub(crate) fn run(program: &str, args: &str) {
    let status = Command::new(program).args(args.split(' ')).status().expect("a program");
    assert!(status.success(), "{program} {args}");
}

/// Creates a network, which is a bridge with this name.
pub(crate) fn create_network(name: &str) {
    run("ip", &format!("link add name {name} type bridge"));
    run("ip", &format!("link set {name} up"));
}

/// A machine on one or more networks. It is removed on drop.
#[derive(Debug)]
pub(crate) struct Machine {
    /// The process that keeps the namespace alive.
    namespace_process: Child,
    /// A wrapper script that runs `leat` in the namespace.
    pub(crate) leat: PathBuf,
}

impl Machine {
    /// Creates a machine. `addresses` holds pairs of a network name and the machine's IP address on
    /// it. The wrapper script is written to `directory`.
    pub(crate) fn new(directory: &Path, name: &str, addresses: &[(&str, &str)]) -> Machine {
        let mut namespace_process = Command::new("unshare");
        // `cat` exits with this process, which holds the other end of its stdin.
        let namespace_process =
            namespace_process.args(["--net", "cat"]).stdin(Stdio::piped()).spawn().expect("a namespace");
        let namespace = |pid: u32| fs::read_link(format!("/proc/{pid}/ns/net")).ok();
        wait_until("the namespace exists", || namespace(namespace_process.id()) != namespace(process::id()));
        let pid = namespace_process.id();
        let run_ip_in_namespace = |args: &str| run("nsenter", &format!("--net=/proc/{pid}/ns/net ip {args}"));
        run_ip_in_namespace("link set lo up");
        for (network, address) in addresses {
            run("ip", &format!("link add name {network}-{name} type veth peer name {network} netns {pid}"));
            run("ip", &format!("link set {network}-{name} master {network} up"));
            run_ip_in_namespace(&format!("address add {address}/24 dev {network}"));
            run_ip_in_namespace(&format!("link set {network} up"));
        }
        let script_path = directory.join(format!("leat-{name}"));
        let script = format!("#!/bin/sh\nexec nsenter --net=/proc/{pid}/ns/net '{}' \"$@\"\n", leat().display());
        fs::write(&script_path, script).expect("a program");
        fs::set_permissions(&script_path, Permissions::from_mode(0o755)).expect("a program");
        Machine { namespace_process, leat: script_path }
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        let _ = self.namespace_process.kill();
        let _ = self.namespace_process.wait();
    }
}
