//! Formats with a schema: inference, registration, evolution, and ids that are unknown.

use leat_client::sql::Sql;
use leat_client::{Producer, ProducerRecord};
use serde_json::json;

use super::killable::KillableBroker;
use super::{Fixture, expect_rows, read};
use crate::cluster::leader;
use crate::harness::{Cluster, Registry, skip_unless_leat, wait_until_async};

const V1: &str = r#"{"type":"record","name":"Sale","fields":[{"name":"n","type":"int"}]}"#;
const V2: &str = r#"{"type":"record","name":"Sale","fields":[
    {"name":"paid","type":"boolean","default":false},{"name":"n","type":"int"}]}"#;

const SALES: &str = "CREATE STREAM sales (n INT) WITH (kafka_topic='sales', value_format='AVRO', partitions=1);";

/// A record in Avro with a number below 64. With `is_v2`, it has the layout of [`V2`].
fn sale(id: i32, is_v2: bool, n: u8) -> ProducerRecord {
    let paid: &[u8] = if is_v2 { &[1] } else { &[] };
    ProducerRecord::to("sales").partition(0).value([&[0], &id.to_be_bytes()[..], paid, &[2 * n]].concat())
}

async fn send(producer: &Producer, records: impl IntoIterator<Item = ProducerRecord>) {
    for record in records {
        producer.send(record).await.expect("buffer space").await.expect("an acknowledgement");
    }
}

/// Creates a graph and a linear pipeline over `sales`, whose subject has [`V1`] with id 1.
async fn create_pipelines(sql: &mut Sql, registry: &Registry) {
    assert_eq!(registry.register("sales-value", "AVRO", V1), 1);
    let pipelines = "
        CREATE STREAM copy WITH (value_format='JSON') AS SELECT n FROM sales;
        CREATE TABLE sums WITH (value_format='JSON') AS SELECT 'all' AS k, SUM(n) AS total FROM sales
          WINDOW TUMBLING (SIZE 36500 DAYS) GROUP BY 'all';";
    sql.execute(&format!("{SALES}{pipelines}")).await.expect("two pipelines");
}

/// Produces a record with id 2 while that is unknown, and then registers it.
async fn use_id_before_registration(producer: &Producer, bootstrap: &str, registry: &Registry) {
    send(producer, [sale(1, false, 1), sale(2, true, 2)]).await;
    for topic in ["copy-rejected", "sums-rejected"] {
        read(bootstrap, topic, |records| !records.is_empty()).await;
    }
    assert_eq!(registry.register("sales-value", "AVRO", V2), 2);
    send(producer, [sale(2, true, 4)]).await;
}

