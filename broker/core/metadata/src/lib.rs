//! The cluster's *committed* metadata (topics, assignments, configurations, producer ids, brokers),
//! as a state machine over a Raft log. Pure: no I/O, no clock, no randomness; the same records
//! produce the same image everywhere.
//!
//! ```text
//! record      the log's records (prost), in batches of one Raft entry each
//! image       the state, in persistent maps: a change costs O(log n), a published image is immutable
//! topic       one topic in the image
//! roles       the topics that belong to SQL, and the brokers that hold its state
//! tiered      the topics that may have chunks in the object store
//! partition   the replicas of a partition
//! placer      chooses the brokers of replicas
//! voters      chooses the voters of the metadata
//! operations  modes of brokers, and pinned partitions
//! precondition  rejects an automatic change that was planned before an operator's
//! statement   a stream, a table or a pipeline
//! connectors  connections to other systems, and the connectors of tables
//! savepoint   a named snapshot of a pipeline's state
//! migration   a pipeline's replacement at a savepoint
//! schemas     the schema registry: schemas, subjects and versions
//! dashboards  the console's dashboards
//! mirrors     mirrors of other clusters, and their topics
//! acl         ACLs and their evaluation
//! quota       client quotas
//! level       feature levels: the messages and formats that every broker supports
//! upgrade     raises the level of an older cluster, so that it can serve
//! survivor    one broker continues after all others are lost
//! recovery    forced recovery of a partition that has lost its majority
//! restore     the image of a restored cluster; topics that are being restored
//! users       SCRAM credentials
//! token       delegation tokens
//! topics      validation and records for creating, growing and deleting topics
//! producer_ids  producer ids, allocated in blocks
//! apply       record -> change, or a rejection that changes nothing
//! error       Kafka error codes with messages, and their kinds
//! snapshot    image <-> bytes, with version and CRC
//! ```
//!
//! Partition leaders are not stored here: each partition's Raft group elects its own, and brokers
//! report them to each other.

pub mod acl;
mod apply;
mod connectors;
mod dashboards;
mod duplicate;
mod error;
mod image;
mod level;
mod migration;
mod mirrors;
mod operations;
mod partition;
mod placer;
mod precondition;
mod producer_ids;
pub mod quota;
pub mod record;
mod recovery;
mod redaction;
mod restore;
mod roles;
mod savepoint;
pub mod schemas;
mod security;
mod snapshot;
mod statement;
mod survivor;
#[cfg(test)]
mod tests;
mod tiered;
mod token;
mod topic;
pub mod topics;
mod upgrade;
mod users;
mod voters;

pub use apply::{Outcome, Outcomes, RecordError};
pub use connectors::{ConnectorError, INHERITED_REASON};
pub use dashboards::DashboardError;
pub use duplicate::Proposer;
pub use error::{ApiError, ErrorKind};
pub use image::{Broker, Image};
pub use level::{
    ATOMIC_REPLACEMENT_LEVEL, CLOCK_LAG_LEVEL, CONTROL_FRAME_RETENTION_LEVEL, INSERT_LEVEL, INTEGRITY_LEVEL,
    JOURNAL_LEVEL, LEAT_FEATURE_NAME, METADATA_READ_INDEX_LEVEL, MIRROR_LEVEL, OWNERSHIP_LEVEL, QUALIFIED_NAMES_LEVEL,
    RESOLUTIONS_LEVEL, SERVING_LEVEL_MIN, SQL_REVISION_LEVEL, SUPPORTED_LEVELS,
};
pub use level::{LevelError, Levels};
pub use migration::OUTPUT_RESTORE;
pub use mirrors::{MirrorError, OWN_SCHEMA_ID_MIN};
pub use operations::BrokerModes;
pub use partition::{Partition, Reassignment, Recovery, Replica};
pub use placer::Placer;
pub use precondition::OUTDATED_PLAN;
pub use producer_ids::{GRAPH_IDS, ProducerIds, pipeline_of_producer, task_of_producer};
pub use record::{Batch, Connection, Connector, ConnectorChange, ConnectorState, Kind, Record, SealedOptions};
pub use savepoint::{Savepoint, SavepointPart, StagePartition};
pub use snapshot::Error;
pub use statement::{
    GENERATIONS_MAX, PLAN_BYTES_MAX, PipelineTopicIds, RESOLUTION_BYTES_MAX, Statement, StatementText, VIEW_SETTING,
};
pub use topic::Topic;
pub use topic::{AUDIT_TOPIC, CONNECTOR_STATE_PARTITIONS, CONNECTOR_STATE_TOPIC, deletion_warning, is_internal};
pub use voters::METADATA_VOTERS_MAX;
