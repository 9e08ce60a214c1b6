//! The SQL text of a logical type, as record headers and result metadata have it. The planner parses
//! statements, in which types have further spellings.

use std::fmt;
use std::str::FromStr;

use super::LogicalType;
use crate::decimal::DIGITS_MAX;
use crate::expr::shorten;

/// The deepest nesting that is parsed.
const DEPTH_MAX: usize = 64;

/// The first name of a type is displayed.
const NAMES: [(&str, LogicalType); 31] = [
    ("BOOLEAN", LogicalType::Boolean),
    ("TINYINT", LogicalType::TinyInt),
    ("SMALLINT", LogicalType::SmallInt),
    ("INTEGER", LogicalType::Integer),
    ("INT", LogicalType::Integer),
    ("BIGINT", LogicalType::BigInt),
    ("TINYINT UNSIGNED", LogicalType::UnsignedTinyInt),
    ("SMALLINT UNSIGNED", LogicalType::UnsignedSmallInt),
    ("INTEGER UNSIGNED", LogicalType::UnsignedInteger),
    ("INT UNSIGNED", LogicalType::UnsignedInteger),
    ("BIGINT UNSIGNED", LogicalType::UnsignedBigInt),
    ("FLOAT", LogicalType::Float),
    ("REAL", LogicalType::Float),
    ("DOUBLE", LogicalType::Double),
    ("STRING", LogicalType::String),
    ("VARCHAR", LogicalType::String),
    ("UUID", LogicalType::Uuid),
    ("JSON", LogicalType::Json),
    ("BYTES", LogicalType::Bytes),
    ("TIMESTAMP", LogicalType::Timestamp),
    ("TIMESTAMP WITH TIME ZONE", LogicalType::Timestamp),
    ("TIMESTAMP(6)", LogicalType::TimestampMicros),
    ("TIMESTAMP(6) WITH TIME ZONE", LogicalType::TimestampMicros),
    ("TIMESTAMP WITHOUT TIME ZONE", LogicalType::LocalTimestamp),
    ("TIMESTAMP(6) WITHOUT TIME ZONE", LogicalType::LocalTimestampMicros),
    ("DATE", LogicalType::Date),
    ("TIME", LogicalType::Time),
    ("TIME(6)", LogicalType::TimeMicros),
    ("INTERVAL", LogicalType::Interval),
    ("INTERVAL(6)", LogicalType::IntervalMicros),
    ("NULL", LogicalType::Null),
];

impl fmt::Display for LogicalType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Decimal(..) => return write!(f, "{}", self.data_type()),
            Self::Postgres(..) => return fmt::Display::fmt(&self.for_column(), f),
            Self::Binary(length) => return write!(f, "BINARY({length})"),
            Self::Array(item) => {
                f.write_str("ARRAY<")?;
                fmt::Display::fmt(item, f)?;
            }
            Self::Map(key, value) => {
                write!(f, "MAP<{key}, ")?;
                fmt::Display::fmt(value, f)?;
            }
            Self::Struct(fields) => {
                f.write_str("STRUCT<")?;
                for (position, (name, field)) in fields.iter().enumerate() {
                    let is_word = name.starts_with(|char: char| !char.is_numeric()) && name.chars().all(is_in_word);
                    let quote = if is_word && !f.alternate() { "" } else { "`" };
                    write!(f, "{}{quote}{}{quote} ", if position > 0 { ", " } else { "" }, name.replace('`', "``"))?;
                    fmt::Display::fmt(field, f)?;
                }
            }
            Self::Timestamp | Self::LocalTimestamp | Self::Time if f.precision().is_some() => {
                let zone = if *self == Self::LocalTimestamp { " WITHOUT TIME ZONE" } else { "" };
                return write!(f, "{}(3){zone}", self.data_type());
            }
            scalar => return f.write_str(NAMES.iter().find(|row| row.1 == *scalar).map_or("", |row| row.0)),
        }
        f.write_str(">")
    }
}

/// A string is not the name of a type.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("'{0}' is not a type")]
pub struct ParseTypeError(String);

impl FromStr for LogicalType {
    type Err = ParseTypeError;

