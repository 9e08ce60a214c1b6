//! Parses a script: statements separated by semicolons.

use super::cursor::{Cursor, is_word};
use super::{
    Error, Identifier, ObjectKind, Parameters, Statement, StatementKind, Types, alter, assert, create, dialect, hint,
    insert, nested, select, show, types,
};
use leat_values::SqlState;
use sqlparser::tokenizer::{Location, Token, TokenWithSpan, Tokenizer};
use std::sync::Arc;

/// Maximum length of a script, in bytes.
const SCRIPT_BYTES_MAX: usize = 1 << 20;

const STATEMENT_KEYWORDS: [&str; 24] = [
    "CREATE",
    "SELECT",
    "INSERT",
    "SET",
    "UNSET",
    "RESET",
    "DEFINE",
    "UNDEFINE",
    "ASSERT",
    "UPGRADE",
    "EXECUTE",
    "SHOW",
    "LIST",
    "DESCRIBE",
    "DESC",
    "EXPLAIN",
    "PAUSE",
    "RESUME",
    "DROP",
    "TERMINATE",
    "ADVANCE",
    "SAVEPOINT",
    "PRINT",
    "ALTER",
];

/// Statements of databases, and what takes their place.
const UNSUPPORTED_STATEMENTS: [(&str, &str); 4] = [
    ("UPDATE", "INSERT INTO, which replaces the row with the same primary key"),
    ("MERGE", "INSERT INTO ... SELECT, which replaces the rows with the same primary keys"),
    ("DELETE", "a tombstone from a producer: a record with the row's key and a null value"),
    ("TRUNCATE", "DROP ... DELETE TOPIC, and then CREATE"),
];

/// Parses a script into statements.
///
/// # Errors
/// Returns the first syntax error.
pub fn parse(text: &str) -> Result<Vec<Statement>, Error> {
    parse_with(text, &Types::new())
}

/// Parses a script that may use these named types from `CREATE TYPE`.
///
/// # Errors
/// Returns the first syntax error.
pub fn parse_with(text: &str, types: &Types) -> Result<Vec<Statement>, Error> {
    parse_text(text, types, None)
}

/// Like [`parse_with`], for a statement that can have parameters.
///
/// # Errors
/// Returns the first syntax error.
pub fn parse_prepared(text: &str, types: &Types, mut parameters: Parameters) -> Result<Vec<Statement>, Error> {
    let statements = parse_text(text, types, Some(&mut parameters))?;
    let parameters = Arc::new(parameters);
    Ok(statements.into_iter().map(|statement| Statement { parameters: parameters.clone(), ..statement }).collect())
}

fn parse_text(text: &str, types: &Types, parameters: Option<&mut Parameters>) -> Result<Vec<Statement>, Error> {
    let start = Location::new(1, 1);
    if text.len() > SCRIPT_BYTES_MAX {
        return Err(Error::at(start, format!("the script is longer than {SCRIPT_BYTES_MAX} bytes")));
    }
    let script: Arc<str> = text.into();
    statements(&script, types.clone(), parameters)
        .map_err(|error| Error { state: error.state.or(Some(SqlState::SYNTAX_ERROR)), ..error }.with_source(text))
}

fn statements(
    script: &Arc<str>,
    mut types: Types,
    parameters: Option<&mut Parameters>,
) -> Result<Vec<Statement>, Error> {
    let tokens = Tokenizer::new(&dialect::LeatDialect, script).tokenize_with_location();
    let mut tokens = tokens.map_err(|error| Error::at(error.location, error.message))?;
    tokens.retain(|token| !matches!(token.token, Token::Whitespace(_)) || hint::hint_text(&token.token).is_some());
    if let Some(parameters) = parameters {
        tokens = parameters.scan(tokens)?;
    }
    let tokens = merge_digit_aliases(tokens);
    let lines = LineIndex::new(script);
    let mut statements: Vec<Statement> = Vec::new();
    // The index of the first statement of the open statement set, and the location of the set.
    let mut open_statement_set: Option<(usize, Location)> = None;
    for statement_tokens in tokens.split(|token| token.token == Token::SemiColon) {
        // The statement's text includes a hint at its end.
        let Some(last) = statement_tokens.last() else { continue };
        let (statement_tokens, hints) = hint::split(statement_tokens);
        let statement_tokens = super::schema::remove_schemas_of_columns(statement_tokens);
        let mut cursor = Cursor::new(&statement_tokens, last.span.end).with_types(&types).with_hints(&hints);
        let at = cursor.location();
        if open_statement_set.is_none()
            && (cursor.consume(&["EXECUTE", "STATEMENT", "SET", "BEGIN"])
                || cursor.consume(&["BEGIN", "STATEMENT", "SET"]))
        {
            open_statement_set = Some((statements.len(), at));
        }
        if let Some((first_index, _)) = open_statement_set.filter(|_| cursor.peek_keywords(&["END"])) {
            cursor.expect_word("END")?;
            cursor.finish()?;
            let count = statements.len() - first_index;
            statements[first_index..].first_mut().into_iter().for_each(|first| first.statement_set_len = count);
            open_statement_set = None;
            continue;
        }
        let Some(first) = cursor.rest().first() else { continue };
        if open_statement_set.is_some() && !cursor.peek_keywords(&["INSERT"]) {
            return Err(cursor.unexpected("INSERT INTO or END"));
        }
        let kind = parse_statement(&mut cursor, script, &lines)?;
        let statement = lines.build_statement(kind, script, first, last);
        if let StatementKind::CreateType { name, data_type, .. } = &statement.kind {
            types.insert(name.text.to_uppercase(), data_type.logical_type.clone());
        }
        statements.push(statement);
    }
    match open_statement_set {
        Some((_, at)) => Err(Error::at(at, "the statement set is not terminated").expected("END;")),
        None => Ok(statements),
    }
}

