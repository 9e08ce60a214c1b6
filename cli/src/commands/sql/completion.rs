//! Tab completion of keywords, functions, sources and their columns.

use super::help;
use super::scan::{self, Kind, Token};

/// The keywords that the name of a stream, table or topic follows.
const SOURCE_KEYWORDS: [&str; 10] =
    ["ADVANCE", "DESCRIBE", "FROM", "INTO", "JOIN", "PAUSE", "PRINT", "RESUME", "STREAM", "TABLE"];

/// The maximum number of sources whose columns are offered.
const SOURCES_MAX: usize = 20;

/// The names that a broker knows.
pub(super) trait Names {
    /// Streams, tables and topics.
    fn sources(&self) -> Vec<String>;
    fn functions(&self) -> Vec<String>;
    fn columns(&self, source: &str) -> Vec<String>;
}

/// Completes the word that ends at the byte offset `cursor`. Returns the offset at which it starts,
/// and its replacements.
pub(super) fn complete(sql: &str, cursor: usize, names: &impl Names) -> (usize, Vec<String>) {
    let mut before = scan::tokens(&sql[..cursor]);
    let word = before.pop_if(|token| token.is_open);
    let word = word.unwrap_or(Token { kind: Kind::Word, start: cursor, text: "", is_open: true });
    before.retain(|token| token.kind != Kind::Comment);
    let previous = before.last().filter(|token| !token.is_semicolon());
    let quote = match word.kind {
        Kind::Word => None,
        Kind::Quoted('\'') if is_topic_option(&before) => Some('\''),
        Kind::Quoted(quote @ ('`' | '"')) => Some(quote),
        _ => return (cursor, Vec::new()),
    };
    if quote.is_none()
        && let Some((start, candidates)) = complete_source(&sql[..cursor], &before, names)
    {
        return (start, candidates);
    }
    let expects_source = quote == Some('\'') || previous.is_some_and(is_source_keyword);
    let mut candidates = match previous {
        Some(_) if expects_source => identifiers(names.sources(), word.text, quote),
        Some(_) => identifiers(columns(sql, names), word.text, quote),
        None => Vec::new(),
    };
    if quote.is_none() && !word.text.is_empty() {
        let mut keywords: Vec<String> = help::words().collect();
        if previous.is_some() {
            keywords.extend(names.functions());
        }
        // In the case that the user types, so that a keyword and a column share their prefix.
        let in_case = if word.text.contains(char::is_uppercase) { str::to_uppercase } else { str::to_lowercase };
        candidates.extend(keywords.iter().filter(|name| has_prefix(name, word.text)).map(|name| in_case(name)));
    }
    if candidates.is_empty() && previous.is_some() {
        candidates = identifiers(names.sources(), word.text, quote);
    }
    candidates.sort();
    candidates.dedup();
    (word.start, candidates)
}

