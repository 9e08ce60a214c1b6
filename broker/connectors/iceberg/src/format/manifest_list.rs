//! The list of a snapshot's manifests.

use std::io;

use leat_schema::avro::binary::{put_bytes, put_long};
use serde_json::Value as Json;

use super::avro::{self, Datum, list, optional, put_array, put_option, record, required};
use super::manifest::Status;
use super::metadata::Snapshot;

/// The order of a manifest's counts.
const STATUSES: [(Status, &str); 3] =
    [(Status::Added, "added"), (Status::Existing, "existing"), (Status::Deleted, "deleted")];

#[derive(Debug, Clone, Default)]
pub(crate) struct Manifest {
    pub(crate) path: String,
    pub(crate) size_bytes: i64,
    pub(crate) spec_id: i32,
    /// Whether it lists delete files, and not data files.
    pub(crate) has_deletes: bool,
    pub(crate) sequence_number: i64,
    pub(crate) min_sequence_number: i64,
    pub(crate) added_snapshot_id: i64,
    pub(super) file_counts: [i64; 3],
    pub(super) row_counts: [i64; 3],
    pub(super) partitions: Vec<PartitionSummary>,
    pub(super) key_metadata: Option<Vec<u8>>,
}

/// The values of one partition field in a manifest.
#[derive(Debug, Clone)]
pub(super) struct PartitionSummary {
    pub(super) contains_null: bool,
    pub(super) contains_nan: Option<bool>,
    pub(super) lower: Option<Vec<u8>>,
    pub(super) upper: Option<Vec<u8>>,
}

impl Manifest {
    pub(crate) fn live_count(&self) -> u64 {
        self.file_counts[0].saturating_add(self.file_counts[1]).unsigned_abs()
    }

    pub(super) fn add(&mut self, status: Status, rows: i64) {
        let index = STATUSES.iter().position(|it| it.0 == status).unwrap_or_default();
        self.file_counts[index] += 1;
        self.row_counts[index] = self.row_counts[index].saturating_add(rows);
    }
}

pub(crate) fn read(file: &[u8]) -> io::Result<Vec<Manifest>> {
    avro::read(file, |it| {
        let long = |name: &str| it.get(name).long();
        // Earlier writers have the second name.
        let files = |status| long(&format!("{status}_files_count")).or(long(&format!("{status}_data_files_count")));
        let [added, existing, deleted] = STATUSES.map(|(_, status)| files(status));
        Some(Manifest {
            path: it.get("manifest_path").string()?,
            size_bytes: long("manifest_length")?,
            spec_id: long("partition_spec_id")?.try_into().ok()?,
            has_deletes: long("content") == Some(1),
            sequence_number: long("sequence_number").unwrap_or(0),
            min_sequence_number: long("min_sequence_number").unwrap_or(0),
            added_snapshot_id: long("added_snapshot_id")?,
            file_counts: [added?, existing?, deleted?],
            row_counts: STATUSES.map(|(_, status)| long(&format!("{status}_rows_count")).unwrap_or(0)),
            partitions: it.get("partitions").items().iter().map(read_summary).collect::<Option<_>>()?,
            key_metadata: it.get("key_metadata").bytes(),
        })
    })
}

fn read_summary(summary: &Datum<'_>) -> Option<PartitionSummary> {
    Some(PartitionSummary {
        contains_null: summary.get("contains_null").long()? != 0,
        contains_nan: summary.get("contains_nan").long().map(|it| it != 0),
        lower: summary.get("lower_bound").bytes(),
        upper: summary.get("upper_bound").bytes(),
    })
}

pub(crate) fn write(manifests: &[Manifest], snapshot: &Snapshot) -> io::Result<Vec<u8>> {
    let mut records = Vec::new();
    for it in manifests {
        put_bytes(&mut records, it.path.as_bytes());
        let numbers = [it.size_bytes, it.spec_id.into(), it.has_deletes.into()];
        let origin = [it.sequence_number, it.min_sequence_number, it.added_snapshot_id];
        [numbers, origin, it.file_counts, it.row_counts]
            .as_flattened()
            .iter()
            .for_each(|it| put_long(&mut records, *it));
        // An empty list would say that the spec has no fields.
        let partitions = (!it.partitions.is_empty()).then_some(&it.partitions);
        put_option(&mut records, partitions, |out, summaries| put_array(out, summaries, put_summary));
        put_option(&mut records, it.key_metadata.as_deref(), put_bytes);
    }
    let properties = [
        ("snapshot-id", snapshot.snapshot_id.to_string()),
        ("parent-snapshot-id", snapshot.parent_snapshot_id.map_or_else(|| "null".to_owned(), |id| id.to_string())),
        ("sequence-number", snapshot.sequence_number.to_string()),
        ("format-version", "2".to_owned()),
    ];
    avro::write(&schema(), &properties, manifests.len(), &records)
}

fn put_summary(out: &mut Vec<u8>, summary: &PartitionSummary) {
    out.push(summary.contains_null.into());
    put_option(out, summary.contains_nan, |out, it| out.push(it.into()));
    put_option(out, summary.lower.as_deref(), put_bytes);
    put_option(out, summary.upper.as_deref(), put_bytes);
}

fn schema() -> Json {
    let summary = [
        required(509, "contains_null", "boolean"),
        optional(518, "contains_nan", "boolean"),
        optional(510, "lower_bound", "bytes"),
        optional(511, "upper_bound", "bytes"),
    ];
    let fields = [
        required(500, "manifest_path", "string"),
        required(501, "manifest_length", "long"),
        required(502, "partition_spec_id", "int"),
        required(517, "content", "int"),
        required(515, "sequence_number", "long"),
        required(516, "min_sequence_number", "long"),
        required(503, "added_snapshot_id", "long"),
        required(504, "added_files_count", "int"),
        required(505, "existing_files_count", "int"),
        required(506, "deleted_files_count", "int"),
        required(512, "added_rows_count", "long"),
        required(513, "existing_rows_count", "long"),
        required(514, "deleted_rows_count", "long"),
        optional(507, "partitions", list(508, record("r508", &summary))),
        optional(519, "key_metadata", "bytes"),
    ];
    record("manifest_file", &fields)
}
