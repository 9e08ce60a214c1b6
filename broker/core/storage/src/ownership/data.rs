//! The data directory: whether it belongs to Leat, and what its entry names mean.

use std::io::ErrorKind;
use std::path::Path;

use crate::env::Env;
use crate::error::{Error, Result};
use crate::frame::{self, Kind};
use crate::fs::{Fs, Mode, read_full_at};
use crate::journal::files as journal;

use super::TEMP_SUFFIX;
use super::partition::DELETED_SUFFIX;

/// Directory suffixes of a snapshot that is being received, and of a complete one that is replacing
/// the partition directory.
pub(crate) const STAGED_SUFFIX: &str = ".seed";
pub(crate) const COMPLETE_SUFFIX: &str = ".seeded";
/// The suffix of a quarantined partition directory.
pub(crate) const STRAY_SUFFIX: &str = ".stray";

const LOCK_FILE: &str = "lock";
/// Exists while `leat restore` fills the directory.
pub(crate) const RESTORING_FILE: &str = "restoring";
const METADATA_FILE_NAMES: [&str; 18] = [
    LOCK_FILE,
    "meta",
    "cluster",
    "boot",
    "ballots",
    "lost-votes",
    "strays",
    "reserve",
    "inventory",
    "incarnations",
    "scrub",
    "quarantine",
    crate::clock_lag::FILE_NAME,
    crate::connector_keys::FILE_NAME,
    RESTORING_FILE,
    journal::MANIFEST_NAME,
    journal::DATA_NAMES[0],
    journal::DATA_NAMES[1],
];

/// A file that starts with this many zeros was never written. The value exceeds the length of a
/// metadata file's header.
const UNWRITTEN_BYTES: usize = 64;

/// What a name in a data directory denotes. Only the contents prove that Leat created it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DataDirEntry<'a> {
    /// One of the small metadata files.
    MetadataFile,
    /// A metadata file that was being written when the process exited.
    TempFile,
    /// `<topic>-<partition>`
    Partition {
        topic: &'a str,
        partition: i32,
    },
    Deleted,
    /// A snapshot that is being received for a partition.
    StagedSnapshot,
    /// A complete snapshot for the partition directory of this name.
    CompleteSnapshot(&'a str),
    /// A quarantined partition; the topic name may be truncated.
    Stray {
        topic: &'a str,
        partition: i32,
    },
    Other,
}

pub(crate) fn parse(name: &str) -> DataDirEntry<'_> {
    if METADATA_FILE_NAMES.contains(&name) {
        return DataDirEntry::MetadataFile;
    }
    if name.strip_suffix(TEMP_SUFFIX).is_some_and(|name| METADATA_FILE_NAMES.contains(&name)) {
        return DataDirEntry::TempFile;
    }
    if let Some((topic, partition)) = parse_partition(name) {
        return DataDirEntry::Partition { topic, partition };
    }
    let is_partition = |name: &&str| parse_partition(name).is_some();
    let numbered = |suffix| name.strip_suffix(suffix)?.rsplit_once('.').filter(|(_, number)| is_number(number));
    if let Some(name) = name.strip_suffix(COMPLETE_SUFFIX).filter(is_partition) {
        return DataDirEntry::CompleteSnapshot(name);
    }
    if let Some((name, _)) = numbered(STAGED_SUFFIX)
        && is_partition(&name)
    {
        return DataDirEntry::StagedSnapshot;
    }
    if let Some((topic, partition)) = numbered(STRAY_SUFFIX).and_then(|(name, _)| parse_partition(name)) {
        return DataDirEntry::Stray { topic, partition };
    }
    let is_topic_id = |(id, _): &(&str, i32)| id.len() == 32 && id.bytes().all(|b| b.is_ascii_hexdigit());
    match name.strip_suffix(DELETED_SUFFIX).and_then(parse_partition).filter(is_topic_id) {
        Some(_) => DataDirEntry::Deleted,
        None => DataDirEntry::Other,
    }
}

/// Whether a name is hidden or was created by the file system itself.
pub(crate) fn is_hidden(name: &str) -> bool {
    name.starts_with('.') || name == "lost+found"
}

fn parse_partition(name: &str) -> Option<(&str, i32)> {
    let (topic, partition) = name.rsplit_once('-')?;
    let is_topic = !topic.is_empty() && topic.bytes().all(|b| b.is_ascii_alphanumeric() || b"._-".contains(&b));
    let partition = partition.parse().ok().filter(|_| is_topic && is_number(partition))?;
    Some((topic, partition))
}

/// Whether `text` is a number as Leat formats it: digits without leading zeros.
fn is_number(text: &str) -> bool {
    text.bytes().all(|b| b.is_ascii_digit()) && (text == "0" || !text.starts_with('0')) && !text.is_empty()
}

