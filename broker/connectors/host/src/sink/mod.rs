//! Runs the driver of a sink, and beside it stores its progress and reports its lag.

mod backlog;
mod cut;
mod input;
mod progress;
mod reinsertions;
mod rejections;
mod replay;
mod rows;
mod superseded;
mod writers;
mod written_keys;

use std::time::Duration;

use leat_client::OffsetReset;
use leat_connector_api::descriptors::{Descriptor, Role};
use leat_connector_api::{Result, Sink, Table};
use leat_metadata::Connector;
use leat_values::value::Value;

pub(crate) use self::backlog::monitor_backlog;
use self::input::Input;
use self::progress::Progress;
use self::rows::RowDecoder;
use crate::state::StateLog;
use crate::task::Task;

const MONITOR_INTERVAL: Duration = Duration::from_secs(1);
const POLL_RECORDS_MAX: usize = 10_000;

/// Runs until the driver returns or `stop` completes, and then stores the last positions.
pub(crate) async fn run(
    task: &Task,
    driver: &dyn Sink,
    connector: &Connector,
    table: &Table,
    log: &mut StateLog<'_>,
    stop: impl Future<Output = ()>,
) -> Result<()> {
    let decoder = RowDecoder::new(&task.pipelines, table, &task.definition(connector)?)?;
    let rows_max = task.buffer_bytes() / (size_of::<Value>() * table.columns.len().max(1));
    let consumer = task.consumer(OffsetReset::None, rows_max.clamp(1, POLL_RECORDS_MAX)).await?;
    let progress = Progress::new(task, connector, consumer, &log.position())?;
    let applies_cuts = Descriptor::find(&connector.kind).is_some_and(|it| it.role == Role::TableSink);
    let deliver = async {
        let mut input = Input::open(task, &progress, decoder, table, applies_cuts, driver.shares_rows()).await?;
        progress.report_lag().await?;
        driver.run(task.context(), table, &mut input).await
    };
    let deliver_and_close = async {
        let result = tokio::select! {
            biased;
            () = stop => Ok(()),
            result = deliver => result,
            () = monitor(task, &progress) => Ok(()),
        };
        progress.request_store();
        progress.wait_until_stored().await;
        result
    };
    tokio::select! {
        result = deliver_and_close => result,
        result = progress.keep_storing(log) => result,
    }
}

async fn monitor(task: &Task, progress: &Progress<'_>) {
    loop {
        tokio::time::sleep(MONITOR_INTERVAL).await;
        if let Err(error) = progress.report_lag().await {
            tracing::debug!(%error, "could not measure the lag of a sink");
        }
        // A target that is down may come back without its last transactions.
        if task.status.has_run()
            && let Err(error) = progress.advance_hold().await
        {
            tracing::warn!(%error, "could not advance the retention hold of a sink");
        }
    }
}
