//! `leat restore --from`.

use std::path::{Path, PathBuf};
use std::sync::Mutex;

use leat_backup::restore::cluster::{Request, Stores, Summary};
use leat_broker::Config;
use leat_config::Address;

use super::Args;
use super::stores::StoreOptions;
use crate::cluster::{Cluster, DEFAULT_DIR};
use crate::commands::backup::job::report_omissions;
use crate::commands::config::BrokerConfigSources;
use crate::logging;
use crate::secure::shell_quote;
use crate::session::{block_on, blocking, key_value};
use crate::terminal::error::{Error, Result};
use crate::terminal::output::{Out, format_count};
use crate::terminal::progress::TaskProgress;
use crate::terminal::signals::Signals;
use crate::terminal::{instant, report};

#[derive(Debug, clap::Args)]
#[group(skip)]
#[command(next_help_heading = "A new cluster")]
pub(super) struct Options {
    #[command(flatten)]
    stores: StoreOptions,

    /// The data directory of the broker to restore [default: that of `leat broker`]
    #[arg(short, long, value_name = "DIR", conflicts_with_all = ["topic", "brokers"])]
    data_dir: Option<PathBuf>,

    /// Restore a cluster of this many brokers on this machine, for `leat cluster up`
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..=99), conflicts_with = "topic")]
    brokers: Option<u32>,

    /// With --brokers: the cluster directory [default: leat-cluster]
    #[arg(long, value_name = "DIR", requires = "brokers", conflicts_with_all = ["topic", "data_dir", "voters"])]
    dir: Option<PathBuf>,

    /// With --brokers: the first client port [default: free ports]
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..), requires = "brokers")]
    base_port: Option<u16>,

    /// With --brokers: require TLS and passwords, as `leat cluster up --secure` does
    #[arg(long, requires = "brokers")]
    secure: bool,

    /// For separate machines: the node id and peer address of every broker
    #[arg(long, value_name = "ID@HOST:PORT,...", value_parser = voter, value_delimiter = ',', conflicts_with_all = ["topic", "brokers"])]
    voters: Vec<(i32, String)>,

    /// With --voters: the rack of every broker [default: the racks that these node ids had]
    #[arg(long, value_name = "ID=RACK,...", value_parser = rack, value_delimiter = ',', requires = "voters", conflicts_with_all = ["topic", "brokers"])]
    racks: Vec<(i32, String)>,

    /// The id of the broker to restore (node.id)
    #[arg(long, value_name = "N", conflicts_with_all = ["topic", "brokers"])]
    node_id: Option<i32>,

    /// The id of the new cluster, which the store must not know yet [default: a random one]
    #[arg(long, value_name = "ID", allow_hyphen_values = true, conflicts_with = "topic")]
    cluster_id: Option<String>,

    /// The broker's configuration file, as for `leat broker --config` [env: LEAT_CONFIG]
    #[arg(long, value_name = "FILE", conflicts_with_all = ["topic", "brokers"])]
    broker_config: Option<PathBuf>,

    /// Set a broker config, such as leat.remote.options. Can be repeated
    #[arg(short, long, value_name = "KEY=VALUE", value_parser = key_value, conflicts_with = "topic")]
    set: Vec<(String, String)>,
}

fn voter(text: &str) -> Result<(i32, String), String> {
    let (id, address) = text.split_once('@').ok_or("write ID@HOST:PORT, such as 1@host-a:9093")?;
    let id = id.parse().ok().filter(|id| *id >= 0).ok_or("a node id is a number from 0")?;
    Ok((id, address.parse::<Address>().map_err(|error| error.to_string())?.to_string()))
}

fn rack(text: &str) -> Result<(i32, String), String> {
    let parsed = text.split_once('=').and_then(|(id, rack)| Some((id.parse().ok()?, rack.trim().to_owned())));
    parsed.filter(|(_, rack)| !rack.is_empty()).ok_or_else(|| "write ID=RACK, such as 1=eu-west-1a".to_owned())
}

