//! `leat cluster cancel`, `pin`, `unpin`, `replication-factor` and `elect-leaders`.

use leat_client::cluster_api::Change;

use super::change::ChangeOptions;
use super::non_negative;
use crate::terminal::error::Result;

/// The partitions that a change applies to.
#[derive(Debug, clap::Args)]
pub(super) struct Selection {
    /// The topic [default: all topics]
    pub(super) topic: Option<String>,

    /// Only these partitions
    #[arg(short, long, value_name = "N,...", requires = "topic", value_delimiter = ',', value_parser = non_negative())]
    pub(super) partition: Vec<i32>,
}

/// Return moving partitions to their previous brokers
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Moves that have finished are not undone. Balancing and decommissioning start
their moves again: stop them with `leat cluster balance off` and
`leat cluster decommission --cancel`.

Examples:
  leat cluster cancel
  leat cluster cancel orders --partition 0 --execute")]
pub(crate) struct Cancel {
    #[command(flatten)]
    selection: Selection,

    #[command(flatten)]
    options: ChangeOptions,
}

impl Cancel {
    pub(super) async fn run(self) -> Result<()> {
        let Selection { topic, partition: partitions } = self.selection;
        self.options.run(Change::CancelMoves { topic, partitions }).await
    }
}

/// Keep the balancer from moving partitions
#[derive(Debug, clap::Args)]
#[command(after_help = "\
A pinned partition still moves off a broker that is decommissioned or lost.

Example:
  leat cluster pin orders --execute")]
pub(crate) struct Pin {
    #[command(flatten)]
    selection: Selection,

    #[command(flatten)]
    options: ChangeOptions,
}

impl Pin {
    pub(super) async fn run(self) -> Result<()> {
        let Selection { topic, partition: partitions } = self.selection;
        self.options.run(Change::Pin { topic, partitions, pinned: true }).await
    }
}

/// Let the balancer move partitions again
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Moving a partition pins it, and so does creating it on given brokers.

Examples:
  leat cluster unpin
  leat cluster unpin orders --partition 0,1 --execute")]
pub(crate) struct Unpin {
    #[command(flatten)]
    selection: Selection,

    #[command(flatten)]
    options: ChangeOptions,
}

impl Unpin {
    pub(super) async fn run(self) -> Result<()> {
        let Selection { topic, partition: partitions } = self.selection;
        self.options.run(Change::Pin { topic, partitions, pinned: false }).await
    }
}

/// Change the number of replicas of a topic
#[derive(Debug, clap::Args)]
#[command(after_help = "\
The cluster chooses the brokers by rack and load. Writes need a majority of the
replicas, so two tolerate no more failures than one.

Examples:
  leat cluster replication-factor orders 3
  leat cluster replication-factor orders 3 --execute")]
pub(crate) struct ReplicationFactor {
    /// The topic
    topic: String,

    /// The new number of replicas of each partition
    #[arg(value_name = "COUNT", value_parser = clap::value_parser!(u16).range(1..))]
    replication_factor: u16,

    #[command(flatten)]
    options: ChangeOptions,
}

impl ReplicationFactor {
    pub(super) async fn run(self) -> Result<()> {
        let ReplicationFactor { topic, replication_factor, options } = self;
        options.run(Change::SetReplicationFactor { topic, replication_factor }).await
    }
}

/// Transfer leadership to the preferred leaders now
#[derive(Debug, clap::Args)]
#[command(after_help = "\
A partition's preferred leader is its first replica. Without this command, it
regains leadership 10 to 20 seconds after it is back in sync.

Examples:
  leat cluster elect-leaders
  leat cluster elect-leaders orders --execute")]
pub(crate) struct ElectLeaders {
    #[command(flatten)]
    selection: Selection,

    #[command(flatten)]
    options: ChangeOptions,
}

impl ElectLeaders {
    pub(super) async fn run(self) -> Result<()> {
        let Selection { topic, partition: partitions } = self.selection;
        self.options.run(Change::ElectLeaders { topic, partitions }).await
    }
}