/// Completes an unquoted name after a keyword such as `FROM`. It may have the dots and dashes of a
/// topic.
fn complete_source(sql: &str, before: &[Token<'_>], names: &impl Names) -> Option<(usize, Vec<String>)> {
    let start = sql.trim_end_matches(|char| scan::is_word_char(char) || matches!(char, '-' | '.')).len();
    before.iter().rfind(|token| token.start < start).filter(|token| is_source_keyword(token))?;
    let candidates = identifiers(names.sources(), &sql[start..], None);
    (!candidates.is_empty()).then_some((start, candidates))
}

fn is_source_keyword(token: &Token<'_>) -> bool {
    SOURCE_KEYWORDS.iter().any(|keyword| token.is_keyword(keyword))
}

/// Whether the tokens end in `kafka_topic =` or `'topic' =`.
fn is_topic_option(tokens: &[Token<'_>]) -> bool {
    matches!(tokens, [.., name, equals] if equals.text == "=" && name.text.to_lowercase().ends_with("topic"))
}

/// The columns of the sources that `sql` names. Before its `FROM` is typed, those of any source.
fn columns(sql: &str, names: &impl Names) -> Vec<String> {
    let (tokens, mut sources) = (scan::tokens(sql), names.sources());
    let is_named = |source: &String| tokens.iter().any(|token| token.text.eq_ignore_ascii_case(source));
    if sources.iter().any(is_named) {
        sources.retain(is_named);
    }
    sources.iter().take(SOURCES_MAX).flat_map(|source| names.columns(source)).collect()
}

/// The names with a prefix, quoted where they need it. The line editor would not escape control
/// characters, so names with them are left out.
fn identifiers(names: Vec<String>, prefix: &str, quote: Option<char>) -> Vec<String> {
    let is_offered =
        |name: &String| has_prefix(name, prefix) && crate::terminal::escape::escape_controls(name) == *name;
    let is_plain = |name: &str| name.chars().all(scan::is_word_char) && !name.starts_with(char::is_numeric);
    let written = |name: String| match quote {
        None if is_plain(&name) => name,
        _ => quoted(&name, quote.unwrap_or('`')),
    };
    names.into_iter().filter(is_offered).map(written).collect()
}

pub(super) fn quoted(name: &str, quote: char) -> String {
    format!("{quote}{}{quote}", name.replace(quote, &format!("{quote}{quote}")))
}

fn has_prefix(name: &str, prefix: &str) -> bool {
    name.to_lowercase().starts_with(&prefix.to_lowercase())
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Shop;

    impl Names for Shop {
        fn sources(&self) -> Vec<String> {
            ["orders", "page-views", "straßen"].map(String::from).into()
        }

        fn functions(&self) -> Vec<String> {
            vec!["UCASE".to_owned()]
        }

        fn columns(&self, source: &str) -> Vec<String> {
            let columns: &[&str] = if source == "orders" { &["price", "Cost Total", "pr\x1b"] } else { &["profile"] };
            columns.iter().map(|&name| name.to_owned()).collect()
        }
    }

    /// The statements that Tab at `|` offers.
    fn completed(sql: &str) -> Vec<String> {
        let (before, after) = sql.split_once('|').unwrap();
        let (start, candidates) = complete(&format!("{before}{after}"), before.len(), &Shop);
        candidates.iter().map(|candidate| format!("{}{candidate}{after}", &before[..start])).collect()
    }

    #[test]
    fn each_kind_of_name_is_completed_where_it_belongs() {
        for (sql, expected) in [
            ("sel|", "select"),
            ("SELECT UCA|", "SELECT UCASE"),
            ("SELECT * FROM or|", "SELECT * FROM orders"),
            ("SELECT * FROM page-v|", "SELECT * FROM `page-views`"),
            ("SELECT * FROM \"pa|", "SELECT * FROM \"page-views\""),
            ("SELECT * FROM STRAß|", "SELECT * FROM straßen"),
            ("SELECT o.pric| FROM orders o", "SELECT o.price FROM orders o"),
            ("SELECT '€', cos| FROM orders", "SELECT '€', `Cost Total` FROM orders"),
            ("SELECT `Cost T|", "SELECT `Cost Total`"),
            ("SELECT prof|", "SELECT profile"),
            ("x START FROM EARL|", "x START FROM EARLIEST"),
            ("WITH (kafka_topic='pa|", "WITH (kafka_topic='page-views'"),
        ] {
            assert_eq!(completed(sql), [expected]);
        }
        assert_eq!(completed("SELECT | FROM orders").len(), 2, "its columns, except the one with an escape code");
        for sql in ["SELECT prof| FROM orders", "SELECT 'ord|", "-- FROM ord|"] {
            assert_eq!(completed(sql), [""; 0], "{sql}");
        }
    }

    #[test]
    fn the_cursor_can_be_anywhere_in_any_text() {
        let sql = "SELECT '€' €,İ\u{a0}日本 `😀``e\u{301}` /*é*/ FROM\u{2003}ß-€.é \"\u{202e}\" --…\n'";
        for (cursor, _) in sql.char_indices() {
            let (start, _) = complete(sql, cursor, &Shop);
            assert!(start <= cursor && sql.is_char_boundary(start), "{cursor}");
        }
    }
}
