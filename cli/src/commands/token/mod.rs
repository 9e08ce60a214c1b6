//! `leat token`: delegation tokens, which let programs authenticate as a user without the user's
//! password.

mod add;
mod list;
mod remove;
mod renew;

use leat_client::{Admin, DelegationToken};

use crate::logging;
use crate::session;
use crate::terminal::error::{Error, Result};

/// Create, list, renew and expire delegation tokens, which let clients authenticate as you
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "\
All brokers need the same delegation.token.secret.key.

Examples:
  leat token add --write job.properties
  leat token list")]
pub(crate) enum Command {
    Add(add::Args),
    List(list::Args),
    Renew(renew::Args),
    Remove(remove::Args),
}

pub(crate) fn run(command: Command) -> Result<()> {
    logging::start("warn", logging::Format::Text)?;
    session::block_on(async {
        match command {
            Command::Add(args) => add::run(args).await,
            Command::List(args) => list::run(args).await,
            Command::Renew(args) => renew::run(args).await,
            Command::Remove(args) => remove::run(args).await,
        }
    })
}

/// Looks up a token by its id.
async fn find(admin: &Admin, id: &str) -> Result<DelegationToken> {
    let matching = admin.describe_delegation_tokens(&[]).await?.into_iter().find(|token| *token.id == *id);
    matching.ok_or_else(|| {
        Error::NotFound(format!("there is no delegation token {id}. `leat token list` shows the tokens visible to you"))
    })
}
