//! Detects the statements that change a table's rows without a trace in logical replication, by
//! comparing the catalog with its earlier state.

use std::collections::BTreeMap;

use leat_values::postgres::PgType;
use md5::{Digest, Md5};

use super::capture::{Capture, Verdict, attribute_numbers};
use super::evolution;
use super::task::Task;
use crate::postgres::client::{Client, Result};
use crate::postgres::types::Attribute;

/// One statement, so that a rewrite changes the file and the attributes together.
const VERSIONS: &str = "
    SELECT c.relfilenode,
        ARRAY(SELECT a.xmin FROM pg_attribute a WHERE attrelid = c.oid AND attnum = ANY ($3::int2[]) ORDER BY attnum),
        (SELECT concat(p.xmin, ' ', r.oid) FROM pg_publication p
            LEFT JOIN pg_publication_rel r ON r.prpubid = p.oid AND r.prrelid = c.oid WHERE p.pubname = $2)
    FROM pg_class c WHERE c.oid = $1";

const ENUM_LABELS: &str = "
    SELECT DISTINCT concat(e.oid, ' ', enumlabel) FROM pg_attribute JOIN pg_type t ON t.oid = atttypid
        JOIN pg_enum e ON enumtypid IN (t.oid, t.typelem, t.typbasetype)
    WHERE attrelid = $1 AND attnum = ANY ($2::int2[])";

/// The file node of a partition that only the stream has shown.
const UNKNOWN_FILE: u32 = 0;

/// The hash of a column that is not read.
const NO_COLUMN: u32 = 0;

/// A column changes from one of these to the other without a change of its values, unless its table is rewritten.
const TEXT_TYPES: [PgType; 2] = [PgType::TEXT, PgType::VARCHAR];

/// It is part of every commit, so it has hashes instead of names.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct Fingerprint {
    #[prost(uint32, tag = "1")]
    pub(super) oid: u32,
    #[prost(uint32, tag = "2")]
    file_node: u32,
    /// The number and the type of each column.
    #[prost(fixed32, repeated, tag = "3")]
    columns: Vec<u32>,
    /// The transactions that last altered the columns.
    #[prost(fixed32, tag = "4")]
    column_versions: u32,
    #[prost(fixed32, tag = "5")]
    publication_version: u32,
    /// Sorted.
    #[prost(fixed32, repeated, tag = "6")]
    enum_labels: Vec<u32>,
    /// File nodes by OID.
    #[prost(btree_map = "uint32, uint32", tag = "7")]
    partitions: BTreeMap<u32, u32>,
    /// The number and the declared type of each attribute, whether it is read or not, unless its column has yet to
    /// follow that type. From feature level 6.
    #[prost(fixed32, repeated, tag = "8")]
    types: Vec<u32>,
}

impl Fingerprint {
    pub(super) async fn read(task: &mut Task<'_>, index: usize, capture: &Capture) -> Result<Fingerprint> {
        let (types, Task { sql, publication, .. }) = (types(task, index, capture), task);
        let (oid, numbers) = (capture.relation.oid.to_string(), attribute_numbers(capture.present()));
        let versions = sql.query(VERSIONS, &[&oid, &publication.name, &numbers]).await?.pop().unwrap_or_default();
        let mut enum_labels = Vec::new();
        if capture.present().any(|it| it.base_type.is_none()) {
            enum_labels.extend(sql.query(ENUM_LABELS, &[&oid, &numbers]).await?.iter().map(|row| hash(row.text(0))));
            enum_labels.sort_unstable();
        }
        let column = |it: &Option<Attribute>| it.as_ref().map_or(NO_COLUMN, |it| column_hash(it.number, it.type_oid));
        Ok(Fingerprint {
            oid: capture.relation.oid,
            file_node: versions.parse(0)?,
            columns: capture.attributes.iter().map(column).collect(),
            column_versions: hash(versions.text(1)),
            publication_version: hash(versions.text(2)),
            enum_labels,
            partitions: capture.partitions.iter().map(|it| (it.oid, it.file_node)).collect(),
            types,
        })
    }

