//! Counts which types the values of a column fit, under each decimal mark and each order of day
//! and month. One value such as `13/01/2013` then settles the reading of the whole column.

use std::borrow::Cow;
use std::fmt;

use crate::terminal::instant::date::{self, DayMonthOrder};

use super::super::moment::{self, Moment};
use super::super::time::{self, Format, TimeParser};
use super::super::{number, truncate};
use super::DeclaredType;
use super::block::Kind;
use super::value::Value;

/// A type is no longer tried once it has failed for most of this many values.
const TRIAL_VALUES: u64 = 200;

/// Where a value is.
#[derive(Clone, Copy)]
pub(super) struct Location<'a> {
    pub(super) file: &'a str,
    pub(super) line: u64,
}

/// A value and its location, for a message.
#[derive(Clone, Debug)]
pub(super) struct Example {
    pub(super) text: String,
    location: String,
}

impl Example {
    fn new(text: &str, at: Location<'_>) -> Self {
        Example { text: truncate(text), location: format!("{}, line {}", at.file, at.line) }
    }
}

impl fmt::Display for Example {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "`{}` ({})", self.text, self.location)
    }
}

fn remember(example: &mut Option<Example>, text: &str, at: Location<'_>) {
    example.get_or_insert_with(|| Example::new(text, at));
}

/// How many values fit one type.
#[derive(Debug, Default)]
pub(super) struct Tally {
    pub(super) fits: u64,
    pub(super) first_misfit: Option<Example>,
    /// The first value that is written differently than it was read.
    pub(super) first_converted: Option<Example>,
    /// The first number with more digits than a `DOUBLE` has.
    pub(super) first_rounded: Option<Example>,
    /// The first number that does not fit the decimal type that the user has declared.
    pub(super) first_too_long: Option<Example>,
    /// A value has a fraction, an exponent or a time of day.
    pub(super) is_fine_grained: bool,
}

impl Tally {
    pub(super) fn fits_all(&self) -> bool {
        self.first_misfit.is_none()
    }

    fn is_hopeless(&self, values: u64) -> bool {
        values > TRIAL_VALUES && self.fits * 2 < values && !self.fits_all()
    }

    fn count(&mut self, fits: bool, text: &str, at: Location<'_>) {
        self.fits += u64::from(fits);
        if !fits {
            remember(&mut self.first_misfit, text, at);
        }
    }
}

/// The values of a column under two readings of the same text.
#[derive(Debug, Default)]
pub(super) struct Readings {
    /// In the order of [`DECIMAL_MARKS`] or [`ORDERS`].
    pub(super) tallies: [Tally; 2],
    /// The first value that fits both readings, with different results.
    pub(super) first_ambiguous: Option<Example>,
}

impl Readings {
    /// The index of the only reading that fits all values, if there is one.
    pub(super) fn only_fit(&self) -> Option<usize> {
        let [first, second] = self.tallies.each_ref().map(Tally::fits_all);
        (first != second).then_some(usize::from(second))
    }
}

pub(super) const DECIMAL_MARKS: [char; 2] = ['.', ','];
pub(super) const ORDERS: [DayMonthOrder; 2] = [DayMonthOrder::DayFirst, DayMonthOrder::MonthFirst];

/// What the times of a column show, whatever the order of day and month.
#[derive(Debug, Default)]
pub(super) struct TimeDetails {
    /// The number of values that may begin with a year of two digits, and the first of them.
    pub(super) year_first: u64,
    pub(super) first_year_first: Option<Example>,
    /// Whether a value matches the pattern of `--time-format`.
    pub(super) has_pattern: bool,
    /// The first value that neither matches that pattern nor is in ISO 8601.
    pub(super) first_off_pattern: Option<Example>,
    /// The first time that the clocks of `--time-zone` skip or repeat.
    pub(super) first_ambiguous_local: Option<Example>,
    pub(super) first_leap_second: Option<Example>,
    /// Whether a time is more precise than a millisecond.
    pub(super) has_micros: bool,
    /// Whether a time has an offset, or gets one from `--time-zone`.
    pub(super) has_instants: bool,
    /// Whether the column is declared `WITHOUT TIME ZONE`.
    pub(super) is_local: bool,
    pub(super) first_nanos: Option<Example>,
}

