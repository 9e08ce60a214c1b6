//! What a pipeline publishes while its input flows.

use std::io::Write;

use leat_client::sql::{Event, Sql};
use leat_client::{Consumer, Producer, ProducerRecord};
use serde_json::{Value as Json, json};

use super::inference::send_all;
use super::killable::KillableBroker;
use super::states::expect_state;
use super::{Fixture, expect_rows, read};
use crate::cluster::leader;
use crate::harness::{Cluster, skip_unless_leat, wait_until_async};

/// Transfers only move money, so each row has the balance 0.
const TOTAL: &str =
    "AS WITH received AS (SELECT payee AS account, SUM(amount) AS amount FROM transfers GROUP BY payee),
        paid AS (SELECT payer AS account, SUM(amount) AS amount FROM transfers GROUP BY payer)
    SELECT SUM(COALESCE(r.amount, 0) - COALESCE(p.amount, 0)) AS balance, SUM(p.amount) AS moved
    FROM received r FULL JOIN paid p ON r.account = p.account";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_published_total_is_that_of_a_cut_through_kills_pauses_savepoints_and_rescaling() {
    const ROUNDS: i32 = 40;
    const TRANSFERS_PER_ROUND: i32 = 50;
    if skip_unless_leat("every_published_total_is_that_of_a_cut_through_kills_pauses_savepoints_and_rescaling") {
        return;
    }
    let mut broker = KillableBroker::start(&[]).await;
    let script = format!(
        "CREATE STREAM transfers (payer INT, payee INT, amount BIGINT)
         WITH (kafka_topic='transfers', partitions=4, dialect='standard');
         CREATE MATERIALIZED VIEW total WITH (partitions=2) {TOTAL}"
    );
    broker.sql.execute(&script).await.expect("a view");
    for round in 0..ROUNDS {
        let transfer = |n: i32| {
            let row = json!({"payer": (n * 7 + round) % 11, "payee": (n * n + round) % 13, "amount": 1});
            ProducerRecord::to("transfers").partition(n % 4).value(row.to_string())
        };
        send_all(&broker.producer, Vec::from_iter((0..TRANSFERS_PER_ROUND).map(transfer))).await;
        let statement = match round {
            5 | 30 => {
                broker.kill();
                "SET 'wait' = '60 s'; SELECT * FROM total".to_owned()
            }
            10 => "PAUSE total".to_owned(),
            13 => "RESUME total".to_owned(),
            18 => "SAVEPOINT total 'halfway'".to_owned(),
            24 => format!("CREATE OR REPLACE MATERIALIZED VIEW total WITH (partitions=3) {TOTAL}"),
            _ => continue,
        };
        broker.sql.execute(&statement).await.expect(&statement);
    }
    let value = |record: &leat_client::ConsumerRecord| serde_json::from_slice::<Json>(record.value.as_ref()?).ok();
    let last = json!({"balance": 0, "moved": ROUNDS * TRANSFERS_PER_ROUND});
    let records = read(&broker.bootstrap, "total", |all| all.iter().filter_map(value).any(|it| it == last)).await;
    let totals = Vec::from_iter(records.iter().filter_map(value).filter(|it| !it["moved"].is_null()));
    assert!(totals.len() >= 5 && totals.iter().all(|it| it["balance"] == 0), "{totals:?}");
    broker.stop().await;
}

const TRANSFERS: &str = "CREATE STREAM transfers (payer INT, payee INT, amount BIGINT)
    WITH (kafka_topic='transfers', partitions=4, dialect='standard');";

const BALANCES: &str = "CREATE MATERIALIZED VIEW balances WITH (partitions=3) AS
    SELECT account, SUM(change) AS balance, COUNT(*) AS entries FROM (
        SELECT payer AS account, -amount AS change FROM transfers UNION ALL SELECT payee, amount FROM transfers
    ) AS changes GROUP BY account;";

fn sums_view(partitions: i32) -> String {
    format!(
        "CREATE OR REPLACE MATERIALIZED VIEW sums WITH (partitions={partitions}) AS
         SELECT SUM(balance) AS balance, SUM(entries) AS entries FROM (
             SELECT account % 3, SUM(balance) AS balance, SUM(entries) AS entries FROM balances GROUP BY 1
         ) AS parts;"
    )
}

fn transfers(round: i32, count: i32) -> Vec<ProducerRecord> {
    let transfer = |n: i32| {
        let row = json!({"payer": (n * 7 + round) % 11, "payee": (n * n + round) % 13, "amount": n + 1});
        ProducerRecord::to("transfers").partition(n % 4).value(row.to_string())
    };
    (0..count).map(transfer).collect()
}

/// On two cores, three clusters under load cannot keep up with it, and each query would wait for a growing backlog.
/// Reports a wait to `tests/runner`, which does not count it against the test's time limit.
async fn lock_loaded_cluster() -> tokio::sync::MutexGuard<'static, ()> {
    static LOADED_CLUSTER: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());
    if let Ok(guard) = LOADED_CLUSTER.try_lock() {
        return guard;
    }
    let name = std::thread::current().name().expect("a test's thread").to_owned();
    // libtest would capture `println!`.
    let report = |state: &str| writeln!(std::io::stdout(), "test {name} {state}").expect("a standard output");
    report("is waiting for a lock");
    let guard = LOADED_CLUSTER.lock().await;
    report("has acquired the lock");
    guard
}

