//! The groups of a restored slice that no result has needed yet. They stay encoded as in the
//! snapshot, in key order.
//!
//! So a restart decodes only a few of them. Partials replayed from the log after the snapshot are
//! merged in one pass ([`PackedGroups::merged_with`]): looking up each group in a large state would
//! be slower, because most lookups miss the CPU caches.

use super::group::{self, GroupPartials};
use crate::StageError;
use crate::accumulators::Accumulators;
use crate::panes::Key;
use leat_plan::AggregateCall;
use leat_rows::codec::{CorruptState, Reader, put_bytes};

/// The number of groups in a block, which is the unit of the search index.
const GROUPS_PER_BLOCK: usize = 16;

#[derive(Debug, Default)]
pub(super) struct PackedGroups {
    /// The groups, each prefixed with its length.
    bytes: Vec<u8>,
    blocks: Vec<Block>,
    /// The length of the prefix that all keys share.
    prefix_len: usize,
    /// The number of groups that have not been removed.
    remaining_count: usize,
}

/// A run of [`GROUPS_PER_BLOCK`] consecutive groups.
#[derive(Debug)]
struct Block {
    /// The [`abbreviated_key`] of the first key.
    abbreviated_key: u64,
    byte_offset: usize,
    /// One bit per group, set once the group is removed.
    removed_mask: u16,
}

/// A partial that was replayed from the log but not yet added to its slice: the group key, the
/// first window end that it contributes to, and the accumulators.
pub(super) type ReplayedPartial = (Key, i64, Accumulators);

impl PackedGroups {
    /// Reads the `count` groups of a slice from a snapshot, without decoding their accumulators.
    pub(super) fn read(
        calls: &[AggregateCall],
        count: usize,
        reader: &mut Reader<'_>,
    ) -> Result<PackedGroups, CorruptState> {
        let (empty, mut previous_key) = (Accumulators::new(calls), None);
        let mut packed =
            PackedGroups { bytes: Vec::with_capacity(reader.remaining() + count), ..PackedGroups::default() };
        for _ in 0..count {
            let start = *reader;
            let key = reader.bytes()?;
            if previous_key.replace(key).is_some_and(|previous_key| previous_key >= key) {
                return Err(CorruptState("groups are not sorted by key"));
            }
            for _ in 0..reader.len()? {
                reader.effective_from()?;
                empty.skip(calls, reader)?;
            }
            packed.push(start.slice_until(reader));
        }
        packed.build_index();
        Ok(packed)
    }

    fn push(&mut self, group: &[u8]) {
        if self.remaining_count.is_multiple_of(GROUPS_PER_BLOCK) {
            self.blocks.push(Block { abbreviated_key: 0, byte_offset: self.bytes.len(), removed_mask: 0 });
        }
        put_bytes(&mut self.bytes, group);
        self.remaining_count += 1;
    }

    /// Builds the search index, once all groups are added.
    fn build_index(&mut self) {
        let Some((first, last)) = self.blocks.first().zip(self.blocks.last()) else { return };
        let last = iter_groups(&self.bytes, last.byte_offset).last();
        self.prefix_len = common_prefix_len(self.first_key(first), last.map_or(&[], |(key, _)| key));
        for block in &mut self.blocks {
            let first = iter_groups(&self.bytes, block.byte_offset).next();
            block.abbreviated_key = first.map_or(0, |(key, _)| abbreviated_key(key, self.prefix_len));
        }
    }

    /// The first key of a block.
    fn first_key(&self, block: &Block) -> &[u8] {
        iter_groups(&self.bytes, block.byte_offset).next().map_or(&[], |(key, _)| key)
    }

    pub(super) fn len(&self) -> usize {
        self.remaining_count
    }

    /// Estimated memory.
    pub(super) fn bytes(&self) -> usize {
        self.bytes.len() + size_of_val(&*self.blocks)
    }

