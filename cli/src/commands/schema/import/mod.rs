//! `leat schema import`: copies another registry, with its ids and versions.
//!
//! It reads both registries, plans the difference, and writes only if nothing conflicts. No state
//! is kept between runs: a second run plans what the first has left.

mod apply;
mod plan;
mod snapshot;

use std::path::PathBuf;

use serde_json::json;

use self::plan::Plan;
use self::snapshot::Snapshot;
use super::RegistryConnection;
use crate::registry;
use crate::terminal::error::{Context, Error, Result};
use crate::terminal::output::{Out, format_count};
use crate::terminal::report;

/// Copy another registry's schemas with their ids, so that existing records stay readable
#[derive(Debug, clap::Args)]
#[command(after_help = "\
It copies versions, references, soft-deleted versions and configurations, and
only reads the source. Nothing is written if an id or a version conflicts. Run
it again to resume after a failure, or to copy what the source has added.

Each subject is in the mode IMPORT while it is copied. Import before anything
else registers schemas here, because those take ids that the source may use.

Examples:
  leat schema import http://registry.example:8081 --dry-run
  leat schema import https://registry.example --source-config old.properties")]
pub(crate) struct Args {
    /// The URLs of the source, separated by commas. It does not get the cluster's credentials
    #[arg(value_name = "URL", required_unless_present = "source_config")]
    source: Option<String>,

    /// Read the source's properties from this file: basic.auth.user.info, bearer.auth.token, ssl.*
    #[arg(long, value_name = "FILE")]
    source_config: Option<PathBuf>,

    /// Do not copy compatibility levels and other configuration
    #[arg(long)]
    skip_configs: bool,

    /// Take the source's value of a setting that has another value here
    #[arg(long, conflicts_with = "skip_configs")]
    overwrite_configs: bool,

    /// Check for conflicts and count the changes, but write nothing
    #[arg(long)]
    dry_run: bool,

    /// Write a summary as one JSON object
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    registry: RegistryConnection,
}

pub(crate) async fn run(args: Args) -> Result<()> {
    let timeout = args.registry.connection.request_timeout();
    let source = registry::external(args.source.as_deref(), args.source_config.as_deref(), timeout)?;
    let target = args.registry.connect().await?;
    let snapshot = Snapshot::read(&source, args.skip_configs).await.context("reading the source")?;
    let plan = Plan::new(&snapshot, &source, &target, args.overwrite_configs).await?;
    if !plan.conflicts.is_empty() {
        plan.conflicts.iter().for_each(|conflict| report!("conflict: {conflict}"));
        let conflicts = format_count(plan.conflicts.len() as u64, "conflict");
        return Err(Error::Failed(format!("{conflicts}; nothing was imported")));
    }
    if !args.dry_run {
        apply::apply(&plan, &target)
            .await
            .inspect_err(|_| report!("the import is incomplete: run it again to resume"))?;
    }
    let (counts, mut out) = (plan.counts(), Out::stdout());
    let existing =
        snapshot.subjects.values().map(|subject| subject.versions.len() as u64).sum::<u64>() - counts.imported;
    if args.json {
        out.json(&json!({
            "subjects": snapshot.subjects.len(), "imported": counts.imported, "existing": existing,
            "soft_deleted": counts.deleted, "configs": counts.configs, "dry_run": args.dry_run,
        }))?;
    } else {
        out.line(format_args!(
            "{} {} and {}, with {}; the registry already had {}",
            if args.dry_run { "would import" } else { "imported" },
            format_count(counts.imported, "version"),
            format_count(counts.configs, "configuration"),
            format_count(counts.deleted, "soft deletion"),
            format_count(existing, "version"),
        ))?;
    }
    out.flush()
}
