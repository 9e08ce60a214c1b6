//! A loop-mounted file system that can simulate a power loss, which drops all unsynced data.
//! Requires permission to mount.
//!
//! Needs `mkfs.ext4` or `mkfs.xfs`, loop devices, and `xfs_io`, which shuts down either file system
//! without flushing its journal. Writes that reached the block device survive, since it has no
//! volatile cache.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

#[derive(Debug)]
pub(crate) struct DiskImage {
    directory: tempfile::TempDir,
    /// Files next to the mount point, such as a broker's log output, are outside the image.
    mount_point: PathBuf,
}

/// Runs a command and returns its stderr if it fails.
fn run(program: &str, arguments: &[&Path]) -> Result<(), String> {
    let output = Command::new(program).args(arguments).output().map_err(|error| format!("{program}: {error}"))?;
    let failure = || format!("{program}: {}", String::from_utf8_lossy(&output.stderr).trim());
    if output.status.success() { Ok(()) } else { Err(failure()) }
}

impl DiskImage {
    /// `file_system` is `ext4` or `xfs`.
    pub(crate) fn new(file_system: &str, mount_point_name: &str) -> Result<Self, String> {
        run("xfs_io", &["-V".as_ref()])?;
        let directory = tempfile::tempdir().expect("a directory");
        let image = Self { mount_point: directory.path().join(mount_point_name), directory };
        // The file is sparse, so it only uses the space that is written.
        File::create(image.image_path()).and_then(|file| file.set_len(512 << 20)).expect("a file");
        fs::create_dir(&image.mount_point).expect("a directory");
        run(&format!("mkfs.{file_system}"), &["-q".as_ref(), &image.image_path()])?;
        image.mount()?;
        // A broker's directory must start empty.
        let _ = fs::remove_dir(image.mount_point.join("lost+found"));
        Ok(image)
    }

    fn image_path(&self) -> PathBuf {
        self.directory.path().join("image")
    }

    pub(crate) fn path(&self) -> &Path {
        self.directory.path()
    }

    fn mount(&self) -> Result<(), String> {
        run("mount", &["-o".as_ref(), "loop".as_ref(), &self.image_path(), &self.mount_point])
    }

    /// Cuts the power: once the returned process exits, nothing reaches the disk. A concurrent sync
    /// may falsely report success.
    pub(crate) fn cut_power(&self) -> Child {
        let mut shutdown = Command::new("xfs_io");
        shutdown.args(["-x", "-c", "shutdown"]).arg(&self.mount_point).stdout(Stdio::null());
        shutdown.spawn().expect("xfs_io")
    }

    /// Remounts the file system after a power loss. It must not be in use.
    pub(crate) fn remount(&self) {
        run("umount", &[&self.mount_point]).expect("the file system is not in use");
        self.mount().expect("the file system recovers");
    }
}

impl Drop for DiskImage {
    fn drop(&mut self) {
        // The loop device is released when its last user closes it.
        let _ = Command::new("umount").arg("--lazy").arg(&self.mount_point).stderr(Stdio::null()).status();
    }
}
