//! The client crate's typed API for windowed aggregations, and the broker for applications' tests.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use leat_broker::TestBroker;
use leat_client::sql::Sql;
use leat_client::windows::{
    Aggregation, Condition, Emit, Pipelines, Window, Windowed, count, field, nested_field, record_key,
};
use leat_client::{Admin, AdminConfig, Consumer, Error, NewTopic, Producer, ProducerRecord, Start};
use serde_json::{Value as Json, json};

use crate::harness::{Cluster, skip_unless_leat, test_broker};

const SECOND: Duration = Duration::from_secs(1);
const END_OF_TIME_MS: i64 = 4_000_000_000_000;

struct Fixture {
    config: AdminConfig,
    pipelines: Pipelines,
    producer: Producer,
}

impl Fixture {
    /// Creates the topic `in`.
    async fn new(bootstrap: &str, partitions: i32) -> Fixture {
        let config = Admin::builder().bootstrap(bootstrap);
        let topic = NewTopic::new("in").partitions(partitions).config("retention.ms", "-1");
        config.clone().build().await.unwrap().create_topic(topic).await.unwrap();
        let producer = Producer::builder().bootstrap(bootstrap).build().await.unwrap();
        Fixture { pipelines: Pipelines::connect(config.clone()).await.unwrap(), config, producer }
    }

    async fn send(&self, records: impl IntoIterator<Item = (i64, Json)>) {
        for (timestamp_ms, value) in records {
            let record = ProducerRecord::to("in").value(value.to_string()).timestamp(timestamp_ms);
            self.producer.send(record).await.unwrap().await.unwrap();
        }
    }
}

/// An aggregation of `in` whose windows only records and `advance` close.
fn per_second() -> Aggregation {
    Aggregation::of("in").idle_timeout(None).window(Window::tumbling(SECOND))
}

fn summary<K, V>(result: Windowed<K, V>) -> (K, i64, i64, V) {
    (result.key, result.start_ms, result.end_ms, result.value)
}

#[tokio::test]
async fn lookups_and_streams_return_the_aggregates_of_each_window_and_key() {
    let broker = test_broker(&[]);
    let fixture = Fixture::new(&broker.bootstrap(), 1).await;
    let (amount, note) = (field::<f64>("amount"), field::<String>("note"));
    let definition = per_second()
        .event_time(nested_field(["meta", "at"]))
        .filter(field::<bool>("test").ne(true).or(field::<bool>("test").is_null()))
        .key((field::<String>("product"), nested_field::<i64>(["meta", "shop"])))
        .grace(SECOND)
        .aggregate("n", count())
        .aggregate("large", count().filter(amount.ge(2.0)))
        .aggregate("sum", amount.sum())
        .aggregate("avg", amount.avg())
        .aggregate("min", amount.min())
        .aggregate("max", note.max())
        .aggregate("first", amount.first())
        .aggregate("last", amount.last())
        .aggregate("amounts", amount.count())
        .aggregate("notes", note.count_distinct())
        .aggregate("about", note.approx_count_distinct())
        .output::<Json>("sales.per-second")
        .unwrap();
    let table = fixture.pipelines.create(&definition).await.unwrap();
    let order = |at: i64, product: Json, amount: Json, note: &str| {
        (7, json!({ "meta": { "at": at, "shop": -4 }, "product": product, "amount": amount, "note": note }))
    };
    fixture
        .send([
            order(100, json!("tea"), json!(3), "a"),
            order(1500, json!("tea"), Json::Null, "b"),
            // Out of order, but within the grace period.
            order(900, json!("tea"), json!(1.0), "c"),
            order(2000, json!("milk"), json!(1), "d"),
            // Late, without a key, of the wrong type, and filtered out.
            order(950, json!("tea"), json!(100), "e"),
            order(2000, Json::Null, json!(1), "f"),
            order(2000, json!("tea"), json!([]), "g"),
            (7, json!({ "meta": { "at": 1600, "shop": -4 }, "product": "tea", "test": true })),
        ])
        .await;
    let counts = table.record_counts().await.unwrap();
    assert_eq!((counts.applied, counts.late, counts.filtered, counts.rejected), (4, 1, 2, 1));

    let tea = ("tea".to_owned(), -4);
    let first = json!({ "n": 2, "large": 1, "sum": 4.0, "avg": 2.0, "min": 1.0, "max": "c", "first": 3.0, "last": 1.0,
        "amounts": 2, "notes": 2, "about": 2 });
    let second = json!({ "n": 1, "large": 0, "sum": 0.0, "avg": null, "min": null, "max": "b", "first": null,
        "last": null, "amounts": 0, "notes": 1, "about": 1 });
    let (first, second) = ((tea.clone(), 0, 1000, first), (tea.clone(), 1000, 2000, second));
    let lookup = async |starts| -> Vec<_> {
        table.get_range(tea.clone(), starts).await.unwrap().into_iter().map(summary).collect()
    };
    assert_eq!(lookup(0..=5000).await, std::slice::from_ref(&first), "only the first window has closed");

    let new_results = table.results(Start::Latest).await.unwrap();
    table.advance(3000).await.unwrap();
    assert_eq!(summary(new_results.recv().await.unwrap()), second);
    assert_eq!(lookup(0..=1000).await, [first.clone(), second.clone()]);
    assert_eq!(lookup(1..=1000).await, [second]);
    assert_eq!(table.get(("tea".to_owned(), 4)).await.unwrap(), []);
    assert_eq!(summary(table.results(Start::Earliest).await.unwrap().recv().await.unwrap()), first);

    let consumer = Consumer::builder().bootstrap(broker.bootstrap()).group("readers");
    let consumer = consumer.set("auto.offset.reset", "earliest").unwrap().build().await.unwrap();
    consumer.subscribe(&[table.name()]).await.unwrap();
    assert_eq!(table.decode(&consumer.recv().await.unwrap()).unwrap().value, Some(first.3));
}

