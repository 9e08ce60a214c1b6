//! `leat broker recover`.

use std::path::PathBuf;

use leat_broker::Survivor;
use serde_json::json;

use crate::logging;
use crate::terminal::error::{Error, Result};
use crate::terminal::instant;
use crate::terminal::output::{Out, format_count};
use crate::terminal::report;
use crate::terminal::table::{Table, TableOptions, number};

/// Create a new cluster from one broker's data, after a majority is permanently lost
#[derive(Debug, clap::Args)]
#[command(after_help = "\
This is the last resort. Without --execute, the command only shows the
partitions of a stopped broker. Run it on every surviving broker, then execute
it on the one with the highest EPOCH, and among those the highest END.
docs/guides/recovery.md explains what is lost and what to do next.

--restored does not create a cluster. Use it after restoring a disk snapshot,
which the broker cannot always distinguish from the original.

Examples:
  leat broker recover --data-dir data
  leat broker recover --data-dir data --execute")]
pub(crate) struct Args {
    /// The data directory of a stopped broker
    #[arg(short, long, value_name = "DIR")]
    data_dir: PathBuf,

    /// Create the new cluster. This cannot be undone
    #[arg(long)]
    execute: bool,

    /// Only mark the data as restored from a backup: the broker neither votes nor leads until it
    /// has caught up
    #[arg(long, conflicts_with_all = ["execute", "json"])]
    restored: bool,

    /// Write one JSON object for each partition
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    table_options: TableOptions,
}

pub(super) fn run(args: &Args) -> Result<()> {
    logging::start("warn", logging::Format::Text)?;
    if args.restored {
        Survivor::mark_restored(&args.data_dir).map_err(|error| Error::Failed(error.to_string()))?;
        report!("{} is marked as restored. Start the broker as before.", args.data_dir.display());
        return Ok(());
    }
    let survivor = if args.execute { Survivor::go_on_alone(&args.data_dir) } else { Survivor::look(&args.data_dir) };
    let survivor = survivor.map_err(|error| Error::Failed(error.to_string()))?;
    let mut out = Out::stdout();
    print_partitions(&mut out, &survivor, args)?;
    out.flush()?;
    let Survivor { node_id, cluster_id, partitions, .. } = &survivor;
    let missing = partitions.iter().filter(|partition| partition.log.is_none()).count() as u64;
    let missing = format_count(missing, "partition");
    if let Some(former_id) = survivor.tiered_cluster_id.as_ref().filter(|_| survivor.keeps_chunks) {
        report!(
            "Tiered partitions get back all uploaded records, and objects stay below the id {former_id}. None is \
             deleted until you run `leat cluster take-over-store`. Records that were deleted after the last upload \
             can reappear."
        );
    } else if let Some(former_id) = &survivor.tiered_cluster_id {
        let new_id = if args.execute { cluster_id.as_str() } else { "NEW_CLUSTER_ID" };
        report!(
            "Tiered records stay below the former cluster id. To read them, copy {former_id}/topics to \
             {new_id}/topics in the object store."
        );
    }
    crate::commands::restore::warn_of_reused_schema_ids(survivor.max_schema_id());
    if args.execute {
        report!(
            "node {node_id} is now the only member of cluster {cluster_id}. Start it as before; the other \
             brokers' data directories will be rejected. A group whose offset is past END can skip new records: \
             check `leat group describe` before you start producers."
        );
        return Ok(());
    }
    report!(
        "Nothing was changed. With --execute, node {node_id} becomes a new cluster with the data shown:\n- \
         Records that other brokers had beyond END are lost, including acknowledged ones. Without a local \
         log, and therefore starting empty: {missing}.\n- The records shown are retained, even if they were never \
         acknowledged.\n- The other brokers cannot rejoin with their data directories: their history \
         diverges."
    );
    Ok(())
}

fn print_partitions(out: &mut Out, survivor: &Survivor, args: &Args) -> Result<()> {
    let mut table = Table::list(&["topic", "partition", "nodes", "epoch", "end", "newest"]);
    let metadata = &survivor.metadata;
    if !args.json {
        out.line(format_args!(
            "node {} of cluster {}; its metadata log ends at entry {} of epoch {}",
            survivor.node_id, survivor.cluster_id, metadata.last_index, metadata.last_term
        ))?;
    }
    for partition in &survivor.partitions {
        let log = partition.log.as_ref();
        let newest = log.filter(|log| log.newest_ms >= 0).map(|log| instant::format_iso(log.newest_ms));
        if args.json {
            out.json(&json!({
                "topic": partition.topic, "partition": partition.partition, "nodes": partition.nodes,
                "epoch": log.map(|log| log.last_term), "end": log.map(|log| log.end_offset), "newest": newest,
            }))?;
            continue;
        }
        let or_dash = |value: Option<String>| value.unwrap_or_else(|| "-".to_owned());
        let nodes: Vec<String> = partition.nodes.iter().map(ToString::to_string).collect();
        table.add_row(vec![
            partition.topic.as_str().into(),
            number(partition.partition),
            nodes.join(",").into(),
            number(or_dash(log.map(|log| log.last_term.to_string()))),
            number(or_dash(log.map(|log| log.end_offset.to_string()))),
            or_dash(newest).into(),
        ]);
    }
    if args.json { Ok(()) } else { out.table(table, args.table_options) }
}
