//! Splits an operator's state into parts for the log or a savepoint, and reads it back. A graph's
//! state is never whole in memory.
//!
//! ```text
//! linear  header | the stage's state
//! graph   version u8: 6 | frame: header, the stage's header | frame: a chunk of the store ...
//! frame   length u32 | bytes
//! ```

use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use leat_operators::RestoreError;
use leat_operators::stage::StageError;
use leat_state::{Backend, Export, Import, Store};

use super::OperatorError;
use super::state::GRAPH_VERSION;

/// Maximum bytes of state per part.
pub const PART_BYTES: usize = 512 << 10;

/// The position in the log at which a state was saved.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StatePosition {
    /// The index of the last entry that the state includes.
    pub last_index: u64,
    /// Offset of the first record that it does not include.
    pub next_offset: i64,
}

/// The next bytes of a state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StatePart {
    pub index: u32,
    /// The number of parts; 0 if it is not known yet.
    pub count: u32,
    pub bytes: Bytes,
}

impl StatePart {
    pub fn is_last(&self) -> bool {
        self.index.checked_add(1) == Some(self.count)
    }
}

/// Produces the parts of a state as it was when the writer was created. The operator may continue.
#[derive(Debug)]
pub struct StateWriter {
    buffer: BytesMut,
    /// The rest of a graph's store.
    export: Option<Export>,
    /// The number of parts, if it is known in advance; otherwise 0.
    count: u32,
    next_index: u32,
    written_bytes: u64,
}

impl StateWriter {
    /// A writer for a state that is in memory.
    pub fn whole(state: Vec<u8>) -> StateWriter {
        let count = u32::try_from(state.len().div_ceil(PART_BYTES)).unwrap_or(u32::MAX);
        StateWriter { buffer: Bytes::from(state).into(), export: None, count, next_index: 0, written_bytes: 0 }
    }

    /// A writer for the state of a graph: `header`, then what the stage has saved.
    pub(super) fn streamed(
        mut header: Vec<u8>,
        (stage_header, export): (Vec<u8>, Export),
    ) -> Result<StateWriter, OperatorError> {
        let mut buffer = BytesMut::from(&[GRAPH_VERSION][..]);
        header.extend(stage_header);
        put_frame(&mut buffer, &header)?;
        Ok(StateWriter { buffer, export: Some(export), count: 0, next_index: 0, written_bytes: 0 })
    }

    /// A lower bound of the state's size. It is exact after the last part.
    pub(super) fn known_bytes(&self) -> u64 {
        self.written_bytes + self.buffer.len() as u64
    }

    /// The next part. Do not call this after the last part.
    pub fn next_part(&mut self) -> Result<StatePart, OperatorError> {
        let mut chunk = Vec::new();
        // Reading beyond the part reveals whether it is the last one.
        while self.buffer.len() <= PART_BYTES
            && let Some(export) = &mut self.export
        {
            if export.next_chunk(&mut chunk).map_err(StageError::from)? {
                put_frame(&mut self.buffer, &chunk)?;
            } else {
                self.export = None;
            }
        }
        let bytes = self.buffer.split_to(self.buffer.len().min(PART_BYTES)).freeze();
        let index = self.next_index;
        self.next_index += 1;
        self.written_bytes += bytes.len() as u64;
        Ok(StatePart { index, count: if self.buffer.is_empty() { self.next_index } else { self.count }, bytes })
    }
}

fn put_frame(out: &mut BytesMut, frame: &[u8]) -> Result<(), OperatorError> {
    let too_large = |_| OperatorError::Fatal("one entry of the state is larger than 4 GiB".to_owned());
    out.put_u32(u32::try_from(frame.len()).map_err(too_large)?);
    out.put_slice(frame);
    Ok(())
}

/// Removes the first frame from `buffer`, if it is complete.
fn take_frame(buffer: &mut BytesMut) -> Option<Bytes> {
    let (len, rest) = buffer.split_first_chunk()?;
    let len = u32::from_be_bytes(*len) as usize;
    if rest.len() < len {
        return None;
    }
    buffer.advance(size_of::<u32>());
    Some(buffer.split_to(len).freeze())
}

/// Collects the parts of a state, in order. A graph's store goes to files as the parts arrive.
#[derive(Debug)]
pub struct StateReader {
    backend: Arc<Backend>,
    buffer: BytesMut,
    /// For a graph: its first frame, and the store that the other frames build.
    header: Option<Bytes>,
    import: Option<Import>,
    next_index: u32,
    read_bytes: u64,
    is_complete: bool,
    skips_store: bool,
}

impl StateReader {
    pub fn new(backend: Arc<Backend>) -> StateReader {
        let buffer = BytesMut::new();
        StateReader {
            backend,
            buffer,
            header: None,
            import: None,
            next_index: 0,
            read_bytes: 0,
            is_complete: false,
            skips_store: false,
        }
    }

    /// Ends before the store of a graph. The restored operator must only report its counts.
    pub fn without_store(self) -> StateReader {
        StateReader { skips_store: true, ..self }
    }

    /// Whether the last part has arrived.
    pub fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// Adds the next part. A repetition of an earlier one is ignored.
    pub fn push(&mut self, part: &StatePart) -> Result<(), RestoreError> {
        if part.index < self.next_index {
            return Ok(());
        }
        if part.index > self.next_index || self.is_complete {
            return Err(RestoreError::Incomplete);
        }
        self.buffer.extend_from_slice(&part.bytes);
        if part.index == 0 && part.bytes.first() == Some(&GRAPH_VERSION) {
            self.buffer.advance(1);
            self.import = Some(Import::new(self.backend.clone()));
        }
        while let Some(import) = &mut self.import
            && let Some(frame) = take_frame(&mut self.buffer)
        {
            match self.header {
                None if self.skips_store => {
                    (self.header, self.buffer, self.is_complete) = (Some(frame), BytesMut::new(), true);
                    return Ok(());
                }
                None => self.header = Some(frame),
                Some(_) => import.push(&frame)?,
            }
        }
        (self.next_index, self.is_complete) = (part.index.saturating_add(1), part.is_last());
        self.read_bytes += part.bytes.len() as u64;
        Ok(())
    }

    /// The size of the parts so far.
    pub(super) fn read_bytes(&self) -> u64 {
        self.read_bytes
    }

    /// The state without its store, and a graph's store.
    pub(super) fn finish(self) -> Result<(Bytes, Option<Store>), RestoreError> {
        match (self.is_complete, self.import, self.header) {
            (true, None, _) => Ok((self.buffer.freeze(), None)),
            (true, Some(import), Some(header)) if self.buffer.is_empty() => Ok((header, Some(import.finish()?))),
            _ => Err(RestoreError::Incomplete),
        }
    }
}
