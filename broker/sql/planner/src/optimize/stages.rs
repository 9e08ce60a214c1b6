//! Cuts a graph into stages. Each cut is a replicated, synced write, so there is one only where
//! rows are not yet partitioned by the key that an operator needs.

use leat_plan::graph::{
    Aggregate, Distribution, Graph, Join, JoinMode, LateFilter, Node, NodeId, NodeKind, Phase, RankMode, RowsPerMatch,
    STAGES_MAX, Sink, SinkKey, StageId, StageKind,
};
use leat_values::value::Type;

use super::Error;
use super::keys::{self, Keys, covers};
use super::order::consumer_counts;

/// What is known about the output of a node.
#[derive(Debug, Clone, Default)]
struct Properties {
    /// Lists of columns whose hash is the row's partition; the empty list in a singleton stage.
    partitioning: Keys,
    /// Keys that are unique within a partition after each single change.
    unique: Keys,
    /// The node has one consumer, which may therefore change it.
    is_exclusive: bool,
}

/// The physical graph so far. Its stages are in no particular order.
#[derive(Debug, Default)]
struct Builder {
    graph: Graph,
    properties: Vec<Properties>,
}

pub(super) fn cut(logical: &Graph, is_batch: bool) -> Result<Graph, Error> {
    let (mut builder, mut new_ids) = (Builder::default(), Vec::<NodeId>::new());
    let logical = &with_scan_first(logical.clone());
    let consumers = consumer_counts(logical);
    for (node, consumers) in logical.nodes.iter().zip(consumers) {
        let inputs = node.inputs.iter().map(|&input| new_ids[input]).collect();
        let id = builder.place(Node { inputs, ..node.clone() }, is_batch)?;
        builder.properties[id].is_exclusive = consumers == 1;
        new_ids.push(id);
        // The stages of a batch query need neither tasks nor partitions.
        if !is_batch && builder.graph.stages.len() > STAGES_MAX {
            return Err(Error(format!(
                "the query has more than the maximum of {STAGES_MAX} stages: split it with CREATE ... AS"
            )));
        }
    }
    Ok(builder.finish())
}

/// Constant rows are emitted in the stage of the first scan, which must be that stage's first node.
fn with_scan_first(mut graph: Graph) -> Graph {
    if let Some(scan) = graph.nodes.iter().position(|node| matches!(node.kind, NodeKind::Scan(_))) {
        graph.nodes[..=scan].rotate_right(1);
        for input in graph.nodes.iter_mut().flat_map(|node| &mut node.inputs).filter(|input| **input <= scan) {
            *input = (*input + 1) % (scan + 1);
        }
    }
    graph
}

/// For each node of a physical graph, the lists of columns whose hash is a row's partition.
pub(super) fn partitionings(graph: &Graph) -> Vec<Keys> {
    let mut builder = Builder::default();
    builder.graph.stages.clone_from(&graph.stages);
    for node in &graph.nodes {
        builder.add(node.clone(), node.stage);
    }
    builder.properties.into_iter().map(|properties| properties.partitioning).collect()
}

