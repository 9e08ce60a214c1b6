//! Finds out whether `UPGRADE` would change what a pipeline reads or writes: decodes a sample of
//! each source with its plan, and with the corrected one. Unlike a counter, that also covers the
//! records that an earlier release has processed.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use bytes::Bytes;
use leat_formats::schema::Schemas;
use leat_formats::{BATCH_BYTES_MAX, Decoder, RecordInput, WarningKind, utf8_headers};
use leat_plan::{Column, ColumnOrigin, Envelope, Format, Source};
use leat_protocol::records;
use leat_rows::codec::put_value;
use leat_sql_runtime::scheduler::Priority;
use leat_sql_runtime::{CatalogEntry, Pipelines, StageReport, UpgradeCheck, sample_from};
use leat_storage::GroupId;
use leat_values::value::{Type, Value};

use super::formats::Correction;
use crate::infer::list;
use crate::query::known_schemas;

/// The size of the sample of a source, and the most partitions in it.
const SAMPLE_BYTES: usize = 1 << 20;
const PARTITIONS_MAX: i32 = 64;

/// How long a query waits for a check.
const TIMEOUT: Duration = Duration::from_secs(2);

/// A result is reused for this many times as long as it took.
const REUSE_FACTOR: u32 = 100;

const UNAVAILABLE_VALUE: &[u8] = b"__debezium_unavailable_value";

/// [`find`], but repeated only if the pipeline has read more, and within 1% of the time.
pub(crate) async fn recent_faults(pipelines: &Pipelines, entry: &CatalogEntry, stages: &[StageReport]) -> Vec<String> {
    let (number, started_at) = (entry.statement.number, Instant::now());
    let basis = (entry.previous_plans.len(), stages.iter().map(|it| it.status.counts.rows).sum());
    let previous = pipelines.upgrade_checks.lock().get(&number).filter(|it| it.basis.0 == basis.0).cloned();
    let previous = match previous {
        Some(check) if check.basis == basis || started_at < check.expires_at => return check.faults,
        check => check.map_or_else(Vec::new, |it| it.faults),
    };
    let catalog = pipelines.catalog(&pipelines.server.image());
    let remember = |faults: &[String], rows: u64, expires_at: Instant| {
        let mut checks = pipelines.upgrade_checks.lock();
        if checks.insert(number, UpgradeCheck { basis: (basis.0, rows), expires_at, faults: faults.to_vec() }).is_none()
        {
            checks.retain(|number, _| catalog.by_number(*number).is_some());
        }
    };
    // Concurrent queries use the previous result, and so do later ones if this check does not end.
    remember(&previous, u64::MAX, started_at + TIMEOUT * 10);
    let faults = match Correction::of(&pipelines.server, &catalog, entry) {
        Some(correction) => tokio::time::timeout(TIMEOUT, find(pipelines, &correction, stages)).await.ok().flatten(),
        None => Some(Vec::new()),
    };
    let Some(faults) = faults else { return previous };
    remember(&faults, basis.1, started_at + started_at.elapsed() * REUSE_FACTOR);
    faults
}

/// What the pipeline does wrong, as predicates. `None` if a source cannot be sampled.
pub(super) async fn find(
    pipelines: &Pipelines,
    correction: &Correction<'_>,
    stages: &[StageReport],
) -> Option<Vec<String>> {
    let (account, mut faults) = (pipelines.memory.script(), BTreeSet::new());
    let counted = || stages.iter().flat_map(|it| &it.status.warnings);
    let has_counted = |kind: WarningKind| counted().any(|it| it.kind == kind);
    for (old, new) in correction.old.sources().zip(correction.resolved.sources()) {
        let _memory = account.reserve(2 * SAMPLE_BYTES as u64).await.ok()?;
        let (sources, batches) = ([old, new].map(records_of), sample(pipelines, old).await?);
        let schemas = pipelines.schemas.clone();
        let found = pipelines.scheduler.run(&account, Priority::Normal, move || compare(&sources, &schemas, &batches));
        let (found, name) = (found.await.ok()?.unwrap_or_default(), &old.name);
        let has_old_events = old.schemas.envelope.is_some() && correction.needs_new_plan;
        let candidates = [
            (
                !found.columns.is_empty(),
                format!("misreads {} in some records of {name}", list(found.columns.iter().cloned())),
            ),
            (found.has_other_types, format!("takes records of other types for rows of {name}")),
            (
                !found.unmatched.is_empty(),
                format!("does not report that records of {name} lack {}", list(found.unmatched.iter().cloned())),
            ),
            (found.has_other_rejections, format!("rejects other records of {name} than a query does")),
            (
                correction.gains_precision(old) && (found.drops_digits || has_counted(WarningKind::DroppedDigits)),
                format!("drops the microseconds of {name}"),
            ),
            (
                has_old_events && (found.has_placeholders || has_counted(WarningKind::UnavailableValue)),
                format!("takes Debezium's placeholder in {name} for a value"),
            ),
            (has_old_events && found.has_truncations, format!("ignores the truncations of {name}")),
            (has_old_events && found.has_rejections, format!("rejects change events of {name}")),
            (
                correction.keeps_nulls && (found.has_nulls || has_counted(WarningKind::NullAsDefault)),
                "writes NULL as 0 or the empty string".to_owned(),
            ),
        ];
        faults.extend(candidates.into_iter().filter_map(|(is_found, fault)| is_found.then_some(fault)));
    }
    Some(faults.into_iter().collect())
}

