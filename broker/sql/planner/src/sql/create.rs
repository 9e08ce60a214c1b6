//! `CREATE STREAM | TABLE`.

use super::connector::connection_name;
use super::cursor::Cursor;
use super::select::expression;
use super::{
    ColumnDef, ColumnOrigin, CreateAs, Define, Error, Identifier, ObjectKind, Setting, StatementKind, insert, nested,
    types,
};
use sqlparser::ast::Expr;
use sqlparser::tokenizer::Token;

/// Maximum number of columns.
pub const COLUMNS_MAX: usize = 1_000;

/// Parses what follows `CREATE INDEX`.
fn index(cursor: &mut Cursor<'_>) -> Result<StatementKind, Error> {
    if cursor.consume(&["IF", "NOT", "EXISTS"]) || !cursor.peek_keywords(&["ON"]) {
        cursor.expect_identifier("the name of the index")?;
    }
    cursor.expect_word("ON")?;
    let table = cursor.expect_relation_name("the name of a table")?;
    let columns = insert::columns(cursor)?;
    if columns.is_empty() {
        return Err(cursor.unexpected("columns in parentheses"));
    }
    Ok(StatementKind::CreateIndex { table, columns })
}

/// Parses what follows `CREATE`.
pub(super) fn parse(cursor: &mut Cursor<'_>) -> Result<StatementKind, Error> {
    let or_replace = cursor.consume(&["OR", "REPLACE"]);
    let is_temporary = cursor.consume(&["TEMPORARY"]);
    let has_modifier = is_temporary || cursor.consume(&["SOURCE"]) || or_replace;
    if cursor.peek_keywords(&["MACRO"]) || cursor.peek_keywords(&["TEMP", "MACRO"]) {
        return Err(super::function::refuse_macro(cursor.location()));
    }
    if cursor.peek_keywords(&["FUNCTION"])
        || cursor.peek_keywords(&["TEMP", "FUNCTION"])
        || cursor.peek_keywords(&["SYSTEM", "FUNCTION"])
    {
        return Err(super::function::refuse_temporary(cursor));
    }
    if cursor.peek_keywords(&["UNIQUE", "INDEX"]) {
        let error = Error::unsupported(cursor.location(), "CREATE UNIQUE INDEX is not supported");
        return Err(error.expected("a primary key"));
    }
    if !has_modifier && cursor.consume(&["INDEX"]) {
        return index(cursor);
    }
    let is_materialized_view = cursor.consume(&["MATERIALIZED"]);
    let keywords: &[&str] = if is_materialized_view { &["VIEW"] } else { &["STREAM", "TABLE", "VIEW"] };
    let keyword = cursor.expect_one_of(keywords)?;
    // A view has the definition that `CREATE TABLE ... AS` would give it.
    let kind = if keyword == "STREAM" { ObjectKind::Stream } else { ObjectKind::Table };
    let if_not_exists = cursor.consume(&["IF", "NOT", "EXISTS"]);
    let name = cursor.expect_relation_name("the name of the stream or table")?;
    if keyword == "TABLE" && !has_modifier && super::create_table::is_next(cursor) {
        return Ok(StatementKind::Define(Box::new(super::create_table::parse(cursor, name, if_not_exists)?)));
    }
    let has_view_columns = keyword == "VIEW" && matches!(cursor.peek_at(2), Token::Comma | Token::RParen);
    let view_columns = if has_view_columns { insert::columns(cursor)? } else { Vec::new() };
    let (columns, primary_key, watermark) =
        if cursor.consume_token(&Token::LParen) { columns(cursor)? } else { Columns::default() };
    if cursor.peek_keywords(&["PARTITIONED", "BY"]) {
        let error = Error::unsupported(cursor.location(), "PARTITIONED BY is not supported");
        return Err(error.expected("'partition-by' in the options of an Iceberg sink"));
    }
    let has_input = keyword == "TABLE" && cursor.consume(&["FROM"]);
    let input = has_input.then(|| cursor.expect_relation_name("the name of a topic, table or view")).transpose()?;
    let connection = cursor.consume(&["USING", "CONNECTION"]).then(|| connection_name(cursor)).transpose()?;
    let settings = if cursor.consume(&["WITH"]) { settings(cursor)? } else { Vec::new() };
    if cursor.consume(&["AS"]) {
        let is_sink =
            keyword == "TABLE" && settings.iter().any(|it| it.name == "connector" && evolves_target(&it.value));
        if (connection.is_some() && !is_sink) || has_input {
            return Err(connector_with_query(&name));
        }
        let (settings, sink_settings) = if is_sink { (Vec::new(), Some(settings)) } else { (settings, None) };
        if let Some(column) = columns.first() {
            return Err(Error::at(column.name.at, "CREATE ... AS SELECT takes its columns from the SELECT"));
        }
        if is_materialized_view
            && !cursor.strip_suffix(&["WITH", "DATA"])
            && cursor.strip_suffix(&["WITH", "NO", "DATA"])
        {
            let error =
                Error::unsupported(name.at, "WITH NO DATA is not supported: a materialized view is always maintained");
            return Err(error.expected("WITH DATA, or CREATE VIEW"));
        }
        let query = Box::new(nested::parse(cursor)?);
        return Ok(StatementKind::CreateAs(Box::new(CreateAs {
            name,
            kind,
            is_view: keyword == "VIEW" && settings.is_empty() && !is_materialized_view,
            is_materialized_view,
            sink_settings,
            is_temporary,
            columns: view_columns,
            if_not_exists,
            or_replace,
            settings,
            query,
        })));
    }
    if is_materialized_view {
        return Err(cursor.unexpected("AS and a query"));
    }
    if cursor.peek_keywords(&["LIKE"]) {
        let error = Error::unsupported(cursor.location(), "CREATE TABLE ... LIKE is not supported");
        return Err(error.expected("the columns that SHOW CREATE TABLE prints; a table of PostgreSQL needs none"));
    }
    if settings.is_empty() {
        return Err(cursor.unexpected("WITH (...) or AS SELECT"));
    }
    cursor.finish()?;
    let definition = Define {
        name,
        kind,
        if_not_exists,
        or_replace,
        columns,
        primary_key,
        watermark,
        input,
        connection,
        settings,
        owns_topic: false,
    };
    Ok(StatementKind::Define(Box::new(definition)))
}

