//! Stray partitions, which are not in the metadata: they are quarantined, listed, restored and
//! removed.

use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::{MetadataExt as _, chown};
use std::path::{Path, PathBuf};

use leat_protocol::ErrorCode;

use crate::harness::{
    Broker, FAST_GROUP_SETTINGS, Member, Partition, Target, batch, create_topic, delete_topic, describe_topic,
    leat_command, skip_unless_leat, start, topic_id, wait_until,
};
use crate::http::{get, sample};

const METADATA_PARTITION_DIR: &str = "__cluster_metadata-0";

/// Starts a broker with HTTP enabled.
fn broker(directory: &Path, sets: &[(&str, &str)]) -> Broker {
    let http = [("leat.http.listen", "127.0.0.1:0")];
    let sets: Vec<_> = http.iter().chain(&FAST_GROUP_SETTINGS).chain(sets).copied().collect();
    start(directory, &sets).expect("a broker")
}

/// The number of stray partitions according to the metrics.
fn stray_count(broker: &Broker) -> Option<f64> {
    sample(&get(broker.http_addresses()[0], "/metrics").1, "leat_stray_partitions")
}

/// Runs `leat strays`. Returns stdout on success and stderr on failure.
fn strays(directory: &Path, args: &[&str]) -> Result<String, String> {
    let output = leat_command().arg("strays").args(args).arg("--data-dir").arg(directory).output().expect("leat");
    let text = |bytes: Vec<u8>| String::from_utf8(bytes).expect("text");
    if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
}

fn entries_with_suffix(data: &Path, suffix: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(data).expect("a directory").map(|entry| entry.expect("an entry").path());
    entries.filter(|path| path.to_str().is_some_and(|path| path.ends_with(suffix))).collect()
}

/// Destroys or truncates the metadata log, as `loss_kind` selects.
fn lose_metadata(data: &Path, loss_kind: &str) {
    let metadata = data.join(METADATA_PARTITION_DIR);
    let last_segment = || {
        let mut logs: Vec<_> = entries_with_suffix(&metadata, ".log");
        logs.sort();
        logs.pop().expect("a segment")
    };
    match loss_kind {
        "missing" => fs::remove_dir_all(metadata).expect("a directory"),
        "without a log" => {
            entries_with_suffix(&metadata, "").iter().for_each(|path| fs::remove_file(path).expect("a file"))
        }
        // Simulates a power loss: without `boot`, the broker assumes that the machine has
        // restarted.
        "cut" => {
            fs::remove_file(data.join("boot")).expect("a file");
            let log = last_segment();
            let bytes = fs::read(&log).expect("a log");
            // Almost nothing remains after the segment header.
            fs::write(log, &bytes[..300]).expect("a file");
        }
        _ => unreachable!("{loss_kind}"),
    }
}

