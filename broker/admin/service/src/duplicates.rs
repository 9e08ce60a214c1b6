//! Finds the keys that a request names more than once.

use std::collections::BTreeSet;

/// The keys that occur more than once.
pub(crate) fn duplicates<K: Ord>(keys: impl IntoIterator<Item = K>) -> BTreeSet<K> {
    let mut seen = BTreeSet::new();
    keys.into_iter().filter_map(|key| seen.replace(key)).collect()
}

/// The first entry for each key, and whether that key has duplicates. Kafka's topic APIs report a
/// duplicate once, as an error.
pub(crate) fn distinct<'a, T, K: Ord>(entries: &'a [T], key: impl Fn(&'a T) -> K) -> Vec<(&'a T, bool)> {
    let (duplicates, mut seen) = (duplicates(entries.iter().map(&key)), BTreeSet::new());
    let first = entries.iter().filter(|entry| seen.insert(key(entry)));
    first.map(|entry| (entry, duplicates.contains(&key(entry)))).collect()
}
