use super::*;
use crate::sql::{Error, expand, parse};
use leat_formats::schema::Schemas;
use leat_plan::{Body, Column, ColumnOrigin, Emit, Format, FrameBound, Function, Plan, Source, StartPosition, Window};
use leat_values::expr::{format_value, function};
use leat_values::value::Value;
use std::collections::BTreeMap;

/// Compiles a script. Later statements can use the definitions of earlier ones.
fn script(text: &str) -> Result<Vec<Compiled>, Error> {
    script_with(text, Session::default())
}

pub(super) fn script_with(text: &str, mut session: Session) -> Result<Vec<Compiled>, Error> {
    let mut catalog = Catalog::new();
    let (mut all, mut declarations) = (Vec::new(), BTreeMap::<String, String>::new());
    for mut statement in parse(&expand(text, &BTreeMap::new())?)? {
        if let crate::sql::StatementKind::AddColumns { name, columns } = &statement.kind {
            statement = crate::sql::add_columns(&declarations[&name.text], columns, catalog.types())?.unwrap();
        }
        let own = session.with_functions(&statement, &catalog);
        let compiled = compile(&statement, &catalog, &own)?;
        assert_eq!(compile(&statement, &catalog, &own).as_ref(), Ok(&compiled), "compilation is deterministic");
        match &compiled.action {
            Action::Define { definition, .. } | Action::DefineView { definition, .. } => {
                declarations.insert(definition.name.clone(), statement.text.clone());
                catalog.put(definition.clone())
            }
            Action::Create { definition, .. } => {
                catalog.put(definition.clone());
                catalog.put_counts(&definition.name);
            }
            Action::Function(action) => catalog.functions.apply(action),
            Action::DefineType { name, data_type, .. } => catalog.put_type(name.clone(), data_type.clone()),
            Action::Set { name, value } => session.set(name, value.as_deref()),
            _ => {}
        }
        all.push(compiled);
    }
    Ok(all)
}

fn last(text: &str) -> Compiled {
    script(text).unwrap_or_else(|error| panic!("{}", error.render())).pop().unwrap()
}

fn plan(text: &str) -> Plan {
    match last(text).action {
        Action::Create { plan, .. } | Action::Insert { plan, .. } => Plan::clone(plan.linear().unwrap()),
        other => panic!("{other:?}"),
    }
}

fn first_source(query: &Compiled) -> &Source {
    query.action.graph().unwrap().sources().next().unwrap()
}

fn check_compatible(old: &Plan, new: &Plan) -> Result<(), IncompatiblePlan> {
    legacy::check_compatible(&old.clone().into(), &new.clone().into())
}

fn message(text: &str) -> String {
    script(text).unwrap_err().to_string()
}

const VIEWS: &str = "CREATE STREAM page_views (viewtime BIGINT, userid VARCHAR, pageid VARCHAR)
    WITH (kafka_topic='page_views', value_format='JSON');";
const COUNTS: &str = "CREATE TABLE page_view_counts AS SELECT pageid, COUNT(*) AS view_count FROM page_views
    WINDOW TUMBLING (SIZE 1 MINUTE) GROUP BY pageid EMIT CHANGES;";
const ORDERS: &str = "CREATE TABLE orders (order_id STRING, product STRING, amount DOUBLE, order_time TIMESTAMP(3),
    WATERMARK FOR order_time AS order_time - INTERVAL '5' SECOND) WITH ('connector' = 'kafka', 'topic' = 'orders',
    'properties.bootstrap.servers' = 'localhost:9092', 'properties.group.id' = 'order_consumer', 'format' = 'json',
    'scan.startup.mode' = 'earliest-offset');";

fn names(fields: &[Field]) -> Vec<(&str, Type)> {
    fields.iter().map(|field| (field.name.as_str(), field.data_type.clone())).collect()
}

#[test]
fn ksql_example_compiles_to_expected_plan() {
    let compiled = last(&format!("{VIEWS}{COUNTS}"));
    let Action::Create { plan, definition, .. } = compiled.action else { panic!() };
    let plan = plan.linear().unwrap();
    let column = Column { name: "pageid".into(), data_type: Type::String, origin: ColumnOrigin::Value(2) };
    assert_eq!(plan.source.columns, [column], "only what is used");
    assert_eq!(
        (&plan.source.event_time, plan.source.out_of_orderness_ms, &plan.source.start),
        (&None, 0, &StartPosition::Earliest)
    );
    let Body::Aggregate(aggregate) = &plan.body else { panic!() };
    assert_eq!(aggregate.window, Window::Hopping { size_ms: 60_000, advance_ms: 60_000, offset_ms: 0 });
    assert_eq!((aggregate.grace_ms, aggregate.emit), (86_400_000, Emit::Changes));
    let key = [("pageid", Type::String), ("window_start", Type::BigInt), ("window_end", Type::BigInt)];
    assert_eq!(names(&aggregate.key), key);
    assert_eq!(names(&aggregate.value), [("view_count", Type::BigInt)]);
    assert_eq!((plan.output.topic.as_str(), plan.output.is_table), ("page_view_counts", true));
    assert_eq!((definition.columns.len(), definition.windowed, definition.materialized), (4, true, true));
    assert!(compiled.notices.is_empty(), "{:?}", compiled.notices);
}

