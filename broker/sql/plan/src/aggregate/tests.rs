//! Tests the result of each aggregate, and that partitioning, order and encoding do not change it.

use leat_rows::codec::Reader;
use proptest::prelude::*;

use super::*;

fn call(function: Function, argument_type: Type) -> AggregateCall {
    let result_type = if function == Function::Avg { Type::Double } else { argument_type.clone() };
    AggregateCall {
        function,
        argument: None,
        result_type,
        argument_type,
        filter: None,
        empty_result: Value::Null,
        retracts: false,
    }
}

fn arrival(offset: i64) -> ArrivalOrder {
    ArrivalOrder { max_event_time: offset, position: RowPosition { partition: 0, offset, element: 0 } }
}

fn accumulate(call: &AggregateCall, values: &[Value]) -> Accumulator {
    let mut accumulator = Accumulator::new(call);
    for (at, value) in values.iter().enumerate() {
        accumulator.add(call, Some(value), &arrival(at as i64)).unwrap();
    }
    accumulator
}

fn ints(values: &[i64]) -> Vec<Value> {
    values.iter().map(|&value| Value::Int(value)).collect()
}

fn array(values: &[i64]) -> Value {
    Value::Array(ints(values).into())
}

#[test]
fn results() {
    use Function as F;
    let values = ints(&[5, 3, 5, 9, 1]);
    for (function, expected) in [
        (F::Count, Value::Int(5)),
        (F::CountDistinct, Value::Int(4)),
        (F::Sum, Value::Int(23)),
        (F::Avg, Value::Double(4.6)),
        (F::Min, Value::Int(1)),
        (F::Max, Value::Int(9)),
        (F::First, Value::Int(5)),
        (F::Last, Value::Int(1)),
        (F::CollectList { limit: 3 }, array(&[5, 3, 5])),
        (F::CollectSet { limit: 3 }, array(&[1, 3, 5])),
        (F::TopK { k: 3 }, array(&[9, 5, 5])),
        (F::TopKDistinct { k: 3 }, array(&[9, 5, 3])),
        (F::Histogram { limit: 2 }, Value::Map([("1".into(), Value::Int(1)), ("3".into(), Value::Int(1))].into())),
        (F::ApproxCountDistinct, Value::Int(4)),
        (F::VarPop, Value::Double(7.04)),
        (F::StddevSamp, Value::Double(8.8_f64.sqrt())),
    ] {
        let call = call(function, Type::BigInt);
        let result = accumulate(&call, &values).result(&call);
        match (&result, &expected) {
            (Value::Double(a), Value::Double(b)) => assert!((a - b).abs() < 1e-12, "{function:?}: {a}"),
            _ => assert_eq!(result, expected, "{function:?}"),
        }
    }
}

#[test]
fn empty_input_gives_null_and_count_gives_zero() {
    for function in [Function::Sum, Function::Avg, Function::Max, Function::Last, Function::VarSamp] {
        let call = call(function, Type::Double);
        assert_eq!(accumulate(&call, &[Value::Null]).result(&call), Value::Null);
    }
    let call = call(Function::Count, Type::Double);
    assert_eq!(accumulate(&call, &[Value::Null]).result(&call), Value::Int(0));
}

#[test]
fn sum_overflowing_bigint_is_null_and_can_recover() {
    let call = call(Function::Sum, Type::BigInt);
    assert_eq!(accumulate(&call, &ints(&[i64::MAX, 1])).result(&call), Value::Null);
    assert_eq!(accumulate(&call, &ints(&[i64::MAX, 1, -1])).result(&call), Value::Int(i64::MAX));
}