async fn sample(pipelines: &Pipelines, source: &Source) -> Option<Vec<Bytes>> {
    let (image, mut batches) = (pipelines.server.image(), Vec::new());
    let topic = image.topic(&source.topic)?;
    let count = topic.partition_count().clamp(1, PARTITIONS_MAX);
    for partition in 0..count {
        let (group, bytes) = (GroupId { topic_id: topic.id, partition }, SAMPLE_BYTES / count as usize);
        batches.push(sample_from(&pipelines.server, group, None, bytes as u32).await.ok()?.batch);
    }
    Some(batches)
}

/// The source as a plain decoder reads it: a change event has the columns of its envelope.
fn records_of(source: &Source) -> Source {
    let Some(envelope) = source.schemas.envelope else { return source.clone() };
    let row = source.columns.iter().filter(|it| matches!(it.origin, ColumnOrigin::Key(_) | ColumnOrigin::Value(_)));
    let mut fields = Envelope::fields(row.map(|it| (it.name.clone(), it.data_type.clone())).collect());
    if envelope.includes_schema {
        fields = vec![("payload".to_owned(), Type::Struct(fields))];
    }
    let column = |(index, (name, data_type))| Column { name, data_type, origin: ColumnOrigin::Value(index) };
    Source { columns: fields.into_iter().enumerate().map(column).collect(), key_format: Format::None, ..source.clone() }
}

#[derive(Default)]
struct Comparison {
    /// The columns whose values differ.
    columns: BTreeSet<String>,
    /// The columns that only the new plan counts as unmatched.
    unmatched: Vec<String>,
    has_other_types: bool,
    has_other_rejections: bool,
    /// The rest is about the old plan.
    has_rejections: bool,
    drops_digits: bool,
    has_nulls: bool,
    has_placeholders: bool,
    has_truncations: bool,
}

fn compare(sources: &[Source; 2], schemas: &Schemas, batches: &[Bytes]) -> Option<Comparison> {
    let (mut old, mut new) = (Decoder::new(&sources[0], schemas).ok()?, Decoder::new(&sources[1], schemas).ok()?);
    old.set_visible_schemas(known_schemas(schemas));
    new.set_visible_schemas(old.visible_schemas());
    let batches: Vec<_> = batches.iter().filter_map(|batch| records::records(batch, BATCH_BYTES_MAX).ok()).collect();
    let (mut found, mut before, mut after) = (Comparison::default(), Vec::new(), Vec::new());
    for record in batches.iter().flat_map(|batch| batch.refs()).flatten() {
        let (key, value, headers) = (record.key, record.value, utf8_headers(&record));
        let input = RecordInput { key, value, headers: &headers, timestamp: 0, partition: 0, offset: 0 };
        if new.skips(&input) {
            found.has_other_types |= !old.skips(&input);
            continue;
        }
        let (was_read, is_read) = (old.decode(&input, &mut before).is_ok(), new.decode(&input, &mut after).is_ok());
        found.has_rejections |= !was_read;
        found.has_other_rejections |= was_read != is_read;
        if was_read && is_read {
            found.add_row(&sources[0].columns, &before, &after);
        }
    }
    let counted = old.warnings().counts();
    for warning in new.warnings().counts().iter().filter(|it| !counted.contains(it)) {
        found.has_other_types |= warning.kind == WarningKind::OtherRecordType;
        found.unmatched.extend((warning.kind == WarningKind::UnmatchedColumn).then(|| format!("'{}'", warning.name)));
    }
    found.drops_digits = counted.iter().any(|it| it.kind == WarningKind::DroppedDigits);
    Some(found)
}

impl Comparison {
    fn add_row(&mut self, columns: &[Column], before: &[Value], after: &[Value]) {
        // In its encoding, NaN equals itself.
        let encode = |value: &Value| {
            let mut bytes = Vec::new();
            put_value(&mut bytes, value);
            bytes
        };
        for ((column, old), new) in columns.iter().zip(before).zip(after) {
            let bytes = encode(old);
            if bytes != encode(new) {
                self.columns.insert(format!("'{}'", column.name));
            }
            self.has_nulls |= matches!(column.origin, ColumnOrigin::Value(_)) && has_null(old);
            self.has_placeholders |= bytes.windows(UNAVAILABLE_VALUE.len()).any(|it| it == UNAVAILABLE_VALUE);
        }
        let envelope = if let [Value::Struct(payload)] = before { &payload[..] } else { before };
        self.has_truncations |= matches!(envelope, [_, _, Value::String(operation)] if &**operation == "t");
    }
}

fn has_null(value: &Value) -> bool {
    match value {
        Value::Struct(fields) => fields.iter().any(has_null),
        Value::Array(items) => items.iter().any(has_null),
        other => other.is_null(),
    }
}