#[tokio::test]
async fn a_quantile_is_estimated_within_one_percent() {
    let broker = test_broker(&[]);
    let fixture = Fixture::new(&broker.bootstrap(), 1).await;
    fixture.send((0..=20).map(|n| (0, json!({ "n": n })))).await;
    let median = per_second().emit(Emit::Changes).aggregate("median", field::<i64>("n").approx_quantile(0.5));
    let table = fixture.pipelines.create(&median.output::<Json>("out").unwrap()).await.unwrap();
    let median = table.get(()).await.unwrap()[0].value["median"].as_f64().unwrap();
    assert!((9.9..=10.1).contains(&median), "{median}");
}

#[tokio::test]
async fn a_lookup_includes_a_result_that_is_not_finite() {
    let broker = test_broker(&[]);
    let fixture = Fixture::new(&broker.bootstrap(), 1).await;
    fixture.send([(0, json!({ "f": 1e308 })), (0, json!({ "f": 1e308 }))]).await;
    let sum = per_second().emit(Emit::Changes).aggregate("sum", field::<f64>("f").sum());
    let table = fixture.pipelines.create(&sum.output::<Json>("out").unwrap()).await.unwrap();
    let found: Vec<_> = table.get(()).await.unwrap().into_iter().map(summary).collect();
    assert_eq!(found, [((), 0, 1000, json!({ "sum": "Infinity" }))]);
}

#[tokio::test]
async fn concurrent_creators_get_one_working_pipeline() {
    let broker = test_broker(&[]);
    let fixture = Fixture::new(&broker.bootstrap(), 1).await;
    fixture.send([(0, json!({}))]).await;
    for round in 0..10 {
        let definition = per_second().emit(Emit::Changes).aggregate("n", count());
        let definition = definition.output::<Json>(round.to_string()).unwrap();
        let creators = (0..4).map(async |index| {
            tokio::time::sleep(Duration::from_millis(index * round)).await;
            fixture.pipelines.create(&definition).await.unwrap()
        });
        for table in join_all(creators).await {
            assert_eq!(table.get(()).await.unwrap()[0].value, json!({ "n": 1 }));
        }
    }
}

