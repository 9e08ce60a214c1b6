//! Parquet and partitioned directories into a topic, and query results back to Parquet.

use std::fs;
use std::path::Path;

use super::leat::HttpBroker;
use crate::harness::wait_until;

fn write(root: &Path, name: &str, text: &str) {
    let path = root.join(name);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, text).unwrap();
}

#[test]
fn a_directory_is_loaded_with_its_partitions() {
    let (broker, directory) = (HttpBroker::start(), tempfile::tempdir().unwrap());
    let (root, name) = (directory.path(), directory.path().to_str().unwrap());
    write(root, "month=10/city=__HIVE_DEFAULT_PARTITION__/part.csv", "n\n2\n");
    write(root, "month=2/city=a%2Fb/part.csv", "n\n1\n");
    for other in ["_SUCCESS", "_temporary/part.csv", ".hidden.csv", "README.md"] {
        write(root, other, "n\n9\n");
    }
    std::os::unix::fs::symlink(root, root.join("month=2/loop")).unwrap();
    let notes = broker.run(&["load", "sales", name]).failed(0);
    assert!(notes.contains("skipped 3 paths") && notes.contains("directories: month, city"), "{notes}");
    assert_eq!(broker.run(&["sql", "-o", "csv", "SELECT * FROM sales"]).ok(), "n,month,city\n1,2,a/b\n2,10,\n");

    write(root, "_delta_log/0.json", "{}");
    assert!(broker.run(&["load", "delta", &format!("{name}/month=2")]).failed(1).contains("a Delta Lake table"));
}

#[test]
fn the_metadata_of_pandas_gives_the_index_and_the_types_of_partitions() {
    let (broker, directory) = (HttpBroker::start(), tempfile::tempdir().unwrap());
    let partition = directory.path().join("zip=10/rate=1.5");
    fs::create_dir_all(&partition).unwrap();
    fs::write(partition.join("part.parquet"), include_bytes!("../../../cli/fixtures/indexed.parquet")).unwrap();
    let load = |topic: &str| broker.run(&["load", topic, directory.path().to_str().unwrap()]).failed(0);
    let notes = load("rates");
    assert!(["id BIGINT", "zip VARCHAR", "rate DOUBLE"].iter().all(|column| notes.contains(column)), "{notes}");
    assert_eq!(broker.run(&["sql", "-o", "csv", "SELECT id FROM rates"]).ok(), "id\n20\n10\n");

    let create = "CREATE STREAM s (price DECIMAL(3, 1)) WITH (kafka_topic='s', partitions=1, value_format='AVRO')";
    broker.run(&["sql", create]).ok();
    let notes = load("s");
    assert!(notes.contains("rejects these records") && notes.contains("and was DECIMAL(3, 1)"), "{notes}");
}

#[test]
fn results_keep_their_types_and_files_are_widened_to_common_ones() {
    let (broker, directory) = (HttpBroker::start(), tempfile::tempdir().unwrap());
    let path = |name: &str| directory.path().join(name).to_str().unwrap().to_owned();
    let export = |name: &str, sql: &str| broker.run(&["sql", "-o", "parquet", "--output-file", &path(name), sql]);
    export("a.parquet", "SELECT CAST(1 AS INT) AS n, '10-11-12' AS code, CAST(NULL AS DOUBLE) AS rate").ok();
    export("b.parquet", "SELECT CAST(2.5 AS DECIMAL(4, 1)) AS n, 'NA' AS code").ok();
    for sql in ["SELECT 1 AS n; SELECT * FROM missing", "SELECT 1 AS n; SELECT 2 AS n"] {
        export("a.parquet", sql).failed(1);
        export("c.parquet", sql).failed(1);
    }
    assert_eq!(directory.path().read_dir().unwrap().count(), 2);

    let notes = broker.run(&["load", "codes", &path("")]).failed(0);
    assert!(notes.contains("n DECIMAL(11, 1), code VARCHAR, rate DOUBLE"), "{notes}");
    let rows = broker.run(&["sql", "-o", "csv", "SELECT code, rate * 2 AS rate FROM codes"]).ok();
    assert_eq!(rows, "code,rate\n10-11-12,\nNA,\n");
    let notes = broker.run(&["load", "codes", &path(""), "--dry-run", "--type", "n=varchar"]).failed(0);
    assert!(notes.contains("n VARCHAR"), "{notes}");
}

/// Writes a file with the types whose loading has changed since release 0.3.0.
fn export_typed_row(broker: &HttpBroker, directory: &Path) -> String {
    let path = directory.join("typed.parquet").to_str().unwrap().to_owned();
    let row = "SELECT CAST(-2147483648 AS INT) AS a, X'616263' AS b, X'ff' AS raw, ARRAY[CAST(100000 AS INT)] AS items";
    broker.run(&["sql", "-o", "parquet", "--output-file", &path, row]).ok();
    path
}