impl TimeDetails {
    fn observe(&mut self, text: &str, moment: Option<Moment>, at: Location<'_>, parser: &TimeParser) {
        if Moment::read_year_first(text).is_some() {
            self.year_first += 1;
            remember(&mut self.first_year_first, text, at);
        }
        let Some(moment) = moment else { return };
        if let Some(Format::Pattern(pattern)) = &parser.format {
            if Moment::read_pattern(text, pattern).is_some() {
                self.has_pattern = true;
            } else if !moment::is_iso(text) {
                remember(&mut self.first_off_pattern, text, at);
            }
        }
        if parser.zone.as_ref().is_some_and(|zone| moment.is_ambiguous_in(zone)) {
            remember(&mut self.first_ambiguous_local, text, at);
        }
        if text.contains(":60") {
            remember(&mut self.first_leap_second, text, at);
        }
        self.has_instants |= moment.has_offset() || parser.zone.is_some();
        self.has_micros |= moment.subsec_nanos() % 1_000_000 != 0;
        if moment.subsec_nanos() % 1_000 != 0 {
            remember(&mut self.first_nanos, text, at);
        }
    }
}

/// What a column holds.
#[derive(Debug, Default)]
pub(super) struct Profile {
    /// The number of values, other than nulls, null markers and scalars of a declared type.
    pub(super) values: u64,
    pub(super) objects: u64,
    pub(super) arrays: u64,
    pub(super) maps: u64,
    /// The number of times of day and durations, and whether there are any of the latter.
    pub(super) clocks: u64,
    pub(super) has_durations: bool,
    pub(super) booleans: Tally,
    pub(super) numbers: Readings,
    /// Whether a number is NaN or infinite.
    pub(super) has_non_finite: bool,
    pub(super) moments: Readings,
    pub(super) times: TimeDetails,
    /// The number of integers that could be Unix times or dates such as `20130115`.
    pub(super) numeric_times: u64,
    /// The first integer that does not fit in 64 bits.
    pub(super) first_huge: Option<Example>,
    /// The first value that the file does not have as text.
    pub(super) first_typed: Option<Example>,
    pub(super) first_marker: Option<Example>,
    /// Whether a value is a cell, whose notation says something about the file's locale.
    pub(super) has_cells: bool,
}

impl Profile {
    pub(super) fn is_empty(&self) -> bool {
        self.values == 0 && self.first_marker.is_none()
    }

    /// The fast path of [`Profile::observe`] for a column that is no declared decimal, once at most one
    /// type is still tried. If the value could be an example, it changes nothing and returns false.
    #[inline(always)]
    pub(super) fn observe_usual(&mut self, kind: Kind, text: &str, parser: &TimeParser) -> bool {
        let (is_cell, is_number) = match kind {
            Kind::Cell if self.has_cells => (true, false),
            Kind::String => (false, false),
            Kind::Quoted if self.first_typed.is_some() => (false, false),
            Kind::Number if self.first_typed.is_some() => (false, true),
            _ => return false,
        };
        let values = self.values + 1;
        let is_tried = |readings: &Readings| !readings.tallies.iter().all(|tally| tally.is_hopeless(values));
        let is_counted = match (is_tried(&self.numbers), is_tried(&self.moments)) {
            _ if self.booleans.fits_all() => false,
            (true, false) if is_cell || is_number => self.count_usual_number(text, is_cell),
            (false, true) if !is_number && parser.format.is_none() && parser.zone.is_none() => {
                self.count_usual_moment(text)
            }
            (false, false) if !is_number => {
                let text = text.trim_ascii();
                text.len() > "false".len()
                    || (!number::is_null_marker(text) && read_boolean(&Value::Cell(text)).is_none())
            }
            _ => false,
        };
        self.values += u64::from(is_counted);
        is_counted
    }

    #[inline]
    fn count_usual_number(&mut self, text: &str, is_cell: bool) -> bool {
        let Some(scale) = number::json_decimal_scale(text) else { return false };
        let whole = &text[..text.len() - scale - usize::from(scale > 0)];
        let [point, comma] = &mut self.numbers.tallies;
        let fits_comma = match scale {
            0 => true,
            _ if comma.is_hopeless(self.values + 1) => false,
            _ if !is_cell => true,
            // The point may separate thousands.
            3 if matches!(whole.trim_start_matches('-').as_bytes(), [b'1'..=b'9', rest @ ..] if rest.len() < 3) => {
                if self.numbers.first_ambiguous.is_none() || comma.first_converted.is_none() {
                    return false;
                }
                true
            }
            _ if comma.fits_all() => return false,
            _ => false,
        };
        let lacks_rounded = |tally: &Tally| tally.fits_all() && tally.first_rounded.is_none();
        if text.len() > 15
            && (!number::fits_in_i64(whole)
                || ((lacks_rounded(point) || lacks_rounded(comma)) && !number::fits_in_f64(text)))
        {
            return false;
        }
        point.fits += 1;
        point.is_fine_grained |= scale > 0;
        comma.fits += u64::from(fits_comma);
        comma.is_fine_grained |= fits_comma && !is_cell && scale > 0;
        self.numeric_times += u64::from(self.numeric_times == self.values && may_be_time(whole));
        true
    }

