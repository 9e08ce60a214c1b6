//! Recognizes dates and times in cells that may hold anything, and writes them as ISO 8601.
//!
//! `date::read` assumes that its text is a date. This module first rules out what only resembles
//! one, such as the version `1.2.13`.

use std::borrow::Cow;
use std::io::Write;

use crate::terminal::instant::date::{self, DayMonthOrder};
use jiff::Timestamp;
use jiff::civil::{Date, DateTime, Time};
use jiff::fmt::strtime;
use jiff::tz::{Offset, TimeZone};

use super::time::{self, Format, TimeParser};

const TEXT_BYTES: std::ops::RangeInclusive<usize> = 6..=64;
const WEEKDAYS: [&str; 7] = ["monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday"];

/// A date, with or without a time of day.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Moment {
    datetime: DateTime,
    offset: Option<Offset>,
    pub(super) has_time: bool,
}

impl Moment {
    /// Parses a date in one of the usual forms. `order` applies if day and month are numbers.
    pub(super) fn read(text: &str, order: DayMonthOrder) -> Option<Moment> {
        if let Some((first, second, year, rest)) = split_year_last(text.as_bytes())
            && let Some(time) = Moment::read_time(Date::ZERO, rest)
        {
            let (day, month) = if order == DayMonthOrder::DayFirst { (first, second) } else { (second, first) };
            let date = Date::new(year, (month <= 12).then_some(month)?, day).ok()?;
            return Some(Moment { datetime: date.to_datetime(time.datetime.time()), ..time });
        }
        Moment::read_rfc_3339(text).or_else(|| Moment::read_any_form(text, order))
    }

    /// Parses the form whose fields have fixed positions. Time and offset are optional, and there is
    /// no leap second.
    #[inline]
    pub(super) fn read_rfc_3339(text: &str) -> Option<Moment> {
        let [a, b, c, d, b'-', e, f, b'-', g, h, ref rest @ ..] = *text.as_bytes() else { return None };
        let year = i16::from(read_pair(a, b)?) * 100 + i16::from(read_pair(c, d)?);
        let date = Date::new(year, read_pair(e, f)?, read_pair(g, h)?).ok()?;
        Moment::read_time(date, rest)
    }

    /// Parses what follows the date in [`Moment::read_rfc_3339`].
    #[inline]
    fn read_time(date: Date, rest: &[u8]) -> Option<Moment> {
        if rest.is_empty() {
            return Some(Moment { datetime: date.to_datetime(Time::midnight()), offset: None, has_time: false });
        }
        let [b'T' | b' ', a, b, b':', c, d, b':', e, f, ref rest @ ..] = *rest else { return None };
        let (nanos, zone) = match rest {
            [b'.', fraction @ ..] => {
                let length = fraction.iter().take(9).take_while(|byte| byte.is_ascii_digit()).count();
                let digits = fraction[..length].iter().fold(0, |sum, digit| sum * 10 + i32::from(digit - b'0'));
                (digits * 10_i32.pow(9 - length as u32), &fraction[length..])
            }
            _ => (0, rest),
        };
        let time = Time::new(read_pair(a, b)?, read_pair(c, d)?, read_pair(e, f)?, nanos).ok()?;
        let offset = match *zone {
            [] => None,
            [b'Z'] | [b'+', b'0', b'0'] => Some(Offset::UTC),
            [sign @ (b'+' | b'-'), a, b, b':', c @ b'0'..=b'5', d] => {
                let seconds = i32::from(read_pair(a, b)?) * 3600 + i32::from(read_pair(c, d)?) * 60;
                Some(Offset::from_seconds(if sign == b'-' { -seconds } else { seconds }).ok()?)
            }
            _ => return None,
        };
        Some(Moment { datetime: date.to_datetime(time), offset, has_time: true })
    }

    fn read_any_form(text: &str, order: DayMonthOrder) -> Option<Moment> {
        let text = text.strip_prefix('[').and_then(|text| text.strip_suffix(']')).unwrap_or(text);
        if !TEXT_BYTES.contains(&text.len()) || !text.is_ascii() {
            return None;
        }
        let text = move_year_before_time(text);
        if !starts_with_date(&text) {
            return None;
        }
        let parsed = date::read(&text, Some(order)).ok()?;
        Some(Moment { datetime: parsed.datetime, offset: parsed.offset, has_time: text.contains(':') })
    }