    fn from_str(text: &str) -> Result<LogicalType, ParseTypeError> {
        let mut parser = Parser { rest: text };
        let parsed = parser.logical_type(0).filter(|_| parser.rest.trim().is_empty());
        parsed.ok_or_else(|| ParseTypeError(shorten(text)))
    }
}

fn is_in_word(char: char) -> bool {
    char.is_alphanumeric() || char == '_'
}

struct Parser<'a> {
    rest: &'a str,
}

impl<'a> Parser<'a> {
    fn logical_type(&mut self, depth: usize) -> Option<LogicalType> {
        if depth > DEPTH_MAX {
            return None;
        }
        let start = self.rest;
        let name = self.word().to_ascii_uppercase();
        let (parsed, end) = match name.as_str() {
            "DECIMAL" => {
                let precision: u8 = self.after('(')?.word().parse().ok()?;
                let scale: u8 = self.after(',').map_or(Ok(0), |parser| parser.word().parse()).ok()?;
                let is_valid = (1..=DIGITS_MAX).contains(&precision) && scale <= precision;
                (is_valid.then_some(LogicalType::Decimal(precision, scale))?, ')')
            }
            "BINARY" => (LogicalType::Binary(self.after('(')?.word().parse().ok()?), ')'),
            "ARRAY" => (LogicalType::Array(Box::new(self.after('<')?.logical_type(depth + 1)?)), '>'),
            "MAP" => {
                let key = self.after('<')?.logical_type(depth + 1)?;
                (LogicalType::Map(Box::new(key), Box::new(self.after(',')?.logical_type(depth + 1)?)), '>')
            }
            "STRUCT" => (LogicalType::Struct(self.after('<')?.fields(depth + 1)?), '>'),
            _ => {
                let (name, rest) = start.split_at(start.find([',', '>']).unwrap_or(start.len()));
                self.rest = rest;
                let name = name.split_whitespace().collect::<Vec<_>>().join(" ").replace("(3)", "");
                return NAMES.iter().find(|row| row.0.eq_ignore_ascii_case(&name)).map(|row| row.1.clone());
            }
        };
        self.after(end).map(|_| parsed)
    }

    fn fields(&mut self, depth: usize) -> Option<Vec<(String, LogicalType)>> {
        let mut fields = Vec::new();
        while !self.rest.trim_start().starts_with('>') {
            if !fields.is_empty() {
                self.after(',')?;
            }
            fields.push((self.name()?, self.logical_type(depth)?));
        }
        Some(fields)
    }

    fn name(&mut self) -> Option<String> {
        if self.after('`').is_none() {
            return Some(self.word().to_owned()).filter(|word| !word.is_empty());
        }
        let mut name = String::new();
        loop {
            let (part, rest) = self.rest.split_once('`')?;
            name.push_str(part);
            self.rest = rest;
            let Some(rest) = rest.strip_prefix('`') else { return Some(name) };
            name.push('`');
            self.rest = rest;
        }
    }

    fn word(&mut self) -> &'a str {
        let text = self.rest.trim_start();
        let (word, rest) = text.split_at(text.find(|char| !is_in_word(char)).unwrap_or(text.len()));
        self.rest = rest;
        word
    }

    /// Consumes `symbol`, if it is next.
    fn after(&mut self, symbol: char) -> Option<&mut Self> {
        self.rest = self.rest.trim_start().strip_prefix(symbol)?;
        Some(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_type_parses_from_its_text() {
        for scalar in NAMES.into_iter().map(|row| row.1).chain([LogicalType::Decimal(38, 9), LogicalType::Binary(16)]) {
            let map = LogicalType::Map(Box::new(scalar.clone()), Box::new(LogicalType::Array(Box::new(scalar))));
            let fields = ["a", "", "`a`, b>", "1", "größe"].map(|name| (name.to_owned(), map.clone()));
            let row = LogicalType::Struct(fields.into());
            assert_eq!(format!("{row}").parse(), Ok(row.clone()));
            assert_eq!(format!("{row:#}").parse(), Ok(row));
        }
    }

    #[test]
    fn invalid_text_is_an_error() {
        let deep = "ARRAY<".repeat(100_000);
        for text in ["", "INT>", "DECIMAL(39, 0)", "DECIMAL(2, 3)", "STRUCT<`a INT>", "STRUCT<a INT", &deep] {
            assert!(text.parse::<LogicalType>().is_err());
        }
    }
}
