//! A directory as an object store: an object is a file, and the parts of its name are directories.
//!
//! It never creates the root. If the root is missing, as on a disk that is not mounted, writes would
//! fill the wrong disk and objects would seem lost, so every request fails instead.

use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind, Read, Seek, SeekFrom, Write};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use async_trait::async_trait;
use bytes::Bytes;
use leat_storage::fs::permissions::{create_dir, create_file};
use leat_storage::remote::Buffer;
use rustix::fs::{Advice, fadvise};
use rustix::io::Errno;
use tokio::sync::Semaphore;

use crate::backend::{self, Attempt, Backend, LISTED_OBJECTS_MAX, Listing, OBJECT_BYTES_MAX, Object, Page, PutMode};
use crate::error::Failure;
use crate::executor::BLOCKING_THREADS_MAX;

/// A file is written under this prefix and a random number, next to its destination.
const TEMPORARY_PREFIX: &str = ".leat-upload-";

/// A listing removes temporary files of this age, which a crash has left. Younger ones may belong to
/// another broker's upload.
const TEMPORARY_AGE_MAX: Duration = Duration::from_secs(3600);

/// A large file is synced in steps, so that a log on the same disk never waits for all of it.
const SYNC_STEP_BYTES: usize = 4 << 20;

/// How often a write recreates its directory, which a deletion removes whenever it is empty.
const DIRECTORY_ATTEMPTS_MAX: usize = 16;

pub(crate) struct Directory {
    root: Arc<Path>,
    timeout: Duration,
    /// Held until the work ends, even after its timeout. Work that waits for a thread is cancelled by
    /// its timeout, so a hung mount does not accumulate uploads in memory.
    threads: Arc<Semaphore>,
}

impl Directory {
    pub(crate) fn new(root: &Path, timeout: Duration) -> Self {
        Self { root: root.into(), timeout, threads: Arc::new(Semaphore::new(BLOCKING_THREADS_MAX)) }
    }

    /// Runs `work` on a blocking thread. A file system reports no progress, so the timeout is extended
    /// by a second for each of the `steps`: files, or MiB.
    async fn run<T: Send + 'static>(
        &self,
        steps: u64,
        work: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
    ) -> Attempt<T> {
        let root = self.root.clone();
        let checked_work = move || {
            // Before and after, so that an empty result is known not to be due to the root.
            let root_before = fs::metadata(root.join("."));
            let outcome = work(&root);
            if let Err(error) = root_before.and_then(|_| fs::metadata(root.join("."))) {
                return Err(Failure::Inaccessible(format!(
                    "the directory {} is not accessible: {error}; create or mount it",
                    root.display()
                )));
            }
            outcome.map_err(|error| match error.kind() {
                ErrorKind::NotFound => Failure::NotFound,
                ErrorKind::AlreadyExists => Failure::Exists,
                ErrorKind::PermissionDenied => {
                    Failure::Permanent(format!("{error}; give this user access to {}", root.display()))
                }
                _ if Errno::from_io_error(&error) == Some(Errno::IO) => Failure::Media(error.to_string()),
                _ => Failure::Permanent(error.to_string()),
            })
        };
        let task = async {
            let thread = self.threads.clone().acquire_owned().await;
            tokio::task::spawn_blocking(move || {
                let _thread = thread;
                checked_work()
            })
            .await
        };
        let timeout = self.timeout.saturating_add(Duration::from_secs(steps));
        match tokio::time::timeout(timeout, task).await {
            Ok(Ok(outcome)) => outcome,
            Ok(Err(error)) => Err(Failure::Permanent(error.to_string())),
            // Only a job retries this, since that blocks another thread.
            Err(_) => Err(Failure::Inaccessible(format!(
                "the file system did not respond within {} ms; check the mount",
                timeout.as_millis()
            ))),
        }
    }
}

#[async_trait]
impl Backend for Directory {
    async fn put(&self, name: &str, data: Bytes, mode: PutMode) -> Attempt<()> {
        let name = name.to_owned();
        let steps = data.len() as u64 >> 20;
        self.run(steps, move |root| publish(root, &name, mode, |temporary| write(temporary, &data))).await
    }

    async fn get(&self, name: &str, range: Option<Range<u64>>) -> Attempt<Bytes> {
        let name = name.to_owned();
        self.run(0, move |root| read(&root.join(name), range)).await
    }

