//! The imports in which a line is a record: text, and exports. The broker parses the latter.

use std::collections::HashMap;
use std::io::Read;

use encoding_rs::Encoding;
use serde_json::value::RawValue;

use crate::records::input::table::{FileRange, TableOptions};
use crate::records::input::{self, BadInput, Format, InputWarning, Options, SkippedRows, Source};
use crate::records::record::InputRecord;

/// The lines that are not blank, each as a value.
pub(super) struct LineSource {
    lines: Box<dyn Source>,
    is_export: bool,
    /// `None` if a bad line is an error.
    skipped: Option<SkippedRows>,
}

impl LineSource {
    pub(super) fn open(
        bytes: Box<dyn Read + Send>,
        options: &TableOptions,
        is_export: bool,
    ) -> Result<Box<dyn Source>, BadInput> {
        let lines = input::open(bytes, Options { encoding: options.encoding, ..Options::new(Format::Lines) })?;
        Ok(Box::new(LineSource { lines, is_export, skipped: options.skips_bad_rows.then(SkippedRows::default) }))
    }

    fn read(&mut self) -> Result<Option<(u64, InputRecord)>, BadInput> {
        while let Some((line, record)) = self.lines.next().transpose()? {
            let value = record.value.as_deref().unwrap_or_default();
            if str::from_utf8(value).is_err() {
                return Err(BadInput::new(line, "not UTF-8: --encoding sets the encoding, such as windows-1252"));
            }
            if value.trim_ascii().is_empty() {
                continue;
            }
            // A line without a value would be a tombstone.
            if !self.is_export || has_members(value, &["value"]) {
                return Ok(Some((line, record)));
            }
            let bad = BadInput::new(line, "not a record: expected a JSON object with the field \"value\"");
            match &mut self.skipped {
                Some(skipped) => skipped.add(bad),
                None => return Err(bad),
            }
        }
        Ok(None)
    }
}

impl Source for LineSource {
    fn next(&mut self) -> Option<Result<(u64, InputRecord), BadInput>> {
        self.read().transpose()
    }

    fn warnings(&self) -> Vec<InputWarning> {
        self.lines.warnings()
    }

    fn skipped(&self) -> SkippedRows {
        self.skipped.clone().unwrap_or_default()
    }
}

pub(super) fn first_line(contents: &FileRange, encoding: Option<&'static Encoding>) -> Option<Vec<u8>> {
    let mut lines =
        input::open(Box::new(contents.clone()), Options { encoding, ..Options::new(Format::Lines) }).ok()?;
    lines.next()?.ok()?.1.value
}

pub(super) fn is_export(line: &[u8]) -> bool {
    has_members(line, &["topic", "partition", "offset", "key", "value"])
}

fn has_members(line: &[u8], names: &[&str]) -> bool {
    serde_json::from_slice::<HashMap<String, &RawValue>>(line).is_ok_and(|members| {
        names.iter().all(|name| members.contains_key(*name) || members.contains_key(&format!("{name}_base64")))
    })
}
