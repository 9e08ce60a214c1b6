//! Text without columns, such as a log: each line is a row with the column `line`.

use std::borrow::Cow;

use super::super::lines::Lines;
use super::super::text::{self, TextReader};
use super::super::{BadInput, InputWarning, csv};
use super::Rows;
use super::log::Entry;
use super::value::{Fields, Value};

pub(super) struct LineRows {
    lines: Lines,
    line: Vec<u8>,
    /// How to get columns, judging by the first lines.
    advice: Option<&'static str>,
}

/// The advice is based on this many lines.
const SAMPLE_LINES: u64 = 20;

pub(super) fn is_access_log(text: &[u8]) -> bool {
    text.split(|&byte| byte == b' ').nth(3).is_some_and(csv::cells::is_log_time)
}

fn advice(line: &str) -> Option<&'static str> {
    match is_access_log(line.as_bytes()) {
        true => Some("--delimiter ' ' splits it into columns and detects their times"),
        false => Entry::parse(line).map(|_| "--input log splits it into time, level and message"),
    }
}

impl LineRows {
    pub(super) fn open(input: TextReader) -> Result<Self, BadInput> {
        Ok(LineRows { lines: Lines::open(input)?, line: Vec::new(), advice: None })
    }

    /// The next line and its number.
    pub(super) fn read(&mut self) -> Result<Option<(u64, &str)>, BadInput> {
        let Some(number) = self.lines.read(&mut self.line)? else { return Ok(None) };
        let line = std::str::from_utf8(&self.line).map_err(|_| {
            let reason = text::describe_invalid_utf8(&self.line).unwrap_or_default();
            BadInput::new(number, format!("{reason}: --encoding sets the encoding, such as windows-1252"))
        })?;
        if self.advice.is_none() && number <= SAMPLE_LINES {
            self.advice = advice(line);
        }
        Ok(Some((number, line)))
    }
}

impl Rows for LineRows {
    fn next(&mut self) -> Result<Option<(u64, Fields<'_>)>, BadInput> {
        let Some((number, line)) = self.read()? else { return Ok(None) };
        Ok(Some((number, vec![(Cow::Borrowed("line"), Value::String(Cow::Borrowed(line)))])))
    }

    fn describe(&self) -> String {
        "lines of text".to_owned()
    }

    fn warnings(&self) -> Vec<InputWarning> {
        let advice = self.advice.unwrap_or("SQL takes it apart, as with REGEXP_EXTRACT(line, '^([^ ]+) ([^ ]+)', 2)");
        let note = format!("each line is one string: {advice}");
        vec![InputWarning::note(BadInput::for_whole_input(note))]
    }
}
