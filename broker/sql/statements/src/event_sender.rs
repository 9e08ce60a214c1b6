//! The channel from a script to its client. Every row passes through it, so it applies the client's
//! quotas.

use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::time::Duration;

use leat_admin::{Caller, Meter};
use leat_metadata::quota::QuotaType;
use leat_planner::compile::{ClientInfo, Dialect, ParameterChange};
use leat_planner::notice::{Code, Notice};
use leat_values::logical::LogicalType;
use leat_values::value::Value;
use serde_json::Value as Json;
use tokio::sync::mpsc;

use super::{Event, ScriptError};

/// About this much of rows waits for a slow client at each step, or one larger row.
pub(super) const BUFFERED_BYTES_MAX: usize = 128 << 10;

/// Beyond this, the oldest deferred notice is dropped. Later ones have newer counts.
const DEFERRED_NOTICES_MAX: usize = 32;

/// The approximate memory of an event's row.
pub(super) fn event_bytes(event: &Event) -> usize {
    match event {
        Event::Row(row) | Event::Retract(row) => row_bytes(row),
        Event::Values { row, .. } => size_of::<Event>() + row.iter().map(Value::memory_bytes).sum::<usize>(),
        _ => 0,
    }
}

/// What a typed row counts against `consumer_byte_rate`: about the size of its binary encoding.
pub(super) fn consumed_bytes(row: &[Value]) -> usize {
    row.iter().map(|value| value.memory_bytes().saturating_sub(size_of::<Value>()) + 8).sum()
}

fn row_bytes(row: &[Json]) -> usize {
    let heap_bytes = |cell: &Json| match cell {
        Json::String(text) => text.len(),
        Json::Array(elements) => row_bytes(elements),
        Json::Object(fields) => fields.iter().map(|(name, it)| name.len() + row_bytes(std::slice::from_ref(it))).sum(),
        Json::Null | Json::Bool(_) | Json::Number(_) => 0,
    };
    size_of::<Json>() + size_of_val(row) + row.iter().map(heap_bytes).sum::<usize>()
}

/// The channel to the client; closed once the client stops reading.
#[derive(Debug)]
pub(super) struct EventSender {
    events: mpsc::Sender<Event>,
    pub(super) meter: Meter,
    /// The client of a prepared statement, which reads typed rows and commits its own writes.
    pub(super) client: Option<Arc<ClientInfo>>,
    /// The default dialect of the client's port, unless the client has chosen it too.
    pub(super) port_dialect: Option<Dialect>,
    /// See [`Self::add_outcome`].
    outcomes: RefCell<Vec<String>>,
    /// The calls of `set_config`, which are sent before the first row.
    pub(super) parameter_changes: RefCell<Vec<ParameterChange>>,
    /// False if the broker itself reads the events, so that no bytes are consumed.
    is_remote: bool,
    /// False for a client that would fail on a notice about a pipeline's state or counts.
    pub(super) accepts_status_notices: bool,
    /// See [`Script::defers_updates`](crate::Script::defers_updates).
    pub(super) defers_updates: bool,
    /// If the broker itself replaces a table.
    pub(super) evolved: Option<crate::connectors::evolution::Evolved>,
    deferred: RefCell<Vec<Notice>>,
    /// The rows that were sent since the channel was last known to be empty.
    buffered_bytes: Cell<usize>,
}

impl EventSender {
    pub(super) fn new(events: mpsc::Sender<Event>, meter: Meter) -> EventSender {
        EventSender {
            events,
            meter,
            client: None,
            port_dialect: None,
            outcomes: RefCell::default(),
            parameter_changes: RefCell::default(),
            is_remote: true,
            accepts_status_notices: true,
            defers_updates: false,
            evolved: None,
            deferred: RefCell::default(),
            buffered_bytes: Cell::new(0),
        }
    }

    /// A channel for a query that the same client causes, but whose rows stay in the broker.
    pub(super) fn redirect(&self, events: mpsc::Sender<Event>) -> EventSender {
        EventSender {
            events,
            meter: self.meter.clone(),
            client: None,
            port_dialect: None,
            outcomes: RefCell::default(),
            parameter_changes: RefCell::default(),
            is_remote: false,
            accepts_status_notices: self.accepts_status_notices,
            defers_updates: false,
            evolved: None,
            deferred: RefCell::default(),
            buffered_bytes: Cell::new(0),
        }
    }

