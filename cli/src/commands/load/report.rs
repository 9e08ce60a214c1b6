//! What `leat load` says about the files and their columns, and the query that it suggests.

use std::collections::HashMap;

use crate::records::input::table::{FileSummary, Schema, TableFile};
use crate::terminal::output::format_count;
use crate::terminal::table::escape_controls;

use crate::session::{Connection, WithProducer};

const LISTED_FILES_MAX: u64 = 10;
const LINE_CHARS_MAX: usize = 80;
const LISTED_COLUMNS_MAX: usize = 60;
/// Likely topic names that SQL does not accept without quotes.
const KEYWORDS: [&str; 12] =
    ["all", "from", "group", "join", "lateral", "limit", "order", "select", "table", "unnest", "values", "where"];

/// Describes the files. Of many, it lists only the first, and counts repetitions of a note.
#[derive(Default)]
pub(super) struct FileReport {
    file_count: u64,
    unlisted_rows: u64,
    /// How often each note has occurred, by column and text.
    note_counts: HashMap<(Option<String>, String), u64>,
    partition_columns: Vec<String>,
}

impl FileReport {
    /// The lines about one file.
    pub(super) fn add(&mut self, file: &TableFile, summary: &FileSummary, is_quiet: bool) -> Vec<String> {
        let mut lines = Vec::new();
        self.file_count += 1;
        if self.file_count > LISTED_FILES_MAX {
            self.unlisted_rows += summary.rows;
        } else if !is_quiet {
            let line = format!("{}: {}, {}", file.name, summary.format, format_count(summary.rows, "row"));
            lines.push(escape_controls(&line).into_owned());
        }
        for note in summary.warnings.iter().chain(&summary.skipped.warning()).map(|warning| &warning.detail) {
            let count = self.note_counts.entry((note.column.clone(), note.reason.clone())).or_default();
            *count += 1;
            lines.extend((*count <= LISTED_FILES_MAX).then(|| format!("note: {}", note.describe(&file.name))));
        }
        for name in file.partition.names() {
            if !self.partition_columns.iter().any(|known| known == name) {
                self.partition_columns.push(name.to_owned());
            }
        }
        lines
    }

    /// The lines about all files.
    pub(super) fn finish(self, is_quiet: bool) -> Vec<String> {
        let mut lines = Vec::new();
        if self.file_count > LISTED_FILES_MAX && !is_quiet {
            let files = format_count(self.file_count - LISTED_FILES_MAX, "more file");
            lines.push(format!("and {files} with {}", format_count(self.unlisted_rows, "row")));
        }
        let repeated: u64 = self.note_counts.values().map(|count| count.saturating_sub(LISTED_FILES_MAX)).sum();
        if repeated > 0 {
            lines.push(format!("note: further files have {} of these notes", format_count(repeated, "repetition")));
        }
        if !self.partition_columns.is_empty() {
            let names = self.partition_columns.join(", ");
            let names = escape_controls(&names);
            lines.push(format!("note: columns from the names of directories: {names}. --no-path-columns omits them"));
        }
        lines
    }
}

/// The columns and their types, wrapped to fit a terminal.
pub(super) fn columns(schema: &Schema) -> String {
    let count = schema.columns().len();
    let listed = schema.columns().take(LISTED_COLUMNS_MAX);
    let mut items: Vec<_> = listed.map(|(name, data_type)| format!("{} {data_type}", escape_controls(name))).collect();
    items.extend((count > LISTED_COLUMNS_MAX).then(|| format!("and {} more", count - LISTED_COLUMNS_MAX)));
    let mut text = format!("{}:", format_count(count as u64, "column"));
    let mut width = text.len();
    for (index, item) in items.iter().enumerate() {
        let item_width = item.chars().count() + 2;
        if width + item_width > LINE_CHARS_MAX {
            text += "\n ";
            width = 1;
        }
        text += &format!(" {item}{}", if index + 1 < items.len() { "," } else { "" });
        width += item_width;
    }
    text
}

/// A command line that queries `topic` through the same connection.
pub(super) fn first_query(topic: &str, connection: &Connection<WithProducer>) -> String {
    let config = connection.command_config.as_ref().map(|path| path.display().to_string());
    let options = [
        ("-b", "LEAT_BOOTSTRAP_SERVER", connection.bootstrap_server.clone()),
        ("--command-config", "LEAT_COMMAND_CONFIG", config),
    ];
    let given = options.into_iter().filter_map(|(option, variable, value)| {
        let value = value.filter(|value| std::env::var(variable).ok().as_ref() != Some(value))?;
        let is_plain = value.chars().all(|char| char.is_alphanumeric() || "/.:,_-".contains(char));
        Some(if is_plain {
            format!(" {option} {value}")
        } else {
            format!(" {option} '{}'", value.replace('\'', "'\\''"))
        })
    });
    let given: String = given.collect();
    let is_identifier = topic.starts_with(|char: char| char.is_ascii_alphabetic())
        && !topic.contains(['-', '.'])
        && !KEYWORDS.iter().any(|keyword| keyword.eq_ignore_ascii_case(topic));
    match is_identifier {
        true => format!("leat sql{given} -e \"SELECT * FROM {topic} LIMIT 10\""),
        false => format!("leat sql{given} -e 'SELECT * FROM \"{topic}\" LIMIT 10'"),
    }
}
