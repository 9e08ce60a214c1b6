//! The rows of a JSON file. A row that is not an object gets column names.

use std::borrow::Cow;

use super::super::json::wrapper::Array;
use super::super::json::{Documents, layout, non_finite};
use super::super::text::TextReader;
use super::super::{BadInput, InputWarning, SkippedRows, Source, names};
use super::block::Block;
use super::frame::{self, Frame, Orient};
use super::value::parser::template::Template;
use super::value::{Fields, Value, parser};
use super::{Rows, TableOptions};

pub(super) struct DocumentRows {
    raw: Vec<u8>,
    /// That of the previous row, as an estimate for the next.
    field_count: usize,
    reader: Reader,
}

/// Validates documents before it parses them, as frames and the description of errors require.
struct Reader {
    documents: Documents,
    /// The path of the array of rows, if a document wraps them.
    path: Option<String>,
    document: String,
    line: u64,
    orient: Option<Orient>,
    /// The file is one object, and no option says what its rows are.
    may_be_frame: bool,
    /// The table that `document` holds, and the number of its rows that were read.
    frame: Option<(Frame, usize)>,
    frame_note: Option<&'static str>,
    /// The first row that is an array.
    first_array_line: Option<u64>,
    first_nan_line: Option<u64>,
}

impl DocumentRows {
    pub(super) fn open(
        input: TextReader,
        array: Option<&Array>,
        is_one_object: bool,
        options: &TableOptions,
    ) -> Result<Self, BadInput> {
        let documents = match array {
            Some(array) => Documents::open_array(input, array)?,
            None => Documents::open_rows(input)?,
        };
        let reader = Reader {
            documents: documents.for_table(options.skips_bad_rows),
            path: array.map(|array| array.path.clone()),
            document: String::new(),
            line: 0,
            orient: options.orient,
            may_be_frame: is_one_object && array.is_none(),
            frame: None,
            frame_note: None,
            first_array_line: None,
            first_nan_line: None,
        };
        Ok(DocumentRows { raw: Vec::new(), field_count: 0, reader })
    }
}

impl Reader {
    /// Reads the next document; false at the end.
    fn read(&mut self) -> Result<bool, BadInput> {
        let Some((line, record)) = self.documents.next().transpose()? else { return Ok(false) };
        self.line = line;
        self.document =
            String::from_utf8(record.value.unwrap_or_default()).map_err(|error| BadInput::new(line, error))?;
        if self.first_nan_line.is_none() && non_finite::has_nan(&self.document) {
            self.first_nan_line = Some(line);
        }
        if self.may_be_frame
            && let Some((orient, is_certain)) = frame::detect(&self.document)
        {
            self.orient = is_certain.then_some(orient);
            self.frame_note = Some(match (orient, is_certain) {
                (_, true) => "each member is a column, as pandas writes them: --rows . loads the document as one row",
                (Orient::Index, _) => "the document is one row: --orient index loads each member as a row",
                _ => {
                    "the document is one row: --orient columns loads each member as a column, and --orient index as a row"
                }
            });
        }
        let frame = self.orient.map(|orient| Frame::new(&self.document, orient)).transpose();
        self.frame = frame.map_err(|reason| BadInput::new(line, reason))?.map(|frame| (frame, 0));
        Ok(true)
    }

    fn next_row(&mut self) -> Result<Option<(u64, Fields<'_>)>, BadInput> {
        while self.frame.as_ref().is_none_or(|(frame, count)| *count == frame.row_count()) {
            if !self.read()? {
                return Ok(None);
            }
            if self.frame.is_none() {
                // Validation accepts half of a surrogate pair, for example.
                let Err(reason) = Value::parse(&self.document) else { break };
                self.documents.skip(BadInput::new(self.line, reason))?;
            }
        }
        let line = self.line;
        if let Some((frame, count)) = &mut self.frame {
            *count += 1;
            let fields = frame.row(*count - 1, &self.document).map_err(|reason| BadInput::new(line, reason))?;
            return Ok(Some((line, fields)));
        }
        let value = Value::parse(&self.document).map_err(|reason| BadInput::new(line, reason))?;
        Ok(Some((line, to_fields(value, line, &mut self.first_array_line))))
    }
}

fn to_fields<'a>(row: Value<'a>, line: u64, first_array_line: &mut Option<u64>) -> Fields<'a> {
    match row {
        Value::Object(fields) => fields,
        Value::Array(elements) => {
            first_array_line.get_or_insert(line);
            (0..).map(|index| Cow::Owned(names::positional(index))).zip(elements).collect()
        }
        scalar => vec![(Cow::Borrowed("value"), scalar)],
    }
}

impl Rows for DocumentRows {
    fn next(&mut self) -> Result<Option<(u64, Fields<'_>)>, BadInput> {
        let reader = &mut self.reader;
        if reader.may_be_frame || reader.orient.is_some() {
            return reader.next_row();
        }
        let Some(line) = reader.documents.read_raw(&mut self.raw)? else { return Ok(None) };
        let text = str::from_utf8(layout::document(&self.raw));
        let Ok(Ok((value, has_nan))) = text.map(|text| parser::parse(text, self.field_count)) else {
            reader.documents.unread(line, &self.raw);
            return reader.next_row();
        };
        if has_nan {
            reader.first_nan_line.get_or_insert(line);
        }
        let fields = to_fields(value, line, &mut reader.first_array_line);
        self.field_count = fields.len();
        Ok(Some((line, fields)))
    }

    fn read_block(&mut self, block: &mut Block) -> Result<(), BadInput> {
        let documents = &mut self.reader.documents;
        if self.reader.may_be_frame || self.reader.orient.is_some() || !documents.is_json_lines() {
            return Ok(());
        }
        let Some(line) = documents.read_raw(&mut self.raw)? else { return Ok(()) };
        let template = str::from_utf8(&self.raw).ok().and_then(|text| Template::new(text, line, block));
        if let Some((template, lines)) = template.zip(documents.lines()) {
            let bytes = template.read_lines(lines.peek()?, block);
            lines.consume(bytes, block.lines.len() - 1);
        } else {
            block.clear();
            documents.unread(line, &self.raw);
        }
        Ok(())
    }

    fn describe(&self) -> String {
        match &self.reader.path {
            Some(path) => format!("JSON, rows in `{path}`"),
            None if self.reader.orient.is_some() => "JSON, a table in an object".to_owned(),
            None if self.reader.documents.is_json_lines() => "JSON Lines".to_owned(),
            None => "JSON".to_owned(),
        }
    }

    fn skipped(&self) -> SkippedRows {
        self.reader.documents.skipped()
    }

    fn warnings(&self) -> Vec<InputWarning> {
        let note = self.reader.path.iter().map(|path| {
            format!(
                "what is outside of `{path}` is not loaded: --rows picks another array, or . for the whole document"
            )
        });
        let array = self.reader.first_array_line.map(|line| {
            let note = "an array is one row, with the columns column0, column1 and so on: if it is a header or \
                        a list of rows, first rewrite the file with one object for each row. For the split \
                        layout of pandas, specify --orient split";
            BadInput::new(line, note)
        });
        let nan = self.reader.first_nan_line.map(|line| BadInput::new(line, "NaN is read as null"));
        let notes = note.chain(self.reader.frame_note.map(str::to_owned)).map(BadInput::for_whole_input);
        notes.chain(array).chain(nan).map(InputWarning::note).collect()
    }
}
