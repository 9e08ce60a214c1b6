//! An object store in memory. Its faults come from a random stream of its own.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::{Mutex, MutexGuard};

use bytes::Bytes;
use leat_storage::remote::{ChunkSource, ReadCallback};
use leat_storage::{Chunk, GroupId};

use crate::random::Random;

pub(super) struct FaultyStore(Mutex<State>);

struct State {
    objects: BTreeMap<String, Bytes>,
    pending_reads: VecDeque<(String, Range<u64>, ReadCallback)>,
    /// Separate streams, so that the number of reads does not influence the uploads.
    put_random: Random,
    read_random: Random,
    is_faulty: bool,
}

impl FaultyStore {
    pub(super) fn new(seed: u64) -> Self {
        Self(Mutex::new(State {
            objects: BTreeMap::new(),
            pending_reads: VecDeque::new(),
            put_random: Random::new(!seed),
            read_random: Random::new(seed << 32),
            is_faulty: true,
        }))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("no thread has panicked")
    }

    pub(super) fn stop_faults(&self) {
        self.state().is_faulty = false;
    }

    pub(super) fn contains(&self, chunk: &Chunk) -> bool {
        self.state().objects.contains_key(&chunk.name())
    }

    /// Returns whether the store confirmed the upload.
    pub(super) fn put(&self, chunk: &Chunk, bytes: Bytes) -> bool {
        let mut state = self.state();
        let choice = if state.is_faulty { state.put_random.below(10) } else { 9 };
        // 0 is a 503, and 1 is a timeout after the object was stored.
        if choice > 0 {
            state.objects.insert(chunk.name(), bytes);
        }
        choice > 1
    }

    /// Responds to all reads, including those that the responses start.
    pub(super) fn complete_reads(&self) {
        loop {
            let mut state = self.state();
            let Some((name, range, done)) = state.pending_reads.pop_front() else { return };
            let response = state.read(&name, range);
            drop(state);
            done(response);
        }
    }
}

impl State {
    fn read(&mut self, name: &str, range: Range<u64>) -> Result<Bytes, String> {
        let range = range.start as usize..range.end as usize;
        let mut bytes = self.objects.get(name).ok_or("404 Not Found")?[range.clone()].to_vec();
        let random = &mut self.read_random;
        match if self.is_faulty { random.below(40) } else { usize::MAX } {
            0 => return Err("503 Slow Down".to_owned()),
            1 => return Err("404 Not Found".to_owned()),
            2 => bytes[random.below(range.len())] ^= 1 << random.below(8),
            3 => bytes.truncate(random.below(range.len())),
            // Another object's bytes, whose batches have valid checksums.
            4 => {
                let other = self.objects.values().nth(random.below(self.objects.len()));
                bytes = other.and_then(|other| other.get(range)).unwrap_or_default().to_vec();
            }
            _ => {}
        }
        Ok(bytes.into())
    }
}

impl ChunkSource for FaultyStore {
    fn read(&self, _: GroupId, chunk: &Chunk, range: Range<u64>, done: ReadCallback) {
        self.state().pending_reads.push_back((chunk.name(), range, done));
    }
}
