//! Connections and connectors. A connector is stored with the statement of its table, and outlives it
//! until its cleanup is complete.

#[cfg(test)]
mod tests;

use std::sync::Arc;

use leat_protocol::Uuid;
use prost::Message;

use super::apply::{Outcome, RecordError};
use super::image::Image;
use super::level::INTEGRITY_LEVEL;
use super::record::{
    Connection, ConnectionDropped, Connector, ConnectorChange, ConnectorChanged, ConnectorResumed, ConnectorState,
    StatementStored,
};

/// Every broker has all of them in memory, and in each snapshot.
const COUNT_MAX: usize = 1000;
const BYTES_MAX: usize = 256 << 10;
const TOTAL_BYTES_MAX: usize = 16 << 20;
const REASON_CHARS_MAX: usize = 2000;

/// Why an inherited connector is paused.
pub const INHERITED_REASON: &str = "the cluster was restored, or continues from a copy of its disks, and the \
    original may still use the other system; RESUME the connector if this cluster replaces it";

/// Why a change of a connection or a connector was rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConnectorError {
    #[error("Connection '{0}' already exists.")]
    ConnectionExists(String),
    #[error("Table '{0}' uses the connection; drop it first.")]
    ConnectionInUse(String),
    #[error("The connector of table '{0}' uses the topic; drop the table first.")]
    TopicInUse(String),
    #[error("The connection or table was changed or dropped meanwhile; repeat the statement.")]
    Changed,
    #[error("The options of a connection or a connector can have at most {BYTES_MAX} bytes.")]
    TooLarge,
    #[error("A cluster has at most {COUNT_MAX} {0}, of {TOTAL_BYTES_MAX} bytes in all; drop one first.")]
    Full(&'static str),
}

impl Image {
    /// Every connection, ordered by name.
    pub fn connections(&self) -> impl Iterator<Item = &Arc<Connection>> {
        self.connections.values()
    }

    pub fn connection(&self, name: &str) -> Option<&Arc<Connection>> {
        self.connections.get(name)
    }

    /// The connection of a connector, even if both are dropped.
    pub fn connection_of<'a>(&'a self, connector: &'a Connector) -> Option<&'a Connection> {
        let current = self.connections().find(|it| it.id == connector.connection_id);
        current.map(Arc::as_ref).or(connector.dropped_connection.as_ref())
    }

    /// Every connector, including the dropped ones, ordered by id.
    pub fn connectors(&self) -> impl Iterator<Item = &Arc<Connector>> {
        self.connectors.values()
    }

    /// The connectors that are not dropped.
    pub fn live_connectors(&self) -> impl Iterator<Item = &Arc<Connector>> {
        self.connectors().filter(|it| !it.is_dropped())
    }

    /// The connector of an existing table.
    pub fn connector(&self, table: &str) -> Option<&Arc<Connector>> {
        self.live_connectors().find(|it| it.name == table)
    }

    /// It may be dropped.
    pub fn connector_by_id(&self, id: Uuid) -> Option<&Arc<Connector>> {
        self.connectors.get(&id)
    }

    /// The live connector with this topic or rejected topic, which therefore cannot be deleted.
    pub fn connector_using_topic(&self, topic: Uuid) -> Option<&Arc<Connector>> {
        self.live_connectors().find(|it| it.topic_id() == topic || it.rejected_topic_id() == topic)
    }

    /// The connectors whose task a new one can join.
    pub fn connectors_sharing_with(&self, new: &Connector) -> impl Iterator<Item = &Arc<Connector>> {
        let can_share = new.is_shared && !new.connection_id.is_empty();
        self.live_connectors().filter(move |it| {
            can_share && !it.is_inherited && it.kind == new.kind && it.connection_id == new.connection_id
        })
    }

    pub(super) fn store_connection(&mut self, record: &Connection) -> Result<Outcome, RecordError> {
        self.check_connector_record(record.id())?;
        match (self.connection(&record.name), record.version) {
            (None, 0) => {}
            (Some(_), 0) => return Err(ConnectorError::ConnectionExists(record.name.clone()).into()),
            (Some(old), version) if old.id == record.id && old.version == version => {}
            _ => return Err(ConnectorError::Changed.into()),
        }
        check_limits("connections", record, self.connections().filter(|it| it.id != record.id))?;
        self.connections
            .insert(record.name.clone(), Arc::new(Connection { version: record.version + 1, ..record.clone() }));
        Ok(Outcome::Done)
    }

    pub(super) fn drop_connection(&mut self, record: &ConnectionDropped) -> Result<Outcome, RecordError> {
        let Some(connection) = self.connections().find(|it| it.id == record.id).cloned() else {
            return Ok(Outcome::Done);
        };
        if let Some(user) = self.live_connectors().find(|it| it.connection_id == record.id) {
            return Err(ConnectorError::ConnectionInUse(user.name.clone()).into());
        }
        self.update_connectors(
            |it| it.connection_id == record.id,
            |it| it.dropped_connection = Some(Connection::clone(&connection)),
        );
        self.connections.remove(&connection.name);
        Ok(Outcome::Done)
    }

