//! A boundary at which several topics have the results of the same cut of their sources.
//!
//! The requester commits a *cut barrier* to those sources. Each pipeline on the way ends a cut at it, and passes it on
//! to its output while its gate holds it at that cut.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use futures_util::future::{join_all, try_join_all};
use leat_metadata::Image;
use leat_node::clock::{now_ms, pipeline_ms};
use leat_operators::CutBarrier;
use leat_operators::stage::Barrier;
use leat_pipeline::operator::{Control, SavepointBarrier};
use leat_plan::Stage;
use leat_plan::graph::CLOCK_INTERVAL_MS;
use leat_protocol::Uuid;
use leat_sql_catalog::Catalog;

use super::gate::Moment;
use super::request::{catch_up, current_ends, hold_clock};
use super::upstream::{CLOCK, reads_clock};
use super::{Ends, NoBoundary, Upstream, Writer, request, sequencer_group};
use crate::{Pipelines, punctuate};

/// The ids of barriers start with the time, so that the older of two wins.
const RANDOM_ID_BITS: u32 = 20;

/// A pipeline whose clock is further ahead would make the others drop rows that have not expired.
const CLOCK_AHEAD_MS_MAX: i64 = 120_000;

/// A request for the ends of one of [`Upstream::groups`].
#[derive(Debug)]
pub struct CommonRequest {
    /// The pipeline that reads them.
    pub reader: u64,
    pub topics: BTreeSet<Uuid>,
    /// The barrier of this savepoint of the reader is committed exactly at the boundary. After an error, some partitions
    /// may have it.
    pub savepoint: Option<u64>,
    /// The reader's value of `NOW()`, if it has one.
    pub clock_ms: i64,
}

#[derive(Debug)]
pub struct CommonBoundary {
    pub ends: BTreeMap<Uuid, Ends>,
    /// The value of `NOW()` with which they were computed, if the reader has to use it too.
    pub clock_ms: Option<i64>,
}

/// The topics that have one writer, or one topic without.
#[derive(Debug, Default)]
struct Part {
    writer: Option<Writer>,
    /// The writer ends a cut at the barrier.
    is_at_barrier: bool,
    /// It does, and has a temporal filter.
    reads_clock: bool,
    /// Each with the pipelines that get the barrier through it.
    topics: BTreeMap<Uuid, Vec<u64>>,
}

impl CommonRequest {
    /// Waits until a barrier is likely to pass quickly. A pipeline holds back its own results while it waits for one.
    pub async fn catch_up(&self, pipelines: &Pipelines, timeout: Duration) -> Result<(), NoBoundary> {
        let (image, deadline) = (pipelines.server.image(), Instant::now() + timeout);
        let catalog = pipelines.catalog(&image);
        let parts = self.parts(&image, &catalog);
        let parts = parts.iter().filter(|_| parts.len() > 1 || self.savepoint.is_some());
        try_join_all(parts.map(|part| part.catch_up(pipelines, &catalog, deadline))).await.map(drop)
    }

