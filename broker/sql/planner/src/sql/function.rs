//! Parses the statements about user-defined functions.

use super::cursor::{Cursor, is_word};
use super::script::LineIndex;
use super::{Error, Identifier, Query, dialect, nested, select, types};
use sqlparser::ast::{self, DataType, Expr, SelectItem};
use sqlparser::tokenizer::{Location, Token, TokenWithSpan, Tokenizer};
use std::collections::BTreeSet;

const PARAMETERS_MAX: usize = 100;
const TEXT_BYTES_MAX: usize = 64 << 10;

const USAGE: &str = "CREATE FUNCTION name(parameter TYPE, ...) RETURNS TYPE RETURN expression";

/// The characteristics that a function can declare, and whether each makes it null for a null argument.
const CHARACTERISTICS: [(&[&str], bool); 13] = [
    (&["STRICT"], true),
    (&["RETURNS", "NULL", "ON", "NULL", "INPUT"], true),
    (&["CALLED", "ON", "NULL", "INPUT"], false),
    (&["LANGUAGE", "SQL"], false),
    (&["CONTAINS", "SQL"], false),
    (&["DETERMINISTIC"], false),
    (&["IMMUTABLE"], false),
    (&["STABLE"], false),
    (&["VOLATILE"], false),
    (&["PARALLEL", "SAFE"], false),
    (&["PARALLEL", "RESTRICTED"], false),
    (&["PARALLEL", "UNSAFE"], false),
    (&["SECURITY", "INVOKER"], false),
];

/// A statement about a user-defined function.
#[derive(Debug, Clone, PartialEq)]
pub enum FunctionStatement {
    Create { function: Box<FunctionSyntax>, or_replace: bool, if_not_exists: bool },
    Drop { name: Identifier, parameters: Option<Vec<DataType>>, if_exists: bool },
    ShowCreate(Identifier),
}

impl FunctionStatement {
    /// PostgreSQL's command tag.
    pub fn tag(&self) -> &'static str {
        match self {
            Self::Create { .. } => "CREATE FUNCTION",
            Self::Drop { .. } => "DROP FUNCTION",
            Self::ShowCreate(_) => "SHOW",
        }
    }
}

/// A function as it is written.
#[derive(Debug, Clone, PartialEq)]
pub struct FunctionSyntax {
    pub(crate) name: Identifier,
    /// One without a name is called by its position, such as `$1`.
    pub(crate) parameters: Vec<(Identifier, DataType)>,
    pub(crate) result: DataType,
    /// The result is null if an argument is.
    pub(crate) is_strict: bool,
    pub(crate) body: Expr,
    pub(crate) body_text: String,
    /// The [`called_names`] of the body.
    pub(crate) calls: BTreeSet<String>,
    /// The text from the name to the type of the result.
    pub(crate) signature: String,
    /// The whole statement.
    pub(crate) text: String,
}

