//! A column, or a field or element inside one: the first pass profiles it, and then picks its type.

mod file_type;

use std::collections::{HashMap, HashSet};

use leat_json::write_string;
use leat_values::logical::LogicalType;

use crate::terminal::instant::date::DayMonthOrder;

use super::super::moment::{self, Moment};
use super::super::time::Format;
use super::super::{names, number};
use super::block::Kind;
use super::notes::Notes;
use super::profile::{self, DECIMAL_MARKS, Example, Location, ORDERS, Profile, Readings};
use super::value::Value;
use super::{DeclaredType, Digits, TableOptions};

/// The limit on columns, including nested ones.
const COLUMNS_MAX: usize = 100_000;
/// The limit on the paths of all columns, each of which repeats the names of its parents.
const PATH_BYTES_MAX: usize = 16 << 20;
/// A nested object with more field names than this is a map, and is kept as JSON text.
const STRUCT_FIELDS_MAX: usize = 1_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Type {
    Boolean,
    Bigint {
        decimal: char,
    },
    Double {
        decimal: char,
    },
    Decimal {
        decimal: char,
        digits: Digits,
    },
    Date {
        order: DayMonthOrder,
    },
    Timestamp {
        order: DayMonthOrder,
    },
    Time,
    Interval,
    Varchar,
    Struct,
    Array,
    Map,
    /// Every value has the type that its file declares.
    FromFile,
}

#[derive(Debug)]
pub(super) struct Column {
    pub(super) name: String,
    /// The names from the row down to this column, separated by dots. Empty for the row itself.
    pub(super) path: String,
    /// The name as a JSON string, followed by a colon.
    pub(super) json_key: Vec<u8>,
    pub(super) declared: Option<DeclaredType>,
    pub(super) data_type: Type,
    /// The scalar type that the files declare.
    pub(super) file_type: Option<LogicalType>,
    /// Why `file_type` is wider than a file declares.
    widening: Option<String>,
    /// The type of a map's keys. Its values are the `element`.
    key_type: LogicalType,
    /// The type of the values of a map that is loaded as a struct, because an option names a key.
    entry_type: Option<LogicalType>,
    pub(super) profile: Profile,
    pub(super) fields: Vec<Column>,
    field_indexes: HashMap<String, usize>,
    pub(super) element: Option<Box<Column>>,
}

/// The state of the first pass, other than the columns.
pub(super) struct Pass<'a> {
    pub(super) options: &'a TableOptions,
    pub(super) at: Location<'a>,
    pub(super) totals: &'a mut Totals,
    /// The names in options that are the exact path of a column, and so match no similar one.
    pub(super) exact_names: &'a HashSet<String>,
}

/// What the columns so far count towards the limits.
#[derive(Debug, Default)]
pub(super) struct Totals {
    columns: usize,
    path_bytes: usize,
}

/// The decimal mark and the order of day and month that the other columns agree on, as indexes.
#[derive(Clone, Copy, Default)]
pub(super) struct Locale {
    pub(super) decimal: Option<usize>,
    pub(super) order: Option<usize>,
    /// Semicolons are the usual delimiter where the comma is the decimal mark.
    pub(super) has_semicolons: bool,
    /// The files have different delimiters, so one says nothing about the numbers of another.
    pub(super) is_mixed: bool,
}

/// What picking the types yields, other than the types.
#[derive(Default)]
pub(super) struct Messages {
    pub(super) notes: Notes,
    pub(super) errors: Notes,
}

impl Column {
    /// The column that is the whole row.
    pub(super) fn row() -> Self {
        Column { data_type: Type::Struct, ..Column::new("", String::new(), None) }
    }

    fn new(name: &str, path: String, declared: Option<DeclaredType>) -> Self {
        let mut json_key = Vec::new();
        write_string(name, &mut json_key);
        json_key.push(b':');
        Column {
            name: name.to_owned(),
            path,
            json_key,
            declared,
            data_type: Type::Varchar,
            file_type: None,
            widening: None,
            key_type: LogicalType::Null,
            entry_type: None,
            profile: Profile::default(),
            fields: Vec::new(),
            field_indexes: HashMap::new(),
            element: None,
        }
    }