    /// The ends include everything that was acknowledged before the call.
    pub async fn find(&self, pipelines: &Pipelines, timeout: Duration) -> Result<CommonBoundary, NoBoundary> {
        let image = pipelines.server.image();
        let catalog = pipelines.catalog(&image);
        let parts = self.parts(&image, &catalog);
        let mut writers = parts.iter().filter_map(|part| part.writer.as_ref());
        if let Some(paused) = writers.find(|writer| writer.is_paused && writer.is_pipeline()) {
            return Err(NoBoundary::Halted(paused.clone()));
        }
        // The number of a savepoint is lower than all other ids. Its barrier cannot be repeated at another cut.
        let random = Uuid::new_v4().as_u64_pair().0 >> (64 - RANDOM_ID_BITS);
        let id = self.savepoint.unwrap_or(now_ms().unsigned_abs() << RANDOM_ID_BITS | random);
        let reader = catalog.by_number(self.reader).filter(|entry| reads_clock(entry));
        let clocks = Vec::from_iter(parts.iter().filter(|it| it.reads_clock).filter_map(|it| it.writer.as_ref()));
        let mut barrier = CutBarrier { id, partitions: 0, clock_ms: None };
        if clocks.len() + usize::from(reader.is_some()) > 1 {
            let deadline = Instant::now() + timeout;
            let held = join_all(clocks.iter().map(|writer| hold_clock(pipelines, writer, id, deadline))).await;
            // Rounded, so that concurrent requests agree.
            let wall_ms = pipeline_ms() / CLOCK_INTERVAL_MS * CLOCK_INTERVAL_MS;
            let is_ahead = |ms: &i64| ms.saturating_sub(wall_ms) > CLOCK_AHEAD_MS_MAX;
            let own = reader.map(|entry| (format!("pipeline {}", entry.statement.name), Some(self.clock_ms)));
            let held = Vec::from_iter(clocks.iter().map(|writer| writer.name.clone()).zip(held).chain(own));
            if let Some((name, _)) = held.iter().find(|(_, ms)| ms.as_ref().is_some_and(is_ahead)) {
                return Err(NoBoundary::ClockAhead(name.clone()));
            }
            barrier.clock_ms = Some(held.into_iter().filter_map(|(_, ms)| ms).fold(wall_ms, i64::max));
        }
        let clock_ms = reader.and(barrier.clock_ms);
        if let Some(savepoint) = self.savepoint.filter(|_| clock_ms.is_some())
            && let Some(sequencer) = reader.and_then(|entry| sequencer_group(&image, entry))
        {
            let (pipeline, readers) = (self.reader, vec![self.reader]);
            let control = Control::CutBarrier { pipeline, barrier, savepoint, offset: i64::MAX, readers };
            let committed = punctuate(&pipelines.server, sequencer, &control).await;
            committed.map_err(|error| NoBoundary::Unavailable(error.to_string()))?;
        }
        let deadline = Instant::now() + timeout;
        let ends = try_join_all(parts.iter().map(|part| self.ends_of(pipelines, (&image, part), barrier, deadline)));
        let ends = ends.await?.into_iter().flatten().filter(|(topic, _)| self.topics.contains(topic)).collect();
        Ok(CommonBoundary { ends, clock_ms })
    }

    /// The names of the writers that a request waits for.
    pub(crate) fn writer_names(&self, pipelines: &Pipelines) -> Vec<String> {
        let image = pipelines.server.image();
        self.parts(&image, &pipelines.catalog(&image)).into_iter().filter_map(|it| Some(it.writer?.name)).collect()
    }

    /// The ends as they are, if all topics are the results of one pipeline. Once it has halted, it gives no boundary.
    pub(crate) async fn ends_of_one_pipeline(&self, pipelines: &Pipelines) -> Option<BTreeMap<Uuid, Ends>> {
        let image = pipelines.server.image();
        let parts = self.parts(&image, &pipelines.catalog(&image));
        let [Part { writer: Some(writer), .. }] = &parts[..] else { return None };
        if writer.pipeline.is_none() && self.topics.len() > 1 {
            return None;
        }
        let ends = try_join_all(self.topics.iter().map(|&topic| current_ends(&pipelines.server, topic, None))).await;
        Some(self.topics.iter().copied().zip(ends.ok()?).collect())
    }

