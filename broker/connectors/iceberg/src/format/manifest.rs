//! Manifests: the lists of a table's data files or delete files, with their statistics.

use std::io;

use leat_schema::avro::binary::{put_bytes, put_long};
use leat_schema::avro::is_valid_name;
use leat_values::value::Value;
use serde_json::{Value as Json, json};

use super::avro::{self, Datum, list, optional, put_array, put_option, record, required};
use super::datum::{self, Row, Statistics};
use super::manifest_list::{Manifest, PartitionSummary};
use super::metadata::{Metadata, Snapshot};
use super::partition::Spec;
use super::schema::{Field, Type, decimal_bytes};

pub(crate) const PARQUET: &str = "PARQUET";

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Content {
    #[default]
    Data,
    PositionDeletes,
    EqualityDeletes,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Status {
    Existing,
    Added,
    Deleted,
}

/// A value for each of some field ids.
type ByField<T> = Vec<(i64, T)>;

/// A data file or a delete file.
#[derive(Debug, Clone, Default)]
pub(crate) struct DataFile {
    pub(crate) content: Content,
    pub(crate) path: String,
    pub(crate) format: String,
    pub(crate) partition: Row,
    pub(crate) record_count: i64,
    pub(crate) size_bytes: i64,
    pub(crate) column_sizes: ByField<i64>,
    pub(crate) value_counts: ByField<i64>,
    pub(crate) null_counts: ByField<i64>,
    pub(crate) nan_counts: ByField<i64>,
    pub(crate) lower_bounds: ByField<Vec<u8>>,
    pub(crate) upper_bounds: ByField<Vec<u8>>,
    pub(crate) key_metadata: Option<Vec<u8>>,
    pub(crate) split_offsets: Vec<i64>,
    pub(crate) equality_ids: Vec<i64>,
    pub(crate) sort_order_id: Option<i64>,
    pub(crate) referenced_data_file: Option<String>,
}

#[derive(Debug, Clone)]
pub(crate) struct Entry {
    pub(crate) status: Status,
    pub(crate) snapshot_id: i64,
    pub(crate) sequence_number: i64,
    pub(crate) file_sequence_number: i64,
    pub(crate) file: DataFile,
}

/// The files of a manifest that are not deleted, with what they inherit from it. `partition` is that of its spec.
pub(crate) fn read(file: &[u8], manifest: &Manifest, partition: &[Field]) -> io::Result<Vec<Entry>> {
    let mut entries = avro::read(file, |entry| {
        let sequence_number = |name| entry.get(name).long().unwrap_or(manifest.sequence_number);
        Some(Entry {
            status: if entry.get("status").long()? == Status::Deleted as i64 {
                Status::Deleted
            } else {
                Status::Existing
            },
            snapshot_id: entry.get("snapshot_id").long().unwrap_or(manifest.added_snapshot_id),
            // Version 1 has none.
            sequence_number: sequence_number("sequence_number"),
            file_sequence_number: sequence_number("file_sequence_number"),
            file: read_file(entry.get("data_file"), partition)?,
        })
    })?;
    entries.retain(|it| it.status != Status::Deleted);
    Ok(entries)
}

fn read_file(file: &Datum<'_>, partition: &[Field]) -> Option<DataFile> {
    fn by_field<'a, T>(map: &Datum<'a>, value: fn(&Datum<'a>) -> Option<T>) -> ByField<T> {
        map.items().iter().filter_map(|it| it.get("key").long().zip(value(it.get("value")))).collect()
    }
    let longs = |name| file.get(name).items().iter().filter_map(Datum::long).collect();
    let values = Some(file.get("partition").items()).filter(|it| it.len() == partition.len())?;
    let contents = [Content::Data, Content::PositionDeletes, Content::EqualityDeletes];
    Some(DataFile {
        content: *contents.get(usize::try_from(file.get("content").long().unwrap_or(0)).ok()?)?,
        path: file.get("file_path").string()?,
        format: file.get("file_format").string()?,
        partition: values.iter().zip(partition).map(|(it, field)| read_value(it, field)).collect::<Option<_>>()?,
        record_count: file.get("record_count").long().filter(|it| *it >= 0)?,
        size_bytes: file.get("file_size_in_bytes").long().filter(|it| *it >= 0)?,
        column_sizes: by_field(file.get("column_sizes"), Datum::long),
        value_counts: by_field(file.get("value_counts"), Datum::long),
        null_counts: by_field(file.get("null_value_counts"), Datum::long),
        nan_counts: by_field(file.get("nan_value_counts"), Datum::long),
        lower_bounds: by_field(file.get("lower_bounds"), Datum::bytes),
        upper_bounds: by_field(file.get("upper_bounds"), Datum::bytes),
        key_metadata: file.get("key_metadata").bytes(),
        split_offsets: longs("split_offsets"),
        equality_ids: longs("equality_ids"),
        sort_order_id: file.get("sort_order_id").long(),
        referenced_data_file: file.get("referenced_data_file").string(),
    })
}

fn read_value(datum: &Datum<'_>, field: &Field) -> Option<Value> {
    Some(match (datum, &field.data_type) {
        (Datum::Null, _) => Value::Null,
        (Datum::Long(value), Type::Boolean) => Value::Bool(*value != 0),
        (Datum::Long(value), Type::Int | Type::Long | Type::Date) => Value::Int(*value),
        (Datum::Long(value), Type::Time | Type::Timestamp | Type::TimestampTz) => Value::Int(*value),
        (Datum::Double(value), Type::Float | Type::Double) => Value::Double(*value),
        (Datum::Bytes(bytes), Type::String) => Value::string(str::from_utf8(bytes).ok()?),
        (Datum::Bytes(bytes), Type::Decimal(_, scale)) if bytes.len() <= 16 => {
            let sign = i128::from(bytes.first()?.cast_signed() >> 7);
            datum::decimal(bytes.iter().fold(sign, |sum, byte| sum << 8 | i128::from(*byte)), *scale)?
        }
        (Datum::Bytes(bytes), Type::Fixed(length)) if bytes.len() == *length as usize => Value::Bytes((*bytes).into()),
        (Datum::Bytes(bytes), Type::Uuid) if bytes.len() == 16 => Value::Bytes((*bytes).into()),
        (Datum::Bytes(bytes), Type::Binary) => Value::Bytes((*bytes).into()),
        _ => return None,
    })
}

/// A manifest of `snapshot`, and its entry in the manifest list. All files have the spec, and all or none are data.
pub(crate) fn write(
    path: String,
    entries: &[Entry],
    (table, spec, snapshot): (&Metadata, &Spec, &Snapshot),
) -> io::Result<(Vec<u8>, Manifest)> {
    let (partition, mut records) = (table.partition_fields(spec), Vec::new());
    let mut manifest = Manifest {
        path,
        spec_id: spec.spec_id,
        has_deletes: entries.iter().any(|it| it.file.content != Content::Data),
        sequence_number: snapshot.sequence_number,
        min_sequence_number: snapshot.sequence_number,
        added_snapshot_id: snapshot.snapshot_id,
        ..Manifest::default()
    };
    for entry in entries {
        put_entry(&mut records, entry, &partition);
        manifest.add(entry.status, entry.file.record_count);
        if entry.status != Status::Deleted {
            manifest.min_sequence_number = manifest.min_sequence_number.min(entry.sequence_number);
        }
    }
    for (index, field) in partition.iter().enumerate() {
        let mut statistics = Statistics::default();
        statistics.add(entries.iter().map(|it| &it.file.partition[index]));
        // Without bounds, readers assume that all values are null.
        let (lower, upper) = statistics.bounds(&field.data_type).map(|[lower, upper]| (lower, upper)).unzip();
        let (contains_null, contains_nan) = (statistics.null_count > 0, Some(statistics.nan_count > 0));
        manifest.partitions.push(PartitionSummary { contains_null, contains_nan, lower, upper });
    }
    let properties = [
        ("schema", json!(table.schema()).to_string()),
        ("schema-id", table.current_schema_id.to_string()),
        ("partition-spec", json!(spec.fields).to_string()),
        ("partition-spec-id", spec.spec_id.to_string()),
        ("format-version", "2".to_owned()),
        ("content", if manifest.has_deletes { "deletes" } else { "data" }.to_owned()),
    ];
    let file = avro::write(&schema(&partition), &properties, entries.len(), &records)?;
    manifest.size_bytes = file.len() as i64;
    Ok((file, manifest))
}

fn schema(partition: &[Field]) -> Json {
    let map = |id: i32, name: &str, key_id: i32, value: &str| {
        let fields = [required(key_id, "key", "int"), required(key_id + 1, "value", value)];
        let entry = record(&format!("k{key_id}_v{}", key_id + 1), &fields);
        optional(id, name, json!({"type": "array", "items": entry, "logicalType": "map"}))
    };
    let file = [
        required(134, "content", "int"),
        required(100, "file_path", "string"),
        required(101, "file_format", "string"),
        required(102, "partition", record("r102", &Vec::from_iter(partition.iter().map(partition_schema)))),
        required(103, "record_count", "long"),
        required(104, "file_size_in_bytes", "long"),
        map(108, "column_sizes", 117, "long"),
        map(109, "value_counts", 119, "long"),
        map(110, "null_value_counts", 121, "long"),
        map(137, "nan_value_counts", 138, "long"),
        map(125, "lower_bounds", 126, "bytes"),
        map(128, "upper_bounds", 129, "bytes"),
        optional(131, "key_metadata", "bytes"),
        optional(132, "split_offsets", list(133, "long")),
        optional(135, "equality_ids", list(136, "int")),
        optional(140, "sort_order_id", "int"),
        optional(143, "referenced_data_file", "string"),
    ];
    let entry = [
        required(0, "status", "int"),
        optional(1, "snapshot_id", "long"),
        optional(3, "sequence_number", "long"),
        optional(4, "file_sequence_number", "long"),
        required(2, "data_file", record("r2", &file)),
    ];
    record("manifest_entry", &entry)
}

fn partition_schema(field: &Field) -> Json {
    let unique = format!("_field_{}", field.id);
    let data_type = match field.data_type {
        Type::Date => json!({"type": "int", "logicalType": "date"}),
        Type::Time => json!({"type": "long", "logicalType": "time-micros"}),
        Type::Timestamp | Type::TimestampTz => {
            json!({"type": "long", "logicalType": "timestamp-micros", "adjust-to-utc": field.data_type != Type::Timestamp})
        }
        Type::Decimal(precision, scale) => json!({"type": "fixed", "name": unique, "size": decimal_bytes(precision),
            "logicalType": "decimal", "precision": precision, "scale": scale}),
        Type::Uuid => json!({"type": "fixed", "name": unique, "size": 16, "logicalType": "uuid"}),
        Type::Fixed(length) => json!({"type": "fixed", "name": unique, "size": length}),
        Type::Binary => json!("bytes"),
        _ => json!(field.data_type),
    };
    optional(
        field.id,
        if field.name.is_ascii() && is_valid_name(&field.name) { &field.name } else { &unique },
        data_type,
    )
}

fn put_entry(out: &mut Vec<u8>, entry: &Entry, partition: &[Field]) {
    fn put_items<T>(out: &mut Vec<u8>, items: &[T], put: impl Fn(&mut Vec<u8>, &T)) {
        put_option(out, (!items.is_empty()).then_some(items), |out, items| put_array(out, items, put));
    }
    let file = &entry.file;
    put_long(out, entry.status as i64);
    for number in [entry.snapshot_id, entry.sequence_number, entry.file_sequence_number] {
        put_option(out, Some(number), put_long);
    }
    put_long(out, file.content as i64);
    put_bytes(out, file.path.as_bytes());
    put_bytes(out, file.format.as_bytes());
    for (value, field) in file.partition.iter().zip(partition) {
        put_option(out, (!value.is_null()).then_some(value), |out, value| put_value(out, value, &field.data_type));
    }
    put_long(out, file.record_count);
    put_long(out, file.size_bytes);
    for counts in [&file.column_sizes, &file.value_counts, &file.null_counts, &file.nan_counts] {
        put_items(out, counts, |out, &(id, count)| [id, count].into_iter().for_each(|it| put_long(out, it)));
    }
    for bounds in [&file.lower_bounds, &file.upper_bounds] {
        put_items(out, bounds, |out, (id, bound)| {
            put_long(out, *id);
            put_bytes(out, bound);
        });
    }
    put_option(out, file.key_metadata.as_deref(), put_bytes);
    put_items(out, &file.split_offsets, |out, it| put_long(out, *it));
    put_items(out, &file.equality_ids, |out, it| put_long(out, *it));
    put_option(out, file.sort_order_id, put_long);
    put_option(out, file.referenced_data_file.as_deref().map(str::as_bytes), put_bytes);
}

fn put_value(out: &mut Vec<u8>, value: &Value, data_type: &Type) {
    match (value, data_type) {
        (Value::Int(value), _) => put_long(out, *value),
        (_, Type::Decimal(precision, _)) => {
            out.extend(&datum::unscaled(value).to_be_bytes()[16 - decimal_bytes(*precision)..]);
        }
        (_, Type::String | Type::Binary) => put_bytes(out, datum::as_bytes(value).unwrap_or_default()),
        _ => out.extend(datum::to_binary(value, data_type)),
    }
}
