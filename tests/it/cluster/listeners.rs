//! Brokers with several listeners: a client receives the addresses of the listener that it
//! connected to.

use std::collections::BTreeSet;

use leat_client::{Admin, NewTopic};
use leat_protocol::messages::{
    DescribeClusterRequest, FindCoordinatorRequest, MetadataRequest, MetadataRequestTopic, MetadataResponsePartition,
};
use leat_protocol::{ErrorCode, Str, Uuid};

use crate::harness::{
    Cluster, Connection, Partition, batch, free_port, log_of, skip_unless_leat, topic_id, wait_until,
};

const PROTOCOL_MAP_SETTING: &str = "listener.security.protocol.map=INSIDE:PLAINTEXT,OUTSIDE:PLAINTEXT";

fn connect(port: u16) -> Connection {
    Connection::open(([127, 0, 0, 1], port).into())
}

/// Node ids and ports, as returned in responses.
type Endpoints = Vec<(i32, i32)>;

fn metadata(connection: &mut Connection, version: i16, topic: &str) -> (Endpoints, MetadataResponsePartition) {
    let topic = MetadataRequestTopic { name: Some(topic.into()), topic_id: Uuid::nil() };
    let request = MetadataRequest { topics: Some(vec![topic]), ..MetadataRequest::default() };
    let mut response = connection.call(version, &request);
    let endpoints = response.brokers.iter().map(|broker| (broker.node_id, broker.port)).collect();
    (endpoints, response.topics.remove(0).partitions.remove(0))
}

fn describe_cluster_endpoints(connection: &mut Connection) -> Endpoints {
    let response =
        connection.call(1, &DescribeClusterRequest { endpoint_type: 1, ..DescribeClusterRequest::default() });
    response.brokers.iter().map(|broker| (broker.broker_id, broker.port)).collect()
}

/// The coordinators of a sample of groups. Groups on a broker that is unreachable through this
/// listener have none.
fn coordinators(connection: &mut Connection) -> BTreeSet<(i32, i32)> {
    let coordinator_keys = (0..60).map(|group| Str::from(format!("group-{group}"))).collect();
    let response =
        connection.call(4, &FindCoordinatorRequest { coordinator_keys, ..FindCoordinatorRequest::default() });
    response.coordinators.iter().map(|coordinator| (coordinator.node_id, coordinator.port)).collect()
}