    fn child(name: &str, path: String, pass: &mut Pass<'_>) -> Result<Self, String> {
        pass.totals.columns += 1;
        pass.totals.path_bytes += path.len();
        if pass.totals.path_bytes > PATH_BYTES_MAX {
            return Err(
                "the names of the columns, each with those of its parents, exceed the limit of 16 MiB".to_owned()
            );
        }
        if pass.totals.columns > COLUMNS_MAX {
            return Err("the rows exceed the limit of 100,000 columns, including nested ones".to_owned());
        }
        let options = pass.options;
        let is_named = |name: &String| match pass.exact_names.contains(name) {
            true => *name == path,
            false => names::are_similar(name, &path) && !path.ends_with("[]"),
        };
        let declared = (options.types.iter().rfind(|(name, _)| is_named(name)).map(|(_, declared)| *declared))
            .or(options.timestamp.as_ref().filter(|name| is_named(name)).map(|_| DeclaredType::Timestamp))
            .or(options.all_strings.then_some(DeclaredType::Varchar));
        Ok(Column::new(name, path, declared))
    }

    /// The index of a field. Most rows have their fields in the same order, so `position` is tried
    /// first.
    #[inline]
    pub(super) fn field_index(&self, position: usize, name: &str) -> Option<usize> {
        match self.fields.get(position) {
            Some(field) if field.name == name => Some(position),
            _ => self.field_indexes.get(name).copied(),
        }
    }

    /// This column's nested fields and elements, at all levels.
    pub(super) fn descendants(&self) -> Vec<&Column> {
        let children = self.fields.iter().chain(self.element.as_deref());
        children.flat_map(|child| std::iter::once(child).chain(child.descendants())).collect()
    }

    /// The fast path of [`Column::observe`]. If it returns false, it has changed nothing.
    #[inline(always)]
    pub(super) fn observe_usual(&mut self, kind: Kind, text: &str, options: &TableOptions) -> bool {
        match (kind, self.declared) {
            (Kind::Absent | Kind::Null, _) | (Kind::Bare | Kind::Quoted, None) | (_, Some(DeclaredType::Varchar)) => {
                true
            }
            (_, Some(DeclaredType::Decimal(_))) => false,
            _ => {
                options.nulls.iter().any(|null| null == text)
                    || self.profile.observe_usual(kind, text, &options.time_parser)
            }
        }
    }

    /// The index of each of these fields.
    pub(super) fn find_fields(&self, names: &[String]) -> Vec<Option<usize>> {
        names.iter().enumerate().map(|(position, name)| self.field_index(position, name)).collect()
    }

    /// Profiles a value.
    pub(super) fn observe(&mut self, value: &Value<'_>, pass: &mut Pass<'_>) -> Result<(), String> {
        if is_null(value, pass.options) || self.declared == Some(DeclaredType::Varchar) {
            return Ok(());
        }
        if matches!(value, Value::Typed(_)) && self.declared.is_none() {
            return Ok(());
        }
        if let (Value::Map(entries), Some(entry_type)) = (value, self.entry_type.clone()) {
            return self.observe_as_fields(entries, &entry_type, pass);
        }
        self.profile.observe(value, pass.at, &pass.options.time_parser, self.declared);
        match value {
            Value::Object(_) if self.is_map() => {}
            Value::Object(fields) => {
                for (position, (name, value)) in fields.iter().enumerate() {
                    if let Some(field) = self.fields.get_mut(position)
                        && field.name == **name
                        && value.as_scalar().is_some_and(|(kind, text)| field.observe_usual(kind, text, pass.options))
                    {
                        continue;
                    }
                    self.field_mut(position, name, pass)?.observe(value, pass)?;
                    if self.is_map() {
                        break;
                    }
                }
            }
            Value::Array(elements) => {
                let element = self.element_mut(pass)?;
                elements.iter().try_for_each(|value| element.observe(value, pass))?;
            }
            Value::Map(entries) => {
                let element = self.element_mut(pass)?;
                entries.iter().try_for_each(|(_, value)| element.observe(value, pass))?;
            }
            _ => {}
        }
        Ok(())
    }

