//! `leat topic`: create, list, describe, alter, delete and recover topics.

mod alter;
mod auxiliary;
mod create;
mod delete;
mod describe;
mod lag;
mod list;
mod readers;
mod recover;
mod tiers;

use crate::logging;
use crate::session;
use crate::terminal::error::Result;

/// Create, list, describe, alter and delete topics
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "Examples:\n  leat topic create flights --partitions 4\n  leat topic list")]
pub(crate) enum Command {
    Create(create::Args),
    List(list::Args),
    Describe(describe::Args),
    Alter(alter::Args),
    Delete(delete::Args),
    Recover(recover::Args),
}

pub(crate) fn run(command: Command) -> Result<()> {
    logging::start("warn", logging::Format::Text)?;
    session::block_on(async {
        match command {
            Command::Create(args) => create::run(args).await,
            Command::List(args) => list::run(args).await,
            Command::Describe(args) => describe::run(args).await,
            Command::Alter(args) => alter::run(args).await,
            Command::Delete(args) => delete::run(args).await,
            Command::Recover(args) => recover::run(args).await,
        }
    })
}
