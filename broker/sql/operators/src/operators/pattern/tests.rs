//! Compares the operator with a backtracking matcher, through random watermarks and restarts.

use leat_plan::graph::{
    MatchRecognize, Measure, Navigation, NodeKind, Pattern, Reference, RowsPerMatch, Skip, Variable,
};
use leat_rows::Meta;
use leat_values::expr::{Comparison, Expr};
use leat_values::value::{Type, Value};

use crate::operator::Progress;
use crate::operators::model::{Random, for_seeds, ints};
use crate::testing::Driver;

/// A time and a value.
type Event = [i64; 2];

const NAMES: [&str; 4] = ["A", "B", "C", "D"];

/// A: the value is below 2. B: it is above 0. C: it is above 2. D: it is above that of the last A.
fn plan(pattern: Pattern, within_ms: Option<i64>) -> MatchRecognize {
    let value = |variables| Reference::Column(Navigation { variables, ..Navigation::default() }, 1);
    let (int, current) = (|int| Expr::Literal(Value::Int(int)), || Expr::Column(0));
    let sides = [(current(), int(2)), (int(0), current()), (int(2), current()), (Expr::Column(1), current())];
    let variables = NAMES.into_iter().zip(sides).map(|(name, (less, greater))| Variable {
        name: name.to_owned(),
        condition: Some(Expr::Compare(Comparison::Lt, less.into(), greater.into())),
        references: [value(vec![])].into_iter().chain((name == "D").then(|| value(vec![0]))).collect(),
    });
    let measures = [Reference::Classifier(Navigation::default()), Reference::IsTimeout];
    MatchRecognize {
        keys: Vec::new(),
        time: Some(0),
        micros_time: None,
        nulls_first: false,
        grace_ms: 0,
        order: Vec::new(),
        pattern,
        variables: variables.collect(),
        measures: measures.map(|reference| Measure { reference, is_final: false }).into(),
        rows: RowsPerMatch::All { shows_empty: false, shows_unmatched: false },
        skip: Skip::PastLastRow,
        within_ms,
        shows_timeouts: false,
        follows_flink: false,
        ends_loops_at_minimum: true,
    }
}

fn repeat(pattern: Pattern, min: u32, max: Option<u32>, is_greedy: bool) -> Pattern {
    Pattern::Repetition { pattern: pattern.into(), min, max, is_greedy }
}

fn driver(plan: &MatchRecognize) -> Driver {
    let types = [Type::BigInt, Type::BigInt, Type::String, Type::Boolean];
    Driver::new(NodeKind::MatchRecognize(plan.clone().into()), &[(&types[..2], false)], &types)
}

fn feed(driver: &mut Driver, events: &[Event], watermark: i64) -> Vec<Vec<Value>> {
    driver.rows(0, &Vec::from_iter(events.iter().map(|event| (ints(*event), Meta::new(1, event[0])))));
    let previous = driver.output_progress().watermark;
    let results = driver.progress(0, Progress { watermark, is_loaded: true });
    let is_delayed = driver.output_progress().watermark < watermark;
    assert!(!is_delayed || results.iter().all(|(_, meta)| meta.time >= previous), "a result is late");
    results.into_iter().map(|(row, _)| row).collect()
}

/// Extends `labels` to the preferred match. `partial` gets the first path that runs out of events.
fn backtrack(pending: &[Pattern], events: &[Event], labels: &mut Vec<usize>, partial: &mut Option<Vec<usize>>) -> bool {
    let Some((first, rest)) = pending.split_first() else { return true };
    let mut attempt = |parts: &[Pattern]| backtrack(&[parts, rest].concat(), events, labels, partial);
    match first {
        Pattern::Sequence(parts) => attempt(parts),
        Pattern::Repetition { max: Some(0), .. } => attempt(&[]),
        Pattern::Repetition { pattern, min, max, is_greedy } => {
            let body = Pattern::clone(pattern);
            let more = [body.clone(), repeat(body, min.saturating_sub(1), max.map(|max| max - 1), *is_greedy)];
            let choices: [&[Pattern]; 2] = if *is_greedy { [&more, &[]] } else { [&[], &more] };
            choices.into_iter().filter(|parts| *min == 0 || !parts.is_empty()).any(attempt)
        }
        &Pattern::Variable(variable) => {
            let Some(&[_, value]) = events.get(labels.len()) else {
                partial.get_or_insert_with(|| labels.clone());
                return false;
            };
            let last_a = labels.iter().rposition(|&label| label == 0).map(|row| events[row][1]);
            labels.push(variable);
            let is_match = [value < 2, value > 0, value > 2, last_a.is_some_and(|last| value > last)][variable]
                && backtrack(rest, events, labels, partial);
            labels.truncate(labels.len() - usize::from(!is_match));
            is_match
        }
        _ => unreachable!("the test generates no {first:?}"),
    }
}

fn expected(plan: &MatchRecognize, mut events: &[Event]) -> Vec<Vec<Value>> {
    let mut results = Vec::new();
    while let Some([start, _]) = events.first() {
        let len = events.partition_point(|[time, _]| plan.within_ms.is_none_or(|within| *time < start + within));
        let (mut labels, mut partial) = (Vec::new(), None);
        let is_match = backtrack(std::slice::from_ref(&plan.pattern), &events[..len], &mut labels, &mut partial);
        let skipped = if plan.skip == Skip::PastLastRow { labels.len().max(1) } else { 1 };
        for (event, label) in events.iter().zip(partial.filter(|_| plan.shows_timeouts && !is_match).unwrap_or(labels))
        {
            results.push([ints(*event), vec![Value::String(NAMES[label].into()), Value::Bool(!is_match)]].concat());
        }
        events = &events[skipped..];
    }
    results
}

