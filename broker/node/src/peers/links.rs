//! A shard's replication connections: three to each node and one for the metadata's entries, opened on first use.
//!
//! One carries new entries, and one the entries for followers that are catching up. The third
//! carries heartbeats, votes and responses. So nothing queues behind megabytes of less urgent data
//! in the buffers of both machines. Messages that can't be sent promptly are dropped: Raft
//! retransmits from the follower's position.

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use foldhash::HashMap;
use leat_storage::GroupId;
use raft::eraftpb::{Message, MessageType};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::sleep;

use super::Peers;
use super::congestion::DroppedEntries;
use super::convert;
use super::frame::{FrameBuffer, PEER_FRAME_BYTES_MAX};
use super::handshake::PeerConnection;
use super::wire::{Body, Frame, Purpose, SnapshotNeeded};

/// Maximum bytes queued per connection. Further messages are dropped.
const QUEUED_BYTES_MAX: usize = 64 << 20;

/// A write takes no further message once it has this many, or this many bytes.
const WRITE_BATCH_MAX: usize = 256;
const WRITE_BYTES_MAX: usize = 1 << 20;

/// Reads for one node's catch-ups that may be running, or waiting for the socket.
const CATCH_UP_READS_MAX: usize = 4;

const RECONNECT_BACKOFF_MAX: Duration = Duration::from_millis(500);

/// One shard's replication connections ("links") to the other nodes.
pub struct Links {
    peers: Arc<Peers>,
    shard: usize,
    links: HashMap<(i32, LinkKind), Link>,
    catch_up_permits: HashMap<i32, Arc<Semaphore>>,
}

/// The kind of traffic that a connection carries.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum LinkKind {
    Entries,
    CatchUp,
    Control,
    /// The metadata's entries. Everything depends on them, so they wait behind no others.
    Metadata,
}

struct Link {
    sender: mpsc::UnboundedSender<QueuedMessage>,
    queued_bytes: Arc<AtomicUsize>,
}

struct QueuedMessage {
    group: GroupId,
    content: Content,
    bytes: usize,
}

enum Content {
    Control(Message),
    Append { append: Message, queued_at: Instant },
    CatchUp { append: Message, _permit: Option<OwnedSemaphorePermit> },
    SnapshotNeeded { first_index: u64 },
}

impl Content {
    fn message(&self) -> Option<&Message> {
        match self {
            Content::Control(message) => Some(message),
            Content::Append { append, .. } | Content::CatchUp { append, .. } => Some(append),
            Content::SnapshotNeeded { .. } => None,
        }
    }
}

impl QueuedMessage {
    fn new(group: GroupId, content: Content) -> QueuedMessage {
        let entries = content.message().into_iter().flat_map(|message| &message.entries);
        QueuedMessage { group, bytes: 64 + entries.map(|entry| entry.data.len() + 16).sum::<usize>(), content }
    }

    fn encode(&self, frames: &mut FrameBuffer) {
        if let Content::SnapshotNeeded { first_index } = self.content {
            let notice = SnapshotNeeded { group: Some(self.group.into()), first_index };
            frames.push(&Frame { body: Some(Body::SnapshotNeeded(notice)) }, std::iter::empty());
        } else if let Some(message) = self.content.message() {
            frames.push(&convert::to_wire(self.group, message), message.entries.iter().map(|entry| &entry.data));
        }
    }
}

impl Links {
    pub fn new(peers: Arc<Peers>, shard: usize) -> Links {
        Links { peers, shard, links: HashMap::default(), catch_up_permits: HashMap::default() }
    }

    /// Sends a message to the node that hosts the replica.
    pub fn send(&mut self, node: i32, group: GroupId, message: Message) {
        let (kind, content) = match message.get_msg_type() {
            MessageType::MsgAppend => {
                let kind = if group == GroupId::METADATA { LinkKind::Metadata } else { LinkKind::Entries };
                (kind, Content::Append { append: message, queued_at: Instant::now() })
            }
            _ => (LinkKind::Control, Content::Control(message)),
        };
        self.link(node, kind).send(QueuedMessage::new(group, content));
    }

    /// The permits to read entries for a node's catch-ups. Partitions get them in turn.
    pub(crate) fn catch_up_permits(&mut self, node: i32) -> Arc<Semaphore> {
        self.catch_up_permits.entry(node).or_insert_with(|| Arc::new(Semaphore::new(CATCH_UP_READS_MAX))).clone()
    }

    /// Sends an append of a catch-up, and releases the permit once the socket has accepted it.
    pub(crate) fn send_catch_up(
        &mut self,
        node: i32,
        group: GroupId,
        append: Message,
        permit: Option<OwnedSemaphorePermit>,
    ) {
        let kind = if group == GroupId::METADATA { LinkKind::Metadata } else { LinkKind::CatchUp };
        self.link(node, kind).send(QueuedMessage::new(group, Content::CatchUp { append, _permit: permit }));
    }

