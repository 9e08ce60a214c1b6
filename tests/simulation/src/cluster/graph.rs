//! The simulated operator graph: a join of two topics by key, then a count by the right side's value.
//! It is built from nodes, so that a change in the SQL planner does not shift the seeds.

use leat_plan::graph::{
    Aggregate, Expiry, Graph, Join, JoinKind, JoinMode, Node, NodeKind, Phase, Scan, Sink, SinkField, SinkKey,
};
use leat_plan::{Body, Source};
use leat_planner::optimize::optimize;
use leat_planner::sql;

use super::pipeline::compile_plan;

/// Supplies the graph's source, aggregate call and output.
const SQL: &str = "CREATE STREAM readings (k VARCHAR KEY, v VARCHAR) WITH (kafka_topic='rows', format='KAFKA');
    CREATE TABLE results WITH (format='KAFKA') AS SELECT v, COUNT(*) AS n FROM readings WHERE k <> '' GROUP BY v;";

pub(super) fn join_and_count() -> Graph {
    let plan = compile_plan(SQL);
    let (source, output) = (plan.source().clone(), plan.output().clone());
    let Some(Body::Aggregate(count)) = plan.linear().map(|plan| &plan.body) else { panic!("{plan:?}") };
    let bigint = |name: &str| (name.to_owned(), count.calls[0].result_type.clone());
    let position = |name: &str| source.columns.iter().position(|column| column.name == name).expect("a column");
    let (key, value) = (position("k"), position("v"));
    let columns = source.columns.iter().map(|column| (column.name.clone(), column.data_type.clone()));
    let columns: Vec<_> = columns.chain([bigint("time")]).collect();

    let mut graph = Graph::default();
    let scans = ["rows", "other-rows"].map(|topic| {
        let source = Source { name: topic.to_owned(), topic: topic.to_owned(), ..source.clone() };
        let scan = Scan { source, rejects_future: false, watermark_filter: None };
        graph.push(Node::new(NodeKind::Scan(Box::new(scan)), Vec::new(), columns.clone()))
    });
    let join = Join {
        kind: JoinKind::Inner,
        keys: [vec![key], vec![key]],
        nulls_match: vec![false],
        condition: None,
        mode: JoinMode::Regular(Expiry::default()),
        right_name: String::new(),
    };
    let joined =
        graph.push(Node::new(NodeKind::Join(Box::new(join)), scans.to_vec(), [&columns[..], &columns].concat()));
    let aggregate = Aggregate {
        keys: vec![columns.len() + value],
        calls: count.calls.clone(),
        window: None,
        having: None,
        has_changing_input: false,
        keeps_empty_groups: false,
        emits_empty_result: false,
        ttl_ms: None,
        is_batch: false,
        phase: Phase::Complete,
    };
    let is_final = ("is_final".to_owned(), sql::parse_type("BOOLEAN").expect("a type"));
    let counts = vec![columns[value].clone(), bigint("start"), bigint("end"), bigint("n"), is_final];
    let counted = graph.push(Node::new(NodeKind::Aggregate(Box::new(aggregate)), vec![joined], counts));
    let field = |name: &str, column| vec![SinkField { name: name.to_owned(), column }];
    let sink = Sink {
        output,
        key: SinkKey::Fields { fields: field("v", 0), unless_null: None, is_windowed: false },
        value: field("n", 3),
        deleted: None,
        headers: None,
        is_final: None,
        timestamp: None,
        column_types: None,
        forwards_watermark: false,
    };
    graph.push(Node::new(NodeKind::Sink(Box::new(sink)), vec![counted], Vec::new()));
    optimize(graph).expect("a valid graph")
}