impl Builder {
    /// Adds a logical node, and whatever must precede it.
    fn place(&mut self, mut node: Node, is_batch: bool) -> Result<NodeId, Error> {
        let late_filter = |time, grace_ms| Some(LateFilter { time, grace_ms, clears_time: false });
        let (key, filter) = match &node.kind {
            NodeKind::Scan(_) => {
                let stage = self.add_stage(StageKind::Source(self.graph.nodes.len()));
                return Ok(self.add(node, stage));
            }
            NodeKind::Values(_) => {
                if self.graph.stages.is_empty() {
                    self.add_stage(StageKind::Singleton);
                }
                return Ok(self.add(node, 0));
            }
            NodeKind::Union if node.inputs.iter().any(|&it| self.stage_of(it) != self.stage_of(node.inputs[0])) => {
                let stage = self.add_stage(StageKind::Keyed);
                return Ok(self.add(Node { kind: NodeKind::Exchange(Distribution::Forward), ..node }, stage));
            }
            NodeKind::Aggregate(aggregate) => {
                let (partial, merge) = self.split(aggregate, &node);
                let key = merge.keys.clone();
                (node.kind, node.inputs) = (NodeKind::Aggregate(Box::new(merge)), vec![partial]);
                (Some(key), None)
            }
            NodeKind::Join(join) => {
                node.inputs = self.colocate(join, [node.inputs[0], node.inputs[1]]).into();
                (None, None)
            }
            NodeKind::Recursion(_) => {
                let stage = self.add_stage(StageKind::Singleton);
                node.inputs = node.inputs.iter().map(|&input| self.add_exchange(input, Vec::new(), stage)).collect();
                (None, None)
            }
            NodeKind::Sink(sink) => {
                if self.graph.scans().next().is_none() {
                    return Err(Error(
                        "a pipeline must read a topic: use CREATE VIEW, or INSERT INTO ... VALUES".to_owned(),
                    ));
                }
                node.inputs = vec![self.settle(sink, node.inputs[0])?];
                (None, None)
            }
            NodeKind::Normalize(normalize) => (Some(normalize.key.clone()), None),
            NodeKind::Analytic(analytic) if analytic.reach.is_some() => (Some(analytic.partition.clone()), None),
            NodeKind::Changelog(_) | NodeKind::Analytic(_) | NodeKind::Sort(_) => (Some(Vec::new()), None),
            NodeKind::TemporalFilter(filter) => {
                // Any key brings a retraction to its row. Only an exchange stage can hold large state.
                let mut filter = filter.clone();
                let key = self.properties[node.inputs[0]].partitioning.first().unwrap_or(&filter.columns).clone();
                filter.key.clone_from(&key);
                node.kind = NodeKind::TemporalFilter(filter);
                (Some(key), None)
            }
            NodeKind::MatchRecognize(plan) => (
                Some(plan.keys.clone()),
                plan.time.filter(|_| !is_batch).and_then(|time| late_filter(time, plan.grace_ms)),
            ),
            NodeKind::Over(over) => (Some(over.keys.clone()), late_filter(over.time, over.grace_ms)),
            NodeKind::Rank(rank) => match rank.mode {
                RankMode::AtWatermark { time } => (Some(rank.partition.clone()), late_filter(time, 0)),
                RankMode::Changes | RankMode::OnArrival => (Some(rank.partition.clone()), None),
            },
            _ => (None, None),
        };
        if let Some(filter) = filter {
            node.inputs[0] = self.add_after(node.inputs[0], NodeKind::LateFilter(filter));
        }
        if let Some(key) = key {
            node.inputs[0] = self.partition_by(node.inputs[0], &key);
        }
        let stage = self.stage_of(node.inputs[0]);
        Ok(self.add(node, stage))
    }

    fn stage_of(&self, node: NodeId) -> StageId {
        self.graph.nodes[node].stage
    }

    fn add_stage(&mut self, kind: StageKind) -> StageId {
        self.graph.stages.push(kind);
        self.graph.stages.len() - 1
    }

    fn add(&mut self, node: Node, stage: StageId) -> NodeId {
        let inputs: Vec<&Properties> = node.inputs.iter().map(|&input| &self.properties[input]).collect();
        let unique = match (&node.kind, &inputs[..]) {
            // Changes of one key stay in order only if they come from one partition.
            (NodeKind::Exchange(_), [input]) => {
                input.unique.iter().filter(|key| covers(key, &input.partitioning)).cloned().collect()
            }
            _ => keys::derive(&self.graph, &node, &inputs.iter().map(|input| &input.unique).collect::<Vec<_>>()),
        };
        let partitioning = match self.graph.stages[stage] {
            StageKind::Singleton => vec![Vec::new()],
            StageKind::Source(_) => Vec::new(),
            StageKind::Keyed => self.partitioning_of(&node, &inputs),
        };
        self.properties.push(Properties { partitioning, unique, is_exclusive: true });
        self.graph.push(Node { stage, ..node })
    }

