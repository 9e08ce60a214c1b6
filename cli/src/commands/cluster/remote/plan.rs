//! Prints the plan of a change.

use leat_client::cluster_api::{BrokerPlan, Move, Plan};

use crate::commands::cluster::format_size;
use crate::terminal::error::Result;
use crate::terminal::output::{Out, format_count, format_thousands};
use crate::terminal::report;
use crate::terminal::table::{Table, TableOptions, number};

/// More rows would push the summary off the screen.
pub(super) const MOVE_ROWS_MAX: usize = 30;

pub(super) fn write(out: &mut Out, plan: &Plan, table_options: TableOptions) -> Result<()> {
    out.paragraph(&plan.summary, table_options)?;
    write_effect(out, plan, table_options)
}

/// Writes the moves, and the load of each broker before and after them.
pub(super) fn write_effect(out: &mut Out, plan: &Plan, table_options: TableOptions) -> Result<()> {
    if !plan.moves.is_empty() {
        out.line("")?;
        out.table(moves_table(&plan.moves), table_options)?;
    }
    if plan.move_count > 0 {
        let omitted = omitted_note(plan.moves.len(), plan.move_count);
        let moves = format_count(plan.move_count, "move");
        out.line(format_args!("{moves}, {} to copy{omitted}", format_size(plan.bytes)))?;
    }
    if !plan.brokers.is_empty() {
        out.line("")?;
        out.table(brokers_table(&plan.brokers), table_options)?;
    }
    Ok(())
}

pub(super) fn report_warnings(warnings: &[String]) {
    for warning in warnings {
        report!("Warning: {warning}");
    }
}

/// The end of a line of totals, which explains why a table of `listed` moves is incomplete.
pub(super) fn omitted_note(listed: usize, count: u64) -> String {
    match listed.min(MOVE_ROWS_MAX) {
        shown if shown < listed => format!("; {shown} are shown, --json lists {}", format_thousands(listed as u64)),
        shown if (shown as u64) < count => format!("; {shown} shown, of topics that you can describe"),
        _ => String::new(),
    }
}

/// Formats broker ids or partitions as options take them: `1,2,3`.
pub(super) fn format_ids(ids: &[i32]) -> String {
    ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}

fn moves_table(moves: &[Move]) -> Table {
    let mut table = Table::list(&["topic", "partition", "from", "to", "copies"]);
    for planned in moves.iter().take(MOVE_ROWS_MAX) {
        table.add_row(vec![
            planned.topic.as_str().into(),
            number(planned.partition),
            format_ids(&planned.from).into(),
            format_ids(&planned.to).into(),
            number(format_size(planned.bytes)),
        ]);
    }
    table
}

fn brokers_table(brokers: &[BrokerPlan]) -> Table {
    let change = |format: fn(u64) -> String, before: u64, after: u64| {
        let (before, after) = (format(before), format(after));
        number(if before == after { before } else { format!("{before} -> {after}") })
    };
    let mut table = Table::list(&["broker", "replicas", "leaders", "size"]);
    for broker in brokers {
        table.add_row([
            number(broker.id),
            change(format_thousands, broker.replicas_before, broker.replicas_after),
            change(format_thousands, broker.leaders_before, broker.leaders_after),
            change(format_size, broker.bytes_before, broker.bytes_after),
        ]);
    }
    table
}
