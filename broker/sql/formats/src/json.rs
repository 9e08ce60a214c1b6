//! Reads JSON to columns in one pass, and skips unused fields.

use super::error::FormatError;
use super::scalar::{self, ReadOptions};
use super::{WarningCounter, WarningKind, Warnings, micros};
use leat_json::compact;
use leat_values::decimal::Decimal;
use leat_values::expr::CastRules;
use leat_values::value::{Type, Value};
use serde::Deserialize;
use serde::de::{self, DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;
use std::cell::Cell;
use std::collections::BTreeSet;
use std::fmt;

/// The fields to read from a key or a value.
#[derive(Debug, Clone)]
pub(super) struct Projection {
    fields: Vec<ProjectedField>,
    ignore_case: bool,
}

/// A field to read.
#[derive(Debug, Clone)]
pub(super) struct ProjectedField {
    pub(super) name: String,
    pub(super) data_type: Type,
    /// The field's index in the row.
    pub(super) row_index: usize,
    /// The field's index among the columns of the key or value.
    pub(super) index: usize,
    pub(super) dropped_digits: Option<WarningCounter>,
    /// With this counter, a value of another type is null instead of an error.
    outliers: Option<WarningCounter>,
}

impl Projection {
    pub(super) fn new(ignore_case: bool) -> Projection {
        Projection { fields: Vec::new(), ignore_case }
    }

    pub(super) fn add(&mut self, name: &str, data_type: &Type, row_index: usize, index: usize) {
        self.fields.push(ProjectedField {
            name: name.to_owned(),
            data_type: data_type.clone(),
            row_index,
            index,
            dropped_digits: None,
            outliers: None,
        });
    }

    /// Counts the warnings of the fields that have been added.
    pub(super) fn count_in(&mut self, warnings: &Warnings) {
        for field in &mut self.fields {
            field.dropped_digits = Some(warnings.counter(WarningKind::DroppedDigits, &field.name));
        }
    }

    /// See [`leat_plan::Source::lenient_columns`].
    pub(super) fn make_lenient(&mut self, names: &[String], warnings: &Warnings) {
        for field in self.fields.iter_mut().filter(|field| names.contains(&field.name)) {
            field.outliers = Some(warnings.counter(WarningKind::Outlier, &field.name));
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &ProjectedField> {
        self.fields.iter()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.fields.is_empty()
    }

    /// The index of the field with this name, and whether the name matches exactly rather than
    /// case-insensitively.
    fn find(&self, name: &str) -> Option<(usize, bool)> {
        find(self.fields.iter().map(|field| field.name.as_str()), name, self.ignore_case)
    }
}

fn find<'a>(names: impl Iterator<Item = &'a str> + Clone, name: &str, ignore_case: bool) -> Option<(usize, bool)> {
    match names.clone().position(|candidate| candidate == name) {
        Some(index) => Some((index, true)),
        None if ignore_case => {
            let mut names = names;
            names.position(|candidate| candidate.eq_ignore_ascii_case(name)).map(|index| (index, false))
        }
        None => None,
    }
}

/// Reads an object's fields into the row.
pub(super) fn read(
    bytes: &[u8],
    fields: &Projection,
    options: ReadOptions,
    row: &mut [Value],
) -> Result<(), FormatError> {
    let (column, mismatch) = (&Cell::new(0), &Cell::new(None));
    let result = read_document(bytes, options, |json, numbers| {
        RowSeed { fields, options, numbers, row, column, mismatch }.deserialize(json)
    });
    result.map_err(|error| match (error, mismatch.take()) {
        (FormatError::Json(error), Some(mismatch)) if !options.null_on_error => {
            FormatError::FieldType { column: fields.fields[column.get()].name.clone(), mismatch, json: Some(error) }
        }
        (error, _) => error,
    })
}

/// How numbers are read for STRING and BIGINT columns.
#[derive(Clone, Copy)]
enum Numbers<'a> {
    /// As serde parses them. The flag is set if that may have lost digits.
    Parsed(&'a Cell<bool>),
    /// From their text, which takes a second scan of each value.
    Text,
}

type JsonDeserializer<'a> = serde_json::Deserializer<serde_json::de::SliceRead<'a>>;

/// Reads a whole document with `read`, and once more if that has lost digits.
fn read_document<T>(
    bytes: &[u8],
    options: ReadOptions,
    mut read: impl FnMut(&mut JsonDeserializer<'_>, Numbers<'_>) -> serde_json::Result<T>,
) -> Result<T, FormatError> {
    let has_lost_digits = Cell::new(false);
    let mut json = serde_json::Deserializer::from_slice(bytes);
    let value = read(&mut json, Numbers::Parsed(&has_lost_digits))?;
    json.end()?;
    if options.lossless && has_lost_digits.get() {
        return Ok(read(&mut serde_json::Deserializer::from_slice(bytes), Numbers::Text)?);
    }
    Ok(value)
}

/// Reads a document as one value; `None` if it is invalid.
pub(crate) fn read_value(
    bytes: &[u8],
    data_type: &Type,
    options: ReadOptions,
    ignore_case: bool,
    dropped_digits: Option<&WarningCounter>,
) -> Option<Value> {
    try_read_value(bytes, data_type, options, ignore_case, dropped_digits).ok()
}

/// Reads a client's document as a record of the standard dialect is read; `None` if it does not fit.
pub fn from_json(text: &str, data_type: &Type, casts: leat_values::expr::CastRules) -> Option<Value> {
    let timestamps = leat_plan::TimestampFormat::Iso;
    let options = ReadOptions {
        timestamps,
        casts,
        null_on_error: false,
        lossless: true,
        exact_numbers: true,
        expanded_years: true,
    };
    read_value(text.as_bytes(), data_type, options, true, None)
}

fn try_read_value(
    bytes: &[u8],
    data_type: &Type,
    options: ReadOptions,
    ignore_case: bool,
    dropped_digits: Option<&WarningCounter>,
) -> Result<Value, FormatError> {
    read_document(bytes, options, |json, numbers| {
        ValueSeed { data_type, options, numbers, ignore_case, dropped_digits, mismatch: &Cell::new(None) }
            .deserialize(json)
    })
}

/// Reads a key: an object, or a single unwrapped column.
pub(super) fn read_key(
    bytes: &[u8],
    fields: &Projection,
    options: ReadOptions,
    row: &mut [Value],
) -> Result<(), FormatError> {
    let first_byte = bytes.iter().find(|byte| !byte.is_ascii_whitespace());
    match fields.fields.as_slice() {
        [field] if first_byte != Some(&b'{') && field.index == 0 => {
            read_single_value(bytes, field, fields, options, row)
        }
        _ => read(bytes, fields, options, row),
    }
}

/// Reads a key or value that is a single unwrapped column. A column that is not itself an object
/// may also be wrapped in one, as other producers write it.
pub(super) fn read_unwrapped(
    bytes: &[u8],
    fields: &Projection,
    options: ReadOptions,
    row: &mut [Value],
) -> Result<(), FormatError> {
    match fields.fields.as_slice() {
        [] => Ok(()),
        [field] if matches!(field.data_type, Type::Struct(_) | Type::Map(..)) => {
            read_single_value(bytes, field, fields, options, row)
        }
        _ => read_key(bytes, fields, options, row),
    }
}

fn read_single_value(
    bytes: &[u8],
    field: &ProjectedField,
    fields: &Projection,
    options: ReadOptions,
    row: &mut [Value],
) -> Result<(), FormatError> {
    row[field.row_index] =
        try_read_value(bytes, &field.data_type, options, fields.ignore_case, field.dropped_digits.as_ref())?;
    Ok(())
}

/// The fields of an object that were matched by their exact names. A name that differs in case does
/// not overwrite such a field.
struct ExactMatches {
    /// One bit for each of the first fields, so that most objects allocate nothing.
    first: u128,
    others: BTreeSet<usize>,
    /// Fields from this index on are overwritten, as before rules version 3.
    protected: usize,
}

impl ExactMatches {
    fn new(options: ReadOptions, protected_before_v3: usize) -> ExactMatches {
        let protected = if options.lossless { usize::MAX } else { protected_before_v3 };
        ExactMatches { first: 0, others: BTreeSet::new(), protected }
    }

    /// The field that a member is read into, given the result of [`find`].
    fn target(&mut self, lookup: Option<(usize, bool)>) -> Option<usize> {
        let (index, is_exact) = lookup?;
        let is_taken = match 1_u128.checked_shl(index as u32) {
            _ if index >= self.protected => false,
            Some(bit) if is_exact => {
                self.first |= bit;
                false
            }
            None if is_exact => {
                self.others.insert(index);
                false
            }
            Some(bit) => self.first & bit != 0,
            None => self.others.contains(&index),
        };
        (!is_taken).then_some(index)
    }
}

struct RowSeed<'a> {
    fields: &'a Projection,
    options: ReadOptions,
    numbers: Numbers<'a>,
    row: &'a mut [Value],
    /// The index of the field that is being read.
    column: &'a Cell<usize>,
    mismatch: &'a Cell<Option<String>>,
}

impl<'de> DeserializeSeed<'de> for RowSeed<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_map(self)
    }
}

