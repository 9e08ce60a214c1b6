//! Keeps pipelines from taking the disk space that is left to producers, on any replica.
//!
//! Other brokers report their space about once a second. So writes slow down as it runs out, enough
//! that all brokers together cannot use it up between two reports.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::io;
use std::time::{Duration, Instant};

use leat_node::disk_headroom::DiskHeadroom;
use leat_node::server::Server;
use leat_storage::GroupId;

/// How long a measurement of the local disk is used, and how far writes may be ahead of their rate.
const INTERVAL: Duration = Duration::from_millis(100);

/// All brokers together need at least this many seconds to use up the reported space.
const FILL_SECONDS_MIN: u64 = 3;
const BYTES_PER_SECOND_MIN: u64 = 1 << 20;

/// A broker has no space left for SQL.
#[derive(Debug, Clone, Copy, thiserror::Error)]
#[error("the disk is full on broker {0}, except for what leat.disk.low.percent leaves to producers")]
pub(crate) struct DiskLow(i32);

impl DiskLow {
    pub(crate) fn stall_reason(self) -> String {
        format!(
            "{self}: it resumes when space is free. Add some, or delete topics or pipelines; meanwhile its sources \
             keep its unread records, up to leat.pipeline.held.bytes.max, or without that limit until producers need \
             their space. Then it stops for good"
        )
    }
}

/// The writes of all tasks of this node.
#[derive(Debug, Default)]
pub(crate) struct DiskThrottle {
    local_headroom: Cell<Option<(Instant, Option<u64>)>>,
    /// For each node, when the writes so far are within its rate.
    busy_until: RefCell<HashMap<i32, Instant>>,
}

impl DiskThrottle {
    /// The space that SQL may use on a node. It is unlimited if it is unknown.
    pub(crate) fn headroom(&self, server: &Server, node: i32) -> Result<u64, DiskLow> {
        let bytes = match self.local_headroom.get() {
            _ if node != server.node_id => server.peers.disk_headroom(node),
            Some((measured_at, bytes)) if measured_at.elapsed() < INTERVAL => bytes,
            _ => {
                let bytes = server.disk_headroom().map(DiskHeadroom::bytes);
                self.local_headroom.set(Some((Instant::now(), bytes)));
                bytes
            }
        };
        if bytes == Some(0) { Err(DiskLow(node)) } else { Ok(bytes.unwrap_or(u64::MAX)) }
    }

    /// Waits until a write to a partition is within the rate of all its replicas.
    pub(crate) async fn admit(&self, server: &Server, group: GroupId, bytes: usize) -> Result<(), DiskLow> {
        while !self.try_admit(server, group, bytes)? {
            tokio::time::sleep(INTERVAL).await;
        }
        Ok(())
    }

    fn try_admit(&self, server: &Server, group: GroupId, bytes: usize) -> Result<bool, DiskLow> {
        let (image, now) = (server.image(), Instant::now());
        let partition = image.topic_by_id(group.topic_id).and_then(|topic| topic.partition(group.partition));
        let divisor = FILL_SECONDS_MIN * server.peers.alive().len().max(1) as u64;
        let (mut busy_until, mut ends) = (self.busy_until.borrow_mut(), Vec::new());
        for node in partition.iter().flat_map(|partition| &partition.replicas).map(|replica| replica.node_id) {
            let rate = (self.headroom(server, node)? / divisor).max(BYTES_PER_SECOND_MIN);
            let start = busy_until.get(&node).map_or(now, |until| now.max(*until));
            if start > now + INTERVAL {
                return Ok(false);
            }
            ends.push((node, start + Duration::from_secs_f64(bytes as f64 / rate as f64)));
        }
        busy_until.extend(ends);
        Ok(true)
    }
}

/// Fails if state cannot be spilled. A spill cannot wait, so it may use half of the space at which
/// stages stall.
pub(crate) fn check_spill(server: &Server) -> io::Result<()> {
    match server.disk_headroom().is_some_and(|space| space.free_bytes <= space.floor_bytes / 2) {
        true => Err(io::Error::new(io::ErrorKind::StorageFull, DiskLow(server.node_id))),
        false => Ok(()),
    }
}
