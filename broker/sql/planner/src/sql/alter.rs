//! `ALTER STREAM | TABLE name ADD ...`, in the syntax of ksqlDB and of Flink, and `ALTER VIEW name RENAME TO ...`.

use sqlparser::tokenizer::Token;

use super::cursor::Cursor;
use super::script::LineIndex;
use super::{ColumnOrigin, Error, Statement, StatementKind, Types, create, parse_with, with_columns};

/// Parses what follows `ALTER`.
pub(super) fn parse(cursor: &mut Cursor<'_>, script: &str, lines: &LineIndex) -> Result<StatementKind, Error> {
    let is_view =
        cursor.consume(&["MATERIALIZED", "VIEW"]) || cursor.expect_one_of(&["STREAM", "TABLE", "VIEW"])? == "VIEW";
    let (name, mut columns) = (cursor.expect_relation_name("the name of the stream or table")?, Vec::new());
    // PostgreSQL also renames a view with ALTER TABLE.
    if is_view || cursor.peek_keywords(&["RENAME"]) {
        cursor.expect_word("RENAME")?;
        cursor.expect_word("TO")?;
        return Ok(StatementKind::Rename { name, to: cursor.expect_identifier("the new name")? });
    }
    cursor.expect_word("ADD")?;
    let is_list = cursor.consume_token(&Token::LParen);
    loop {
        cursor.consume(&["COLUMN"]);
        let start = cursor.location();
        // The stored statement decides which syntax applies, once the column is a part of it.
        let mut ahead = cursor.clone();
        let column = match super::create_table::column(&mut ahead) {
            Ok(column) if matches!(ahead.peek(), Token::Comma | Token::RParen | Token::EOF) => {
                *cursor = ahead;
                column
            }
            _ => create::column(cursor)?,
        };
        if column.origin == ColumnOrigin::Key {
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
pub fn add_columns(text: &str, columns: &[String], types: &Types) -> Result<Option<Statement>, Error> {
    if !matches!(&parse_with(text, types)?[..], [Statement { kind: StatementKind::Define(_), .. }]) {
        return Ok(None);
    }
    as_replacement(&with_columns(text, &[], columns, &[])?, types)
}

/// A stored declaration, as if it had `OR REPLACE`.
///
/// # Errors
/// Fails if `text` does not parse.
pub fn as_replacement(text: &str, types: &Types) -> Result<Option<Statement>, Error> {
    let mut statement = parse_with(text, types)?.pop();
    if let Some(Statement { kind: StatementKind::Define(define), .. }) = &mut statement {
        (define.or_replace, define.if_not_exists) = (true, false);
    }
    Ok(statement)
}
