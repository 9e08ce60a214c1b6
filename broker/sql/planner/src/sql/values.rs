//! `VALUES` as a query.

use super::cursor::{Cursor, is_word};
use super::nested::{QueryParser, select_all};
use super::walk::{contains, item_expr};
use super::{Error, FromClause, Identifier, Query, SetOperation, SetOperator, TableKind, TableReference, select};
use sqlparser::ast::{Expr, SelectItem};
use sqlparser::tokenizer::{Token, TokenWithSpan};
use std::sync::Arc;

/// Whether `VALUES` and a row start this many tokens ahead. Without a row, it is a name.
pub(super) fn is_values_at(cursor: &Cursor<'_>, ahead: usize) -> bool {
    let row = ahead + 1 + usize::from(is_word(cursor.peek_at(ahead + 1), "ROW"));
    is_word(cursor.peek_at(ahead), "VALUES") && *cursor.peek_at(row) == Token::LParen
}

/// Parses `VALUES` and its rows. Rows that need operators become a `UNION ALL` of one `SELECT` each.
pub(super) fn parse(parser: &mut QueryParser, cursor: &mut Cursor<'_>) -> Result<Query, Error> {
    let at = cursor.location();
    cursor.expect_word("VALUES")?;
    let mut rows = vec![row(parser, cursor)?];
    let width = rows[0].select.projection.len();
    while cursor.consume_token(&Token::Comma) {
        let next = row(parser, cursor)?;
        let count = next.select.projection.len();
        if count != width {
            return Err(Error::at(next.at, format!("this row has {count} values, but the first one has {width}")));
        }
        rows.push(next);
    }
    let kind = if rows.iter().all(|row| row.subqueries.is_empty() && exprs(row).all(is_constant)) {
        TableKind::Values(rows.iter().map(|row| exprs(row).cloned().collect()).collect())
    } else {
        let first = Arc::new(rows.remove(0));
        let others = rows.into_iter().map(|row| SetOperation { operator: SetOperator::UnionAll, query: Arc::new(row) });
        TableKind::SetOperations(first, others.collect())
    };
    let columns = (1..=width)
        .map(|number| Identifier { text: format!("column{number}"), quoted: false, schema: None, at })
        .collect();
    let from = FromClause { first: TableReference { kind, alias: None, columns, at }, joins: Vec::new() };
    Ok(Query { from: Some(from), extended_form: Some("VALUES"), ..select_all(at)? })
}

/// Whether an expression has neither a name nor a subquery.
pub(super) fn is_constant(expr: &Expr) -> bool {
    !contains(expr, |part| matches!(part, Expr::Identifier(_) | Expr::CompoundIdentifier(_) | Expr::Subquery(_)))
}

fn exprs(row: &Query) -> impl Iterator<Item = &Expr> {
    row.select.projection.iter().filter_map(item_expr)
}

/// Parses a row as the `SELECT` of its values.
fn row(parser: &mut QueryParser, cursor: &mut Cursor<'_>) -> Result<Query, Error> {
    cursor.consume(&["ROW"]);
    let (at, values) = (cursor.location(), cursor.take_parenthesized()?);
    let mut tokens = vec![TokenWithSpan::at(Token::make_keyword("SELECT"), at, at)];
    tokens.extend_from_slice(values.rest());
    let mut row = select::parse(parser, &mut Cursor::new(&tokens, values.end()))?;
    // Nested queries share their parts, so comparing them would take exponential time.
    let subqueries = std::mem::take(&mut row.subqueries);
    let mut plain = Query { extended_form: row.extended_form, ..select_all(at)? };
    plain.select.projection = exprs(&row).cloned().map(SelectItem::UnnamedExpr).collect();
    if row != plain {
        return Err(Error::at(at, "this is not a row of VALUES").expected("expressions, separated by commas"));
    }
    Ok(Query { subqueries, ..row })
}
