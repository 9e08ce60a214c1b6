//! A restore spreads replicas over racks, and warns of records that will expire and of lost schema ids.

use leat_protocol::records::Compression;

use super::{back_up, fails, notices, ok, ok_with_input};
use crate::harness::{Partition, Registry, batch, keyed_batch, now_ms};
use crate::tiering::fixture::{Bucket, TieredBroker};

#[test]
fn each_rack_gets_a_replica_of_every_partition() {
    let (broker, directory) = (TieredBroker::start(&[]), tempfile::tempdir().unwrap());
    let bootstrap = &broker.target().bootstrap();
    ok(bootstrap, "topic create orders --partitions 6");
    back_up(bootstrap);
    let voters = [1, 2, 3, 4].map(|node| format!("{node}@127.0.0.1:{node}")).join(",");
    let restore = |node: usize, racks: &str| {
        let (url, data) = (broker.bucket.path().display(), directory.path().join(node.to_string()));
        let options = format!("--cluster-id new --replication-factor 2 --voters {voters} --racks {racks}");
        format!("restore --from {url} {options} --node-id {node} --data-dir {}", data.display())
    };
    fails("", &restore(4, "1=a,4=b"), 2, "the same node ids");
    assert!(ok_with_input("", &restore(4, "1=a,2=a,3=a,4=b"), "").contains("broker.rack=b"));
    assert!((0..6).all(|partition| directory.path().join(format!("4/orders-{partition}")).exists()));
    fails("", &restore(3, "1=a,2=a,3=b,4=b"), 1, "racks");
}

#[test]
fn node_ids_keep_their_racks_by_default() {
    let (bucket, directory) = (Bucket::new(), tempfile::tempdir().unwrap());
    back_up(&bucket.cluster(2, &["broker.rack=west"]).bootstrap());
    let (url, data) = (bucket.path().display(), directory.path().display());
    let restore = format!(
        "restore --from {url} --data-dir {data} --cluster-id new --node-id 1 --voters 1@127.0.0.1:1,2@127.0.0.1:2"
    );
    assert!(ok_with_input("", &restore, "").contains("broker.rack=west"));
}

#[test]
fn a_restore_warns_of_expired_records() {
    let broker = TieredBroker::start(&["log.retention.check.interval.ms=86400000"]);
    let (bootstrap, directory) = (&broker.target().bootstrap(), tempfile::tempdir().unwrap());
    let [mut old, mut new] =
        ["old", "new"].map(|name| Partition::with_configs(broker.target(), name, &[("retention.ms", "3600000")]));
    old.append(keyed_batch(Compression::None, now_ms() - 7_200_000, &[(None, Some("x"))]));
    new.append(batch(&["x"]));
    back_up(bootstrap);
    let warns = |options: String| notices(bootstrap, &format!("restore --topic {options}")).contains("expired");
    assert!(warns(format!("{} --as a", old.topic)) && !warns(format!("{} --as b", new.topic)));
    assert!(!warns(format!("{} --as c --config retention.ms=-1", old.topic)));
    let restore =
        format!("restore --from {} --data-dir {}", broker.bucket.path().display(), directory.path().display());
    let warning = notices("", &restore);
    assert!(warning.contains(&format!("expired records of {}.", old.topic)), "{warning}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_does_not_take_new_results_of_old_events_for_expired() {
    let (bucket, directory) = (Bucket::new(), tempfile::tempdir().unwrap());
    let url = bucket.path().display();
    let mut broker = crate::pipelines::killable::KillableBroker::start(&[&format!("leat.remote.url={url}")]).await;
    let script = "CREATE STREAM events (t BIGINT) WITH (kafka_topic='events', value_format='JSON', timestamp='t', retention_ms=-1);
        CREATE STREAM copy WITH (retention_ms=3600000) AS SELECT * FROM events; INSERT INTO events (t) VALUES (1000)";
    broker.sql.execute(script).await.unwrap();
    let mut output = Partition { topic: "copy".to_owned(), connection: broker.connect() };
    crate::harness::wait_until("the result is written", || output.list_offset(-1).offset == 1);
    back_up(&broker.bootstrap);
    let printed = notices("", &format!("restore --from {url} --data-dir {}", directory.path().display()));
    assert!(!printed.contains("expired records"), "{printed}");
    // The copy of one topic has no producer ids, so retention does not recognize results in it.
    let printed = notices(&broker.bootstrap, "restore --topic copy --as plain");
    assert!(printed.contains("expired records"), "{printed}");
    broker.stop().await;
}

#[test]
fn a_restore_and_a_forced_recovery_warn_that_schema_ids_can_be_reused() {
    let (mut broker, directory) = (TieredBroker::start(&[]), tempfile::tempdir().unwrap());
    let registry = Registry::at(broker.cluster.http_address(1).parse().unwrap());
    let id = registry.register("a-value", "AVRO", r#""int""#);
    back_up(&broker.target().bootstrap());
    broker.cluster.terminate(1);
    for command in [
        format!("restore --from {} --data-dir {}", broker.bucket.path().display(), directory.path().display()),
        format!("broker recover --data-dir {}", broker.cluster.directory(1).display()),
    ] {
        let printed = notices("", &command);
        assert!(printed.contains(&format!("an id above {id} is lost")), "{command}: {printed}");
    }
}
