//! A shard's replication connections: two to each node, opened on first use.
//!
//! One carries only entries. The other carries heartbeats, votes and responses, which are small and
//! must not queue behind megabytes of entries in the buffers of both machines. Messages that can't
//! be sent promptly are dropped: Raft retransmits from the follower's position.

use std::collections::HashMap;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use leat_storage::GroupId;
use raft::eraftpb::{Message, MessageType};
use tokio::sync::mpsc;
use tokio::time::sleep;

use super::Peers;
use super::convert;
use super::frame::{FrameBuffer, PEER_FRAME_BYTES_MAX};
use super::handshake::PeerConnection;
use super::wire::{Body, Frame, Purpose, SnapshotNeeded};

/// Maximum bytes queued per connection. Further messages are dropped.
const QUEUED_BYTES_MAX: usize = 64 << 20;

/// Maximum number of messages per write.
const WRITE_BATCH_MAX: usize = 256;

const RECONNECT_BACKOFF_MAX: Duration = Duration::from_millis(500);

/// One shard's replication connections ("links") to the other nodes.
pub struct Links {
    peers: Arc<Peers>,
    shard: usize,
    links: HashMap<(i32, LinkKind), Link>,
}

/// The kind of traffic that a connection carries.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum LinkKind {
    Entries,
    Control,
}

struct Link {
    sender: mpsc::UnboundedSender<QueuedMessage>,
    queued_bytes: Arc<AtomicUsize>,
}

struct QueuedMessage {
    header: Frame,
    message: Message,
    bytes: usize,
}

impl Links {
    pub fn new(peers: Arc<Peers>, shard: usize) -> Links {
        Links { peers, shard, links: HashMap::new() }
    }

    /// Sends a message to the node that hosts the replica.
    pub fn send(&mut self, node: i32, group: GroupId, message: Message) {
        let kind = if message.get_msg_type() == MessageType::MsgAppend { LinkKind::Entries } else { LinkKind::Control };
        let bytes = 64 + message.entries.iter().map(|entry| entry.data.len() + 16).sum::<usize>();
        let header = convert::to_wire(group, &message);
        self.link(node, kind).send(QueuedMessage { header, message, bytes });
    }

    /// Notifies a node that its replica needs a snapshot.
    pub(crate) fn send_snapshot_needed(&mut self, node: i32, group: GroupId, first_index: u64) {
        let header =
            Frame { body: Some(Body::SnapshotNeeded(SnapshotNeeded { group: Some(group.into()), first_index })) };
        self.link(node, LinkKind::Control).send(QueuedMessage { header, message: Message::default(), bytes: 64 });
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
        self.receiver.recv_many(batch, WRITE_BATCH_MAX).await;
        let bytes: usize = batch.iter().map(|queued| queued.bytes).sum();
        self.queued_bytes.fetch_sub(bytes, Ordering::Relaxed);
    }

    fn drop_all(&mut self) {
        while let Ok(queued) = self.receiver.try_recv() {
            self.queued_bytes.fetch_sub(queued.bytes, Ordering::Relaxed);
        }
    }
}

async fn run(peers: Arc<Peers>, node: i32, shard: usize, mut queue: Queue) {
    let mut backoff = Duration::from_millis(10);
    loop {
        let link = async {
            let mut connection = peers.connect(node, Purpose::Replication, shard).await?;
            backoff = Duration::from_millis(10);
            write_all(&mut connection, &mut queue, peers.watch_incarnation(node)).await
        };
        match peers.until_rerouted(node, link).await {
            Ok(()) => return,
            Err(error) => tracing::debug!(node, %error, "a replication link failed"),
        }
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
        let mut frames = FrameBuffer::default();
        for queued in batch.drain(..) {
            frames.push(&queued.header, queued.message.entries.iter().map(|entry| &entry.data));
        }
        frames.write(writer).await?;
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
            secret: String::new(),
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
                links.send(1, group, message(MessageType::MsgAppend, vec![entry.clone()]));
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
