//! Parses the type names of both dialects.

use super::Error;
use super::cursor::{Cursor, is_word};
use leat_values::SqlState;
use leat_values::decimal::DIGITS_MAX;
use leat_values::logical::LogicalType;
use leat_values::postgres::PgType;
use leat_values::value::Type;
use sqlparser::tokenizer::{Location, Token, Tokenizer};

/// Maximum nesting depth of types.
const DEPTH_MAX: usize = 16;

/// A type as it was written. `DECIMAL` without `(p, s)` has a precision of 0.
#[derive(Debug, Clone, PartialEq)]
pub struct TypeName {
    /// The type, with its fields' names as written.
    pub logical_type: LogicalType,
    /// The type that it is computed as.
    pub data_type: Type,
    /// Names of the fields that were quoted.
    pub quoted_fields: Vec<String>,
    /// The length of `VARCHAR(n)` or `CHAR(n)`, and whether it is fixed, as it is for `CHAR(n)`.
    pub length: Option<(i64, bool)>,
    /// The digits after the second in `TIMESTAMP(p)`.
    pub precision: Option<u32>,
    /// It has `UNSIGNED`, `UUID`, `JSON` or a time zone, which earlier releases cannot parse.
    pub is_extension: bool,
    /// It is or contains a time with a precision of at most 3.
    pub has_millis_precision: bool,
    /// The precision of the time or interval that it is, or that its elements are.
    pub time_digits: Option<u32>,
    /// It is or contains a `TIMESTAMP` that says nothing of a zone.
    pub has_bare_timestamp: bool,
    /// It is `SERIAL` or `BIGSERIAL`.
    pub is_serial: bool,
    /// In a table of PostgreSQL: a type that `logical_type` does not tell from another.
    pub pg_type: Option<PgType>,
}

impl TypeName {
    /// The type of a computed column, until that is compiled.
    pub(super) const NULL: TypeName = TypeName {
        logical_type: LogicalType::Null,
        data_type: Type::Null,
        quoted_fields: Vec::new(),
        length: None,
        precision: None,
        is_extension: false,
        has_millis_precision: false,
        time_digits: None,
        has_bare_timestamp: false,
        is_serial: false,
        pg_type: None,
    };
}

const TYPE_NAMES: [&str; 34] = [
    "BOOLEAN",
    "INT",
    "INTEGER",
    "TINYINT",
    "SMALLINT",
    "BIGINT",
    "DOUBLE",
    "FLOAT",
    "REAL",
    "DECIMAL",
    "NUMERIC",
    "DEC",
    "VARCHAR",
    "STRING",
    "CHAR",
    "TEXT",
    "BYTES",
    "VARBINARY",
    "BINARY",
    "TIMESTAMP",
    "TIMESTAMP_LTZ",
    "DATE",
    "TIME",
    "DATETIME",
    "ARRAY",
    "MAP",
    "STRUCT",
    "ROW",
    "INT4",
    "INT8",
    "FLOAT8",
    "BOOL",
    "UUID",
    "JSON",
];

/// Parses a type from the string that `sqlparser` prints for it.
pub(crate) fn parse_type_name(text: &str, at: Location) -> Result<TypeName, Error> {
    // The casts of times check themselves whether the edition has these names.
    let upper = text.trim().to_ascii_uppercase();
    let unzoned =
        upper.starts_with("TIMESTAMP").then(|| upper.replace("TIMESTAMPTZ", "TIMESTAMP").replace("WITH TIME ZONE", ""));
    let text = unzoned.as_deref().unwrap_or(text);
    let tokens = Tokenizer::new(&super::dialect::LeatDialect, text).tokenize_with_location();
    let mut tokens = tokens.map_err(|error| Error::at(at, error.message))?;
    tokens.retain(|token| !matches!(token.token, Token::Whitespace(_)));
    let mut cursor = Cursor::new(&tokens, at);
    let data_type = parse(&mut cursor).and_then(|data_type| cursor.finish().map(|()| data_type));
    data_type.map_err(|error| Error { line: at.line, column: at.column, ..error })
}

/// Parses a type from its displayed form.
///
/// # Errors
/// Fails if the string is not a type.
pub fn parse_type(text: &str) -> Result<Type, Error> {
    parse_logical_type(text).map(|it| it.data_type())
}

/// Like [`parse_type`], for a logical type.
///
/// # Errors
/// Fails if the string is not a type.
pub fn parse_logical_type(text: &str) -> Result<LogicalType, Error> {
    parse_type_name(text, Location::new(0, 0)).map(|name| name.logical_type)
}