    #[inline]
    fn count_usual_moment(&mut self, text: &str) -> bool {
        let Some(moment) = Moment::read_rfc_3339(text) else { return false };
        if moment.subsec_nanos() % 1_000 != 0 && self.times.first_nanos.is_none() {
            return false;
        }
        self.times.has_instants |= moment.has_offset();
        self.times.has_micros |= moment.subsec_nanos() % 1_000_000 != 0;
        for tally in &mut self.moments.tallies {
            tally.fits += 1;
            tally.is_fine_grained |= moment.has_time;
        }
        true
    }

    /// Counts a value that is not null.
    pub(super) fn observe(
        &mut self,
        value: &Value<'_>,
        at: Location<'_>,
        parser: &TimeParser,
        declared: Option<DeclaredType>,
    ) {
        let cell = value.string_as_cell().filter(|_| matches!(declared, Some(DeclaredType::Decimal(_))));
        let value = cell.as_ref().unwrap_or(value);
        let text = match value {
            Value::Object(_) | Value::Map(_) => "{...}",
            Value::Array(_) => "[...]",
            scalar => scalar.text().unwrap_or_default().trim_ascii(),
        };
        if is_marker(value) {
            return remember(&mut self.first_marker, value.text().unwrap_or(text), at);
        }
        self.has_non_finite |= matches!(value, Value::Number(number) if !is_finite(number));
        self.values += 1;
        self.objects += u64::from(matches!(value, Value::Object(_)));
        self.arrays += u64::from(matches!(value, Value::Array(_)));
        self.maps += u64::from(matches!(value, Value::Map(_)));
        self.clocks += u64::from(matches!(value, Value::Clock { .. }));
        self.has_durations |= matches!(value, Value::Clock { is_duration: true, .. });
        self.has_cells |= matches!(value, Value::Cell(_));
        if !matches!(value, Value::Cell(_) | Value::String(_) | Value::Text(_)) {
            remember(&mut self.first_typed, text, at);
        }
        self.booleans.count(read_boolean(value).is_some(), text, at);
        if !self.numbers.tallies.iter().all(|tally| tally.is_hopeless(self.values)) {
            self.observe_number(value, text, at, declared);
        }
        if !self.moments.tallies.iter().all(|tally| tally.is_hopeless(self.values)) {
            self.observe_moment(value, text, at, parser, declared == Some(DeclaredType::Timestamp));
        }
    }

    fn observe_number(&mut self, value: &Value<'_>, text: &str, at: Location<'_>, declared: Option<DeclaredType>) {
        let point = read_number(value, '.');
        let is_same = !text.contains(['.', ',']);
        let comma = match &self.numbers.tallies[1] {
            _ if is_same => point.clone(),
            tally if tally.is_hopeless(self.values) => None,
            _ => read_number(value, ','),
        };
        if point.is_some() && comma.is_some() && point != comma {
            remember(&mut self.numbers.first_ambiguous, text, at);
        }
        for (tally, number) in self.numbers.tallies.iter_mut().zip([&point, &comma]) {
            // `--null` takes the value with its spaces.
            tally.count(number.is_some(), value.text().unwrap_or(text), at);
            let Some(number) = number else { continue };
            tally.is_fine_grained |= !is_integer(number);
            if tally.fits_all() && tally.first_rounded.is_none() && !number::fits_in_f64(number) {
                remember(&mut tally.first_rounded, text, at);
            }
            if matches!(declared, Some(DeclaredType::Decimal(digits)) if !(is_finite(number) && digits.fit(number).is_some()))
            {
                remember(&mut tally.first_too_long, text, at);
            }
            if number != text {
                remember(&mut tally.first_converted, text, at);
            }
        }
        let Some(number) = point else { return };
        if is_integer(&number) && !number::fits_in_i64(&number) {
            remember(&mut self.first_huge, text, at);
        }
        if self.numeric_times + 1 == self.values {
            let whole = number.split('.').next().unwrap_or_default();
            self.numeric_times += u64::from(may_be_time(whole));
        }
    }

    fn observe_moment(&mut self, value: &Value<'_>, text: &str, at: Location<'_>, parser: &TimeParser, is_time: bool) {
        let is_iso = moment::is_iso(text);
        let day_first = read_moment(value, ORDERS[0], parser, is_time);
        let month_first = if is_iso { day_first } else { read_moment(value, ORDERS[1], parser, is_time) };
        if day_first.is_some() && month_first.is_some() && day_first != month_first {
            remember(&mut self.moments.first_ambiguous, text, at);
        }
        self.times.observe(text, day_first.or(month_first), at, parser);
        for (tally, moment) in self.moments.tallies.iter_mut().zip([day_first, month_first]) {
            tally.count(moment.is_some(), value.text().unwrap_or(text), at);
            let Some(moment) = moment else { continue };
            tally.is_fine_grained |= moment.has_time;
            if !is_iso {
                remember(&mut tally.first_converted, text, at);
            }
        }
    }
}

