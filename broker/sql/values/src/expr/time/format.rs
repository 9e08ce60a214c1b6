//! Date-time patterns, as in Java's `DateTimeFormatter`.

use super::{DAY_MS, parse_date, parse_time, zone};
use crate::SqlState;
use crate::expr::EvalError;
use jiff::Timestamp;
use jiff::civil::{Date, DateTime, Time};
use jiff::tz::{Offset, TimeZone, TimeZoneDatabase};
use serde::{Deserialize, Serialize};

/// The default pattern.
const DEFAULT_PATTERN: &str = "yyyy-MM-dd HH:mm:ss";

/// Maximum nesting depth of `[...]`.
const DEPTH_MAX: usize = 8;

/// The supported pattern letters.
const PATTERN_LETTERS: &str = "yuYwMLdDHhkKmsSnAQqaEzZXxV";

pub(super) const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];
pub(super) const WEEKDAYS: [&str; 7] = ["Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday"];

/// A pattern like `yyyy-MM-dd HH:mm:ss[.SSS]`, in a time zone.
#[derive(Debug, Clone, PartialEq)]
pub struct Format {
    items: Vec<Item>,
    zone: TimeZone,
    pattern: String,
    /// Whether version 1 of the SQL semantics applies: `z` is an offset rather than a zone name,
    /// and literal text is case-sensitive.
    is_v1: bool,
}

/// The stored form of a [`Format`].
#[derive(Debug, Serialize, Deserialize)]
pub(in crate::expr) struct StoredFormat {
    pattern: String,
    zone: StoredZone,
    is_v1: bool,
}

#[derive(Debug, Serialize, Deserialize)]
enum StoredZone {
    /// A name in the IANA database.
    Name(String),
    OffsetSeconds(i32),
}

impl StoredFormat {
    pub(in crate::expr) fn new(format: &Format) -> StoredFormat {
        let zone = match format.zone.iana_name() {
            Some(name) => StoredZone::Name(name.to_owned()),
            None => StoredZone::OffsetSeconds(format.zone.to_offset(Timestamp::UNIX_EPOCH).seconds()),
        };
        StoredFormat { pattern: format.pattern.clone(), zone, is_v1: format.is_v1 }
    }

