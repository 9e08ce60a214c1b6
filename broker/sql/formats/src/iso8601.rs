//! Parses dates and timestamps in the extended format of ISO 8601, without allocating. Every reader
//! and the inference of types use it, so they accept the same strings.

use leat_values::expr::time::{DAY_MS, fraction_digits, join_micros, micros_of_ms};

/// Parses `yyyy-MM-dd[(T| )HH:mm[:ss[.S...]][zone]]` to milliseconds since 1970. Without a zone,
/// the time is in UTC. Fractions of a millisecond are dropped.
#[inline]
pub(crate) fn timestamp(text: &[u8]) -> Option<i64> {
    let (date, rest) = text.split_first_chunk()?;
    time_after(days(date)? * DAY_MS, rest)
}

/// Like [`timestamp`], in microseconds.
#[inline]
pub(crate) fn timestamp_micros(text: &[u8]) -> Option<i64> {
    join_micros(timestamp(text)?, micros_of_ms(text))
}

/// Whether a valid timestamp needs a precision above `digits`.
#[inline(always)]
pub(crate) fn has_more_digits(text: &[u8], digits: usize) -> bool {
    const FRACTION_START: usize = "yyyy-MM-ddTHH:mm:ss.".len();
    text.get(FRACTION_START + digits).is_some_and(u8::is_ascii_digit) && fraction_digits(text) > digits
}

/// For a year with a sign, or with five or six digits: the text with a year of four digits that has
/// the same calendar, and the days from that year on.
pub(crate) fn split_expanded_year(text: &str) -> Option<(String, i64)> {
    const CYCLE_DAYS: i64 = 146_097;
    let (year, rest) = text.split_at(text.get(1..)?.find('-')? + 1);
    let lengths = if year.starts_with(['+', '-']) { 4..=7 } else { 5..=6 };
    let year = year.parse::<i64>().ok().filter(|_| lengths.contains(&year.len()))?;
    Some((format!("{}{rest}", 2000 + year.rem_euclid(400)), (year.div_euclid(400) - 5) * CYCLE_DAYS))
}

/// Parses like [`timestamp`], but converts a minute only if it differs from the previous one.
#[derive(Debug)]
pub(crate) struct TimestampParser {
    minute: [u8; 16],
    minute_ms: i64,
}

impl TimestampParser {
    pub(crate) fn new() -> TimestampParser {
        TimestampParser { minute: *b"1970-01-01T00:00", minute_ms: 0 }
    }

    #[inline(always)]
    pub(crate) fn parse(&mut self, text: &[u8]) -> Option<i64> {
        let Some((minute, rest)) = text.split_first_chunk::<16>() else { return timestamp(text) };
        if *minute != self.minute {
            (self.minute_ms, self.minute) = (timestamp(minute)?, *minute);
        }
        seconds_after(self.minute_ms, rest)
    }
}

/// Parses what follows the date.
#[inline(always)]
fn time_after(midnight_ms: i64, rest: &[u8]) -> Option<i64> {
    let &[b'T' | b't' | b' ', h1, h2, b':', m1, m2, ref rest @ ..] = rest else {
        return rest.is_empty().then_some(midnight_ms);
    };
    let minutes = two_digits(h1, h2, 23)? * 60 + two_digits(m1, m2, 59)?;
    seconds_after(midnight_ms + minutes * 60_000, rest)
}

/// Parses what follows the minute.
#[inline(always)]
fn seconds_after(minute_ms: i64, rest: &[u8]) -> Option<i64> {
    let (ms, zone) = match *rest {
        [b':', s1, s2, b'.' | b',', ref rest @ ..] => {
            let (fraction_ms, zone) = fraction_ms(rest)?;
            (two_digits(s1, s2, 59)? * 1_000 + fraction_ms, zone)
        }
        [b':', s1, s2, ref zone @ ..] => (two_digits(s1, s2, 59)? * 1_000, zone),
        _ => (0, rest),
    };
    Some(minute_ms - offset_minutes(zone)? * 60_000 + ms)
}

