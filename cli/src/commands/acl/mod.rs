//! `leat acl`: manages access control lists (ACLs).

mod add;
mod list;
mod remove;
mod rule;

use crate::logging;
use crate::session;
use crate::terminal::error::Result;

/// Add, list and remove access control lists (ACLs)
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "\
Without an ACL, only super users have access (super.users).

Examples:
  leat acl add ann --allow read --topic flights --group report
  leat acl list ann")]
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