/// Parses a type.
pub(super) fn parse(cursor: &mut Cursor<'_>) -> Result<TypeName, Error> {
    let length = match (cursor.peek(), cursor.peek_at(1), cursor.peek_at(2)) {
        (name, Token::LParen, Token::Number(length, _)) if is_word(name, "VARCHAR") || is_word(name, "CHAR") => {
            length.parse().ok().map(|length| (length, is_word(name, "CHAR")))
        }
        _ => None,
    };
    let size = match (cursor.peek_at(1), cursor.peek_at(2)) {
        (Token::LParen, Token::Number(size, _)) => size.parse().ok(),
        _ => None,
    };
    let mut name = TypeName::NULL;
    let logical_type = parse_nested(cursor, 0, &mut name)?;
    let data_type = logical_type.data_type();
    Ok(TypeName { precision: size.filter(|_| data_type.is_timestamp()), logical_type, data_type, length, ..name })
}

/// Whether earlier releases have no name for a scalar type.
fn is_extension(scalar: &LogicalType) -> bool {
    matches!(scalar, LogicalType::Uuid | LogicalType::Json) || matches!(scalar.integer_range(), Some((0, _)))
}

fn parse_nested(cursor: &mut Cursor<'_>, depth: usize, spelling: &mut TypeName) -> Result<LogicalType, Error> {
    if depth > DEPTH_MAX {
        return Err(Error::at(cursor.location(), format!("types are nested more than {DEPTH_MAX} deep")));
    }
    let at = cursor.location();
    let name = cursor.expect_identifier("a type")?;
    let mut integer = |signed: LogicalType, unsigned: LogicalType| {
        let is_unsigned = cursor.consume(&["UNSIGNED"]);
        spelling.is_extension |= is_unsigned;
        if is_unsigned { unsigned } else { signed }
    };
    Ok(match name.text.to_ascii_uppercase().as_str() {
        "BOOLEAN" | "BOOL" => LogicalType::Boolean,
        "TINYINT" => integer(LogicalType::TinyInt, LogicalType::UnsignedTinyInt),
        "SMALLINT" => integer(LogicalType::SmallInt, LogicalType::UnsignedSmallInt),
        "INT" | "INTEGER" | "INT4" => integer(LogicalType::Integer, LogicalType::UnsignedInteger),
        "BIGINT" | "INT8" => integer(LogicalType::BigInt, LogicalType::UnsignedBigInt),
        "DOUBLE" => {
            cursor.consume(&["PRECISION"]);
            LogicalType::Double
        }
        "FLOAT" | "REAL" => LogicalType::Float,
        "FLOAT8" => LogicalType::Double,
        "DECIMAL" | "NUMERIC" | "DEC" => parse_decimal(cursor)?,
        "VARCHAR" | "STRING" | "CHAR" | "TEXT" => skip_size(cursor, LogicalType::String)?,
        "BYTES" | "VARBINARY" => skip_size(cursor, LogicalType::Bytes)?,
        "BINARY" => {
            let length = peek_size(cursor).and_then(|length| u32::try_from(length).ok());
            skip_size(cursor, length.map_or(LogicalType::Bytes, LogicalType::Binary))?
        }
        "TIMESTAMP" | "TIMESTAMP_LTZ" | "DATETIME" => {
            let instant = parse_precision(cursor, Type::Timestamp, spelling)?;
            if cursor.consume(&["WITHOUT", "TIME", "ZONE"]) {
                return Ok(LogicalType::LocalTimestamp.refine(&instant.data_type()));
            }
            spelling.has_bare_timestamp |=
                name.text.eq_ignore_ascii_case("TIMESTAMP") && !cursor.peek_keywords(&["WITH"]);
            spelling.is_extension |=
                !cursor.consume(&["WITH", "LOCAL", "TIME", "ZONE"]) && cursor.consume(&["WITH", "TIME", "ZONE"]);
            instant
        }
        "DATE" => LogicalType::Date,
        "TIME" => parse_precision(cursor, Type::Time, spelling)?,
        "ARRAY" => {
            cursor.expect_token(&Token::Lt)?;
            let data_type = parse_nested(cursor, depth + 1, spelling)?;
            expect_closing_angle(cursor)?;
            LogicalType::Array(Box::new(data_type))
        }
        "MAP" => parse_map(cursor, depth, spelling)?,
        "STRUCT" | "ROW" => fields(cursor, depth, spelling)?,
        other if let Some(data_type) = cursor.find_named_type(other) => {
            spelling.is_extension |= data_type.contains(&is_extension);
            data_type
        }
        // Earlier releases allow a named type to have one of these names.
        "INTERVAL" => parse_precision(cursor, Type::Interval, spelling)?,
        newer @ ("UUID" | "JSON" | "TIMESTAMPTZ") => {
            spelling.is_extension = true;
            match newer {
                "UUID" => LogicalType::Uuid,
                "JSON" => LogicalType::Json,
                _ => parse_precision(cursor, Type::Timestamp, spelling)?,
            }
        }
        other => {
            let error = Error::of(SqlState::UNDEFINED_OBJECT, at, format!("there is no type '{other}'"))
                .suggest(other, TYPE_NAMES);
            return Err(error.expected("a type"));
        }
    })
}

