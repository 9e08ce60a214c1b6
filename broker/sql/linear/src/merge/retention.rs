//! Tracks the keys of closed windows' results until their RETENTION expires. A tombstone then
//! deletes each result.

use std::collections::BTreeSet;

use super::MergeStage;
use crate::SpillStore;
use crate::panes::Key;
use crate::spill::{self, SpillableSlices};
use crate::{Emission, StageError};
use leat_plan::window::Span;
use leat_plan::{Aggregate, AggregateCall};
use leat_rows::codec::{CorruptState, Reader, put_bytes, put_int, put_len};

/// The group keys of each closed window whose results have not expired yet.
#[derive(Debug)]
pub(super) struct RetainedKeys(SpillableSlices<Span, WindowKeys>);

#[derive(Debug, Default)]
struct WindowKeys {
    keys: BTreeSet<Key>,
    bytes: usize,
}

impl MergeStage {
    /// Deletes the results of windows whose start is older than the retention.
    pub(super) fn delete_expired(&mut self, aggregate: &Aggregate, out: &mut Vec<Emission>) -> Result<(), StageError> {
        let Some(retention_ms) = aggregate.retention_ms else { return Ok(()) };
        while let Some(retained) = &mut self.retained_keys
            && let Some(window) = retained.0.first_key()
            && window.start.saturating_add(retention_ms) <= self.watermark
        {
            for key in retained.0.remove(window, &[])?.unwrap_or_default().keys {
                self.emit_tombstone(aggregate, &key, window, out)?;
            }
        }
        Ok(())
    }
}

impl RetainedKeys {
    pub(super) fn new() -> RetainedKeys {
        RetainedKeys(SpillableSlices::new())
    }

    pub(super) fn add(&mut self, window: Span, key: &[u8]) -> Result<(), StageError> {
        self.0.get_or_insert_with(window, &[], WindowKeys::default)?.add(key);
        Ok(())
    }

    pub(super) fn bytes(&self) -> usize {
        self.0.bytes()
    }

    pub(super) fn spilled_bytes(&self) -> usize {
        self.0.spilled_bytes()
    }

    pub(super) fn set_spill_store(&mut self, store: Box<dyn SpillStore>) {
        self.0.set_spill_store(store);
    }

    pub(super) fn spill(&mut self, bytes_max: usize) {
        let next = self.0.first_key();
        self.0.spill(bytes_max, |window| Some(*window) == next);
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) -> Result<(), StageError> {
        put_len(out, self.0.len());
        self.0.encode(|window, keys| {
            put_int(out, window.start);
            put_int(out, window.end);
            put_bytes(out, keys);
        })
    }

    pub(super) fn decode(&mut self, reader: &mut Reader<'_>) -> Result<(), CorruptState> {
        for _ in 0..reader.len()? {
            let window = Span { start: reader.int()?, end: reader.int()? };
            self.0.restore(window, reader.bytes()?);
        }
        Ok(())
    }
}

impl WindowKeys {
    fn add(&mut self, key: &[u8]) {
        if self.keys.insert(key.into()) {
            self.bytes += size_of::<Key>() + key.len();
        }
    }
}

impl spill::SliceState for WindowKeys {
    fn bytes(&self) -> usize {
        self.bytes
    }

    fn encode(&self, out: &mut Vec<u8>) {
        self.keys.iter().for_each(|key| put_bytes(out, key));
    }

    fn decode(_: &[AggregateCall], reader: &mut Reader<'_>) -> Result<WindowKeys, CorruptState> {
        let mut keys = WindowKeys::default();
        while !reader.is_empty() {
            keys.add(reader.bytes()?);
        }
        Ok(keys)
    }
}
