//! Expands the arguments of `leat load` to files. Every file that is passed over gets a note, except
//! the markers and checksums that jobs write beside their output.

use std::collections::{BTreeSet, HashSet};
use std::io;
use std::path::{Path, PathBuf};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::terminal::error::{Error, Result};
use crate::terminal::output::format_count;
use crate::terminal::report;

/// The limit on the files and directories below one argument.
const ENTRIES_MAX: usize = 1_000_000;
/// File descriptors for everything but the input.
const RESERVED_DESCRIPTORS: u64 = 32;
const LISTED_PATHS_MAX: usize = 3;

const FORMATS: [(&str, &[&str]); 5] = [
    ("Parquet", &["parquet", "parq", "pq"]),
    ("CSV", &["csv", "tsv", "tab"]),
    ("JSON", &["json", "jsonl", "ndjson", "geojson"]),
    ("Excel", &["xlsx", "xlsm", "xlsb", "xls", "ods"]),
    ("log", &["log"]),
];

/// The files to load, in order.
pub(super) fn expand(arguments: &[PathBuf]) -> Result<Vec<PathBuf>> {
    let (mut files, mut tables) = (Vec::new(), BTreeSet::new());
    let mut parents = HashSet::new();
    // A shell's `*` matches these too.
    let is_matched_marker = |path: &Path| arguments.len() > 1 && is_marker(&file_name(path));
    for path in arguments.iter().filter(|path| !is_matched_marker(path)) {
        if path.is_dir() {
            files.extend(data_files(path)?);
            continue;
        }
        if format_of(path) == Some("Parquet") && parents.insert(path.parent()) {
            tables.extend(enclosing_table(path));
        }
        files.push(path.clone());
    }
    tables.iter().for_each(|table| report!("note: {table}: the files are loaded as they are"));
    allow_open_files(files.len() as u64)?;
    Ok(files)
}

/// Each file stays open, so that every pass reads the same one.
fn allow_open_files(count: u64) -> Result<()> {
    let (Rlimit { current, maximum }, needed) = (getrlimit(Resource::Nofile), count + RESERVED_DESCRIPTORS);
    let Some(current) = current.filter(|current| *current < needed) else { return Ok(()) };
    setrlimit(Resource::Nofile, Rlimit { current: Some(needed), maximum }).map_err(|_| {
        let (files, limit) = (format_count(count, "file"), maximum.unwrap_or(current));
        Error::Failed(format!("cannot open {files} under `ulimit -n {limit}`: raise it, or load parts with --append"))
    })
}

fn data_files(root: &Path) -> Result<Vec<PathBuf>> {
    enclosing_table(root).map_or(Ok(()), refuse_table)?;
    let Walk { mut files, mut skipped, .. } = Walk::run(root)?;
    let formats: Vec<_> =
        files.iter().filter_map(|path| format_of(path)).collect::<BTreeSet<_>>().into_iter().collect();
    if formats.len() > 1 {
        let (root, formats) = (root.display(), formats.join(" and "));
        return Err(Error::Failed(format!("{root} has {formats} files: name those to load with a shell pattern")));
    }
    // Hive and Trino write files without an extension.
    if !formats.is_empty() {
        skipped.extend(files.iter().filter(|path| format_of(path).is_none()).cloned());
        files.retain(|path| format_of(path).is_some());
    }
    if !skipped.is_empty() {
        let listed: Vec<_> = skipped.iter().take(LISTED_PATHS_MAX).map(|path| path.display().to_string()).collect();
        let (count, more) = (format_count(skipped.len() as u64, "path"), skipped.len() > listed.len());
        let listed = listed.join(", ") + if more { " and more" } else { "" };
        report!("note: skipped {count} as hidden, not data, or a link to what is already read: {listed}");
    }
    if files.is_empty() {
        return Err(Error::Failed(format!("the directory {} has no file to load", root.display())));
    }
    files.sort_by_cached_key(|path| (numeric_order(&path.to_string_lossy()), path.clone()));
    Ok(files)
}