    /// A field, which is created if it is new.
    fn field_mut(&mut self, position: usize, name: &str, pass: &mut Pass<'_>) -> Result<&mut Column, String> {
        let index = self.field_index(position, name).unwrap_or(self.fields.len());
        if index == self.fields.len() {
            let path = if self.path.is_empty() { name.to_owned() } else { format!("{}.{name}", self.path) };
            self.fields.push(Column::child(name, path, pass)?);
            self.field_indexes.insert(name.to_owned(), index);
        }
        Ok(&mut self.fields[index])
    }

    fn element_mut(&mut self, pass: &mut Pass<'_>) -> Result<&mut Column, String> {
        let element = match self.element.take() {
            Some(element) => element,
            None => Box::new(Column::child("", format!("{}[]", self.path), pass)?),
        };
        Ok(self.element.insert(element).as_mut())
    }

    fn is_map(&self) -> bool {
        self.fields.len() > STRUCT_FIELDS_MAX && self.data_type != Type::Struct
    }

    /// Whether the column, or the elements inside it, have objects or arrays beside other values.
    fn has_mixed_nesting(&self) -> bool {
        let Profile { values, objects, arrays, maps, .. } = self.profile;
        let values = values + u64::from(self.file_type.as_ref().is_some_and(|scalar| *scalar != LogicalType::Null));
        [objects, arrays, maps].iter().any(|count| (1..values).contains(count))
            || self.element.as_ref().is_some_and(|element| element.has_mixed_nesting())
    }

    /// Picks the types of this column's fields and elements.
    pub(super) fn pick_types(&mut self, locale: Locale, options: &TableOptions, messages: &mut Messages) {
        for column in self.fields.iter_mut().chain(self.element.as_deref_mut()) {
            column.settle_type(locale, options, messages);
            if matches!(column.data_type, Type::Struct | Type::Array | Type::Map) {
                column.pick_types(locale, options, messages);
            } else {
                (column.fields, column.element) = (Vec::new(), None);
            }
            column.note_markers(messages);
        }
    }

    fn pick_type(&self, locale: Locale, options: &TableOptions, messages: &mut Messages) -> Type {
        let profile = &self.profile;
        if self.declared == Some(DeclaredType::Timestamp) {
            return self.pick_moment(locale, options, messages).unwrap_or_else(|| {
                let tallies = profile.moments.tallies.iter().filter(|tally| !tally.fits_all());
                if let Some(misfit) =
                    tallies.max_by_key(|tally| tally.fits).and_then(|tally| tally.first_misfit.as_ref())
                {
                    let text = format!("{misfit} is not a time: specify its unit or a pattern with --time-format");
                    messages.errors.add("time", &self.path, text);
                }
                Type::Varchar
            });
        }
        if let Some(DeclaredType::Decimal(_)) = self.declared {
            return self.pick_number(locale, options, messages).unwrap_or_else(|| {
                let closest = profile.numbers.tallies.iter().max_by_key(|tally| tally.fits);
                let misfit = closest.and_then(|tally| tally.first_misfit.as_ref());
                misfit.map_or(Type::Varchar, |example| self.reject_misfit(example, "--type", messages))
            });
        }
        if profile.values == 0 {
            Type::Varchar
        } else if self.has_mixed_nesting() || self.is_map() {
            let text = "loaded as JSON text, because the values have no common structure".to_owned();
            messages.notes.add("nesting", &self.path, text);
            Type::Varchar
        } else if profile.objects > 0 {
            Type::Struct
        } else if profile.arrays > 0 {
            Type::Array
        } else if profile.maps > 0 {
            Type::Map
        } else if profile.clocks == profile.values {
            if profile.has_durations { Type::Interval } else { Type::Time }
        } else if profile.booleans.fits_all() {
            Type::Boolean
        } else {
            let typed =
                self.pick_moment(locale, options, messages).or_else(|| self.pick_number(locale, options, messages));
            typed.unwrap_or_else(|| {
                self.note_misfit(messages);
                Type::Varchar
            })
        }
    }

