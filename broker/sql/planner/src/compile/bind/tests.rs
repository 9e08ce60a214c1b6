use crate::compile::tests::script_with;
use crate::compile::{Action, Catalog, GraphQuery, Session};
use leat_plan::StartPosition;
use leat_plan::graph::{Expiry, JoinMode, NodeKind, RankMode};

const SOURCES: &str = "
    CREATE TABLE a (k STRING, v INT, xs ARRAY<INT>, t TIMESTAMP(3), p AS PROCTIME(), WATERMARK FOR t AS t)
        WITH ('connector'='kafka', 'topic'='a', 'format'='json');
    CREATE TABLE b (k STRING, v INT, t TIMESTAMP(3), WATERMARK FOR t AS t)
        WITH ('connector'='kafka', 'topic'='b', 'format'='json');
    CREATE TABLE u (k STRING, v INT, PRIMARY KEY (k) NOT ENFORCED)
        WITH ('connector'='upsert-kafka', 'topic'='u', 'key.format'='json', 'value.format'='json');
    CREATE STREAM s (k STRING KEY, v INT) WITH (kafka_topic='s', value_format='JSON');";

fn last_action(text: &str) -> Result<Action, String> {
    let compiled = script_with(&format!("{SOURCES} {text}"), Session::latest());
    compiled.map(|mut all| all.pop().unwrap().action).map_err(|error| error.to_string())
}

fn query(text: &str) -> GraphQuery {
    match last_action(text) {
        Ok(Action::Query(query)) => *query,
        other => panic!("{text}: {other:?}"),
    }
}

fn join_mode(text: &str) -> JoinMode {
    let mode = |kind: NodeKind| if let NodeKind::Join(join) = kind { Some(join.mode) } else { None };
    query(text).graph.nodes.into_iter().find_map(|node| mode(node.kind)).unwrap()
}

fn interval(text: &str) -> Option<(i64, i64)> {
    if let JoinMode::Interval(interval) = join_mode(text) { Some((interval.lower_ms, interval.upper_ms)) } else { None }
}

#[test]
fn time_bounds_make_an_interval_join() {
    let second = "INTERVAL '1' SECOND";
    for (condition, bounds) in [
        (format!("b.t BETWEEN a.t - {second} AND a.t"), Some((-1_000, 0))),
        (format!("a.t BETWEEN b.t - {second} AND b.t"), Some((0, 1_000))),
        (format!("a.t < b.t AND b.t < {second} + a.t"), Some((1, 999))),
        (format!("a.t <= b.t AND b.t - {second} <= a.t + {second} AND b.t <= a.t + {second}"), Some((0, 1_000))),
        ("a.t = b.t".to_owned(), Some((0, 0))),
        ("a.t <= b.t".to_owned(), None),
        (format!("b.t BETWEEN a.p - {second} AND a.p"), None),
        (format!("(b.t BETWEEN a.t - {second} AND a.t OR a.v = 1)"), None),
    ] {
        assert_eq!(interval(&format!("SELECT a.k FROM a JOIN b ON a.k = b.k AND {condition}")), bounds, "{condition}");
        assert_eq!(interval(&format!("SELECT a.k FROM a, b WHERE {condition} AND a.k = b.k")), bounds, "{condition}");
    }
    assert_eq!(
        interval("SELECT l.k FROM s l JOIN s r WITHIN (1 SECOND, 2 SECONDS) ON l.k = r.k"),
        Some((-1_000, 2_000))
    );
}

#[test]
fn regular_join_takes_its_expiry_from_the_hint_and_then_the_session() {
    let join = |hint: &str| format!("SELECT {hint} x.k FROM a x JOIN b ON x.k = b.k");
    let set = "SET 'table.exec.state.ttl' = '1 min';";
    for (text, expiry) in [
        (join(""), [None, None]),
        (format!("{set} {}", join("")), [Some(60_000), Some(60_000)]),
        (format!("{set} {}", join("/*+ STATE_TTL('x' = '1 s') */")), [Some(1_000), Some(60_000)]),
        (format!("{set} {}", join("/*+ BROADCAST(x, b), STATE_TTL('b' = '0') */")), [Some(60_000), None]),
    ] {
        assert_eq!(join_mode(&text), JoinMode::Regular(Expiry(expiry)), "{text}");
    }
}

