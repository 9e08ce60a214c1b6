//! Properties of balancing, on seeded random clusters.

use leat_metadata::record::BrokerMode;
use leat_tests::tier;

use super::fixture::{Fixture, GIB, MIB, Random, lower_bound, unevenness};
use crate::planner::{Evacuation, balance, continue_balancing, evacuate};

/// Any racks, volumes, sizes, replication factors, placements and pins.
fn arbitrary(random: &mut Random) -> Fixture {
    let mut fixture = Fixture::new(2 + random.below(8), 0);
    let (brokers, racks, has_small_disks) = (fixture.nodes.len(), random.below(5), random.below(2) == 0);
    for _ in 0..1 + random.below(6) {
        let (bytes, ratio) = ([0, 1000, 10 * MIB, GIB][random.below(4)], [1.0, 2.0, 100.0][random.below(3)]);
        let (factor, used) = (1 + random.below(brokers.min(4)), 1 + random.below(brokers));
        fixture.add_topic(1 + random.below(16), factor, || random.size(bytes, ratio));
        for log in fixture.topics.last_mut().expect("a topic") {
            let mut nodes: Vec<i32> = (0..used.max(factor) as i32).collect();
            log.nodes = (0..factor).map(|_| nodes.swap_remove(random.below(nodes.len()))).collect();
            log.is_pinned = random.below(12) == 0;
        }
    }
    let most = fixture.bytes().into_iter().fold(MIB, u64::max);
    for node in &mut fixture.nodes {
        node.rack = (racks > 0).then(|| random.below(racks));
        if has_small_disks {
            node.capacity = random.size(most, 3.0);
            node.other_bytes = random.size(node.capacity / 50, 40.0);
        }
    }
    fixture
}

/// Three brokers with 30 to 60 partitions of three replicas, and two empty brokers.
fn grown(random: &mut Random) -> Fixture {
    let mut fixture = Fixture::new(3, 0);
    let (topics, ratio) = (1 + random.below(5), [1.0, 1.3, 3.0, 10.0][random.below(4)]);
    for _ in 0..topics {
        let bytes = random.size(20 * MIB, ratio);
        fixture.add_topic((30 + random.below(31)).div_ceil(topics), 3, || random.size(bytes, ratio));
    }
    if random.below(2) == 0 {
        fixture.add_topic(16, 3, || 500);
    }
    fixture.add_brokers(2, 0);
    fixture
}

#[test]
fn no_plan_breaks_a_constraint() {
    for seed in tier::seeds(3200) {
        let mut random = Random(seed);
        let mut fixture = arbitrary(&mut random);
        let node = random.below(fixture.nodes.len());
        let node = &mut fixture.nodes[node];
        match random.below(8) {
            0 => node.is_alive = false,
            1 => node.is_writable = false,
            2 => node.has_reported = false,
            3 => node.mode = BrokerMode::Maintenance,
            4 => node.mode = BrokerMode::Decommissioning,
            _ => {}
        }
        let (moves, mut stored) = (fixture.plan(continue_balancing), fixture.bytes());
        let fullness = |node: usize, stored: &[u64], fixture: &Fixture| {
            (stored[node] + fixture.nodes[node].other_bytes) as f64 / fixture.nodes[node].capacity as f64
        };
        let before: Vec<f64> = (0..stored.len()).map(|node| fullness(node, &stored, &fixture)).collect();
        for step in &moves {
            let log = fixture.log(step.partition).clone();
            assert!(!log.is_pinned && step.to.len() == step.from.len(), "seed {seed}: {step:?}");
            assert!(fixture.rack_conflicts(&step.to) <= fixture.rack_conflicts(&step.from), "seed {seed}: {step:?}");
            let added: Vec<_> =
                step.to.iter().filter(|node| !step.from.contains(node)).map(|&it| it as usize).collect();
            assert_eq!(step.bytes, log.bytes * added.len() as u64);
            for &node in &added {
                let it = &fixture.nodes[node];
                assert!(
                    it.is_alive && it.is_writable && it.has_reported && it.mode == BrokerMode::Active,
                    "seed {seed}"
                );
                // Even if no move has freed anything yet.
                stored[node] += log.bytes;
                let limit = if before[node] > 0.8 { 1.0 } else { 0.800_001 };
                assert!(log.bytes == 0 || fullness(node, &stored, &fixture) <= limit, "seed {seed}: {step:?}");
            }
        }
        fixture.execute(&moves);
    }
}

