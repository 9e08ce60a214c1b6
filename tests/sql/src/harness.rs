//! The in-memory catalog, and the execution of statements against it.

use std::collections::BTreeMap;
use std::sync::Arc;

use leat_metadata::PipelineTopicIds;
use leat_pipeline::operator::{Backend, Pipeline};
use leat_plan::PhysicalPlan;
use leat_plan::graph::{Graph, Limits};
use leat_planner::compile::edition::ENGINE_SETTING;
use leat_planner::compile::{
    Action, Catalog, Compiled, Definition, MATERIALIZED_SETTING, NewRecord, Resolution, ResultType, Session,
};
use leat_planner::{optimize, sql};
use leat_protocol::Uuid;
use serde_json::Value as Json;

use crate::registry::MemoryRegistry;
use crate::run::RunningPipeline;
use crate::schedule::Schedule;
use crate::topic::{Record, Topic};

/// The memory for the state of one graph. It is small, so that modest inputs reach sorted runs.
const STATE_MEMORY_BYTES: u64 = 1 << 20;

/// The limit of a broker with 128 MiB.
const LINEAR_ENTRY_BYTES_MAX: usize = 16 << 20;

/// The result of a statement.
#[derive(Debug, Clone, PartialEq)]
pub enum StatementResult {
    /// The statement completed and returned no rows.
    Done,
    /// The rows of a query.
    Rows {
        /// The names of the columns.
        columns: Vec<String>,
        /// Their types.
        types: Vec<ResultType>,
        /// A value for each column.
        rows: Vec<Vec<Json>>,
    },
}

impl StatementResult {
    pub(crate) fn rows(
        columns: impl IntoIterator<Item = (String, ResultType)>,
        rows: Vec<Vec<Json>>,
    ) -> StatementResult {
        let (columns, types) = columns.into_iter().unzip();
        StatementResult::Rows { columns, types, rows }
    }
}

/// An in-memory SQL engine with its streams, tables, pipelines and topics.
#[derive(Debug, Default)]
pub struct Harness {
    pub(crate) catalog: Catalog,
    pub(crate) session: Session,
    pub(crate) registry: Arc<MemoryRegistry>,
    pub(crate) topics: BTreeMap<String, Topic>,
    pub(crate) running: Vec<RunningPipeline>,
    pub(crate) wall_ms: i64,
    last_id: u64,
    /// The views that have no pipeline yet, with the sessions that defined them.
    views: BTreeMap<String, (sql::Statement, Session)>,
    pub(crate) schedule: Option<Schedule>,
    /// The limits that are stored with the graphs of pipelines.
    pub(crate) limits: Limits,
    /// Pipelines run as those from before feature level 6 do.
    pub(crate) lacks_cuts: bool,
    /// Number of rows after which a source flushes its changes.
    pub flush_rows: u64,
    /// Notices from the compiler, and about rows that were late for a query.
    pub notices: Vec<String>,
}

impl Harness {
    /// Creates an empty harness that flushes after every row. The wall clock starts at `wall_ms`.
    pub fn new(wall_ms: i64) -> Harness {
        Harness { wall_ms, session: Session::latest(), flush_rows: 1, ..Harness::default() }
    }

    /// Makes a seed decide how records are batched, how stages interleave, and when they flush and
    /// restart from a snapshot, and whether pipelines have cuts. Final results must not depend on it.
    #[must_use]
    pub fn with_seed(self, seed: u64) -> Harness {
        Harness { schedule: Some(Schedule(seed)), lacks_cuts: self.lacks_cuts || seed % 3 == 1, ..self }
    }

    /// Plans statements as earlier releases did, with the linear engine where they used it.
    #[must_use]
    pub fn with_released_plans(mut self) -> Harness {
        self.session.set(ENGINE_SETTING, None);
        self.lacks_cuts = true;
        self
    }

