//! `leat config broker`: the configuration of a running broker.

use leat_client::{ConfigOperation, ConfigResource, ConfigSource, ResourceKind};

use super::entries;
use crate::session::{Connection, key_value};
use crate::terminal::error::Result;
use crate::terminal::output::Out;
use crate::terminal::table::TableOptions;

/// Describe or alter the dynamic configs of a running broker
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Without an ID, --config and --unset change the cluster-wide default. A
per-broker value overrides that default. Only dynamic configs can be changed;
`leat config` marks them \"at once\".

Examples:
  leat config broker 0
  leat config broker 0 --all --json
  leat config broker --config log.retention.ms=86400000
  leat config broker 0 --unset log.retention.ms")]
pub(crate) struct Args {
    /// The broker's node.id [default: the cluster-wide defaults]
    id: Option<i32>,

    /// Show all configs, including those at their default
    #[arg(short, long)]
    all: bool,

    /// Set a dynamic config. Can be repeated
    #[arg(short, long, value_name = "KEY=VALUE", value_parser = key_value)]
    config: Vec<(String, String)>,

    /// Delete a dynamic config, so that its default applies again. Can be repeated
    #[arg(short, long, value_name = "KEY")]
    unset: Vec<String>,

    /// Only validate the change
    #[arg(long)]
    validate_only: bool,

    /// Write one JSON object for each config
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    table_options: TableOptions,

    #[command(flatten)]
    connection: Connection,
}

pub(super) async fn run(args: Args) -> Result<()> {
    let admin = args.connection.admin().await?;
    let resource = match args.id {
        Some(id) => ConfigResource::broker(id),
        None => ConfigResource { kind: ResourceKind::Broker, name: "".into() },
    };
    let set = args.config.iter().map(|(key, value)| (key.as_str().into(), ConfigOperation::Set(value.as_str().into())));
    let unset = args.unset.iter().map(|key| (key.as_str().into(), ConfigOperation::Delete));
    let changes: Vec<_> = set.chain(unset).collect();
    if !changes.is_empty() {
        return Ok(admin.incremental_alter_configs(&resource, &changes, args.validate_only).await?);
    }
    let mut shown = Vec::new();
    for described in admin.describe_configs(&[resource]).await? {
        shown.extend(described?);
    }
    shown.retain(|entry| args.all || entry.source != ConfigSource::Default);
    shown.sort_by(|a, b| a.name.cmp(&b.name));
    let mut out = Out::stdout();
    if args.json {
        shown.iter().try_for_each(|entry| out.json(&entries::json(entry)))?;
    } else {
        out.table(entries::table(&shown), args.table_options)?;
    }
    out.flush()
}
