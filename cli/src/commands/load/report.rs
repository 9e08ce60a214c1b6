//! What `leat load` says about the columns, and the query that it suggests.

use crate::records::input::table::Schema;
use crate::terminal::output::format_count;
use crate::terminal::table::escape_controls;

use crate::session::{Connection, WithProducer};

const LINE_CHARS_MAX: usize = 80;
const LISTED_COLUMNS_MAX: usize = 60;
/// Likely topic names that SQL does not accept without quotes.
const KEYWORDS: [&str; 12] =
    ["all", "from", "group", "join", "lateral", "limit", "order", "select", "table", "unnest", "values", "where"];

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
