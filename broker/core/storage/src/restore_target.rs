//! A data directory that a restore fills. Its `restoring` file keeps brokers from starting, from
//! before the first log is written until everything is durable (docs/internals/disk.md, "`restoring`").

use std::path::{Path, PathBuf};

use bytes::Bytes;
use uuid::Uuid;

use crate::bootstrap::BootstrapInfo;
use crate::data_dir::{self, DirectoryLock};
use crate::env::Env;
use crate::error::{Error, Result};
use crate::frame::{self, FieldReader, Kind};
use crate::hard_state::{GroupId, HardState, HardStateStore};
use crate::log::LogIdentity;
use crate::ownership::data::{self, DataDirEntry, RESTORING_FILE};
use crate::ownership::{self, partition};
use crate::remote::Chunk;
use crate::remote::format::{BLOCK_BYTES, Footer};
use crate::segment::header::SegmentHeader;

/// The contents of the `restoring` file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RestoreMarker {
    /// The new cluster.
    pub cluster_id: String,
    pub node_id: i32,
    pub directory_id: Uuid,
    /// Everything else that determines the directory's contents. Opaque to this crate.
    pub request: Vec<u8>,
}

/// A locked data directory that is being restored.
#[derive(Debug)]
pub struct RestoreTarget {
    env: Env,
    path: PathBuf,
    marker: RestoreMarker,
    _lock: DirectoryLock,
}

impl RestoreMarker {
    /// Returns `None` unless a restore into `directory` is running or was interrupted.
    pub fn load(env: &Env, directory: &Path) -> Result<Option<RestoreMarker>> {
        let path = directory.join(RESTORING_FILE);
        let Some(body) = frame::load(&*env.fs, &path, Kind::RESTORING)? else { return Ok(None) };
        let mut fields = FieldReader::new(&path, &body);
        let (cluster_id, node_id, directory_id) = (fields.string()?, fields.i32()?, Uuid::from_bytes(fields.array()?));
        let request = fields.bytes()?.to_vec();
        fields.finish().map(|()| Some(RestoreMarker { cluster_id, node_id, directory_id, request }))
    }

    fn save(&self, env: &Env, directory: &Path) -> Result<()> {
        let mut body = Vec::new();
        frame::put_string(&mut body, &self.cluster_id);
        body.extend_from_slice(&self.node_id.to_be_bytes());
        body.extend_from_slice(self.directory_id.as_bytes());
        frame::put_bytes(&mut body, &self.request);
        ownership::replace(&*env.fs, &directory.join(RESTORING_FILE), &frame::encode(Kind::RESTORING, &body))
    }
}

impl RestoreTarget {
    /// Whether a directory is missing or empty, apart from hidden files and what a process that
    /// was killed before its first write leaves. Fails if it has files that Leat did not write.
    pub fn is_unused(env: &Env, path: &Path) -> Result<bool> {
        data::check(env, path)?;
        let entries = match env.fs.list(path) {
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => return Ok(true),
            listed => listed.map_err(|e| Error::io("list", path, e))?,
        };
        let is_ignored =
            |name: &str| data::is_hidden(name) || name == "lock" || data::parse(name) == DataDirEntry::TempFile;
        Ok(entries.iter().all(|entry| is_ignored(&entry.name)))
    }

    /// Locks and marks a directory that is unused or has an interrupted restore. The complete logs
    /// of that restore are kept if it has the same marker, and deleted otherwise.
    pub fn open(env: &Env, path: &Path, marker: RestoreMarker) -> Result<RestoreTarget> {
        env.fs.create_private_dir(path).map_err(|e| Error::io("create", path, e))?;
        let lock = DirectoryLock::acquire(env, path)?;
        let previous = RestoreMarker::load(env, path)?;
        if previous.is_none() && !Self::is_unused(env, path)? {
            return Err(Error::io("restore into", path, std::io::ErrorKind::DirectoryNotEmpty.into()));
        }
        let keeps_logs = previous.as_ref() == Some(&marker);
        if !keeps_logs && let Some(previous) = previous {
            // Half-deleted logs must not count as complete if the earlier request is repeated.
            RestoreMarker { request: Vec::new(), ..previous }.save(env, path)?;
        }
        for entry in env.fs.list(path).map_err(|e| Error::io("list", path, e))? {
            let is_obsolete = match data::parse(&entry.name) {
                DataDirEntry::Partition { .. } => !keeps_logs,
                DataDirEntry::StagedSnapshot | DataDirEntry::CompleteSnapshot(_) | DataDirEntry::Deleted => true,
                _ => false,
            };
            if is_obsolete && entry.is_dir {
                partition::clear(env, &path.join(&entry.name))?;
            }
        }
        env.fs.sync_dir(path).map_err(|e| Error::io("sync", path, e))?;
        marker.save(env, path)?;
        Ok(RestoreTarget { env: env.clone(), path: path.to_owned(), marker, _lock: lock })
    }

