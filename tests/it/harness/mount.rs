//! A dedicated file system that tests can fill up or make read-only. Requires permission to mount.

use std::fs::{self, File};
use std::io::Write;
use std::path::Path;
use std::process::Command;

#[derive(Debug)]
pub(crate) struct Mount {
    directory: tempfile::TempDir,
}

impl Mount {
    pub(crate) fn new(size: &str) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let mut mount = Command::new("mount");
        mount.args(["-t", "tmpfs", "-o", &format!("size={size}"), "leat-tests"]).arg(directory.path());
        let output = mount.output().expect("mount");
        assert!(output.status.success(), "cannot mount a tmpfs: {output:?}");
        Self { directory }
    }

    pub(crate) fn path(&self) -> &Path {
        self.directory.path()
    }

    pub(crate) fn set_read_only(&self) {
        let status = Command::new("mount").args(["-o", "remount,ro"]).arg(self.path()).status().unwrap();
        assert!(status.success());
    }

    /// Fills the file system until only `bytes_left` bytes are free.
    pub(crate) fn fill(&self, bytes_left: u64) {
        let mut filler = File::create(self.path().join("ballast")).unwrap();
        // The smaller block size fills the last pages.
        for block in [vec![1; 256 << 10], vec![1; 4 << 10]] {
            while filler.write_all(&block).is_ok() {}
        }
        let size = filler.metadata().unwrap().len();
        filler.set_len(size.saturating_sub(bytes_left)).unwrap();
    }

    /// Frees the space that `fill` used.
    pub(crate) fn remove_filler(&self) {
        fs::remove_file(self.path().join("ballast")).unwrap();
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("--lazy").arg(self.directory.path()).status();
    }
}
