//! Dedicated streams for individual partitions.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::stream::{self, BoxStream};
use futures_util::{Stream, StreamExt as _};

use super::poll::Reader;
use super::{Consumer, ConsumerRecord, Inner, not_assigned};
use crate::{Error, TopicPartition};

/// A stream of one partition's records, returned by [`Consumer::split`] for use in a separate task.
/// It ends when the partition is no longer assigned. If it is dropped earlier, polls return the
/// partition's next records. With a `group.id`, if a worker task ends or is aborted with a record that
/// does not [count as processed](Consumer::split), they begin with that record.
pub struct PartitionStream {
    records: BoxStream<'static, Result<ConsumerRecord, Error>>,
    source: Source,
}

/// Identifies the stream and its partition in the consumer's state.
#[derive(Clone)]
struct Source {
    inner: Arc<Inner>,
    partition: TopicPartition,
    stream_id: u64,
}

impl Consumer {
    /// Splits a partition off from polls and returns its records as a stream. The stream can be
    /// moved to a separate task, so that a slow partition does not delay the others.
    ///
    /// A record counts as processed when the stream is polled again, or when the task that received
    /// it commits or closes. A rebalance does not wait for that record, so the next owner may get it too.
    ///
    /// In a group, the application must keep polling even if all partitions are split, because
    /// rebalances take effect during polls. A partition that is reassigned after a rebalance has to
    /// be split again.
    ///
    /// ```no_run
    /// # use leat_client::*;
    /// # async fn guide(consumer: Consumer) -> Result<(), Error> {
    /// use futures_util::StreamExt as _;
    ///
    /// for partition in consumer.assignment() {
    ///     let records = consumer.split(&partition)?;
    ///     tokio::spawn(records.for_each(|record| async move { println!("{record:?}") }));
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// The partition is not assigned, or is already split.
    pub fn split(&self, partition: &TopicPartition) -> Result<PartitionStream, Error> {
        self.inner.check_open()?;
        // No poll may be decoding this partition's records now, or they would be returned after
        // those of the stream.
        let _poll_guard = self.inner.poll_lock.lock();
        let mut state = self.inner.state.lock();
        if !state.is_assigned(partition) {
            return Err(not_assigned(partition));
        }
        let stream_id = state.split(partition);
        drop(state);
        let stream_id =
            stream_id.ok_or_else(|| Error::Invalid(format!("partition {partition} is already split into a stream")))?;
        let source = Source { inner: self.inner.clone(), partition: partition.clone(), stream_id };
        let records = stream::unfold(Some(source.clone()), async |source| {
            let source = source?;
            let reader = Reader::Stream(&source.partition, source.stream_id);
            match source.inner.read(reader, 1, Duration::MAX).await {
                Ok(mut records) => Some((Ok(records.pop()?), Some(source))),
                Err(Error::Closed) => None,
                Err(error) if error.is_fatal() => Some((Err(error), None)),
                Err(error) => Some((Err(error), Some(source))),
            }
        });
        // The partition now has a share of the buffer.
        self.inner.notify_changed();
        Ok(PartitionStream { records: records.fuse().boxed(), source })
    }
}

impl Stream for PartitionStream {
    type Item = Result<ConsumerRecord, Error>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.records.poll_next_unpin(cx)
    }
}

impl Drop for PartitionStream {
    fn drop(&mut self) {
        let Source { inner, partition, stream_id } = &self.source;
        inner.state.lock().unsplit(partition, *stream_id, inner.group.is_some());
        inner.notify_changed();
        inner.records_available.notify_waiters();
    }
}

impl fmt::Debug for PartitionStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PartitionStream").field("partition", &self.source.partition).finish_non_exhaustive()
    }
}
