//! The partitions that a fetch reads. In a session, those are only the ones that the client has
//! listed, that have changed, or that were not idle at their last read.

use std::sync::{Arc, Weak};

use leat_authorizer::{Authorized, operation};
use leat_metadata::{Image, Topic};
use leat_net::fetch_session::{self, Read, ReadResult, TopicKey};
use leat_node::partition::{Change, ChangeQueue, Partition};
use leat_protocol::ErrorCode;
use leat_protocol::messages::fetch::PartitionData;

use super::Fetch;
use crate::context::{Context, TopicRef};

/// One partition of a fetch, or its lookup error, with the result of its last read.
pub(super) struct Target {
    pub(super) partition: Result<Arc<Partition>, ErrorCode>,
    pub(super) result: ReadResult,
    /// The number of returned records at or after the fetch offset.
    pub(super) record_count: u64,
}

impl Target {
    fn new(position: u64, read: Read, partition: Result<Arc<Partition>, ErrorCode>) -> Target {
        let result = ReadResult { position, read, data: PartitionData::default(), is_idle: false };
        Target { partition, result, record_count: 0 }
    }
}

/// The options of a request that decide whether a partition is idle.
#[derive(Clone, Copy, PartialEq)]
pub(super) struct Mode {
    /// A fetch with a replica id comes from a Kafka broker. It is served like a consumer's, but
    /// needs ClusterAction on the cluster instead of Read on the topic.
    pub(super) is_from_broker: bool,
    /// The client uses `read_committed` and needs the list of aborted transactions.
    pub(super) read_committed: bool,
    pub(super) has_rack: bool,
}

/// Watches idle partitions. It is valid only for the metadata, including the ACLs, and the client
/// for which they were resolved and authorized.
pub(super) struct Watcher {
    pub(super) changes: Arc<ChangeQueue>,
    image: Weak<Image>,
    connection_id: u64,
    principal: String,
    mode: Mode,
}

impl Watcher {
    pub(super) fn of(session: &mut fetch_session::Context, context: &Context, mode: Mode) -> Arc<Watcher> {
        let (image, caller, connection_id) = (context.server.image(), context.caller(), context.connection_id);
        let is_valid = |it: &Watcher| {
            it.image.as_ptr() == Arc::as_ptr(&image)
                && (it.connection_id, &*it.principal, it.mode) == (connection_id, caller.principal(), mode)
        };
        let create = || Watcher {
            changes: Arc::default(),
            image: Arc::downgrade(&image),
            connection_id,
            principal: caller.principal().to_owned(),
            mode,
        };
        session.watcher(&mut context.sessions.borrow_mut(), is_valid, create)
    }
}

impl Fetch<'_> {
    /// Looks up partitions, and authorizes each run of the same topic once.
    pub(super) fn resolve(&self, reads: impl IntoIterator<Item = (u64, Read)>) -> Vec<Target> {
        let image = self.context.server.image();
        let mut last = None;
        let to_target = |(position, read): (u64, Read)| {
            last.take_if(|(key, _)| *key != read.topic);
            let (_, topic) = last.get_or_insert_with(|| (read.topic.clone(), self.authorize(&image, &read)));
            let partition = topic
                .as_ref()
                .map_err(|code| *code)
                .and_then(|topic| self.context.find_authorized(topic, read.partition));
            Target::new(position, read, partition)
        };
        reads.into_iter().map(to_target).collect()
    }

    fn authorize<'i>(
        &self,
        image: &'i Image,
        read: &Read,
    ) -> Result<Authorized<operation::Read, &'i Topic>, ErrorCode> {
        let topic_ref = topic_ref(read);
        if !self.mode.is_from_broker {
            return self.context.authorize_topic(image, &topic_ref);
        }
        let cluster = self.context.authorize_replication(image)?;
        topic_ref.topic(image).map(|topic| cluster.for_topic(&**topic)).ok_or(topic_ref.unknown_topic_error())
    }

    /// Makes the next pass read the partitions that have changed. Returns false if the fetch has lost
    /// its session, and with it the idle partitions.
    pub(super) fn add_changes(&self, targets: &mut Vec<Target>) -> bool {
        let (count, mut has_session) = (targets.len(), true);
        for Change { key, partition } in self.watcher.changes.take() {
            if let Ok(index) = targets[..count].binary_search_by_key(&key, |target| target.result.position) {
                targets[index].result.is_idle = false;
                continue;
            }
            match (self.session.activate(&mut self.context.sessions.borrow_mut(), key), partition.upgrade()) {
                (Ok(Some(read)), Some(partition)) => targets.push(Target::new(key, read, Ok(partition))),
                (Ok(Some(read)), None) => targets.extend(self.resolve([(key, read)])),
                (Ok(None), _) => {}
                (Err(_), _) => has_session = false,
            }
        }
        if targets.len() > count {
            targets.sort_by_cached_key(|target| target.result.position);
        }
        has_session
    }
}

pub(super) fn topic_ref(read: &Read) -> TopicRef {
    match &read.topic {
        TopicKey::Name(name) => TopicRef::Name(name.clone()),
        TopicKey::Id(id) => TopicRef::Id(*id),
    }
}
