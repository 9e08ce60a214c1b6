//! The pipeline thread: starts and stops tasks to match the metadata, and does their I/O. Their
//! operators run on the scheduler.

use std::cell::Cell;
use std::collections::HashMap;
use std::rc::Rc;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use leat_formats::schema::Schemas;
use leat_metadata::Image;
use leat_pipeline::operator::{OperatorId, Pipeline, Role};
use leat_protocol::Uuid;
use leat_sql_catalog::{Catalog, CatalogEntry, missing_permission};
use leat_state::Backend;
use leat_storage::GroupId;
use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};
use tokio::task::{self, LocalSet};

use super::account::MemoryPool;
use super::inputs;
use super::metadata_sync::MetadataSync;
use super::quarantine::{self, Quarantine};
use super::query::Queries;
use super::registry::PipelineRegistry;
use super::retention_holds::RetentionHolds;
use super::run_files::RunDirectory;
use super::scheduler::{Scheduler, Worker};
use super::status::StatusBoard;
use super::task::Task;
use super::usage::Usage;
use super::watermark_routes::WatermarkRoutes;
use super::writer::Writer;
use leat_node::server::Server;

/// This node's pipeline state that is shared with other threads.
#[derive(Debug)]
pub struct Pipelines {
    pub server: Arc<Server>,
    pub(crate) status_board: Arc<StatusBoard>,
    pub(crate) queries: Queries,
    /// Holds the state of all graphs on this node: of pipelines and of queries.
    pub backend: Arc<Backend>,
    /// The memory of all pipelines and queries, and their accounts.
    pub memory: Arc<MemoryPool>,
    /// Runs the operators of pipelines and queries.
    pub scheduler: Arc<Scheduler>,
    /// The registered schemas that this node has.
    pub schemas: Schemas,
    /// Each statement that migrates a pipeline holds this for reading.
    pub migrations: tokio::sync::RwLock<()>,
    pub connectors: crate::connectors::Connectors,
    pub gates: crate::boundary::Gates,
    pub metadata_sync: MetadataSync,
    pub writer: Writer,
    pub inferred_columns: crate::inferred_columns::InferredColumns,
    pub sample_cache: Arc<crate::sample_cache::SampleCache>,
    /// By the numbers of their pipelines.
    pub upgrade_checks: Mutex<std::collections::BTreeMap<u64, crate::UpgradeCheck>>,
    pub(crate) holds: Arc<RetentionHolds>,
    /// The catalog that was compiled last, and the image that it came from.
    catalog: Mutex<Option<(Arc<Image>, Arc<Catalog>)>>,
}

/// How often the memory limit is divided between linear stages and graphs.
const REBALANCE_INTERVAL: Duration = Duration::from_secs(1);

impl Pipelines {
    pub fn new(server: Arc<Server>) -> Arc<Pipelines> {
        let holds = Arc::new(RetentionHolds::new(&server));
        server.add_hold(holds.clone());
        let files = RunDirectory::new(server.clone());
        let config = server.config();
        let (memory_bytes, state_bytes) = (config.leat_memory_bytes, config.leat_pipeline_memory_bytes);
        let backend = Backend::new(Box::new(files), state_bytes);
        Arc::new_cyclic(|pipelines| Pipelines {
            catalog: Mutex::default(),
            migrations: tokio::sync::RwLock::default(),
            metadata_sync: MetadataSync::default(),
            writer: Writer::new(pipelines.clone()),
            connectors: Default::default(),
            gates: Default::default(),
            inferred_columns: Default::default(),
            sample_cache: Arc::default(),
            holds,
            scheduler: Scheduler::new(std::thread::available_parallelism().map_or(1, usize::from)),
            schemas: super::registry::schemas_of(&server),
            memory: MemoryPool::new(memory_bytes, backend.clone(), state_bytes),
            backend,
            server,
            status_board: Arc::default(),
            upgrade_checks: Mutex::default(),
            queries: Queries::default(),
        })
    }

