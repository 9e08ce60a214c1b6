//! A cell with the type that its workbook gives it. Times are rounded to the millisecond, which is
//! all that a spreadsheet shows of its fractional days.

use std::borrow::Cow;

use calamine::{Data, ExcelDateTime, ExcelDateTimeType};
use jiff::SignedDuration;
use jiff::civil::{self, Time};
use serde::{Deserialize, Serialize};

use super::super::value::Value;

const DAY_MILLIS: i64 = 86_400_000;
/// Up to here, a double holds every integer.
const EXACT_INTEGER_MAX: f64 = 9_007_199_254_740_992.0;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) enum Cell {
    Text(String),
    /// In JSON syntax.
    Number(String),
    Boolean(bool),
    /// In ISO 8601, with a time unless it is midnight.
    Date(String),
    /// A time of day, or a duration such as `36:00:00` or `-00:15:00`.
    Clock {
        text: String,
        millis: i64,
        is_duration: bool,
    },
    /// Such as `#DIV/0!`.
    Error(String),
    /// A formula whose result the workbook does not have.
    Uncalculated,
}

impl Cell {
    /// `None` for an empty cell.
    pub(super) fn new(data: Data) -> Option<Cell> {
        Some(match data {
            Data::Empty => return None,
            Data::String(text) if text.is_empty() => return None,
            Data::String(text) => Cell::Text(text),
            Data::Bool(boolean) => Cell::Boolean(boolean),
            Data::Int(number) => Cell::Number(number.to_string()),
            Data::Float(number) if !number.is_finite() => Cell::Error(number.to_string()),
            Data::Float(number) if number == 0.0 || (1e-9..=EXACT_INTEGER_MAX).contains(&number.abs()) => {
                Cell::Number(number.to_string())
            }
            Data::Float(number) => Cell::Number(format!("{number:e}")),
            Data::DateTime(serial) => Cell::of_serial(serial)
                .unwrap_or_else(|| Cell::Error(format!("the invalid date {:?}", serial.as_f64()))),
            Data::DateTimeIso(text) if text.contains('-') => Cell::Date(text.trim_end_matches("T00:00:00").to_owned()),
            Data::DateTimeIso(text) => text.parse::<Time>().map_or(Cell::Text(text), |time| {
                Cell::of_millis(time.duration_since(Time::midnight()).as_millis() as i64, false)
            }),
            // OpenDocument has one type for times and durations.
            Data::DurationIso(text) => match text.parse::<SignedDuration>() {
                Ok(duration) => Cell::of_millis((duration.as_secs_f64() * 1e3).round() as i64, false),
                Err(_) => Cell::Text(text),
            },
            Data::Error(error) => Cell::Error(error.to_string()),
        })
    }

    fn of_serial(serial: ExcelDateTime) -> Option<Cell> {
        let days = Some(serial.as_f64()).filter(|days| days.abs() < 1e8)?;
        let millis = (days * DAY_MILLIS as f64).round() as i64;
        if serial.is_duration() || millis.abs() < DAY_MILLIS {
            return Some(Cell::of_millis(millis, serial.is_duration()));
        }
        let epoch = match millis / DAY_MILLIS {
            _ if serial == ExcelDateTime::new(days, ExcelDateTimeType::DateTime, true) => civil::date(1904, 1, 1),
            // Excel counts a 29 February 1900, which did not exist.
            1..60 => civil::date(1899, 12, 31),
            60 => return None,
            _ => civil::date(1899, 12, 30),
        };
        let time = epoch.at(0, 0, 0, 0).checked_add(SignedDuration::from_millis(millis)).ok()?;
        Some(Cell::Date(if millis % DAY_MILLIS == 0 { time.date().to_string() } else { time.to_string() }))
    }

    fn of_millis(millis: i64, is_duration: bool) -> Cell {
        let (sign, seconds) = (if millis < 0 { "-" } else { "" }, millis.unsigned_abs() / 1000);
        let mut text = format!("{sign}{:02}:{:02}:{:02}", seconds / 3600, seconds / 60 % 60, seconds % 60);
        if millis % 1000 != 0 {
            text += &format!(".{:03}", millis.unsigned_abs() % 1000);
        }
        Cell::Clock { text, millis, is_duration: is_duration || !(0..DAY_MILLIS).contains(&millis) }
    }

    pub(super) fn is_text(&self) -> bool {
        matches!(self, Cell::Text(_))
    }

    pub(super) fn value(&self) -> Value<'_> {
        match self {
            Cell::Text(text) => Value::Text(Cow::Borrowed(text)),
            Cell::Number(number) => Value::Number(Cow::Borrowed(number)),
            Cell::Boolean(boolean) => Value::Boolean(*boolean),
            Cell::Date(date) => Value::String(Cow::Borrowed(date)),
            Cell::Clock { text, millis, is_duration } => {
                Value::Clock { text, millis: *millis, is_duration: *is_duration }
            }
            Cell::Error(_) | Cell::Uncalculated => Value::Null,
        }
    }
}
