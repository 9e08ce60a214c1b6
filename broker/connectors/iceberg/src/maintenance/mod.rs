//! Keeps a table fast and small. These modules decide; the writer commits.

pub(crate) mod compaction;
pub(crate) mod expiry;
pub(crate) mod sweep;
pub(crate) mod tiers;

use tokio::sync::Semaphore;

use self::sweep::Sweeper;
use crate::format::metadata::Metadata;

/// Each fills the buffers of its sink.
const COMPACTIONS_MAX: usize = 2;

/// What the sinks of a broker share.
#[derive(Debug)]
pub(crate) struct Maintenance {
    pub(crate) compactions: Semaphore,
    pub(crate) sweeper: Sweeper,
}

impl Maintenance {
    pub(crate) fn new() -> Maintenance {
        Maintenance { compactions: Semaphore::new(COMPACTIONS_MAX), sweeper: Sweeper::default() }
    }
}

/// False if the table shares its files with another.
fn can_collect_garbage(table: &Metadata) -> bool {
    table.properties.get("gc.enabled").is_none_or(|it| it.eq_ignore_ascii_case("true"))
}
