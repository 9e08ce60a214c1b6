//! `leat cluster`.
//!
//! ```text
//! local    brokers on this machine: their processes and their directory
//! remote   any cluster, through its client listeners: health, moves, maintenance, balancing
//! ```

mod local;
mod remote;

use crate::terminal::error::Result;
use crate::terminal::instant::format_iso;

/// Operate a cluster, or run one on this machine
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "\
The commands from `up` to `down` run brokers as background processes on this
machine. Their directory holds their data, their logs (node-1.log) and
cluster.json, which the other commands use to find them.

The commands from `health` on also work on any other cluster, with
--bootstrap-server. A change only shows its plan, unless you add --execute.

Examples:
  leat cluster up --nodes 3
  leat cluster kill 2
  leat cluster health
  leat cluster down
  leat cluster describe --bootstrap-server host-a:9092
  leat cluster decommission 4 --bootstrap-server host-a:9092 --execute")]
pub(crate) enum Command {
    #[command(flatten)]
    Local(local::Command),
    #[command(flatten)]
    Remote(Box<remote::Command>),
}

pub(crate) fn run(command: Command) -> Result<()> {
    match command {
        Command::Local(command) => local::run(command),
        Command::Remote(command) => remote::run(*command),
    }
}

pub(crate) fn format_size(bytes: u64) -> String {
    let (shift, name) = match bytes >> 10 {
        0..1024 => (10, "KiB"),
        1024..1_048_576 => (20, "MiB"),
        1_048_576..1_073_741_824 => (30, "GiB"),
        _ => (40, "TiB"),
    };
    format!("{:.1} {name}", bytes as f64 / (1_u64 << shift) as f64)
}

/// Formats a past time with its age: `2026-03-01T10:22:07.518Z (3 min ago)`.
fn format_since(since_ms: i64, now_ms: i64) -> String {
    let age = match now_ms.saturating_sub(since_ms).max(0) / 1000 {
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ ..7200 => format!("{} min", seconds / 60),
        seconds @ ..172_800 => format!("{} h", seconds / 3600),
        seconds => format!("{} days", seconds / 86_400),
    };
    format!("{} ({age} ago)", format_iso(since_ms))
}