#[tokio::test]
async fn conditions_match_like_their_rust_equivalents() {
    let broker = test_broker(&[]);
    let fixture = Fixture::new(&broker.bootstrap(), 1).await;
    let rows = [
        json!({ "i": i64::MIN, "f": -1e300, "s": "100%" }),
        json!({ "i": i64::MAX, "f": 0.1, "s": "1_0" }),
        json!({ "i": i64::MAX - 1, "f": 5e-324, "s": "" }),
        json!({}),
    ];
    fixture.send(rows.map(|row| (0, row))).await;
    let (i, f, s) = (field::<i64>("i"), field::<f64>("f"), field::<String>("s"));
    let long_chain = (0..2000).map(|n| i.eq(i64::MAX - n)).reduce(Condition::or).unwrap();
    let cases = [
        (i.eq(i64::MIN), 1),
        (i.eq(i64::MAX), 1),
        (i.ne(i64::MAX), 2),
        (i.le(i64::MAX - 1), 2),
        (f.eq(0.1), 1),
        (f.gt(0.0), 2),
        (f.lt(-1e299), 1),
        (s.is_in(["", "1_0"]), 2),
        (s.is_in([""; 0]), 0),
        (s.is_null(), 1),
        (s.starts_with("1_"), 1),
        (s.starts_with(""), 3),
        (s.contains("%"), 1),
        (s.contains(""), 3),
        (i.gt(0).and(f.lt(0.1).or(s.eq("100%"))), 1),
        (long_chain, 2),
    ];
    let (mut aggregation, mut expected) = (per_second(), BTreeMap::new());
    for (index, (condition, matches)) in cases.into_iter().enumerate() {
        for (name, condition, matches) in
            [(format!("{index}"), condition.clone(), matches), (format!("not {index}"), !condition, 4 - matches)]
        {
            aggregation = aggregation.aggregate(&name, count().filter(condition));
            expected.insert(name, matches);
        }
    }
    let table = fixture.pipelines.create(&aggregation.output::<BTreeMap<String, i64>>("out").unwrap()).await.unwrap();
    table.advance(1000).await.unwrap();
    assert_eq!(table.get(()).await.unwrap().remove(0).value, expected);
}

#[tokio::test]
async fn names_and_values_stay_text() {
    let broker = test_broker(&[]);
    let fixture = Fixture::new(&broker.bootstrap(), 1).await;
    let texts = [
        "it's",
        "a`b``",
        "\"; DROP STREAM `0-source`; --",
        "'); DEFINE x = 'y'; /* ${x}",
        "back\\slash\\",
        "line\r\nbreak\0",
        "ß İ 🦀",
        "a.b",
        "a->b",
        "*",
        "",
        "select",
        "ROWTIME",
        "window_start",
        "WINDOWEND",
        "event_time",
        "record_key",
    ];
    for (index, text) in texts.into_iter().enumerate() {
        let record = json!({ text: text, "outer": { text: 2 }, "t": 5 });
        fixture.send([(0, record)]).await;
        let aggregate_name = format!("{text} sum");
        let definition = per_second()
            .event_time(field("t"))
            .filter(field::<String>(text).eq(text).and(field::<String>(text).contains(text)))
            .key(field::<String>(text))
            .aggregate(&aggregate_name, nested_field::<i64>(["outer", text]).sum())
            .aggregate("last", field::<String>(text).last())
            .emit(Emit::Changes)
            .output::<Json>(index.to_string())
            .unwrap();
        let table = fixture.pipelines.create(&definition).await.unwrap_or_else(|error| panic!("{text:?}: {error}"));
        let expected = (text.to_owned(), 0, 1000, json!({ aggregate_name: 2, "last": text }));
        let found: Vec<_> = table.get(text).await.unwrap().into_iter().map(summary).collect();
        assert_eq!(found, std::slice::from_ref(&expected), "{}", definition.to_sql());
        assert_eq!(summary(table.results(Start::Earliest).await.unwrap().recv().await.unwrap()), expected);
        assert_eq!(table.get(format!("{text}' OR 'a' = 'a")).await.unwrap(), []);
        fixture.pipelines.create(&definition).await.unwrap();
    }
}

#[tokio::test]
async fn each_kind_of_window_has_its_bounds() {
    let broker = test_broker(&[]);
    let fixture = Fixture::new(&broker.bootstrap(), 1).await;
    // 2025-03-30 has 23 hours in Oslo.
    let (day_ms, hour_ms) = (1_743_289_200_000, 3_600_000);
    for time in ["2025-03-30T00:00:00+01", "2025-03-30T00:00:01+01"] {
        let record = ProducerRecord::to("in").key("k").value(json!({ "time": time }).to_string());
        fixture.producer.send(record).await.unwrap().await.unwrap();
    }
    let windows = [
        (Window::hopping(2 * SECOND, SECOND), vec![(-1000, 1000, 1), (0, 2000, 2), (1000, 3000, 1)]),
        (Window::session(SECOND), vec![(0, 1000, 2)]),
        (Window::daily("Europe/Oslo"), vec![(0, 23 * hour_ms, 2)]),
        (Window::monthly("Europe/Oslo"), vec![(-29 * 24 * hour_ms, 47 * hour_ms, 2)]),
    ];
    for (index, (window, expected)) in windows.into_iter().enumerate() {
        let aggregation = per_second().event_time_with_format(field("time"), "yyyy-MM-dd'T'HH:mm:ssX");
        let definition = aggregation.key(record_key()).window(window).aggregate("n", count());
        let table = fixture.pipelines.create(&definition.output::<Json>(index.to_string()).unwrap()).await.unwrap();
        table.advance(END_OF_TIME_MS).await.unwrap();
        let found = table.get("k").await.unwrap().into_iter();
        let found = found.map(|it| (it.start_ms - day_ms, it.end_ms - day_ms, it.value["n"].as_i64().unwrap()));
        assert_eq!(found.collect::<Vec<_>>(), expected);
    }
}

