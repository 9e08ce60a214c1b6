//! Counts what a format or a type could not carry exactly, although the record was accepted.
//!
//! A reader, writer or operator takes a [`WarningCounter`] when it is built, and counts without a
//! lock or an allocation. Counts never influence results.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, PoisonError};

use leat_values::overflow::Overflows;

use super::{Warning, WarningKind};

/// The most names that are counted separately. Further ones share the name [`OTHER_NAMES`].
const NAMES_MAX: usize = 4096;
const OTHER_NAMES: &str = "...";

/// Longer names are cut, because schemas supply them, and snapshots and status reports hold them.
const NAME_CHARS_MAX: usize = 256;

/// The counters of one stage on one partition, or of one decoder. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct Warnings {
    /// The number of the record that is being decoded.
    record: Arc<AtomicU64>,
    counters: Arc<Mutex<Vec<WarningCounter>>>,
    /// The columns whose dropped digits are not counted.
    exact_columns: Arc<[String]>,
}

/// Counts one kind of warning for one name. Clones share the count.
#[derive(Debug, Clone)]
pub struct WarningCounter(Arc<Count>);

#[derive(Debug)]
struct Count {
    kind: WarningKind,
    name: String,
    total: AtomicU64,
    record: Arc<AtomicU64>,
    counted_record: AtomicU64,
}

impl Warnings {
    /// The counter for a column (`a.b` for a field), or for whatever else the kind names. Nothing
    /// is reported while it is zero.
    pub fn counter(&self, kind: WarningKind, name: &str) -> WarningCounter {
        let is_within =
            |column: &String| name.strip_prefix(column).is_some_and(|it| it.is_empty() || it.starts_with('.'));
        if kind == WarningKind::DroppedDigits && self.exact_columns.iter().any(is_within) {
            return Warnings::default().counter(kind, name);
        }
        let name = name.char_indices().nth(NAME_CHARS_MAX).map_or(name, |(end, _)| &name[..end]);
        let mut counters = self.counters.lock().unwrap_or_else(PoisonError::into_inner);
        let find = |name: &str| counters.binary_search_by(|it| (it.0.kind, it.0.name.as_str()).cmp(&(kind, name)));
        // The kinds that snapshots omit sort last, and must not affect the others.
        let saved = counters.partition_point(|it| it.0.kind.has_exact_count());
        let names = if kind.has_exact_count() { saved } else { counters.len() - saved };
        let name = if names < NAMES_MAX || find(name).is_ok() { name } else { OTHER_NAMES };
        let position = find(name);
        let index = position.unwrap_or_else(|index| {
            let (total, counted_record) = (AtomicU64::new(0), AtomicU64::new(u64::MAX));
            let count = Count { kind, name: name.to_owned(), total, record: self.record.clone(), counted_record };
            counters.insert(index, WarningCounter(Arc::new(count)));
            index
        });
        counters[index].clone()
    }

    /// The same counters, for a decoder that also reads these columns with all their digits.
    pub(crate) fn with_exact_columns(&self, exact_columns: Arc<[String]>) -> Warnings {
        Warnings { exact_columns, ..self.clone() }
    }

    /// Starts the next record for [`WarningCounter::raise`].
    #[inline(always)]
    pub fn next_record(&self) {
        // One thread counts at a time, so no increment needs to be atomic.
        self.record.store(self.record.load(Relaxed) + 1, Relaxed);
    }

    /// Continues from earlier counts.
    pub fn add(&self, counts: &[Warning]) {
        counts.iter().for_each(|it| self.counter(it.kind, &it.name).add(it.count));
    }

    /// Counts the overflows that [`leat_values::overflow::watch`] has found, and returns the work's result.
    #[inline]
    pub fn count_overflows<R>(&self, (result, overflows): (R, Overflows)) -> R {
        if overflows.has_wrapped {
            self.counter(WarningKind::WrappedInteger, "").add(1);
        }
        if overflows.has_null {
            self.counter(WarningKind::OverflowAsNull, "").add(1);
        }
        if overflows.has_negative_zero {
            self.counter(WarningKind::NegativeZeroKey, "").add(1);
        }
        result
    }

    /// Like [`Warnings::counts`], and continues from zero.
    pub fn take(&self) -> Vec<Warning> {
        let counts = self.counts();
        counts.iter().for_each(|it| self.counter(it.kind, &it.name).0.total.store(0, Relaxed));
        counts
    }

    /// The counts above zero, by kind and name.
    pub fn counts(&self) -> Vec<Warning> {
        let counters = self.counters.lock().unwrap_or_else(PoisonError::into_inner);
        let warning = |WarningCounter(it): &WarningCounter| {
            let count = it.total.load(Relaxed);
            (count > 0).then(|| Warning { kind: it.kind, name: it.name.clone(), count })
        };
        counters.iter().filter_map(warning).collect()
    }
}

impl WarningCounter {
    /// Counts the record that is being decoded: once, however often this is called for it.
    #[inline]
    pub fn raise(&self) {
        let record = self.0.record.load(Relaxed);
        if self.0.counted_record.load(Relaxed) != record {
            self.0.counted_record.store(record, Relaxed);
            self.add(1);
        }
    }

    /// Counts rows or values in an operator or a writer.
    #[inline]
    pub fn add(&self, count: u64) {
        self.0.total.store(self.0.total.load(Relaxed).saturating_add(count), Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_name_is_cut() {
        let warnings = Warnings::default();
        warnings.counter(WarningKind::OtherRecordType, &"é".repeat(10_000)).raise();
        assert_eq!(warnings.counts()[0].name, "é".repeat(NAME_CHARS_MAX));
    }
}
