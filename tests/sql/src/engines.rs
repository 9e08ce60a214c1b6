//! A statement that earlier releases ran on the linear engine writes the same records as a graph.

use std::collections::{BTreeMap, BTreeSet};

use leat_plan::Format;
use leat_plan::graph::Limits;
use leat_planner::compile::Definition;
use leat_planner::optimize;
use leat_protocol::records::Header;
use leat_tests::tier;
use serde_json::{Value as Json, json};

use crate::schedule::Schedule;
use crate::{Harness, Record, StatementResult};

const NOW_MS: i64 = 1_000_000;

const SOURCES: &str = "
    CREATE STREAM s (id STRING KEY, k STRING, n INT, x STRING, a ARRAY<INT>, t BIGINT)
        WITH (kafka_topic='in', value_format='JSON', timestamp='t');
    CREATE TABLE u (id STRING PRIMARY KEY, k STRING, n INT) WITH (kafka_topic='in', value_format='JSON');
    CREATE TABLE f (k STRING, n INT, x STRING, a ARRAY<INT>, t BIGINT, ts AS TO_TIMESTAMP_LTZ(t, 3),
        WATERMARK FOR ts AS ts - INTERVAL '1' SECOND) WITH ('connector'='kafka', 'topic'='in', 'format'='json');
    CREATE TABLE d (name STRING PRIMARY KEY, m INT) WITH (kafka_topic='d', value_format='JSON');
    CREATE TABLE w (name STRING, m INT, PRIMARY KEY (name) NOT ENFORCED)
        WITH ('connector'='upsert-kafka', 'topic'='w', 'key.format'='json', 'value.format'='json');
    CREATE TABLE target (k STRING, c BIGINT)
        WITH ('connector'='kafka', 'topic'='o', 'format'='json', 'key.format'='json', 'key.fields'='k');";

fn pick<T: Copy>(random: &mut Schedule, choices: &[T]) -> T {
    choices[random.below(choices.len())]
}

