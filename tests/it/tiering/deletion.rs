//! Which objects a broker deletes, and which it must leave.

use std::fs;
use std::path::{Path, PathBuf};
use std::thread;

use leat_protocol::ErrorCode;
use leat_storage::Chunk;

use super::fixture::{TieredBroker, assert_values, delete_records, files_with, fill, wait_until_only_remote};
use super::uploads::SETTLE;
use crate::harness::{delete_topic, wait_until};

/// Writes the object that an upload of the first records in `term` leaves if it is never committed.
pub(super) fn plant_orphan(prefix: &Path, term: u64) -> PathBuf {
    let path = prefix.join(Chunk { term, nonce: 7, ..Chunk::default() }.name());
    fs::write(&path, "an upload").expect("a file");
    path
}

fn name(path: &Path) -> &str {
    path.file_name().and_then(|name| name.to_str()).expect("a name")
}

fn pin_of(chunk: &Path) -> String {
    leat_object_store::pin::encode([name(chunk).to_owned()])
}

/// Redpanda 9618. The second copy appears late, as after a PUT that timed out.
#[test]
fn a_second_upload_of_a_range_is_deleted_but_neither_the_first_nor_foreign_objects() {
    let broker = TieredBroker::start(&[]);
    let mut partition = broker.topic("twice", &[]);
    let end = fill(&mut partition, 20);
    wait_until_only_remote(&mut partition, end - 1);
    let prefix = broker.bucket.prefix(&mut partition);
    let live = files_with(&prefix, "chunk");
    let chunk = name(&live[0]);
    let foreign = [
        prefix.join("notes.txt"),
        prefix.join("0-1-2.chunk"),
        prefix.join("copies").join(Chunk::default().name()),
        prefix.join("../../00000000-0000-4000-8000-000000000001/0").join(chunk),
        broker.bucket.path().join("other-cluster/topics/x/0").join(chunk),
    ];
    for path in &foreign {
        fs::create_dir_all(path.parent().expect("a parent")).expect("a directory");
        fs::write(path, "foreign").expect("a file");
    }
    let orphan = plant_orphan(&prefix, Chunk::term_of_name(chunk).expect("a chunk"));
    wait_until("the orphan is deleted", || !orphan.exists());
    assert!(live.iter().chain(&foreign).all(|path| path.exists()));
    assert_values(&mut partition, 0..end);

    assert_eq!(delete_topic(&mut partition.connection, &partition.topic), ErrorCode::NONE);
    wait_until("the topic's chunks are deleted", || live.iter().all(|path| !path.exists()));
    assert!(foreign.iter().all(|path| path.exists()));
}

#[test]
fn a_trimmed_chunk_is_deleted_after_the_delay_unless_it_is_pinned() {
    let mut broker = TieredBroker::start(&["leat.remote.delete.delay.ms=3600000"]);
    let mut partition = broker.topic("pinned", &[]);
    let end = fill(&mut partition, 40);
    wait_until_only_remote(&mut partition, end - 1);
    let prefix = broker.bucket.prefix(&mut partition);
    let (chunks, pin) = (files_with(&prefix, "chunk"), prefix.join("point.pin"));
    delete_records(&mut partition, end);
    thread::sleep(SETTLE);
    assert!(chunks.iter().all(|path| path.exists()), "the delay has not passed");

    fs::write(&pin, format!("{}\n", name(&chunks[1]))).expect("a file");
    broker.cluster.overrides.push("leat.remote.delete.delay.ms=100".to_owned());
    broker.restart();
    wait_until("the pin is reported", || broker.log().contains("point.pin is damaged"));
    assert!(chunks.iter().all(|path| path.exists()), "the pin is unreadable");

    let replacement = prefix.join("replacement");
    fs::write(&replacement, pin_of(&chunks[0])).expect("a file");
    fs::rename(replacement, &pin).expect("a file");
    wait_until("only the pinned chunk is left", || files_with(&prefix, "chunk") == chunks[..1]);
    fs::remove_file(pin).expect("a file");
    wait_until("no chunk is left", || files_with(&prefix, "chunk").is_empty());
}

/// Redpanda 10315.
#[test]
fn a_topic_that_is_deleted_while_the_store_is_down_is_purged_after_a_restart() {
    let mut broker = TieredBroker::start(&[]);
    let mut partition = broker.topic("purged", &[]);
    let end = fill(&mut partition, 40);
    wait_until_only_remote(&mut partition, end - 1);
    let prefix = broker.bucket.prefix(&mut partition);
    let (chunks, pin) = (files_with(&prefix, "chunk"), prefix.join("point.pin"));
    fs::write(&pin, pin_of(&chunks[0])).expect("a file");
    broker.bucket.take_down();
    assert_eq!(delete_topic(&mut partition.connection, &partition.topic), ErrorCode::NONE);
    wait_until("the purge fails", || broker.log().contains("could not list the chunks of a deleted topic"));
    broker.restart();
    broker.bucket.bring_up();
    wait_until("only the pinned chunk is left", || files_with(&prefix, "chunk") == chunks[..1]);
    fs::remove_file(pin).expect("a file");
    wait_until("no chunk is left", || files_with(&prefix, "chunk").is_empty());
}