impl<'de> Visitor<'de> for RowSeed<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        let mut exact_matches = ExactMatches::new(self.options, 128);
        while let Some(lookup) = map.next_key_seed(NameSeed(|name: &str| self.fields.find(name)))? {
            let Some(index) = exact_matches.target(lookup) else {
                map.next_value::<IgnoredAny>()?;
                continue;
            };
            let field = &self.fields.fields[index];
            let (mut options, numbers, ignore_case) = (self.options, self.numbers, self.fields.ignore_case);
            options.null_on_error |= field.outliers.is_some();
            let dropped_digits = field.dropped_digits.as_ref();
            let seed = ValueSeed {
                data_type: &field.data_type,
                options,
                numbers,
                ignore_case,
                dropped_digits,
                mismatch: self.mismatch,
            };
            self.column.set(index);
            self.row[field.row_index] = map
                .next_value_seed(seed)
                .map_err(|error| de::Error::custom(format_args!("field '{}': {error}", field.name)))?;
            if options.null_on_error && self.mismatch.take().is_some() {
                field.outliers.iter().for_each(WarningCounter::raise);
            }
        }
        Ok(())
    }
}

/// Looks up a field's name without copying it.
struct NameSeed<F>(F);

impl<'de, T, F: FnOnce(&str) -> T> DeserializeSeed<'de> for NameSeed<F> {
    type Value = T;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<T, D::Error> {
        deserializer.deserialize_str(self)
    }
}