/// A query, and the start of a statement that writes its results to topic `o`.
fn statement(random: &mut Schedule, rules: u32) -> (&'static str, String) {
    let filter = pick(random, &["", "", "WHERE n > 2", "WHERE CAST(x AS INT) > 0"]);
    let having = pick(random, &["", "", "HAVING SUM(n) % 3 <> 0"]);
    let calls =
        pick(random, &["COUNT(*) AS c", "SUM(CAST(x AS INT)) AS c", "COUNT(DISTINCT n) AS c", "12 / MIN(n) AS c"]);
    match random.below(if rules == 3 { 4 } else { 11 }) {
        0..=2 => {
            let window = pick(
                random,
                &["TUMBLING (SIZE 4 SECONDS", "HOPPING (SIZE 5 SECONDS, ADVANCE BY 2 SECONDS", "SESSION (2 SECONDS"],
            );
            let grace = pick(
                random,
                &[
                    "",
                    ", GRACE PERIOD 0 SECONDS",
                    ", GRACE PERIOD 2 SECONDS",
                    ", RETENTION 9 SECONDS, GRACE PERIOD 1 SECOND",
                ],
            );
            let more = pick(random, &["", ", WINDOWEND AS e", ", LATEST_BY_OFFSET(x) AS l, COLLECT_LIST(n) AS m"]);
            let (key, emit) = (pick(random, &["k", "id, k", "n % 3"]), pick(random, &["CHANGES", "FINAL", "ON TIME"]));
            let creates = [
                "CREATE TABLE o AS",
                "CREATE TABLE o WITH (key_format='DELIMITED') AS",
                "CREATE TABLE o WITH (format='AVRO') AS",
            ];
            let clauses = format!("WINDOW {window}{grace}) {filter} GROUP BY {key} {having} EMIT {emit}");
            (pick(random, &creates[..rules as usize]), format!("SELECT {key}, {calls}{more} FROM s {clauses}"))
        }
        3 => {
            let (function, sizes) = pick(
                random,
                &[
                    ("TUMBLE", "INTERVAL '4' SECOND"),
                    ("HOP", "INTERVAL '2' SECOND, INTERVAL '4' SECOND"),
                    ("CUMULATE", "INTERVAL '1' SECOND, INTERVAL '4' SECOND"),
                    ("SESSION", "INTERVAL '2' SECOND"),
                ],
            );
            let (create, select, key) = pick(
                random,
                &[
                    ("CREATE TABLE o AS", "window_time", ""),
                    ("CREATE TABLE o AS", "k", "k,"),
                    ("INSERT INTO target", "k", "k,"),
                ],
            );
            // Sessions by other columns than those of the groups have no linear plan.
            let partition = if function == "SESSION" && rules == 3 && !key.is_empty() { " PARTITION BY k" } else { "" };
            let from = format!("TABLE({function}(TABLE f{partition}, DESCRIPTOR(ts), {sizes}))");
            (
                create,
                format!(
                    "SELECT {select}, {calls} FROM {from} {filter} GROUP BY {key} window_start, window_end {having}"
                ),
            )
        }
        4 => ("CREATE TABLE o AS", format!("SELECT k, {calls} FROM s {filter} GROUP BY k {having} EMIT CHANGES")),
        5 => {
            let columns = pick(random, &["*", "id, k, t, 12 / n AS q", "k, t, EXPLODE(a) AS e"]);
            let create = pick(random, &["CREATE STREAM o AS", "CREATE STREAM o WITH (timestamp='t') AS"]);
            (create, format!("SELECT {columns} FROM s {filter} {} EMIT CHANGES", pick(random, &["", "PARTITION BY k"])))
        }
        6 => {
            let filter = pick(random, &["", "WHERE n > 2"]);
            let calls = pick(random, &["COUNT(*) AS c", "SUM(n) AS c, AVG(n) AS mean"]);
            ("CREATE TABLE o AS", format!("SELECT k, {calls} FROM u {filter} GROUP BY k {having} EMIT CHANGES"))
        }
        7 => {
            let (call, frame) = pick(
                random,
                &[
                    ("SUM(CAST(x AS INT))", "ROWS BETWEEN 2 PRECEDING AND CURRENT ROW"),
                    ("MAX(n)", "RANGE BETWEEN INTERVAL '3' SECOND PRECEDING AND CURRENT ROW"),
                    ("COUNT(*)", "ROWS BETWEEN UNBOUNDED PRECEDING AND CURRENT ROW"),
                    ("LAG(n, 2)", ""),
                ],
            );
            let key = pick(random, &["PARTITION BY k", ""]);
            ("CREATE TABLE o AS", format!("SELECT k, n, {call} OVER ({key} ORDER BY ts {frame}) AS c FROM f {filter}"))
        }
        8 => {
            let (kind, wait) = (pick(random, &["", "LEFT"]), pick(random, &["", "WAIT 2 SECONDS"]));
            (
                "CREATE STREAM o AS",
                format!("SELECT k, n, 12 / m AS q FROM s {kind} JOIN d {wait} ON s.k = d.name {filter} EMIT CHANGES"),
            )
        }
        9 => {
            let join = format!("{} JOIN w FOR SYSTEM_TIME AS OF f.ts ON f.k = w.name", pick(random, &["", "LEFT"]));
            ("CREATE TABLE o AS", format!("SELECT k, n, m FROM f {join} {filter}"))
        }
        _ => {
            let queries = [
                "SELECT id, 12 / n AS q FROM u WHERE n < 6 EMIT CHANGES",
                "SELECT k, 12 / e AS q FROM f CROSS JOIN UNNEST(a) AS elements (e)",
                "SELECT k FROM s GROUP BY k EMIT CHANGES",
            ];
            ("CREATE TABLE o AS", pick(random, &queries).to_owned())
        }
    }
}

/// Rows out of order, with nulls, tombstones, invalid records and times in the far future.
///
/// The input avoids two differences in `docs/internals/graphs.md`: times are multiples of a quarter
/// of a session's gap, and a record with an invalid time has one element.
fn input(random: &mut Schedule, partitions: usize) -> Vec<Record> {
    let record = |index: i64| {
        let timestamp = 6_000 + index * 500 - pick(random, &[0, 0, 0, 500, 1_000, 2_500, 6_000]);
        let is_future = random.one_in(30);
        let row = json!({
            "k": pick(random, &[Some("a"), Some("b"), Some("c"), Some("d"), None]),
            "n": random.below(8),
            "x": pick(random, &["1", "2", "3", "0", "none"]),
            "a": Vec::from_iter(0..if is_future { 1 } else { random.below(4) }),
            "t": if is_future { NOW_MS * NOW_MS } else { timestamp },
        });
        let value = if random.one_in(30) { "{".to_owned() } else { row.to_string() };
        Record {
            partition: Some(random.below(partitions) as i32),
            timestamp,
            key: pick(random, &[Some("p"), Some("q"), Some("r"), None]).map(Vec::from),
            value: (!random.one_in(15)).then(|| value.into_bytes()),
            headers: vec![Header { key: "index".into(), value: Some(index.to_string().into()) }],
        }
    };
    (0..60).map(record).collect()
}

