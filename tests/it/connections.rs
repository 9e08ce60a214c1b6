//! Connections: count limits, idle timeouts and in-flight requests.

use std::io::Read;
use std::net::TcpStream;
use std::thread;
use std::time::{Duration, Instant};

use leat_protocol::ErrorCode;
use leat_protocol::messages::offset_commit::OffsetCommitRequestPartition;
use leat_protocol::messages::offset_fetch::OffsetFetchRequestGroup;
use leat_protocol::messages::{ApiVersionsRequest, OffsetFetchRequest, ProduceRequest};

use crate::harness::{
    Connection, Member, Partition, Process, Target, batch, create_topic, frame, log_of, raise_open_file_limit,
    skip_unless_leat, start, target, wait_until,
};

#[test]
fn an_idle_connection_is_closed_and_one_in_use_is_not() {
    if skip_unless_leat("an_idle_connection_is_closed") {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let broker = start(directory.path(), &[("connections.max.idle.ms", "3000")]).unwrap();
    let target = Target::of(&broker);
    let (mut idle, mut active) = (target.connect(), target.connect());
    let started = Instant::now();
    while started.elapsed() < Duration::from_secs(6) {
        active.call(0, &ApiVersionsRequest::default());
        thread::sleep(Duration::from_millis(100));
    }
    idle.expect_closed();
    active.call(0, &ApiVersionsRequest::default());
}

#[test]
fn a_fetch_that_waits_is_not_idle() {
    if skip_unless_leat("a_fetch_that_waits_is_not_idle") {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let broker = start(directory.path(), &[("connections.max.idle.ms", "2000")]).unwrap();
    let mut partition = Partition::with_configs(&Target::of(&broker), "waits", &[]);
    let mut request = partition.fetch_request(0);
    request.max_wait_ms = 5000;
    partition.call_fetch(&request);
}

#[test]
fn there_is_a_limit_to_connections() {
    if skip_unless_leat("there_is_a_limit_to_connections") {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let broker = start(directory.path(), &[("max.connections", "3")]).unwrap();
    let target = Target::of(&broker);
    let mut connections: Vec<Connection> = (0..3).map(|_| target.connect()).collect();
    for connection in &mut connections {
        connection.call(0, &ApiVersionsRequest::default());
    }
    let mut fourth = TcpStream::connect(broker.address()).unwrap();
    fourth.set_read_timeout(Some(Duration::from_secs(1))).unwrap();
    // The connection is either closed or left waiting for a free slot.
    assert!(!matches!(fourth.read(&mut [0; 1]), Ok(1..)));
    drop(fourth);
    connections.pop();
    wait_until("a slot is free", || {
        let mut connection = target.connect();
        connection.try_send_bytes(&frame(0, 1, &ApiVersionsRequest::default()));
        connection.receive_frame().is_some()
    });
}

#[test]
fn flood_of_requests_gets_all_responses_in_order() {
    let mut partition = Partition::new("flood");
    let request = partition.produce_request(-1, batch(&[&"x".repeat(20_000)]));
    let count = 300;
    let mut sender = partition.connection.duplicate_handle();
    let sending = thread::spawn(move || {
        for correlation_id in 1..=count {
            sender.send_bytes(&frame(9, correlation_id, &request));
        }
    });
    for number in 0..count {
        let response = partition.connection.receive_with_correlation_id::<ProduceRequest>(9, number + 1);
        assert_eq!(response.responses[0].partition_responses[0].base_offset, i64::from(number));
    }
    sending.join().unwrap();
    target().connect().call(0, &ApiVersionsRequest::default());
}

/// Clients half-close their connections after sending more than the broker can buffer at once.
#[test]
fn half_closed_clients_get_all_responses_under_memory_pressure() {
    let first = Partition::new("said-all");
    let request = first.produce_request(-1, batch(&[&"x".repeat(900_000)]));
    let frame = crate::harness::frame(9, 1, &request);
    let mut clients: Vec<Connection> = (0..80).map(|_| target().connect()).collect();
    thread::scope(|scope| {
        for client in &mut clients {
            scope.spawn(|| {
                client.send_bytes(&frame);
                client.shutdown_write();
            });
        }
    });
    for client in &mut clients {
        let response = client.receive_with_correlation_id::<ProduceRequest>(9, 1);
        assert_eq!(response.responses[0].partition_responses[0].error_code, ErrorCode::NONE);
    }
}

#[test]
fn client_that_never_reads_does_not_block_others() {
    let mut non_reader = Partition::new("deaf");
    let large = "x".repeat(900_000);
    for _ in 0..8 {
        non_reader.append(batch(&[&large]));
    }
    let mut request = non_reader.fetch_request(0);
    request.topics[0].partitions[0].partition_max_bytes = 64 << 20;
    for _ in 0..50 {
        non_reader.connection.send(12, &request);
    }
    Partition::new("others").append(batch(&["x"]));
}

/// Each request is a few bytes and each response a megabyte.
#[test]
fn unread_responses_use_little_memory_and_arrive_once_read() {
    if skip_unless_leat("unread_responses_use_little_memory_and_arrive_once_read") {
        return;
    }
    let parent = tempfile::tempdir().unwrap();
    let process = Process::start(&parent.path().join("data"), "127.0.0.1:0", &[]);
    let mut non_reader = Member::of(&process.target, "deaf");
    let partitions = 256;
    assert_eq!(create_topic(&mut non_reader.connection, "read", partitions, &[]).error_code, ErrorCode::NONE);
    let mut commit = non_reader.commit_request("read", 1);
    commit.topics[0].partitions = (0..partitions)
        .map(|partition_index| OffsetCommitRequestPartition {
            partition_index,
            committed_offset: 1,
            committed_leader_epoch: -1,
            committed_metadata: Some("x".repeat(4096).into()),
        })
        .collect();
    let committed = non_reader.connection.call(9, &commit);
    assert!(committed.topics[0].partitions.iter().all(|partition| !partition.error_code.is_err()));

    let group = OffsetFetchRequestGroup { group_id: "deaf".into(), topics: None, ..Default::default() };
    let request = OffsetFetchRequest { groups: vec![group], ..OffsetFetchRequest::default() };
    non_reader.connection.call(9, &request);
    let before = process.peak_resident_bytes();
    let count = 300;
    for _ in 0..count {
        non_reader.connection.send(9, &request);
    }
    let mut others = Partition::with_configs(&process.target, "others", &[]);
    for _ in 0..100 {
        others.append(batch(&["x"]));
    }
    for later_requests in (0..count).rev() {
        let response = non_reader.connection.receive_earlier::<OffsetFetchRequest>(9, later_requests);
        assert_eq!(response.groups[0].topics[0].partitions.len(), commit.topics[0].partitions.len());
    }
    let memory_growth = process.peak_resident_bytes() - before;
    assert!(memory_growth < 32 << 20, "{} MiB", memory_growth >> 20);
}

const CONNECTION_COUNT: usize = 1000;

/// Opens `CONNECTION_COUNT` connections that have each sent the first byte of a size prefix.
fn open_stalled_connections(target: &Target) -> Vec<Connection> {
    raise_open_file_limit();
    let mut connections: Vec<Connection> = (0..CONNECTION_COUNT).map(|_| target.connect()).collect();
    for connection in &mut connections {
        connection.send_bytes(&[0]);
    }
    connections
}

#[test]
fn thousand_stalled_connections_do_not_block_others() {
    let connections = open_stalled_connections(target());
    let mut partition = Partition::new("beside-a-thousand");
    for offset in 0..20 {
        assert_eq!(partition.reconnect(target()).append(batch(&["x"])), offset);
    }
    assert_eq!(partition.read(0).len(), 20);
    drop(connections);
}

#[test]
fn thousand_stalled_connections_use_little_memory_and_close_when_idle_or_on_shutdown() {
    if skip_unless_leat("a_thousand_connections_end_when_idle_and_at_stop") {
        return;
    }
    let parent = tempfile::tempdir().unwrap();
    let idle_ms = ["connections.max.idle.ms=3000"];
    let process = Process::start(&parent.path().join("idle"), "127.0.0.1:0", &idle_ms);
    process.target.connect().call(0, &ApiVersionsRequest::default());
    let before = process.resident_bytes();
    let mut connections = open_stalled_connections(&process.target);
    process.target.connect().call(0, &ApiVersionsRequest::default());
    let memory_growth = process.resident_bytes().saturating_sub(before);
    assert!(memory_growth < 32 << 20, "{} KiB for each", memory_growth / 1024 / CONNECTION_COUNT as u64);
    for connection in &mut connections {
        connection.expect_closed();
    }
    drop(process);

    let process = Process::start(&parent.path().join("stop"), "127.0.0.1:0", &[]);
    let mut connections = open_stalled_connections(&process.target);
    let (status, _) = process.terminate();
    assert!(status.success(), "{status}");
    for connection in &mut connections {
        connection.expect_closed();
    }
}

#[test]
fn a_client_that_is_rejected_again_and_again_does_not_fill_the_log() {
    if skip_unless_leat("a_client_that_is_rejected_again_and_again_does_not_fill_the_log") {
        return;
    }
    let parent = tempfile::tempdir().unwrap();
    let data = parent.path().join("data");
    let mut process = Process::launch(crate::harness::leat(), &data, "127.0.0.1:0", &[]);
    process.wait_until_serving();
    let partition = Partition::with_configs(&process.target, "refused", &[]);
    let rejected: [Vec<u8>; 5] = [
        // An API that does not exist, a version that is not served, a header that is cut off, a
        // negative length, and a bad batch without acks.
        [&[0, 0, 0, 10][..], &999i16.to_be_bytes(), &[0; 8]].concat(),
        [&[0, 0, 0, 10][..], &3i16.to_be_bytes(), &99i16.to_be_bytes(), &[0; 6]].concat(),
        vec![0, 0, 0, 1, 0],
        vec![0xff; 4],
        frame(9, 1, &partition.produce_request(0, vec![0; 61])),
    ];
    for _ in 0..30 {
        for bytes in &rejected {
            let mut connection = process.target.connect();
            connection.send_bytes(bytes);
            connection.expect_closed();
        }
    }
    let logged_lines = || log_of(&data).lines().filter(|line| line.contains("connection closed")).count();
    // On a machine where this takes minutes, some are logged more than once.
    assert!(
        (rejected.len()..4 * rejected.len()).contains(&logged_lines()),
        "{} lines for {} rejections",
        logged_lines(),
        30 * rejected.len()
    );
}
