//! `leat cluster voters`.

use leat_client::cluster_api::Change;

use super::change::ChangeOptions;
use super::non_negative;
use crate::terminal::error::Result;

/// Choose the brokers that vote on the metadata
#[derive(Debug, clap::Args)]
#[command(after_help = "\
By default, the cluster chooses up to five voters, spread over the racks.
`leat cluster describe` shows them. Voters that you choose are pinned until one
of them is removed from the cluster. A lost one is replaced until it returns.

Examples:
  leat cluster voters 1,4,7 --execute
  leat cluster voters --auto --execute")]
pub(crate) struct Args {
    /// The node ids of one, three or five brokers
    #[arg(value_delimiter = ',', value_parser = non_negative(), required_unless_present = "auto")]
    brokers: Vec<i32>,

    /// Let the cluster choose
    #[arg(long, conflicts_with = "brokers")]
    auto: bool,

    #[command(flatten)]
    options: ChangeOptions,
}

pub(super) async fn run(args: Args) -> Result<()> {
    args.options.run(Change::SetVoters { brokers: if args.auto { Vec::new() } else { args.brokers } }).await
}