    /// The bytes that the pipeline or savepoint with this number keeps retention and compaction from
    /// freeing, in the partitions that this broker leads.
    pub fn held_bytes(&self, number: u64) -> u64 {
        self.holds.held_bytes(&self.server, number)
    }

    /// The compiled statements of an image. They are compiled again only after they have changed.
    pub fn catalog(&self, image: &Arc<Image>) -> Arc<Catalog> {
        let cached = self.catalog.lock().clone();
        if cached.as_ref().is_none_or(|(source, _)| !source.has_same_statements(image)) {
            self.memory.charge_plans(image);
        }
        let catalog = match cached {
            Some((source, catalog)) if source.has_same_statements(image) => catalog,
            Some((_, catalog)) => Arc::new(quarantine::compile(&catalog, image)),
            None => Arc::new(quarantine::compile(&Catalog::new(quarantine::planner_crashes(&self.server)), image)),
        };
        *self.catalog.lock() = Some((image.clone(), catalog.clone()));
        catalog
    }

    /// The definitions that shadow topics; `None` if that is not known yet. It compiles nothing.
    pub fn shadows(&self) -> Option<Vec<leat_sql_catalog::shadows::Shadow>> {
        let image = self.server.image();
        let is_known = self.catalog.lock().is_some() || image.statements().all(|it| it.creator.is_none());
        is_known.then(|| self.last_catalog().shadows(&self.server.config(), &image))
    }

    /// The catalog that was compiled last, for threads whose stack is too small to compile.
    pub(crate) fn last_catalog(&self) -> Arc<Catalog> {
        self.catalog.lock().as_ref().map(|(_, catalog)| catalog.clone()).unwrap_or_default()
    }
}

/// Starts the pipeline thread, which exits when `stop` becomes true.
pub fn start(pipelines: &Arc<Pipelines>, mut stop: watch::Receiver<bool>) -> std::io::Result<JoinHandle<()>> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build()?;
    leat_storage::quarantine::abort::install_handler()?;
    let (pipelines, scheduler_threads) = (pipelines.clone(), pipelines.scheduler.start()?);
    let quarantine = Arc::new(Quarantine::load(pipelines.clone()));
    let (keep_watching, watcher) = start_watcher(quarantine.clone())?;
    std::thread::Builder::new().name("leat-pipelines".into()).stack_size(crate::PLANNER_STACK_BYTES).spawn(move || {
        LocalSet::new().block_on(&runtime, async move {
            let (running, last_entry_times) = (HashMap::new(), HashMap::new());
            let server = pipelines.server.clone();
            let tasks = Tasks {
                pipelines: pipelines.clone(),
                server,
                status_board: pipelines.status_board.clone(),
                running,
                last_entry_times,
                quarantine,
                usage: Rc::default(),
                routes: watch::Sender::default(),
            };
            tokio::select! {
                () = tasks.run() => {}
                () = crate::supervisor::run(&pipelines) => {}
                () = crate::connectors::keys::replicate(&pipelines) => {}
                _ = stop.wait_for(|stop| *stop) => {}
            }
        });
        drop((scheduler_threads, keep_watching));
        let _ = watcher.join();
    })
}

/// Runs the quarantine until the sender is dropped. It has a thread of its own, because the pipeline
/// thread compiles statements, which can take long or abort.
fn start_watcher(quarantine: Arc<Quarantine>) -> std::io::Result<(oneshot::Sender<()>, JoinHandle<()>)> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build()?;
    let (sender, dropped) = oneshot::channel::<()>();
    let thread = std::thread::Builder::new().name("leat-quarantine".into()).spawn(move || {
        LocalSet::new().block_on(&runtime, async move {
            tokio::select! {
                _ = quarantine.run() => {}
                _ = dropped => {}
            }
        });
    })?;
    Ok((sender, thread))
}

