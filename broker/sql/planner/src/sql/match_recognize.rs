//! Parses `MATCH_RECOGNIZE (...)`. `sqlparser` lacks several of its clauses, and parses only its
//! expressions. None of its keywords is reserved.

use super::cursor::{Cursor, is_word};
use super::nested::QueryParser;
use super::row_pattern::RowPattern;
use super::select::{BEFORE_OPERAND, expression, parse_tokens, with_placeholders};
use super::{Error, Identifier, Query, predicates, synonyms, window};
use leat_plan::graph::RowsPerMatch;
use sqlparser::ast::{Expr, OrderByExpr};
use sqlparser::tokenizer::{Location, Token, TokenWithSpan};
use std::sync::Arc;

/// Maximum number of items in one list, such as `MEASURES`.
const ITEMS_MAX: usize = 1_000;

/// The keywords that end an expression.
const CLAUSES: [&[&str]; 11] = [
    &["PARTITION", "BY"],
    &["ORDER", "BY"],
    &["GRACE", "PERIOD"],
    &["MEASURES"],
    &["ONE", "ROW"],
    &["ALL", "ROWS"],
    &["AFTER", "MATCH"],
    &["PATTERN"],
    &["SUBSET"],
    &["DEFINE"],
    &["SHOW", "TIMEOUT"],
];

/// The clauses of `MATCH_RECOGNIZE`.
#[derive(Debug, Clone, PartialEq)]
pub struct MatchClause {
    pub(crate) partition_by: Vec<Expr>,
    pub(crate) order_by: Vec<OrderByExpr>,
    pub(crate) grace_ms: i64,
    pub(crate) measures: Vec<(Identifier, Expr)>,
    pub(crate) rows: RowsPerMatch,
    pub(crate) shows_timeouts: bool,
    pub(crate) skip: Option<SkipClause>,
    pub(crate) pattern: RowPattern,
    pub(crate) within: Option<Expr>,
    pub(crate) subsets: Vec<(Identifier, Vec<Identifier>)>,
    pub(crate) definitions: Vec<(Identifier, Expr)>,
    /// The locations of the calls after `FINAL`.
    pub(crate) final_calls: Vec<Location>,
    pub(crate) at: Location,
}

/// `AFTER MATCH SKIP ...`.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum SkipClause {
    PastLastRow,
    ToNextRow,
    ToFirst(Identifier),
    ToLast(Identifier),
}

impl MatchClause {
    pub(crate) fn expressions(&self) -> impl Iterator<Item = &Expr> {
        let named = self.measures.iter().chain(&self.definitions).map(|(_, expr)| expr);
        self.partition_by.iter().chain(self.order_by.iter().map(|order| &order.expr)).chain(named)
    }
}

/// Parses the keyword and its parentheses. Subqueries are added to those of the `SELECT`.
pub(super) fn parse(
    parser: &mut QueryParser,
    subqueries: &mut Vec<Arc<Query>>,
    cursor: &mut Cursor<'_>,
) -> Result<MatchClause, Error> {
    let at = cursor.location();
    cursor.expect_word("MATCH_RECOGNIZE")?;
    cursor.expect_token(&Token::LParen)?;
    let mut items = ItemParser { parser, subqueries, final_calls: Vec::new() };
    let partition_by = list(cursor, &["PARTITION", "BY"], |cursor| items.expression(cursor))?;
    let order_by = list(cursor, &["ORDER", "BY"], |cursor| {
        parse_tokens(items.tokens(cursor)?, cursor.location(), |parser| parser.parse_order_by_expr())
    })?;
    let grace_ms = if cursor.consume(&["GRACE", "PERIOD"]) { window::fixed_duration_ms(cursor)? } else { 0 };
    let measures = list(cursor, &["MEASURES"], |cursor| items.measure(cursor))?;
    let rows = rows_per_match(cursor)?;
    let shows_timeouts =
        cursor.consume(&["SHOW", "TIMEOUT", "MATCHES"]) || cursor.consume(&["WITH", "TIMEOUT", "ROWS"]);
    let skip = cursor.consume(&["AFTER", "MATCH"]).then(|| skip(cursor)).transpose()?;
    if !cursor.consume(&["PATTERN"]) {
        let order = "PARTITION BY, ORDER BY, MEASURES, ONE ROW or ALL ROWS PER MATCH, AFTER MATCH SKIP";
        return Err(cursor.unexpected(&format!("PATTERN, after any of these in this order: {order}")));
    }
    let pattern = RowPattern::parse(cursor)?;
    let within = cursor.consume(&["WITHIN"]).then(|| items.interval(cursor)).transpose()?;
    let subsets = list(cursor, &["SUBSET"], subset)?;
    let definitions = list(cursor, &["DEFINE"], |cursor| {
        let name = variable(cursor)?;
        cursor.expect_word("AS")?;
        Ok((name, items.expression(cursor)?))
    })?;
    if !cursor.consume_token(&Token::RParen) {
        return Err(cursor.unexpected("')', after any of these in this order: WITHIN, SUBSET, DEFINE"));
    }
    let final_calls = items.final_calls;
    Ok(MatchClause {
        partition_by,
        order_by,
        grace_ms,
        measures,
        rows,
        shows_timeouts,
        skip,
        pattern,
        within,
        subsets,
        definitions,
        final_calls,
        at,
    })
}

