//! What the layers below SQL know of the producers of `INSERT` statements: their ids, and the order
//! in which their transactions become readable.

use std::collections::BTreeMap;

use tokio::sync::watch;

/// The client id of the producers, and the prefix of their transactional ids.
pub const CLIENT_ID: &str = "__leat-sql";

/// Added to the allocated id of a transactional producer, because a log has no transactional ids. The
/// sum is far above other allocated ids, and still exact as a JSON number.
pub const PRODUCER_ID_BASE: i64 = 1 << 52;

/// Whether the transactions of a producer are those of `INSERT` statements.
pub fn is_insert(producer_id: i64) -> bool {
    producer_id / PRODUCER_ID_BASE == 1
}

/// The order in which a coordinator writes the markers of a commit. It affects only their timing, so
/// it is not stored.
#[derive(Clone, PartialEq, prost::Message)]
pub struct MarkerOrder {
    #[prost(string, tag = "1")]
    pub transactional_id: String,
    #[prost(string, repeated, tag = "2")]
    pub topics: Vec<String>,
    /// The markers of the topics from this index on wait for a later order.
    #[prost(uint64, tag = "3")]
    pub held_from: u64,
}

/// The orders for this node's coordinators, by transactional id.
#[derive(Debug, Default)]
pub struct MarkerOrders(watch::Sender<BTreeMap<String, MarkerOrder>>);

impl MarkerOrders {
    pub fn set(&self, order: MarkerOrder) {
        self.0.send_modify(|orders| drop(orders.insert(order.transactional_id.clone(), order)));
    }

    pub(crate) fn topics(&self, id: &str) -> Vec<String> {
        self.0.borrow().get(id).map(|order| order.topics.clone()).unwrap_or_default()
    }

    pub(crate) async fn wait_for_release(&self, id: &str, index: u64) {
        let _ = self.0.subscribe().wait_for(|orders| orders.get(id).is_none_or(|it| index < it.held_from)).await;
    }

    pub(crate) fn remove(&self, id: &str) {
        self.0.send_if_modified(|orders| orders.remove(id).is_some());
    }
}
