//! `leat quota remove`.

use leat_client::{QuotaChange, QuotaFilter, QuotaMatch};
use serde_json::json;

use super::entity::EntityArgs;
use crate::session::Connection;
use crate::terminal::error::{Error, Result};
use crate::terminal::output::Out;

/// Remove quotas
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  leat quota remove --user ann
  leat quota remove producer_byte_rate --user ann")]
pub(crate) struct Args {
    /// The quotas to remove [default: all]
    #[arg(value_name = "QUOTA")]
    quotas: Vec<String>,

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
    let exact = entity
        .parts
        .iter()
        .map(|(kind, name)| (kind.clone(), name.clone().map_or(QuotaMatch::Default, QuotaMatch::Name)));
    let filter = QuotaFilter { parts: exact.collect(), strict: true };
    let current: Vec<_> =
        admin.describe_client_quotas(&filter).await?.into_iter().flat_map(|entry| entry.quotas).collect();
    let mut change = QuotaChange::of(entity.clone());
    for (name, _) in current
        .into_iter()
        .filter(|(name, _)| args.quotas.is_empty() || args.quotas.iter().any(|selected| **selected == **name))
    {
        change = change.remove(name);
    }
    if change.quotas.is_empty() {
        return Err(Error::NotFound(format!("{entity} has no such quota. `leat quota list` shows all quotas")));
    }
    let removed: Vec<_> = change.quotas.iter().map(|(name, _)| name.to_string()).collect();
    admin.alter_client_quotas(&[change], false).await?.into_iter().collect::<Result<(), _>>()?;
    let mut out = Out::stdout();
    match args.json {
        true => out.json(&json!({ "entity": entity.to_string(), "removed": removed }))?,
        false => out.line(format_args!("{} of {entity} removed", removed.join(", ")))?,
    }
    out.flush()
}
