//! Whatever a coordinator has acknowledged survives any failure of the process.

use std::path::Path;

use leat_protocol::ErrorCode;
use leat_protocol::messages::offset_fetch::OffsetFetchRequestGroup;
use leat_protocol::messages::{OffsetCommitRequest, OffsetFetchRequest};
use leat_tests::{Event, History};

use crate::harness::{FAST_GROUP_SETTINGS, Member, Process, Target, create_topic, skip_unless_leat, wait_until};
use crate::http::{get, sample};

fn start(data_dir: &Path) -> Process {
    start_with(data_dir, &[])
}

fn start_with(data_dir: &Path, overrides: &[&str]) -> Process {
    let fast_settings = FAST_GROUP_SETTINGS.map(|(key, value)| format!("{key}={value}"));
    let overrides: Vec<&str> = fast_settings.iter().map(String::as_str).chain(overrides.iter().copied()).collect();
    Process::start(data_dir, "127.0.0.1:0", &overrides)
}

#[test]
fn acknowledged_commit_survives_kill_9() {
    if skip_unless_leat("acknowledged_commit_survives_kill_9") {
        return;
    }
    let parent = tempfile::tempdir().unwrap();
    let data_dir = parent.path().join("data");
    let mut process = start(&data_dir);
    assert_eq!(create_topic(&mut process.target.connect(), "read", 1, &[]).error_code, ErrorCode::NONE);
    let groups = ["one", "two", "three", "four"];
    let mut history = History::default();
    let partition = history.partition("read", 0);
    for round in 0..4 {
        let first_offset = round * 100;
        let mut members = groups.map(|name| (history.group(name), Member::of(&process.target, name)));
        for (group, member) in &mut members {
            let group = *group;
            let committed = member.committed_offset("read").committed_offset;
            assert!(
                round == 0 || (first_offset - 100 + 20..=first_offset - 100 + 21).contains(&committed),
                "{committed} in round {round}"
            );
            history.push(Event::Committed { group, partition, offset: committed });
            for offset in first_offset..=first_offset + 20 {
                assert_eq!(member.commit("read", offset), ErrorCode::NONE);
                history.push(Event::Commit { group, partition, offset, is_acknowledged: true });
            }
        }
        // The last commits are in flight when the process is killed.
        for (group, member) in &mut members {
            let offset = first_offset + 21;
            let request: OffsetCommitRequest = member.commit_request("read", offset);
            member.connection.send(9, &request);
            history.push(Event::Commit { group: *group, partition, offset, is_acknowledged: false });
        }
        process.kill();
        history.push(Event::Crash { node: 0 });
        process = start(&data_dir);
    }
    history.assert_clean();
}

#[test]
fn group_is_loaded_from_a_compacted_log() {
    if skip_unless_leat("group_is_loaded_from_a_compacted_log") {
        return;
    }
    let parent = tempfile::tempdir().unwrap();
    let data_dir = parent.path().join("data");
    let overrides = ["offsets.topic.segment.bytes=4096", "offsets.topic.num.partitions=1", "log.cleaner.backoff.ms=20"];
    let process = start_with(&data_dir, &overrides);
    assert_eq!(create_topic(&mut process.target.connect(), "read", 1, &[]).error_code, ErrorCode::NONE);
    let mut member = Member::of(&process.target, "compacted");
    let mut rare_committer = Member::of(&process.target, "rare");
    member.join_and_sync();
    assert_eq!(rare_committer.commit("read", 7), ErrorCode::NONE);
    for offset in 0..200 {
        assert_eq!(member.commit("read", offset), ErrorCode::NONE);
    }
    let manifest = data_dir.join("__consumer_offsets-0").join("manifest");
    wait_until("a compaction", || manifest.exists());
    process.kill();
    let process = start_with(&data_dir, &overrides);
    let mut restored = Member::of(&process.target, "compacted");
    (restored.id, restored.generation) = (member.id, member.generation);
    assert_eq!(restored.heartbeat(), ErrorCode::NONE);
    assert_eq!(restored.committed_offset("read").committed_offset, 199);
    assert_eq!(Member::of(&process.target, "rare").committed_offset("read").committed_offset, 7);
}

