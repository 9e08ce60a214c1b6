//! A data directory: which node owns it, its exclusive lock, and whether the machine has rebooted
//! since its last use.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustix::fs::{FlockOperation, flock};

use crate::env::Env;
use crate::error::{Error, Result};
use crate::frame::{self, FieldReader, Kind};
use crate::fs::{self, File, Mode};
use crate::hard_state::HardStateStore;
use crate::incarnations::Incarnations;
use crate::inventory::Inventory;
use crate::journal::{self, Journal};
use crate::log::LogIdentity;
use crate::ownership::data::{self, DataDirEntry};
use crate::ownership::{self, partition};

const META: Kind = Kind::META;
const BOOT: Kind = Kind::BOOT;

/// Precedes the boot id in the `boot` file if a sync failed during that boot.
const SYNC_FAILED_PREFIX: &str = "?";

/// Maximum size of the lock file's contents: a decimal process id and a newline.
const PID_BYTES_MAX: usize = 20;

/// An open data directory. It stays locked until this is dropped.
#[derive(Debug)]
pub struct DataDir {
    env: Env,
    path: PathBuf,
    cluster_id: String,
    node_id: i32,
    boot_id: String,
    page_cache_intact: bool,
    /// The `boot` file still shows a power loss: see [`DataDir::confirm_boot`].
    is_boot_unconfirmed: bool,
    journal: Arc<Journal>,
    _lock: DirectoryLock,
}

/// Unlocks a directory when dropped. Closing the file is not enough, because a child process
/// shares the lock until it calls `exec`.
#[derive(Debug)]
pub(crate) struct DirectoryLock(Arc<dyn File>);

impl DirectoryLock {
    pub(crate) fn acquire(env: &Env, directory: &Path) -> Result<Self> {
        lock(env, directory).map(Self)
    }
}

impl Drop for DirectoryLock {
    fn drop(&mut self) {
        let _ = flock(self.0.as_fd(), FlockOperation::Unlock);
    }
}

/// Entries of a data directory other than known partitions and Leat's metadata files.
#[derive(Debug, Default)]
pub struct UnknownEntries {
    /// Directories of unknown partitions, each with the identity of its log if readable.
    pub partitions: Vec<(String, Option<LogIdentity>)>,
    /// Names of files and directories that Leat did not write. They are left alone.
    pub foreign: Vec<String>,
}

impl DataDir {
    /// Rejects a directory that contains files Leat did not write. Read-only; call it before
    /// writing to the directory.
    pub fn check(env: &Env, path: &Path) -> Result<()> {
        data::check(env, path)
    }

    /// Locks a directory against brokers until the returned file is dropped.
    pub fn lock(env: &Env, path: &Path) -> Result<Arc<dyn File>> {
        lock(env, path)
    }

    /// Opens the directory of node `node_id`, or creates it on first use.
    ///
    /// `cluster_id` is the node's cluster. `None` uses the cluster that the directory belongs to
    /// and is an error for a new directory; check for that first with [`DataDir::cluster_id_of`].
    pub fn open(env: &Env, path: &Path, cluster_id: Option<&str>, node_id: i32) -> Result<Self> {
        Self::open_as(env, path, cluster_id, node_id, false)
    }

    /// Like [`DataDir::open`], for a node whose id may previously have had another directory. If
    /// this directory is new, every group's vote counts as lost.
    pub fn open_as_replacement(env: &Env, path: &Path, cluster_id: &str, node_id: i32) -> Result<Self> {
        Self::open_as(env, path, Some(cluster_id), node_id, true)
    }

