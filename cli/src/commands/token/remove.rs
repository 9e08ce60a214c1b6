//! `leat token remove`.

use serde_json::json;

use crate::retried;
use crate::session::Connection;
use crate::terminal::error::Result;
use crate::terminal::output::Out;

/// Expire delegation tokens immediately
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Clients can no longer authenticate with the token. Connections that already
authenticated with it stay open until its original expiry time.

Example:
  leat token remove 7c9e6679-7425-40de-944b-e07fc1f90ae7")]
pub(crate) struct Args {
    /// The token ids
    #[arg(required = true)]
    ids: Vec<String>,

    /// Write one JSON object for each token
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

pub(crate) async fn run(args: Args) -> Result<()> {
    let admin = args.connection.admin().await?;
    let mut out = Out::stdout();
    for id in &args.ids {
        let token = super::find(&admin, id).await?;
        retried::resolve_removal(admin.expire_delegation_token(&token).await, true)?;
        match args.json {
            true => out.json(&json!({ "id": id, "removed": true }))?,
            false => out.line(format_args!("{id} removed"))?,
        }
    }
    out.flush()
}