#[test]
fn flink_example_compiles_to_expected_plan() {
    let query = "SELECT window_start, window_end, product, SUM(amount) as total_amount, COUNT(*) as order_count
         FROM TABLE(TUMBLE(TABLE orders, DESCRIPTOR(order_time), INTERVAL '1' HOURS))
         GROUP BY window_start, window_end, product";
    let plan = plan(&format!("{ORDERS} CREATE TABLE t AS {query}"));
    let used: Vec<&str> = plan.source.columns.iter().map(|column| column.name.as_str()).collect();
    assert_eq!(used, ["product", "amount", "order_time"]);
    assert_eq!((&plan.source.event_time, plan.source.out_of_orderness_ms), (&Some(Expr::Column(2)), 5_000));
    let Body::Aggregate(aggregate) = &plan.body else { panic!() };
    assert_eq!((aggregate.grace_ms, aggregate.emit), (0, Emit::Final));
    let key = [("product", Type::String), ("window_start", Type::Timestamp), ("window_end", Type::Timestamp)];
    assert_eq!(names(&aggregate.key), key);
    assert_eq!(names(&aggregate.value), [("total_amount", Type::Double), ("order_count", Type::BigInt)]);
    let Action::Query(query) = last(&format!("{ORDERS} {query}")).action else { panic!() };
    let columns = Vec::from_iter(query.columns.iter().map(|(name, _)| name.as_str()));
    assert_eq!(columns, ["window_start", "window_end", "product", "total_amount", "order_count"]);
    let notices = script(ORDERS).unwrap().pop().unwrap().notices;
    assert_eq!(
        Vec::from_iter(notices.iter().map(ToString::to_string)),
        ["Options that have no effect here: properties.bootstrap.servers, properties.group.id."]
    );
}

#[test]
fn aggregates_filters_and_having_are_over_the_right_rows() {
    let plan = plan(&format!(
        "{VIEWS} CREATE TABLE t AS SELECT LCASE(pageid) AS page, COUNT(*) FILTER (WHERE viewtime > 5) AS late,
            SUM(viewtime) / COUNT(*) AS mean, TOPK(viewtime, 3) AS top, COUNT(DISTINCT userid) AS users
         FROM page_views v WHERE v.userid <> 'bot' WINDOW SESSION (30 MINUTES, GRACE PERIOD 0 SECONDS)
         GROUP BY LCASE(pageid) HAVING COUNT(*) > 1 EMIT FINAL"
    ));
    let Body::Aggregate(aggregate) = &plan.body else { panic!() };
    let functions: Vec<Function> = aggregate.calls.iter().map(|call| call.function).collect();
    let expected = [Function::Count, Function::Sum, Function::Count, Function::TopK { k: 3 }, Function::CountDistinct];
    assert_eq!(functions, expected);
    assert!(aggregate.calls[0].filter.is_some() && aggregate.calls[2].filter.is_none());
    assert_eq!((&aggregate.window, aggregate.grace_ms), (&Window::Session { gap_ms: 1_800_000 }, 0));
    assert_eq!(names(&aggregate.keys), [("key_0", Type::String)]);
    assert_eq!(aggregate.key[0].name, "page");
    assert_eq!(plan.source.columns.len(), 3);
    let group_row = [Value::Null, 0.into_value(), 0.into_value(), 0.into_value(), 9.into_value(), 2.into_value()];
    assert_eq!(aggregate.having.as_ref().unwrap().is_true(&group_row), Ok(true));
}

#[test]
fn over_projects_only_needed_columns_and_frames_share_aggregate_calls() {
    let plan = plan(&format!(
        "{VIEWS} CREATE STREAM t AS SELECT userid, LCASE(pageid) AS page, viewtime - LAG(viewtime, 2, 0) OVER w AS more,
            SUM(viewtime) OVER (w ROWS 3 PRECEDING) * 2 AS twice, COUNT(*) OVER w AS n
         FROM page_views WHERE viewtime > 0 WINDOW w AS (PARTITION BY userid ORDER BY ROWTIME GRACE PERIOD 2 SECONDS)
         QUALIFY SUM(viewtime) OVER (w ROWS BETWEEN 3 PRECEDING AND CURRENT ROW) > COUNT(*) OVER w"
    ));
    let Body::Over(over) = &plan.body else { panic!() };
    assert_eq!((names(&over.keys), names(&over.key)), (vec![("userid", Type::String)], vec![("userid", Type::String)]));
    let expected = [("page", Type::String), ("more", Type::BigInt), ("twice", Type::BigInt), ("n", Type::BigInt)];
    assert_eq!((names(&over.value), over.grace_ms), (expected.to_vec(), 2_000));
    let bounds: Vec<FrameBound> = over.frames.iter().map(|frame| frame.bound).collect();
    assert_eq!(bounds, [FrameBound::Rows(Some(3)), FrameBound::Range(None)]);
    assert_eq!((over.projection.len(), over.lags[0].offset, &over.lags[0].default), (2, 2, &Value::Int(0)));
    // The key, the carried values, the sum, the count and the lag.
    let row = [Value::Null, Value::string("home"), 9.into_value(), 10.into_value(), 3.into_value(), 4.into_value()];
    let values = over.value.iter().map(|field| field.expr.eval(&row).unwrap().into_owned());
    assert_eq!(values.collect::<Vec<_>>(), [Value::string("home"), 5.into_value(), 20.into_value(), 3.into_value()]);
    assert_eq!(over.qualify.as_ref().unwrap().is_true(&row), Ok(true));
    assert_eq!((plan.output.is_table, plan.output.key_format), (false, Format::Kafka));
}

