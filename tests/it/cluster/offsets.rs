//! Committed offsets while their coordinator changes.

use leat_protocol::ErrorCode;
use leat_protocol::messages::offset_commit::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use leat_protocol::messages::offset_fetch::OffsetFetchRequestGroup;
use leat_protocol::messages::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup, FindCoordinatorRequest,
    OffsetCommitRequest, OffsetFetchRequest,
};

use super::members::create_topic_on;
use crate::api::Api;
use crate::harness::{Cluster, Connection, leat_command, skip_unless_leat, wait_until};

const GROUP: &str = "readers";

/// Commits an offset at whichever of `nodes` is the coordinator, and returns that node.
fn commit(cluster: &Cluster, nodes: &[usize], committed_offset: i64) -> usize {
    let partitions = vec![OffsetCommitRequestPartition { committed_offset, ..Default::default() }];
    let topics = vec![OffsetCommitRequestTopic { name: "orders".into(), partitions, ..Default::default() }];
    let request =
        OffsetCommitRequest { group_id: GROUP.into(), generation_id_or_member_epoch: -1, topics, ..Default::default() };
    wait_until("the offset is committed", || {
        nodes.iter().copied().find(|&node| {
            let mut connection = cluster.connect(node);
            connection.call(4, &FindCoordinatorRequest { coordinator_keys: vec![GROUP.into()], ..Default::default() });
            connection.call(8, &request).topics[0].partitions[0].error_code == ErrorCode::NONE
        })
    })
}

fn fetch(connection: &mut Connection) -> Result<i64, ErrorCode> {
    let groups = vec![OffsetFetchRequestGroup { group_id: GROUP.into(), topics: None, ..Default::default() }];
    let group = connection.call(8, &OffsetFetchRequest { groups, ..Default::default() }).groups.remove(0);
    group.topics.first().map(|topic| topic.partitions[0].committed_offset).ok_or(group.error_code)
}

/// Pauses a coordinator until its successor has committed offset 2. Returns its node, and connections
/// to both.
async fn replace_coordinator() -> (Cluster, usize, Connection, Connection) {
    let cluster = Cluster::builder(3).proxies().set(&["offsets.topic.num.partitions=1"]).start();
    create_topic_on(&cluster, "orders", &[1, 2, 3]).await;
    let former = commit(&cluster, &[1, 2, 3], 1);
    let mut connection = cluster.connect(former);
    assert_eq!(fetch(&mut connection), Ok(1));

    // Because of the cut, it learns of its successor only after the next request.
    let others: Vec<usize> = (1..=3).filter(|node| *node != former).collect();
    cluster.pause(former);
    cluster.net().cut(&[former], &others);
    let successor = cluster.connect(commit(&cluster, &others, 2));
    cluster.resume(former);
    (cluster, former, connection, successor)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_coordinator_that_was_paused_returns_no_stale_offset() {
    if skip_unless_leat("a_coordinator_that_was_paused_returns_no_stale_offset") {
        return;
    }
    let (_cluster, _, mut former, mut successor) = replace_coordinator().await;
    assert_eq!(fetch(&mut former), Err(ErrorCode::NOT_COORDINATOR));
    assert_eq!(fetch(&mut successor), Ok(2));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_coordinator_that_was_paused_returns_no_offsets_of_a_share_group() {
    if skip_unless_leat("a_coordinator_that_was_paused_returns_no_offsets_of_a_share_group") {
        return;
    }
    let (_cluster, _, mut former, mut successor) = replace_coordinator().await;
    let groups = vec![DescribeShareGroupOffsetsRequestGroup { group_id: "workers".into(), topics: None }];
    let request = DescribeShareGroupOffsetsRequest { groups };
    assert_eq!(former.call(1, &request).groups[0].error_code, ErrorCode::NOT_COORDINATOR);
    assert_eq!(successor.call(1, &request).groups[0].error_code, ErrorCode::NONE);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_coordinator_that_was_paused_shows_no_stale_offset_over_http() {
    if skip_unless_leat("a_coordinator_that_was_paused_shows_no_stale_offset_over_http") {
        return;
    }
    let (cluster, former, ..) = replace_coordinator().await;
    assert_eq!(Api::at(cluster.http_address(former)).get(&format!("/v1/groups/{GROUP}")), Err(503));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_command_continues_with_the_successor_of_a_paused_coordinator() {
    if skip_unless_leat("a_command_continues_with_the_successor_of_a_paused_coordinator") {
        return;
    }
    let cluster = Cluster::start(3, &["offsets.topic.num.partitions=1"]);
    create_topic_on(&cluster, "orders", &[1, 2, 3]).await;
    let coordinator = commit(&cluster, &[1, 2, 3], 0);
    cluster.pause(coordinator);
    let live = cluster.address(coordinator % 3 + 1);
    let output = leat_command().args(["group", "describe", GROUP, "--timeout", "20", "-b", &live]).output().unwrap();
    cluster.resume(coordinator);
    assert!(output.status.success() && String::from_utf8_lossy(&output.stdout).contains("orders"), "{output:?}");
}
