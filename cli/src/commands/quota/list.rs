//! `leat quota list`.

use serde_json::{Value, json};

use leat_client::{QuotaFilter, QuotaMatch};

use super::entity::EntityArgs;
use crate::session::Connection;
use crate::terminal::error::Result;
use crate::terminal::output::Out;
use crate::terminal::table::{Cell, Table, TableOptions, number};

/// List quotas
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  leat quota list\n  leat quota list --user ann --json")]
pub(crate) struct Args {
    /// Write one JSON object for each quota entity
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    table_options: TableOptions,

    #[command(flatten)]
    clients: EntityArgs,

    #[command(flatten)]
    connection: Connection,
}

pub(crate) async fn run(args: Args) -> Result<()> {
    let admin = args.connection.admin().await?;
    let parts = args.clients.entity().into_iter().flat_map(|entity| entity.parts);
    let parts = parts.map(|(kind, name)| (kind, name.map_or(QuotaMatch::Default, QuotaMatch::Name))).collect();
    let entities = admin.describe_client_quotas(&QuotaFilter { parts, strict: false }).await?;
    let mut out = Out::stdout();
    let mut table = Table::list(&["clients", "quota", "limit"]);
    for client in &entities {
        let entity = client.entity.to_string();
        if args.json {
            let quotas: serde_json::Map<String, Value> =
                client.quotas.iter().map(|(name, limit)| (name.to_string(), json!(limit))).collect();
            out.json(&json!({ "entity": entity, "quotas": quotas }))?;
        }
        for (name, limit) in &client.quotas {
            table.add_row([Cell::new(&entity), Cell::new(name), number(limit)]);
        }
    }
    if !args.json {
        out.table(table, args.table_options)?;
    }
    out.flush()
}