fn evolves_target(connector: &str) -> bool {
    leat_connector_descriptors::Descriptor::find(connector).is_some_and(|it| it.evolves_target)
}

/// The error for `CREATE ... AS` with a connector.
pub(crate) fn connector_with_query(name: &Identifier) -> Error {
    Error::unsupported(name.at, "CREATE ... AS cannot have a connector")
        .expected(format!("CREATE TABLE {0} (columns) WITH (...), and then INSERT INTO {0} SELECT ...", name.text))
}

/// A parsed column list: the columns, the names in `PRIMARY KEY (...)`, and the column and
/// expression of `WATERMARK FOR`.
type Columns = (Vec<ColumnDef>, Vec<Identifier>, Option<(Identifier, Expr)>);

/// Parses the column list after the opening parenthesis.
pub(super) fn columns(cursor: &mut Cursor<'_>) -> Result<Columns, Error> {
    let (mut columns, mut primary_key, mut watermark) = (Vec::new(), Vec::new(), None);
    loop {
        if cursor.consume(&["WATERMARK", "FOR"]) {
            let column = cursor.expect_identifier("the column of the event time")?;
            cursor.expect_word("AS")?;
            watermark = Some((column, expression(cursor.take_list_item(), cursor.location())?));
        } else if cursor.peek_keywords(&["PRIMARY", "KEY"]) || cursor.peek_keywords(&["CONSTRAINT"]) {
            primary_key = parse_primary_key(cursor)?;
        } else {
            columns.push(column(cursor)?);
        }
        if columns.len() > COLUMNS_MAX {
            return Err(Error::at(cursor.location(), format!("there are more than {COLUMNS_MAX} columns")));
        }
        if !cursor.consume_token(&Token::Comma) {
            cursor.expect_token(&Token::RParen)?;
            return Ok((columns, primary_key, watermark));
        }
    }
}