/// Writes or deletes a row of the tables that are joined.
fn update_tables(harness: &mut Harness, index: usize) -> Result<(), String> {
    let name = ["a", "b", "c"][index % 3];
    let value = (index % 5 != 1).then(|| json!({"name": name, "m": index % 7}).to_string().into_bytes());
    let record = Record { timestamp: 6_000 + index as i64 * 500, value, ..Record::default() };
    harness.produce("d", Record { key: Some(name.into()), ..record.clone() })?;
    harness.produce("w", Record { key: Some(json!({"name": name}).to_string().into_bytes()), ..record })
}

/// The records of each partition and key, in their order. `sorts_ties` sorts neighbors with one timestamp.
fn by_key(records: &[Record], sorts_ties: bool) -> BTreeMap<String, Vec<String>> {
    let text = |bytes: &Option<Vec<u8>>| bytes.as_ref().map_or("null".to_owned(), |it| it.escape_ascii().to_string());
    let mut keys: BTreeMap<String, Vec<(i64, String)>> = BTreeMap::new();
    for Record { partition, timestamp, key, value, headers } in records {
        let record = format!("{} @{timestamp} {headers:?}", text(value));
        keys.entry(format!("{partition:?} {}", text(key))).or_default().push((*timestamp, record));
    }
    if sorts_ties {
        keys.values_mut().flat_map(|records| records.chunk_by_mut(|a, b| a.0 == b.0)).for_each(<[_]>::sort);
    }
    keys.into_iter().map(|(key, records)| (key, records.into_iter().map(|(_, record)| record).collect())).collect()
}

/// Schema resolution comes with the same feature level as the graph engine.
fn with_resolution(definition: &Definition) -> Definition {
    let mut definition = definition.clone();
    for format in [&mut definition.key_format, &mut definition.value_format] {
        if let Format::Schema(format) = format {
            format.resolves = true;
        }
    }
    definition
}

fn compare_engines(seed: u64) -> Result<(), String> {
    let random = &mut Schedule(seed);
    let rules = pick(random, &[1, 2, 3, 3]);
    let (create, query) = statement(random, rules);
    let context = format!("seed {seed}, rules {rules}: {create} {query}");
    // In both engines, changes depend on the flushes, and sessions and early results on how partitions interleave.
    // A graph omits a tombstone if the same entry brings the result back.
    let has_changes = query.contains("EMIT CHANGES") || query.contains("HAVING") && query.contains("ON TIME");
    let is_seeded = query.contains("GROUP BY") && !has_changes && random.one_in(2);
    let groups_table = query.contains("FROM u") && query.contains("GROUP BY");
    let partitions =
        if groups_table || query.contains("SESSION") || query.contains("ON TIME") { 1 } else { 1 + random.below(3) };
    let mut records = input(random, partitions);
    records.retain(|record| !groups_table || record.value.as_ref().is_none_or(|value| value.len() > 1));
    let run = |mut harness: Harness| {
        harness.ensure_topic("in", partitions as i32);
        harness.ensure_topic("o", 3);
        harness.run(&format!("SET 'rules'='{rules}'; {SOURCES} {create} {query};"))?;
        for (index, chunk) in records.chunks(if is_seeded { 30 } else { 1 }).enumerate() {
            if query.contains("JOIN") && index.is_multiple_of(4) {
                update_tables(&mut harness, index)?;
            }
            harness.produce_all("in", chunk.to_vec())?;
        }
        harness.advance("in", i64::MAX);
        harness.settle().map(|()| harness)
    };
    let mut graph = Harness::new(NOW_MS);
    if is_seeded {
        graph.flush_rows = 1_000;
        if random.one_in(2) {
            (graph.flush_rows, graph.limits) = (pick(random, &[2, 5]), Limits::new(Limits::BUFFER_BYTES, None));
        }
        graph = graph.with_seed(seed);
    }
    let [linear, graph] = [Harness::new(NOW_MS).with_released_plans(), graph]
        .map(|harness| run(harness).map_err(|error: String| format!("{context}: {error}")));
    let (linear, graph) = (linear?, graph?);
    assert!(linear.running[0].pipeline.plan.linear().is_some(), "{context}");
    assert!(graph.running[0].pipeline.plan.graph().is_some(), "{context}");
    assert!(linear.definitions().map(with_resolution).eq(graph.definitions().map(with_resolution)), "{context}");
    // Rows of different partitions have no defined order if their wait ends at the same time.
    let sorts_ties = partitions > 1 && query.contains(" WAIT ");
    for topic in ["o", "o-late", "o-rejected"] {
        let (old, new) = (by_key(linear.records(topic), sorts_ties), by_key(graph.records(topic), sorts_ties));
        if let Some(key) = old.keys().chain(new.keys()).find(|key| old.get(*key) != new.get(*key)) {
            return Err(format!("{context}\n{topic} {key}\nlinear {:?}\ngraph  {:?}", old.get(key), new.get(key)));
        }
    }
    Ok(())
}