#[test]
fn windowed_table_is_read_as_its_final_results() {
    let ksql = plan(&format!(
        "{VIEWS}{COUNTS} CREATE TABLE t AS SELECT pageid, SUM(view_count) AS n FROM page_view_counts
         WINDOW TUMBLING (SIZE 1 HOUR) GROUP BY pageid EMIT FINAL"
    ));
    assert!(ksql.source.final_results_only && ksql.source.event_time.is_none());
    assert_eq!(ksql.source.key_format, Format::Json);
    let push = last(&format!("{VIEWS}{COUNTS} SELECT * FROM page_view_counts EMIT CHANGES"));
    assert!(!first_source(&push).final_results_only, "every change is shown");
    let view = |time: &str| {
        script(&format!(
            "{ORDERS} CREATE VIEW w AS SELECT window_start, window_end, {time}, SUM(amount) AS n
             FROM TABLE(TUMBLE(TABLE orders, DESCRIPTOR(order_time), INTERVAL '5' MINUTES)) GROUP BY window_start, window_end;
             SELECT window_start, window_end, SUM(n) FROM TABLE(TUMBLE(TABLE w, DESCRIPTOR(rt), INTERVAL '1' HOUR))
             GROUP BY window_start, window_end;"
        ))
    };
    assert!(view("window_time AS rt").is_ok());
    assert!(view("window_end AS rt").unwrap_err().to_string().contains("'rt' has no watermark"));
    let running = message(&format!(
        "{VIEWS} CREATE TABLE t AS SELECT pageid, COUNT(*) AS n FROM page_views GROUP BY pageid;
         CREATE TABLE u AS SELECT n, COUNT(*) AS m FROM t WINDOW TUMBLING (SIZE 1 HOUR) GROUP BY n;"
    ));
    assert!(running.contains("this TABLE is not append-only"), "{running}");
    let nested = message(&format!("{VIEWS} SELECT a FROM (SELECT userid AS a FROM page_views) EMIT CHANGES"));
    assert!(nested.contains("a subquery is not supported before rules version 3"), "{nested}");
}

#[test]
fn counts_table_supports_only_pull_queries() {
    let compile_query =
        |text: &str| script(&format!("{VIEWS}{COUNTS} {text}")).map(|mut all| all.pop().unwrap().action);
    let Ok(Action::Pull(pull)) =
        compile_query("SELECT stage, rows - applied AS lost FROM page_view_counts$counts WHERE rows > 0;")
    else {
        panic!()
    };
    assert_eq!((names(&pull.columns).len(), pull.table.columns.len(), pull.filter.is_some()), (2, 12, true));
    assert!(matches!(compile_query("SELECT * FROM Page_View_Counts$Counts;"), Ok(Action::Pull(_))));
    for wrong in [
        "SELECT * FROM page_view_counts$counts EMIT CHANGES;",
        "CREATE STREAM s AS SELECT * FROM page_view_counts$counts;",
    ] {
        assert!(compile_query(wrong).unwrap_err().to_string().contains("no topic"), "{wrong}");
    }
    assert!(compile_query("INSERT INTO page_view_counts$counts VALUES (1);").is_err());
}

#[test]
fn state_is_incompatible_if_groups_move_to_other_partitions() {
    use leat_plan::Placement::{GroupKey, Legacy, RecordKey};
    let window = |placement, key_format| {
        let mut window = plan(&format!(
            "{VIEWS} CREATE TABLE t AS SELECT pageid, COUNT(*) AS n FROM page_views
             WINDOW TUMBLING (SIZE 1 MINUTE) GROUP BY pageid"
        ));
        (window.output.placement, window.output.key_format) = (placement, key_format);
        window
    };
    let change = |old, (placement, key_format)| {
        legacy::check_state_compatible(&window(old, Format::Json).into(), &window(placement, key_format).into())
            .err()
            .map(|it| it.what)
    };
    assert_eq!(change(GroupKey, (GroupKey, Format::Json)), None);
    assert_eq!(change(Legacy, (RecordKey, Format::Kafka)), None);
    assert_eq!(change(Legacy, (GroupKey, Format::Json)), Some("the partitioning of the groups"));
    assert_eq!(change(GroupKey, (RecordKey, Format::Json)), Some("the partitioning of the groups"));
    assert_eq!(change(GroupKey, (GroupKey, Format::Kafka)), Some("the format of the key"));
}

#[test]
fn state_is_compatible_with_same_aggregates_and_keys() {
    let table = |select: &str, rest: &str| {
        plan(&format!("{VIEWS} CREATE TABLE t AS SELECT pageid, {select} FROM page_views {rest} EMIT CHANGES"))
    };
    const WINDOW: &str = "WINDOW TUMBLING (SIZE 1 MINUTE) GROUP BY pageid";
    let old = table("COUNT(*) AS n, SUM(viewtime) AS total", WINDOW);
    for (select, rest) in [
        ("COUNT(*) AS n, SUM(viewtime) * 2 AS twice", WINDOW),
        ("COUNT(*) AS n, SUM(viewtime) / COUNT(*) AS mean", WINDOW),
        // Another column is read, so all columns have other positions.
        (
            "COUNT(*) AS n, SUM(viewtime) AS total",
            "WHERE userid <> 'bot' WINDOW TUMBLING (SIZE 1 MINUTE) GROUP BY pageid",
        ),
    ] {
        assert_eq!(check_compatible(&old, &table(select, rest)), Ok(()), "{select} {rest}");
    }
    for (select, rest, different) in [
        ("COUNT(*) AS n", WINDOW, "an aggregate"),
        ("COUNT(*) AS n, SUM(viewtime + 1) AS total", WINDOW, "an aggregate"),
        ("COUNT(*) AS n, SUM(viewtime) AS total", "WINDOW TUMBLING (SIZE 2 MINUTES) GROUP BY pageid", "the window"),
        ("COUNT(*) AS n, SUM(viewtime) AS total", "WINDOW TUMBLING (SIZE 1 MINUTE) GROUP BY pageid, userid", "the key"),
        (
            "COUNT(*) AS n, SUM(viewtime) AS total",
            "WINDOW TUMBLING (SIZE 1 MINUTE) GROUP BY pageid HAVING COUNT(*) > 1",
            "HAVING",
        ),
        ("COUNT(*) AS n, SUM(viewtime) AS total", "GROUP BY pageid", "the key"),
    ] {
        let actual = check_compatible(&old, &table(select, rest)).unwrap_err().to_string();
        assert!(actual.contains(different), "{actual}");
    }
    let over = |select: &str| {
        plan(&format!(
            "{VIEWS} CREATE STREAM s AS SELECT pageid, viewtime, {select} FROM page_views
             WINDOW w AS (PARTITION BY pageid ORDER BY ROWTIME ROWS 3 PRECEDING) QUALIFY COUNT(*) OVER w > 1"
        ))
    };
    assert_eq!(check_compatible(&over("COUNT(*) OVER w AS n"), &over("COUNT(*) OVER w * 2 AS n")), Ok(()));
    assert!(
        check_compatible(&over("COUNT(*) OVER w AS n"), &over("userid, COUNT(*) OVER w AS n")).is_err(),
        "it is not carried"
    );
    assert!(check_compatible(&over("COUNT(*) OVER w AS n"), &old).is_err());
}

