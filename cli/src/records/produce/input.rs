//! The input: a file, which is validated before anything is sent, or a stream, which is sent as it
//! arrives.

use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::os::fd::AsFd;
use std::path::Path;
use std::sync::Arc;

use super::limits::{LimitedSource, Limits};
use crate::records::input::table::FileRange;
use crate::records::input::{self, InputWarning, Options};
use crate::terminal::error::{Error, Result};
use crate::terminal::progress::Progress;
use crate::terminal::report;

/// What the command reads.
#[derive(Debug)]
pub(crate) struct Input {
    /// The input's name in messages: its path, or "standard input".
    pub name: String,
    file: Arc<File>,
    /// Start position and length of a file; `None` for a stream.
    range: Option<(u64, u64)>,
}

impl Input {
    /// Opens `path`, or standard input. A shell's `< FILE` counts as a file.
    pub(crate) fn open(path: Option<&Path>) -> Result<Self> {
        let path = path.filter(|path| path.as_os_str() != "-");
        let name = path.map_or_else(|| "standard input".to_owned(), |path| path.display().to_string());
        let opened = match path {
            Some(path) => File::open(path),
            None => std::io::stdin().as_fd().try_clone_to_owned().map(File::from),
        };
        let range = |file: &mut File| -> std::io::Result<_> {
            let meta = file.metadata()?;
            if meta.is_dir() {
                return Err(std::io::ErrorKind::IsADirectory.into());
            }
            if !meta.is_file() {
                return Ok(None);
            }
            let start = file.stream_position()?;
            Ok(Some((start, meta.len().saturating_sub(start))))
        };
        let opened = opened.and_then(|mut file| Ok((range(&mut file)?, file)));
        let (range, file) = opened.map_err(|error| Error::file(&name, &error))?;
        Ok(Input { name, file: Arc::new(file), range })
    }

    /// Copies a stream to `temporary`, so that it can be read more than once.
    pub(crate) fn spool(&mut self, mut temporary: File, progress: bool) -> Result<FileRange> {
        let (mut stream, progress) = self.read(progress)?;
        let copied = std::io::copy(&mut stream, &mut temporary);
        progress.clear();
        let length = copied.map_err(|error| Error::file(format_args!("copying {} to TMPDIR", self.name), &error))?;
        (self.file, self.range) = (Arc::new(temporary), Some((0, length)));
        Ok(FileRange::new(self.file.clone(), 0, length))
    }

    /// The contents of a file, up to its length when it was opened; `None` for a stream.
    pub(crate) fn contents(&self) -> Option<FileRange> {
        self.range.map(|(start, length)| FileRange::new(self.file.clone(), start, length))
    }

    /// Validates a whole file, then seeks back. Does nothing for a stream.
    pub(crate) fn check(&mut self, options: &Options, limits: &Limits, from_line: u64, progress: bool) -> Result<()> {
        let Some((start, _)) = self.range else { return Ok(()) };
        let (text, progress) = self.read(progress)?;
        let checked = input::open(text, options.clone())
            .and_then(|source| input::check(&mut LimitedSource::new(source, limits.clone(), from_line)));
        progress.clear();
        let warnings =
            checked.map_err(|bad| Error::Failed(format!("{}; nothing was produced", bad.describe(&self.name))))?;
        warnings.iter().for_each(|warning| self.warn(warning));
        self.file.seek(SeekFrom::Start(start)).map_err(|error| Error::file(&self.name, &error))?;
        Ok(())
    }

    /// Whether the input was validated up front.
    pub(crate) fn is_checked(&self) -> bool {
        self.range.is_some()
    }

    /// Whether the input is a terminal.
    pub(crate) fn is_interactive(&self) -> bool {
        std::io::IsTerminal::is_terminal(&*self.file)
    }

    /// Returns a reader and its progress bar. The bar is hidden for interactive input.
    pub(crate) fn read(&self, progress: bool) -> Result<(Box<dyn Read + Send>, Progress)> {
        let file = self.file.try_clone().map_err(|error| Error::file(&self.name, &error))?;
        let progress = Progress::new(progress && !self.is_interactive(), self.range.map(|(_, length)| length));
        Ok((Box::new(progress.wrap_reader(file)), progress))
    }

    /// Prints a warning about suspicious input.
    pub(crate) fn warn(&self, warning: &InputWarning) {
        report!("note: {}", warning.detail.describe(&self.name));
    }
}
