//! One `SELECT`: parses the streaming clauses, subqueries and window functions, and leaves the rest
//! to `sqlparser`.

use super::cursor::{Cursor, is_word};
use super::from::FromConverter;
use super::join::JoinModifier;
use super::match_recognize::{self, MatchClause};
use super::nested::{QueryParser, is_subquery_next};
use super::{Error, Identifier, Query, TableKind, WindowClause, depth, dialect, group_window, limit, window};
use leat_plan::{Emit, StartPosition};
use sqlparser::ast::{self, Expr, SetExpr};
use sqlparser::keywords::Keyword;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::{Location, Token, TokenWithSpan};
use std::sync::Arc;

/// Maximum number of `MATCH_RECOGNIZE` clauses in one `FROM`, where each can be the input of the next.
const PATTERNS_MAX: usize = 16;

/// Keywords that end `FROM`, after which a comma no longer precedes a table.
const AFTER_FROM: [&[&str]; 6] =
    [&["WHERE"], &["GROUP", "BY"], &["HAVING"], &["WINDOW"], &["QUALIFY"], &["ORDER", "BY"]];

/// The keywords that an operand or a query in parentheses can follow. Any other word is a function.
pub(super) const BEFORE_OPERAND: [&str; 29] = [
    "SELECT", "DISTINCT", "FROM", "JOIN", "LATERAL", "WHERE", "BY", "HAVING", "QUALIFY", "IN", "EXISTS", "ANY", "SOME",
    "ALL", "ARRAY", "AND", "OR", "NOT", "CASE", "WHEN", "THEN", "ELSE", "BETWEEN", "LIKE", "ILIKE", "FOR", "BOTH",
    "LEADING", "TRAILING",
];

/// Parses all tokens as a `SELECT`, or as a query in parentheses and the clauses after it.
pub(super) fn parse(parser: &mut QueryParser, cursor: &mut Cursor<'_>) -> Result<Query, Error> {
    let (at, end) = (cursor.location(), cursor.end());
    let mut clauses = Clauses::default();
    let is_values = super::values::is_values_at(cursor, 0);
    if is_values || *cursor.peek() == Token::LParen {
        clauses.push_all([Token::make_keyword("SELECT"), Token::Mul, Token::make_keyword("FROM")], at);
        clauses.has_from = true;
    }
    if is_values {
        clauses.subqueries.push(Arc::new(super::values::parse(parser, cursor)?));
        let index = Token::Number("0".to_owned(), false);
        clauses.push_all([Token::LParen, Token::make_keyword("SELECT"), index, Token::RParen], at);
    }
    clauses.extract(parser, cursor)?;
    let with_names = super::synonyms::with_keywords_as_names(&clauses.standard_tokens);
    let parse_query = |tokens| parse_tokens(tokens, end, |parser| parser.parse_query());
    let standard = match (parse_query(clauses.standard_tokens), with_names) {
        (Err(error), Some(tokens)) => {
            clauses.extended_form = Some("this keyword as a name");
            parse_query(tokens).map_err(|_| error)?
        }
        (parsed, _) => parsed?,
    };
    let ast::Query {
        with,
        body,
        order_by,
        limit_clause,
        fetch,
        locks,
        for_clause,
        settings,
        format_clause,
        pipe_operators,
    } = *standard;
    let (SetExpr::Select(mut select), None) = (*body, with) else {
        return Err(Error::at(at, "this is not a SELECT").expected("SELECT"));
    };
    if let Some(ast::LimitClause::LimitOffset { offset: Some(offset), .. }) = &limit_clause
        && !matches!(offset.value, Expr::Value(_))
    {
        clauses.extended_form = Some("an expression in OFFSET");
    }
    let needs_over = !select.named_window.is_empty() || select.qualify.is_some() || clauses.grace_ms.is_some();
    if needs_over && clauses.has_over_after_nulls && !clauses.has_over {
        (clauses.has_over, clauses.extended_form) = (true, Some("this use of IGNORE NULLS or RESPECT NULLS"));
    }
    let with_ties = fetch.as_ref().is_some_and(|fetch| fetch.with_ties);
    let (offset, fetch) = (limit::offset(limit_clause), limit::fetch(fetch));
    if select.projection.iter().any(has_wildcard_options) {
        clauses.extended_form = Some("EXCLUDE, REPLACE or RENAME after *");
    }
    let unsupported = [
        (!locks.is_empty() || for_clause.is_some(), "FOR after a query"),
        (settings.is_some(), "SETTINGS"),
        (format_clause.is_some(), "FORMAT"),
        (!pipe_operators.is_empty(), "the pipe operator"),
        (offset.is_none(), "this form of OFFSET"),
        (fetch.is_none(), "this form of FETCH"),
        (with_ties && order_by.is_none(), "WITH TIES without ORDER BY"),
    ];
    let mut converter = FromConverter {
        parser,
        subqueries: &clauses.subqueries,
        window_functions: clauses.window_functions,
        patterns: clauses.patterns,
        modifiers: clauses.modifiers,
        extended_form: clauses.extended_form,
        unsupported_clause: unsupported.iter().find(|(is_present, _)| *is_present).map(|(_, clause)| *clause),
        at,
    };
    let from = converter.convert(std::mem::take(&mut select.from))?;
    let (unsupported_clause, extended_form) = (converter.unsupported_clause, converter.extended_form);
    if clauses.window.is_none() {
        clauses.window = group_window::extract(&mut select)?;
    }
    Ok(Query {
        with: Vec::new(),
        select,
        from,
        subqueries: clauses.subqueries,
        window: clauses.window,
        partition_by: clauses.partition_by,
        emit: clauses.emit,
        has_over: clauses.has_over,
        grace_ms: clauses.grace_ms,
        order_by: limit::order_by(order_by, at)?,
        offset: offset.unwrap_or(0),
        limit: clauses.limit,
        fetch: fetch.flatten(),
        with_ties,
        start: clauses.start,
        min_offsets: clauses.min_offsets,
        hints: parser.take_hints(|after| (at..end).contains(&after)),
        unsupported_clause,
        extended_form,
        at,
    })
}