    /// The connector that a table has once its statement is stored.
    pub(super) fn next_connector(&self, statement: &StatementStored) -> Result<Option<Connector>, RecordError> {
        let old = self.connector(&statement.name).map(|it| Connector::clone(it));
        let Some(new) = statement.connector.as_deref().cloned() else {
            return Ok(old.filter(|_| self.statement(&statement.name).is_some_and(|it| it.text == statement.text)));
        };
        self.check_connector_record(new.id())?;
        let mut next = match old.filter(|old| old.id == new.id && old.version == new.version) {
            Some(old) => Connector { options: new.options, details: new.details, ..old },
            None if new.version != 0 || self.connectors.contains_key(&new.id()) => {
                return Err(ConnectorError::Changed.into());
            }
            None => {
                // One with another term may be inherited, which only the proposer can detect.
                let is_own = |it: &&Arc<Connector>| it.task_id == new.task_id || it.term == new.term;
                let sibling = self.connectors_sharing_with(&new).filter(|it| it.name != statement.name).find(is_own);
                let task_id = sibling.map_or(&new.id, |it| &it.task_id).clone();
                Connector { task_id, name: statement.name.clone(), ..new }
            }
        };
        next.version += 1;
        (next.creator, next.creator_host) = (statement.creator.clone(), statement.creator_host.clone());
        if !next.connection_id.is_empty() && self.connection_of(&next).is_none() {
            return Err(ConnectorError::Changed.into());
        }
        for topic in [next.topic_id(), next.rejected_topic_id()] {
            self.topic_by_id(topic).ok_or(RecordError::UnknownTopic(topic))?;
            if self.restore_source(topic).is_some() {
                return Err(RecordError::Invalid("its topic is being restored"));
            }
        }
        check_limits("connectors", &next, self.connectors().filter(|it| it.id != next.id))?;
        Ok(Some(next))
    }

    /// Drops the table's connector, unless `next` is a version of it.
    pub(super) fn set_connector(&mut self, table: &str, next: Option<Connector>) {
        self.update_connectors(|it| it.name == table, |it| set_state(it, ConnectorState::Dropped, ""));
        if let Some(next) = next {
            self.connectors.insert(next.id(), Arc::new(next));
        }
    }

    pub(super) fn change_connector(&mut self, record: &ConnectorChanged) -> Result<Outcome, RecordError> {
        let is_target = |it: &Connector| it.id == record.id;
        let is_current = |it: &Connector| is_target(it) && it.version == record.version;
        let live_task = self.live_connectors().find(|it| is_target(it)).map(|it| it.task_id());
        match record.change.as_ref().ok_or(RecordError::Invalid("its change is unknown"))? {
            ConnectorChange::Pause(reason) => {
                live_task.ok_or(ConnectorError::Changed)?;
                let pause = |it: &mut Connector| set_state(it, ConnectorState::Paused, reason);
                self.update_connectors(|it| is_target(it) && !it.is_inherited, pause);
            }
            ConnectorChange::Fail(reason) => self.update_connectors(
                |it| is_current(it) && it.state() == ConnectorState::Running,
                |it| set_state(it, ConnectorState::Failed, reason),
            ),
            ConnectorChange::Resume(resumed) => {
                // The connectors of a task share what it has in the other system.
                let task = live_task.ok_or(ConnectorError::Changed)?;
                self.update_connectors(
                    |it| it.task_id() == task,
                    |it| (it.is_inherited, it.term) = (false, resumed.term),
                );
                self.update_connectors(is_target, |it| resume(it, *resumed));
            }
            ConnectorChange::Hold(hold) => {
                self.update_connectors(is_current, |it| it.hold_offsets = hold.offsets.clone())
            }
            ConnectorChange::Inherit(term) => self.update_connectors(|it| is_target(it) && it.term == *term, inherit),
            ConnectorChange::Remove(_) => {
                let id = self.connectors().find(|it| is_target(it) && it.is_dropped()).map(|it| it.id());
                if let Some(id) = id {
                    self.connectors.remove(&id);
                }
            }
        }
        Ok(Outcome::Done)
    }

    /// For an image that becomes another cluster's.
    pub(super) fn inherit_connectors(&mut self) {
        self.update_connectors(|_| true, inherit);
    }

    /// Removes those that become both dropped and inherited, so that nothing can clean them up.
    fn update_connectors(&mut self, filter: impl Fn(&Connector) -> bool, update: impl Fn(&mut Connector)) {
        let matching: Vec<Arc<Connector>> = self.connectors().filter(|it| filter(it)).cloned().collect();
        for mut connector in matching {
            update(Arc::make_mut(&mut connector));
            if connector.is_dropped() && connector.is_inherited {
                self.connectors.remove(&connector.id());
            } else {
                self.connectors.insert(connector.id(), connector);
            }
        }
    }

    fn check_connector_record(&self, id: Uuid) -> Result<(), RecordError> {
        if self.level() < INTEGRITY_LEVEL {
            return Err(RecordError::Invalid("connectors need feature level 5"));
        }
        if id.is_nil() { Err(RecordError::Invalid("its id is not 16 bytes")) } else { Ok(()) }
    }
}

fn set_state(connector: &mut Connector, state: ConnectorState, reason: &str) {
    connector.set_state(state);
    connector.reason = reason.chars().take(REASON_CHARS_MAX).collect();
}

fn resume(connector: &mut Connector, resumed: ConnectorResumed) {
    set_state(connector, ConnectorState::Running, "");
    connector.version += 1;
    if let Some(id) = resumed.resync_id {
        connector.resync_id = id.max(connector.resync_id.saturating_add(1));
    }
}

fn inherit(connector: &mut Connector) {
    connector.is_inherited = true;
    if !connector.is_dropped() {
        set_state(connector, ConnectorState::Paused, INHERITED_REASON);
    }
}

fn check_limits<'a, T: Message + 'a>(
    noun: &'static str,
    new: &T,
    others: impl Iterator<Item = &'a Arc<T>>,
) -> Result<(), ConnectorError> {
    if new.encoded_len() > BYTES_MAX {
        return Err(ConnectorError::TooLarge);
    }
    let (count, bytes) =
        others.fold((1, new.encoded_len()), |(count, bytes), it| (count + 1, bytes + T::encoded_len(it)));
    if count > COUNT_MAX || bytes > TOTAL_BYTES_MAX { Err(ConnectorError::Full(noun)) } else { Ok(()) }
}