    /// Removes and decodes a group.
    pub(super) fn take(
        &mut self,
        calls: &[AggregateCall],
        target_key: &[u8],
    ) -> Result<Option<GroupPartials>, CorruptState> {
        if self.remaining_count == 0 {
            return Ok(None);
        }
        let target = abbreviated_key(target_key, self.prefix_len);
        // Most comparisons need only the abbreviated key.
        let next_block_index = self.blocks.partition_point(|block| match block.abbreviated_key == target {
            true => self.first_key(block) <= target_key,
            false => block.abbreviated_key < target,
        });
        let Some(block) = next_block_index.checked_sub(1).and_then(|index| self.blocks.get_mut(index)) else {
            return Ok(None);
        };
        let entry = iter_groups(&self.bytes, block.byte_offset)
            .take(GROUPS_PER_BLOCK)
            .enumerate()
            .find(|(_, (key, _))| *key == target_key);
        let Some((index, (_, bytes))) = entry.filter(|(index, _)| !block.is_removed(*index)) else { return Ok(None) };
        let (_, partials) = group::decode(calls, bytes)?;
        block.removed_mask |= 1 << index;
        self.remaining_count -= 1;
        if self.remaining_count == 0 {
            *self = PackedGroups::default();
        }
        Ok(Some(partials))
    }

    /// The key and encoded bytes of each remaining group, in key order.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        self.blocks.iter().flat_map(|block| {
            let all = iter_groups(&self.bytes, block.byte_offset).take(GROUPS_PER_BLOCK).enumerate();
            all.filter(|(index, _)| !block.is_removed(*index)).map(|(_, group)| group)
        })
    }

    /// Returns these groups with the replayed partials merged in, in log order.
    pub(super) fn merged_with(
        &self,
        calls: &[AggregateCall],
        replayed: Vec<ReplayedPartial>,
    ) -> Result<PackedGroups, StageError> {
        let first = self.blocks.first().map_or(&[][..], |first| self.first_key(first));
        let prefix_len = replayed
            .iter()
            .fold(self.prefix_len, |prefix_len, (key, ..)| prefix_len.min(common_prefix_len(first, key)));
        let mut replayed: Vec<(u64, ReplayedPartial)> =
            replayed.into_iter().map(|replayed| (abbreviated_key(&replayed.0, prefix_len), replayed)).collect();
        // The sort is stable, so the partials of a group stay in order.
        replayed.sort_by(|(a, (key, ..)), (b, (other, ..))| a.cmp(b).then_with(|| key.cmp(other)));
        let mut replayed = replayed.into_iter().map(|(_, replayed)| replayed).peekable();
        let mut existing = self.iter().peekable();
        let mut merged = PackedGroups { bytes: Vec::with_capacity(self.bytes.len()), ..PackedGroups::default() };
        let mut bytes = Vec::new();
        while let Some((key, first_window_end, accumulators)) = replayed.next() {
            while let Some((_, group)) = existing.next_if(|(existing_key, _)| *existing_key < &*key) {
                merged.push(group);
            }
            let mut partials = match existing.next_if(|(existing_key, _)| *existing_key == &*key) {
                Some((_, bytes)) => group::decode(calls, bytes)?.1,
                None => GroupPartials::new(),
            };
            group::add(calls, &mut partials, first_window_end, accumulators)?;
            while let Some((_, first_window_end, accumulators)) = replayed.next_if(|next| next.0 == key) {
                group::add(calls, &mut partials, first_window_end, accumulators)?;
            }
            bytes.clear();
            group::encode(&key, &partials, &mut bytes);
            merged.push(&bytes);
        }
        existing.for_each(|(_, group)| merged.push(group));
        merged.build_index();
        Ok(merged)
    }
}

impl Block {
    fn is_removed(&self, index: usize) -> bool {
        self.removed_mask >> index & 1 == 1
    }
}

/// The length of the common prefix of two keys.
fn common_prefix_len(key: &[u8], other: &[u8]) -> usize {
    key.iter().zip(other).take_while(|(a, b)| a == b).count()
}

