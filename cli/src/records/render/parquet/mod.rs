//! Writes the result of one query as a Parquet file. The file gets its footer and its name only once
//! every statement has succeeded, so an incomplete result is never readable.

mod arrays;
mod writer;

use std::fs::{File, Permissions};
use std::io::{self, IsTerminal};
use std::os::fd::AsFd;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use leat_client::sql::{ChangeEvent, Event, Sql};
use leat_values::logical::LogicalType;
use tempfile::TempPath;

use self::writer::ParquetWriter;
use super::{connection_error, statement_error};
use crate::terminal::error::{Error, Result};
use crate::terminal::progress::RecordProgress;
use crate::terminal::report;
use crate::terminal::signals::Signals;

pub(crate) struct ParquetOutput {
    name: String,
    file: File,
    /// The temporary and the final path of a regular file.
    rename: Option<(TempPath, PathBuf)>,
    writer: Option<ParquetWriter>,
    progress: RecordProgress,
}

impl ParquetOutput {
    /// Opens `path`, or standard output.
    pub(crate) fn open(path: Option<&Path>) -> Result<Self> {
        let path = path.filter(|path| path.as_os_str() != "-");
        let name = path.map_or_else(|| "standard output".to_owned(), |path| path.display().to_string());
        let (file, rename) = open_file(path).map_err(|error| Error::file(&name, &error))?;
        if file.is_terminal() {
            return Err(Error::Usage("Parquet is binary: specify --output-file FILE, or redirect the output".into()));
        }
        Ok(ParquetOutput { name, file, rename, writer: None, progress: RecordProgress::default() })
    }

    /// Executes the statements. A signal is the regular end of a query that `is_live`, and
    /// completes its file.
    pub(crate) async fn write(mut self, sql: &mut Sql, text: &str, is_live: bool, signals: &mut Signals) -> Result<()> {
        let result = tokio::select! {
            result = self.write_events(sql, text, is_live) => result,
            _ = signals.next() => Err(Error::Interrupted),
        };
        self.progress.clear();
        match (self.writer, &result) {
            (Some(writer), Ok(())) => writer.finish()?,
            (Some(writer), Err(Error::Interrupted)) if is_live => writer.finish()?,
            (None, Ok(())) => return Err(Error::Failed("no statement has returned a result to write".to_owned())),
            (_, Err(_)) => return result,
        }
        if let Some((temporary, path)) = self.rename {
            self.file.sync_all().map_err(|error| Error::file(&self.name, &error))?;
            temporary.persist(path).map_err(|failure| Error::file(&self.name, &failure.error))?;
        }
        result
    }

    async fn write_events(&mut self, sql: &mut Sql, text: &str, is_live: bool) -> Result<()> {
        sql.set("result.encoding", "standard");
        let mut events = sql.run(text).await.map_err(connection_error)?;
        while let Some(event) = events.next_change().await.map_err(statement_error)? {
            match (event, &mut self.writer) {
                (ChangeEvent::Event(Event::Row(row)), Some(writer)) => writer.push(row)?,
                (ChangeEvent::Event(Event::Columns(columns)), None) => {
                    let types = events.logical_types().iter().map(|text| text.parse::<LogicalType>());
                    let types =
                        types.collect::<Result<Vec<_>, _>>().map_err(|error| Error::Failed(error.to_string()))?;
                    let file = self.file.try_clone().map_err(|error| Error::file(&self.name, &error))?;
                    let columns = columns.into_iter().map(|column| column.name).zip(types).collect();
                    self.writer = Some(ParquetWriter::new(file, columns)?);
                    if is_live {
                        report!("note: the file is complete when the query ends, or at Ctrl-C");
                    }
                }
                (ChangeEvent::Event(Event::Columns(_)), Some(_)) => {
                    return Err(Error::Failed("a Parquet file holds one result: run each query on its own".to_owned()));
                }
                (ChangeEvent::Changelog, _) => {
                    let reason =
                        "the query retracts rows, which a Parquet file cannot: remove EMIT, or specify --until-end";
                    return Err(Error::Failed(reason.to_owned()));
                }
                (ChangeEvent::Event(Event::Notice(text) | Event::Done(text)), _) => {
                    self.progress.clear();
                    report!("{text}");
                }
                (ChangeEvent::Progress(progress), _) => self.progress.show(progress.records, progress.total),
                (other, _) => return Err(Error::Failed(format!("cannot write the event {other:?}"))),
            }
        }
        Ok(())
    }
}

fn open_file(path: Option<&Path>) -> io::Result<(File, Option<(TempPath, PathBuf)>)> {
    let Some(path) = path else { return Ok((io::stdout().as_fd().try_clone_to_owned()?.into(), None)) };
    let existing = path.metadata().ok();
    // A pipe or a device must not be replaced.
    if existing.as_ref().is_some_and(|metadata| !metadata.is_file()) {
        return Ok((File::create(path)?, None));
    }
    let path = path.canonicalize().or_else(|_| std::path::absolute(path))?;
    let permissions = existing.map_or(Permissions::from_mode(0o666), |metadata| metadata.permissions());
    let directory = path.parent().unwrap_or(Path::new("."));
    let (file, temporary) = tempfile::Builder::new().permissions(permissions).tempfile_in(directory)?.into_parts();
    Ok((file, Some((temporary, path))))
}