/// Checks that the record that was rejected stays so, although its schema exists by now. Otherwise
/// the sequence numbers of the later results would shift.
async fn check_replay(producer: &Producer, bootstrap: &str, sql: &Sql) {
    send(producer, [sale(1, false, 8), sale(2, true, 16)]).await;
    let copies = read(bootstrap, "copy", |records| records.len() >= 4).await;
    let values: Vec<String> = copies.iter().map(|record| super::text(record.value.as_ref())).collect();
    assert_eq!(values, [1, 4, 8, 16].map(|n| json!({ "n": n }).to_string()));
    read(bootstrap, "sums", |records| super::fold(records).values().any(|sum| sum["total"] == 29)).await;
    // A query has no past, and reads the record.
    wait_until_async("the query succeeds", async || sql.clone().execute("SELECT n FROM sales;").await).await;
    expect_rows(sql, "SELECT SUM(n) FROM sales", json!([[31]])).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replay_rejects_an_id_that_was_registered_too_late() {
    if skip_unless_leat("a_replay_rejects_an_id_that_was_registered_too_late") {
        return;
    }
    let mut broker = KillableBroker::start(&[]).await;
    let registry = Registry::at(broker.http.parse().expect("an address"));
    create_pipelines(&mut broker.sql, &registry).await;
    use_id_before_registration(&broker.producer, &broker.bootstrap, &registry).await;
    broker.kill();
    check_replay(&broker.producer, &broker.bootstrap, &broker.sql).await;
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_leader_rejects_an_id_that_was_registered_too_late() {
    if skip_unless_leat("a_new_leader_rejects_an_id_that_was_registered_too_late") {
        return;
    }
    let mut cluster = Cluster::start(3, &[]);
    let (bootstrap, http) = (cluster.bootstrap(), cluster.http_address(1).to_string());
    let registry = Registry::at(http.parse().expect("an address"));
    create_pipelines(&mut Sql::new(http), &registry).await;
    let producer = Producer::builder().bootstrap(&bootstrap).build().await.expect("a producer");
    use_id_before_registration(&producer, &bootstrap, &registry).await;
    let killed = leader(&bootstrap, "sales", 0, None).await;
    cluster.kill(killed);
    let survivor = leader(&bootstrap, "sales", 0, Some(killed)).await;
    check_replay(&producer, &bootstrap, &Sql::new(cluster.http_address(survivor))).await;
    producer.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn statements_infer_from_subjects_and_register_their_results() {
    if skip_unless_leat("statements_infer_from_subjects_and_register_their_results") {
        return;
    }
    let mut fixture = Fixture::new().await;
    let registry = Registry::at(fixture.broker.http_addresses()[0]);
    let id = registry.register("sales-value", "AVRO", V1);
    fixture.execute("CREATE STREAM declared WITH (kafka_topic='sales', value_format='AVRO', partitions=1);").await;
    fixture.produce(sale(id, false, 3)).await;

    // The stored statement keeps its columns, whereas the topic has those of the latest schema.
    let id = registry.register("sales-value", "AVRO", V2);
    fixture.produce(sale(id, true, 4)).await;
    expect_rows(&fixture.sql, "SELECT * FROM declared", json!([[3], [4]])).await;
    expect_rows(&fixture.sql, "SELECT * FROM sales", json!([[false, 3], [true, 4]])).await;
    let shown = fixture.rows("SHOW CREATE STREAM declared").await[0][0].to_string();
    assert!(shown.contains("(`n` INT"), "{shown}");
    assert_eq!(fixture.rows_until_end("PRINT sales FROM BEGINNING").await[1][4], r#"{"paid":true,"n":4}"#);

    let table = "CREATE TABLE counts WITH (key_format='AVRO', value_format='PROTOBUF', partitions=3) AS
        SELECT n, COUNT(*) AS c FROM sales GROUP BY n;";
    fixture.execute(table).await;
    expect_rows(&fixture.sql, "SELECT c FROM counts WHERE n = 4", json!([[1]])).await;
    let key_id = registry.get("/subjects/counts-key/versions/latest").expect("a version")["id"].clone();
    for record in read(&fixture.broker.bootstrap(), "counts", |records| records.len() >= 2).await {
        let key = record.key.expect("a key");
        assert_eq!(key_id, key[4]);
        assert_eq!(record.partition as usize, leat_protocol::partitioner::for_key(&key, 3));
    }

    // INSERT writes with the subject's latest schema, and a view registers one with its topic.
    fixture
        .execute("CREATE STREAM v2 WITH (kafka_topic='sales', value_format='AVRO'); INSERT INTO v2 VALUES (true, 5);")
        .await;
    assert_eq!(registry.get("/subjects/sales-value/versions"), Ok(json!([1, 2])));
    fixture.execute("CREATE VIEW big AS SELECT n FROM declared WHERE n > 4; ASSERT TOPIC big;").await;
    assert_eq!(registry.get("/subjects/big-value/versions"), Ok(json!([1])));
    read(&fixture.broker.bootstrap(), "big", |records| !records.is_empty()).await;

    fixture.execute("CREATE STREAM o AS SELECT n FROM declared; TERMINATE o;").await;
    let other_type = "CREATE STREAM o AS SELECT CAST(n AS STRING) AS n FROM declared;";
    let error = fixture.sql.execute(other_type).await.expect_err("an incompatible schema").to_string();
    assert!(error.contains("o-value") && error.contains("compatib"), "{error}");
    fixture.execute(&format!("DROP STREAM o DELETE TOPIC; {other_type}")).await;
    fixture.stop();
}

/// Hard-deletes the subjects of schemas 1 and 2, and makes a registry of 64 KiB erase what it can.
fn erase<const N: usize>(registry: &Registry, subjects: [&str; N]) {
    let delete = |subject: &str| {
        for permanent in [false, true] {
            registry.delete(&format!("/subjects/{subject}?permanent={permanent}")).expect("a deletion");
        }
    };
    subjects.into_iter().for_each(delete);
    // These exceed the limit of one subject, and then that of the registry.
    let large = json!({ "description": "x".repeat(15_000) }).to_string();
    for (id, subject) in (3..).zip(["a", "a", "b", "c", "d", "e", "f"]) {
        assert_eq!(registry.register(subject, "JSON", &large), id);
        delete(subject);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hard_deletes_free_the_registry_and_change_no_result() {
    if skip_unless_leat("hard_deletes_free_the_registry_and_change_no_result") {
        return;
    }
    let mut broker = KillableBroker::start(&["leat.schemas.bytes.max=65536"]).await;
    let registry = Registry::at(broker.http.parse().expect("an address"));
    create_pipelines(&mut broker.sql, &registry).await;
    assert_eq!(registry.register("other", "AVRO", V2), 2);
    send(&broker.producer, [sale(1, false, 1), sale(2, true, 4)]).await;
    read(&broker.bootstrap, "copy", |records| records.len() >= 2).await;
    erase(&registry, ["sales-value", "other"]);

    // The schema of the topic's own subject was kept.
    broker.kill();
    wait_until_async("both pipelines stop", async || {
        let rows = Fixture::rows_of(&mut broker.sql, "SHOW PIPELINES").await;
        rows.iter().all(|row| json!(row).to_string().contains("needs schema 2"))
    })
    .await;
    registry.put("/mode/other", &json!({ "mode": "IMPORT" })).expect("a mode");
    let import = |schema: &str| registry.try_register("other", &json!({ "schema": schema, "id": 2, "version": 1 }));
    assert_eq!((import(V1), import(V2)), (Err(42205), Ok(2)));
    broker.kill();
    send(&broker.producer, [sale(2, true, 8)]).await;
    read(&broker.bootstrap, "sums", |records| super::fold(records).values().any(|sum| sum["total"] == 13)).await;
    assert_eq!(read(&broker.bootstrap, "copy", |records| records.len() >= 3).await.len(), 3);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_schema_that_a_statement_names_is_not_erased_nor_are_its_references() {
    if skip_unless_leat("a_schema_that_a_statement_names_is_not_erased_nor_are_its_references") {
        return;
    }
    let mut broker = KillableBroker::start(&["leat.schemas.bytes.max=65536"]).await;
    let registry = Registry::at(broker.http.parse().expect("an address"));
    assert_eq!(registry.register("inner", "AVRO", V1), 1);
    let outer = json!({
        "schema": r#"{"type":"record","name":"Outer","fields":[{"name":"sale","type":"Sale"}]}"#,
        "references": [{ "name": "Sale", "subject": "inner", "version": 1 }],
    });
    assert_eq!(registry.try_register("outer", &outer), Ok(2));
    let stream =
        "CREATE STREAM sales WITH (kafka_topic='sales', value_format='AVRO', value_schema_id=2, partitions=1);";
    broker.sql.execute(stream).await.expect("a stream");
    send(&broker.producer, [sale(2, false, 7)]).await;
    erase(&registry, ["sales-value", "outer", "inner"]);
    broker.kill();
    wait_until_async("the query succeeds", async || broker.sql.clone().execute("SELECT * FROM sales;").await).await;
    expect_rows(&broker.sql, "SELECT sale->n FROM sales", json!([[7]])).await;
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_derived_column_does_not_read_a_field_that_reused_its_number() {
    if skip_unless_leat("a_derived_column_does_not_read_a_field_that_reused_its_number") {
        return;
    }
    let mut fixture = Fixture::new().await;
    let source = "CREATE STREAM s (a INT, b INT) WITH (kafka_topic='s', dialect='standard', partitions=1);";
    fixture.execute(&format!("{source} INSERT INTO s VALUES (1, 2);")).await;
    let create = "CREATE STREAM o WITH (value_format='PROTOBUF', value_schema_full_name='Row')";
    for (column, rows) in [("a", json!([[1]])), ("b", json!([[2], [null]])), ("a", json!([[1], [1], [null]]))] {
        fixture.execute(&format!("{create} AS SELECT {column} FROM s;")).await;
        expect_rows(&fixture.sql, "SELECT * FROM o", rows).await;
        fixture.execute("DROP STREAM o;").await;
    }
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn inserts_follow_a_protobuf_rename_after_columns_are_added() {
    if skip_unless_leat("inserts_follow_a_protobuf_rename_after_columns_are_added") {
        return;
    }
    let mut fixture = Fixture::new().await;
    let registry = Registry::at(fixture.broker.http_addresses()[0]);
    registry.register("s-value", "PROTOBUF", "syntax = 'proto3'; message M { int32 a = 1; }");
    fixture.execute("CREATE STREAM s WITH (kafka_topic='s', value_format='PROTOBUF', partitions=1);").await;
    registry.register("s-value", "PROTOBUF", "syntax = 'proto3'; message M { int32 b = 1; int32 c = 2; }");
    let script = "ALTER STREAM s ADD COLUMN c INT; INSERT INTO s (a, c) VALUES (1, 2);
        ALTER STREAM s ADD COLUMN b INT; INSERT INTO s (b, c) VALUES (3, 4);
        CREATE STREAM t (n INT) WITH (kafka_topic='t', value_format='JSON', partitions=1);
        INSERT INTO s SELECT n AS a, 6 AS c, n AS b FROM t; INSERT INTO t VALUES (5);";
    fixture.execute(script).await;
    expect_rows(&fixture.sql, "SELECT a, b, c FROM s", json!([[1, 1, 2], [3, 3, 4], [5, 5, 6]])).await;
    let error = fixture.sql.execute("INSERT INTO s (a, b) VALUES (1, 2);").await.expect_err("two values").to_string();
    assert!(error.contains("set only one"), "{error}");
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_added_column_does_not_move_another_to_a_reused_avro_name() {
    if skip_unless_leat("an_added_column_does_not_move_another_to_a_reused_avro_name") {
        return;
    }
    let mut fixture = Fixture::new().await;
    let registry = Registry::at(fixture.broker.http_addresses()[0]);
    registry.register("sales-value", "AVRO", V1);
    fixture.execute(&format!("{SALES} INSERT INTO sales VALUES (1);")).await;
    let reused = r#"{"type":"record","name":"Sale","fields":[{"name":"count","type":"int","aliases":["n"]},
        {"name":"n","type":"int","default":0},{"name":"fee","type":"int","default":0}]}"#;
    registry.register("sales-value", "AVRO", reused);
    fixture.execute("ALTER STREAM sales ADD COLUMN fee INT; INSERT INTO sales VALUES (2, 3);").await;
    expect_rows(&fixture.sql, "SELECT n FROM sales", json!([[1], [2]])).await;
    fixture.stop();
}

/// The notices of a script.
async fn notices(sql: &Sql, script: &str) -> String {
    sql.clone().execute(script).await.expect("the statements succeed").concat()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_misspelt_column_is_reported_by_its_declaration_its_queries_and_its_pipelines() {
    if skip_unless_leat("a_misspelt_column_is_reported_by_its_declaration_its_queries_and_its_pipelines") {
        return;
    }
    let mut fixture = Fixture::new().await;
    let id = Registry::at(fixture.broker.http_addresses()[0]).register("sales-value", "AVRO", V2);
    let declared = notices(&fixture.sql, &SALES.replace("n INT", "payd BOOLEAN")).await;
    assert!(declared.contains("payd (did you mean"), "{declared}");
    fixture.execute("CREATE STREAM copy AS SELECT * FROM sales;").await;
    fixture.produce(sale(id, true, 1)).await;
    for script in ["SELECT * FROM sales;", "SELECT * FROM copy;", "DESCRIBE copy;"] {
        let is_reported = async || notices(&fixture.sql, script).await.contains("'payd' is null in 1 record");
        wait_until_async(script, is_reported).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_earlier_pipeline_reports_a_rename_and_upgrade_corrects_it() {
    if skip_unless_leat("an_earlier_pipeline_reports_a_rename_and_upgrade_corrects_it") {
        return;
    }
    let mut fixture = Fixture::new().await;
    let registry = Registry::at(fixture.broker.http_addresses()[0]);
    let first = registry.register("sales-value", "AVRO", &V1.replace(r#""n""#, r#""count""#));
    let pipelines = "CREATE STREAM copy AS SELECT n FROM sales;
        CREATE TABLE sums AS SELECT 'all' AS k, SUM(n) AS total FROM sales GROUP BY 'all';";
    fixture.execute(&format!("DEFINE released_plans = 'true'; {SALES} {pipelines}")).await;
    let renamed = registry.register("sales-value", "AVRO", &V1.replace(r#""n""#, r#""n","aliases":["count"]"#));
    fixture.produce(sale(first, false, 1)).await;
    fixture.produce(sale(renamed, false, 2)).await;
    expect_rows(&fixture.sql, "SELECT n FROM sales", json!([[1], [2]])).await;
    expect_rows(&fixture.sql, "SELECT n FROM copy", json!([[2], [null]])).await;
    let is_affected = async || notices(&fixture.sql, "SELECT * FROM sums;").await.contains("misreads 'n'");
    wait_until_async("the pipeline is known to be affected", is_affected).await;

    fixture.execute("UPGRADE copy; UPGRADE sums;").await;
    fixture.produce(sale(first, false, 4)).await;
    expect_rows(&fixture.sql, "SELECT n FROM copy", json!([[2], [4], [null]])).await;
    expect_rows(&fixture.sql, "SELECT total FROM sums", json!([[7]])).await;
    assert!(!notices(&fixture.sql, "DESCRIBE copy; DESCRIBE sums;").await.contains("UPGRADE"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_versions_that_resolution_follows_are_not_erased() {
    if skip_unless_leat("the_versions_that_resolution_follows_are_not_erased") {
        return;
    }
    let mut broker = KillableBroker::start(&["leat.schemas.bytes.max=65536"]).await;
    let registry = Registry::at(broker.http.parse().expect("an address"));
    for (subject, schema, id) in [("staging-value", V1, 1), ("staging-value", V2, 2), ("sales-value", V2, 2)] {
        assert_eq!(registry.register(subject, "AVRO", schema), id);
    }
    let copy = "CREATE STREAM copy WITH (value_format='JSON') AS SELECT * FROM sales;";
    broker.sql.execute(&(SALES.replace("n INT", "n INT, absent INT") + copy)).await.expect("a pipeline");
    erase(&registry, ["staging-value"]);
    send(&broker.producer, [sale(2, true, 1)]).await;
    read(&broker.bootstrap, "copy", |records| !records.is_empty()).await;
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_keeps_the_columns_and_units_of_a_released_subject() {
    if skip_unless_leat("a_copy_keeps_the_columns_and_units_of_a_released_subject") {
        return;
    }
    let mut fixture = Fixture::new().await;
    let schema = r#"{"type":"record","name":"Sale","fields":[
        {"name":"marker","type":{"type":"record","name":"Marker","fields":[]}},
        {"name":"n","type":{"type":"long","logicalType":"timestamp-nanos"}}]}"#;
    let id = Registry::at(fixture.broker.http_addresses()[0]).register("sales-value", "AVRO", schema);
    fixture.execute(&SALES.replace("STREAM sales", "STREAM declared")).await;
    fixture.produce(sale(id, false, 7)).await;
    for (topic, format, columns, notice, row) in [
        ("a", "AVRO", "*", "is left out", json!([7])),
        ("b", "JSON_SR", "*", "is left out", json!([7])),
        ("c", "PROTOBUF", "*", "is left out", json!([7])),
        ("d", "AVRO", "n, 1 AS added", "as a BIGINT", json!([7, 1])),
        ("e", "AVRO", "CAST(NULL AS TIMESTAMP(6)) AS n", "will be read as microseconds", json!([null])),
    ] {
        let options = format!("WITH (kafka_topic='{topic}', value_format='{format}', partitions=1)");
        let script = format!(
            "CREATE STREAM earlier_{topic} (n BIGINT) {options};
             CREATE STREAM {topic} {options} AS SELECT {columns} FROM sales;"
        );
        let found = notices(&fixture.sql, &script).await;
        assert!(found.contains(notice), "{found}");
        expect_rows(&fixture.sql, &format!("SELECT * FROM {topic}"), json!([row])).await;
    }
    assert!(notices(&fixture.sql, "SELECT n FROM sales;").await.contains("declare the column as BIGINT"));
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_record_of_another_type_replaces_no_row_in_a_long_log() {
    if skip_unless_leat("a_record_of_another_type_replaces_no_row_in_a_long_log") {
        return;
    }
    let mut fixture = Fixture::new().await;
    let registry = Registry::at(fixture.broker.http_addresses()[0]);
    for (id, name) in (1..).zip(["Sale", "Refund"]) {
        let schema = json!({"type": "record", "name": name, "fields": [{"name": "n", "type": "int"}]});
        assert_eq!(registry.register(&format!("sales-{name}"), "AVRO", &schema.to_string()), id);
    }
    let table = "CREATE TABLE sales (id STRING PRIMARY KEY, n INT)
        WITH (kafka_topic='sales', value_format='AVRO', value_schema_full_name='Sale', partitions=1)";
    fixture.execute(table).await;
    let records = (0..100).flat_map(|key| [sale(1, false, 2), sale(2, false, 1)].map(|it| it.key(key.to_string())));
    super::inference::send_all(&fixture.producer, Vec::from_iter(records)).await;
    expect_rows(&fixture.sql, "SELECT SUM(n) FROM sales", json!([[200]])).await;
    fixture.stop();
}