    fn pick_number(&self, locale: Locale, options: &TableOptions, messages: &mut Messages) -> Option<Type> {
        let numbers = &self.profile.numbers;
        let specified = DECIMAL_MARKS.iter().position(|&mark| Some(mark) == options.decimal);
        // Without a sign of decimal commas, `2.000` is what it is in every programming language.
        let usual =
            |example: &Example| locale.decimal.or((!example.text.contains(',') && !locale.has_semicolons).then_some(0));
        let mut picked = pick_reading(numbers, specified, usual)?;
        if let Some(example) = numbers.first_ambiguous.as_ref().filter(|_| locale.is_mixed && specified.is_none()) {
            let is_plain = matches!(picked, Ok(0)) && !example.text.contains(',') && !locale.has_semicolons;
            picked = if is_plain { picked } else { Err(Doubt::Ambiguous(example)) };
        }
        let index = match picked {
            Ok(index) => index,
            Err(Doubt::Contradicts(example)) => return Some(self.reject_misfit(example, "--decimal", messages)),
            Err(Doubt::Ambiguous(example)) => {
                let text = format!(
                    "{example} may have a decimal mark or a thousands separator: specify --decimal , \
                     or --decimal ."
                );
                messages.errors.add("decimal", &self.path, text);
                return Some(Type::Varchar);
            }
        };
        let (tally, decimal) = (&numbers.tallies[index], DECIMAL_MARKS[index]);
        let digits = match self.declared {
            Some(DeclaredType::Decimal(digits)) => Some(digits),
            _ => None,
        };
        if let Some((example, digits)) = tally.first_too_long.as_ref().zip(digits) {
            let text = format!("{example} does not fit {digits}: specify more digits with --type");
            messages.errors.add("digits", &self.path, text);
        }
        if let Some(huge) = self.profile.first_huge.as_ref().filter(|_| !tally.is_fine_grained && digits.is_none()) {
            messages.notes.add("huge", &self.path, format!("VARCHAR, because {huge} does not fit in 64 bits"));
            return Some(Type::Varchar);
        }
        if let Some(example) = &tally.first_converted {
            let cell = Value::Cell(&example.text);
            let number = profile::read_number(&cell, decimal).unwrap_or_default();
            let text = format!("`{}` is read as {number}: --decimal sets the decimal mark", example.text);
            messages.notes.add(["point", "comma"][index], &self.path, text);
        }
        if let Some(digits) = digits {
            return Some(Type::Decimal { decimal, digits });
        }
        if let Some(example) = tally.first_rounded.as_ref().filter(|_| tally.is_fine_grained) {
            let text = format!("SQL rounds {example} to a DOUBLE: --type COLUMN=varchar keeps every digit");
            messages.notes.add("rounded", &self.path, text);
        }
        Some(if tally.is_fine_grained { Type::Double { decimal } } else { Type::Bigint { decimal } })
    }

