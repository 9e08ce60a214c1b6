//! `WINDOW TUMBLING (...)` and `TABLE(TUMBLE(...))`.

use super::cursor::Cursor;
use super::nested::QueryParser;
use super::select::decimal_ms;
use super::{Error, Identifier, NamedShapes, TableKind, TableReference, WindowClause};
use leat_plan::{CivilUnit, Window};
use sqlparser::tokenizer::{Location, Token};

/// A duration in milliseconds or in months.
#[derive(Debug, Clone, Copy)]
struct Duration {
    ms: i64,
    /// The number of units, or 0 if it is not an integer. Months have no fixed length, so `ms` is 0
    /// for them.
    count: i64,
    unit: &'static str,
}

const TABLE_FUNCTIONS: [&str; 4] = ["TUMBLE", "HOP", "CUMULATE", "SESSION"];

const UNITS: [&str; 14] = [
    "MILLISECOND",
    "MILLISECONDS",
    "SECOND",
    "SECONDS",
    "MINUTE",
    "MINUTES",
    "HOUR",
    "HOURS",
    "DAY",
    "DAYS",
    "WEEK",
    "WEEKS",
    "MONTH",
    "MONTHS",
];

/// The milliseconds in a time unit, singular or plural; `None` if the unit has no fixed length.
pub(super) fn unit_ms(unit: &str) -> Option<i64> {
    Some(match unit.to_ascii_uppercase().trim_end_matches('S') {
        "MILLISECOND" => 1,
        "SECOND" => 1_000,
        "MINUTE" => 60_000,
        "HOUR" => 3_600_000,
        "DAY" => 86_400_000,
        "WEEK" => 7 * 86_400_000,
        _ => return None,
    })
}

/// Parses a positive duration such as `1 MINUTE` or `INTERVAL '1' MINUTE`.
fn duration(cursor: &mut Cursor<'_>) -> Result<Duration, Error> {
    cursor.consume(&["INTERVAL"]);
    let at = cursor.location();
    let text = cursor.expect_scalar("a duration, like 1 MINUTE")?;
    duration_of(&text, cursor.expect_one_of(&UNITS)?, at)
}

/// Parses `INTERVAL '10 minutes'`, if that is next.
fn quoted_duration(cursor: &mut Cursor<'_>) -> Option<Result<Duration, Error>> {
    let Token::SingleQuotedString(text) = cursor.peek_at(1).clone() else { return None };
    let (count, unit) = text.trim().split_once(' ').filter(|_| cursor.peek_keywords(&["INTERVAL"]))?;
    let unit = UNITS.into_iter().find(|it| it.eq_ignore_ascii_case(unit.trim()))?;
    cursor.next();
    let at = cursor.location();
    cursor.next();
    Some(duration_of(count, unit, at))
}

fn duration_of(text: &str, unit: &'static str, at: Location) -> Result<Duration, Error> {
    let count: Option<i64> = text.trim().parse().ok();
    let ms = match unit_ms(unit) {
        Some(ms_per_unit) => decimal_ms(text, ms_per_unit).filter(|ms| *ms > 0),
        None => count.filter(|count| *count > 0).map(|_| 0),
    };
    let ms = ms.ok_or_else(|| {
        Error::at(at, format!("'{text}' {unit} is not a valid duration")).expected("a number above 0")
    })?;
    Ok(Duration { ms, count: count.unwrap_or(0), unit })
}

