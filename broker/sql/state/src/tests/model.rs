//! Random operations on several stores with one budget, compared with maps.

use std::collections::BTreeMap;

use leat_tests::tier;

use super::*;

type Model = BTreeMap<(u32, Vec<u8>), BTreeMap<Vec<u8>, Vec<u8>>>;

const TABLES: [u32; 4] = [0, 1, 256, u32::MAX];

struct Subject {
    store: Store,
    model: Model,
    groups: usize,
    keys: usize,
}

/// Mostly short, sometimes beyond a one-byte length, rarely beyond a page or block.
fn random_len(random: &mut Random) -> usize {
    match random.below(200) {
        0 => 1500 + random.below(4000),
        1..10 => 240 + random.below(30),
        _ => random.below(40),
    }
}

/// Distinct keys of all lengths, some empty, some prefixes of others, some with long prefixes.
fn numbered_key(number: usize) -> Vec<u8> {
    let prefix = match number % 61 {
        1 => 252,
        2 if number < 200 => 2500,
        _ => 0,
    };
    let digits = number.to_be_bytes().into_iter().skip_while(|byte| *byte == 0);
    [vec![0; prefix], digits.collect(), vec![0; number % 3]].concat()
}

impl Subject {
    fn step(&mut self, random: &mut Random, delete_percent: usize) {
        let number = if random.below(3) == 0 { 0 } else { random.below(self.groups) };
        let (table, group_key) = (TABLES[number % TABLES.len()], numbered_key(number / TABLES.len()));
        let group = Group { table, key: &group_key };
        let model = self.model.entry((table, group_key.clone())).or_default();
        let key = numbered_key(random.below(if number == 0 { 3000 } else { self.keys }));
        self.store.prefetch([group, Group { table: table ^ 1, key: &key }].into_iter().map(Group::id));
        match random.below(100) {
            0..15 => {
                let mut value = vec![1];
                let is_found = self.store.get(group, &key, &mut value).unwrap();
                assert_eq!(is_found.then_some(&value), model.get(&key));
            }
            15..30 => {
                let from = if random.below(2) == 0 { Vec::new() } else { key };
                let (limit, mut entries) = ([0, 1, 3, 80][random.below(4)], Entries::default());
                let has_more = self.store.scan(group, &from, limit, &mut entries).unwrap();
                let expected = model.range(from..).take(limit).map(|(key, value)| (&key[..], &value[..]));
                assert!(entries.iter().eq(expected));
                assert_eq!(has_more, entries.len() == limit);
                if random.below(400) < delete_percent {
                    self.store.delete_all(group, &entries).unwrap();
                    for (key, _) in entries.iter() {
                        model.remove(key);
                    }
                }
            }
            _ if random.below(100) < delete_percent => {
                self.store.delete(group, &key).unwrap();
                model.remove(&key);
            }
            _ => {
                let value = vec![random.below(256) as u8; random_len(random)];
                self.store.put(group, &key, &value).unwrap();
                model.insert(key, value);
            }
        }
    }

    /// Checks the export against that of a store without history, and continues with its import.
    fn restore(&mut self, backend: &Arc<Backend>, skipped: Option<u32>) {
        self.model.retain(|(table, _), _| Some(*table) != skipped);
        let mut fresh = Store::new(Backend::in_memory(u64::MAX));
        for ((table, group_key), entries) in &self.model {
            for (key, value) in entries {
                fresh.put(Group { table: *table, key: group_key }, key, value).unwrap();
            }
        }
        let chunks = export(&mut self.store, skipped).unwrap();
        assert!(chunks == export(&mut fresh, None).unwrap());
        self.store = import(backend, &chunks).unwrap();
    }
}

