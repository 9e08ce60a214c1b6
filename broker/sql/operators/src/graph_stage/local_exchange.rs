//! Exchanges between the stages of a query, which share a process. Those of a batch query pass rows
//! without encoding them.

use leat_plan::graph::{Layout, NodeId};
use leat_rows::{Batch, Meta};

use super::exchange::Sender;
use super::{GraphStage, Input, StageConfig, batch_pool};
use crate::operator::{Context, Flush, Operator, Step, StepResult};

/// Rows are sent once they take this much memory, and at the end of an entry.
const BUFFER_BYTES: usize = 192 << 10;

/// What one stage of a query sends to another.
#[derive(Debug)]
pub(crate) enum LocalMessage {
    /// The value of a record of the internal topic.
    Record(Vec<u8>),
    /// Rows for an exchange.
    Rows(NodeId, Batch),
}

impl LocalMessage {
    pub(crate) fn bytes(&self) -> usize {
        match self {
            LocalMessage::Record(value) => value.len(),
            LocalMessage::Rows(_, rows) => used_bytes(rows),
        }
    }
}

/// Unlike [`Batch::memory_bytes`], this depends only on the rows.
fn used_bytes(rows: &Batch) -> usize {
    rows.bytes() + rows.len() * (size_of::<Meta>() + rows.arity() * size_of::<usize>())
}

/// Sends the rows of a batch query to the only partition of the next stage.
#[derive(Debug)]
pub(super) struct LocalSender {
    /// Sends the progress.
    sender: Sender,
    partition: i32,
    rows: Option<Batch>,
    is_due: bool,
}

impl LocalSender {
    pub(super) fn new(config: &StageConfig, exchange: NodeId, sender: Sender) -> LocalSender {
        let partition = Layout::new(&config.graph, 1).partitions(config.graph.nodes[exchange].stage).start;
        LocalSender { sender, partition, rows: None, is_due: false }
    }
}

impl Operator for LocalSender {
    fn on_rows(&mut self, _port: usize, rows: &Batch, _cx: &mut Context<'_>) -> StepResult {
        let buffer = self.rows.get_or_insert_with(|| batch_pool::take(rows.arity()));
        let start = buffer.len();
        buffer.append(rows);
        for meta in &mut buffer.metas_mut()[start..] {
            *meta = Meta::with_arrival(meta.weight, meta.time, meta.arrival);
        }
        self.is_due = buffer.is_full() || used_bytes(buffer) >= BUFFER_BYTES;
        Ok(Step::Done)
    }

    fn on_progress(&mut self, cx: &mut Context<'_>) -> StepResult {
        let count = cx.emissions.len();
        let step = self.sender.on_progress(cx)?;
        self.is_due = cx.emissions.len() > count;
        Ok(step)
    }

    fn on_flush(&mut self, _flush: Flush, _cx: &mut Context<'_>) -> StepResult {
        self.is_due = true;
        Ok(Step::Done)
    }

    fn take_sent_rows(&mut self) -> Option<(i32, Batch)> {
        let rows = if self.is_due { self.rows.take() } else { None };
        Some((self.partition, rows?))
    }

    fn memory_bytes(&self) -> usize {
        self.rows.as_ref().map_or(0, used_bytes)
    }
}

impl GraphStage {
    /// The rows that the last short run has sent, before its emissions, and their partition.
    pub(crate) fn take_sent_rows(&mut self) -> Option<(i32, LocalMessage)> {
        let node = self.last_operator?;
        let mut senders = self.dataflow.vertices.iter_mut().filter(|vertex| vertex.node == node);
        let (partition, rows) = senders.find_map(|vertex| vertex.operator.as_mut()?.take_sent_rows())?;
        Some((partition, LocalMessage::Rows(node, rows)))
    }

    /// Queues messages as one entry of an exchange stage.
    pub(crate) fn push_messages(&mut self, messages: Vec<LocalMessage>) {
        if let Input::Exchange(receiver) = self.start_entry() {
            receiver.push_messages(messages);
        }
    }
}
