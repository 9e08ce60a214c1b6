//! `CREATE TABLE name (columns)` without options, as in PostgreSQL. Such a table owns the topic of its
//! name. Without a primary key it is a stream, which keeps every row.

use leat_values::SqlState;
use leat_values::logical::LogicalType;
use leat_values::postgres::PgType;
use sqlparser::tokenizer::Token;

use super::create::COLUMNS_MAX;
use super::cursor::Cursor;
use super::{ColumnDef, ColumnOrigin, Define, Error, Identifier, ObjectKind, Setting, TypeName, insert, types};

const UNSUPPORTED: [&str; 6] = ["DEFAULT", "GENERATED", "UNIQUE", "CHECK", "REFERENCES", "FOREIGN"];

/// Whether only a column list remains.
pub(super) fn is_next(cursor: &Cursor<'_>) -> bool {
    let mut ahead = cursor.clone();
    ahead.take_parenthesized().is_ok() && ahead.is_done()
}

pub(super) fn parse(cursor: &mut Cursor<'_>, name: Identifier, if_not_exists: bool) -> Result<Define, Error> {
    let (name, mut columns, mut key) = (folded(name), Vec::new(), Vec::new());
    cursor.expect_token(&Token::LParen)?;
    loop {
        start_constraint(cursor)?;
        if cursor.consume(&["PRIMARY", "KEY"]) {
            key.extend(insert::columns(cursor)?);
        } else {
            columns.push(column(cursor)?);
        }
        if columns.len() > COLUMNS_MAX {
            return Err(Error::at(cursor.location(), format!("there are more than {COLUMNS_MAX} columns")));
        }
        if !cursor.consume_token(&Token::Comma) {
            break;
        }
    }
    cursor.expect_token(&Token::RParen)?;
    let primary_key: Vec<Identifier> = key.into_iter().map(folded).collect();
    for part in &primary_key {
        let unknown = || Error::of(SqlState::UNDEFINED_COLUMN, part.at, format!("there is no column '{}'", part.text));
        let column = columns.iter_mut().find(|column| column.name.text == part.text).ok_or_else(unknown)?;
        (column.origin, column.is_not_null) = (ColumnOrigin::Key, true);
    }
    let keys = columns.iter().filter(|column| column.origin == ColumnOrigin::Key);
    let (kind, key_format) = match Vec::from_iter(keys.map(|column| &column.data_type.logical_type))[..] {
        [] => (ObjectKind::Stream, "KAFKA"),
        [
            LogicalType::SmallInt
            | LogicalType::Integer
            | LogicalType::BigInt
            | LogicalType::String
            | LogicalType::Uuid,
        ] => (ObjectKind::Table, "KAFKA"),
        _ => (ObjectKind::Table, "JSON"),
    };
    let at = name.at;
    let settings = [("kafka_topic", name.text.as_str()), ("dialect", "postgresql"), ("key_format", key_format)]
        .map(|(name, value)| Setting { name: name.to_owned(), value: value.to_owned(), at, value_location: at });
    Ok(Define {
        input: None,
        name,
        kind,
        if_not_exists,
        or_replace: false,
        columns,
        primary_key,
        watermark: None,
        connection: None,
        settings: settings.into(),
        owns_topic: true,
    })
}

pub(super) fn folded(name: Identifier) -> Identifier {
    if name.quoted { name } else { Identifier { text: name.text.to_ascii_lowercase(), ..name } }
}

/// Skips the name of a constraint, and refuses one that nothing would enforce.
fn start_constraint(cursor: &mut Cursor<'_>) -> Result<(), Error> {
    if cursor.consume(&["CONSTRAINT"]) {
        cursor.expect_identifier("the constraint's name")?;
    }
    cursor.consume(&["DEFAULT", "NULL"]);
    let Some(word) = UNSUPPORTED.iter().find(|word| cursor.peek_keywords(&[word])) else { return Ok(()) };
    let message = format!("{word} is not supported, because any producer can write to the table's topic");
    Err(Error::unsupported(cursor.location(), message).expected("only PRIMARY KEY and NOT NULL"))
}

pub(super) fn column(cursor: &mut Cursor<'_>) -> Result<ColumnDef, Error> {
    let name = folded(cursor.expect_identifier("a column's name")?);
    let (data_type, mut origin) = (column_type(cursor)?, ColumnOrigin::Value);
    // There are no sequences, so a row without its number must fail.
    let mut is_not_null = data_type.is_serial;
    loop {
        start_constraint(cursor)?;
        if cursor.consume(&["PRIMARY", "KEY"]) {
            (origin, is_not_null) = (ColumnOrigin::Key, true);
        } else if cursor.consume(&["NOT", "NULL"]) {
            is_not_null = true;
        } else if !cursor.consume(&["NULL"]) {
            return Ok(ColumnDef { name, data_type, origin, is_not_null });
        }
    }
}

/// Parses a type. Where a name has another meaning in Leat, that of PostgreSQL applies.
pub(super) fn column_type(cursor: &mut Cursor<'_>) -> Result<TypeName, Error> {
    let (start, word) = (cursor.clone(), cursor.peek().to_string().to_lowercase());
    let own_type = match word.as_str() {
        "serial" => Some(PgType::INT4),
        "bigserial" => Some(PgType::INT8),
        "int2" | "float" | "float4" | "bytea" | "jsonb" | "character" | "bpchar" => PgType::from_name(&word),
        _ => None,
    };
    let mut name = TypeName::NULL;
    if let Some(mut pg_type) = own_type {
        name.is_serial = word.ends_with("serial");
        cursor.next();
        let is_varying = cursor.consume(&["VARYING"]);
        if cursor.consume_token(&Token::LParen) {
            let size = cursor.expect_integer("a size")?;
            if word == "float" && size <= i64::from(f32::MANTISSA_DIGITS) {
                (pg_type, name.pg_type) = (PgType::FLOAT4, Some(PgType::FLOAT4));
            }
            name.length = (pg_type == PgType::BPCHAR).then_some((size, !is_varying));
            cursor.expect_token(&Token::RParen)?;
        }
        name.logical_type = pg_type.logical_type();
    } else {
        name = types::parse(cursor)?;
    }
    let written = &start.rest()[..start.rest().len() - cursor.rest().len()];
    let is_varchar = word == "varchar" || written.iter().any(|it| super::cursor::is_word(&it.token, "VARYING"));
    let named = PgType::from_name(&word).filter(|it| matches!(*it, PgType::JSON | PgType::FLOAT4));
    name.pg_type = is_varchar.then_some(PgType::VARCHAR).or(named).or(name.pg_type);
    if word == "timestamp" && !written.iter().any(|it| super::cursor::is_word(&it.token, "WITH")) {
        name.logical_type = name.logical_type.map_scalars(&|it| LogicalType::LocalTimestamp.refine(&it.data_type()));
    } else if word == "interval" && !name.has_millis_precision {
        name.logical_type = name.logical_type.map_scalars(&|_| LogicalType::IntervalMicros);
    } else if word == "time" {
        cursor.consume(&["WITHOUT", "TIME", "ZONE"]);
    }
    if cursor.consume_token(&Token::LBracket) {
        cursor.expect_token(&Token::RBracket)?;
        name.logical_type = LogicalType::Array(name.logical_type.into());
    }
    Ok(TypeName { data_type: name.logical_type.data_type(), ..name })
}