#[test]
fn table_of_a_lookup_is_read_from_its_beginning() {
    let query = query("SELECT a.k FROM a JOIN u FOR SYSTEM_TIME AS OF a.p ON a.k = u.k START FROM LATEST");
    let starts: Vec<_> = query.graph.sources().map(|source| source.start.clone()).collect();
    assert_eq!(starts, [StartPosition::Latest, StartPosition::Earliest]);
}

#[test]
fn window_over_processing_time_switches_the_watermark() {
    let window = "TABLE(TUMBLE(TABLE v, DESCRIPTOR(now), INTERVAL '1' SECOND)) GROUP BY window_start, window_end";
    let query = query(&format!("CREATE VIEW v AS SELECT t, PROCTIME() AS now FROM b; SELECT MAX(t) FROM {window}"));
    let source = query.graph.sources().next().unwrap();
    assert!(source.uses_log_append_time && source.event_time.is_none());
}

#[test]
fn first_row_by_processing_time_is_append_only() {
    let query = query("SELECT k FROM a QUALIFY ROW_NUMBER() OVER (PARTITION BY k ORDER BY p) = 1");
    let is_on_arrival = |kind: &NodeKind| matches!(kind, NodeKind::Rank(rank) if rank.mode == RankMode::OnArrival);
    assert!(query.graph.nodes.iter().any(|node| is_on_arrival(&node.kind)) && !query.shows_retractions);
}

#[test]
fn only_new_forms_show_retractions_and_only_tables_and_ksql_sources_end() {
    for (text, is_bounded, shows_retractions) in [
        ("SELECT k, COUNT(*) FROM a GROUP BY k", false, false),
        ("SELECT a.k FROM a LEFT JOIN b ON a.k = b.k", false, true),
        ("SELECT v, COUNT(*) FROM u GROUP BY v", true, false),
        ("SELECT v, COUNT(*) FROM u GROUP BY v EMIT CHANGES", false, false),
        ("SELECT k FROM a QUALIFY RANK() OVER (ORDER BY v) = 1", false, true),
        ("SELECT v FROM s", true, false),
        ("CREATE VIEW n AS SELECT k, COUNT(*) AS n FROM a GROUP BY k; SELECT * FROM n", true, false),
        ("SELECT k FROM a ORDER BY v", true, false),
    ] {
        let query = query(text);
        assert_eq!((query.is_bounded, query.shows_retractions), (is_bounded, shows_retractions), "{text}");
    }
}

#[test]
fn catalog_knows_what_a_view_reads() {
    let views = "CREATE VIEW v AS SELECT k FROM a; CREATE VIEW w AS WITH b AS (SELECT k FROM v) SELECT k FROM b;";
    let mut catalog = Catalog::new();
    for compiled in script_with(&format!("{SOURCES} {views}"), Session::latest()).unwrap() {
        if let Action::Define { definition, .. } | Action::DefineView { definition, .. } = compiled.action {
            catalog.put(definition);
        }
    }
    let inputs = |name: &str| {
        let view = catalog.iter().find(|it| it.name == name).unwrap().view.as_deref().unwrap();
        view.inputs().into_iter().map(|input| input.name.as_str()).collect::<std::collections::BTreeSet<_>>()
    };
    assert_eq!(Vec::from_iter(inputs("v")), ["a"]);
    assert_eq!(Vec::from_iter(inputs("w")), ["a", "v"]);
}

#[test]
fn earlier_rules_treat_hints_as_comments() {
    let plan = |select: &str| last_action(&format!("SET 'rules' = '2'; INSERT INTO b {select};")).unwrap();
    let plain = plan("SELECT k, v, t FROM a");
    assert_eq!(plan("SELECT /*+ ' */ k, v, t FROM a /*+ OPTIONS('scan.startup.mode'='latest-offset') */"), plain);
    assert_eq!(plan("SELECT k, v, t FROM a OFFSET 5"), plain);
}