    /// Those that end a cut at the barrier come first, so that their requests arrive before it.
    fn parts(&self, image: &Image, catalog: &Catalog) -> Vec<Part> {
        let own_clock = catalog.by_number(self.reader).is_some_and(reads_clock).then_some(CLOCK);
        let topics = Vec::from_iter(self.topics.iter().copied().chain(own_clock));
        let (upstream, mut parts) = (Upstream::new(image, catalog, topics.clone()), BTreeMap::new());
        let mut pending = Vec::from_iter(self.topics.iter().map(|&topic| (topic, None)));
        while let Some((topic, reader)) = pending.pop() {
            let origin = upstream.origin(topic);
            let part = parts.entry(origin.key).or_insert_with(|| {
                let (writer, is_at_barrier) = (origin.writer.clone(), upstream.needs_barrier(origin, &topics));
                let pipeline = writer.as_ref().and_then(|writer| writer.pipeline);
                let inputs = if is_at_barrier { &origin.inputs[..] } else { &[] };
                pending.extend(inputs.iter().filter(|&&input| input != CLOCK).map(|&input| (input, pipeline)));
                Part { writer, is_at_barrier, reads_clock: inputs.contains(&CLOCK), ..Part::default() }
            });
            part.topics.entry(topic).or_default().extend(reader);
        }
        let mut parts = Vec::from_iter(parts.into_values());
        parts.sort_by_key(|part| !part.is_at_barrier);
        parts
    }

    async fn ends_of(
        &self,
        pipelines: &Pipelines,
        (image, part): (&Image, &Part),
        barrier: CutBarrier,
        deadline: Instant,
    ) -> Result<Vec<(Uuid, Ends)>, NoBoundary> {
        let partitions =
            |image: &Image, topic| image.topic_by_id(topic).map_or(0, |it| it.partition_count().unsigned_abs());
        let punctuation = |(&topic, readers): (&Uuid, &Vec<u64>)| {
            let (pipeline, inputs) = (self.reader, partitions(image, topic));
            let savepoint = self.savepoint.filter(|_| self.topics.contains(&topic));
            let control = if readers.is_empty() {
                savepoint.map(|savepoint| {
                    Control::Barrier(SavepointBarrier { pipeline, barrier: Barrier { savepoint, inputs } })
                })
            } else {
                let (barrier, savepoint) = (CutBarrier { partitions: inputs, ..barrier }, savepoint.unwrap_or(0));
                Some(Control::CutBarrier { pipeline, barrier, savepoint, offset: i64::MAX, readers: readers.clone() })
            };
            (topic, control)
        };
        let topics = Vec::from_iter(part.topics.iter().map(punctuation));
        let ends = if part.writer.is_some() {
            let moment = if part.is_at_barrier { Moment::AtBarrier(barrier.id) } else { Moment::Next };
            request(pipelines, &topics, moment, deadline).await?
        } else {
            let ends = topics.iter().map(|(topic, control)| current_ends(&pipelines.server, *topic, control.as_ref()));
            try_join_all(ends).await.map_err(|error| NoBoundary::Unavailable(error.to_string()))?
        };
        // Some pipelines may have read a partition that has no barrier.
        let current = pipelines.server.image();
        if part.topics.keys().any(|&topic| partitions(image, topic) != partitions(&current, topic)) {
            return Err(NoBoundary::Unavailable("partitions were added".to_owned()));
        }
        Ok(part.topics.keys().copied().zip(ends).collect())
    }
}

impl Part {
    /// Waits until the writer gives a boundary, and if it gets the barrier, has read what its sources have now.
    async fn catch_up(&self, pipelines: &Pipelines, catalog: &Catalog, deadline: Instant) -> Result<(), NoBoundary> {
        let Some(writer) = &self.writer else { return Ok(()) };
        request(pipelines, &Vec::from_iter(self.topics.keys().map(|&topic| (topic, None))), Moment::Next, deadline)
            .await?;
        let entry = writer.pipeline.filter(|_| self.is_at_barrier).and_then(|number| catalog.by_number(number));
        let Some(entry) = entry else { return Ok(()) };
        for (scan, topic) in entry.statement.topics.iter().flat_map(|topics| topics.inputs()).enumerate() {
            let Some(stage) = Stage::of_scan(scan) else { continue };
            let caught_up = catch_up(pipelines, (entry.statement.number, stage), topic, false);
            match tokio::time::timeout_at(deadline.into(), caught_up).await {
                Ok(Ok(outcome)) if outcome.is_continue() => {}
                Ok(Ok(_)) => return Err(NoBoundary::Halted(writer.clone())),
                _ => return Err(NoBoundary::Timeout(writer.clone())),
            }
        }
        Ok(())
    }
}
