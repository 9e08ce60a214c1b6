//! The rows of a JSON file. A row that is not an object gets column names.

use std::borrow::Cow;

use super::super::json::Documents;
use super::super::json::wrapper::Array;
use super::super::text::TextReader;
use super::super::{BadInput, InputWarning, Source, names};
use super::Rows;
use super::value::{Fields, Value};

pub(super) struct DocumentRows {
    documents: Documents,
    /// The path of the array of rows, if a document wraps them.
    path: Option<String>,
    document: String,
    /// The first row that is an array.
    first_array_line: Option<u64>,
}

impl DocumentRows {
    pub(super) fn open(input: TextReader, array: Option<&Array>) -> Result<Self, BadInput> {
        let documents = match array {
            Some(array) => Documents::open_array(input, array)?,
            None => Documents::open_rows(input)?,
        };
        Ok(DocumentRows {
            documents,
            path: array.map(|array| array.path.clone()),
            document: String::new(),
            first_array_line: None,
        })
    }
}

impl Rows for DocumentRows {
    fn next(&mut self) -> Result<Option<(u64, Fields<'_>)>, BadInput> {
        let Some((line, record)) = self.documents.next().transpose()? else { return Ok(None) };
        self.document =
            String::from_utf8(record.value.unwrap_or_default()).map_err(|error| BadInput::new(line, error))?;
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
            None if self.documents.is_json_lines() => "JSON Lines".to_owned(),
            None => "JSON".to_owned(),
        }
    }

    fn warnings(&self) -> Vec<InputWarning> {
        let note = self.path.iter().map(|path| {
            format!(
                "what is outside of `{path}` is not loaded: --rows picks another array, or . for the whole document"
            )
        });
        let array = self.first_array_line.map(|line| {
            let note = "an array is one row, with the columns column0, column1 and so on: if it is a header or \
                        a list of rows, first rewrite the file with one object for each row";
            BadInput::new(line, note)
        });
        note.map(BadInput::for_whole_input).chain(array).map(InputWarning::note).collect()
    }
}