#[test]
fn derived_stream_keeps_its_event_time() {
    let compile_select = |select: &str| {
        script(&format!(
            "{ORDERS} CREATE TABLE s AS SELECT {select} FROM orders;
             SELECT window_start, window_end, COUNT(*) FROM TABLE(TUMBLE(TABLE s, DESCRIPTOR(order_time), INTERVAL '1' HOUR))
             GROUP BY window_start, window_end;"
        ))
    };
    let compiled = compile_select("order_time, amount * 2 AS twice").unwrap().pop().unwrap();
    let source = first_source(&compiled);
    assert_eq!((source.out_of_orderness_ms, &source.event_time), (5_000, &None));
    let compiled = compile_select("order_time, SUM(amount) OVER (ORDER BY order_time) AS n").unwrap().pop().unwrap();
    let source = first_source(&compiled);
    assert_eq!(source.out_of_orderness_ms, 0, "results are in event time order");
    assert!(compile_select("order_time + INTERVAL '1' HOUR AS order_time").is_err());
}

#[test]
fn invalid_over_clauses_are_reported() {
    let over =
        |call: &str, spec: &str| message(&format!("{VIEWS}SELECT {call} OVER ({spec}) FROM page_views EMIT CHANGES"));
    for (call, spec, expected) in [
        ("SUM(viewtime)", "ORDER BY viewtime", "must be ordered by event time"),
        ("SUM(viewtime)", "ORDER BY ROWTIME DESC", "without DESC"),
        ("SUM(viewtime)", "ORDER BY ROWTIME ROWS BETWEEN 1 PRECEDING AND 1 FOLLOWING", "a frame must end"),
        ("SUM(viewtime)", "ORDER BY ROWTIME ROWS BETWEEN 200000 PRECEDING AND CURRENT ROW", "invalid number of rows"),
        ("SUM(viewtime)", "ORDER BY ROWTIME RANGE BETWEEN 1.5 PRECEDING AND CURRENT ROW", "invalid duration"),
        ("SUM(viewtime)", "ORDER BY ROWTIME GROUPS BETWEEN 1 PRECEDING AND CURRENT ROW", "GROUPS"),
        ("LEAD(viewtime)", "ORDER BY ROWTIME", "expected LAG"),
        ("LAG(viewtime, userid)", "ORDER BY ROWTIME", "invalid arguments for LAG"),
        ("UPPER(userid)", "ORDER BY ROWTIME", "an aggregate, LAG or ROW_NUMBER"),
        ("SUM(viewtime)", "nowhere", "there is no window 'nowhere'"),
    ] {
        let actual = over(call, spec);
        assert!(actual.contains(expected), "{actual}");
    }
    for (text, expected) in [
        (
            "SELECT COUNT(*) OVER (ORDER BY ROWTIME), COUNT(*) OVER (PARTITION BY userid ORDER BY ROWTIME) FROM page_views EMIT CHANGES",
            "the same PARTITION BY",
        ),
        ("SELECT userid FROM page_views WHERE COUNT(*) OVER (ORDER BY ROWTIME) > 1 EMIT CHANGES", "not allowed here"),
        (
            "SELECT userid, COUNT(*) OVER (ORDER BY ROWTIME) FROM page_views GROUP BY userid EMIT CHANGES",
            "without GROUP BY",
        ),
        ("SELECT COUNT(*) OVER (ORDER BY ROWTIME) FROM page_views EMIT FINAL", "EMIT FINAL needs a window"),
        ("SELECT userid FROM page_views WINDOW w AS (ORDER BY ROWTIME) EMIT CHANGES", "WINDOW without OVER"),
        ("SELECT userid FROM page_views QUALIFY userid = 'a' EMIT CHANGES", "QUALIFY without OVER"),
    ] {
        let actual = message(&format!("{VIEWS}{text}"));
        assert!(actual.contains(expected), "{actual}");
    }
}

trait IntoValue {
    fn into_value(self) -> Value;
}

impl IntoValue for i64 {
    fn into_value(self) -> Value {
        Value::Int(self)
    }
}

#[test]
fn session_window_ends_at_its_last_row_in_ksqldb_and_one_gap_later_in_flink() {
    let ends = |text: &str| {
        let plan = plan(text);
        let Body::Aggregate(aggregate) = &plan.body else { panic!() };
        let row = [Value::Null, Value::Int(1_000), Value::Int(61_000), Value::Int(1)];
        let end = aggregate.key.iter().find(|field| field.name == "window_end").unwrap();
        let values = aggregate.value.iter().map(|field| field.expr.eval(&row).unwrap().into_owned());
        (end.expr.eval(&row).unwrap().into_owned(), values.collect::<Vec<_>>())
    };
    let ksql = ends(&format!(
        "{VIEWS} CREATE TABLE t AS SELECT pageid, WINDOWSTART, WINDOWEND, WINDOWEND - WINDOWSTART AS duration, COUNT(*) AS n
         FROM page_views WINDOW SESSION (1 MINUTE) GROUP BY pageid;"
    ));
    assert_eq!(ksql, (Value::Int(1_000), vec![Value::Int(0), Value::Int(1)]), "selected bounds are only in the key");
    let flink = ends(&format!(
        "{ORDERS} CREATE TABLE t AS SELECT window_start, window_end, product, window_time, COUNT(*) AS n
         FROM TABLE(SESSION(TABLE orders PARTITION BY product, DESCRIPTOR(order_time), INTERVAL '1' MINUTE))
         GROUP BY window_start, window_end, product"
    ));
    assert_eq!(flink, (Value::Int(61_000), vec![Value::Int(60_999), Value::Int(1)]));
}