#[test]
fn stores_behave_like_maps() {
    for seed in 0..tier::pick(4, 16) {
        println!("seed {seed}");
        let mut random = Random(seed << 32);
        let budgets = [[0, TINY_BUDGET], [TINY_BUDGET, 300_000], [TINY_BUDGET; 2], [1 << 30; 2]][seed as usize % 4];
        let backend = Backend::in_memory(budgets[1]);
        let mut subjects = [(5000, 2), (300, 20), (6, 500)].map(|(groups, keys)| Subject {
            store: Store::new(backend.clone()),
            model: Model::new(),
            groups,
            keys,
        });
        for _ in 0..24 {
            let subject = &mut subjects[random.below(3)];
            let delete_percent = [0, 5, 30, 90][random.below(4)];
            for _ in 0..1500 {
                subject.step(&mut random, delete_percent);
            }
            match random.below(8) {
                0 => subject.restore(&backend, TABLES.get(random.below(12)).copied()),
                1 => subject.store.maintain().unwrap(),
                2 | 3 => backend.set_memory_bytes(budgets[random.below(2)]),
                _ => {}
            }
        }
        subjects.iter_mut().for_each(|subject| subject.restore(&backend, None));
        drop(subjects);
        assert_eq!((backend.memory_bytes(), backend.disk_bytes()), (0, 0));
    }
}

#[test]
fn many_groups_and_deep_trees_grow_and_shrink_in_memory() {
    let count = 30_000;
    let shuffled = |step: u64| (0..count).map(move |n| n * step % count);
    let mut store = Store::new(Backend::in_memory(1 << 30));
    fill(&mut store, 0..count).unwrap();
    shuffled(7919).for_each(|n| store.put(QUEUE, &n.to_be_bytes(), &[0; 200]).unwrap());
    verify(&mut store, 0..count).unwrap();
    let mut entries = Entries::default();
    let mut next = 0u64;
    while next < count {
        let has_more = store.scan(QUEUE, &next.to_be_bytes(), usize::MAX, &mut entries).unwrap();
        assert!(!entries.is_empty() && entries.len() * 208 < (1 << 20) + 208);
        assert!(entries.iter().zip(next..).all(|((key, _), n)| key == n.to_be_bytes()));
        next += entries.len() as u64;
        assert_eq!(has_more, next < count);
    }
    let mut value = Vec::new();
    for n in shuffled(10_007) {
        verify(&mut store, [n].into_iter()).unwrap();
        assert!(store.get(QUEUE, &n.to_be_bytes(), &mut value).unwrap());
        store.delete(Group { table: 1, key: &n.to_be_bytes() }, &[]).unwrap();
        store.delete(QUEUE, &n.to_be_bytes()).unwrap();
    }
    assert!(export(&mut store, None).unwrap().is_empty());
    assert!(store.memory_bytes() < 16 << 10, "{store:?}");
}

#[test]
fn groups_with_equal_hashes_stay_apart() {
    // A word that equals the hash's state makes the state zero, whatever came before it.
    let keys = (0..300).map(|n: u64| {
        let state = mix(mix(0x243f_6a88_85a3_08d3 ^ 16) ^ n);
        [n.to_le_bytes(), state.to_le_bytes()].concat()
    });
    let ids: Vec<u64> =
        keys.clone().map(|key| crate::key::HashedGroup::new(Group { table: 0, key: &key }).id).collect();
    assert!(ids.iter().all(|id| *id == ids[0]));
    for budget in [0, 1 << 30] {
        let backend = Backend::in_memory(budget);
        let mut store = Store::new(backend.clone());
        keys.clone().rev().for_each(|key| store.put(Group { table: 0, key: &key }, &key, &[]).unwrap());
        keys.clone().step_by(2).for_each(|key| store.delete(Group { table: 0, key: &key }, &key).unwrap());
        let mut restored = import(&backend, &export(&mut store, None).unwrap()).unwrap();
        for (n, key) in keys.clone().enumerate() {
            for store in [&mut store, &mut restored] {
                assert_eq!(first_key(store, Group { table: 0, key: &key }), (n % 2 == 1).then(|| key.clone()));
            }
        }
    }
}
