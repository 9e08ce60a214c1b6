//! Queries the broker for the names that Tab completes. Nothing is requested before Tab is pressed.

use std::cell::RefCell;
use std::collections::HashMap;
use std::time::Duration;

use leat_client::sql::{Event, Sql};
use tokio::runtime::Handle;
use tokio::time::Instant;

use super::completion::{Names, quoted};

/// How long one Tab waits for the broker in all. Names that arrive later are not offered.
const COMPLETION_TIMEOUT: Duration = Duration::from_secs(10);

/// The endings of the topics that pipelines keep beside their output.
const AUXILIARY_SUFFIXES: [&str; 3] = ["-partials", "-late", "-rejected"];

/// The names for one statement, cached while it is typed. It blocks, so it belongs on the line
/// editor's thread.
#[derive(Debug)]
pub(super) struct BrokerNames {
    sql: Sql,
    runtime: Handle,
    deadline: RefCell<Instant>,
    /// The first column of each statement's result.
    results: RefCell<HashMap<String, Vec<String>>>,
}

impl BrokerNames {
    pub(super) fn new(sql: Sql) -> BrokerNames {
        BrokerNames { sql, runtime: Handle::current(), deadline: Instant::now().into(), results: RefCell::default() }
    }

    /// Starts the timeout of a completion.
    pub(super) fn start_completion(&self) {
        self.deadline.replace(Instant::now() + COMPLETION_TIMEOUT);
    }

    fn first_column(&self, statements: &str) -> Vec<String> {
        if let Some(names) = self.results.borrow().get(statements) {
            return names.clone();
        }
        let (mut sql, mut names, deadline) = (self.sql.clone(), Vec::new(), *self.deadline.borrow());
        // A statement that fails, such as for a missing permission, just offers no names.
        let read = async {
            let Ok(mut events) = sql.run(statements).await else { return };
            while let Ok(Some(event)) = events.next().await {
                if let Event::Row(row) = event {
                    names.extend(row.first().and_then(|name| name.as_str()).map(str::to_owned));
                }
            }
        };
        if self.runtime.block_on(async { tokio::time::timeout_at(deadline, read).await }).is_ok() {
            self.results.borrow_mut().insert(statements.to_owned(), names.clone());
        }
        names
    }
}

impl Names for BrokerNames {
    fn sources(&self) -> Vec<String> {
        let mut names = self.first_column("SHOW STREAMS; SHOW TABLES; SHOW TOPICS;");
        names.sort();
        names.dedup();
        let is_auxiliary = |name: &str| {
            let mut outputs = AUXILIARY_SUFFIXES.iter().filter_map(|suffix| name.strip_suffix(suffix));
            outputs.any(|output| names.binary_search_by(|name| name.as_str().cmp(output)).is_ok())
        };
        names.iter().filter(|name| !name.starts_with("__") && !is_auxiliary(name)).cloned().collect()
    }

    fn functions(&self) -> Vec<String> {
        self.first_column("SHOW FUNCTIONS;")
    }

    fn columns(&self, source: &str) -> Vec<String> {
        self.first_column(&format!("DESCRIBE {};", quoted(source, '`')))
    }
}