/// Sends transfers until it is stopped.
struct Load {
    stop: tokio::sync::watch::Sender<bool>,
    task: tokio::task::JoinHandle<i32>,
}

impl Load {
    async fn start(bootstrap: &str) -> Load {
        const TRANSFERS_PER_ROUND: i32 = 20;
        let producer = Producer::builder().bootstrap(bootstrap).build().await.expect("a producer");
        let (stop, stopped) = tokio::sync::watch::channel(false);
        let task = tokio::spawn(async move {
            let mut rounds = 0;
            while !*stopped.borrow() {
                send_all(&producer, transfers(rounds, TRANSFERS_PER_ROUND)).await;
                tokio::time::sleep(std::time::Duration::from_millis(30)).await;
                rounds += 1;
            }
            producer.close().await;
            rounds * TRANSFERS_PER_ROUND
        });
        Load { stop, task }
    }

    /// Returns the number of transfers.
    async fn stop(self) -> i32 {
        self.stop.send_replace(true);
        self.task.await.expect("all rows are acknowledged")
    }
}

async fn record_count(bootstrap: &str, topic: &str) -> usize {
    let consumer = Consumer::builder().bootstrap(bootstrap).build().await.expect("a consumer");
    let partitions = consumer.partitions(topic).await.expect("partitions");
    let ends = consumer.end_offsets(&partitions).await.expect("offsets");
    consumer.close().await;
    ends.values().sum::<i64>() as usize
}

/// The values of a view's records, once it has counted all entries.
async fn read_until_counted(bootstrap: &str, view: &str, entries: i32) -> Vec<Json> {
    let value = |record: &leat_client::ConsumerRecord| serde_json::from_slice::<Json>(record.value.as_ref()?).ok();
    let records = read(bootstrap, view, |all| all.iter().filter_map(value).any(|it| it["entries"] == entries)).await;
    records.iter().filter_map(value).collect()
}

/// Waits until a view has counted all entries, and checks that each of its records has the balance 0.
async fn assert_always_balanced(bootstrap: &str, view: &str, entries: i32) {
    let mut sums = read_until_counted(bootstrap, view, entries).await;
    sums.retain(|it| !it["balance"].is_null());
    assert!(sums.len() >= 5 && sums.iter().all(|it| it["balance"] == 0), "{view}: {sums:?}");
}

/// Checks more than 15 cuts. While a view is slower than its input, each cut is larger than the one before, so the view
/// catches up after every few.
async fn assert_balanced_under_load(bootstrap: &str, view: &str) {
    let (mut entries, mut cuts) = (0, 0);
    while cuts <= 15 {
        let load = Load::start(bootstrap).await;
        read(bootstrap, view, |all| all.iter().filter(|it| it.value.is_some()).count() >= cuts + 2).await;
        entries += 2 * load.stop().await;
        cuts = read_until_counted(bootstrap, view, entries).await.len();
    }
    assert_always_balanced(bootstrap, view, entries).await;
}

