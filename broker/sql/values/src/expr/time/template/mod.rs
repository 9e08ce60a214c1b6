//! The time patterns of C's `strftime` and of PostgreSQL's `TO_CHAR`. They spell the same fields.

mod read;
mod syntax;

use super::format::{MONTHS, WEEKDAYS};
use super::{DAY_MS, MICROS_PER_MS, calendar_field, split_micros, within_calendar};
use crate::expr::EvalError;

/// A parsed pattern.
#[derive(Debug)]
pub struct Template<'a> {
    pattern: &'a str,
    items: Vec<Item>,
    is_postgres: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Item {
    Text(char),
    /// A number with its width, and the character that pads it to that.
    Number(Field, usize, Option<char>),
    /// The English suffix of the preceding number: `st`, `nd`, `rd` or `th`.
    Ordinal(Case),
    Name(Names, Length, Case),
    /// The offset from UTC.
    Offset,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Field {
    /// A [`calendar_field`].
    Calendar(&'static str),
    /// As many of the last digits of a calendar field as fit the width.
    LastDigits(&'static str),
    /// The week, if the first starts on day 1 of this calendar field.
    WeekOf(&'static str),
    /// The week of the year, if the first starts on this weekday. Sunday is 0.
    WeekFrom(i64),
    /// Sunday is 1.
    Weekday,
    Hour12,
    SecondOfDay,
    Fraction,
    JulianDay,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Names {
    Months,
    Weekdays,
    Meridiems,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Length {
    Short,
    Full,
    /// Padded with spaces to the longest name.
    Padded,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Case {
    Upper,
    Lower,
    Unchanged,
}

impl Names {
    fn all(self, length: Length) -> impl Iterator<Item = &'static str> {
        let names: &'static [&'static str] = match self {
            Names::Months => &MONTHS,
            Names::Weekdays => &WEEKDAYS,
            Names::Meridiems => &["AM", "PM"],
        };
        names.iter().copied().map(move |name| if length == Length::Short { &name[..3] } else { name })
    }
}

impl Case {
    fn apply(self, text: &str) -> String {
        match self {
            Case::Upper => text.to_ascii_uppercase(),
            Case::Lower => text.to_ascii_lowercase(),
            Case::Unchanged => text.to_owned(),
        }
    }
}

impl Field {
    fn of(self, micros: i64, width: usize) -> i64 {
        let (ms, _) = split_micros(micros);
        let field = |name: &str| calendar_field(name, ms).unwrap_or(0);
        match self {
            Field::Calendar(name) => field(name),
            Field::LastDigits(name) => field(name) % 10_i64.pow(width as u32),
            Field::WeekOf(name) => (field(name) + 6) / 7,
            Field::WeekFrom(first) => (field("doy") + 6 - (field("dow") - first).rem_euclid(7)) / 7,
            Field::Weekday => field("dow") + 1,
            Field::Hour12 => (field("hour") + 11) % 12 + 1,
            Field::SecondOfDay => ms.rem_euclid(DAY_MS) / 1_000,
            Field::Fraction => micros.rem_euclid(1_000_000) * 10_i64.pow(width as u32) / 1_000_000,
            Field::JulianDay => ms.div_euclid(DAY_MS) + 2_440_588,
        }
    }
}

impl Template<'_> {
    /// The most digits of a second that the pattern has.
    pub fn fraction_digits(&self) -> usize {
        let digits = |item: &Item| if let Item::Number(Field::Fraction, width, _) = item { *width } else { 0 };
        self.items.iter().map(digits).max().unwrap_or(0)
    }

    /// Whether the pattern has only fields of the time of day.
    pub fn is_time_of_day(&self) -> bool {
        self.items.iter().all(|item| match item {
            Item::Number(Field::Calendar(name), ..) => ["hour", "minute", "second"].contains(name),
            Item::Number(field, ..) => matches!(field, Field::Hour12 | Field::SecondOfDay | Field::Fraction),
            Item::Name(names, ..) => *names == Names::Meridiems,
            Item::Text(_) | Item::Ordinal(_) => true,
            Item::Offset => false,
        })
    }

    pub(in crate::expr) fn write(&self, ms: i64) -> Result<String, EvalError> {
        self.write_micros(within_calendar(Some(ms))? * MICROS_PER_MS)
    }

    pub(in crate::expr) fn write_micros(&self, micros: i64) -> Result<String, EvalError> {
        within_calendar(Some(split_micros(micros).0))?;
        let (mut out, mut number) = (String::new(), 0);
        for item in &self.items {
            match *item {
                Item::Text(char) => out.push(char),
                Item::Number(field, width, padding) => {
                    number = field.of(micros, width);
                    let digits = number.to_string();
                    out.extend(padding.into_iter().cycle().take(width.saturating_sub(digits.len())));
                    out.push_str(&digits);
                }
                Item::Ordinal(case) => out.push_str(&case.apply(ordinal_suffix(number))),
                Item::Name(names, length, case) => {
                    let index = match names {
                        Names::Months => Field::Calendar("month").of(micros, 0) - 1,
                        Names::Weekdays => Field::Calendar("isodow").of(micros, 0) - 1,
                        Names::Meridiems => Field::Calendar("hour").of(micros, 0) / 12,
                    };
                    let name = case.apply(names.all(length).nth(index as usize).unwrap_or_default());
                    out.push_str(&if length == Length::Padded { format!("{name:9}") } else { name });
                }
                Item::Offset => out.push_str("+00"),
            }
        }
        Ok(out)
    }
}

fn ordinal_suffix(number: i64) -> &'static str {
    match number % 10 {
        _ if number / 10 % 10 == 1 => "th",
        1 => "st",
        2 => "nd",
        3 => "rd",
        _ => "th",
    }
}