pub(super) fn run(args: &Args) -> Result<()> {
    logging::start("warn", logging::Format::Text)?;
    let options = &args.cluster;
    let from_environment = std::env::var_os("LEAT_CONFIG").map(PathBuf::from).filter(|_| options.brokers.is_none());
    let mut sources = BrokerConfigSources {
        config: options.broker_config.clone().or(from_environment),
        data_dir: options.data_dir.clone(),
        node_id: options.node_id,
        set: options.set.clone(),
        ..BrokerConfigSources::default()
    };
    let stores = options.stores.open(&mut sources)?;
    let mut config = sources.load()?;
    config.derive_node_id().map_err(|error| Error::Usage(error.to_string()))?;
    let request = Request {
        source: args.source.clone(),
        point: args.point.clone(),
        cluster_id: options.cluster_id.clone(),
        replication_factor: args.replication_factor.map(|factor| factor.unsigned_abs().into()),
        racks: options.racks.iter().cloned().collect(),
        skips_lost: args.skip_lost,
        ..Request::default()
    };
    let (summary, mut command) = match options.brokers {
        Some(count) => restore_local_cluster(&stores, request, options, &config, count, &sources.set)?,
        None => restore_broker(&stores, request, options, &config, sources.config.as_deref())?,
    };
    match (summary.racks.get(&config.node_id), &config.broker_rack) {
        (Some(rack), None) => sources.set.push(("broker.rack".to_owned(), rack.clone())),
        (Some(assumed), Some(rack)) if assumed != rack => {
            report!("Warning: replicas were placed as if this broker were in rack {assumed}, not {rack}; see --racks.");
        }
        (None, rack) if options.voters.len() > 1 && (rack.is_some() || summary.had_racks) => {
            report!("Warning: replicas were placed without regard to racks; see --racks.");
        }
        _ => {}
    }
    for (key, value) in &sources.set {
        let is_sensitive = leat_config::secret_variable(key).is_some();
        command.extend(["--set".to_owned(), format!("{key}={}", if is_sensitive { "..." } else { value })]);
    }
    print(&summary, &command, options)
}

/// Restores one data directory. Also returns the command that starts its broker.
fn restore_broker(
    stores: &Stores,
    request: Request,
    options: &Options,
    config: &Config,
    config_file: Option<&Path>,
) -> Result<(Summary, Vec<String>)> {
    let (node_id, directory) = (config.node_id, config.log_dirs.first().cloned().unwrap_or_else(|| "leat-data".into()));
    if options.voters.is_empty() && config.leat_cluster.len() > 1 {
        return Err(Error::Usage("leat.cluster lists several brokers; give their node ids with --voters".to_owned()));
    }
    let standalone = || vec![(node_id, config.peer_address().map(|address| address.to_string()).unwrap_or_default())];
    let brokers = if options.voters.is_empty() { standalone() } else { options.voters.clone() };
    let mut command: Vec<String> = vec!["leat".into(), "broker".into()];
    let mut add = |option: &str, value: String| command.extend([option.to_owned(), value]);
    config_file.iter().for_each(|file| add("--config", file.display().to_string()));
    add("--data-dir", directory.display().to_string());
    options.node_id.iter().for_each(|id| add("--node-id", id.to_string()));
    if let Some((_, address)) = options.voters.iter().find(|(id, _)| *id == node_id) {
        if config.leat_peer_listen.is_none() {
            add("--peer-listen", address.clone());
        }
        add("--cluster", options.voters.iter().map(|(_, address)| address.as_str()).collect::<Vec<_>>().join(","));
    }
    Ok((restore(stores, config, Request { brokers, directories: vec![(node_id, directory)], ..request })?, command))
}

/// Restores all nodes of a local cluster. Also returns the command that starts them.
fn restore_local_cluster(
    stores: &Stores,
    mut request: Request,
    options: &Options,
    config: &Config,
    count: u32,
    sets: &[(String, String)],
) -> Result<(Summary, Vec<String>)> {
    let directory = options.dir.clone().unwrap_or_else(|| DEFAULT_DIR.into());
    // Before the nodes are listed, since `leat cluster up` would start them as an empty cluster.
    if !std::fs::read_dir(&directory).is_ok_and(|mut entries| entries.next().is_some()) {
        leat_backup::restore::cluster::check(&stores.source, &request, count).map_err(restore_error)?;
    }
    let (mut cluster, _) = Cluster::open_or_create(&directory, count as usize, options.base_port, options.secure)?;
    if cluster.state.nodes.len() != count as usize
        || cluster.state.secure != options.secure
        || cluster
            .state
            .nodes
            .iter()
            .any(|node| node.pid.is_some() && !is_restoring(&node.data_dir(&cluster.directory)))
    {
        let message = format!("{} has another cluster; give an empty directory with --dir", directory.display());
        return Err(Error::Failed(message));
    }
    for node in &cluster.state.nodes {
        let id = node.id.cast_signed();
        request.brokers.push((id, if count > 1 { format!("127.0.0.1:{}", node.ports.peers) } else { String::new() }));
        request.directories.push((id, node.data_dir(&cluster.directory)));
    }
    let restored = restore(stores, config, request)?;
    cluster.state.sets = sets.to_vec();
    cluster.save()?;
    Ok((restored, ["leat", "cluster", "up", "--dir", &directory.display().to_string()].map(str::to_owned).to_vec()))
}

