//! `leat cluster maintenance` and `leat cluster decommission`.

use leat_client::cluster_api::Change;

use super::change::ChangeOptions;
use super::non_negative;
use crate::terminal::error::Result;

/// Take a broker out of service for a while
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "\
A broker in maintenance leads only partitions that no other broker can lead, and
keeps its replicas however long it is down. The mode survives restarts.

Examples:
  leat cluster maintenance start 2 --execute
  leat cluster maintenance end 2 --execute")]
pub(crate) enum Maintenance {
    /// Move leadership off a broker, and keep its replicas on it while it is down
    #[command(after_help = "\
With --execute, the command returns once the broker leads nothing that another
broker could lead. Outages that no waiting prevents, as of partitions with one
or two replicas, are only warnings.

Example:
  leat cluster maintenance start 2 --execute")]
    Start {
        /// The broker's node id
        #[arg(value_parser = non_negative())]
        broker: i32,

        /// Proceed even if another broker is in maintenance, or other replicas are not in sync
        #[arg(long)]
        force: bool,

        #[command(flatten)]
        options: ChangeOptions,
    },
    /// Return a broker to service
    #[command(after_help = "\
The broker regains its leaderships once it is in sync.

Example:
  leat cluster maintenance end 2 --execute")]
    End {
        /// The broker's node id
        #[arg(value_parser = non_negative())]
        broker: i32,

        #[command(flatten)]
        options: ChangeOptions,
    },
}

impl Maintenance {
    pub(super) async fn run(self) -> Result<()> {
        match self {
            Maintenance::Start { broker, force, options } => {
                options.run(Change::StartMaintenance { broker, force }).await
            }
            Maintenance::End { broker, options } => options.run(Change::EndMaintenance { broker }).await,
        }
    }
}

/// Move all replicas off a broker, and remove it from the cluster
#[derive(Debug, clap::Args)]
#[command(after_help = "\
The broker may be down. If it runs, it exits at the end. Its node id can never
be used again. Decommissioning continues if this command or a broker stops;
repeat the command to follow it again. For a node of `leat cluster up`, use
`leat cluster remove`, which also drops it from the cluster's directory.

Examples:
  leat cluster decommission 4
  leat cluster decommission 4 --execute
  leat cluster decommission 4 --cancel --execute")]
pub(crate) struct Decommission {
    /// The broker's node id
    #[arg(value_parser = non_negative())]
    broker: i32,

    /// Return the broker to service, and cancel the moves off it
    #[arg(long)]
    cancel: bool,

    /// Remove the replicas that no other broker can take, instead of failing
    #[arg(long, conflicts_with = "cancel")]
    allow_fewer_replicas: bool,

    #[command(flatten)]
    options: ChangeOptions,
}

impl Decommission {
    pub(super) async fn run(self) -> Result<()> {
        let Decommission { broker, cancel, allow_fewer_replicas, options } = self;
        let change = match cancel {
            true => Change::CancelDecommission { broker },
            false => Change::Decommission { broker, allow_fewer_replicas },
        };
        options.run(change).await
    }
}
