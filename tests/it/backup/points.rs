//! Taking, listing, verifying and deleting restore points, through `leat backup`.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use leat_client::cluster_api::{RestorePoint, Verification};
use leat_protocol::ErrorCode;
use leat_protocol::records::Compression;

use crate::harness::{
    CommandOutput, Partition, batch, delete_topic, keyed_batch, leat_command, now_ms, skip_unless_leat, wait_until,
};
use crate::tiering::fixture::{
    Bucket, TieredBroker, VALUE_BYTES, assert_values, at_leader, delete_records, files_in, files_with, fill,
    replicated_topic, run_leat, wait_until_only_remote, wait_until_uploaded,
};

const LOCAL: &[(&str, &str)] = &[("remote.storage.enable", "false"), ("local.retention.bytes", "-2")];

/// Runs `leat backup`, and returns its exit code, standard output and standard error.
fn run(bootstrap: &str, args: &[&str]) -> (i32, String, String) {
    let mut command = leat_command();
    let output = command.arg("backup").args(args).env("LEAT_BOOTSTRAP_SERVER", bootstrap).output().expect("a process");
    let text = |bytes| String::from_utf8(bytes).expect("UTF-8");
    (output.status.code().expect("an exit code"), text(output.stdout), text(output.stderr))
}

fn points(bootstrap: &str, args: &[&str]) -> Vec<RestorePoint> {
    let (code, out, err) = run(bootstrap, &[args, &["--json"]].concat());
    assert_eq!(code, 0, "{err}");
    out.lines().map(|line| serde_json::from_str(line).expect("a restore point")).collect()
}

fn back_up(bootstrap: &str) -> RestorePoint {
    points(bootstrap, &[]).remove(0)
}

fn verify(bootstrap: &str, args: &[&str]) -> Verification {
    let (code, out, err) = run(bootstrap, &[&["verify", "--json"], args].concat());
    let result: Verification = serde_json::from_str(&out).expect(&err);
    assert_eq!(code, i32::from(result.damaged_count > 0), "{err}");
    result
}

fn assert_intact(bootstrap: &str, id: &str) {
    assert_eq!(verify(bootstrap, &[id]).damaged, []);
}

/// All files at any depth that have this extension.
fn objects(directory: &Path, extension: &str) -> BTreeSet<PathBuf> {
    let nested = files_in(directory).into_iter().flat_map(|path| objects(&path, extension));
    nested.chain(files_with(directory, extension)).collect()
}

fn largest(paths: BTreeSet<PathBuf>) -> PathBuf {
    paths.into_iter().max_by_key(|path| path.metadata().expect("a file").len()).expect("an object")
}

fn records(count: u64) -> u64 {
    count * VALUE_BYTES as u64
}

#[test]
fn a_backup_uploads_only_what_is_new_and_can_be_read_without_a_broker() {
    if skip_unless_leat("a_backup_uploads_only_what_is_new_and_can_be_read_without_a_broker") {
        return;
    }
    let mut broker = TieredBroker::start(&[]);
    let bootstrap = broker.target().bootstrap();
    assert_eq!(run(&bootstrap, &["describe"]).0, 4, "there is no restore point yet");
    let (mut log, empty) = (broker.topic("log", LOCAL), broker.topic("empty", LOCAL));
    fill(&mut log, 40);
    let first = back_up(&bootstrap);
    assert!(first.uploaded_bytes > records(40) && first.bytes > records(40), "{first:?}");
    assert_eq!(back_up(&bootstrap).uploaded_bytes, 0);
    fill(&mut log, 2);
    // The restart closes the partitions.
    broker.restart();
    let grown = back_up(&bootstrap);
    assert!((records(2)..records(4)).contains(&grown.uploaded_bytes), "{grown:?}");
    assert!(points(&bootstrap, &["--full"])[0].uploaded_bytes > records(42));
    assert!(broker.metric("leat_backup_last_success_timestamp_seconds") >= (grown.created_ms / 1000) as f64);

    let (listed, described) = (points(&bootstrap, &["list"]), points(&bootstrap, &["describe", &grown.id]));
    assert_eq!((listed.len(), &listed[0], &listed[2]), (4, &first, &grown));
    let offsets = |name: &str| &described[0].topics.iter().find(|topic| topic.name == name).expect("a topic").offsets;
    assert_eq!((offsets(&log.topic), offsets(&empty.topic)), (&vec![(0, 42)], &vec![(0, 0)]));
    broker.cluster.kill(1);
    let url = broker.bucket.path().to_str().expect("UTF-8");
    assert_eq!(points(&bootstrap, &["list", "--from", url]), listed);
    assert_eq!(points(&bootstrap, &["describe", &grown.id, "--from", url]), described);
    let verified = verify(&bootstrap, &[&grown.id, "--from", url]);
    assert!(verified.damaged.is_empty() && verified.bytes > grown.bytes, "{verified:?}");
    assert_eq!(run(&bootstrap, &["verify", "../other", "--from", url]).0, 4);
}

