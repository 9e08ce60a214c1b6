//! Broker behavior when it is out of file descriptors or request memory, or its disk is slow.

use std::fs;
use std::io::Write as _;
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use leat_protocol::ErrorCode;
use leat_protocol::messages::{FetchRequest, ProduceRequest};
use rustix::process::{Pid, Resource, Rlimit, getrlimit, prlimit};

use crate::harness::slow::SlowDisk;
use crate::harness::{Cluster, Connection, Partition, Process, batch, frame, log_of, skip_unless_leat, wait_until};
use crate::http::{get, sample};

/// Creating a segment is retried until it succeeds. Nothing is lost and no restart is needed.
#[test]
fn log_recovers_once_descriptors_are_available() {
    if skip_unless_leat("log_recovers_once_descriptors_are_available") {
        return;
    }
    let parent = tempfile::tempdir().unwrap();
    let data = parent.path().join("data");
    let process = Process::start(&data, "127.0.0.1:0", &["log.segment.bytes=65536"]);
    let mut partition = Partition::with_configs(&process.target, "scarce", &[]);
    let large = "x".repeat(60_000);
    assert_eq!(partition.append(batch(&[&large])), 0);

    let pid = Pid::from_raw(process.id() as i32);
    let open_descriptors = fs::read_dir(format!("/proc/{}/fd", process.id())).unwrap().count() as u64;
    let maximum = getrlimit(Resource::Nofile).maximum;
    let set_limit = |current| prlimit(pid, Resource::Nofile, Rlimit { current: Some(current), maximum }).unwrap();
    let original_limit = set_limit(open_descriptors);
    let request = partition.produce_request(-1, batch(&[&large]));
    partition.connection.send(9, &request);
    wait_until("creating the next segment fails", || log_of(&data).contains("Too many open files"));
    set_limit(original_limit.current.unwrap());

    let response = partition.connection.receive::<ProduceRequest>(9);
    let response = &response.responses[0].partition_responses[0];
    assert_eq!((response.error_code, response.base_offset), (ErrorCode::NONE, 1));
    assert_eq!(partition.append(batch(&["more"])), 2);
    process.kill();
}

/// A single shard serves both clients.
#[test]
#[ignore = "needs strace and permission to trace"]
fn slow_file_opens_block_only_their_readers() {
    if skip_unless_leat("slow_file_opens_block_only_their_readers") {
        return;
    }
    let parent = tempfile::tempdir().unwrap();
    let data = parent.path().join("data");
    let sets = ["log.segment.bytes=65536", "leat.shards=1"];
    let process = Process::start(&data, "127.0.0.1:0", &sets);
    let mut partition = Partition::with_configs(&process.target, "slow", &[]);
    let large = "x".repeat(60_000);
    (0..4).for_each(|offset| assert_eq!(partition.append(batch(&[&large])), offset));
    // After the restart, no file of an old segment is open.
    let (status, _) = process.terminate();
    assert!(status.success());
    let process = Process::start(&data, "127.0.0.1:0", &sets);
    let (mut reader, mut writer) = (partition.reconnect(&process.target), partition.reconnect(&process.target));
    assert_eq!(writer.append(batch(&["a"])), 4);

    let slow = SlowDisk::delay_syscalls(process.id(), "openat", 5000);
    let request = reader.fetch_request(0);
    reader.connection.send(12, &request);
    assert_eq!(writer.append(batch(&["b"])), 5);
    assert!(!reader.connection.has_response(), "its files take seconds to open");
    drop(slow);
    let response = reader.connection.receive::<FetchRequest>(12);
    assert_eq!(response.responses[0].partitions[0].error_code, ErrorCode::NONE);
    process.kill();
}

