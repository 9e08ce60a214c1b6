//! Stores what statements define and depend on: with the record of a new statement, and once for each
//! statement from below feature level 6.

use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use leat_metadata::record::StatementResolved;
use leat_metadata::{Image, Kind, RESOLUTION_BYTES_MAX, RESOLUTIONS_LEVEL, Record, Statement};
use leat_sql_runtime::{Catalog, CatalogEntry, Pipelines};

use crate::Failure;
use crate::stored::commit_all;

/// How soon a broker repeats a failed import, or notices that it leads the metadata.
const IMPORT_INTERVAL: Duration = Duration::from_secs(5);

/// The resolution to store with a statement of `catalog`; empty if there is none.
pub(super) fn encode(image: &Image, catalog: &Catalog, number: u64) -> Vec<u8> {
    let entry = catalog.by_number(number).filter(|_| image.level() >= RESOLUTIONS_LEVEL);
    entry.and_then(CatalogEntry::encode_resolution).unwrap_or_default()
}

/// Gives the statements of one commit their resolutions, from the catalog that all its records lead to.
/// Adds a record for each reader of which only the definition changes.
pub(super) fn attach(pipelines: &Pipelines, current: &Image, records: &mut Vec<Record>) {
    let (mut image, mut stored) = (current.clone(), Vec::new());
    for record in &mut *records {
        if image.apply(record).is_ok()
            && let Some(Kind::StatementStored(record)) = &mut record.kind
            && let Some(statement) = image.statement(&record.name)
        {
            stored.push((statement.number, record));
        }
    }
    if stored.is_empty() || image.level() < RESOLUTIONS_LEVEL {
        return;
    }
    let committed = pipelines.server.image();
    let (mut before, mut readers) = (pipelines.catalog(&committed), BTreeMap::new());
    if !committed.has_same_statements(current) {
        before = Arc::new(before.with_statements(current.statements().cloned().collect(), &|_| {}));
    }
    let after = before.with_statements(image.statements().cloned().collect(), &|_| {});
    for (number, record) in stored {
        if record.resolution.is_empty() {
            record.resolution = encode(&image, &after, number).into();
        }
        readers
            .extend(before.redefined_dependents(&record.name, &after).into_iter().map(|it| (it.statement.number, it)));
    }
    for reader in readers.values() {
        let record = resolved(&reader.statement, reader.encode_resolution().unwrap_or_default());
        records.push(Kind::StatementResolved(StatementResolved { replaces: true, ..record }).into());
    }
}

fn resolved(statement: &Statement, resolution: Vec<u8>) -> StatementResolved {
    let (name, number, created_ms) = (statement.name.clone(), statement.number, statement.created_ms);
    StatementResolved { name, number, created_ms, resolution: resolution.into(), replaces: false }
}

/// On the metadata leader, stores the missing resolutions. Runs until the broker stops.
pub(super) async fn import(pipelines: &Pipelines) {
    let server = &pipelines.server;
    let (mut metadata_changes, mut imported) = (server.applied(), Image::default());
    loop {
        metadata_changes.mark_unchanged();
        let image = server.image();
        if image.level() >= RESOLUTIONS_LEVEL
            && server.is_caught_up()
            && server.metadata.is_local_leader()
            && !image.has_same_statements(&imported)
        {
            match import_batch(pipelines, &image).await {
                Ok(()) => imported = Image::clone(&image),
                Err(reason) => {
                    tracing::debug!(%reason, "could not store the definitions of older statements");
                    tokio::time::sleep(IMPORT_INTERVAL).await;
                }
            }
        }
        if let Ok(Err(_)) = tokio::time::timeout(IMPORT_INTERVAL, metadata_changes.changed()).await {
            return;
        }
    }
}

/// Commits resolutions of about [`RESOLUTION_BYTES_MAX`] in total. That changes the statements, so the
/// next batch follows.
async fn import_batch(pipelines: &Pipelines, image: &Arc<Image>) -> Result<(), Failure> {
    let (mut records, mut bytes, catalog) = (Vec::new(), 0, LazyCell::new(|| pipelines.catalog(image)));
    for statement in image.statements().filter(|it| it.resolution.is_empty() && !it.is_virtual_view()) {
        let resolution = encode(image, &catalog, statement.number);
        if resolution.is_empty() {
            continue;
        }
        bytes += resolution.len();
        records.push(Kind::StatementResolved(resolved(statement, resolution)).into());
        if bytes >= RESOLUTION_BYTES_MAX {
            break;
        }
    }
    let count = records.len();
    if count > 0 {
        commit_all(&pipelines.server, records).await?;
        tracing::info!(count, "stored the definitions of older statements");
    }
    Ok(())
}
