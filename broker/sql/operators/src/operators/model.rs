//! Runs an operator over integer rows in model tests, and checks after each call what must always
//! hold: the output is a valid table, the counts add up, and restarts change nothing.

use std::collections::BTreeMap;

use leat_plan::graph::NodeKind;
use leat_rows::Meta;
use leat_values::value::{Type, Value};

use crate::operator::{Flush, Progress};
use crate::testing::{Change, Driver};

/// Rows with their weights, none of which is 0.
pub(super) type Rows = BTreeMap<Vec<Value>, i64>;

pub(super) fn add(rows: &mut Rows, row: Vec<Value>, weight: i64) {
    let sum = rows.get(&row).unwrap_or(&0) + weight;
    assert!(sum >= 0, "{row:?} is retracted, but was not emitted");
    if sum == 0 {
        rows.remove(&row);
    } else {
        rows.insert(row, sum);
    }
}

pub(super) fn ints<const N: usize>(ints: [i64; N]) -> Vec<Value> {
    ints.map(Value::Int).into()
}

/// Runs a test with many seeds, and names the one that fails.
pub(super) fn for_seeds(full_count: u32, test: impl Fn(&mut Random)) {
    for seed in 0..leat_tests::tier::cases(full_count) {
        let run = std::panic::AssertUnwindSafe(|| test(&mut Random(seed.into())));
        assert!(std::panic::catch_unwind(run).is_ok(), "seed {seed}");
    }
}

/// SplitMix64.
#[derive(Clone)]
pub(super) struct Random(u64);

impl Random {
    pub(super) fn below(&mut self, end: i64) -> i64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ self.0 >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((mixed ^ mixed >> 31) % end.unsigned_abs()).cast_signed()
    }

    pub(super) fn one_in(&mut self, count: i64) -> bool {
        self.below(count) == 0
    }

    pub(super) fn pick<T: Clone>(&mut self, items: &[T]) -> T {
        items[self.below(items.len() as i64) as usize].clone()
    }

    /// An integer below `end`, or sometimes null.
    pub(super) fn value(&mut self, end: i64) -> Value {
        if self.one_in(8) { Value::Null } else { Value::Int(self.below(end)) }
    }

    /// Adds `row` to `rows`, or if they are changing, perhaps retracts one of them instead.
    pub(super) fn change(&mut self, rows: &mut Rows, is_changing: bool, row: Vec<Value>) -> (Vec<Value>, i64) {
        let mut change = (row, self.pick(&[1, 1, 1, 2, 3]));
        if is_changing && !rows.is_empty() && self.below(5) < 2 {
            let (row, &weight) = rows.iter().nth(self.below(rows.len() as i64) as usize).unwrap();
            change = (row.clone(), -1 - self.below(weight));
        }
        add(rows, change.0.clone(), change.1);
        change
    }
}

/// An operator, and a replica of it that is restarted.
pub(super) struct Replicas {
    pub(super) leader: Driver,
    replica: Driver,
    /// The sum of the output so far.
    pub(super) table: Rows,
}

impl Replicas {
    /// `inputs` has the number of columns of each input, and whether it is changing.
    pub(super) fn new(kind: NodeKind, inputs: &[(usize, bool)], arity: usize) -> Replicas {
        let types = vec![Type::BigInt; 16];
        let inputs: Vec<_> = inputs.iter().map(|&(arity, is_changing)| (&types[..arity], is_changing)).collect();
        let driver = || Driver::new(kind.clone(), &inputs, &types[..arity]);
        Replicas { leader: driver(), replica: driver(), table: Rows::new() }
    }

    fn call(&mut self, call: impl Fn(&mut Driver) -> Vec<Change>) -> Vec<Change> {
        let changes = call(&mut self.leader);
        assert!(changes == call(&mut self.replica), "the replicas emit different rows");
        assert_eq!((&self.leader.emissions, self.leader.counts), (&self.replica.emissions, self.replica.counts));
        assert_eq!(self.leader.yields, self.replica.yields);
        for (row, meta) in &changes {
            assert_ne!(meta.weight, 0);
            add(&mut self.table, row.clone(), meta.weight);
        }
        let counts = self.leader.counts;
        let outcomes = [counts.kept, counts.freed, counts.cancelled, counts.late, counts.filtered];
        assert_eq!(counts.added_in, [0, 1].map(|port| outcomes.iter().map(|it| it[port]).sum::<u64>()), "{counts:?}");
        changes
    }

    pub(super) fn rows(&mut self, port: usize, changes: &[Change]) -> Vec<Change> {
        self.call(|driver| driver.rows(port, changes))
    }

    pub(super) fn row(&mut self, port: usize, row: Vec<Value>, weight: i64, time: i64) -> Vec<Change> {
        self.rows(port, &[(row, Meta::new(weight, time))])
    }

    pub(super) fn progress(&mut self, port: usize, watermark: i64, is_loaded: bool) -> Vec<Change> {
        self.call(|driver| driver.progress(port, Progress { watermark, is_loaded }))
    }

    pub(super) fn flush(&mut self) -> Vec<Change> {
        self.call(|driver| driver.flush(Flush::All))
    }

    /// Flushes, and sometimes restarts the replica.
    pub(super) fn end_entry(&mut self, random: &mut Random) -> Vec<Change> {
        let changes = self.flush();
        if random.one_in(6) {
            assert!(self.leader.snapshot() == self.replica.snapshot(), "the replicas save different state");
            self.replica.restart();
        }
        changes
    }

    /// How often the operator yields during `calls`, which measures its work.
    pub(super) fn yields(&mut self, calls: impl FnOnce(&mut Replicas)) -> usize {
        let before = self.leader.yields;
        calls(self);
        self.leader.yields - before
    }

    pub(super) fn assert_no_state(&mut self) {
        assert_eq!((self.leader.snapshot().1.len(), self.leader.counts.kept), (0, [0, 0]));
    }
}
