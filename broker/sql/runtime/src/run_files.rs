//! The files of the state store's sorted runs. They are unnamed files in the data directory, so they
//! disappear however the broker exits.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use leat_node::server::Server;
use leat_state::{RunFile, RunFiles};
use leat_storage::fs::io_proxy;

use crate::disk_throttle::check_spill;

#[derive(Debug)]
pub(super) struct RunDirectory(Arc<Server>);

impl RunDirectory {
    pub(super) fn new(server: Arc<Server>) -> RunDirectory {
        RunDirectory(server)
    }
}

impl RunFiles for RunDirectory {
    fn create(&self) -> io::Result<Box<dyn RunFile>> {
        let directory = self.0.directory.clone();
        let file = io_proxy::run(move || tempfile::tempfile_in(directory))?;
        Ok(Box::new(UnnamedFile { server: self.0.clone(), file: Some(Arc::new(file)), len: 0 }))
    }
}

#[derive(Debug)]
struct UnnamedFile {
    server: Arc<Server>,
    /// `None` only while it is dropped.
    file: Option<Arc<File>>,
    len: u64,
}

impl UnnamedFile {
    fn file(&self) -> io::Result<&Arc<File>> {
        Ok(self.file.as_ref().ok_or(io::ErrorKind::NotFound)?)
    }
}

impl Drop for UnnamedFile {
    fn drop(&mut self) {
        // Closing the file frees its blocks, which is a modification too.
        let file = self.file.take();
        io_proxy::run(move || drop(file));
    }
}

impl RunFile for UnnamedFile {
    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        check_spill(&self.server)?;
        let (file, owned, position) = (self.file()?.clone(), bytes.to_vec(), self.len);
        io_proxy::run(move || file.write_all_at(&owned, position))?;
        self.len += bytes.len() as u64;
        Ok(())
    }

    fn read_exact_at(&self, buffer: &mut [u8], position: u64) -> io::Result<()> {
        self.file()?.read_exact_at(buffer, position)
    }
}