fn has_wildcard_options(item: &ast::SelectItem) -> bool {
    let (ast::SelectItem::Wildcard(options) | ast::SelectItem::QualifiedWildcard(_, options)) = item else {
        return false;
    };
    *options != ast::WildcardAdditionalOptions::default()
}

/// The tokens of a `SELECT`, split into standard SQL and the rest.
#[derive(Default)]
struct Clauses {
    /// The tokens for `sqlparser`.
    standard_tokens: Vec<TokenWithSpan>,
    /// Whether `FROM` was seen. Before it, `start` is a name and not a clause.
    has_from: bool,
    /// Whether a clause after `FROM` was seen.
    is_past_from: bool,
    /// The depth of the last `ON` or `USING`, unless a `JOIN` has followed.
    condition_depth: Option<usize>,
    subqueries: Vec<Arc<Query>>,
    /// The tokens of the first subqueries, which are those of the select list.
    selected_subqueries: Vec<Vec<Token>>,
    /// The current clause is `GROUP BY`, or the `ORDER BY` of a `SELECT DISTINCT`.
    repeats_items: bool,
    window_functions: Vec<(Location, TableKind)>,
    patterns: Vec<(ast::TableFactor, MatchClause)>,
    modifiers: Vec<(Location, JoinModifier)>,
    window: Option<WindowClause>,
    partition_by: Vec<Expr>,
    emit: Option<(Emit, Location)>,
    has_over: bool,
    /// `IGNORE NULLS OVER`, which earlier releases plan and name like a query without `OVER`.
    has_over_after_nulls: bool,
    grace_ms: Option<i64>,
    limit: Option<u64>,
    start: Option<StartPosition>,
    min_offsets: Vec<(i32, i64)>,
    extended_form: Option<&'static str>,
}