#[test]
fn a_lowered_graph_writes_the_records_of_its_linear_plan() {
    let failures: Vec<String> = (0..tier::pick(120, 1_000)).filter_map(|seed| compare_engines(seed).err()).collect();
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
}

/// Each statement in the file is followed by the graph that release 0.4.0 stored for it. An equal graph
/// has the same emissions, and continues with the state and the savepoints of that one.
#[test]
fn a_plain_window_has_the_graph_that_release_0_4_0_lowered() {
    for case in Vec::from_iter(include_str!("plain_windows.txt").lines()).chunks(2) {
        let (statement, released) = (case[0], optimize::decode(&[&[1], case[1].as_bytes()].concat()).unwrap());
        let bind = |statement: &str| {
            let mut harness = Harness::new(NOW_MS);
            // As with few partitions, which need no sequencer.
            (harness.limits, harness.lacks_cuts) = (released.limits, true);
            harness.run(&format!("{SOURCES} {statement};")).expect(statement);
            harness.running[0].pipeline.plan.graph().expect(statement).clone()
        };
        assert_eq!(*bind(statement), released, "{statement}");
        if statement.starts_with("CREATE") {
            let replacement = bind(&statement.replace(" FROM ", ", COUNT(x) AS added FROM "));
            assert!(!optimize::migration(&released, &replacement).expect(statement).is_identity(), "{statement}");
        }
    }
}

#[test]
fn a_new_plan_exchanges_a_long_session_once_for_each_gap() {
    let exchanged_count = |limits: Limits| {
        let mut harness = Harness::new(NOW_MS);
        (harness.flush_rows, harness.limits, harness.lacks_cuts) = (10, limits, true);
        let query = "SELECT k, COUNT(*) AS `C` FROM s WINDOW SESSION (10 SECONDS, GRACE PERIOD 0 SECONDS) GROUP BY k EMIT FINAL";
        harness.run(&format!("{SOURCES} CREATE TABLE o AS {query};")).unwrap();
        let record = |row: i64| Record {
            value: Some(json!({"k": "a", "t": row * 100}).to_string().into()),
            ..Record::default()
        };
        harness.produce_all("in", Vec::from_iter((0..1_000).map(record))).unwrap();
        harness.advance("in", i64::MAX);
        harness.settle().unwrap();
        let [result] = harness.records("o") else { panic!("{:?}", harness.records("o")) };
        assert_eq!(serde_json::from_slice::<serde_json::Value>(result.value.as_deref().unwrap()).unwrap()["C"], 1_000);
        harness.records(&format!("o-partials-{}", harness.running[0].pipeline.number)).len()
    };
    let new = Limits::new(Limits::BUFFER_BYTES, None);
    let counts = [new, Limits { defers_sessions: false, ..new }].map(exchanged_count);
    // Both send the watermark after each ten rows, and 0.4.0 also the session.
    assert!(counts[0] + 80 < counts[1], "{counts:?}");
}

