//! Runs a query's graph over all existing records, as a broker does with `until_end`.

use std::error::Error;
use std::sync::Arc;

use leat_formats::Warning;
use leat_operators::stage::{Emission, Target};
use leat_operators::{LocalConfig, LocalGraph, RunOutcome, ScanInput, decode_result, query_failure, side_header};
use leat_pipeline::operator::Control;
use leat_plan::graph::{FatalRows, StageKind};
use leat_plan::{Source, StartPosition};
use leat_planner::compile::GraphQuery;

use crate::harness::{Harness, StatementResult};
use crate::topic::{Item, Topic};

impl Harness {
    pub(crate) fn run_graph_query(&mut self, query: &GraphQuery) -> Result<StatementResult, String> {
        if query.is_analyzed {
            return Err("a broker is needed for EXPLAIN ANALYZE".to_owned());
        }
        let query = &mut query.clone();
        query.keep_final_rows();
        self.notices.extend(query.windows_notice().map(|notice| notice.to_string()));
        query.graph.sources().try_for_each(|source| self.request_topic(&source.topic))?;
        let emissions = self.query_emissions(query).map_err(|error| error.to_string())?;
        let mut remaining = query.limit.unwrap_or(u64::MAX);
        let needed = emissions.iter().take_while(|emission| {
            let result = matches!(emission.target, Target::Output(_)).then(|| decode_result(emission)).flatten();
            remaining = remaining.saturating_sub(result.map_or(0, |(weight, _)| weight.max(0).unsigned_abs()));
            remaining > 0
        });
        self.report_dropped(&needed.collect::<Vec<_>>(), query.fatal_rows)?;
        let late_count = emissions.iter().filter(|emission| emission.target == Target::Late).count();
        if late_count > 0 {
            self.notices.push(format!("{late_count} rows were late for a window."));
        }
        let results = emissions.iter().filter(|emission| matches!(emission.target, Target::Output(_)));
        let changes = results.map(decode_result).collect::<Option<Vec<_>>>().ok_or("a result is corrupt")?;
        let encoder = query.encoder();
        let rows = changes.iter().flat_map(|(weight, row)| (0..*weight).map(|_| encoder.to_json(row)));
        let limit = query.limit.and_then(|limit| usize::try_from(limit).ok()).unwrap_or(usize::MAX);
        Ok(StatementResult::rows(encoder.columns.clone(), rows.take(limit).collect()))
    }

    /// Fails at the first row that a query has dropped, or counts the rejected ones in a notice.
    pub(crate) fn report_dropped(&mut self, emissions: &[&Emission], fatal_rows: FatalRows) -> Result<(), String> {
        if let Some(message) = emissions.iter().find_map(|emission| query_failure(fatal_rows, emission)) {
            return Err(message);
        }
        let mut rejected = emissions.iter().filter(|emission| emission.target == Target::Rejected);
        if let Some(reason) = rejected.next().and_then(|first| side_header(first, "leat.reason")) {
            self.notices.push(format!("{} records were rejected; the first: {reason}", rejected.count() + 1));
        }
        Ok(())
    }

    fn query_emissions(&mut self, query: &GraphQuery) -> Result<Vec<Emission>, Box<dyn Error>> {
        let mut graph = query.graph.clone();
        leat_planner::optimize::add_join_filters(&mut graph);
        let graph = Arc::new(graph);
        let (mut scan_partitions, mut tables, mut streams) = (Vec::new(), Vec::new(), Vec::new());
        for (source, stage) in graph.sources().zip(&graph.stages) {
            let topic =
                self.topics.get(&source.topic).ok_or_else(|| format!("there is no topic '{}'", source.topic))?;
            scan_partitions.push(i32::try_from(topic.logs.len())?);
            for partition in 0..topic.logs.len() {
                let input = (tables.len() + streams.len(), scan_inputs(topic, partition, source, self.wall_ms));
                let is_table = matches!(stage, StageKind::Source(scan) if graph.feeds_table(*scan));
                if is_table { tables.push(input) } else { streams.push(input) }
            }
        }
        let (flush_rows, wall_ms, scalar_json) = (self.flush_rows, self.wall_ms, crate::scalar_json());
        let config = LocalConfig { scan_partitions, flush_rows, wall_ms, scalar_json, schemas: self.schemas() };
        let visible = self.current_schemas(i64::MAX);
        let (mut stages, mut emissions) = (LocalGraph::new(&graph, &config, &self.backend())?, Vec::new());
        while stages.step(&mut emissions)? == RunOutcome::Paused {}
        for mut inputs in [tables, streams] {
            while !inputs.is_empty() {
                let index = self.schedule.as_mut().map_or(0, |schedule| schedule.below(inputs.len()));
                let (input, entries) = &mut inputs[index];
                match entries.next() {
                    Some(mut entry) => {
                        stages.set_visible_schemas(*input, visible);
                        // A broker may decode any entry ahead of its stage.
                        if let Some(mut decoder) =
                            stages.scan_decoder(*input).filter(|_| entries.len().is_multiple_of(2))
                        {
                            while decoder.step(std::slice::from_mut(&mut entry)) {}
                        }
                        stages.push(*input, entry)?;
                        while stages.step(&mut emissions)? == RunOutcome::Paused {}
                    }
                    None => drop(inputs.remove(index)),
                }
            }
        }
        self.notices.extend(Warning::texts(&Warning::sum(stages.stages().iter().flat_map(|stage| stage.warnings()))));
        Ok(emissions)
    }
}

/// The entries of a partition for a query, and those that close it.
fn scan_inputs(topic: &Topic, partition: usize, source: &Source, wall_ms: i64) -> std::vec::IntoIter<ScanInput> {
    let index = i32::try_from(partition).ok();
    let mut records = topic.records.iter().filter(|record| record.partition == index);
    let first_offset = match &source.start {
        StartPosition::Offsets(offsets) => offsets.iter().find(|(it, _)| Some(*it) == index).map_or(0, |(_, it)| *it),
        StartPosition::Timestamp(ms) => {
            records.position(|record| record.timestamp >= *ms).map_or(i64::MAX, |it| it as i64)
        }
        // A case writes its records before its query.
        _ => 0,
    };
    let entries = topic.logs[partition].items.iter().filter_map(|item| match item {
        Item::Batch(batch) => Some(ScanInput::Batch { batch: batch.clone(), first_offset, is_verified: false }),
        Item::Control(Control::Tick(tick)) => {
            Some(ScanInput::Tick { elapsed_ms: tick.elapsed_ms, wall_ms: tick.wall_ms })
        }
        Item::Control(Control::Advance(advance)) if advance.pipeline == 0 => {
            Some(ScanInput::Advance(advance.watermark))
        }
        Item::Control(_) => None,
    });
    let end = [ScanInput::Loaded, ScanInput::Tick { elapsed_ms: 0, wall_ms }, ScanInput::End];
    entries.chain(end).collect::<Vec<_>>().into_iter()
}
