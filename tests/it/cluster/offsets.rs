//! Committed offsets while their coordinator changes.

use leat_protocol::ErrorCode;
use leat_protocol::messages::offset_commit::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use leat_protocol::messages::offset_fetch::OffsetFetchRequestGroup;
use leat_protocol::messages::{FindCoordinatorRequest, OffsetCommitRequest, OffsetFetchRequest};

use super::members::create_topic_on;
use crate::harness::{Cluster, Connection, skip_unless_leat, wait_until};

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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_coordinator_that_was_paused_returns_no_stale_offset() {
    if skip_unless_leat("a_coordinator_that_was_paused_returns_no_stale_offset") {
        return;
    }
    let cluster = Cluster::builder(3).proxies().set(&["offsets.topic.num.partitions=1"]).start();
    create_topic_on(&cluster, "orders", &[1, 2, 3]).await;
    let former = commit(&cluster, &[1, 2, 3], 1);
    let mut connection = cluster.connect(former);
    assert_eq!(fetch(&mut connection), Ok(1));

    // Because of the cut, it learns of its successor only after the request.
    let others: Vec<usize> = (1..=3).filter(|node| *node != former).collect();
    cluster.pause(former);
    cluster.net().cut(&[former], &others);
    let successor = commit(&cluster, &others, 2);
    cluster.resume(former);
    assert_eq!(fetch(&mut connection), Err(ErrorCode::NOT_COORDINATOR));
    assert_eq!(fetch(&mut cluster.connect(successor)), Ok(2));
}