    /// Starts the pipeline of a view that has none, as a client's request for its topic does.
    ///
    /// # Errors
    /// Fails if the view cannot have a topic, or if its pipeline stops.
    pub fn request_topic(&mut self, topic: &str) -> Result<(), String> {
        let Some((mut statement, mut session)) = self.views.remove(topic) else { return Ok(()) };
        if let sql::StatementKind::CreateAs(create) = &mut statement.kind {
            (create.or_replace, create.if_not_exists) = (true, false);
        }
        session.set(MATERIALIZED_SETTING, Some("true"));
        match self.compile_and_register(&statement, &session)?.action {
            Action::Create { plan, definition, .. } => self.create_with_pipeline(plan, &definition),
            other => Err(format!("the view {topic} compiles to {other:?}")),
        }
    }

    pub(crate) fn backend(&self) -> Arc<Backend> {
        Backend::in_memory(STATE_MEMORY_BYTES)
    }

    /// Creates a topic if it does not exist.
    pub fn ensure_topic(&mut self, name: &str, partitions: i32) {
        self.last_id += 1;
        let id = Uuid::from_u128(u128::from(self.last_id));
        self.topics.entry(name.to_owned()).or_insert_with(|| Topic::new(id, partitions));
    }

    /// The names of all topics, sorted.
    pub fn topic_names(&self) -> impl Iterator<Item = &str> {
        self.topics.keys().map(String::as_str)
    }

    /// The records of a topic, in arrival order.
    pub fn records(&self, topic: &str) -> &[Record] {
        self.topics.get(topic).map_or(&[], |topic| &topic.records)
    }

    /// The streams and tables.
    pub fn definitions(&self) -> impl Iterator<Item = &Definition> {
        self.catalog.iter()
    }

    /// Appends a record to a topic, and runs the pipelines until they are idle.
    ///
    /// # Errors
    /// Fails if a pipeline stops, or if there is no such partition.
    pub fn produce(&mut self, topic: &str, record: Record) -> Result<(), String> {
        self.produce_all(topic, [record])
    }

    /// Appends records to a topic, and then runs the pipelines until they are idle.
    ///
    /// # Errors
    /// Fails like [`Harness::produce`].
    pub fn produce_all(&mut self, topic: &str, records: impl IntoIterator<Item = Record>) -> Result<(), String> {
        self.ensure_topic(topic, 1);
        if let Some(topic) = self.topics.get_mut(topic) {
            let mut batches: BTreeMap<usize, Vec<Record>> = BTreeMap::new();
            for record in records {
                let batch = batches.entry(topic.partition_of(&record)?).or_default();
                batch.push(record);
                if self.schedule.as_mut().is_none_or(|schedule| schedule.one_in(4)) {
                    topic.append(std::mem::take(batch), -1)?;
                }
            }
            batches.into_values().try_for_each(|batch| topic.append(batch, -1))?;
        }
        self.settle()
    }

    /// Runs statements in order.
    ///
    /// # Errors
    /// Returns the error of the first statement that fails.
    pub fn run(&mut self, text: &str) -> Result<Vec<StatementResult>, String> {
        let parsed = sql::parse_with(text, self.catalog.types()).map_err(|error| error.to_string())?;
        parsed.iter().map(|statement| self.execute_statement(statement)).collect()
    }