#[tokio::test]
async fn merged_sessions_are_retracted_in_the_changes() {
    let broker = test_broker(&[]);
    let fixture = Fixture::new(&broker.bootstrap(), 1).await;
    let sessions = per_second().window(Window::session(SECOND)).emit(Emit::Changes).aggregate("n", count());
    let table = fixture.pipelines.create(&sessions.output::<Json>("sessions").unwrap()).await.unwrap();
    assert!(table.results(Start::Earliest).await.unwrap_err().to_string().contains("read it with `changes`"));
    let changes = table.changes(Start::Earliest).await.unwrap();
    fixture.send([(0, json!({}))]).await;
    assert_eq!(summary(changes.recv().await.unwrap()), ((), 0, 0, Some(json!({ "n": 1 }))));
    fixture.send([(500, json!({}))]).await;
    assert_eq!(summary(changes.recv().await.unwrap()), ((), 0, 0, None));
    assert_eq!(summary(changes.recv().await.unwrap()), ((), 0, 500, Some(json!({ "n": 2 }))));
}

#[tokio::test]
async fn create_keeps_an_equal_pipeline_and_rejects_a_different_one() {
    let broker = test_broker(&[]);
    let fixture = Fixture::new(&broker.bootstrap(), 2).await;
    let counting =
        |name| per_second().emit(Emit::Changes).start(Start::Latest).aggregate("n", field::<i64>(name).sum());
    let definition = counting("a").output::<Json>("out").unwrap();
    let table = fixture.pipelines.create(&definition).await.unwrap();
    fixture.send([(0, json!({ "a": 1, "b": 10 }))]).await;
    assert_eq!(table.get(()).await.unwrap()[0].value, json!({ "n": 1 }));
    assert_eq!(fixture.pipelines.create(&definition).await.unwrap().get(()).await.unwrap().len(), 1);

    let other_field = counting("b").start(Start::Earliest).output::<Json>("out").unwrap();
    let other_source = counting("a").idle_timeout(Some(SECOND)).output::<Json>("out").unwrap();
    for other in [&other_field, &other_source] {
        let error = fixture.pipelines.create(other).await.unwrap_err();
        assert!(error.to_string().contains("already exists with a different definition"), "{error}");
    }
    fixture.pipelines.delete("out").await.unwrap();
    fixture.pipelines.delete("out").await.unwrap();
    let topics = fixture.config.clone().build().await.unwrap().list_topics().await.unwrap();
    assert!(topics.iter().all(|topic| !topic.name.starts_with("out")), "{topics:?}");
    let table = fixture.pipelines.create(&other_field).await.unwrap();
    assert_eq!(table.get(()).await.unwrap()[0].value, json!({ "n": 10 }));
}

#[tokio::test]
async fn an_unrelated_topic_does_not_become_an_output() {
    let broker = test_broker(&[]);
    let fixture = Fixture::new(&broker.bootstrap(), 1).await;
    let admin = fixture.config.clone().build().await.unwrap();
    admin.create_topic(NewTopic::new("orders")).await.unwrap();
    let definition = per_second().aggregate("n", count()).output::<Json>("orders").unwrap();
    let error = fixture.pipelines.create(&definition).await.unwrap_err();
    assert!(error.to_string().contains("needs a new one"), "{error}");
    fixture.pipelines.delete("orders").await.unwrap();
    admin.describe_topics(&["orders"]).await.unwrap().remove(0).unwrap();
}

