//! `leat schema show`.

use leat_client::schema_registry::{Deleted, SchemaType, Version};
use serde_json::json;

use super::RegistryConnection;
use crate::terminal::error::Result;
use crate::terminal::output::Out;
use crate::terminal::report;

/// Write a schema, by subject or by id
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Standard output has only the schema, so that it can be saved and registered.

Examples:
  leat schema show orders-value
  leat schema show orders-value --version 1 > order.avsc
  leat schema show --id 7 --json")]
pub(crate) struct Args {
    /// The subject
    #[arg(required_unless_present = "id")]
    subject: Option<String>,

    /// The version of the subject
    #[arg(short = 'v', long, value_name = "N", default_value = "latest", value_parser = super::version)]
    version: Version,

    /// Also find a version that is soft-deleted
    #[arg(long)]
    deleted: bool,

    /// Write the schema with this id
    #[arg(long, conflicts_with_all = ["subject", "version", "deleted"])]
    id: Option<i32>,

    /// Write one JSON object with the schema, its id, its type and its references
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    registry: RegistryConnection,
}

pub(crate) async fn run(args: Args) -> Result<()> {
    let registry = args.registry.connect().await?;
    let (mut description, schema) = match args.id {
        Some(id) => (json!({ "id": id }), registry.schema(id).await?),
        None => {
            let deleted = if args.deleted { Deleted::Include } else { Deleted::Exclude };
            let found = registry.version(&args.subject.unwrap_or_default(), args.version, deleted).await?;
            let (subject, version, id, guid) = (found.subject, found.version, found.id, found.guid);
            (json!({ "subject": subject, "version": version, "id": id, "guid": guid }), found.definition)
        }
    };
    let mut out = Out::stdout();
    if args.json {
        description["type"] = json!(schema.schema_type);
        description["references"] = json!(schema.references);
        description["metadata"] = json!(schema.metadata);
        description["schema"] = json!(schema.text);
        out.json(&description)?;
        return out.flush();
    }
    for reference in &schema.references {
        report!("note: it has --reference {}={}:{}", reference.name, reference.subject, reference.version);
    }
    // Parsing can round numbers, so a file gets the registry's own text.
    let is_indented = out.is_terminal() && schema.schema_type != SchemaType::Protobuf;
    match serde_json::from_str::<serde_json::Value>(&schema.text) {
        Ok(parsed) if is_indented && parsed.to_string().as_str() == schema.text => {
            out.line(format_args!("{parsed:#}"))?
        }
        _ => out.data_line(schema.text.trim_end())?,
    }
    out.flush()
}
