//! Plans of whole statements.

use leat_plan::graph::Graph;

use super::{decode, encode, explain, migration, operator_name};
use crate::compile::{Action, Catalog, Session, compile};
use crate::sql::parse;

/// The streams `a`, `b` and `c` and the table `u` in Flink's dialect, and the stream `clicks` and the
/// table `users` in ksqlDB's.
fn sources() -> String {
    let stream = |name: &str| {
        format!(
            "CREATE TABLE {name} (k STRING, v INT, s ROW<x INT, y INT, z INT>, ts TIMESTAMP(3), WATERMARK FOR ts AS ts)
             WITH ('connector'='kafka', 'topic'='{name}', 'format'='json');"
        )
    };
    let others = "CREATE TABLE u (k STRING, v INT, PRIMARY KEY (k) NOT ENFORCED)
            WITH ('connector'='upsert-kafka', 'topic'='u', 'key.format'='json', 'value.format'='json');
        CREATE STREAM clicks (id STRING KEY, page STRING, v INT) WITH (kafka_topic='clicks', format='JSON');
        CREATE TABLE users (id STRING PRIMARY KEY, city STRING, v INT) WITH (kafka_topic='users', format='JSON');";
    format!("{}{others}", ["a", "b", "c"].map(stream).concat())
}

/// The graph of the last of these statements, or the first error.
fn try_graph(statements: &str) -> Result<Graph, String> {
    let (mut catalog, session, mut graph) = (Catalog::new(), Session::latest(), None);
    for statement in parse(&format!("{}{statements};", sources())).map_err(|error| error.to_string())? {
        match compile(&statement, &catalog, &session).map_err(|error| error.to_string())?.action {
            Action::Define { definition, .. } | Action::DefineView { definition, .. } => catalog.put(definition),
            Action::Create { plan, .. } | Action::Insert { plan, .. } => {
                graph = plan.graph().map(|it| Graph::clone(it));
            }
            Action::Query(query) => graph = Some(Graph::clone(&query.graph)),
            other => panic!("{other:?}"),
        }
    }
    graph.ok_or_else(|| "the statement has no graph".to_owned())
}

fn graph(statements: &str) -> Graph {
    try_graph(statements).unwrap_or_else(|error| panic!("{statements}: {error}"))
}

fn stages(statements: &str) -> Vec<String> {
    let graph = graph(statements);
    (0..graph.stages.len()).map(|stage| graph.stage_name(stage)).collect()
}

/// The stage of each operator with this name.
fn stages_of(operator: &str, statements: &str) -> Vec<String> {
    let graph = graph(statements);
    let nodes = graph.nodes.iter().filter(|node| operator_name(&node.kind) == operator);
    nodes.map(|node| graph.stage_name(node.stage)).collect()
}

/// Why the second statement cannot continue with the state of the first.
fn conflict(old: &str, new: &str) -> Option<String> {
    let stored = decode(&encode(&graph(old)).unwrap()).unwrap();
    migration(&stored, &graph(new)).err().map(|error| error.0)
}

#[test]
fn operators_on_one_key_share_a_stage() {
    let join = |on: &str| format!("SELECT a.v FROM a JOIN b ON a.k = b.k JOIN c ON {on} EMIT CHANGES");
    assert_eq!(stages(&join("b.k = c.k")), ["source", "source2", "source3", "merge"]);
    assert_eq!(stages(&join("b.v = c.v")), ["source", "source2", "source3", "merge", "merge2"]);
    let grouped = "CREATE TABLE o AS SELECT a.k, COUNT(*) AS n FROM a JOIN b ON a.k = b.k GROUP BY a.k";
    assert_eq!(stages(grouped), ["source", "source2", "merge"]);
}

#[test]
fn the_padded_side_of_a_join_is_not_partitioned_by_its_key() {
    let grouped = "CREATE TABLE o AS SELECT b.k, COUNT(*) AS n FROM a LEFT JOIN b ON a.k = b.k GROUP BY b.k";
    assert_eq!(stages(grouped), ["source", "source2", "merge", "merge2"]);
}