    /// Notifies a node that its replica needs a snapshot.
    pub(crate) fn send_snapshot_needed(&mut self, node: i32, group: GroupId, first_index: u64) {
        self.link(node, LinkKind::Control).send(QueuedMessage::new(group, Content::SnapshotNeeded { first_index }));
    }

    fn link(&mut self, node: i32, kind: LinkKind) -> &Link {
        self.links.entry((node, kind)).or_insert_with(|| Link::start(self.peers.clone(), node, self.shard))
    }
}

impl Link {
    fn start(peers: Arc<Peers>, node: i32, shard: usize) -> Link {
        let (sender, receiver) = mpsc::unbounded_channel();
        let queued_bytes = Arc::new(AtomicUsize::new(0));
        tokio::task::spawn_local(run(peers, node, shard, Queue { receiver, queued_bytes: queued_bytes.clone() }));
        Link { sender, queued_bytes }
    }

    fn send(&self, queued: QueuedMessage) {
        if self.queued_bytes.fetch_add(queued.bytes, Ordering::Relaxed) > QUEUED_BYTES_MAX {
            self.queued_bytes.fetch_sub(queued.bytes, Ordering::Relaxed);
            return;
        }
        // The link's task lives as long as this shard.
        let _ = self.sender.send(queued);
    }
}

struct Queue {
    receiver: mpsc::UnboundedReceiver<QueuedMessage>,
    queued_bytes: Arc<AtomicUsize>,
}

impl Queue {
    /// Waits for messages and appends them to `batch`. Appends none once the shard has stopped.
    async fn recv_batch(&mut self, batch: &mut Vec<QueuedMessage>) {
        let (mut next, mut bytes) = (self.receiver.recv().await, 0);
        while let Some(queued) = next.take() {
            bytes += queued.bytes;
            batch.push(queued);
            if batch.len() < WRITE_BATCH_MAX && bytes < WRITE_BYTES_MAX {
                next = self.receiver.try_recv().ok();
            }
        }
        self.queued_bytes.fetch_sub(bytes, Ordering::Relaxed);
    }

    fn drop_all(&mut self) {
        while let Ok(queued) = self.receiver.try_recv() {
            self.queued_bytes.fetch_sub(queued.bytes, Ordering::Relaxed);
        }
    }
}

async fn run(peers: Arc<Peers>, node: i32, shard: usize, mut queue: Queue) {
    let (mut backoff, mut has_failed) = (Duration::from_millis(10), false);
    loop {
        let link = async {
            let mut connection = peers.connect(node, Purpose::Replication, shard).await?;
            backoff = Duration::from_millis(10);
            let dropped = DroppedEntries::new(has_failed.then(Instant::now));
            write_all(&mut connection, &mut queue, dropped, peers.watch_incarnation(node)).await
        };
        match peers.until_rerouted(node, link).await {
            Ok(()) => return,
            Err(error) => tracing::debug!(node, %error, "a replication link failed"),
        }
        has_failed = true;
        queue.drop_all();
        sleep(backoff).await;
        backoff = (backoff * 2).min(RECONNECT_BACKOFF_MAX);
    }
}

