//! Logs are repaired from any good copy of each frame, and no reader gets a wrong result meanwhile.

use std::fs;
use std::path::Path;

use leat_protocol::ErrorCode;
use leat_protocol::records::BatchHeader;

use super::corruption::flip_bit_before_end;
use super::scrubbing::{
    EAGER_CLEANER, EAGER_SCRUBBER, NO_SCRUBBER, RECORDS, change_last_batch, fill, fill_compacted, has_problem,
    look_up_all, read_all, segments_on, wait_for_all_records, wait_for_whole_pass,
};
use crate::api::Api;
use crate::harness::{
    Cluster, CommandOutput, Partition, batch, describe_topic, fetched_batches, leat_command, skip_unless_leat,
    wait_until,
};
use crate::reassignments::reassign;

/// Flips the last bit of a segment's record batch number `n`, counting from 1.
fn flip_batch(path: &Path, n: usize) {
    let bytes = fs::read(path).unwrap().into();
    let (mut end, mut ends) = (0, Vec::new());
    for (header, frame) in leat_protocol::records::split(&bytes).map_while(Result::ok) {
        end += frame.len();
        ends.extend((!header.is_entry()).then_some(end));
    }
    flip_bit_before_end(path, (bytes.len() - ends[n - 1] + 1) as u64);
}

/// Damages every replica of each topic, so that no replica can send a snapshot.
fn all_replicas_converge(stop: Option<fn(&mut Cluster, usize)>) {
    let mut cluster = Cluster::builder(3).set(&EAGER_SCRUBBER).set(&EAGER_CLEANER).start();
    ["sealed", "active", "removed"].iter().for_each(|topic| fill(&cluster, topic, &[1, 2, 3], "delete"));
    fill(&cluster, "pair", &[1, 2], "delete");
    fill_compacted(&cluster, "compacted", &[1, 2, 3]);
    if let Some(stop) = stop {
        (1..=3).for_each(|node| stop(&mut cluster, node));
    }
    for node in 1..=3 {
        for (topic, segment) in [("sealed", 1), ("active", 3), ("compacted", 0), ("__cluster_metadata", 0)] {
            flip_batch(&segments_on(&cluster, node, topic)[segment], node);
        }
        fs::remove_file(&segments_on(&cluster, node, "removed")[node - 1]).unwrap();
    }
    flip_batch(&segments_on(&cluster, 1, "pair")[3], 1);
    let truncated = fs::File::options().write(true).open(&segments_on(&cluster, 2, "pair")[3]).unwrap();
    truncated.set_len(truncated.metadata().unwrap().len() - 1500).unwrap();
    if stop.is_some() {
        // The lost end also had an uncommitted entry, of which there is no copy.
        let path = segments_on(&cluster, 2, "pair")[3].with_extension("entries");
        let position = truncated.metadata().unwrap().len() as u32 + 1500;
        fs::write(&path, [fs::read(&path).unwrap(), position.to_be_bytes().to_vec()].concat()).unwrap();
        cluster.restart_all();
    }
    (1..=3).for_each(|node| wait_for_whole_pass(&cluster, node));
    for topic in ["sealed", "active", "removed", "compacted"] {
        (1..=3).for_each(|node| wait_for_all_records(&cluster, node, topic));
    }
    (1..=2).for_each(|node| wait_for_all_records(&cluster, node, "pair"));
    wait_until("all logs are intact", || !has_problem(&cluster, "failed_replicas"));
}

#[test]
fn running_replicas_that_are_all_damaged_repair_each_other() {
    if !skip_unless_leat("running_replicas_that_are_all_damaged_repair_each_other") {
        all_replicas_converge(None);
    }
}

#[test]
fn stopped_replicas_that_are_all_damaged_repair_each_other() {
    if !skip_unless_leat("stopped_replicas_that_are_all_damaged_repair_each_other") {
        all_replicas_converge(Some(Cluster::terminate));
    }
}