fn is_restoring(data_dir: &Path) -> bool {
    let marker = leat_storage::restore_target::RestoreMarker::load(&leat_storage::Env::default(), data_dir);
    marker.is_ok_and(|marker| marker.is_some())
}

fn restore(stores: &Stores, config: &Config, request: Request) -> Result<Summary> {
    let (stores, config) = (stores.clone(), config.clone());
    block_on(async {
        let mut signals = Signals::catch()?;
        tokio::select! {
            result = blocking(move || restore_with_progress(&stores, &config, request)) => result?,
            _ = signals.next() => {
                report!("The restore is incomplete. Run the same command again to continue.");
                Err(Error::Interrupted)
            }
        }
    })
}

fn restore_with_progress(stores: &Stores, config: &Config, request: Request) -> Result<Summary> {
    let bar = Mutex::new(TaskProgress::default());
    let show = |done, total| {
        if let Ok(mut bar) = bar.lock() {
            bar.show(Some((done, total)), &format!("{} of {} MiB", done >> 20, total >> 20), None);
        }
    };
    leat_backup::restore::cluster::restore(stores, config, request, &show).map_err(restore_error)
}

fn restore_error(error: leat_backup::restore::Error) -> Error {
    match error {
        leat_backup::restore::Error::Invalid(message) => Error::Usage(message),
        leat_backup::restore::Error::NotFound(message) => Error::NotFound(message),
        error => Error::Failed(error.to_string()),
    }
}

fn report_losses(summary: &Summary) {
    report_omissions(&summary.omissions);
    super::warn_of_reused_schema_ids(summary.max_schema_id);
    for (topic, effect) in [
        ("__consumer_offsets", "groups may have earlier offsets, or none; check them before you start consumers"),
        ("__transaction_state", "a transaction that was being committed may be aborted in some of its partitions"),
    ] {
        if summary.omissions.iter().any(|omission| omission.topic == topic) {
            report!("Warning: {effect}.");
        }
    }
    if !summary.paused_connectors.is_empty() {
        let names = summary.paused_connectors.join(", ");
        report!(
            "These connectors are paused until you RESUME them: {names}. They need the former \
             leat.connector.secret.key, or their secrets again."
        );
    }
    if !summary.affected_pipelines.is_empty() {
        let names = summary.affected_pipelines.join(", ");
        report!(
            "Warning: these pipelines have lost input, state or results: {names}. Their results can be incomplete; \
             recreate those that SHOW PIPELINES reports as stopped."
        );
    }
}

fn print(summary: &Summary, command: &[String], options: &Options) -> Result<()> {
    let Summary { cluster_id, source, point, created_ms, topics, partitions, has_access_control, .. } = summary;
    let (topics, partitions) = (format_count(*topics as u64, "topic"), format_count(*partitions, "partition"));
    let created = instant::format_iso(*created_ms);
    report!("Restored point {point} of cluster {source}, taken at {created}: {topics}, {partitions}.");
    report_losses(summary);
    if !summary.expiring_topics.is_empty() {
        report!(
            "Warning: retention will delete expired records of {}. To keep them, start the brokers with --set \
             log.retention.check.interval.ms=86400000, and raise retention.ms of these topics.",
            summary.expiring_topics.join(", ")
        );
    }
    if *has_access_control && !options.secure {
        let remedy = match options.brokers {
            Some(_) => "restore with --secure instead",
            None => "start each broker with its former security settings",
        };
        report!(
            "Warning: the cluster has access control, whose settings are not in a restore point. Without them, a broker \
             refuses to start or admits everyone; {remedy}."
        );
    }
    match options.voters.len() > 1 {
        true => report!(
            "The new cluster is {cluster_id}. Once all its nodes are restored, start each with your listeners and \
             leat.peer.secret:"
        ),
        false => report!("The new cluster is {cluster_id}. Start it with:"),
    }
    let mut out = Out::stdout();
    out.line(command.iter().map(|word| shell_quote(word)).collect::<Vec<_>>().join(" "))?;
    out.flush()
}