    /// Parses a date such as `21-03-15` as year, month and day.
    pub(super) fn read_year_first(text: &str) -> Option<Moment> {
        Moment::read(&time::with_century(text)?, DayMonthOrder::MonthFirst)
    }

    /// Parses a date with the specifiers of `strptime`.
    pub(super) fn read_pattern(text: &str, pattern: &str) -> Option<Moment> {
        let mut parsed = strtime::parse(pattern, text).ok()?;
        if let (None, Ok(timestamp)) = (parsed.offset(), parsed.to_timestamp()) {
            return Some(Moment::utc(timestamp));
        }
        if parsed.to_date().is_err() && parsed.day().is_none() {
            // A month stands for its first day.
            parsed.set_day(Some(1)).ok()?;
        }
        let datetime = parsed.to_datetime().ok()?;
        Some(Moment { datetime, offset: parsed.offset(), has_time: parsed.hour().is_some() })
    }

    /// Parses a number as `--timestamp` does: Unix time, a spreadsheet's day, or `20130115`.
    pub(super) fn read_number(text: &str, parser: &TimeParser) -> Option<Moment> {
        Moment::read_rounded_number(text, parser).map(|(moment, _)| moment)
    }

    /// Also returns the milliseconds that `leat produce` reads, to which a fraction is rounded.
    fn read_rounded_number(text: &str, parser: &TimeParser) -> Option<(Moment, i64)> {
        text.parse::<f64>().ok().filter(|number| number.is_finite())?;
        let format = parser.format.clone().filter(|format| matches!(format, Format::Number(_)));
        let parser = TimeParser { format, zone: parser.zone.clone().or(Some(TimeZone::UTC)) };
        let rounded = Timestamp::from_millisecond(parser.read_signed(text).ok()?).ok()?;
        // A double has 0.123 seconds as 0.1229999, which SQL would truncate.
        let is_noise = |nanos: &i128| text.contains('.') && nanos.abs_diff(rounded.as_nanosecond()) < 500;
        let exact = parser
            .unix_nanos(text)
            .filter(|nanos| !is_noise(nanos))
            .and_then(|nanos| Timestamp::from_nanosecond(nanos).ok());
        Some((Moment::utc(exact.unwrap_or(rounded)), rounded.as_millisecond()))
    }

    fn utc(timestamp: Timestamp) -> Moment {
        Moment { datetime: Offset::UTC.to_datetime(timestamp), offset: Some(Offset::UTC), has_time: true }
    }

    pub(super) fn has_offset(self) -> bool {
        self.offset.is_some()
    }

    /// Places a time without an offset in `zone`.
    pub(super) fn in_zone(self, zone: Option<&TimeZone>) -> Moment {
        let zoned = zone.filter(|_| self.offset.is_none()).and_then(|zone| zone.to_zoned(self.datetime).ok());
        match zoned {
            None => self,
            // ISO 8601 has no offsets with seconds, which local mean times have.
            Some(zoned) if zoned.offset().seconds() % 60 != 0 => Moment::utc(zoned.timestamp()),
            Some(zoned) => Moment { datetime: zoned.datetime(), offset: Some(zoned.offset()), ..self },
        }
    }

    /// Whether the clocks of `zone` skip or repeat this time.
    pub(super) fn is_ambiguous_in(self, zone: &TimeZone) -> bool {
        self.has_time && self.offset.is_none() && zone.to_ambiguous_timestamp(self.datetime).is_ambiguous()
    }

    pub(super) fn subsec_nanos(self) -> i32 {
        self.datetime.subsec_nanosecond()
    }

    /// The timestamp of a record, for the time that was read from `text`.
    pub(super) fn record_millis(self, text: &str, parser: &TimeParser) -> Option<i64> {
        match Moment::read_rounded_number(text, parser) {
            Some((moment, millis)) if moment == self => Some(millis),
            _ => self.millis(),
        }
    }

    /// Milliseconds since 1970. A time without an offset is in UTC, as in SQL.
    pub(super) fn millis(self) -> Option<i64> {
        self.offset.unwrap_or(Offset::UTC).to_timestamp(self.datetime).ok().map(Timestamp::as_millisecond)
    }