/// The eight bytes of a key after the shared prefix, as an integer that preserves their order.
fn abbreviated_key(key: &[u8], prefix_len: usize) -> u64 {
    let mut abbreviation = [0; 8];
    let rest = key.get(prefix_len..).unwrap_or_default();
    abbreviation.iter_mut().zip(rest).for_each(|(abbreviation, byte)| *abbreviation = *byte);
    u64::from_be_bytes(abbreviation)
}

/// The key and encoded bytes of each group, starting at byte offset `byte_offset`.
fn iter_groups(bytes: &[u8], byte_offset: usize) -> impl Iterator<Item = (&[u8], &[u8])> {
    let mut reader = Reader::new(&bytes[byte_offset..]);
    std::iter::from_fn(move || {
        let group = reader.bytes().ok()?;
        Some((Reader::new(group).bytes().ok()?, group))
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;
    use crate::accumulators::{Argument, InputRow};
    use crate::tests::plan_with;
    use leat_plan::{Body, Emit, Window};
    use leat_rows::MIN_TIMESTAMP;
    use leat_rows::{ArrivalOrder, RowPosition};
    use leat_values::value::Value;

    /// Keys that often share a prefix of more than eight bytes.
    fn key() -> impl Strategy<Value = Vec<u8>> {
        let start = prop_oneof![Just(""), Just("all begin alike"), Just("all begin alike, or nearly")];
        (start, prop::collection::vec(0..5u8, 0..4)).prop_map(|(start, end)| [start.as_bytes(), &end].concat())
    }

    fn accumulators(calls: &[AggregateCall], value: i64) -> Accumulators {
        let arrival = ArrivalOrder { max_event_time: 0, position: RowPosition { partition: 0, offset: 0, element: 0 } };
        let arguments = [Argument::WholeRow, Argument::Value(Value::Int(value))];
        let mut accumulators = Accumulators::new(calls);
        accumulators.add(calls, &InputRow { time: value, arrival: &arrival, arguments: &arguments }).unwrap();
        accumulators
    }

    fn encode(iter_groups: &BTreeMap<Vec<u8>, GroupPartials>) -> Vec<u8> {
        let mut out = Vec::new();
        iter_groups.iter().for_each(|(key, partials)| group::encode(key, partials, &mut out));
        out
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(leat_tests::tier::cases(256)))]

        #[test]
        fn packed_groups_match_a_map_across_merges_and_removals(
            snapshot in prop::collection::btree_map(key(), 0..9i64, 0..80),
            replayed in prop::collection::vec((key(), prop_oneof![Just(MIN_TIMESTAMP), 0..3i64], 0..9i64), 0..80),
            removed_keys in prop::collection::vec(key(), 0..80),
        ) {
            let plan = plan_with(Window::None, 0, Emit::Changes, |_| {});
            let Body::Aggregate(aggregate) = &plan.body else { unreachable!() };
            let calls = &aggregate.calls;
            let group = |(key, value)| (key, vec![(MIN_TIMESTAMP, accumulators(calls, value))]);
            let mut expected: BTreeMap<Vec<u8>, GroupPartials> = snapshot.into_iter().map(group).collect();
            let bytes = encode(&expected);
            let mut reader = Reader::new(&bytes);
            let mut packed = PackedGroups::read(calls, expected.len(), &mut reader).unwrap();
            prop_assert!(reader.is_empty());
            for (key, first_window_end, value) in &replayed {
                group::add(calls, expected.entry(key.clone()).or_default(), *first_window_end, accumulators(calls, *value)).unwrap();
            }
            let replayed = replayed.into_iter().map(|(key, first_window_end, value)| (key.into(), first_window_end, accumulators(calls, value)));
            packed = packed.merged_with(calls, replayed.collect()).unwrap();
            for key in removed_keys {
                let bytes = |partials: Option<GroupPartials>| partials.map(|partials| encode(&[(key.clone(), partials)].into()));
                prop_assert_eq!(bytes(packed.take(calls, &key).unwrap()), bytes(expected.remove(&key)));
            }
            prop_assert_eq!(packed.len(), expected.len());
            prop_assert_eq!(packed.iter().map(|(_, group)| group).collect::<Vec<_>>().concat(), encode(&expected));
        }
    }
}
