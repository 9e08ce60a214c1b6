//! Parquet and partitioned directories into a topic, and query results back to Parquet.

use std::fs;
use std::path::Path;

use super::leat::HttpBroker;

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