#[test]
fn verify_names_damaged_and_missing_objects_and_a_later_backup_avoids_them() {
    if skip_unless_leat("verify_names_damaged_and_missing_objects_and_a_later_backup_avoids_them") {
        return;
    }
    let mut broker = TieredBroker::start(&[]);
    let (bootstrap, bucket) = (broker.target().bootstrap(), broker.bucket.path());
    let (mut local, mut tiered) = (broker.topic("local", LOCAL), broker.topic("tiered", &[]));
    fill(&mut tiered, 20);
    wait_until_uploaded(&mut tiered, 20);
    wait_until_only_remote(&mut tiered, 19);
    fill(&mut local, 10);
    let point = back_up(&bootstrap);
    assert_intact(&bootstrap, &point.id);
    let (piece, chunk) = (largest(objects(bucket, "piece")), largest(objects(bucket, "chunk")));
    let manifest = largest(objects(bucket, "manifest"));
    let pin = largest(objects(bucket, "pin"));
    let (local_owner, tiered_owner) = (format!("{}-0", local.topic), format!("{}-0", tiered.topic));
    for (path, owner) in
        [(&piece, &*local_owner), (&chunk, &tiered_owner), (&pin, &tiered_owner), (&manifest, "manifest")]
    {
        let intact = fs::read(path).expect("an object");
        let mut flipped = intact.clone();
        flipped[intact.len() / 2] ^= 1;
        for damaged in [&flipped[..], &intact[..intact.len() - 1]] {
            fs::write(path, damaged).expect("a write");
            let found = verify(&bootstrap, &[]).damaged;
            assert!(matches!(&found[..], [it] if it.owner == owner && path.ends_with(&it.name)), "{found:?}");
        }
        fs::write(path, intact).expect("a write");
    }

    fs::remove_file(&piece).and_then(|()| fs::remove_file(&pin)).expect("two objects");
    let problems: Vec<String> = verify(&bootstrap, &[]).damaged.into_iter().map(|it| it.problem).collect();
    assert_eq!(problems, ["it is missing"; 2]);
    assert_intact(&bootstrap, &back_up(&bootstrap).id);
    fs::remove_file(&chunk).expect("a chunk");
    let (code, _, err) = run(&bootstrap, &[]);
    assert!(code == 1 && err.contains(&tiered.topic) && err.contains("is missing"), "{err}");
    assert_eq!((broker.metric("leat_backup_failures_total"), points(&bootstrap, &["list"]).len()), (1.0, 2));

    broker.cluster.overrides.push("leat.backup.interval.ms=100".to_owned());
    broker.restart();
    wait_until("the health check reports it", || broker.has_problem("failing_backups"));
    let remedy = err.split('`').nth(1).expect("a command").split(' ').skip(1);
    let deleted = leat_command().args(remedy).args(["-b", &bootstrap]).output().expect("leat");
    assert!(deleted.status.success(), "{deleted:?}");
    wait_until("a scheduled backup succeeds", || !broker.has_problem("failing_backups"));
}

/// Redpanda 10099.
#[test]
fn a_restore_point_keeps_its_chunks_until_it_is_deleted() {
    if skip_unless_leat("a_restore_point_keeps_its_chunks_until_it_is_deleted") {
        return;
    }
    let broker = TieredBroker::start(&[]);
    let (bootstrap, bucket) = (broker.target().bootstrap(), broker.bucket.path());
    let mut tiered = broker.topic("tiered", &[]);
    fill(&mut tiered, 20);
    // Local retention causes a last upload, which must not fall between the cut and the listing.
    wait_until_only_remote(&mut tiered, 19);
    let (point, pinned) = (back_up(&bootstrap), objects(bucket, "chunk"));
    fill(&mut tiered, 20);
    wait_until_uploaded(&mut tiered, 40);
    delete_records(&mut tiered, 40);
    wait_until("only the chunks after the restore point are deleted", || objects(bucket, "chunk") == pinned);
    assert_eq!(delete_topic(&mut tiered.connection, &tiered.topic), ErrorCode::NONE);
    assert_intact(&bootstrap, &point.id);
    let restored = leat_command().args(["restore", "--topic", &tiered.topic, "-b", &bootstrap]).output().expect("leat");
    assert!(restored.status.success(), "{restored:?}");
    assert_values(&mut tiered, 0..20);
    assert_eq!(delete_topic(&mut tiered.connection, &tiered.topic), ErrorCode::NONE);

    assert_eq!(run(&bootstrap, &["delete", &point.id]).0, 0);
    assert_eq!(run(&bootstrap, &["delete", &point.id]).0, 4);
    let is_empty = || ["manifest", "piece", "pin", "chunk"].iter().all(|kind| objects(bucket, kind).is_empty());
    wait_until("the restore point's objects are deleted", is_empty);
}

