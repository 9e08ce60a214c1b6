//! The queries that run on each broker, for `SHOW QUERIES` and `TERMINATE`.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Instant;

use futures_util::future::join_all;
use leat_node::clock::now_ms;
use parking_lot::Mutex;
use prost::Message;

use super::{Operation, Request, send};
use crate::account::Account;
use crate::{Error, Pipelines};

/// A listed statement is cut after this many characters.
const STATEMENT_CHARS_MAX: usize = 4_096;

/// Identifies a query in the cluster, as `query_<node>_<number>`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct QueryId {
    node: i32,
    /// About its start time, so that a restarted broker does not reuse it.
    number: u64,
}

impl QueryId {
    pub fn parse(text: &str) -> Option<QueryId> {
        let text = text.to_ascii_lowercase();
        let (node, number) = text.strip_prefix("query_")?.split_once('_')?;
        Some(QueryId { node: node.parse().ok()?, number: number.parse().ok()? })
    }
}

impl fmt::Display for QueryId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "query_{}_{}", self.node, self.number)
    }
}

/// A running query, and what it uses on its broker.
#[derive(Clone, PartialEq, Message)]
pub struct QueryReport {
    #[prost(string, tag = "1")]
    pub id: String,
    #[prost(string, tag = "2")]
    pub principal: String,
    #[prost(string, tag = "3")]
    pub host: String,
    #[prost(string, tag = "4")]
    pub statement: String,
    #[prost(string, repeated, tag = "5")]
    pub topics: Vec<String>,
    #[prost(uint64, tag = "7")]
    pub elapsed_ms: u64,
    #[prost(uint64, tag = "8")]
    pub cpu_ms: u64,
    #[prost(uint64, tag = "9")]
    pub memory_bytes: u64,
    #[prost(uint64, tag = "10")]
    pub disk_bytes: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct QueryReports {
    #[prost(message, repeated, tag = "1")]
    queries: Vec<QueryReport>,
}

/// The queries of a broker that have all of the given properties.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Selection {
    #[prost(uint64, optional, tag = "1")]
    number: Option<u64>,
    #[prost(string, optional, tag = "2")]
    principal: Option<String>,
}

#[derive(Debug)]
struct RunningQuery {
    report: QueryReport,
    started: Instant,
    account: Arc<Account>,
}

#[derive(Debug, Default)]
pub(super) struct Registry {
    running: Mutex<BTreeMap<u64, RunningQuery>>,
    last_number: Mutex<u64>,
}

impl Registry {
    pub(super) fn list(&self, selection: &Selection) -> QueryReports {
        self.visit(selection, |_| {})
    }

    pub(super) fn terminate(&self, selection: &Selection) -> QueryReports {
        self.visit(selection, |account| account.cancel(Registration::TERMINATED))
    }

    fn visit(&self, selection: &Selection, visit: impl Fn(&Account)) -> QueryReports {
        let mut queries = Vec::new();
        for (number, RunningQuery { report, started, account }) in &*self.running.lock() {
            if selection.number.is_none_or(|selected| selected == *number)
                && selection.principal.as_ref().is_none_or(|selected| *selected == report.principal)
                && account.check().is_ok()
            {
                visit(account);
                queries.push(QueryReport {
                    elapsed_ms: started.elapsed().as_millis() as u64,
                    cpu_ms: account.cpu_time().as_millis() as u64,
                    memory_bytes: account.memory_bytes(),
                    disk_bytes: account.disk_bytes(),
                    ..report.clone()
                });
            }
        }
        QueryReports { queries }
    }
}

/// Keeps a query listed until it is dropped.
#[derive(Debug)]
pub struct Registration<'a> {
    registry: &'a Registry,
    number: u64,
    pub account: Arc<Account>,
}

impl<'a> Registration<'a> {
    /// The reason with which [`terminate`] cancels the account.
    pub const TERMINATED: &'static str = "TERMINATE has ended it";

    /// Gives a query its id and account.
    pub fn new(pipelines: &'a Pipelines, mut report: QueryReport) -> Registration<'a> {
        let (registry, account) = (&pipelines.queries.registry, pipelines.memory.query());
        let (mut running, mut last_number) = (registry.running.lock(), registry.last_number.lock());
        let number = now_ms().unsigned_abs().max(*last_number + 1);
        (*last_number, report.id) = (number, QueryId { node: pipelines.server.node_id, number }.to_string());
        report.statement = report.statement.chars().take(STATEMENT_CHARS_MAX).collect();
        running.insert(number, RunningQuery { report, started: Instant::now(), account: account.clone() });
        Registration { registry, number, account }
    }
}

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        self.registry.running.lock().remove(&self.number);
    }
}

async fn request(pipelines: &Pipelines, node: i32, operation: Operation) -> Result<QueryReports, Error> {
    send(&pipelines.server, node, Request { group: None, operation: Some(operation) }).await
}

/// The queries of all live brokers, or only those of a principal, and the brokers that have failed
/// to list theirs.
pub async fn list(pipelines: &Pipelines, principal: Option<String>) -> (Vec<QueryReport>, Vec<(i32, Error)>) {
    let (selection, alive) = (Selection { number: None, principal }, pipelines.server.peers.alive());
    let others = alive.keys().copied().filter(|node| *node != pipelines.server.node_id);
    let list_on = async |node: i32| (node, request(pipelines, node, Operation::List(selection.clone())).await);
    let (mut queries, mut failures) = (pipelines.queries.registry.list(&selection).queries, Vec::new());
    for (node, result) in join_all(others.map(list_on)).await {
        match result {
            Ok(reports) => queries.extend(reports.queries),
            Err(error) => failures.push((node, error)),
        }
    }
    queries.sort_by_cached_key(|query| QueryId::parse(&query.id));
    (queries, failures)
}

/// Ends a query. Returns false if it does not run, or is not that of `principal`.
pub async fn terminate(pipelines: &Pipelines, id: QueryId, principal: Option<String>) -> Result<bool, Error> {
    let selection = Selection { number: Some(id.number), principal };
    let ended = match id.node {
        node if node == pipelines.server.node_id => pipelines.queries.registry.terminate(&selection),
        node if pipelines.server.image().broker(node).is_none() => return Ok(false),
        node => request(pipelines, node, Operation::Terminate(selection)).await?,
    };
    Ok(!ended.queries.is_empty())
}