/// Parses `[CONSTRAINT name] PRIMARY KEY (column, ...) [NOT ENFORCED]`.
fn parse_primary_key(cursor: &mut Cursor<'_>) -> Result<Vec<Identifier>, Error> {
    if cursor.consume(&["CONSTRAINT"]) {
        cursor.expect_identifier("the constraint's name")?;
    }
    let mut key_columns = Vec::new();
    if cursor.consume(&["PRIMARY", "KEY"]) && cursor.consume_token(&Token::LParen) {
        key_columns.push(cursor.expect_identifier("a column of the key")?);
        while cursor.consume_token(&Token::Comma) {
            key_columns.push(cursor.expect_identifier("a column of the key")?);
        }
        cursor.expect_token(&Token::RParen)?;
    }
    // Skip the rest, such as `NOT ENFORCED`: as in Flink, the constraint is never enforced.
    cursor.take_list_item();
    Ok(key_columns)
}

/// Parses a type in Leat's spelling, or else in that of PostgreSQL.
fn column_type(cursor: &mut Cursor<'_>) -> Result<types::TypeName, Error> {
    let mut ahead = cursor.clone();
    let own = types::parse(cursor);
    match super::create_table::column_type(&mut ahead) {
        Ok(name) if own.is_err() || ahead.rest().len() < cursor.rest().len() => {
            *cursor = ahead;
            Ok(types::TypeName { is_extension: true, ..name })
        }
        _ => own,
    }
}

pub(super) fn column(cursor: &mut Cursor<'_>) -> Result<ColumnDef, Error> {
    let name = cursor.expect_identifier("a column's name")?;
    if cursor.consume(&["AS"]) {
        let expr = expression(cursor.take_list_item(), cursor.location())?;
        let data_type = types::TypeName::NULL;
        return Ok(ColumnDef { name, data_type, origin: ColumnOrigin::Computed(Box::new(expr)), is_not_null: false });
    }
    let data_type = column_type(cursor)?;
    let (mut origin, mut is_not_null) = (ColumnOrigin::Value, data_type.is_serial);
    loop {
        if cursor.consume(&["PRIMARY", "KEY"]) || cursor.consume(&["KEY"]) {
            origin = ColumnOrigin::Key;
        } else if cursor.consume(&["HEADERS"]) {
            origin = ColumnOrigin::Headers;
        } else if cursor.consume(&["HEADER"]) {
            cursor.expect_token(&Token::LParen)?;
            origin = ColumnOrigin::Header(cursor.expect_string("a header's name in quotes")?);
            cursor.expect_token(&Token::RParen)?;
        } else if cursor.consume(&["METADATA"]) {
            let data_type =
                if cursor.consume(&["FROM"]) { cursor.expect_string("a name in quotes")? } else { name.text.clone() };
            cursor.consume(&["VIRTUAL"]);
            origin = ColumnOrigin::Metadata(data_type);
        } else if cursor.consume(&["COMMENT"]) {
            cursor.expect_string("a comment in quotes")?;
        } else if cursor.consume(&["NOT", "NULL"]) {
            is_not_null = true;
        } else if !(cursor.consume(&["NULL"]) || cursor.consume(&["NOT", "ENFORCED"])) {
            return Ok(ColumnDef { name, data_type, origin, is_not_null });
        }
    }
}

/// Parses what follows `WITH`.
pub(super) fn settings(cursor: &mut Cursor<'_>) -> Result<Vec<Setting>, Error> {
    cursor.expect_token(&Token::LParen)?;
    let mut settings: Vec<Setting> = Vec::new();
    loop {
        let at = cursor.location();
        let name = dotted_name(cursor)?.to_lowercase();
        cursor.expect_token(&Token::Eq)?;
        let value_location = cursor.location();
        let value = cursor.expect_scalar("a value")?;
        if settings.iter().any(|other| other.name == name) {
            return Err(Error::at(at, format!("'{name}' is given twice")));
        }
        settings.push(Setting { name, value, at, value_location });
        if !cursor.consume_token(&Token::Comma) {
            cursor.expect_token(&Token::RParen)?;
            return Ok(settings);
        }
    }
}

/// Parses a quoted name, or words separated by dots.
pub(super) fn dotted_name(cursor: &mut Cursor<'_>) -> Result<String, Error> {
    let mut name = cursor.expect_scalar("an option's name")?;
    while cursor.consume_token(&Token::Period) {
        name.push('.');
        name.push_str(&cursor.expect_scalar("the rest of the option's name")?);
    }
    Ok(name)
}
