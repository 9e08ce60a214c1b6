//! `leat cluster describe`.

use std::collections::BTreeMap;

use leat_client::Admin;
use leat_client::cluster_api::{BrokerMode, BrokerStatus, ClusterStatus, Disk, QuorumRole};
use serde_json::json;

use super::balance::describe_balancer;
use super::target::TargetOptions;
use crate::commands::cluster::format_size;
use crate::operation_error::convert;
use crate::terminal::error::Result;
use crate::terminal::output::{Out, format_count, format_thousands};
use crate::terminal::report;
use crate::terminal::table::{Table, TableOptions, number};

/// Show the brokers, the metadata quorum and the feature level
#[derive(Debug, clap::Args)]
#[command(after_help = "\
SIZE is that of the broker's replicas, and DISK the used share of its volume.
METADATA is its role in the metadata quorum, and LAG the number of metadata
entries that it is missing. A dash means that the value is not known.

Examples:
  leat cluster describe --bootstrap-server host-a:9092
  leat cluster describe --json | jq '.brokers[] | select(.alive | not) | .id'")]
pub(crate) struct Args {
    /// Write one JSON object
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    table_options: TableOptions,

    #[command(flatten)]
    target: TargetOptions,
}

pub(super) async fn run(args: Args) -> Result<()> {
    let admin = args.target.resolve()?.admin().await?;
    let status = admin.cluster_status(None).await.map_err(convert)?;
    let lags = if status.controller.is_some() { metadata_lags(&admin).await } else { BTreeMap::new() };
    let mut out = Out::stdout();
    if args.json {
        let mut described = json!(status);
        for (index, broker) in status.brokers.iter().enumerate() {
            described["brokers"][index]["metadata_lag"] = json!(lags.get(&broker.id));
        }
        out.json(&described)?;
    } else {
        out.paragraph(&summary(&status), args.table_options)?;
        out.line("")?;
        out.table(brokers_table(&status.brokers, &lags), args.table_options)?;
    }
    out.flush()
}

/// The number of committed metadata entries that each broker lacks, where the leader knows it.
async fn metadata_lags(admin: &Admin) -> BTreeMap<i32, i64> {
    match admin.describe_metadata_quorum().await {
        Ok(quorum) => {
            let lag = |end_offset: i64| quorum.high_watermark.saturating_sub(end_offset).max(0);
            let replicas = quorum.voters.iter().chain(&quorum.observers);
            replicas.filter_map(|replica| Some((replica.id, lag(replica.log_end_offset?)))).collect()
        }
        Err(error) => {
            report!("Warning: the lag of the metadata replicas is not known: {error}");
            BTreeMap::new()
        }
    }
}

fn summary(status: &ClusterStatus) -> String {
    let leader = match status.controller {
        Some(leader) => format!("broker {leader}"),
        None => format!("none, so this view of broker {} may be outdated", status.node_id),
    };
    let mut level = status.feature_level.to_string();
    if status.feature_level_max > status.feature_level {
        level += &format!("; all brokers support {}, see `leat cluster upgrade`", status.feature_level_max);
    }
    let moves = match status.move_count {
        0 => "none".to_owned(),
        count => format!("{}, {} to copy", format_count(count, "partition"), format_size(status.remaining_bytes)),
    };
    format!(
        "Cluster: {}\nMetadata leader: {leader}\nFeature level: {level}\n{}\nMoves: {moves}",
        status.cluster_id,
        describe_balancer(&status.balancer)
    )
}

fn brokers_table(brokers: &[BrokerStatus], lags: &BTreeMap<i32, i64>) -> Table {
    let header = [
        "broker", "state", "mode", "rack", "address", "replicas", "leaders", "size", "disk", "metadata", "lag",
        "version",
    ];
    let mut table = Table::list(&header).optional(&["version", "lag", "address", "disk", "rack"]);
    let or_dash = |value: Option<String>| value.unwrap_or_else(|| "-".to_owned());
    for broker in brokers {
        let mode = match broker.mode {
            BrokerMode::Active => "active",
            BrokerMode::Maintenance => "maintenance",
            BrokerMode::Decommissioning => "decommissioning",
            _ => "unknown",
        };
        let role = match broker.quorum_role {
            QuorumRole::Leader => "leader",
            QuorumRole::Voter => "voter",
            _ => "observer",
        };
        table.add_row(vec![
            number(broker.id),
            if broker.alive { "up" } else { "down" }.into(),
            mode.into(),
            or_dash(broker.rack.clone()).into(),
            broker.addresses.join(",").into(),
            number(format_thousands(broker.replicas)),
            number(format_thousands(broker.leaders)),
            number(or_dash(broker.bytes.map(format_size))),
            number(or_dash(broker.disk.and_then(format_usage))),
            role.into(),
            number(or_dash(lags.get(&broker.id).map(|lag| format_thousands(*lag)))),
            or_dash(broker.version.clone()).into(),
        ]);
    }
    table
}

fn format_usage(disk: Disk) -> Option<String> {
    let used = u128::from(disk.total_bytes.saturating_sub(disk.free_bytes));
    Some(format!("{}%", (used * 100).checked_div(disk.total_bytes.into())?))
}
