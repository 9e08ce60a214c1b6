//! `GET /v1/groups/{group}/lag`. Every broker is queried, because the coordinator may have moved.

use std::collections::BTreeMap;

use futures_util::future::join;
use leat_node::clock;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::bounds::ClosedLogs;
use super::catch_up::{self, CatchUp};
use super::request::{GroupParameters, is_topic_visible};
use super::summaries::SummariesQuery;
use super::{coordinator, description};
use crate::call::Call;
use crate::error::Error;
use crate::history::{GroupSeries, LAG_INTERVAL_MS, RETENTION_MS};
use crate::operation::Json;
use crate::query::{self, Query};
use crate::services::Services;

#[derive(Serialize, JsonSchema)]
pub(super) struct GroupLag {
    interval_ms: i64,
    /// Oldest first, one for each interval since the oldest sample. The last is the current lag.
    samples: Vec<LagSample>,
    catch_up: CatchUp,
}

#[derive(Serialize, JsonSchema)]
struct LagSample {
    timestamp: i64,
    /// Null if it was unknown, or the broker that has the sample has stopped since.
    lag: Option<i64>,
}

pub(super) async fn get(call: Call, parameters: GroupParameters, (): ()) -> Result<Json<GroupLag>, Error> {
    let (_, group) = coordinator::load(&call, &parameters.group).await?;
    let query = LagHistoryQuery { group: parameters.group };
    let (partitions, histories) =
        join(description::partitions(&call, &group), query::send_to_all(&call.services, &query)).await;
    let (now, lag) = (clock::now_ms(), description::total_lag(&partitions));
    // A sum of 0 does not mean that the group has caught up in the partitions that it omits.
    let is_partial = description::has_unknown_progress(&partitions);
    let sums = histories.into_iter().filter_map(|(_, series)| series);
    let sums = sums.flat_map(|series| series.sums(|topic| is_topic_visible(&call, topic)));
    let known: BTreeMap<i64, i64> = sums.filter(|(at, _)| (now - RETENTION_MS..now).contains(at)).collect();
    // The latest sample may still be in progress, which is no gap.
    let until = known.keys().next_back().map_or(0, |last| (*last).max(now - LAG_INTERVAL_MS / 10));
    let timestamps = (known.keys().next().copied().unwrap_or(now)..=until).step_by(LAG_INTERVAL_MS as usize);
    let samples = timestamps.map(|timestamp| LagSample { timestamp, lag: known.get(&timestamp).copied() });
    Ok(Json(GroupLag {
        interval_ms: LAG_INTERVAL_MS,
        samples: samples.chain([LagSample { timestamp: now, lag }]).collect(),
        catch_up: catch_up::estimate(&known, now, lag.filter(|lag| *lag > 0 || !is_partial)),
    }))
}

pub(crate) async fn sample(services: &Services, timestamp: i64) {
    let summaries = SummariesQuery { search: String::new(), topic: None }.collect(services, ClosedLogs::Skip).await;
    services.history.lag.lock().push(timestamp, summaries.groups.into_iter().map(|group| (group.name, group.lags)));
}

#[derive(Serialize, Deserialize)]
pub(crate) struct LagHistoryQuery {
    group: String,
}

impl Query for LagHistoryQuery {
    const NAME: &str = "lag_history";
    type Response = GroupSeries;

    async fn run(&self, services: &Services) -> GroupSeries {
        services.history.lag.lock().of_group(&self.group)
    }
}
