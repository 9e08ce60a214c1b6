//! The counts that a stage reports about its rows.

use leat_formats::Warning;
use leat_plan::graph::{NodeCounts, NodeId, NodeKind, Phase};

use super::{GraphStage, Input};
use crate::stage::{MergeCounts, SourceCounts};

impl GraphStage {
    /// The counts of the stage's nodes. Those of an exchange are split between its stages: the
    /// senders count its input, the receivers its output.
    pub fn node_counts(&self) -> Vec<(NodeId, NodeCounts)> {
        let mut nodes: Vec<(NodeId, NodeCounts)> = Vec::new();
        for vertex in &self.dataflow.vertices {
            match nodes.last_mut().filter(|(node, _)| *node == vertex.node) {
                Some((_, sum)) => {
                    let mut counts = vertex.counts;
                    sum.values_mut().zip(counts.values_mut()).for_each(|(sum, count)| *sum += *count);
                }
                None => nodes.push((vertex.node, vertex.counts)),
            }
        }
        nodes
    }

    /// What its formats could not carry exactly.
    pub fn warnings(&self) -> Vec<Warning> {
        self.dataflow.warnings.counts()
    }

    /// Whether any node has counted [`NodeCounts::ties`].
    pub fn has_ties(&self) -> bool {
        self.dataflow.vertices.iter().any(|vertex| vertex.counts.ties > 0)
    }

    /// The stage's nodes, each after its inputs.
    fn nodes(&self) -> impl Iterator<Item = (&NodeKind, &NodeCounts)> {
        let local = self.dataflow.vertices.iter().filter(|vertex| vertex.sent_port.is_none());
        local.map(|vertex| (&self.graph.nodes[vertex.node].kind, &vertex.counts))
    }

    /// The outcomes of a source stage's records. An exchange stage counts only the results that it
    /// cannot write.
    pub fn source_counts(&self) -> SourceCounts {
        let Input::Scan(scan) = &self.input else {
            let sink = self.nodes().find(|(kind, _)| matches!(kind, NodeKind::Sink(_)));
            return SourceCounts { rejected: sink.map_or(0, |(_, counts)| counts.rejected), ..SourceCounts::default() };
        };
        match self.nodes().find(|(kind, _)| matches!(kind, NodeKind::Aggregate(it) if it.window.is_some())) {
            Some((_, counts)) => {
                SourceCounts { assigned: counts.assigned, window_late: counts.late[1], ..scan.outcomes.counts }
            }
            None => scan.outcomes.counts,
        }
    }

    /// The outcomes of the rows that an exchange stage has received for its first stateful
    /// operator; of a join with a table, those of the stream.
    pub fn merge_counts(&self) -> MergeCounts {
        let is_stateful = |kind: &NodeKind| match kind {
            NodeKind::Aggregate(aggregate) => aggregate.phase == Phase::Final,
            NodeKind::Analytic(analytic) => analytic.reach.is_some(),
            NodeKind::Join(_) | NodeKind::Rank(_) | NodeKind::Over(_) | NodeKind::MatchRecognize(_) => true,
            NodeKind::Changelog(_) | NodeKind::Normalize(_) | NodeKind::Materialize { .. } => true,
            _ => false,
        };
        let Some((kind, counts)) = self.nodes().find(|(kind, _)| is_stateful(kind)) else {
            return MergeCounts::default();
        };
        let sides = if kind.is_table_input(1) { 1 } else { 2 };
        let sum = |pair: [u64; 2]| pair.iter().take(sides).sum::<u64>();
        let rows = sum(counts.added_in);
        match kind {
            NodeKind::Aggregate(aggregate) => {
                let aggregated = if aggregate.window.is_some() { counts.assigned } else { rows };
                MergeCounts { rows, aggregated, closed: counts.freed[0], filtered: 0 }
            }
            NodeKind::Join(_) => {
                let closed = rows.saturating_sub(sum(counts.kept));
                let results = self.dataflow.vertices.last().map_or(0, |last| last.counts.added_in[0]);
                let filtered = if sides == 1 { closed.saturating_sub(results) } else { sum(counts.filtered) };
                MergeCounts { rows, aggregated: rows, closed, filtered }
            }
            _ => MergeCounts { rows, aggregated: rows, closed: sum(counts.freed), filtered: 0 },
        }
    }

    /// The number of groups and rows that wait for a watermark.
    pub fn open_windows(&self) -> usize {
        let Input::Exchange(_) = &self.input else { return 0 };
        let waiting = self.nodes().filter(|(kind, _)| kind.waits_for_watermark(0));
        waiting
            .map(|(kind, counts)| counts.kept[0] + if kind.is_table_input(1) { 0 } else { counts.kept[1] })
            .sum::<u64>() as usize
    }
}