/// Parses the items after these keywords, if those are next.
fn list<T>(
    cursor: &mut Cursor<'_>,
    keywords: &[&str],
    mut item: impl FnMut(&mut Cursor<'_>) -> Result<T, Error>,
) -> Result<Vec<T>, Error> {
    let (mut items, mut has_next) = (Vec::new(), cursor.consume(keywords));
    while has_next {
        if items.len() == ITEMS_MAX {
            return Err(Error::at(cursor.location(), format!("this list has more than {ITEMS_MAX} items")));
        }
        items.push(item(cursor)?);
        has_next = cursor.consume_token(&Token::Comma);
    }
    Ok(items)
}

fn variable(cursor: &mut Cursor<'_>) -> Result<Identifier, Error> {
    cursor.expect_identifier("a pattern variable")
}

fn subset(cursor: &mut Cursor<'_>) -> Result<(Identifier, Vec<Identifier>), Error> {
    let name = variable(cursor)?;
    cursor.expect_token(&Token::Eq)?;
    cursor.expect_token(&Token::LParen)?;
    let members = list(cursor, &[], variable)?;
    cursor.expect_token(&Token::RParen).map(|()| (name, members))
}

fn rows_per_match(cursor: &mut Cursor<'_>) -> Result<RowsPerMatch, Error> {
    let is_all = cursor.consume(&["ALL", "ROWS"]);
    if is_all || cursor.consume(&["ONE", "ROW"]) {
        cursor.expect_word("PER")?;
        cursor.expect_word("MATCH")?;
    }
    if !is_all {
        return Ok(RowsPerMatch::One);
    }
    let shows_unmatched = cursor.consume(&["WITH", "UNMATCHED", "ROWS"]);
    let shows_empty = shows_unmatched
        || cursor.consume(&["SHOW", "EMPTY", "MATCHES"])
        || !cursor.consume(&["OMIT", "EMPTY", "MATCHES"]);
    Ok(RowsPerMatch::All { shows_empty, shows_unmatched })
}

fn skip(cursor: &mut Cursor<'_>) -> Result<SkipClause, Error> {
    cursor.expect_word("SKIP")?;
    if cursor.consume(&["PAST", "LAST", "ROW"]) {
        return Ok(SkipClause::PastLastRow);
    } else if cursor.consume(&["TO", "NEXT", "ROW"]) {
        return Ok(SkipClause::ToNextRow);
    } else if !cursor.consume(&["TO"]) {
        return Err(cursor.unexpected("PAST LAST ROW, TO NEXT ROW, TO FIRST variable or TO LAST variable"));
    }
    // Directly before `PATTERN (`, `FIRST` and `LAST` are variables.
    let has_position = *cursor.peek_at(2) != Token::LParen;
    if has_position && cursor.expect_one_of(&["FIRST", "LAST"])? == "FIRST" {
        return variable(cursor).map(SkipClause::ToFirst);
    }
    variable(cursor).map(SkipClause::ToLast)
}

/// Parses the items that have expressions.
struct ItemParser<'a> {
    parser: &'a mut QueryParser,
    subqueries: &'a mut Vec<Arc<Query>>,
    final_calls: Vec<Location>,
}

