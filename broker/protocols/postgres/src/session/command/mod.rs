//! Parses the commands that concern a session. Any other statement is left to the planner.

mod copy;
mod lexer;
mod settings;
mod terms;

use std::ops::Range;

use leat_values::SqlState;

use self::lexer::{Lexer, TokenKind};
pub(super) use self::lexer::{split, without_nested_comments};
pub(super) use self::terms::check_name;
use super::copy::CopyOptions;
use super::error::{Error, Result};

/// The name and value of a parameter. Without a value, the parameter is reset.
pub(super) type Assignment = (String, Option<String>);

#[derive(Debug)]
pub(super) enum Command {
    Empty,
    Sql(Sql),
    /// Has nothing to act on, like `UNLISTEN`.
    NoEffect {
        tag: &'static str,
    },
    Begin {
        modes: Vec<Assignment>,
        tag: &'static str,
    },
    End {
        commits: bool,
        chains: bool,
    },
    Savepoint(String),
    Release(String),
    RollbackTo(String),
    Set {
        assignments: Vec<Assignment>,
        is_local: bool,
        tag: &'static str,
    },
    ResetAll,
    DiscardAll,
    /// Here and below, no name means `ALL`.
    Show(Option<String>),
    Deallocate(Option<String>),
    Close(Option<String>),
    /// `types` is a query whose columns have the declared types of the parameters.
    Prepare {
        name: String,
        types: Option<Sql>,
        body: Sql,
    },
    /// `arguments` is a query whose row has their values.
    Execute {
        name: String,
        arguments: Option<Sql>,
    },
    Declare {
        name: String,
        is_binary: bool,
        is_held: bool,
        query: Sql,
    },
    Fetch {
        name: String,
        direction: Direction,
        is_move: bool,
    },
    Copy {
        query: Sql,
        options: Box<CopyOptions>,
    },
    /// The relation and its columns are as written. Without columns, the rows have all.
    CopyFrom {
        relation: String,
        columns: Vec<String>,
        options: Box<CopyOptions>,
    },
}

