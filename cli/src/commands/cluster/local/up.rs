//! `leat cluster up`.

use std::net::Ipv4Addr;
use std::time::Instant;

use super::{Dir, forget_removed_nodes, status, wait_ready};
use crate::cluster::{Cluster, Node};
use crate::console_url::console_url;
use crate::session::{block_on, key_value};
use crate::terminal::error::{Error, Result};
use crate::terminal::output::Out;
use crate::terminal::report;
use crate::terminal::table::TableOptions;

/// Default size of a new cluster: it tolerates one failure.
const DEFAULT_NODES: u32 = 3;

/// Create a cluster, or start the nodes that are down
#[derive(Debug, clap::Args)]
#[command(after_help = "\
The first line of the output is the address for clients,
bootstrap=HOST:PORT,HOST:PORT. With three nodes or more,
default.replication.factor is 3 and min.insync.replicas is 2, unless you --set
them.

Examples:
  leat cluster up
  leat cluster up --secure
  leat cluster up --nodes 1 --dir try --base-port 9092 --set num.partitions=4
  leat cluster up --set 1:broker.rack=a --set 2:broker.rack=b
  leat cluster up --nodes 5     (adds two nodes to three)")]
pub(crate) struct Args {
    /// Number of nodes [default: 3]. For an existing cluster, adds nodes up to this number
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..=99))]
    nodes: Option<u32>,

    #[command(flatten)]
    dir: Dir,

    /// First client port of a new cluster. Peer ports are 100 higher, HTTP ports 200, and those for
    /// PostgreSQL clients 340 [default: free ports]
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    base_port: Option<u16>,

    /// Require TLS and password authentication in a new cluster. Creates certificates and an admin
    /// user in the cluster's `secure` directory
    #[arg(long)]
    secure: bool,

    /// Set a broker config on all nodes or on one, also for later starts. Can be repeated
    #[arg(short, long, value_name = "[NODE:]KEY=VALUE", value_parser = key_value)]
    set: Vec<(String, String)>,

    /// Write one JSON object for each node
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    table_options: TableOptions,
}

pub(super) fn run(args: &Args) -> Result<()> {
    let started = Instant::now();
    let nodes = args.nodes.unwrap_or(DEFAULT_NODES) as usize;
    let (mut cluster, is_new) = Cluster::open_or_create(&args.dir.dir, nodes, args.base_port, args.secure)?;
    if !is_new {
        forget_removed_nodes(&mut cluster)?;
        check_matches_existing_cluster(args, &cluster)?;
        if args.nodes.is_some() {
            cluster.grow(nodes)?;
        }
    }
    if args.secure && !cluster.state.secure {
        return Err(Error::Usage(
            "--secure applies only to a new cluster. docs/guides/security.md shows how to secure a running one, \
             node by node"
                .to_owned(),
        ));
    }
    for (key, value) in &args.set {
        cluster.state.check_override(key)?;
        cluster.state.sets.retain(|(existing_key, _)| existing_key != key);
        cluster.state.sets.push((key.clone(), value.clone()));
    }
    let secure = cluster.state.secure.then(|| cluster.prepare_security()).transpose()?;
    cluster.save()?;
    let down = cluster.state.nodes.iter().filter(|node| node.process(&cluster.directory).is_none());
    let mut down: Vec<_> = down.map(|node| node.id).collect();
    down.iter().try_for_each(|id| cluster.start(*id))?;
    // A node that was down during its decommissioning learns of it only now.
    while let Err(error) = wait_ready(&cluster, cluster.state.nodes.iter()) {
        if !forget_removed_nodes(&mut cluster)? {
            return Err(error);
        }
        down.retain(|id| cluster.node(*id).is_ok());
    }
    if down.len() < cluster.state.nodes.len() && !args.set.is_empty() {
        report!("Nodes that were running apply --set at their next start: `leat cluster restart`");
    }
    let mut out = Out::stdout();
    if !args.json {
        out.line(format_args!("bootstrap={}", cluster.bootstrap()))?;
    }
    status::write(&mut out, &cluster, args.json, args.table_options)?;
    if let Some((secure, mut access)) = secure.filter(|_| !args.json) {
        // The admin may have been removed, or have another password by now.
        access.problem = access.problem.or_else(|| block_on(cluster.admin()).err().map(|error| error.to_string()));
        if let Some(warning) = access.librdkafka_warning() {
            report!("Warning: {warning}");
        }
        match secure.example_commands(&access) {
            Ok(commands) => commands.iter().try_for_each(|command| out.line(command))?,
            Err(warning) => report!("Warning: {warning}"),
        }
    }
    out.flush()?;
    if let Some(node) = cluster.state.nodes.first() {
        report!("Console: {}", console_url((Ipv4Addr::LOCALHOST, node.ports.http).into()));
    }
    let user = if cluster.state.secure { "admin@" } else { "" };
    match cluster.state.nodes.iter().find_map(|node| node.postgres.as_ref()) {
        Some(address) => report!("SQL: psql postgresql://{user}{address}/leat"),
        None => report!("No node has a port for psql: use --set NODE:leat.postgres.listen=ADDRESS:PORT"),
    }
    report!("{} of {} started in {:.2} s", down.len(), cluster.state.nodes.len(), started.elapsed().as_secs_f64());
    Ok(())
}

/// Rejects options that conflict with the existing cluster.
fn check_matches_existing_cluster(args: &Args, cluster: &Cluster) -> Result<()> {
    let nodes = &cluster.state.nodes;
    if args.nodes.is_some_and(|count| (count as usize) < nodes.len()) {
        return Err(Error::Usage(format!(
            "--nodes: the cluster in {} already has {} nodes",
            cluster.directory.display(),
            nodes.len()
        )));
    }
    let base_port = nodes.first().map(Node::base_port);
    if args.base_port.is_some() && args.base_port != base_port {
        let base_port = base_port.unwrap_or_default();
        return Err(Error::Usage(format!(
            "--base-port: the cluster in {} already uses {base_port}",
            cluster.directory.display()
        )));
    }
    Ok(())
}