#[test]
fn topic_lost_from_metadata_is_quarantined_and_fully_restored() {
    if skip_unless_leat("topic_lost_from_metadata_is_quarantined_and_fully_restored") {
        return;
    }
    for loss_kind in ["missing", "without a log", "cut"] {
        let directory = tempfile::tempdir().expect("a directory");
        let (live_dir, data) = (directory.path().join("used"), &directory.path().join("data"));
        let running = broker(&live_dir, &[]);
        let mut partition = Partition::with_configs(&Target::of(&running), "lost", &[]);
        for value in ["a", "b", "c"] {
            partition.append(batch(&[value]));
        }
        let (topic, id) = (partition.topic.clone(), topic_id(&mut partition.connection, &partition.topic));
        let mut member = Member::in_new_group(&Target::of(&running), "reader");
        assert_eq!(member.commit(&topic, 2), ErrorCode::NONE);
        copy_all(&live_dir, data);
        running.stop();
        lose_metadata(data, loss_kind);

        // Even with zero retention, strays do not expire while the metadata may be corrupt.
        let running = broker(data, &[("leat.stray.retention.ms", "0")]);
        let mut connection = Target::of(&running).connect();
        assert_eq!(
            describe_topic(&mut connection, &topic).error_code,
            ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
            "{loss_kind}"
        );
        assert!(stray_count(&running) >= Some(2.0), "{loss_kind}: {:?}", stray_count(&running));
        let listed = strays(data, &["list", "--wide"]).expect("a list");
        let line =
            listed.lines().find(|line| line.starts_with(&topic)).unwrap_or_else(|| panic!("{loss_kind}: {listed}"));
        assert!(line.split_whitespace().nth(2) == Some("3") && line.contains("stays"), "{line}");
        let in_use_error = strays(data, &["restore", &topic]).expect_err("the broker runs");
        assert!(in_use_error.contains("in use"), "{in_use_error}");
        running.stop();

        assert!(strays(data, &["restore", "nosuch"]).expect_err("nothing").contains("leat strays list"));
        let warns = |options: &[&str]| {
            let output =
                leat_command().args(["strays", "restore", &topic, "--data-dir"]).arg(data).args(options).output();
            let output = output.expect("leat");
            assert!(output.status.success(), "{output:?}");
            String::from_utf8_lossy(&output.stderr).contains("with --partitions")
        };
        assert!(warns(&[]) && !warns(&["--partitions", "1"]));
        strays(data, &["restore", &topic, "__consumer_offsets"]).expect("the restore is scheduled");
        for _ in 0..2 {
            let running = broker(data, &[]);
            let mut partition = Partition { topic: topic.clone(), connection: Target::of(&running).connect() };
            assert_eq!(topic_id(&mut partition.connection, &topic), id, "{loss_kind}");
            assert_eq!(
                partition.read(0),
                [(0, "a".to_owned()), (1, "b".to_owned()), (2, "c".to_owned())],
                "{loss_kind}"
            );
            assert_eq!(stray_count(&running), Some(0.0), "{loss_kind}");
            assert_eq!(
                member.sibling(&Target::of(&running)).committed_offset(&topic).committed_offset,
                2,
                "{loss_kind}"
            );
            running.stop();
        }
        let running = broker(data, &[]);
        let mut partition = Partition { topic, connection: Target::of(&running).connect() };
        assert_eq!(partition.append(batch(&["d"])), 3, "{loss_kind}: appends continue");
    }
}

#[test]
fn strays_are_removed_on_expiry_or_on_request() {
    if skip_unless_leat("strays_are_removed_on_expiry_or_on_request") {
        return;
    }
    let directory = tempfile::tempdir().expect("a directory");
    let data = directory.path();
    let running = broker(data, &[]);
    let target = Target::of(&running);
    let topics = ["old-a", "old-b", "old-c"].map(|name| {
        assert_eq!(create_topic(&mut target.connect(), name, 1, &[]).error_code, ErrorCode::NONE);
        let mut partition = Partition { topic: name.to_owned(), connection: target.connect() };
        partition.append(batch(&[name]));
        partition
    });
    running.stop();
    // Simulate restoring a backup from before the topics were deleted.
    let backup = tempfile::tempdir().expect("a directory");
    for partition in &topics {
        let name = format!("{}-0", partition.topic);
        fs::rename(data.join(&name), backup.path().join(&name)).expect("a rename");
    }
    let running = broker(data, &[]);
    for partition in &topics {
        assert_eq!(delete_topic(&mut Target::of(&running).connect(), &partition.topic), ErrorCode::NONE);
    }
    running.stop();
    for partition in &topics {
        let name = format!("{}-0", partition.topic);
        fs::rename(backup.path().join(&name), data.join(&name)).expect("a rename");
    }

    let running = broker(data, &[]);
    assert_eq!(stray_count(&running), Some(3.0));
    assert_eq!(strays(data, &["remove", "old-a"]).expect("the stray is removed"), "1 partition is removed\n");
    assert_eq!(entries_with_suffix(data, ".stray").len(), 2);
    running.stop();
    // Recreate a topic with the same name.
    let running = broker(data, &[]);
    assert_eq!(stray_count(&running), Some(2.0));
    assert_eq!(create_topic(&mut Target::of(&running).connect(), "old-b", 1, &[]).error_code, ErrorCode::NONE);
    running.stop();
    strays(data, &["restore", "old-b", "--as", "older-b", "--partitions", "3"]).expect("the restore is scheduled");

    let running = broker(data, &[("leat.stray.retention.ms", "1")]);
    let mut restored = Partition { topic: "older-b".to_owned(), connection: Target::of(&running).connect() };
    assert_eq!(restored.read(0), [(0, "old-b".to_owned())]);
    assert_eq!(describe_topic(&mut restored.connection, "older-b").partitions.len(), 3);
    wait_until("the last one is removed", || entries_with_suffix(data, ".stray").is_empty());
    wait_until("the stray count is zero", || stray_count(&running) == Some(0.0));
}

