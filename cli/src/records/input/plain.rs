//! Input where each line is a record: a value, a key and a value, or a whole record.

use super::lines::Lines;
use super::text::{self, TextReader};
use super::{BadInput, Format, InputWarning, Options, Source};
use crate::records::record::{self, InputRecord, IsDecoded, RecordError};

pub(super) struct LineRecordSource {
    lines: Lines,
    options: Options,
    line: Vec<u8>,
    /// The first line that is not valid UTF-8.
    first_non_utf8: Option<BadInput>,
    is_empty: bool,
}

impl LineRecordSource {
    pub(super) fn open(input: TextReader, options: Options) -> Result<Self, BadInput> {
        Ok(LineRecordSource {
            lines: Lines::open(input)?,
            options,
            line: Vec::new(),
            first_non_utf8: None,
            is_empty: true,
        })
    }

    /// Parses the current line; `None` if it holds no record.
    fn parse_line(&self) -> Result<Option<InputRecord>, RecordError> {
        let is_blank = self.line.trim_ascii().is_empty();
        let (mut record, is_decoded) = match self.options.format {
            Format::Records if is_blank => return Ok(None),
            Format::Records => record::read_json(&self.line, self.options.keep_partition)?,
            Format::Keyed => match self.parse_keyed_line() {
                None if is_blank => return Ok(None),
                None => return Err(RecordError::MissingKey { delimiter: self.options.key_delimiter.clone() }),
                Some(record) => (record, IsDecoded::default()),
            },
            Format::Lines | Format::Json | Format::Csv => {
                (InputRecord { value: self.nullable_bytes(&self.line), ..InputRecord::default() }, IsDecoded::default())
            }
        };
        self.options.encoders.encode_line(&mut record, is_decoded).map_err(RecordError::Schema)?;
        Ok(Some(record))
    }

    fn parse_keyed_line(&self) -> Option<InputRecord> {
        let delimiter = self.options.key_delimiter.as_bytes();
        let delimiter_index = self.line.windows(delimiter.len()).position(|window| window == delimiter)?;
        let (key, value) = (&self.line[..delimiter_index], &self.line[delimiter_index + delimiter.len()..]);
        Some(InputRecord { key: self.nullable_bytes(key), value: self.nullable_bytes(value), ..InputRecord::default() })
    }

    fn nullable_bytes(&self, text: &[u8]) -> Option<Vec<u8>> {
        let is_null = self.options.null_text.as_ref().is_some_and(|null| null.as_bytes() == text);
        (!is_null).then(|| text.to_vec())
    }
}

impl Source for LineRecordSource {
    fn next(&mut self) -> Option<Result<(u64, InputRecord), BadInput>> {
        loop {
            let line = match self.lines.read(&mut self.line) {
                Ok(line) => line?,
                Err(error) => return Some(Err(error)),
            };
            match self.parse_line() {
                Ok(None) => {}
                Ok(Some(input_record)) => {
                    self.is_empty = false;
                    if self.first_non_utf8.is_none() {
                        self.first_non_utf8 = text::describe_invalid_utf8(&self.line).map(|reason| {
                            BadInput::new(
                                line,
                                format!(
                                    "{reason}: the bytes are sent unchanged, unless --encoding specifies their \
                                     encoding"
                                ),
                            )
                        });
                    }
                    return Some(Ok((line, input_record)));
                }
                Err(reason) => return Some(Err(BadInput::new(line, reason))),
            }
        }
    }

    fn warnings(&self) -> Vec<InputWarning> {
        let is_empty = self.is_empty.then(|| BadInput::for_whole_input("the input is empty"));
        self.first_non_utf8
            .iter()
            .cloned()
            .chain(is_empty)
            .map(InputWarning::note)
            .chain(self.options.encoders.warnings())
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{all, input_record, options, warnings};
    use super::*;

    #[test]
    fn every_line_is_a_value_including_empty_and_unterminated_ones() {
        let read = all(b"one\n\ntwo \r\nthree", options(Format::Lines));
        let values = [Some("one"), Some(""), Some("two "), Some("three")];
        let expected: Vec<_> =
            values.into_iter().zip(1..).map(|(value, line)| Ok((line, input_record(None, value)))).collect();
        assert_eq!(read, expected);
        assert!(all(b"", options(Format::Lines)).is_empty());
    }

    #[test]
    fn a_keyed_line_is_split_at_the_first_delimiter() {
        let read = all(
            b"\xef\xbb\xbfUA: 1545: IAH\r\n: no key\r\n\r\nAA: NULL\r\n",
            Options { key_delimiter: ": ".into(), null_text: Some("NULL".into()), ..options(Format::Keyed) },
        );
        assert_eq!(
            read,
            [
                Ok((1, input_record(Some("UA"), Some("1545: IAH")))),
                Ok((2, input_record(Some(""), Some("no key")))),
                Ok((4, input_record(Some("AA"), None))),
            ]
        );
    }

    #[test]
    fn a_keyed_line_without_a_key_is_an_error() {
        let read = all(b"UA\t1545\n1546\n", options(Format::Keyed));
        let error = read[1].as_ref().unwrap_err();
        assert_eq!(error.line, 2);
        assert!(error.reason.contains(r#"no "\t" between key and value"#), "{}", error.reason);
    }

    #[test]
    fn consumed_records_round_trip() {
        let input = b"{\"topic\":\"t\",\"partition\":1,\"offset\":5,\"timestamp\":7,\"timestamp_type\":\"create\",\
                      \"key\":null,\"value\":\"v\"}\n\n{\"valu\":\"v\"}\n";
        let read = all(input, Options { keep_partition: true, ..options(Format::Records) });
        assert_eq!(
            read[0],
            Ok((1, InputRecord { partition: Some(1), timestamp: Some(7), ..input_record(None, Some("v")) }))
        );
        assert_eq!(read[1].as_ref().unwrap_err().line, 3);
    }

    #[test]
    fn invalid_utf8_is_sent_unchanged_with_a_warning() {
        let read = all(b"ok\nZo\xeb\n", options(Format::Lines));
        assert_eq!(read[1].as_ref().unwrap().1.value.as_deref(), Some(&b"Zo\xeb"[..]));
        let reported = warnings(b"ok\nZo\xeb\n", options(Format::Lines));
        assert_eq!(reported[0].detail.line, 2);
        assert!(reported[0].detail.reason.contains("the byte EB after \"Zo\" is not UTF-8"), "{reported:?}");
        let latin = Options { encoding: Some(encoding_rs::WINDOWS_1252), ..options(Format::Lines) };
        assert_eq!(all(b"Zo\xeb\n", latin), [Ok((1, input_record(None, Some("Zoë"))))]);
    }
}