#[test]
fn scheduled_points_expire_and_leave_only_what_others_use() {
    if skip_unless_leat("scheduled_points_expire_and_leave_only_what_others_use") {
        return;
    }
    let mut broker = TieredBroker::start(&["leat.backup.retention.count=2", "leat.backup.interval.ms=100"]);
    let (bootstrap, bucket) = (broker.target().bootstrap(), broker.bucket.path().to_owned());
    let mut log = broker.topic("log", LOCAL);
    fill(&mut log, 20);
    let manual = back_up(&bootstrap);
    let backups = bucket.join(&manual.cluster_id).join("backups");
    let foreign =
        ["points/notes.txt".to_owned(), format!("pieces/{}/notes.piece", manual.id)].map(|it| backups.join(it));
    for path in &foreign {
        fs::create_dir_all(path.parent().expect("a parent")).and_then(|()| fs::write(path, "mine")).expect("a write");
    }
    let mut manifests = BTreeSet::new();
    wait_until("several points were taken", || {
        fill(&mut log, 1);
        manifests.extend(objects(&bucket, "manifest"));
        manifests.len() > 5
    });
    broker.cluster.overrides.retain(|setting| !setting.starts_with("leat.backup.interval.ms"));
    broker.restart();
    wait_until("two scheduled points remain", || objects(&bucket, "manifest").len() == 3);
    for point in points(&bootstrap, &["list"]) {
        assert_eq!(point.scheduled, point.id != manual.id);
        assert_intact(&bootstrap, &point.id);
        if point.scheduled {
            assert_eq!(run(&bootstrap, &["delete", &point.id]).0, 0);
        }
    }
    let used = verify(&bootstrap, &[&manual.id]).objects;
    wait_until("no unused piece remains", || objects(&bucket, "piece").len() as u64 == used + 1);
    assert_intact(&bootstrap, &manual.id);
    assert!(foreign.iter().all(|path| path.exists()));
}

#[test]
fn a_backup_that_is_killed_leaves_no_restore_point_and_no_objects() {
    if skip_unless_leat("a_backup_that_is_killed_leaves_no_restore_point_and_no_objects") {
        return;
    }
    // At this rate the backup stops after its first piece.
    let mut broker = TieredBroker::start(&["remote.log.manager.copy.max.bytes.per.second=1"]);
    let (bootstrap, bucket) = (broker.target().bootstrap(), broker.bucket.path().to_owned());
    fill(&mut broker.topic("log", LOCAL), 40);
    std::thread::scope(|scope| {
        let client = scope.spawn(|| run(&bootstrap, &["--timeout", "60"]));
        wait_until("the backup has started", || !objects(&bucket, "piece").is_empty());
        broker.cluster.overrides.retain(|setting| !setting.contains("copy.max.bytes"));
        broker.restart();
        let (code, _, err) = client.join().expect("a client");
        assert!(code == 1 && err.contains("restarted"), "{err}");
    });
    wait_until("the pieces are deleted", || objects(&bucket, "piece").is_empty());
    assert_eq!(points(&bootstrap, &["list"]), []);
    assert_intact(&bootstrap, &back_up(&bootstrap).id);
}

#[test]
fn a_partition_without_new_records_does_not_accumulate_objects() {
    if skip_unless_leat("a_partition_without_new_records_does_not_accumulate_objects") {
        return;
    }
    let broker = TieredBroker::start(&[]);
    let bootstrap = broker.target().bootstrap();
    let sql = |text: &str| {
        CommandOutput::from(leat_command().args(["sql", text, "-b", &bootstrap]).output().expect("a process")).ok()
    };
    sql("CREATE STREAM s (n INT) WITH (kafka_topic='s', value_format='JSON', partitions=1)");
    let counts = Vec::from_iter((1..=4).map(|day| {
        sql(&format!("ADVANCE s TO TIMESTAMP '2000-01-0{day} 00:00:00'"));
        let verified = verify(&bootstrap, &[&back_up(&bootstrap).id]);
        assert_eq!(verified.damaged, []);
        verified.objects
    }));
    assert_eq!(counts, [counts[0]; 4]);
}

