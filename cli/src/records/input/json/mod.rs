//! JSON input. The key and the timestamp can be taken from fields.

mod document;
pub(super) mod fields;
pub(super) mod layout;
pub(super) mod non_finite;
pub(super) mod wrapper;

use std::io::{self, Read};

use self::document::MultilineReader;
use self::fields::Fields;
use super::lines::Lines;
use super::text::{self, TextReader};
use super::time::TimeError;
use super::{BadInput, Format, InputWarning, Options, SkippedRows, Source, head};
use crate::records::record::InputRecord;

/// JSON Lines, multi-line documents, or the elements of an array.
pub(super) struct Documents {
    layout: Layout,
    options: Options,
    document: Vec<u8>,
    /// The line of `document`, if it was put back.
    unread_line: Option<u64>,
    is_empty: bool,
    accepts_non_finite: bool,
    skipped: SkippedRows,
}

enum Layout {
    Lines(Lines),
    Multiline(MultilineReader),
}

impl Documents {
    pub(super) fn open(input: TextReader, options: Options) -> Result<Self, BadInput> {
        // Only a file can have rows skipped, and it can be read ahead.
        let is_file = options.csv.skips_bad_rows.is_some();
        Self::detect(input, options, if is_file { layout::is_multiline_file } else { layout::is_multiline })
    }

    /// Like [`Self::open`], but a lone array is always split into its elements.
    pub(super) fn open_rows(input: TextReader) -> Result<Self, BadInput> {
        Self::detect(input, Options::new(Format::Json), layout::is_multiline_file)
    }

    fn new(layout: Layout, options: Options) -> Self {
        let skipped = SkippedRows::default();
        Documents {
            layout,
            options,
            document: Vec::new(),
            unread_line: None,
            is_empty: true,
            accepts_non_finite: false,
            skipped,
        }
    }

    /// For a caller that rewrites each document, and can thus take `NaN` and `Infinity`.
    pub(super) fn for_table(mut self, skips_bad_rows: bool) -> Self {
        self.options.csv.skips_bad_rows = Some(skips_bad_rows);
        Documents { accepts_non_finite: true, ..self }
    }

    /// Reads the elements of an array inside a document.
    pub(super) fn open_array(mut input: TextReader, array: &wrapper::Array) -> Result<Self, BadInput> {
        io::copy(&mut input.by_ref().take(array.offset), &mut io::sink()).map_err(BadInput::for_whole_input)?;
        let layout = Layout::Multiline(MultilineReader::elements(input, array.line));
        Ok(Documents::new(layout, Options::new(Format::Json)))
    }

    /// Whether each line is a document.
    pub(super) fn is_json_lines(&self) -> bool {
        matches!(self.layout, Layout::Lines(_))
    }

    /// The unread lines, if each is a document.
    pub(super) fn lines(&mut self) -> Option<&mut Lines> {
        if let Layout::Lines(lines) = &mut self.layout { Some(lines) } else { None }
    }

    fn detect(
        input: TextReader,
        options: Options,
        is_multiline: fn(&[u8], bool) -> Option<bool>,
    ) -> Result<Self, BadInput> {
        let (multiline, input) = head::peek(input, is_multiline).map_err(|error| BadInput::new(1, error))?;
        let layout = match multiline {
            Some(true) => Layout::Multiline(MultilineReader::new(input)),
            _ => Layout::Lines(Lines::open(input)?),
        };
        Ok(Documents::new(layout, options))
    }

    /// Reads the next document without validating it, and returns its first line number.
    pub(super) fn read_raw(&mut self, raw: &mut Vec<u8>) -> Result<Option<u64>, BadInput> {
        let line = self.read()?;
        self.is_empty &= line.is_none();
        std::mem::swap(raw, &mut self.document);
        Ok(line)
    }

    /// Puts back the result of [`Self::read_raw`], for [`Source::next`] to report or skip.
    pub(super) fn unread(&mut self, line: u64, raw: &[u8]) {
        raw.clone_into(&mut self.document);
        self.unread_line = Some(line);
    }

    /// Counts a document that the caller cannot parse as skipped, or returns the error if none may be.
    pub(super) fn skip(&mut self, bad: BadInput) -> Result<(), BadInput> {
        if self.options.csv.skips_bad_rows != Some(true) {
            return Err(bad);
        }
        self.skipped.add(bad);
        Ok(())
    }

    /// Reads the next document and returns its first line number; `None` at the end.
    fn read(&mut self) -> Result<Option<u64>, BadInput> {
        if let Some(line) = self.unread_line.take() {
            return Ok(Some(line));
        }
        let lines = match &mut self.layout {
            Layout::Lines(lines) => lines,
            Layout::Multiline(multiline) => return multiline.consumed(&mut self.document),
        };
        while let Some(line) = lines.read(&mut self.document)? {
            if !layout::is_ignorable(&self.document) {
                return Ok(Some(line));
            }
        }
        Ok(None)
    }

