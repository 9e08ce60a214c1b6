//! Parses a string with a [`Template`]. Fields that contradict each other are an error.

use super::{Field, Item, Names, Template};
use crate::expr::time::{DAY_MS, checked_date, checked_time, civil_from_days, join_micros, parse_offset, split_micros};
use crate::expr::{EvalError, shorten};

#[derive(Debug, Default)]
struct Fields {
    year: Option<i64>,
    month: Option<i64>,
    day: Option<i64>,
    day_of_year: Option<i64>,
    weekday: Option<i64>,
    hour: Option<i64>,
    /// 1 before noon, and 2 from then on.
    meridiem: Option<i64>,
    minute: Option<i64>,
    second: Option<i64>,
    micros: Option<i64>,
    offset_seconds: Option<i64>,
}

impl Fields {
    /// Where the value of an item goes, if it can be parsed.
    fn slot(&mut self, item: Item) -> Option<&mut Option<i64>> {
        Some(match item {
            Item::Number(Field::Calendar("year"), ..) | Item::Number(Field::LastDigits("year"), 2, _) => &mut self.year,
            Item::Number(Field::Calendar("month"), ..) | Item::Name(Names::Months, ..) => &mut self.month,
            Item::Number(Field::Calendar("day"), ..) => &mut self.day,
            Item::Number(Field::Calendar("doy"), ..) => &mut self.day_of_year,
            Item::Number(Field::Calendar("hour") | Field::Hour12, ..) => &mut self.hour,
            Item::Number(Field::Calendar("minute"), ..) => &mut self.minute,
            Item::Number(Field::Calendar("second"), ..) => &mut self.second,
            Item::Number(Field::Fraction, ..) => &mut self.micros,
            Item::Name(Names::Weekdays, ..) => &mut self.weekday,
            Item::Name(Names::Meridiems, ..) => &mut self.meridiem,
            Item::Offset => &mut self.offset_seconds,
            _ => return None,
        })
    }

    fn to_epoch_micros(&self, has_12_hours: bool) -> Option<i64> {
        let year = self.year.unwrap_or(1900);
        let days = match self.day_of_year {
            Some(day) => checked_date(year, 1, 1)? + day - 1,
            None => checked_date(year, self.month.unwrap_or(1), self.day.unwrap_or(1))?,
        };
        let date = civil_from_days(days);
        if date != (year, self.month.unwrap_or(date.1), self.day.unwrap_or(date.2)) {
            return None;
        }
        let hour = match has_12_hours || self.meridiem.is_some() {
            true => self.hour.filter(|hour| (1..=12).contains(hour))? % 12 + 12 * (self.meridiem.unwrap_or(1) - 1),
            false => self.hour.unwrap_or(0),
        };
        let ms = self.second.unwrap_or(0) * 1_000;
        let time = checked_time(hour, self.minute.unwrap_or(0), ms)?;
        join_micros(days * DAY_MS + time - self.offset_seconds.unwrap_or(0) * 1_000, self.micros.unwrap_or(0))
    }
}

impl Template<'_> {
    /// Checks that strings can be parsed with the pattern.
    ///
    /// # Errors
    /// Fails if a field is repeated, missing, or serves only for formatting.
    pub fn check_readable(&self) -> Result<(), EvalError> {
        let example = if self.is_postgres { "YYYY-MM-DD HH24:MI:SS" } else { "%Y-%m-%d %H:%M:%S" };
        let invalid = |problem: &str| {
            EvalError::new(format!("the time pattern '{}' {problem}; compare '{example}'", shorten(self.pattern)))
        };
        let mut fields = Fields::default();
        for item in self.items.iter().filter(|item| !matches!(item, Item::Text(_) | Item::Ordinal(_))) {
            let slot = fields.slot(*item).filter(|_| !(self.is_postgres && *item == Item::Offset));
            if slot.ok_or_else(|| invalid("has a field that cannot be parsed"))?.replace(0).is_some() {
                return Err(invalid("has a field twice"));
            }
        }
        match fields {
            // PostgreSQL would take the year 1 BC.
            Fields { year: None, .. } if self.is_postgres => Err(invalid("has no year")),
            Fields { day: Some(_), minute: Some(_), month: None, hour: None, .. } => {
                Err(invalid("has minutes in place of the month"))
            }
            _ => Ok(()),
        }
    }

    pub(in crate::expr) fn read(&self, text: &str) -> Result<Option<i64>, EvalError> {
        Ok(self.read_micros(text)?.map(|micros| split_micros(micros).0))
    }

    pub(in crate::expr) fn read_micros(&self, text: &str) -> Result<Option<i64>, EvalError> {
        self.check_readable()?;
        let has_12_hours =
            self.is_postgres && self.items.iter().any(|it| matches!(it, Item::Number(Field::Hour12, ..)));
        Ok(self.read_fields(text).and_then(|fields| fields.to_epoch_micros(has_12_hours && fields.hour.is_some())))
    }

    fn read_fields(&self, text: &str) -> Option<Fields> {
        let (mut fields, mut rest) = (Fields::default(), text);
        for (index, &item) in self.items.iter().enumerate() {
            rest = rest.trim_start();
            if self.is_postgres && rest.is_empty() && fields.year.is_some() {
                break;
            }
            let (value, len) = match item {
                Item::Text(char) if char.is_whitespace() => continue,
                Item::Text(char) => {
                    // In PostgreSQL, any separator matches any other.
                    let is_separator = |char: char| self.is_postgres && char.is_ascii_punctuation();
                    rest = rest.strip_prefix(|it: char| it == char || (is_separator(it) && is_separator(char)))?;
                    continue;
                }
                Item::Ordinal(_) => {
                    rest = rest.get(2..)?;
                    continue;
                }
                Item::Number(field, width, padding) => {
                    let is_followed = matches!(self.items.get(index + 1), Some(Item::Number(..)));
                    self.read_number(rest, field, width, is_followed && (padding.is_some() || !self.is_postgres))?
                }
                Item::Name(names, length, _) => {
                    let is_next = |name: &str| rest.get(..name.len()).is_some_and(|it| it.eq_ignore_ascii_case(name));
                    let (name, number) = names.all(length).zip(1_i64..).find(|(name, _)| is_next(name))?;
                    (number, name.len())
                }
                Item::Offset if rest.starts_with('Z') => (0, 1),
                Item::Offset => {
                    let digits = rest.strip_prefix(['+', '-'])?.bytes();
                    let len = 1 + digits.take_while(|byte| byte.is_ascii_digit() || *byte == b':').count();
                    (i64::from(parse_offset(&rest[..len])?), len)
                }
            };
            *fields.slot(item)? = Some(value);
            rest = &rest[len..];
        }
        // PostgreSQL ignores what follows the last field.
        (self.is_postgres || rest.trim().is_empty()).then_some(fields)
    }

    /// The number at the start of a string, and its length. Without a separator after it, only its
    /// width tells where it ends.
    fn read_number(&self, text: &str, field: Field, width: usize, has_fixed_width: bool) -> Option<(i64, usize)> {
        let digits = text.bytes().take_while(u8::is_ascii_digit).count();
        let len = if has_fixed_width { width } else { digits };
        if len > digits.min(width) {
            return None;
        }
        let number: i64 = text[..len].parse().ok()?;
        let first_year = if self.is_postgres { 1970 } else { 1969 };
        let value = match field {
            Field::Fraction => number * 1_000_000 / 10_i64.pow(len as u32),
            Field::LastDigits(_) => first_year + (number - first_year).rem_euclid(100),
            _ => number,
        };
        Some((value, len))
    }
}
