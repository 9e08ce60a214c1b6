//! `leat backup`: restore points in the object store.

mod create;
mod delete;
mod describe;
pub(super) mod job;
mod list;
mod source;
mod verify;

use crate::logging;
use crate::session;
use crate::terminal::error::Result;

/// Take a restore point of a running cluster; list, verify and delete restore points
#[derive(Debug, clap::Args)]
#[command(
    args_conflicts_with_subcommands = true,
    after_help = "\
A restore point has all topics, offsets, schemas, users, settings and pipelines
at one instant. The brokers write it to the store that leat.remote.url names,
and upload only what is new. The backup continues if this command is stopped.

Examples:
  leat backup
  leat backup list
  leat backup verify --from s3://bucket/leat"
)]
pub(crate) struct Args {
    #[command(subcommand)]
    command: Option<Command>,

    #[command(flatten)]
    create: create::CreateArgs,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    List(list::Args),
    Describe(describe::Args),
    Verify(verify::Args),
    Delete(delete::Args),
}

pub(crate) fn run(args: Args) -> Result<()> {
    logging::start("warn", logging::Format::Text)?;
    session::block_on(async {
        match args.command {
            None => create::run(args.create).await,
            Some(Command::List(args)) => list::run(args).await,
            Some(Command::Describe(args)) => describe::run(args).await,
            Some(Command::Verify(args)) => verify::run(args).await,
            Some(Command::Delete(args)) => delete::run(args).await,
        }
    })
}