#[test]
fn a_new_plan_exchanges_a_backlog_of_one_final_window_like_a_single_row() {
    let exchanged_count = |limits: Limits, lacks_cuts: bool, rows: usize| {
        let mut harness = Harness::new(NOW_MS);
        (harness.flush_rows, harness.limits, harness.lacks_cuts) = (10, limits, lacks_cuts);
        let query = "SELECT k, COUNT(*) AS `C` FROM s WINDOW TUMBLING (SIZE 4 SECONDS) GROUP BY k EMIT FINAL";
        harness.run(&format!("{SOURCES} CREATE TABLE o AS {query};")).unwrap();
        let value = json!({"k": "a", "t": 1_000}).to_string().into_bytes();
        harness.produce_all("in", vec![Record { value: Some(value), ..Record::default() }; rows]).unwrap();
        let count = harness.records(&format!("o-partials-{}", harness.running[0].pipeline.number)).len();
        harness.advance("in", i64::MAX);
        harness.settle().unwrap();
        let [result] = harness.records("o") else { panic!("{:?}", harness.records("o")) };
        let result: serde_json::Value = serde_json::from_slice(result.value.as_deref().unwrap()).unwrap();
        assert_eq!(result["C"], rows);
        count
    };
    let new = Limits::new(Limits::BUFFER_BYTES, None);
    let single = exchanged_count(new, true, 1);
    // A backlog that ends exactly at `flush_rows` still needs its tick.
    assert_eq!([10, 100].map(|rows| exchanged_count(new, true, rows)), [single; 2]);
    assert_eq!(exchanged_count(Limits::default(), true, 100), single + 9);
    // With a sequencer, the count does not grow with the backlog either.
    assert_eq!(exchanged_count(new, false, 100), exchanged_count(new, false, 10));
}

#[test]
fn a_lowered_query_returns_the_rows_of_its_linear_plan() {
    for query in [
        "SELECT k, n, m FROM s LEFT JOIN d ON s.k = d.name EMIT CHANGES",
        "SELECT m, SUM(n) AS c FROM s JOIN d ON s.k = d.name WINDOW TUMBLING (SIZE 4 SECONDS, GRACE PERIOD 1 HOUR) GROUP BY m EMIT FINAL",
        "SELECT n, SUM(m) OVER (PARTITION BY k ORDER BY ROWTIME GRACE PERIOD 1 HOUR) AS c FROM s JOIN d ON s.k = d.name EMIT CHANGES",
        "SELECT ts, k, LAG(n, 1) OVER (PARTITION BY k ORDER BY ts) AS c FROM f",
        "SELECT COUNT(*) AS c, k, WINDOWEND AS e FROM s WINDOW TUMBLING (SIZE 4 SECONDS) GROUP BY k EMIT FINAL",
        "SELECT id, EXPLODE(a) AS e FROM s WHERE n > 2 EMIT CHANGES",
    ] {
        let mut harness = Harness::new(NOW_MS).with_released_plans();
        harness.run(&format!("SET 'rules'='2'; {SOURCES}")).unwrap();
        (0..5).for_each(|index| update_tables(&mut harness, index).unwrap());
        harness.produce_all("in", input(&mut Schedule(1), 1)).unwrap();
        let Some(StatementResult::Rows { columns, rows, .. }) = harness.run(query).expect(query).pop() else {
            panic!("{query}")
        };

        let kind = if query.contains("GROUP BY") { "TABLE" } else { "STREAM" };
        harness.run(&format!("CREATE {kind} o WITH (key_format='JSON') AS {query};")).expect(query);
        assert!(harness.running[0].pipeline.plan.linear().is_some(), "{query}");
        harness.advance("in", i64::MAX);
        harness.settle().unwrap();
        let to_row = |record: &Record| {
            let parse =
                |bytes: &Option<Vec<u8>>| bytes.as_deref().map(|it| serde_json::from_slice::<Json>(it).unwrap());
            let (key, value) = (parse(&record.key).unwrap_or_default(), parse(&record.value)?);
            // A key of one column may be unwrapped.
            Some(Vec::from_iter(columns.iter().map(|name| value.get(name).or(key.get(name)).unwrap_or(&key).clone())))
        };
        let [linear, graph] =
            [harness.records("o").iter().filter_map(to_row).collect(), rows].map(|mut rows: Vec<Vec<Json>>| {
                rows.sort_by_key(|row| format!("{row:?}"));
                rows
            });
        assert!(!linear.is_empty(), "{query}");
        assert_eq!(graph, linear, "{query}");
    }
}

#[test]
fn an_unnested_record_without_valid_rows_makes_no_other_row_late() {
    for mut harness in [Harness::new(NOW_MS).with_released_plans(), Harness::new(NOW_MS)] {
        harness.ensure_topic("in", 1);
        let query = "SELECT e, SUM(CAST(x AS INT)) AS c FROM s CROSS JOIN UNNEST(a) AS elements (e)
            WINDOW TUMBLING (SIZE 4 SECONDS, GRACE PERIOD 0 SECONDS) GROUP BY e EMIT FINAL";
        harness.run(&format!("SET 'rules'='1'; {SOURCES} CREATE TABLE o AS {query};")).unwrap();
        for row in [
            json!({"x": "none", "a": [1], "t": 90_000}),
            json!({"x": "1", "a": [], "t": 90_000}),
            json!({"x": "1", "a": [1], "t": 1_000}),
        ] {
            harness.produce("in", Record { value: Some(row.to_string().into()), ..Record::default() }).unwrap();
        }
        harness.advance("in", i64::MAX);
        harness.settle().unwrap();
        assert_eq!(["o", "o-late", "o-rejected"].map(|topic| harness.records(topic).len()), [1, 0, 1]);
    }
}

