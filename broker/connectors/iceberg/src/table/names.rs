//! The names of the files that Leat writes. They are how a sweep tells them from those of others.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use uuid::Uuid;

use crate::format::metadata::Metadata;

const PREFIX: &str = "leat-";

/// Identifies a file during one run of a sink.
pub(crate) type FileId = u64;

#[derive(Debug, Clone)]
pub(crate) struct Names {
    location: String,
    /// A hash of the table's UUID, since a renamed table can share its location with a new one.
    table: String,
    sink: Uuid,
    pub(crate) writer_id: u64,
    next_id: Arc<AtomicU64>,
}

/// Who has written a file.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Author {
    /// This run of the sink, or an earlier one.
    ThisSink,
    OtherSink,
    /// Another engine, or a successor.
    Unknown,
}

impl Names {
    pub(crate) fn new(table: &Metadata, sink: Uuid, writer_id: u64) -> Names {
        let hash = murmur3::murmur3_32(&mut table.table_uuid.as_bytes(), 0).unwrap_or_default();
        Names {
            location: table.location.clone(),
            table: format!("{hash:08x}"),
            sink,
            writer_id,
            next_id: Arc::default(),
        }
    }

    pub(crate) fn next_id(&self) -> FileId {
        self.next_id.fetch_add(1, Ordering::Relaxed)
    }

    pub(crate) fn data_file(&self, id: FileId) -> String {
        format!("{}/data/{}-{id}.parquet", self.location, self.signature())
    }

    /// Some stores accept only a UUID as the name.
    pub(crate) fn new_manifest(&self) -> String {
        let name = Uuid::from_u64_pair(self.writer_id, self.next_id());
        format!("{}/metadata/{}/{name}.avro", self.location, self.signature())
    }

    fn signature(&self) -> String {
        format!("{PREFIX}{}-{}-{:x}", self.table, self.sink.simple(), self.writer_id)
    }

    pub(crate) fn author(&self, path: &str) -> Author {
        let name = path
            .rsplit('/')
            .nth(path.ends_with(".avro").into())
            .and_then(|it| it.strip_prefix(PREFIX))
            .unwrap_or_default();
        let [table, sink, writer, ..] = Vec::from_iter(name.split('-'))[..] else { return Author::Unknown };
        match (Uuid::try_parse(sink), u64::from_str_radix(writer, 16)) {
            (Ok(sink), Ok(_)) if table == self.table && sink != self.sink => Author::OtherSink,
            (Ok(_), Ok(writer_id)) if table == self.table && writer_id <= self.writer_id => Author::ThisSink,
            _ => Author::Unknown,
        }
    }
}