/// The tasks of this node.
struct Tasks {
    pipelines: Arc<Pipelines>,
    server: Arc<Server>,
    status_board: Arc<StatusBoard>,
    running: HashMap<OperatorId, RunningTask>,
    /// When each partition's last entry was written, and when a pipeline upstream of it was last behind;
    /// shared by all tasks that commit ticks to the partition.
    last_entry_times: HashMap<GroupId, [Rc<Cell<Instant>>; 2]>,
    quarantine: Arc<Quarantine>,
    usage: Rc<Usage>,
    routes: watch::Sender<WatermarkRoutes>,
}

/// A task's handle, and the pipeline state that it was started with. The task is restarted when
/// that state changes.
struct RunningTask {
    task: task::JoinHandle<()>,
    /// Changes if the partition moves away and back.
    replica_id: u64,
    paused: bool,
    generation: u32,
    restarts: u64,
    denial: Option<Arc<str>>,
}

impl Tasks {
    /// Starts and stops tasks on every metadata change.
    async fn run(mut self) {
        let (mut metadata_changes, mut quarantine_changes) = (self.server.applied(), self.quarantine.changes());
        loop {
            // In this order, a change that the image lacks is never marked as seen.
            metadata_changes.mark_unchanged();
            let image = self.server.image();
            if self.server.is_caught_up() {
                let catalog = self.pipelines.catalog(&image);
                // Needed even if the statements are unchanged: partitions are created and deleted
                // with their topics.
                self.reconcile(&image, &catalog);
            }
            loop {
                self.rebalance_memory();
                self.pipelines.scheduler.set_cpu_share(self.server.config().leat_pipeline_cpu_share);
                tokio::select! {
                    changed = metadata_changes.changed() => if changed.is_ok() { break } else { return },
                    _ = quarantine_changes.changed() => break,
                    () = tokio::time::sleep(REBALANCE_INTERVAL), if !self.running.is_empty() => {}
                }
            }
        }
    }

    /// Gives graphs the memory that linear stages do not use, but at least half of the limit.
    fn rebalance_memory(&self) {
        let limit = self.server.config().leat_pipeline_memory_bytes;
        self.pipelines.memory.set_state_bytes(limit - self.usage.linear_memory.bytes().min(limit / 2));
    }

