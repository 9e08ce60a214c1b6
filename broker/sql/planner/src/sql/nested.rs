//! The structure of a query above a single `SELECT`: `WITH`, set operations and parentheses.

use super::cursor::{Cursor, is_word};
use super::{
    CommonTable, Error, FromClause, Hint, Query, SetOperation, SetOperator, TableKind, TableReference, depth, insert,
    select,
};
use leat_plan::Emit;
use sqlparser::tokenizer::{Location, Token, TokenWithSpan};
use std::sync::Arc;

/// Maximum nesting depth of queries.
const DEPTH_MAX: usize = 32;

pub(super) const SET_OPERATORS: [&str; 3] = ["UNION", "INTERSECT", "EXCEPT"];

/// The state that the queries of one statement share.
pub(super) struct QueryParser {
    /// The hints that no table or query has taken yet.
    hints: Vec<Hint>,
    depth: usize,
}

/// Parses a query, up to the end of the statement.
pub(super) fn parse(cursor: &mut Cursor<'_>) -> Result<Query, Error> {
    let tokens = cursor.rest();
    // The `SELECT`s of a nested query are checked one by one too, but its limits are for them all.
    let select_count = tokens.iter().filter(|token| is_word(&token.token, "SELECT")).count();
    let has_pattern =
        tokens.windows(2).any(|it| is_word(&it[0].token, "MATCH_RECOGNIZE") && it[1].token == Token::LParen);
    if select_count > 1 || has_pattern || !cursor.peek_keywords(&["SELECT"]) {
        depth::check(tokens)?;
    }
    let mut parser = QueryParser { hints: cursor.hints().to_vec(), depth: 0 };
    let mut query = match super::synonyms::rewrite(cursor.clone()) {
        Some((tokens, form)) => {
            cursor.take_until(|_| false);
            Query { extended_form: Some(form), ..parser.query(&mut Cursor::new(&tokens, cursor.end()))? }
        }
        None => parser.query(cursor)?,
    };
    query.hints.append(&mut parser.hints);
    Ok(query)
}

/// Whether a query is next, possibly in parentheses.
pub(super) fn is_query_next(cursor: &Cursor<'_>) -> bool {
    let start = (0..DEPTH_MAX).find(|&ahead| *cursor.peek_at(ahead) != Token::LParen).unwrap_or(DEPTH_MAX);
    let is_with = is_word(cursor.peek_at(start), "WITH") && matches!(cursor.peek_at(start + 1), Token::Word(_));
    let is_column = start > 0 && matches!(cursor.peek_at(start + 1), Token::Comma | Token::RParen);
    is_with || super::values::is_values_at(cursor, start) || (is_word(cursor.peek_at(start), "SELECT") && !is_column)
}

/// Whether the next parenthesis encloses a query, rather than an expression or a join that starts
/// with one.
pub(super) fn is_subquery_next(cursor: &Cursor<'_>) -> bool {
    if *cursor.peek() != Token::LParen || !is_query_next(cursor) {
        return false;
    }
    let mut inner = cursor.clone();
    inner.next();
    if *inner.peek() != Token::LParen {
        return true;
    }
    let starts_with_query = is_subquery_next(&inner);
    let continues_query = |cursor: &Cursor<'_>| {
        let mut words = SET_OPERATORS.iter().chain(&["ORDER", "LIMIT", "OFFSET", "FETCH", "EMIT"]);
        *cursor.peek() == Token::RParen || words.any(|word| is_word(cursor.peek(), word))
    };
    starts_with_query && inner.take_parenthesized().is_ok() && continues_query(&inner)
}

impl QueryParser {
    /// Parses a query in parentheses.
    pub(super) fn subquery(&mut self, cursor: &mut Cursor<'_>) -> Result<Arc<Query>, Error> {
        if self.depth == DEPTH_MAX {
            return Err(Error::at(cursor.location(), format!("queries are nested more than {DEPTH_MAX} deep")));
        }
        self.depth += 1;
        let query = self.query(&mut cursor.take_parenthesized()?)?;
        self.depth -= 1;
        Ok(Arc::new(query))
    }

    /// Takes the hints that follow a token for whose location `is_after` holds.
    pub(super) fn take_hints(&mut self, is_after: impl Fn(Location) -> bool) -> Vec<Hint> {
        self.hints.extract_if(.., |hint| is_after(hint.after)).collect()
    }

    fn query(&mut self, cursor: &mut Cursor<'_>) -> Result<Query, Error> {
        let mut extended_form = None;
        let with = if cursor.consume(&["WITH"]) { self.common_tables(cursor, &mut extended_form)? } else { Vec::new() };
        let mut first = self.operand(cursor)?;
        let mut rest: Vec<(SetOperator, Query)> = Vec::new();
        while !cursor.is_done() {
            rest.push((set_operator(cursor)?, self.operand(cursor)?));
        }
        if let Some((_, last)) = rest.last_mut() {
            let mut query = select_all(first.at)?;
            move_trailing_clauses(last, &mut query);
            query.from = Some(set_operations(first, rest)?);
            first = query;
        }
        Ok(Query { with, extended_form: extended_form.or(first.extended_form), ..first })
    }