#[test]
fn killed_replicas_that_are_all_damaged_repair_each_other() {
    if !skip_unless_leat("killed_replicas_that_are_all_damaged_repair_each_other") {
        all_replicas_converge(Some(Cluster::kill));
    }
}

#[test]
fn a_move_waits_for_the_only_good_copy_and_uses_it_when_its_broker_returns() {
    if skip_unless_leat("a_move_waits_for_the_only_good_copy_and_uses_it_when_its_broker_returns") {
        return;
    }
    let mut cluster = Cluster::builder(3).set(&NO_SCRUBBER).set(&EAGER_CLEANER).start();
    let topics = ["flipped", "oldest", "compacted"];
    topics[..2].iter().for_each(|topic| fill(&cluster, topic, &[1, 2, 3], "delete"));
    fill_compacted(&cluster, "compacted", &[1, 2, 3]);
    (1..=3).for_each(|node| cluster.terminate(node));
    for node in 1..=2 {
        flip_batch(&segments_on(&cluster, node, "flipped")[1], 1);
        fs::remove_file(&segments_on(&cluster, node, "oldest")[0]).unwrap();
        fs::remove_file(&segments_on(&cluster, node, "compacted")[1]).unwrap();
        cluster.launch(node);
    }
    cluster.wait_until_serving();
    for topic in topics {
        wait_until("the move starts", || {
            reassign(&mut cluster.connect(1), topic, 0, Some(vec![1, 2])) == ErrorCode::NONE
        });
    }
    wait_until("the third voters are removed", || cluster.log(1).matches("group membership changed").count() >= 6);
    for node in 1..=2 {
        let mut oldest = Partition { topic: "oldest".to_owned(), connection: cluster.connect(node) };
        assert_ne!(oldest.list_offset(-2).error_code, ErrorCode::NONE);
        assert_ne!(oldest.fetch(0).error_code, ErrorCode::OFFSET_OUT_OF_RANGE);
    }
    cluster.restart(3);
    for topic in topics {
        wait_until(&format!("the move of {topic} ends"), || {
            describe_topic(&mut cluster.connect(1), topic).partitions[0].replica_nodes == [1, 2]
        });
        (1..=2).for_each(|node| wait_for_all_records(&cluster, node, topic));
    }
}

fn sql(cluster: &Cluster, text: &str) -> CommandOutput {
    leat_command().args(["sql", "--bootstrap-server", &cluster.address(1), "-e", text]).output().unwrap().into()
}

#[test]
fn lost_oldest_segments_are_awaited_across_restarts_until_no_replica_can_have_them() {
    if skip_unless_leat("lost_oldest_segments_are_awaited_across_restarts_until_no_replica_can_have_them") {
        return;
    }
    let mut cluster = Cluster::builder(3).set(&NO_SCRUBBER).start();
    let topics = ["kept", "lost", "uneven"];
    topics.iter().for_each(|topic| fill(&cluster, topic, &[1, 2, 3], "delete"));
    let stream = "CREATE STREAM kept (text STRING) WITH (kafka_topic='kept', value_format='KAFKA');";
    sql(&cluster, stream).ok();
    (1..=3).for_each(|node| cluster.terminate(node));
    (1..=3).for_each(|node| fs::remove_file(&segments_on(&cluster, node, "uneven")[0]).unwrap());
    fs::remove_dir_all(cluster.directory(3).join("lost-0")).unwrap();
    for node in 1..=2 {
        topics.iter().for_each(|topic| fs::remove_file(&segments_on(&cluster, node, topic)[0]).unwrap());
        cluster.launch(node);
    }
    cluster.wait_until_serving();
    let offset = |cluster: &Cluster, topic: &str, timestamp: i64| {
        (1..=3).filter(|node| cluster.is_running(*node)).find_map(|node| {
            let found = Partition { topic: topic.to_owned(), connection: cluster.connect(node) }.list_offset(timestamp);
            (found.error_code == ErrorCode::NONE).then_some(found.offset)
        })
    };
    for node in 1..=2 {
        wait_until("all have a leader", || topics.iter().all(|topic| offset(&cluster, topic, -1).is_some()));
        assert_eq!(topics.map(|topic| offset(&cluster, topic, -2)), [None; 3]);
        cluster.terminate(node);
        cluster.restart(node);
    }
    wait_until("a query fails", || {
        let error = sql(&cluster, "SELECT COUNT(*) FROM kept;").err;
        error.contains("oldest segments").then_some(()).ok_or(error)
    });
    let copy = "SET 'auto.offset.reset'='earliest'; \
                CREATE STREAM copied WITH (kafka_topic='copied', replicas=1) AS SELECT * FROM kept;";
    sql(&cluster, copy).ok();
    cluster.restart(3);
    (1..=3).for_each(|node| wait_for_all_records(&cluster, node, "kept"));
    wait_until("the pipeline has all records", || offset(&cluster, "copied", -1) == Some(RECORDS));
    for topic in ["lost", "uneven"] {
        assert_eq!(wait_until("the log continues", || offset(&cluster, topic, -2)), 3, "{topic} has lost one segment");
    }
    assert!((1..=2).any(|node| cluster.log(node).contains("no replica has the oldest segments")));
    wait_until("health names it", || has_problem(&cluster, "failed_replicas"));
}

