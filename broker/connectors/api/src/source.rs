//! Where a source writes.

use async_trait::async_trait;
use bytes::Bytes;

use crate::{Column, Result};

#[derive(Debug, Clone, Copy, Default)]
pub struct Record<'a> {
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    pub headers: &'a [(&'a str, &'a [u8])],
    /// By default, the current time.
    pub timestamp_ms: Option<i64>,
}

/// Transactions over the topics of a task and its position. `table` is an index of the task's tables.
///
/// Methods wait while the cluster is unavailable, so a driver keeps its connection alive beside them.
/// They are not cancellation safe. After an error, the driver returns it.
#[async_trait(?Send)]
pub trait SourceOutput {
    /// As last committed, by this task or a predecessor; empty at first.
    fn position(&self) -> Bytes;

    /// Buffers a record. One that is too large for the topic is rejected.
    fn write(&mut self, table: usize, record: Record<'_>);

    /// Buffers a record for the rejected topic. Its key keeps its row.
    fn reject(&mut self, table: usize, record: Record<'_>, reason: &str);

    /// Whether a record is kept whole even if it is rejected. Otherwise only its start may remain.
    fn fits(&self, table: usize, record: Record<'_>) -> bool;

    /// Whether the driver must commit before it reads more.
    fn is_full(&self) -> bool;

    /// Commits the buffered records and `position` atomically.
    async fn commit(&mut self, position: Bytes) -> Result<()>;

    /// The records that are committed leave these tables in a state that the other system has had. Pipelines write
    /// results only for such states of a table source.
    fn mark_boundary(&mut self, tables: &[usize]) -> Result<()>;

    /// Whether the cluster has feature level 6. Until then, a position has only the fields that release 0.4.0 knows.
    fn has_level_6(&self) -> bool;

    /// The name of a pipeline that reads a column of a table.
    fn reader_of(&self, table: usize, column: &str) -> Option<String>;

    /// Asks for a table to be replaced by one with these columns. Returns why that is refused, or `None` until the
    /// task restarts with them.
    fn evolve(&self, table: usize, columns: Vec<Column>) -> Option<String>;

    /// Begins to replace all rows of a table, and returns whether it may have any. Nothing may be buffered.
    async fn begin_replacement(&mut self, table: usize) -> Result<bool>;

    /// Commits a tombstone for each key that was neither written nor rejected since
    /// [`SourceOutput::begin_replacement`], and keeps the position. Nothing may be buffered.
    async fn delete_replaced(&mut self, table: usize) -> Result<()>;

    /// Stops one table of a shared task until `RESUME`. The driver then returns `Ok`.
    async fn fail(&mut self, table: usize, reason: &str) -> Result<()>;
}
