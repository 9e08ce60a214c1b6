//! The rows of a JSON file. A row that is not an object gets column names.

use std::borrow::Cow;

use super::super::json::wrapper::Array;
use super::super::json::{Documents, non_finite};
use super::super::text::TextReader;
use super::super::{BadInput, InputWarning, SkippedRows, Source, names};
use super::frame::{self, Frame, Orient};
use super::value::{Fields, Value};
use super::{Rows, TableOptions};

pub(super) struct DocumentRows {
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
        Ok(DocumentRows {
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
        })
    }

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
}

impl Rows for DocumentRows {
    fn next(&mut self) -> Result<Option<(u64, Fields<'_>)>, BadInput> {
        while self.frame.as_ref().is_none_or(|(frame, count)| *count == frame.row_count()) {
            if !self.read()? {
                return Ok(None);
            }
            if self.frame.is_none() {
                break;
            }
        }
        let line = self.line;
        if let Some((frame, count)) = &mut self.frame {
            *count += 1;
            let fields = frame.row(*count - 1, &self.document).map_err(|reason| BadInput::new(line, reason))?;
            return Ok(Some((line, fields)));
        }
        let fields = match Value::parse(&self.document).map_err(|reason| BadInput::new(line, reason))? {
            Value::Object(fields) => fields,
            Value::Array(elements) => {
                self.first_array_line.get_or_insert(line);
                (0..).map(|index| Cow::Owned(names::positional(index))).zip(elements).collect()
            }
            scalar => vec![(Cow::Borrowed("value"), scalar)],
        };
        Ok(Some((line, fields)))
    }

    fn describe(&self) -> String {
        match &self.path {
            Some(path) => format!("JSON, rows in `{path}`"),
            None if self.orient.is_some() => "JSON, a table in an object".to_owned(),
            None if self.documents.is_json_lines() => "JSON Lines".to_owned(),
            None => "JSON".to_owned(),
        }
    }

    fn skipped(&self) -> SkippedRows {
        self.documents.skipped()
    }

    fn warnings(&self) -> Vec<InputWarning> {
        let note = self.path.iter().map(|path| {
            format!(
                "what is outside of `{path}` is not loaded: --rows picks another array, or . for the whole document"
            )
        });
        let array = self.first_array_line.map(|line| {
            let note = "an array is one row, with the columns column0, column1 and so on: if it is a header or \
                        a list of rows, first rewrite the file with one object for each row. For the split \
                        layout of pandas, specify --orient split";
            BadInput::new(line, note)
        });
        let nan = self.first_nan_line.map(|line| BadInput::new(line, "NaN is read as null"));
        let notes = note.chain(self.frame_note.map(str::to_owned)).map(BadInput::for_whole_input);
        notes.chain(array).chain(nan).map(InputWarning::note).collect()
    }
}
