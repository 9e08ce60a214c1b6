//! The requests of this broker's tasks to give their tables other columns. A task restarts when its table is replaced,
//! so another thread runs the statement.

use std::collections::HashMap;

use leat_connector_api::Column;
use leat_metadata::{Connector, Image};
use leat_protocol::Uuid;
use parking_lot::Mutex;
use tokio::sync::Notify;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Evolution {
    /// All physical columns of a source.
    Columns(Vec<Column>),
    /// A sink's input has records with this schema.
    Schema(i32),
}

#[derive(Debug)]
struct Request {
    connector: Connector,
    evolution: Evolution,
    outcome: Option<Result<(), String>>,
}

#[derive(Debug, Default)]
pub struct Evolutions {
    /// The last one of each connector.
    requests: Mutex<HashMap<Uuid, Request>>,
    added: Notify,
}

impl Evolutions {
    /// Returns why the table stays as it is; `None` while the task must wait for its restart, and ask again.
    pub fn request(&self, image: &Image, connector: &Connector, evolution: Evolution) -> Option<String> {
        let mut requests = self.requests.lock();
        requests.retain(|id, _| image.connector_by_id(*id).is_some());
        if let Some(last) = requests.get(&connector.id()) {
            let is_covered = match (&last.evolution, &evolution) {
                (Evolution::Schema(last), Evolution::Schema(id)) => id <= last,
                (last, evolution) => last == evolution,
            };
            match &last.outcome {
                None => return None,
                Some(Ok(())) if last.connector.version == connector.version => return None,
                Some(Ok(())) if is_covered => return Some("it was replaced, and still lacks these columns".to_owned()),
                Some(Err(reason)) if is_covered => return Some(reason.clone()),
                Some(_) => {}
            }
        }
        requests.insert(connector.id(), Request { connector: connector.clone(), evolution, outcome: None });
        self.added.notify_one();
        None
    }

    /// Waits for a request without an outcome.
    pub async fn next(&self) -> (Connector, Evolution) {
        loop {
            if let Some(request) = self.requests.lock().values().find(|it| it.outcome.is_none()) {
                return (request.connector.clone(), request.evolution.clone());
            }
            self.added.notified().await;
        }
    }

    /// Without an outcome, the task's next request is a new one.
    pub fn finish(&self, connector: Uuid, outcome: Option<Result<(), String>>) {
        let mut requests = self.requests.lock();
        match requests.get_mut(&connector) {
            Some(request) if outcome.is_some() => request.outcome = outcome,
            _ => drop(requests.remove(&connector)),
        }
    }
}
