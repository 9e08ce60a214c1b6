//! The runtime filters of a batch query. Once an input of a join has ended, a Bloom filter of its keys
//! drops rows without a match close to their scan. No result depends on whether a filter is applied.

use std::hash::BuildHasher;
use std::sync::{Arc, OnceLock};

use foldhash::quality::FixedState;
use leat_rows::Batch;

use super::{Graph, NodeId};

/// 16 bits per key, up to 1 MiB. More keys cause more false positives.
const KEYS_PER_WORD: usize = 4;
const WORDS_MAX: usize = 1 << 17;

/// A batch is filtered if that drops a quarter of a sample of this many rows.
const SAMPLE_ROWS: usize = 32;

/// Applies the keys of one input of a join to the input of another node. It serves one execution.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinFilter {
    /// Each is a node and the index of its input.
    source: (NodeId, usize),
    target: (NodeId, usize),
    /// The key, in the rows of the target.
    columns: Vec<usize>,
    keys: SharedKeys,
}

pub type SharedKeys = Arc<OnceLock<KeyFilter>>;

impl Graph {
    /// Adds a [`JoinFilter`]. The target must be append-only.
    pub fn add_join_filter(&mut self, source: (NodeId, usize), target: (NodeId, usize), columns: Vec<usize>) {
        let keys = self.join_keys(source);
        self.join_filters.push(JoinFilter { source, target, columns, keys });
    }

    /// Where a join publishes the keys of an input.
    pub fn join_keys(&self, source: (NodeId, usize)) -> SharedKeys {
        self.join_filters.iter().find(|it| it.source == source).map(|it| it.keys.clone()).unwrap_or_default()
    }

    pub fn join_filters_of(&self, node: NodeId) -> Vec<JoinFilter> {
        self.join_filters.iter().filter(|it| it.target.0 == node).cloned().collect()
    }
}

impl JoinFilter {
    /// The rows that may have a match; `None` if they are not worth a copy.
    pub fn apply(&self, port: usize, rows: &Batch, new_batch: fn(usize) -> Batch) -> Option<Batch> {
        let keys = self.keys.get().filter(|_| port == self.target.1 && rows.len() >= SAMPLE_ROWS)?;
        if !keys.is_selective(rows, &self.columns) {
            return None;
        }
        let mut out = new_batch(rows.arity());
        for index in keys.select(&KeyFilter::hash_all(rows, &self.columns)) {
            let (row, meta) = rows.get(index)?;
            out.push_row(row, *meta).ok()?;
        }
        Some(out)
    }
}

/// A Bloom filter of the hashes of join keys. All bits of a hash are in one word.
#[derive(Debug, PartialEq, Eq)]
pub struct KeyFilter(Vec<u64>);

impl KeyFilter {
    pub fn new(key_count: usize) -> KeyFilter {
        KeyFilter(vec![0; (key_count / KEYS_PER_WORD + 1).min(WORDS_MAX)])
    }

    /// The seed is fixed, so that a repeated query returns its rows in the same order.
    #[inline(always)]
    fn hash(key: &[u8]) -> u32 {
        FixedState::default().hash_one(key) as u32
    }

    /// The hash of each row's key.
    pub fn hash_all(rows: &Batch, columns: &[usize]) -> Vec<u32> {
        let (mut hashes, mut key) = (vec![0; rows.len()], Vec::new());
        for (hash, (row, _)) in hashes.iter_mut().zip(rows.iter()) {
            *hash = KeyFilter::hash(row.key_in(columns, &mut key));
        }
        hashes
    }

    /// Whether it drops enough of a sample to be worth applying.
    pub fn is_selective(&self, rows: &Batch, columns: &[usize]) -> bool {
        let (mut hashes, mut key) = ([0; SAMPLE_ROWS], Vec::new());
        for (index, hash) in hashes.iter_mut().enumerate() {
            let Some((row, _)) = rows.get(index * rows.len() / SAMPLE_ROWS) else { return false };
            *hash = KeyFilter::hash(row.key_in(columns, &mut key));
        }
        hashes.into_iter().filter(|&hash| !self.may_contain(hash)).count() >= SAMPLE_ROWS / 4
    }

    /// The indexes of the hashes that it may contain. The loop is short and does not branch on a result,
    /// so its cache misses overlap.
    pub fn select(&self, hashes: &[u32]) -> Vec<usize> {
        let (mut indexes, mut count) = (vec![0; hashes.len()], 0);
        for (index, &hash) in hashes.iter().enumerate() {
            indexes[count] = index;
            count += usize::from(self.may_contain(hash));
        }
        indexes.truncate(count);
        indexes
    }

    /// The high bits of a hash select the word, and the low ones three of its bits.
    #[inline]
    fn locate(&self, hash: u32) -> (usize, u64) {
        let bit = |shift: u32| 1_u64 << ((hash >> shift) % 64);
        (((u64::from(hash) * self.0.len() as u64) >> 32) as usize, bit(0) | bit(6) | bit(12))
    }

    #[inline]
    pub fn insert(&mut self, hash: u32) {
        let (word, bits) = self.locate(hash);
        self.0[word] |= bits;
    }

    #[inline]
    pub fn may_contain(&self, hash: u32) -> bool {
        let (word, bits) = self.locate(hash);
        self.0[word] & bits == bits
    }

    pub fn memory_bytes(&self) -> usize {
        self.0.len() * size_of::<u64>()
    }
}