    fn open_as(env: &Env, path: &Path, cluster_id: Option<&str>, node_id: i32, is_replacement: bool) -> Result<Self> {
        data::check(env, path)?;
        let fs = &*env.fs;
        fs.create_private_dir(path).map_err(|e| Error::io("create", path, e))?;
        let lock = DirectoryLock::acquire(env, path)?;
        let meta = load_meta(env, path)?;
        let is_new = meta.is_none();
        let (cluster_id, stored_node_id) = match (meta, cluster_id) {
            (Some((stored_cluster_id, node)), expected) => {
                if let Some(expected) = expected.filter(|expected| *expected != stored_cluster_id) {
                    return Err(wrong_owner_error(path, "cluster", stored_cluster_id, expected.to_owned()));
                }
                (stored_cluster_id, node)
            }
            (None, Some(expected)) => {
                HardStateStore::create(env, path, is_replacement)?;
                save_meta(env, path, expected, node_id)?;
                (expected.to_owned(), node_id)
            }
            (None, None) => {
                let meta = path.join("meta");
                return Err(Error::corrupt(&meta, 0, "it is missing, and no cluster id was given to create it"));
            }
        };
        if stored_node_id != node_id {
            return Err(wrong_owner_error(path, "node", stored_node_id.to_string(), node_id.to_string()));
        }
        env.init_reserve(path);
        match write_pid(&*lock.0).map_err(|e| Error::io("write", &path.join("lock"), e)) {
            Err(error) if !error.is_full() => return Err(error),
            _ => {}
        }
        let boot_path = path.join("boot");
        let boot_id = fs.boot_id(path).map_err(|e| Error::io("read the boot id for", path, e))?;
        let last_boot = match load_boot(fs, &boot_path) {
            Ok(last_boot) => last_boot,
            Err(error @ Error::NewerFormat { .. }) => return Err(error),
            Err(error) => {
                tracing::warn!(%error, "cannot determine whether the machine has restarted: trusting synced data only");
                None
            }
        };
        // A failed sync removes the `boot` file. The next startup rewrites it with a marker that
        // stays until the machine reboots.
        if last_boot.as_ref().map_or(!is_new, |(id, _)| id.strip_prefix(SYNC_FAILED_PREFIX) == Some(&boot_id)) {
            env.set_page_cache_suspect();
        }
        env.set_boot_file(&boot_path);
        let journal = Journal::recover(env, path)?;
        let page_cache_intact = last_boot.is_some_and(|(id, clean)| id == boot_id || clean);
        let dir = Self {
            env: env.clone(),
            path: path.to_owned(),
            cluster_id,
            node_id,
            boot_id,
            page_cache_intact,
            is_boot_unconfirmed: !page_cache_intact && !is_new && !env.is_page_cache_suspect(),
            journal,
            _lock: lock,
        };
        dir.mark_running()?;
        dir.remove_leftovers()?;
        Ok(dir)
    }

    /// The cluster that a directory belongs to; `None` for a directory that was never used.
    pub fn cluster_id_of(env: &Env, path: &Path) -> Result<Option<String>> {
        Ok(Self::owner_of(env, path)?.map(|(cluster_id, _)| cluster_id))
    }

    /// The cluster and the node that a directory belongs to; `None` for a directory that was never
    /// used.
    pub fn owner_of(env: &Env, path: &Path) -> Result<Option<(String, i32)>> {
        load_meta(env, path)
    }

    /// Reassigns the directory to another cluster.
    pub fn set_cluster_id(&mut self, cluster_id: &str) -> Result<()> {
        save_meta(&self.env, &self.path, cluster_id, self.node_id)?;
        cluster_id.clone_into(&mut self.cluster_id);
        Incarnations::remove(&self.env, &self.path)?;
        Inventory::remove(&self.env, &self.path)
    }

    /// The directory's path.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The directory's journal. Opening the directory has replayed it.
    pub fn journal(&self) -> &Arc<Journal> {
        &self.journal
    }

    /// For tools that read logs without opening their data directory.
    pub fn warn_if_not_replayed(env: &Env, path: &Path) {
        if Self::needs_replay(env, path) {
            tracing::warn!(
                directory = %path.display(),
                "the last records may be only in the journal, so logs can look shorter or torn; a broker's start replays it"
            );
        }
    }

    /// Whether the logs of a directory may lack entries until it is next opened, because only its
    /// journal has them. Read-only.
    pub fn needs_replay(env: &Env, path: &Path) -> bool {
        let last_boot_id = load_boot(&*env.fs, &path.join("boot")).ok().flatten().map(|(id, _)| id);
        journal::files::has_data(env, path) && last_boot_id != env.fs.boot_id(path).ok()
    }

    /// The id of this node's cluster.
    pub fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    /// Whether all earlier writes, synced or not, are still present: the machine has not rebooted
    /// since, or the last shutdown was clean. Pass it as [`OpenHint::same_boot`](crate::OpenHint).
    pub fn same_boot(&self) -> bool {
        self.page_cache_intact
    }

    /// The path of a partition's directory.
    pub fn partition_path(&self, topic: &str, partition: i32) -> PathBuf {
        self.path.join(format!("{topic}-{partition}"))
    }

