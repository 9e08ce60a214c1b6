//! `leat user`: manages users and their SCRAM credentials.

mod add;
mod list;
mod remove;

use crate::logging;
use crate::session;
use crate::terminal::error::Result;

/// Add, list and remove users who authenticate with a password
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "\
Examples:
  leat user add ann --write ann.properties
  leat user list")]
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
