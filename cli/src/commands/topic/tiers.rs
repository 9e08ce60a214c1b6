//! Which offsets of a tiered topic are on the leader's disk, and which are in the object store.

use std::ops::Range;

use leat_client::{Admin, ConfigEntry, IsolationLevel, OffsetSpec, TopicPartition};
use serde_json::{Value, json};

use crate::terminal::error::Result;
use crate::terminal::table::{Cell, number};

pub(super) const HEADER: [&str; 4] = ["partition", "remote", "local", "upload lag"];

/// The offsets of one partition in each tier. The two ranges may overlap.
pub(super) struct Tiers {
    remote: Range<i64>,
    local: Range<i64>,
}

pub(super) fn is_enabled(config: &[ConfigEntry]) -> bool {
    let is_true = |entry: &ConfigEntry| entry.value.as_deref().is_some_and(|value| value.eq_ignore_ascii_case("true"));
    config.iter().any(|entry| &*entry.name == "remote.storage.enable" && is_true(entry))
}

/// The tiers of each partition that has a start and an end offset.
pub(super) async fn collect(
    admin: &Admin,
    partitions: Vec<(TopicPartition, Option<(i64, i64)>)>,
) -> Result<Vec<Option<Tiers>>> {
    let online = || partitions.iter().filter(|(_, offsets)| offsets.is_some());
    let list = async |spec| {
        let specs: Vec<_> = online().map(|(partition, _)| (partition.clone(), spec)).collect();
        admin.list_offsets(&specs, IsolationLevel::ReadUncommitted).await
    };
    // In this order, so that no offset seems to be in neither tier.
    let (local, remote) = (list(OffsetSpec::EarliestLocal).await?, list(OffsetSpec::LatestTiered).await?);
    let mut listed = local.into_iter().zip(remote);
    let tiers = partitions.iter().map(|(_, offsets)| {
        let ((start, end), (first_local, last_remote)) = ((*offsets)?, listed.next()?);
        let remote_end = last_remote.offset.map_or(start, |offset| offset + 1);
        Some(Tiers { remote: start..remote_end.min(end), local: first_local.offset.unwrap_or(start).min(end)..end })
    });
    Ok(tiers.collect())
}

impl Tiers {
    /// The number of offsets that are not uploaded yet.
    fn upload_lag(&self) -> i64 {
        self.local.end - self.remote.end
    }

    pub(super) fn to_json(&self) -> Value {
        json!({
            "local_start_offset": self.local.start,
            "remote_end_offset": self.remote.end,
            "upload_lag_records": self.upload_lag(),
        })
    }
}

/// A row below [`HEADER`].
pub(super) fn row(partition: i32, tiers: Option<&Tiers>) -> Vec<Cell> {
    let range = |range: Option<&Range<i64>>| match range.filter(|range| !range.is_empty()) {
        Some(range) => Cell::new(format!("{}-{}", range.start, range.end - 1)),
        None => Cell::new("-"),
    };
    let lag = tiers.map_or_else(|| "-".to_owned(), |tiers| tiers.upload_lag().to_string());
    vec![number(partition), range(tiers.map(|it| &it.remote)), range(tiers.map(|it| &it.local)), number(lag)]
}