/// No window starts before 1970, which leaves this row a few thousand of them.
#[test]
fn a_query_with_millions_of_windows_per_row_runs_with_a_warning() {
    let mut harness = Harness::new(NOW_MS);
    harness.run(&format!("SET 'rules'='2'; {SOURCES}")).unwrap();
    let value = Some(json!({"k": "a", "t": 4_200}).to_string().into_bytes());
    harness.produce("in", Record { value, ..Record::default() }).unwrap();
    let query = "SELECT k, COUNT(*) AS c, WINDOWEND AS e FROM s
        WINDOW HOPPING (SIZE 1 HOUR, ADVANCE BY 1 MILLISECOND) GROUP BY k EMIT CHANGES";
    let Some(StatementResult::Rows { rows, .. }) = harness.run(query).unwrap().pop() else { panic!("no rows") };
    assert!(rows.iter().all(|row| row[1] == 1));
    assert_eq!(rows.iter().map(|row| row[2].to_string()).collect::<BTreeSet<_>>().len(), 4_201);
    assert!(harness.notices.iter().any(|notice| notice.contains("100,000 windows")), "{:?}", harness.notices);
}

/// A reader that derives its watermark from the records would otherwise drop some as late.
#[test]
fn each_output_partition_has_its_final_results_in_the_order_of_time() {
    for seed in 0..8 {
        let mut harness = Harness::new(NOW_MS).with_seed(seed);
        harness.ensure_topic("in", 2);
        harness.ensure_topic("o", 3);
        let window = "SELECT n, COUNT(*) AS c FROM s WINDOW TUMBLING (SIZE 2 SECONDS) GROUP BY n EMIT FINAL";
        harness.run(&format!("{SOURCES} CREATE TABLE o AS {window};")).unwrap();
        harness.produce_all("in", input(&mut Schedule(seed), 2)).unwrap();
        assert!(harness.records("o").len() > 10);
        for partition in 0..3 {
            let records = harness.records("o").iter().filter(|record| record.partition == Some(partition));
            assert!(records.map(|record| record.timestamp).is_sorted(), "seed {seed}");
        }
    }
}

#[test]
fn a_linear_stage_stops_before_one_entry_exhausts_the_memory() {
    let row = json!({"k": "k".repeat(10_000), "t": 100_000_000, "a": vec![0; 10_000]}).to_string();
    let hop = |step, emit| {
        format!(
            "TABLE o AS SELECT k, COUNT(*) FROM s WINDOW HOPPING (SIZE 1 HOUR, ADVANCE BY {step}) GROUP BY k EMIT {emit}"
        )
    };
    for statement in [
        hop("1 SECOND", "CHANGES"),
        hop("1 SECOND", "ON TIME"),
        hop("1 SECOND", "FINAL"),
        hop("1 MILLISECOND", "FINAL"),
        "STREAM o AS SELECT k, EXPLODE(a) FROM s".to_owned(),
    ] {
        let mut harness = Harness::new(100_000_000).with_released_plans();
        harness.run(&format!("SET 'rules'='2'; {SOURCES} CREATE {statement};")).unwrap();
        let result = harness.produce("in", Record { value: Some(row.clone().into()), ..Record::default() });
        harness.advance("in", i64::MAX);
        let error = result.and_then(|()| harness.settle()).expect_err(&statement);
        assert!(error.contains("UPGRADE"), "{statement}: {error}");
    }
}

#[test]
fn a_new_pipeline_on_the_linear_engine_has_a_notice() {
    let mut harness = Harness::new(0);
    harness
        .run(&format!(
            "SET 'rules'='2'; {SOURCES} CREATE TABLE o AS SELECT m, COUNT(*) FROM s JOIN d ON s.k = d.name GROUP BY m;"
        ))
        .unwrap();
    assert!(harness.notices.iter().any(|notice| notice.contains("linear engine")), "{:?}", harness.notices);
}