/// Consumes nothing and returns `None` if another kind of statement is next.
pub(super) fn parse(
    cursor: &mut Cursor<'_>,
    script: &str,
    lines: &LineIndex,
) -> Result<Option<FunctionStatement>, Error> {
    let start = cursor.location();
    if cursor.consume(&["SHOW", "CREATE", "FUNCTION"]) {
        return Ok(Some(FunctionStatement::ShowCreate(name(cursor)?)));
    }
    if cursor.consume(&["DROP", "FUNCTION"]) {
        let (if_exists, name) = (cursor.consume(&["IF", "EXISTS"]), name(cursor)?);
        let parameters = (*cursor.peek() == Token::LParen).then(|| parameters(cursor)).transpose()?;
        let parameters = parameters.map(|all| all.into_iter().map(|(_, data_type)| data_type).collect());
        // With either, the statement fails if another function calls this one.
        let _ = cursor.consume(&["RESTRICT"]) || cursor.consume(&["CASCADE"]);
        return Ok(Some(FunctionStatement::Drop { name, parameters, if_exists }));
    }
    let or_replace = cursor.consume(&["CREATE", "OR", "REPLACE", "FUNCTION"]);
    if !or_replace && !cursor.consume(&["CREATE", "FUNCTION"]) {
        return Ok(None);
    }
    let between =
        |from, to| script.get(lines.byte_offset(script, from)..lines.byte_offset(script, to)).unwrap_or_default();
    let text = between(start, cursor.end()).to_owned();
    if text.len() > TEXT_BYTES_MAX {
        let error = Error::at(start, format!("the function is longer than {TEXT_BYTES_MAX} bytes"));
        return Err(error.expected("a shorter one; a long list of values belongs in a table"));
    }
    let (if_not_exists, name) = (cursor.consume(&["IF", "NOT", "EXISTS"]), name(cursor)?);
    check_language(cursor.clone())?;
    let parameters = parameters(cursor)?;
    cursor.expect_word("RETURNS")?;
    if cursor.peek_keywords(&["TABLE"]) || cursor.peek_keywords(&["SETOF"]) {
        let error = Error::unsupported(cursor.location(), "a function returns one value, not rows");
        return Err(error.expected("an ARRAY, which UNNEST turns into rows, or a view"));
    }
    let result = data_type(cursor)?;
    let signature = between(name.at, cursor.location()).split_whitespace().collect::<Vec<_>>().join(" ");
    let mut is_strict = characteristics(cursor);
    let (body_text, tokens) = if cursor.consume(&["AS"]) {
        quoted_body(cursor)?
    } else {
        cursor.expect_word("RETURN")?;
        (between(cursor.location(), cursor.end()).to_owned(), cursor.take_until(|_| false).rest().to_vec())
    };
    is_strict |= characteristics(cursor);
    cursor.finish()?;
    let (calls, body) = (calls_in(&tokens), body(tokens, cursor.end())?);
    let function =
        Box::new(FunctionSyntax { name, parameters, result, is_strict, body, body_text, calls, signature, text });
    Ok(Some(FunctionStatement::Create { function, or_replace, if_not_exists }))
}

/// Whether these tokens start a `CREATE FUNCTION`.
pub(super) fn is_definition(tokens: &[TokenWithSpan]) -> bool {
    let cursor = Cursor::new(tokens, Location::new(0, 0));
    cursor.peek_keywords(&["CREATE", "FUNCTION"]) || cursor.peek_keywords(&["CREATE", "OR", "REPLACE", "FUNCTION"])
}

/// Consumes characteristics, and returns whether one makes the function strict.
fn characteristics(cursor: &mut Cursor<'_>) -> bool {
    let mut is_strict = false;
    while let Some((_, implies_strict)) = CHARACTERISTICS.into_iter().find(|(words, _)| cursor.consume(words)) {
        is_strict |= implies_strict;
    }
    is_strict
}

/// The error for DuckDB's `CREATE MACRO`.
pub(super) fn refuse_macro(at: Location) -> Error {
    Error::unsupported(at, "CREATE MACRO is not supported").expected(USAGE)
}

/// The error for `CREATE TEMPORARY [SYSTEM] FUNCTION`.
pub(super) fn refuse_temporary(cursor: &Cursor<'_>) -> Error {
    let temporary = || Error::unsupported(cursor.location(), "CREATE FUNCTION has no temporary or system form");
    check_language(cursor.clone()).err().unwrap_or_else(|| temporary().expected(USAGE))
}

fn name(cursor: &mut Cursor<'_>) -> Result<Identifier, Error> {
    cursor.expect_relation_name("the name of a function")
}

fn check_language(mut cursor: Cursor<'_>) -> Result<(), Error> {
    // Without a language, the string after `AS` names a class in Flink.
    let is_sql = cursor.rest().windows(2).any(|it| is_word(&it[0].token, "LANGUAGE") && is_word(&it[1].token, "SQL"));
    loop {
        cursor.take_until(|token| ["RETURN", "LANGUAGE", "AS", "BEGIN"].iter().any(|word| is_word(token, word)));
        if cursor.is_done() || cursor.peek_keywords(&["RETURN"]) {
            return Ok(());
        }
        let is_supported = cursor.consume(&["LANGUAGE", "SQL"]) || (is_sql && cursor.consume(&["AS"]));
        if !is_supported {
            let message = "CREATE FUNCTION supports only a SQL expression after RETURN: the broker runs no other code";
            return Err(Error::unsupported(cursor.location(), message).expected(USAGE));
        }
    }
}

