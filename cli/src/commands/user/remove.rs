//! `leat user remove`.

use leat_client::ScramChange;
use serde_json::json;

use crate::retried;
use crate::session::Connection;
use crate::terminal::error::{Error, Result};
use crate::terminal::output::Out;

/// Delete users' SCRAM credentials and delegation tokens
#[derive(Debug, clap::Args)]
#[command(after_help = "\
New connections with the user's password or delegation tokens fail at once.
Open connections and the user's pipelines continue: `leat acl remove ann` stops
those at once, and keeps a later user of that name from inheriting the ACLs.

Examples:
  leat user remove ann
  leat user remove ann bob")]
pub(crate) struct Args {
    /// The users to remove
    #[arg(required = true)]
    users: Vec<String>,

    /// Write one JSON object for each user
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

pub(crate) async fn run(args: Args) -> Result<()> {
    let admin = args.connection.admin().await?;
    let (mut out, mut failures) = (Out::stdout(), Vec::new());
    for user in &args.users {
        let described = admin.describe_scram_credentials(&[user]).await?.pop();
        let Some((_, Ok(credentials))) = described else {
            failures.push(Error::NotFound(format!("there is no user {user}. `leat user list` shows all users")));
            continue;
        };
        for credential in credentials {
            let change = ScramChange::delete(user.as_str(), credential.mechanism);
            let removed: Result<(), _> = admin.alter_scram_credentials(&[change]).await?.into_iter().collect();
            retried::resolve_removal(removed, true)?;
        }
        match args.json {
            true => out.json(&json!({ "user": user, "removed": true }))?,
            false => out.line(format_args!("{user} removed"))?,
        }
    }
    out.flush()?;
    Error::all(failures)
}
