//! `leat schema check`.

use leat_client::schema_registry::{Deleted, SchemaRegistry, Version};
use serde_json::json;

use super::RegistryConnection;
use super::file::SchemaFile;
use super::list::{self, is_missing};
use crate::terminal::error::{Error, Result};
use crate::terminal::output::Out;

/// Check whether a schema is compatible with a subject, without registering it
#[derive(Debug, clap::Args)]
#[command(after_help = "\
The exit code is 0 if the schema is compatible, 1 if it is incompatible or
invalid, and 4 if the subject has no versions. Incompatible fields are listed.

Examples:
  leat schema check orders-value order.avsc
  leat schema check orders-value order.avsc --version 1 --json")]
pub(crate) struct Args {
    /// The subject
    subject: String,

    #[command(flatten)]
    file: SchemaFile,

    /// Check against this version only [default: those that the compatibility level requires]
    #[arg(short = 'v', long, value_name = "N", value_parser = super::version)]
    version: Option<Version>,

    /// Succeed if the subject has no versions to compare the schema with
    #[arg(long)]
    allow_new: bool,

    /// Write the result as one JSON object
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    registry: RegistryConnection,
}

pub(crate) async fn run(args: Args) -> Result<()> {
    let schema = args.file.read()?;
    let registry = args.registry.connect().await?;
    let (subject, schema) = (&args.subject, args.file.resolve(schema, &registry).await?);
    let messages = registry.incompatibilities(subject, &schema, args.version).await?;
    let is_new = !has_versions(&registry, subject).await?;
    if is_new && messages.is_empty() && !args.allow_new {
        let similar = format!("{subject}-value");
        let remedy = match has_versions(&registry, &similar).await {
            Ok(true) => format!("Did you mean {similar}?"),
            _ => "If the subject is new, pass --allow-new".to_owned(),
        };
        return Err(Error::NotFound(format!("{subject} has no versions, so nothing was compared. {remedy}")));
    }
    let mut out = Out::stdout();
    let written = match messages.as_slice() {
        _ if args.json => out.json(
            &json!({ "subject": subject, "compatible": messages.is_empty(), "new": is_new, "messages": messages }),
        ),
        [] if is_new => out.line(format_args!("the schema is valid; {subject} has no versions to compare it with")),
        [] => out.line(format_args!("the schema is compatible with {subject}")),
        messages => messages.iter().try_for_each(|message| out.line(message)),
    };
    let written = written.and_then(|()| out.flush());
    // A closed output must not turn an incompatibility into the exit code 0.
    if messages.is_empty() { written } else { Err(Error::Failed(format!("the schema is incompatible with {subject}"))) }
}

async fn has_versions(registry: &SchemaRegistry, subject: &str) -> Result<bool> {
    match list::versions(registry, subject, Deleted::Exclude).await {
        Err(error) if is_missing(&error) => Ok(false),
        versions => Ok(!versions?.is_empty()),
    }
}