#[tokio::test]
async fn an_unrelated_topic_does_not_become_a_side_output() {
    let broker = test_broker(&[]);
    let fixture = Fixture::new(&broker.bootstrap(), 1).await;
    let admin = fixture.config.clone().build().await.unwrap();
    for (name, topic) in [("a", "a-late"), ("b", "b-rejected"), ("c", "c-partials")] {
        admin.create_topic(NewTopic::new(topic)).await.unwrap();
        let definition = per_second().aggregate("n", count()).output::<Json>(name).unwrap();
        let error = fixture.pipelines.create(&definition).await.unwrap_err();
        assert!(error.to_string().contains(&format!("{topic:?} already exists")), "{error}");
        let reading = Aggregation::of(topic).window(Window::tumbling(SECOND)).aggregate("n", count());
        assert!(reading.output::<Json>(name).unwrap_err().to_string().contains("the topic that it reads"));
    }
    // In SQL, this pipeline would read its own rejected records forever.
    let script = "CREATE STREAM s (n INT) WITH (kafka_topic='b-rejected'); CREATE STREAM b AS SELECT * FROM s;";
    let error = Sql::new(broker.http_addresses()[0].to_string()).execute(script).await.unwrap_err();
    assert!(error.to_string().contains("would write to its source 'b-rejected'"), "{error}");
}

#[tokio::test]
async fn results_of_a_replaced_or_stopped_pipeline_are_not_served_silently() {
    let broker = test_broker(&[]);
    let fixture = Fixture::new(&broker.bootstrap(), 1).await;
    fixture.send([(0, json!({}))]).await;
    let definition = per_second().emit(Emit::Changes).aggregate("n", count()).output::<Json>("out").unwrap();
    let results = fixture.pipelines.create(&definition).await.unwrap().results(Start::Earliest).await.unwrap();
    results.recv().await.unwrap();
    fixture.pipelines.delete("out").await.unwrap();
    let table = fixture.pipelines.create(&definition).await.unwrap();
    let error = tokio::time::timeout(60 * SECOND, results.recv()).await.unwrap().unwrap_err();
    assert!(error.to_string().contains("deleted and created again"), "{error}");

    fixture.config.clone().build().await.unwrap().delete_topics(&["in"]).await.unwrap().remove(0).unwrap();
    let error = table.get(()).await.unwrap_err();
    assert!(error.to_string().contains("its source topic was deleted"), "{error}");
}

