//! How logs and reports identify a stage.

use crate::graph::STAGES_MAX;

/// The kinds of stage in a pipeline. Each is a state machine per partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Stage {
    /// Reads the source; in a graph, the first scan.
    Source,
    /// Reads the internal topic; in a graph, the partition determines the exchange stage.
    Merge,
    /// Reads the table of a join.
    Table,
    /// A graph's scan with this index, from 1 on.
    Scan(u8),
}

impl Stage {
    /// The stage of a graph's scan, by the scan's index; `None` beyond the limit.
    pub fn of_scan(index: usize) -> Option<Stage> {
        match index {
            0 => Some(Stage::Source),
            1..STAGES_MAX => u8::try_from(index).ok().map(Stage::Scan),
            _ => None,
        }
    }

    /// The index of a graph's scan; 0 for all other stages.
    pub fn scan_index(self) -> u8 {
        if let Stage::Scan(index) = self { index } else { 0 }
    }

    pub fn to_disk(self) -> u8 {
        match self {
            Stage::Source => 0,
            Stage::Merge => 1,
            Stage::Table => 2,
            Stage::Scan(index) => 2 + index,
        }
    }

    pub fn from_disk(number: u8) -> Option<Stage> {
        match number {
            0 => Some(Stage::Source),
            1 => Some(Stage::Merge),
            2 => Some(Stage::Table),
            _ => Stage::of_scan(usize::from(number) - 2),
        }
    }
}
