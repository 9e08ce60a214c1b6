//! A partition's state at one applied index, saved so that startup scans only the later entries.
//!
//! Save a checkpoint only when every entry up to `applied` and its index entries are durable
//! ([`Log::sync_indexes`](crate::Log::sync_indexes)): recovery treats an invalid log entry up to
//! `applied` as corruption, not as a torn write.

use std::io;
use std::path::Path;

use bytes::Bytes;

use crate::env::Env;
use crate::error::{Error, Result};
use crate::frame::{self, FieldReader, Kind};
use crate::ownership;
use crate::remote::RemoteLog;

const KIND: Kind = Kind::CHECKPOINT;

/// The start of a leader epoch: log entries from `first_index` and `start_offset` up to the next
/// epoch belong to `term`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EpochEntry {
    pub term: u64,
    pub first_index: u64,
    pub start_offset: i64,
}

/// Returns the term of entry `index`; `None` before the first epoch. `epochs` must be in ascending
/// order.
pub fn term_at(epochs: &[EpochEntry], index: u64) -> Option<u64> {
    let after = epochs.partition_point(|epoch| epoch.first_index <= index);
    Some(epochs[after.checked_sub(1)?].term)
}

/// A partition's state at one applied index. docs/internals/disk.md describes the format.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Checkpoint {
    pub applied: u64,
    /// The commit index; at least `applied`.
    pub commit: u64,
    pub term_at_applied: u64,
    /// Offset of the first record after `applied`.
    pub end_offset_at_applied: i64,
    pub log_start_offset: i64,
    /// The Raft group's voters and learners (raft's `ConfState`), encoded as protobuf;
    /// `membership_index` is the index of the entry that established it.
    pub membership: Bytes,
    pub membership_index: u64,
    /// The encoded producer state, which is opaque to this crate.
    pub producers: Bytes,
    /// The leader epochs, in ascending order.
    pub epochs: Vec<EpochEntry>,
    /// The chunks in the object store. Stored only if there are any, which takes feature level 4.
    pub remote: RemoteLog,
}

impl Checkpoint {
    /// Reads the checkpoint of the partition in `directory`, if it has one.
    pub fn load(env: &Env, directory: &Path) -> Result<Option<Self>> {
        let path = directory.join("checkpoint");
        match frame::load(&*env.fs, &path, KIND)? {
            Some(body) => Self::decode(&path, &body).map(Some),
            None => Ok(None),
        }
    }

    /// Encodes the checkpoint as file contents.
    pub fn to_bytes(&self) -> Vec<u8> {
        self.encode()
    }

    /// Decodes the contents of a checkpoint file; `path` is used only in errors.
    pub fn from_bytes(path: &Path, bytes: &[u8]) -> Result<Self> {
        let (body, _) = frame::decode(path, KIND, bytes)?;
        Self::decode(path, body)
    }

    fn decode(path: &Path, body: &[u8]) -> Result<Self> {
        let mut fields = FieldReader::new(path, body);
        let mut checkpoint = Self {
            applied: fields.u64()?,
            commit: fields.u64()?,
            term_at_applied: fields.u64()?,
            end_offset_at_applied: fields.i64()?,
            log_start_offset: fields.i64()?,
            membership_index: fields.u64()?,
            membership: Bytes::copy_from_slice(fields.bytes()?),
            producers: Bytes::copy_from_slice(fields.bytes()?),
            epochs: Vec::new(),
            remote: RemoteLog::default(),
        };
        for _ in 0..fields.u32()? {
            let epoch = EpochEntry { term: fields.u64()?, first_index: fields.u64()?, start_offset: fields.i64()? };
            checkpoint.epochs.push(epoch);
        }
        if !fields.is_at_end() {
            checkpoint.remote = RemoteLog::decode(&mut fields)?;
        }
        fields.finish()?;
        Ok(checkpoint)
    }

    /// Replaces the checkpoint of the partition in `directory`. Durable on return.
    pub fn save(&self, env: &Env, directory: &Path) -> Result<()> {
        let (path, bytes) = (directory.join("checkpoint"), self.encode());
        if u32::try_from(bytes.len()).is_err() {
            // Lengths in the file have 32 bits. The existing checkpoint stays valid.
            return Err(Error::io("write", &path, io::ErrorKind::FileTooLarge.into()));
        }
        ownership::replace(&*env.fs, &path, &bytes)
    }

    fn encode(&self) -> Vec<u8> {
        let mut body = Vec::with_capacity(72 + self.membership.len() + self.producers.len() + 24 * self.epochs.len());
        for field in [self.applied, self.commit, self.term_at_applied] {
            body.extend_from_slice(&field.to_be_bytes());
        }
        for field in [self.end_offset_at_applied, self.log_start_offset] {
            body.extend_from_slice(&field.to_be_bytes());
        }
        body.extend_from_slice(&self.membership_index.to_be_bytes());
        frame::put_bytes(&mut body, &self.membership);
        frame::put_bytes(&mut body, &self.producers);
        body.extend_from_slice(&(self.epochs.len() as u32).to_be_bytes());
        for epoch in &self.epochs {
            body.extend_from_slice(&epoch.term.to_be_bytes());
            body.extend_from_slice(&epoch.first_index.to_be_bytes());
            body.extend_from_slice(&epoch.start_offset.to_be_bytes());
        }
        if !self.remote.is_empty() {
            self.remote.encode(&mut body);
        }
        frame::encode(KIND, &body)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn example() -> Checkpoint {
        Checkpoint {
            applied: 10,
            commit: 12,
            term_at_applied: 3,
            end_offset_at_applied: 100,
            log_start_offset: 5,
            membership: Bytes::from_static(b"m"),
            membership_index: 1,
            producers: Bytes::from_static(b"pp"),
            epochs: vec![
                EpochEntry { term: 1, first_index: 1, start_offset: 0 },
                EpochEntry { term: 3, first_index: 7, start_offset: 60 },
            ],
            remote: RemoteLog::default(),
        }
    }

    #[test]
    fn checkpoint_golden_bytes() {
        let bytes = example().encode();
        assert_eq!(bytes[..16], *b"LEATCKPT\0\x01\0\0\0\0\0\x6F");
        let mut body = vec![];
        for n in [10u64, 12, 3, 100, 5, 1] {
            body.extend_from_slice(&n.to_be_bytes());
        }
        body.extend_from_slice(b"\0\0\0\x01m\0\0\0\x02pp\0\0\0\x02");
        for n in [1u64, 1, 0, 3, 7, 60] {
            body.extend_from_slice(&n.to_be_bytes());
        }
        assert_eq!(bytes[20..], body);
    }

    /// The state grows with aborted transactions: each is listed as long as its records exist.
    #[test]
    fn a_large_state_round_trips() {
        let temp = tempfile::tempdir().unwrap();
        let large = Checkpoint { producers: vec![7; 70 << 20].into(), ..example() };
        large.save(&Env::default(), temp.path()).unwrap();
        assert!(Checkpoint::load(&Env::default(), temp.path()).unwrap() == Some(large));
    }

    #[test]
    fn save_and_load_round_trip_and_an_empty_directory_has_none() {
        let temp = tempfile::tempdir().unwrap();
        let env = Env::default();
        assert_eq!(Checkpoint::load(&env, temp.path()).unwrap(), None);
        example().save(&env, temp.path()).unwrap();
        assert_eq!(Checkpoint::load(&env, temp.path()).unwrap(), Some(example()));
    }
}
