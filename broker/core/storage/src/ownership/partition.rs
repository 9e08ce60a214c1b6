//! A partition directory: whether Leat created it, and how to delete or replace it without touching
//! foreign files in it.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use uuid::Uuid;

use super::{remove, rename, sync_parent};
use crate::env::Env;
use crate::error::{Error, Result};
use crate::frame;
use crate::fs::{Entry, Mode, write_all_at};
use crate::log::LogIdentity;
use crate::segment::header::SegmentHeader;
use crate::segment::name::{self, FileKind, FileName};

/// The suffix of a directory that is being deleted.
pub(super) const DELETED_SUFFIX: &str = ".deleted";

/// What a partition's directory holds.
#[derive(Debug)]
pub(crate) struct DirContents {
    directory: PathBuf,
    /// Files whose names follow Leat's patterns.
    pub(crate) recognized_files: Vec<(FileName, String)>,
    /// Names of the entries that do not follow Leat's patterns.
    foreign: Vec<String>,
}

impl DirContents {
    /// Lists a partition's directory; `None` if it does not exist.
    pub(crate) fn list(env: &Env, directory: &Path) -> Result<Option<Self>> {
        let entries = match env.fs.list(directory) {
            Err(e) if matches!(e.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => return Ok(None),
            listed => listed.map_err(|e| Error::io("list", directory, e))?,
        };
        let mut contents = Self { directory: directory.to_owned(), recognized_files: Vec::new(), foreign: Vec::new() };
        for Entry { name, is_dir } in entries {
            match name::parse(&name) {
                FileName::Other => contents.foreign.push(name),
                _ if is_dir => contents.foreign.push(name),
                parsed => contents.recognized_files.push((parsed, name)),
            }
        }
        Ok(Some(contents))
    }

    /// Whether Leat created the directory. Kafka uses the same segment names, so a name alone is
    /// proof only for a file type that Kafka does not have.
    fn is_owned(&self, env: &Env) -> Result<bool> {
        let has_entries_file = self.recognized_files.iter().any(|(name, _)| {
            matches!(
                name,
                FileName::Segment(_, FileKind::Entries)
                    | FileName::Quarantined(_, FileKind::Entries)
                    | FileName::Cleaned(_, FileKind::Entries)
            )
        });
        let is_metadata_file = |(name, file): &(FileName, String)| {
            Ok::<_, Error>(
                *name == FileName::Metadata && frame::kind_of(&*env.fs, &self.directory.join(file))?.is_some(),
            )
        };
        if has_entries_file || self.identity(env)?.is_some() {
            return Ok(true);
        }
        self.recognized_files
            .iter()
            .try_fold(false, |has_metadata_file, file| Ok(has_metadata_file || is_metadata_file(file)?))
    }

    /// The log's identity, from the first segment with a valid header.
    fn identity(&self, env: &Env) -> Result<Option<LogIdentity>> {
        let mut read_error = None;
        for (name, file) in &self.recognized_files {
            let (FileName::Segment(_, FileKind::Log)
            | FileName::Quarantined(_, FileKind::Log)
            | FileName::Cleaned(_, FileKind::Log)) = name
            else {
                continue;
            };
            let path = self.directory.join(file);
            let opened = env.fs.open(&path, Mode::Read).map_err(|e| Error::io("open", &path, e));
            match opened.and_then(|log| SegmentHeader::read(&path, &*log)) {
                Ok((header, _)) => return Ok(Some(header.identity)),
                Err(Error::Corrupt { .. }) => {}
                Err(error) => read_error = Some(error),
            }
        }
        read_error.map_or(Ok(None), Err)
    }

    /// Call this before opening or creating a log here. Fails if files that Leat did not write have
    /// names that the log needs.
    pub(crate) fn check(&self, env: &Env) -> Result<()> {
        if self.recognized_files.is_empty() || self.is_owned(env)? {
            return Ok(());
        }
        Err(Error::foreign_files(&self.directory, self.recognized_files.iter().map(|(_, file)| &**file)))
    }

    /// Removes Leat's files, and then the directory if it is empty. Returns true if the directory
    /// is gone.
    fn clear(&self, env: &Env) -> Result<bool> {
        self.recognized_files.iter().try_for_each(|(_, file)| remove(&*env.fs, &self.directory.join(file)))?;
        if !self.foreign.is_empty() {
            return Ok(false);
        }
        match env.fs.remove_dir(&self.directory) {
            Err(e) if e.kind() == ErrorKind::DirectoryNotEmpty => Ok(false),
            Err(e) if e.kind() != ErrorKind::NotFound => Err(Error::io("remove", &self.directory, e)),
            _ => Ok(true),
        }
    }
}

/// Whether Leat created this directory for a partition.
pub(crate) fn is_owned(env: &Env, directory: &Path) -> Result<bool> {
    DirContents::list(env, directory)?.map_or(Ok(false), |contents| contents.is_owned(env))
}

/// The identity of the log in a directory; `None` if no segment has a valid header.
pub(crate) fn identity(env: &Env, directory: &Path) -> Result<Option<LogIdentity>> {
    DirContents::list(env, directory)?.map_or(Ok(None), |contents| contents.identity(env))
}

/// Removes Leat's files from a directory, and then the directory if it is empty. A directory that
/// Leat did not create is left untouched. Returns true if the directory is gone.
pub(crate) fn clear(env: &Env, directory: &Path) -> Result<bool> {
    let Some(contents) = DirContents::list(env, directory)? else { return Ok(true) };
    if !contents.recognized_files.is_empty() && !contents.is_owned(env)? {
        return Ok(false);
    }
    contents.clear(env)
}

/// Deletes a log's directory without opening the log. Renames the directory first, so that another
/// topic can reuse its name immediately. A directory with foreign files keeps its name and those
/// files.
pub fn delete_directory(env: &Env, directory: &Path, identity: &LogIdentity) -> Result<()> {
    let Some(contents) = DirContents::list(env, directory)? else { return Ok(()) };
    if contents.foreign.is_empty() && (contents.recognized_files.is_empty() || contents.is_owned(env)?) {
        let deleted = deletion_path(directory, identity.topic_id, identity.partition);
        rename(&*env.fs, directory, &deleted)?;
        sync_parent(&*env.fs, directory)?;
        return DirContents { directory: deleted, ..contents }.clear(env).map(drop);
    }
    if !clear(env, directory)? {
        tracing::warn!(directory = %directory.display(), "the partition is deleted; files that Leat did not write stay in its directory");
    }
    Ok(())
}

/// Moves a log's directory to `to`, replacing the log there. Foreign files in `to` are preserved.
///
/// If a crash interrupts this, call it again if `from` still exists.
pub(crate) fn move_into_place(env: &Env, from: &Path, to: &Path) -> Result<()> {
    let fs = &*env.fs;
    env.discard_from_journal(to)?;
    if clear(env, to)? {
        rename(fs, from, to)?;
        return sync_parent(fs, to);
    }
    let Some(contents) = DirContents::list(env, from)? else { return Ok(()) };
    if let Some(existing) = DirContents::list(env, to)? {
        existing.check(env)?;
    }
    for (_, file) in &contents.recognized_files {
        let (old, new) = (from.join(file), to.join(file));
        fs.link(&old, &new).map_err(|e| Error::io("link", &old, e))?;
    }
    fs.sync_dir(to).map_err(|e| Error::io("sync", to, e))?;
    // From here on, the log in `to` is authoritative.
    let deleted = deletion_path(from, Uuid::new_v4(), 0);
    rename(fs, from, &deleted)?;
    sync_parent(fs, from)?;
    DirContents { directory: deleted, ..contents }.clear(env).map(drop)
}

/// Reassigns a closed log to another replica. If a crash interrupts this, call it again: only the
/// first sector of each segment changes, and disks write sectors atomically.
pub(crate) fn reassign(env: &Env, directory: &Path, replica_id: u64) -> Result<()> {
    let Some(contents) = DirContents::list(env, directory)? else { return Ok(()) };
    for (name, file) in &contents.recognized_files {
        if !matches!(name, FileName::Segment(_, FileKind::Log)) {
            continue;
        }
        let path = directory.join(file);
        let log = env.fs.open(&path, Mode::Write).map_err(|e| Error::io("open", &path, e))?;
        let (mut header, _) = SegmentHeader::read(&path, &*log)?;
        if header.identity.replica_id != replica_id {
            header.identity.replica_id = replica_id;
            write_all_at(&*log, &header.encode(), 0).map_err(|e| Error::io("write", &path, e))?;
            log.sync_data().map_err(|e| Error::io("sync", &path, e))?;
        }
    }
    Ok(())
}

/// The name of a directory while it is being deleted.
fn deletion_path(directory: &Path, topic_id: Uuid, partition: i32) -> PathBuf {
    directory.with_file_name(format!("{}-{partition}{DELETED_SUFFIX}", topic_id.simple()))
}
