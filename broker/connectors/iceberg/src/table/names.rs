//! The names of the files that Leat writes. They are how a sweep tells them from those of others.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use uuid::Uuid;

use crate::format::metadata::Metadata;

/// "leat" in ASCII.
const MARK: u128 = 0x6c65_6174;
const WRITER_DIGITS: usize = 20;

/// Identifies a file during one run of a sink.
pub(crate) type FileId = u64;

#[derive(Debug, Clone)]
pub(crate) struct Names {
    location: String,
    /// The mark, a hash of the table's UUID, and half of the sink's id. A renamed table can share its location with a new one.
    signature: Uuid,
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
        let signature = Uuid::from_u128(MARK << 96 | u128::from(hash) << 64 | u128::from(sink.as_u64_pair().1));
        Names { location: table.location.clone(), signature, writer_id, next_id: Arc::default() }
    }

    pub(crate) fn next_id(&self) -> FileId {
        self.next_id.fetch_add(1, Ordering::Relaxed)
    }

    pub(crate) fn data_file(&self, id: FileId) -> String {
        format!("{}/data/leat-{}.parquet", self.location, self.stem(id))
    }

    pub(crate) fn new_manifest(&self) -> String {
        format!("{}/metadata/{}.avro", self.location, self.stem(self.next_id()))
    }

    /// Some stores accept only this form for a manifest.
    fn stem(&self, id: FileId) -> String {
        format!("{}-m{:0WRITER_DIGITS$}{id}", self.signature, self.writer_id)
    }

    pub(crate) fn author(&self, path: &str) -> Author {
        let parse = || {
            let (signature, digits) = path.rsplit('/').next()?.trim_start_matches("leat-").split_once("-m")?;
            Some((Uuid::try_parse(signature).ok()?, digits.get(..WRITER_DIGITS)?.parse::<u64>().ok()?))
        };
        match parse().filter(|(signature, _)| signature.as_u64_pair().0 == self.signature.as_u64_pair().0) {
            Some((signature, _)) if signature != self.signature => Author::OtherSink,
            Some((_, writer_id)) if writer_id <= self.writer_id => Author::ThisSink,
            _ => Author::Unknown,
        }
    }
}