#[test]
fn any_cluster_converges_despite_noise_and_partial_execution() {
    for seed in tier::seeds(1600) {
        let mut random = Random(seed);
        let mut fixture = arbitrary(&mut random);
        fixture.noise = 0.01;
        fixture.run_pass(&mut random, seed % 2 == 0);
        // Noise can let a move fit that did not, but then the cluster comes to rest.
        let passes = (0..12).filter(|_| {
            fixture.noise_seed += 1;
            fixture.run_pass(&mut random, false) > 0
        });
        assert!(passes.count() <= 3, "seed {seed}");
    }
}

#[test]
fn growing_ends_even_and_copies_little_more_than_it_must() {
    // Fixed seeds: the bounds describe a heuristic on these clusters, and are not invariants.
    let (seeds, mut within_five_percent) = (u64::from(tier::cases(640)), 0);
    let (mut worst, mut worst_copy, mut sum_copy) = (0f64, 0f64, 0.0);
    for seed in 0..seeds {
        let mut random = Random(seed);
        let mut fixture = grown(&mut random);
        let bound = lower_bound(&fixture.bytes());
        fixture.noise = 0.02;
        let copied = fixture.run_pass(&mut random, seed % 4 == 0) as f64 / bound;
        let uneven = unevenness(&fixture.bytes());
        assert!(uneven <= 0.1 && copied <= 1.25, "seed {seed}: {uneven} from even, copied {copied} of the bound");
        within_five_percent += u64::from(uneven <= 0.05);
        (worst, worst_copy, sum_copy) = (worst.max(uneven), worst_copy.max(copied), sum_copy + copied);

        assert!(unevenness(&fixture.leaders()) <= 0.25, "seed {seed}: {:?}", fixture.leaders());
        for topic in 0..fixture.topics.len() {
            // Bytes come first, so large partitions can keep a topic from being exactly even.
            let replicas = fixture.topic_replicas(topic);
            let share = replicas.iter().sum::<u64>() as f64 / 5.0;
            assert!(unevenness(&replicas) < (3.0 / share).max(0.2), "seed {seed}: topic {topic} has {replicas:?}");
            assert!(replicas[3..].iter().all(|&count| count as f64 >= share / 2.0), "seed {seed}: {replicas:?}");
        }
        for _ in 0..4 {
            fixture.noise_seed += 1;
            assert_eq!(fixture.plan(balance).iter().map(|it| it.bytes).sum::<u64>(), 0, "seed {seed}");
        }
    }
    let mean_copy = sum_copy / seeds as f64;
    println!(
        "{within_five_percent} of {seeds} within 5 %, worst {worst:.3}; copied {mean_copy:.3}, worst {worst_copy:.3}"
    );
    assert!(within_five_percent * 10 >= seeds * 9 && mean_copy <= 1.05);
}

#[test]
fn an_executed_plan_leaves_nothing_to_do_and_growing_again_moves_nothing_back() {
    for seed in tier::seeds(640) {
        let mut fixture = grown(&mut Random(seed));
        fixture.execute(&fixture.plan(balance));
        assert_eq!(fixture.plan(continue_balancing), [], "seed {seed}");

        let before = fixture.bytes();
        fixture.add_brokers(1, 0);
        fixture.execute(&fixture.plan(balance));
        assert!(before.iter().zip(fixture.bytes()).all(|(&before, after)| after < before), "seed {seed}");
        assert_eq!(fixture.plan(balance), [], "seed {seed}");

        let evacuation = Evacuation { partitions: None, from: &[4, 5], to: &[], allows_fewer_replicas: false };
        let bytes = fixture.bytes();
        let moves = fixture.plan(|cluster| evacuate(cluster, evacuation)).expect("enough brokers");
        assert_eq!(fixture.execute(&moves), bytes[4] + bytes[5], "seed {seed}");
        // An evacuation moves only the replicas that it must. Balancing evens out the rest.
        fixture.nodes.truncate(4);
        fixture.execute(&fixture.plan(balance));
        assert!(unevenness(&fixture.bytes()) <= 0.1, "seed {seed}: {:?}", fixture.bytes());
    }
}
