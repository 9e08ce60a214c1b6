//! Parses `COPY`, with options in parentheses or in the older form without them.

use std::collections::BTreeMap;

use leat_values::SqlState;

use super::lexer::Lexer;
use super::{Command, Sql, unsupported};
use crate::session::copy::{CopyFormat, CopyOptions};
use crate::session::error::{Error, Result};
use crate::session::parameters::{is_utf8, parse_boolean};

const OPTIONS: [&str; 8] = ["FORMAT", "DELIMITER", "NULL", "HEADER", "QUOTE", "ESCAPE", "FORCE_QUOTE", "ENCODING"];

/// The values of each option. Only `FORCE_QUOTE` has other than one: its columns, or none for all.
type Options = BTreeMap<&'static str, Vec<String>>;

pub(super) fn parse(lexer: &mut Lexer<'_>) -> Result<Command> {
    if lexer.consume("(") {
        let query = Sql::Written(lexer.skip_to(&[")"])?);
        lexer.expect(")")?;
        return copy_to(lexer, query);
    }
    let (relation, mut columns) = (written(lexer, |lexer| lexer.list(".", Lexer::name).map(drop))?, Vec::new());
    if lexer.consume("(") {
        columns = lexer.list(",", |lexer| written(lexer, |lexer| lexer.name().map(drop)))?;
        lexer.expect(")")?;
    }
    if !lexer.consume("FROM") {
        let columns = if columns.is_empty() { "*".to_owned() } else { columns.join(",") };
        return copy_to(lexer, Sql::Derived(format!("SELECT {columns} FROM {relation}")));
    }
    if !lexer.consume("STDIN") {
        return Err(unsupported(
            "COPY from a file or program of the broker",
            "Use COPY ... FROM STDIN, or \\copy in psql.",
        ));
    }
    let options = options(lexer)?;
    if options.quoted_columns.is_some() {
        return Err(unsupported("FORCE_QUOTE in COPY FROM", "Leave it out."));
    }
    Ok(Command::CopyFrom { relation, columns, options })
}

/// The text that `skip` advances past.
fn written(lexer: &mut Lexer<'_>, skip: impl FnOnce(&mut Lexer<'_>) -> Result<()>) -> Result<String> {
    let start = lexer.position;
    skip(lexer).map(|()| lexer.text[start..lexer.position].to_owned())
}

fn copy_to(lexer: &mut Lexer<'_>, query: Sql) -> Result<Command> {
    lexer.expect("TO")?;
    if !lexer.consume("STDOUT") {
        return Err(unsupported(
            "COPY to a file or program of the broker",
            "Use COPY ... TO STDOUT, or \\copy in psql.",
        ));
    }
    Ok(Command::Copy { query, options: options(lexer)? })
}

fn options(lexer: &mut Lexer<'_>) -> Result<Box<CopyOptions>> {
    lexer.consume("WITH");
    let mut options = Options::new();
    let mut add = |(name, values): (&'static str, Vec<String>)| match options.insert(name, values) {
        None => Ok(()),
        Some(_) => Err(Error::new(SqlState::SYNTAX_ERROR, format!("the option {name} is given twice"))),
    };
    if lexer.consume("(") {
        lexer.list(",", |lexer| add(option(lexer)?))?;
        lexer.expect(")")?;
    } else {
        while lexer.peek().is_some() {
            add(older_option(lexer)?)?;
        }
    }
    validate(&options).map(Box::new)
}

fn option(lexer: &mut Lexer<'_>) -> Result<(&'static str, Vec<String>)> {
    let name = lexer.expect_any(&OPTIONS)?;
    let values = match name {
        "HEADER" if lexer.is_next(",") || lexer.is_next(")") => vec!["on".to_owned()],
        "FORCE_QUOTE" if lexer.consume("*") => Vec::new(),
        "FORCE_QUOTE" => {
            lexer.expect("(")?;
            let columns = lexer.list(",", Lexer::value)?;
            lexer.expect(")")?;
            columns
        }
        _ => vec![lexer.value()?],
    };
    Ok((name, values))
}

fn older_option(lexer: &mut Lexer<'_>) -> Result<(&'static str, Vec<String>)> {
    let names = ["BINARY", "CSV", "HEADER", "FORCE QUOTE", "DELIMITER", "NULL", "QUOTE", "ESCAPE", "ENCODING"];
    Ok(match lexer.expect_any(&names)? {
        format @ ("BINARY" | "CSV") => ("FORMAT", vec![format.to_owned()]),
        "HEADER" => ("HEADER", vec!["on".to_owned()]),
        "FORCE QUOTE" => ("FORCE_QUOTE", if lexer.consume("*") { Vec::new() } else { lexer.list(",", Lexer::name)? }),
        name => {
            lexer.consume("AS");
            (name, vec![lexer.string()?])
        }
    })
}

/// Rejects the options with which a reader could not tell the values apart.
fn validate(options: &Options) -> Result<CopyOptions> {
    let invalid = |message: &str| Error::new(SqlState::INVALID_PARAMETER_VALUE, message);
    let get = |name: &str| options.get(name).and_then(|values| values.first()).map(String::as_str);
    let byte = |name: &str, default: u8| match get(name).map(str::as_bytes) {
        None => Ok(default),
        Some([b'\r' | b'\n']) => Err(invalid(&format!("the {name} of COPY cannot be a line break"))),
        Some([byte]) => Ok(*byte),
        Some(_) => Err(unsupported(&format!("this {name}"), "Use a single ASCII character.")),
    };
    let (format, delimiter, null, excluded) = match get("FORMAT").unwrap_or("text").to_ascii_lowercase().as_str() {
        "text" => (CopyFormat::Text, b'\t', "\\N", &OPTIONS[4..7]),
        "csv" => (CopyFormat::Csv, b',', "", &OPTIONS[..0]),
        "binary" => (CopyFormat::Binary, b'\t', "", &OPTIONS[1..7]),
        _ => return Err(invalid("the FORMAT of COPY must be text, csv or binary")),
    };
    if let Some(name) = excluded.iter().find(|name| options.contains_key(**name)) {
        return Err(unsupported(&format!("{name} in this format"), "Use FORMAT csv."));
    }
    if !get("ENCODING").is_none_or(is_utf8) {
        return Err(unsupported("this ENCODING", "Use UTF8."));
    }
    let (delimiter, quote, null) = (byte("DELIMITER", delimiter)?, byte("QUOTE", b'"')?, get("NULL").unwrap_or(null));
    let is_csv = format == CopyFormat::Csv;
    let is_reserved =
        if is_csv { delimiter == quote } else { matches!(delimiter, b'\\' | b'.' | b'a'..=b'z' | b'0'..=b'9') };
    if is_reserved {
        return Err(invalid(&format!("the DELIMITER of COPY cannot be {}", char::from(delimiter))));
    }
    if null.len() > 256
        || null.bytes().any(|byte| [b'\r', b'\n', delimiter].contains(&byte) || (is_csv && byte == quote))
    {
        return Err(invalid("the NULL of COPY must have at most 256 bytes, and no line break, delimiter or quote"));
    }
    Ok(CopyOptions {
        format,
        delimiter,
        null: null.to_owned(),
        has_header: get("HEADER")
            .map_or(Some(false), parse_boolean)
            .ok_or_else(|| invalid("HEADER must be true or false"))?,
        quote,
        escape: byte("ESCAPE", quote)?,
        quoted_columns: options.get("FORCE_QUOTE").cloned(),
    })
}
