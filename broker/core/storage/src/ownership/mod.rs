//! Decides which files in a data directory are Leat's. This is the only code that removes, renames
//! or replaces them.
//!
//! | directory | belongs to Leat if | files in it that Leat owns |
//! |---|---|---|
//! | the data directory ([`data`]) | it has Leat's `meta` or `cluster` file | the names that docs/internals/disk.md lists |
//! | a partition directory in it ([`partition`]) | it has an `.entries` file, or a segment, checkpoint or manifest with Leat's header | the same |
//!
//! Everything else is left untouched, since it may be needed.

pub(crate) mod data;
pub(crate) mod partition;

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use crate::error::{Error, Result};
use crate::fs::{self, File, Fs, Mode};

/// Removes a file; a missing file is not an error.
pub(crate) fn remove(fs: &dyn Fs, path: &Path) -> Result<()> {
    match fs.remove_file(path) {
        Err(e) if e.kind() != ErrorKind::NotFound => Err(Error::io("remove", path, e)),
        _ => Ok(()),
    }
}

/// Renames a file or a directory. Replaces a file that has the new name.
pub(crate) fn rename(fs: &dyn Fs, from: &Path, to: &Path) -> Result<()> {
    fs.rename(from, to).map_err(|e| Error::io("rename", from, e))
}

/// Atomically replaces `path` with `bytes`: after a crash the file has either the old or the new
/// contents.
pub(crate) fn replace(fs: &dyn Fs, path: &Path, bytes: &[u8]) -> Result<()> {
    replace_with(fs, path, |file| fs::write_all_at(file, bytes, 0))
}

/// Like [`replace`], for contents that include the [`birth_time`](fs::Stat::birth_time) of their
/// own file.
pub(crate) fn replace_with_birth_time(fs: &dyn Fs, path: &Path, encode: impl FnOnce(u64) -> Vec<u8>) -> Result<()> {
    replace_with(fs, path, |file| fs::write_all_at(file, &encode(file.stat()?.birth_time), 0))
}

/// Replaces files of one directory. A full disk leaves all of them as they were; a crash may not.
pub(crate) fn replace_all(fs: &dyn Fs, files: &[(PathBuf, &[u8])]) -> Result<()> {
    let staged = files.iter().map(|(path, bytes)| stage(fs, path, |file| fs::write_all_at(file, bytes, 0)));
    for (temp_path, (path, _)) in staged.collect::<Result<Vec<_>>>()?.iter().zip(files) {
        rename(fs, temp_path, path)?;
    }
    files.first().map_or(Ok(()), |(path, _)| sync_parent(fs, path))
}

fn replace_with(fs: &dyn Fs, path: &Path, write: impl FnOnce(&dyn File) -> std::io::Result<()>) -> Result<()> {
    rename(fs, &stage(fs, path, write)?, path)?;
    sync_parent(fs, path)
}

/// Writes and syncs the next contents of `path` under a temporary name, which it returns.
pub(crate) fn stage(fs: &dyn Fs, path: &Path, write: impl FnOnce(&dyn File) -> std::io::Result<()>) -> Result<PathBuf> {
    let mut temp_path = path.as_os_str().to_owned();
    temp_path.push(TEMP_SUFFIX);
    let temp_path = PathBuf::from(temp_path);
    let file = fs.open(&temp_path, Mode::Replace).map_err(|e| Error::io("create", &temp_path, e))?;
    write(&*file).map_err(|e| Error::io("write", &temp_path, e))?;
    file.sync_data().map_err(|e| Error::io("sync", &temp_path, e))?;
    Ok(temp_path)
}

/// The suffix of a file that is being written. Leftovers are removed at the next startup.
pub(crate) const TEMP_SUFFIX: &str = ".new";

/// Makes the creation or removal of `path` durable by syncing its directory.
pub(crate) fn sync_parent(fs: &dyn Fs, path: &Path) -> Result<()> {
    let directory = path.parent().filter(|directory| !directory.as_os_str().is_empty()).unwrap_or(Path::new("."));
    fs.sync_dir(directory).map_err(|e| Error::io("sync", directory, e))
}