impl Clauses {
    fn extract(&mut self, parser: &mut QueryParser, cursor: &mut Cursor<'_>) -> Result<(), Error> {
        let mut depth = 0_usize;
        while !cursor.is_done() {
            let is_name = is_word(self.previous(), "AS")
                || *self.previous() == Token::Period
                || (!self.has_from
                    && cursor.peek_keywords(&["EMIT"])
                    && !is_word(cursor.peek_at(1), "ON")
                    && super::synonyms::follows_name(cursor.peek_at(1)));
            if is_name && (cursor.peek_keywords(&["LIMIT"]) || cursor.peek_keywords(&["EMIT"])) && depth == 0 {
                self.extended_form = Some("LIMIT or EMIT as a name");
            } else if depth == 0 {
                self.has_from |= cursor.peek_keywords(&["FROM"]) && !is_word(self.previous(), "DISTINCT");
                self.is_past_from |= self.has_from && AFTER_FROM.iter().any(|words| cursor.peek_keywords(words));
                if let Some(words) = AFTER_FROM.iter().find(|words| cursor.peek_keywords(words)) {
                    let is_distinct = self.standard_tokens.get(1).is_some_and(|it| is_word(&it.token, "DISTINCT"));
                    self.repeats_items = words[0] == "GROUP" || (words[0] == "ORDER" && is_distinct);
                }
                if self.consume_clause(cursor)? {
                    continue;
                }
            } else if cursor.consume(&["GRACE", "PERIOD"]) {
                self.parse_grace_period(cursor)?;
                continue;
            } else if super::frame_exclusion::consume(cursor, &mut self.standard_tokens) {
                self.extended_form = Some("EXCLUDE in a frame");
                continue;
            }
            if self.consume_nested(parser, cursor)? {
                continue;
            }
            let at = cursor.location();
            if let Some((form, tokens)) = super::predicates::consume(cursor, self.previous(), !self.is_past_from) {
                self.extended_form = Some(form);
                self.push_all(tokens, at);
                continue;
            }
            self.note_nested_join(cursor, depth);
            let Some(token) = cursor.next() else { break };
            self.has_over |= is_word(&token.token, "OVER") && *self.previous() == Token::RParen;
            self.has_over_after_nulls |= is_word(&token.token, "OVER") && is_word(self.previous(), "NULLS");
            match token.token {
                Token::LParen | Token::LBracket => depth += 1,
                Token::RParen | Token::RBracket => depth = depth.saturating_sub(1),
                _ => {}
            }
            self.push(token.clone());
        }
        Ok(())
    }

    /// Two conditions in a row belong to joins that are nested without parentheses.
    fn note_nested_join(&mut self, cursor: &Cursor<'_>, depth: usize) {
        let is_json_clause = ["EMPTY", "ERROR", "NULL"].iter().any(|word| is_word(cursor.peek_at(1), word));
        let is_condition = (cursor.peek_keywords(&["ON"]) && !is_json_clause) || cursor.peek_keywords(&["USING"]);
        if cursor.peek_keywords(&["JOIN"]) || !self.has_from || self.is_past_from {
            self.condition_depth = None;
        } else if is_condition
            && super::predicates::ends_operand(self.previous())
            && self.condition_depth.replace(depth) == Some(depth)
        {
            self.extended_form = Some("nested joins without parentheses");
        }
    }

    /// `sqlparser` takes no keyword as the name of a window, not even one like `day`.
    fn push(&mut self, mut token: TokenWithSpan) {
        let starts_window = matches!(&self.standard_tokens[..], [.., over, open] if is_word(&over.token, "OVER") && open.token == Token::LParen);
        if starts_window
            && let Token::Word(word) = &mut token.token
            && !matches!(
                word.keyword,
                Keyword::NoKeyword
                    | Keyword::PARTITION
                    | Keyword::ORDER
                    | Keyword::ROWS
                    | Keyword::RANGE
                    | Keyword::GROUPS
            )
        {
            word.keyword = Keyword::NoKeyword;
            self.extended_form = Some("a keyword as the name of a window");
        }
        self.standard_tokens.push(token);
    }

    fn previous(&self) -> &Token {
        self.standard_tokens.last().map_or(&Token::EOF, |token| &token.token)
    }

