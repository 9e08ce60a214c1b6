//! `leat cluster kill`, `pause` and `resume`: simulate machine failures.

use rustix::process::Signal;

use super::{Dir, STOP_TIMEOUT};
use crate::cluster::Process;
use crate::terminal::error::{Error, Result};
use crate::terminal::output::Out;

/// Selects nodes of a cluster.
#[derive(Debug, clap::Args)]
struct Nodes {
    /// The node ids
    #[arg(required = true, value_name = "NODE")]
    nodes: Vec<u32>,

    #[command(flatten)]
    dir: Dir,
}

/// Kill nodes to simulate a crash (SIGKILL)
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  leat cluster kill 2\n  leat cluster kill 1 3 --dir try")]
pub(crate) struct Kill {
    #[command(flatten)]
    nodes: Nodes,
}

/// Pause nodes to simulate a hung machine (SIGSTOP)
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: leat cluster pause 2")]
pub(crate) struct Pause {
    #[command(flatten)]
    nodes: Nodes,
}

/// Resume paused nodes (SIGCONT)
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: leat cluster resume 2")]
pub(crate) struct Resume {
    #[command(flatten)]
    nodes: Nodes,
}

impl Kill {
    pub(super) fn run(&self) -> Result<()> {
        self.nodes.for_each("killed", |process| {
            process.signal(Signal::KILL)?;
            match process.wait_for_exit(STOP_TIMEOUT) {
                true => Ok(()),
                false => Err(Error::Failed(format!("pid {} did not exit: it is blocked on disk I/O", process.pid))),
            }
        })
    }
}

impl Pause {
    pub(super) fn run(&self) -> Result<()> {
        self.nodes.for_each("paused", |process| {
            process.signal(Signal::STOP)?;
            process.wait_paused(true, STOP_TIMEOUT);
            Ok(())
        })
    }
}

impl Resume {
    pub(super) fn run(&self) -> Result<()> {
        self.nodes.for_each("resumed", |process| {
            process.signal(Signal::CONT)?;
            process.wait_paused(false, STOP_TIMEOUT);
            Ok(())
        })
    }
}

impl Nodes {
    /// Applies `action` to each node's process, and prints a line with `verb` for each.
    fn for_each(&self, verb: &str, action: impl Fn(&Process) -> Result<()>) -> Result<()> {
        let cluster = self.dir.cluster()?;
        let mut out = Out::stdout();
        for id in &self.nodes {
            let process = cluster.node(*id)?.require_process(&cluster.directory)?;
            action(&process)?;
            out.line(format_args!("node {id} {verb} (pid {})", process.pid))?;
        }
        out.flush()
    }
}