#[test]
fn a_running_compaction_does_not_restart_a_backup() {
    if skip_unless_leat("a_running_compaction_does_not_restart_a_backup") {
        return;
    }
    let (cleaner, copy) = ("log.cleaner.io.max.bytes.per.second", "remote.log.manager.copy.max.bytes.per.second");
    let broker = TieredBroker::start(&["leat.open.segments=16", "log.cleaner.backoff.ms=10"]);
    run_leat(&broker.cluster, &format!("config broker -c {cleaner}=1 -c {copy}=1")).ok();
    let (bootstrap, compacted) = (broker.target().bootstrap(), [LOCAL, &[("cleanup.policy", "compact")]].concat());
    let record = || keyed_batch(Compression::None, now_ms(), &[(Some("key"), Some(&"x".repeat(VALUE_BYTES)))]);
    let mut log = broker.topic("log", &compacted);
    (0..40).for_each(|offset| log.append_at(offset, record()));
    let checkpoint = broker.cluster.directory(1).join(format!("{}-0/checkpoint", log.topic));
    wait_until("the compaction has started", || checkpoint.exists());
    // The backup opens these first, and the other log only when one of them is uploaded.
    (0..5).for_each(|_| broker.topic("small", &compacted).append_at(0, record()));
    let client_bootstrap = bootstrap.clone();
    let client = std::thread::spawn(move || back_up(&client_bootstrap));
    wait_until("the backup has started", || !objects(broker.bucket.path(), "piece").is_empty());
    log.append_at(40, record());
    assert!(broker.metric("leat_compactions_total") < 1.0);
    run_leat(&broker.cluster, &format!("config broker -u {cleaner}")).ok();
    wait_until("the compaction has ended", || broker.metric("leat_compactions_total") >= 1.0);
    run_leat(&broker.cluster, &format!("config broker -u {copy}")).ok();
    let id = client.join().expect("a backup").id;
    let topics = points(&bootstrap, &["describe", &id]).remove(0).topics;
    assert_eq!(topics.iter().find(|topic| topic.name == log.topic).expect("a topic").offsets, [(0, 40)]);
    assert_intact(&bootstrap, &id);
}

/// One client writes to the partitions in turn, so a consistent cut has a prefix of its writes.
#[test]
fn a_cut_is_consistent_under_load_and_survives_the_loss_of_a_leader() {
    if skip_unless_leat("a_cut_is_consistent_under_load_and_survives_the_loss_of_a_leader") {
        return;
    }
    let bucket = Bucket::new();
    let mut cluster = bucket.cluster(3, &[]);
    let relaxed = [LOCAL, &[("flush.messages", "1000000")]].concat();
    let (_, mut large) = replicated_topic(&cluster, "large", LOCAL);
    fill(&mut large, 60);
    let mut partitions: Vec<Partition> =
        [LOCAL, &relaxed, &[], LOCAL].iter().map(|configs| replicated_topic(&cluster, "turn", configs).1).collect();
    let topics: Vec<String> = partitions.iter().map(|partition| partition.topic.clone()).collect();
    let bootstrap = cluster.bootstrap();
    let cuts = std::thread::scope(|scope| {
        let backups = scope.spawn(|| Vec::from_iter((0..5).map(|_| back_up(&bootstrap).id)));
        for partition in (0..topics.len()).cycle().take_while(|_| !backups.is_finished()) {
            // An election on an overloaded machine ends the load early.
            if partitions[partition].produce(batch(&["x"])).error_code != ErrorCode::NONE {
                break;
            }
        }
        backups.join().expect("backups")
    });
    for id in cuts {
        let described = points(&bootstrap, &["describe", &id]).remove(0).topics;
        let end_offset =
            |name: &String| described.iter().find(|topic| topic.name == *name).expect("a topic").offsets[0].1;
        let ends: Vec<i64> = topics.iter().map(end_offset).collect();
        assert!(ends.is_sorted_by(|left, right| left >= right) && ends[0] - ends[3] <= 1, "{ends:?}");
    }

    // This point has whatever the load wrote last.
    back_up(&bootstrap);
    cluster.kill(large.follow_leader());
    let (survivor, mut large) = at_leader(&cluster, &large.topic, &cluster.serving_nodes());
    fill(&mut large, 1);
    let point = points(&cluster.address(survivor), &["--timeout", "60"]).remove(0);
    assert!(point.uploaded_bytes < records(30), "the new leader shares the old one's pieces: {point:?}");
    assert_intact(&cluster.address(survivor), &point.id);
}
