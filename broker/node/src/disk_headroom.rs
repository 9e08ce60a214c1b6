//! The disk space that SQL may use on each broker. The rest is left to producers.

use crate::server::Server;

/// However large the volume, SQL leaves at most this much free.
const FLOOR_BYTES_MAX: u64 = 2 << 30;

/// The free space of the data directory's volume, and how much of it SQL leaves free.
#[derive(Debug, Clone, Copy)]
pub struct DiskHeadroom {
    pub free_bytes: u64,
    pub floor_bytes: u64,
}

impl DiskHeadroom {
    /// What SQL may still write.
    pub fn bytes(self) -> u64 {
        self.free_bytes.saturating_sub(self.floor_bytes)
    }

    /// Whether producers have used half of the space that SQL leaves them, and a hold has as much.
    pub fn is_filled_by(self, held_bytes: u64) -> bool {
        let half_bytes = self.floor_bytes / 2;
        self.free_bytes < half_bytes && held_bytes >= half_bytes
    }
}

impl Server {
    /// Measures the volume; `None` if it reports no size.
    pub fn disk_headroom(&self) -> Option<DiskHeadroom> {
        let space = self.env.fs.disk_space(&self.directory).ok().filter(|space| space.total > 0)?;
        let floor_bytes = (space.total / 100 * u64::from(self.config().leat_disk_low_percent)).min(FLOOR_BYTES_MAX);
        Some(DiskHeadroom { free_bytes: if self.env.is_reserve_released() { 0 } else { space.free }, floor_bytes })
    }

    /// Measures the volume for the next heartbeats.
    pub fn report_disk_headroom(&self) {
        self.peers.set_disk_headroom(self.node_id, self.disk_headroom().map(DiskHeadroom::bytes));
    }
}