    pub(super) fn caller(&self) -> &Caller {
        self.meter.caller()
    }

    /// Adds a sentence about what the statement has done to its `Done`. It is no notice, because the
    /// user need not act on it, unless the statement fails afterwards.
    pub(super) fn add_outcome(&self, sentence: String) {
        self.outcomes.borrow_mut().push(sentence);
    }

    /// Completes a `CREATE`. The dialect is in the text, because released clients reject unknown fields.
    pub(super) async fn send_created(&self, text: String, dialect: Dialect) -> Result<(), ScriptError> {
        self.send(Event::Done(format!("{text} Its dialect is {}.", dialect.name()))).await
    }

    /// Sends an event. A row counts against `consumer_byte_rate`, and waits until the client is
    /// within its quotas.
    pub(super) async fn send(&self, mut event: Event) -> Result<(), ScriptError> {
        match &mut event {
            Event::Done(text) => text.extend(self.outcomes.take().iter().flat_map(|it| [" ", it.as_str()])),
            Event::Error(_) | Event::Columns(_) => self
                .deferred
                .borrow_mut()
                .extend(self.outcomes.take().into_iter().map(|it| Notice::new(Code::Detail, it))),
            _ => {}
        }
        if self.is_remote && matches!(event, Event::Row(_) | Event::Retract(_) | Event::Values { .. }) {
            let throttle_time = self.meter.charge_bytes(QuotaType::BytesOut, || match &event {
                Event::Values { row, .. } => consumed_bytes(row),
                _ => event.to_json().to_string().len(),
            });
            self.throttle(throttle_time.max(self.meter.charge_time(Duration::ZERO))).await?;
        }
        if matches!(event, Event::Values { .. }) {
            for ParameterChange { name, value, is_local } in self.parameter_changes.take() {
                self.send_unmetered(Event::Parameter { name, value, is_local }).await?;
            }
        }
        self.send_unmetered(event).await
    }

    /// Sends rows of metadata. As in Kafka, they do not count as consumed bytes.
    pub(super) async fn send_table(
        &self,
        column_names: &[&str],
        rows: impl IntoIterator<Item = Vec<Json>>,
    ) -> Result<(), ScriptError> {
        let columns = column_names.iter().map(|name| ((*name).to_owned(), LogicalType::String.into())).collect();
        self.send(Event::Columns(columns)).await?;
        for row in rows {
            self.send_unmetered(Event::Row(row)).await?;
        }
        Ok(())
    }

    /// Sends notices that can arise while a query has no rows.
    pub(super) async fn send_updates(&self, notices: Vec<Notice>) -> Result<(), ScriptError> {
        if !self.defers_updates {
            return self.send_notices(notices).await;
        }
        let mut deferred = self.deferred.take();
        deferred.extend(notices);
        deferred.drain(..deferred.len().saturating_sub(DEFERRED_NOTICES_MAX));
        self.deferred.replace(deferred);
        Ok(())
    }

    pub(super) async fn send_deferred(&self) -> Result<(), ScriptError> {
        for notice in self.deferred.take() {
            self.events.send(Event::Notice(notice)).await.map_err(|_| ScriptError::Disconnected)?;
        }
        Ok(())
    }

    async fn send_unmetered(&self, event: Event) -> Result<(), ScriptError> {
        self.send_deferred().await?;
        self.buffered_bytes.set(self.buffered_bytes.get() + event_bytes(&event));
        self.events.send(event).await.map_err(|_| ScriptError::Disconnected)?;
        if self.buffered_bytes.get() >= BUFFERED_BYTES_MAX {
            drop(self.events.reserve_many(self.events.max_capacity()).await);
            self.buffered_bytes.set(0);
        }
        Ok(())
    }

    /// Waits for a throttle time. Fails if the client disconnects meanwhile.
    pub(super) async fn throttle(&self, time: Duration) -> Result<(), ScriptError> {
        match time.is_zero() || tokio::time::timeout(time, self.closed()).await.is_err() {
            true => Ok(()),
            false => Err(ScriptError::Disconnected),
        }
    }

    /// Completes when the client has disconnected.
    pub(super) async fn closed(&self) {
        self.events.closed().await;
    }
}

impl EventSender {
    pub(super) async fn send_notices(&self, notices: Vec<Notice>) -> Result<(), ScriptError> {
        for notice in notices {
            self.send(Event::Notice(notice)).await?;
        }
        Ok(())
    }
}