    fn execute_statement(&mut self, statement: &sql::Statement) -> Result<StatementResult, String> {
        let session = self.session.with_functions(statement, &self.catalog);
        let Compiled { action, notices } = self.compile_and_register(statement, &session)?;
        self.notices.extend(notices.iter().map(ToString::to_string));
        match action {
            Action::Set { name, value } => self.session.set(&name, value.as_deref()),
            Action::Function(action) => self.catalog.functions.apply(&action),
            Action::DefineType { name, data_type, .. } => self.catalog.put_type(name, data_type),
            Action::Define { already_exists: true, .. }
            | Action::DefineView { already_exists: true, .. }
            | Action::Create { already_exists: true, .. } => {}
            Action::DefineView { definition, .. } => {
                self.views.insert(definition.name.clone(), (statement.clone(), session));
                self.catalog.put(definition);
            }
            Action::Define { definition, .. } => {
                self.request_topic(&definition.topic)?;
                self.ensure_topic(&definition.topic, definition.partitions.unwrap_or(1));
                self.catalog.put(stored_definition(definition));
            }
            Action::Create { plan, definition, upstream_join, .. } => {
                if let Some(upstream_join) = upstream_join {
                    let (first, intermediate) = *upstream_join;
                    self.create_with_pipeline(first, &intermediate)?;
                }
                self.create_with_pipeline(plan, &definition)?;
            }
            Action::Insert { plan, into, .. } => {
                let mut names = (1..).map(|number| format!("INSERT_{into}_{number}"));
                let name = names.find(|name| self.running.iter().all(|running| running.pipeline.name != *name));
                self.start_pipeline(&name.unwrap_or_default(), plan)?;
            }
            Action::Show(sql::Show::Pipelines | sql::Show::Queries) => return Ok(self.show_pipelines()),
            Action::InsertValues { topic, partitions, records } => {
                self.ensure_topic(&topic, partitions.unwrap_or(1));
                for NewRecord { key, value, timestamp } in
                    records.encode(&self.schemas()).map_err(|error| error.to_string())?
                {
                    let timestamp = timestamp.unwrap_or(self.wall_ms);
                    self.produce(&topic, Record { key, value, timestamp, ..Record::default() })?;
                }
            }
            Action::Query(_) | Action::Pull(_) => return self.run_query(action),
            Action::AssertRow(assertion) => {
                let result = self.run_query(assertion.query.clone())?;
                let has_row =
                    matches!(result, StatementResult::Rows { rows, .. } if rows.contains(&assertion.expected_row));
                if has_row == assertion.expect_absent {
                    return Err(assertion.failure_message());
                }
            }
            Action::Row { columns, values } => {
                let row = columns.iter().zip(&values).map(|((_, column), value)| column.to_json(value, None)).collect();
                return Ok(StatementResult::rows(columns, vec![row]));
            }
            Action::Terminate(name) => {
                self.running.retain(|running| name.as_ref().is_some_and(|name| running.pipeline.name != *name));
            }
            Action::Drop { name, delete_topic, .. } => {
                self.views.remove(&name);
                self.running.retain(|running| running.pipeline.name != name);
                let dropped = self.catalog.iter().find(|definition| definition.name == name && delete_topic);
                if let Some(topic) = dropped.map(|definition| definition.topic.clone()) {
                    let prefix = format!("{topic}-");
                    self.topics.retain(|other, _| *other != topic && !other.starts_with(&prefix));
                }
                self.catalog.remove(&name);
            }
            Action::Advance { topic, to_ms, .. } => {
                self.advance(&topic, to_ms);
                self.settle()?;
            }
            other => return Err(format!("a broker is needed for {other:?}")),
        }
        Ok(StatementResult::Done)
    }

    fn create_with_pipeline(&mut self, plan: PhysicalPlan, definition: &Definition) -> Result<(), String> {
        self.views.remove(&definition.name);
        self.start_pipeline(&definition.name, plan)?;
        self.catalog.put(stored_definition(definition.clone()));
        Ok(())
    }

