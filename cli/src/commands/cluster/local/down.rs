//! `leat cluster down`.

use std::time::Instant;

use super::{Dir, STOP_TIMEOUT};
use crate::terminal::error::{Error, Result};
use crate::terminal::output::{Out, format_count};

/// Stop all nodes cleanly, and keep their data
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  leat cluster down\n  leat cluster down --dir try && rm -r try")]
pub(crate) struct Args {
    #[command(flatten)]
    dir: Dir,
}

pub(super) fn run(args: &Args) -> Result<()> {
    let started = Instant::now();
    let cluster = args.dir.cluster()?;
    let nodes = cluster.state.nodes.iter();
    let running: Vec<_> = nodes.filter_map(|node| Some((node.id, node.process(&cluster.directory)?))).collect();
    running.iter().try_for_each(|(_, process)| process.terminate())?;
    let remaining =
        running.iter().filter(|(_, process)| !process.wait_for_exit(STOP_TIMEOUT.saturating_sub(started.elapsed())));
    let remaining: Vec<_> = remaining.map(|(id, process)| format!("node {id} (pid {})", process.pid)).collect();
    if !remaining.is_empty() {
        return Err(Error::Failed(format!(
            "these nodes are still running after {} s: {}",
            STOP_TIMEOUT.as_secs(),
            remaining.join(", ")
        )));
    }
    let mut out = Out::stdout();
    out.line(format_args!(
        "{} stopped in {:.2} s",
        format_count(running.len() as u64, "node"),
        started.elapsed().as_secs_f64()
    ))?;
    out.flush()
}
