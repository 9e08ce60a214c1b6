//! A cluster below feature level 5 is upgraded by a restart of all brokers, never by a rolling one.

use std::collections::BTreeMap;
use std::fs;

use super::topic::Topic;
use crate::features::{levels, update_feature_level};
use crate::harness::{Cluster, leat, skip_unless_leat, wait_until};
use crate::released::archive;
use crate::released::upgrade::{previous_binary, start_at_level_4, upgrade_offline};
use crate::tiering::fixture::files_below;

const REMEDY: &str = "stop all brokers and start them with the new release";

fn level(cluster: &Cluster, node: usize) -> i16 {
    levels(&mut cluster.connect(node)).2
}

#[test]
fn a_majority_raises_the_level_and_late_or_empty_brokers_follow() {
    if skip_unless_leat("a_majority_raises_the_level_and_late_or_empty_brokers_follow") {
        return;
    }
    let mut cluster = Cluster::of(archive::unpack("b81221a", "three"), 3, &[]);
    cluster.restart_nodes(&[3, 2]);
    assert_eq!([2, 3].map(|node| level(&cluster, node)), [5, 5]);
    let rejection = update_feature_level(&mut cluster.connect(2), 6, false).error_message.expect("a rejection");
    assert!(rejection.contains("Broker 1 supports"), "{rejection}");

    cluster.restart(1);
    let mut topic = Topic::create(&cluster, "events", &[1, 2, 3]);
    topic.write(&cluster);
    cluster.kill(2);
    fs::remove_dir_all(cluster.directory(2)).unwrap();
    cluster.restart(2);
    topic.verify(&cluster);
    for node in 1..=3 {
        assert_eq!(level(&cluster, node), 5);
        assert!(["inventory", "incarnations"].iter().all(|file| cluster.directory(node).join(file).exists()));
    }
    assert_eq!(update_feature_level(&mut cluster.connect(2), 6, false).error_message, None);
}

#[test]
#[ignore = "needs the binary of the previous release: `just upgrade`"]
fn previous_binary_at_level_4_is_not_joined_and_can_take_over_after_the_upgrade() {
    let mut cluster = start_at_level_4(&[]);
    let mut topic = Topic::create(&cluster, "events", &[1, 2, 3]);
    topic.write(&cluster);
    cluster.kill(1);
    let directory = cluster.directory(1);
    let files = || BTreeMap::from_iter(files_below(&directory).into_iter().map(|it| (it.clone(), fs::read(it).ok())));
    let before = files();
    leat().clone_into(&mut cluster.leat);
    cluster.launch(1);
    assert!(!cluster.wait_for_exit(1).success());
    assert!(cluster.log(1).contains(REMEDY) && files() == before);

    // Older brokers that start later are not joined either.
    cluster.kill_nodes(&[2, 3]);
    cluster.launch(1);
    let mentions = |cluster: &Cluster| cluster.log(1).matches(REMEDY).count();
    let earlier_mentions = mentions(&cluster);
    wait_until("broker 1 has opened its directory", || files() != before);
    cluster.leat = previous_binary();
    cluster.restart_nodes(&[2, 3]);
    wait_until("broker 1 names the remedy", || mentions(&cluster) > earlier_mentions);
    assert_eq!(cluster.serving_nodes(), [2, 3]);
    cluster.kill(1);
    cluster.restart(1);
    assert_eq!(level(&cluster, 1), 4);
    topic.write(&cluster);

    // The previous release replays the upgrade, and a broker that has missed it joins that release.
    upgrade_offline(&mut cluster, &[1, 2]);
    cluster.kill_nodes(&[1, 2]);
    cluster.leat = previous_binary();
    cluster.restart_nodes(&[1, 2]);
    leat().clone_into(&mut cluster.leat);
    cluster.restart(3);
    assert_eq!([1, 2, 3].map(|node| level(&cluster, node)), [5; 3]);
    topic.write(&cluster);
    topic.verify(&cluster);
}
