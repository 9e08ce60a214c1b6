//! The changes that wait for another row or a partition: their memory, and the effort that their retries take.

use std::collections::HashMap;
use std::time::Duration;

use bytes::Bytes;
use leat_connector_api::{Change, Result, SinkInput};
use leat_values::value::Value;
use tokio::time::Instant;

use super::{BATCH_ROWS_MAX, Pass, Progress, Writer};
use crate::postgres::sink::offsets::has_reached;
use crate::postgres::sink::pool::keep_alive;
use crate::postgres::sink::target_table::{Refusal, id};

/// They get what SQL's memory has for them, within these bounds. One statement may take all of them, and PostgreSQL limits
/// that to 1 GiB.
const BYTES_MIN: usize = 8 << 20;
const BYTES_MAX: usize = 512 << 20;

/// Each commit stores their offsets, so a transaction lasts longer the more there are.
const COMMIT_INTERVAL_PER_CHANGE: Duration = Duration::from_micros(10);

/// A refusal that no query can predict costs PostgreSQL two failed statements and some dead rows. So a retry takes slices,
/// and ends once it has spent this long on changes that still wait.
const RETRY_TIME_MAX: Duration = Duration::from_secs(1);
const SLICE_ROWS_MIN: usize = 256;

/// The pauses after a retry and after a trial of all changes, as multiples of the time that those have failed for.
const RETRY_BACKOFF: u32 = 3;
const TRIAL_BACKOFF: u32 = 20;
pub(super) const RETRY_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// A copy that keeps no fetch buffer alive.
pub(super) fn detached(change: &Change) -> Change {
    let [key, value] = [&change.key, &change.value].map(|it| it.as_deref().map(Bytes::copy_from_slice));
    Change { key, value, ..change.clone() }
}

fn memory_bytes(waiting @ (change, refusal): &(Change, Refusal)) -> usize {
    let record = change.key.iter().chain(&change.value).map(Bytes::len).sum::<usize>();
    size_of_val(waiting) + refusal.reason.len() + record + change.row.iter().map(Value::memory_bytes).sum::<usize>()
}

