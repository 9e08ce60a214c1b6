//! Three brokers on this machine that stand in for those of the page, and their operator's shell.
//!
//! Only locations differ from the page: each host is `localhost` with its own ports, each broker
//! has its own `/etc/leat`, and the identity provider's keys are in a file.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::Command;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde_json::Value;
use tempfile::TempDir;

use crate::harness::{Cluster, CommandOutput, TIMEOUT, TIMEOUT_SETTINGS, free_port, shell_command, wait_until};

const HOSTS: [&str; 3] = ["one.example", "two.example", "three.example"];
/// The page's ports: plaintext, SASL_SSL, peers and HTTP.
const PORTS: [u16; 4] = [9092, 9093, 9192, 9644];
const JWKS_URL: &str = "https://login.example/realms/main/protocol/openid-connect/certs";
pub(super) const JWKS_FILE: &str = "jwks.json";

/// What docs/guides/cluster.md has the reader configure, and settings that keep the test short.
const BASE_CONFIG: &str = r#"log.dirs = "/etc/leat/data"
leat.peer.listen = "one.example:9192"
leat.cluster = "one.example:9192,two.example:9192,three.example:9192"
default.replication.factor = 3
offsets.topic.num.partitions = 3
group.initial.rebalance.delay.ms = 0
leat.shards = 1"#;

const START: &str = "leat broker --config /etc/leat/leat.toml";

pub(super) struct Deployment {
    cluster: Cluster,
    directory: TempDir,
    /// What replaces [`PORTS`] on each host.
    ports: [[u16; 4]; 3],
    /// The lines of each broker's `leat.toml`, as the page would show them.
    config: Vec<String>,
    /// The `export` commands that the operator has run.
    exports: String,
    /// Whether a scraper relies on `/metrics`.
    has_scraper: bool,
}

impl Deployment {
    pub(super) fn new() -> Deployment {
        let directory = tempfile::tempdir().unwrap();
        for name in HOSTS {
            fs::create_dir(directory.path().join(name.trim_end_matches(".example"))).unwrap();
        }
        let (cluster, ports) = (Cluster::builder(HOSTS.len()).build(), HOSTS.map(|_| PORTS.map(|_| free_port())));
        let config = BASE_CONFIG.lines().chain(TIMEOUT_SETTINGS).map(str::to_owned).collect();
        Deployment { cluster, directory, ports, config, exports: String::new(), has_scraper: false }
    }

    /// Starts the cluster without any security, with the topic that the page's clients use.
    pub(super) fn start_open(&mut self) {
        self.configure("+listeners = \"PLAINTEXT://one.example:9092\"");
        self.run(START);
        self.run(
            "echo bootstrap.servers=one.example:9092,two.example:9092,three.example:9092 > anonymous.properties
             leat topic create flights --partitions 3 --command-config anonymous.properties",
        );
        self.has_scraper = true;
    }

    /// A file in the operator's working directory.
    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn etc(&self, broker: usize) -> PathBuf {
        self.path(HOSTS[broker].trim_end_matches(".example"))
    }

    pub(super) fn running(&self) -> Vec<usize> {
        (0..HOSTS.len()).filter(|broker| self.cluster.is_running(broker + 1)).collect()
    }

    /// Replaces the page's locations. `one.example` means `broker`, except in a list of all hosts.
    fn localize(&self, text: &str, broker: usize) -> String {
        let localize_line = |line: &str| {
            let mut line = line.to_owned();
            let owners = if line.contains(HOSTS[1]) { [0, 1, 2] } else { [broker; 3] };
            for (host, owner) in HOSTS.iter().zip(owners) {
                for (shown, actual) in PORTS.iter().zip(self.ports[owner]) {
                    line = line.replace(&format!("{host}:{shown}"), &format!("localhost:{actual}"));
                }
                line = line.replace(host, "localhost");
            }
            line = line.replace(JWKS_URL, &format!("file://{}", self.path(JWKS_FILE).display()));
            assert!(!line.contains(".example") || line.contains("expected.issuer"), "{line} names another host");
            line.replace("/etc/leat", self.etc(broker).to_str().unwrap()) + "\n"
        };
        text.lines().map(localize_line).collect()
    }

    fn shell(&self, script: &str, broker: usize) -> Command {
        let mut shell = shell_command("bash", self.directory.path());
        shell.args(["-eo", "pipefail", "-c", &self.localize(script, broker)]);
        shell.current_dir(self.directory.path());
        shell
    }

    fn output(&self, script: &str, broker: usize) -> CommandOutput {
        self.shell(&format!("umask 022\n{}{script}", self.exports), broker).output().unwrap().into()
    }

    /// Runs a command once, and returns its result.
    pub(super) fn try_run(&self, command: &str) -> CommandOutput {
        self.output(command, 0)
    }

    /// Runs a block of commands, which must succeed; for each broker if it names `/etc/leat`.
    pub(super) fn run(&mut self, script: &str) {
        if script.contains(START) {
            (0..HOSTS.len()).for_each(|broker| self.spawn(broker, script));
            self.cluster.wait_until_serving();
            return self.wait_until_all_are_listed(script.contains("LEAT_BOOTSTRAP_USER"));
        }
        let is_per_broker = script.contains("/etc/leat");
        for broker in 0..if is_per_broker { HOSTS.len() } else { 1 } {
            let output = self.output(script, broker);
            assert_eq!(output.code, 0, "{script}\n{output:?}");
        }
        self.exports.extend(script.lines().filter(|line| line.starts_with("export ")).map(|line| format!("{line}\n")));
        self.assert_secrets_are_private();
        if is_per_broker && self.config.iter().any(|line| line.contains("broker.pem")) && !self.running().is_empty() {
            let installed = self.on_each_broker("openssl x509 -in /etc/leat/broker.pem");
            wait_until("the brokers serve their current certificates", || self.served_certificates() == installed);
        }
    }

