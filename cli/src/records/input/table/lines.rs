//! Text without columns, such as a log: each line is a row with the column `line`.

use std::borrow::Cow;

use super::super::lines::Lines;
use super::super::text::{self, TextReader};
use super::super::{BadInput, InputWarning};
use super::Rows;
use super::value::{Fields, Value};

pub(super) struct LineRows {
    lines: Lines,
    line: Vec<u8>,
}

impl LineRows {
    pub(super) fn open(input: TextReader) -> Result<Self, BadInput> {
        Ok(LineRows { lines: Lines::open(input)?, line: Vec::new() })
    }
}

impl Rows for LineRows {
    fn next(&mut self) -> Result<Option<(u64, Fields<'_>)>, BadInput> {
        let Some(number) = self.lines.read(&mut self.line)? else { return Ok(None) };
        let line = std::str::from_utf8(&self.line).map_err(|_| {
            let reason = text::describe_invalid_utf8(&self.line).unwrap_or_default();
            BadInput::new(number, format!("{reason}: --encoding sets the encoding, such as windows-1252"))
        })?;
        Ok(Some((number, vec![(Cow::Borrowed("line"), Value::String(Cow::Borrowed(line)))])))
    }

    fn describe(&self) -> String {
        "lines of text".to_owned()
    }

    fn warnings(&self) -> Vec<InputWarning> {
        let note = "each line is one string: --delimiter ' ', or another delimiter, splits it into columns and \
                    detects their times";
        vec![InputWarning::note(BadInput::for_whole_input(note))]
    }
}