const RELEASED_RECORD: &str = "{\"a\":-2147483648,\"b\":\"abc\",\"raw\":\"\\\\xff\",\"items\":[100000]}\n";

#[test]
fn appended_rows_have_the_forms_of_the_earlier_ones() {
    let (broker, directory) = (HttpBroker::start(), tempfile::tempdir().unwrap());
    let file = export_typed_row(&broker, directory.path());
    // This gives the record and the header that release 0.3.0 wrote for the file.
    write(directory.path(), "released.jsonl", RELEASED_RECORD);
    broker.run(&["load", "old", directory.path().join("released.jsonl").to_str().unwrap()]).failed(0);
    for _ in 0..2 {
        assert!(broker.run(&["load", "old", &file, "--append"]).failed(0).contains("as by release 0.3.0"));
        assert!(!broker.run(&["load", "new", &file, "--append", "-p", "3"]).failed(0).contains("0.3.0"));
    }
    assert_eq!(broker.run(&["consume", "old", "--until", "latest"]).ok(), RELEASED_RECORD.repeat(3));
    assert!(broker.run(&["load", "old", &file, "--replace"]).failed(0).contains("b BYTES"));
}

#[test]
fn loaded_integers_compute_as_bigint_and_bytes_as_text() {
    let (broker, directory) = (HttpBroker::start(), tempfile::tempdir().unwrap());
    broker.run(&["load", "t", &export_typed_row(&broker, directory.path())]).failed(0);
    let sql = |text: &str| broker.run(&["sql", "-o", "csv", text]).ok();
    sql("CREATE STREAM ksql WITH (kafka_topic='t', value_format='JSON');
         CREATE STREAM bare WITH (kafka_topic='t', dialect='standard');
         CREATE VIEW v AS SELECT * FROM t;
         CREATE VIEW negated AS SELECT -a AS n FROM t WHERE b = 'abc'");
    assert_eq!(sql("SELECT * FROM negated"), "n\n2147483648\n");
    for source in ["t", "ksql", "bare", "v"] {
        for (query, expected) in [
            ("SELECT a * a, -a, ABS(a) FROM $", "4611686018427387904,2147483648,2147483648"),
            ("SELECT x + x FROM (SELECT a AS x FROM $) AS renamed", "-4294967296"),
            ("SELECT items[1] * items[1] FROM $", "10000000000"),
            ("SELECT UPPER(b), -a FROM $ WHERE b = 'abc' AND b IN ('abc', 'x') AND b LIKE 'a%'", "ABC,2147483648"),
            ("SELECT LEN(raw) FROM $ WHERE UPPER(raw) <> ''", "1"),
            ("SELECT b || 'x', CONCAT('x', b) FROM $", "abcx,xabc"),
            ("SELECT SUBSTRING(b, 1, 2), LEN(raw) FROM $", "ab,1"),
            ("SELECT UPPER(raw), FROM_BYTES(b, 'hex') FROM $", "\\XFF,616263"),
        ] {
            assert_eq!(sql(&query.replace('$', source)).lines().last(), Some(expected), "{query} of {source}");
        }
    }
    let copy = directory.path().join("copy.parquet").to_str().unwrap().to_owned();
    broker.run(&["sql", "-o", "parquet", "--output-file", &copy, "SELECT a, b, items[1] + 1 FROM t WHERE a < 0"]).ok();
    assert!(broker.run(&["load", "copy", &copy, "--dry-run"]).failed(0).contains("a INTEGER, b BYTES"));
}

#[test]
fn a_fractional_unix_time_is_rounded_for_the_record() {
    let (broker, directory) = (HttpBroker::start(), tempfile::tempdir().unwrap());
    write(directory.path(), "times.csv", "at\n1358254800.1229999\n1358254800.1236\n");
    broker.run(&["load", "times", directory.path().to_str().unwrap(), "--timestamp", "at"]).failed(0);
    let records = broker.run(&["consume", "times", "--until", "latest", "--json"]).ok();
    for part in ["1358254800123", "00.123Z", "1358254800124", "00.1236Z"] {
        assert!(records.contains(part), "{records}");
    }
}

#[test]
fn a_float_of_32_bits_equals_the_constants_that_round_to_it() {
    let (broker, directory) = (HttpBroker::start(), tempfile::tempdir().unwrap());
    let file = directory.path().join("floats.parquet").to_str().unwrap().to_owned();
    let rows = "SELECT id, CAST(x AS FLOAT) AS f, ARRAY[CAST(x AS FLOAT)] AS fs, x AS d \
                FROM (VALUES (1, 2207537.25e0), (2, 1073741824e0), (3, 0.1e0)) AS t(id, x)";
    broker.run(&["sql", "-o", "parquet", "--output-file", &file, rows]).ok();
    broker.run(&["load", "loaded", &file]).failed(0);
    let sql = |text: &str| broker.run(&["sql", "-o", "csv", text]).ok();
    sql("CREATE MATERIALIZED VIEW copied AS SELECT id, f, fs, d FROM loaded;
         CREATE STREAM framed WITH (kafka_topic='avro', value_format='AVRO') AS SELECT id, f, fs, d FROM loaded;
         CREATE MATERIALIZED VIEW widened AS SELECT id, CAST(d AS FLOAT) AS f FROM loaded;
         SELECT COUNT(*) FROM framed");
    let (columns, insert) = ("(id INT, f FLOAT, fs ARRAY<FLOAT>, d DOUBLE)", "SELECT id, f, fs, d FROM loaded");
    sql(&format!(
        "CREATE STREAM declared {columns} WITH (kafka_topic='declared', value_format='PROTOBUF', dialect='standard');
         INSERT INTO declared {insert}"
    ));
    for source in ["loaded", "copied", "framed", "avro", "declared"] {
        assert_eq!(sql(&format!("SELECT f FROM {source} ORDER BY id")), "f\n2207537.2\n1073741800.0\n0.1\n");
        for (condition, ids) in [
            ("f = 2207537.25", "1"),
            ("1073741824 = f OR f = 0.1", "23"),
            ("f = CAST(2207537.25 AS FLOAT)", "1"),
            ("f >= 2207537.25 AND f < 1e300 AND f > 1e-300", "12"),
            ("f IN (1073741824, d)", "23"),
            ("d IN (2207537.2000001, f)", "3"),
            ("f BETWEEN 2207537.25 AND d", "12"),
            ("CASE f WHEN 2207537.25 THEN TRUE END", "1"),
            ("NULLIF(f, 1073741824) IS NULL", "2"),
            ("f = ANY (ARRAY[2207537.25, 0.1])", "13"),
            ("ARRAY_CONTAINS(fs, 2207537.25) OR 1073741824 = ANY (fs)", "12"),
            ("f - 2207537.25 < 0 AND f > 1", "1"),
        ] {
            let found = sql(&format!("SELECT id FROM {source} WHERE {condition} ORDER BY id"));
            assert_eq!(found.replace('\n', ""), format!("id{ids}"), "{source}: {condition}");
        }
    }
    assert_eq!(sql("SELECT id FROM loaded GROUP BY id HAVING MAX(f) = 1073741824"), "id\n2\n");
    assert_eq!(sql("SELECT NULLIF(123456789, f) AS n FROM loaded WHERE id = 1"), "n\n123456789.0\n");
    // Another writer can put a double into a topic of floats.
    sql("CREATE STREAM mixed AS SELECT id, f FROM loaded; INSERT INTO mixed (id, f) VALUES (4, 1736932905.5)");
    assert_eq!(sql("SELECT id FROM mixed WHERE f > 1736932900.5"), "id\n4\n");
    // A cast keeps all digits, and so does JSON.
    assert_eq!(sql("SELECT id FROM widened WHERE f > 1073741823"), "id\n2\n");
    sql("CREATE STREAM text (f FLOAT) WITH (kafka_topic='text', value_format='JSON_SR', dialect='standard');
         INSERT INTO text VALUES (1700000000), (1700000000.5)");
    assert_eq!(sql("SELECT f FROM text WHERE f >= 1700000000.5"), "f\n1700000000.5\n");
    // The same holds for a FLOAT whose schema has a double.
    sql("CREATE STREAM doubles (id INT, d FLOAT) WITH (kafka_topic='avro', value_format='AVRO', dialect='standard')");
    assert_eq!(sql("SELECT id FROM doubles WHERE d > 1073741823"), "id\n2\n");
    sql(
        "CREATE TABLE raw (f FLOAT) WITH ('connector'='kafka', 'topic'='raw', 'format'='avro'); INSERT INTO raw VALUES (2207537.25)",
    );
    let query = "SET 'dialect' = 'standard'; SELECT f FROM raw WHERE f = 2207537.25";
    assert_eq!(broker.run(&["sql", "-o", "csv", "--until-end", query]).ok(), "f\n2207537.2\n");

    sql("CREATE STREAM narrowed WITH (value_format='AVRO') AS SELECT CAST(d AS FLOAT) AS f FROM loaded");
    wait_until("both long numbers are reported", || {
        broker
            .run(&["sql", "-o", "csv", "DESCRIBE narrowed EXTENDED"])
            .failed(0)
            .contains("In 2 records, 'f' was rounded")
    });
}
