//! `leat bench`.

use std::collections::BTreeSet;

use super::leat::{client, topic};
use crate::harness::unique;

#[test]
fn random_keys_reach_every_partition_and_consume_needs_records() {
    let missing = unique("missing");
    assert!(client(&["bench", "consume", &missing]).failed(4).contains(&missing));

    for load in [["produce", "--records", "500"], ["latency", "--seconds", "0.01"]] {
        let name = topic("keyed", 4);
        assert!(client(&["bench", "consume", &name]).failed(1).contains("no records to read"));
        client(&[&["bench"][..], &load, &[&name, "--random-keys", "--rate", "5000"]].concat()).ok();
        let key_sizes = client(&["consume", &name, "--exit", "--format", "%p:%K\\n"]).ok();
        assert_eq!(key_sizes.lines().collect::<BTreeSet<_>>(), BTreeSet::from(["0:8", "1:8", "2:8", "3:8"]));
    }
}