    /// Lists the directory entries for whose name `is_known` returns false, sorted by name.
    pub fn unknown_entries(&self, is_known: impl Fn(&str) -> bool) -> Result<UnknownEntries> {
        let mut entries = self.env.fs.list(&self.path).map_err(|e| Error::io("list", &self.path, e))?;
        entries.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        let mut unknown_entries = UnknownEntries::default();
        for fs::Entry { name, is_dir } in entries.into_iter().filter(|entry| !is_known(&entry.name)) {
            let kind = data::parse(&name);
            if matches!(kind, DataDirEntry::MetadataFile | DataDirEntry::TempFile | DataDirEntry::Stray { .. }) {
                continue;
            }
            let path = self.path.join(&name);
            // An unreadable directory is left alone: it must not prevent the broker from starting.
            let is_owned = || partition::is_owned(&self.env, &path).unwrap_or(false);
            if is_dir && matches!(kind, DataDirEntry::Partition { .. }) && is_owned() {
                unknown_entries.partitions.push((name, partition::identity(&self.env, &path).ok().flatten()));
            } else if !data::is_hidden(&name) {
                unknown_entries.foreign.push(name);
            }
        }
        Ok(unknown_entries)
    }

    /// Call this once the consequences of a power loss are on stable storage. Until then, every
    /// start finds that [`DataDir::same_boot`] is false.
    pub fn confirm_boot(&mut self) -> Result<()> {
        self.journal.confirm_loss()?;
        if std::mem::take(&mut self.is_boot_unconfirmed) { self.mark_running() } else { Ok(()) }
    }

    fn mark_running(&self) -> Result<()> {
        match self.env.with_reserve(|| self.write_boot_file(false)) {
            // Without the `boot` file, the next startup trusts only synced data.
            Err(error) if error.is_full() => ownership::remove(&*self.env.fs, &self.path.join("boot")),
            result => result,
        }
    }

    /// Marks the shutdown as clean. Call it last, after every log is closed and all hard state is
    /// synced.
    pub fn close(self) -> Result<()> {
        self.journal.close()?;
        self.write_boot_file(true)
    }

    fn write_boot_file(&self, is_clean_shutdown: bool) -> Result<()> {
        if self.is_boot_unconfirmed {
            return Ok(());
        }
        let mut body = Vec::new();
        let cache_suspect = self.env.is_page_cache_suspect();
        frame::put_string(
            &mut body,
            &format!("{}{}", if cache_suspect { SYNC_FAILED_PREFIX } else { "" }, self.boot_id),
        );
        body.push((is_clean_shutdown && !cache_suspect).into());
        ownership::replace(&*self.env.fs, &self.path.join("boot"), &frame::encode(BOOT, &body))
    }

    /// Completes or removes operations that an earlier process left unfinished.
    fn remove_leftovers(&self) -> Result<()> {
        let fs = &*self.env.fs;
        for entry in fs.list(&self.path).map_err(|e| Error::io("list", &self.path, e))? {
            let path = self.path.join(&entry.name);
            match data::parse(&entry.name) {
                DataDirEntry::TempFile => ownership::remove(fs, &path)?,
                DataDirEntry::Deleted | DataDirEntry::StagedSnapshot if entry.is_dir => {
                    partition::clear(&self.env, &path)?;
                }
                DataDirEntry::CompleteSnapshot(directory) if entry.is_dir && partition::is_owned(&self.env, &path)? => {
                    partition::move_into_place(&self.env, &path, &self.path.join(directory))?;
                }
                _ => {}
            }
        }
        Ok(())
    }
}

fn wrong_owner_error(path: &Path, owner_kind: &'static str, found: String, expected: String) -> Error {
    Error::Foreign { path: path.to_owned(), what: owner_kind, found, expected }
}

/// Takes the directory's exclusive lock. The kernel releases `flock` when a process ends, so a held
/// lock belongs to a live process.
fn lock(env: &Env, directory: &Path) -> Result<Arc<dyn File>> {
    let path = directory.join("lock");
    let file = env.fs.open(&path, Mode::Create).map_err(|e| Error::io("open", &path, e))?;
    if let Err(e) = flock(file.as_fd(), FlockOperation::NonBlockingLockExclusive) {
        if e != rustix::io::Errno::WOULDBLOCK {
            return Err(Error::io("lock", &path, e.into()));
        }
        let pid = read_pid(&*file).ok().flatten();
        let holder = pid.map_or_else(|| "another process".to_owned(), |pid| format!("process {pid}"));
        return Err(Error::Locked { path: directory.to_owned(), holder });
    }
    Ok(file)
}

/// Writes this process's id to the lock file, for other processes' error messages. Contents that
/// Leat did not write are preserved.
fn write_pid(lock: &dyn File) -> io::Result<()> {
    if lock.stat()?.len > 0 && read_pid(lock)?.is_none() {
        return Ok(());
    }
    lock.truncate(0)?;
    fs::write_all_at(lock, format!("{}\n", std::process::id()).as_bytes(), 0)
}

