//! `leat schema mode`.

use serde_json::json;

use super::RegistryConnection;
use crate::terminal::error::Result;
use crate::terminal::output::Out;

/// Show or set the mode of a subject, or the global mode
#[derive(Debug, clap::Args)]
#[command(after_help = "\
READONLY rejects changes. IMPORT accepts only schemas that bring their own id;
`leat schema import` sets it by itself.

Examples:
  leat schema mode
  leat schema mode orders-value --set READONLY
  leat schema mode orders-value --reset")]
pub(crate) struct Args {
    /// The subject [default: the global mode]
    subject: Option<String>,

    /// Set this mode
    #[arg(long, value_name = "MODE", ignore_case = true, value_parser = ["READWRITE", "READONLY", "READONLY_OVERRIDE", "IMPORT"])]
    set: Option<String>,

    /// Set IMPORT even if there are schemas
    #[arg(long, requires = "set")]
    force: bool,

    /// Remove the subject's own mode, so that the global mode applies
    #[arg(long, requires = "subject", conflicts_with = "set")]
    reset: bool,

    /// Write one JSON object, which says whether the mode is the global one
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    registry: RegistryConnection,
}

pub(crate) async fn run(args: Args) -> Result<()> {
    let (registry, subject) = (args.registry.connect().await?, args.subject.as_deref());
    if let Some(mode) = &args.set {
        registry.set_mode(subject, &mode.to_uppercase(), args.force).await?;
    }
    if let Some(subject) = subject.filter(|_| args.reset) {
        registry.delete_mode(subject).await?;
    }
    let (mode, is_global) = match registry.mode(subject).await? {
        Some(mode) => (Some(mode), subject.is_none()),
        None => (registry.mode(None).await?, true),
    };
    let mut out = Out::stdout();
    match args.json {
        true => out.json(&json!({ "subject": subject, "mode": mode, "global": is_global }))?,
        false => out.line(mode.as_deref().unwrap_or("unknown"))?,
    }
    out.flush()
}