#[test]
fn compaction_resumes_after_a_repair() {
    if skip_unless_leat("compaction_resumes_after_a_repair") {
        return;
    }
    let cluster = Cluster::builder(2).set(&NO_SCRUBBER).set(&EAGER_CLEANER).start();
    fill(&cluster, "keys", &[1, 2], "delete");
    let segment = segments_on(&cluster, 1, "keys").remove(0);
    flip_batch(&segment, 1);
    cluster.cli(1, "topic alter keys --config cleanup.policy=compact").ok();
    wait_until("a pass fails", || cluster.log(1).contains("compaction failed"));
    wait_for_all_records(&cluster, 1, "keys");
    wait_until("the segment has no Raft entries", || {
        let bytes = fs::read(&segment).unwrap_or_default().into();
        let frames = leat_protocol::records::split(&bytes).map_while(Result::ok);
        frames.filter(|(header, _)| header.is_entry()).count() == 1
    });
}

#[test]
fn a_single_broker_returns_an_error_or_the_right_result_at_once() {
    if skip_unless_leat("a_single_broker_returns_an_error_or_the_right_result_at_once") {
        return;
    }
    let mut cluster = Cluster::standalone().set(&["node.id=1"]).set(&NO_SCRUBBER).start();
    ["value", "time", "tail", "epoch"].iter().for_each(|topic| fill(&cluster, topic, &[1], "delete"));
    flip_bit_before_end(&segments_on(&cluster, 1, "value")[1], 500);
    assert!(read_all(&cluster, 1, "value").is_err());
    // The largest timestamp of the segment's first batch becomes negative.
    let path = segments_on(&cluster, 1, "time").remove(1);
    let mut bytes = fs::read(&path).unwrap();
    let first = BatchHeader::parse(&bytes).unwrap().size();
    bytes[first + 35] ^= 128;
    fs::write(path, bytes).unwrap();
    assert!(look_up_all(&cluster, 1, "time").is_err());
    wait_until("health names the damaged offsets", || {
        let health = Api::at(cluster.http_address(1)).get("/v1/cluster/health").expect("the health");
        health.to_string().contains("--partition 0 --before 6")
    });

    let partition =
        |cluster: &Cluster, topic: &str| Partition { topic: topic.to_owned(), connection: cluster.connect(1) };
    let last_batch = fetched_batches(&partition(&cluster, "epoch").fetch(RECORDS - 1));
    cluster.kill(1);
    cluster.empty_journal(1);
    change_last_batch(&segments_on(&cluster, 1, "epoch")[3], |batch| [&batch[..12], &[1], &batch[13..]].concat());
    flip_batch(&segments_on(&cluster, 1, "tail")[3], 1);
    cluster.restart(1);
    assert_eq!(fetched_batches(&partition(&cluster, "epoch").fetch(RECORDS - 1)), last_batch);
    for topic in ["value", "tail"] {
        assert!(read_all(&cluster, 1, topic).is_err() && look_up_all(&cluster, 1, topic).is_err());
        let mut batch = last_batch.to_vec();
        leat_protocol::records::set_base_offset(&mut batch, 0);
        assert_eq!(partition(&cluster, topic).append(batch), RECORDS);
    }
    // This bit is in the format version.
    let meta = cluster.directory(1).join("meta");
    flip_bit_before_end(&meta, fs::metadata(&meta).unwrap().len() - 8);
    cluster.terminate(1);
    cluster.restart(1);
    ["value", "tail"].iter().for_each(|topic| assert_eq!(partition(&cluster, topic).read(RECORDS).len(), 1));
}

