//! The requests of this broker's tasks to give their tables other columns. A task restarts when its table is replaced,
//! so another thread runs the statement.

use std::cell::RefCell;
use std::collections::{HashMap, HashSet};
use std::time::{Duration, Instant};

use leat_connector_api::Column;
use leat_metadata::{Connector, Image, SQL_REVISION_LEVEL};
use leat_node::server::Server;
use leat_pipeline::operator::{Control, Switch};
use leat_protocol::Uuid;
use leat_storage::GroupId;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::punctuate;

/// A refused request is tried again after this long, while its task runs on.
const RETRY_INTERVAL: Duration = Duration::from_secs(15);

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Evolution {
    /// All physical columns of a source.
    Columns(Vec<Column>),
    /// A sink's input has records with this schema.
    Schema(i32),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// The task must wait for its restart, and ask again.
    Pending,
    /// The table was replaced for this request before the task started.
    Done,
    Refused(String),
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
    pub fn request(&self, image: &Image, connector: &Connector, evolution: Evolution) -> Outcome {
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
            return Outcome::Pending;
        };
        match &request.outcome {
            Some((Ok(()), _)) if request.connector.version != connector.version => Outcome::Done,
            None | Some((Ok(()), _)) => Outcome::Pending,
            Some((Err(reason), at)) => {
                if at.elapsed() > RETRY_INTERVAL {
                    request.is_pending = true;
                    self.added.notify_one();
                }
                Outcome::Refused(reason.clone())
            }
        }
    }

    /// Whether the first attempt at a request of a connector is in progress.
    pub fn is_pending(&self, connector: Uuid) -> bool {
        self.requests
            .lock()
            .get(&connector)
            .is_some_and(|all| all.iter().any(|it| it.is_pending && it.outcome.is_none()))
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

/// Ends the earlier generations of the pipelines that read a topic or their results, unless they are `switched`
/// already. A paused pipeline would otherwise read the records that follow with its old columns.
pub async fn switch_readers(
    server: &Server,
    topic_id: Uuid,
    switched: &RefCell<HashSet<(Uuid, u64, u32)>>,
) -> Result<(), crate::Error> {
    let (image, mut pending, mut visited) = (server.image(), vec![topic_id], HashSet::from([topic_id]));
    while let Some(topic_id) = pending.pop().filter(|_| image.level() >= SQL_REVISION_LEVEL) {
        for reader in image.statements() {
            let Some(topics) = reader.topics.as_ref().filter(|it| it.inputs().any(|id| id == topic_id)) else {
                continue;
            };
            pending.extend(visited.insert(topics.output).then_some(topics.output));
            let switch = Switch { pipeline: reader.number, generation: reader.previous_generations.len() as u32 };
            let id = (topic_id, switch.pipeline, switch.generation);
            if switch.generation > 0 && !switched.borrow().contains(&id) {
                for partition in 0..image.topic_by_id(topic_id).map_or(0, |it| it.partition_count()) {
                    punctuate(server, GroupId { topic_id, partition }, &Control::Switch(switch)).await?;
                }
                switched.borrow_mut().insert(id);
            }
        }
    }
    Ok(())
}