    fn partitioning_of(&self, node: &Node, inputs: &[&Properties]) -> Keys {
        let first = &inputs[0].partitioning;
        match &node.kind {
            NodeKind::Exchange(Distribution::Hash(columns)) => vec![columns.clone()],
            NodeKind::Exchange(Distribution::Forward) => Vec::new(),
            NodeKind::Calc(calc) => keys::project(first, &calc.projection),
            NodeKind::Aggregate(it) => {
                keys::expand(first, &|column| it.keys.iter().position(|key| *key == column).into_iter().collect())
            }
            NodeKind::MatchRecognize(it) if it.rows == RowsPerMatch::One => {
                keys::expand(first, &|column| it.keys.iter().position(|key| *key == column).into_iter().collect())
            }
            NodeKind::Union => first
                .iter()
                .filter(|key| inputs.iter().all(|input| input.partitioning.contains(key)))
                .cloned()
                .collect(),
            NodeKind::Join(join) => {
                // The nulls of an unmatched row are in the partition of the other side's key.
                let left_arity = self.graph.nodes[node.inputs[0]].columns.len();
                let right = keys::expand(&inputs[1].partitioning, &|column| vec![left_arity + column]);
                let left = first.iter().filter(|_| !join.kind.emits_unmatched(1));
                let right = right.iter().filter(|_| join.kind.has_right_columns() && !join.kind.emits_unmatched(0));
                left.chain(right).cloned().collect()
            }
            _ => first.clone(),
        }
    }

    /// Adds a node with the columns and the stage of its input.
    fn add_after(&mut self, input: NodeId, kind: NodeKind) -> NodeId {
        self.add(Node::new(kind, vec![input], self.graph.nodes[input].columns.clone()), self.stage_of(input))
    }

    fn add_exchange(&mut self, input: NodeId, columns: Vec<usize>, stage: StageId) -> NodeId {
        let kind = NodeKind::Exchange(Distribution::Hash(columns));
        self.add(Node::new(kind, vec![input], self.graph.nodes[input].columns.clone()), stage)
    }

    fn stage_kind(key: &[usize]) -> StageKind {
        if key.is_empty() { StageKind::Singleton } else { StageKind::Keyed }
    }

    /// The rows of `input`, with those of each key in one partition.
    fn partition_by(&mut self, input: NodeId, key: &[usize]) -> NodeId {
        let (properties, node) = (&mut self.properties[input], &mut self.graph.nodes[input]);
        if covers(key, &properties.partitioning) {
            return input;
        }
        if properties.is_exclusive && node.kind == NodeKind::Exchange(Distribution::Forward) {
            (node.kind, properties.partitioning) =
                (NodeKind::Exchange(Distribution::Hash(key.into())), vec![key.into()]);
            self.graph.stages[node.stage] = Builder::stage_kind(key);
            return input;
        }
        let stage = self.add_stage(Builder::stage_kind(key));
        self.add_exchange(input, key.into(), stage)
    }

    /// Adds the partial phase of an aggregate, and returns it with the final phase.
    fn split(&mut self, aggregate: &Aggregate, node: &Node) -> (NodeId, Aggregate) {
        let key_count = aggregate.keys.len();
        let columns = node.columns[..key_count].iter().cloned().chain([("partial".to_owned(), Type::Bytes)]).collect();
        let partial = NodeKind::Aggregate(Box::new(Aggregate { phase: Phase::Partial, ..aggregate.clone() }));
        let partial = self.add(Node::new(partial, node.inputs.clone(), columns), self.stage_of(node.inputs[0]));
        (partial, Aggregate { keys: (0..key_count).collect(), phase: Phase::Final, ..aggregate.clone() })
    }

