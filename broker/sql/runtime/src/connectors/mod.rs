//! What statements and the host of connectors share.
//!
//! ```text
//! evolution    asks for a table to follow the columns of the other system
//! inheritance  keeps a restored or copied cluster from acting as its original
//! keys         generated keys, which brokers get from each other
//! redaction    removes secrets from messages
//! secrets      encrypts and decrypts options
//! status       what tasks report
//! ```

pub mod evolution;
mod inheritance;
pub mod keys;
mod redaction;
mod secrets;
pub mod status;

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};

use leat_connector_api::descriptors::Descriptor;
use leat_connector_api::{Column, Driver, Error, Result, Table};
use leat_metadata::{Connector, ConnectorState, Image};
use leat_node::peers::StagePartition;
pub use leat_operators::stage::IF_WRITTEN_HEADER;
use leat_protocol::Uuid;
use leat_protocol::records::Header;
use parking_lot::Mutex;

pub use self::inheritance::{is_inherited, new_connector, pause_inherited, resume_records};
pub use self::redaction::scrub;
pub use self::secrets::{seal, unseal};
use crate::Pipelines;

/// A source reports its progress like a pipeline with this one task, and with the number of its table's statement.
pub const SOURCE_TASK: StagePartition = (0, 0);

/// In the topic of a sink: the number of the pipeline for which a broker has written a record.
pub const WRITER_HEADER: &str = "leat.writer";

#[derive(Debug, Default)]
pub struct Connectors {
    pub evolutions: evolution::Evolutions,
    drivers: OnceLock<Vec<Arc<dyn Driver>>>,
    /// Held while a key is added to the data directory.
    key_file_lock: Arc<Mutex<()>>,
    pub statuses: status::Statuses,
    recent_reports: status::RecentReports,
}

impl Connectors {
    /// Only the first call has an effect.
    pub fn install(&self, drivers: Vec<Arc<dyn Driver>>) {
        self.drivers.get_or_init(|| drivers);
    }

    pub fn drivers(&self) -> &[Arc<dyn Driver>] {
        self.drivers.get().map_or(&[], Vec::as_slice)
    }

    pub fn driver(&self, kind: &str) -> Option<Arc<dyn Driver>> {
        self.drivers().iter().find(|driver| driver.descriptor().name == kind).cloned()
    }
}

/// The number in a header.
pub fn header_number<T: std::str::FromStr>(headers: &[Header], name: &str) -> Option<T> {
    str::from_utf8(headers.iter().rfind(|it| &*it.key == name)?.value.as_deref()?).ok()?.parse().ok()
}

/// The number of the pipeline that has written a record, or for which it was written.
pub fn writer_of(producer_id: i64, headers: &[Header]) -> Option<u64> {
    leat_metadata::pipeline_of_producer(producer_id).or_else(|| header_number(headers, WRITER_HEADER))
}

/// Whether a connector writes its table's topic.
pub fn is_source(connector: &Connector) -> bool {
    Descriptor::find(&connector.kind).is_some_and(Descriptor::is_source)
}

/// For each topic that a connector writes, the number of its table's statement.
pub(crate) fn source_numbers(image: &Image) -> HashMap<Uuid, u64> {
    let sources = image.live_connectors().filter(|it| is_source(it));
    sources.filter_map(|it| Some((it.topic_id(), image.statement(&it.name)?.number))).collect()
}

/// A connector as its driver gets it; a dropped one has no columns. This may compile statements, which
/// needs [`crate::PLANNER_STACK_BYTES`].
pub async fn table(pipelines: &Pipelines, connector: &Connector) -> Result<Table> {
    let image = pipelines.server.image();
    let current = image.connector_by_id(connector.id()).filter(|it| it.is_dropped() == connector.is_dropped());
    let current = current.ok_or_else(|| Error::transient("the table was dropped meanwhile"))?;
    let (columns, primary_key) =
        if connector.is_dropped() { Default::default() } else { columns(pipelines, &image, &connector.name)? };
    let mut options = image.connection_of(current).map(|it| it.options.clone()).unwrap_or_default();
    options.set_all(connector.options.clone());
    Ok(Table {
        id: connector.id(),
        name: connector.name.clone(),
        options: unseal(pipelines, &options).await?,
        columns,
        primary_key,
        details: connector.details.clone().into(),
        resync_id: connector.resync_id,
        is_paused: matches!(connector.state(), ConnectorState::Paused | ConnectorState::Failed),
        keeps_columns: false,
        has_new_input: false,
    })
}

fn columns(pipelines: &Pipelines, image: &Arc<Image>, table: &str) -> Result<(Vec<Column>, Vec<usize>)> {
    let catalog = pipelines.catalog(image);
    let entry = image.statement(table).and_then(|statement| catalog.by_number(statement.number));
    let definition = entry.and_then(|entry| entry.definition()).ok_or_else(|| {
        let cause = entry.and_then(|entry| entry.error.as_deref()).unwrap_or("it has no definition");
        Error::Fatal(format!("table {table} must be created again: {cause}"))
    })?;
    let (columns, primary_key) = definition.physical_columns();
    Ok((columns.into_iter().map(|(name, data_type)| Column { name, data_type }).collect(), primary_key))
}
