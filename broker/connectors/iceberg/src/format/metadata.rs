//! A table's metadata file, and the updates that a commit consists of. Unknown members are kept.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json, json};

use super::partition::Spec;
use super::schema::{Field, Schema, Type, find_field};

pub(crate) const MAIN: &str = "main";

/// Partition fields have greater ids.
const PARTITION_ID_BASE: i32 = 999;

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Metadata {
    format_version: i32,
    pub(crate) table_uuid: String,
    pub(crate) location: String,
    #[serde(default)]
    pub(crate) last_sequence_number: i64,
    pub(crate) last_updated_ms: i64,
    pub(crate) last_column_id: i32,
    pub(crate) current_schema_id: i32,
    pub(crate) schemas: Vec<Schema>,
    pub(crate) default_spec_id: i32,
    pub(crate) partition_specs: Vec<Spec>,
    #[serde(default)]
    last_partition_id: i32,
    #[serde(default)]
    pub(crate) properties: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    current_snapshot_id: Option<i64>,
    #[serde(default)]
    pub(crate) refs: BTreeMap<String, Reference>,
    #[serde(default)]
    pub(crate) snapshots: Vec<Snapshot>,
    #[serde(default)]
    snapshot_log: Vec<Json>,
    #[serde(default)]
    pub(crate) metadata_log: Vec<Json>,
    #[serde(flatten)]
    other: Map<String, Json>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Snapshot {
    #[serde(default)]
    pub(crate) sequence_number: i64,
    pub(crate) snapshot_id: i64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) parent_snapshot_id: Option<i64>,
    pub(crate) timestamp_ms: i64,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) summary: BTreeMap<String, String>,
    pub(crate) manifest_list: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) schema_id: Option<i32>,
    #[serde(flatten)]
    pub(crate) other: Map<String, Json>,
}

/// A branch or a tag.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Reference {
    pub(crate) snapshot_id: i64,
    #[serde(rename = "type")]
    pub(crate) kind: String,
    /// Its retention.
    #[serde(flatten)]
    other: Map<String, Json>,
}

/// As a REST catalog takes it.
#[derive(Debug, Clone, Serialize)]
#[serde(tag = "action", rename_all = "kebab-case", rename_all_fields = "kebab-case")]
pub(crate) enum Update {
    AddSchema {
        schema: Schema,
        last_column_id: i32,
    },
    SetCurrentSchema {
        schema_id: i32,
    },
    AddSpec {
        spec: Spec,
    },
    SetDefaultSpec {
        spec_id: i32,
    },
    AddSnapshot {
        snapshot: Snapshot,
    },
    SetSnapshotRef {
        ref_name: &'static str,
        #[serde(flatten)]
        reference: Reference,
    },
    RemoveSnapshots {
        snapshot_ids: Vec<i64>,
    },
    SetProperties {
        updates: BTreeMap<String, String>,
    },
}

impl Metadata {
    /// Of a new table, before its schema and its spec are added.
    pub(crate) fn empty(table_uuid: String, location: String) -> Metadata {
        let sort_orders = json!([{"order-id": 0, "fields": []}]);
        Metadata {
            format_version: 2,
            table_uuid,
            location,
            last_sequence_number: 0,
            last_updated_ms: 0,
            last_column_id: 0,
            current_schema_id: 0,
            schemas: Vec::new(),
            default_spec_id: 0,
            partition_specs: Vec::new(),
            last_partition_id: PARTITION_ID_BASE,
            properties: BTreeMap::new(),
            current_snapshot_id: None,
            refs: BTreeMap::new(),
            snapshots: Vec::new(),
            snapshot_log: Vec::new(),
            metadata_log: Vec::new(),
            other: Map::from_iter([("default-sort-order-id".into(), json!(0)), ("sort-orders".into(), sort_orders)]),
        }
    }

    /// The error is a predicate for the table.
    pub(crate) fn parse(mut json: Json) -> Result<Metadata, String> {
        if json["format-version"] != 2 {
            return Err(format!("has format version {}, and the sink writes only version 2", json["format-version"]));
        }
        json.as_object_mut().into_iter().for_each(|members| members.retain(|_, value| !value.is_null()));
        let mut metadata = Metadata::deserialize(json).map_err(|error| format!("has invalid metadata: {error}"))?;
        metadata.location.truncate(metadata.location.trim_end_matches('/').len());
        metadata.current_snapshot_id.take_if(|id| *id == -1);
        let has_head = metadata.head_id().is_none() || metadata.head().is_some();
        if has_head && !metadata.schema().fields.is_empty() && metadata.spec(metadata.default_spec_id).is_some() {
            return Ok(metadata);
        }
        Err("has invalid metadata: its current schema, partition spec or snapshot is missing".to_owned())
    }

