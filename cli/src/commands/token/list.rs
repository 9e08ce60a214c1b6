//! `leat token list`.

use serde_json::json;

use crate::session::Connection;
use crate::terminal::error::Result;
use crate::terminal::instant;
use crate::terminal::output::Out;
use crate::terminal::table::{Cell, Table, TableOptions};

/// List the delegation tokens that you are authorized to describe
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  leat token list\n  leat token list ann --json | jq -r .id")]
pub(crate) struct Args {
    /// Only the tokens that this user owns or can renew
    user: Option<String>,

    /// Write one JSON object for each token
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    table_options: TableOptions,

    #[command(flatten)]
    connection: Connection,
}

pub(crate) async fn run(args: Args) -> Result<()> {
    let admin = args.connection.admin().await?;
    let users: Vec<&str> = args.user.as_deref().into_iter().collect();
    let mut out = Out::stdout();
    let mut table = Table::list(&["token", "owner", "renewers", "expires", "lasts until"]);
    for token in admin.describe_delegation_tokens(&users).await? {
        let name = |principal: &str| principal.strip_prefix("User:").unwrap_or(principal).to_owned();
        let renewers: Vec<String> = token.renewers.iter().map(|renewer| name(renewer)).collect();
        let (owner, expires, max_expiry) =
            (name(&token.owner), instant::format_iso(token.expires_ms), instant::format_iso(token.max_ms));
        if args.json {
            let object = json!({ "id": &*token.id, "owner": owner, "renewers": renewers, "expires": expires, "max": max_expiry });
            out.json(&object)?;
        }
        table.add_row([&*token.id, &owner, &renewers.join(", "), &expires, &max_expiry].map(Cell::new));
    }
    if !args.json {
        out.table(table, args.table_options)?;
    }
    out.flush()
}
