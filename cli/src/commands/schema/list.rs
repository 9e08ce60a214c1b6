//! `leat schema list`.

use leat_client::RegistryErrorCode;
use leat_client::schema_registry::{Deleted, SchemaRegistry, Version};
use serde_json::json;

use super::RegistryConnection;
use crate::terminal::error::Result;
use crate::terminal::output::Out;
use crate::terminal::table::{Cell, Table, TableOptions, number};

/// List the subjects with their latest versions, or all versions of one subject
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  leat schema list
  leat schema list orders-value --deleted
  leat schema list --json | jq -r .subject")]
pub(crate) struct Args {
    /// List the versions of this subject
    subject: Option<String>,

    /// Include what is soft-deleted
    #[arg(long)]
    deleted: bool,

    /// Write one JSON object for each row
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    table_options: TableOptions,

    #[command(flatten)]
    registry: RegistryConnection,
}

pub(crate) async fn run(args: Args) -> Result<()> {
    let registry = args.registry.connect().await?;
    let deleted = if args.deleted { Deleted::Include } else { Deleted::Exclude };
    let mut subjects = match &args.subject {
        Some(subject) => vec![subject.clone()],
        None => registry.subjects(deleted).await?,
    };
    subjects.sort_unstable();
    let (mut out, mut table) = (Out::stdout(), Table::list(&["subject", "version", "id", "type", "state"]));
    for subject in &subjects {
        let mut versions = match versions(&registry, subject, deleted).await {
            // It was deleted after it was listed.
            Err(error) if args.subject.is_none() && is_missing(&error) => continue,
            versions => versions?,
        };
        if args.subject.is_none() {
            versions =
                versions.into_iter().max_by_key(|&(version, is_deleted)| (!is_deleted, version)).into_iter().collect();
        }
        for (version, is_deleted) in versions {
            let found = registry.version(subject, Version::Number(version), Deleted::Include).await?;
            let (id, schema_type) = (found.id, found.definition.schema_type);
            if args.json {
                out.json(&json!({
                    "subject": subject, "version": version, "id": id, "type": schema_type, "deleted": is_deleted,
                }))?;
            }
            let state = Cell::new(if is_deleted { "deleted" } else { "active" });
            table.add_row([Cell::new(subject), number(version), number(id), Cell::new(schema_type), state]);
        }
    }
    if !args.json {
        out.table(table, args.table_options)?;
    }
    out.flush()
}

/// A subject's versions in ascending order, and whether each is soft-deleted.
pub(super) async fn versions(
    registry: &SchemaRegistry,
    subject: &str,
    deleted: Deleted,
) -> Result<Vec<(i32, bool)>, leat_client::Error> {
    let mut all = registry.versions(subject, deleted).await?;
    all.sort_unstable();
    let active = match deleted {
        Deleted::Include => match registry.versions(subject, Deleted::Exclude).await {
            Err(error) if is_missing(&error) => Vec::new(),
            active => active?,
        },
        _ => all.clone(),
    };
    Ok(all.into_iter().map(|version| (version, !active.contains(&version))).collect())
}

pub(super) fn is_missing(error: &leat_client::Error) -> bool {
    error.registry_code().is_some_and(RegistryErrorCode::is_not_found)
}