/// Whether an integer could be a Unix time or a date such as `20130115`.
fn may_be_time(integer: &str) -> bool {
    matches!(integer.len(), 9 | 10 | 12 | 13 | 16 | 19) || date::read_digits(integer).is_some()
}

/// Whether a value is null in a column of any type other than `VARCHAR`.
pub(super) fn is_marker(value: &Value<'_>) -> bool {
    matches!(value, Value::Cell(_) | Value::String(_) | Value::Typed(_))
        && value.text().is_some_and(|text| number::is_null_marker(text.trim_ascii()))
}

pub(super) fn is_finite(number: &str) -> bool {
    !matches!(number, "NaN" | "Infinity" | "-Infinity")
}

/// Whether SQL could not read a JSON number, such as `1e999`.
fn exceeds_double(number: &str) -> bool {
    number.contains(['e', 'E']) && number.parse().is_ok_and(f64::is_infinite)
}

pub(super) fn is_integer(number: &str) -> bool {
    is_finite(number) && !number.bytes().any(|byte| matches!(byte, b'.' | b'e' | b'E'))
}

pub(super) fn read_boolean(value: &Value<'_>) -> Option<bool> {
    match value {
        Value::Boolean(boolean) => Some(*boolean),
        Value::Cell(text) if text.trim_ascii().eq_ignore_ascii_case("true") => Some(true),
        Value::Cell(text) if text.trim_ascii().eq_ignore_ascii_case("false") => Some(false),
        _ => None,
    }
}

/// The value as a JSON number. A JSON string is not one, since the file could have had a number.
pub(super) fn read_number<'a>(value: &'a Value<'_>, decimal: char) -> Option<Cow<'a, str>> {
    match value {
        Value::Number(number) if exceeds_double(number) => None,
        Value::Number(number) => Some(Cow::Borrowed(number)),
        Value::Typed(typed) => match typed.json() {
            Some(json) => json.parse::<f64>().is_ok().then_some(Cow::Borrowed(json)),
            None => number::read_in_column(typed.text.trim_ascii(), decimal),
        },
        Value::Cell(text) => number::read_in_column(text.trim_ascii(), decimal),
        _ => None,
    }
}

/// The value as a date or time. A number is one only if `is_time` is set.
pub(super) fn read_moment(
    value: &Value<'_>,
    order: DayMonthOrder,
    parser: &TimeParser,
    is_time: bool,
) -> Option<Moment> {
    let text = value.text().filter(|_| is_time || !matches!(value, Value::Number(_) | Value::Text(_)))?.trim_ascii();
    let by_pattern = match &parser.format {
        Some(Format::Pattern(pattern)) => Moment::read_pattern(text, pattern),
        Some(Format::YearFirst) if time::with_century(text).is_some() => return Moment::read_year_first(text),
        _ => None,
    };
    by_pattern.or_else(|| Moment::read(text, order)).or_else(|| Moment::read_number(is_time.then_some(text)?, parser))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::input::tests::random_texts;

    #[test]
    fn the_fast_path_counts_like_the_general_one() {
        let parts: [&[&str]; 2] = [
            &[
                "0",
                "-12",
                "007",
                "1700000000",
                "99999999999999999999",
                "2024-02-29",
                "2024-02-29 08:00:00",
                "NA",
                "true",
            ],
            &["", "", " ", ".5", ".250", ",5", ".1234567", ".12345678901234567891", "Z"],
        ];
        let (parser, mut texts) = (TimeParser { format: None, zone: None }, random_texts(&parts));
        for usual in ["7", "1700000000", "1.5", "1.250", "2024-01-01", "word", "true"] {
            for round in 0..12 {
                let (mut fast, mut general) = (Profile::default(), Profile::default());
                for line in 0..TRIAL_VALUES + 80 {
                    let text = if line < TRIAL_VALUES + 5 { usual.to_owned() } else { texts.next().unwrap() };
                    let value = match round % 2 {
                        0 => Value::Cell(&text),
                        _ if number::is_json_decimal(&text) => Value::Number(Cow::Borrowed(&text)),
                        _ => Value::String(Cow::Borrowed(&text)),
                    };
                    let at = Location { file: "FILE", line };
                    general.observe(&value, at, &parser, None);
                    let (kind, text) = value.as_scalar().unwrap();
                    if !fast.observe_usual(kind, text, &parser) {
                        fast.observe(&value, at, &parser, None);
                    }
                }
                assert_eq!(format!("{fast:?}"), format!("{general:?}"));
            }
        }
    }
}
