//! Detects directories that are deleted while the broker runs. It would otherwise keep writing to
//! unlinked files.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use leat_node::partition::{Partition, State};
use leat_node::server::Server;
use leat_node::shard::ReplicaCommand;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Minimum number of checks between listings of the data directory, which may have very many
/// entries.
const CHECKS_PER_LISTING: u32 = 5;

/// Checks the data directory whenever it has changed, until `stop` is set.
pub async fn run(server: Arc<Server>, mut stop: watch::Receiver<bool>) {
    let (mut changed_ms_at_last_listing, mut checks_until_listing) = (0, 0);
    loop {
        tokio::select! {
            () = tokio::time::sleep(CHECK_INTERVAL) => {}
            _ = stop.wait_for(|stop| *stop) => return,
        }
        let Some(changed_ms) = server.run_blocking(changed_ms).await else { return };
        let Some(changed_ms) = changed_ms else {
            let directory = server.directory.display();
            return server
                .fail(&format!("the data directory {directory} was deleted or moved while the broker was running"));
        };
        checks_until_listing = u32::saturating_sub(checks_until_listing, 1);
        if changed_ms != changed_ms_at_last_listing && checks_until_listing == 0 {
            (changed_ms_at_last_listing, checks_until_listing) = (changed_ms, CHECKS_PER_LISTING);
            for (partition, generation) in server.run_blocking(partitions_without_directory).await.unwrap_or_default() {
                server.shard(&partition).send_to(&partition, ReplicaCommand::DirectoryDeleted { generation });
            }
        }
    }
}

/// When the data directory last changed; `None` if it is gone.
fn changed_ms(server: &Server) -> Option<i64> {
    match server.env.fs.stat(&server.directory.join("meta")) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => None,
        _ => Some(server.env.fs.stat(&server.directory).map_or(0, |stat| stat.modified_ms)),
    }
}

/// The open partitions that have log entries but no directory, each with its log generation.
fn partitions_without_directory(server: &Server) -> Vec<(Arc<Partition>, u64)> {
    let partitions = server.partitions.all().into_iter().chain([server.metadata.clone()]);
    // Read the generation first: a log that is being replaced briefly has no directory.
    let partitions = partitions.map(|partition| (partition.generation(), partition));
    let open: Vec<_> = partitions.filter(|(_, it)| it.state() == State::Open && it.applied() > 0).collect();
    let Ok(entries) = server.env.fs.list(&server.directory) else { return Vec::new() };
    let directories: HashSet<String> = entries.into_iter().map(|entry| entry.name).collect();
    let is_missing = |partition: &Partition| {
        !directories.contains(&partition.dir_name())
            && matches!(server.directory.join(partition.dir_name()).try_exists(), Ok(false))
    };
    open.into_iter().filter(|(_, it)| is_missing(it)).map(|(generation, it)| (it, generation)).collect()
}
