//! Which parts of a graph depend on event time, and for how long they wait.

use std::collections::BTreeSet;

use super::{Graph, JoinMode, Lookup, NodeId, NodeKind, Phase, RankMode, StageId, StageKind, Temporal};
use crate::Window;
use crate::window::Slicer;

/// The grace period of a bounded query that specifies none.
const BOUNDED_GRACE_MS: i64 = 86_400_000;

impl NodeKind {
    /// Whether the operator acts on the watermark of an input.
    pub fn waits_for_watermark(&self, port: usize) -> bool {
        match self {
            _ if self.ttl_ms().is_some() => true,
            NodeKind::Aggregate(aggregate) => aggregate.window.is_some(),
            NodeKind::Over(_) | NodeKind::MatchRecognize(_) | NodeKind::LateFilter(_) => true,
            NodeKind::Rank(rank) => matches!(rank.mode, RankMode::AtWatermark { .. }),
            NodeKind::Join(join) => match &join.mode {
                JoinMode::Regular(expiry) => expiry.0.iter().any(Option::is_some),
                JoinMode::Interval(_) => true,
                JoinMode::Lookup(lookup) => port == 0 && lookup.wait.is_some(),
                JoinMode::Temporal(temporal) => port == 0 || temporal.waits_for_table,
            },
            _ => false,
        }
    }

    /// How far the watermark must be past the latest row of a key before the key's state is forgotten. That retracts no
    /// result, and a later row starts anew. The input is append-only. From feature level 6.
    pub fn ttl_ms(&self) -> Option<i64> {
        match self {
            NodeKind::Aggregate(aggregate) => aggregate.ttl_ms,
            NodeKind::Over(over) => over.ttl_ms,
            NodeKind::Rank(rank) => rank.ttl_ms,
            _ => None,
        }
    }

    /// [`NodeKind::ttl_ms`] of an operator that has keys, and whose state no window limits.
    pub fn ttl_ms_mut(&mut self) -> Option<&mut Option<i64>> {
        let has_keys = !self.key_columns(0).is_empty();
        match self {
            NodeKind::Aggregate(aggregate) if has_keys && aggregate.window.is_none() => Some(&mut aggregate.ttl_ms),
            NodeKind::Over(over) if has_keys && over.has_unbounded_history() => Some(&mut over.ttl_ms),
            NodeKind::Rank(rank) if has_keys && !matches!(rank.mode, RankMode::AtWatermark { .. }) => {
                Some(&mut rank.ttl_ms)
            }
            _ => None,
        }
    }

    /// Whether an input is the table of a lookup or temporal join.
    pub fn is_table_input(&self, port: usize) -> bool {
        port == 1
            && matches!(self, NodeKind::Join(join) if matches!(join.mode, JoinMode::Lookup(_) | JoinMode::Temporal(_)))
    }

    pub fn is_lookup(&self) -> bool {
        matches!(self, NodeKind::Join(join) if matches!(join.mode, JoinMode::Lookup(_)))
    }

    /// The latest time of the operator's results for the rows up to `time`.
    fn result_time(&self, time: i64) -> i64 {
        match self {
            NodeKind::Over(over) => time.saturating_add(over.session_gap_ms.unwrap_or(0)),
            NodeKind::MatchRecognize(plan) if plan.shows_timeouts => time.saturating_add(plan.within_ms.unwrap_or(0)),
            NodeKind::Window(assignment) => last_window_time(&assignment.window, time),
            NodeKind::Aggregate(aggregate) if aggregate.phase != Phase::Partial => {
                aggregate.window.as_ref().map_or(time, |window| last_window_time(&window.window, time))
            }
            _ => time,
        }
    }

