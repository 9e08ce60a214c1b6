//! Tells the pipelines on all brokers whether a source has caught up. Until then, its topics are not idle.

use std::time::{Duration, Instant};

use leat_metadata::Connector;
use leat_node::peers::SourceProgress;
use leat_node::server::Server;
use leat_sql_runtime::connectors::SOURCE_TASK;

use crate::task::Task;

const INTERVAL: Duration = Duration::from_millis(200);

/// Withdraws the reports for the statements with these numbers.
struct Reports<'a>(&'a Server, Vec<u64>);

impl Drop for Reports<'_> {
    fn drop(&mut self) {
        self.1.iter().for_each(|&number| self.0.peers.source_watermarks.report(number, SOURCE_TASK, None));
    }
}

/// Reports until it is dropped. A table without a report counts as behind.
pub(crate) async fn report_progress(task: &Task, connectors: &[&Connector]) {
    let mut reports = Reports(&task.server, Vec::new());
    loop {
        let image = task.server.image();
        for connector in connectors {
            let Some(number) = image.statement(&connector.name).map(|statement| statement.number) else { continue };
            let progress = SourceProgress {
                watermark: i64::MIN,
                last_record_at: Instant::now(),
                is_behind: task.status.is_behind(connector.id()),
                output_watermark: None,
                next_index: None,
            };
            task.server.peers.source_watermarks.report(number, SOURCE_TASK, Some(progress));
            if !reports.1.contains(&number) {
                reports.1.push(number);
            }
        }
        drop(image);
        tokio::time::sleep(INTERVAL).await;
    }
}
