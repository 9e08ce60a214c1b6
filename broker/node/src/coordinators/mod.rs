//! The coordinators on this node. Each runs the state machine (`leat_coordinator`) of a locally led
//! partition, on the shard that owns the replica.
//!
//! ```text
//!   handlers --Request--> groups, transactions: key -> partition --> actor: log <-> machine
//!                                                                      |
//!                              markers: transaction markers, sent to the leaders of all its partitions
//!   hanging, resolve: open transactions of locally led partitions --lookup--> all coordinators
//!   shares: share-group state of locally led partitions --> each group's coordinator
//! ```

mod actor;
mod groups;
mod hanging;
mod lookup;
mod markers;
mod resolve;
mod router;
mod shares;
mod topics;
mod transactions;
mod verify;

use std::sync::Arc;

use leat_coordinator::groups::OFFSETS_TOPIC;
use leat_coordinator::partition_of;
use leat_coordinator::transactions::STATE_TOPIC;
use leat_metadata::Topic;
use leat_protocol::Uuid;
use leat_storage::GroupId;

pub use self::lookup::handle_find_transactions;
pub use self::markers::{MarkerWrite, handle_end_transaction, write_operator_marker};
pub use self::shares::{SharePartitionHandle, handle_share_state};
pub use self::topics::create as create_topic;
pub use self::verify::{SupportedOperation, TransactionToVerify, handle_verification, verify_then};

use self::actor::Actor;
use self::groups::GroupCoordinators;
use self::resolve::UnknownOutcomes;
use self::router::Router;
use self::shares::Shares;
use self::transactions::TransactionCoordinators;
use crate::cluster::TopicObserver;
use crate::partition::{self, NO_LEADER};
use crate::server::Server;

/// Every coordinator on this node.
#[derive(Debug)]
pub struct Coordinators {
    server: Arc<Server>,
    pub groups: GroupCoordinators,
    pub transactions: TransactionCoordinators,
    pub shares: Shares,
    unknown_outcomes: UnknownOutcomes,
}

impl Coordinators {
    pub fn new(server: Arc<Server>) -> Arc<Coordinators> {
        let (groups, transactions) = (GroupCoordinators::default(), TransactionCoordinators::default());
        Arc::new(Coordinators {
            server,
            groups,
            transactions,
            shares: Shares::default(),
            unknown_outcomes: UnknownOutcomes::default(),
        })
    }
}

/// The node that coordinates a group or transactional id: the leader of the key's partition of
/// `topic`. [`NO_LEADER`] if there is currently none.
fn find_coordinator(server: &Server, topic: &str, key: &str) -> i32 {
    let image = server.image();
    let Some(topic) = image.topic(topic) else { return NO_LEADER };
    let partition = i32::try_from(partition_of(key, topic.partitions.len())).unwrap_or(0);
    let leader = server.leader_of(GroupId { topic_id: topic.id, partition });
    leader.map_or(NO_LEADER, |report| report.leader)
}

/// The node that coordinates a transactional id, or [`NO_LEADER`].
pub fn transaction_coordinator(server: &Server, id: &str) -> i32 {
    find_coordinator(server, STATE_TOPIC, id)
}

impl TopicObserver for Coordinators {
    fn on_partitions_assigned(self: Arc<Self>, topic_id: Uuid, partitions: &partition::LocalPartitions) {
        let is_topic = |name: &str| partitions.iter().flatten().any(|partition| *partition.topic == *name);
        if is_topic(OFFSETS_TOPIC) || self.groups.serves_topic(topic_id) {
            self.groups.start(&self.server, topic_id, partitions);
        }
        if is_topic(STATE_TOPIC) || self.transactions.serves_topic(topic_id) {
            self.transactions.start(&self, topic_id, partitions);
        }
    }

    fn on_topic_deleted(&self, topic: &Topic) {
        self.groups.topic_deleted(topic);
        if self.transactions.serves_topic(topic.id) {
            self.transactions.detach();
        }
    }
}