    pub(in crate::expr) fn compile(&self) -> Result<Format, EvalError> {
        let zone = match &self.zone {
            StoredZone::Name(name) if name == "UTC" => Ok(TimeZone::UTC),
            StoredZone::Name(name) => TimeZoneDatabase::bundled().get(name),
            StoredZone::OffsetSeconds(seconds) => Offset::from_seconds(*seconds).map(TimeZone::fixed),
        };
        let zone = zone.map_err(|error| EvalError::new(error.to_string()))?;
        Ok(Format { is_v1: self.is_v1, ..Format::new(&self.pattern, zone)? })
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Item {
    Text(String),
    /// A pattern letter and its repeat count.
    Field(char, usize),
    /// A section that is optional when parsing.
    Optional(Vec<Item>),
}

/// The fields parsed from a time string.
#[derive(Debug, Clone, Default)]
struct ParsedFields {
    year: Option<i64>,
    month: Option<i64>,
    day: Option<i64>,
    day_of_year: Option<i64>,
    hour: i64,
    minute: i64,
    second: i64,
    nanos: i64,
    millis_of_day: Option<i64>,
    is_pm: Option<bool>,
    zone: Option<TimeZone>,
    /// See [`Format::is_v1`].
    is_v1: bool,
}

impl Format {
    /// Compiles a pattern with these letters of Java's `DateTimeFormatter`:
    /// `y u M L d D H h k K m s S n A Q q a E z Z X x V`, quoted literals, and `[...]` around
    /// optional sections. The week `w` and its year `Y` are only formatted.
    ///
    /// # Errors
    /// Fails on an unknown pattern letter, and on `Y` without `w`, which is nearly always meant to be `y`.
    pub fn new(pattern: &str, zone: TimeZone) -> Result<Format, EvalError> {
        let mut characters = pattern.chars().peekable();
        let items = parse_items(&mut characters, pattern, 0)?;
        if has_field(&items, 'Y') && !has_field(&items, 'w') {
            return Err(EvalError::new(format!("unknown character 'Y' in the time pattern '{pattern}'")));
        }
        Ok(Format { items, zone, pattern: pattern.to_owned(), is_v1: false })
    }

    /// Compiles a pattern for a named time zone, with defaults for both. `is_v1` selects semantics
    /// version 1.
    pub fn with_zone_name(pattern: Option<&str>, name: Option<&str>, is_v1: bool) -> Result<Format, EvalError> {
        let format = Format::new(pattern.unwrap_or(DEFAULT_PATTERN), zone(name.unwrap_or("UTC"))?)?;
        Ok(Format { is_v1, ..format })
    }

    /// Formats a time given in milliseconds since 1970.
    ///
    /// # Errors
    /// Fails if the time is not between the years -9999 and 9999.
    pub fn write(&self, ms: i64) -> Result<String, EvalError> {
        let time = Timestamp::from_millisecond(ms).map_err(|_| {
            EvalError::of(SqlState::DATETIME_FIELD_OVERFLOW, format!("{ms} is not within the years -9999 to 9999"))
        })?;
        Ok(self.write_instant(time))
    }

    /// Like [`Format::write`], for microseconds.
    pub(in crate::expr) fn write_micros(&self, micros: i64) -> Result<String, EvalError> {
        let time = Timestamp::from_microsecond(micros).map_err(|_| {
            EvalError::of(SqlState::DATETIME_FIELD_OVERFLOW, "the time is not within the years -9999 to 9999")
        })?;
        Ok(self.write_instant(time))
    }

    /// Whether the pattern has the number of a week.
    pub fn has_week(&self) -> bool {
        has_field(&self.items, 'w')
    }

    /// The most digits of a second that the pattern has.
    pub fn fraction_digits(&self) -> usize {
        fraction_digits(&self.items)
    }

    fn write_instant(&self, time: Timestamp) -> String {
        let offset = self.zone.to_offset_info(time);
        let seconds = i64::from(offset.offset().seconds());
        let name = Some(offset.abbreviation()).filter(|name| !self.is_v1 && name.starts_with(char::is_alphabetic));
        // Most results are exactly as long as their pattern.
        let mut out = String::with_capacity(self.pattern.len());
        write_items(&mut out, &self.items, offset.offset().to_datetime(time), seconds, name);
        out
    }

    /// [`Format::write`] has one result for all times between two multiples of this interval.
    pub(in crate::expr) fn resolution_ms(&self) -> i64 {
        // Offsets and their changes are in whole seconds.
        resolution_ms(&self.items).min(if self.zone == TimeZone::UTC { DAY_MS } else { 1_000 })
    }

    /// Parses a string to milliseconds since 1970.
    ///
    /// # Errors
    /// Fails if the string does not match the pattern, or if there is no such time.
    pub fn read(&self, text: &str) -> Result<i64, EvalError> {
        self.read_start(text).filter(|(_, rest)| rest.is_empty()).map(|(ms, _)| ms).ok_or_else(|| self.mismatch(text))
    }

    /// Like [`Format::read`], in microseconds.
    pub(in crate::expr) fn read_micros(&self, text: &str) -> Result<i64, EvalError> {
        let mut parts = ParsedFields::default();
        let is_complete = read_items(&mut parts, &self.items, text) == Some("");
        let micros = std::mem::take(&mut parts.nanos) / 1_000;
        let ms = parts.to_epoch_ms(&self.zone).filter(|_| is_complete);
        ms.and_then(|ms| super::join_micros(ms, micros)).ok_or_else(|| self.mismatch(text))
    }

    fn mismatch(&self, text: &str) -> EvalError {
        EvalError::of(
            SqlState::INVALID_DATETIME_FORMAT,
            format!("'{}' does not match '{}'", crate::expr::shorten(text), self.pattern),
        )
    }

    /// Like [`Format::read`], but ignores what follows the last field, as Java's `SimpleDateFormat`
    /// does.
    pub(in crate::expr) fn read_prefix(&self, text: &str) -> Option<i64> {
        let (ms, rest) = self.read_start(text)?;
        // Only a fraction can lose digits without changing its meaning.
        let ends_with_fraction = matches!(self.items.last(), Some(Item::Field('S', _)));
        (ends_with_fraction || !rest.starts_with(|char: char| char.is_ascii_digit())).then_some(ms)
    }

    /// Parses `yyyy-MM-dd[ HH:mm[:ss[.S...]]]` in this format's time zone, whatever its pattern.
    pub(in crate::expr) fn read_sql(&self, text: &str) -> Option<i64> {
        let (date, time) = text.split_once(' ').unwrap_or((text, "00:00"));
        let local = Timestamp::from_millisecond(parse_date(date)? * DAY_MS + parse_time(time)?).ok()?;
        Some(self.zone.to_timestamp(Offset::UTC.to_datetime(local)).ok()?.as_millisecond())
    }

    /// The time at the start of a string, and the rest.
    fn read_start<'a>(&self, text: &'a str) -> Option<(i64, &'a str)> {
        let mut parts = ParsedFields { is_v1: self.is_v1, ..ParsedFields::default() };
        let rest = read_items(&mut parts, &self.items, text)?;
        Some((parts.to_epoch_ms(&self.zone)?, rest))
    }
}

impl ParsedFields {
    fn to_epoch_ms(&self, zone: &TimeZone) -> Option<i64> {
        let year = i16::try_from(self.year.unwrap_or(1970)).ok()?;
        let to_i8 = |number: i64| i8::try_from(number).ok();
        let hour = match self.is_pm {
            Some(is_pm) => self.hour % 12 + if is_pm { 12 } else { 0 },
            None => self.hour,
        };
        let mut date = Date::new(year, to_i8(self.month.unwrap_or(1))?, to_i8(self.day.unwrap_or(1))?).ok()?;
        if let Some(day) = self.day_of_year {
            date = Date::new(year, 1, 1).ok()?.checked_add(jiff::Span::new().try_days(day - 1).ok()?).ok()?;
        }
        let nanos = i32::try_from(self.nanos).ok()?;
        let time = Time::new(to_i8(hour)?, to_i8(self.minute)?, to_i8(self.second)?, nanos).ok()?;
        let zone = self.zone.as_ref().unwrap_or(zone);
        let ms = zone.to_timestamp(DateTime::from_parts(date, time)).ok()?.as_millisecond();
        ms.checked_add(self.millis_of_day.unwrap_or(0))
    }
}

type Characters<'a> = std::iter::Peekable<std::str::Chars<'a>>;

fn parse_items(characters: &mut Characters<'_>, pattern: &str, depth: usize) -> Result<Vec<Item>, EvalError> {
    let invalid = |problem: String| EvalError::new(format!("{problem} in the time pattern '{pattern}'"));
    let mut items: Vec<Item> = Vec::new();
    while let Some(char) = characters.next() {
        items.push(match char {
            '\'' => Item::Text(parse_quoted(characters)?),
            '[' if depth < DEPTH_MAX => Item::Optional(self::parse_items(characters, pattern, depth + 1)?),
            ']' if depth > 0 => return Ok(items),
            char if PATTERN_LETTERS.contains(char) => {
                let mut count = 1;
                while characters.next_if_eq(&char).is_some() {
                    count += 1;
                }
                Item::Field(char, count)
            }
            'A'..='Z' | 'a'..='z' | '[' | ']' | '{' | '}' | '#' => {
                return Err(invalid(format!("unknown character '{char}'")));
            }
            other => Item::Text(other.to_string()),
        });
    }
    if depth > 0 { Err(invalid("a '[' is not closed".to_owned())) } else { Ok(items) }
}

fn parse_quoted(characters: &mut Characters<'_>) -> Result<String, EvalError> {
    if characters.next_if_eq(&'\'').is_some() {
        return Ok("'".to_owned());
    }
    let mut text = String::new();
    loop {
        match characters.next() {
            Some('\'') if characters.next_if_eq(&'\'').is_none() => return Ok(text),
            Some(char) => text.push(char),
            None => return Err(EvalError::new("a quote of the time pattern is not closed")),
        }
    }
}

fn has_field(items: &[Item], letter: char) -> bool {
    items.iter().any(|item| match item {
        Item::Field(other, _) => *other == letter,
        Item::Optional(items) => has_field(items, letter),
        Item::Text(_) => false,
    })
}

fn fraction_digits(items: &[Item]) -> usize {
    let digits = |item: &Item| match item {
        Item::Field('S', count) => *count,
        Item::Field('n', _) => 9,
        Item::Optional(items) => fraction_digits(items),
        _ => 0,
    };
    items.iter().map(digits).max().unwrap_or(0)
}

/// The shortest unit among the fields, up to a day.
fn resolution_ms(items: &[Item]) -> i64 {
    let unit_ms = |item: &Item| match item {
        Item::Text(_) | Item::Field('y' | 'u' | 'Y' | 'w' | 'Q' | 'q' | 'M' | 'L' | 'D' | 'd' | 'E', _) => DAY_MS,
        Item::Field('H' | 'h' | 'K' | 'k' | 'a', _) => 3_600_000,
        Item::Field('m', _) => 60_000,
        Item::Field('s' | 'z' | 'Z' | 'X' | 'x' | 'V', _) => 1_000,
        Item::Field(..) => 1,
        Item::Optional(items) => resolution_ms(items),
    };
    items.iter().map(unit_ms).min().unwrap_or(DAY_MS)
}

fn write_items(out: &mut String, items: &[Item], civil: DateTime, offset_s: i64, zone: Option<&str>) {
    for item in items {
        match item {
            Item::Text(text) => out.push_str(text),
            Item::Field(letter, count) => write_field(out, *letter, *count, civil, offset_s, zone),
            Item::Optional(items) => write_items(out, items, civil, offset_s, zone),
        }
    }
}

fn write_field(out: &mut String, letter: char, count: usize, civil: DateTime, offset_s: i64, zone: Option<&str>) {
    let name = |names: &'static str| if count <= 3 { &names[..3] } else { names };
    let quarter = (civil.month() + 2) / 3;
    let millis_of_day = || {
        let seconds = (i64::from(civil.hour()) * 60 + i64::from(civil.minute())) * 60 + i64::from(civil.second());
        seconds * 1_000 + i64::from(civil.millisecond())
    };
    // As in Java's root locale, a week starts on Sunday, and belongs to the year in which it ends.
    let saturday = || civil.date().saturating_add(jiff::Span::new().days(6 - civil.weekday().to_sunday_zero_offset()));
    let number: i64 = match letter {
        'Y' if count == 2 => saturday().year().rem_euclid(100).into(),
        'Y' => saturday().year().into(),
        'w' => ((saturday().day_of_year() + 6) / 7).into(),
        'y' | 'u' if count == 2 => civil.year().rem_euclid(100).into(),
        'y' | 'u' => civil.year().into(),
        'M' | 'L' if count >= 3 => return out.push_str(name(MONTHS[usize::from(civil.month().unsigned_abs()) - 1])),
        'M' | 'L' => civil.month().into(),
        'Q' | 'q' if count >= 3 => {
            out.push('Q');
            return write_number(out, quarter.into(), 1);
        }
        'Q' | 'q' => quarter.into(),
        'd' => civil.day().into(),
        'D' => civil.day_of_year().into(),
        'H' => civil.hour().into(),
        'k' => ((civil.hour() + 23) % 24 + 1).into(),
        'K' => (civil.hour() % 12).into(),
        'h' => ((civil.hour() + 11) % 12 + 1).into(),
        'm' => civil.minute().into(),
        's' => civil.second().into(),
        'S' => {
            write_number(out, civil.subsec_nanosecond().into(), 9);
            return out.truncate(out.len() - 9_usize.saturating_sub(count));
        }
        'n' => civil.subsec_nanosecond().into(),
        'A' => millis_of_day(),
        'a' => return out.push_str(if civil.hour() < 12 { "AM" } else { "PM" }),
        'E' => {
            return out.push_str(name(WEEKDAYS[usize::from(civil.weekday().to_monday_zero_offset().unsigned_abs())]));
        }
        'z' | 'V' if zone.is_some() => return out.push_str(zone.unwrap_or_default()),
        _ => return write_offset(out, letter, count, offset_s),
    };
    write_number(out, number, count);
}

/// Like `{number:0width$}`, which takes several times as long.
fn write_number(out: &mut String, number: i64, width: usize) {
    let (mut digits, mut len, mut rest) = ([0; 20], 0, number.unsigned_abs());
    while len == 0 || rest > 0 {
        digits[len] = b'0' + (rest % 10) as u8;
        (len, rest) = (len + 1, rest / 10);
    }
    if number < 0 {
        out.push('-');
    }
    (len + usize::from(number < 0)..width).for_each(|_| out.push('0'));
    digits[..len].iter().rev().for_each(|digit| out.push(char::from(*digit)));
}

fn write_offset(out: &mut String, letter: char, count: usize, seconds: i64) {
    if seconds == 0 && matches!(letter, 'X' | 'z' | 'V') {
        return out.push_str(if letter == 'X' { "Z" } else { "UTC" });
    }
    let (sign, minutes) = (if seconds < 0 { '-' } else { '+' }, seconds.abs() / 60);
    let colon = if matches!(letter, 'z' | 'V') || (letter != 'Z' && count >= 3) || count == 5 { ":" } else { "" };
    out.push(sign);
    write_number(out, minutes / 60, 2);
    out.push_str(colon);
    write_number(out, minutes % 60, 2);
}

/// Reads fields into `parts` and returns the rest of the input.
fn read_items<'a>(parts: &mut ParsedFields, items: &[Item], text: &'a str) -> Option<&'a str> {
    let mut rest = text;
    for (index, item) in items.iter().enumerate() {
        rest = match item {
            Item::Text(expected) => {
                let start = rest.get(..expected.len())?;
                if !(start == expected || (!parts.is_v1 && start.eq_ignore_ascii_case(expected))) {
                    return None;
                }
                &rest[start.len()..]
            }
            Item::Field(letter, count) => {
                // If another field follows directly, this one has only as many digits as its letter
                // is repeated.
                let is_followed_by_field = matches!(items.get(index + 1), Some(Item::Field(..)));
                read_field(parts, *letter, *count, is_followed_by_field, rest)?
            }
            Item::Optional(items) => {
                let mut attempt = parts.clone();
                match read_items(&mut attempt, items, rest) {
                    Some(after) => {
                        *parts = attempt;
                        after
                    }
                    None => rest,
                }
            }
        };
    }
    Some(rest)
}

