//! Emissions on their way to a partition. They are packed while they are in the CPU's cache, so that
//! other threads queue and free them in bulk.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use leat_operators::stage::{Emission, Target, emission_bytes, record_bytes};
use leat_protocol::records::Header;

/// A larger emission keeps its own allocations, which cost less than a copy.
const PACKED_BYTES_MAX: usize = 2 << 10;

/// How many emissions are packed at once. Their memory is needed twice meanwhile.
const PACKED_COUNT_MAX: usize = 1024;

/// Consecutive emissions to one target.
#[derive(Debug)]
pub struct EmissionRun {
    target: Target,
    slots: VecDeque<Slot>,
    /// The keys and values of the packed slots.
    data: Vec<u8>,
    headers: Vec<Header>,
    bytes: usize,
}

#[derive(Debug)]
enum Slot {
    Packed { timestamp: i64, start: usize, key_len: Option<u16>, value_len: Option<u16>, headers: Range<usize> },
    Large(Box<Emission>),
}

/// An emission in a run.
#[derive(Debug, Clone, Copy)]
pub(super) struct EmissionRef<'a> {
    pub(super) timestamp: i64,
    pub(super) key: Option<&'a [u8]>,
    pub(super) value: Option<&'a [u8]>,
    pub(super) headers: &'a [Header],
}

impl EmissionRun {
    /// Empties `emissions` into runs. Those of each target are in order.
    pub fn pack(emissions: &mut Vec<Emission>) -> Vec<EmissionRun> {
        let (mut emissions, mut runs) = (emissions.drain(..), Vec::<EmissionRun>::new());
        while let count @ 1.. = emissions.len().min(PACKED_COUNT_MAX) {
            let first = runs.len();
            runs.extend(EmissionRun::allocate(&emissions.as_slice()[..count]));
            let runs = &mut runs[first..];
            for emission in emissions.by_ref().take(count) {
                let index = runs.partition_point(|run| run.target < emission.target);
                runs[index].push(emission);
            }
        }
        runs
    }

    /// An empty run for the emissions of each target, in the order of the targets.
    fn allocate(emissions: &[Emission]) -> impl Iterator<Item = EmissionRun> {
        let mut sizes = BTreeMap::<Target, (usize, usize)>::new();
        for adjacent in emissions.chunk_by(|a, b| a.target == b.target) {
            let (count, data_bytes) = sizes.entry(adjacent[0].target).or_default();
            *count += adjacent.len();
            *data_bytes += adjacent.iter().filter_map(packed_bytes).sum::<usize>();
        }
        sizes.into_iter().map(|(target, (count, data_bytes))| EmissionRun {
            target,
            slots: VecDeque::with_capacity(count),
            data: Vec::with_capacity(data_bytes),
            headers: Vec::new(),
            bytes: 0,
        })
    }

    #[inline]
    fn push(&mut self, emission: Emission) {
        self.bytes += emission_bytes(&emission);
        if packed_bytes(&emission).is_none() {
            return self.slots.push_back(Slot::Large(Box::new(emission)));
        }
        let Emission { timestamp, key, value, headers, .. } = emission;
        let (start, header_count) = (self.data.len(), headers.len());
        let mut append = |part: Vec<u8>| {
            self.data.extend_from_slice(&part);
            part.len() as u16
        };
        let (key_len, value_len) = (key.map(&mut append), value.map(&mut append));
        // The final results of windows all have the same header.
        if !self.headers.ends_with(&headers) {
            self.headers.extend(headers);
        }
        let headers = self.headers.len() - header_count..self.headers.len();
        self.slots.push_back(Slot::Packed { timestamp, start, key_len, value_len, headers });
    }

    pub fn target(&self) -> Target {
        self.target
    }

    /// The sum of [`emission_bytes`].
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn count(&self) -> usize {
        self.slots.len()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = EmissionRef<'_>> {
        self.slots.iter().map(|slot| match slot {
            Slot::Packed { timestamp, start, key_len, value_len, headers } => {
                let (key, rest) = self.data[*start..].split_at(key_len.map_or(0, usize::from));
                let (key, value) = (key_len.map(|_| key), value_len.map(|len| &rest[..usize::from(len)]));
                EmissionRef { timestamp: *timestamp, key, value, headers: &self.headers[headers.clone()] }
            }
            Slot::Large(emission) => {
                let Emission { timestamp, key, value, headers, .. } = &**emission;
                EmissionRef { timestamp: *timestamp, key: key.as_deref(), value: value.as_deref(), headers }
            }
        })
    }

    /// Removes the first `count` emissions, and returns their size.
    pub(super) fn remove_first(&mut self, count: usize) -> usize {
        let bytes = match count == self.count() {
            true => self.bytes,
            false => self.iter().take(count).map(|it| record_bytes(it.key, it.value, it.headers)).sum(),
        };
        self.slots.drain(..count);
        self.bytes -= bytes;
        bytes
    }
}

/// The size of the key and the value; `None` if they are too large to be packed.
#[inline]
fn packed_bytes(emission: &Emission) -> Option<usize> {
    let bytes = emission.key.as_ref().map_or(0, Vec::len) + emission.value.as_ref().map_or(0, Vec::len);
    (bytes <= PACKED_BYTES_MAX).then_some(bytes)
}
