//! `ALTER STREAM | TABLE name ADD ...`, in the syntax of ksqlDB and of Flink.

use sqlparser::tokenizer::{Token, Tokenizer};

use super::cursor::{Cursor, is_word};
use super::script::LineIndex;
use super::{ColumnOrigin, Error, Statement, StatementKind, Types, create, dialect, parse_with};

/// Parses what follows `ALTER`.
pub(super) fn parse(cursor: &mut Cursor<'_>, script: &str, lines: &LineIndex) -> Result<StatementKind, Error> {
    cursor.expect_one_of(&["STREAM", "TABLE"])?;
    let (name, mut columns) = (cursor.expect_identifier("the name of the stream or table")?, Vec::new());
    cursor.expect_word("ADD")?;
    let is_list = cursor.consume_token(&Token::LParen);
    loop {
        cursor.consume(&["COLUMN"]);
        let start = cursor.location();
        if matches!(create::column(cursor)?.origin, ColumnOrigin::Key) {
            return Err(Error::at(start, "a key column cannot be added, because the existing keys would change"));
        }
        columns.push(script[lines.byte_offset(script, start)..lines.byte_offset(script, cursor.location())].to_owned());
        if !cursor.consume_token(&Token::Comma) {
            break;
        }
        cursor.consume(&["ADD"]);
    }
    if is_list {
        cursor.expect_token(&Token::RParen)?;
    }
    Ok(StatementKind::AddColumns { name, columns })
}

/// The replacement of a `CREATE STREAM | TABLE` that has more columns; `None` if `text` declares none.
///
/// # Errors
/// Returns the first syntax error.
pub fn with_columns(text: &str, columns: &[String], types: &Types) -> Result<Option<Statement>, Error> {
    if !matches!(&parse_with(text, types)?[..], [Statement { kind: StatementKind::Define(_), .. }]) {
        return Ok(None);
    }
    let tokens = Tokenizer::new(&dialect::LeatDialect, text).tokenize_with_location();
    let mut tokens = tokens.map_err(|error| Error::at(error.location, error.message))?;
    tokens.retain(|token| !matches!(token.token, Token::Whitespace(_)));
    let end = tokens.windows(2).rfind(|pair| pair[0].token == Token::RParen && is_word(&pair[1].token, "WITH"));
    let Some(end) = end else { return Ok(None) };
    let (before, after) = text.split_at(LineIndex::new(text).byte_offset(text, end[0].span.start));
    let mut statement = parse_with(&format!("{before}, {}{after}", columns.join(", ")), types)?.pop();
    if let Some(Statement { kind: StatementKind::Define(define), .. }) = &mut statement {
        (define.or_replace, define.if_not_exists) = (true, false);
    }
    Ok(statement)
}
