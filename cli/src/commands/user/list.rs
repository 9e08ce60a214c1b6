//! `leat user list`.

use leat_client::ScramMechanism;
use serde_json::json;

use crate::session::Connection;
use crate::terminal::error::{Error, Result};
use crate::terminal::output::Out;
use crate::terminal::table::{Cell, Table, TableOptions};

/// List users and their SCRAM mechanisms
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  leat user list\n  leat user list --json | jq -r .user")]
pub(crate) struct Args {
    /// Write one JSON object for each user
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    table_options: TableOptions,

    #[command(flatten)]
    connection: Connection,
}

pub(crate) async fn run(args: Args) -> Result<()> {
    let admin = args.connection.admin().await?;
    let users = admin.describe_scram_credentials(&[]).await?;
    let (mut out, mut failures) = (Out::stdout(), Vec::new());
    let mut table = Table::list(&["user", "mechanisms"]);
    for (user, credentials) in users {
        let mut mechanisms: Vec<&str> = match credentials {
            Ok(credentials) => credentials.iter().map(|credential| mechanism_name(credential.mechanism)).collect(),
            Err(error) => {
                failures.push(Error::from(error));
                continue;
            }
        };
        mechanisms.sort_unstable();
        if args.json {
            out.json(&json!({ "user": &*user, "mechanisms": mechanisms }))?;
        }
        table.add_row([Cell::new(&user), Cell::new(mechanisms.join(", "))]);
    }
    if !args.json {
        out.table(table, args.table_options)?;
    }
    out.flush()?;
    Error::all(failures)
}

fn mechanism_name(mechanism: ScramMechanism) -> &'static str {
    match mechanism {
        ScramMechanism::Sha256 => "SCRAM-SHA-256",
        ScramMechanism::Sha512 => "SCRAM-SHA-512",
        _ => "unknown",
    }
}