    pub fn marker(&self) -> &RestoreMarker {
        &self.marker
    }

    /// The path of a partition's directory. It exists only once its log is complete.
    pub fn partition_path(&self, topic: &str, partition: i32) -> PathBuf {
        self.path.join(format!("{topic}-{partition}"))
    }

    /// Writes the files that identify the node, and the first term of each of its Raft groups.
    pub fn initialize(&self, bootstrap: &BootstrapInfo, terms: &[(GroupId, u64)]) -> Result<()> {
        bootstrap.save(&self.env, &self.path)?;
        HardStateStore::create(&self.env, &self.path, false)?;
        let mut hard_states = HardStateStore::open(&self.env, &self.path, true)?;
        for &(group, term) in terms {
            hard_states.record(group, HardState { term, vote: 0 });
        }
        hard_states.sync()?;
        data_dir::save_meta(&self.env, &self.path, &self.marker.cluster_id, self.marker.node_id)?;
        data_dir::save_first_boot(&self.env, &self.path)
    }

    /// Lets a broker start from the directory.
    pub fn complete(self) -> Result<()> {
        let path = self.path.join(RESTORING_FILE);
        ownership::remove(&*self.env.fs, &path)?;
        ownership::sync_parent(&*self.env.fs, &path)
    }
}

/// Returns the segment header `frame` with `membership` as the group's initial one. `path` is used
/// only in errors.
pub fn header_with_membership(path: &Path, frame: &[u8], membership: Bytes) -> Result<Bytes> {
    Ok(SegmentHeader { membership, membership_index: 0, ..SegmentHeader::decode(path, frame)? }.encode())
}

/// The header of a log's first segment, whose first entry follows the one with the index and term
/// `previous`.
pub fn first_header(
    identity: LogIdentity,
    base_offset: i64,
    previous: (u64, u64),
    membership: Bytes,
    now_ms: i64,
) -> Bytes {
    let header = SegmentHeader {
        identity,
        base_offset,
        first_index: previous.0 + 1,
        previous_index: previous.0,
        previous_term: previous.1,
        log_start_offset: base_offset,
        created_ms: now_ms,
        producers_checksum: 0,
        membership_index: 0,
        membership,
        cleaned: None,
    };
    header.encode()
}

/// Builds a chunk that takes the place of `lost` under another name. `frames` must have the same
/// entries and offsets.
pub fn substitute_chunk(group: GroupId, lost: &Chunk, frames: &[u8]) -> Result<(Chunk, Bytes)> {
    let identity = LogIdentity { topic_id: group.topic_id, partition: group.partition, replica_id: 0 };
    let previous = (lost.first_index.saturating_sub(1), 0);
    let header = first_header(identity, lost.base_offset, previous, Bytes::new(), lost.written_ms);
    let mut object = [&header[..], frames].concat();
    let index = Footer::index(&object, header.len(), lost.first_index, BLOCK_BYTES)
        .map_err(|what| Error::Remote { object: lost.name(), what })?;
    let has_pipeline_frames = index.blocks.iter().any(|block| block.first_pipeline_index.is_some());
    let footer = index.encode(i32::try_from(lost.term).unwrap_or(i32::MAX));
    object.extend_from_slice(&footer);
    let chunk = Chunk {
        nonce: lost.nonce.wrapping_add(1),
        max_timestamp: index.blocks.iter().map(|block| block.max_timestamp).max().unwrap_or(-1),
        len: object.len() as u32,
        footer_len: footer.len() as u32,
        footer_crc: crc32fast::hash(&footer),
        has_pipeline_frames,
        newest_pipeline: lost.newest_pipeline.filter(|_| has_pipeline_frames),
        ..*lost
    };
    let object = Bytes::from(object);
    crate::remote::verify_chunk(&chunk, &object)?;
    Ok((chunk, object))
}
