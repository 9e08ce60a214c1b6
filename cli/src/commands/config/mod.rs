//! `leat config`, and the configuration options that it shares with `leat broker`.

mod broker;
pub(crate) mod entries;

use std::path::PathBuf;

use leat_broker::Config;

use crate::logging;
use crate::session::{self, key_value};
use crate::terminal::error::{Error, Result};
use crate::terminal::output::Out;

/// Where a broker's configuration comes from: defaults, then a file, then the environment, then
/// these options.
#[derive(Clone, Debug, Default, clap::Args)]
#[command(next_help_heading = "Configuration")]
pub(crate) struct BrokerConfigSources {
    /// Read this file: TOML whose keys are Kafka's property names, or Kafka's own server.properties
    #[arg(long, value_name = "FILE", env = "LEAT_CONFIG")]
    pub(crate) config: Option<PathBuf>,

    /// The data directory (log.dirs)
    #[arg(short, long, value_name = "DIR")]
    pub(crate) data_dir: Option<PathBuf>,

    /// The address of the client listener (listeners). Port 0 picks a free port
    #[arg(short, long, value_name = "HOST:PORT")]
    pub(crate) listen: Option<String>,

    /// The HTTP address for SQL, metrics and health (leat.http.listen). Port 0 picks a free port,
    /// '' disables HTTP
    #[arg(long, value_name = "ADDRESS:PORT")]
    pub(crate) http_listen: Option<String>,

    /// The address for PostgreSQL clients, such as 127.0.0.1:9432 (leat.postgres.listen). Off by
    /// default
    #[arg(long, value_name = "ADDRESS:PORT")]
    pub(crate) postgres_listen: Option<String>,

    /// The id of this broker in its cluster (node.id)
    #[arg(long, value_name = "N")]
    pub(crate) node_id: Option<i32>,

    /// The address of the inter-broker listener (leat.peer.listen)
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) peer_listen: Option<String>,

    /// The peer addresses of all initial brokers, or of a running cluster to join (leat.cluster)
    #[arg(long, value_name = "HOST:PORT,...")]
    pub(crate) cluster: Option<String>,

    /// Set any broker config, overriding the file and the environment. Can be repeated
    #[arg(short, long, value_name = "KEY=VALUE", value_parser = key_value)]
    pub(crate) set: Vec<(String, String)>,
}

impl BrokerConfigSources {
    /// Loads and validates the configuration.
    pub(crate) fn load(&self) -> Result<Config> {
        self.load_with(Vec::new())
    }

    /// Like `load`, with extra values that override all others.
    pub(crate) fn load_with(&self, overrides: Vec<(String, String)>) -> Result<Config> {
        let mut settings = Vec::new();
        if let Some(path) = &self.data_dir {
            let path = path
                .to_str()
                .ok_or_else(|| Error::Usage(format!("--data-dir {}: the path must be UTF-8", path.display())))?;
            settings.push(("log.dirs".to_owned(), path.to_owned()));
        }
        if let Some(address) = &self.listen {
            let listener = if address.contains("://") { address.clone() } else { format!("PLAINTEXT://{address}") };
            settings.push(("listeners".to_owned(), listener));
        }
        if let Some(address) = &self.postgres_listen {
            settings.push(("leat.postgres.listen".to_owned(), address.clone()));
        }
        if let Some(address) = &self.http_listen {
            settings.push(("leat.http.listen".to_owned(), address.clone()));
        }
        settings.extend(self.node_id.map(|id| ("node.id".to_owned(), id.to_string())));
        let peer_options = [("leat.peer.listen", &self.peer_listen), ("leat.cluster", &self.cluster)];
        settings.extend(peer_options.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value.clone()?))));
        settings.extend(self.set.iter().cloned());
        settings.extend(overrides);
        let environment = std::env::vars_os()
            .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
            .filter(|(name, _)| name != logging::LOG_FILTER_ENV_VAR);
        Config::load(self.config.as_deref(), environment, &settings).map_err(|error| Error::Usage(error.to_string()))
    }
}

/// Show the effective configuration of a broker started with these options
#[derive(Debug, clap::Args)]
#[command(
    args_conflicts_with_subcommands = true,
    after_help = "\
The output is an equivalent TOML file that notes the source of each value.
`leat config broker` queries a running broker. `leat topic describe` shows the
configuration of a topic.

Examples:
  leat config > leat.toml
  leat config --config leat.toml --set log.retention.hours=24
  leat config --json | jq -r 'select(.source != \"default\") | .key'"
)]
pub(crate) struct Args {
    #[command(subcommand)]
    command: Option<Command>,

    #[command(flatten)]
    sources: BrokerConfigSources,

    /// Write one JSON object for each config
    #[arg(long)]
    json: bool,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    Broker(broker::Args),
}

pub(crate) fn run(args: Args) -> Result<()> {
    logging::start("warn", logging::Format::Text)?;
    if let Some(Command::Broker(args)) = args.command {
        return session::block_on(broker::run(args));
    }
    let config = args.sources.load()?;
    let mut out = Out::stdout();
    if args.json {
        for entry in config.entries() {
            out.json(&entry)?;
        }
    } else {
        out.line(config.render().trim_end())?;
    }
    out.flush()
}