fn parameters(cursor: &mut Cursor<'_>) -> Result<Vec<(Identifier, DataType)>, Error> {
    cursor.expect_token(&Token::LParen)?;
    let mut parameters: Vec<(Identifier, DataType)> = Vec::new();
    while !cursor.consume_token(&Token::RParen) {
        if !parameters.is_empty() && !cursor.consume_token(&Token::Comma) {
            return Err(cursor.unexpected("',' or ')': a parameter has only a name and a type"));
        }
        let unnamed = Identifier {
            text: format!("${}", parameters.len() + 1),
            quoted: true,
            schema: None,
            at: cursor.location(),
        };
        cursor.consume(&["IN"]);
        let name = if has_name(cursor) { cursor.expect_identifier("the name of a parameter")? } else { unnamed };
        if parameters.iter().any(|(other, _)| other.text.eq_ignore_ascii_case(&name.text)) {
            return Err(Error::at(name.at, format!("parameter '{}' is declared twice", name.text)));
        }
        if parameters.len() == PARAMETERS_MAX {
            return Err(Error::at(name.at, format!("the function has more than {PARAMETERS_MAX} parameters")));
        }
        parameters.push((name, data_type(cursor)?));
    }
    Ok(parameters)
}

/// Whether a parameter starts with a name: its second word starts a type and does not continue one.
fn has_name(cursor: &Cursor<'_>) -> bool {
    let second = cursor.peek_at(1);
    let continues_type =
        ["PRECISION", "VARYING", "WITH", "WITHOUT", "UNSIGNED"].iter().any(|word| is_word(second, word))
            || (is_word(second, "ARRAY") && !matches!(cursor.peek_at(2), Token::Lt | Token::LParen));
    matches!(second, Token::Word(_)) && !continues_type
}

/// Parses a type as `CAST` does, since the dialect decides what it means.
fn data_type(cursor: &mut Cursor<'_>) -> Result<DataType, Error> {
    let (at, rest, mut with_named_types) = (cursor.location(), cursor.rest(), cursor.clone());
    if types::parse(&mut Cursor::new(rest, cursor.end())).is_err()
        && let Ok(named) = types::parse(&mut with_named_types)
    {
        *cursor = with_named_types;
        return Ok(DataType::Custom(ast::Ident::new(named.logical_type.to_string()).into(), Vec::new()));
    }
    let is_end = |token: &Token| {
        let mut keywords = CHARACTERISTICS.iter().map(|(words, _)| words[0]).chain(["RETURN", "AS", "DEFAULT"]);
        matches!(token, Token::Comma | Token::RParen | Token::Eq) || keywords.any(|word| is_word(token, word))
    };
    let mut depth = 0;
    while !cursor.is_done() && (depth > 0 || !is_end(cursor.peek())) {
        depth += match cursor.peek() {
            Token::LParen | Token::Lt => 1,
            Token::RParen | Token::Gt => -1,
            Token::ShiftRight => -2,
            _ => 0,
        };
        cursor.next();
    }
    let (written, located) = (&rest[..rest.len() - cursor.rest().len()], |token| TokenWithSpan::at(token, at, at));
    let prefix = [Token::make_keyword("CAST"), Token::LParen, Token::make_keyword("NULL"), Token::make_keyword("AS")];
    let tokens = [&prefix.map(located)[..], written, &[located(Token::RParen)]].concat();
    match select::expression(&tokens, cursor.location()) {
        Ok(Expr::Cast { data_type, .. }) if !written.is_empty() => Ok(data_type),
        _ => Err(Cursor::new(rest, cursor.end()).unexpected("a type")),
    }
}