impl Writer<'_> {
    /// Charges their memory and reports them. Returns whether the sink can read on, which it does because a later change may
    /// release them.
    pub(super) async fn check_waiting(&mut self, input: &mut dyn SinkInput) -> Result<bool> {
        let mut has_room = self.has_room(input);
        if !has_room && self.target.has_key() {
            let changes = Vec::from_iter(self.waiting.iter().map(|it| &it.0));
            let superseded = keep_alive(self.session.client().await?, input.superseded(&changes)).await?;
            // A small share would not repay the next search, and the others may wait for just those.
            let freed =
                Vec::from_iter(self.waiting.iter().filter(|it| superseded.contains(&id(&it.0))).map(memory_bytes));
            let bytes: usize = self.waiting.iter().map(memory_bytes).sum();
            if 2 * freed.len() >= self.waiting.len() || 2 * freed.iter().sum::<usize>() >= bytes {
                self.waiting.retain(|it| !superseded.contains(&id(&it.0)));
                has_room = self.has_room(input);
            }
        }
        let reason = self.waiting.first().map(|(_, refusal)| {
            let limit = if has_room { "" } else { ", which fill its share of leat.memory.bytes, so it reads no more" };
            format!("{} (waiting rows: {}{limit})", self.describe_wait(&refusal.reason), self.waiting.len())
        });
        // Any other reason in the status is the host's.
        if std::mem::replace(&mut self.reports_waiting, reason.is_some()) || reason.is_some() {
            self.cx.reporter.blocked(self.table.id, reason.as_deref());
        }
        Ok(has_room)
    }

    /// Conflicts alone wait only for the end of their cut or replay, and are bounded like the deferred changes.
    fn has_room(&self, input: &mut dyn SinkInput) -> bool {
        let bytes = self.waiting.iter().map(memory_bytes).sum();
        bytes < input.charge_buffers(bytes).clamp(BYTES_MIN, BYTES_MAX)
            || !self.waiting.iter().any(|it| it.1.is_reference)
    }

    pub(super) fn commit_interval(&self) -> Duration {
        COMMIT_INTERVAL_PER_CHANGE * self.waiting.len() as u32
    }

    pub(super) fn describe_wait(&self, reason: &str) -> String {
        format!(
            "it waits for another row or a partition: {reason}. To reject such rows instead, run ALTER TABLE {} SET \
             ('sink.retry-references'='false')",
            self.table.name
        )
    }

    /// In the open transaction. It starts with the changes that are new, and then takes those that were tried longest ago.
    pub(super) async fn retry(&mut self, input: &mut dyn SinkInput, progress: &mut Progress) -> Result<()> {
        let start = Instant::now();
        let orphans = self.take_orphans().await?;
        let (search_time, mut untried) = (start.elapsed(), std::mem::take(&mut self.waiting));
        untried.sort_by_key(|(it, _)| has_reached(&progress.retried, it.position.partition, it.position.offset));
        progress.retried.clone_from(&progress.reached.positions);
        let (mut untried, mut rows, mut failed_for) = (untried.into_iter(), SLICE_ROWS_MIN, Duration::ZERO);
        while untried.len() > 0 && failed_for < RETRY_TIME_MAX {
            let slice = Vec::from_iter(untried.by_ref().take(rows).map(|it| it.0));
            let (start, count_before) = (Instant::now(), self.waiting.len());
            self.apply(input, progress, &slice, Pass::Retry).await?;
            let refused_count = self.waiting.len() - count_before;
            failed_for += start.elapsed() * refused_count as u32 / slice.len() as u32;
            rows = if 2 * refused_count > rows { SLICE_ROWS_MIN } else { BATCH_ROWS_MAX.min(2 * rows) };
        }
        self.waiting.splice(..0, untried);
        let are_several = !self.waiting.is_empty() && self.waiting.len() + progress.deferred.len() > 1;
        if are_several && Instant::now() >= progress.next_trial_at {
            self.retry_together(input, progress).await?;
        }
        self.waiting.extend(orphans);
        progress.next_retry_at = Instant::now() + RETRY_INTERVAL_MIN.max(RETRY_BACKOFF * (search_time + failed_for));
        Ok(())
    }

    /// Rows that refer to each other, or that take over a unique value, may succeed only in one statement.
    async fn retry_together(&mut self, input: &mut dyn SinkInput, progress: &mut Progress) -> Result<()> {
        let (start, deferred) = (Instant::now(), progress.deferred.iter().filter(|it| it.0.value.is_some()));
        let (references, conflicts): (Vec<_>, Vec<_>) =
            self.waiting.iter().chain(deferred).partition(|it| it.1.is_reference);
        let [references, conflicts] = [references, conflicts].map(|it| Vec::from_iter(it.into_iter().map(|it| &it.0)));
        let Some(ids) = self.target.accepted_together(self.session.client().await?, references, &conflicts).await?
        else {
            progress.next_trial_at = Instant::now() + TRIAL_BACKOFF * start.elapsed();
            return Ok(());
        };
        let is_accepted = |it: &mut (Change, Refusal)| ids.contains(&id(&it.0));
        let accepted = self.waiting.extract_if(.., is_accepted).chain(progress.deferred.extract_if(.., is_accepted));
        let accepted = Vec::from_iter(accepted.map(|it| it.0));
        self.apply(input, progress, &accepted, Pass::Retry).await
    }

    /// Removes the changes that need no retry, since their parents are still missing.
    async fn take_orphans(&mut self) -> Result<Vec<(Change, Refusal)>> {
        let changes = Vec::from_iter(self.waiting.iter().map(|it| &it.0));
        let orphans = self.target.orphans(self.session.client().await?, &changes).await?;
        let mut refusals: HashMap<_, _> = orphans.into_iter().map(|(change, refusal)| (id(change), refusal)).collect();
        let taken = Vec::from_iter(self.waiting.extract_if(.., |it| refusals.contains_key(&id(&it.0))));
        Ok(taken.into_iter().filter_map(|(change, _)| refusals.remove(&id(&change)).map(|it| (change, it))).collect())
    }

    pub(super) async fn retry_all(&mut self, input: &mut dyn SinkInput, progress: &mut Progress) -> Result<()> {
        let waiting = Vec::from_iter(std::mem::take(&mut self.waiting).into_iter().map(|it| it.0));
        self.apply(input, progress, &waiting, Pass::Retry).await
    }
}
