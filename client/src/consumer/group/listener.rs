//! Callbacks for changes to a consumer's assignment.

use futures_util::future::BoxFuture;

use crate::{Consumer, TopicPartition};

/// Callbacks for changes to the assignment of a consumer in a group. They may seek, store offsets
/// and commit; they must not poll or subscribe.
///
/// A callback starts during a poll, an unsubscribe or a close, when the application has processed
/// all earlier records. It runs to its end in a task of its own, and no records are returned
/// meanwhile. A poll can still time out, so protect what the callback shares with the application,
/// including a flush and its commit, with one lock.
///
/// Each partition that was passed to `assigned` is passed once to `revoked` or `lost`, unless the
/// consumer is dropped without a close, or a callback panics. After a panic, the consumer leaves its
/// group without another commit, and returns [`Error::Panicked`](crate::Error::Panicked).
///
/// ```no_run
/// # use leat_client::*;
/// # async fn guide(consumer: Consumer) -> Result<(), Error> {
/// struct CommitOnRevoke;
///
/// impl RebalanceListener for CommitOnRevoke {
///     async fn revoked(&self, consumer: &Consumer, _: &[TopicPartition]) {
///         if let Err(error) = consumer.commit().await {
///             eprintln!("records will repeat: {error}");
///         }
///     }
/// }
///
/// consumer.subscribe_with(&["orders"], CommitOnRevoke).await?;
/// # Ok(()) }
/// ```
pub trait RebalanceListener: Send + Sync + 'static {
    /// Called after these partitions were assigned. A [`seek`](Consumer::seek) here takes effect
    /// before the first record, and again at every rebalance. For a replay, use
    /// [`Admin::reset_group`](crate::Admin::reset_group).
    fn assigned(&self, consumer: &Consumer, partitions: &[TopicPartition]) -> impl Future<Output = ()> + Send {
        let _ = (consumer, partitions);
        async {}
    }

    /// Called before these partitions are revoked: the last chance to commit their offsets. With
    /// `enable.auto.commit`, their positions are already committed, and offsets that this stores are
    /// committed afterwards.
    fn revoked(&self, consumer: &Consumer, partitions: &[TopicPartition]) -> impl Future<Output = ()> + Send {
        let _ = (consumer, partitions);
        async {}
    }

    /// Called when these partitions are lost because the group has removed this member. Another
    /// member may already own them, so it is too late to commit.
    fn lost(&self, consumer: &Consumer, partitions: &[TopicPartition]) -> impl Future<Output = ()> + Send {
        self.revoked(consumer, partitions)
    }
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Callback {
    Assigned,
    Revoked,
    Lost,
}

impl Callback {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Assigned => "RebalanceListener::assigned",
            Self::Revoked => "RebalanceListener::revoked",
            Self::Lost => "RebalanceListener::lost",
        }
    }
}

/// A type-erased [`RebalanceListener`].
pub(super) trait DynRebalanceListener: Send + Sync {
    /// None of the listener's code runs before the future is polled.
    fn call<'a>(
        &'a self,
        callback: Callback,
        consumer: &'a Consumer,
        partitions: &'a [TopicPartition],
    ) -> BoxFuture<'a, ()>;
}

impl<L: RebalanceListener> DynRebalanceListener for L {
    fn call<'a>(
        &'a self,
        callback: Callback,
        consumer: &'a Consumer,
        partitions: &'a [TopicPartition],
    ) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            match callback {
                Callback::Assigned => self.assigned(consumer, partitions).await,
                Callback::Revoked => self.revoked(consumer, partitions).await,
                Callback::Lost => self.lost(consumer, partitions).await,
            }
        })
    }
}