/// Parses what follows `WINDOW`.
pub(super) fn clause(cursor: &mut Cursor<'_>) -> Result<WindowClause, Error> {
    let at = cursor.location();
    let kind = cursor.expect_one_of(&["TUMBLING", "HOPPING", "SESSION"])?;
    cursor.expect_token(&Token::LParen)?;
    let (mut size, mut advance, mut offset_ms, mut zone) = (None, None, 0, None);
    let (mut grace_ms, mut retention_ms) = (None, None);
    loop {
        if cursor.consume(&["SIZE"]) {
            size = Some(duration(cursor)?);
        } else if cursor.consume(&["ADVANCE", "BY"]) {
            advance = Some(duration(cursor)?);
        } else if cursor.consume(&["RETENTION"]) {
            retention_ms = Some(duration(cursor)?.ms);
        } else if cursor.consume(&["GRACE", "PERIOD"]) {
            grace_ms = Some(duration_or_zero_ms(cursor)?);
        } else if cursor.consume(&["OFFSET"]) {
            offset_ms = duration(cursor)?.ms;
        } else if cursor.consume(&["TIME", "ZONE"]) {
            zone = Some(cursor.expect_string("a time zone's name, like 'Europe/Oslo'")?);
        } else if kind == "SESSION" && size.is_none() {
            size = Some(duration(cursor)?);
        } else {
            return Err(cursor.unexpected("SIZE, ADVANCE BY, GRACE PERIOD, RETENTION, OFFSET or TIME ZONE"));
        }
        if !cursor.consume_token(&Token::Comma) {
            break;
        }
    }
    let Some(size) = size else { return Err(cursor.unexpected("SIZE and a duration, like 1 MINUTE")) };
    cursor.expect_token(&Token::RParen)?;
    let shape = match (kind, advance) {
        ("SESSION", _) => Window::Session { gap_ms: size.ms },
        ("HOPPING", None) => return Err(Error::at(at, "a hopping window needs ADVANCE BY")),
        ("TUMBLING", Some(_)) => return Err(Error::at(at, "a tumbling window has no ADVANCE BY").expected("HOPPING")),
        (_, advance) => fixed_size_window(at, size, advance.unwrap_or(size), offset_ms, zone)?,
    };
    Ok(WindowClause {
        shape,
        named_shapes: None,
        has_plain_arguments: false,
        descriptor: None,
        qualifier: None,
        partition_by: Vec::new(),
        grace_ms,
        retention_ms,
        at,
    })
}

/// Parses a duration that may be 0, such as the one after `GRACE PERIOD`.
pub(super) fn duration_or_zero_ms(cursor: &mut Cursor<'_>) -> Result<i64, Error> {
    if !matches!(cursor.peek(), Token::Number(text, _) if text == "0") {
        return Ok(duration(cursor)?.ms);
    }
    cursor.expect_integer("0")?;
    cursor.expect_one_of(&UNITS)?;
    Ok(0)
}

/// Like [`duration_or_zero_ms`], but refuses months.
pub(super) fn fixed_duration_ms(cursor: &mut Cursor<'_>) -> Result<i64, Error> {
    if ["MONTH", "MONTHS"].iter().any(|unit| super::cursor::is_word(cursor.peek_at(1), unit)) {
        return Err(Error::at(cursor.location(), "months differ in length").expected("DAYS"));
    }
    duration_or_zero_ms(cursor)
}

fn fixed_size_window(
    at: Location,
    size: Duration,
    advance: Duration,
    offset_ms: i64,
    zone: Option<String>,
) -> Result<Window, Error> {
    if let Some(zone) = zone {
        let unit = match size.unit.trim_end_matches('S') {
            "HOUR" => CivilUnit::Hour,
            "DAY" => CivilUnit::Day,
            "WEEK" => CivilUnit::Week,
            "MONTH" => CivilUnit::Month,
            _ => {
                return Err(Error::at(
                    at,
                    "the size of a window with a time zone must be in hours, days, weeks or months",
                ));
            }
        };
        leat_values::expr::time::zone(&zone).map_err(|error| Error::at(at, error.0))?;
        if advance.ms != size.ms || offset_ms != 0 || size.count < 1 {
            return Err(Error::at(at, "a window with a time zone must be tumbling and have no offset"));
        }
        return Ok(Window::Civil { unit, count: size.count, zone });
    }
    if size.ms == 0 || advance.ms == 0 {
        return Err(Error::at(at, "months differ in length").expected("TIME ZONE '...' together with SIZE"));
    }
    if advance.ms > size.ms {
        return Err(Error::at(at, "windows that advance by more than their size leave gaps"));
    }
    Ok(Window::Hopping { size_ms: size.ms, advance_ms: advance.ms, offset_ms })
}

/// Whether a window function is next, with or without `TABLE(...)` around it.
pub(super) fn is_table_function_next(cursor: &Cursor<'_>) -> bool {
    let is_call = |name: &&str| cursor.peek_keywords(&[name]) && *cursor.peek_at(1) == Token::LParen;
    TABLE_FUNCTIONS.iter().chain(&["TABLE"]).any(is_call)
}

