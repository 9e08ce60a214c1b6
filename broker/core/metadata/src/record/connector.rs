//! Connections and connectors, written from feature level 5. Ids are 16 bytes.

use std::collections::BTreeMap;

use leat_protocol::Uuid;
use prost::Message;

use crate::acl::Caller;

/// The options of a connection or a connector. A key is in lower case, and in only one of the maps.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct SealedOptions {
    #[prost(btree_map = "string, string", tag = "1")]
    pub plain: BTreeMap<String, String>,
    #[prost(btree_map = "string, message", tag = "2")]
    pub secrets: BTreeMap<String, SealedSecret>,
}

/// An encrypted value (docs/internals/disk.md, "Secrets of connectors").
#[derive(Clone, PartialEq, Eq, Message)]
pub struct SealedSecret {
    /// Identifies a generated key; 0 stands for `leat.connector.secret.key`.
    #[prost(fixed64, tag = "1")]
    pub key_id: u64,
    #[prost(bytes = "vec", tag = "2")]
    pub salt: Vec<u8>,
    #[prost(bytes = "vec", tag = "3")]
    pub ciphertext: Vec<u8>,
}

/// The address of another system, and the credentials for it.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Connection {
    #[prost(bytes = "vec", tag = "1")]
    pub id: Vec<u8>,
    #[prost(string, tag = "2")]
    pub name: String,
    #[prost(message, required, tag = "3")]
    pub options: SealedOptions,
    /// Increases with each change. A record has the version that it replaces, or 0 to create one.
    #[prost(uint64, tag = "4")]
    pub version: u64,
}

/// A connection that no table uses is dropped.
#[derive(Clone, PartialEq, Message)]
pub struct ConnectionDropped {
    #[prost(bytes = "vec", tag = "1")]
    pub id: Vec<u8>,
}

/// Moves records between the topic of a table and another system.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Connector {
    #[prost(bytes = "vec", tag = "1")]
    pub id: Vec<u8>,
    /// That of its table and statement.
    #[prost(string, tag = "2")]
    pub name: String,
    /// The value of `'connector'`.
    #[prost(string, tag = "3")]
    pub kind: String,
    /// The id of the task's first connector. It is final only once the record is applied.
    #[prost(bytes = "vec", tag = "4")]
    pub task_id: Vec<u8>,
    /// Whether it joins the task of the connection's other connectors of its kind.
    #[prost(bool, tag = "5")]
    pub is_shared: bool,
    /// Empty if it has no connection.
    #[prost(bytes = "vec", tag = "6")]
    pub connection_id: Vec<u8>,
    /// Without those of its connection.
    #[prost(message, required, tag = "7")]
    pub options: SealedOptions,
    #[prost(bytes = "vec", tag = "8")]
    pub topic_id: Vec<u8>,
    #[prost(bytes = "vec", tag = "9")]
    pub rejected_topic_id: Vec<u8>,
    /// What its driver has stored.
    #[prost(bytes = "vec", tag = "10")]
    pub details: Vec<u8>,
    /// Copied from its statement, like the next field.
    #[prost(string, tag = "11")]
    pub creator: String,
    #[prost(string, tag = "12")]
    pub creator_host: String,
    /// Increases when it is altered or resumed. A record has the version that it alters, or 0.
    #[prost(uint64, tag = "13")]
    pub version: u64,
    #[prost(enumeration = "ConnectorState", tag = "14")]
    pub state: i32,
    /// Why it has failed or is paused; empty if a user has paused it.
    #[prost(string, tag = "15")]
    pub reason: String,
    #[prost(uint64, tag = "16")]
    pub resync_id: u64,
    /// By partition, the first offset that a sink may still need; 0 if it has none.
    #[prost(int64, repeated, tag = "17")]
    pub hold_offsets: Vec<i64>,
    /// The term of the metadata group when it was created or resumed.
    #[prost(uint64, tag = "18")]
    pub term: u64,
    /// Whether it comes from a restore or a copy, and its task has not been resumed since. It is then
    /// paused, and is dropped without a cleanup, since the original may still run.
    #[prost(bool, tag = "19")]
    pub is_inherited: bool,
    /// Its connection, if that was dropped before the cleanup.
    #[prost(message, optional, tag = "20")]
    pub dropped_connection: Option<Connection>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum ConnectorState {
    Running = 0,
    Paused = 1,
    Failed = 2,
    /// Its table is gone, and the cleanup of the other system is pending.
    Dropped = 3,
}