    fn pick_moment(&self, locale: Locale, options: &TableOptions, messages: &mut Messages) -> Option<Type> {
        let moments = &self.profile.moments;
        let specified = ORDERS.iter().position(|&order| Some(Format::Order(order)) == options.time_parser.format);
        // Dates with dots put the day first.
        let is_dotted = |example: &Example| example.text.trim_start_matches(char::is_numeric).starts_with('.');
        let picked = pick_reading(moments, specified, |example| is_dotted(example).then_some(0).or(locale.order))?;
        let times = &self.profile.times;
        if let Some(example) = times.first_off_pattern.as_ref().filter(|_| times.has_pattern) {
            return Some(self.reject_misfit(example, "--time-format", messages));
        }
        let is_year_first = options.time_parser.format == Some(Format::YearFirst);
        let is_specified = specified.is_some() || is_year_first || times.has_pattern;
        if let Some(example) = self.year_first_example().filter(|example| !is_specified && !is_dotted(example)) {
            let text = format!("{example} may begin or end with the year: specify --time-format ymd, dmy or mdy");
            return Some(self.report_ambiguous("year", text, messages));
        }
        let index = match picked {
            Ok(index) => index,
            Err(Doubt::Contradicts(example)) => return Some(self.reject_misfit(example, "--time-format", messages)),
            Err(Doubt::Ambiguous(example)) => {
                let text = format!(
                    "{example} may begin with the day or with the month: specify --time-format dmy or \
                     --time-format mdy"
                );
                return Some(self.report_ambiguous("order", text, messages));
            }
        };
        let (tally, order) = (&moments.tallies[index], ORDERS[index]);
        let has_time = tally.is_fine_grained || self.declared.is_some();
        if let Some(example) = &tally.first_converted {
            let mut iso = Vec::new();
            let read = profile::read_moment(&Value::Cell(&example.text), order, &options.time_parser, true);
            read.inspect(|moment| moment.write(&mut iso, has_time));
            let is_date = is_year_first || Moment::read(&example.text, order).is_some();
            let has_short_year = is_date && moment::has_short_year(&example.text);
            let years = if has_short_year { ", with years from 1970 to 2069" } else { "" };
            let text = format!("converted to ISO 8601{years}: `{}` is {}", example.text, String::from_utf8_lossy(&iso));
            let subjects = if has_short_year { ["dmy", "mdy"] } else { ["dmyyyy", "mdyyyy"] };
            messages.notes.add(subjects[index], &self.path, text);
        }
        if has_time {
            self.note_times(options, messages);
        }
        Some(if has_time { Type::Timestamp { order } } else { Type::Date { order } })
    }

    /// Reports dates that have several readings. Those that their file has as strings stay strings.
    fn report_ambiguous(&self, subject: &str, text: String, messages: &mut Messages) -> Type {
        match self.profile.has_cells || self.declared.is_some() {
            true => messages.errors.add(subject, &self.path, text),
            false => messages.notes.add(subject, &self.path, format!("VARCHAR, because {text}")),
        }
        Type::Varchar
    }

    /// The first value, if all of them may begin with a year of two digits.
    fn year_first_example(&self) -> Option<&Example> {
        let times = &self.profile.times;
        times.first_year_first.as_ref().filter(|_| times.year_first == self.profile.values)
    }

    /// Reports a value that could be read only against what `option` says.
    fn reject_misfit(&self, example: &Example, option: &'static str, messages: &mut Messages) -> Type {
        let text = format!("{example} does not match {option}: --type COLUMN=varchar loads the column as it is");
        messages.errors.add(option, &self.path, text);
        Type::Varchar
    }

    /// Reports the times that SQL does not see as they are written.
    fn note_times(&self, options: &TableOptions, messages: &mut Messages) {
        let times = &self.profile.times;
        for (example, text) in [
            (
                &times.first_ambiguous_local,
                "is skipped or repeated by a change of the clocks: it gets the offset from before the change",
            ),
            (&times.first_leap_second, "is a leap second, and becomes the second before it"),
            (&times.first_nanos, "is more precise than SQL's microseconds: --type COLUMN=varchar keeps every digit"),
        ] {
            if let Some(example) = example {
                messages.notes.add(text, &self.path, format!("{example} {text}"));
            }
        }
        if options.time_parser.zone.as_ref().is_some_and(|zone| zone.iana_name() != Some("UTC")) {
            let text = "SQL's days and hours are in UTC: without --time-zone, they are those of the file";
            messages.notes.add("zone", &self.path, text.to_owned());
        }
    }