/// The leader id and address that a non-leader returns in its Produce and Fetch responses.
fn leader_hints_from(port: u16, topic: &str) -> [(i32, Endpoints); 2] {
    let mut partition = Partition { topic: topic.to_owned(), connection: connect(port) };
    let topic_id = topic_id(&mut partition.connection, topic);
    let produced = partition.connection.call(10, &partition.produce_request(-1, batch(&["a"])));
    let rejected = &produced.responses[0].partition_responses[0];
    assert_eq!(rejected.error_code, ErrorCode::NOT_LEADER_OR_FOLLOWER);
    let produce_endpoints = produced.node_endpoints.iter().map(|node| (node.node_id, node.port)).collect();

    let mut request = partition.fetch_request(0);
    request.topics[0].topic_id = topic_id;
    request.topics[0].partitions[0].current_leader_epoch = 0;
    let fetched = partition.connection.call(16, &request);
    let fenced = &fetched.responses[0].partitions[0];
    assert_eq!(fenced.error_code, ErrorCode::FENCED_LEADER_EPOCH);
    let fetch_endpoints = fetched.node_endpoints.iter().map(|node| (node.node_id, node.port)).collect();
    [(rejected.current_leader.leader_id, produce_endpoints), (fenced.current_leader.leader_id, fetch_endpoints)]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_response_uses_the_clients_listener() {
    if skip_unless_leat("every_response_uses_the_clients_listener") {
        return;
    }
    let ports: Vec<[u16; 2]> = (0..3).map(|_| [free_port(), free_port()]).collect();
    let [inside, outside] =
        [0, 1].map(|listener_index| ports.iter().map(|ports| ports[listener_index]).collect::<Vec<_>>());
    // The third broker has no external listener.
    let two_listeners_setting = |node: usize| {
        format!("{}:listeners=INSIDE://127.0.0.1:{},OUTSIDE://127.0.0.1:{}", node + 1, inside[node], outside[node])
    };
    let third = format!("3:listeners=INSIDE://127.0.0.1:{}", inside[2]);
    let _cluster = Cluster::start(
        3,
        &[
            PROTOCOL_MAP_SETTING,
            &two_listeners_setting(0),
            &two_listeners_setting(1),
            &third,
            "offsets.topic.num.partitions=6",
        ],
    );
    let endpoints =
        |ports: &[u16]| (1..).zip(ports).map(|(node, port)| (node, i32::from(*port))).collect::<Endpoints>();
    let (inside_endpoints, outside_endpoints) = (endpoints(&inside), endpoints(&outside[..2]));

    let admin = Admin::builder().bootstrap(format!("127.0.0.1:{}", inside[0])).build().await.unwrap();
    for (topic, replicas) in [("one", [1, 2, 3]), ("two", [2, 3, 1]), ("three", [3, 1, 2])] {
        admin.create_topic(NewTopic::new(topic).replicas(&replicas)).await.unwrap();
    }
    admin.close().await;
    let (mut internal, mut external) = (connect(inside[0]), connect(outside[0]));
    for (topic, node) in [("one", 1), ("two", 2), ("three", 3)] {
        wait_until("the preferred leaders lead", || {
            crate::reassignments::elect(&mut internal, 0, topic, &[0]);
            metadata(&mut internal, 12, topic).1.leader_id == node
        });
    }

    wait_until("all brokers are seen", || describe_cluster_endpoints(&mut internal) == inside_endpoints);
    assert_eq!(describe_cluster_endpoints(&mut external), outside_endpoints);
    assert_eq!(metadata(&mut internal, 12, "one").0, inside_endpoints);
    assert_eq!(metadata(&mut external, 12, "one").0, outside_endpoints);
    wait_until("groups have coordinators", || {
        coordinators(&mut internal) == inside_endpoints.iter().copied().collect()
    });
    let no_coordinator = [(-1, -1)];
    assert_eq!(coordinators(&mut external), no_coordinator.iter().chain(&outside_endpoints).copied().collect());

    // As in Kafka, an external client sees the third broker as unreachable.
    let leadership = |partition: MetadataResponsePartition| {
        (partition.error_code, partition.leader_id, partition.offline_replicas.clone())
    };
    assert_eq!(leadership(metadata(&mut external, 12, "two").1), (ErrorCode::NONE, 2, vec![3]));
    assert_eq!(leadership(metadata(&mut external, 12, "three").1), (ErrorCode::LISTENER_NOT_FOUND, -1, vec![3]));
    assert_eq!(metadata(&mut external, 5, "three").1.error_code, ErrorCode::LEADER_NOT_AVAILABLE);
    assert_eq!(leadership(metadata(&mut internal, 12, "three").1), (ErrorCode::NONE, 3, vec![]));

    for (port, endpoints) in [(inside[1], &inside_endpoints), (outside[1], &outside_endpoints)] {
        assert_eq!(leader_hints_from(port, "one"), [(1, vec![endpoints[0]]), (1, vec![endpoints[0]])]);
        let third: Endpoints = endpoints.get(2).copied().into_iter().collect();
        assert_eq!(leader_hints_from(port, "three"), [(3, third.clone()), (3, third)]);
    }
}

#[test]
fn wildcard_brokers_are_advertised_by_host_name() {
    if skip_unless_leat("wildcard_brokers_are_advertised_by_host_name") {
        return;
    }
    let ports = [free_port(), free_port()];
    let overrides = [1, 2].map(|node| format!("{node}:listeners=PLAINTEXT://0.0.0.0:{}", ports[node - 1]));
    let cluster = Cluster::start(2, &[&overrides[0], &overrides[1]]);
    let host_name = std::fs::read_to_string("/proc/sys/kernel/hostname").expect("a name");
    let expected = [1, 2].map(|node| (node, host_name.trim().to_owned(), i32::from(ports[node as usize - 1])));
    for port in ports {
        let mut connection = connect(port);
        wait_until("both brokers are advertised by host name", || {
            let response = connection.call(12, &MetadataRequest::default());
            let endpoints =
                response.brokers.iter().map(|broker| (broker.node_id, broker.host.to_string(), broker.port));
            endpoints.eq(expected.clone())
        });
    }
    for node in 1..=2 {
        let log = log_of(&cluster.directory(node));
        assert!(log.contains("set advertised.listeners"), "{log}");
    }
}
