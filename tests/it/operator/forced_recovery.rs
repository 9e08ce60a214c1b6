//! Partitions that have lost their majority stay offline and report it until an operator forces a
//! recovery.

use leat_protocol::ErrorCode;

use super::admin::{self, OFFLINE_PARTITIONS_METRIC, RECOVERING_REPLICAS_METRIC};
use super::files;
use super::topic::Topic;
use crate::harness::{Cluster, skip_unless_leat, wait_until};
use crate::reassignments::{elect, reassign};

const UNCLEAN_ELECTION: i8 = 1;

#[test]
fn sole_replica_that_lost_its_log_stays_offline_until_allowed_to_start_empty() {
    if skip_unless_leat("sole_replica_that_lost_its_log_stays_offline_until_allowed_to_start_empty") {
        return;
    }
    let mut cluster = Cluster::start(1, &[]);
    let [mut lost, mut intact] = ["lost", "intact"].map(|name| Topic::create(&cluster, name, &[1]));
    cluster.terminate(1);
    files::delete_partition(&cluster, 1, "lost");
    cluster.restart(1);
    let is_reason_line = |line: &str| line.contains("the only replica has lost its log") && line.contains("lost-0");
    lost.expect_offline_until(&cluster, "the log has the reason", || cluster.log(1).lines().any(is_reason_line));
    // The partition stays offline across a restart.
    cluster.kill(1);
    cluster.restart(1);
    let is_counted_in_metrics = || {
        [RECOVERING_REPLICAS_METRIC, OFFLINE_PARTITIONS_METRIC]
            .iter()
            .all(|name| admin::metric(&cluster, 1, name) == Some(1.0))
    };
    lost.expect_offline_until(&cluster, "the metrics count it", is_counted_in_metrics);
    intact.write(&cluster);

    let (succeeded, output) = admin::recover(&cluster, &["lost", "--execute"]);
    assert!(!succeeded && output.contains("--allow-empty"), "{output}");
    assert_eq!(lost.write_to_each_broker(&cluster), [0; 0]);
    let (succeeded, output) = admin::recover(&cluster, &["--allow-empty", "--execute"]);
    assert!(
        succeeded && output.contains("all records are lost") && output.contains("Recovered 1 partition"),
        "{output}"
    );
    lost.acknowledged.clear();
    assert_eq!(lost.verify(&cluster), []);
    lost.write(&cluster);
    assert_eq!(lost.verify(&cluster)[0].0, 0);
    intact.verify(&cluster);
    assert_eq!(admin::metric(&cluster, 1, OFFLINE_PARTITIONS_METRIC), Some(0.0));
}

#[test]
fn a_kill_before_the_first_entry_is_reported_as_a_loss_only_without_an_inventory() {
    if skip_unless_leat("a_kill_before_the_first_entry_is_reported_as_a_loss_only_without_an_inventory") {
        return;
    }
    for has_inventory in [true, false] {
        let mut cluster = Cluster::start(1, &[]);
        let path = cluster.directory(1).join("inventory");
        wait_until("the inventory exists", || path.exists());
        let inventory = std::fs::read(&path).unwrap();
        Topic::create(&cluster, "events", &[1]);
        cluster.kill(1);
        // A kill between the replica's vote and its first entry leaves only the vote.
        files::delete_partition(&cluster, 1, "events");
        if has_inventory {
            std::fs::write(&path, inventory).unwrap();
        } else {
            std::fs::remove_file(&path).unwrap();
        }
        cluster.restart(1);
        Topic::existing("events").write(&cluster);
        cluster.terminate(1);
        let log = cluster.log(1);
        assert_eq!(log.contains("may have lost"), !has_inventory, "{log}");
    }
}