    fn reconcile(&mut self, image: &Image, catalog: &Catalog) {
        let mut desired = HashMap::new();
        let mut pipelines = Vec::new();
        let config = self.server.config();
        let disabled: Option<Arc<str>> = (!config.leat_sql_enable)
            .then(|| format!("SQL is off on broker {} (leat.sql.enable=false)", self.server.node_id).into());
        let restarts_of = |id: OperatorId| catalog.by_number(id.pipeline).map_or(0, |entry| entry.statement.restarts);
        for entry in catalog.pipelines() {
            // A pipeline whose owner lacks a permission is treated as paused until the permission
            // is granted.
            let denial = missing_permission(&config, image, entry).map(|missing| Arc::from(missing.to_string()));
            let denial = denial.or_else(|| self.quarantine.reason(entry.statement.number));
            let denial = denial.or_else(|| disabled.clone());
            let registry = PipelineRegistry::new(&self.server, entry.statement.number);
            let schemas = Schemas::new(registry.clone());
            let Some(pipeline) = self.pipeline_of(image, entry, schemas, denial.is_some()) else { continue };
            for (stage, topic) in inputs(&pipeline.topics) {
                for partition in self.server.partitions.topic(topic).iter().flat_map(|topic| topic.iter().flatten()) {
                    let id = OperatorId { pipeline: pipeline.number, stage, partition: partition.index() };
                    desired.insert(id, (partition.clone(), pipeline.clone(), denial.clone(), registry.clone()));
                }
            }
            pipelines.push(pipeline);
        }
        self.pipelines.queries.remove_unused_indexes(&self.server);
        let is_local = |group: &GroupId| self.server.partitions.get(group.topic_id, group.partition).is_some();
        self.last_entry_times.retain(|group, _| is_local(group));
        self.pipelines.holds.retain_partitions(is_local);
        crate::tick_intervals::update(&self.server, image, &pipelines);
        let routes = WatermarkRoutes::new(&pipelines, &crate::connectors::source_numbers(image));
        if *self.routes.borrow() != routes {
            self.routes.send_replace(routes);
        }
        let board = self.status_board.clone();
        self.running.retain(|id, running| {
            let is_unchanged = desired.get(id).is_some_and(|(partition, pipeline, denial, _)| {
                let is_same = (pipeline.paused, pipeline.generation()) == (running.paused, running.generation);
                is_same
                    && !running.task.is_finished()
                    && partition.replica_id == running.replica_id
                    && *denial == running.denial
                    && restarts_of(*id) == running.restarts
            });
            if !is_unchanged {
                running.task.abort();
                if !image.statements().any(|statement| statement.number == id.pipeline) {
                    // This also interrupts a slice that is building a large value.
                    for account in self.pipelines.memory.accounts_of(id.pipeline) {
                        account.cancel("the pipeline was dropped");
                    }
                }
                // A paused pipeline keeps its last status, since it loads no state.
                if !desired.get(id).is_some_and(|(_, pipeline, ..)| pipeline.paused) {
                    board.remove(*id);
                }
            }
            is_unchanged
        });
        for (id, (partition, pipeline, denial, registry)) in desired {
            if self.running.contains_key(&id) {
                continue;
            }
            let [last_entry_at, awaited_until] = self
                .last_entry_times
                .entry(partition.group)
                .or_insert_with(|| [Instant::now(); 2].map(Cell::new).map(Rc::new));
            let (replica_id, paused, generation) = (partition.replica_id, pipeline.paused, pipeline.generation());
            let task = Task {
                server: self.server.clone(),
                pipelines: self.pipelines.clone(),
                lookup_tables: self.usage.lookups.tables_for(&pipeline, id.stage),
                status_board: self.status_board.clone(),
                role: Role { pipeline, stage: id.stage, partition: id.partition },
                last_entry_at: last_entry_at.clone(),
                awaited_until: awaited_until.clone(),
                worker: Worker {
                    scheduler: self.pipelines.scheduler.clone(),
                    account: self.pipelines.memory.pipeline(id.pipeline),
                },
                quarantine: self.quarantine.clone(),
                usage: self.usage.clone(),
                routes: self.routes.subscribe(),
                partition,
                registry,
                denial: denial.clone(),
            };
            let task = task::spawn_local(task.run());
            self.running
                .insert(id, RunningTask { task, restarts: restarts_of(id), replica_id, paused, generation, denial });
        }
    }

    /// The settings of a pipeline; `None` if it cannot be compiled.
    fn pipeline_of(
        &self,
        image: &Image,
        entry: &CatalogEntry,
        schemas: Schemas,
        is_denied: bool,
    ) -> Option<Arc<Pipeline>> {
        let (topics, plan) = (entry.statement.topics.as_ref()?, entry.plan.clone()?);
        let partition_count = |id: Uuid| image.topic_by_id(id).map_or(0, |topic| topic.partition_count());
        Some(Arc::new(Pipeline {
            number: entry.statement.number,
            name: entry.statement.name.clone(),
            plan,
            earlier_plans: entry.previous_plans.clone(),
            declarations: crate::declarations::of(&entry.statement),
            topics: topics.clone(),
            source_partitions: partition_count(topics.source),
            table_partitions: topics.table.map_or(0, partition_count),
            further_partitions: topics.further_sources.iter().copied().map(partition_count).collect(),
            output_partitions: partition_count(topics.output),
            side_partitions: topics.rejected.or(topics.late).map_or(1, partition_count),
            created_ms: entry.statement.created_ms,
            paused: entry.statement.paused || is_denied,
            savepoint: entry.statement.savepoint,
            lineage: entry.statement.lineage.clone(),
            flush_rows: entry.statement.flush_rows.max(1),
            scalar_json: crate::scalar_json(),
            linear: &leat_linear::Engine,
            linear_entry_bytes_max: usize::try_from(self.pipelines.memory.limit_bytes()).unwrap_or(usize::MAX),
            backend: self.pipelines.backend.clone(),
            schemas,
        }))
    }
}
