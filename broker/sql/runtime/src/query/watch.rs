//! A long poll for new entries in the partitions that a query reads from one broker. It carries no
//! records, so a query that waits holds no memory.

use std::time::{Duration, Instant};

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use leat_node::partition::Partition;
use leat_node::server::Server;
use leat_replica::wire::Group;
use prost::Message;

use super::replica::{RETRY_BACKOFF, knows_tail};
use super::{Operation, Request, send};

/// Well below the timeout of a request between brokers.
const WAIT_MS_MAX: u64 = 1_000;

/// The end of a replica's log. It changes whenever more can be read.
#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct Tail {
    #[prost(uint64, tag = "1")]
    pub(super) applied: u64,
    #[prost(int64, tag = "2")]
    pub(super) unstable_offset: i64,
}

impl Tail {
    pub(super) fn of(partition: &Partition) -> Tail {
        Tail { applied: partition.applied(), unstable_offset: partition.first_unstable_offset() }
    }
}

/// A request has the known tails and the longest wait; its response has the current tails and the
/// actual wait.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Watch {
    #[prost(message, repeated, tag = "1")]
    pub(super) partitions: Vec<WatchedPartition>,
    #[prost(uint64, tag = "2")]
    pub(super) wait_ms: u64,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct WatchedPartition {
    #[prost(message, required, tag = "1")]
    pub(super) group: Group,
    /// `None` if the broker no longer knows it.
    #[prost(message, optional, tag = "2")]
    pub(super) tail: Option<Tail>,
}

impl Watch {
    /// Returns no partitions if the node does not respond.
    pub(super) async fn send_to(self, server: &Server, node: i32) -> Watch {
        if node == server.node_id {
            return self.serve(server).await;
        }
        let request = Request { group: None, operation: Some(Operation::Watch(self)) };
        if let Ok(response) = send(server, node, request).await {
            return response;
        }
        tokio::time::sleep(RETRY_BACKOFF).await;
        Watch::default()
    }

    pub(super) async fn serve(mut self, server: &Server) -> Watch {
        let replica =
            |watched: &WatchedPartition| server.partition_of(watched.group.into()).filter(|it| knows_tail(it));
        let change = |watched: &WatchedPartition| {
            let unchanged = replica(watched).zip(watched.tail).filter(|(partition, tail)| Tail::of(partition) == *tail);
            async move {
                if let Some((partition, tail)) = unchanged {
                    partition.wait_for_applied_after(tail.applied).await;
                }
            }
        };
        let (started, mut changes) = (Instant::now(), FuturesUnordered::from_iter(self.partitions.iter().map(change)));
        let _ = tokio::time::timeout(Duration::from_millis(self.wait_ms.min(WAIT_MS_MAX)), changes.next()).await;
        self.wait_ms = started.elapsed().as_millis() as u64;
        for watched in &mut self.partitions {
            watched.tail = replica(watched).map(|partition| Tail::of(&partition));
        }
        self
    }
}
