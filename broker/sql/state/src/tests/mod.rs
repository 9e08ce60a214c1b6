//! Tests through the public API, and what they share.

mod budget;
mod model;
mod runs;
mod snapshot;

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};

use crate::files::MemoryFiles;
use crate::key::mix;
use crate::{Backend, Entries, Error, Group, Import, RunFile, RunFiles, Store};

const TINY_BUDGET: u64 = 64 << 10;

const QUEUE: Group<'static> = Group { table: 7, key: &[] };

struct Random(u64);

impl Random {
    fn below(&mut self, end: usize) -> usize {
        self.0 += 1;
        (mix(mix(mix(self.0))) % end as u64) as usize
    }
}

/// Observes files in memory, and makes them fail.
#[derive(Debug, Default)]
struct Disk {
    reads: AtomicU64,
    bytes: AtomicU64,
    peak_bytes: AtomicU64,
    /// The number of operations so far, and the one that fails.
    operations: AtomicU64,
    failing_operation: AtomicU64,
    corrupts_reads: AtomicBool,
}

impl Disk {
    fn with_backend(memory_bytes: u64) -> (Arc<Disk>, Arc<Backend>) {
        let disk = Arc::new(Disk::default());
        (disk.clone(), Backend::new(Box::new(disk), memory_bytes))
    }

    fn operate(&self) -> io::Result<()> {
        if self.operations.fetch_add(1, Relaxed) + 1 == self.failing_operation.load(Relaxed) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        Ok(())
    }
}

impl RunFiles for Arc<Disk> {
    fn create(&self) -> io::Result<Box<dyn RunFile>> {
        self.operate()?;
        Ok(Box::new(DiskFile { disk: self.clone(), file: MemoryFiles.create()?, len: 0 }))
    }
}

#[derive(Debug)]
struct DiskFile {
    disk: Arc<Disk>,
    file: Box<dyn RunFile>,
    len: u64,
}

impl RunFile for DiskFile {
    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.disk.operate()?;
        let len = bytes.len() as u64;
        self.len += len;
        self.disk.peak_bytes.fetch_max(self.disk.bytes.fetch_add(len, Relaxed) + len, Relaxed);
        self.file.append(bytes)
    }

    fn read_exact_at(&self, buffer: &mut [u8], position: u64) -> io::Result<()> {
        self.disk.operate()?;
        self.disk.reads.fetch_add(1, Relaxed);
        self.file.read_exact_at(buffer, position)?;
        if self.disk.corrupts_reads.load(Relaxed) {
            buffer[position as usize % buffer.len()] ^= 1;
        }
        Ok(())
    }
}

impl Drop for DiskFile {
    fn drop(&mut self) {
        self.disk.bytes.fetch_sub(self.len, Relaxed);
    }
}

/// Writes groups with one entry of 100 bytes.
fn fill(store: &mut Store, mut numbers: std::ops::Range<u64>) -> Result<(), Error> {
    numbers.try_for_each(|n| store.put(Group { table: 1, key: &n.to_be_bytes() }, &[], &[n as u8; 92]))
}

/// Checks what [`fill`] wrote.
fn verify(store: &mut Store, numbers: impl Iterator<Item = u64>) -> Result<(), Error> {
    let mut value = Vec::new();
    for n in numbers {
        assert!(store.get(Group { table: 1, key: &n.to_be_bytes() }, &[], &mut value)?, "group {n} is missing");
        assert_eq!(value, [n as u8; 92]);
    }
    Ok(())
}

fn first_key(store: &mut Store, group: Group<'_>) -> Option<Vec<u8>> {
    let mut entries = Entries::default();
    store.scan(group, &[], 1, &mut entries).unwrap();
    entries.get(0).map(|(key, _)| key.to_vec())
}

fn maintain(store: &mut Store) {
    while store.needs_maintenance() {
        store.maintain().unwrap();
    }
}

fn export(store: &mut Store, skipped: Option<u32>) -> Result<Vec<Vec<u8>>, Error> {
    let (mut export, mut chunk, mut chunks) = (store.export(skipped)?, Vec::new(), Vec::new());
    while export.next_chunk(&mut chunk)? {
        chunks.push(chunk.clone());
        store.maintain()?;
    }
    assert!(chunk.is_empty());
    Ok(chunks)
}

fn import(backend: &Arc<Backend>, chunks: &[Vec<u8>]) -> Result<Store, Error> {
    let mut import = Import::new(backend.clone());
    chunks.iter().try_for_each(|chunk| import.push(chunk))?;
    import.finish()
}