/// After `AS`, a number immediately followed by a word is one identifier, as in ksqlDB: `AS 1st`.
fn merge_digit_aliases(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let mut merged: Vec<TokenWithSpan> = Vec::with_capacity(tokens.len());
    for mut token in tokens {
        // The span of such an alias includes its `AS`, without which it may be meant as an operator.
        if (is_word(&token.token, "ISNULL") || is_word(&token.token, "NOTNULL"))
            && let Some(keyword) = merged.last().filter(|it| is_word(&it.token, "AS"))
        {
            token.span.start = keyword.span.start;
        }
        if let [.., previous, number] = &mut merged[..]
            && is_word(&previous.token, "AS")
            && let (Token::Number(digits, false), Token::Word(word)) = (&number.token, &token.token)
            && word.quote_style.is_none()
            && number.span.end == token.span.start
        {
            number.token = Token::make_word(&format!("{digits}{}", word.value), None);
            number.span.end = token.span.end;
            continue;
        }
        merged.push(token);
    }
    merged
}

/// Rewrites a query to use `START FROM start`, replacing its existing `START FROM` clause if it has
/// one.
///
/// # Errors
/// Fails if the text is not a query.
pub fn with_start_from(text: &str, start: &str) -> Result<String, Error> {
    let tokens = Tokenizer::new(&dialect::LeatDialect, text).tokenize_with_location();
    let mut tokens = tokens.map_err(|error| Error::at(error.location, error.message))?;
    tokens.retain(|token| !matches!(token.token, Token::Whitespace(_)));
    let lines = LineIndex::new(text);
    let mut cursor = Cursor::new(&tokens, tokens.last().map_or(Location::new(1, 1), |last| last.span.end));
    let (mut depth, mut has_from) = (0_usize, false);
    while !cursor.is_done() {
        if depth == 0 && has_from && cursor.peek_keywords(&["START", "FROM"]) {
            let before = text[..lines.byte_offset(text, cursor.location())].trim_end();
            cursor.consume(&["START", "FROM"]);
            select::start(&mut cursor)?;
            let after = if cursor.is_done() { "" } else { &text[lines.byte_offset(text, cursor.location())..] };
            return Ok(format!("{before} START FROM {start} {after}").trim_end().to_owned());
        }
        has_from |= cursor.peek_keywords(&["FROM"]);
        match cursor.peek() {
            Token::LParen | Token::LBracket => depth += 1,
            Token::RParen | Token::RBracket => depth = depth.saturating_sub(1),
            _ => {}
        }
        cursor.next();
    }
    Ok(format!("{text} START FROM {start}"))
}

/// The query in the text of `CREATE VIEW`.
pub(crate) fn view_query(text: &str) -> Option<&str> {
    let tokens = Tokenizer::new(&dialect::LeatDialect, text).tokenize_with_location().ok()?;
    let keyword = tokens.iter().find(|token| is_word(&token.token, "AS"))?;
    Some(text[LineIndex::new(text).byte_offset(text, keyword.span.end)..].trim())
}

/// The byte offset at which each line starts.
pub(super) struct LineIndex(Vec<usize>);

impl LineIndex {
    pub(super) fn new(text: &str) -> LineIndex {
        LineIndex(std::iter::once(0).chain(text.match_indices('\n').map(|(index, _)| index + 1)).collect())
    }

