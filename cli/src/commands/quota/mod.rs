//! `leat quota`: manages client quotas.

mod add;
mod entity;
mod list;
mod remove;

use crate::logging;
use crate::session;
use crate::terminal::error::Result;

/// Add, list and remove client quotas
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "\
Examples:
  leat quota add --user ann producer_byte_rate=1048576
  leat quota list")]
pub(crate) enum Command {
    Add(add::Args),
    List(list::Args),
    Remove(remove::Args),
}

pub(crate) fn run(command: Command) -> Result<()> {
    logging::start("warn", logging::Format::Text)?;
    session::block_on(async {
        match command {
            Command::Add(args) => add::run(args).await,
            Command::List(args) => list::run(args).await,
            Command::Remove(args) => remove::run(args).await,
        }
    })
}