fn read_pid(lock: &dyn File) -> io::Result<Option<u32>> {
    let mut text = [0; PID_BYTES_MAX + 1];
    let read = fs::read_full_at(lock, &mut text, 0)?;
    Ok(std::str::from_utf8(&text[..read]).ok().and_then(|text| text.strip_suffix('\n')?.parse().ok()))
}

/// Returns the boot id at the directory's last use, and whether the last shutdown was clean.
fn load_boot(fs: &dyn fs::Fs, path: &Path) -> Result<Option<(String, bool)>> {
    let Some(body) = frame::load(fs, path, BOOT)? else { return Ok(None) };
    let mut fields = FieldReader::new(path, &body);
    let boot = (fields.string()?, fields.u8()? == 1);
    fields.finish()?;
    Ok(Some(boot))
}

/// Writes the `boot` file of a directory that no broker has used yet. Without one, the first startup
/// would assume a failed sync.
pub(crate) fn save_first_boot(env: &Env, directory: &Path) -> Result<()> {
    let mut body = Vec::new();
    frame::put_string(&mut body, "");
    body.push(true.into());
    ownership::replace(&*env.fs, &directory.join("boot"), &frame::encode(BOOT, &body))
}

fn load_meta(env: &Env, directory: &Path) -> Result<Option<(String, i32)>> {
    let path = directory.join("meta");
    let Some(body) = frame::load(&*env.fs, &path, META).map_err(Error::of_identity_file)? else {
        return Ok(None);
    };
    let mut fields = FieldReader::new(&path, &body);
    let meta = (fields.string()?, fields.i32()?);
    fields.finish()?;
    Ok(Some(meta))
}

