//! How full a broker's disk is, and how much it can take. Space that a move will free is never
//! promised to another move, because moves complete in any order.

use leat_cluster_api::Disk;

/// Balancing fills a volume to this far below the high mark, as a fraction of its size. The
/// distance keeps replicas from returning to a volume that was just relieved.
pub(super) const BALANCING_HEADROOM: f64 = 0.03;
/// The same for moves that relieve a disk or spread a partition over racks.
pub(super) const URGENT_HEADROOM: f64 = 0.01;
/// Reports of one volume by several brokers differ by at most this fraction of its size.
const REPORT_SKEW: f64 = 0.01;
/// The fraction of a volume that not even an operator's change fills.
const RESERVE: f64 = 0.02;

/// All fields are in bytes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Volume {
    pub total: f64,
    used: f64,
    high_mark: f64,
    /// What current and planned moves have yet to write.
    pub incoming: f64,
    /// What they will delete.
    pub outgoing: f64,
}

impl Volume {
    pub(super) fn new(disk: Disk, high_percent: u32) -> Option<Volume> {
        let total = disk.total_bytes as f64;
        let used = disk.total_bytes.saturating_sub(disk.free_bytes) as f64;
        let high_mark = total * f64::from(high_percent) / 100.0;
        (disk.total_bytes > 0).then_some(Volume { total, used, high_mark, incoming: 0.0, outgoing: 0.0 })
    }

    /// Whether it was reported above the high mark.
    pub(super) fn is_high(&self) -> bool {
        self.used > self.high_mark
    }

    /// The bytes above the high mark once all moves have completed; negative if it is below.
    pub(super) fn excess(&self) -> f64 {
        self.used + self.incoming - self.outgoing - self.high_mark
    }

    /// The bytes that it can take and stay `headroom` below the high mark; negative if it is above.
    pub(super) fn space(&self, headroom: f64) -> f64 {
        self.high_mark - headroom * self.total - self.used - self.incoming
    }

    /// Whether it can store this many more bytes at all.
    pub(super) fn fits(&self, bytes: u64) -> bool {
        bytes == 0 || self.used + self.incoming + bytes as f64 <= self.total * (1.0 - RESERVE)
    }

    /// Whether two brokers may be reporting the same volume, as in a local cluster.
    pub(super) fn resembles(&self, other: &Volume) -> bool {
        self.total == other.total && (self.used - other.used).abs() <= REPORT_SKEW * self.total
    }

    /// The bytes that it can take from `source`. A volume above the mark takes half of its free
    /// space, if there is no better place and the source is as full.
    pub(super) fn space_for(&self, source: Option<&Volume>, headroom: f64, are_all_high: bool) -> f64 {
        let Some(source) = source else { return self.space(headroom) };
        let is_source_as_full = source.used / source.total >= self.used / self.total - REPORT_SKEW;
        if self.is_high() && are_all_high && is_source_as_full {
            (self.total - self.used) / 2.0 - self.incoming
        } else if self.resembles(source) {
            self.space(0.0)
        } else {
            self.space(headroom)
        }
    }
}
