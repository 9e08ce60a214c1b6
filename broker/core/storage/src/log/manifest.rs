//! The manifest file records how far a compacted log is clean, where its Raft entries start, and
//! which cleaned segment is being swapped in (docs/internals/disk.md, "Compaction"). A cleaned segment is
//! committed as soon as a manifest that refers to it is written.

use std::path::{Path, PathBuf};

use super::{LogIdentity, View};
use crate::env::Env;
use crate::error::Result;
use crate::frame::{self, FieldReader, Kind};
use crate::ownership;
use crate::segment::name::{self, FileKind};

const KIND: Kind = Kind::MANIFEST;
const FILE_NAME: &str = "manifest";

/// The compaction state of a log, as stored in its `manifest` file.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Manifest {
    /// Raft index of the first entry that Raft may still read, and the term of the entry before it.
    pub(crate) first_index: u64,
    pub(crate) previous_term: u64,
    /// Below this offset no key has two records.
    pub(crate) clean_end: i64,
    pub(crate) swap: Option<SwapRange>,
}

/// The range of offsets that a cleaned segment replaces.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SwapRange {
    pub(crate) base_offset: i64,
    pub(crate) end_offset: i64,
}

impl Manifest {
    /// The manifest that describes `view`.
    pub(crate) fn from_view(view: &View) -> Self {
        let View { first_index, previous_term, clean_end, .. } = *view;
        Self { first_index, previous_term, clean_end, swap: None }
    }

    /// Reads the manifest; `None` if there is none, or if it belongs to another topic or partition.
    pub(crate) fn load(env: &Env, directory: &Path, identity: &LogIdentity) -> Result<Option<Self>> {
        let path = path(directory);
        let Some(body) = frame::load(&*env.fs, &path, KIND)? else { return Ok(None) };
        let mut fields = FieldReader::new(&path, &body);
        let is_same_partition = (fields.array()?, fields.i32()?) == (*identity.topic_id.as_bytes(), identity.partition);
        let (first_index, previous_term, clean_end) = (fields.u64()?, fields.u64()?, fields.i64()?);
        let swap = SwapRange { base_offset: fields.i64()?, end_offset: fields.i64()? };
        fields.finish()?;
        let swap = (swap.base_offset >= 0).then_some(swap);
        Ok(is_same_partition.then_some(Self { first_index, previous_term, clean_end, swap }))
    }

    /// Replaces the manifest. Durable on return.
    pub(crate) fn save(&self, env: &Env, directory: &Path, identity: &LogIdentity) -> Result<()> {
        ownership::replace(&*env.fs, &path(directory), &self.encode(identity))
    }

    fn encode(&self, identity: &LogIdentity) -> Vec<u8> {
        let swap = self.swap.unwrap_or(SwapRange { base_offset: -1, end_offset: -1 });
        let mut body = Vec::with_capacity(60);
        body.extend_from_slice(identity.topic_id.as_bytes());
        body.extend_from_slice(&identity.partition.to_be_bytes());
        body.extend_from_slice(&self.first_index.to_be_bytes());
        body.extend_from_slice(&self.previous_term.to_be_bytes());
        for offset in [self.clean_end, swap.base_offset, swap.end_offset] {
            body.extend_from_slice(&offset.to_be_bytes());
        }
        frame::encode(KIND, &body)
    }
}

impl SwapRange {
    /// Renames the cleaned files to their final names, those of the first old segment, and deletes
    /// the other old segments, whose base offsets are `replaced`. If a crash interrupts this, call
    /// it again.
    pub(crate) fn finish(
        &self,
        env: &Env,
        directory: &Path,
        cleaned_file_kinds: impl IntoIterator<Item = FileKind>,
        replaced: impl IntoIterator<Item = i64>,
    ) -> Result<()> {
        for file_kind in cleaned_file_kinds {
            let from = name::cleaned_path(directory, self.base_offset, file_kind);
            let to = name::path(directory, self.base_offset, file_kind);
            ownership::rename(&*env.fs, &from, &to)?;
        }
        for base in replaced {
            FileKind::ALL
                .into_iter()
                .try_for_each(|file_kind| ownership::remove(&*env.fs, &name::path(directory, base, file_kind)))?;
        }
        Ok(())
    }

    /// Whether a segment with this base offset is one of the old segments after the first.
    pub(crate) fn covers(&self, base_offset: i64) -> bool {
        self.base_offset < base_offset && base_offset < self.end_offset
    }
}

fn path(directory: &Path) -> PathBuf {
    directory.join(FILE_NAME)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::testing::identity;
    use uuid::Uuid;

    #[test]
    fn manifest_golden_bytes() {
        let swap = Some(SwapRange { base_offset: 4, end_offset: 5 });
        let bytes = Manifest { first_index: 1, previous_term: 2, clean_end: 3, swap }.encode(&identity());
        assert_eq!(bytes[..16], *b"LEATMNFT\0\x01\0\0\0\0\0\x3C");
        let mut body = identity().topic_id.as_bytes().to_vec();
        body.extend_from_slice(&0u32.to_be_bytes());
        for n in [1u64, 2, 3, 4, 5] {
            body.extend_from_slice(&n.to_be_bytes());
        }
        assert_eq!(bytes[20..], body);
    }

    #[test]
    fn a_manifest_loads_only_for_its_own_topic() {
        let temp = tempfile::tempdir().unwrap();
        let (env, log_identity) = (Env::default(), identity());
        assert_eq!(Manifest::load(&env, temp.path(), &log_identity).unwrap(), None);
        let manifest = Manifest { first_index: 9, previous_term: 1, clean_end: 8, swap: None };
        manifest.save(&env, temp.path(), &log_identity).unwrap();
        assert_eq!(Manifest::load(&env, temp.path(), &log_identity).unwrap(), Some(manifest));
        let other = LogIdentity { topic_id: Uuid::from_u128(7), ..log_identity };
        assert_eq!(Manifest::load(&env, temp.path(), &other).unwrap(), None);
    }
}
