//! The versions of a join table's row, by event time. Each version is valid from its time until
//! that of the next.

use std::collections::VecDeque;
use std::sync::Arc;

use super::waiting_rows::heap_bytes;
use crate::partial::{put_values, read_values};
use leat_rows::codec::{CorruptState, Reader, put_effective_from, put_len};
use leat_values::value::Value;

/// The versions of a key: the time from which each is valid, and the row (`None` if the key had no
/// row).
#[derive(Debug, Default)]
pub(super) struct Versions(VecDeque<(i64, Option<Arc<[Value]>>)>);

impl Versions {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn clear(&mut self) {
        self.0.clear();
    }

    /// Sets the key's row from a time on. If two versions have the same time, the last write wins.
    pub(super) fn put(&mut self, valid_from: i64, row: Option<Arc<[Value]>>) {
        match self.0.binary_search_by_key(&valid_from, |version| version.0) {
            Ok(index) => self.0[index].1 = row,
            Err(index) => {
                if self.0.is_empty() {
                    // There is usually only one version.
                    self.0.reserve_exact(1);
                }
                self.0.insert(index, (valid_from, row));
            }
        }
    }

    /// The key's row at a time.
    pub(super) fn row_at(&self, time: i64) -> Option<Arc<[Value]>> {
        let next_index = self.0.partition_point(|version| version.0 <= time);
        self.0[next_index.checked_sub(1)?].1.clone()
    }

    /// When the first version ends; `None` if it has no end. A leading deletion ends at its own
    /// time, because it is equivalent to having no version.
    pub(super) fn first_version_end(&self) -> Option<i64> {
        let first = self.0.front()?;
        if first.1.is_none() { Some(first.0) } else { self.0.get(1).map(|next| next.0) }
    }

    /// Drops versions that ended at `until` or before.
    pub(super) fn drop_ended_by(&mut self, until: i64) {
        let Some(current) = self.0.partition_point(|version| version.0 <= until).checked_sub(1) else { return };
        let is_deletion = self.0[current].1.is_none();
        self.0.drain(..current + usize::from(is_deletion));
    }

    /// Estimated heap memory.
    pub(super) fn bytes(&self) -> usize {
        let row = |row: &Arc<[Value]>| 16 + size_of_val(&**row) + row.iter().map(heap_bytes).sum::<usize>();
        self.0.len() * size_of::<(i64, Option<Arc<[Value]>>)>()
            + self.0.iter().filter_map(|version| version.1.as_ref()).map(row).sum::<usize>()
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        put_len(out, self.0.len());
        for (valid_from, row) in &self.0 {
            put_effective_from(out, *valid_from);
            out.push(u8::from(row.is_some()));
            put_values(out, row.as_deref().unwrap_or_default());
        }
    }

    /// Restores saved versions, whose rows have `column_count` values.
    pub(super) fn decode(column_count: usize, reader: &mut Reader<'_>) -> Result<Versions, CorruptState> {
        let mut versions = Versions::default();
        for _ in 0..reader.len()? {
            let (valid_from, is_present, row) = (reader.effective_from()?, reader.byte()? != 0, read_values(reader)?);
            if is_present && row.len() != column_count {
                return Err(CorruptState("a row does not match the plan"));
            }
            versions.put(valid_from, is_present.then(|| row.into()));
        }
        Ok(versions)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(leat_tests::tier::cases(256)))]

        /// Compares against a list of all versions.
        #[test]
        fn lookup_returns_the_last_write_of_the_latest_version(
            puts in prop::collection::vec((0i64..20, prop::option::of(0i64..9)), 0..20),
            until in 0i64..20,
        ) {
            let mut versions = Versions::default();
            for (valid_from, value) in &puts {
                versions.put(*valid_from, value.map(|value| [Value::Int(value)].into()));
            }
            let (mut saved, mut again) = (Vec::new(), Vec::new());
            versions.encode(&mut saved);
            let mut restored = Versions::decode(1, &mut Reader::new(&saved)).unwrap();
            restored.encode(&mut again);
            prop_assert_eq!(saved, again);
            prop_assert!(versions.first_version_end().is_none_or(|end| end >= 0));
            restored.drop_ended_by(until);
            prop_assert!(restored.first_version_end().is_none_or(|end| end > until), "all expired versions are dropped");
            for time in 0..20 {
                let newest = puts.iter().enumerate().filter(|(_, (valid_from, _))| *valid_from <= time);
                let newest = newest.max_by_key(|(at, (valid_from, _))| (*valid_from, *at));
                let expected = newest.and_then(|(_, (_, value))| value.map(Value::Int));
                let lookup = |versions: &Versions| versions.row_at(time).map(|row| row[0].clone());
                prop_assert_eq!(lookup(&versions), expected.clone());
                if time >= until {
                    prop_assert_eq!(lookup(&restored), expected, "still needed");
                }
            }
            restored.drop_ended_by(i64::MAX);
            prop_assert!(restored.first_version_end().is_none() && restored.0.len() <= 1, "only the latest version remains");
        }
    }
}
