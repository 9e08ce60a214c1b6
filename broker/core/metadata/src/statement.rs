//! A stream, a table or a pipeline as stored in the metadata: its text and its topics.

use bytes::Bytes;
use leat_config::Overrides;
use leat_protocol::Uuid;

use super::acl::Caller;
use super::record::{OutputCleanup, PauseCause, PipelineTopics, StatementStored};

/// A stored SQL statement that defines a stream, a table or a pipeline.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Statement {
    /// The name of the stream, table or pipeline.
    pub name: String,
    /// The SQL text as written.
    pub text: String,
    /// The session's settings that it was compiled with.
    pub settings: Overrides,
    /// The stored form of the pipeline's operator graph; empty if it has none.
    pub plan: Bytes,
    /// The stored form of what it defines and depends on; empty if that is compiled from the text.
    pub resolution: Bytes,
    /// The creation time by the proposer's clock, in milliseconds since the Unix epoch.
    pub created_ms: i64,
    /// Its id, which is never reused and also identifies a pipeline.
    pub number: u64,
    /// Statements are compiled in this order. It is the number, or that of the pipeline which this
    /// one has succeeded in a migration.
    pub compile_order: u64,
    /// Whether it is a paused pipeline.
    pub paused: bool,
    /// Why a broker has paused it; `None` if a user has.
    pub pause_reason: Option<String>,
    /// The code of that reason; `None` for a pause from below feature level 6.
    pub pause_cause: Option<PauseCause>,
    /// Whether the sources no longer retain what the pipeline needs. It then stays paused.
    pub is_hold_revoked: bool,
    /// How often `RESUME` has restarted its tasks.
    pub restarts: u64,
    /// The pipeline's topics; `None` if the statement is not a pipeline.
    pub topics: Option<PipelineTopicIds>,
    /// The earlier definitions of a pipeline that was replaced in place, oldest first. Each
    /// definition is a generation; their count is the number of the current one.
    pub previous_generations: Vec<StatementText>,
    /// The number of the savepoint that a pipeline started from; 0 for none.
    pub savepoint: u64,
    /// The numbers of the earlier pipelines that this one has succeeded through savepoints.
    pub lineage: Vec<u64>,
    /// The rows that are still to be deleted from the output. Until then, none of its tasks starts.
    pub cleanup: Option<OutputCleanup>,
    /// It has succeeded a pipeline without that one's state, and its output may still have rows of its lineage.
    pub recomputes: bool,
    /// The number of rows after which a pipeline with EMIT CHANGES emits its changed results.
    pub flush_rows: u64,
    /// The creator. A pipeline runs with its creator's permissions; without a creator, it is
    /// unrestricted.
    pub creator: Option<Caller>,
}

/// A statement's text, and the session's settings that it was compiled with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StatementText {
    pub text: String,
    pub settings: Overrides,
    /// See [`Statement::plan`].
    pub plan: Bytes,
}

/// The maximum size of a stored plan. Every broker keeps the plans of all generations in memory and
/// in each metadata snapshot.
pub const PLAN_BYTES_MAX: usize = 1 << 20;

/// The maximum size of a stored resolution. Only the current generation has one.
pub const RESOLUTION_BYTES_MAX: usize = 1 << 20;

/// The setting that marks a view. Its topic has its name.
pub const VIEW_SETTING: &str = "inlined.view";

/// How often a pipeline can be replaced in place. Every earlier definition (generation) is
/// retained, since replaying a log may still need it.
pub const GENERATIONS_MAX: usize = 32;

/// The topics of a pipeline.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PipelineTopicIds {
    /// The input topic.
    pub source: Uuid,
    /// The output topic.
    pub output: Uuid,
    /// The topic of partial aggregates, if the pipeline has a GROUP BY.
    pub partials: Option<Uuid>,
    /// The topic of late rows, if the pipeline groups by windows.
    pub late: Option<Uuid>,
    /// The topic of records that could not be decoded into a row.
    pub rejected: Option<Uuid>,
    /// The topic of the table that the pipeline joins.
    pub table: Option<Uuid>,
    /// The topics of a graph's scans after the first, in their order. A topic can occur repeatedly.
    pub further_sources: Vec<Uuid>,
}

