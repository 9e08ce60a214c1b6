//! A sheet of an xlsx, xlsb, xls or ods workbook.
//!
//! ```text
//! extract ──► a temporary file of `cell`s ──► rows, which `layout` finds the header for
//! ```
//!
//! A small workbook can expand without bounds inside `calamine`, so `extract` runs in a process
//! with limited memory. It runs once, and each pass reads its result.

mod cell;
mod extract;
mod layout;
mod rows;

use std::fs::File;
use std::io::{self, BufRead, BufReader, BufWriter, Write};
use std::process::Stdio;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use self::cell::Cell;
pub(super) use self::rows::SheetRows;
use super::{FileRange, TableOptions};
use crate::records::input::spool::Spool;
use crate::subprocess::{self, WORKBOOK_MEMORY_BYTES_MAX};

const ZIP_MAGIC: &[u8] = b"PK\x03\x04";
const COMPOUND_FILE_MAGIC: &[u8] = b"\xd0\xcf\x11\xe0";

/// The first line of an extracted sheet.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Outline {
    name: String,
    /// All worksheets of the workbook.
    names: Vec<String>,
    /// By their first rows; `None` if the format's reader does not report them.
    merges: Option<Vec<Merge>>,
}

/// Merged cells. Rows and columns count from 0.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Merge {
    top: u32,
    left: u32,
    bottom: u32,
    right: u32,
}

/// Each further line: the cells that are not empty, in the order of their columns.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Row {
    index: u32,
    cells: Vec<(u32, Cell)>,
}

impl Row {
    fn cell(&self, column: u32) -> Option<&Cell> {
        self.cells.binary_search_by_key(&column, |(column, _)| *column).ok().map(|at| &self.cells[at].1)
    }

    /// The number that a spreadsheet shows.
    fn line(&self) -> u64 {
        u64::from(self.index) + 1
    }
}

/// An extracted sheet.
#[derive(Clone, Debug)]
pub(super) struct Sheet {
    outline: Arc<Outline>,
    rows: FileRange,
    workbook_bytes: u64,
}

pub(super) fn has_magic(start: &[u8]) -> bool {
    start.starts_with(ZIP_MAGIC) || start.starts_with(COMPOUND_FILE_MAGIC)
}

impl Sheet {
    pub(super) fn open(contents: &FileRange, options: &TableOptions) -> Result<Sheet, String> {
        let failed = |error: io::Error| format!("cannot extract the sheet to TMPDIR: {error}");
        let file = tempfile::tempfile().map_err(failed)?;
        match options.is_confined {
            true => {
                extract::extract(contents.clone(), options.sheet.as_deref(), &mut BufWriter::new(Spool::new(&file)))?
            }
            false => extract_in_child(contents.clone(), options.sheet.as_deref(), &file).map_err(failed)??,
        }
        let (length, file, mut line) = (file.metadata().map_err(failed)?.len(), Arc::new(file), String::new());
        let start =
            BufReader::new(FileRange::new(file.clone(), 0, length)).read_line(&mut line).map_err(failed)? as u64;
        let outline = Arc::new(serde_json::from_str(&line).map_err(|error| failed(error.into()))?);
        Ok(Sheet { outline, rows: FileRange::new(file, start, length - start), workbook_bytes: contents.remaining() })
    }

    /// The worksheets of its workbook.
    pub(super) fn names(&self) -> &[String] {
        &self.outline.names
    }
}

fn extract_in_child(mut contents: FileRange, sheet: Option<&str>, into: &File) -> io::Result<Result<(), String>> {
    let mut command = subprocess::command(subprocess::WORKBOOK);
    let mut child = command.stdin(Stdio::piped()).stdout(into.try_clone()?).stderr(Stdio::piped()).spawn()?;
    let sent = child.stdin.take().map(|mut pipe| {
        writeln!(pipe, "{}", serde_json::Value::from(sheet)).and_then(|()| io::copy(&mut contents, &mut pipe))
    });
    let output = child.wait_with_output()?;
    Ok(match output.status.code() {
        Some(0) => sent.transpose().map(|_| Ok(()))?,
        Some(1) => Err(String::from_utf8_lossy(&output.stderr).trim().to_owned()),
        _ => Err(format!(
            "the workbook is corrupt, or takes more than {} MiB of memory or 10 minutes to read: save the sheet as CSV",
            WORKBOOK_MEMORY_BYTES_MAX >> 20
        )),
    })
}

/// The child process. Its input is the name of the sheet as a line of JSON, and then the workbook.
pub(crate) fn run() -> Result<(), String> {
    let (mut input, mut line) = (io::stdin().lock(), String::new());
    input.read_line(&mut line).map_err(|error| error.to_string())?;
    let sheet: Option<String> = serde_json::from_str(&line).map_err(|error| error.to_string())?;
    extract::extract(input, sheet.as_deref(), &mut BufWriter::new(io::stdout()))
}

/// The name of a cell, such as `B7`.
fn address(row: u32, column: u32) -> String {
    let mut address = (u64::from(row) + 1).to_string();
    for rest in std::iter::successors(Some(column), |rest| (rest / 26).checked_sub(1)) {
        address.insert(0, char::from(b'A' + (rest % 26) as u8));
    }
    address
}
