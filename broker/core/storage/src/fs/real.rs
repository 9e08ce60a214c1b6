//! The real file system.

use std::fs;
use std::io::{self, IoSlice};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use rustix::fs::{Advice, AtFlags, CWD, FallocateFlags, OFlags, StatxFlags, fadvise, fallocate, statvfs, statx};

use super::{DiskSpace, Entry, File, Fs, Mode, Stat, io_proxy, permissions, reclaim};

/// `STATX_MNT_ID_UNIQUE`: a mount id that is not reused until the next boot.
const MOUNT_ID_UNIQUE: u32 = 0x4000;

/// [`Fs`] backed by the operating system.
#[derive(Debug, Default, Clone, Copy)]
pub struct RealFs;

impl Fs for RealFs {
    fn open(&self, path: &Path, mode: Mode) -> io::Result<Arc<dyn File>> {
        let modifies_file = matches!(mode, Mode::Create | Mode::Replace);
        Ok(Arc::new(if modifies_file { run_on_path(path, move |path| open(path, mode)) } else { open(path, mode) }?))
    }

    fn stat(&self, path: &Path) -> io::Result<Stat> {
        Ok(stat(&fs::metadata(path)?))
    }

    fn list(&self, path: &Path) -> io::Result<Vec<Entry>> {
        let mut entries = Vec::new();
        for entry in fs::read_dir(path)? {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            entries.push(Entry { name, is_dir: entry.file_type()?.is_dir() });
        }
        Ok(entries)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let to = to.to_owned();
        run_on_path(from, move |from| reclaim::unlink(&to, || fs::rename(from, &to)))
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        let to = to.to_owned();
        run_on_path(from, move |from| fs::hard_link(from, to))
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        run_on_path(path, |path| reclaim::unlink(path, || fs::remove_file(path)))
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        run_on_path(path, |path| fs::remove_dir(path))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        run_on_path(path, permissions::create_dir_all)
    }

    fn create_private_dir(&self, path: &Path) -> io::Result<()> {
        run_on_path(path, permissions::create_private_dir)
    }

    fn disk_space(&self, directory: &Path) -> io::Result<DiskSpace> {
        let disk = statvfs(directory)?;
        let bytes = |blocks: u64| blocks.saturating_mul(disk.f_frsize);
        Ok(DiskSpace { total: bytes(disk.f_blocks), free: bytes(disk.f_bavail) })
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        run_on_path(path, |path| fs::File::open(path)?.sync_all())
    }

    fn boot_id(&self, directory: &Path) -> io::Result<String> {
        let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id")?;
        // Use 0 if the kernel has no unique mount ids.
        let mount = statx(CWD, directory, AtFlags::empty(), StatxFlags::from_bits_retain(MOUNT_ID_UNIQUE));
        let mount = mount.ok().filter(|stat| stat.stx_mask & MOUNT_ID_UNIQUE != 0).map_or(0, |stat| stat.stx_mnt_id);
        Ok(format!("{} {mount}", boot.trim()))
    }
}

/// Runs an operation on a path, on this thread's I/O proxy if it has one.
fn run_on_path<R: Send + 'static>(
    path: &Path,
    operation: impl FnOnce(&Path) -> io::Result<R> + Send + 'static,
) -> io::Result<R> {
    if !io_proxy::is_proxied() {
        return operation(path);
    }
    let path = path.to_owned();
    io_proxy::run(move || operation(&path))
}

pub(super) fn open(path: &Path, mode: Mode) -> io::Result<fs::File> {
    if matches!(mode, Mode::Create | Mode::Replace) {
        permissions::prepare_file(path);
    }
    let mut options = fs::OpenOptions::new();
    options.read(true);
    match mode {
        Mode::Read => &mut options,
        Mode::Write => options.write(true),
        Mode::Create => options.write(true).create(true).mode(permissions::file_mode(path)),
        Mode::Replace => options.write(true).create(true).truncate(true).mode(permissions::file_mode(path)),
    };
    // Without this flag, the first read after a write updates the access time, so the reading
    // thread would modify the file itself.
    let no_atime = OFlags::NOATIME.bits().cast_signed();
    match options.clone().custom_flags(no_atime).open(path) {
        // Only a file's owner may use the flag.
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => options.open(path),
        opened => opened,
    }
}

pub(super) fn stat(metadata: &fs::Metadata) -> Stat {
    let modified = metadata.modified().ok().and_then(|at| at.duration_since(UNIX_EPOCH).ok());
    let created = metadata.created().ok().and_then(|at| at.duration_since(UNIX_EPOCH).ok());
    let created = created.and_then(|since_epoch| u64::try_from(since_epoch.as_nanos()).ok()).filter(|ns| *ns > 0);
    Stat {
        len: metadata.len(),
        birth_time: created.unwrap_or_else(|| std::os::unix::fs::MetadataExt::ino(metadata)),
        modified_ms: modified.map_or(0, |since_epoch| i64::try_from(since_epoch.as_millis()).unwrap_or(i64::MAX)),
    }
}

impl File for fs::File {
    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        FileExt::read_at(self, buffer, position)
    }

    fn read_into_spare(&self, bytes: &mut Vec<u8>, position: u64) -> io::Result<usize> {
        Ok(rustix::io::pread(self, rustix::buffer::spare_capacity(bytes), position)?)
    }

    fn write_vectored_at(&self, slices: &[IoSlice<'_>], position: u64) -> io::Result<usize> {
        if io_proxy::is_proxied() {
            let bytes = slices.iter().map(|slice| &**slice).collect::<Vec<_>>().concat();
            return io_proxy::run_on_file(self, move |file| file.write_at(&bytes, position));
        }
        Ok(rustix::io::pwritev(self, slices, position)?)
    }

    fn stat(&self) -> io::Result<Stat> {
        Ok(stat(&self.metadata()?))
    }

    fn truncate(&self, len: u64) -> io::Result<()> {
        io_proxy::run_on_file(self, move |file| file.set_len(len))
    }

    fn sync_data(&self) -> io::Result<()> {
        io_proxy::run_on_file(self, fs::File::sync_data)
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        io_proxy::run_on_file(self, move |file| Ok(fallocate(file, FallocateFlags::empty(), 0, len)?))
    }

    fn drop_page_cache(&self) -> io::Result<()> {
        // Ignore the error: the pages that cannot be written are the ones to drop.
        let _ = fs::File::sync_data(self);
        Ok(fadvise(self, 0, None, Advice::DontNeed)?)
    }

    fn write_directly(&self) {
        super::direct::enable(self);
    }

    fn as_fd(&self) -> BorrowedFd<'_> {
        AsFd::as_fd(self)
    }
}