    /// Starts a pipeline, and returns its number.
    fn start_pipeline(&mut self, name: &str, plan: PhysicalPlan) -> Result<u64, String> {
        let plan = as_stored(plan, self.limits, !self.lacks_cuts)?;
        plan.sources().try_for_each(|source| self.request_topic(&source.topic))?;
        self.catalog.put_counts(name);
        let output = plan.output();
        let source_partitions = self.partition_count(&plan.source().topic)?;
        let output_partitions = output.partitions.unwrap_or(source_partitions);
        self.ensure_topic(&output.topic, output_partitions);
        let output_partitions = self.partition_count(&output.topic)?;
        let [partials, late, rejected] =
            ["partials", "late", "rejected"].map(|suffix| format!("{}-{suffix}", output.topic));
        self.last_id += 1;
        let number = self.last_id;
        // Several pipelines may write to one topic. Each has a separate partials topic.
        let partials = format!("{partials}-{number}");
        self.ensure_topic(&partials, plan.internal_partitions(output_partitions).max(1));
        self.ensure_topic(&late, source_partitions);
        self.ensure_topic(&rejected, source_partitions);
        let others: Vec<&str> = plan.sources().skip(1).map(|source| source.topic.as_str()).collect();
        let (table, further) =
            if plan.graph().is_some() { (None, others) } else { (others.first().copied(), Vec::new()) };
        let table_partitions = table.map_or(Ok(0), |table| self.partition_count(table))?;
        let further_partitions = further.iter().map(|topic| self.partition_count(topic)).collect::<Result<_, _>>()?;
        let id = |name: &str| self.topics.get(name).map_or(Uuid::from_u128(0), |topic| topic.id);
        let topics = PipelineTopicIds {
            source: id(&plan.source().topic),
            output: id(&output.topic),
            partials: plan.is_shuffled().then(|| id(&partials)),
            late: Some(id(&late)),
            rejected: Some(id(&rejected)),
            table: table.map(id),
            further_sources: further.into_iter().map(id).collect(),
        };
        let pipeline = Pipeline {
            number,
            name: name.to_owned(),
            plan: plan.clone(),
            earlier_plans: Vec::new(),
            declarations: Vec::new(),
            topics,
            source_partitions,
            table_partitions,
            further_partitions,
            output_partitions,
            side_partitions: source_partitions,
            created_ms: self.wall_ms,
            paused: false,
            savepoint: 0,
            lineage: Vec::new(),
            flush_rows: self.flush_rows,
            scalar_json: crate::scalar_json(),
            linear: &leat_linear::Engine,
            linear_entry_bytes_max: LINEAR_ENTRY_BYTES_MAX,
            backend: self.backend(),
            schemas: self.schemas(),
        };
        self.start_stages(Arc::new(pipeline))?;
        self.settle()?;
        Ok(number)
    }

    fn partition_count(&self, topic: &str) -> Result<i32, String> {
        let topic = self.topics.get(topic).ok_or_else(|| format!("there is no topic '{topic}'"))?;
        i32::try_from(topic.logs.len()).map_err(|error| error.to_string())
    }
}

/// The plan that brokers run: a graph is read back from its stored form, which must not change it.
fn as_stored(plan: PhysicalPlan, limits: Limits, allows_cuts: bool) -> Result<PhysicalPlan, String> {
    let Some(graph) = plan.graph() else { return Ok(plan) };
    // With any number of partitions, so that all cases cover the sequencer.
    let has_cuts = allows_cuts && (graph.needs_cuts() || graph.needs_sequencer_for_progress(i32::MAX, i32::MAX));
    let graph = Graph { limits, has_cuts, ..Graph::clone(graph) };
    let stored =
        optimize::encode(&graph).and_then(|bytes| optimize::decode(&bytes)).map_err(|error| error.to_string())?;
    if stored != graph {
        return Err(format!("the stored plan differs: {stored:?}, not {graph:?}"));
    }
    Ok(stored.into())
}

/// The definition that brokers use: unless it is a view, it is read back from its stored form. A
/// failure panics, so that no case can take it for an expected error.
fn stored_definition(definition: Definition) -> Definition {
    if definition.view.is_some() {
        return definition;
    }
    let resolution = Resolution { definition: Some(definition), ..Resolution::default() };
    let stored = resolution.encode().and_then(|bytes| Resolution::decode(&bytes).ok()?.definition);
    stored.unwrap_or_else(|| panic!("the stored form changes {resolution:?}"))
}
