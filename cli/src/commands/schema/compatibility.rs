//! `leat schema compatibility`.

use clap::builder::PossibleValuesParser;
use leat_schema::CompatibilityLevel;
use serde_json::{Map, json};

use super::RegistryConnection;
use crate::terminal::error::Result;
use crate::terminal::output::Out;

/// Show or set the compatibility level of a subject, or the global level
#[derive(Debug, clap::Args)]
#[command(after_help = "\
BACKWARD: a new schema can read data of the latest version. FORWARD: the latest
version can read data of a new schema. FULL: both. With _TRANSITIVE, this holds
for all versions.

Examples:
  leat schema compatibility
  leat schema compatibility orders-value --set FULL_TRANSITIVE
  leat schema compatibility orders-value --reset")]
pub(crate) struct Args {
    /// The subject [default: the global level]
    subject: Option<String>,

    /// Set this level
    #[arg(long, value_name = "LEVEL", ignore_case = true, value_parser = PossibleValuesParser::new(CompatibilityLevel::ALL.map(CompatibilityLevel::name)))]
    set: Option<String>,

    /// Remove the subject's own configuration, so that the global level applies
    #[arg(long, requires = "subject", conflicts_with = "set")]
    reset: bool,

    /// Write one JSON object, which says whether the level is the global one
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    registry: RegistryConnection,
}

pub(crate) async fn run(args: Args) -> Result<()> {
    let (registry, subject) = (args.registry.connect().await?, args.subject.as_deref());
    if let Some(level) = &args.set {
        let config = Map::from_iter([("compatibility".to_owned(), level.to_uppercase().into())]);
        registry.set_config(subject, &config).await?;
    }
    if let Some(subject) = subject.filter(|_| args.reset) {
        registry.delete_config(subject).await?;
    }
    let (level, is_global) = match registry.config(subject).await?.remove("compatibility") {
        Some(level) => (level, subject.is_none()),
        None => (registry.config(None).await?.remove("compatibility").unwrap_or_default(), true),
    };
    let mut out = Out::stdout();
    match args.json {
        true => out.json(&json!({ "subject": subject, "compatibility": level, "global": is_global }))?,
        false => out.line(level.as_str().unwrap_or("unknown"))?,
    }
    out.flush()
}
