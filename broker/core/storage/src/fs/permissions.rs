//! Keeps a data directory private, without relying on the umask, which belongs to the program that
//! embeds the broker.
//!
//! Other users never get access. The group gets it only if the operator grants it, for a backup
//! user or a volume shared by `fsGroup`: new entries inherit the group permissions of their
//! directory, as in PostgreSQL. What root creates also inherits the owner, so that a command under
//! `sudo` leaves the directory usable for the broker's own user.

use std::ffi::OsStr;
use std::fs::{self, DirBuilder, Permissions};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, fchown};
use std::path::Path;

use rustix::fs::{Mode, OFlags, mkdirat, openat};
use rustix::process::geteuid;

const OWNER: u32 = 0o700;
const GROUP: u32 = 0o070;
const OTHERS: u32 = 0o007;
const EXECUTE: u32 = 0o111;
const SETGID: u32 = 0o2000;

/// Creates a directory that only its owner can access. Missing parents hold no data, so they get
/// the default mode.
///
/// An existing directory that is open to all users is restricted to its owner. Failing that is only
/// a warning, since a volume may belong to another user or have no permissions at all.
pub fn create_private_dir(path: &Path) -> io::Result<()> {
    if let Some(parent) = path.parent().filter(|_| !path.is_dir()) {
        create_directories(parent, OWNER | GROUP | OTHERS)?;
    }
    create_directories(path, OWNER)?;
    let metadata = fs::metadata(path)?;
    let mode = metadata.mode() & 0o7777;
    if mode & OTHERS == 0 {
        return Ok(());
    }
    // Group permissions beside those of all users come from a umask, not from a decision. Setgid is
    // one: it marks a directory that is meant for its group.
    let restricted = if mode & SETGID == 0 { mode & !(GROUP | OTHERS) } else { mode & !OTHERS };
    let changed = match metadata.uid() == geteuid().as_raw() {
        true => fs::set_permissions(path, Permissions::from_mode(restricted)),
        false => Err(io::Error::other("it belongs to another user")),
    };
    let (directory, from, to) = (path.display(), format!("{mode:o}"), format!("{restricted:o}"));
    match changed {
        Ok(()) => tracing::info!(%directory, %from, %to, "restricted a directory that was open to all users"),
        Err(reason) => tracing::warn!(
            %directory, mode = %from, %reason,
            "the directory is open to all users and cannot be restricted; run `chmod o= {directory}` as its owner"
        ),
    }
    Ok(())
}

/// Creates a directory inside a private one, with its missing parents.
pub(super) fn create_dir_all(path: &Path) -> io::Result<()> {
    create_directories(path, directory_mode(path))
}

fn create_directories(path: &Path, mode: u32) -> io::Result<()> {
    if geteuid().is_root() {
        for directory in Vec::from_iter(path.ancestors().take_while(|it| !it.exists())).into_iter().rev() {
            // The next step reports a failure.
            let _ = create_dir(directory, mode);
        }
    }
    DirBuilder::new().recursive(true).mode(mode).create(path)
}

/// Creates a directory. As root, it does so for the owner of its parent.
///
/// # Errors
/// It exists, or cannot be created.
pub fn create_dir(path: &Path, mode: u32) -> io::Result<()> {
    let created = create_for_owner(path, |parent, name| {
        mkdirat(parent, name, Mode::from_raw_mode(mode))?;
        openat(parent, name, OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty())
    });
    created.map_or_else(|| DirBuilder::new().mode(mode).create(path), |it| it.map(drop))
}

/// Creates a file for writing. As root, it does so for the owner of its directory.
///
/// # Errors
/// It exists, or cannot be created.
pub fn create_file(path: &Path, mode: u32) -> io::Result<fs::File> {
    let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
    create_for_owner(path, |parent, name| openat(parent, name, flags, Mode::from_raw_mode(mode)))
        .unwrap_or_else(|| fs::File::options().write(true).create_new(true).mode(mode).open(path))
}

/// Precedes the opening of a file that is created if it is missing, and which reports any failure.
pub(super) fn prepare_file(path: &Path) {
    if geteuid().is_root() {
        let _ = create_file(path, file_mode(path));
    }
}

/// `None` unless root creates an entry in another user's directory. That user may replace paths meanwhile, so `create` must
/// follow no symbolic link.
fn create_for_owner(
    path: &Path,
    create: impl FnOnce(&fs::File, &OsStr) -> rustix::io::Result<OwnedFd>,
) -> Option<io::Result<fs::File>> {
    let (parent, name) = path.parent().zip(path.file_name()).filter(|_| geteuid().is_root())?;
    // The dot also stands for the empty parent of a relative path.
    let parent = fs::File::open(parent.join(".")).ok()?;
    let owner = parent.metadata().ok().filter(|it| it.uid() != 0)?;
    Some(create(&parent, name).map_err(io::Error::from).map(|entry| {
        // Some file systems have no owners.
        let _ = fchown(&entry, Some(owner.uid()), Some(owner.gid()));
        entry.into()
    }))
}

/// The mode for a new file at `path`.
pub fn file_mode(path: &Path) -> u32 {
    directory_mode(path) & !EXECUTE
}

fn directory_mode(path: &Path) -> u32 {
    let parent = path.ancestors().skip(1).find_map(|parent| fs::metadata(parent).ok());
    OWNER | parent.map_or(0, |parent| parent.mode() & GROUP)
}