#[test]
fn two_deleted_directories_of_three_wait_for_a_recovery_that_first_shows_the_loss() {
    if skip_unless_leat("two_deleted_directories_of_three_wait_for_a_recovery_that_first_shows_the_loss") {
        return;
    }
    let mut cluster = Cluster::start(3, &[]);
    let mut topic = Topic::create(&cluster, "events", &[1, 2, 3]);
    let (surviving_log, end) = (topic.verify(&cluster), topic.end_offset());
    cluster.terminate(3);
    topic.clone().write(&cluster);
    cluster.kill_nodes(&[1, 2]);
    [1, 2].into_iter().for_each(|node| files::delete_partition(&cluster, node, "events"));
    cluster.restart_all();
    let is_reason_logged = || cluster.log(1).contains("a majority of the replicas has lost its logs");
    topic.expect_offline_until(&cluster, "the log has the reason", is_reason_logged);
    assert_eq!(admin::metric(&cluster, 3, OFFLINE_PARTITIONS_METRIC), Some(1.0));

    let (succeeded, dry_run_output) = admin::recover(&cluster, &[]);
    let loss_warning = format!("Broker 3 continues at offset {end}: any acknowledged record from there on is lost");
    assert!(
        succeeded && dry_run_output.contains("events-0: Broker 1 has lost its log, broker 2 has lost its log"),
        "{dry_run_output}"
    );
    assert!(
        dry_run_output.contains(&loss_warning) && dry_run_output.contains("Nothing was changed"),
        "{dry_run_output}"
    );
    assert_eq!(topic.write_to_each_broker(&cluster), [0; 0]);
    assert_eq!(admin::recover(&cluster, &[]), (true, dry_run_output), "the dry run has changed something");

    let (succeeded, output) = admin::recover(&cluster, &["events", "--partition", "0", "--execute"]);
    assert!(succeeded && output.contains(&loss_warning) && output.contains("leat group reset"), "{output}");
    topic.wait_for_replicas(&cluster, &[1, 2, 3]);
    assert_eq!(topic.verify(&cluster), surviving_log);
    let (succeeded, output) = admin::recover(&cluster, &[]);
    assert!(succeeded && output.contains("No partition has lost its majority"), "{output}");
    // The new replicas are a majority without the survivor.
    cluster.kill(3);
    topic.write(&cluster);
}

#[test]
fn an_unclean_election_continues_a_partition_that_lost_one_of_two_replicas() {
    if skip_unless_leat("an_unclean_election_continues_a_partition_that_lost_one_of_two_replicas") {
        return;
    }
    let mut cluster = Cluster::start(3, &[]);
    let mut topic = Topic::create(&cluster, "pair", &[1, 3]);
    cluster.kill(3);
    admin::wait_for_agreed_live_brokers(&cluster);
    // The reassignment cannot finish, and must not block the election.
    assert_eq!(admin::reassign(&cluster, "pair", Some(&[1, 2])), ErrorCode::NONE);
    wait_until("broker 2 knows of the move", || admin::is_reassigning(&cluster, 2, "pair"));
    assert_eq!(elect(&mut cluster.connect(2), UNCLEAN_ELECTION, "pair", &[0]), [ErrorCode::NONE]);
    topic.write(&cluster);
    topic.reassign_and_wait(&cluster, &[1, 2]);
    topic.write(&cluster);
    topic.verify(&cluster);
    assert_eq!(admin::unregister(&cluster, 3), (ErrorCode::NONE, String::new()));
}

/// The forced recovery retires replicas 4 and 5. They were a majority of the partition, and return
/// with more records than the survivor has.
#[test]
fn returning_retired_replicas_are_quarantined_and_elect_no_second_leader() {
    if skip_unless_leat("returning_retired_replicas_are_quarantined_and_elect_no_second_leader") {
        return;
    }
    let mut cluster = Cluster::start(5, &[]);
    let mut topic = Topic::create(&cluster, "events", &[4, 5, 1]);
    let mut retired_replicas_view = topic.clone();
    cluster.terminate(1);
    retired_replicas_view.write(&cluster);
    retired_replicas_view.write(&cluster);
    cluster.kill_nodes(&[4, 5]);
    cluster.restart(1);
    admin::wait_for_agreed_live_brokers(&cluster);
    let (succeeded, output) = admin::recover(&cluster, &["events", "--execute"]);
    assert!(succeeded && output.contains(&format!("Broker 1 continues at offset {}", topic.end_offset())), "{output}");
    assert!(output.contains("if they are only cut off, they may still accept records"), "{output}");
    topic.write(&cluster);

    // Without the survivor, only the retired replicas could lead.
    cluster.kill(1);
    cluster.restart_nodes(&[4, 5]);
    let is_quarantined = |node: usize| admin::metric(&cluster, node, "leat_stray_partitions") == Some(1.0);
    topic.expect_offline_until(&cluster, "both logs are quarantined", || is_quarantined(4) && is_quarantined(5));
    let (succeeded, strays) = admin::run(&["strays", "list", "--data-dir", cluster.directory(4).to_str().unwrap()]);
    let row = strays.lines().find(|line| line.starts_with("events")).unwrap_or_default();
    assert!(
        succeeded && row.split_whitespace().nth(2) == Some(&retired_replicas_view.end_offset().to_string()),
        "{strays}"
    );
    cluster.restart(1);
    topic.wait_for_replicas(&cluster, &[4, 5, 1]);
    topic.write(&cluster);
    assert_eq!(topic.verify(&cluster), topic.acknowledged);
}

