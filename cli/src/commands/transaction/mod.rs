//! `leat transaction`: list, describe and abort transactions (KIP-664).

mod abort;
mod describe;
mod hanging;
mod list;

use crate::logging;
use crate::session;
use crate::terminal::error::Result;

/// List, describe and abort transactions
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "\
Examples:
  leat transaction list --state Ongoing
  leat transaction describe billing-1
  leat transaction abort billing-1 --execute")]
pub(crate) enum Command {
    List(list::Args),
    Describe(describe::Args),
    Abort(abort::Args),
}

pub(crate) fn run(command: Command) -> Result<()> {
    logging::start("warn", logging::Format::Text)?;
    session::block_on(async {
        match command {
            Command::List(args) => list::run(args).await,
            Command::Describe(args) => describe::run(args).await,
            Command::Abort(args) => abort::run(args).await,
        }
    })
}
