//! A large cluster with skewed sizes grows by a tenth and shrinks again: 100 brokers with 100,000
//! partitions in the full tier. `--nocapture` prints the figures of docs/internals/balancing.md.

use leat_tests::tier;

use super::fixture::{Fixture, MIB, Random, lower_bound, unevenness};
use crate::Cluster;
use crate::planner::{Evacuation, balance, evacuate};

#[expect(clippy::disallowed_methods, reason = "the time is only printed")]
fn timed<T>(step: &str, fixture: &Fixture, planner: impl FnOnce(Cluster<'_>) -> T) -> T {
    fixture.plan(|cluster| {
        let start = std::time::Instant::now();
        let plan = planner(cluster);
        println!("{step}: {:.2?}", start.elapsed());
        plan
    })
}

fn grow_and_shrink(racks: usize) {
    let (brokers, partitions) = tier::pick((30, 4000), (100, 100_000));
    let (mut fixture, mut random, mut remaining) = (Fixture::new(brokers, racks), Random(7), partitions);
    while remaining > 0 {
        let (count, bytes) = ((random.size(1, 500.0) as usize).min(remaining), random.size(MIB, 1000.0));
        fixture.add_topic(count, 3, || random.size(bytes, 10.0));
        remaining -= count;
    }
    let check = |step: &str, fixture: &Fixture, brokers: std::ops::Range<usize>, copied: f64| {
        let [bytes, replicas, leaders] =
            [fixture.bytes(), fixture.replicas(), fixture.leaders()].map(|it| unevenness(&it[brokers.clone()]));
        println!(
            "{racks} racks, {step}: copied {copied:.3}; bytes {bytes:.3}, replicas {replicas:.3}, leaders {leaders:.3}"
        );
        assert!(bytes <= 0.05 && replicas <= 0.1 && leaders <= 0.1 && copied <= 1.1, "{step}");
        assert!(racks == 0 || fixture.logs().all(|log| fixture.rack_conflicts(&log.nodes) == 0));
    };
    fixture.execute(&fixture.plan(balance));

    let added = brokers / 10;
    fixture.add_brokers(added, racks);
    let bound = lower_bound(&fixture.bytes());
    let copied = fixture.execute(&timed("plan to grow", &fixture, balance)) as f64 / bound;
    check("grown", &fixture, 0..brokers + added, copied);
    assert_eq!(timed("nothing to do", &fixture, balance), []);

    let (from, bound): (Vec<i32>, u64) = ((0..added as i32).collect(), fixture.bytes()[..added].iter().sum());
    let evacuation = Evacuation { partitions: None, from: &from, to: &[], allows_fewer_replicas: false };
    let copied = fixture.execute(&timed("plan to shrink", &fixture, |it| evacuate(it, evacuation)).expect("a plan"));
    check("shrunk", &fixture, added..brokers + added, copied as f64 / bound as f64);
    assert_eq!(fixture.replicas()[..added], vec![0; added]);
}

#[test]
fn a_large_cluster_grows_and_shrinks() {
    grow_and_shrink(0);
}

#[test]
fn a_large_cluster_with_racks_grows_and_shrinks() {
    grow_and_shrink(tier::pick(3, 5));
}

#[test]
fn a_long_pass_with_noise_copies_little_more_than_it_must() {
    let (mut fixture, mut random) = (Fixture::new(9, 3), Random(11));
    for _ in 0..tier::pick(12, 60) {
        let (count, bytes) = (random.size(1, 100.0) as usize, random.size(MIB, 1000.0));
        fixture.add_topic(count, 3, || random.size(bytes, 10.0));
    }
    fixture.execute(&fixture.plan(balance));
    fixture.add_brokers(3, 3);
    fixture.noise = 0.02;
    let bound = lower_bound(&fixture.bytes());
    let copied = fixture.run_pass(&mut random, false) as f64 / bound;
    let uneven = [fixture.bytes(), fixture.replicas(), fixture.leaders()].map(|it| unevenness(&it));
    println!("copied {copied:.3}; bytes, replicas, leaders {uneven:.3?}");
    assert!(copied <= 1.1 && uneven[0] <= 0.05 && uneven[1] <= 0.1 && uneven[2] <= 0.1);
}
