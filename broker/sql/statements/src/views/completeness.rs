//! Tracks which views' topics still lack the results of earlier records, so that their readers wait.
//!
//! Each broker does so by itself. A view counts as incomplete from before it has a topic, so no reader
//! can get ahead of this module.

use std::collections::{BTreeSet, HashSet};
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use leat_metadata::{OWNERSHIP_LEVEL, Statement, VIEW_SETTING};
use leat_node::clock::now_ms;
use leat_node::server::Server;
use leat_planner::notice::{Code, Notice};
use leat_sql_runtime::Pipelines;

use super::RECOVERY_DELAY;
use crate::{ownership, read_your_writes};

/// How long after its pipeline's creation a topic is withheld at most.
const FILL_TIMEOUT: Duration = Duration::from_secs(600);

/// How long a query waits for a topic.
const QUERY_TIMEOUT: Duration = Duration::from_secs(60);

/// Maintains the set of incomplete views.
pub(super) async fn track(pipelines: &Pipelines) {
    let (server, incomplete) = (&pipelines.server, &pipelines.server.view_requests.incomplete);
    let (mut metadata_changes, mut fills) = (server.applied(), FuturesUnordered::new());
    let (mut started, mut finished) = (HashSet::new(), HashSet::new());
    loop {
        metadata_changes.mark_unchanged();
        let (image, mut names, mut current) = (server.image(), BTreeSet::new(), HashSet::new());
        for view in image.statements().filter(|statement| statement.settings.contains_key(VIEW_SETTING)) {
            let key = image.topic(&view.name).map(|topic| (topic.id, view.topics.is_some()));
            let is_new = match view.topics {
                Some(_) => fill_timeout(view).is_some(),
                None => key.is_none() || incomplete.borrow().contains(&view.name),
            };
            if is_new && key.is_none_or(|key| !finished.contains(&key)) {
                names.insert(view.name.clone());
            }
            current.extend(key);
            if let Some(key) = key.filter(|key| server.is_caught_up() && started.insert(*key)) {
                let view = Statement::clone(view);
                fills.push(async move {
                    wait_until_filled(pipelines, &view).await;
                    key
                });
            }
        }
        started.retain(|key| current.contains(key));
        finished.retain(|key| current.contains(key));
        incomplete.send_replace(names);
        drop(image);
        tokio::select! {
            Some(key) = fills.next() => finished.extend([key]),
            changed = metadata_changes.changed() => if changed.is_err() { return },
            () = tokio::time::sleep(RECOVERY_DELAY / 10), if started.len() < current.len() => {}
        }
    }
}

/// How much longer the topic of a view's pipeline may be withheld.
fn fill_timeout(view: &Statement) -> Option<Duration> {
    FILL_TIMEOUT.checked_sub(Duration::from_millis(now_ms().saturating_sub(view.created_ms).max(0).unsigned_abs()))
}

async fn wait_until_filled(pipelines: &Pipelines, view: &Statement) {
    if view.topics.is_none() {
        let image = pipelines.server.image();
        let may_be_own = image.level() < OWNERSHIP_LEVEL
            || image.topic(&view.name).is_some_and(|it| ownership::is_created_by_namesake(it));
        // A view creates its topic just before its pipeline.
        if may_be_own && !super::is_terminated(view) {
            tokio::time::sleep(RECOVERY_DELAY * 2).await;
        }
        return;
    }
    let Some(timeout) = fill_timeout(view) else { return };
    let mut metadata_changes = pipelines.server.applied();
    let is_running = || {
        pipelines
            .server
            .image()
            .statement(&view.name)
            .is_some_and(|it| it.number == view.number && it.topics.is_some() && !it.paused)
    };
    tokio::select! {
        result = read_your_writes::wait_for_pipeline(pipelines, view.number, timeout) => if let Err(reason) = result {
            tracing::warn!(view = %view.name, %reason, "serving the topic of a view although it is incomplete");
        },
        () = async { while is_running() && metadata_changes.changed().await.is_ok() {} } => {}
    }
}

/// Waits until those of a query's topics that belong to views are complete. Returns notices about
/// the others.
pub(crate) async fn wait_for_topics(server: &Server, topics: &[String]) -> Vec<Notice> {
    let (image, names) = (server.image(), Vec::from_iter(topics.iter().map(String::as_str)));
    server.view_requests.wait_until_complete(&image, &names, QUERY_TIMEOUT).await;
    let incomplete = server.view_requests.incomplete.borrow();
    let names = names.into_iter().filter(|name| incomplete.contains(*name) && image.topic(name).is_some());
    names
        .map(|name| {
            Notice::new(
                Code::IncompleteResult,
                format!("Topic {name} is not complete: the pipeline of its view is still catching up."),
            )
        })
        .collect()
}
