//! Tests keyed state against a plain map, with warm, cold and spilled states.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;
use crate::spill_tests::MemorySpillStore;
use leat_rows::codec::put_int;

/// A state so large that a block holds only a few.
#[derive(Debug, Clone, Default, PartialEq)]
struct TestState {
    text: Vec<u8>,
    due: Option<i64>,
}

impl KeyState for TestState {
    type Plan = ();

    fn new((): &()) -> TestState {
        TestState::default()
    }

    fn is_empty(&self) -> bool {
        self.text.is_empty()
    }

    fn due_watermark(&self, (): &()) -> Option<i64> {
        self.due
    }

    fn bytes(&self) -> usize {
        self.text.len()
    }

    fn encode(&self, out: &mut Vec<u8>) {
        put_int(out, self.due.unwrap_or(-1));
        put_bytes(out, &self.text);
    }

    fn decode((): &(), reader: &mut Reader<'_>) -> Result<TestState, CorruptState> {
        let due = reader.int()?;
        Ok(TestState { due: (due >= 0).then_some(due), text: reader.bytes()?.to_vec() })
    }
}

#[derive(Debug, Clone)]
enum Step {
    /// Writes this many bytes for a key, which are due at a time.
    Write(u8, usize, Option<i64>),
    Read(u8),
    FireTimers(i64),
    Spill(usize),
    Restart,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let key = || 0u8..60;
    let write = (key(), 0usize..4_000, prop::option::of(0i64..200));
    let step = prop_oneof![
        6 => write.prop_map(|(key, len, due)| Step::Write(key, len, due)),
        3 => key().prop_map(Step::Read),
        1 => (0i64..200).prop_map(Step::FireTimers),
        3 => (0usize..100_000).prop_map(Step::Spill),
        1 => Just(Step::Restart),
    ];
    prop::collection::vec(step, 0..150)
}

fn saved(keyed: &KeyedStore<TestState>) -> Vec<u8> {
    let mut bytes = Vec::new();
    keyed.encode(&mut bytes).unwrap();
    bytes
}

fn store_on(disk: &MemorySpillStore) -> KeyedStore<TestState> {
    let mut keyed = KeyedStore::new();
    keyed.set_spill_store(Box::new(disk.clone()));
    keyed
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(leat_tests::tier::cases(256)))]

    #[test]
    fn key_returns_its_last_written_state(steps in steps()) {
        let (mut disk, mut all) = (MemorySpillStore::default(), BTreeMap::<u8, TestState>::new());
        let mut keyed = store_on(&disk);
        for step in steps {
            match step {
                Step::Write(key, len, due) => {
                    let expected_state = TestState { text: vec![key; len], due };
                    keyed.with_state(&(), &[key], |state| *state = expected_state.clone()).unwrap();
                    all.insert(key, expected_state);
                }
                Step::Read(key) => {
                    let actual = keyed.with_state(&(), &[key], |state| state.clone()).unwrap();
                    prop_assert_eq!(actual, all.get(&key).cloned().unwrap_or_default());
                }
                Step::FireTimers(watermark) => {
                    let mut fired = BTreeMap::new();
                    keyed.fire_timers(&(), watermark, |key, state| {
                        fired.insert(key[0], std::mem::take(state));
                        Ok(())
                    }).unwrap();
                    let due = all.extract_if(.., |_, expected_state| expected_state.due.is_some_and(|due| due <= watermark));
                    prop_assert_eq!(fired, due.collect::<BTreeMap<_, _>>());
                }
                Step::Spill(bytes_max) => keyed.spill(bytes_max),
                Step::Restart => {
                    let bytes = saved(&keyed);
                    disk = MemorySpillStore::default();
                    keyed = store_on(&disk);
                    keyed.decode(&(), &mut Reader::new(&bytes), |_, _| {}).unwrap();
                }
            }
            all.retain(|_, expected_state| !expected_state.text.is_empty());
            let mut in_memory = KeyedStore::new();
            for (key, expected_state) in &all {
                in_memory.insert(&(), &[*key], expected_state.clone(), 0);
            }
            prop_assert!(saved(&keyed) == saved(&in_memory), "an equal state has equal bytes");
        }
        keyed.fire_timers(&(), 1_000, |_, state| { *state = TestState::default(); Ok(()) }).unwrap();
        for key in 0..60 {
            keyed.with_state(&(), &[key], |state| *state = TestState::default()).unwrap();
        }
        prop_assert!(disk.is_empty() && keyed.bytes() == 0 && keyed.timers.is_empty(), "nothing is left");
    }
}
