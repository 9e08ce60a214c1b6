//! Streams an export into a new store. It never holds more than a chunk.

use std::fmt::{self, Debug};
use std::mem;
use std::sync::Arc;

use crate::chunk::ChunkReader;
use crate::content::Content;
use crate::encoding::compare;
use crate::key::HashedGroup;
use crate::run::RunWriter;
use crate::store::ENTRY_BYTES_MAX;
use crate::{Backend, Error, Store};

/// Builds a store from the chunks of an export, in order. Entries go to the write buffer until the
/// budget forces it out, and from then on directly to the same run.
pub struct Import {
    backend: Arc<Backend>,
    store: Store,
    writer: Option<RunWriter>,
    last_key: Vec<u8>,
    full_key: Vec<u8>,
}

impl Debug for Import {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Import").field("store", &self.store).finish_non_exhaustive()
    }
}

impl Import {
    pub fn new(backend: Arc<Backend>) -> Import {
        let store = Store::create(backend.clone(), true);
        Import { backend, store, writer: None, last_key: Vec::new(), full_key: Vec::new() }
    }

    /// Adds one or more whole chunks. After an error, [`Import::finish`] fails too.
    pub fn push(&mut self, chunk: &[u8]) -> Result<(), Error> {
        self.store.with_content(|_| Ok(()))?;
        self.add_chunks(chunk).inspect_err(|_| {
            self.writer = None;
            self.store.fail();
        })
    }

    fn add_chunks(&mut self, mut input: &[u8]) -> Result<(), Error> {
        while !input.is_empty() {
            ChunkReader::take(&mut input)?.visit(|group, key, value| self.add(group, key, value))?;
        }
        self.backend.enforce_budget()
    }

    fn add(&mut self, group: HashedGroup<'_>, key: &[u8], value: &[u8]) -> Result<(), Error> {
        if group.key.len() + key.len() + value.len() > ENTRY_BYTES_MAX {
            return Err(Error::Corrupt("an entry of a snapshot exceeds the maximum of 1 GiB"));
        }
        group.write_full_key(key, &mut self.full_key);
        if compare(&self.last_key, &self.full_key).is_ge() {
            return Err(Error::Corrupt("the entries of a snapshot are out of order"));
        }
        mem::swap(&mut self.last_key, &mut self.full_key);
        if self.writer.is_none() && self.store.run_count() > 0 {
            self.store.with_content(Content::flush)?;
            self.writer = Some(RunWriter::new(&self.backend, 0));
        }
        match &mut self.writer {
            Some(writer) => writer.add(&self.last_key, Some(value)),
            None => self.store.with_content(|content| content.put(group, key, value)),
        }
    }

    pub fn finish(mut self) -> Result<Store, Error> {
        let rest = self.writer.map(RunWriter::finish).transpose()?.unwrap_or_default();
        self.store.with_content(|content| {
            content.finish_import(rest);
            Ok(())
        })?;
        Ok(self.store)
    }
}
