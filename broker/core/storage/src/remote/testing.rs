//! An in-memory object store that injects faults, and a log that is tiered to it.

use std::collections::{HashMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use parking_lot::Mutex;
use tempfile::TempDir;

use super::{CacheStats, Chunk, ChunkSource, Download, Pinned, ReadCallback, RemoteLog, verify_chunk};
use crate::checkpoint::Checkpoint;
use crate::env::Env;
use crate::error::{Error, Result};
use crate::hard_state::GroupId;
use crate::log::Log;
use crate::log::testing::{NOW, create, fault_env, identity};
use crate::reader::{FetchSlice, LogReader};

/// How a read goes wrong.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    Error,
    Short,
    Long,
    /// Flips a bit at this position, modulo the length.
    Flip(usize),
    DropCallback,
}

/// Completes reads only when the test says so.
#[derive(Default)]
pub(super) struct MemorySource {
    pub(super) objects: Mutex<HashMap<String, Bytes>>,
    pending: Mutex<VecDeque<(String, Range<u64>, ReadCallback)>>,
}

impl ChunkSource for MemorySource {
    fn read(&self, group: GroupId, chunk: &Chunk, range: Range<u64>, done: ReadCallback) {
        assert_eq!(group, GroupId { topic_id: identity().topic_id, partition: identity().partition });
        self.pending.lock().push_back((chunk.name(), range, done));
    }
}

impl MemorySource {
    pub(super) fn pending(&self) -> usize {
        self.pending.lock().len()
    }

    /// Completes the oldest read; returns false if there is none.
    pub(super) fn complete(&self, fault: Option<Fault>) -> bool {
        let Some((name, range, done)) = self.pending.lock().pop_front() else { return false };
        let Some(object) = self.objects.lock().get(&name).cloned() else {
            done(Err("no such object".into()));
            return true;
        };
        let mut bytes = object.get(range.start as usize..range.end as usize).unwrap_or_default().to_vec();
        let len = bytes.len();
        match fault {
            Some(Fault::Error) => done(Err("503 Slow Down".into())),
            Some(Fault::DropCallback) => {}
            _ => {
                match fault {
                    Some(Fault::Short) => bytes.truncate(len - 1),
                    Some(Fault::Long) => bytes.push(0),
                    Some(Fault::Flip(position)) => bytes[position % len] ^= 1,
                    _ => {}
                }
                done(Ok(bytes.into()));
            }
        }
        true
    }

    pub(super) fn complete_all(&self) {
        while self.complete(None) {}
    }
}

/// Two logs with the same entries, of which one is tiered.
pub(super) struct Fixture {
    pub(super) log: Log,
    pub(super) reader: LogReader,
    pub(super) untiered: Log,
    pub(super) source: Arc<MemorySource>,
    pub(super) remote: RemoteLog,
    env: Env,
    pub(super) temp: TempDir,
}

impl Fixture {
    pub(super) fn new(frames: &[Bytes], cache_bytes: u64) -> Self {
        let (temp, source) = (tempfile::tempdir().unwrap(), Arc::new(MemorySource::default()));
        let (env, _) = fault_env(temp.path(), 0);
        let [log, untiered] = ["t-0", "u-0"].map(|name| {
            let mut log = create(&env, &temp.path().join(name));
            log.append(frames, NOW).unwrap();
            log
        });
        env.set_chunk_source(source.clone(), cache_bytes);
        Self { reader: log.reader(), log, untiered, source, remote: RemoteLog::default(), env, temp }
    }

    /// Uploads the entries up to `until`, and checks each chunk against the untiered log.
    pub(super) fn upload(&mut self, until: u64, chunk_bytes: u64, block_bytes: u32) {
        let mut first = self.remote.chunks().last().map_or(1, |last| last.next_index);
        while first < until {
            let (chunk, object) = self.reader.build_chunk_with_blocks(first..until, chunk_bytes, block_bytes).unwrap();
            let chunk = Chunk { nonce: first, ..chunk };
            assert!(u64::from(chunk.len) <= chunk_bytes || chunk.next_index == first + 1);
            let frames = self.untiered.reader().read_entries(first, chunk.next_index, u64::MAX).unwrap();
            assert!(verify_chunk(&chunk, &object).unwrap() == frames);
            assert!(chunk.next_index <= until && self.remote.add(chunk, 0));
            self.source.objects.lock().insert(chunk.name(), object);
            first = chunk.next_index;
        }
    }

    /// Lists the uploaded chunks, and deletes the segments below `offset` that they cover.
    pub(super) fn trim_local(&mut self, offset: i64) {
        let checkpoint = Checkpoint { remote: self.remote.clone(), ..Checkpoint::default() };
        self.log.checkpoint_file().save(&checkpoint).unwrap();
        self.log.trim_local(offset, u64::MAX).unwrap();
    }

    pub(super) fn stats(&self) -> CacheStats {
        self.env.remote_cache_stats()
    }

    /// Repeats a read until its downloads are complete. Like most callers, it keeps its pins while
    /// it waits.
    pub(super) fn load<R>(&self, read: impl Fn(&LogReader) -> Result<R>) -> Result<R> {
        self.load_with_faults(read, || None)
    }

    pub(super) fn load_with_faults<R>(
        &self,
        read: impl Fn(&LogReader) -> Result<R>,
        mut fault: impl FnMut() -> Option<Fault>,
    ) -> Result<R> {
        let mut pins = Vec::new();
        loop {
            let mut download = match read(&self.reader) {
                Err(Error::NotCached(download)) => download,
                result => return result,
            };
            assert!(pins.len() < 20, "the read makes no progress");
            pins.push(loop {
                match poll(&mut download) {
                    Poll::Ready(pinned) => break pinned?,
                    Poll::Pending => assert!(self.source.complete(fault()), "deadlock: {:?}", self.stats()),
                }
            });
        }
    }
}

pub(super) fn poll(download: &mut Download) -> Poll<Result<Pinned>> {
    std::pin::Pin::new(download).poll(&mut Context::from_waker(Waker::noop()))
}

pub(super) fn not_cached<R: std::fmt::Debug>(result: Result<R>) -> Download {
    match result {
        Err(Error::NotCached(download)) => download,
        other => panic!("expected a download, got {other:?}"),
    }
}

pub(super) fn bytes_of(slice: &FetchSlice) -> Vec<u8> {
    let bytes = slice.ranges.iter().map(|range| range.read_to_bytes().unwrap()).collect::<Vec<_>>().concat();
    assert_eq!(bytes.len() as u64, slice.len);
    bytes
}