#[test]
fn stored_text_includes_a_hint_at_its_end() {
    let text = "CREATE VIEW v AS SELECT k FROM a /*+ OPTIONS('idle' = 'never') */";
    assert_eq!(crate::sql::parse(&format!("{text} /* comment */;")).unwrap()[0].text, text);
}

#[test]
fn a_pattern_reads_only_its_used_columns_and_selected_keys() {
    let text = "SELECT n FROM a MATCH_RECOGNIZE (PARTITION BY k ORDER BY t MEASURES COUNT(y.*) AS n, x.xs AS unused
        PATTERN (x (y | z){2,}?) WITHIN 1 SECOND DEFINE y AS y.v > PREV(FIRST(x.v))) WHERE k = 'a' AND n > 1";
    let steps = crate::optimize::explain(&query(text).graph);
    for part in [
        "#1 of #0: WHERE k = 'a'; columns k, v, t",
        "PATTERN (X (Y | Z){2,}?); within 1000 ms; SKIP TO NEXT ROW; Y AS v > PREV(FIRST(X.v, 0), 1)",
        "#5 of #4: WHERE match_1 > 1",
    ] {
        assert!(steps.iter().any(|(_, description)| description.contains(part)), "{part}: {steps:?}");
    }
}

#[test]
fn unsupported_forms_are_refused_by_name() {
    let tumble = "TUMBLE(TABLE a, DESCRIPTOR(t), INTERVAL '1' HOUR)";
    for (text, name) in [
        ("CREATE TEMPORARY FUNCTION f AS 'F'", "CREATE FUNCTION"),
        ("SELECT * FROM a, LATERAL TABLE(f(k))", "LATERAL"),
        (
            "SELECT * FROM a FULL JOIN LATERAL (SELECT v FROM b WHERE b.k = a.k) c ON TRUE",
            "cannot refer to its left side",
        ),
        ("SELECT k FROM a TABLESAMPLE SYSTEM (10)", "TABLESAMPLE"),
        ("SELECT k FROM a FOR UPDATE", "FOR after a query"),
        ("WITH RECURSIVE r AS (SELECT k FROM a UNION SELECT k FROM r) SELECT k FROM r", "WITH RECURSIVE"),
        ("SELECT ROLLUP (k) FROM a", "ROLLUP"),
        ("SELECT RANK(1) WITHIN GROUP (ORDER BY v) FROM a", "WITHIN GROUP"),
        ("SELECT LAG(v) IGNORE NULLS OVER (ORDER BY t) FROM a", "IGNORE NULLS"),
        ("SELECT k FROM a ORDER BY v EMIT CHANGES", "can only be ordered by its event time"),
        ("SELECT k FROM a ORDER BY v FETCH FIRST 3 PERCENT ROWS ONLY", "this form of FETCH"),
        ("SELECT RANK() OVER (ORDER BY v) FROM a", "a rank without an upper limit"),
        ("SELECT k FROM a /*+ OPTIONS('format' = 'csv') */", "a hint cannot set 'format'"),
        ("SELECT k FROM a /*+ OPTIONS('scan.startup.timestamp-millis' = '1') */", "needs 'scan.startup.mode'"),
        ("SELECT k FROM a /*+ OPTION('idle' = 'never') */", "OPTION is not a known hint"),
        ("INSERT INTO b /*+ OPTIONS('topic' = 'c') */ SELECT k, v, t FROM a", "a hint cannot set 'topic'"),
        ("SELECT a.k FROM a JOIN b ON a.k = b.k START FROM OFFSET 0:1", "START FROM OFFSET is ambiguous"),
        ("SELECT k FROM a JOIN b ON a.k = b.k", "both sides of the join have a column 'k'"),
        ("CREATE VIEW v AS SELECT k FROM a; INSERT INTO v VALUES ('x')", "'v' is a view"),
        (&format!("WITH a AS (SELECT a.t FROM a JOIN b ON a.k = b.k) SELECT * FROM TABLE({tumble})"), "no watermark"),
        (
            "SELECT COUNT(*) FROM s WINDOW HOPPING (SIZE 24 HOURS, ADVANCE BY 1 MILLISECOND) GROUP BY k EMIT CHANGES",
            "more than 100000 windows",
        ),
        (
            "SELECT * FROM TABLE(CUMULATE(TABLE a, DESCRIPTOR(t), INTERVAL '0.001' SECOND, INTERVAL '1' DAY))",
            "more than 100000 windows",
        ),
    ] {
        let error = last_action(text).err().unwrap_or_else(|| panic!("accepted: {text}"));
        assert!(error.contains(name), "{text}: {error}");
    }
}