/// Writes messages until the shard stops. The peer sends nothing on this connection, so the read
/// only detects that it has closed. Without the read, the next message would be lost silently, and
/// on an idle link that may be the only vote request.
async fn write_all(
    connection: &mut PeerConnection,
    queue: &mut Queue,
    mut dropped: DroppedEntries,
    is_replaced: impl Fn(u64) -> bool,
) -> io::Result<()> {
    let PeerConnection { reader, writer, incarnation, .. } = connection;
    let mut closed = pin!(reader.next(PEER_FRAME_BYTES_MAX));
    let mut batch = Vec::new();
    loop {
        tokio::select! {
            biased;
            _ = &mut closed => return Err(io::ErrorKind::UnexpectedEof.into()),
            () = queue.recv_batch(&mut batch) => {}
        }
        if batch.is_empty() {
            return Ok(());
        }
        if is_replaced(*incarnation) {
            return Err(io::Error::other("the node was replaced by another process"));
        }
        let mut frames = FrameBuffer::for_frames(batch.iter().map(|queued| queued.bytes));
        for queued in &mut batch {
            if let Content::Append { append, queued_at } = &mut queued.content {
                dropped.filter(queued.group, append, *queued_at);
            }
            queued.encode(&mut frames);
        }
        frames.write(writer).await?;
        batch.clear();
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use leat_protocol::Uuid;
    use prost::Message as _;
    use raft::eraftpb::Entry;
    use tokio::net::TcpListener;
    use tokio::task::LocalSet;

    use super::super::wire::Raft;
    use super::super::{LocalNode, handshake};
    use super::*;
    use leat_metadata::SUPPORTED_LEVELS;

    const ENTRIES: usize = 40;

    fn local_node(node_id: i32) -> LocalNode {
        LocalNode {
            node_id,
            address: String::new(),
            seeds: Vec::new(),
            incarnation: 1,
            cluster_id: "c".into(),
            initial_voters: Vec::new(),
            secret: crate::peers::handshake::PeerSecret::default(),
            encryption: Default::default(),
            clustered: true,
            supported_levels: SUPPORTED_LEVELS,
            cluster_level: Arc::default(),
            incarnation_tracker: Arc::default(),
            liveness: Arc::default(),
            resolver: Arc::default(),
        }
    }

    fn message(kind: MessageType, entries: Vec<Entry>) -> Message {
        let mut message = Message { entries: entries.into(), ..Message::default() };
        message.set_msg_type(kind);
        message
    }

    async fn accept(listener: &TcpListener) -> PeerConnection {
        let (stream, _) = listener.accept().await.unwrap();
        handshake::receive(stream, &local_node(1), |_| Ok(None)).await.unwrap().connection
    }

    /// Reads the next message and returns its kind and the size of its entries.
    async fn read(connection: &mut PeerConnection) -> (Option<MessageType>, usize) {
        let frame = connection.reader.next(PEER_FRAME_BYTES_MAX).await.unwrap().unwrap();
        let Some(Body::Raft(Raft { kind, .. })) = Frame::decode(frame.header).unwrap().body else {
            panic!("a message")
        };
        (protobuf::ProtobufEnum::from_i32(kind), frame.payload.len())
    }

    /// Runs a test with links to a node, that node's listener, and a group.
    async fn with_links(test: impl AsyncFnOnce(Links, TcpListener, GroupId)) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let peers = Peers::new(local_node(2), Duration::MAX);
        peers.set_address(1, &listener.local_addr().unwrap().to_string());
        let group = GroupId { topic_id: Uuid::nil(), partition: 0 };
        let local = LocalSet::new();
        let tested = local.run_until(test(Links::new(peers, 0), listener, group));
        tokio::time::timeout(Duration::from_secs(60), tested).await.expect("the messages arrive");
    }

    #[tokio::test]
    async fn a_heartbeat_does_not_wait_behind_entries_that_are_read_slowly() {
        with_links(async |mut links, listener, group| {
            let entry = Entry { data: Bytes::from(vec![7; 1 << 20]), ..Entry::default() };
            for _ in 0..ENTRIES {
                links.send_catch_up(1, group, message(MessageType::MsgAppend, vec![entry.clone()]), None);
            }
            let mut entries = accept(&listener).await;
            assert_eq!(read(&mut entries).await, (Some(MessageType::MsgAppend), 1 << 20));
            links.send(1, group, message(MessageType::MsgHeartbeat, Vec::new()));
            let mut control = accept(&listener).await;
            assert_eq!(read(&mut control).await, (Some(MessageType::MsgHeartbeat), 0));
            for _ in 1..ENTRIES {
                assert_eq!(read(&mut entries).await, (Some(MessageType::MsgAppend), 1 << 20));
            }
        })
        .await;
    }

    #[tokio::test]
    async fn entries_queued_while_a_link_is_down_are_not_sent() {
        with_links(async |mut links, listener, group| {
            let append = |index: u64| {
                let entry = Entry { index, data: Bytes::from(vec![7; 100_000]), ..Entry::default() };
                Message { index: index - 1, ..message(MessageType::MsgAppend, vec![entry]) }
            };
            // The first append is lost with the first connection, so the follower would reject the next.
            links.send(1, group, append(1));
            drop(listener.accept().await.unwrap());
            let (stream, _) = listener.accept().await.unwrap();
            links.send(1, group, append(2));
            let mut second = handshake::receive(stream, &local_node(1), |_| Ok(None)).await.unwrap().connection;
            assert_eq!(read(&mut second).await, (Some(MessageType::MsgAppend), 0));
        })
        .await;
    }

    #[tokio::test]
    async fn link_closed_by_the_peer_reconnects_before_the_next_send() {
        with_links(async |mut links, listener, group| {
            links.send(1, group, message(MessageType::MsgHeartbeat, Vec::new()));
            let mut first = accept(&listener).await;
            assert_eq!(read(&mut first).await, (Some(MessageType::MsgHeartbeat), 0));
            drop(first);
            let mut second = accept(&listener).await;
            links.send(1, group, message(MessageType::MsgRequestVote, Vec::new()));
            assert_eq!(read(&mut second).await, (Some(MessageType::MsgRequestVote), 0));
        })
        .await;
    }
}