    fn to_record(&self, line: u64) -> Result<InputRecord, BadInput> {
        let document = layout::document(&self.document);
        let needs_fields = self.options.key.is_some() || self.options.timestamp.is_some();
        let fields = Fields::read(document, needs_fields).or_else(|error| match self.accepts_non_finite {
            true => Fields::read(&non_finite::mask(document), false).map(|_| Fields::NONE),
            false => Err(error),
        });
        let fields = fields.map_err(|error| self.syntax_error(line, document, &error))?;
        let field = |name: &Option<String>| match name {
            Some(name) => fields.get(name).map(Some).map_err(|reason| BadInput::new(line, reason)),
            None => Ok(None),
        };
        let bad = |reason: String| BadInput::new(line, reason);
        let key = match (field(&self.options.key)?, &self.options.key) {
            (Some(value), Some(name)) => match &self.options.encoders.key {
                Some(encoder) if value != "null" => Some(encoder.key_of_field(name, value).map_err(bad)?),
                _ => fields::key(value, name).map_err(|reason| BadInput::new(line, reason))?,
            },
            _ => None,
        };
        let timestamp = match (field(&self.options.timestamp)?, &self.options.timestamp) {
            (Some(value), Some(name)) => {
                let time = fields::text(value).ok_or_else(|| TimeError::NotAScalar { value: value.to_owned() });
                let time = time.and_then(|text| self.options.time_parser.read(&text));
                Some(time.map_err(|reason| BadInput::new(line, format!("the timestamp `{name}`: {reason}")))?)
            }
            _ => None,
        };
        let value = match &self.options.encoders.value {
            Some(encoder) => encoder.document(document).map_err(bad)?,
            None => document.to_vec(),
        };
        Ok(InputRecord { key, timestamp, value: Some(value), ..InputRecord::default() })
    }

    fn syntax_error(&self, line: u64, document: &[u8], error: &serde_json::Error) -> BadInput {
        let text = error.to_string();
        let reason = text.rsplit_once(" at line ").map_or(&*text, |(reason, _)| reason);
        match self.layout {
            Layout::Lines(_) if error.column() > 0 => {
                // Python and others write NaN, Infinity and None.
                let found = document.get(error.column() - 1..).unwrap_or_default();
                let letters = found.iter().take(20).take_while(|byte| byte.is_ascii_alphabetic());
                let word: String = letters.map(|&byte| char::from(byte)).collect();
                let found = match word.as_str() {
                    "" => String::new(),
                    "NaN" | "Infinity" if !self.accepts_non_finite => {
                        format!(", found `{word}`, which `leat load` reads")
                    }
                    _ => format!(", found `{word}`"),
                };
                BadInput::new(line, format!("not JSON: {reason}{found}")).column(error.column())
            }
            _ => BadInput::new(line, format!("not JSON: {reason}")),
        }
    }
}

impl Source for Documents {
    fn next(&mut self) -> Option<Result<(u64, InputRecord), BadInput>> {
        loop {
            let line = match self.read() {
                Ok(line) => line?,
                Err(bad) => return Some(Err(bad)),
            };
            self.is_empty = false;
            let skips_bad_rows = self.options.csv.skips_bad_rows;
            let record = self.to_record(line);
            // A line can be cut within a character. In a whole one, the encoding is wrong.
            if (record.is_ok() || skips_bad_rows != Some(true) || layout::document(&self.document).ends_with(b"}"))
                && let Some(reason) = text::describe_invalid_utf8(&self.document)
            {
                let reason = format!("{reason}: --encoding sets the encoding, such as windows-1252");
                return Some(Err(BadInput::new(line, reason)));
            }
            match (record, skips_bad_rows) {
                (Err(bad), Some(true)) => self.skipped.add(bad),
                (Err(bad), Some(false)) if self.is_json_lines() => {
                    return Some(Err(BadInput { reason: bad.reason + ". --skip-bad-rows skips such lines", ..bad }));
                }
                (record, _) => return Some(record.map(|record| (line, record))),
            }
        }
    }

    fn warnings(&self) -> Vec<InputWarning> {
        let empty = self.is_empty.then(|| InputWarning::note(BadInput::for_whole_input("the input is empty")));
        empty.into_iter().chain(self.options.encoders.warnings()).collect()
    }