#[test]
fn a_single_broker_rebuilds_the_checkpoint_and_manifest_of_a_compacted_log() {
    if skip_unless_leat("a_single_broker_rebuilds_the_checkpoint_and_manifest_of_a_compacted_log") {
        return;
    }
    let mut cluster = Cluster::standalone().set(&["node.id=1"]).set(&EAGER_CLEANER).set(&EAGER_SCRUBBER).start();
    let files = ["checkpoint", "manifest"];
    files.iter().for_each(|topic| fill_compacted(&cluster, topic, &[1]));
    cluster.terminate(1);
    files.iter().for_each(|name| flip_bit_before_end(&cluster.directory(1).join(format!("{name}-0/{name}")), 5));
    cluster.restart(1);
    files.iter().for_each(|topic| wait_for_all_records(&cluster, 1, topic));
    let checkpoint = cluster.directory(1).join("manifest-0/checkpoint");
    fs::remove_file(&checkpoint).unwrap();
    wait_until("the scrubber saves the checkpoint again", || checkpoint.exists());
}

#[test]
fn a_killed_single_broker_reports_a_lost_first_or_last_segment() {
    if skip_unless_leat("a_killed_single_broker_reports_a_lost_first_or_last_segment") {
        return;
    }
    let mut cluster = Cluster::standalone().set(&["node.id=1"]).set(&EAGER_SCRUBBER).start();
    ["last", "first", "emptied", "header", "value"].iter().for_each(|topic| fill(&cluster, topic, &[1], "delete"));
    cluster.kill(1);
    cluster.empty_journal(1);
    fs::remove_file(&segments_on(&cluster, 1, "first")[0]).unwrap();
    fs::remove_file(&segments_on(&cluster, 1, "last")[3]).unwrap();
    fs::write(&segments_on(&cluster, 1, "emptied")[3], b"").unwrap();
    let active = segments_on(&cluster, 1, "header").remove(3);
    flip_bit_before_end(&active, fs::metadata(&active).unwrap().len() - 100);
    flip_batch(&segments_on(&cluster, 1, "value")[1], 1);
    cluster.restart(1);
    wait_until("health names all losses", || {
        let health = Api::at(cluster.http_address(1)).get("/v1/cluster/health").expect("the health");
        let texts = ["the first or last records of 3", "finds no intact copy"];
        texts.iter().all(|text| health.to_string().contains(text)).then_some(()).ok_or(health)
    });
    wait_for_all_records(&cluster, 1, "header");
    let mut emptied = Partition { topic: "emptied".to_owned(), connection: cluster.connect(1) };
    let offset = emptied.append(batch(&["new"]));
    cluster.terminate(1);
    cluster.restart(1);
    assert_eq!(emptied.reconnect(cluster.target(1)).read(offset), [(offset, "new".to_owned())]);
}

#[test]
fn a_sole_replica_leads_again_after_its_repair() {
    if skip_unless_leat("a_sole_replica_leads_again_after_its_repair") {
        return;
    }
    let mut cluster = Cluster::builder(2).set(&EAGER_SCRUBBER).start();
    fill(&cluster, "header", &[1], "delete");
    cluster.kill(1);
    cluster.empty_journal(1);
    let active = segments_on(&cluster, 1, "header").remove(3);
    flip_bit_before_end(&active, fs::metadata(&active).unwrap().len() - 100);
    cluster.restart(1);
    wait_for_all_records(&cluster, 1, "header");
    wait_until("clients find the leader", || {
        (1..=2).all(|node| describe_topic(&mut cluster.connect(node), "header").partitions[0].leader_id == 1)
    });
    Partition { topic: "header".to_owned(), connection: cluster.connect(1) }.append(batch(&["new"]));
}