/// Rejects a directory that contains files Leat did not write, since the broker's files would be
/// mixed with them. Hidden files are allowed. In a directory that already belongs to Leat, only a
/// foreign file under a name that Leat needs is rejected.
pub(crate) fn check(env: &Env, directory: &Path) -> Result<()> {
    let fs = &*env.fs;
    let entries = match fs.list(directory) {
        Err(e) if e.kind() == ErrorKind::NotFound => return Ok(()),
        listed => listed.map_err(|e| Error::io("list", directory, e))?,
    };
    if frame::kind_of(fs, &directory.join(RESTORING_FILE))? == Some(Kind::RESTORING) {
        return Err(Error::RestoreIncomplete { path: directory.to_owned() });
    }
    // A new directory gets its `ballots` file before `meta`, so any of these files proves that it
    // is Leat's.
    let marker_files = [("meta", Kind::META), ("cluster", Kind::CLUSTER), ("ballots", Kind::HARD_STATES)];
    let mut is_owned = false;
    for (name, kind) in marker_files {
        is_owned |= frame::kind_of(fs, &directory.join(name))? == Some(kind);
    }
    let mut foreign = Vec::new();
    for entry in entries.iter().filter(|entry| !is_hidden(&entry.name)) {
        let is_foreign = match parse(&entry.name) {
            DataDirEntry::TempFile => !is_leftover(fs, &directory.join(&entry.name))?,
            // The lock file stays empty until `meta` exists.
            DataDirEntry::MetadataFile if entry.name == LOCK_FILE => {
                !is_owned && !is_leftover(fs, &directory.join(LOCK_FILE))?
            }
            // A broker whose directory is emptied while it runs may still write a metadata file.
            DataDirEntry::MetadataFile => !is_owned && frame::kind_of(fs, &directory.join(&entry.name))?.is_none(),
            _ => !is_owned,
        };
        if is_foreign {
            foreign.push(&*entry.name);
        }
    }
    if foreign.is_empty() { Ok(()) } else { Err(Error::foreign_files(directory, foreign)) }
}

/// Whether this is a leftover of a process that exited while writing a metadata file: it is empty
/// or starts like one of Leat's files. On a full disk only a few bytes may have been written.
fn is_leftover(fs: &dyn Fs, path: &Path) -> Result<bool> {
    let mut prefix = [0; UNWRITTEN_BYTES];
    match fs.open(path, Mode::Read).and_then(|file| read_full_at(&*file, &mut prefix, 0)) {
        Err(e) if e.kind() == ErrorKind::IsADirectory => Ok(false),
        Err(e) => Err(Error::io("read", path, e)),
        Ok(len) => Ok(prefix == [0; UNWRITTEN_BYTES] || frame::is_magic_prefix(&prefix[..len])),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partly_written_metadata_file_is_recognized() {
        let temp = tempfile::tempdir().unwrap();
        let encoded = frame::encode(Kind::LOST_VOTES, &[7; 16]);
        for len in 0..=encoded.len() {
            std::fs::write(temp.path().join("lost-votes.new"), &encoded[..len]).unwrap();
            check(&Env::default(), temp.path()).unwrap();
        }
        std::fs::write(temp.path().join("lost-votes.new"), b"LEAX").unwrap();
        check(&Env::default(), temp.path()).unwrap_err();
    }

    #[test]
    fn leat_names_are_distinguished_from_similar_ones() {
        let id = "0123456789abcdef0123456789abcdef";
        assert_eq!(parse("a.b_c-d-12"), DataDirEntry::Partition { topic: "a.b_c-d", partition: 12 });
        assert_eq!(parse(&format!("{id}-3.deleted")), DataDirEntry::Deleted);
        assert_eq!(parse("orders-1.7.seed"), DataDirEntry::StagedSnapshot);
        assert_eq!(parse("orders-1.seeded"), DataDirEntry::CompleteSnapshot("orders-1"));
        assert_eq!(parse("orders-1.2.stray"), DataDirEntry::Stray { topic: "orders", partition: 1 });
        assert_eq!((parse("meta"), parse("boot.new")), (DataDirEntry::MetadataFile, DataDirEntry::TempFile));
        for other in [
            "Documents",
            "orders-1.bak",
            "orders-01",
            "orders-+1",
            "-1",
            "a b-1",
            "2024-0.deleted",
            "photos.deleted",
            "orders.seed",
            "orders-1.seed",
            "orders-1.x.seed",
            "orders.seeded",
            "orders-1.stray",
            "notes.new",
            "meta.new.new",
            ".ssh",
            "lost+found",
        ] {
            assert_eq!(parse(other), DataDirEntry::Other, "{other}");
        }
    }
}