#[test]
fn streams_are_projected_and_exploded() {
    let body = |text: &str| plan(&format!("{VIEWS}{text}"));
    let words = body(
        "CREATE STREAM words AS SELECT EXPLODE(SPLIT(pageid, ' ')) AS word, userid FROM page_views PARTITION BY userid;
         CREATE TABLE counts AS SELECT word, COUNT(*) AS n FROM words GROUP BY word;",
    );
    let Body::Aggregate(counts) = &words.body else { panic!() };
    assert_eq!((&counts.window, counts.emit), (&Window::None, Emit::Changes));
    let plan = body(
        "CREATE STREAM words AS SELECT EXPLODE(SPLIT(pageid, ' ')) AS word, userid FROM page_views PARTITION BY userid",
    );
    let Body::Project { key, value } = &plan.body else { panic!() };
    assert_eq!((names(key), names(value)), (vec![("userid", Type::String)], vec![("word", Type::String)]));
    assert!(!plan.explode.is_empty() && value[0].expr == Expr::Column(2), "the element follows the columns");
    assert_eq!(plan.output.key_format, Format::Kafka);
    let unnest = body(
        "CREATE TABLE t AS SELECT word, COUNT(*) FROM page_views
         CROSS JOIN UNNEST(SPLIT(pageid, ' ')) AS t (word) GROUP BY word EMIT CHANGES",
    );
    assert!(!unnest.explode.is_empty());
    let insert = body(
        "CREATE STREAM o (a BIGINT, b STRING) WITH (kafka_topic='o'); INSERT INTO o SELECT userid AS b, viewtime AS a FROM page_views",
    );
    let Body::Project { value, .. } = &insert.body else { panic!() };
    assert_eq!(names(value), [("a", Type::BigInt), ("b", Type::String)]);
}