    pub(super) fn is_retyped(&self, attribute: &Attribute) -> bool {
        !self.types.is_empty() && !self.types.contains(&type_hash(attribute))
    }

    /// `current` is that of `capture`. Returns why the table needs a new snapshot, if it does.
    pub(super) fn check(&self, current: &Fingerprint, capture: &Capture, has_key: bool) -> Verdict<Option<String>> {
        let name = capture.relation.sql_name();
        let mut columns = capture.attributes.iter().enumerate().filter_map(|(index, it)| Some((index, it.as_ref()?)));
        Ok(Some(if self.oid != current.oid {
            return Err(format!("{name} was replaced by another table"));
        } else if self.publication_version != current.publication_version {
            return Err(format!(
                "{name} was removed from its publication, or that was altered, so changes can be missing"
            ));
        } else if let Some((_, changed)) = columns.find(|(column, attribute)| !self.has_values(*column, attribute)) {
            format!("the column {} of {name} was replaced or given another type", changed.name)
        } else if !has_key
            && self.columns.iter().zip(&current.columns).any(|(old, new)| old != new && *new == NO_COLUMN)
        {
            format!("{name} has lost a column, by which its rows were identified")
        } else if self.file_node != current.file_node && self.column_versions != current.column_versions {
            format!("a column of {name} was altered and the table rewritten")
        } else if self.enum_labels.iter().any(|label| current.enum_labels.binary_search(label).is_err()) {
            format!("an enum value in {name} was renamed")
        } else {
            return Ok(None);
        }))
    }

    /// Whether a column was read from this attribute, whatever its name was.
    pub(super) fn has_values(&self, column: usize, attribute: &Attribute) -> bool {
        let is_text = TEXT_TYPES.iter().any(|it| it.oid() == attribute.type_oid);
        let mut types = TEXT_TYPES.iter().filter(|_| is_text).map(|it| it.oid()).chain([attribute.type_oid]);
        types.any(|oid| self.columns.get(column) == Some(&column_hash(attribute.number, oid)))
    }

    /// Records that the topic has rows of a partition, which may be gone before the catalog is read.
    pub(super) fn add_partition(&mut self, oid: u32) {
        self.partitions.entry(oid).or_insert(UNKNOWN_FILE);
    }

    /// Whether rows can have come or gone with a partition.
    pub(super) async fn has_partition_changes(&self, sql: &mut Client, capture: &Capture) -> Result<bool> {
        for partition in &capture.partitions {
            let known = self.partitions.get(&partition.oid).copied().filter(|file| *file != UNKNOWN_FILE);
            // A table's first file is named after its OID.
            if partition.file_node != known.unwrap_or(partition.oid) {
                return Ok(true);
            }
            if known.is_none() && partition.was_attached {
                let is_empty = sql.query("SELECT pg_relation_size($1::oid) = 0", &[&partition.oid.to_string()]).await?;
                if !is_empty.first().is_some_and(|row| row.is_true(0)) {
                    return Ok(true);
                }
            }
        }
        let remaining = capture.partitions.iter().filter(|it| self.partitions.contains_key(&it.oid));
        Ok(remaining.count() < self.partitions.len())
    }
}

fn column_hash(number: i16, type_oid: u32) -> u32 {
    hash(&format!("{number} {type_oid}"))
}

fn types(task: &Task<'_>, index: usize, capture: &Capture) -> Vec<u32> {
    if !task.output.has_level_6() {
        return Vec::new();
    }
    let pending = Vec::from_iter(evolution::widened(task, index, capture).map(|(_, it)| it.number));
    let followed = capture.relation.attributes.iter().filter(|it| !pending.contains(&it.number));
    followed.map(type_hash).chain([NO_COLUMN]).collect()
}

fn type_hash(attribute: &Attribute) -> u32 {
    hash(&format!("{} {} {}", attribute.number, attribute.type_oid, attribute.type_modifier))
}

fn hash(text: &str) -> u32 {
    let digest = Md5::digest(text);
    u32::from_le_bytes([digest[0], digest[1], digest[2], digest[3]])
}