/// A statement for the planner.
#[derive(Debug, Clone)]
pub(super) enum Sql {
    /// A range of the client's text.
    Written(Range<usize>),
    Derived(String),
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Direction {
    /// That many rows; backward if negative.
    Forward(i64),
    Absolute(i64),
    Relative(i64),
}

impl Command {
    /// Parses one of the ranges that [`split`] returns.
    pub(super) fn parse(text: &str, range: Range<usize>) -> Result<Command> {
        let mut lexer = Lexer { text: &text[..range.end], position: range.start };
        match command(&mut lexer)? {
            None => Ok(Command::Sql(Sql::Written(range))),
            Some(_) if lexer.peek().is_some() => Err(lexer.unexpected("the end of the statement")),
            Some(command) => Ok(command),
        }
    }
}

/// The first words of statements that only PostgreSQL has, and what to use instead.
const UNSUPPORTED_STATEMENTS: [(&[&str], &str); 5] = [
    (&["LISTEN", "NOTIFY"], "Insert into a stream, and follow it with a cursor for SELECT ... EMIT CHANGES."),
    (&["GRANT", "REVOKE"], "Manage permissions with `leat acl`."),
    (
        &["CREATE USER", "ALTER USER", "DROP USER", "CREATE ROLE", "ALTER ROLE", "DROP ROLE"],
        "Manage users and passwords with `leat user`.",
    ),
    (
        &["CREATE DATABASE", "DROP DATABASE", "CREATE SCHEMA", "DROP SCHEMA"],
        "All relations are in the schema public, under any database name.",
    ),
    (&["VACUUM", "ANALYZE", "REINDEX"], "Omit it: the brokers maintain their topics in the background."),
];

fn command(lexer: &mut Lexer<'_>) -> Result<Option<Command>> {
    for (statements, hint) in UNSUPPORTED_STATEMENTS {
        if let Some(statement) = lexer.consume_any(statements) {
            return Err(unsupported(statement, hint));
        }
    }
    let is_statement_set = lexer.starts_statement_set();
    let Some(first) = lexer.next().filter(|token| token.kind == TokenKind::Word && !is_statement_set) else {
        return Ok(None);
    };
    Ok(Some(match first.text.to_ascii_uppercase().as_str() {
        "BEGIN" => {
            lexer.consume_any(&["WORK", "TRANSACTION"]);
            Command::Begin { modes: settings::transaction_modes(lexer, "")?, tag: "BEGIN" }
        }
        "START" => {
            lexer.expect("TRANSACTION")?;
            Command::Begin { modes: settings::transaction_modes(lexer, "")?, tag: "START TRANSACTION" }
        }
        "COMMIT" | "END" => end(lexer, true)?,
        "ROLLBACK" | "ABORT" => end(lexer, false)?,
        // The savepoint of a pipeline has a second name.
        "SAVEPOINT" if lexer.clone().nth(1).is_none() => Command::Savepoint(lexer.name()?),
        "RELEASE" => {
            lexer.consume_before_name("SAVEPOINT");
            Command::Release(lexer.name()?)
        }
        "SET" => settings::set(lexer)?,
        "RESET" => settings::reset(lexer)?,
        "SHOW" => return Ok(settings::show(lexer)),
        "DISCARD" => match lexer.expect_any(&["ALL", "PLANS", "SEQUENCES", "TEMP", "TEMPORARY"])? {
            "ALL" => Command::DiscardAll,
            "PLANS" => Command::NoEffect { tag: "DISCARD PLANS" },
            "SEQUENCES" => Command::NoEffect { tag: "DISCARD SEQUENCES" },
            _ => Command::NoEffect { tag: "DISCARD TEMP" },
        },
        "PREPARE" => prepare(lexer)?,
        "EXECUTE" => {
            let name = lexer.name()?;
            let arguments = if lexer.consume("(") { Some(select_list(lexer, "")?) } else { None };
            Command::Execute { name, arguments }
        }
        "DEALLOCATE" => {
            lexer.consume_before_name("PREPARE");
            Command::Deallocate(lexer.name_or_all()?)
        }
        "DECLARE" => declare(lexer)?,
        word @ ("FETCH" | "MOVE") => {
            let direction = direction(lexer)?;
            lexer.consume_any(&["FROM", "IN"]);
            Command::Fetch { name: lexer.name()?, direction, is_move: word == "MOVE" }
        }
        "CLOSE" => Command::Close(lexer.name_or_all()?),
        "COPY" => copy::parse(lexer)?,
        "UNLISTEN" => {
            if !lexer.consume("*") {
                lexer.name()?;
            }
            Command::NoEffect { tag: "UNLISTEN" }
        }
        _ => return Ok(None),
    }))
}

fn unsupported(feature: &str, hint: &str) -> Error {
    Error::new(SqlState::FEATURE_NOT_SUPPORTED, format!("{feature} is not supported")).with_hint(hint)
}

fn end(lexer: &mut Lexer<'_>, commits: bool) -> Result<Command> {
    if lexer.is_next("PREPARED") {
        return Err(unsupported("two-phase commit", "Use COMMIT or ROLLBACK."));
    }
    lexer.consume_any(&["WORK", "TRANSACTION"]);
    if !commits && lexer.consume("TO") {
        lexer.consume_before_name("SAVEPOINT");
        return lexer.name().map(Command::RollbackTo);
    }
    Ok(Command::End { commits, chains: lexer.consume_any(&["AND CHAIN", "AND NO CHAIN"]) == Some("AND CHAIN") })
}

/// Turns the rest of a list in parentheses into a query, with a prefix before each item.
fn select_list(lexer: &mut Lexer<'_>, prefix: &str) -> Result<Sql> {
    let text = lexer.text;
    let items = lexer.list(",", |lexer| Ok(format!("{prefix}{}", &text[lexer.skip_to(&[",", ")"])?])))?;
    lexer.expect(")")?;
    Ok(Sql::Derived(format!("SELECT {}", items.join(","))))
}

fn rest(lexer: &mut Lexer<'_>) -> Result<Sql> {
    let start = lexer.peek().ok_or_else(|| lexer.unexpected("a statement"))?.start;
    lexer.position = lexer.text.len();
    Ok(Sql::Written(start..lexer.position))
}

fn prepare(lexer: &mut Lexer<'_>) -> Result<Command> {
    let name = lexer.name()?;
    if name == "transaction" && lexer.is_next_kind(TokenKind::String) {
        return Err(unsupported("two-phase commit", "Use COMMIT."));
    }
    let types = if lexer.consume("(") { Some(select_list(lexer, "NULL::")?) } else { None };
    lexer.expect("AS")?;
    Ok(Command::Prepare { name, types, body: rest(lexer)? })
}

fn declare(lexer: &mut Lexer<'_>) -> Result<Command> {
    let (name, mut is_binary) = (lexer.name()?, false);
    while let Some(option) = lexer.consume_any(&["BINARY", "ASENSITIVE", "INSENSITIVE", "NO SCROLL", "SCROLL"]) {
        if option == "SCROLL" {
            return Err(unsupported("SCROLL", "A cursor only moves forward. Declare it without SCROLL."));
        }
        is_binary |= option == "BINARY";
    }
    lexer.expect("CURSOR")?;
    let is_held = lexer.consume_any(&["WITH HOLD", "WITHOUT HOLD"]) == Some("WITH HOLD");
    lexer.expect("FOR")?;
    Ok(Command::Declare { name, is_binary, is_held, query: rest(lexer)? })
}

fn direction(lexer: &mut Lexer<'_>) -> Result<Direction> {
    let count = |lexer: &mut Lexer<'_>| match lexer.is_number_next() {
        true => lexer.integer(),
        false => Ok(if lexer.consume("ALL") { i64::MAX } else { 1 }),
    };
    let words = ["NEXT", "PRIOR", "FIRST", "LAST", "ABSOLUTE", "RELATIVE", "BACKWARD", "FORWARD"];
    Ok(match words.into_iter().find(|word| lexer.consume_before_name(word)) {
        Some("NEXT") => Direction::Forward(1),
        Some("PRIOR") => Direction::Forward(-1),
        Some("FIRST") => Direction::Absolute(1),
        Some("LAST") => Direction::Absolute(-1),
        Some("ABSOLUTE") => Direction::Absolute(lexer.integer()?),
        Some("RELATIVE") => Direction::Relative(lexer.integer()?),
        Some("BACKWARD") => Direction::Forward(count(lexer)?.saturating_neg()),
        _ => Direction::Forward(count(lexer)?),
    })
}
