//! A standalone broker. It runs in this process, unless `LEAT_BIN` names the binary under test.

use std::fmt::Debug;
use std::net::SocketAddr;
use std::ops::Deref;
use std::path::Path;

use leat_broker::{Config, TestBroker};
use rustix::process::Signal;
use tempfile::TempDir;

use super::command::is_binary_overridden;
use super::{FAST_GROUP_SETTINGS, Process, free_port, leat_command, wait_until};

/// It shuts down cleanly on drop.
#[derive(Debug)]
pub(crate) struct Broker {
    address: SocketAddr,
    bootstrap: String,
    http_addresses: Vec<SocketAddr>,
    postgres_addresses: Vec<SocketAddr>,
    process: Option<Process>,
    /// The embedded broker, or the temporary directory of the process.
    _resources: Box<dyn Debug + Send + Sync>,
}

/// Starts a broker with its data in `directory`.
pub(crate) fn start(directory: &Path, overrides: &[(&str, &str)]) -> Result<Broker, String> {
    let config = config(directory, overrides).expect("a configuration");
    if is_binary_overridden() {
        return Broker::spawn(directory, overrides, None);
    }
    let broker = leat_broker::Broker::start(config).map_err(|error| error.to_string())?;
    Ok(Broker::embedded(Box::new(broker)))
}

/// Starts a broker with HTTP and a temporary directory, as the tests of an application do.
pub(crate) fn test_broker(overrides: &[(&str, &str)]) -> Broker {
    if !is_binary_overridden() {
        return Broker::embedded(TestBroker::with_settings(overrides));
    }
    let (directory, http) = (tempfile::tempdir().expect("a directory"), format!("127.0.0.1:{}", free_port()));
    let overrides = [&FAST_GROUP_SETTINGS[..], &[("leat.http.listen", &http)], overrides].concat();
    Broker::spawn(&directory.path().join("data"), &overrides, Some(directory)).expect("a broker")
}

pub(crate) fn config(directory: &Path, overrides: &[(&str, &str)]) -> Result<Config, leat_config::Error> {
    Config::load(None, [], &settings(directory, overrides))
}

fn settings(directory: &Path, overrides: &[(&str, &str)]) -> Vec<(String, String)> {
    let data = directory.to_str().expect("a UTF-8 path");
    let defaults = [("log.dirs", data), ("listeners", "PLAINTEXT://127.0.0.1:0"), ("leat.http.listen", "")];
    defaults.iter().chain(overrides).map(|&(key, value)| (key.to_owned(), value.to_owned())).collect()
}

impl Broker {
    fn embedded(broker: impl Deref<Target = leat_broker::Broker> + Debug + Send + Sync + 'static) -> Broker {
        Broker {
            address: broker.address(),
            bootstrap: broker.bootstrap(),
            http_addresses: broker.http_addresses().to_vec(),
            postgres_addresses: broker.postgres_addresses().to_vec(),
            process: None,
            _resources: Box::new(broker),
        }
    }

    fn spawn(data: &Path, overrides: &[(&str, &str)], directory: Option<TempDir>) -> Result<Broker, String> {
        // The printed address is the advertised one.
        let (mut command, port_directory) = (leat_command(), tempfile::tempdir().expect("a directory"));
        let port_file = port_directory.path().join("port");
        command.args(["broker", "--port-file"]).arg(&port_file);
        command.args(settings(data, overrides).iter().map(|(key, value)| format!("--set={key}={value}")));
        let mut process = Process::spawn(&mut command, None);
        wait_until("the broker serves or exits", || process.is_serving() || process.exit_status().is_some());
        if !process.is_serving() {
            return Err(process.log());
        }
        process.wait_until_serving();
        let port = std::fs::read_to_string(port_file).expect("a port file").trim().parse().expect("a port");
        let output = process.output();
        let addresses = |prefix| output.lines().filter_map(|line| line.strip_prefix(prefix)?.parse().ok()).collect();
        Ok(Broker {
            address: SocketAddr::from(([127, 0, 0, 1], port)),
            bootstrap: process.bootstrap.clone(),
            http_addresses: addresses("http="),
            postgres_addresses: addresses("postgres="),
            process: Some(process),
            _resources: Box::new(directory),
        })
    }

    /// The address of the first listener.
    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    pub(crate) fn bootstrap(&self) -> String {
        self.bootstrap.clone()
    }

    pub(crate) fn http_addresses(&self) -> &[SocketAddr] {
        &self.http_addresses
    }

    pub(crate) fn postgres_addresses(&self) -> &[SocketAddr] {
        &self.postgres_addresses
    }

    /// The process in which it runs.
    pub(crate) fn process_id(&self) -> u32 {
        self.process.as_ref().map_or_else(std::process::id, Process::id)
    }

    pub(crate) fn stop(self) {}
}

impl Drop for Broker {
    fn drop(&mut self) {
        if let Some(process) = self.process.as_mut().filter(|_| !std::thread::panicking()) {
            process.signal(Signal::TERM);
            let status = process.wait_for_exit();
            assert!(status.success(), "the broker ended with {status}");
        }
    }
}
