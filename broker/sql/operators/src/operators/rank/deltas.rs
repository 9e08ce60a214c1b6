//! The changes of the top since it was last emitted, in a bounded buffer.

use std::cmp::Ordering;

use leat_rows::Meta;
use leat_rows::codec::sort_prefix;

use super::ranking::TopChange;

/// The buffer is full at this size. Emissions depend on these values.
const BYTES_MAX: usize = if cfg!(test) { 32 << 10 } else { 1 << 20 };
const DELTA_COST_BYTES: usize = 96;

/// See [`TopChange`].
#[derive(Debug, Clone, Copy)]
pub(crate) struct Delta {
    /// Where the partition and the key start and end in the data. Later changes start later.
    bounds: [usize; 3],
    /// The [`sort_prefix`] of the partition, and that of the key.
    partition_prefix: u128,
    key_prefix: u128,
    /// The weight of the change, with the time and arrival of the input row that caused it.
    pub(crate) meta: Meta,
    pub(super) size: i64,
}

impl Delta {
    fn partition<'a>(&self, data: &'a [u8]) -> &'a [u8] {
        &data[self.bounds[0]..self.bounds[1]]
    }

    #[inline]
    fn compare_partitions(&self, other: &Delta, data: &[u8]) -> Ordering {
        self.partition_prefix.cmp(&other.partition_prefix).then_with(|| {
            let (own, other) = (self.partition(data), other.partition(data));
            if own.len() <= size_of::<u128>() { own.len().cmp(&other.len()) } else { own.cmp(other) }
        })
    }

    fn key<'a>(&self, data: &'a [u8]) -> &'a [u8] {
        &data[self.bounds[1]..self.bounds[2]]
    }
}

#[derive(Debug, Default)]
pub(crate) struct Deltas {
    data: Vec<u8>,
    list: Vec<Delta>,
}

impl Deltas {
    #[inline]
    pub(crate) fn push(&mut self, change: TopChange<'_>, cause: &Meta) {
        let start = self.data.len();
        self.data.extend_from_slice(change.partition);
        self.data.extend_from_slice(change.key);
        let meta = Meta::with_arrival(change.weight, cause.time, cause.arrival);
        self.list.push(Delta {
            bounds: [start, start + change.partition.len(), self.data.len()],
            partition_prefix: sort_prefix(change.partition),
            key_prefix: sort_prefix(change.key),
            meta,
            size: change.size,
        });
    }

    pub(crate) fn is_full(&self) -> bool {
        self.data.len() + self.list.len() * DELTA_COST_BYTES >= BYTES_MAX
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.data.capacity() + self.list.capacity() * size_of::<Delta>()
    }

    pub(crate) fn clear(&mut self) {
        self.data.clear();
        self.list.clear();
    }

    /// Sums the changes of each row, and sorts them by partition and then like the top.
    pub(crate) fn consolidate(&mut self) {
        let data = &self.data[..];
        self.list.sort_unstable_by(|a, b| {
            let by_key = || b.key_prefix.cmp(&a.key_prefix).then_with(|| b.key(data).cmp(a.key(data)));
            a.compare_partitions(b, data).then_with(by_key).then(a.bounds[0].cmp(&b.bounds[0]))
        });
        self.list.dedup_by(|later, sum| {
            let is_same_row = later.key_prefix == sum.key_prefix
                && later.compare_partitions(sum, data).is_eq()
                && later.key(data) == sum.key(data);
            if is_same_row {
                let meta = Meta { weight: sum.meta.weight + later.meta.weight, ..later.meta };
                *sum = Delta { meta, size: sum.size + later.size, ..*later };
            }
            is_same_row
        });
        self.list.retain(|delta| delta.meta.weight != 0 || delta.size != 0);
    }

    /// A change with its partition and key.
    #[inline]
    pub(crate) fn get(&self, index: usize) -> Option<(&Delta, &[u8], &[u8])> {
        self.list.get(index).map(|delta| (delta, delta.partition(&self.data), delta.key(&self.data)))
    }

    /// The changes from an index on, with their keys, as far as they have the same partition.
    pub(super) fn partition_from(&self, index: usize) -> impl Iterator<Item = (&Delta, &[u8])> {
        let (data, rest) = (&self.data[..], self.list.get(index..).unwrap_or_default());
        rest.iter()
            .take_while(move |it| it.compare_partitions(&rest[0], data).is_eq())
            .map(move |it| (it, it.key(data)))
    }

    /// The distinct partitions of the changes from an index on.
    pub(super) fn partitions_from(&self, index: usize) -> impl Iterator<Item = &[u8]> {
        let (data, rest) = (&self.data[..], self.list.get(index..).unwrap_or_default());
        rest.chunk_by(move |a, b| a.compare_partitions(b, data).is_eq()).map(move |it| it[0].partition(data))
    }
}