/// Reads one field into `parts` and returns the rest of the input.
fn read_field<'a>(
    parts: &mut ParsedFields,
    letter: char,
    count: usize,
    is_followed_by_field: bool,
    text: &'a str,
) -> Option<&'a str> {
    match letter {
        'M' | 'L' if count >= 3 => {
            let (month_index, rest) = read_name(&MONTHS, text)?;
            parts.month = Some(month_index + 1);
            return Some(rest);
        }
        'E' => return read_name(&WEEKDAYS, text).map(|(_, rest)| rest),
        'a' => {
            let am_pm = text.get(..2)?;
            parts.is_pm = Some(am_pm.eq_ignore_ascii_case("pm"));
            return (am_pm.eq_ignore_ascii_case("am") || am_pm.eq_ignore_ascii_case("pm")).then_some(&text[2..]);
        }
        'Z' | 'X' | 'x' | 'z' | 'V' => return read_zone(parts, text),
        _ => {}
    }
    let max_digits = match letter {
        'S' => count,
        'n' | 'A' => 9,
        _ if is_followed_by_field => count,
        'y' | 'u' if count != 2 => 4,
        'D' => 3,
        _ => 2,
    };
    let end = text.bytes().take(max_digits).take_while(u8::is_ascii_digit).count();
    if end == 0 || (end < count && letter != 'y' && letter != 'u') {
        return None;
    }
    let number: i64 = text[..end].parse().ok()?;
    match letter {
        'y' | 'u' => parts.year = Some(if count == 2 { 2000 + number } else { number }),
        'M' | 'L' => parts.month = Some(number),
        'Q' | 'q' => parts.month = parts.month.or(Some(number * 3 - 2)),
        'd' => parts.day = Some(number),
        'D' => parts.day_of_year = Some(number),
        'H' | 'h' | 'K' => parts.hour = number,
        'k' => parts.hour = number % 24,
        'm' => parts.minute = number,
        's' => parts.second = number,
        'S' => parts.nanos = number.checked_mul(10_i64.checked_pow(9_u32.checked_sub(u32::try_from(end).ok()?)?)?)?,
        'n' => parts.nanos = number,
        'A' => parts.millis_of_day = Some(number).filter(|ms| *ms < DAY_MS),
        _ => return None,
    }
    Some(&text[end..])
}

fn read_name<'a>(names: &[&str], text: &'a str) -> Option<(i64, &'a str)> {
    let is_prefix = |name: &str| text.get(..name.len()).is_some_and(|start| start.eq_ignore_ascii_case(name));
    for (index, name) in (0..).zip(names) {
        for name in [name, &name[..3]] {
            if is_prefix(name) {
                return Some((index, &text[name.len()..]));
            }
        }
    }
    None
}

/// Reads `Z`, an offset, or a zone's name or abbreviation.
fn read_zone<'a>(parts: &mut ParsedFields, text: &'a str) -> Option<&'a str> {
    let is_offset = text.starts_with(['+', '-']);
    let is_zone_char = |char: char| match is_offset {
        true => char.is_ascii_digit() || char == ':',
        false => char.is_alphanumeric() || "/_+-:".contains(char),
    };
    let end = text.char_indices().skip(1).find(|(_, char)| !is_zone_char(*char)).map_or(text.len(), |(at, _)| at);
    let name = &text[..end];
    if parts.is_v1 && !is_offset && !matches!(name, "Z" | "UTC" | "GMT") {
        return None;
    }
    parts.zone = Some(zone(if name == "z" { "Z" } else { name }).ok()?);
    Some(&text[end..])
}
