//! Collects notes about columns. A note that applies to several columns is shown once.

use crate::terminal::table::escape_controls;

use super::super::names;

/// How many columns a note names.
const NAMED_COLUMNS_MAX: usize = 8;

#[derive(Debug, Default)]
pub(super) struct Notes(Vec<Note>);

#[derive(Debug)]
struct Note {
    subject: String,
    columns: Vec<String>,
    text: String,
}

impl Notes {
    /// Adds a note. If there is one about `subject`, its text stands for this column too.
    pub(super) fn add(&mut self, subject: &str, column: &str, text: String) {
        match self.0.iter_mut().find(|note| note.subject == subject) {
            Some(note) => note.columns.push(column.to_owned()),
            None => self.0.push(Note { subject: subject.to_owned(), columns: vec![column.to_owned()], text }),
        }
    }

    pub(super) fn into_lines(self) -> Vec<String> {
        let line = |note: Note| {
            let noun = if note.columns.len() == 1 { "column" } else { "columns" };
            let line = format!("{noun} {}: {}", names::list(&note.columns, NAMED_COLUMNS_MAX), note.text);
            escape_controls(&line).into_owned()
        };
        self.0.into_iter().map(line).collect()
    }
}