#[test]
fn requests_get_load_in_progress_until_the_group_is_loaded() {
    if skip_unless_leat("requests_get_load_in_progress_until_the_group_is_loaded") {
        return;
    }
    let parent = tempfile::tempdir().unwrap();
    let data_dir = parent.path().join("data");
    let overrides = ["offsets.topic.num.partitions=1"];
    let mut process = start_with(&data_dir, &overrides);
    assert_eq!(create_topic(&mut process.target.connect(), "read", 1, &[]).error_code, ErrorCode::NONE);
    let group = OffsetFetchRequestGroup { group_id: "long".into(), topics: None, ..Default::default() };
    let request = OffsetFetchRequest { groups: vec![group], ..OffsetFetchRequest::default() };
    // Grow the log until loading it takes longer than a client needs to send a request.
    for round in 0..8 {
        let mut member = Member::of(&process.target, "long");
        let mut commit = member.commit_request("read", round);
        let repeated_partitions = vec![commit.topics[0].partitions[0].clone(); 20_000];
        commit.topics[0].partitions = repeated_partitions;
        for _ in 0..1 << round {
            assert_eq!(member.connection.call(9, &commit).topics[0].partitions[0].error_code, ErrorCode::NONE);
        }
        process.kill();
        process = start_with(&data_dir, &overrides);
        let mut connection = process.target.connect();
        let mut load_in_progress_count = 0;
        let fetched = wait_until("the group is loaded", || {
            let fetched = connection.call(9, &request).groups.remove(0);
            let is_loading = fetched.error_code == ErrorCode::COORDINATOR_LOAD_IN_PROGRESS;
            load_in_progress_count += usize::from(is_loading);
            (!is_loading).then_some((fetched.error_code, fetched.topics))
        });
        assert_eq!((fetched.0, fetched.1[0].partitions[0].committed_offset), (ErrorCode::NONE, round));
        if load_in_progress_count > 0 {
            return;
        }
    }
    panic!("never saw COORDINATOR_LOAD_IN_PROGRESS, however long the log");
}

#[test]
fn commits_are_synced_even_if_topics_are_not() {
    if skip_unless_leat("commits_are_synced_even_if_topics_are_not") {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let overrides = [("log.flush.interval.messages", "1000000"), ("leat.http.listen", "127.0.0.1:0")];
    let broker = crate::harness::start(directory.path(), &overrides).unwrap();
    let syncs = || sample(&get(broker.http_addresses()[0], "/metrics").1, "leat_log_sync_duration_seconds_count");
    let mut member = Member::of(&Target::of(&broker), "synced");
    assert_eq!(create_topic(&mut member.connection, "read", 1, &[]).error_code, ErrorCode::NONE);
    let syncs_before = syncs().unwrap();
    // The journal counts a sync after its acknowledgement, so only a further commit ensures that it has counted 50.
    for offset in 0..=50 {
        assert_eq!(member.commit("read", offset), ErrorCode::NONE);
    }
    assert!(syncs().unwrap() >= syncs_before + 50.0, "one for each commit at least");
}

#[test]
fn members_survive_a_restart_with_their_assignments() {
    if skip_unless_leat("members_survive_a_restart_with_their_assignments") {
        return;
    }
    let parent = tempfile::tempdir().unwrap();
    let data_dir = parent.path().join("data");
    let process = start(&data_dir);
    let mut member = Member::of(&process.target, "kept");
    member.join_and_sync();
    process.kill();
    let process = start(&data_dir);
    let mut restored = Member::of(&process.target, "kept");
    (restored.id, restored.generation) = (member.id, member.generation);
    assert_eq!(restored.heartbeat(), ErrorCode::NONE);
    assert_eq!(&restored.sync(&[]).assignment[..], b"mine");
    assert_eq!(restored.join().generation_id, 2);
}

#[test]
fn shutdown_does_not_wait_for_a_pending_join_group() {
    if skip_unless_leat("shutdown_does_not_wait_for_a_pending_join_group") {
        return;
    }
    let parent = tempfile::tempdir().unwrap();
    let process = start(&parent.path().join("data"));
    let mut member = Member::of(&process.target, "waits");
    member.join_and_sync();
    let mut other = member.sibling(&process.target);
    other.start_join();
    wait_until("a rebalance", || member.heartbeat() == ErrorCode::REBALANCE_IN_PROGRESS);
    let (status, _) = process.terminate();
    assert!(status.success(), "{status}");
    assert_eq!(other.finish_join().error_code, ErrorCode::NOT_COORDINATOR);
}
