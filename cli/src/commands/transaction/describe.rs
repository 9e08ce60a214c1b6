//! `leat transaction describe`.

use leat_client::TransactionDescription;
use serde_json::{Value, json};

use crate::session::Connection;
use crate::terminal::error::Result;
use crate::terminal::instant::format_iso;
use crate::terminal::output::Out;
use crate::terminal::table::{Cell, Table, TableOptions, escape_controls, number};

/// Show the state, the producer and the partitions of transactions
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  leat transaction describe billing-1")]
pub(crate) struct Args {
    /// The transactional ids
    #[arg(required = true)]
    ids: Vec<String>,

    /// Write one JSON object for each transaction
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    table_options: TableOptions,

    #[command(flatten)]
    connection: Connection,
}

pub(crate) async fn run(args: Args) -> Result<()> {
    let ids: Vec<&str> = args.ids.iter().map(String::as_str).collect();
    let results = args.connection.admin().await?.describe_transactions(&ids).await;
    let mut out = Out::stdout();
    for (i, result) in results.into_iter().enumerate() {
        if args.json {
            out.json(&to_json(&result?))?;
            continue;
        }
        if i > 0 {
            out.line("")?;
        }
        write(&result?, &mut out, args.table_options)?;
    }
    out.flush()
}

fn to_json(transaction: &TransactionDescription) -> Value {
    let partitions = transaction.partitions.iter().map(|it| json!({ "topic": &*it.topic, "partition": it.partition }));
    json!({
        "transactional_id": &*transaction.transactional_id,
        "state": &*transaction.state,
        "producer_id": transaction.producer_id,
        "producer_epoch": transaction.producer_epoch,
        "coordinator": transaction.coordinator,
        "timeout_ms": transaction.timeout.as_millis(),
        "started_at": transaction.started_at,
        "partitions": partitions.collect::<Vec<_>>(),
    })
}

fn write(transaction: &TransactionDescription, out: &mut Out, table_options: TableOptions) -> Result<()> {
    let TransactionDescription { state, producer_id, producer_epoch, coordinator, timeout, .. } = transaction;
    let id = escape_controls(&transaction.transactional_id);
    let started = transaction.started_at.map(|at| format!("  started {}", format_iso(at))).unwrap_or_default();
    out.line(format_args!("{id}  {state}{started}  timeout {timeout:?}"))?;
    out.line(format_args!("producer {producer_id}  epoch {producer_epoch}  coordinator {coordinator}"))?;
    if transaction.partitions.is_empty() {
        return Ok(());
    }
    let mut table = Table::list(&["topic", "partition"]);
    for partition in &transaction.partitions {
        table.add_row([Cell::new(&partition.topic), number(partition.partition)]);
    }
    out.line("")?;
    out.table(table, table_options)
}