#[test]
fn a_source_is_read_once() {
    assert_eq!(stages("SELECT l.v, r.ts FROM a l JOIN a r ON l.k = r.k EMIT CHANGES"), ["source", "merge"]);
    assert_eq!(stages("CREATE TABLE o AS SELECT k FROM a WHERE v > 0 UNION ALL SELECT k FROM a"), ["source"]);
}

#[test]
fn a_condition_moves_below_a_join_unless_that_changes_the_unmatched_rows() {
    for (join, stage) in [
        ("JOIN b ON a.k = b.k WHERE b.v > 0", "source2"),
        ("LEFT JOIN b ON a.k = b.k WHERE a.v > 0", "source"),
        ("LEFT JOIN b ON a.k = b.k AND b.v > 0", "source2"),
        ("LEFT JOIN b ON a.k = b.k WHERE b.v IS NULL", "merge"),
        ("FULL JOIN b ON a.k = b.k WHERE a.v IS NULL", "merge"),
    ] {
        assert_eq!(stages_of("filter", &format!("SELECT a.v, b.ts FROM a {join} EMIT CHANGES")), [stage], "{join}");
    }
    let preserved = "SELECT a.v, b.ts FROM a LEFT JOIN b ON a.k = b.k AND a.v > 0 EMIT CHANGES";
    assert!(stages_of("filter", preserved).is_empty());
}

#[test]
fn only_a_condition_on_the_key_moves_below_an_aggregate() {
    let query = |condition: &str| {
        format!("SELECT k, n FROM (SELECT k, COUNT(*) AS n FROM a GROUP BY k) g WHERE {condition} EMIT CHANGES")
    };
    assert_eq!(stages_of("filter", &query("k <> 'x'")), ["source"]);
    assert_eq!(stages_of("filter", &query("n > 1")), ["merge"]);
}

#[test]
fn a_scan_reads_only_the_fields_in_use() {
    let read = |select: &str| {
        let rows = explain(&graph(&format!("CREATE TABLE o AS SELECT {select} FROM a")));
        rows.into_iter().find(|(step, _)| step == "read").unwrap().1
    };
    assert!(read("a.s.z AS z, a.s.x AS x").contains("columns s (x, z), ts"), "{}", read("a.s.z AS z, a.s.x AS x"));
    assert!(read("s, a.s.y AS y").contains("columns s (x, y, z), ts"), "{}", read("s, a.s.y AS y"));
}

#[test]
fn a_sink_needs_materialize_unless_its_key_identifies_the_rows() {
    assert!(stages_of("materialize", "INSERT INTO u SELECT k, MAX(v) FROM a GROUP BY k").is_empty());
    assert!(stages_of("materialize", "INSERT INTO u SELECT k, v FROM a").is_empty());
    assert_eq!(stages_of("materialize", "INSERT INTO u SELECT MAX(k), v FROM a GROUP BY v"), ["merge2"]);
    let join = "INSERT INTO u SELECT a.k, b.v FROM a LEFT JOIN b ON a.k = b.k";
    assert_eq!(stages_of("materialize", join), ["merge"]);
}

#[test]
fn a_replacement_keeps_the_key_and_the_aggregates() {
    let old = "CREATE TABLE o AS SELECT k, SUM(v) AS n FROM a GROUP BY k";
    let filtered = "CREATE TABLE o AS SELECT k, SUM(v) * 2 AS n FROM a WHERE a.s.x > 0 GROUP BY k HAVING SUM(v) > 1";
    assert_eq!(conflict(old, filtered), None);
    assert_eq!(conflict(old, &old.replace("SUM", "MAX")).as_deref(), Some("an aggregate would change"));
    assert_eq!(conflict(old, &old.replace("FROM a", "FROM b")).as_deref(), Some("the source's topic would change"));
    let regrouped = "CREATE TABLE o AS SELECT UPPER(k) AS big, SUM(v) AS n FROM a GROUP BY UPPER(k)";
    assert_eq!(conflict(old, regrouped).as_deref(), Some("the key would change"));
}