    /// The current schema.
    pub(crate) fn schema(&self) -> &Schema {
        static EMPTY: Schema = Schema { schema_id: 0, identifier_field_ids: Vec::new(), fields: Vec::new() };
        self.schemas.iter().find(|it| it.schema_id == self.current_schema_id).unwrap_or(&EMPTY)
    }

    pub(crate) fn spec(&self, id: i32) -> Option<&Spec> {
        self.partition_specs.iter().find(|it| it.spec_id == id)
    }

    pub(crate) fn last_partition_id(&self) -> i32 {
        let fields = self.partition_specs.iter().flat_map(|it| &it.fields);
        fields.map(|it| it.field_id).fold(self.last_partition_id.max(PARTITION_ID_BASE), i32::max)
    }

    /// The fields of a spec's partitions. A dropped column has the type of the last schema with it.
    pub(crate) fn partition_fields(&self, spec: &Spec) -> Vec<Field> {
        let fields = spec.fields.iter().map(|it| {
            let mut schemas = [self.schema()].into_iter().chain(self.schemas.iter().rev());
            let source = schemas.find_map(|schema| find_field(&schema.fields, it.source_id));
            let data_type = source.and_then(|(_, source)| it.transform.result_type(&source.data_type));
            Field::new(it.field_id, &it.name, false, data_type.unwrap_or(Type::Int))
        });
        fields.collect()
    }

    /// Of the current snapshot.
    pub(crate) fn head_id(&self) -> Option<i64> {
        self.refs.get(MAIN).map(|it| it.snapshot_id).or(self.current_snapshot_id)
    }

    pub(crate) fn head(&self) -> Option<&Snapshot> {
        self.ancestors(self.head_id()).next()
    }

    /// A snapshot, and then its ancestors until one has expired.
    pub(crate) fn ancestors(&self, id: Option<i64>) -> impl Iterator<Item = &Snapshot> {
        let by_id = BTreeMap::from_iter(self.snapshots.iter().map(|it| (Some(it.snapshot_id), it)));
        let first = by_id.get(&id).copied();
        std::iter::successors(first, move |it| by_id.get(&it.parent_snapshot_id).copied()).take(self.snapshots.len())
    }

    /// The updates that make a snapshot the current one.
    pub(crate) fn advance_to(&self, snapshot: Snapshot) -> [Update; 2] {
        let other = self.refs.get(MAIN).map(|it| it.other.clone()).unwrap_or_default();
        let reference = Reference { snapshot_id: snapshot.snapshot_id, kind: "branch".to_owned(), other };
        [Update::AddSnapshot { snapshot }, Update::SetSnapshotRef { ref_name: MAIN, reference }]
    }

    /// Does what a catalog does.
    pub(crate) fn apply(&mut self, update: Update) {
        match update {
            Update::AddSchema { schema, last_column_id } => {
                self.last_column_id = last_column_id;
                self.schemas.push(schema);
            }
            Update::SetCurrentSchema { schema_id } => self.current_schema_id = schema_id,
            Update::AddSpec { spec } => {
                self.partition_specs.push(spec);
                self.last_partition_id = self.last_partition_id();
            }
            Update::SetDefaultSpec { spec_id } => self.default_spec_id = spec_id,
            Update::AddSnapshot { snapshot } => {
                self.last_sequence_number = snapshot.sequence_number;
                self.last_updated_ms = self.last_updated_ms.max(snapshot.timestamp_ms);
                self.snapshots.push(snapshot);
            }
            Update::SetSnapshotRef { ref_name, reference } => {
                let id = reference.snapshot_id;
                let timestamp_ms = self.snapshots.iter().rfind(|it| it.snapshot_id == id).map(|it| it.timestamp_ms);
                self.snapshot_log.push(json!({"timestamp-ms": timestamp_ms, "snapshot-id": id}));
                self.current_snapshot_id = Some(id);
                self.refs.insert(ref_name.to_owned(), reference);
            }
            Update::RemoveSnapshots { snapshot_ids } => self.remove_snapshots(&snapshot_ids),
            Update::SetProperties { updates } => self.properties.extend(updates),
        }
    }

    fn remove_snapshots(&mut self, ids: &[i64]) {
        let is_removed = |entry: &Json| entry["snapshot-id"].as_i64().is_some_and(|id| ids.contains(&id));
        self.snapshots.retain(|it| !ids.contains(&it.snapshot_id));
        // With a gap in the log, time travel would choose a snapshot that was not current.
        self.snapshot_log.drain(..self.snapshot_log.iter().rposition(is_removed).map_or(0, |last| last + 1));
        for name in ["statistics", "partition-statistics"] {
            if let Some(Json::Array(files)) = self.other.get_mut(name) {
                files.retain(|it| !is_removed(it));
            }
        }
    }
}
