//! Keeps a table fast and small. These modules decide; the writer commits.

pub(crate) mod compaction;
pub(crate) mod expiry;
pub(crate) mod sweep;
pub(crate) mod tiers;

use crate::format::metadata::Metadata;

/// False if the table shares its files with another.
fn can_collect_garbage(table: &Metadata) -> bool {
    table.properties.get("gc.enabled").is_none_or(|it| it.eq_ignore_ascii_case("true"))
}