#[test]
#[expect(clippy::disallowed_types, reason = "only a new thread can have a larger stack")]
fn nesting_and_expansion_are_bounded() {
    // A quarter of the stack that a broker gives the planner.
    std::thread::Builder::new().stack_size(16 << 20).spawn(deep_queries).unwrap().join().unwrap();
}

fn deep_queries() {
    let deep_value = format!("{}v{}", "ABS(".repeat(60), ")".repeat(60));
    let nested =
        |depth| format!("{}SELECT {deep_value} AS v FROM b{}", "SELECT v FROM (".repeat(depth), ")".repeat(depth));
    assert!(last_action(&nested(31)).is_ok());
    assert!(last_action(&nested(33)).unwrap_err().contains("nested more than 32 deep"));
    // Each level first tries a direct join, which the innermost name rules out.
    let exists = "EXISTS (SELECT 1 FROM b WHERE ".repeat(25);
    let unknown = last_action(&format!("SELECT v FROM a WHERE {exists}missing = 1{}", ")".repeat(25)));
    assert!(unknown.unwrap_err().contains("there is no column 'missing'"));
    let views = |count: usize, query: &dyn Fn(usize) -> String| {
        let views = (1..=count).map(|level| format!("CREATE VIEW v{level} AS {};", query(level - 1)));
        last_action(&format!("CREATE VIEW v0 AS SELECT v FROM b; {}", views.collect::<String>()))
    };
    assert!(views(40, &|below| format!("SELECT v FROM v{below}")).unwrap_err().contains("nested more than 32 deep"));
    let doubled = views(14, &|below| format!("SELECT v FROM v{below} UNION ALL SELECT v FROM v{below}"));
    assert!(doubled.unwrap_err().contains("exceeds 2000 operators"));
    let joined = format!("SELECT 1 FROM b{}", ", b".repeat(64));
    assert!(last_action(&joined).unwrap_err().contains("more than 64 tables"));
}

#[test]
#[expect(clippy::disallowed_types, reason = "only a new thread can have a larger stack")]
fn nested_forms_that_repeat_an_operand_do_not_grow_exponentially() {
    std::thread::Builder::new().stack_size(16 << 20).spawn(repeated_operands).unwrap().join().unwrap();
}

fn repeated_operands() {
    let compile = |form: &str| {
        let condition = (0..30).fold("(a.v + 1 > b.v)".to_owned(), |inner, _| form.replace('@', &inner));
        let mut session = Session::latest();
        session.set(crate::compile::edition::ENGINE_SETTING, Some(crate::compile::edition::GRAPH_ENGINE));
        let compiled = script_with(&format!("{SOURCES} SELECT 1 FROM a, b WHERE {condition}"), session);
        compiled.map(|_| ()).map_err(|error| error.to_string())
    };
    for form in [
        "(@ <> ANY (SELECT v > 1 FROM u))",
        "((@, 1) < (SELECT TRUE, 1))",
        "CASE @ WHEN TRUE THEN FALSE WHEN FALSE THEN TRUE END",
    ] {
        let error = compile(form).unwrap_err();
        assert!(error.contains("operands"), "{form}: {error}");
    }
    compile("(a.v % 2 = b.v AND @ OR a.v % 2 = b.v AND a.v % b.v = 0)").unwrap();
}