impl Statement {
    pub(super) fn from_record(record: &StatementStored, number: u64) -> Option<Statement> {
        let settings = record.settings.iter().filter_map(|entry| Some((entry.key.clone(), entry.value.clone()?)));
        let topics = match &record.pipeline {
            None => None,
            Some(topics) => Some(PipelineTopicIds {
                source: Uuid::from_slice(&topics.source).ok()?,
                output: Uuid::from_slice(&topics.output).ok()?,
                partials: optional_topic_id(&topics.partials)?,
                late: optional_topic_id(&topics.late)?,
                rejected: optional_topic_id(&topics.rejected)?,
                table: optional_topic_id(&topics.table)?,
                further_sources: topics
                    .further_sources
                    .iter()
                    .map(|id| Uuid::from_slice(id).ok())
                    .collect::<Option<_>>()?,
            }),
        };
        let creator = match record.creator.is_empty() {
            true => None,
            false => Some(Caller { principal: record.creator.clone(), host: record.creator_host.parse().ok()? }),
        };
        Some(Statement {
            name: record.name.clone(),
            text: record.text.clone(),
            settings: settings.collect(),
            // A copy does not pin the buffer that the record was read into.
            plan: Bytes::copy_from_slice(&record.plan),
            resolution: Bytes::copy_from_slice(&record.resolution),
            created_ms: record.created_ms,
            number,
            compile_order: number,
            paused: false,
            pause_reason: None,
            pause_cause: None,
            is_hold_revoked: false,
            restarts: 0,
            topics,
            previous_generations: Vec::new(),
            savepoint: record.savepoint,
            lineage: record.lineage.clone(),
            cleanup: record.cleanup.clone(),
            recomputes: record.recomputes,
            flush_rows: record.flush_rows,
            creator,
        })
    }

    /// Whether it is a view that its readers inline.
    pub(super) fn is_view(&self) -> bool {
        self.settings.contains_key(VIEW_SETTING)
    }

    /// Whether it is a view that has no pipeline yet.
    pub fn is_virtual_view(&self) -> bool {
        self.topics.is_none() && self.is_view()
    }

    /// The definition of the current generation.
    pub fn generation(&self) -> StatementText {
        StatementText { text: self.text.clone(), settings: self.settings.clone(), plan: self.plan.clone() }
    }

    /// The pipeline after it is replaced in place: it takes the record's text and settings, and
    /// keeps its number, topics and state.
    pub(super) fn next_generation(&self, record: &StatementStored) -> Option<Statement> {
        let mut previous_generations = self.previous_generations.clone();
        previous_generations.push(self.generation());
        let next = Statement::from_record(record, self.number)?;
        Some(Statement {
            paused: self.paused,
            pause_reason: self.pause_reason.clone(),
            pause_cause: self.pause_cause,
            is_hold_revoked: self.is_hold_revoked,
            restarts: self.restarts,
            compile_order: self.compile_order,
            topics: self.topics.clone(),
            previous_generations,
            savepoint: self.savepoint,
            lineage: self.lineage.clone(),
            cleanup: self.cleanup.clone(),
            recomputes: self.recomputes,
            flush_rows: self.flush_rows,
            ..next
        })
    }

    pub(super) fn to_record(&self) -> StatementStored {
        let settings = self.settings.iter().map(|(key, value)| super::record::ConfigEntry::set(key, value));
        StatementStored {
            name: self.name.clone(),
            text: self.text.clone(),
            settings: settings.collect(),
            created_ms: self.created_ms,
            pipeline: self.topics.clone().map(PipelineTopics::from),
            plan: self.plan.clone(),
            resolution: self.resolution.clone(),
            view: 0,
            previous_name: String::new(),
            added_partitions: None,
            connector: None,
            replaces: false,
            keeps_state: false,
            savepoint: self.savepoint,
            lineage: self.lineage.clone(),
            cleanup: self.cleanup.clone(),
            recomputes: self.recomputes,
            flush_rows: self.flush_rows,
            creator: self.creator.as_ref().map_or_else(String::new, |creator| creator.principal.clone()),
            creator_host: self.creator.as_ref().map_or_else(String::new, |creator| creator.host.to_string()),
        }
    }
}

impl PipelineTopicIds {
    /// The topics that the pipeline reads but does not write.
    pub fn inputs(&self) -> impl Iterator<Item = Uuid> {
        [Some(self.source), self.table].into_iter().flatten().chain(self.further_sources.iter().copied())
    }

    /// The topics that the pipeline writes.
    pub fn outputs(&self) -> impl Iterator<Item = Uuid> + use<> {
        [Some(self.output), self.partials, self.late, self.rejected].into_iter().flatten()
    }
}

impl From<PipelineTopicIds> for PipelineTopics {
    fn from(topics: PipelineTopicIds) -> PipelineTopics {
        let bytes = |id: Option<Uuid>| id.map_or_else(Vec::new, |id| id.as_bytes().to_vec());
        PipelineTopics {
            source: bytes(Some(topics.source)),
            output: bytes(Some(topics.output)),
            partials: bytes(topics.partials),
            late: bytes(topics.late),
            rejected: bytes(topics.rejected),
            table: bytes(topics.table),
            further_sources: topics.further_sources.iter().map(|id| id.as_bytes().to_vec()).collect(),
        }
    }
}

fn optional_topic_id(bytes: &[u8]) -> Option<Option<Uuid>> {
    if bytes.is_empty() { Some(None) } else { Uuid::from_slice(bytes).ok().map(Some) }
}