/// Parses a date to days since 1970. A timestamp is a date only if it is midnight in UTC, so that
/// no time of day is lost.
#[inline]
pub(crate) fn date(text: &[u8]) -> Option<i64> {
    match text.try_into() {
        Ok(date) => days(date),
        Err(_) => timestamp(text).filter(|ms| ms % DAY_MS == 0).map(|ms| ms / DAY_MS),
    }
}

/// Parses `yyyy-MM-dd`. A branch on the month would be mispredicted.
#[inline(always)]
pub(crate) fn days(text: &[u8; 10]) -> Option<i64> {
    const LENGTHS: [u8; 13] = [0, 31, 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31];
    const DAYS_SINCE_MARCH: [u32; 13] = [0, 306, 337, 0, 31, 61, 92, 122, 153, 184, 214, 245, 275];
    const DASHES: u64 = 0xff00_00ff_0000_0000;
    const ONES: u64 = u64::MAX / 0xff;
    let first = u64::from_le_bytes(*text.first_chunk()?) ^ u64::from_le_bytes(*b"0000-00-");
    let last = u64::from(u16::from_le_bytes(*text.last_chunk()?) ^ u16::from_le_bytes(*b"00"));
    let digits = (first & 0xffff_ffff) | (first >> 40 << 32) | (last << 48);
    if (first & DASHES) | ((digits | digits.wrapping_add(0x76 * ONES)) & (0x80 * ONES)) != 0 {
        return None;
    }
    let [century, _, year, _, month, _, day, _] = (digits * 10 + (digits >> 8)).to_le_bytes();
    let year = u32::from(century) * 100 + u32::from(year);
    if day.wrapping_sub(1) >= *LENGTHS.get(usize::from(month))? && !is_leap_day(year, month, day) {
        return None;
    }
    // Years begin in March, and count from the year -400.
    let year = year + 400 - u32::from(month <= 2);
    let days = year * 365 + year / 4 - year / 100 + year / 400 + DAYS_SINCE_MARCH[usize::from(month)] + u32::from(day);
    Some(i64::from(days) - 865_566)
}

#[cold]
fn is_leap_day(year: u32, month: u8, day: u8) -> bool {
    (month, day) == (2, 29) && year.is_multiple_of(4) && (!year.is_multiple_of(100) || year.is_multiple_of(400))
}

/// Reads the digits after the decimal sign, and returns their milliseconds and the rest.
#[inline(always)]
fn fraction_ms(text: &[u8]) -> Option<(i64, &[u8])> {
    if let [first @ b'0'..=b'9', second, third, ref rest @ ..] = *text
        && let (Some(last_two), false) = (two_digits(second, third, 99), rest.first().is_some_and(u8::is_ascii_digit))
    {
        return Some((i64::from(first - b'0') * 100 + last_two, rest));
    }
    let (digits, rest) = text.split_at(text.iter().take_while(|byte| byte.is_ascii_digit()).count());
    let digit = |index: usize| digits.get(index).map_or(0, |digit| i64::from(digit - b'0'));
    (!digits.is_empty()).then_some((digit(0) * 100 + digit(1) * 10 + digit(2), rest))
}

/// Parses nothing, `Z`, `UTC`, `+HH`, `+HHmm` or `+HH:mm`. A space may precede a zone.
#[inline(always)]
fn offset_minutes(zone: &[u8]) -> Option<i64> {
    if zone.is_empty() {
        return Some(0);
    }
    let (sign, hours, minutes) = match *zone.strip_prefix(b" ").unwrap_or(zone) {
        [b'Z' | b'z'] | [b'U', b'T', b'C'] => return Some(0),
        [sign, h1, h2] => (sign, two_digits(h1, h2, 18)?, 0),
        [sign, h1, h2, m1, m2] | [sign, h1, h2, b':', m1, m2] => {
            (sign, two_digits(h1, h2, 18)?, two_digits(m1, m2, 59)?)
        }
        _ => return None,
    };
    match sign {
        b'+' => Some(hours * 60 + minutes),
        b'-' => Some(-(hours * 60 + minutes)),
        _ => None,
    }
}

