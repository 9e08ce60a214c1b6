//! `leat schema register`.

use serde_json::json;

use super::RegistryConnection;
use super::file::SchemaFile;
use crate::terminal::error::Result;
use crate::terminal::output::Out;

/// Add a schema to a subject, unless the subject has it already
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  leat schema register orders-value order.avsc
  leat schema register money money.proto
  leat schema register bills-value bill.proto --reference money.proto=money:1
  echo '\"string\"' | leat schema register orders-key -")]
pub(crate) struct Args {
    /// The subject, such as TOPIC-value
    subject: String,

    #[command(flatten)]
    file: SchemaFile,

    /// Sort and qualify everything whose order or form has no meaning
    #[arg(long)]
    normalize: bool,

    /// Write the subject, version and id as one JSON object
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    registry: RegistryConnection,
}

pub(crate) async fn run(args: Args) -> Result<()> {
    let schema = args.file.read()?;
    let registry = args.registry.connect().await?;
    let (subject, schema) = (&args.subject, args.file.resolve(schema, &registry).await?);
    let id = registry.register(subject, &schema, args.normalize).await?;
    // The schema is registered even if the user is not authorized to read the subject.
    let version = registry.lookup(subject, &schema, args.normalize).await.ok().map(|found| found.version);
    let mut out = Out::stdout();
    match version {
        _ if args.json => out.json(&json!({ "subject": subject, "version": version, "id": id }))?,
        Some(version) => out.line(format_args!("{subject} version {version} has schema id {id}"))?,
        None => out.line(format_args!("{subject} has schema id {id}"))?,
    }
    out.flush()
}