/// Parses a window function in `FROM`.
pub(super) fn table_function(parser: &mut QueryParser, cursor: &mut Cursor<'_>) -> Result<TableKind, Error> {
    let is_wrapped = cursor.consume(&["TABLE"]) && cursor.consume_token(&Token::LParen);
    let at = cursor.location();
    let kind = cursor.expect_one_of(&TABLE_FUNCTIONS)?;
    cursor.expect_token(&Token::LParen)?;
    let mut fixed_names = vec![(argument_name(cursor)?, "DATA")];
    let mut has_plain_arguments = *cursor.peek() != Token::LParen && !cursor.consume(&["TABLE"]);
    let input = table_argument(parser, cursor)?;
    let mut partition_by = Vec::new();
    if cursor.consume(&["PARTITION", "BY"]) {
        let in_parentheses = cursor.consume_token(&Token::LParen);
        partition_by.push(cursor.expect_identifier("a column")?);
        while !(cursor.peek_descriptor()) && cursor.consume_token(&Token::Comma) {
            partition_by.push(cursor.expect_identifier("a column")?);
        }
        if in_parentheses {
            cursor.expect_token(&Token::RParen)?;
        }
    }
    cursor.expect_token(&Token::Comma)?;
    fixed_names.push((argument_name(cursor)?, "TIMECOL"));
    let is_plain = *cursor.peek_at(1) == Token::Comma;
    if !is_plain {
        cursor.expect_word("DESCRIPTOR")?;
        cursor.expect_token(&Token::LParen)?;
    }
    let descriptor = cursor.expect_identifier("the column of the event time")?;
    if !is_plain {
        cursor.expect_token(&Token::RParen)?;
    }
    has_plain_arguments |= is_plain;
    let (mut durations, mut names, mut zone) = (Vec::new(), Vec::new(), None);
    while cursor.consume_token(&Token::Comma) {
        let argument = argument_name(cursor)?;
        match cursor.peek() {
            Token::SingleQuotedString(name) => {
                cursor.next();
                zone = Some(name.clone());
                fixed_names.push((argument, "TIME_ZONE"));
            }
            _ => {
                let quoted = quoted_duration(cursor);
                has_plain_arguments |= quoted.is_some();
                durations.push(quoted.unwrap_or_else(|| duration(cursor))?);
                names.push(argument);
            }
        }
    }
    let end_location = cursor.location();
    cursor.expect_token(&Token::RParen)?;
    if is_wrapped {
        cursor.expect_token(&Token::RParen)?;
    }
    let shape_of = |durations: &[Duration]| function_shape(kind, durations, zone.clone(), at, end_location);
    let has_names = fixed_names.iter().map(|(name, _)| name).chain(&names).any(Option::is_some);
    let by_name = order_by_name(kind, &fixed_names, &names, &durations, at).and_then(|durations| shape_of(&durations));
    let by_position = shape_of(&durations);
    let shape =
        by_name.clone().or_else(|error| by_position.clone().map_err(|other| if has_names { error } else { other }))?;
    let has_misplaced_name = names.iter().enumerate().any(|(index, name)| {
        let is_named = |parameter: &&str| name.as_ref().is_some_and(|name| name.text.eq_ignore_ascii_case(parameter));
        duration_parameters(kind).iter().position(is_named).is_some_and(|position| position != index)
    });
    let named_shapes = has_names.then(|| Box::new(NamedShapes { by_name, by_position, has_misplaced_name }));
    let (descriptor, qualifier) = (Some(descriptor), None);
    let window = WindowClause {
        shape,
        named_shapes,
        has_plain_arguments,
        descriptor,
        qualifier,
        partition_by,
        grace_ms: None,
        retention_ms: None,
        at,
    };
    Ok(TableKind::Window(Box::new(input), Box::new(window)))
}

fn duration_parameters(kind: &str) -> &'static [&'static str] {
    match kind {
        "TUMBLE" => &["SIZE", "OFFSET"],
        "HOP" => &["SLIDE", "SIZE", "OFFSET"],
        "CUMULATE" => &["STEP", "SIZE", "OFFSET"],
        _ => &["GAP"],
    }
}

