//! `leat cluster moves`.

use leat_client::cluster_api::ClusterStatus;
use serde_json::json;

use super::change::follow;
use super::goal::Goal;
use super::plan::{MOVE_ROWS_MAX, format_ids, omitted_note};
use super::target::TargetOptions;
use crate::commands::cluster::format_size;
use crate::operation_error::convert;
use crate::terminal::error::{Error, Result};
use crate::terminal::output::{Out, format_count};
use crate::terminal::table::{Table, TableOptions, number};

/// Show the progress of the partitions that are moving
#[derive(Debug, clap::Args)]
#[command(after_help = "\
--wait returns once nothing moves, also if a move was cancelled. To wait for the
success of a change, repeat its command.

Examples:
  leat cluster moves --bootstrap-server host-a:9092
  leat cluster moves orders --wait")]
pub(crate) struct Args {
    /// The topic [default: all topics]
    topic: Option<String>,

    /// Then wait until no partition is moving
    #[arg(long)]
    wait: bool,

    /// Write one JSON object
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    table_options: TableOptions,

    #[command(flatten)]
    target: TargetOptions,
}

pub(super) async fn run(args: Args) -> Result<()> {
    let target = args.target.resolve()?;
    let admin = target.admin().await?;
    let status = admin.cluster_status(args.topic.as_deref()).await.map_err(convert)?;
    match print(&args, &status) {
        Ok(()) | Err(Error::OutputClosed) if args.wait && status.move_count > 0 => {
            follow(&target, admin, &Goal::NoMoves(args.topic)).await
        }
        result => result,
    }
}

fn print(args: &Args, status: &ClusterStatus) -> Result<()> {
    let ClusterStatus { moves, move_count, remaining_bytes, .. } = status;
    let mut out = Out::stdout();
    if args.json {
        out.json(&json!({ "moves": moves, "move_count": move_count, "remaining_bytes": remaining_bytes }))?;
    } else if *move_count == 0 {
        out.line("No partition is moving.")?;
    } else {
        out.table(moves_table(status), args.table_options)?;
        let (count, omitted) = (format_count(*move_count, "move"), omitted_note(moves.len(), *move_count));
        let bytes = match moves.iter().any(|progress| progress.is_total_unknown) {
            true => "an unknown amount".to_owned(),
            false => format_size(*remaining_bytes),
        };
        out.line(format_args!("{count} left, {bytes} to copy{omitted}"))?;
        if moves.iter().any(|progress| progress.blocked_by.is_none() && !progress.cancelled) {
            out.line(
                "The moves share each broker's leader.replication.throttled.rate, which must exceed the write rate.",
            )?;
        }
    }
    out.flush()
}

fn moves_table(status: &ClusterStatus) -> Table {
    let mut moves: Vec<_> = status.moves.iter().collect();
    // Blocked moves come first, so that the limit on rows does not hide them.
    moves.sort_by_key(|progress| progress.blocked_by.is_none());
    let mut table = Table::list(&["topic", "partition", "from", "to", "copied", "total", "state"]);
    for progress in moves.into_iter().take(MOVE_ROWS_MAX) {
        let state = match (&progress.blocked_by, progress.cancelled) {
            (Some(reason), true) => format!("cancelled, blocked: {reason}"),
            (Some(reason), false) => format!("blocked: {reason}"),
            (None, true) => "cancelled".to_owned(),
            (None, false) => "copying".to_owned(),
        };
        table.add_row(vec![
            progress.topic.as_str().into(),
            number(progress.partition),
            format_ids(&progress.from).into(),
            format_ids(&progress.to).into(),
            number(format_size(progress.copied_bytes)),
            number(if progress.is_total_unknown { "unknown".to_owned() } else { format_size(progress.total_bytes) }),
            state.into(),
        ]);
    }
    table
}
