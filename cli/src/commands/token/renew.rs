//! `leat token renew`.

use serde_json::json;

use crate::session::Connection;
use crate::terminal::error::Result;
use crate::terminal::instant;
use crate::terminal::output::Out;

/// Renew a delegation token, extending its expiry time
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  leat token renew 7c9e6679-7425-40de-944b-e07fc1f90ae7")]
pub(crate) struct Args {
    /// The token id
    id: String,

    /// Write one JSON object
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

pub(crate) async fn run(args: Args) -> Result<()> {
    let admin = args.connection.admin().await?;
    let token = super::find(&admin, &args.id).await?;
    let expires = instant::format_iso(admin.renew_delegation_token(&token, None).await?);
    let mut out = Out::stdout();
    match args.json {
        true => out.json(&json!({ "id": args.id, "expires": expires }))?,
        false => out.line(format_args!("{} expires at {expires}", args.id))?,
    }
    out.flush()
}