    /// How long the operator holds a result back, and so how far the watermark of its output is
    /// behind that of its inputs.
    fn delay_ms(&self) -> i64 {
        match self {
            NodeKind::Aggregate(aggregate) if aggregate.phase != Phase::Partial => {
                aggregate.window.as_ref().map_or(0, |window| window.grace_ms)
            }
            NodeKind::Over(over) => over.grace_ms,
            NodeKind::MatchRecognize(plan) => plan.delay_ms(),
            NodeKind::Join(join) => match &join.mode {
                JoinMode::Regular(_) => 0,
                JoinMode::Interval(interval) => {
                    interval.upper_ms.max(interval.lower_ms.saturating_neg()).max(0).saturating_add(interval.grace_ms)
                }
                JoinMode::Lookup(lookup) => lookup.wait.map_or(0, |wait| wait.timeout_ms),
                JoinMode::Temporal(temporal) => temporal.wait.map_or(0, |wait| wait.timeout_ms),
            },
            _ => 0,
        }
    }
}

/// The last millisecond of the last window that contains `time`.
fn last_window_time(window: &Window, time: i64) -> i64 {
    let end = match (window, Slicer::for_window(window, false)) {
        (Window::Session { gap_ms }, _) => time.saturating_add(*gap_ms).saturating_add(1),
        (Window::Hopping { size_ms, advance_ms, offset_ms }, _) => {
            crate::window::floor(time, *advance_ms, *offset_ms).saturating_add(*size_ms)
        }
        (Window::Cumulate { size_ms, offset_ms, .. }, _) => {
            crate::window::floor(time, *size_ms, *offset_ms).saturating_add(*size_ms)
        }
        (Window::Civil { .. }, Ok(Some(slicer))) => slicer.slice(time).end,
        _ => return time,
    };
    end.saturating_sub(1)
}

impl Graph {
    /// For each node, whether its output reaches an input for which `is_needed` holds. The table of
    /// a join passes nothing on to the join's output.
    fn reaches(&self, is_needed: impl Fn(&NodeKind, usize) -> bool) -> Vec<bool> {
        let mut reaches = vec![false; self.nodes.len()];
        for (id, node) in self.nodes.iter().enumerate().rev() {
            for (port, &input) in node.inputs.iter().enumerate() {
                reaches[input] |= is_needed(&node.kind, port) || (reaches[id] && !node.kind.is_table_input(port));
            }
        }
        reaches
    }

    /// Whether an operator after a node waits for its watermark.
    pub fn is_watermark_awaited(&self, id: NodeId) -> bool {
        self.reaches(NodeKind::waits_for_watermark)[id]
    }

    /// Whether an operator, or a reader of the results, can need a node's watermark.
    pub fn needs_watermark(&self, id: NodeId) -> bool {
        let is_forwarded = |kind: &NodeKind| matches!(kind, NodeKind::Sink(sink) if sink.forwards_watermark);
        let awaits_end = |kind: &NodeKind| match kind {
            NodeKind::Aggregate(aggregate) => {
                (aggregate.emits_empty_result && self.sink().is_none()) || aggregate.is_batch
            }
            NodeKind::Analytic(analytic) => analytic.reach.is_none(),
            kind => matches!(kind, NodeKind::Sort(_)),
        };
        // In a batch query, any operator may hold rejected rows until the end.
        self.is_batch
            || self.reaches(|kind, port| kind.waits_for_watermark(port) || is_forwarded(kind) || awaits_end(kind))[id]
    }

    /// Whether a node's output leads to the table of a lookup or temporal join.
    pub fn feeds_table(&self, id: NodeId) -> bool {
        self.reaches(NodeKind::is_table_input)[id]
    }

    /// The source stages that boundaries and cut barriers apply to. The table of a lookup join must never be behind
    /// its stream, so nothing holds it back.
    pub fn cut_scans(&self) -> Vec<StageId> {
        let feeds_lookup = self.reaches(|kind, port| kind.is_lookup() && kind.is_table_input(port));
        let is_cut = |stage: &StageId| matches!(self.stages[*stage], StageKind::Source(scan) if !feeds_lookup[scan]);
        (0..self.stages.len()).filter(is_cut).collect()
    }