    fn skipped(&self) -> SkippedRows {
        self.skipped.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{all, input_record, options, values};
    use super::super::{Format, Options};

    fn with_fields() -> Options {
        Options { key: Some("carrier".into()), timestamp: Some("at".into()), ..options(Format::Json) }
    }

    #[test]
    fn fields_give_key_and_timestamp_and_the_value_stays_as_written() {
        let read = all(
            b"{ \"carrier\": \"UA\", \"at\": 1358254800000 }\r\n\
              \n\
              {\"at\":\"2013-01-15T08:00-05:00\",\"carrier\":7}\n",
            with_fields(),
        );
        let at = Some(1_358_254_800_000);
        let value =
            |key, text| crate::records::record::InputRecord { timestamp: at, ..input_record(Some(key), Some(text)) };
        assert_eq!(
            read,
            [
                Ok((1, value("UA", r#"{ "carrier": "UA", "at": 1358254800000 }"#))),
                Ok((3, value("7", r#"{"at":"2013-01-15T08:00-05:00","carrier":7}"#))),
            ]
        );
    }

    #[test]
    fn any_document_is_accepted_without_field_options() {
        assert_eq!(all(b"[1, 2]", options(Format::Json)), [Ok((1, input_record(None, Some("[1, 2]"))))]);
        assert_eq!(values(b"[{\"a\":1}]\n[{\"a\":2}]\n", options(Format::Json)), [r#"[{"a":1}]"#, r#"[{"a":2}]"#]);
    }

    #[test]
    fn json_layouts_yield_the_same_documents() {
        for input in [
            &b"{\"id\":1,\"name\":\"a b\"}\n{\"id\":2,\"name\":\"\\\"}\"}\n"[..],
            b"\xef\xbb\xbf{\"id\":1,\"name\":\"a b\"}\r\n{\"id\":2,\"name\":\"\\\"}\"}\r\n",
            b"{\"id\":1,\"name\":\"a b\"}\r{\"id\":2,\"name\":\"\\\"}\"}",
            b"{\"id\":1,\"name\":\"a b\"},\n{\"id\":2,\"name\":\"\\\"}\"},\n",
            b"[{\"id\":1,\"name\":\"a b\"},{\"id\":2,\"name\":\"\\\"}\"}]",
            b"[\n  {\n    \"id\": 1,\n    \"name\": \"a b\"\n  },\n  {\n    \"id\": 2,\n    \"name\": \"\\\"}\"\n  }\n]\n",
            b"{\n  \"id\": 1,\n  \"name\": \"a b\"\n}\n{\n  \"id\": 2,\n  \"name\": \"\\\"}\"\n}\n",
            b"// exported\n```json\n{\"id\":1,\"name\":\"a b\"}\n{\"id\":2,\"name\":\"\\\"}\"}\n```\n",
        ] {
            let read = values(input, options(Format::Json));
            assert_eq!(read, [r#"{"id":1,"name":"a b"}"#, r#"{"id":2,"name":"\"}"}"#], "{}", String::from_utf8_lossy(input));
        }
    }

    #[test]
    fn a_long_numeric_key_keeps_every_digit() {
        let read = all(b"{\"carrier\":89014103211118510720,\"at\":1358254800}\n", with_fields());
        assert_eq!(read[0].as_ref().unwrap().1.key.as_deref(), Some(&b"89014103211118510720"[..]));
    }

    #[test]
    fn an_invalid_document_is_reported() {
        let reason = |line: &'static [u8]| all(line, with_fields())[0].clone().unwrap_err().describe("FILE");
        for (line, expected) in [
            (&b"{\"carrier\":"[..], "FILE, line 1, column 11: not JSON: EOF"),
            (b"{\"carrier\":1,}\n", "FILE, line 1, column 14: not JSON: trailing comma"),
            (b"{\"carrier\":NaN}\n", "FILE, line 1, column 12: not JSON: expected value, found `NaN`"),
            (b"3", "not a JSON object"),
            (b"{\"carrier\":1,\"at\":2}", "2 is not a timestamp"),
            (b"{\"carier\":1,\"at\":2}", "no field `carrier`: the fields are carier, at"),
            (b"{\"carrier\":[],\"at\":2}", "must be a string"),
            (b"{\"carrier\":null,\"at\":\"noon\"}", "the timestamp `at`: `noon` is not a time"),
            (b"{\"carrier\":null,\"at\":true}", "true is not a time"),
            (b"{\"carrier\":\"Zo\xeb\"}", "the byte EB after \"carrier\\\":\\\"Zo\" is not UTF-8"),
            (b"[\n{\"carrier\":1,\n\"at\"", "FILE, line 2: not JSON: the { that opens here is never closed"),
        ] {
            assert!(reason(line).contains(expected), "{}", reason(line));
        }
        let cut = values(b"[\n{\"a\":1},\n", options(Format::Json));
        assert_eq!(
            cut,
            ["{\"a\":1}", "FILE, line 1: not JSON: the [ that opens here is never closed: is the file truncated?"]
        );
    }
}
