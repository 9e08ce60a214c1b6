//! `leat log`: inspects a partition's files, with or without a running broker.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use leat_storage::dump::{self, Options};
use leat_storage::{DataDir, Env, Error as StorageError};
use serde_json::json;

use crate::logging;
use crate::terminal::error::{Error, Result};
use crate::terminal::output::{Out, format_count};

/// Dump and verify log segments
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "Examples:\n  leat log verify data\n  leat log dump data/flights-0 --records | less")]
pub(crate) enum Command {
    Dump(Dump),
    Verify(Verify),
}

/// Dump the record batches of a log, and optionally its records
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  leat log dump data/flights-0
  leat log dump data/flights-0/00000000000000000000.log --values")]
pub(crate) struct Dump {
    /// A .log file, the directory of a partition, or a data directory
    #[arg(required = true)]
    paths: Vec<PathBuf>,

    /// Show the offset, timestamp, key and size of each record
    #[arg(short, long)]
    records: bool,

    /// Show the value of each record
    #[arg(short, long)]
    values: bool,
}

/// Verify every checksum, offset and index entry of logs
#[derive(Debug, clap::Args)]
#[command(after_help = "\
The command is read-only, and exits with 1 if it finds a problem. A broker
repairs what it can at startup. While a broker runs, the end of the last
segment may be partially written.

Examples:
  leat log verify data
  leat log verify data/flights-0 data/flights-1 --json")]
pub(crate) struct Verify {
    /// .log files, directories of partitions, or data directories
    #[arg(required = true)]
    paths: Vec<PathBuf>,

    /// Write one JSON object for each log
    #[arg(long)]
    json: bool,
}

pub(crate) fn run(command: Command) -> Result<()> {
    logging::start("warn", logging::Format::Text)?;
    match command {
        Command::Dump(args) => dump(&args),
        Command::Verify(args) => verify(&args),
    }
}

fn dump(args: &Dump) -> Result<()> {
    let env = Env::default();
    let options = Options { records: args.records, values: args.values };
    let mut out = Out::stdout();
    for log in logs(&args.paths)? {
        let mut result = Ok(());
        out.with(|out| {
            result = dump::dump(&env, &log, options, out);
            // Flush before opening the next log, so that a closed pipe ends the command.
            std::io::Write::flush(out)
        })?;
        result.map_err(|error| storage_error(&error))?;
    }
    out.flush()
}

fn verify(args: &Verify) -> Result<()> {
    let env = Env::default();
    let mut out = Out::stdout();
    let mut problems = 0;
    for log in logs(&args.paths)? {
        let report = dump::verify(&env, &log).map_err(|error| storage_error(&error))?;
        problems += report.problems.len() as u64;
        if args.json {
            out.json(&json!({
                "path": log.display().to_string(),
                "segments": report.segments,
                "entries": report.entries,
                "records": report.records,
                "bytes": report.bytes,
                "problems": report.problems.iter().map(ToString::to_string).collect::<Vec<_>>(),
            }))?;
            continue;
        }
        let verdict = match report.problems.len() {
            0 => "sound".to_owned(),
            count => format_count(count as u64, "problem"),
        };
        let (segments, records) = (format_count(report.segments, "segment"), format_count(report.records, "record"));
        out.line(format_args!("{}: {segments}, {records}, {} bytes: {verdict}", log.display(), report.bytes))?;
        for problem in &report.problems {
            out.line(format_args!("  {problem}"))?;
        }
    }
    out.flush()?;
    match problems {
        0 => Ok(()),
        count => Err(Error::Failed(format!("{} found", format_count(count, "problem")))),
    }
}

/// Expands `paths` to logs: a data directory stands for all its partition directories.
fn logs(paths: &[PathBuf]) -> Result<Vec<PathBuf>> {
    let mut logs = Vec::new();
    for path in paths {
        let absolute = path.canonicalize().unwrap_or_else(|_| path.clone());
        absolute.ancestors().take(3).for_each(|directory| DataDir::warn_if_not_replayed(&Env::default(), directory));
        if !path.is_dir() || has_segment_file(path)? {
            logs.push(path.clone());
            continue;
        }
        let mut subdirs: Vec<_> = list_directory(path)?.into_iter().filter(|entry| entry.is_dir()).collect();
        subdirs.sort();
        let count_before = logs.len();
        for directory in subdirs {
            if has_segment_file(&directory)? {
                logs.push(directory);
            }
        }
        if logs.len() == count_before {
            return Err(Error::Failed(format!(
                "{}: no .log file in this directory or its subdirectories",
                path.display()
            )));
        }
    }
    Ok(logs)
}

fn has_segment_file(directory: &Path) -> Result<bool> {
    Ok(list_directory(directory)?.iter().any(|entry| entry.extension().is_some_and(|extension| extension == "log")))
}

fn list_directory(directory: &Path) -> Result<Vec<PathBuf>> {
    let listed =
        std::fs::read_dir(directory).and_then(|list_directory| list_directory.map(|entry| Ok(entry?.path())).collect());
    listed.map_err(|error| Error::file(directory.display(), &error))
}

fn storage_error(error: &StorageError) -> Error {
    match error {
        // Only the dump writes, and only to standard output.
        StorageError::Io { source, .. } if source.kind() == ErrorKind::BrokenPipe => Error::OutputClosed,
        other => Error::Failed(other.to_string()),
    }
}