/// Parses what follows `DECIMAL`: nothing, `(p)` or `(p, s)`.
fn parse_decimal(cursor: &mut Cursor<'_>) -> Result<LogicalType, Error> {
    let clamp_digits = |number: i64, min: u8| u8::try_from(number).unwrap_or(u8::MAX).clamp(min, 2 * DIGITS_MAX);
    if !cursor.consume_token(&Token::LParen) {
        return Ok(LogicalType::Decimal(0, 0));
    }
    let precision = clamp_digits(cursor.expect_integer("a precision")?, 1);
    let scale =
        if cursor.consume_token(&Token::Comma) { clamp_digits(cursor.expect_integer("a scale")?, 0) } else { 0 };
    cursor.expect_token(&Token::RParen)?;
    Ok(LogicalType::Decimal(precision, scale.min(DIGITS_MAX)))
}

/// Parses the optional `(p)` after a time type, which has microseconds if that is over 3.
fn parse_precision(cursor: &mut Cursor<'_>, data_type: Type, spelling: &mut TypeName) -> Result<LogicalType, Error> {
    let digits = peek_size(cursor);
    spelling.has_millis_precision |= matches!(digits, Some(..=3));
    spelling.time_digits = digits.and_then(|digits| u32::try_from(digits).ok());
    skip_size(cursor, LogicalType::from(if digits > Some(3) { data_type.in_micros() } else { data_type }))
}

/// The number in the parentheses that are next.
fn peek_size(cursor: &Cursor<'_>) -> Option<u64> {
    match (cursor.peek(), cursor.peek_at(1)) {
        (Token::LParen, Token::Number(digits, _)) => digits.parse().ok(),
        _ => None,
    }
}

/// Consumes and ignores `(p)` or `(p, s)` after a type.
fn skip_size(cursor: &mut Cursor<'_>, data_type: LogicalType) -> Result<LogicalType, Error> {
    if cursor.consume_token(&Token::LParen) {
        // ksqlDB accepts `VARCHAR(STRING)`, which its early versions printed.
        let is_unlimited =
            cursor.consume(&["MAX"]) || (data_type == LogicalType::String && cursor.consume(&["STRING"]));
        if !is_unlimited {
            cursor.expect_integer("a precision")?;
        }
        if cursor.consume_token(&Token::Comma) {
            cursor.expect_integer("a scale")?;
        }
        cursor.expect_token(&Token::RParen)?;
    }
    Ok(data_type)
}

fn expect_closing_angle(cursor: &mut Cursor<'_>) -> Result<(), Error> {
    if cursor.consume_closing_angle() { Ok(()) } else { Err(cursor.unexpected("'>'")) }
}

fn parse_map(cursor: &mut Cursor<'_>, depth: usize, spelling: &mut TypeName) -> Result<LogicalType, Error> {
    cursor.expect_token(&Token::Lt)?;
    let at = cursor.location();
    let key = parse_nested(cursor, depth + 1, spelling)?;
    if matches!(key.data_type(), Type::Array(_) | Type::Map(..) | Type::Struct(_) | Type::Bytes) {
        return Err(Error::at(at, format!("a {key} can't be the key of a MAP")).expected("STRING, INT or the like"));
    }
    cursor.expect_token(&Token::Comma)?;
    let value_type = parse_nested(cursor, depth + 1, spelling)?;
    expect_closing_angle(cursor)?;
    Ok(LogicalType::Map(Box::new(key), Box::new(value_type)))
}

fn fields(cursor: &mut Cursor<'_>, depth: usize, spelling: &mut TypeName) -> Result<LogicalType, Error> {
    let in_parentheses = cursor.consume_token(&Token::LParen);
    if !in_parentheses {
        cursor.expect_token(&Token::Lt)?;
    }
    let mut fields = Vec::new();
    loop {
        let name = cursor.expect_identifier("a field's name")?;
        if name.quoted {
            spelling.quoted_fields.push(name.text.clone());
        }
        fields.push((name.text, parse_nested(cursor, depth + 1, spelling)?));
        if !cursor.consume_token(&Token::Comma) {
            break;
        }
    }
    if in_parentheses {
        cursor.expect_token(&Token::RParen)?
    } else {
        expect_closing_angle(cursor)?
    }
    Ok(LogicalType::Struct(fields))
}