fn functions() -> impl Strategy<Value = Function> {
    use Function as F;
    prop_oneof![
        Just(F::Count),
        Just(F::CountDistinct),
        Just(F::Sum),
        Just(F::Avg),
        Just(F::Min),
        Just(F::Max),
        Just(F::VarSamp),
        Just(F::First),
        Just(F::Last),
        (1..5usize).prop_map(|limit| F::CollectList { limit }),
        (1..5usize).prop_map(|limit| F::CollectSet { limit }),
        (1..5usize).prop_map(|k| F::TopK { k }),
        (1..5usize).prop_map(|k| F::TopKDistinct { k }),
        (1..5usize).prop_map(|limit| F::Histogram { limit }),
        Just(F::ApproxCountDistinct),
        Just(F::ApproxQuantile { q: 0.5 }),
        Just(F::Attr),
        Just(F::Earliest { count: None, include_nulls: false }),
        Just(F::Latest { count: None, include_nulls: true }),
        (1..5usize).prop_map(|count| F::Earliest { count: Some(count), include_nulls: true }),
        (1..5usize).prop_map(|count| F::Latest { count: Some(count), include_nulls: false }),
        (1..5usize).prop_map(|limit| F::Set { limit, include_nulls: true }),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(leat_tests::tier::cases(256)))]

    #[test]
    fn parts_merge_to_the_whole_in_any_order(
        function in functions(),
        doubles in any::<bool>(),
        values in prop::collection::vec((-20i64..20, 0..3usize), 0..60),
        backwards in any::<bool>(),
    ) {
        let call = call(function, if doubles { Type::Double } else { Type::BigInt });
        let value = |raw: i64| if doubles { Value::Double(raw as f64 * 0.1) } else { Value::Int(raw) };
        let mut whole = Accumulator::new(&call);
        let mut parts: Vec<Accumulator> = (0..3).map(|_| Accumulator::new(&call)).collect();
        for (at, &(raw, part)) in values.iter().enumerate() {
            whole.add(&call, Some(&value(raw)), &arrival(at as i64)).unwrap();
            parts[part].add(&call, Some(&value(raw)), &arrival(at as i64)).unwrap();
        }
        if backwards {
            parts.reverse();
        }
        let mut merged = Accumulator::new(&call);
        for part in &parts {
            let mut out = Vec::new();
            part.encode(&mut out);
            let mut reader = Reader::new(&out);
            merged.merge(&call, &Accumulator::decode(&call, &mut reader).unwrap()).unwrap();
            reader.expect_end().unwrap();
        }
        prop_assert_eq!(whole.result(&call), merged.result(&call));
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(leat_tests::tier::cases(256)))]

    #[test]
    fn retracted_rows_leave_no_trace(
        function in functions(),
        values in prop::collection::vec((-9i64..9, any::<bool>(), any::<bool>()), 0..40),
    ) {
        use Function as F;
        // Sketches cannot retract, and no semantics version allows the older functions over tables.
        prop_assume!(!matches!(function, F::ApproxCountDistinct | F::ApproxQuantile { .. } | F::First | F::Last));
        prop_assume!(!matches!(function, F::CollectList { .. } | F::TopK { .. }));
        let call = AggregateCall { retracts: true, ..call(function, Type::Double) };
        let value = |raw: i64| Value::Double(raw as f64 * 0.1);
        let (mut remaining, mut all, mut retractions) = (0, Accumulator::new(&call), Accumulator::new(&call));
        let mut expected = Accumulator::new(&call);
        for (at, &(raw, stays, elsewhere)) in values.iter().enumerate() {
            all.add(&call, Some(&value(raw)), &arrival(at as i64)).unwrap();
            if stays {
                remaining += 1;
                expected.add(&call, Some(&value(raw)), &arrival(at as i64)).unwrap();
            } else {
                // Retract here, or in another partial of the group that is merged later.
                let part = if elsewhere { &mut retractions } else { &mut all };
                part.retract(&call, Some(&value(raw)), arrival(at as i64));
            }
        }
        all.merge(&call, &retractions).unwrap();
        prop_assert_eq!(all.result(&call), expected.result(&call));
        prop_assert_eq!(all.is_empty(), remaining == 0);
    }
}