/// Automatic replica repair reassigns ten partitions at a time.
#[test]
fn reassignments_without_a_majority_do_not_block_the_repair_of_other_partitions() {
    if skip_unless_leat("reassignments_without_a_majority_do_not_block_the_repair_of_other_partitions") {
        return;
    }
    let mut cluster = Cluster::start(3, &["leat.replica.repair.after.ms=3000"]);
    let lost_node = cluster.add();
    assert_eq!(admin::create(&cluster, "single", 10, &[lost_node]), ErrorCode::NONE);
    let topic = Topic::create(&cluster, "three", &[1, 2, lost_node]);
    cluster.kill(lost_node);
    for partition in 0..10 {
        assert_eq!(reassign(&mut cluster.connect(1), "single", partition, Some(vec![1])), ErrorCode::NONE);
    }
    topic.wait_for_replicas(&cluster, &[1, 2, 3]);
    topic.verify(&cluster);
    assert!(admin::is_reassigning(&cluster, 1, "single"));
    wait_until("the metric counts the others", || admin::metric(&cluster, 1, OFFLINE_PARTITIONS_METRIC) == Some(10.0));
}

#[test]
fn a_partition_can_be_recovered_again_after_its_survivor_is_lost_too() {
    if skip_unless_leat("a_partition_can_be_recovered_again_after_its_survivor_is_lost_too") {
        return;
    }
    let mut cluster = Cluster::start(1, &[]);
    let mut topic = Topic::create(&cluster, "events", &[1]);
    let mut epochs = Vec::new();
    for _ in 0..2 {
        epochs.push(topic.describe(&cluster, 1).unwrap().leader_epoch);
        cluster.terminate(1);
        files::delete_partition(&cluster, 1, "events");
        cluster.restart(1);
        wait_until("the partition is offline", || admin::metric(&cluster, 1, OFFLINE_PARTITIONS_METRIC) == Some(1.0));
        let (succeeded, output) = admin::recover(&cluster, &["--allow-empty", "--execute"]);
        assert!(succeeded && output.contains("Recovered 1 partition"), "{output}");
        topic.acknowledged.clear();
        topic.write(&cluster);
        topic.verify(&cluster);
    }
    epochs.push(topic.describe(&cluster, 1).unwrap().leader_epoch);
    assert!(epochs.is_sorted_by(|one, next| one < next), "{epochs:?}");
}

#[test]
fn replicas_that_are_cut_off_stop_serving_so_a_recovery_leaves_one_leader() {
    if skip_unless_leat("replicas_that_are_cut_off_stop_serving_so_a_recovery_leaves_one_leader") {
        return;
    }
    let cluster = Cluster::builder(5).proxies().timeouts(2_000, 3_000).start();
    let [mut retired, mut resumed] = ["retired", "resumed"].map(|name| Topic::create(&cluster, name, &[4, 5, 1]));
    let mut local = Topic::create(&cluster, "local", &[4, 5]);
    cluster.net().cut(&[4, 5], &[1, 2, 3]);
    for node in [4, 5] {
        wait_until("it has noticed", || cluster.log(node).contains("suspending the partitions"));
        wait_until("it lets no consumer wait", || retired.read(&cluster, node).is_none());
    }
    wait_until("the recovery is possible", || {
        admin::recover(&cluster, &["retired", "--execute"]).1.contains("Recovered 1 partition")
    });
    retired.write(&cluster);
    assert!(retired.write_to_each_broker(&cluster).iter().all(|node| *node == 1));
    wait_until("a partition on one side continues", || !local.write_to_each_broker(&cluster).is_empty());

    cluster.net().restore();
    wait_until("the retired replicas are replaced", || {
        retired.write_to_each_broker(&cluster);
        retired.agreed_replicas(&cluster).is_some()
    });
    retired.verify(&cluster);
    resumed.write(&cluster);
    resumed.verify(&cluster);
}

#[test]
fn partitions_outlive_a_metadata_majority_that_has_exited_or_if_suspension_is_off() {
    if skip_unless_leat("partitions_outlive_a_metadata_majority_that_has_exited_or_if_suspension_is_off") {
        return;
    }
    for is_paused in [false, true] {
        let setting = format!("leat.fence.suspend.enable={}", !is_paused);
        let mut cluster = Cluster::builder(5).timeouts(2_000, 3_000).set(&[setting]).start();
        let mut topic = Topic::create(&cluster, "events", &[1, 2, 3]);
        (3..=5).for_each(|node| if is_paused { cluster.pause(node) } else { cluster.kill(node) });
        wait_until("it is fenced", || cluster.log(1).contains("the broker is fenced"));
        // Time for the suspension that must not happen.
        std::thread::sleep(std::time::Duration::from_secs(1));
        (3..=5).filter(|_| is_paused).for_each(|node| cluster.kill(node));
        topic.write(&cluster);
    }
}