    async fn size(&self, name: &str) -> Attempt<u64> {
        let name = name.to_owned();
        self.run(0, move |root| file_size(&root.join(name))).await
    }

    async fn list(&self, prefix: &str, listing: Listing, _: Option<String>) -> Attempt<Page> {
        let mut pending = vec![prefix.to_owned()];
        let mut objects = Vec::new();
        while let Some(prefix) = pending.pop() {
            for (name, metadata) in self.run(0, move |root| entries(root, &prefix)).await? {
                if metadata.is_dir() {
                    pending.push(name);
                } else if metadata.is_file() {
                    let modified = metadata.modified().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
                    let modified_ms = modified.map_or(0, |time| time.as_millis() as i64);
                    objects.push(Object { name, size: metadata.len(), modified_ms });
                }
            }
            if listing == Listing::Prefixes {
                return Ok(Page { prefixes: pending, ..Page::default() });
            }
            if objects.len() > LISTED_OBJECTS_MAX {
                return Err(backend::too_many_objects());
            }
        }
        Ok(Page { objects, ..Page::default() })
    }

    async fn delete(&self, names: &[String]) -> Attempt<()> {
        let names = names.to_vec();
        self.run(names.len() as u64, move |root| delete(root, &names)).await
    }

    async fn copy(&self, from: &str, to: &str) -> Attempt<()> {
        let steps = self.size(from).await? >> 20;
        let (from, to) = (from.to_owned(), to.to_owned());
        self.run(steps, move |root| {
            publish(root, &to, PutMode::Replace, |temporary| link(&root.join(&from), temporary))
        })
        .await
    }
}

/// The directories between the root and an object, the innermost first.
fn parents(root: &Path, name: &str) -> Vec<PathBuf> {
    name.rmatch_indices('/').map(|(at, _)| root.join(&name[..at])).collect()
}

/// Lets `create` write a temporary file, and renames it to `name` durably.
fn publish(root: &Path, name: &str, mode: PutMode, create: impl Fn(&Path) -> io::Result<()>) -> io::Result<()> {
    let (path, parents) = (root.join(name), parents(root, name));
    let temporary = path.with_file_name(format!("{TEMPORARY_PREFIX}{:016x}", rand::random::<u64>()));
    let create_directory = |directory: &PathBuf| match create_dir(directory, 0o777) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
        created => created,
    };
    let mut outcome = Ok(());
    for _ in 0..DIRECTORY_ATTEMPTS_MAX {
        outcome = parents.iter().rev().try_for_each(create_directory).and_then(|()| create(&temporary));
        if !outcome.as_ref().is_err_and(|error| error.kind() == ErrorKind::NotFound) {
            break;
        }
    }
    let outcome = outcome.and_then(|()| match mode {
        PutMode::Replace => fs::rename(&temporary, &path),
        PutMode::Create => fs::hard_link(&temporary, &path),
    });
    // Also after a success: renaming a link onto another link to the same file does nothing.
    let _ = fs::remove_file(&temporary);
    if outcome.is_err() {
        remove_empty(&parents);
    }
    outcome?;
    // All of them, since a concurrent write may have created one and not have synced it yet.
    parents.iter().map(PathBuf::as_path).chain([root]).try_for_each(sync_directory)
}

fn write(path: &Path, data: &[u8]) -> io::Result<()> {
    // Restore points contain password hashes.
    let mut file = create_file(path, 0o640)?;
    for (index, step) in data.chunks(SYNC_STEP_BYTES).enumerate() {
        if index > 0 {
            file.sync_data()?;
        }
        file.write_all(step)?;
    }
    file.sync_all()?;
    evict(&file);
    Ok(())
}

/// Lets the next read, which may be a verification, see the disk instead of the page cache.
fn evict(file: &File) {
    // A file system may not support the advice.
    let _ = fadvise(file, 0, None, Advice::DontNeed);
}

/// Objects are never changed in place, so two names can share a file.
fn link(from: &Path, to: &Path) -> io::Result<()> {
    if fs::hard_link(from, to).is_err() {
        // On NFS, the link may exist despite the error. Truncating it would empty the source.
        let mut source = File::open(from)?;
        io::copy(&mut source, &mut create_file(to, 0o640)?)?;
    }
    let file = File::open(to)?;
    // The age of an object decides whether it is an orphan. Only the file's owner can set it.
    let _ = file.set_modified(SystemTime::now());
    file.sync_all()
}

