//! Keeps the plan of a lookup by key, from the second execution of its statement on.
//!
//! The plan and its authorization hold while the metadata, the configuration and the session's
//! settings are the same objects. It runs within the connection's task, and is not listed as a query,
//! so it gives up if it has to wait.

use std::cell::Cell;
use std::fmt;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use leat_admin::Meter;
use leat_config::{Config, Overrides};
use leat_metadata::Image;
use leat_metadata::quota::QuotaType;
use leat_planner::compile::{self, Action, ClientInfo, Compiled};
use leat_planner::notice::Notice;
use leat_protocol::Uuid;
use leat_sql_catalog::{Lineage, audit_entry};
use leat_sql_runtime::account::Account;
use leat_values::value::Value;
use tokio::sync::mpsc;

use super::{Columns, Connection, Output, Statement, rows};
use crate::event_sender::consumed_bytes;
use crate::prepare::PreparedStatement;
use crate::pull::Lookup;
use crate::upstream::Upstream;
use crate::{Event, boxed, infer, progress, query, reader_schemas, running_queries, warnings};

/// After this time, the statement runs as a query that `TERMINATE` and a revocation can stop.
const TIMEOUT: Duration = Duration::from_millis(250);

/// How long the notices about the pipelines upstream are reused while those have no new input.
const STATUS_AGE_MAX: Duration = Duration::from_secs(1);

/// A statement's place for its plan. It is empty while an execution has the plan.
#[derive(Default)]
pub(super) struct PlanCache {
    has_run: Cell<bool>,
    entry: Cell<Option<(Version, Option<Box<Plan>>)>>,
}

impl fmt::Debug for PlanCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PlanCache").finish_non_exhaustive()
    }
}

/// All that planning and authorization depend on.
struct Version {
    image: Weak<Image>,
    config: Weak<Config>,
    client: Weak<ClientInfo>,
    settings: std::rc::Weak<Overrides>,
    row_counts: Vec<Value>,
}

impl Version {
    fn of(connection: &Connection, statement: &Statement, values: &[Value]) -> Version {
        let server = &connection.0.pipelines.server;
        Version {
            image: Arc::downgrade(&server.image()),
            config: Arc::downgrade(&server.config()),
            client: Arc::downgrade(&connection.client()),
            settings: Rc::downgrade(&connection.0.settings.borrow()),
            row_counts: statement.parsed[0].parameters.row_counts.iter().map(|index| values[*index].clone()).collect(),
        }
    }

    fn is(&self, other: &Version) -> bool {
        self.image.ptr_eq(&other.image)
            && self.config.ptr_eq(&other.config)
            && self.client.ptr_eq(&other.client)
            && self.settings.ptr_eq(&other.settings)
            && self.row_counts == other.row_counts
    }
}

/// The result, or else the values for a run as an ordinary query.
type Outcome = Result<(Columns, Vec<Output>), Vec<Value>>;

/// An execution with the cached plan.
pub(super) struct Attempt(pub(super) Pin<Box<dyn Future<Output = Outcome>>>);

impl fmt::Debug for Attempt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Attempt")
    }
}

impl Attempt {
    pub(super) fn start(
        connection: &Connection,
        statement: &Rc<Statement>,
        values: Vec<Value>,
    ) -> Result<Attempt, Vec<Value>> {
        if !statement.is_pull || values.len() != statement.parameters.len() || !statement.lookup.has_run.replace(true) {
            return Err(values);
        }
        let (connection, statement) = (connection.clone(), statement.clone());
        Ok(Attempt(Box::pin(async move {
            let meter = &connection.0.meter;
            meter.wait_for_time().await;
            let attempt = std::pin::pin!(run(&connection, &statement, &values));
            let Ok(Some((columns, outputs))) = tokio::time::timeout(TIMEOUT, meter.measure(attempt)).await else {
                return Err(values.clone());
            };
            throttle(meter, &outputs).await;
            Ok((columns, outputs))
        })))
    }
}

async fn throttle(meter: &Meter, outputs: &[Output]) {
    let bytes = |output: &Output| if let Output::Row(row) = output { consumed_bytes(row) } else { 0 };
    let time = meter.charge_bytes(QuotaType::BytesOut, || outputs.iter().map(bytes).sum());
    if !time.is_zero() {
        tokio::time::sleep(time).await;
    }
}

async fn run(connection: &Connection, statement: &Statement, values: &[Value]) -> Option<(Columns, Vec<Output>)> {
    let pipelines = &connection.0.pipelines;
    if connection.0.session.is_expired() || !pipelines.metadata_sync.catch_up(&pipelines.server).await {
        return None;
    }
    let version = Version::of(connection, statement, values);
    let mut plan = match statement.lookup.entry.take() {
        Some((planned, plan)) if planned.is(&version) => plan,
        _ => boxed(Plan::new(connection, statement, values)).await,
    };
    let result = match &mut plan {
        Some(plan) => plan.run(connection, values).await.map(|outputs| (plan.columns.clone(), outputs)),
        None => None,
    };
    statement.lookup.entry.set(Some((version, plan)));
    result
}

