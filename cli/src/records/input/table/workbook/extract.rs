//! Picks a sheet and writes its cells as lines of JSON. Only a confined process may run this.

use std::fmt::Display;
use std::io::{Cursor, Read, Write};

use calamine::{Data, Dimensions, Ods, Reader, SheetType, SheetVisible, Sheets, Xls, Xlsb, Xlsx};
use serde::Serialize;

use super::cell::Cell;
use super::{COMPOUND_FILE_MAGIC, Merge, Outline, Row, ZIP_MAGIC};
use crate::records::input::names;

/// Cells can repeat one long string, so the size of the workbook does not bound that of a sheet.
const SHEET_BYTES_MAX: usize = 2 << 30;
const COLUMNS_MAX: u32 = 16_384;

type Workbook<'a> = Sheets<Cursor<&'a [u8]>>;
/// Takes the row and the column of a cell, and returns whether to continue.
type Visitor<'a> = &'a mut dyn FnMut((u32, u32), Cell) -> Result<bool, String>;

pub(super) fn extract(mut input: impl Read, wanted: Option<&str>, out: &mut dyn Write) -> Result<(), String> {
    let mut bytes = Vec::new();
    input.read_to_end(&mut bytes).map_err(unreadable)?;
    let mut workbook = open(&bytes)?;
    let outline = outline(&mut workbook, wanted)?;
    let mut output = Output { out, bytes: 0 };
    output.line(&outline)?;
    let mut row = Row::default();
    visit(&mut workbook, &outline.name, &mut |(index, column), cell| {
        if index < row.index || column >= COLUMNS_MAX {
            return Err(unreadable(format_args!("cell {} is out of place", super::address(index, column))));
        }
        if index > row.index {
            output.row(std::mem::replace(&mut row, Row { index, cells: Vec::new() }))?;
        }
        row.cells.push((column, cell));
        Ok(true)
    })?;
    output.row(row)?;
    output.out.flush().map_err(unwritable)
}

fn unreadable(error: impl Display) -> String {
    format!("the workbook cannot be read ({error}): save it again as xlsx without a password, or as CSV")
}

fn unwritable(error: impl Display) -> String {
    format!("cannot extract the sheet to TMPDIR: {error}")
}

fn open(bytes: &[u8]) -> Result<Workbook<'_>, String> {
    let input = || Cursor::new(bytes);
    if bytes.starts_with(COMPOUND_FILE_MAGIC) {
        return Xls::new(input()).map(Sheets::Xls).map_err(unreadable);
    }
    if !bytes.starts_with(ZIP_MAGIC) {
        return Err("it is not a workbook: without --input, the format is detected".to_owned());
    }
    // A zip archive ends with the names of its files, which are not compressed.
    let has = |name: &[u8]| bytes.windows(name.len()).rev().take(1 << 20).any(|it| it == name);
    if has(b"workbook.bin") {
        Xlsb::new(input()).map(Sheets::Xlsb).map_err(unreadable)
    } else if has(b"META-INF/manifest.xml") {
        Ods::new(input()).map(Sheets::Ods).map_err(unreadable)
    } else if has(b".rels") {
        Xlsx::new(input()).map(Sheets::Xlsx).map_err(unreadable)
    } else {
        Err("it is a truncated workbook, or another zip archive: unpack such an archive first".to_owned())
    }
}

fn outline(workbook: &mut Workbook<'_>, wanted: Option<&str>) -> Result<Outline, String> {
    let mut sheets = workbook.sheets_metadata().to_vec();
    sheets.retain(|sheet| sheet.typ == SheetType::WorkSheet);
    let names: Vec<_> = sheets.iter().map(|sheet| sheet.name.clone()).collect();
    let name = match wanted {
        Some(wanted) => {
            let index = names::find(&names, wanted).ok().or_else(|| wanted.parse::<usize>().ok()?.checked_sub(1));
            let missing =
                || format!("there is no sheet `{wanted}` (--sheet): the sheets are {}", names::list(&names, 40));
            index.and_then(|index| names.get(index)).ok_or_else(missing)?.clone()
        }
        None => {
            sheets.sort_by_key(|sheet| sheet.visible != SheetVisible::Visible);
            let has_cells = |name: &String| visit(workbook, name, &mut |_, _| Ok(false)) != Ok(true);
            sheets.into_iter().map(|sheet| sheet.name).find(has_cells).ok_or("the workbook has no cells")?
        }
    };
    let regions = match workbook {
        Sheets::Xlsx(workbook) => Some(workbook.merge_cells_by_sheet_name(&name).map_err(unreadable)?),
        Sheets::Xlsb(workbook) => Some(workbook.merge_cells_by_sheet_name(&name).map_err(unreadable)?),
        Sheets::Xls(workbook) => Some(workbook.merge_cells_by_sheet_name(&name).map_err(unreadable)?),
        Sheets::Ods(_) => None,
    };
    let merges = regions.map(|mut regions| {
        regions.sort_by_key(|region| region.start);
        let merge = |Dimensions { start: (top, left), end: (bottom, right) }| Merge { top, left, bottom, right };
        regions.into_iter().map(merge).collect()
    });
    Ok(Outline { name, names, merges })
}

/// Visits the cells that are not empty. Returns false if the visitor has stopped.
fn visit(workbook: &mut Workbook<'_>, name: &str, visitor: Visitor<'_>) -> Result<bool, String> {
    let mut proceed = |position: (u32, u32), cell: Option<Cell>| cell.map_or(Ok(true), |cell| visitor(position, cell));
    // A range has room for every empty cell of a sparse sheet, so it is the last resort.
    if let Sheets::Xlsx(workbook) = workbook {
        let mut cells = workbook.worksheet_cells_reader(name).map_err(unreadable)?;
        while let Some(read) = cells.next_cell_with_formula_metadata().map_err(unreadable)? {
            let cell = match Data::from(read.value) {
                Data::Empty if read.formula.is_some() => Some(Cell::Uncalculated),
                data => Cell::new(data),
            };
            if !proceed(read.pos, cell)? {
                return Ok(false);
            }
        }
        return Ok(true);
    }
    let range = workbook.worksheet_range(name).map_err(unreadable)?;
    let (top, left) = range.start().unwrap_or_default();
    for (row, column, data) in range.used_cells() {
        if !proceed((top + row as u32, left + column as u32), Cell::new(data.clone()))? {
            return Ok(false);
        }
    }
    Ok(true)
}

struct Output<'a> {
    out: &'a mut dyn Write,
    bytes: usize,
}

impl Output<'_> {
    fn row(&mut self, mut row: Row) -> Result<(), String> {
        row.cells.sort_by_key(|(column, _)| *column);
        if let Some(pair) = row.cells.windows(2).find(|pair| pair[0].0 == pair[1].0) {
            return Err(unreadable(format_args!("cell {} occurs twice", super::address(row.index, pair[0].0))));
        }
        if row.cells.is_empty() { Ok(()) } else { self.line(&row) }
    }

    fn line(&mut self, value: &impl Serialize) -> Result<(), String> {
        let mut line = serde_json::to_vec(value).map_err(unwritable)?;
        line.push(b'\n');
        self.bytes += line.len();
        if self.bytes > SHEET_BYTES_MAX {
            return Err("the cells of the sheet exceed the limit of 2 GiB: save it as CSV".to_owned());
        }
        self.out.write_all(&line).map_err(unwritable)
    }
}
