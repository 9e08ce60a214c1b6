//! Tests that reach into a running broker.

use crate::{Broker, Config};
use leat_http::health::check_liveness;
use leat_node::server::Server;
use leat_node::shard::Command;
use leat_tests::wait::wait_until;

#[test]
fn hung_shard_suspends_heartbeats_and_exited_shard_fails_the_broker() {
    let directory = tempfile::tempdir().unwrap();
    let data = directory.path().to_str().unwrap();
    let sets = [("log.dirs", data), ("listeners", "PLAINTEXT://127.0.0.1:0"), ("leat.http.listen", "")];
    let sets = sets.map(|(key, value)| (key.to_owned(), value.to_owned()));
    let broker = Broker::start(Config::load(None, [], &sets).unwrap()).unwrap();
    let shard = &broker.server.shards()[0];
    let (resume, blocked) = std::sync::mpsc::channel::<()>();
    shard.send(Command::Run(Box::new(move || {
        let _ = blocked.recv();
    })));
    wait_until("heartbeats are suspended", || broker.server.peers.has_suspended_heartbeats());
    drop(resume);
    wait_until("heartbeats resume", || !broker.server.peers.has_suspended_heartbeats());
    assert_eq!(broker.failure(), None);
    shard.send(Command::Run(Box::new(|| panic!("on purpose"))));
    wait_until("the broker fails", || broker.failure().is_some());
}

/// Returns what `/healthz` reports after `inject_fault` has run on a broker.
fn liveness_error_after(inject_fault: impl FnOnce(&Server)) -> String {
    let directory = tempfile::tempdir().unwrap();
    let data = directory.path().to_str().unwrap();
    let sets = [("log.dirs", data), ("listeners", "PLAINTEXT://127.0.0.1:0"), ("leat.http.listen", "")];
    let sets = sets.map(|(key, value)| (key.to_owned(), value.to_owned()));
    let broker = Broker::start(Config::load(None, [], &sets).unwrap()).unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    runtime.block_on(check_liveness(&broker.server)).unwrap();
    inject_fault(&broker.server);
    // A panicking thread takes a while to exit, because it prints a backtrace.
    wait_until("the check fails", || {
        let reason = runtime.block_on(check_liveness(&broker.server)).err()?.to_string();
        (!reason.contains("has not responded")).then_some(reason)
    })
}

#[test]
fn an_exited_thread_is_detected() {
    let panic = || panic!("on purpose");
    let reason = liveness_error_after(|server| server.shards()[0].send(Command::Run(Box::new(panic))));
    assert_eq!(reason, "the thread of shard 0 has exited");
    assert_eq!(liveness_error_after(|server| server.pool.spawn(panic)), "a disk I/O thread has exited");
    assert_eq!(liveness_error_after(|server| server.fail("it is over")), "it is over");
}