struct Plan {
    lookup: Lookup,
    /// The statement and its topics, for the audit log.
    audit: (&'static str, Vec<String>),
    columns: Columns,
    settings: Overrides,
    notices: Vec<Notice>,
    account: Arc<Account>,
    wait: Duration,
    /// With `wait`: the topics that the pipelines upstream read, and their numbers of partitions.
    inputs: Vec<(Uuid, i32)>,
    status: Option<Status>,
}

/// The outcome of the last wait for the pipelines upstream.
struct Status {
    /// The sum of the inputs' end offsets before the wait.
    input_end: i64,
    at: Instant,
    notices: Vec<Notice>,
}

impl Plan {
    async fn new(connection: &Connection, statement: &Statement, values: &[Value]) -> Option<Box<Plan>> {
        let (pipelines, authorizer) = (&*connection.0.pipelines, &connection.authorizer());
        let (server, generic, (out, events)) =
            (&pipelines.server, statement.generic(pipelines, values)?, connection.channel());
        authorizer.check_script(&statement.parsed).ok()?;
        let (image, session_settings) = (server.image(), connection.settings());
        let (all, cx) = (
            pipelines.catalog(&image),
            infer::Context { authorizer, settings: &session_settings, out: &out, pipelines },
        );
        let PreparedStatement { mut settings, catalog, rules_notice, .. } =
            boxed(crate::prepare(cx, authorizer.filter_catalog(all.clone()), &generic, None, false)).await.ok()?;
        // This session has no current time, so a plan that would contain it fails.
        let session = compile::Session::from_settings(settings.clone());
        let Compiled { mut action, mut notices } = compile::compile(&generic, &catalog.definitions, &session).ok()?;
        if catalog.definitions.system().is_some() || !authorizer.allows(&catalog, &action) {
            return None;
        }
        infer::report_hidden_topics(cx, &catalog, &generic, &action).await.ok()?;
        reader_schemas::choose(server, &catalog, &mut action, &mut settings);
        notices.extend(rules_notice.into_iter().chain(warnings::of_query(server, &action)));
        notices.extend(received_notices(events)?);
        let audit = audit_entry(&action).map(|(kind, names)| (kind, names.into_iter().map(str::to_owned).collect()))?;
        let Action::Pull(pull) = action else { return None };
        // The columns of an undeclared topic change with its records.
        all.definitions.get(&pull.table.name).filter(|it| all.inferred_entry(it).is_none())?;
        let (columns, wait) = (Columns::from(pull.encoder().columns), Duration::from_millis(session.wait_ms()));
        if !rows::are_alike(statement.columns()?, &columns) {
            return None;
        }
        let upstream = Lineage::of_results(&image).upstream([image.topic(&pull.table.topic)?.id]);
        let topics = upstream.into_iter().filter_map(|number| all.by_number(number)?.statement.topics.as_ref());
        let inputs = topics.flat_map(|topics| topics.inputs()).filter(|_| !wait.is_zero());
        let inputs = inputs.filter_map(|id| Some((id, image.topic_by_id(id)?.partition_count()))).collect();
        let (lookup, account) = (Lookup::new(pipelines, *pull)?, pipelines.memory.script());
        Some(Box::new(Plan { lookup, audit, columns, settings, notices, account, wait, inputs, status: None }))
    }

    async fn run(&mut self, connection: &Connection, values: &[Value]) -> Option<Vec<Output>> {
        let pipelines = &*connection.0.pipelines;
        let (range, at, mut input_end) = (self.lookup.bind(pipelines, values)?, Instant::now(), 0_i64);
        for (topic, partitions) in &self.inputs {
            let ends = progress::end_offsets(&pipelines.server, *topic, 0..*partitions, at).await.ok()?;
            input_end = ends.iter().fold(input_end, |sum, (_, end)| sum.wrapping_add(*end));
        }
        if self.status.as_ref().is_none_or(|it| it.input_end != input_end || at - it.at > STATUS_AGE_MAX) {
            let notices = boxed(self.wait_for_upstream(connection)).await?;
            self.status = Some(Status { input_end, at, notices });
        }
        if self.account.check().is_err() {
            self.account = pipelines.memory.script();
        }
        let cpu_time = self.account.cpu_time();
        let rows = self.lookup.rows(pipelines, &self.account, &range).await;
        connection.0.meter.charge_time(self.account.cpu_time() - cpu_time);
        let ((rows, notice), names) = (rows?, Vec::from_iter(self.audit.1.iter().map(String::as_str)));
        pipelines.server.audit.statement(connection.0.session.caller().client(), self.audit.0, &names);
        let notices =
            self.notices.iter().chain(&self.status.as_ref()?.notices).cloned().chain(notice).map(Output::Notice);
        Some(notices.chain([Output::Started]).chain(rows.into_iter().map(Output::Row)).collect())
    }

    async fn wait_for_upstream(&self, connection: &Connection) -> Option<Vec<Notice>> {
        let (pipelines, pull, (out, events)) = (&*connection.0.pipelines, &self.lookup.pull, connection.channel());
        let (action, topics) = (Action::Pull(Box::new(pull.clone())), std::slice::from_ref(&pull.table.topic));
        let catalog = connection.authorizer().filter_catalog(pipelines.catalog(&pipelines.server.image()));
        let cx = query::Context { pipelines, account: &self.account, out: &out };
        let wait = running_queries::wait_for_results(cx, &action, topics, self.wait);
        Upstream::of(pipelines, &catalog, &action, &self.settings, false).report_with(wait, &out).await.ok()?;
        received_notices(events)
    }
}

/// `None` if there is another event, which a cached plan would not repeat.
fn received_notices(mut events: mpsc::Receiver<Event>) -> Option<Vec<Notice>> {
    let events = std::iter::from_fn(|| events.try_recv().ok());
    events.map(|event| if let Event::Notice(notice) = event { Some(notice) } else { None }).collect()
}