    /// Explains why a column is `VARCHAR`, if many of its values have another type.
    fn note_misfit(&self, messages: &mut Messages) {
        let profile = &self.profile;
        let numbers = profile.numbers.tallies.iter().map(|tally| ("a number", tally));
        let moments = profile.moments.tallies.iter().map(|tally| ("a date", tally));
        let candidates = numbers.chain(moments).chain([("a boolean", &profile.booleans)]).rev();
        let closest = candidates.filter(|(_, tally)| !tally.fits_all()).max_by_key(|(_, tally)| tally.fits);
        let is_infinite = |example: &Example| example.text.trim().parse().is_ok_and(f64::is_infinite);
        let closest = closest.filter(|(_, tally)| {
            tally.fits * 2 >= profile.values || (tally.fits > 0 && tally.first_misfit.as_ref().is_some_and(is_infinite))
        });
        if let Some(example) =
            self.year_first_example().filter(|_| profile.moments.tallies.iter().all(|tally| !tally.fits_all()))
        {
            let text = format!("VARCHAR: if {example} begins with the year, specify --time-format ymd");
            messages.notes.add("year", &self.path, text);
        } else if let Some((noun, Some(misfit))) = closest.map(|(noun, tally)| (noun, &tally.first_misfit)) {
            let remedy = match misfit.text.as_bytes() {
                [b'0', b'0'..=b'9', ..] if noun == "a number" => "has a leading zero".to_owned(),
                _ if !profile.has_cells && noun == "a number" && number::is_json_decimal(&misfit.text) => {
                    "is text in the file: --type 'COLUMN=decimal(18,2)' converts it".to_owned()
                }
                _ if !profile.has_cells
                    && noun == "a date"
                    && ORDERS.into_iter().any(|order| Moment::read(&misfit.text, order).is_some()) =>
                {
                    "is not a date like the others: --type COLUMN=timestamp converts text".to_owned()
                }
                _ => format!("is not {noun}: if it stands for a missing value, specify it with --null"),
            };
            messages.notes.add(&remedy, &self.path, format!("VARCHAR, because {misfit} {remedy}"));
        } else if let Some(first) = profile.numbers.tallies[0]
            .first_misfit
            .as_ref()
            .filter(|first| profile.has_cells && number::has_unit(&first.text))
        {
            messages.notes.add("unit", &self.path, format!("VARCHAR, because the number {first} has a unit"));
        } else if let Some(typed) = &profile.first_typed {
            messages.notes.add("typed", &self.path, format!("VARCHAR, so {typed} becomes a string like the others"));
        }
    }

    fn note_markers(&self, messages: &mut Messages) {
        let Some(marker) = &self.profile.first_marker else { return };
        if self.data_type != Type::Varchar {
            let text = format!("markers such as `{}` are read as null: --type COLUMN=varchar keeps them", marker.text);
            messages.notes.add("null", &self.path, text);
        } else if ["NA", "N/A", "NULL", "\\N"].contains(&marker.text.trim()) {
            let text = format!("`{0}` stays a string: --null '{0}' reads it as null", marker.text);
            messages.notes.add("marker", &self.path, text);
        }
    }
}

/// Whether a value is null in a column of any type.
#[inline]
pub(super) fn is_null(value: &Value<'_>, options: &TableOptions) -> bool {
    matches!(value, Value::Null) || options.nulls.iter().any(|null| value.text() == Some(null))
}

/// Why no reading is taken although one fits all values.
#[derive(Clone, Copy)]
enum Doubt<'a> {
    /// This value fits both readings, with different results.
    Ambiguous(&'a Example),
    /// This value does not fit the specified reading.
    Contradicts(&'a Example),
}

/// The index of the reading that fits all values, or `None`. No other than the `specified` one is
/// taken. If both fit with different results, it is the `usual` one for the first such value.
fn pick_reading(
    readings: &Readings,
    specified: Option<usize>,
    usual: impl FnOnce(&Example) -> Option<usize>,
) -> Option<Result<usize, Doubt<'_>>> {
    let fits = |index: &usize| readings.tallies[*index].fits_all();
    if let Some(index) = specified {
        return match &readings.tallies[index].first_misfit {
            None => Some(Ok(index)),
            Some(misfit) => readings.only_fit().map(|_| Err(Doubt::Contradicts(misfit))),
        };
    }
    match (readings.only_fit(), &readings.first_ambiguous) {
        (Some(index), _) => Some(Ok(index)),
        (None, _) if !fits(&0) => None,
        (None, None) => Some(Ok(0)),
        (None, Some(example)) => Some(usual(example).ok_or(Doubt::Ambiguous(example))),
    }
}