fn sync_directory(directory: &Path) -> io::Result<()> {
    match File::open(directory).and_then(|directory| directory.sync_all()) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        synced => synced,
    }
}

/// Anything but a regular file is not an object. Opening a FIFO would block.
fn file_size(path: &Path) -> io::Result<u64> {
    match fs::metadata(path) {
        Ok(metadata) if metadata.is_file() => Ok(metadata.len()),
        Err(error) if error.kind() != ErrorKind::NotADirectory => Err(error),
        _ => Err(ErrorKind::NotFound.into()),
    }
}

fn read(path: &Path, range: Option<Range<u64>>) -> io::Result<Bytes> {
    file_size(path)?;
    let mut file = File::open(path)?;
    let size = file.metadata()?.len();
    let Range { start, end } = range.unwrap_or(0..size);
    let length = end.min(size).saturating_sub(start);
    if length > OBJECT_BYTES_MAX {
        return Err(io::Error::other(backend::too_large(length)));
    }
    file.seek(SeekFrom::Start(start.min(size)))?;
    let mut data = Buffer::with_capacity(length as usize);
    (&file).take(length).read_to_end(&mut data)?;
    if length == size {
        evict(&file);
    }
    Ok(data.into())
}

/// The whole names of a directory's entries, without temporary files. Symbolic links are not followed.
fn entries(root: &Path, prefix: &str) -> io::Result<Vec<(String, Metadata)>> {
    let is_gone = |error: &io::Error| matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory);
    let directory = match fs::read_dir(root.join(prefix)) {
        Err(error) if is_gone(&error) => return Ok(Vec::new()),
        directory => directory?,
    };
    let mut entries = Vec::new();
    for entry in directory {
        let (entry, metadata) = match entry.and_then(|entry| entry.metadata().map(|metadata| (entry, metadata))) {
            Err(error) if is_gone(&error) => continue,
            entry => entry?,
        };
        let Ok(file_name) = entry.file_name().into_string() else { continue };
        let name = backend::join(prefix, &file_name);
        if file_name.starts_with(TEMPORARY_PREFIX) {
            let age = metadata.modified().ok().and_then(|time| time.elapsed().ok());
            if age.is_some_and(|age| age > TEMPORARY_AGE_MAX) && fs::remove_file(entry.path()).is_ok() {
                remove_empty(&parents(root, &name));
            }
        } else if name != "lost+found" {
            // That directory exists if the root is a mount point, and only the superuser can read it.
            entries.push((name, metadata));
        }
        if entries.len() > LISTED_OBJECTS_MAX {
            return Err(io::Error::other(backend::too_many_objects()));
        }
    }
    Ok(entries)
}

fn delete(root: &Path, names: &[String]) -> io::Result<()> {
    let mut outcome = Ok(());
    let mut changed = Vec::new();
    for name in names {
        match fs::remove_file(root.join(name)) {
            Err(error) if !matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
                outcome = outcome.and(Err(io::Error::new(error.kind(), format!("{name}: {error}"))));
            }
            _ => {
                let parents = parents(root, name);
                changed.push(parents.get(remove_empty(&parents)).cloned().unwrap_or_else(|| root.to_owned()));
            }
        }
    }
    changed.sort_unstable();
    changed.dedup();
    outcome.and(changed.iter().try_for_each(|directory| sync_directory(directory)))
}

/// Removes directories up to the first that is not empty, and returns how many are gone.
fn remove_empty(parents: &[PathBuf]) -> usize {
    let is_gone =
        |directory: &&PathBuf| fs::remove_dir(directory).err().is_none_or(|it| it.kind() == ErrorKind::NotFound);
    parents.iter().take_while(is_gone).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn work_that_waits_for_a_hung_mount_is_dropped_with_its_timeout() {
        let root = tempfile::tempdir().unwrap();
        let directory = Directory::new(root.path(), Duration::from_millis(1));
        let mount = Arc::new(tokio::sync::RwLock::new(()));
        let hang = mount.write().await;
        for _ in 0..3 * BLOCKING_THREADS_MAX {
            let mount = mount.clone();
            let work = move |_: &Path| {
                drop(mount.blocking_read());
                Ok(())
            };
            assert!(directory.run(0, work).await.is_err());
        }
        assert_eq!(Arc::strong_count(&mount), 1 + BLOCKING_THREADS_MAX);
        drop(hang);
    }
}