/// The sum of a query's first column; `None` if the query fails or has a notice.
async fn sum_without_notice(sql: &mut Sql, query: &str) -> Option<i64> {
    let (mut events, mut sum) = (sql.run(&format!("SET 'wait' = '0 s'; {query}")).await.ok()?, Some(0));
    while let Some(event) = events.next().await.ok()? {
        match event {
            Event::Row(row) => sum = sum.map(|sum| sum + row[0].as_i64().unwrap_or(0)),
            Event::Notice(_) => sum = None,
            _ => {}
        }
    }
    sum
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn queries_and_views_of_a_view_see_whole_cuts_through_failovers_pauses_and_rescaling() {
    if skip_unless_leat("queries_and_views_of_a_view_see_whole_cuts_through_failovers_pauses_and_rescaling") {
        return;
    }
    let _turn = lock_loaded_cluster().await;
    let mut cluster = Cluster::start(3, &["leat.pipeline.base.bytes=20000"]);
    let (mut sql, bootstrap) = (Sql::new(cluster.http_address(1)), cluster.bootstrap());
    sql.execute(&format!("{TRANSFERS}{BALANCES}{}", sums_view(2))).await.expect("two views");
    let load = Load::start(&bootstrap).await;
    // The sequencers have the last partitions of their topics.
    let kills = [("balances-partials", 3), ("sums-partials", 3), ("balances", 0)];
    let statements =
        ["PAUSE balances; RESUME balances", "PAUSE sums; RESUME sums", "SAVEPOINT sums 'busy'"].map(str::to_owned);
    let statements = statements.into_iter().chain([sums_view(3)]);
    for (kill, statement) in kills.map(|it| (Some(it), None)).into_iter().chain(statements.map(|it| (None, Some(it)))) {
        for query in [
            "SELECT balance FROM balances",
            "SELECT balance FROM balances LIMIT 99",
            "SELECT balance FROM balances WHERE account IN (0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12)",
            "SELECT SUM(balance) FROM balances",
        ]
        .repeat(leat_tests::tier::pick(2, 5))
        {
            let sum = async || sum_without_notice(&mut sql, query).await.ok_or("a notice");
            assert_eq!(wait_until_async("a query reads one cut", sum).await, 0, "{query}");
        }
        if let Some((topic, partition)) = kill {
            let node = leader(&bootstrap, topic, partition, None).await;
            cluster.kill(node);
            cluster.restart(node);
        }
        if let Some(statement) = statement {
            wait_until_async(&statement, async || sql.execute(&statement).await).await;
        }
    }
    assert_always_balanced(&bootstrap, "sums", 2 * load.stop().await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn views_that_join_views_of_one_source_see_one_cut_of_it_through_failovers_pauses_and_rescaling() {
    if skip_unless_leat("views_that_join_views_of_one_source_see_one_cut_of_it_through_failovers_pauses_and_rescaling")
    {
        return;
    }
    let _turn = lock_loaded_cluster().await;
    let mut cluster = Cluster::start(3, &["leat.pipeline.base.bytes=20000"]);
    let (mut sql, bootstrap) = (Sql::new(cluster.http_address(1)), cluster.bootstrap());
    let difference = |name: &str, partitions: i32, left: &str, right: &str| {
        format!(
            "CREATE OR REPLACE MATERIALIZED VIEW {name} WITH (partitions={partitions}) AS
             SELECT SUM(amount) AS balance, SUM(n) AS entries FROM ({left} UNION ALL {right}) AS both_sides;"
        )
    };
    let (paid, by_parity) = ("SELECT -amount AS amount, n FROM paid", "SELECT amount, n FROM by_parity");
    let script = format!(
        "{TRANSFERS}
         CREATE MATERIALIZED VIEW paid WITH (partitions=2) AS
         SELECT payer, SUM(amount) AS amount, COUNT(*) AS n FROM transfers GROUP BY payer;
         CREATE MATERIALIZED VIEW received WITH (partitions=2) AS
         SELECT payee, SUM(amount) AS amount, COUNT(*) AS n FROM transfers GROUP BY payee;
         CREATE MATERIALIZED VIEW by_parity WITH (partitions=1) AS
         SELECT payee % 2 AS parity, SUM(amount) AS amount, SUM(n) AS n FROM received GROUP BY 1;
         {} {}",
        difference("of_views", 1, paid, by_parity),
        difference("with_source", 1, paid, "SELECT amount, 1 FROM transfers")
    );
    sql.execute(&script).await.expect("five views");
    let load = Load::start(&bootstrap).await;
    let kills = [("paid-partials", 2), ("of_views-partials", 0), ("transfers", 0)];
    let statements = ["PAUSE received; RESUME received", "SAVEPOINT paid 'a'", "SAVEPOINT with_source 'b'"];
    let statements = statements.map(str::to_owned).into_iter().chain([difference("of_views", 2, paid, by_parity)]);
    for (kill, statement) in kills.map(|it| (Some(it), None)).into_iter().chain(statements.map(|it| (None, Some(it)))) {
        // Both keep publishing while records arrive.
        for view in ["of_views", "with_source"] {
            let written = record_count(&bootstrap, view).await;
            read(&bootstrap, view, |all| all.len() > written + 1).await;
        }
        if let Some((topic, partition)) = kill {
            let node = leader(&bootstrap, topic, partition, None).await;
            cluster.kill(node);
            cluster.restart(node);
        }
        if let Some(statement) = statement {
            wait_until_async(&statement, async || sql.execute(&statement).await).await;
        }
    }
    let count = load.stop().await;
    for view in ["of_views", "with_source"] {
        assert_always_balanced(&bootstrap, view, 2 * count).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn views_with_temporal_filters_and_their_reader_have_the_same_current_time() {
    if skip_unless_leat("views_with_temporal_filters_and_their_reader_have_the_same_current_time") {
        return;
    }
    let _turn = lock_loaded_cluster().await;
    let mut cluster = Cluster::start(3, &[]);
    let (mut sql, bootstrap) = (Sql::new(cluster.http_address(1)), cluster.bootstrap());
    let producer = Producer::builder().bootstrap(&bootstrap).build().await.expect("a producer");
    // Both topics have the same rows, of which twenty expire each second.
    let start_ms = std::time::UNIX_EPOCH.elapsed().expect("a clock").as_millis() as i64;
    for topic in ["offers", "bids"] {
        let stream = format!(
            "CREATE STREAM {topic} (item INT, expires BIGINT)
             WITH (kafka_topic='{topic}', partitions=2, dialect='standard')"
        );
        sql.execute(&stream).await.expect("a stream");
        let row = |n: i64| json!({"item": n % 7, "expires": start_ms + 50 * n}).to_string();
        send_all(&producer, Vec::from_iter((0..6_000).map(|n| ProducerRecord::to(topic).value(row(n))))).await;
        let view = format!(
            "CREATE MATERIALIZED VIEW open_{topic} WITH (partitions=2) AS
             SELECT item, COUNT(*) AS n FROM {topic} WHERE TO_TIMESTAMP_LTZ(expires, 3) > NOW() GROUP BY item"
        );
        sql.execute(&view).await.expect("a view");
    }
    producer.close().await;
    let difference = |name: &str, partitions: i32, other: &str| {
        format!(
            "CREATE OR REPLACE MATERIALIZED VIEW {name} WITH (partitions={partitions}) AS
             SELECT SUM(n) AS balance, SUM(ABS(n)) AS entries FROM (SELECT n FROM open_offers UNION ALL {other}) AS u;"
        )
    };
    let own_filter = "SELECT -1 FROM offers WHERE TO_TIMESTAMP_LTZ(expires, 3) > NOW()";
    let script = difference("of_views", 1, "SELECT -n FROM open_bids") + &difference("with_filter", 1, own_filter);
    sql.execute(&script).await.expect("two views");
    let statements = ["SAVEPOINT with_filter 'a'", "SAVEPOINT of_views 'b'", "PAUSE open_offers; RESUME open_offers"];
    let statements = statements.map(str::to_owned).into_iter().chain([difference("with_filter", 2, own_filter)]);
    let steps = statements.map(|it| (Some(it), None)).chain([(None, Some(2)), (None, None)]);
    for (statement, killed) in steps {
        let check = async |view: &str| {
            let written = record_count(&bootstrap, view).await;
            let records = read(&bootstrap, view, |all| all.len() > written + 2).await;
            let sums = records.iter().filter_map(|it| serde_json::from_slice::<Json>(it.value.as_ref()?).ok());
            let wrong = Vec::from_iter(sums.filter(|it| it["balance"] != 0 && !it["balance"].is_null()));
            assert!(wrong.is_empty(), "{view}, before {statement:?}: {wrong:?}");
        };
        tokio::join!(check("of_views"), check("with_filter"));
        if let Some(statement) = statement {
            sql.execute(&statement).await.expect(&statement);
        }
        if let Some(node) = killed {
            cluster.kill(node);
            cluster.restart(node);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reader_that_shares_the_clock_of_an_idle_view_publishes_no_expired_row() {
    if skip_unless_leat("a_reader_that_shares_the_clock_of_an_idle_view_publishes_no_expired_row") {
        return;
    }
    let mut fixture = Fixture::new().await;
    let stream = |name: &str| {
        format!("CREATE STREAM {name} (expires BIGINT) WITH (kafka_topic='{name}', partitions=1, dialect='standard');")
    };
    let views = "CREATE MATERIALIZED VIEW open_offers AS
        SELECT COUNT(*) AS n FROM offers WHERE TO_TIMESTAMP_LTZ(expires, 3) > NOW();
        CREATE MATERIALIZED VIEW both_kinds AS SELECT SUM(n) AS n
        FROM (SELECT n FROM open_offers
            UNION ALL SELECT 100 FROM bids WHERE TO_TIMESTAMP_LTZ(expires, 3) > NOW()) AS u;";
    fixture.execute(&(stream("offers") + &stream("bids") + views)).await;
    let bootstrap = fixture.broker.bootstrap();
    let producer = Producer::builder().bootstrap(&bootstrap).build().await.expect("a producer");
    let expiring = |topic: &str, in_ms: i64| {
        let now_ms = std::time::UNIX_EPOCH.elapsed().expect("a clock").as_millis() as i64;
        vec![ProducerRecord::to(topic).value(json!({"expires": now_ms + in_ms}).to_string())]
    };
    let sums = async |last: i64| {
        let sum = |value: Option<&[u8]>| serde_json::from_slice::<Json>(value?).ok()?["n"].as_i64();
        let records = read(&bootstrap, "both_kinds", |all| all.iter().any(|it| sum(it.value.as_deref()) == Some(last)));
        Vec::from_iter(records.await.iter().filter_map(|it| sum(it.value.as_deref())))
    };
    send_all(&producer, expiring("offers", 3_600_000)).await;
    sums(1).await;
    // The row expires after the last boundary, and before it arrives.
    tokio::time::sleep(std::time::Duration::from_secs(3)).await;
    send_all(&producer, expiring("bids", -1_000)).await;
    tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    send_all(&producer, expiring("offers", 3_600_000)).await;
    let published = sums(2).await;
    assert!(published.iter().all(|sum| *sum < 100), "{published:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_declarations_of_a_topic_have_common_cuts_and_a_filter_between_gets_a_notice() {
    if skip_unless_leat("two_declarations_of_a_topic_have_common_cuts_and_a_filter_between_gets_a_notice") {
        return;
    }
    let mut fixture = Fixture::new().await;
    let view = |name: &str, source: &str| {
        format!(
            "CREATE MATERIALIZED VIEW {name} AS SELECT SUM(amount) AS balance, COUNT(*) AS entries
             FROM (SELECT amount FROM transfers UNION ALL SELECT -amount FROM {source}) AS both_sides;"
        )
    };
    let sources = "CREATE STREAM amounts (amount BIGINT) WITH (kafka_topic='transfers', dialect='standard');
        CREATE STREAM large AS SELECT * FROM transfers WHERE amount > 0;";
    fixture.execute(&format!("{TRANSFERS}{sources}")).await;
    for (name, source, is_noted) in [("declared", "amounts", false), ("filtered", "large", true)] {
        let (mut events, mut notices) = (fixture.sql.run(&view(name, source)).await.expect("a view"), Vec::new());
        while let Some(event) = events.next().await.expect("a view") {
            notices.extend(if let Event::Notice(notice) = event { Some(format!("{notice:?}")) } else { None });
        }
        assert_eq!(notices.iter().any(|it| it.contains("Pipeline large passes on no cuts")), is_noted, "{notices:?}");
    }
    assert_balanced_under_load(&fixture.broker.bootstrap(), "declared").await;
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_view_of_a_view_and_its_source_publishes_between_long_transactions() {
    if skip_unless_leat("a_view_of_a_view_and_its_source_publishes_between_long_transactions") {
        return;
    }
    let mut fixture = Fixture::new().await;
    let views = "CREATE MATERIALIZED VIEW paid AS SELECT payer, SUM(amount) AS amount, COUNT(*) AS n FROM transfers GROUP BY payer;
        CREATE MATERIALIZED VIEW rest AS SELECT SUM(amount) AS balance, SUM(n) AS entries
        FROM (SELECT -amount AS amount, n FROM paid UNION ALL SELECT amount, 1 FROM transfers) AS both_sides;";
    fixture.execute(&format!("{TRANSFERS}{views}")).await;
    let bootstrap = fixture.broker.bootstrap();
    let producer = async |id: &str| {
        Producer::builder().bootstrap(&bootstrap).transactional_id(id.to_owned()).build().await.expect("a producer")
    };
    let producers = [producer("even").await, producer("odd").await];
    // One is always open, for longer than the first request for a barrier waits.
    let write = async {
        for round in 0.. {
            let [next, previous] = [round, round + 1].map(|it: i32| &producers[it as usize % 2]);
            next.begin_transaction().expect("a transaction");
            send_all(next, transfers(round, 4)).await;
            if round > 0 {
                previous.commit_transaction().await.expect("a commit");
            }
            tokio::time::sleep(std::time::Duration::from_secs(3)).await;
        }
    };
    let value = |record: &leat_client::ConsumerRecord| serde_json::from_slice::<Json>(record.value.as_ref()?).ok();
    let sums = |all: &[leat_client::ConsumerRecord]| {
        Vec::from_iter(all.iter().filter_map(value).filter(|it| !it["entries"].is_null()))
    };
    tokio::select! {
        () = write => {}
        all = read(&bootstrap, "rest", |all| sums(all).len() >= 3) => assert!(sums(&all).iter().all(|it| it["balance"] == 0)),
    }
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_paused_view_has_the_rows_of_one_cut() {
    if skip_unless_leat("a_paused_view_has_the_rows_of_one_cut") {
        return;
    }
    let cluster = Cluster::start(3, &[]);
    let mut sql = Sql::new(cluster.http_address(1));
    sql.execute(&format!("{TRANSFERS}{}", BALANCES.replace("partitions=3", "partitions=8"))).await.expect("a view");
    let load = Load::start(&cluster.bootstrap()).await;
    for _ in 0..10 {
        // The pause comes while the view works through a backlog.
        let written = record_count(&cluster.bootstrap(), "balances").await;
        sql.execute("RESUME balances").await.expect("a resumption");
        read(&cluster.bootstrap(), "balances", |all| all.len() > written).await;
        sql.execute("PAUSE balances").await.expect("a pause");
        assert_eq!(Fixture::rows_of(&mut sql, "SELECT SUM(balance) FROM balances").await, [[json!(0)]]);
    }
    load.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_table_with_a_lookup_join_passes_its_cuts_on() {
    if skip_unless_leat("a_table_with_a_lookup_join_passes_its_cuts_on") {
        return;
    }
    let mut fixture = Fixture::new().await;
    let script = "
        CREATE STREAM transfers (payer INT, payee INT, amount BIGINT) WITH (kafka_topic='transfers', value_format='JSON', partitions=4);
        CREATE TABLE rates (id INT PRIMARY KEY, rate BIGINT) WITH (kafka_topic='rates', value_format='JSON', partitions=4);
        INSERT INTO rates VALUES (1, 3);
        CREATE TABLE balances WITH (partitions=3) AS
        SELECT t.account, SUM(t.change * COALESCE(r.rate, CAST(3 AS BIGINT))) AS balance, COUNT(*) AS entries FROM (
            SELECT payer AS account, -amount AS change FROM transfers UNION ALL SELECT payee, amount FROM transfers
        ) t LEFT JOIN rates r ON t.account = r.id GROUP BY t.account;
        SET 'dialect' = 'standard';";
    fixture.execute(&format!("{script}{}", sums_view(1))).await;
    assert_balanced_under_load(&fixture.broker.bootstrap(), "sums").await;
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_watermark_of_a_join_is_sent_once_for_each_partition() {
    const PARTITIONS: i32 = 16;
    if skip_unless_leat("the_watermark_of_a_join_is_sent_once_for_each_partition") {
        return;
    }
    let mut fixture = Fixture::new().await;
    let stream = |name: &str| {
        format!(
            "CREATE STREAM {name} (id INT, ts TIMESTAMP(3), WATERMARK FOR ts AS ts)
             WITH (kafka_topic='{name}', partitions={PARTITIONS}, dialect='standard');"
        )
    };
    let join = "CREATE STREAM unpaid AS SELECT o.id FROM orders o LEFT JOIN payments p
        WITHIN 1 SECOND GRACE PERIOD 0 SECONDS ON o.id = p.id WHERE p.id IS NULL";
    fixture.execute(&format!("{}{}{join}", stream("orders"), stream("payments"))).await;
    let mut entries = Vec::new();
    for round in 1..=3 {
        let record = |n: i32| {
            let row = json!({"id": round * 100 + n, "ts": format!("2024-01-01 00:00:{round}0")});
            ProducerRecord::to(["orders", "payments"][n as usize % 2]).partition(n / 2).value(row.to_string())
        };
        send_all(&fixture.producer, Vec::from_iter((0..2 * PARTITIONS).map(record))).await;
        expect_rows(&fixture.sql, "SELECT COUNT(*) FROM unpaid", json!([[(round - 1) * PARTITIONS]])).await;
        entries.push(record_count(&fixture.broker.bootstrap(), "unpaid-partials").await as i32);
    }
    // Broadcasts alone would be 2 * 16 * 16 records in each round.
    assert!(entries[2] - entries[0] < 2 * 2 * PARTITIONS * PARTITIONS, "{entries:?}");
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_view_starts_on_a_paused_view_and_then_waits_for_it() {
    const SUMS: &str = "SELECT balance, entries FROM sums";
    if skip_unless_leat("a_view_starts_on_a_paused_view_and_then_waits_for_it") {
        return;
    }
    let mut fixture = Fixture::new().await;
    fixture.execute(&format!("{TRANSFERS}{BALANCES}")).await;
    send_all(&fixture.producer, transfers(0, 10)).await;
    expect_rows(&fixture.sql, "SELECT SUM(entries) FROM balances", json!([[20]])).await;
    fixture.execute(&format!("PAUSE balances; {}", sums_view(2))).await;
    expect_rows(&fixture.sql, SUMS, json!([[0, 20]])).await;

    // Nothing tells this record from a part of a cut.
    let (key, value) = (r#"{"account":100}"#, r#"{"account":100,"balance":5,"entries":1}"#);
    fixture.produce(ProducerRecord::to("balances").key(key).value(value)).await;
    let state = expect_state(&mut fixture.sql, "sums", "stalled: it waits for pipeline balances").await;
    assert!(state.contains("resume it"), "{state}");
    fixture.execute("RESUME balances").await;
    expect_rows(&fixture.sql, SUMS, json!([[5, 21]])).await;
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_large_cut_of_a_view_is_one_change_of_each_key_of_the_next_despite_replacements_and_kills() {
    const KEYS: i32 = 10_000;
    if skip_unless_leat("a_large_cut_of_a_view_is_one_change_of_each_key_of_the_next_despite_replacements_and_kills") {
        return;
    }
    let mut broker = KillableBroker::start(&[]).await;
    let script = "
        CREATE STREAM items (id INT) WITH (kafka_topic='items', partitions=2, dialect='standard');
        CREATE STREAM rates (rate INT) WITH (kafka_topic='rates', dialect='standard');
        CREATE MATERIALIZED VIEW priced WITH (partitions=3) AS
        SELECT id, (SELECT MAX(rate) FROM rates) AS rate FROM items GROUP BY id;";
    let pairs = |rate: u64| {
        format!(
            "CREATE OR REPLACE MATERIALIZED VIEW pairs WITH (partitions=1) AS
             SELECT id % 5000 AS pair, MIN(rate) AS low, MAX(rate) AS high FROM priced WHERE id > -{rate} GROUP BY 1;"
        )
    };
    broker.sql.execute(&format!("{script}{}", pairs(9))).await.expect("two views");
    let record = |topic: &'static str, row: Json| ProducerRecord::to(topic).value(row.to_string());
    send_all(&broker.producer, Vec::from_iter((0..KEYS).map(|id| record("items", json!({"id": id}))))).await;
    for rate in 1..=3 {
        let count = format!("SELECT COUNT(*) FROM pairs WHERE low = {rate}");
        send_all(&broker.producer, vec![record("rates", json!({"rate": rate}))]).await;
        tokio::time::sleep(std::time::Duration::from_millis(200 * rate)).await;
        broker.sql.execute(&format!("SET 'wait' = '0 s'; {}", pairs(rate))).await.expect("a replacement");
        broker.kill();
        expect_rows(&broker.sql, &count, json!([[KEYS / 2]])).await;
    }
    let value = |record: &leat_client::ConsumerRecord| serde_json::from_slice::<Json>(record.value.as_ref()?).ok();
    let is_last = |record: &&leat_client::ConsumerRecord| value(record).is_some_and(|row| row["low"] == 3);
    let records = read(&broker.bootstrap, "pairs", |all| all.iter().filter(is_last).count() >= KEYS as usize / 2).await;
    assert_eq!(records.iter().filter_map(value).find(|row| row["low"] != row["high"]), None);
    // A replacement deletes the rows, and may then write those of the same cut again.
    let mut rows = std::collections::BTreeMap::new();
    for (record, row) in records.iter().map(|it| (it, value(it))) {
        let previous = rows.insert(record.key.clone(), row.clone()).flatten();
        assert!(row.is_none() || previous != row, "{row:?} is written twice");
    }
    broker.stop().await;
}

const SIGNUPS: &str = "
    CREATE STREAM signups (id STRING, country STRING) WITH (kafka_topic='signups', value_format='JSON', partitions=2);
    CREATE STREAM orders (customer STRING) WITH (kafka_topic='orders', value_format='JSON', partitions=2);";

const ENRICHMENT: &str = "
    CREATE TABLE customers AS SELECT id, LATEST_BY_OFFSET(country) AS country FROM signups GROUP BY id;
    CREATE STREAM enriched AS SELECT customer, country FROM orders LEFT JOIN customers ON customer = id;";

/// Writes customers, and then an order for every hundredth.
async fn sign_up_and_order(fixture: &Fixture, ids: std::ops::Range<usize>) {
    let record = |topic: &'static str, row: Json| ProducerRecord::to(topic).value(row.to_string());
    let signups = ids.clone().map(|id| record("signups", json!({"id": id.to_string(), "country": "NO"})));
    send_all(&fixture.producer, Vec::from_iter(signups)).await;
    let orders = ids.step_by(100).map(|id| record("orders", json!({"customer": id.to_string()})));
    send_all(&fixture.producer, Vec::from_iter(orders)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lookup_sees_the_rows_that_another_pipeline_has_yet_to_compute() {
    const COUNTS: &str = "SET 'dialect' = 'standard'; SELECT COUNT(*), COUNT(country) FROM enriched";
    if skip_unless_leat("a_lookup_sees_the_rows_that_another_pipeline_has_yet_to_compute") {
        return;
    }
    let mut fixture = Fixture::new().await;
    fixture.execute(SIGNUPS).await;
    sign_up_and_order(&fixture, 0..5_000).await;
    fixture.execute(ENRICHMENT).await;
    expect_rows(&fixture.sql, COUNTS, json!([[50, 50]])).await;
    for id in 5_000..5_020 {
        sign_up_and_order(&fixture, id..id + 1).await;
    }
    expect_rows(&fixture.sql, COUNTS, json!([[70, 70]])).await;

    fixture.execute("PAUSE enriched").await;
    sign_up_and_order(&fixture, 6_000..9_000).await;
    fixture.execute("RESUME enriched").await;
    expect_rows(&fixture.sql, COUNTS, json!([[100, 100]])).await;

    fixture.execute("PAUSE customers").await;
    sign_up_and_order(&fixture, 9_000..10_000).await;
    let state = expect_state(&mut fixture.sql, "enriched", "stalled: its lookup join waits").await;
    assert!(state.contains("pipeline customers") && state.contains("paused"), "{state}");
    fixture.execute("RESUME customers").await;
    expect_rows(&fixture.sql, COUNTS, json!([[110, 110]])).await;
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lookup_within_cuts_sees_its_table_and_can_be_migrated_while_that_changes() {
    const KEYS: usize = 40;
    if skip_unless_leat("a_lookup_within_cuts_sees_its_table_and_can_be_migrated_while_that_changes") {
        return;
    }
    let mut fixture = Fixture::new().await;
    let stream = |name| {
        format!(
            "CREATE STREAM {name} (id STRING KEY, v INT) WITH (kafka_topic='{name}', value_format='JSON', partitions=2);"
        )
    };
    let joined = |partitions: i32| {
        format!(
            "CREATE OR REPLACE TABLE joined WITH (partitions={partitions}) AS SELECT o.id AS id, COUNT(*) AS n, COUNT(t.s) AS found
             FROM orders o LEFT JOIN totals t ON o.id = t.id GROUP BY o.id;"
        )
    };
    let totals = "CREATE VIEW totals AS SELECT id, SUM(v) AS s FROM payments GROUP BY id;";
    fixture.execute(&format!("{} {} {totals} {}", stream("orders"), stream("payments"), joined(2))).await;
    let record = |topic: &'static str, key: usize| ProducerRecord::to(topic).key(key.to_string()).value(r#"{"v":1}"#);
    for key in 0..KEYS {
        for topic in ["payments", "orders"] {
            fixture.produce(record(topic, key)).await;
        }
        if key % 10 == 5 {
            fixture.execute(&format!("SAVEPOINT joined 'at-{key}'")).await;
        }
    }
    let counts = "SET 'dialect' = 'standard'; SELECT SUM(n), SUM(found) FROM joined";
    expect_rows(&fixture.sql, counts, json!([[KEYS, KEYS]])).await;
    let (mut sql, rescale) = (fixture.sql.clone(), joined(3));
    let pay = async {
        loop {
            fixture.produce(record("payments", 0)).await;
        }
    };
    tokio::select! {
        rescaled = sql.execute(&rescale) => drop(rescaled.expect("a migration")),
        () = pay => {}
    }
    fixture.produce(record("orders", 1)).await;
    expect_rows(&fixture.sql, counts, json!([[KEYS + 1, KEYS + 1]])).await;
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn plain_windows_send_a_watermark_once_for_each_partition_and_keep_their_results() {
    const PARTITIONS: i32 = 12;
    const ROUNDS: i32 = 4;
    if skip_unless_leat("plain_windows_send_a_watermark_once_for_each_partition_and_keep_their_results") {
        return;
    }
    let mut broker = KillableBroker::start(&[]).await;
    let source = format!(
        "CREATE STREAM clicks (k INT, at BIGINT) WITH (kafka_topic='clicks', value_format='JSON', partitions={PARTITIONS},
         timestamp='at', idle='never', future='never');"
    );
    // Each has the number of windows that a row is in.
    let windows = [
        ("finals", "TUMBLING (SIZE 10 SECONDS, GRACE PERIOD 1 SECOND)", "FINAL", 1),
        ("hops", "HOPPING (SIZE 20 SECONDS, ADVANCE BY 10 SECONDS, GRACE PERIOD 1 SECOND)", "CHANGES", 2),
        ("timely", "TUMBLING (SIZE 10 SECONDS, GRACE PERIOD 5 SECONDS)", "ON TIME", 1),
        ("sessions", "SESSION (11 SECONDS, GRACE PERIOD 1 SECOND)", "CHANGES", 1),
    ];
    let create = |partitions: i32| {
        String::from_iter(windows.map(|(name, window, emit, _)| {
            format!(
                "CREATE OR REPLACE TABLE {name} WITH (partitions={partitions}) AS
                 SELECT k, COUNT(*) AS n FROM clicks WINDOW {window} GROUP BY k EMIT {emit};"
            )
        }))
    };
    let chained = "CREATE TABLE totals AS SELECT k, SUM(n) AS n FROM finals WINDOW TUMBLING (SIZE 1 MINUTE) GROUP BY k EMIT FINAL";
    broker.sql.execute(&(source + &create(PARTITIONS) + chained)).await.expect("the pipelines");
    let mut records = Vec::new();
    for round in 0..ROUNDS {
        let at = |partition: i32| 1_700_000_040_000 + i64::from(round * 10_000 + 2_000 + partition);
        let click =
            |it: i32| ProducerRecord::to("clicks").partition(it).value(json!({"k": it % 3, "at": at(it)}).to_string());
        send_all(&broker.producer, Vec::from_iter((0..PARTITIONS).map(click))).await;
        expect_rows(&broker.sql, "SELECT COALESCE(SUM(n), 0) FROM finals", json!([[round * PARTITIONS]])).await;
        expect_rows(&broker.sql, "SELECT SUM(n) FROM sessions", json!([[(round + 1) * PARTITIONS]])).await;
        records.push(record_count(&broker.bootstrap, "sessions-partials").await as i32);
        match round {
            // Broadcasts alone would be 12 * 12 records.
            1 => assert!(records[1] - records[0] < PARTITIONS * PARTITIONS, "{records:?}"),
            2 => {
                broker.sql.execute(&create(PARTITIONS + 1)).await.expect("more partitions");
                broker.kill();
            }
            _ => {}
        }
    }
    broker.sql.execute("ADVANCE clicks TO TIMESTAMP '2023-11-20 00:00:00'").await.expect("a watermark");
    for (name, overlap) in windows.map(|it| (it.0, it.3)).into_iter().chain([("totals", 1)]) {
        let expected = (0..3).map(|k| [k, overlap * ROUNDS * PARTITIONS / 3]);
        expect_rows(&broker.sql, &format!("SELECT k, SUM(n) FROM {name} GROUP BY k"), json!(Vec::from_iter(expected)))
            .await;
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_plain_window_writes_the_same_records_with_and_without_a_sequencer() {
    const KEYS: i64 = 100;
    const START: i64 = 1_700_000_040_000;
    const END: i64 = START + 100_000_000;
    if skip_unless_leat("a_plain_window_writes_the_same_records_with_and_without_a_sequencer") {
        return;
    }
    let mut broker = KillableBroker::start(&[]).await;
    for partitions in [4, 5] {
        let name = |prefix: &str| format!("{prefix}{partitions}");
        let (source, sessions, timely, maxima) = (name("clicks"), name("sessions"), name("timely"), name("maxima"));
        let script = format!(
            "CREATE STREAM {source} (k INT, at BIGINT) WITH (kafka_topic='{source}', value_format='JSON',
                 partitions={partitions}, timestamp='at', idle='never', future='never');
             CREATE TABLE {sessions} AS SELECT k, COUNT(*) AS n FROM {source}
                 WINDOW SESSION (10 SECONDS, GRACE PERIOD 0 SECONDS) GROUP BY k EMIT FINAL;
             CREATE TABLE {timely} AS SELECT k, COUNT(*) AS n FROM {source}
                 WINDOW TUMBLING (SIZE 10 SECONDS, GRACE PERIOD 1 MINUTE) GROUP BY k EMIT ON TIME;
             CREATE TABLE {maxima} AS SELECT k, MAX(at) AS n FROM {source}
                 WINDOW TUMBLING (SIZE 10 SECONDS) GROUP BY k EMIT CHANGES;"
        );
        broker.sql.execute(&script).await.expect("the pipelines");
        let click = |partition: i32, k: i64, at: i64| {
            ProducerRecord::to(source.as_str()).partition(partition).value(json!({"k": k, "at": at}).to_string())
        };
        // The other partitions are far ahead, so the order of partition 0 decides.
        for partition in 1..partitions {
            send_all(&broker.producer, vec![click(partition, -1, END)]).await;
            expect_rows(&broker.sql, &format!("SELECT n FROM {maxima}"), json!([[END]])).await;
            read(&broker.bootstrap, &maxima, |all| all.len() >= partition as usize).await;
        }
        // Each key has a row, one that closes its window, and two more.
        let rows = (0..KEYS).flat_map(|k| {
            [(k, 1_000), (-2, 15_000), (k, 8_000), (k, 8_500)].map(|(key, at)| click(0, key, START + k * 100_000 + at))
        });
        send_all(&broker.producer, Vec::from_iter(rows.chain([click(0, -1, END)]))).await;
        let sizes = format!("SELECT n, COUNT(*) FROM {sessions} WHERE k >= 0 GROUP BY n");
        expect_rows(&broker.sql, &sizes, json!([[1, KEYS], [2, KEYS]])).await;
        // A result on time for each row of key -2 and its final one, and for each other key three and a final one.
        read(&broker.bootstrap, &timely, |all| all.len() as i64 >= KEYS * 6).await;
    }
    broker.stop().await;
}