#[test]
fn an_idle_source_closes_a_window_whose_input_is_delayed() {
    let graph = graph(
        "CREATE VIEW pairs AS SELECT a.k, a.ts FROM a JOIN b
            ON a.k = b.k AND b.ts BETWEEN a.ts AND a.ts + INTERVAL '10' SECOND;
        CREATE TABLE o AS SELECT window_start, window_end, COUNT(*) AS n
            FROM TABLE(TUMBLE(TABLE pairs, DESCRIPTOR(ts), INTERVAL '1' MINUTE)) GROUP BY window_start, window_end",
    );
    // The window sees a watermark that is 10 seconds behind that of the scans.
    assert_eq!(graph.closing_watermark(0, 1_000), 70_000);
    assert_eq!(graph.closing_watermark(0, 55_000), 70_000);
}

#[test]
fn a_replacement_may_change_the_condition_on_a_table_or_on_records_with_a_new_key() {
    for statement in [
        "CREATE TABLE o AS SELECT city, COUNT(*) AS n FROM users CONDITION GROUP BY city",
        "CREATE STREAM o AS SELECT UCASE(page) AS big, v FROM clicks CONDITION PARTITION BY UCASE(page)",
    ] {
        let [none, first, second] = ["", "WHERE v > 0", "WHERE v > 1"].map(|it| statement.replace("CONDITION", it));
        assert_eq!(conflict(&none, &first), None, "{statement}");
        assert_eq!(conflict(&first, &second), None, "{statement}");
    }
}

#[test]
fn a_replacement_may_not_change_a_case_in_an_aggregate() {
    let old =
        "CREATE TABLE o AS SELECT k, COUNT(DISTINCT CASE WHEN v < 0 THEN TRUE WHEN v < 5 THEN FALSE ELSE TRUE END)
        AS n FROM a GROUP BY k";
    assert_eq!(conflict(old, &old.replace("v < 5", "v < 9")).as_deref(), Some("an aggregate would change"));
}

#[test]
fn a_replacement_may_change_a_condition_on_both_sides_of_a_lookup() {
    let old = "CREATE STREAM o AS SELECT c.id, c.v AS clicked, p.v AS allowed FROM clicks c JOIN users p ON c.id = p.id
        WHERE c.v > p.v";
    assert_eq!(conflict(old, &old.replace("c.v > p.v", "c.v < p.v")), None);
    assert_eq!(conflict(old, &old.replace("WHERE c.v > p.v", "")), None);
}

#[test]
fn a_query_with_too_many_stages_is_refused() {
    let count = |index: usize| format!("SELECT COUNT(*) AS n FROM a WHERE v = {index}");
    let union = (0..64).map(count).collect::<Vec<_>>().join(" UNION ALL ");
    let error = try_graph(&format!("SELECT n FROM ({union}) counts EMIT CHANGES")).unwrap_err();
    assert!(error.contains("more than the maximum of 64 stages"), "{error}");
}

#[test]
fn a_join_on_few_values_waits_for_the_joins_on_keys() {
    let graph =
        graph("SELECT a.v FROM u x, u y, a, b WHERE x.v = y.v AND x.k = a.k AND y.k = b.k AND a.v = b.v EMIT CHANGES");
    assert_eq!(graph.join_order, "0-2,1-3,0-1");
}

#[test]
fn a_batch_query_may_have_more_stages_than_a_pipeline() {
    let joins: Vec<String> = (1..40)
        .map(|at| format!("JOIN (SELECT DISTINCT k, v + {at} AS v FROM a) t{at} ON t{at}.v = t{}.v + 1", at - 1))
        .collect();
    assert!(graph(&format!("SELECT t0.k FROM a t0 {} ORDER BY 1", joins.join(" "))).stages.len() > 64);
}
