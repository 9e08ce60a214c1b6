//! Damage to the journal is reported, and a replay never makes it worse.

use std::fs;
use std::path::PathBuf;

use super::power_loss_tests::World;
use crate::{DataDir, Env};

/// Three commits in `journal.0`, the second of which revokes the first, and two in `journal.1`. Log 0
/// is synced, and log 1 has its last records only in the journal.
fn crashed() -> World {
    let mut world = World::new(1, 1);
    world.start().unwrap();
    let journal = world.data().journal().clone();
    [0, 1, 0].into_iter().for_each(|n| world.write(n, 100).unwrap());
    let segment = world.root.path().join(format!("t-1/{:020}.log", 0));
    let synced = fs::read(&segment).unwrap();
    world.commit();
    world.truncate(0, 1).and_then(|()| world.write(0, 200)).unwrap();
    for _ in 0..3 {
        world.write(1, 600).unwrap();
        world.commit();
        journal.end_generation();
    }
    world.stop(true);
    fs::write(segment, synced).unwrap();
    world
}

fn file(world: &World, name: &str) -> PathBuf {
    world.root.path().join(name)
}

/// Returns whether the loss is reported. If not, there must be none.
fn is_reported(mut world: World) -> bool {
    assert!(DataDir::needs_replay(&Env::default(), world.root.path()));
    world.open_directory().unwrap();
    world.open_log(0).expect("a synced log stays intact");
    let is_reported = world.data().journal().has_lost_writes();
    assert!(is_reported || world.open_log(1).is_ok());
    for expected in [is_reported, false] {
        world.stop(false);
        world.open_directory().unwrap();
        assert_eq!(world.data().journal().has_lost_writes(), expected, "the report lasts until it is confirmed");
        world.data().confirm_boot().unwrap();
    }
    is_reported
}

#[test]
fn a_flipped_bit_is_reported_unless_its_sector_is_padding() {
    assert!(!is_reported(crashed()));
    for (name, len) in [("journal", 489), ("journal.0", 3 << 12), ("journal.1", 2 << 12)] {
        for position in (0..len).step_by(len / 25) {
            let world = crashed();
            let mut bytes = fs::read(file(&world, name)).unwrap();
            let is_used = bytes.chunks(512).nth(position / 512).unwrap().iter().any(|byte| *byte != 0);
            bytes[position] ^= 4;
            fs::write(file(&world, name), bytes).unwrap();
            assert_eq!(is_reported(world), is_used, "{name} at {position}");
        }
    }
}

#[test]
fn a_missing_cut_or_unreadable_file_and_a_lost_commit_are_reported() {
    for name in ["journal", "journal.0", "journal.1"] {
        let world = crashed();
        fs::remove_file(file(&world, name)).unwrap();
        assert!(is_reported(world), "{name}");
        let world = crashed();
        fs::write(file(&world, name), []).unwrap();
        assert!(is_reported(world), "{name}");
        let world = crashed();
        world.disk.make_unreadable(&file(&world, name));
        assert!(is_reported(world), "{name}");
    }
    for (name, commit) in [("journal.0", 0), ("journal.0", 1), ("journal.0", 2), ("journal.1", 0)] {
        let world = crashed();
        let mut bytes = fs::read(file(&world, name)).unwrap();
        bytes[commit << 12..][..1 << 12].fill(0);
        fs::write(file(&world, name), bytes).unwrap();
        assert!(is_reported(world), "{name}, commit {commit}");
    }
}

#[test]
fn an_idle_journal_shrinks_to_nothing() {
    let mut world = crashed();
    world.start().unwrap();
    (0..2).for_each(|_| world.write(0, 100).unwrap());
    world.commit();
    let journal = world.data().journal().clone();
    for _ in 0..3 {
        journal.end_generation();
        journal.start_retirement().unwrap().finish().unwrap();
    }
    assert!(!DataDir::needs_replay(&Env::default(), world.root.path()));
}
