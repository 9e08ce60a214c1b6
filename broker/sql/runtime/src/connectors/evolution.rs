//! The requests of this broker's tasks to give their tables other columns. A task restarts when its table is replaced,
//! so another thread runs the statement.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use leat_connector_api::Column;
use leat_metadata::{Connector, Image};
use leat_protocol::Uuid;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// A refused request is tried again after this long, while its task runs on.
const RETRY_INTERVAL: Duration = Duration::from_secs(15);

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
    is_pending: bool,
    outcome: Option<(Result<(), String>, Instant)>,
}

#[derive(Debug, Default)]
pub struct Evolutions {
    /// By connector.
    requests: Mutex<HashMap<Uuid, Vec<Request>>>,
    added: Notify,
}

impl Evolutions {
    /// Returns why the table stays as it is; `None` while the task must wait for its restart, and ask again.
    pub fn request(&self, image: &Image, connector: &Connector, evolution: Evolution) -> Option<String> {
        let mut all = self.requests.lock();
        all.retain(|id, _| image.connector_by_id(*id).is_some());
        let requests = all.entry(connector.id()).or_default();
        // A success is remembered, so that a replacement without the desired effect is not repeated forever.
        requests.retain(|it| {
            it.connector.version == connector.version || it.is_pending || matches!(it.outcome, Some((Ok(()), _)))
        });
        let Some(request) = requests.iter_mut().find(|it| it.evolution == evolution) else {
            requests.push(Request { connector: connector.clone(), evolution, is_pending: true, outcome: None });
            self.added.notify_one();
            return None;
        };
        match request.outcome.as_ref()? {
            (Ok(()), _) => (request.connector.version != connector.version)
                .then(|| "it was replaced, and still lacks these columns".to_owned()),
            (Err(reason), at) => {
                if at.elapsed() > RETRY_INTERVAL {
                    request.is_pending = true;
                    self.added.notify_one();
                }
                Some(reason.clone())
            }
        }
    }

    /// Waits for a pending request.
    pub async fn next(&self) -> (Connector, Evolution) {
        loop {
            if let Some(request) = self.requests.lock().values().flatten().find(|it| it.is_pending) {
                return (request.connector.clone(), request.evolution.clone());
            }
            self.added.notified().await;
        }
    }

    /// Without an outcome, the task's next request is a new one.
    pub fn finish(&self, connector: Uuid, evolution: &Evolution, outcome: Option<Result<(), String>>) {
        let mut all = self.requests.lock();
        let Some(requests) = all.get_mut(&connector) else { return };
        let Some(index) = requests.iter().position(|it| it.evolution == *evolution) else { return };
        match outcome {
            Some(outcome) => {
                (requests[index].is_pending, requests[index].outcome) = (false, Some((outcome, Instant::now())))
            }
            None => drop(requests.remove(index)),
        }
    }
}