pub(crate) fn save_meta(env: &Env, directory: &Path, cluster_id: &str, node_id: i32) -> Result<()> {
    let mut body = Vec::new();
    frame::put_string(&mut body, cluster_id);
    body.extend_from_slice(&node_id.to_be_bytes());
    ownership::replace(&*env.fs, &directory.join("meta"), &frame::encode(META, &body))
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind;

    use super::*;
    use crate::fs::fault::{Call, FaultFs};

    fn open(path: &Path) -> Result<DataDir> {
        DataDir::open(&Env::default(), path, Some("c1"), 0)
    }

    #[test]
    fn a_directory_is_unlocked_although_a_child_process_has_inherited_the_descriptor() {
        let temp = tempfile::tempdir().unwrap();
        let directory = open(temp.path()).unwrap();
        let _inherited = directory._lock.0.as_fd().try_clone_to_owned().unwrap();
        drop(directory);
        open(temp.path()).unwrap();
    }

    #[test]
    fn a_directory_is_created_once_and_recognized_on_reopen() {
        let temp = tempfile::tempdir().unwrap();
        let path = temp.path().join("data");
        assert_eq!(DataDir::cluster_id_of(&Env::default(), &path).unwrap(), None);
        let dir = open(&path).unwrap();
        assert!(!dir.same_boot());
        drop(dir);
        let dir = DataDir::open(&Env::default(), &path, None, 0).unwrap();
        assert_eq!((dir.cluster_id(), dir.node_id, dir.same_boot()), ("c1", 0, true));
        let mut dir = dir;
        dir.set_cluster_id("c2").unwrap();
        assert_eq!(DataDir::owner_of(&Env::default(), &path).unwrap(), Some(("c2".to_owned(), 0)));
    }

    #[test]
    fn a_directory_in_use_by_a_live_process_is_rejected() {
        let temp = tempfile::tempdir().unwrap();
        let _held = open(temp.path()).unwrap();
        let error = open(temp.path()).unwrap_err();
        assert!(matches!(&error, Error::Locked { .. }), "{error}");
        assert!(error.to_string().contains(&format!("process {}", std::process::id())), "{error}");
    }

    #[test]
    fn a_directory_of_another_cluster_or_node_is_rejected() {
        let temp = tempfile::tempdir().unwrap();
        drop(open(temp.path()).unwrap());
        let error = DataDir::open(&Env::default(), temp.path(), Some("c2"), 0).unwrap_err();
        assert!(error.to_string().contains("belongs to cluster c1, not to c2"), "{error}");
        let error = DataDir::open(&Env::default(), temp.path(), None, 5).unwrap_err();
        assert!(error.to_string().contains("belongs to node 0, not to 5"), "{error}");
    }

    #[test]
    fn a_directory_of_a_newer_format_is_rejected() {
        let temp = tempfile::tempdir().unwrap();
        drop(open(temp.path()).unwrap());
        let meta = temp.path().join("meta");
        let mut bytes = std::fs::read(&meta).unwrap();
        bytes[9] = 2;
        std::fs::write(&meta, bytes).unwrap();
        let error = open(temp.path()).unwrap_err();
        assert!(matches!(error, Error::NewerFormat { found: 2, known: 1, .. }), "{error}");
    }

    #[test]
    fn a_read_only_or_full_directory_is_reported() {
        let temp = tempfile::tempdir().unwrap();
        for (kind, call) in [(ErrorKind::ReadOnlyFilesystem, Call::Open), (ErrorKind::PermissionDenied, Call::Open)] {
            let fs = FaultFs::new(temp.path(), 1);
            fs.fail(call, 1, kind);
            let error = DataDir::open(&Env::with_fs(Arc::new(fs)), temp.path(), Some("c"), 0).unwrap_err();
            assert!(matches!(error, Error::ReadOnly { .. }), "{error}");
        }
        let fs = FaultFs::new(temp.path(), 1);
        fs.set_space(Some(0));
        let error = DataDir::open(&Env::with_fs(Arc::new(fs)), temp.path(), Some("c"), 0).unwrap_err();
        assert!(error.is_full() && error.is_retryable(), "{error}");
    }

    #[test]
    fn unsynced_writes_are_trusted_within_a_boot_or_after_a_clean_stop_only() {
        let temp = tempfile::tempdir().unwrap();
        let fs = FaultFs::new(temp.path(), 7);
        let env = Env::with_fs(Arc::new(fs.clone()));
        let open = || DataDir::open(&env, temp.path(), Some("c"), 0).unwrap();
        drop(open());
        assert!(open().same_boot());
        fs.crash().unwrap();
        assert!(!open().same_boot());
        open().close().unwrap();
        assert!(!open().same_boot(), "no start has handled the power loss");
        open().confirm_boot().unwrap();
        open().close().unwrap();
        fs.crash().unwrap();
        assert!(open().same_boot());
    }

    #[test]
    fn meta_and_boot_golden_bytes() {
        let temp = tempfile::tempdir().unwrap();
        drop(open(temp.path()).unwrap());
        let bytes = std::fs::read(temp.path().join("meta")).unwrap();
        assert_eq!(bytes[..16], *b"LEATMETA\0\x01\0\0\0\0\0\x08");
        assert_eq!(bytes[20..], *b"\0\x02c1\0\0\0\0");
        let boot_id = crate::fs::Fs::boot_id(&crate::fs::RealFs, temp.path()).unwrap();
        let bytes = std::fs::read(temp.path().join("boot")).unwrap();
        assert_eq!(bytes[..8], *b"LEATBOOT");
        assert_eq!(bytes[20..], [&[0, boot_id.len() as u8], boot_id.as_bytes(), &[0]].concat());
    }

    #[test]
    fn an_unreadable_directory_is_left_alone() {
        let temp = tempfile::tempdir().unwrap();
        let fs = FaultFs::new(temp.path(), 1);
        let dir = DataDir::open(&Env::with_fs(Arc::new(fs.clone())), temp.path(), Some("c"), 0).unwrap();
        let directory = temp.path().join("private-1");
        std::fs::create_dir(&directory).unwrap();
        std::fs::write(directory.join("00000000000000000000.log"), b"mine").unwrap();
        fs.fail(Call::Open, 1, ErrorKind::PermissionDenied);
        let unknown_entries = dir.unknown_entries(|_| false).unwrap();
        assert!(
            unknown_entries.partitions.is_empty() && unknown_entries.foreign == ["private-1"],
            "{unknown_entries:?}"
        );
    }

    #[test]
    fn startup_finishes_partial_deletions() {
        let temp = tempfile::tempdir().unwrap();
        drop(open(temp.path()).unwrap());
        let directory = temp.path().join("0123456789abcdef0123456789abcdef-0.deleted");
        std::fs::create_dir_all(&directory).unwrap();
        std::fs::write(directory.join("00000000000000000000.entries"), b"").unwrap();
        std::fs::write(temp.path().join("meta.new"), b"LEATMETA\0").unwrap();
        let dir = open(temp.path()).unwrap();
        let unknown_entries = dir.unknown_entries(|_| false).unwrap();
        assert!(unknown_entries.partitions.is_empty() && unknown_entries.foreign.is_empty(), "{unknown_entries:?}");
        assert!(!directory.exists() && !temp.path().join("meta.new").exists());
    }
}