/// Puts the durations of a window function in the order of its parameters. `fixed_names` has the
/// names of the other arguments, each with the only one that it may have.
fn order_by_name(
    kind: &str,
    fixed_names: &[(Option<Identifier>, &str)],
    names: &[Option<Identifier>],
    durations: &[Duration],
    at: Location,
) -> Result<Vec<Duration>, Error> {
    let position = |name: &Identifier, parameters: &[&str]| {
        parameters.iter().position(|parameter| name.text.eq_ignore_ascii_case(parameter)).ok_or_else(|| {
            Error::at(name.at, format!("'{}' does not name this argument of {kind}", name.text))
                .expected(parameters.join(" or "))
        })
    };
    for (name, parameter) in fixed_names {
        name.as_ref().map(|name| position(name, &[*parameter])).transpose()?;
    }
    let parameters = duration_parameters(kind);
    let mut ordered = vec![None; parameters.len().max(durations.len())];
    for (index, (name, duration)) in names.iter().zip(durations).enumerate() {
        let index = name.as_ref().map_or(Ok(index), |name| position(name, parameters))?;
        if ordered[index].replace(*duration).is_some() {
            return Err(Error::at(at, format!("{kind} has the argument {} twice", parameters[index])));
        }
    }
    match parameters.iter().zip(&ordered).find(|(name, duration)| duration.is_none() && **name != "OFFSET") {
        Some((name, _)) => Err(Error::at(at, format!("{kind} needs the argument {name}"))),
        None => Ok(ordered.into_iter().flatten().collect()),
    }
}

/// The windows of a function whose durations are in the order of its parameters.
fn function_shape(
    kind: &str,
    durations: &[Duration],
    zone: Option<String>,
    at: Location,
    end_location: Location,
) -> Result<Window, Error> {
    let offset_ms_at = |at: usize| durations.get(at).map_or(0, |offset_ms_at| offset_ms_at.ms);
    Ok(match (kind, durations) {
        ("TUMBLE", [size] | [size, _]) => fixed_size_window(at, *size, *size, offset_ms_at(1), zone)?,
        ("HOP", [slide, size] | [slide, size, _]) => fixed_size_window(at, *size, *slide, offset_ms_at(2), zone)?,
        ("CUMULATE", [step, size] | [step, size, _]) if step.ms > 0 && size.ms % step.ms == 0 => {
            Window::Cumulate { size_ms: size.ms, step_ms: step.ms, offset_ms: offset_ms_at(2) }
        }
        ("CUMULATE", [_, _]) => return Err(Error::at(at, "the size of CUMULATE is not a multiple of its step")),
        ("SESSION", [gap]) if gap.ms > 0 => Window::Session { gap_ms: gap.ms },
        ("TUMBLE", _) => {
            return Err(Error::at(end_location, "invalid arguments").expected("a size and an optional offset"));
        }
        ("SESSION", _) => return Err(Error::at(end_location, "invalid arguments").expected("a gap")),
        ("HOP", _) => return Err(Error::at(end_location, "invalid arguments").expected("a slide and a size")),
        _ => return Err(Error::at(end_location, "invalid arguments").expected("a step and a size")),
    })
}

/// Parses the input of a window function: a name, or a query in parentheses.
fn table_argument(parser: &mut QueryParser, cursor: &mut Cursor<'_>) -> Result<TableReference, Error> {
    let at = cursor.location();
    let kind = match cursor.peek() {
        Token::LParen => TableKind::Subquery(parser.subquery(cursor)?),
        _ => TableKind::Named(cursor.expect_relation_name("a table's name")?, parser.take_hints(|after| after == at)),
    };
    Ok(TableReference { kind, alias: None, columns: Vec::new(), at })
}

/// Parses `NAME =>` in front of an argument.
fn argument_name(cursor: &mut Cursor<'_>) -> Result<Option<Identifier>, Error> {
    if !matches!(cursor.peek(), Token::Word(_)) || *cursor.peek_at(1) != Token::RArrow {
        return Ok(None);
    }
    let name = cursor.expect_identifier("the name of an argument")?;
    cursor.next();
    Ok(Some(name))
}

impl Cursor<'_> {
    /// Whether `, DESCRIPTOR` or `, NAME => DESCRIPTOR` is next.
    fn peek_descriptor(&self) -> bool {
        super::cursor::is_word(self.peek_at(1), "DESCRIPTOR") || *self.peek_at(2) == Token::RArrow
    }
}