    /// Writes `2013-01-15`, or `2013-01-15T08:00:00` with the fraction and offset that it has.
    pub(super) fn write(self, into: &mut Vec<u8>, with_time: bool) {
        // Writing to memory cannot fail.
        _ = match (with_time, self.offset.map(|offset| offset.seconds() / 60)) {
            (false, _) => write!(into, "{}", self.datetime.date()),
            (true, None) => write!(into, "{}", self.datetime),
            (true, Some(0)) => write!(into, "{}Z", self.datetime),
            (true, Some(minutes)) => {
                let sign = if minutes < 0 { '-' } else { '+' };
                write!(into, "{}{sign}{:02}:{:02}", self.datetime, minutes.abs() / 60, minutes.abs() % 60)
            }
        };
    }
}

/// Splits a date such as `1/15/2013` or `15.01.2013` into its numbers and what follows them.
fn split_year_last(text: &[u8]) -> Option<(i8, i8, i16, &[u8])> {
    fn split_number(text: &[u8]) -> Option<(i8, u8, &[u8])> {
        match *text {
            [ones, mark @ b'-'..=b'/', ref rest @ ..] => Some((read_pair(b'0', ones)?, mark, rest)),
            [tens, ones, mark @ b'-'..=b'/', ref rest @ ..] => Some((read_pair(tens, ones)?, mark, rest)),
            _ => None,
        }
    }
    let (first, first_mark, rest) = split_number(text)?;
    let (second, second_mark, rest) = split_number(rest)?;
    let [a, b, c, d, ref rest @ ..] = *rest else { return None };
    let year = i16::from(read_pair(a, b)?) * 100 + i16::from(read_pair(c, d)?);
    (first_mark == second_mark).then_some((first, second, year, rest))
}

/// Parses two digits.
#[inline]
fn read_pair(tens: u8, ones: u8) -> Option<i8> {
    let (tens, ones) = (tens.wrapping_sub(b'0'), ones.wrapping_sub(b'0'));
    if tens < 10 && ones < 10 { Some((tens * 10 + ones) as i8) } else { None }
}

/// Writes a time as [`Moment::write`] would, if that takes no more than copying parts of `text`.
#[inline]
pub(super) fn copy_as_json(text: &str, with_time: bool, into: &mut Vec<u8>) -> Option<()> {
    let moment = Moment::read_rfc_3339(text).filter(|moment| moment.has_time == with_time)?;
    let digits = if moment.offset.is_some() { text.strip_suffix('Z')? } else { text };
    let digits = if digits.len() > 19 { digits.trim_end_matches('0').trim_end_matches('.') } else { digits };
    into.push(b'"');
    let start = into.len();
    into.extend_from_slice(digits.as_bytes());
    if with_time {
        into[start + 10] = b'T';
    }
    if moment.offset.is_some() {
        into.push(b'Z');
    }
    into.push(b'"');
    Some(())
}

/// Whether `text` starts with `yyyy-MM-dd`.
pub(super) fn is_iso(text: &str) -> bool {
    matches!(text.as_bytes(), [a, b, c, d, b'-', e, f, b'-', g, h, ..]
        if [a, b, c, d, e, f, g, h].into_iter().all(u8::is_ascii_digit))
}

/// Whether a date has a year of two digits.
pub(super) fn has_short_year(text: &str) -> bool {
    let text = move_year_before_time(text);
    let numbers = text.split(|char: char| !char.is_ascii_digit()).filter(|digits| !digits.is_empty());
    numbers.take(3).all(|digits| digits.len() != 4)
}

/// Rewrites `Tue Jan 15 08:00:00 -0500 2013`, as C and `date` print it.
fn move_year_before_time(text: &str) -> Cow<'_, str> {
    let moved = || {
        let (rest, year) = text.rsplit_once(' ')?;
        let is_year = year.len() == 4 && year.bytes().all(|byte| byte.is_ascii_digit());
        let (date, time) = rest.split_at(rest[..rest.find(':').filter(|_| is_year)?].rfind(' ')?);
        Some(format!("{date} {year}{time}"))
    };
    moved().map_or(Cow::Borrowed(text), Cow::Owned)
}

