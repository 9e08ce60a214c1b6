//! Requests for the topics of SQL views. A view has no topic until a client asks for it. The SQL
//! layer, which is above this one, serves the requests.

use std::collections::BTreeSet;
use std::time::Duration;

use leat_metadata::Image;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot, watch};

/// Further requests are dropped, and their clients retry.
const QUEUED_REQUESTS_MAX: usize = 256;

/// How long a client waits for the topics. They may still be created afterwards.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Asks for the pipelines and topics of some views.
#[derive(Debug)]
pub struct ViewRequest {
    pub views: Vec<String>,
    /// Dropped once the request has been served, whatever the outcome.
    pub done: oneshot::Sender<()>,
}

/// The queue of requests.
#[derive(Debug)]
pub struct ViewRequests {
    sender: mpsc::Sender<ViewRequest>,
    receiver: Mutex<Option<mpsc::Receiver<ViewRequest>>>,
    /// Held while this broker creates the pipeline of a view.
    pub creation_lock: tokio::sync::Mutex<()>,
    /// The views whose topics lack results of the records from before their pipelines started,
    /// including those that have no topic yet.
    pub incomplete: watch::Sender<BTreeSet<String>>,
}

impl Default for ViewRequests {
    fn default() -> ViewRequests {
        let (sender, receiver) = mpsc::channel(QUEUED_REQUESTS_MAX);
        ViewRequests {
            sender,
            receiver: Mutex::new(Some(receiver)),
            creation_lock: tokio::sync::Mutex::default(),
            incomplete: watch::Sender::default(),
        }
    }
}

impl ViewRequests {
    /// Requests those of `topics` that are missing topics of views. The caller must have checked
    /// that the client may describe them. Errors are not returned: look the topics up in the
    /// metadata image afterwards.
    pub async fn request<'a>(&self, image: &Image, topics: impl Iterator<Item = &'a str>) {
        let views: BTreeSet<&str> = topics.filter(|name| image.is_missing_view_topic(name)).collect();
        if views.is_empty() {
            return;
        }
        let ((done, served), views) = (oneshot::channel(), views.into_iter().map(str::to_owned).collect());
        if self.sender.try_send(ViewRequest { views, done }).is_ok() {
            let _ = tokio::time::timeout(REQUEST_TIMEOUT, served).await;
        }
    }

    /// Waits until none of `topics` is the incomplete topic of a view, or for `timeout`.
    pub async fn wait_until_complete(&self, image: &Image, topics: &[&str], timeout: Duration) {
        let is_complete = |incomplete: &BTreeSet<String>| {
            topics.iter().all(|name| !incomplete.contains(*name) || image.topic(name).is_none())
        };
        let _ = tokio::time::timeout(timeout, self.incomplete.subscribe().wait_for(is_complete)).await;
    }

    /// The receiving end, for its only reader.
    pub fn take_receiver(&self) -> Option<mpsc::Receiver<ViewRequest>> {
        self.receiver.lock().take()
    }
}