/// See [`Connector::change`].
#[derive(Clone, PartialEq, Message)]
pub struct ConnectorChanged {
    #[prost(bytes = "vec", tag = "1")]
    pub id: Vec<u8>,
    /// The version that the proposer saw.
    #[prost(uint64, tag = "2")]
    pub version: u64,
    #[prost(oneof = "ConnectorChange", tags = "3, 4, 5, 6, 7, 8")]
    pub change: Option<ConnectorChange>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
pub enum ConnectorChange {
    /// With the reason, which is empty for a user's pause.
    #[prost(string, tag = "3")]
    Pause(String),
    /// With the reason. It has no effect unless the connector still runs in the same version.
    #[prost(string, tag = "4")]
    Fail(String),
    #[prost(message, tag = "5")]
    Resume(ConnectorResumed),
    /// It has no effect on another version.
    #[prost(message, tag = "6")]
    Hold(HoldOffsets),
    /// The connector is inherited if it still has this term.
    #[prost(uint64, tag = "7")]
    Inherit(u64),
    /// The cleanup of a dropped connector is complete (true), or is given up (false).
    #[prost(bool, tag = "8")]
    Remove(bool),
}

#[derive(Clone, Copy, PartialEq, Message)]
pub struct ConnectorResumed {
    /// The current term of the metadata group.
    #[prost(uint64, tag = "1")]
    pub term: u64,
    /// For a resync, the time in milliseconds, so that a restored cluster repeats no id.
    #[prost(uint64, optional, tag = "2")]
    pub resync_id: Option<u64>,
}

#[derive(Clone, PartialEq, Message)]
pub struct HoldOffsets {
    #[prost(int64, repeated, tag = "1")]
    pub offsets: Vec<i64>,
}

impl SealedOptions {
    pub fn keys(&self) -> impl Iterator<Item = &String> {
        self.plain.keys().chain(self.secrets.keys())
    }

    /// Returns whether the option was set.
    pub fn remove(&mut self, key: &str) -> bool {
        self.plain.remove(key).is_some() || self.secrets.remove(key).is_some()
    }

    /// Adds or replaces options.
    pub fn set_all(&mut self, other: SealedOptions) {
        for key in other.keys() {
            self.remove(key);
        }
        self.plain.extend(other.plain);
        self.secrets.extend(other.secrets);
    }
}

impl Connection {
    pub fn id(&self) -> Uuid {
        uuid(&self.id)
    }
}

impl Connector {
    pub fn id(&self) -> Uuid {
        uuid(&self.id)
    }

    pub fn task_id(&self) -> Uuid {
        uuid(&self.task_id)
    }

    /// The partition of the state topic whose leader runs it.
    pub fn state_partition(&self) -> i32 {
        i32::from(self.task_id().as_bytes()[15]) % crate::CONNECTOR_STATE_PARTITIONS
    }

    pub fn topic_id(&self) -> Uuid {
        uuid(&self.topic_id)
    }

    pub fn rejected_topic_id(&self) -> Uuid {
        uuid(&self.rejected_topic_id)
    }

    /// `None` if authorization was disabled.
    pub fn creator(&self) -> Option<Caller> {
        let host = self.creator_host.parse().ok().filter(|_| !self.creator.is_empty())?;
        Some(Caller { principal: self.creator.clone(), host })
    }

    pub fn is_dropped(&self) -> bool {
        self.state() == ConnectorState::Dropped
    }

    /// The record of a change. Only a pause and a resumption are rejected, if the table is dropped.
    pub fn change(&self, change: ConnectorChange) -> super::Record {
        let record = ConnectorChanged { id: self.id.clone(), version: self.version, change: Some(change) };
        super::Kind::ConnectorChanged(record).into()
    }
}

fn uuid(bytes: &[u8]) -> Uuid {
    Uuid::from_slice(bytes).unwrap_or_default()
}
