//! One broken link stops nothing, and every broker names it.

use leat_client::cluster_api::ProblemKind;
use leat_client::sql::Sql;
use leat_client::{Producer, ProducerRecord};
use leat_protocol::ErrorCode;

use super::health::{problems, wait_for_problems};
use super::members::create_topic_on;
use super::{admin, leader, write};
use crate::harness::{Cluster, create_topic, describe_topic, skip_unless_leat, wait_until, wait_until_async};

/// Waits until the link is the only problem: no broker is down, and every replica is in sync.
fn wait_until_named(cluster: &Cluster, one: usize, other: usize) {
    let (low, high) = (one.min(other), one.max(other));
    let expected = [(low, high), (high, low)]
        .map(|(from, to)| (ProblemKind::BrokenLink, format!("The link from broker {from} to broker {to} is broken")));
    for via in cluster.serving_nodes() {
        wait_until(&format!("broker {via} names the link"), || {
            let reported: Vec<_> = problems(cluster, via).into_iter().map(|it| (it.kind, it.summary)).collect();
            if reported == expected { Ok(()) } else { Err(reported) }
        });
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn transactions_and_pipelines_continue_across_a_broken_link() {
    if skip_unless_leat("transactions_and_pipelines_continue_across_a_broken_link") {
        return;
    }
    let cluster =
        Cluster::builder(3).proxies().timeouts(2_000, 3_000).set(&["transaction.state.log.num.partitions=1"]).start();
    wait_for_problems(&cluster, 1, &[]);
    let producer = Producer::builder().bootstrap(cluster.bootstrap()).transactional("across").build().await.unwrap();
    let coordinator = leader(&cluster.bootstrap(), "__transaction_state", 0, None).await;
    let other = coordinator % 3 + 1;
    // With sole replicas, no election can avoid the link.
    create_topic_on(&cluster, "source", &[other as i32]).await;
    create_topic_on(&cluster, "copied", &[coordinator as i32]).await;
    let commit = async || {
        producer.begin_transaction().unwrap();
        producer.send(ProducerRecord::to("source").value("v")).await.unwrap().await.unwrap();
        producer.commit_transaction().await.unwrap();
    };
    commit().await;
    let mut sql = Sql::new(cluster.http_address(other));
    let script = "CREATE STREAM source (v STRING) WITH (kafka_topic='source', value_format='KAFKA');
                  CREATE STREAM copied (v STRING) WITH (kafka_topic='copied', value_format='KAFKA');
                  INSERT INTO copied SELECT * FROM source START FROM EARLIEST;";
    sql.execute(script).await.unwrap();
    let mut sql = sql.until_end(true);

    cluster.net().cut(&[coordinator], &[other]);
    commit().await;
    commit().await;
    wait_until_named(&cluster, coordinator, other);
    wait_until_async("the pipeline has copied the transactions", async || {
        sql.rows::<serde_json::Value>("SELECT * FROM copied;").await.is_ok_and(|rows| rows.len() == 3)
    })
    .await;

    cluster.net().restore();
    wait_for_problems(&cluster, other, &[]);
    commit().await;
    producer.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broker_that_cannot_send_to_the_metadata_leader_restarts_and_outlives_its_relay() {
    if skip_unless_leat("a_broker_that_cannot_send_to_the_metadata_leader_restarts_and_outlives_its_relay") {
        return;
    }
    let mut cluster = Cluster::builder(5).proxies().timeouts(2_000, 3_000).start();
    wait_for_problems(&cluster, 1, &[]);
    let admin = admin(&cluster.bootstrap()).await;
    let controller = admin.describe_cluster().await.unwrap().controller.unwrap() as usize;
    admin.close().await;
    let other = controller % 5 + 1;
    create_topic_on(&cluster, "pair", &[controller as i32, other as i32]).await;
    create_topic_on(&cluster, "remote", &[controller, other % 5 + 1, (other + 1) % 5 + 1].map(|node| node as i32))
        .await;

    cluster.net().cut_one_way(other, controller);
    write(&cluster.bootstrap(), "pair", 0..10).await;
    cluster.kill(other);
    cluster.restart(other);
    wait_until_named(&cluster, controller, other);
    assert_eq!(create_topic(&mut cluster.connect(other), "later", 1, &[]).error_code, ErrorCode::NONE);
    wait_until("it knows a partition of which it has no replica", || {
        describe_topic(&mut cluster.connect(other), "remote").partitions[0].isr_nodes.len() == 3
    });

    let relay = wait_until("health names the relay", || {
        let reported = problems(&cluster, other);
        (1..=5).find(|node| reported.iter().any(|it| it.detail.contains(&format!("through broker {node}"))))
    });
    cluster.kill(relay);
    assert_eq!(write(&cluster.address(other), "pair", 10..20).await, 19);
}