    /// For a graph that [awaits its upstream](super::Limits::awaits_upstream): the source stages with the streams of its
    /// lookup joins, and the stages with their tables, which do not depend on the former.
    pub fn lookup_stages(&self) -> [BTreeSet<StageId>; 2] {
        let mut ports = vec![[false; 2]; self.nodes.len()];
        for (id, node) in self.nodes.iter().enumerate().rev().filter(|_| self.limits.awaits_upstream) {
            for (port, &input) in node.inputs.iter().enumerate() {
                ports[input] =
                    [0, 1].map(|it| ports[input][it] || ports[id][it] || (node.kind.is_lookup() && it == port));
            }
        }
        let (mut streams, mut tables, mut downstream) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
        for (node, ports) in self.nodes.iter().zip(&ports) {
            streams.extend((matches!(node.kind, NodeKind::Scan(_)) && *ports == [true, false]).then_some(node.stage));
        }
        for stage in 0..self.stages.len() {
            let inputs = self.nodes.iter().filter(|node| node.stage == stage).flat_map(|node| &node.inputs);
            if streams.contains(&stage) || inputs.clone().any(|&input| downstream.contains(&self.nodes[input].stage)) {
                downstream.insert(stage);
            } else if self.nodes.iter().zip(&ports).any(|(node, ports)| node.stage == stage && ports[1]) {
                tables.insert(stage);
            }
        }
        [streams, tables]
    }

    /// Whether an operator after a node needs to know when the sources' initial contents have passed.
    pub fn needs_loaded(&self, id: NodeId) -> bool {
        self.reaches(|kind, port| match kind {
            NodeKind::Changelog(_) | NodeKind::Normalize(_) => true,
            NodeKind::Aggregate(aggregate) => aggregate.emits_when_loaded(),
            kind => kind.is_table_input(port),
        })[id]
    }

    /// Whether the graph can have results without any record.
    pub fn has_initial_results(&self) -> bool {
        self.nodes.iter().any(|node| match &node.kind {
            NodeKind::Aggregate(aggregate) => aggregate.emits_when_loaded(),
            kind => matches!(kind, NodeKind::Values(_)),
        })
    }

    /// Whether the graph can write to the late-records topic.
    pub fn has_late_output(&self) -> bool {
        self.nodes.iter().any(|node| match &node.kind {
            // A linear join has the topic only for the rows that `WAIT` drops.
            NodeKind::Join(join) if self.is_lowered => match &join.mode {
                JoinMode::Lookup(Lookup { wait, .. }) | JoinMode::Temporal(Temporal { wait, .. }) => {
                    wait.is_some_and(|it| it.record.is_some())
                }
                JoinMode::Regular(_) | JoinMode::Interval(_) => true,
            },
            kind => kind.waits_for_watermark(0),
        })
    }

    /// The watermark of a scan at which no operator holds back a result of its rows up to `time`.
    pub fn closing_watermark(&self, scan: NodeId, time: i64) -> i64 {
        // For each node, the latest time of these rows' results, and how far its watermark is behind
        // the scans. The delay of another input counts too, since idle scans follow each other.
        let mut outputs: Vec<(Option<i64>, i64)> = Vec::with_capacity(self.nodes.len());
        for (id, node) in self.nodes.iter().enumerate() {
            let (mut latest, mut delay_ms) = ((id == scan).then_some(time), 0_i64);
            for (port, &input) in node.inputs.iter().enumerate() {
                latest = latest.max(outputs[input].0);
                if !node.kind.is_table_input(port) || node.kind.waits_for_watermark(port) {
                    delay_ms = delay_ms.max(outputs[input].1);
                }
            }
            outputs.push((latest.map(|it| node.kind.result_time(it)), delay_ms.saturating_add(node.kind.delay_ms())));
        }
        let horizons = outputs.into_iter().filter_map(|(latest, delay_ms)| Some(latest?.saturating_add(delay_ms)));
        horizons.max().unwrap_or(time).saturating_add(1)
    }

    /// Extends each grace period to a day, unless the statement specifies one. For queries that end
    /// whatever the grace period.
    pub fn extend_default_grace(&mut self) {
        for node in &mut self.nodes {
            if let NodeKind::Aggregate(aggregate) = &mut node.kind
                && let Some(window) = aggregate.window.as_mut().filter(|window| !window.is_grace_explicit)
            {
                window.grace_ms = window.grace_ms.max(BOUNDED_GRACE_MS);
            }
        }
    }
}
