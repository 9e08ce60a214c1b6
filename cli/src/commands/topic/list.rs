//! `leat topic list`.

use std::collections::HashSet;

use serde_json::json;

use super::auxiliary;
use crate::session::{Connection, WithConsumer};
use crate::terminal::error::Result;
use crate::terminal::output::{Out, format_count};
use crate::terminal::report;
use crate::terminal::table::{Cell, Table, TableOptions, number};

/// List topics
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  leat topic list\n  leat topic list --json | jq -r .name")]
pub(crate) struct Args {
    /// Also show internal topics, and the auxiliary topics of SQL pipelines
    #[arg(long)]
    internal: bool,

    /// Write one JSON object for each topic
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    table_options: TableOptions,

    #[command(flatten)]
    connection: Connection<WithConsumer>,
}

pub(crate) async fn run(args: Args) -> Result<()> {
    let admin = args.connection.admin().await?;
    let mut listed = admin.list_topics().await?;
    listed.retain(|topic| args.internal || !topic.internal);
    let names: Vec<&str> = listed.iter().map(|topic| &*topic.name).collect();
    let described = match names.is_empty() {
        true => Vec::new(),
        false => admin.describe_topics(&names).await?,
    };
    // Ignore topics that were deleted in the meantime.
    let described: Vec<_> = described.into_iter().flatten().collect();
    let hidden = match args.json || args.internal {
        true => HashSet::new(),
        false => auxiliary::hidden_topics(&args.connection, &described).await?,
    };
    let mut out = Out::stdout();
    let mut table = Table::list(&["topic", "partitions", "replicas"]).optional(&["replicas"]);
    for topic in described.iter().filter(|topic| !hidden.contains(&*topic.name)) {
        let replicas = topic.partitions.iter().map(|partition| partition.replicas.len()).max().unwrap_or(0);
        if args.json {
            out.json(&json!({
                "name": &*topic.name,
                "id": topic.id.to_string(),
                "partitions": topic.partitions.len(),
                "replication_factor": replicas,
                "internal": topic.internal,
            }))?;
        }
        table.add_row(vec![Cell::new(&topic.name), number(topic.partitions.len()), number(replicas)]);
    }
    if !args.json {
        out.table(table, args.table_options)?;
    }
    out.flush()?;
    if !hidden.is_empty() {
        report!(
            "Not shown: {} that SQL pipelines use. --internal shows all",
            format_count(hidden.len() as u64, "topic")
        );
    }
    Ok(())
}
