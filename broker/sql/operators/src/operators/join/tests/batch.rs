//! The joins of batch queries.

use leat_plan::graph::{Expiry, Limits};
use leat_rows::Meta;
use leat_values::value::Type;

use super::*;
use crate::operator::Progress;
use crate::operators::model::{for_seeds, ints};
use crate::testing::Driver;

const END: Progress = Progress { watermark: i64::MAX, is_loaded: true };

fn start_batch(plan: &Join, is_changing: [bool; 2]) -> Driver {
    let types = [const { Type::BigInt }; 6];
    let output = &types[..if plan.kind.has_right_columns() { 6 } else { 3 }];
    Driver::new(NodeKind::Join(Box::new(plan.clone())), &is_changing.map(|it| (&types[..3], it)), output).into_batch()
}

#[test]
fn the_final_output_is_the_join_of_the_inputs_whichever_ends_first() {
    for_seeds(640, |random| {
        let plan = random_plan(random, &KINDS, JoinMode::Regular(Expiry::default()));
        let (is_changing, key_count) = ([random.one_in(3), random.one_in(3)], 2 + random.below(20));
        let (mut run, mut inputs) = (start_batch(&plan, is_changing), [Rows::new(), Rows::new()]);
        let (mut open_ports, mut table) = (vec![0_usize, 1], Rows::new());
        // Without memory, the hash join partitions its inputs, and loads frequent keys in blocks.
        run.set_limits(Limits::new(if random.one_in(3) { 1 << 20 } else { 0 }, None));
        while !open_ports.is_empty() {
            let port = random.pick(&open_ports);
            let output = if random.one_in(12) {
                open_ports.retain(|&other| other != port);
                run.progress(port, END)
            } else {
                let changes = Vec::from_iter((0..=random.below(5)).map(|_| {
                    let row = vec![random.value(key_count), random.value(3), Value::Int(0)];
                    let (row, weight) = random.change(&mut inputs[port], is_changing[port], row);
                    (row, Meta::new(weight, 0))
                }));
                run.rows(port, &changes)
            };
            output.into_iter().for_each(|(row, meta)| add(&mut table, row, meta.weight));
        }
        assert_eq!(table, brute_force(&plan, inputs.each_ref()), "{plan:?} {is_changing:?}");
    });
}

#[test]
fn a_larger_input_is_indexed_only_if_it_ends_first_and_easily_fits_in_memory() {
    for (sizes, buffer_bytes, indexed) in
        [([20, 200], 1 << 20, 20), ([200, 20], 8 << 10, 20), ([200, 20], 1 << 20, 200)]
    {
        let mut run = start_batch(&plan(JoinKind::Inner, JoinMode::Regular(Expiry::default())), [false; 2]);
        run.set_limits(Limits::new(buffer_bytes, None));
        let mut pairs = 0;
        for (port, size) in sizes.into_iter().enumerate() {
            for value in 0..size {
                pairs += run.rows(port, &[(ints([value % 20, value, 0]), Meta::new(1, 0))]).len();
            }
            pairs += run.progress(port, END).len();
        }
        assert_eq!(pairs, 200);
        assert_eq!(run.counts.kept.into_iter().max(), Some(indexed));
    }
}