    fn push_all(&mut self, tokens: impl IntoIterator<Item = Token>, at: Location) {
        self.standard_tokens.extend(tokens.into_iter().map(|token| TokenWithSpan::at(token, at, at)));
    }

    /// Consumes what can occur at any depth, if it is next: a subquery or window function, which
    /// leaves a placeholder, or a clause of a join. Returns whether it consumed one.
    fn consume_nested(&mut self, parser: &mut QueryParser, cursor: &mut Cursor<'_>) -> Result<bool, Error> {
        let at = cursor.location();
        let previous = self.previous();
        let is_table_next = is_word(previous, "FROM")
            || is_word(previous, "JOIN")
            || (!self.is_past_from && matches!(previous, Token::Comma | Token::LParen));
        let is_call = matches!(previous, Token::Word(_)) && !BEFORE_OPERAND.iter().any(|word| is_word(previous, word));
        if is_call && *cursor.peek_at(1) == Token::LParen && is_subquery_next(cursor) {
            // In `f((SELECT ...))`, the outer parentheses belong to the call.
            self.extended_form = Some("a subquery as the only argument");
            return Ok(false);
        } else if is_subquery_next(cursor) {
            let index = Token::Number(self.add_subquery(parser, cursor)?.to_string(), false);
            self.push_all([Token::LParen, Token::make_keyword("SELECT"), index, Token::RParen], at);
        } else if !self.has_from {
            return Ok(false);
        } else if is_table_next && window::is_table_function_next(cursor) {
            self.window_functions.push((at, window::table_function(parser, cursor)?));
            self.push_all([Token::make_word("window_table", None)], at);
        } else if is_table_next && cursor.peek_keywords(&["LATERAL", "TABLE"]) {
            return Err(
                Error::unsupported(at, "LATERAL TABLE is not supported").expected("UNNEST, or LATERAL (SELECT ...)")
            );
        } else if is_table_next && cursor.peek_keywords(&["LATERAL", "UNNEST"]) {
            cursor.next();
            self.extended_form = Some("LATERAL");
        } else if cursor.peek_keywords(&["MATCH_RECOGNIZE"]) && *cursor.peek_at(1) == Token::LParen {
            self.add_pattern(parser, cursor)?;
        } else if let Some(modifier) = JoinModifier::parse(cursor)? {
            self.modifiers.push((at, modifier));
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    /// Replaces the preceding table and its `MATCH_RECOGNIZE` by a placeholder.
    fn add_pattern(&mut self, parser: &mut QueryParser, cursor: &mut Cursor<'_>) -> Result<(), Error> {
        let at = cursor.location();
        let input = match_recognize::take_input(&mut self.standard_tokens);
        if self.is_past_from
            || input.is_empty()
            || input.iter().any(|it| is_word(&it.token, "ON") && input[0].token != Token::LParen)
        {
            let error = Error::at(at, "MATCH_RECOGNIZE is only allowed after a table in FROM");
            return Err(error.expected("a subquery as its input, to filter or join the rows first"));
        } else if self.patterns.len() == PATTERNS_MAX {
            return Err(Error::at(at, format!("FROM has MATCH_RECOGNIZE more than {PATTERNS_MAX} times")));
        }
        let input = parse_tokens(input, at, |parser| parser.parse_table_factor())?;
        self.patterns.push((input, match_recognize::parse(parser, &mut self.subqueries, cursor)?));
        self.push_all([Token::make_word("match_table", None)], at);
        self.extended_form = Some("MATCH_RECOGNIZE");
        Ok(())
    }

    /// Parses a subquery, and returns its index. One that repeats an item must be an equal expression.
    fn add_subquery(&mut self, parser: &mut QueryParser, cursor: &mut Cursor<'_>) -> Result<usize, Error> {
        let tokens: Vec<Token> =
            cursor.clone().take_parenthesized()?.rest().iter().map(|it| it.token.clone()).collect();
        let query = parser.subquery(cursor)?;
        if let Some(index) = self.selected_subqueries.iter().position(|it| self.repeats_items && *it == tokens) {
            self.extended_form = Some("this subquery in GROUP BY or ORDER BY");
            return Ok(index);
        }
        if !self.has_from {
            self.selected_subqueries.push(tokens);
        }
        self.subqueries.push(query);
        Ok(self.subqueries.len() - 1)
    }

    /// Parses the duration after `GRACE PERIOD` within an `OVER`. It must be the same for every
    /// `OVER` of a query.
    fn parse_grace_period(&mut self, cursor: &mut Cursor<'_>) -> Result<(), Error> {
        let at = cursor.location();
        let grace_ms = window::duration_or_zero_ms(cursor)?;
        match self.grace_ms.replace(grace_ms) {
            Some(other) if other != grace_ms => {
                Err(Error::at(at, "every OVER of a SELECT must have the same grace period"))
            }
            _ => Ok(()),
        }
    }

    /// Consumes a streaming clause if one is next. Returns whether it consumed one.
    fn consume_clause(&mut self, cursor: &mut Cursor<'_>) -> Result<bool, Error> {
        let at = cursor.location();
        let is_kind = |ahead| {
            ["TUMBLING", "HOPPING", "SESSION"].iter().any(|kind| super::cursor::is_word(cursor.peek_at(ahead), kind))
        };
        // ksqlDB allows a name for the window, to which nothing can refer.
        let has_name = matches!(cursor.peek_at(1), Token::Word(_)) && is_kind(2) && *cursor.peek_at(3) == Token::LParen;
        if cursor.peek_keywords(&["WINDOW"]) && (is_kind(1) || has_name) {
            cursor.expect_word("WINDOW")?;
            if has_name {
                cursor.next();
            }
            self.window = Some(window::clause(cursor)?);
        } else if cursor.consume(&["EMIT"]) {
            let emit = match cursor.expect_one_of(&["CHANGES", "FINAL", "ON"])? {
                "CHANGES" => Emit::Changes,
                "FINAL" => Emit::Final,
                _ => {
                    cursor.expect_word("TIME")?;
                    Emit::OnTime
                }
            };
            self.emit = Some((emit, at));
        } else if cursor.consume(&["LIMIT", "ALL"]) || cursor.consume(&["LIMIT", "NULL"]) {
            self.extended_form = Some("LIMIT ALL");
        } else if cursor.consume(&["LIMIT"]) {
            let count = cursor.clone().take_until(|token| matches!(token, Token::Word(_)));
            self.limit = if count.rest().len() > 1 {
                self.extended_form = Some("an expression in LIMIT");
                cursor.take_until(|token| matches!(token, Token::Word(_)));
                let invalid = || Error::at(count.location(), "invalid LIMIT").expected("a number of rows");
                Some(limit::row_count(&expression(count.rest(), count.end())?).ok_or_else(invalid)?)
            } else {
                u64::try_from(cursor.expect_integer("a number of rows")?).ok()
            };
        } else if self.has_from && cursor.consume(&["START", "FROM"]) {
            self.start = Some(start(cursor)?);
        } else if cursor.consume(&["AT", "LEAST", "OFFSET"]) {
            self.min_offsets = offsets(cursor)?;
        } else if cursor.consume(&["PARTITION", "BY"]) {
            self.partition_by = partition_by(cursor)?;
        } else {
            return Ok(false);
        }
        Ok(true)
    }
}

/// Parses what follows `START FROM`.
pub(super) fn start(cursor: &mut Cursor<'_>) -> Result<StartPosition, Error> {
    Ok(match cursor.expect_one_of(&["EARLIEST", "LATEST", "OFFSET", "TIMESTAMP", "SAVEPOINT"])? {
        "EARLIEST" => StartPosition::Earliest,
        "LATEST" => StartPosition::Latest,
        "OFFSET" => StartPosition::Offsets(offsets(cursor)?),
        "TIMESTAMP" => StartPosition::Timestamp(timestamp(cursor)?),
        _ => StartPosition::Savepoint(cursor.expect_string("a savepoint's name in quotes")?),
    })
}

/// Parses a timestamp, given as a string or as milliseconds since 1970.
pub(super) fn timestamp(cursor: &mut Cursor<'_>) -> Result<i64, Error> {
    if let Token::Number(..) = cursor.peek() {
        return cursor.expect_integer("milliseconds since 1970");
    }
    let at = cursor.location();
    let expected = "a time like '2026-01-31 12:00:00'";
    let text = cursor.expect_string(expected)?;
    let time = leat_values::expr::time::parse_timestamp(&text);
    time.ok_or_else(|| Error::at(at, format!("'{text}' is not a valid timestamp")).expected(expected))
}

/// Parses `partition:offset, ...`.
fn offsets(cursor: &mut Cursor<'_>) -> Result<Vec<(i32, i64)>, Error> {
    let mut offsets = Vec::new();
    loop {
        let at = cursor.location();
        let partition = cursor.expect_integer("partition:offset, like 0:42")?;
        let partition = i32::try_from(partition).map_err(|_| Error::at(at, "there is no such partition"))?;
        cursor.expect_token(&Token::Colon)?;
        offsets.push((partition, cursor.expect_integer("an offset")?));
        if !cursor.consume_token(&Token::Comma) {
            return Ok(offsets);
        }
    }
}

fn partition_by(cursor: &mut Cursor<'_>) -> Result<Vec<Expr>, Error> {
    const TERMINATING_KEYWORDS: [&[&str]; 7] =
        [&["EMIT"], &["LIMIT"], &["ORDER", "BY"], &["START", "FROM"], &["GROUP", "BY"], &["HAVING"], &["WINDOW"]];
    let mut expressions = Vec::new();
    loop {
        let item_start = cursor.clone();
        let mut depth = 0_usize;
        let mut token_count = 0;
        while !cursor.is_done() && (depth > 0 || !TERMINATING_KEYWORDS.iter().any(|words| cursor.peek_keywords(words)))
        {
            match cursor.peek() {
                Token::LParen | Token::LBracket => depth += 1,
                Token::RParen | Token::RBracket => depth = depth.saturating_sub(1),
                Token::Comma if depth == 0 => break,
                _ => {}
            }
            cursor.next();
            token_count += 1;
        }
        expressions.push(expression(&item_start.rest()[..token_count], cursor.location())?);
        if !cursor.consume_token(&Token::Comma) {
            return Ok(expressions);
        }
    }
}

/// The tokens of an expression for `sqlparser`. Its subqueries are appended to `subqueries`.
pub(super) fn with_placeholders(
    parser: &mut QueryParser,
    subqueries: &mut Vec<Arc<Query>>,
    mut cursor: Cursor<'_>,
) -> Result<Vec<TokenWithSpan>, Error> {
    let mut clauses = Clauses { subqueries: std::mem::take(subqueries), ..Clauses::default() };
    while !cursor.is_done() {
        let at = cursor.location();
        if let Some((_, tokens)) = super::predicates::consume(&mut cursor, clauses.previous(), false) {
            clauses.push_all(tokens, at);
        } else if !clauses.consume_nested(parser, &mut cursor)? {
            clauses.standard_tokens.extend(cursor.next().cloned());
        }
    }
    *subqueries = clauses.subqueries;
    Ok(clauses.standard_tokens)
}

/// Parses all of these tokens as one expression.
pub(super) fn expression(tokens: &[TokenWithSpan], end: Location) -> Result<Expr, Error> {
    parse_tokens(tokens.to_vec(), end, |parser| parser.parse_expr())
}

/// Parses all tokens with `sqlparser`, which grows the stack as it recurses.
pub(super) fn parse_tokens<T>(
    tokens: Vec<TokenWithSpan>,
    end: Location,
    parse_fn: fn(&mut Parser<'_>) -> Result<T, ParserError>,
) -> Result<T, Error> {
    depth::check(&tokens)?;
    let mut parser = Parser::new(&dialect::LeatDialect)
        .with_recursion_limit(depth::RECURSION_MAX)
        .with_tokens_with_locations(tokens);
    let parsed = parse_fn(&mut parser).map_err(|error| from_sqlparser(&error, end))?;
    finish(&parser, end).map(|()| parsed)
}

fn finish(parser: &Parser<'_>, end: Location) -> Result<(), Error> {
    let next = parser.peek_token();
    if next.token == Token::EOF {
        return Ok(());
    }
    let at = if next.span.start.line == 0 { end } else { next.span.start };
    Err(Error::unexpected_token(at, &next.token.to_string()))
}

/// Converts a `sqlparser` error, whose message ends with the position.
fn from_sqlparser(error: &ParserError, end: Location) -> Error {
    let text = match error {
        ParserError::TokenizerError(text) | ParserError::ParserError(text) => text.as_str(),
        ParserError::RecursionLimitExceeded => {
            let message = format!(
                "the statement is nested too deep: its parser recurses more than {} times",
                depth::RECURSION_MAX
            );
            return Error::at(end, message);
        }
    };
    let (text, at) = match text.rsplit_once(" at Line: ") {
        Some((message, position)) => (message, parse_location(position).unwrap_or(end)),
        None => (text, end),
    };
    match text.strip_prefix("Expected: ").and_then(|text| text.split_once(", found: ")) {
        Some((expected, "EOF")) => Error::at(end, "unexpected end of statement").expected(expected),
        Some((expected, found)) => Error::unexpected_token(at, found).expected(expected),
        None => Error::at(at, text),
    }
}

fn parse_location(text: &str) -> Option<Location> {
    let (line, column) = text.split_once(", Column: ")?;
    Some(Location::new(line.parse().ok()?, column.parse().ok()?))
}

/// Converts a `sqlparser` identifier.
pub(crate) fn to_identifier(ident: &sqlparser::ast::Ident) -> Identifier {
    Identifier { text: ident.value.clone(), quoted: ident.quote_style.is_some(), schema: None, at: ident.span.start }
}

/// Converts a decimal number of units to milliseconds, if the result is a whole number.
pub(super) fn decimal_ms(text: &str, unit_ms: i64) -> Option<i64> {
    let (whole, fraction) = text.trim().split_once('.').unwrap_or((text.trim(), ""));
    if fraction.len() > 9 || !fraction.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let scale = 10_i128.pow(u32::try_from(fraction.len()).ok()?);
    let digits: i128 = format!("{whole}{fraction}").parse().ok()?;
    let ms = digits.checked_mul(unit_ms.into())?;
    (ms % scale == 0).then(|| i64::try_from(ms / scale).ok()).flatten()
}

/// The literal after `INTERVAL`.
fn interval_text(interval: &sqlparser::ast::Interval) -> Option<&str> {
    let Expr::Value(value) = interval.value.as_ref() else { return None };
    match &value.value {
        sqlparser::ast::Value::SingleQuotedString(text) | sqlparser::ast::Value::Number(text, _) => Some(text),
        _ => None,
    }
}

/// The number of months in an interval without a fixed length, such as `INTERVAL '2' MONTH`.
pub(crate) fn interval_months(interval: &sqlparser::ast::Interval) -> Option<i64> {
    let months = match interval.leading_field.as_ref()?.to_string().to_uppercase().trim_end_matches('S') {
        "MONTH" => 1,
        "QUARTER" => 3,
        "YEAR" => 12,
        _ => return None,
    };
    let count = interval_text(interval).filter(|_| interval.last_field.is_none())?;
    count.trim().parse::<i64>().ok()?.checked_mul(months)
}

/// The length in milliseconds of an interval such as `INTERVAL '5' SECOND`; `None` if it is invalid
/// or has no fixed length.
pub(crate) fn interval_ms(interval: &sqlparser::ast::Interval) -> Option<i64> {
    let text = interval_text(interval)?;
    match (&interval.leading_field, &interval.last_field) {
        (Some(unit), None) => decimal_ms(text, window::unit_ms(&unit.to_string())?),
        (None, None) => {
            let (number, unit) = text.trim().split_once(' ')?;
            decimal_ms(number, window::unit_ms(unit.trim())?)
        }
        _ => None,
    }
}