#[derive(Default)]
struct Walk {
    files: Vec<PathBuf>,
    skipped: BTreeSet<PathBuf>,
    /// Symbolic links sort last, so that a file is found under its own partition's name.
    pending: BTreeSet<(bool, PathBuf)>,
    entry_count: usize,
}

impl Walk {
    fn run(root: &Path) -> Result<Walk> {
        let resolve = |path: &Path| path.canonicalize().map_err(|error| Error::file(path.display(), &error));
        let mut visited: HashSet<PathBuf> = resolve(root)?.ancestors().skip(1).map(Path::to_owned).collect();
        let mut walk = Walk::default();
        walk.pending.insert((false, root.to_owned()));
        while let Some((_, path)) = walk.pending.pop_first() {
            let is_new = visited.insert(resolve(&path)?);
            if is_new && path.is_dir() {
                table_at(&path).map_or(Ok(()), refuse_table)?;
                walk.list(&path).map_err(|error| Error::file(path.display(), &error))?;
            } else if is_new && path.is_file() {
                walk.files.push(path);
            } else {
                walk.skipped.insert(path);
            }
        }
        Ok(walk)
    }

    fn list(&mut self, directory: &Path) -> io::Result<()> {
        for entry in directory.read_dir()? {
            self.entry_count += 1;
            if self.entry_count > ENTRIES_MAX {
                return Err(io::Error::other("more than 1,000,000 files and directories: load parts with --append"));
            }
            let path = entry?.path();
            let name = file_name(&path);
            if is_marker(&name) {
                continue;
            }
            if name.starts_with('.') || name.starts_with("~$") || (name.starts_with('_') && !name.contains('=')) {
                self.skipped.insert(path);
            } else {
                self.pending.insert((path.is_symlink(), path));
            }
        }
        Ok(())
    }
}

fn file_name(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

fn is_marker(name: &str) -> bool {
    matches!(name, "_SUCCESS" | "_metadata" | "_common_metadata" | "_temporary" | "_spark_metadata" | ".DS_Store")
        || ["_started_", "_committed_"].into_iter().any(|prefix| name.starts_with(prefix) && !name.contains(['=', '.']))
        || (name.starts_with('.') && name.ends_with(".crc"))
        || name.ends_with("_$folder$")
}

/// The format that the extension names, before that of a compression or the number of a rotated log.
fn format_of(path: &Path) -> Option<&'static str> {
    let name = file_name(path).to_lowercase();
    let is_suffix =
        |part: &str| ["gz", "gzip", "zst", "zstd", "br", "snappy"].contains(&part) || part.parse::<u32>().is_ok();
    let extension = name.split_once('.')?.1.rsplit('.').find(|part| !is_suffix(part))?;
    FORMATS.into_iter().find(|(_, extensions)| extensions.contains(&extension)).map(|(format, _)| format)
}

/// A sort key that puts `month=2` before `month=10`.
fn numeric_order(path: &str) -> Vec<(usize, Vec<u8>)> {
    let runs = path.as_bytes().chunk_by(|left, right| left.is_ascii_digit() == right.is_ascii_digit());
    runs.map(|run| (if run[0].is_ascii_digit() { run.len() } else { usize::MAX }, run.to_vec())).collect()
}

/// Describes `directory` if it is a table whose own log says which files and rows are current.
fn table_at(directory: &Path) -> Option<String> {
    let mut metadata = directory.join("metadata").read_dir().into_iter().flatten().flatten();
    let kind = if directory.join("_delta_log").is_dir() {
        "a Delta Lake"
    } else if directory.join(".hoodie").is_dir() {
        "a Hudi"
    } else if metadata.any(|entry| file_name(&entry.path()).contains(".metadata.json")) {
        "an Iceberg"
    } else {
        return None;
    };
    Some(format!("{} is {kind} table, whose files can hold deleted and replaced rows", directory.display()))
}

fn enclosing_table(path: &Path) -> Option<String> {
    path.canonicalize().ok()?.ancestors().find_map(table_at)
}

fn refuse_table(table: String) -> Result<()> {
    Err(Error::Failed(format!("{table}: export its current rows as Parquet, or name the files to load")))
}
