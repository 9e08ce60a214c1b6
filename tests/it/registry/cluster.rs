//! The registry on three brokers: each reads what another has acknowledged, and ids survive kills.

use std::collections::BTreeMap;
use std::thread;

use serde_json::{Value, json};

use super::avro;
use crate::harness::{Cluster, Registry, skip_unless_leat, wait_until};
use crate::quorum::quorum;

/// Repeats a request that fails because the metadata has no leader. A wrong answer is not repeated.
fn with_leader<T>(mut request: impl FnMut() -> Result<T, u64>) -> Result<T, u64> {
    let mut result = Err(0);
    wait_until("the metadata has a leader", || {
        result = request();
        !matches!(result, Err(503 | 50002 | 50004))
    });
    result
}

fn metadata_leader(cluster: &Cluster) -> usize {
    let mut leader = 0;
    wait_until("a leader is known", || {
        leader = usize::try_from(quorum(&mut cluster.connect(1), 2).0.leader_id).unwrap_or(0);
        leader > 0
    });
    leader
}

/// The acknowledged schemas, by id. Each has a subject with the name of its record.
#[derive(Default)]
struct Acknowledged(BTreeMap<i32, String>);

impl Acknowledged {
    /// Registers a schema at one broker, and reads it at once from another.
    fn register(&mut self, writer: &Registry, reader: &Registry) -> i32 {
        let name = format!("R{}", self.0.len());
        let id = with_leader(|| writer.try_register(&name, &avro(&name, &[]))).expect("an id");
        assert_eq!(with_leader(|| reader.get(&format!("/schemas/ids/{id}"))), Ok(avro(&name, &[])));
        assert_eq!(self.0.insert(id, name), None, "id {id} is reused");
        id
    }

    fn check(&self, registry: &Registry) {
        for (id, name) in &self.0 {
            assert_eq!(with_leader(|| registry.get(&format!("/schemas/ids/{id}"))), Ok(avro(name, &[])));
        }
    }
}

#[test]
fn every_broker_reads_what_was_acknowledged_and_ids_survive_kills() {
    if skip_unless_leat("every_broker_reads_what_was_acknowledged_and_ids_survive_kills") {
        return;
    }
    let mut cluster = Cluster::builder(3).proxies().timeouts(2_000, 3_000).start();
    let registries = [1, 2, 3].map(|node| Registry::at(cluster.http_address(node).parse().expect("an address")));
    let at = |node: usize| &registries[(node - 1) % 3];
    let mut acknowledged = Acknowledged::default();
    for node in 1..=9 {
        acknowledged.register(at(node), at(node + 1));
    }

    // Of three schemas that exclude each other, one wins.
    let results = thread::scope(|scope| {
        let register = |node| with_leader(|| at(node).try_register("race", &avro("Race", &[&format!("f{node}")])));
        [1, 2, 3].map(|node| scope.spawn(move || register(node))).map(|thread| thread.join().expect("a response"))
    });
    assert_eq!(results.iter().filter(|result| **result == Err(409)).count(), 2, "{results:?}");

    // A leader that is cut off still serves known ids. It cannot know that an id does not exist.
    let leader = metadata_leader(&cluster);
    acknowledged.check(at(leader));
    cluster.net().cut(&[leader], &[leader % 3 + 1, (leader + 1) % 3 + 1]);
    let id = acknowledged.register(at(leader + 1), at(leader + 2));
    thread::scope(|scope| {
        let unknown = scope.spawn(|| with_leader(|| at(leader).get(&format!("/schemas/ids/{id}"))));
        assert_eq!(at(leader).get("/schemas/ids/1"), Ok(avro("R0", &[])));
        assert_eq!(at(leader).get("/subjects/R0/versions/1").map(|it| it["id"].clone()), Ok(json!(1)));
        cluster.net().restore();
        assert_eq!(unknown.join().expect("a response"), Ok(avro(&acknowledged.0[&id], &[])));
    });

    let leader = metadata_leader(&cluster);
    cluster.kill(leader);
    acknowledged.register(at(leader + 1), at(leader + 2));
    // The highest id is hard-deleted, and then the whole cluster is killed.
    let deleted = with_leader(|| at(leader + 1).try_register("deleted", &avro("Deleted", &[]))).expect("an id");
    // A repeated delete may find that the first attempt has succeeded.
    for (query, repeated) in [("", 40404), ("?permanent=true", 40401)] {
        let result = with_leader(|| at(leader + 2).delete(&format!("/subjects/deleted{query}")));
        assert!(result == Ok(json!([1])) || result == Err(repeated), "{result:?}");
    }
    cluster.kill_nodes(&[leader % 3 + 1, (leader + 1) % 3 + 1]);
    cluster.restart_all();
    assert!(acknowledged.register(at(leader), at(leader + 1)) > deleted);
    for registry in &registries {
        acknowledged.check(registry);
        assert_eq!(with_leader(|| registry.get("/subjects/race/versions")), Ok(Value::from([1])));
        assert_eq!(with_leader(|| registry.get(&format!("/schemas/ids/{deleted}"))), Err(40403));
    }
}
