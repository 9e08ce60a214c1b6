//! Scans unfinished SQL just enough to find its words and to tell whether it is complete.
//!
//! Quotes and comments follow the broker's tokenizer. A doubled quote needs no rule of its own: it
//! scans as two adjacent tokens.

/// The kind of a [`Token`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Word,
    /// A string or an identifier, between these quotes.
    Quoted(char),
    Comment,
    Symbol,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Token<'a> {
    pub(super) kind: Kind,
    /// The byte offset of its first character.
    pub(super) start: usize,
    /// Its text, without quotes.
    pub(super) text: &'a str,
    /// It reaches the end of the input, and further input would continue it.
    pub(super) is_open: bool,
}

impl Token<'_> {
    pub(super) fn is_keyword(&self, keyword: &str) -> bool {
        self.kind == Kind::Word && self.text.eq_ignore_ascii_case(keyword)
    }

    pub(super) fn is_semicolon(&self) -> bool {
        self.kind == Kind::Symbol && self.text == ";"
    }
}

pub(super) fn is_word_char(char: char) -> bool {
    char.is_alphanumeric() || char == '_'
}

pub(super) fn tokens(sql: &str) -> Vec<Token<'_>> {
    let (mut tokens, mut rest) = (Vec::new(), sql.trim_start());
    while let Some(first) = rest.chars().next() {
        let start = sql.len() - rest.len();
        let until = |end: &str, from: usize| rest[from..].split_once(end).ok_or(&rest[from..]);
        let (kind, split) = match first {
            '\'' | '"' | '`' => (Kind::Quoted(first), until(&rest[..1], 1)),
            '-' if rest.starts_with("--") => (Kind::Comment, until("\n", 2)),
            '/' if rest.starts_with("/*") => (Kind::Comment, until("*/", 2)),
            _ if is_word_char(first) => {
                (Kind::Word, rest.find(|char| !is_word_char(char)).map(|end| rest.split_at(end)).ok_or(rest))
            }
            _ => (Kind::Symbol, Ok(rest.split_at(first.len_utf8()))),
        };
        let (text, after) = split.unwrap_or_else(|text| (text, ""));
        tokens.push(Token { kind, start, text, is_open: split.is_err() });
        rest = after.trim_start();
    }
    tokens
}

/// Whether the first query among the statements has an `EMIT` clause.
pub(super) fn is_first_query_live(sql: &str) -> bool {
    let mut tokens = tokens(sql);
    tokens.retain(|token| token.kind == Kind::Word || token.is_semicolon());
    let is_any = |token: &Token<'_>, keywords: &[&str]| keywords.iter().any(|keyword| token.is_keyword(keyword));
    let mut statements = tokens.split(Token::is_semicolon);
    let query = statements.find(|words| words.first().is_some_and(|it| is_any(it, &["SELECT", "WITH", "FROM"])));
    query
        .unwrap_or_default()
        .windows(2)
        .any(|pair| pair[0].is_keyword("EMIT") && is_any(&pair[1], &["CHANGES", "FINAL"]))
}

/// What the lines that were typed so far amount to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Input {
    /// Only white space and comments.
    Empty,
    Complete,
    /// More must follow: this closing quote, `*` for the end of a comment, or `-` for a semicolon.
    Incomplete(char),
}

/// Classifies input that ends with a line break.
pub(super) fn classify(sql: &str) -> Input {
    let mut tokens = tokens(sql);
    match tokens.last().filter(|token| token.is_open).map(|token| token.kind) {
        Some(Kind::Quoted(quote)) => return Input::Incomplete(quote),
        Some(Kind::Comment) => return Input::Incomplete('*'),
        _ => tokens.retain(|token| token.kind != Kind::Comment),
    }
    let is_in_statement_set = tokens.split(Token::is_semicolon).fold(false, |is_open, statement| match statement {
        [.., end] if end.is_keyword("END") && (statement.len() == 1 || statement.len() == 5) => false,
        [_, statement, set, ..] if statement.is_keyword("STATEMENT") && set.is_keyword("SET") => true,
        _ => is_open,
    });
    match tokens.last() {
        None => Input::Empty,
        Some(last) if last.is_semicolon() && !is_in_statement_set => Input::Complete,
        Some(_) => Input::Incomplete('-'),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_statement_ends_at_a_semicolon_outside_quotes_and_comments() {
        for (sql, expected) in [
            ("", Input::Empty),
            ("-- it's a comment", Input::Empty),
            ("select 1; -- x", Input::Complete),
            ("select 'it''s;' /* ' */ ; /* x */", Input::Complete),
            ("select 1 -- ;", Input::Incomplete('-')),
            ("select 1; select", Input::Incomplete('-')),
            ("select 'a;", Input::Incomplete('\'')),
            ("select `€;", Input::Incomplete('`')),
            ("select 1; /*/ ;", Input::Incomplete('*')),
            ("EXECUTE STATEMENT SET BEGIN\nINSERT INTO a SELECT CASE WHEN b THEN 1 END;", Input::Incomplete('-')),
            ("begin statement set; insert into a select 1; end;", Input::Complete),
            ("EXECUTE STATEMENT SET BEGIN END;", Input::Complete),
        ] {
            assert_eq!(classify(&format!("{sql}\n")), expected, "{sql}");
        }
    }
}
