//! Restarts of a broker: planned with many partitions, and after a power loss.

use leat_protocol::ErrorCode;

use crate::harness::{Cluster, create_topic, describe_topic, skip_unless_leat, wait_until};

#[test]
fn a_shutdown_hands_over_every_leadership_and_the_restart_rejoins_every_partition() {
    if skip_unless_leat("a_shutdown_hands_over_every_leadership_and_the_restart_rejoins_every_partition") {
        return;
    }
    // Each broker leads more partitions than a shard transfers at a time.
    let topics: Vec<_> = (0..leat_tests::tier::pick(6, 67)).map(|number| format!("many-{number}")).collect();
    // Behind proxies, the others do not notice the exit, so only a handover moves leadership.
    let mut cluster = Cluster::builder(3).proxies().timeouts(10_000, 60_000).set(&["leat.shards=1"]).start();
    let mut connection = cluster.connect(1);
    let mut wait_for_in_sync = |topic: &str| {
        wait_until("all replicas are in sync", || {
            let partitions = describe_topic(&mut connection, topic).partitions;
            !partitions.is_empty() && partitions.iter().all(|partition| partition.isr_nodes.len() == 3)
        });
    };
    for topic in &topics {
        assert_eq!(create_topic(&mut cluster.connect(1), topic, 150, &[]).error_code, ErrorCode::NONE);
        wait_for_in_sync(topic);
    }
    cluster.terminate(3);
    assert!(!cluster.log(3).contains("no other broker took over"), "{}", cluster.log(3));
    for topic in &topics {
        let partitions = || describe_topic(&mut cluster.connect(1), topic).partitions;
        wait_until("the others lead", || partitions().iter().all(|partition| [1, 2].contains(&partition.leader_id)));
    }
    cluster.restart(3);
    topics.iter().for_each(|topic| wait_for_in_sync(topic));
}
