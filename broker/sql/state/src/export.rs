//! Streams the content that a store had at one moment, while the store goes on changing.
//!
//! Before the store first changes an entry that an export has not reached, it copies the previous
//! value to a second store, which spills like any other. Starting an export copies nothing.

use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use crate::chunk::ChunkWriter;
use crate::content::Stop;
use crate::encoding::compare;
use crate::key::HashedGroup;
use crate::{Entries, Error, Group, Store};

/// A page ends with the entry that brings it to this size.
const PAGE_BYTES: usize = 64 << 10;

/// A frozen view of a store. Any thread may read it.
#[derive(Debug)]
pub struct Export(Arc<Mutex<View>>);

#[derive(Debug)]
struct View {
    current: Store,
    /// For each changed key: its previous value and a byte of 1, or a byte of 0 if it had none.
    previous: Store,
    skipped: Option<u32>,
    /// The full key to continue at, until the export has ended. It survives flushes and merges.
    position: Option<Vec<u8>>,
    scratch: Vec<u8>,
}

/// The exports of one store.
#[derive(Debug, Default)]
pub(crate) struct Exports(Vec<Weak<Mutex<View>>>);

impl Exports {
    #[inline]
    pub(crate) fn before_write(&mut self, group: Group<'_>, key: &[u8]) -> Result<(), Error> {
        if self.0.is_empty() {
            return Ok(());
        }
        self.0.retain(|view| view.strong_count() > 0);
        self.0.iter().filter_map(Weak::upgrade).try_for_each(|view| view.lock().preserve(group, key))
    }
}

impl View {
    fn preserve(&mut self, group: Group<'_>, key: &[u8]) -> Result<(), Error> {
        let Some(position) = &self.position else { return Ok(()) };
        HashedGroup::new(group).write_full_key(key, &mut self.scratch);
        let is_needed = compare(&self.scratch, position).is_ge() && self.skipped != Some(group.table);
        if !is_needed || self.previous.get(group, key, &mut self.scratch)? {
            return Ok(());
        }
        let exists = self.current.get(group, key, &mut self.scratch)?;
        self.scratch.push(exists.into());
        self.previous.put(group, key, &self.scratch)
    }
}

fn start_of(table: u32) -> Vec<u8> {
    let mut full_key = Vec::new();
    HashedGroup::start_of(table).write_full_key(&[], &mut full_key);
    full_key
}

impl Store {
    /// Starts to export the content as it is now, without the table `skipped`.
    pub fn export(&mut self, skipped: Option<u32>) -> Result<Export, Error> {
        self.with_content(|_| Ok(()))?;
        let (current, previous, position) = (self.reader(), self.sibling(), Some(start_of(0)));
        let view = Arc::new(Mutex::new(View { current, previous, skipped, position, scratch: Vec::new() }));
        self.exports.0.retain(|view| view.strong_count() > 0);
        self.exports.0.push(Arc::downgrade(&view));
        Ok(Export(view))
    }
}

impl Export {
    /// Replaces `chunk` with the next 512 KiB or so; a larger entry makes a larger chunk. Returns
    /// false, with an empty chunk, at the end. Writes to the store wait meanwhile.
    pub fn next_chunk(&mut self, chunk: &mut Vec<u8>) -> Result<bool, Error> {
        let mut guard = self.0.lock();
        let view = &mut *guard;
        let mut current = Pages::new(&mut view.current, view.position.clone(), view.skipped);
        let mut previous = Pages::new(&mut view.previous, view.position.clone(), view.skipped);
        let mut writer = ChunkWriter::new(chunk);
        view.position = loop {
            let (now, before) = (current.peek()?, previous.peek()?);
            let before = before.filter(|before| now.is_none_or(|now| compare(before.0, now.0).is_le()));
            let Some((full_key, value)) = before.or(now) else { break None };
            if writer.is_full() {
                break Some(full_key.to_vec());
            }
            let is_changed = before.is_some();
            if let Some(value) = if is_changed { value.strip_suffix(&[1]) } else { Some(value) } {
                let (group, key) = HashedGroup::split(full_key).expect("a page has full keys");
                writer.add(group, key, value);
            }
            let is_current = now.is_some_and(|now| !is_changed || now.0 == full_key);
            current.index += usize::from(is_current);
            previous.index += usize::from(is_changed);
        };
        writer.finish();
        // An export that locks again at once must not starve the store's writer.
        parking_lot::MutexGuard::unlock_fair(guard);
        Ok(!chunk.is_empty())
    }
}

/// A full key and its value.
type Entry<'a> = (&'a [u8], &'a [u8]);

/// Reads a store through copies, because no thread may lock two stores.
struct Pages<'a> {
    store: &'a mut Store,
    skipped: Option<u32>,
    page: Entries,
    index: usize,
    /// The full key at which the next page starts.
    next: Option<Vec<u8>>,
}

impl<'a> Pages<'a> {
    fn new(store: &'a mut Store, next: Option<Vec<u8>>, skipped: Option<u32>) -> Pages<'a> {
        Pages { store, skipped, page: Entries::default(), index: 0, next }
    }

    fn peek(&mut self) -> Result<Option<Entry<'_>>, Error> {
        if self.index >= self.page.len()
            && let Some(from) = self.next.take()
        {
            self.load(&from)?;
        }
        Ok(self.page.get(self.index))
    }

    fn load(&mut self, from: &[u8]) -> Result<(), Error> {
        let (mut full_key, mut bytes) = (Vec::new(), 0);
        self.page.clear();
        self.index = 0;
        self.store.with_content(|content| {
            content.visit_all(from, |group, key, value| {
                if Some(group.table()) == self.skipped {
                    return Err(Stop::SkipTo(start_of(group.table().checked_add(1).ok_or(Stop::Done)?)));
                }
                let Some(value) = value else { return Ok(()) };
                group.write_full_key(key, &mut full_key);
                if bytes >= PAGE_BYTES {
                    self.next = Some(full_key.clone());
                    return Err(Stop::Done);
                }
                bytes += full_key.len() + value.len();
                self.page.push(&full_key, value);
                Ok(())
            })
        })
    }
}