/// Whether `text` starts with three numbers and one separator, or has a word in its date, which
/// `date::read` accepts only if it is a month.
fn starts_with_date(text: &str) -> bool {
    if is_iso(text) {
        return true;
    }
    let before_time = text.split(':').next().unwrap_or(text);
    let mut words = before_time.split(|char: char| !char.is_ascii_alphabetic()).filter(|word| word.len() >= 3);
    if let Some(first) = words.next() {
        // `date::read` skips the first of four parts, whatever it is.
        let is_weekday =
            WEEKDAYS.iter().any(|day| day.get(..first.len()).is_some_and(|day| day.eq_ignore_ascii_case(first)));
        let parts = before_time.split(|char: char| !char.is_ascii_alphanumeric()).filter(|part| !part.is_empty());
        let date_parts = parts.count() - usize::from(text.contains(':'));
        return is_weekday || date_parts <= 3;
    }
    let end = text.find([' ', 'T', ':', ',']).unwrap_or(text.len());
    let (date, rest) = text.split_at(end);
    let Some(separator) = date.chars().find(|char| !char.is_ascii_digit()) else { return false };
    let mut lengths = date.split(separator).map(str::len);
    let (Some(first), Some(second), Some(third), None) =
        (lengths.next(), lengths.next(), lengths.next(), lengths.next())
    else {
        return false;
    };
    let has_time = rest.contains(':');
    let is_padded = first >= 2 && second == 2 && third >= 2;
    (has_time || rest.is_empty())
        && match separator {
            '/' => true,
            // Versions and part numbers look like this too.
            '.' | '-' => is_padded || has_time || third == 4 || (first == 4 && separator == '-'),
            _ => false,
        }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn iso(moment: Option<Moment>) -> Option<String> {
        let (moment, mut text) = (moment?, Vec::new());
        moment.write(&mut text, moment.has_time);
        String::from_utf8(text).ok()
    }

    #[test]
    fn usual_forms_become_iso_8601() {
        for (text, expected) in [
            ("1/15/2013", "2013-01-15"),
            ("2013/01/15", "2013-01-15"),
            ("Jan 15 2013", "2013-01-15"),
            ("January 15, 2013", "2013-01-15"),
            ("15-Jan-13", "2013-01-15"),
            ("Tuesday, 15 January 2013", "2013-01-15"),
            ("1851-06-25", "1851-06-25"),
            ("1/15/13 1:05 PM", "2013-01-15T13:05:00"),
            ("Jan 15, 2013 1:05:09 AM", "2013-01-15T01:05:09"),
            ("2013-01-15 08:00:00.250 UTC", "2013-01-15T08:00:00.25Z"),
            ("[15/Jan/2013:08:00:00 -0330]", "2013-01-15T08:00:00-03:30"),
            ("Tue Jan 15 08:00:00 +0000 2013", "2013-01-15T08:00:00Z"),
        ] {
            assert_eq!(iso(Moment::read(text, DayMonthOrder::MonthFirst)).as_deref(), Some(expected), "{text}");
        }
        assert_eq!(iso(Moment::read_pattern("2013M02", "%YM%m")).as_deref(), Some("2013-02-01"));
    }

    #[test]
    fn short_years_are_told_from_full_ones() {
        let texts = ["15-Jan-13 10:00 -0500", "1/15/13", "Jan 15, 2013", "Tue Jan 15 08:00:00 2013"];
        assert_eq!(texts.map(has_short_year), [true, true, false, false]);
    }

    #[test]
    fn what_only_resembles_a_date_is_not_one() {
        for text in ["1.2.13", "10.1.12.13", "1-2-13", "1 2 2013", "v 1.2.2013", "due 15 Jan 2013", "2013.1.2", "12:30"]
        {
            assert_eq!(Moment::read(text, DayMonthOrder::DayFirst), None, "{text}");
        }
    }

    #[test]
    fn fixed_positions_are_read_and_written_like_any_form() {
        let parts: [&[&str]; 5] = [
            &["0000", "1900", "2024", "9999", "20x4", "1/2", "29.02", "3-13"],
            &["-02-29", "-12-31", "-10-10", "-13-01", "/2013", ".2024", "-1999"],
            &["", " 00:00:00", "T23:59:50", "T24:00:00", " 08:00:60"],
            &["", "", ".", ".000", ".250", ".123456789", ".1234567891"],
            &["", "", "Z", "+00", "-03:30", "+26:00", "+01:60"],
        ];
        for text in super::super::tests::random_texts(&parts).take(20_000) {
            let expected = Moment::read_any_form(&text, DayMonthOrder::DayFirst);
            assert_eq!(Moment::read(&text, DayMonthOrder::DayFirst), expected, "{text}");
            let mut json = Vec::new();
            if copy_as_json(&text, text.len() > 10, &mut json).is_some() {
                assert_eq!(String::from_utf8(json).ok(), iso(expected).map(|iso| format!("\"{iso}\"")));
            }
        }
    }
}
