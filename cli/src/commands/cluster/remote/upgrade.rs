//! `leat cluster upgrade`.

use leat_client::cluster_api::Change;

use super::change::ChangeOptions;
use crate::terminal::error::Result;

/// Finish an upgrade by raising the feature level
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Run it once every broker runs the new release and you intend to keep it. A level
cannot be lowered, and releases that do not support it can no longer join.

Examples:
  leat cluster upgrade --bootstrap-server host-a:9092
  leat cluster upgrade --level 6 --execute")]
pub(crate) struct Args {
    /// The new level [default: the highest that all brokers support]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    level: Option<u32>,

    #[command(flatten)]
    options: ChangeOptions,
}

pub(super) async fn run(args: Args) -> Result<()> {
    args.options.run(Change::RaiseFeatureLevel { level: args.level }).await
}