    /// Brings the inputs of a join into one stage, partitioned alike. If one is already partitioned
    /// by some of the keys, the other joins it there, so joins on one key share a stage.
    fn colocate(&mut self, join: &Join, mut inputs: [NodeId; 2]) -> [NodeId; 2] {
        if let JoinMode::Interval(interval) = join.mode
            && !interval.joins_late_rows
        {
            for (side, time) in interval.times.into_iter().enumerate() {
                let (grace_ms, clears_time) = (interval.lateness_ms(side), interval.emits_late(join.kind, side));
                let filter = LateFilter { time, grace_ms, clears_time };
                inputs[side] = self.add_after(inputs[side], NodeKind::LateFilter(filter));
            }
        }
        for (side, other) in [(0, 1), (1, 0)] {
            let (stage, other_stage) = (self.stage_of(inputs[side]), self.stage_of(inputs[other]));
            let partners = |column| {
                let pairs = join.keys[side].iter().zip(&join.keys[other]);
                pairs.filter(|(key, _)| **key == column).map(|(_, partner)| *partner).collect()
            };
            for columns in keys::expand(&self.properties[inputs[side]].partitioning, &partners) {
                if stage == other_stage && self.properties[inputs[other]].partitioning.contains(&columns) {
                    return inputs;
                }
                // A small input is no reason to give up the parallelism of a large one.
                if columns.is_empty() == join.keys[0].is_empty() && !self.sends_to(stage, other_stage) {
                    inputs[other] = self.add_exchange(inputs[other], columns, stage);
                    return inputs;
                }
            }
        }
        let stage = self.add_stage(Builder::stage_kind(&join.keys[0]));
        [0, 1].map(|side| self.add_exchange(inputs[side], join.keys[side].clone(), stage))
    }

    /// The stages that send to a stage.
    fn senders(&self, stage: StageId) -> impl Iterator<Item = StageId> {
        let inputs = self.graph.nodes.iter().filter(move |node| node.stage == stage).flat_map(|node| &node.inputs);
        inputs.map(|&input| self.stage_of(input)).filter(move |&sender| sender != stage)
    }

    /// Whether rows of one stage reach another, or both are the same.
    fn sends_to(&self, from: StageId, to: StageId) -> bool {
        let mut senders = vec![Vec::new(); self.graph.stages.len()];
        for node in &self.graph.nodes {
            senders[node.stage].extend(node.inputs.iter().map(|&input| self.stage_of(input)));
        }
        let (mut reached, mut next) = (vec![to], 0);
        while let Some(&stage) = reached.get(next) {
            reached.append(&mut senders[stage]);
            next += 1;
        }
        reached.contains(&from)
    }

    /// The rows of `input`, such that all changes of a sink's key are in one partition and in order.
    fn settle(&mut self, sink: &Sink, input: NodeId) -> Result<NodeId, Error> {
        // Change events without a primary key are written as they come.
        if !self.graph.is_changing(input) || sink.output.schemas.envelope.is_some_and(|it| !it.has_primary_key) {
            return Ok(input);
        }
        if sink.key == SinkKey::None {
            return Err(Error(format!("results replace earlier ones, so '{}' needs a primary key", sink.output.name)));
        }
        let (key, properties) = (sink.key.columns(), &self.properties[input]);
        if covers(&key, &properties.partitioning) && covers(&key, &properties.unique) {
            return Ok(input);
        }
        let input = self.partition_by(input, &key);
        Ok(self.add_after(input, NodeKind::Materialize { key }))
    }

    /// Numbers the stages: the sources first, and each other after those that send to it.
    fn finish(mut self) -> Graph {
        let all = 0..self.graph.stages.len();
        let is_source = |stage: &StageId| matches!(self.graph.stages[*stage], StageKind::Source(_));
        let mut order: Vec<StageId> = all.clone().filter(is_source).collect();
        let senders: Vec<Vec<StageId>> = all.clone().map(|stage| self.senders(stage).collect()).collect();
        let mut is_placed: Vec<bool> = all.clone().map(|stage| is_source(&stage)).collect();
        while let Some(next) =
            all.clone().find(|&stage| !is_placed[stage] && senders[stage].iter().all(|&it| is_placed[it]))
        {
            is_placed[next] = true;
            order.push(next);
        }
        for node in &mut self.graph.nodes {
            node.stage = order.iter().position(|&stage| stage == node.stage).unwrap_or(0);
        }
        self.graph.stages = order.iter().map(|&stage| self.graph.stages[stage]).collect();
        self.graph
    }
}