#[test]
fn vanished_senders_do_not_block_other_requests() {
    if skip_unless_leat("vanished_senders_do_not_block_other_requests") {
        return;
    }
    let cluster = Cluster::standalone().set(&["queued.max.request.bytes=20500000"]).start();
    let mut partition = Partition::with_configs(cluster.target(1), "orders", &[]);
    let _vanished = [(); 20].map(|()| {
        let mut socket = TcpStream::connect(cluster.address(1)).unwrap();
        socket.write_all(&[&1_000_000_u32.to_be_bytes()[..], &vec![0; 70_000]].concat()).unwrap();
        socket
    });
    let http = cluster.http_address(1).parse().unwrap();
    let used_bytes = || sample(&get(http, "/metrics").1, "leat_requests_in_flight_bytes").unwrap();
    wait_until("they hold the budget", || used_bytes() >= 20e6);
    assert_eq!(partition.append(batch(&[&"x".repeat(900_000)])), 0);
    assert!((10e6..20e6).contains(&used_bytes()), "some are closed, and at least half may continue");
}

#[test]
fn senders_on_slow_links_share_half_of_the_request_memory() {
    if skip_unless_leat("senders_on_slow_links_share_half_of_the_request_memory") {
        return;
    }
    let cluster = Cluster::standalone().set(&["queued.max.request.bytes=20500000"]).start();
    let mut partition = Partition::with_configs(cluster.target(1), "orders", &[]);
    let records = || batch(&[&"x".repeat(1_000_000)]);
    let request = frame(9, 1, &partition.produce_request(-1, records()));
    let (start, rest) = request.split_at(70_000);
    let http = cluster.http_address(1).parse().unwrap();
    let used_bytes = || sample(&get(http, "/metrics").1, "leat_requests_in_flight_bytes").unwrap();
    let mut senders = [(); 20].map(|()| cluster.connect(1));
    for (is_first, expected_bytes) in [(true, 20e6..21e6), (false, 10e6..11e6)] {
        senders.iter_mut().for_each(|sender| sender.send_bytes(start));
        wait_until("they reserve memory", || used_bytes() >= expected_bytes.start);
        thread::sleep(Duration::from_millis(1100));
        assert!(expected_bytes.contains(&used_bytes()));
        assert!(is_first || partition.append(records()) == 20);
        thread::scope(|scope| {
            for sender in &mut senders {
                scope.spawn(move || {
                    sender.send_bytes(rest);
                    sender.receive_frame().expect("no sender is disconnected");
                });
            }
        });
    }
    assert_eq!(partition.append(records()), 41);
}

#[test]
fn senders_that_trickle_are_paused_for_other_requests() {
    if skip_unless_leat("senders_that_trickle_are_paused_for_other_requests") {
        return;
    }
    let cluster = Cluster::standalone().set(&["queued.max.request.bytes=20500000"]).start();
    let mut partition = Partition::with_configs(cluster.target(1), "orders", &[]);
    let records = || batch(&[&"x".repeat(1_000_000)]);
    let request = frame(9, 1, &partition.produce_request(-1, records()));
    let (http, is_slow) = (cluster.http_address(1).parse().unwrap(), AtomicBool::new(true));
    let send = |mut sender: Connection| {
        let mut sent = 70_000;
        sender.send_bytes(&request[..sent]);
        while is_slow.load(Ordering::Relaxed) && sent < 71_000 {
            sender.send_bytes(&request[sent..=sent]);
            sent += 1;
            thread::sleep(Duration::from_millis(50));
        }
        sender.send_bytes(&request[sent..]);
        sender.receive_frame().expect("no sender is disconnected");
    };
    thread::scope(|scope| {
        for sender in [(); 20].map(|()| cluster.connect(1)) {
            scope.spawn(move || send(sender));
        }
        let used_bytes = || sample(&get(http, "/metrics").1, "leat_requests_in_flight_bytes").unwrap();
        wait_until("they hold the budget", || used_bytes() >= 20e6);
        assert_eq!(partition.append(records()), 0);
        is_slow.store(false, Ordering::Relaxed);
    });
    assert_eq!(partition.append(records()), 21);
}
