//! Finds the rows of a document that wraps them, such as GeoJSON or the response of an API.
//!
//! The document may be larger than memory, so this only matches brackets. The rows are validated
//! when they are read.

use std::io::BufRead;

use leat_json::Quoting;

use super::super::text::TextReader;
use super::super::{BadInput, names};

/// Arrays are looked for within this many nested objects.
const DEPTH_MAX: usize = 8;
/// Bounds on what is remembered of field names.
const NAME_BYTES_MAX: usize = 256;
const NAMES_MAX: usize = 100;

/// An array inside a document.
#[derive(Clone, Debug, Default)]
pub(in crate::records::input) struct Array {
    /// The fields that lead to it, separated by dots.
    pub(in crate::records::input) path: String,
    /// The position and the line of its `[`.
    pub(super) offset: u64,
    pub(super) line: u64,
    bytes: u64,
    /// Whether its elements include objects or arrays.
    has_rows: bool,
}

/// Returns the array at `path`. Without a path, it returns the largest array of objects or arrays,
/// if the input is a single object and that array is at least a quarter of it. Also returns whether
/// the input is a single object.
pub(in crate::records::input) fn find(
    mut input: TextReader,
    path: Option<&str>,
) -> Result<(Option<Array>, bool), BadInput> {
    let mut scanner = Scanner { wanted: path, line: 1, ..Scanner::default() };
    let mut is_single_object = true;
    while is_single_object {
        let chunk = input.fill_buf().map_err(|error| BadInput::new(scanner.line, error))?;
        if chunk.is_empty() {
            break;
        }
        is_single_object = chunk.iter().all(|&byte| scanner.step(byte));
        let length = chunk.len();
        input.consume(length);
    }
    let is_complete = is_single_object && scanner.depth == 0;
    match (path, scanner.best) {
        (Some(_), _) if !is_complete => Err(BadInput::for_whole_input("--rows needs one complete JSON object")),
        (Some(path), None) => {
            let arrays = names::list(&scanner.paths, 10);
            Err(BadInput::for_whole_input(format!("there is no array `{path}` (--rows): the arrays are [{arrays}]")))
        }
        (Some(_), array) => Ok((array, is_complete)),
        // GeoJSON with few features is mostly metadata.
        (None, array) => Ok((
            array.filter(|array| is_complete && (array.bytes * 4 > scanner.offset || array.path == "features")),
            is_complete,
        )),
    }
}

#[derive(Default)]
struct Scanner<'a> {
    wanted: Option<&'a str>,
    offset: u64,
    line: u64,
    depth: usize,
    has_started: bool,
    quoting: Quoting,
    /// The start of the last string outside of arrays. Before a bracket, that is a field name.
    name: Vec<u8>,
    /// The names of the open objects.
    parents: Vec<String>,
    /// The outermost open array, and the depth around it.
    open_array: Option<(Array, usize)>,
    best: Option<Array>,
    paths: Vec<String>,
}

impl Scanner<'_> {
    /// Consumes a byte; false if the input is not a single object.
    fn step(&mut self, byte: u8) -> bool {
        self.offset += 1;
        self.line += u64::from(byte == b'\n');
        if self.quoting.is_open() {
            self.quoting.step(byte);
            if self.quoting.is_open() && self.open_array.is_none() && self.name.len() < NAME_BYTES_MAX {
                self.name.push(byte);
            }
            return true;
        }
        match byte {
            b' ' | b'\t' | b'\r' | b'\n' => {}
            b'{' if !self.has_started => (self.has_started, self.depth) = (true, 1),
            _ if self.depth == 0 => return false,
            b'"' => {
                self.quoting.step(byte);
                self.name.clear();
            }
            b'{' | b'[' => self.open(byte),
            b'}' | b']' => self.close(),
            _ => {}
        }
        true
    }

    fn open(&mut self, bracket: u8) {
        if let Some((array, _)) = &mut self.open_array {
            array.has_rows = true;
        } else if self.depth <= DEPTH_MAX {
            self.parents.push(String::from_utf8_lossy(&self.name).into_owned());
            if bracket == b'[' {
                let (path, offset) = (self.parents.join("."), self.offset - 1);
                self.open_array = Some((Array { path, offset, line: self.line, ..Array::default() }, self.depth));
            }
        }
        self.depth += 1;
    }

    fn close(&mut self) {
        self.depth -= 1;
        self.parents.truncate(self.depth.saturating_sub(1));
        let Some((mut array, _)) = self.open_array.take_if(|(_, depth)| *depth == self.depth) else { return };
        array.bytes = self.offset - array.offset;
        if self.paths.len() < NAMES_MAX {
            self.paths.push(array.path.clone());
        }
        let is_candidate = self.wanted.map_or(array.has_rows || array.path == "features", |path| path == array.path);
        if is_candidate && self.best.as_ref().is_none_or(|best| array.bytes > best.bytes) {
            self.best = Some(array);
        }
    }
}
