//! Audit events: authentications, denials and changes, each as one JSON object. This module only
//! queues them; `leat_maintenance::audit_writer` writes them.
//!
//! Events never contain passwords, token secrets, configuration values or records.

use std::sync::atomic::{AtomicU64, Ordering};

use leat_metadata::acl::{Client, Operation, Resource};
use parking_lot::Mutex;
use serde_json::{Map, Value, json};
use tokio::sync::mpsc;

use crate::clock;

/// Capacity of the event queue. Excess events are counted and dropped, so that a slow disk never
/// blocks a request.
const QUEUED_EVENTS_MAX: usize = 10_000;

/// Length to which the username of a failed authentication is truncated.
const USER_CHARS_MAX: usize = 256;

/// Queues audit events without blocking.
#[derive(Debug)]
pub struct Audit {
    /// `None` if audit logging is disabled.
    sender: Option<mpsc::Sender<Event>>,
    receiver: Mutex<Option<mpsc::Receiver<Event>>>,
    dropped_events: AtomicU64,
}

/// One audit log line and its timestamp.
#[derive(Debug)]
pub struct Event {
    pub timestamp_ms: i64,
    pub line: String,
}

impl Audit {
    pub fn new(is_enabled: bool) -> Audit {
        let (sender, receiver) = is_enabled.then(|| mpsc::channel(QUEUED_EVENTS_MAX)).unzip();
        Audit { sender, receiver: Mutex::new(receiver), dropped_events: AtomicU64::new(0) }
    }

    /// Whether audit logging is enabled. If not, callers can skip collecting expensive details.
    pub fn is_enabled(&self) -> bool {
        self.sender.is_some()
    }

    /// Takes the receiving end of the queue, for the writer thread.
    pub fn take_receiver(&self) -> Option<mpsc::Receiver<Event>> {
        self.receiver.lock().take()
    }

    /// Records a successful authentication.
    pub fn authenticated(&self, client: Client<'_>, mechanism: &str) {
        self.record("login", client, || json!({ "mechanism": mechanism, "refused": null }));
    }

    /// Records a failed attempt to authenticate as `user`. The client's principal is still
    /// anonymous.
    pub fn authentication_failed(&self, client: Client<'_>, mechanism: &str, user: &str, reason: &str) {
        let user: String = user.chars().take(USER_CHARS_MAX).collect();
        self.record("login", client, || json!({ "mechanism": mechanism, "user": user, "refused": reason }));
    }

    /// Records that a client was denied an operation.
    pub fn denied(&self, client: Client<'_>, operation: Operation, resource: Resource, name: &str) {
        tracing::debug!(principal = client.principal, host = %client.host, ?operation, ?resource, name, "refused");
        self.record(
            "refused",
            client,
            || json!({ "operation": operation.name(), "resource": resource.name(), "name": name }),
        );
    }

    /// Records a request that changed the cluster, or attempted to. `names` are the resources in
    /// the request, `errors` the errors in the response, and `changes` what has taken effect.
    pub fn changed(&self, client: Client<'_>, request: &str, names: &[String], errors: &[&str], changes: &[Value]) {
        let details = || json!({ "request": request, "names": names, "errors": errors, "changes": changes });
        self.record("changed", client, details);
    }

    /// Records a SQL statement that reads records or makes a change.
    pub fn statement(&self, client: Client<'_>, statement: &str, names: &[&str]) {
        self.record("sql", client, || json!({ "statement": statement, "names": names }));
    }

    fn record(&self, event: &str, client: Client<'_>, details: impl FnOnce() -> Value) {
        let Some(events) = &self.sender else { return };
        let timestamp_ms = clock::timestamp_ms();
        let mut line = Map::new();
        line.insert("time_ms".into(), timestamp_ms.into());
        line.insert("event".into(), event.into());
        line.insert("principal".into(), client.principal.into());
        line.insert("host".into(), client.host.to_string().into());
        if let Value::Object(details) = details() {
            line.extend(details);
        }
        let dropped_events = self.dropped_events.swap(0, Ordering::Relaxed);
        if dropped_events > 0 {
            line.insert("lost_before".into(), dropped_events.into());
        }
        if events.try_send(Event { timestamp_ms, line: Value::Object(line).to_string() }).is_err() {
            self.dropped_events.fetch_add(dropped_events + 1, Ordering::Relaxed);
        }
    }
}