#[tokio::test]
async fn mistakes_are_errors_that_name_the_cause() {
    let broker = test_broker(&[]);
    let fixture = Fixture::new(&broker.bootstrap(), 1).await;
    let valid = || per_second().aggregate("n", count());
    let deep = (0..50).fold(field::<i64>("a").is_null(), |condition, _| !condition);
    for (aggregation, expected) in [
        (Aggregation::of("in").aggregate("n", count()), "has no window"),
        (per_second(), "has no aggregate"),
        (valid().aggregate("N", count()), "another aggregate"),
        (valid().aggregate("window_end", count()), "a window's bound"),
        (valid().window(Window::tumbling(Duration::ZERO)), "must be above zero"),
        (valid().grace(Duration::from_micros(1)), "whole milliseconds"),
        (valid().grace(Duration::MAX), "whole milliseconds"),
        (valid().filter(field::<f64>("a").eq(f64::NAN)), "not a finite number"),
        (valid().filter(field::<f64>("a").is_null()).event_time(field("a")), "two different types"),
        (valid().filter(field::<i64>("A").is_null()).event_time(field("a")), "only in case"),
        (valid().event_time(nested_field([""; 0])), "must have 1 to 16 names"),
        (valid().filter(deep), "nested more than 45 levels"),
        (valid().aggregate("p", field::<f64>("a").approx_quantile(99.0)), "not between 0 and 1"),
        (valid().window(Window::hopping(1000 * SECOND, SECOND / 1000)), "over 100000 windows"),
        (valid().start(Start::Offset(1)), "can start only at"),
    ] {
        let error = aggregation.output::<Json>("out").unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
    assert!(valid().output::<Json>("in").unwrap_err().to_string().contains("the topic that it reads"));

    for name in ["", "a b", &"n".repeat(241)] {
        assert!(valid().output::<Json>(name).unwrap_err().to_string().contains("needs a name of 1 to 240"));
    }
    let error = Pipelines::connect_to(fixture.config.clone(), "http://127.0.0.1:1").await.unwrap_err();
    assert!(error.to_string().contains("must be host:port"), "{error}");

    let misspelled = Aggregation::of("inn").window(Window::tumbling(SECOND)).aggregate("n", count());
    let error = fixture.pipelines.create(&misspelled.output::<Json>("out").unwrap()).await.unwrap_err();
    assert_eq!(error, Error::UnknownTopic("inn".to_owned()));
    let unknown_zone = valid().window(Window::daily("Europe/Osloo")).event_time(field("a"));
    let error = fixture.pipelines.create(&unknown_zone.output::<Json>("out").unwrap()).await.unwrap_err();
    assert!(error.to_string().contains("Europe/Osloo"), "{error}");

    // The failed attempts have left nothing that conflicts.
    let table = fixture.pipelines.create(&valid().output::<BTreeMap<String, bool>>("out").unwrap()).await.unwrap();
    fixture.send([(0, json!({})), (1000, json!({})), (2000, json!({}))]).await;
    assert!(table.get(()).await.unwrap_err().to_string().contains("expected a boolean"));
    let results = table.results(Start::Earliest).await.unwrap();
    for offset in 0..2 {
        let error = results.recv().await.unwrap_err().to_string();
        assert!(error.contains(&format!("value of out-0 at offset {offset}")), "{error}");
    }
    Sql::new(broker.http_addresses()[0].to_string()).execute("PAUSE `out`;").await.unwrap();
    assert!(table.get(()).await.unwrap_err().to_string().contains("it is paused"));
    assert_eq!(table.catch_up_timeout(Duration::ZERO).get_range((), ..0).await.unwrap(), []);
}

/// Applications recognize their pipelines by this text, so it must be the same in every release.
#[test]
fn the_statements_of_a_definition_do_not_change() {
    let (path, status) = (field::<String>("path"), field::<i64>("status"));
    let definition = Aggregation::of("requests")
        .start(Start::Timestamp(5))
        .event_time_with_format(field("at"), "yyyy")
        .idle_timeout(Some(SECOND))
        .filter(!path.starts_with("/h").or(path.contains("x")))
        .filter(status.is_in([200, 500]))
        .key((record_key(), nested_field::<bool>(["user", "new"])))
        .window(Window::hopping(2 * SECOND, SECOND))
        .grace(SECOND)
        .retention(9 * SECOND)
        .emit(Emit::OnTime)
        .aggregate("mean", field::<f64>("ms").avg().filter(status.ge(500)))
        .aggregate("p99", field::<f64>("ms").approx_quantile(0.99))
        .output::<Json>("slow")
        .unwrap();
    let expected = "\
        CREATE STREAM IF NOT EXISTS `slow-source` (`at` STRING, `ms` DOUBLE, `path` STRING, `status` BIGINT, \
        `user` STRUCT<`new` BOOLEAN>, `record_key` STRING KEY, `event_time` AS `at`) WITH (kafka_topic='requests', \
        value_format='JSON', timestamp='event_time', timestamp_format='yyyy', idle='1000 ms');\n\
        CREATE TABLE IF NOT EXISTS `slow` AS SELECT `record_key` AS `key`, `user`->`new` AS `user_new`, \
        CASE WHEN COUNT(`ms`) FILTER (WHERE `status` >= 500) > 0 THEN AVG(`ms`) FILTER (WHERE `status` >= 500) END \
        AS `mean`, APPROX_PERCENTILE(`ms`, 9.9e-1) AS `p99` FROM `slow-source` WINDOW HOPPING (SIZE 2000 MILLISECONDS, \
        ADVANCE BY 1000 MILLISECONDS, GRACE PERIOD 1000 MILLISECONDS, RETENTION 9000 MILLISECONDS) \
        WHERE (NOT (((`path` IS NOT NULL AND STARTS_WITH(`path`, '/h')) OR INSTR(`path`, 'x') > 0)) \
        AND (`status` IS NOT NULL AND `status` IN (200, 500))) GROUP BY `record_key`, `user`->`new` \
        EMIT ON TIME START FROM TIMESTAMP 5;";
    assert_eq!(definition.to_sql(), expected);
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let broker = test_broker(&[]);
        Sql::new(broker.http_addresses()[0].to_string()).execute(expected).await.unwrap();
    });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn results_and_lookups_continue_while_each_broker_is_killed() {
    if skip_unless_leat("results_and_lookups_continue_while_each_broker_is_killed") {
        return;
    }
    let mut cluster = Cluster::start(3, &["default.replication.factor=3"]);
    let fixture = Fixture::new(&cluster.bootstrap(), 2).await;
    let definition = per_second().aggregate("n", count()).output::<Json>("out").unwrap();
    let table = fixture.pipelines.create(&definition).await.unwrap().catch_up_timeout(50 * SECOND);
    let results = table.results(Start::Earliest).await.unwrap();
    for node in 1..=3 {
        let start_ms = i64::try_from(node).unwrap() * 1000;
        fixture.send([(start_ms, json!({}))]).await;
        cluster.kill(node);
        fixture.send([(start_ms + 1, json!({}))]).await;
        table.advance(start_ms + 1000).await.unwrap();
        let expected = ((), start_ms, start_ms + 1000, json!({ "n": 2 }));
        assert_eq!(summary(results.recv().await.unwrap()), expected);
        let found = table.get(()).await.unwrap();
        assert_eq!((found.len(), summary(found[node - 1].clone())), (node, expected));
        cluster.restart(node);
    }
}