#[inline(always)]
fn two_digits(tens: u8, ones: u8, max: i64) -> Option<i64> {
    let (tens, ones) = (tens.wrapping_sub(b'0'), ones.wrapping_sub(b'0'));
    let number = i64::from(tens) * 10 + i64::from(ones);
    (tens < 10 && ones < 10 && number <= max).then_some(number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_form_of_a_timestamp_is_read() {
        const TEN_O_CLOCK_MS: i64 = 1_736_935_200_000;
        let mut parser = TimestampParser::new();
        for (text, ms) in [
            ("2025-01-15", -36_000_000),
            ("2025-01-15T10:00", 0),
            ("2025-01-15 10:00:07", 7_000),
            ("2025-01-15T10:00:00.5Z", 500),
            ("2025-01-15T10:00:00.078", 78),
            ("2025-01-14T10:00:00.12Z", 120 - DAY_MS),
            ("2025-01-15T10:00:00,123456789012", 123),
            ("2025-01-15T11:30+01:30", 0),
            ("2025-01-15 05:00:00-05", 0),
            ("2025-01-15 12:00:00 +0200", 0),
            ("2025-01-15 10:00:00 UTC", 0),
        ] {
            assert_eq!(timestamp(text.as_bytes()), Some(TEN_O_CLOCK_MS + ms), "{text}");
            assert_eq!(parser.parse(text.as_bytes()), Some(TEN_O_CLOCK_MS + ms), "{text}");
        }
        assert_eq!(timestamp(b"1969-12-31T23:59:59.999"), Some(-1));
    }

    #[test]
    fn other_strings_are_no_timestamps() {
        let dates =
            ["", "2025-01", "2025-02-29", "2025-00-10", "2025-01-00", "2025/01/15", "2025-01-15T", "2025-01-15Z"];
        let times = ["24:00", "10:60", "10", "10:00:0", "10:00:00.", "10:00:00+1", "10:00 ", "10:00 PM", "10:00 +19"];
        let mut parser = TimestampParser::new();
        for text in dates.map(str::to_owned).into_iter().chain(times.map(|time| format!("2025-01-15T{time}"))) {
            assert_eq!(timestamp(text.as_bytes()), None, "{text}");
            assert_eq!([(); 2].map(|()| parser.parse(text.as_bytes())), [None; 2], "{text}");
        }
    }

    #[test]
    fn only_the_days_of_the_calendar_are_dates() {
        use leat_values::expr::time::{civil_from_days, days_from_civil};
        for year in [0, 1, 1900, 1969, 1970, 2000, 2023, 2024, 9999] {
            for (month, day) in (0..14).flat_map(|month| (0..33).map(move |day| (month, day))) {
                let expected =
                    Some(days_from_civil(year, month, day)).filter(|&it| civil_from_days(it) == (year, month, day));
                assert_eq!(date(format!("{year:04}-{month:02}-{day:02}").as_bytes()), expected);
            }
        }
        for (index, byte) in (0..10_usize).flat_map(|index| (0..=u8::MAX).map(move |byte| (index, byte))) {
            let mut text = *b"2001-01-01";
            let is_alike = if text[index] == b'-' { byte == b'-' } else { byte.is_ascii_digit() };
            text[index] = byte;
            assert!(is_alike || date(&text).is_none(), "{text:?}");
        }
    }

    #[test]
    fn a_date_has_no_time_of_day() {
        assert_eq!([date(b"1970-01-03"), date(b"1969-12-31T00:00:00Z")], [Some(2), Some(-1)]);
        assert_eq!(date(b"1970-01-03T00:01"), None);
    }
}
