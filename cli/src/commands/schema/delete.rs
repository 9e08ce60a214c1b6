//! `leat schema delete`.

use leat_client::RegistryErrorCode;
use serde_json::json;

use super::{RegistryConnection, join_versions};
use crate::terminal::error::Result;
use crate::terminal::output::Out;

/// Delete a subject, or one of its versions
#[derive(Debug, clap::Args)]
#[command(after_help = "\
After a soft deletion, the default, records with the schema can still be read.
After --permanent they cannot, unless another subject has the same schema.

Examples:
  leat schema delete orders-value --version 2
  leat schema delete orders-value --permanent")]
pub(crate) struct Args {
    /// The subject
    subject: String,

    /// Delete only this version
    #[arg(short = 'v', long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    version: Option<i32>,

    /// Delete permanently, whether or not it is soft-deleted
    #[arg(long)]
    permanent: bool,

    /// Write the deleted versions as one JSON object
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    registry: RegistryConnection,
}

pub(crate) async fn run(args: Args) -> Result<()> {
    let (registry, subject) = (args.registry.connect().await?, &args.subject);
    let delete = async |permanent| match args.version {
        Some(version) => registry.delete_version(subject, version, permanent).await.map(|()| vec![version]),
        None => registry.delete_subject(subject, permanent).await,
    };
    // A registry permanently deletes only what is soft-deleted.
    let versions = match delete(false).await {
        Ok(_) if args.permanent => delete(true).await?,
        Err(error) if args.permanent && error.registry_code().is_some_and(RegistryErrorCode::is_not_found) => {
            delete(true).await?
        }
        versions => versions?,
    };
    let mut out = Out::stdout();
    if args.json {
        out.json(&json!({ "subject": subject, "versions": versions, "permanent": args.permanent }))?;
    } else {
        let noun = if versions.len() == 1 { "version" } else { "versions" };
        let outcome = if args.permanent { "permanently deleted" } else { "soft-deleted" };
        out.line(format_args!("{subject} {noun} {} {outcome}", join_versions(&versions)))?;
    }
    out.flush()
}