#[test]
fn test_brokers_are_separate_clusters_that_clean_up() {
    let (one, other) = (TestBroker::start(), TestBroker::with_settings(&[("num.partitions", "3")]));
    assert_ne!(one.cluster_id(), other.cluster_id());
    let (partitions, data_dir) = tokio::runtime::Runtime::new().unwrap().block_on(async {
        let admin = Admin::builder().bootstrap(other.bootstrap()).build().await.unwrap();
        admin.create_topic(NewTopic::new("t")).await.unwrap();
        let node = admin.describe_cluster().await.unwrap().brokers[0].id;
        let configs = admin.describe_configs(&[leat_client::ConfigResource::broker(node)]).await.unwrap().remove(0);
        let data_dir = configs.unwrap().into_iter().find(|entry| &*entry.name == "log.dirs").unwrap().value.unwrap();
        (admin.describe_topics(&["t"]).await.unwrap().remove(0).unwrap().partitions.len(), data_dir.to_string())
    });
    assert_eq!(partitions, 3);
    assert!(std::fs::exists(&data_dir).unwrap());
    drop(other);
    assert!(!std::fs::exists(&data_dir).unwrap());
}

#[test]
#[should_panic(expected = "num.partition")]
fn a_test_broker_rejects_an_invalid_setting() {
    TestBroker::with_settings(&[("num.partitions", "many")]);
}

#[tokio::test]
async fn rfc_3339_times_in_any_order_reach_their_windows() {
    let broker = test_broker(&[]);
    let fixture = Fixture::new(&broker.bootstrap(), 1).await;
    let times =
        ["00:00:09Z", "02:00:05.1+02:00", "00:00:05.123Z", "00:00:01.123456-00:00", "00:00:01.999999999Z", "soon"];
    fixture.send(times.map(|time| (0, json!({ "at": format!("1970-01-01T{time}") })))).await;
    let aggregation = per_second().event_time_rfc3339(field("at")).unordered_history();
    let definition = aggregation.aggregate("n", field::<String>("at").count()).output::<Json>("out").unwrap();
    let table = fixture.pipelines.create(&definition).await.unwrap();
    let counts = table.record_counts().await.unwrap();
    assert_eq!((counts.applied, counts.late, counts.rejected), (5, 0, 1));
    let closed =
        Vec::from_iter(table.get(()).await.unwrap().into_iter().map(|it| (it.start_ms, it.value["n"].clone())));
    assert_eq!(closed, [(1000, json!(2)), (5000, json!(2))]);
}

#[tokio::test]
async fn lookups_under_a_timeout_continue_while_their_broker_hangs() {
    if skip_unless_leat("lookups_under_a_timeout_continue_while_their_broker_hangs") {
        return;
    }
    let cluster = Cluster::start(3, &["default.replication.factor=3"]);
    let fixture = Fixture::new(&cluster.bootstrap(), 1).await;
    let definition = per_second().emit(Emit::Changes).aggregate("n", count()).output::<Json>("out").unwrap();
    let table = fixture.pipelines.create(&definition).await.unwrap();
    fixture.send([(0, json!({}))]).await;
    cluster.pause(1);
    crate::harness::wait_until_async(
        "a lookup succeeds",
        async || matches!(tokio::time::timeout(5 * SECOND, table.get(())).await, Ok(Ok(rows)) if rows.len() == 1),
    )
    .await;
}