fn random_part(random: &mut Random, variables: &[usize], bounds: &[(u32, Option<u32>)]) -> Pattern {
    let body = (0..random.pick(&[1, 1, 2, 3])).map(|_| Pattern::Variable(random.pick(variables))).collect();
    let (min, max) = random.pick(bounds);
    repeat(Pattern::Sequence(body), min, max, !random.one_in(3))
}

#[test]
fn results_equal_backtracking_and_restarts_change_nothing() {
    for_seeds(300, |random| {
        let parts = vec![
            random_part(random, &[0, 1], &[(1, None), (0, None), (1, Some(1)), (18, None)]),
            random_part(random, &[0, 1, 3], &[(0, None), (0, Some(2)), (1, Some(20))]),
            repeat(Pattern::Variable(random.pick(&[2, 3])), random.pick(&[0, 1, 1, 1]), Some(1), true),
        ];
        let mut plan = plan(Pattern::Sequence(parts), random.pick(&[None, Some(4), Some(25), Some(40)]));
        plan.shows_timeouts = plan.within_ms.is_some() && random.one_in(3);
        plan.skip = random.pick(&[Skip::PastLastRow, Skip::ToNextRow]);
        // Long runs of 1, which is both A and B, reach the checkpoints.
        let (rarity, mut time) = (random.pick(&[2, 10, 25]), 0);
        let events = Vec::from_iter((0..90).map(|_| {
            time += random.below(3);
            [time, if random.one_in(rarity) { random.below(4) } else { 1 }]
        }));
        let (mut steady, mut restarted, mut results, mut rest) =
            (driver(&plan), driver(&plan), Vec::new(), &events[..]);
        while !rest.is_empty() {
            let chunk = rest.split_off(..rest.len().min(1 + random.below(20) as usize)).unwrap();
            let watermark = rest.first().map_or(i64::MAX, |next| next[0]);
            let rows = feed(&mut steady, chunk, watermark);
            assert_eq!(feed(&mut restarted, chunk, watermark), rows);
            assert_eq!(restarted.snapshot(), steady.snapshot());
            restarted.restart();
            results.extend(rows);
        }
        assert_eq!(results, expected(&plan, &events), "{plan:?}");
        assert_eq!(steady.snapshot().1, driver(&plan).snapshot().1, "state remains");
    });
}

#[test]
fn a_long_run_without_a_match_takes_linear_work() {
    let [a, b, c] = [0, 1, 2].map(Pattern::Variable);
    let plus = |pattern: &Pattern| repeat(pattern.clone(), 1, None, true);
    for parts in [vec![a.clone(), plus(&b), c.clone()], vec![plus(&a), plus(&b), c]] {
        for has_deadline in [false, true] {
            let [short, long] = [200, 800].map(|len| {
                let mut driver = driver(&plan(Pattern::Sequence(parts.clone()), has_deadline.then_some(len / 2)));
                assert!(feed(&mut driver, &Vec::from_iter((0..len).map(|time| [time, 1])), i64::MAX).is_empty());
                driver.yields
            });
            assert!(long < 6 * short, "{short} and {long} calls for {parts:?}");
        }
    }
}

#[test]
#[should_panic(expected = "steps to match the rows of one key again")]
fn quadratic_work_stops_the_search() {
    let [a, c] = [0, 2].map(Pattern::Variable);
    let plan = plan(Pattern::Sequence(vec![repeat(a, 1, Some(2000), true), c]), None);
    feed(&mut driver(&plan), &Vec::from_iter((0..1000).map(|time| [time, 1])), i64::MAX);
}

#[test]
fn only_a_corrected_plan_ends_a_loop_after_an_empty_required_iteration() {
    let [a, b] = [0, 1].map(Pattern::Variable);
    let body = Pattern::Alternation(vec![a.clone(), repeat(b, 0, Some(1), false)]);
    let pattern = Pattern::Sequence(vec![repeat(body, 1, Some(3), true), a]);
    for (ends_loops_at_minimum, last) in [(true, 4), (false, 3)] {
        let mut plan =
            MatchRecognize { ends_loops_at_minimum, rows: RowsPerMatch::One, ..plan(pattern.clone(), Some(10)) };
        plan.measures[0].reference = Reference::Column(Navigation::default(), 0);
        let types = [Type::BigInt, Type::Boolean];
        let mut driver =
            Driver::new(NodeKind::MatchRecognize(plan.into()), &[(&[Type::BigInt, Type::BigInt], false)], &types);
        let results = feed(&mut driver, &[[1, 2], [2, 2], [3, 0], [4, 0]], i64::MAX);
        assert_eq!(results[0][0], Value::Int(last));
    }
}

#[test]
fn quadratic_work_that_finds_matches_continues() {
    let [a, c] = [0, 2].map(Pattern::Variable);
    let excluded = Pattern::Exclusion(repeat(a, 1, None, true).into());
    let plan = MatchRecognize { skip: Skip::ToNextRow, ..plan(Pattern::Sequence(vec![excluded, c]), None) };
    let events = Vec::from_iter((0..200).map(|time| [time, 1]).chain([[200, 3]]));
    assert_eq!(feed(&mut driver(&plan), &events, i64::MAX).len(), 200);
}
