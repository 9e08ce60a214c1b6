//! Tests of both phases together, and the rows and calls that the tests of `OVER` use too.

mod limits;
mod model;
mod paths;

use std::collections::BTreeMap;

use leat_plan::aggregate::Accumulator;
use leat_plan::graph::{Aggregate, AggregateWindow, NodeKind, Phase};
use leat_plan::{AggregateCall, Emit, Function, Window};
use leat_rows::{ArrivalOrder, Meta, RowPosition};
use leat_values::decimal::Decimal;
use leat_values::expr::Expr;
use leat_values::value::{Type, Value};

use crate::operator::{Flush, Progress};
use crate::operators::model::Random;
use crate::testing::{Change, Driver};

// The columns of a row.
pub(crate) const KEY: usize = 0;
pub(crate) const TIME: usize = 1;
pub(crate) const INT: usize = 2;
pub(crate) const TEXT: usize = 3;
const DOUBLE: usize = 4;
const DECIMAL: usize = 5;
const FLAG: usize = 6;
/// Two numbers, as the argument of a call with several columns.
const PAIR: usize = 7;

pub(crate) fn column_types() -> Vec<Type> {
    let pair = Type::Struct(vec![("x".to_owned(), Type::BigInt), ("y".to_owned(), Type::BigInt)]);
    vec![
        Type::BigInt,
        Type::Timestamp,
        Type::BigInt,
        Type::String,
        Type::Double,
        Type::Decimal(9, 2),
        Type::Boolean,
        pair,
    ]
}

impl Random {
    pub(crate) fn row(&mut self, time: i64) -> Vec<Value> {
        let mut values = vec![
            Value::Int(self.below(3)),
            Value::Int(self.below(9) - 4),
            Value::string(self.pick(&["", "a", "ab", "b", "é"])),
            Value::Double(self.pick(&[0.1, -0.3, 1e16, 7.0, 1e-20, -1e40, 0.0])),
            Decimal::new(i128::from(self.below(500) - 250), 2).unwrap().into(),
            Value::Bool(self.one_in(2)),
            Value::Int(self.below(4)),
            Value::Int(self.below(4)),
        ];
        values.iter_mut().filter(|_| self.one_in(7)).for_each(|value| *value = Value::Null);
        let pair = values.split_off(6);
        values.push(Value::Array(pair.into()));
        values.insert(TIME, Value::Int(time));
        values
    }

    /// Some of all the calls that the input allows, each with or without a filter.
    pub(crate) fn calls(&mut self, retracts: bool) -> Vec<AggregateCall> {
        use Function::*;
        let mut calls = vec![call(Count, None)];
        let mut add = |functions: &[Function], columns: &[usize]| {
            calls.extend(functions.iter().flat_map(|&it| columns.iter().map(move |&column| call(it, Some(column)))));
        };
        add(&[Count, CountDistinct, CountDistinct, CountDistinct], &[INT, TEXT, PAIR]);
        add(&[Sum, Avg, Min, Max], &[INT, DOUBLE, DECIMAL]);
        add(&[VarPop, VarSamp, StddevPop, StddevSamp], &[DOUBLE]);
        add(&[Correlation], &[PAIR]);
        add(&[Min, Max, Attr, Histogram { limit: 3 }, TopK { k: 3 }, TopKDistinct { k: 2 }], &[TEXT]);
        for (count, include_nulls) in [(None, false), (None, true), (Some(2), false), (Some(1000), true)] {
            let limit = count.unwrap_or(3);
            add(
                &[Earliest { count, include_nulls }, Latest { count, include_nulls }, Set { limit, include_nulls }],
                &[INT],
            );
        }
        for (is_distinct, is_descending) in [(false, false), (false, true), (true, false)] {
            use leat_plan::Statistic::{BitXor, Sum, VarPop};
            let percentile = leat_plan::Percentile { fraction: 0.3, is_continuous: true, is_descending, is_distinct };
            let list = SortedList { limit: 3, is_distinct, takes_last: is_descending };
            add(&[Percentile(percentile), Mode { is_descending }, list], &[INT, TEXT]);
            add(&[Sum, VarPop, BitXor].map(|statistic| Statistic { statistic, is_distinct }), &[INT]);
        }
        if !retracts {
            add(&[ApproxCountDistinct, ApproxQuantile { q: 0.5 }], &[INT]);
            add(&[TopRows { k: 2 }], &[PAIR]);
        }
        let mut picked: Vec<_> = (0..=self.below(9)).map(|_| AggregateCall { retracts, ..self.pick(&calls) }).collect();
        picked.iter_mut().filter(|_| self.one_in(3)).for_each(|call| call.filter = Some(Expr::Column(FLAG)));
        picked
    }
}

pub(crate) fn call(function: Function, column: Option<usize>) -> AggregateCall {
    let argument_type = column.map_or(Type::Null, |column| column_types()[column].clone());
    let (argument, result_type) = (column.map(Expr::Column), argument_type.clone());
    AggregateCall {
        function,
        argument,
        argument_type,
        filter: None,
        result_type,
        empty_result: Value::Null,
        retracts: false,
    }
}