    pub(super) fn byte_offset(&self, text: &str, at: Location) -> usize {
        let line = usize::try_from(at.line.saturating_sub(1)).ok().and_then(|line| self.0.get(line).copied());
        let line_start = line.unwrap_or(text.len());
        let column = usize::try_from(at.column.saturating_sub(1)).unwrap_or(usize::MAX);
        text[line_start..].char_indices().nth(column).map_or(text.len(), |(at, _)| line_start + at)
    }

    fn build_statement(
        &self,
        kind: StatementKind,
        script: &Arc<str>,
        first: &TokenWithSpan,
        last: &TokenWithSpan,
    ) -> Statement {
        let (start, end) = (self.byte_offset(script, first.span.start), self.byte_offset(script, last.span.end));
        let text = script.get(start..end.max(start)).unwrap_or_default().trim().to_owned();
        Statement {
            kind,
            text,
            script: script.clone(),
            at: first.span.start,
            statement_set_len: 1,
            parameters: Arc::default(),
        }
    }
}

fn parse_statement(cursor: &mut Cursor<'_>, script: &Arc<str>, lines: &LineIndex) -> Result<StatementKind, Error> {
    if nested::is_query_next(cursor) || super::synonyms::is_table_next(cursor) {
        return nested::parse(cursor).map(|query| StatementKind::Select(Box::new(query)));
    }
    let at = cursor.location();
    if let Some((word, remedy)) = UNSUPPORTED_STATEMENTS.into_iter().find(|(word, _)| cursor.peek_keywords(&[*word])) {
        return Err(
            Error::unsupported(at, format!("{word} is not supported, because a topic is append-only")).expected(remedy)
        );
    }
    if cursor.consume(&["REFRESH", "MATERIALIZED", "VIEW"]) {
        cursor.consume(&["CONCURRENTLY"]);
        let name = cursor.expect_relation_name("the name of a materialized view")?;
        cursor.consume(&["WITH", "DATA"]);
        return cursor.finish().map(|()| StatementKind::Refresh(name));
    }
    if let Some(statement) = super::function::parse(cursor, script, lines)? {
        return cursor.finish().map(|()| StatementKind::Function(statement));
    }
    if let Some(statement) = super::connector::parse(cursor)? {
        return cursor.finish().map(|()| StatementKind::Connector(Box::new(statement)));
    }
    let kind = match cursor.expect_one_of(&STATEMENT_KEYWORDS)? {
        "CREATE" if cursor.consume(&["TYPE"]) => {
            let if_not_exists = cursor.consume(&["IF", "NOT", "EXISTS"]);
            let name = cursor.expect_identifier("the type's name")?;
            cursor.expect_word("AS")?;
            StatementKind::CreateType { name, data_type: types::parse(cursor)?, if_not_exists }
        }
        "CREATE" => create::parse(cursor)?,
        "ALTER" => alter::parse(cursor, script, lines)?,
        "INSERT" => insert::parse(cursor)?,
        "DEFINE" => {
            let name = cursor.expect_identifier("the variable's name")?.text;
            cursor.expect_token(&Token::Eq)?;
            StatementKind::Variable { name, value: Some(cursor.expect_string("its value in quotes")?) }
        }
        "UNDEFINE" => {
            StatementKind::Variable { name: cursor.expect_identifier("the variable's name")?.text, value: None }
        }
        "ASSERT" => assert::parse(cursor)?,
        "SET" => {
            let name = parse_setting_name(cursor)?;
            if !cursor.consume(&["TO"]) {
                cursor.expect_token(&Token::Eq)?;
            }
            StatementKind::Set { name, value: cursor.expect_scalar("a value")? }
        }
        "UNSET" | "RESET" => StatementKind::Unset(parse_setting_name(cursor)?),
        "SHOW" | "LIST" => show::parse(cursor)?,
        "DESCRIBE" | "DESC" => show::describe(cursor)?,
        "PRINT" => show::print(cursor)?,
        "EXPLAIN" => explain(cursor, script, lines)?,
        "PAUSE" => StatementKind::Pause(pipeline_or_all(cursor)?),
        "RESUME" => match pipeline_or_all(cursor)? {
            Some(name) if cursor.consume(&["FORCE"]) => StatementKind::AcceptLoss(name),
            name => StatementKind::Resume(name),
        },
        "UPGRADE" => StatementKind::Upgrade(pipeline(cursor)?),
        "DROP" if cursor.consume(&["SAVEPOINT"]) => {
            let if_exists = cursor.consume(&["IF", "EXISTS"]);
            StatementKind::DropSavepoint { name: cursor.expect_string("the savepoint's name in quotes")?, if_exists }
        }
        "DROP" if cursor.consume(&["TYPE"]) => {
            let if_exists = cursor.consume(&["IF", "EXISTS"]);
            StatementKind::DropType { name: cursor.expect_identifier("the type's name")?, if_exists }
        }
        "DROP" => drop_statement(cursor)?,
        "TERMINATE" => StatementKind::Terminate(pipeline_or_all(cursor)?),
        "ADVANCE" => {
            let stream = cursor.expect_relation_name("the name of a stream")?;
            cursor.expect_word("TO")?;
            cursor.expect_word("TIMESTAMP")?;
            StatementKind::Advance { stream, to_ms: select::timestamp(cursor)? }
        }
        "SAVEPOINT" => {
            let pipeline = pipeline(cursor)?;
            StatementKind::Savepoint { pipeline, name: cursor.expect_string("the savepoint's name in quotes")? }
        }
        other => {
            return Err(
                Error::unsupported(at, format!("{other} is not supported")).expected("EXECUTE STATEMENT SET BEGIN")
            );
        }
    };
    cursor.finish()?;
    Ok(kind)
}

