//! `leat quota add`.

use leat_client::QuotaChange;
use serde_json::json;

use super::entity::EntityArgs;
use crate::session::Connection;
use crate::terminal::error::Result;
use crate::terminal::output::Out;

/// Set quotas for clients
#[derive(Debug, clap::Args)]
#[command(after_help = "\
producer_byte_rate       bytes produced per second
consumer_byte_rate       bytes fetched per second
request_percentage       percentage of broker thread time
controller_mutation_rate partitions created or deleted per second
connection_creation_rate new connections per second, for --ip only

A client that exceeds a quota is throttled. Each broker enforces quotas on its
own traffic.

Examples:
  leat quota add --user ann producer_byte_rate=1048576
  leat quota add producer_byte_rate=1e6 consumer_byte_rate=5e6 --user
  leat quota add --user ann --client-id report request_percentage=25")]
pub(crate) struct Args {
    /// The quotas to set; the entity's other quotas are unchanged
    #[arg(required = true, value_name = "QUOTA=NUMBER", value_parser = limit)]
    quotas: Vec<(String, f64)>,

    /// Only validate the quotas
    #[arg(long)]
    validate_only: bool,

    /// Write one JSON object
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    clients: EntityArgs,

    #[command(flatten)]
    connection: Connection,
}

pub(crate) async fn run(args: Args) -> Result<()> {
    let entity = args.clients.required_entity()?;
    let admin = args.connection.admin().await?;
    let change = QuotaChange::of(entity.clone());
    let change = args.quotas.iter().fold(change, |change, (name, limit)| change.set(name.as_str(), *limit));
    admin.alter_client_quotas(&[change], args.validate_only).await?.into_iter().collect::<Result<(), _>>()?;
    let mut out = Out::stdout();
    if args.json {
        out.json(&json!({ "entity": entity.to_string(), "added": !args.validate_only }))?;
    } else if !args.validate_only {
        out.line(format_args!("quotas of {entity} changed"))?;
    }
    out.flush()
}

fn limit(text: &str) -> Result<(String, f64), String> {
    let invalid = || format!("`{text}` is not QUOTA=NUMBER, such as producer_byte_rate=1048576");
    let (name, limit) = text.split_once('=').ok_or_else(invalid)?;
    let limit = limit.parse().ok().filter(|limit: &f64| limit.is_finite() && *limit >= 0.0).ok_or_else(invalid)?;
    Ok((name.to_owned(), limit))
}