/// A row with a key, a time and a number.
pub(crate) fn simple_row(key: i64, time: i64, int: i64) -> Vec<Value> {
    let mut row = [key, time, int].map(Value::Int).to_vec();
    row.resize(column_types().len(), Value::Null);
    row
}

pub(crate) fn change(row: Vec<Value>, weight: i64, offset: i64) -> Change {
    let arrival = ArrivalOrder { max_event_time: 0, position: RowPosition { partition: 0, offset, element: 0 } };
    let time = row[TIME].as_int().unwrap_or(0);
    (row, Meta::with_arrival(weight, time, arrival))
}

pub(crate) fn at(watermark: i64) -> Progress {
    Progress { watermark, is_loaded: false }
}

/// The results of calls, from adding each copy of each row to a new accumulator.
pub(crate) fn brute_force(calls: &[AggregateCall], rows: &[Change]) -> Vec<Value> {
    let result = |call: &AggregateCall| {
        let mut accumulator = Accumulator::new(call);
        for (row, meta) in rows {
            let eval = |expr: &Expr| expr.eval(row).unwrap().into_owned();
            if call.filter.as_ref().is_none_or(|filter| eval(filter) == Value::Bool(true)) {
                let argument = call.argument.as_ref().map(eval);
                (0..meta.weight).for_each(|_| accumulator.add(call, argument.as_ref(), &meta.arrival).unwrap());
            }
        }
        accumulator.result(call)
    };
    calls.iter().map(result).collect()
}

fn plan(calls: Vec<AggregateCall>, window: Option<AggregateWindow>) -> Aggregate {
    let has_changing_input = calls.iter().any(|call| call.retracts);
    let phase = Phase::Complete;
    Aggregate {
        keys: vec![KEY],
        calls,
        window,
        having: None,
        has_changing_input,
        keeps_empty_groups: false,
        emits_empty_result: false,
        ttl_ms: None,
        is_batch: false,
        phase,
    }
}

fn window(window: Window, emit: Emit) -> AggregateWindow {
    let (grace_ms, retention_ms) = (0, None);
    AggregateWindow {
        window,
        time: TIME,
        grace_ms,
        is_grace_explicit: true,
        emit,
        retention_ms,
        kafka_streams_windows: false,
    }
}

/// Two partitions of the partial phase, and one of the final phase.
struct Phases {
    partials: [Driver; 2],
    last: Driver,
    watermarks: [i64; 2],
    /// Everything that the partial phase and the final phase have emitted.
    sent: Vec<Change>,
    output: Vec<Change>,
    /// The rows that the output has added and not retracted, by key and window.
    table: BTreeMap<Vec<Value>, Vec<Value>>,
}

impl Phases {
    fn new(plan: &Aggregate) -> Phases {
        let kind = |phase| NodeKind::Aggregate(Aggregate { phase, ..plan.clone() }.into());
        let (exchanged, output) = ([Type::BigInt, Type::Bytes], vec![Type::Null; plan.calls.len() + 4]);
        let partial = || Driver::new(kind(Phase::Partial), &[(&column_types(), plan.has_changing_input)], &exchanged);
        Phases {
            partials: [partial(), partial()],
            last: Driver::new(kind(Phase::Final), &[(&exchanged, false)], &output),
            watermarks: [i64::MIN; 2],
            sent: Vec::new(),
            output: Vec::new(),
            table: BTreeMap::new(),
        }
    }

    /// Checks that each prefix of the output is a table with one row for each key and window.
    fn apply(&mut self, changes: Vec<Change>) {
        for (row, meta) in &changes {
            match meta.weight {
                1 => assert_eq!(self.table.insert(row[..3].to_vec(), row.clone()), None),
                weight => assert_eq!((weight, self.table.remove(&row[..3]).as_ref()), (-1, Some(row))),
            }
        }
        self.output.extend(changes);
    }

    fn send(&mut self, partials: Vec<Change>) {
        let changes = self.last.rows(0, &partials);
        self.apply(changes);
        self.sent.extend(partials);
    }

    fn rows(&mut self, partition: usize, rows: &[Change]) {
        let partials = self.partials[partition].rows(0, rows);
        self.send(partials);
    }

    fn watermark(&self) -> i64 {
        self.watermarks[0].min(self.watermarks[1])
    }

    fn advance(&mut self, partition: usize, watermark: i64) {
        self.watermarks[partition] = watermark;
        let partials = self.partials[partition].progress(0, at(watermark));
        self.send(partials);
        let changes = self.last.progress(0, at(self.watermark()));
        self.apply(changes);
    }

    fn advance_all(&mut self, watermark: i64) {
        (0..2).for_each(|partition| self.advance(partition, watermark));
    }

    fn flush_final(&mut self) {
        let changes = self.last.flush(Flush::All);
        self.apply(changes);
    }

    fn flush(&mut self, flush: Flush) {
        for partition in 0..2 {
            let partials = self.partials[partition].flush(flush);
            self.send(partials);
        }
        self.flush_final();
    }
}
