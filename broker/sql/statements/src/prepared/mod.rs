//! Statements for clients that prepare them first, bind parameters, and read typed rows. They are
//! compiled, authorized and executed by the same code as those of a script.
//!
//! ```text
//!   Connection --prepare--> Statement --execute--> Execution --> rows, notices, PendingWrites
//! ```

mod describe;
mod execution;
mod lookup;
mod rows;
mod slots;
mod statement;

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;

use leat_admin::Meter;
use leat_admin::authentication::Session;
use leat_config::Overrides;
use leat_metadata::ErrorKind;
use leat_planner::compile::{ClientInfo, DIALECT_SETTING, Dialect, ResultType, ZONE_SETTING};
use leat_sql_catalog::Lineage;
use leat_sql_runtime::Pipelines;
use leat_values::postgres::PgType;
use leat_values::value::Value;
use tokio::sync::mpsc;

use self::describe::RecentPlan;
pub use self::execution::{Execution, Output};
pub use self::rows::are_alike;
pub use self::slots::QuerySlots;
pub use self::statement::{Kind, Statement};
use crate::authorization::SqlAuthorizer;
pub use crate::values::PendingWrites;
use crate::{BUFFERED_EVENTS_MAX, Event, EventSender, Failure, values};

/// The name and type of each result column.
pub type Columns = Rc<[(String, ResultType)]>;

const DEFAULT_SETTINGS: [(&str, &str); 4] =
    [(DIALECT_SETTING, "postgresql"), ("wait", "10 s"), ("execution.runtime-mode", "batch"), ("retractions", "true")];

/// A client and its settings. Its methods need a `LocalSet`.
#[derive(Clone)]
pub struct Connection(Rc<Shared>);

struct Shared {
    pipelines: Arc<Pipelines>,
    session: Session,
    meter: Meter,
    client: RefCell<Arc<ClientInfo>>,
    /// Replaced by each change.
    settings: RefCell<Rc<Overrides>>,
    /// Whether the last `SET 'dialect'` has named the default.
    confirms_dialect: Cell<bool>,
    recent_plan: RefCell<Option<RecentPlan>>,
}

impl std::fmt::Debug for Connection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Connection").field(&self.0.session).finish()
    }
}

impl Connection {
    pub fn new(pipelines: Arc<Pipelines>, session: Session, client: ClientInfo) -> Connection {
        let meter = Meter::new(pipelines.server.clone(), session.caller().clone());
        let (client, settings) = (RefCell::new(Arc::new(client)), RefCell::default());
        let connection = Connection(Rc::new(Shared {
            pipelines,
            session,
            meter,
            client,
            settings,
            confirms_dialect: Cell::new(false),
            recent_plan: RefCell::default(),
        }));
        connection.reset_settings();
        connection
    }

    pub fn client(&self) -> Arc<ClientInfo> {
        self.0.client.borrow().clone()
    }

    pub fn set_client(&self, client: ClientInfo) {
        self.0.client.replace(Arc::new(client));
        self.set_settings(self.settings());
        self.0.recent_plan.take();
    }

    /// Leat's own settings.
    pub fn settings(&self) -> Overrides {
        Overrides::clone(&self.0.settings.borrow())
    }

    /// A setting that is missing gets its default.
    pub fn set_settings(&self, mut settings: Overrides) {
        for (name, value) in DEFAULT_SETTINGS {
            settings.entry(name.to_owned()).or_insert_with(|| value.to_owned());
        }
        settings.insert("result.encoding".to_owned(), "postgresql".to_owned());
        match self.client().parameters.get("timezone").filter(|zone| *zone != "UTC") {
            Some(zone) => settings.insert(ZONE_SETTING.to_owned(), zone.clone()),
            None => settings.remove(ZONE_SETTING),
        };
        if settings != **self.0.settings.borrow() {
            self.0.settings.replace(Rc::new(settings));
            self.0.recent_plan.take();
        }
    }

    pub fn reset_settings(&self) {
        self.set_settings(Overrides::new());
    }

    /// Finds the types of the parameters and the results of one statement, without running it.
    pub async fn prepare(&self, text: &str, types: &[Option<PgType>]) -> Result<Rc<Statement>, Failure> {
        crate::boxed(describe::prepare(self, text, types)).await
    }

    /// Frees the plan that [`Self::prepare`] keeps for an immediate execution.
    pub fn discard_recent_plan(&self) {
        self.0.recent_plan.take();
    }

    /// Ignores errors that an earlier statement could remedy, such as a missing type.
    pub async fn check_syntax(&self, text: &str) -> Result<(), Failure> {
        self.0.meter.measure(crate::boxed(describe::check_syntax(self, text))).await
    }

    /// The statement starts with the first call of [`Execution::next`].
    pub fn execute(&self, statement: &Rc<Statement>, values: Vec<Value>) -> Execution {
        Execution::new(self.clone(), statement.clone(), values)
    }

    /// Writes rows, even if the future is dropped.
    pub async fn commit(&self, writes: Vec<PendingWrites>) -> Result<(), Failure> {
        if writes.is_empty() {
            return Ok(());
        }
        let connection = self.clone();
        let task = tokio::task::spawn_local(async move {
            let pipelines = &connection.0.pipelines;
            pipelines.metadata_sync.catch_up(&pipelines.server).await;
            writes.iter().try_for_each(|it| connection.authorizer().check_write(&it.topic))?;
            values::commit(pipelines, writes).await
        });
        task.await.map_err(|error| Failure::new(ErrorKind::Internal, error.to_string()))?
    }

    /// A topic that a statement reads, and that these writes would change, also through pipelines.
    pub fn affected_relation(&self, statement: &Statement, writes: &[PendingWrites]) -> Option<String> {
        if writes.is_empty() || !matches!(statement.kind, Kind::Query | Kind::Continuous) {
            return None;
        }
        let image = self.0.pipelines.server.image();
        let (lineage, catalog) = (Lineage::of_results(&image), self.0.pipelines.catalog(&image));
        let is_affected = |topic| {
            let upstream = lineage.upstream([topic]).into_iter();
            let inputs =
                upstream.filter_map(|it| catalog.by_number(it)?.statement.topics.as_ref()).flat_map(|it| it.inputs());
            inputs.chain([topic]).any(|input| writes.iter().any(|it| it.topic_id == input))
        };
        // The definitions may have been replaced since the statement was prepared.
        let names = statement.parsed.iter().flat_map(|it| it.kind.source_names());
        let current = names
            .filter_map(|name| catalog.definitions.find(name))
            .flat_map(|it| leat_sql_catalog::view_topics(it).into_iter().chain([it.topic.as_str()]));
        let mut topics = statement.topics.iter().map(String::as_str).chain(current);
        topics.find(|name| image.topic(name).is_some_and(|it| is_affected(it.id))).map(str::to_owned)
    }

    fn authorizer(&self) -> SqlAuthorizer<'_> {
        SqlAuthorizer { server: &self.0.pipelines.server, session: &self.0.session }
    }

    fn channel(&self) -> (EventSender, mpsc::Receiver<Event>) {
        let (sender, events) = mpsc::channel(BUFFERED_EVENTS_MAX);
        let mut out = EventSender::new(sender, self.0.meter.clone());
        out.client = Some(self.client());
        out.port_dialect = (!self.0.confirms_dialect.get()).then_some(Dialect::Postgres);
        (out, events)
    }
}