fn pipeline(cursor: &mut Cursor<'_>) -> Result<Identifier, Error> {
    cursor.consume(&["PIPELINE"]);
    cursor.consume(&["QUERY"]);
    cursor.expect_relation_name("the name of a pipeline")
}

/// Parses a pipeline's name; returns `None` for `ALL`.
fn pipeline_or_all(cursor: &mut Cursor<'_>) -> Result<Option<Identifier>, Error> {
    if cursor.consume(&["ALL"]) { Ok(None) } else { pipeline(cursor).map(Some) }
}

fn parse_setting_name(cursor: &mut Cursor<'_>) -> Result<Identifier, Error> {
    let at = cursor.location();
    Ok(Identifier { text: create::dotted_name(cursor)?, quoted: true, schema: None, at })
}

fn explain(cursor: &mut Cursor<'_>, script: &Arc<str>, lines: &LineIndex) -> Result<StatementKind, Error> {
    let has_option = *cursor.peek() == Token::LParen && is_word(cursor.peek_at(1), "ANALYZE");
    if has_option {
        let mut options = cursor.take_parenthesized()?;
        options.expect_word("ANALYZE")?;
        options.consume(&["TRUE"]);
        if !options.is_done() {
            return Err(options.unexpected("ANALYZE as the only option"));
        }
    }
    // A pipeline can have the name `analyze`.
    if has_option || (cursor.rest().len() > 1 && cursor.consume(&["ANALYZE"])) {
        if !nested::is_query_next(cursor) {
            return Err(cursor.unexpected("a query; the table <name>$operators has the counts of a pipeline"));
        }
        return parse_statement(cursor, script, lines);
    }
    cursor.consume(&["PLAN", "FOR"]);
    let rest = cursor.rest();
    let (Some(first), Some(last)) = (rest.first(), rest.last()) else {
        return Err(cursor.unexpected("a statement or the name of a pipeline"));
    };
    if !nested::is_query_next(cursor) && !["CREATE", "INSERT"].iter().any(|word| cursor.peek_keywords(&[word])) {
        return Ok(StatementKind::ExplainName(cursor.expect_relation_name("a statement or the name of a pipeline")?));
    }
    let kind = parse_statement(cursor, script, lines)?;
    Ok(StatementKind::Explain(Box::new(lines.build_statement(kind, script, first, last))))
}

fn drop_statement(cursor: &mut Cursor<'_>) -> Result<StatementKind, Error> {
    // A temporary view is stored like any other.
    if cursor.peek_keywords(&["TEMPORARY", "VIEW"]) {
        cursor.next();
    }
    let kind = match cursor.expect_one_of(&["STREAM", "TABLE", "VIEW", "MATERIALIZED", "PIPELINE", "SAVEPOINT"])? {
        "STREAM" => ObjectKind::Stream,
        "TABLE" => ObjectKind::Table,
        "VIEW" => ObjectKind::View,
        "MATERIALIZED" => cursor.expect_one_of(&["VIEW"]).map(|_| ObjectKind::MaterializedView)?,
        _ => ObjectKind::Pipeline,
    };
    let if_exists = cursor.consume(&["IF", "EXISTS"]);
    let name = cursor.expect_relation_name("a name")?;
    let delete_topic = cursor.consume(&["DELETE", "TOPIC"]);
    let cascades = !cursor.consume(&["RESTRICT"]) && cursor.consume(&["CASCADE"]);
    Ok(StatementKind::Drop { kind, name, if_exists, delete_topic, cascades })
}