impl<T, F: FnOnce(&str) -> T> Visitor<'_> for NameSeed<F> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a name")
    }

    fn visit_str<E: de::Error>(self, name: &str) -> Result<T, E> {
        Ok((self.0)(name))
    }
}

/// Deserializes a value of a given type.
#[derive(Clone, Copy)]
struct ValueSeed<'a> {
    data_type: &'a Type,
    options: ReadOptions,
    numbers: Numbers<'a>,
    ignore_case: bool,
    dropped_digits: Option<&'a WarningCounter>,
    /// Gets what was expected and found, since an error of serde is only a text.
    mismatch: &'a Cell<Option<String>>,
}

impl<'a> ValueSeed<'a> {
    fn with_type(&self, data_type: &'a Type) -> ValueSeed<'a> {
        ValueSeed { data_type, ..*self }
    }

    fn parse_text(&self, text: &str) -> Option<Value> {
        let value = scalar::from_str(text, self.data_type, self.options)?;
        micros::count_dropped_digits(text, self.data_type, self.dropped_digits);
        Some(value)
    }

    /// Parses a decimal from a JSON number or string.
    fn parse_decimal<E: de::Error>(&self, json: &str) -> Result<Value, E> {
        if json == "null" {
            return Ok(Value::Null);
        }
        let text = json.strip_prefix('"').and_then(|text| text.strip_suffix('"')).unwrap_or(json);
        let value = scalar::decimal(text.trim(), self.data_type, self.options);
        value.ok_or_else(|| self.type_error(&leat_values::expr::shorten(json)))
    }

    fn deserialize_strict<'de, D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        if let Type::Decimal(..) = self.data_type {
            // Parse the raw text, because a double would lose digits.
            return self.parse_decimal(<&RawValue>::deserialize(deserializer)?.get());
        }
        if self.data_type.is_micros() {
            let json = <&RawValue>::deserialize(deserializer)?.get();
            if !json.starts_with(|char: char| char == '-' || char.is_ascii_digit()) {
                return serde_json::Deserializer::from_str(json).deserialize_any(self).map_err(de::Error::custom);
            }
            let number = || format!("the number {}", leat_values::expr::shorten(json));
            return self.parse_text(json).ok_or_else(|| self.type_error(&number()));
        }
        if let (Numbers::Text, Type::String | Type::BigInt) = (self.numbers, self.data_type) {
            let json = <&RawValue>::deserialize(deserializer)?.get();
            // The parser runs first, so that both passes accept the same values.
            let parsed = serde_json::Deserializer::from_str(json).deserialize_any(self).map_err(de::Error::custom)?;
            return Ok(match parsed {
                _ if !json.starts_with(|char: char| char == '-' || char.is_ascii_digit()) => parsed,
                Value::String(_) => Value::string(json),
                _ => Decimal::parse(json).and_then(|it| i64::try_from(it.truncated()).ok()).map_or(parsed, Value::Int),
            });
        }
        deserializer.deserialize_any(self)
    }

    /// Normalizes a map key to the form that `Value` stores.
    fn normalize_map_key<E: de::Error>(&self, name: Box<str>) -> Result<Box<str>, E> {
        if *self.data_type == Type::String {
            return Ok(name);
        }
        let value = self.parse_text(&name);
        let value =
            value.ok_or_else(|| self.type_error(&format!("the key '{}'", leat_values::expr::shorten(&name))))?;
        Ok(leat_values::expr::format_value(&value, self.data_type).into())
    }

    fn type_error<E: de::Error>(&self, actual: &str) -> E {
        let mismatch = format!("expected {}, found {actual}", self.data_type);
        let error = E::custom(&mismatch);
        self.mismatch.set(Some(mismatch));
        error
    }
}

