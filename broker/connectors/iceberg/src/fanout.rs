//! Distributes rows to a data file for each partition, within a bound on memory. When that is
//! reached, the partitions that hold the most are encoded first, so the others' files keep growing.

use std::sync::Arc;

use bytes::Bytes;
use foldhash::HashMap;
use leat_connector_api::Result;
use leat_values::value::Value;

use crate::format::datum::{Row, key_of};
use crate::format::manifest::DataFile;
use crate::format::partition::Partitioner;
use crate::index::Location;
use crate::parquet::{BATCH_ROWS, FileSchema, FileWriter};
use crate::table::NewFile;
use crate::table::names::{FileId, Names};
use crate::unwritable;

/// What an open file takes besides its data, and for each column.
const FILE_OVERHEAD_BYTES: usize = 10 << 10;
const COLUMN_OVERHEAD_BYTES: usize = 1 << 10;

/// The shares of a sink's memory.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Budget(pub(crate) usize);

impl Budget {
    pub(crate) const MAX: Budget = Budget(192 << 20);

    /// For rows that are not encoded, both here and where upserts are merged.
    pub(crate) fn row_bytes(self) -> usize {
        self.0 / 8
    }

    /// For all open files, and so the size of one.
    pub(crate) fn file_bytes(self) -> usize {
        self.0 / 2
    }
}

pub(crate) fn row_bytes(row: &[Value]) -> usize {
    size_of::<Row>() + row.iter().map(Value::memory_bytes).sum::<usize>()
}

struct OpenFile {
    id: FileId,
    partition: Row,
    writer: FileWriter,
    /// Those that are not encoded yet, and their memory.
    rows: Vec<Row>,
    row_bytes: usize,
    row_count: u64,
}

pub(crate) struct Fanout {
    schema: Arc<FileSchema>,
    partitioner: Partitioner,
    spec_id: i32,
    names: Names,
    pub(crate) budget: Budget,
    open: Vec<OpenFile>,
    /// The indexes of those, by their partitions.
    indexes: HashMap<Vec<u8>, usize>,
    row_bytes: usize,
    file_bytes: usize,
    /// To be uploaded.
    pub(crate) finished: Vec<(NewFile, Bytes)>,
}

impl Fanout {
    pub(crate) fn new(schema: Arc<FileSchema>, partitioner: Partitioner, spec_id: i32, names: Names) -> Fanout {
        let (open, indexes, finished) = Default::default();
        let budget = Budget::MAX;
        Fanout { schema, partitioner, spec_id, names, budget, open, indexes, row_bytes: 0, file_bytes: 0, finished }
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.row_bytes + self.file_bytes
    }

    fn overhead_bytes(&self) -> usize {
        FILE_OVERHEAD_BYTES + self.schema.fields.len() * COLUMN_OVERHEAD_BYTES
    }

    pub(crate) fn push(&mut self, row: Row) -> Result<Location> {
        let partition = self.partitioner.partition(&row);
        let index = if partition.is_empty() && !self.open.is_empty() { 0 } else { self.index_of(partition)? };
        let (file, bytes) = (&mut self.open[index], row_bytes(&row));
        let location = (file.id, file.row_count);
        file.rows.push(row);
        file.row_count += 1;
        file.row_bytes += bytes;
        self.row_bytes += bytes;
        // One file can keep its encoders, and so takes its rows while they are in the CPU's cache.
        if file.rows.len() == BATCH_ROWS && self.open.len() == 1 {
            self.encode(0, self.budget.row_bytes())?;
        }
        if self.row_bytes > self.budget.row_bytes() || self.file_bytes > self.budget.file_bytes() {
            self.release_memory()?;
        }
        Ok(location)
    }

    fn index_of(&mut self, partition: Row) -> Result<usize> {
        let index = *self.indexes.entry(key_of(&partition)).or_insert(self.open.len());
        if index == self.open.len() {
            let (id, writer) = (self.names.next_id(), FileWriter::new(self.schema.clone()).map_err(unwritable)?);
            self.file_bytes += writer.size_bytes() + self.overhead_bytes();
            self.open.push(OpenFile { id, partition, writer, rows: Vec::new(), row_bytes: 0, row_count: 0 });
        }
        Ok(index)
    }

    /// See [`FileWriter::write`].
    fn encode(&mut self, index: usize, group_bytes: usize) -> Result<()> {
        let file = &mut self.open[index];
        self.row_bytes -= std::mem::take(&mut file.row_bytes);
        self.file_bytes -= file.writer.size_bytes();
        file.writer.write(&std::mem::take(&mut file.rows), group_bytes).map_err(unwritable)?;
        self.file_bytes += file.writer.size_bytes();
        Ok(())
    }

    fn release_memory(&mut self) -> Result<()> {
        self.open.sort_unstable_by_key(|it| it.row_bytes);
        for index in (0..self.open.len()).rev() {
            if self.row_bytes > self.budget.row_bytes() / 2 {
                self.encode(index, 0)?;
            }
        }
        if self.file_bytes > self.budget.file_bytes() {
            self.open.sort_unstable_by_key(|it| it.writer.size_bytes() + it.row_bytes / 8);
            while self.file_bytes > self.budget.file_bytes() / 4 * 3 && self.finish_last()? {}
        }
        self.indexes = self.open.iter().enumerate().map(|(index, it)| (key_of(&it.partition), index)).collect();
        Ok(())
    }

    /// Returns false if no file is open.
    fn finish_last(&mut self) -> Result<bool> {
        let Some(last) = self.open.len().checked_sub(1) else { return Ok(false) };
        self.encode(last, 0)?;
        let open = self.open.swap_remove(last);
        self.file_bytes -= open.writer.size_bytes() + self.overhead_bytes();
        let (file, bytes) = open.writer.finish().map_err(unwritable)?;
        let file = DataFile { path: self.names.data_file(open.id), partition: open.partition, ..file };
        self.finished.push((NewFile { id: open.id, spec_id: self.spec_id, file, target: None }, bytes));
        Ok(true)
    }

    pub(crate) fn finish_all(&mut self) -> Result<()> {
        while self.finish_last()? {}
        self.indexes.clear();
        Ok(())
    }
}
