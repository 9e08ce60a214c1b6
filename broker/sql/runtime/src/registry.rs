//! The schemas in this broker's metadata, as stages and queries see them.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use leat_formats::schema::{Registry, Schemas, VersionLink};
use leat_metadata::ApiError;
use leat_node::server::Server;
use leat_schema::framing::SchemaKey;
use leat_schema::{InvalidSchema, Schema};

/// How long to wait for the metadata leader.
const SYNC_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug)]
struct ImageRegistry(Arc<Server>);

impl Registry for ImageRegistry {
    fn sequence(&self) -> u64 {
        self.0.image().schemas().sequence()
    }

    fn find(&self, key: SchemaKey, sequence_max: u64) -> Option<Result<Arc<Schema>, InvalidSchema>> {
        let image = self.0.image();
        let stored = leat_node::schemas::find(image.schemas(), key, sequence_max)?;
        Some(self.0.schemas.parsed(image.schemas(), stored))
    }

    fn link(&self, key: SchemaKey, sequence_max: u64) -> Option<VersionLink> {
        let image = self.0.image();
        let schemas = image.schemas();
        let id = match key {
            SchemaKey::Id(id) => id,
            SchemaKey::Guid(guid) => match schemas.by_guid(guid, sequence_max) {
                Some(stored) => stored.id,
                None => schemas.erased_by_guid(guid)?.id,
            },
        };
        // The tombstone comes first, since an import that brings a schema back gives it another link.
        match schemas.first_erased_by_id(id) {
            Some(erased) => Some(VersionLink { sequence: erased.sequence, previous_id: erased.previous_id }),
            None => schemas.by_id(id).map(|it| VersionLink { sequence: it.sequence, previous_id: it.previous_id }),
        }
    }
}

/// The schemas of one pipeline. It may have decoded a record with a schema that was erased since, and
/// a replay that rejected this record would shift the sequence numbers of all later results.
#[derive(Debug)]
pub(crate) struct PipelineRegistry {
    registry: ImageRegistry,
    pipeline: u64,
    missing_id: OnceLock<i32>,
}

impl PipelineRegistry {
    pub(crate) fn new(server: &Arc<Server>, pipeline: u64) -> Arc<PipelineRegistry> {
        Arc::new(PipelineRegistry { registry: ImageRegistry(server.clone()), pipeline, missing_id: OnceLock::new() })
    }

    /// Fails once a stage has needed an erased schema. Its state and results must not be used.
    pub(crate) fn check(&self) -> Result<(), String> {
        let Some(id) = self.missing_id.get() else { return Ok(()) };
        Err(format!(
            "a record needs schema {id}, which was hard-deleted and erased: import it with this id, then PAUSE and \
             RESUME the pipeline, or create the pipeline again to reject such records"
        ))
    }
}

impl Registry for PipelineRegistry {
    fn sequence(&self) -> u64 {
        self.registry.sequence()
    }

    fn find(&self, key: SchemaKey, sequence_max: u64) -> Option<Result<Arc<Schema>, InvalidSchema>> {
        self.registry.find(key, sequence_max).or_else(|| {
            let image = self.registry.0.image();
            let erased = match key {
                SchemaKey::Id(id) => image.schemas().erased_by_id(id),
                SchemaKey::Guid(guid) => image.schemas().erased_by_guid(guid),
            };
            let erased = erased.filter(|it| it.sequence <= sequence_max && self.pipeline < it.next_statement_number)?;
            let imported = self.registry.find(key, u64::MAX);
            if imported.is_none() {
                self.missing_id.get_or_init(|| erased.id);
            }
            imported
        })
    }

    fn link(&self, key: SchemaKey, sequence_max: u64) -> Option<VersionLink> {
        self.registry.link(key, sequence_max)
    }
}

pub(crate) fn schemas_of(server: &Arc<Server>) -> Schemas {
    Schemas::new(Arc::new(ImageRegistry(server.clone())))
}

/// A sequence number that covers every schema that was registered before the call. This broker has
/// them all afterwards.
pub async fn latest_schema_sequence(server: &Server) -> Result<u64, ApiError> {
    server.sync_image(SYNC_TIMEOUT).await?;
    Ok(server.image().schemas().sequence())
}
