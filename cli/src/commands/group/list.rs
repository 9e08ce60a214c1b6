//! `leat group list`.

use serde_json::json;

use crate::session::Connection;
use crate::terminal::error::Result;
use crate::terminal::output::Out;
use crate::terminal::table::{Cell, Table, TableOptions};

/// List groups
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  leat group list
  leat group list --json | jq -r 'select(.state == \"Empty\").group'")]
pub(crate) struct Args {
    /// Write one JSON object for each group
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    table_options: TableOptions,

    #[command(flatten)]
    connection: Connection,
}

pub(crate) async fn run(args: Args) -> Result<()> {
    let groups = args.connection.admin().await?.list_groups().await?;
    let mut out = Out::stdout();
    let mut table = Table::list(&["group", "state", "type", "protocol"]).optional(&["protocol", "type"]);
    for group in &groups {
        if args.json {
            out.json(&json!({
                "group": &*group.group,
                "state": group.state.as_deref(),
                "type": group.group_type.as_deref(),
                "protocol_type": &*group.protocol_type,
            }))?;
        }
        let or_dash = |text: Option<&str>| Cell::new(text.filter(|text| !text.is_empty()).unwrap_or("-"));
        table.add_row([
            Cell::new(&group.group),
            or_dash(group.state.as_deref()),
            or_dash(group.group_type.as_deref()),
            or_dash(Some(&group.protocol_type)),
        ]);
    }
    if !args.json {
        out.table(table, args.table_options)?;
    }
    out.flush()
}