#[test]
fn a_wrong_byte_in_the_header_of_the_only_segment_costs_no_record() {
    if skip_unless_leat("a_wrong_byte_in_the_header_of_the_only_segment_costs_no_record") {
        return;
    }
    let mut cluster = Cluster::standalone().start();
    let logs = [(false, 11), (false, 100), (true, 18), (true, 107)].map(|(is_trimmed, position)| {
        let mut partition = Partition::with_configs(cluster.target(1), "only", &[]);
        partition.append(batch(&["first"]));
        if is_trimmed {
            crate::tiering::fixture::delete_records(&mut partition, 1);
            let first = cluster.directory(1).join(format!("{}-0/{:020}.log", partition.topic, 0));
            wait_until("the first segment is deleted", || !first.exists());
        }
        partition.append(batch(&["second"]));
        (partition, position)
    });
    cluster.kill(1);
    cluster.empty_journal(1);
    for (partition, position) in &logs {
        let [path] = &segments_on(&cluster, 1, &partition.topic)[..] else { panic!("several segments") };
        flip_bit_before_end(path, fs::metadata(path).unwrap().len() - position);
    }
    cluster.restart(1);
    for (partition, _) in logs {
        let mut partition = partition.reconnect(cluster.target(1));
        assert_eq!(partition.read(1), [(1, "second".to_owned())]);
        assert_eq!(partition.append(batch(&["third"])), 2);
    }
}

#[test]
fn a_sole_replica_continues_after_damage_to_its_only_segment() {
    if skip_unless_leat("a_sole_replica_continues_after_damage_to_its_only_segment") {
        return;
    }
    let mut cluster = Cluster::standalone().start();
    let mut partition = Partition::with_configs(cluster.target(1), "only", &[]);
    partition.append(batch(&["before the checkpoint"]));
    cluster.terminate(1);
    cluster.restart(1);
    let mut partition = partition.reconnect(cluster.target(1));
    (1..3).for_each(|offset| assert_eq!(partition.append(batch(&["after it"])), offset));
    cluster.kill(1);
    cluster.empty_journal(1);
    flip_batch(&segments_on(&cluster, 1, &partition.topic)[0], 2);
    cluster.restart(1);
    let mut partition = partition.reconnect(cluster.target(1));
    assert_eq!(partition.append(batch(&["new"])), 3);
    assert_ne!(partition.fetch(1).error_code, ErrorCode::NONE);
    wait_until("health names the remedy", || cluster.cli(1, "cluster health").out.contains("--before 3"));
    cluster.cli(1, &format!("records delete {} --before 3", partition.topic)).ok();
    wait_until("the log is intact", || !has_problem(&cluster, "failed_replicas"));
    assert_eq!(partition.read(3), [(3, "new".to_owned())]);
}

/// librdkafka asks every second, on the connections that also carry its records for other partitions.
#[test]
fn metadata_requests_stop_waiting_for_a_partition_that_elects_no_leader() {
    if skip_unless_leat("metadata_requests_stop_waiting_for_a_partition_that_elects_no_leader") {
        return;
    }
    let mut cluster = Cluster::builder(2).start();
    fill(&cluster, "lost", &[1], "delete");
    cluster.terminate(1);
    fs::remove_dir_all(cluster.directory(1).join("lost-0")).unwrap();
    cluster.restart(1);
    let (mut connection, mut responses) = (cluster.connect(1), 0);
    wait_until("300 responses have no leader", || {
        responses += (0..10).filter(|_| describe_topic(&mut connection, "lost").partitions[0].leader_id < 0).count();
        responses >= 300
    });
}