impl ItemParser<'_> {
    /// Consumes an item, and returns its tokens for `sqlparser`.
    fn tokens(&mut self, cursor: &mut Cursor<'_>) -> Result<Vec<TokenWithSpan>, Error> {
        let (all, mut depth, mut previous) = (cursor.rest(), 0_usize, &Token::EOF);
        while !cursor.is_done() {
            let follows_operand = match previous {
                Token::Word(_) => !BEFORE_OPERAND.iter().chain(&["AS"]).any(|word| is_word(previous, word)),
                Token::Placeholder(_) => true,
                _ => predicates::ends_operand(previous),
            };
            match cursor.peek() {
                Token::Comma | Token::RParen if depth == 0 => break,
                _ if depth == 0 && follows_operand && CLAUSES.iter().any(|words| cursor.peek_keywords(words)) => break,
                Token::LParen | Token::LBracket => depth += 1,
                Token::RParen | Token::RBracket => depth = depth.saturating_sub(1),
                _ => {}
            }
            previous = cursor.peek();
            cursor.next();
        }
        let item = &all[..all.len() - cursor.rest().len()];
        if item.is_empty() {
            return Err(cursor.unexpected("an expression"));
        }
        let tokens = with_placeholders(self.parser, self.subqueries, Cursor::new(item, cursor.location()))?;
        Ok(self.without_semantics(&tokens))
    }

    /// Removes `RUNNING` and `FINAL` before calls.
    fn without_semantics(&mut self, tokens: &[TokenWithSpan]) -> Vec<TokenWithSpan> {
        let mut kept = Vec::new();
        for (index, token) in tokens.iter().enumerate() {
            if let [name, open, ..] = &tokens[index + 1..]
                && matches!((&name.token, &open.token), (Token::Word(_), Token::LParen))
                && (is_word(&token.token, "RUNNING") || is_word(&token.token, "FINAL"))
                && !synonyms::follows_name(&name.token)
            {
                self.final_calls.extend(is_word(&token.token, "FINAL").then_some(name.span.start));
            } else {
                kept.push(token.clone());
            }
        }
        kept
    }

    fn expression(&mut self, cursor: &mut Cursor<'_>) -> Result<Expr, Error> {
        expression(&self.tokens(cursor)?, cursor.location())
    }

    /// `expression [AS] name`.
    fn measure(&mut self, cursor: &mut Cursor<'_>) -> Result<(Identifier, Expr), Error> {
        let at = cursor.location();
        let mut tokens = self.tokens(cursor)?;
        let last = Vec::from_iter(tokens.pop());
        let has_as = tokens.pop_if(|it| is_word(&it.token, "AS")).is_some();
        let name = Cursor::new(&last, at).expect_identifier("a name for the measure");
        match name.and_then(|name| expression(&tokens, name.at).map(|expr| (name, expr))) {
            Err(_) if !has_as => {
                Err(Error::at(at, "this measure has no name").expected("an expression, AS and a name"))
            }
            measure => measure,
        }
    }

    /// `INTERVAL '5' MINUTE`, or `5 MINUTES` as in ksqlDB.
    fn interval(&mut self, cursor: &mut Cursor<'_>) -> Result<Expr, Error> {
        if matches!(cursor.peek(), Token::Placeholder(_)) {
            return self.expression(cursor);
        }
        let keyword = TokenWithSpan::at(Token::make_keyword("INTERVAL"), cursor.location(), cursor.location());
        cursor.consume(&["INTERVAL"]);
        expression(&[vec![keyword], self.tokens(cursor)?].concat(), cursor.location())
    }
}

/// Removes the table with which the tokens of a `FROM` end, and returns its tokens.
pub(super) fn take_input(tokens: &mut Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let mut depth = 0;
    let before = tokens.iter().rposition(|TokenWithSpan { token, .. }| {
        depth += i32::from(*token == Token::RParen) - i32::from(*token == Token::LParen);
        depth < 0 || (depth == 0 && (*token == Token::Comma || is_word(token, "FROM") || is_word(token, "JOIN")))
    });
    tokens.split_off(before.map_or(0, |before| before + 1))
}