/// The metadata log records the deletion, so no grace period is needed.
#[test]
fn a_topic_that_was_deleted_just_before_the_broker_died_is_gone_at_the_next_start() {
    if skip_unless_leat("a_topic_that_was_deleted_just_before") {
        return;
    }
    let directory = tempfile::tempdir().expect("a directory");
    let (data, copy) = (directory.path().join("data"), directory.path().join("copy"));
    let running = broker(&data, &[]);
    let mut partition = Partition::with_configs(&Target::of(&running), "deleted", &[]);
    partition.append(batch(&["a"]));
    let name = format!("{}-0", partition.topic);
    copy_all(&data.join(&name), &copy);
    assert_eq!(delete_topic(&mut partition.connection, &partition.topic), ErrorCode::NONE);
    let is_gone = || !data.join(&name).exists() && entries_with_suffix(&data, ".deleted").is_empty();
    wait_until("the directory is gone", is_gone);
    // Simulate a kill: the deletion is in the metadata log, but the directory still exists.
    let crashed = directory.path().join("crashed");
    copy_all(&data, &crashed);
    running.stop();
    fs::rename(copy, crashed.join(&name)).expect("a rename");
    let running = broker(&crashed, &[]);
    assert!(!crashed.join(&name).exists() && entries_with_suffix(&crashed, ".stray").is_empty());
    assert_eq!(stray_count(&running), Some(0.0));
}

/// Copies the directory of a running but idle broker.
pub(crate) fn copy_all(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("a directory");
    for entry in fs::read_dir(from).expect("a directory") {
        let entry = entry.expect("an entry");
        if entry.path().is_dir() {
            copy_all(&entry.path(), &to.join(entry.file_name()));
        } else if let Err(error) = fs::copy(entry.path(), to.join(entry.file_name())) {
            // The temporary file has been renamed in the meantime.
            assert!(error.kind() == ErrorKind::NotFound && entry.path().extension() == Some("new".as_ref()), "{error}");
        }
    }
}

/// The entries below a directory that do not belong to this user.
fn foreign_entries(directory: &Path, owner: u32) -> Vec<PathBuf> {
    let of_entry = |path: PathBuf| {
        let metadata = fs::metadata(&path).expect("an entry");
        let mut foreign = if metadata.is_dir() { foreign_entries(&path, owner) } else { Vec::new() };
        foreign.extend((metadata.uid() != owner).then_some(path));
        foreign
    };
    entries_with_suffix(directory, "").into_iter().flat_map(of_entry).collect()
}

#[test]
fn new_files_belong_to_the_owner_of_the_data_directory() {
    const NOBODY: u32 = 65_534;
    if skip_unless_leat("new_files_belong_to_the_owner_of_the_data_directory") {
        return;
    }
    let directory = tempfile::tempdir().expect("a directory");
    let (home, data) = (directory.path(), &directory.path().join("missing/data"));
    // Only root can use another user's directory.
    if rustix::process::geteuid().is_root() {
        chown(home, Some(NOBODY), Some(NOBODY)).expect("a new owner");
    }
    let owner = fs::metadata(home).expect("a directory").uid();
    let running = broker(data, &[]);
    let mut partition = Partition::with_configs(&Target::of(&running), "owned", &[]);
    partition.append(batch(&["a"]));
    running.stop();
    lose_metadata(data, "missing");
    broker(data, &[]).stop();
    strays(data, &["restore", &partition.topic]).expect("the restore is scheduled");
    let output = leat_command().args(["broker", "recover", "--restored", "--data-dir"]).arg(data).output();
    assert!(output.as_ref().is_ok_and(|it| it.status.success()), "{output:?}");
    assert_eq!(foreign_entries(home, owner), Vec::<PathBuf>::new());
}
