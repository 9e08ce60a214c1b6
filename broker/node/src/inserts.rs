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

    /// The ordered topics of a transaction. An order with others is left from an earlier one, whose
    /// coordinator has moved, and is never released.
    pub(crate) fn topics(&self, id: &str, is_written: impl Fn(&str) -> bool) -> Vec<String> {
        let topics = self.0.borrow().get(id).map(|order| order.topics.clone());
        topics.filter(|topics| topics.iter().all(|topic| is_written(topic))).unwrap_or_default()
    }

    pub(crate) async fn wait_for_release(&self, id: &str, index: u64) {
        let _ = self.0.subscribe().wait_for(|orders| orders.get(id).is_none_or(|it| index < it.held_from)).await;
    }

    pub(crate) fn remove(&self, id: &str) {
        self.0.send_if_modified(|orders| orders.remove(id).is_some());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_abandoned_order_does_not_hold_the_next_transaction() {
        let (orders, topics) = (MarkerOrders::default(), vec!["table".to_owned(), "stream".to_owned()]);
        orders.set(MarkerOrder { transactional_id: "id".to_owned(), topics: topics.clone(), held_from: 1 });
        assert_eq!(orders.topics("id", |_| true), topics);
        assert!(orders.topics("id", |topic| topic == "stream").is_empty());
    }
}
