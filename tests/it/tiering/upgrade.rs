//! Tiering at feature level 4, and what a cluster gains at level 5.

use std::fs;

use leat_protocol::ErrorCode;

use super::damage::{KEEP_LOCAL, flip_bit};
use super::fixture::{
    Bucket, EARLIEST, alter, assert_values, at_leader, files_in, files_with, fill, problem, replicated_topic, run_leat,
    wait_until_only_remote, wait_until_uploaded,
};
use super::ownership::{NOT_OWNED, WRONG_STORE};
use crate::harness::wait_until;
use crate::released::upgrade::{start_at_level_4, upgrade_offline};

#[test]
#[ignore = "needs the binary of the previous release: `just upgrade`"]
fn previous_binary_disables_tiering_at_level_4_and_the_upgrade_completes_that() {
    let bucket = Bucket::new();
    let mut cluster = start_at_level_4(&bucket.settings(&[]));
    let (mut kept, mut ended) =
        (replicated_topic(&cluster, "kept", KEEP_LOCAL).1, replicated_topic(&cluster, "ended", &[]).1);
    let local_start = fill(&mut kept, 5).min(fill(&mut ended, 5));
    wait_until_uploaded(&mut kept, local_start);
    wait_until_only_remote(&mut ended, local_start - 1);
    assert_eq!(alter(&mut ended, KEEP_LOCAL).0, ErrorCode::NONE);
    let end = fill(&mut ended, 5);
    wait_until_uploaded(&mut ended, end);
    let (prefix, root) = (bucket.prefix(&mut ended), files_in(bucket.path()).remove(0));
    let first = files_with(&prefix, "chunk").remove(0);

    let disable = "-c remote.storage.enable=false -c remote.log.delete.on.disable=true -c local.retention.bytes=1";
    let output = run_leat(&cluster, &format!("topic alter {} {disable}", ended.topic));
    assert!(output.err.contains("leat cluster upgrade") && output.err.contains("rollback"), "{}", output.err);
    wait_until("the chunks below the local start are deleted", || !first.exists());
    let notice = wait_until("health names the rest", || problem(&cluster, 1, "pending_chunk_deletion"));
    assert!(notice["severity"] == "notice" && problem(&cluster, 1, "failing_uploads").is_none());
    assert_eq!(ended.offset_at_leader(EARLIEST), local_start);
    assert_eq!(files_in(&root), [root.join("topics")]);

    upgrade_offline(&mut cluster, &[1, 2, 3]);
    wait_until("all chunks are deleted", || files_with(&prefix, "chunk").is_empty());
    let [mut kept, mut ended] = [kept, ended].map(|it| at_leader(&cluster, &it.topic, &[1, 2, 3]).1);
    assert_values(&mut ended, local_start..end);
    wait_until("the store has a generation", || root.join("owner.generation").exists());
    assert!(problem(&cluster, 1, NOT_OWNED).is_none());
    files_with(&bucket.prefix(&mut kept), "chunk").iter().for_each(|path| flip_bit(path));
    assert_eq!(alter(&mut kept, &[("local.retention.bytes", "1")]).0, ErrorCode::NONE);
    wait_until_only_remote(&mut kept, local_start - 1);
    assert_values(&mut kept, 0..local_start);
    fs::remove_file(root.join("owner.marker")).expect("a marker");
    wait_until("health names it", || problem(&cluster, 1, WRONG_STORE));
}
