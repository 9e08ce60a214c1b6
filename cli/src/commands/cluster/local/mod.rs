//! Commands for a cluster on this machine, which they find through its directory.

mod down;
mod remove;
mod restart;
mod signal;
mod status;
mod up;

use std::path::PathBuf;
use std::thread::sleep;
use std::time::{Duration, Instant};

use crate::cluster::{Cluster, DEFAULT_DIR, Node, Readiness, readiness};
use crate::terminal::error::{Error, Result};
use crate::terminal::report;

/// How long to wait for a broker to become ready. That usually takes under a second, but recovery
/// can take longer.
const READY_TIMEOUT: Duration = Duration::from_secs(60);
/// How long to wait for a broker to exit. Its own clean shutdown times out after 9 s.
const STOP_TIMEOUT: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    Up(up::Args),
    Status(status::Args),
    Kill(signal::Kill),
    Pause(signal::Pause),
    Resume(signal::Resume),
    Restart(restart::Args),
    Remove(remove::Args),
    Down(down::Args),
}

/// Selects the cluster.
#[derive(Debug, clap::Args)]
pub(super) struct Dir {
    /// The cluster directory
    #[arg(long, value_name = "DIR", default_value = DEFAULT_DIR)]
    dir: PathBuf,
}

impl Dir {
    fn cluster(&self) -> Result<Cluster> {
        Cluster::open(&self.dir)
    }
}

pub(super) fn run(command: Command) -> Result<()> {
    match command {
        Command::Up(args) => up::run(&args),
        Command::Status(args) => status::run(&args),
        Command::Kill(args) => args.run(),
        Command::Pause(args) => args.run(),
        Command::Resume(args) => args.run(),
        Command::Restart(args) => restart::run(&args),
        Command::Remove(args) => remove::run(&args),
        Command::Down(args) => down::run(&args),
    }
}

/// Drops the nodes that were decommissioned, and so cannot start again. Returns whether there were any.
fn forget_removed_nodes(cluster: &mut Cluster) -> Result<bool> {
    let removed = cluster.state.nodes.iter().filter(|node| node.is_removed(&cluster.directory));
    let removed: Vec<_> = removed.map(|node| node.id).collect();
    for &id in &removed {
        cluster.remove(id)?;
        report!("Node {id} was removed from the cluster, and is no longer listed. Its directory can be deleted");
    }
    Ok(!removed.is_empty())
}

/// Waits until all of `nodes` are ready.
fn wait_ready<'a>(cluster: &Cluster, nodes: impl IntoIterator<Item = &'a Node>) -> Result<()> {
    let started = Instant::now();
    for node in nodes {
        loop {
            // Check the process first: another program may own the port.
            let Some(process) = node.process(&cluster.directory) else {
                let tail = node.log_tail(&cluster.directory);
                return Err(Error::Failed(format!("node {} has exited. Its log ends with:\n{tail}", node.id)));
            };
            if process.is_paused() {
                return Err(Error::Failed(format!(
                    "node {0} is paused; resume it with `leat cluster resume {0}`",
                    node.id
                )));
            }
            let Readiness::NotReady(reason) = readiness(node.ports.http) else { break };
            if started.elapsed() > READY_TIMEOUT {
                let seconds = READY_TIMEOUT.as_secs();
                return Err(Error::Unavailable(format!("node {} is not ready after {seconds} s: {reason}", node.id)));
            }
            sleep(POLL_INTERVAL);
        }
    }
    Ok(())
}
