//! End-to-end tests of stream-table joins.

use std::collections::BTreeMap;
use std::time::Duration;

use leat_client::{ConsumerRecord, Producer, ProducerRecord};
use serde_json::{Value as Json, json};

use super::killable::KillableBroker;
use super::{Fixture, read, text};
use crate::harness::{skip_unless_leat, wait_until_async};

const SOURCES: &str = "
    CREATE STREAM clicks (userid VARCHAR, page VARCHAR, n BIGINT) WITH (kafka_topic='clicks', value_format='JSON', partitions=3);
    CREATE TABLE profiles (id VARCHAR PRIMARY KEY, city VARCHAR) WITH (kafka_topic='profiles', value_format='JSON', partitions=2);";

async fn produce(producer: &Producer, topic: &str, key: &str, value: Option<Json>) {
    let record = ProducerRecord::to(topic).key(key.to_owned());
    let record = match value {
        Some(value) => record.value(value.to_string()),
        None => record,
    };
    producer.send(record).await.expect("buffer space").await.expect("an acknowledgement");
}

/// The join results, keyed by click number.
fn by_number(records: &[ConsumerRecord]) -> BTreeMap<i64, (String, Json)> {
    let result = |record: &ConsumerRecord| {
        let value: Json = serde_json::from_slice(record.value.as_ref().expect("a value")).expect("JSON");
        (value["n"].as_i64().expect("a number"), (text(record.key.as_ref()), value["city"].clone()))
    };
    records.iter().map(result).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_click_is_joined_with_the_current_profile() {
    if skip_unless_leat("a_click_is_joined_with_the_current_profile") {
        return;
    }
    let mut fixture = Fixture::new().await;
    fixture.execute(SOURCES).await;
    let click = |n: i64, user: &str| json!({ "userid": user, "page": "p", "n": n });
    // Rows that are in the table when the pipeline starts are visible to every click, even an older
    // one.
    for (n, user) in [(0, "a"), (1, "b")] {
        produce(&fixture.producer, "clicks", user, Some(click(n, user))).await;
    }
    produce(&fixture.producer, "profiles", "a", Some(json!({ "city": "Oslo" }))).await;
    fixture
        .execute(
            "CREATE STREAM left_joined AS SELECT c.userid, n, city FROM clicks c LEFT JOIN profiles p ON c.userid = p.id;
             CREATE STREAM inner_joined AS SELECT c.userid, n, city FROM clicks c JOIN profiles p ON c.userid = p.id WHERE p.city <> 'Rome' AND n < 100;",
        )
        .await;
    let bootstrap = fixture.broker.bootstrap();
    read(&bootstrap, "left_joined", |records| records.len() >= 2).await;
    read(&bootstrap, "inner_joined", |records| !records.is_empty()).await;
    produce(&fixture.producer, "profiles", "b", Some(json!({ "city": "Rome" }))).await;
    produce(&fixture.producer, "profiles", "a", None).await;
    // A new click sees the updates only once they reach the internal topic, so keep sending clicks
    // until they do.
    let mut n = 2;
    let results = wait_until_async("a click sees the updates", async || {
        for user in ["a", "b"] {
            produce(&fixture.producer, "clicks", user, Some(click(n, user))).await;
            n += 1;
        }
        let sent = usize::try_from(n).expect("small");
        let results = by_number(&read(&bootstrap, "left_joined", |records| records.len() >= sent).await);
        (results[&(n - 2)].1.is_null() && results[&(n - 1)].1 == "Rome").then_some(results)
    })
    .await;
    assert_eq!((&results[&0], &results[&1].1), (&("a".to_owned(), json!("Oslo")), &Json::Null));
    let inner = by_number(&read(&bootstrap, "inner_joined", |records| !records.is_empty()).await);
    assert!(inner.values().all(|(user, city)| user == "a" && city == "Oslo"), "{inner:?}");
    let rows =
        fixture.rows("SELECT n, p.city FROM clicks c JOIN profiles p ON c.userid = p.id EMIT CHANGES LIMIT 1;").await;
    assert_eq!(rows, [[json!(1), json!("Rome")]], "the table's current row");
    let plan = fixture.rows("EXPLAIN left_joined;").await;
    assert!(plan.iter().any(|row| row[0] == "join" && row[1].as_str().is_some_and(|what| what.contains("LEFT"))));
    let failed = fixture.sql.execute("DROP TABLE profiles;").await.expect_err("a pipeline reads the table");
    assert!(failed.to_string().contains("reads profiles"), "{failed}");
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn kill_9_joins_each_click_once() {
    if skip_unless_leat("kill_9_joins_each_click_once") {
        return;
    }
    const CLICKS: i64 = 3_000;
    const ROUNDS: i64 = 4;
    let mut broker = KillableBroker::start(&[]).await;
    broker.sql.execute(SOURCES).await.expect("sources");
    for user in 0..50 {
        produce(&broker.producer, "profiles", &format!("u{user}"), Some(json!({ "city": format!("c{user}") }))).await;
    }
    let join =
        "CREATE STREAM joined AS SELECT c.userid, n, city FROM clicks c LEFT JOIN profiles p ON c.userid = p.id;";
    broker.sql.execute(join).await.expect("a join");
    for round in 0..ROUNDS {
        let mut deliveries = Vec::new();
        for n in round * CLICKS / ROUNDS..(round + 1) * CLICKS / ROUNDS {
            let value = json!({ "userid": format!("u{}", n % 60), "page": "p", "n": n }).to_string();
            let partition = i32::try_from(n % 3).expect("small");
            let record = ProducerRecord::to("clicks").partition(partition).value(value);
            deliveries.push(broker.producer.send(record).await.expect("buffer space"));
        }
        for delivery in deliveries {
            delivery.await.expect("an acknowledgement");
        }
        // Varies the delay, so that the kill hits data in flight between the stages.
        tokio::time::sleep(Duration::from_millis(u64::try_from(round * 41 % 150).expect("small"))).await;
        broker.kill();
    }
    let click_count = usize::try_from(CLICKS).expect("small");
    let records = read(&broker.bootstrap, "joined", |records| records.len() >= click_count).await;
    let city = |n: i64| if n % 60 < 50 { json!(format!("c{}", n % 60)) } else { Json::Null };
    let expected: BTreeMap<i64, (String, Json)> = (0..CLICKS).map(|n| (n, (format!("u{}", n % 60), city(n)))).collect();
    assert_eq!((records.len(), by_number(&records)), (click_count, expected), "each once, with its profile");
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_statement_joins_and_groups_by_windows() {
    if skip_unless_leat("one_statement_joins_and_groups_by_windows") {
        return;
    }
    let mut fixture = Fixture::new().await;
    fixture
        .execute(
            "CREATE STREAM rides (driver VARCHAR, km BIGINT, at BIGINT)
                 WITH (kafka_topic='rides', value_format='JSON', partitions=3, timestamp='at', idle='never', future='never');
             CREATE TABLE drivers (id VARCHAR PRIMARY KEY, city VARCHAR, km BIGINT) WITH (kafka_topic='drivers', value_format='JSON', partitions=2);",
        )
        .await;
    const MINUTES: i64 = 50;
    for driver in 0..4 {
        let city = if driver % 2 == 0 { "Oslo" } else { "Rome" };
        produce(&fixture.producer, "drivers", &format!("d{driver}"), Some(json!({ "city": city, "km": driver }))).await;
    }
    // Each partition's rows are in order, but one partition is read to its end before the next.
    for partition in 0..3 {
        for minute in 0..MINUTES {
            let row = json!({ "driver": format!("d{}", minute % 4), "km": partition + 1, "at": minute * 60_000 });
            fixture.send("rides", partition, &row.to_string()).await;
        }
    }
    fixture
        .execute(
            "CREATE TABLE by_city AS SELECT d.city, COUNT(*) AS n, SUM(r.km) AS km, MAX(d.km) AS most FROM rides r JOIN drivers d ON r.driver = d.id
                 WINDOW TUMBLING (SIZE 10 MINUTES, GRACE PERIOD 0 SECONDS) WHERE r.km < 10 AND d.city <> 'Bonn' GROUP BY d.city EMIT FINAL;
             CREATE STREAM so_far AS SELECT r.driver, d.city, SUM(r.km) OVER (PARTITION BY r.driver ORDER BY ROWTIME) AS km
                 FROM rides r JOIN drivers d ON r.driver = d.id;
             ADVANCE rides TO TIMESTAMP '1970-01-02 00:00:00';",
        )
        .await;
    let bootstrap = fixture.broker.bootstrap();
    let results = read(&bootstrap, "by_city", |records| records.len() >= 10).await;
    assert_eq!(results.len(), 10, "two cities in five windows");
    for record in results {
        let value: Json = serde_json::from_slice(record.value.as_ref().expect("a value")).expect("JSON");
        let is_oslo = text(record.key.as_ref()).contains("Oslo");
        assert_eq!(value, json!({ "n": 15, "km": 30, "most": if is_oslo { 2 } else { 3 } }), "none was late");
    }
    let ride_count = usize::try_from(MINUTES * 3).expect("small");
    let sums = read(&bootstrap, "so_far", |records| records.len() >= ride_count).await;
    let sums = sums.iter().map(|record| text(record.value.as_ref())).filter(|value| value.contains(r#""km":78"#));
    assert_eq!(sums.count(), 6, "of 13 minutes: the last rows of two drivers, of all partitions");
    let pipelines = fixture.rows("SHOW PIPELINES;").await;
    assert_eq!(pipelines.len(), 2, "{pipelines:?}");

    // A push query gives the same results without creating anything.
    let grouped = "SELECT d.city, COUNT(*) AS n, SUM(r.km) AS km FROM rides r JOIN drivers d ON r.driver = d.id
        WINDOW TUMBLING (SIZE 10 MINUTES, GRACE PERIOD 0 SECONDS) GROUP BY d.city EMIT FINAL;";
    let rows = fixture.rows_until_end(grouped).await;
    assert!(rows.len() == 10 && rows.iter().all(|row| row[1..] == [json!(15), json!(30)]), "{rows:?}");
    let over = "SELECT r.driver, SUM(r.km) OVER (PARTITION BY r.driver ORDER BY ROWTIME) AS km
        FROM rides r JOIN drivers d ON r.driver = d.id EMIT CHANGES;";
    let rows = fixture.rows_until_end(over).await;
    assert_eq!((rows.len(), rows.iter().filter(|row| row[1] == 78).count()), (ride_count, 6));
    let changes = "SELECT d.city, COUNT(*) AS n FROM rides r JOIN drivers d ON r.driver = d.id GROUP BY d.city EMIT CHANGES LIMIT 2;";
    let rows = fixture.rows(changes).await;
    assert_eq!(rows.len(), 2, "changes are emitted while the query is running");
    fixture.execute("DROP TABLE by_city DELETE TOPIC; DROP STREAM so_far DELETE TOPIC;").await;
    assert!(fixture.rows("SHOW PIPELINES;").await.is_empty());
    let topics = fixture.rows("SHOW TOPICS;").await;
    assert!(topics.iter().all(|row| !row[0].to_string().contains("by_city")), "{topics:?}");
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_temporal_join_uses_the_rate_as_of_the_order_time() {
    if skip_unless_leat("a_temporal_join_uses_the_rate_as_of_the_order_time") {
        return;
    }
    let mut fixture = Fixture::new().await;
    fixture
        .execute(
            "CREATE TABLE rates (currency STRING PRIMARY KEY, rate BIGINT) WITH (kafka_topic='rates', value_format='JSON', partitions=1);
             CREATE TABLE orders (id BIGINT, currency STRING, order_time TIMESTAMP(3), WATERMARK FOR order_time AS order_time - INTERVAL '1' SECOND)
                 WITH ('connector'='kafka', 'topic'='orders', 'format'='json', 'idle'='never', 'future'='never');
             INSERT INTO rates (currency, rate, ROWTIME) VALUES ('NOK', 10, 0), ('NOK', 11, 60000), ('NOK', 12, 120000);",
        )
        .await;
    for (id, time) in [(0, "00:02:30"), (1, "00:00:30"), (2, "00:01:00"), (3, "00:01:59.999")] {
        let order = json!({ "id": id, "currency": "NOK", "order_time": format!("1970-01-01 {time}") });
        fixture.send("orders", 0, &order.to_string()).await;
    }
    fixture
        .execute(
            "CREATE VIEW paid AS SELECT id, rate FROM orders AS o JOIN rates FOR SYSTEM_TIME AS OF o.order_time AS r ON o.currency = r.currency;
             ADVANCE orders TO TIMESTAMP '1970-01-02 00:00:00';",
        )
        .await;
    let paid = read(&fixture.broker.bootstrap(), "paid", |records| records.len() >= 4).await;
    let value = |record: &ConsumerRecord| -> Json { serde_json::from_str(&text(record.value.as_ref())).expect("JSON") };
    let rates: BTreeMap<i64, Json> =
        paid.iter().map(value).map(|it| (it["id"].as_i64().expect("a number"), it["rate"].clone())).collect();
    assert_eq!(rates.into_values().collect::<Vec<_>>(), [12, 10, 11, 11].map(|rate| json!(rate)));
    fixture.stop();
}