/// Consumes PostgreSQL's `$$ SELECT expression $$`, and returns its text and the expression's tokens.
fn quoted_body(cursor: &mut Cursor<'_>) -> Result<(String, Vec<TokenWithSpan>), Error> {
    let (text, quote_length) = match cursor.peek() {
        Token::SingleQuotedString(text) => (text, 1),
        Token::DollarQuotedString(it) => (&it.value, 2 + it.tag.as_ref().map_or(0, |tag| tag.chars().count() as u64)),
        _ => return Err(cursor.unexpected("$$ SELECT expression $$")),
    };
    let start = cursor.location();
    cursor.next();
    let in_script = |at: Location| match at.line {
        0 | 1 => Location::new(start.line, start.column + quote_length + at.column - 1),
        line => Location::new(start.line + line - 1, at.column),
    };
    let tokens = Tokenizer::new(&dialect::LeatDialect, text).tokenize_with_location();
    let tokens: Vec<TokenWithSpan> = tokens
        .map_err(|error| Error::at(in_script(error.location), error.message))?
        .into_iter()
        .filter(|it| !matches!(it.token, Token::Whitespace(_)))
        .map(|it| TokenWithSpan::at(it.token, in_script(it.span.start), in_script(it.span.end)))
        .collect();
    let mut select = Cursor::new(&tokens, cursor.location());
    select.expect_word("SELECT")?;
    let expression = select.take_until(|token| *token == Token::SemiColon).rest().to_vec();
    select.consume_token(&Token::SemiColon);
    select.finish()?;
    Ok((text.clone(), expression))
}

/// Parses tokens as the only item of a `SELECT`.
fn body(mut written: Vec<TokenWithSpan>, end: Location) -> Result<Expr, Error> {
    let Some(at) = written.first().map(|it| it.span.start) else {
        return Err(Cursor::new(&[], end).unexpected("an expression"));
    };
    if let Some(select) = written.iter().find(|it| is_word(&it.token, "SELECT")) {
        let error = Error::unsupported(select.span.start, "a function cannot contain a query");
        return Err(error.expected("an expression over its parameters; the caller can pass a subquery as an argument"));
    }
    // As an identifier, `$1` cannot be mistaken for a parameter of the calling statement.
    for it in &mut written {
        if matches!(&it.token, Token::Placeholder(text) if text.starts_with('$')) {
            it.token = Token::make_word(&it.token.to_string(), Some('"'));
        }
    }
    written.insert(0, TokenWithSpan::at(Token::make_keyword("SELECT"), at, at));
    let mut select = Cursor::new(&written, end);
    let query = nested::parse(&mut select)?;
    select.finish()?;
    let mut plain = Query { extended_form: query.extended_form, ..nested::select_all(at)? };
    plain.select.projection.clone_from(&query.select.projection);
    match &query.select.projection[..] {
        [SelectItem::UnnamedExpr(body)] if query == plain => Ok(body.clone()),
        _ => Err(Error::at(at, "the body must be one expression, with no alias or clause after it").expected(USAGE)),
    }
}

/// The names that a statement may call, in upper case: the words before a parenthesis.
pub(crate) fn called_names(text: &str) -> BTreeSet<String> {
    let mut tokens = Tokenizer::new(&dialect::LeatDialect, text).tokenize_with_location().unwrap_or_default();
    tokens.retain(|token| !matches!(token.token, Token::Whitespace(_)));
    calls_in(&tokens)
}

fn calls_in(tokens: &[TokenWithSpan]) -> BTreeSet<String> {
    let (mut names, mut is_object_name) = (BTreeSet::new(), false);
    for pair in tokens.windows(2) {
        if let (Token::Word(word), Token::LParen, false) = (&pair[0].token, &pair[1].token, is_object_name) {
            names.insert(word.value.to_uppercase());
        }
        is_object_name = ["INTO", "STREAM", "TABLE", "VIEW", "EXISTS"].iter().any(|word| is_word(&pair[0].token, word));
    }
    names
}