    fn on_each_broker(&self, command: &str) -> [String; 3] {
        [0, 1, 2].map(|broker| self.output(command, broker).out)
    }

    pub(super) fn served_certificates(&self) -> [String; 3] {
        self.on_each_broker("openssl s_client -connect one.example:9093 | openssl x509")
    }

    /// Asserts that only its owner can read a file with a key or a password.
    fn assert_secrets_are_private(&self) {
        let directories = [self.path(""), self.etc(0), self.etc(1), self.etc(2)];
        for path in directories.iter().flat_map(|path| fs::read_dir(path).unwrap()).map(|file| file.unwrap().path()) {
            let text = fs::read_to_string(&path).unwrap_or_default();
            let is_password_file = path.extension().is_some_and(|extension| extension == "password");
            if is_password_file || text.contains("PRIVATE KEY") || text.contains("password=") {
                assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o077, 0, "{}", path.display());
            }
        }
    }

    /// Applies a diff to the configuration files. A broker reads its file when it starts.
    pub(super) fn configure(&mut self, diff: &str) {
        for line in diff.lines() {
            match line.split_at(1) {
                ("+", added) => self.config.push(added.to_owned()),
                ("-", removed) => {
                    let at = self.config.iter().position(|line| line == removed);
                    self.config.remove(at.unwrap_or_else(|| panic!("the configuration has no line {removed}")));
                }
                _ => panic!("{line} is neither added nor removed"),
            }
        }
        for broker in 0..HOSTS.len() {
            let (id, http) = (broker + 1, self.ports[broker][3]);
            let own = format!("node.id = {id}\nleat.http.listen = \"127.0.0.1:{http}\"\n");
            let shared = self.localize(&self.config.join("\n"), broker);
            fs::write(self.etc(broker).join("leat.toml"), own + &shared).unwrap();
        }
    }

    fn spawn(&mut self, broker: usize, command: &str) {
        // With `exec`, signals reach the broker rather than the shell.
        let mut shell = self.shell(&format!("exec env {command}"), broker);
        self.cluster.launch_command(broker + 1, &mut shell);
    }

    /// Waits until every broker has learned of the others, which a person at a terminal never
    /// notices.
    fn wait_until_all_are_listed(&self, is_secured: bool) {
        let connection =
            if is_secured { "one.example:9093 --command-config admin.properties" } else { "one.example:9092" };
        wait_until("the brokers know each other", || {
            self.on_each_broker(&format!("leat doctor -b {connection}")).iter().all(|out| out.contains("on 3 brokers"))
        });
    }

    /// One step of a rolling restart, as docs/guides/cluster.md describes it.
    pub(super) fn restart(&mut self, broker: usize) {
        self.cluster.terminate(broker + 1);
        self.spawn(broker, START);
        self.cluster.wait_until_serving();
        wait_until("all replicas are in sync", || self.is_in_sync());
        if self.has_scraper {
            let password = fs::read_to_string(self.path("prometheus.password")).ok();
            assert_eq!(self.scrape(password.as_deref().map(str::trim)), [200; 3]);
        }
    }

    fn is_in_sync(&self) -> bool {
        let connection = if self.exports.is_empty() { "--command-config anonymous.properties" } else { "" };
        ["flights", "__consumer_offsets"].iter().all(|topic| {
            let output = self.try_run(&format!("leat topic describe {topic} --json {connection}"));
            let described: Value = serde_json::from_str(&output.out).unwrap_or_default();
            let is_in_sync = |partition: &Value| partition["in_sync"].as_array().is_some_and(|nodes| nodes.len() == 3);
            described["partitions"].as_array().is_some_and(|partitions| partitions.iter().all(is_in_sync))
        })
    }

    /// Waits until every broker has applied the credentials and the ACLs of a client.
    pub(super) fn wait_until_permitted(&self, properties: &str) {
        let command = format!("leat sql --http one.example:9644 --command-config {properties} -e 'SHOW TOPICS'");
        wait_until("every broker permits the client", || {
            self.on_each_broker(&command).iter().all(|topics| topics.contains("flights"))
        });
    }

    /// The status of `/metrics` on each broker, with or without the password of `prometheus`.
    pub(super) fn scrape(&self, password: Option<&str>) -> [u16; 3] {
        let credentials = password.map(|password| BASE64.encode(format!("prometheus:{password}")));
        let header = credentials.map_or_else(String::new, |encoded| format!("Authorization: Basic {encoded}\r\n"));
        self.ports.map(|ports| {
            let mut stream = TcpStream::connect(("127.0.0.1", ports[3])).unwrap();
            stream.set_read_timeout(Some(TIMEOUT)).unwrap();
            stream.write_all(format!("GET /metrics HTTP/1.0\r\nHost: localhost\r\n{header}\r\n").as_bytes()).unwrap();
            let mut response = String::new();
            stream.read_to_string(&mut response).unwrap();
            response.split(' ').nth(1).unwrap().parse().unwrap()
        })
    }
}
