//! Per-row values for aggregates that retain the first, last or top rows, in an order that does not
//! depend on how the rows were partitioned.

use std::cmp::Ordering;
use std::collections::{BTreeMap, VecDeque};

use leat_rows::ArrivalOrder;
use leat_rows::codec::{CorruptState, Reader, put_len, put_value};
use leat_values::value::Value;

/// Which rows are retained.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RowRetention {
    /// All rows, in arrival order.
    All,
    First(usize),
    Last(usize),
    /// The rows with the greatest first field, in descending order. Ties go to the earlier arrival.
    Greatest(usize),
}

/// Rows with one value each, in the order of their `RowRetention`. An entry without a value
/// retracts a row that was added to another accumulator; the two cancel out when merged.
#[derive(Debug, Clone, Default)]
pub struct OrderedRows(VecDeque<(ArrivalOrder, Option<Value>)>);

impl OrderedRows {
    pub(super) fn add(&mut self, retention: RowRetention, arrival: ArrivalOrder, value: Option<Value>) {
        let rows = &mut self.0;
        let new_row = (arrival, value);
        let index = match rows.back() {
            // Rows mostly arrive in order.
            Some(last) if retention.order(last, &new_row) == Ordering::Less => rows.len(),
            _ => rows.partition_point(|row| retention.order(row, &new_row) == Ordering::Less),
        };
        if rows.get(index).is_some_and(|row| row.0 == arrival && row.1.is_some() != new_row.1.is_some()) {
            rows.remove(index);
            return;
        }
        let (limit, evicts_front) = match retention {
            RowRetention::All => (usize::MAX, false),
            RowRetention::First(limit) | RowRetention::Greatest(limit) => (limit, false),
            RowRetention::Last(limit) => (limit, true),
        };
        let is_full = rows.len() >= limit;
        if is_full && (if evicts_front { index == 0 } else { index == rows.len() }) {
            return;
        }
        if rows.is_empty() {
            // There is usually only one row.
            rows.reserve_exact(1);
        }
        rows.insert(index, new_row);
        if is_full {
            if evicts_front {
                rows.pop_front()
            } else {
                rows.pop_back()
            };
        }
    }

    pub(super) fn merge(&mut self, retention: RowRetention, other: &OrderedRows) {
        other.0.iter().for_each(|(arrival, value)| self.add(retention, *arrival, value.clone()));
    }

    pub(super) fn values(&self) -> impl Iterator<Item = &Value> {
        self.0.iter().filter_map(|(_, value)| value.as_ref())
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        put_len(out, self.0.len());
        for (arrival, value) in &self.0 {
            arrival.encode(out);
            out.push(u8::from(value.is_some()));
            value.iter().for_each(|value| put_value(out, value));
        }
    }

    pub(super) fn decode(reader: &mut Reader<'_>) -> Result<OrderedRows, CorruptState> {
        let mut rows = VecDeque::new();
        for _ in 0..reader.len()? {
            let arrival = ArrivalOrder::decode(reader)?;
            let value = if reader.byte()? == 0 { None } else { Some(reader.value()?) };
            if rows.is_empty() {
                rows.reserve_exact(1);
            }
            rows.push_back((arrival, value));
        }
        Ok(OrderedRows(rows))
    }
}

impl RowRetention {
    fn order(self, a: &(ArrivalOrder, Option<Value>), b: &(ArrivalOrder, Option<Value>)) -> Ordering {
        let first_field = |row: &'_ (ArrivalOrder, Option<Value>)| match &row.1 {
            Some(Value::Array(fields)) => fields.first().cloned(),
            _ => None,
        };
        let order = match self {
            RowRetention::Greatest(_) => first_field(b).cmp(&first_field(a)).then(a.0.cmp(&b.0)),
            _ => a.0.cmp(&b.0),
        };
        // The pairs of a join share the arrival of their left row.
        order.then_with(|| match (&a.1, &b.1) {
            (Some(a), Some(b)) => a.cmp(b),
            _ => Ordering::Equal,
        })
    }
}

/// Distinct values, ordered by first arrival.
#[derive(Debug, Clone, Default)]
pub struct FirstDistinct {
    pub(super) values: BTreeMap<Value, ArrivalOrder>,
    /// The latest arrival among `values`.
    latest_arrival: Option<ArrivalOrder>,
}

impl FirstDistinct {
    pub(super) fn add(&mut self, limit: usize, value: &Value, arrival: ArrivalOrder) {
        let is_full = self.values.len() >= limit;
        match self.values.get_mut(value) {
            Some(first_arrival) if *first_arrival <= arrival => return,
            Some(first_arrival) => *first_arrival = arrival,
            None if is_full && self.latest_arrival.is_some_and(|last| last < arrival) => return,
            None => {
                self.values.insert(value.clone(), arrival);
                if !is_full {
                    self.latest_arrival = self.latest_arrival.max(Some(arrival));
                    return;
                }
                let last = self.values.iter().max_by_key(|(_, arrival)| **arrival).map(|(value, _)| value.clone());
                last.and_then(|last| self.values.remove(&last));
            }
        }
        self.latest_arrival = self.values.values().max().copied();
    }

    pub(super) fn merge(&mut self, limit: usize, other: &FirstDistinct) {
        other.values.iter().for_each(|(value, arrival)| self.add(limit, value, *arrival));
    }

    pub(super) fn values(&self) -> Vec<Value> {
        let mut values: Vec<_> = self.values.iter().collect();
        values.sort_unstable_by_key(|(_, arrival)| **arrival);
        values.into_iter().map(|(value, _)| value.clone()).collect()
    }

    pub(super) fn len(&self) -> usize {
        self.values.len()
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        put_len(out, self.values.len());
        for (value, arrival) in &self.values {
            put_value(out, value);
            arrival.encode(out);
        }
    }

    pub(super) fn decode(reader: &mut Reader<'_>) -> Result<FirstDistinct, CorruptState> {
        let mut values = BTreeMap::new();
        for _ in 0..reader.len()? {
            values.insert(reader.value()?, ArrivalOrder::decode(reader)?);
        }
        let latest_arrival = values.values().max().copied();
        Ok(FirstDistinct { values, latest_arrival })
    }
}