impl<'de> DeserializeSeed<'de> for ValueSeed<'_> {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        if self.options.null_on_error {
            // Buffer the raw value; otherwise it could not be skipped after an error halfway
            // through.
            let json = <&RawValue>::deserialize(deserializer)?.get();
            let value = self.deserialize_strict(&mut serde_json::Deserializer::from_str(json));
            return Ok(value.inspect_err(|_| self.mismatch.set(Some(String::new()))).unwrap_or_default());
        }
        self.deserialize_strict(deserializer)
    }
}

impl<'de> Visitor<'de> for ValueSeed<'_> {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.data_type)
    }

    fn visit_unit<E: de::Error>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_bool<E: de::Error>(self, bool: bool) -> Result<Value, E> {
        match self.data_type {
            Type::Boolean => Ok(Value::Bool(bool)),
            Type::String => Ok(Value::string(if bool { "true" } else { "false" })),
            _ => Err(self.type_error(&format!("the boolean {bool}"))),
        }
    }

    fn visit_i64<E: de::Error>(self, int: i64) -> Result<Value, E> {
        scalar::from_int(int, self.data_type, self.options).ok_or_else(|| self.type_error(&format!("the number {int}")))
    }

    fn visit_u64<E: de::Error>(self, int: u64) -> Result<Value, E> {
        match (i64::try_from(int), self.data_type) {
            (Ok(int), _) => self.visit_i64(int),
            (_, Type::Double) => Ok(Value::Double(int as f64)),
            (_, Type::String) => Ok(Value::string(&int.to_string())),
            _ => Err(self.type_error(&format!("the number {int}"))),
        }
    }

    fn visit_f64<E: de::Error>(self, double: f64) -> Result<Value, E> {
        if let (Numbers::Parsed(has_lost_digits), Type::String | Type::BigInt) = (self.numbers, self.data_type) {
            has_lost_digits.set(true);
        }
        let truncates = self.options.casts != CastRules::V1 && (!self.options.exact_numbers || double.fract() == 0.0);
        match self.data_type {
            Type::Double => Ok(Value::Double(double)),
            Type::String => Ok(Value::string(&serde_json::to_string(&double).unwrap_or_default())),
            // 2.0 is an integer, and ksqlDB and Flink truncate 2.5.
            Type::Integer | Type::BigInt if truncates && double.abs() < 9.2e18 => self.visit_i64(double as i64),
            Type::Timestamp | Type::Time
                if self.options.expanded_years && self.options.timestamps == leat_plan::TimestampFormat::Number =>
            {
                self.parse_text(&double.to_string()).ok_or_else(|| self.type_error(&format!("the number {double}")))
            }
            _ => Err(self.type_error(&format!("the number {double}"))),
        }
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Value, E> {
        if *self.data_type == Type::String {
            return Ok(Value::string(text));
        }
        let value = self.parse_text(text);
        value.ok_or_else(|| self.type_error(&format!("the text '{}'", leat_values::expr::shorten(text))))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<Value, A::Error> {
        match self.data_type {
            Type::Array(data_type) => {
                let mut values = Vec::new();
                while let Some(value) = seq.next_element_seed(self.with_type(data_type))? {
                    values.push(value);
                }
                Ok(Value::Array(values.into()))
            }
            Type::String if self.options.casts == CastRules::V1 => {
                json_to_string(de::value::SeqAccessDeserializer::new(seq))
            }
            Type::String => {
                let mut elements = Vec::new();
                while let Some(element) = seq.next_element::<&RawValue>()? {
                    elements.push(element.get());
                }
                Ok(Value::string(&array_to_string(&elements, self.options.casts, 0)))
            }
            _ => Err(self.type_error("an array")),
        }
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Value, A::Error> {
        match self.data_type {
            Type::Struct(fields) => {
                let mut values = vec![Value::Null; fields.len()];
                let mut exact_matches = ExactMatches::new(self.options, 0);
                let names = fields.iter().map(|(name, _)| name.as_str());
                while let Some(lookup) =
                    map.next_key_seed(NameSeed(|name: &str| find(names.clone(), name, self.ignore_case)))?
                {
                    match exact_matches.target(lookup) {
                        Some(index) => values[index] = map.next_value_seed(self.with_type(&fields[index].1))?,
                        None => {
                            map.next_value::<IgnoredAny>()?;
                        }
                    }
                }
                Ok(Value::Struct(values.into()))
            }
            Type::Map(key_type, data_type) => {
                let mut entries = std::collections::BTreeMap::new();
                while let Some(name) = map.next_key_seed(NameSeed(|name: &str| Box::<str>::from(name)))? {
                    let name = self.with_type(key_type).normalize_map_key(name)?;
                    entries.insert(name, map.next_value_seed(self.with_type(data_type))?);
                }
                Ok(Value::Map(entries.into_iter().collect()))
            }
            Type::String if self.options.casts == CastRules::V1 => {
                json_to_string(de::value::MapAccessDeserializer::new(map))
            }
            Type::String => {
                let mut text = String::new();
                while let Some((name, value)) = map.next_entry::<std::borrow::Cow<'_, str>, &RawValue>()? {
                    text.push(if text.is_empty() { '{' } else { ',' });
                    text.push_str(&serde_json::to_string(&name).unwrap_or_default());
                    text.push(':');
                    text.push_str(&compact(value.get()));
                }
                Ok(Value::string(&if text.is_empty() { "{}".to_owned() } else { text + "}" }))
            }
            _ => Err(self.type_error("an object")),
        }
    }
}

/// Maximum depth to which nested arrays are expanded.
const ARRAY_DEPTH_MAX: usize = 16;

/// Renders an array for a string column: as JSON, or for ksqlDB as a list of its elements' strings.
fn array_to_string(elements: &[&str], casts: CastRules, depth: usize) -> String {
    if casts == CastRules::Flink {
        return format!("[{}]", elements.iter().map(|element| compact(element)).collect::<Vec<_>>().join(","));
    }
    let element_to_string = |element: &&str| match serde_json::from_str::<Vec<&RawValue>>(element) {
        Ok(inner) if depth < ARRAY_DEPTH_MAX => {
            array_to_string(&inner.iter().map(|element| element.get()).collect::<Vec<_>>(), casts, depth + 1)
        }
        _ => serde_json::from_str::<String>(element).unwrap_or_else(|_| compact(element)),
    };
    format!("[{}]", elements.iter().map(element_to_string).collect::<Vec<_>>().join(", "))
}

/// Renders an array or object for a string column, as JSON.
fn json_to_string<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Value, D::Error> {
    let document = <serde_json::Value as serde::Deserialize>::deserialize(deserializer)?;
    Ok(Value::string(&document.to_string()))
}