#[test]
fn pull_query_extracts_key_and_window_range() {
    let compiled = last(&format!(
        "{VIEWS}{COUNTS} SELECT view_count FROM page_view_counts WHERE pageid = 'a'
         AND windowstart >= '2026-01-01T00:00:00' AND window_start < 5 AT LEAST OFFSET 0:7"
    ));
    let Action::Pull(pull) = compiled.action else { panic!() };
    assert_eq!(pull.key, [(0, Value::string("a"))]);
    assert_eq!((pull.start_from, pull.start_before), (Some(1_767_225_600_000), Some(5)));
    assert_eq!(pull.min_offsets, [(0, 7)]);
    assert_eq!(pull.key_prefix(&Schemas::default()), br#"{"pageid":"a","#);
    let compiled = last(&format!("{VIEWS}{COUNTS} SELECT view_count FROM page_view_counts WHERE windowstart = 5"));
    let Action::Pull(pull) = compiled.action else { panic!() };
    assert_eq!(pull.key_prefix(&Schemas::default()), b"", "no page is fixed");
}

#[test]
fn rows_are_inserted_as_records() {
    let compiled = last(
        "CREATE STREAM s (k STRING KEY, a BIGINT, b DOUBLE, t TIMESTAMP) WITH (kafka_topic='s', partitions=2);
         INSERT INTO s (k, a, b, ROWTIME) VALUES ('x', 1 + 1, 2, 99), (NULL, NULL, 0.5, 7);",
    );
    let Action::InsertValues { records, partitions, .. } = compiled.action else { panic!() };
    let records = records.encode(&Schemas::default()).unwrap();
    assert_eq!(partitions, Some(2));
    assert_eq!((records[0].key.as_deref(), records[1].key.as_deref()), (Some(&b"x"[..]), None));
    assert_eq!(records[0].value.as_deref(), Some(&br#"{"a":2,"b":2.0,"t":null}"#[..]));
    assert_eq!(records[0].timestamp, Some(99));
}

#[test]
fn errors_report_position_and_expected_input() {
    for (text, expected) in [
        (
            "SELECT pagid FROM page_views EMIT CHANGES",
            "line 1, column 8: there is no column 'pagid'; did you mean 'pageid'?",
        ),
        (
            "SELECT * FROM page_view EMIT CHANGES",
            "line 1, column 15: there is no stream or table 'page_view'; did you mean 'page_views'?",
        ),
        (
            "SELECT COUNT(*) FROM page_views",
            "line 1, column 22: 'page_views' is an unbounded stream; expected EMIT CHANGES at the end",
        ),
        (
            "SELECT userid, COUNT(*) FROM page_views GROUP BY pageid EMIT CHANGES",
            "line 1, column 8: 'userid' is neither in GROUP BY nor in an aggregate; expected 'userid' in GROUP BY, or an aggregate of it",
        ),
        (
            "SELECT NOW() FROM page_views EMIT CHANGES",
            "line 1, column 8: NOW is not deterministic across replicas and replays, so a continuous statement can only filter by it; expected a comparison in WHERE or HAVING, like t > NOW() - INTERVAL '1' HOUR or t >= CURRENT_DATE; ROWTIME is the time of a row",
        ),
        (
            "SELECT UPER(userid) FROM page_views EMIT CHANGES",
            "line 1, column 8: there is no function 'UPER'; did you mean 'UPPER'?",
        ),
        (
            "SELECT userid + 1 FROM page_views EMIT CHANGES",
            "line 1, column 8: arithmetic is not defined for STRING and INTEGER; expected numbers",
        ),
        (
            "SELECT SUM(userid) FROM page_views EMIT CHANGES",
            "line 1, column 8: SUM of a STRING is not defined; expected a number",
        ),
        (
            "SELECT SUM(viewtime) OVER (PARTITION BY userid) FROM page_views EMIT CHANGES",
            "line 1, column 8: OVER must be ordered by event time, ascending; expected ORDER BY and the event time, or CREATE MATERIALIZED VIEW",
        ),
        (
            "CREATE STREAM s (a INT) WITH (kafka_topik='s')",
            "line 1, column 31: there is no option 'kafka_topik'; did you mean 'kafka_topic'?",
        ),
        (
            "SET 'auto.offset.reste' = 'latest'",
            "line 1, column 5: there is no setting 'auto.offset.reste'; did you mean 'auto.offset.reset'?",
        ),
        (
            "CREATE STREAM page_views (a INT) WITH (kafka_topic='s')",
            "line 1, column 15: 'page_views' already exists; expected another name, OR REPLACE or IF NOT EXISTS",
        ),
        (
            "SELECT REGEXP_LIKE(userid, '(') FROM page_views EMIT CHANGES",
            "line 1, column 8: not a regular expression: regex parse error:\n    (\n    ^\nerror: unclosed group",
        ),
        (
            "SELECT \"PAGEID\" FROM page_views EMIT CHANGES",
            "line 1, column 8: there is no column 'PAGEID'; did you mean 'pageid'?",
        ),
    ] {
        let mut catalog = Catalog::new();
        let views = &parse(VIEWS).unwrap()[0];
        if let Action::Define { definition, .. } = compile(views, &catalog, &Session::default()).unwrap().action {
            catalog.put(definition);
        }
        let statement = parse(text).unwrap().remove(0);
        assert_eq!(compile(&statement, &catalog, &Session::default()).unwrap_err().to_string(), expected);
    }
    assert!(message(&format!("{VIEWS} SELECT 1/0")).contains("divided by zero"));
}

#[test]
fn keywords_can_be_column_names() {
    for name in [
        "user",
        "date",
        "day",
        "hour",
        "second",
        "time",
        "timestamp",
        "at",
        "position",
        "session",
        "value",
        "key",
        "type",
        "level",
        "status",
        "name",
        "count",
        "row",
        "rows",
        "range",
        "offset",
        "partition",
        "table",
        "stream",
        "topic",
        "size",
        "zone",
        "left",
        "right",
        "first",
        "last",
        "start",
        "end",
        "index",
        "path",
        "line",
        "point",
        "location",
        "language",
        "role",
        "version",
        "data",
        "text",
        "year",
        "month",
        "host",
        "source",
        "target",
        "message",
        "map",
        "array",
        "struct",
        "state",
    ] {
        let text = format!(
            "CREATE STREAM s ({name} STRING, n BIGINT) WITH (kafka_topic='s');
             CREATE TABLE t AS SELECT {name}, COUNT(*) AS c FROM s WHERE {name} <> 'x' AND s.{name} <> 'y'
             WINDOW TUMBLING (SIZE 1 HOUR) GROUP BY {name};
             SELECT UCASE({name}) AS u, {name} FROM s EMIT CHANGES;"
        );
        script(&text).unwrap_or_else(|error| panic!("{}", error.render()));
    }
}

#[test]
fn identifier_case_setting_uppercases_names() {
    let plan = plan(&format!("{VIEWS} SET 'identifier.case' = 'upper'; {COUNTS}"));
    let Body::Aggregate(aggregate) = &plan.body else { panic!() };
    assert_eq!((plan.output.topic.as_str(), aggregate.key[0].name.as_str()), ("PAGE_VIEW_COUNTS", "PAGEID"));
    assert_eq!(aggregate.value[0].name, "VIEW_COUNT");
    assert_eq!(plan.source.columns[0].name, "pageid");
}

#[test]
fn flink_startup_modes_set_the_start_position() {
    let start = |options: &str| {
        let text =
            format!("CREATE TABLE o (a INT) WITH ('connector'='kafka', 'topic'='o', 'format'='json', {options})");
        match last(&text).action {
            Action::Define { definition, .. } => definition.start.unwrap(),
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(start("'scan.startup.mode'='latest-offset'"), StartPosition::Latest);
    assert_eq!(
        start("'scan.startup.mode'='group-offsets', 'properties.group.id'='g'"),
        StartPosition::Group("g".into())
    );
    assert_eq!(
        start("'scan.startup.mode'='timestamp', 'scan.startup.timestamp-millis'='5'"),
        StartPosition::Timestamp(5)
    );
    let offsets = "'scan.startup.mode'='specific-offsets', 'scan.startup.specific-offsets'='partition:0,offset:42;partition:1,offset:3'";
    assert_eq!(start(offsets), StartPosition::Offsets(vec![(0, 42), (1, 3)]));
}

/// Evaluates an expression in a dialect under the newest rules, and returns the value as a string.
fn value_in(dialect: Dialect, expr: &str) -> Result<String, Error> {
    let statement = parse(&format!("SELECT {expr} AS x"))?.remove(0);
    let mut session = Session::latest();
    session.set("dialect", Some(dialect.name()));
    match super::compile(&statement, &Catalog::new(), &session)?.action {
        Action::Row { columns, values } => Ok(format_value(&values[0], &columns[0].1.logical_type.data_type())),
        other => panic!("{other:?}"),
    }
}

fn value(expr: &str) -> String {
    value_in(Dialect::Flink, expr).unwrap_or_else(|error| panic!("{expr}: {}", error.render()))
}

#[test]
fn every_function_matches_its_example() {
    let mut failures = Vec::new();
    for function in function::all() {
        let dialects = match function.semantics {
            function::Semantics::Ksql => vec![Dialect::Ksql],
            function::Semantics::Postgres => vec![Dialect::Postgres],
            function::Semantics::Flink => vec![Dialect::Flink],
            _ => vec![Dialect::Flink, Dialect::Ksql],
        };
        let (expr, expected) = function.example;
        let actual: Vec<_> = dialects.into_iter().map(|dialect| value_in(dialect, expr)).collect();
        if !actual.iter().any(|actual| actual.as_deref() == Ok(expected)) {
            failures.push(format!("{expr} is {actual:?}, not {expected}"));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

const PROFILES: &str = "CREATE TABLE profiles (id VARCHAR PRIMARY KEY, name VARCHAR, pageid VARCHAR, age INT)
    WITH (kafka_topic='profiles', value_format='JSON');";

#[test]
fn join_reads_both_sides_and_pushes_down_stream_filter() {
    let plan_select = |select: &str| plan(&format!("{VIEWS}{PROFILES}CREATE STREAM j AS SELECT {select};"));
    let plan = plan_select(
        "v.userid, UCASE(v.pageid) || p.name AS at, p.age + 1 AS next FROM page_views v
        LEFT JOIN profiles p WAIT 10 MINUTES ON v.userid = p.id WHERE viewtime > 3 AND (p.age > 3 OR p.age IS NULL)",
    );
    let Body::Join(join) = &plan.body else { panic!("{plan:?}") };
    assert_eq!(
        (names(&join.key), join.is_left_join, join.grace_ms),
        (vec![("userid", Type::String)], true, Some(600_000))
    );
    assert_eq!(names(&join.value), [("at", Type::String), ("next", Type::Integer)]);
    let columns = |source: &Source| source.columns.iter().map(|column| column.name.clone()).collect::<Vec<_>>();
    assert_eq!(
        (columns(&plan.source), columns(&join.table)),
        (
            vec!["viewtime".to_owned(), "userid".to_owned(), "pageid".to_owned()],
            vec!["id".to_owned(), "name".to_owned(), "age".to_owned()],
        )
    );
    assert!(plan.filter.is_some() && join.filter.is_some());
    assert_eq!(
        (join.stream_projection.len(), join.table_projection.len()),
        (1, 2),
        "UCASE(pageid) as a whole; name and age"
    );
    assert_eq!((plan.output.key_format, plan.output.is_table), (Format::Kafka, false));
    // In an inner join, the table's key is taken from the stream.
    let Body::Join(join) =
        plan_select("p.*, viewtime FROM page_views JOIN profiles AS p ON p.id = page_views.userid").body
    else {
        panic!()
    };
    assert_eq!(names(&join.key), [("id", Type::String)]);
    let value = ["name", "pageid", "age", "viewtime"];
    assert_eq!(join.value.iter().map(|field| field.name.as_str()).collect::<Vec<_>>(), value);
    let counts = "CREATE TABLE n AS SELECT pageid, COUNT(*) AS n FROM page_views GROUP BY pageid;
        CREATE STREAM all_views (pageid VARCHAR KEY, n BIGINT) WITH (kafka_topic='all', partitions=1);
        CREATE STREAM other (pageid VARCHAR) WITH (kafka_topic='other');
        INSERT INTO all_views SELECT o.pageid, n FROM other o JOIN n ON o.pageid = n.pageid;";
    let Body::Join(join) = super::tests::plan(&format!("{VIEWS}{counts}")).body else { panic!() };
    assert_eq!((join.table.topic.as_str(), names(&join.value)), ("n", vec![("n", Type::BigInt)]));
}

#[test]
fn unsupported_joins_are_reported_with_their_position() {
    let error_for = |rest: &str| {
        message(&format!("{VIEWS}{PROFILES}CREATE STREAM s2 (id VARCHAR) WITH (kafka_topic='s2');\n{rest}"))
    };
    let join = |on: &str| error_for(&format!("SELECT name FROM page_views v JOIN profiles p ON {on} EMIT CHANGES;"));
    for (actual, expected) in [
        (
            error_for("SELECT s2.id FROM page_views v JOIN s2 ON v.userid = s2.id EMIT CHANGES;"),
            "column 37: 's2' is a stream",
        ),
        (
            error_for("SELECT 1 FROM page_views v JOIN s2 WITHIN 1 HOUR ON v.userid = s2.id EMIT CHANGES;"),
            "WITHIN is not supported before rules version 3",
        ),
        (error_for("SELECT 1 FROM profiles JOIN s2 ON id = id EMIT CHANGES;"), "column 15: 'profiles' is a table"),
        (
            error_for("SELECT 1 FROM page_views RIGHT JOIN profiles p ON userid = id EMIT CHANGES;"),
            "RIGHT JOIN is not supported",
        ),
        (error_for("SELECT 1 FROM page_views JOIN nothing ON 1 = 1 EMIT CHANGES;"), "there is no table 'nothing'"),
        (
            error_for("SELECT x.* FROM page_views JOIN profiles ON userid = id EMIT CHANGES;"),
            "'x.*' matches no source in FROM",
        ),
        (
            error_for("SELECT * FROM page_views JOIN profiles ON userid = id EMIT CHANGES;"),
            "two columns of the result are named 'pageid'",
        ),
        (error_for("SELECT userid FROM page_views EMIT CHANGES WAIT 3 SECONDS;"), "WAIT is only allowed on a JOIN"),
        (
            error_for(
                "SELECT name FROM page_views v JOIN profiles FOR SYSTEM_TIME AS OF v.viewtime AS p ON v.userid = p.id EMIT CHANGES;",
            ),
            "column 67: FOR SYSTEM_TIME AS OF must name the stream's event time",
        ),
        (join("v.userid < p.id"), "column 50: a join condition must be an equality"),
        (join("v.viewtime = p.id"), "column 50: this is a BIGINT, but the table's key is a"),
        (join("v.userid = p.name"), "column 61: this is not the table's key"),
        (join("v.userid = v.pageid"), "this column belongs to the other side of the join"),
        (join("pageid = p.id"), "both sides of the join have a column 'pageid'"),
    ] {
        assert!(actual.contains(expected), "{actual}\n{expected}");
    }
}

#[test]
fn grouped_join_compiles_to_two_plans() {
    let script_for = |select: &str| format!("{VIEWS}{PROFILES}CREATE TABLE t AS SELECT {select};");
    let from =
        "FROM page_views v JOIN profiles p ON v.userid = p.id WINDOW TUMBLING (SIZE 1 MINUTE) WHERE v.viewtime > 3";
    let select = format!("p.name, MAX(v.pageid) AS page, MAX(p.pageid) AS home, COUNT(*) AS n {from} GROUP BY p.name");
    let Action::Create { plan, upstream_join: Some(joined), .. } = last(&script_for(&select)).action else { panic!() };
    let (plan, first, intermediate) = (plan.linear().unwrap(), Plan::clone(joined.0.linear().unwrap()), joined.1);
    let source = &plan.source;
    assert_eq!(
        (source.name.as_str(), source.topic.as_str(), source.upstream_watermark),
        ("t$joined", "t-joined", true)
    );
    let columns: Vec<_> = source.columns.iter().map(|column| column.name.as_str()).collect();
    assert_eq!(columns, ["pageid", "name", "profiles_pageid"]);
    for column in &source.columns {
        assert!(
            intermediate.columns.iter().any(|other| (&other.name, &other.origin) == (&column.name, &column.origin))
        );
    }
    assert!(first.filter.is_some() && plan.filter.is_none(), "WHERE, before anything is joined");
    let ambiguous = message(&script_for(&format!("pageid, COUNT(*) AS n {from} GROUP BY pageid")));
    assert!(ambiguous.contains("both sides of the join have a column 'pageid'"), "{ambiguous}");
}

#[test]
#[expect(clippy::disallowed_types, reason = "the test needs a larger stack")]
fn deep_expressions_compile_and_run() {
    // Unoptimized code needs more than the default stack.
    let thread = std::thread::Builder::new().stack_size(16 << 20).spawn(deep_expressions);
    thread.unwrap().join().unwrap();
}

fn deep_expressions() {
    assert_eq!(value(&format!("1{}", " + 1".repeat(240))), "241");
    assert_eq!(value(&format!("TRUE{}", " AND TRUE".repeat(10_000))), "true");
    assert_eq!(value(&format!("1 = 2{} OR 1 = 1", " OR 1 = 3".repeat(5_000))), "true");
    for (open, inner, close) in [
        ("ABS(", "1", ")"),
        ("COALESCE(", "1", ", 2)"),
        ("(1 + ", "1", ")"),
        ("NOT ", "TRUE", ""),
        ("CASE WHEN TRUE THEN ", "1", " END"),
        ("-(", "1", ")"),
        ("CAST(", "1", " AS INT)"),
        ("ARRAY[", "1", "]"),
    ] {
        for depth in [8, 20, 40, 90, 150, 1_000] {
            let nested = format!("SELECT {}{inner}{}", open.repeat(depth), close.repeat(depth));
            let result = script(&nested);
            assert!(depth > 90 || result.is_ok(), "{nested}");
        }
    }
}

/// Checks every fenced example in the docs: scripts compile, and `SELECT expr; -- value` returns
/// that value.
#[test]
#[expect(clippy::disallowed_methods, reason = "the test reads the manual")]
fn documentation_examples_are_correct() {
    let directory = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../docs");
    let paths = std::fs::read_dir(directory.join("reference/sql")).unwrap().map(|entry| entry.unwrap().path());
    let paths = std::collections::BTreeSet::from_iter(paths.chain([directory.join("compatibility/rules.md")]));
    // These need a schema registry, or are run.
    let paths = paths
        .iter()
        .filter(|it| !["debezium.md", "formats.md", "sample-data.md"].iter().any(|name| it.ends_with(name)));
    let pages = Vec::from_iter(paths.map(|path| std::fs::read_to_string(path).unwrap()));
    let document = pages.concat();
    // A broker runs the pages that use the sample data.
    let blocks = Vec::from_iter(pages.iter().flat_map(|page| {
        let blocks = page.split("```sql\n").skip(1).map(|rest| rest.split("```").next().unwrap());
        blocks.filter(|block| block.contains("; -- ") || !page.contains("](sample-data.md"))
    }));
    assert!(blocks.len() > 10);
    for block in blocks {
        if block.contains("; -- ") {
            for line in block.lines().filter(|line| !line.is_empty()) {
                let (statement, expected) = line.split_once("; -- ").expect("SELECT expr; -- value");
                assert_eq!(value(statement.strip_prefix("SELECT ").unwrap()), expected, "{line}");
            }
        } else {
            let with_sources = format!("{VIEWS}{ORDERS}{}", block);
            let text = if block.contains("CREATE STREAM page_views") || block.contains("CREATE TABLE orders") {
                block
            } else {
                &with_sources
            };
            script_with(text, Session::latest()).unwrap_or_else(|error| panic!("{block}\n{}", error.render()));
        }
    }
    let (_, functions) = document.split_once("\n## Dialect differences\n").unwrap();
    let (functions, _) = functions.split_once("\n## ").unwrap();
    let mut differences = 0;
    for line in functions.lines().filter(|line| line.starts_with("| `")) {
        let cells: Vec<&str> = line.split(" | ").map(|cell| cell.trim_matches(['|', ' ', '`'])).collect();
        let [expr, ksql, flink] = cells[..] else { panic!("{line}") };
        assert_eq!(value_in(Dialect::Ksql, expr).as_deref(), Ok(ksql), "{expr}");
        assert_eq!(value_in(Dialect::Flink, expr).as_deref(), Ok(flink), "{expr}");
        differences += 1;
    }
    assert!(differences > 10);
    for name in function::all().flat_map(|function| function.names) {
        assert!(document.contains(&format!("`{name}`")) || *name == "||", "docs/reference/sql/ does not name {name}");
    }
    for (name, _) in AGGREGATES {
        assert!(document.contains(&format!("`{name}`")), "docs/reference/sql/ does not name {name}");
    }
    let settings = SETTINGS.iter().map(|(name, _)| *name);
    for name in settings.chain(super::source::KSQL_OPTIONS).chain(super::source::FLINK_OPTIONS) {
        let named = ["`", "'"].iter().any(|quote| document.contains(&format!("{quote}{name}{quote}")));
        assert!(named, "docs/reference/sql/ does not name the setting or option {name}");
    }
}