    fn common_tables(
        &mut self,
        cursor: &mut Cursor<'_>,
        extended_form: &mut Option<&'static str>,
    ) -> Result<Vec<CommonTable>, Error> {
        let allows_recursion = !is_word(cursor.peek_at(1), "AS") && cursor.consume(&["RECURSIVE"]);
        if allows_recursion {
            *extended_form = Some("WITH RECURSIVE");
        }
        let mut tables: Vec<CommonTable> = Vec::new();
        loop {
            let name = cursor.expect_identifier("a name for the query")?;
            if tables.iter().any(|table| name.matches(&table.name.text)) {
                return Err(Error::at(name.at, format!("WITH defines '{}' twice", name.text)));
            }
            let columns = insert::columns(cursor)?;
            cursor.expect_word("AS")?;
            // Equal subqueries are computed once anyway.
            if cursor.consume(&["MATERIALIZED"]) || cursor.consume(&["NOT", "MATERIALIZED"]) {
                *extended_form = Some("MATERIALIZED in WITH");
            }
            let table = CommonTable { name, columns, query: self.subquery(cursor)?, is_recursive: false };
            let is_read_by = |reader: &CommonTable| {
                allows_recursion && reader.query.source_names().iter().any(|name| table.is_named(name))
            };
            if tables.iter().any(is_read_by) {
                let error =
                    Error::unsupported(table.name.at, format!("'{}' is read before it is defined", table.name.text));
                return Err(error.expected("each query of WITH RECURSIVE before those that read it"));
            }
            let is_recursive = is_read_by(&table);
            tables.push(CommonTable { is_recursive, ..table });
            if !cursor.consume_token(&Token::Comma) {
                return Ok(tables);
            }
        }
    }

    /// Parses a `SELECT` up to the next set operator.
    fn operand(&mut self, cursor: &mut Cursor<'_>) -> Result<Query, Error> {
        if !is_query_next(cursor) {
            return Err(cursor.unexpected("SELECT"));
        }
        let mut operand = cursor.take_until(|token| SET_OPERATORS.iter().any(|word| is_word(token, word)));
        select::parse(self, &mut operand)
    }
}

fn set_operator(cursor: &mut Cursor<'_>) -> Result<SetOperator, Error> {
    let word = cursor.expect_one_of(&SET_OPERATORS)?;
    let is_all = !cursor.consume(&["DISTINCT"]) && cursor.consume(&["ALL"]);
    match (word, is_all) {
        ("UNION", true) => Ok(SetOperator::UnionAll),
        ("UNION", false) => Ok(SetOperator::Union),
        ("INTERSECT", false) => Ok(SetOperator::Intersect),
        (_, false) => Ok(SetOperator::Except),
        ("INTERSECT", true) => Ok(SetOperator::IntersectAll),
        (_, true) => Ok(SetOperator::ExceptAll),
    }
}

/// The clauses after the last operand of a set operation apply to its result.
fn move_trailing_clauses(last: &mut Query, result: &mut Query) {
    result.partition_by = std::mem::take(&mut last.partition_by);
    result.order_by = std::mem::take(&mut last.order_by);
    result.offset = std::mem::take(&mut last.offset);
    result.with_ties = std::mem::take(&mut last.with_ties);
    (result.limit, result.fetch, result.start) = (last.limit.take(), last.fetch.take(), last.start.take());
    // `EMIT FINAL` reaches the windows of every operand from there.
    result.emit = last.emit;
    last.emit.take_if(|(emit, _)| *emit != Emit::Changes);
}

/// Combines the operands. `INTERSECT` takes precedence over the other operators.
fn set_operations(first: Query, rest: Vec<(SetOperator, Query)>) -> Result<FromClause, Error> {
    let mut terms = vec![(SetOperator::UnionAll, first, Vec::new())];
    for (operator, query) in rest {
        match terms.last_mut().filter(|_| matches!(operator, SetOperator::Intersect | SetOperator::IntersectAll)) {
            Some((_, _, intersections)) => intersections.push(SetOperation { operator, query: Arc::new(query) }),
            None => terms.push((operator, query, Vec::new())),
        }
    }
    let mut operations = Vec::new();
    for (operator, mut query, intersections) in terms {
        if !intersections.is_empty() {
            let all = select_all(query.at)?;
            query = Query { from: Some(applied(Arc::new(query), intersections)), ..all };
        }
        operations.push(SetOperation { operator, query: Arc::new(query) });
    }
    Ok(applied(operations.remove(0).query, operations))
}

fn applied(first: Arc<Query>, operations: Vec<SetOperation>) -> FromClause {
    let (at, kind) = (first.at, TableKind::SetOperations(first, operations));
    FromClause { first: TableReference { kind, alias: None, columns: Vec::new(), at }, joins: Vec::new() }
}

/// `SELECT *`, still without `FROM`.
pub(super) fn select_all(at: Location) -> Result<Query, Error> {
    let tokens = [Token::make_keyword("SELECT"), Token::Mul].map(|token| TokenWithSpan::at(token, at, at));
    select::parse(&mut QueryParser { hints: Vec::new(), depth: 0 }, &mut Cursor::new(&tokens, at))
}
