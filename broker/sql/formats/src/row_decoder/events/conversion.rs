//! Converts the JSON of Kafka Connect to columns: by its schema, or else by what Debezium writes for
//! a database column of the declared type.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use leat_json::Scanner;
use leat_values::decimal::Decimal;
use leat_values::expr::shorten;
use leat_values::value::{Type, Value};

use super::json::{members, value_len};
use crate::debezium::{ConnectSchema, PLACEHOLDER, is_json_placeholder};
use crate::error::{DecodeError, FormatError};
use crate::schema::connect::{self, Converted, Semantic};
use crate::{ReadOptions, WarningCounter, WarningKind, Warnings, read_json_value};

/// The year 10000. Without a schema, a later timestamp is taken to have a finer unit.
const END_MS: u64 = 253_402_300_800_000;

/// The warnings that a conversion can raise.
const WARNINGS: [WarningKind; 4] =
    [WarningKind::UnmatchedColumn, WarningKind::DroppedDigits, WarningKind::NearestValue, WarningKind::AssumedUnit];

#[derive(Debug)]
pub(super) struct Compiler {
    pub(super) options: ReadOptions,
    pub(super) ignores_case: bool,
    pub(super) ignores_errors: bool,
    pub(super) has_database_types: bool,
    pub(super) has_native_events: bool,
    pub(super) warnings: Warnings,
}

/// Reads the members of an object. Each has its name and its index in the row.
#[derive(Debug)]
pub(super) struct Fields(Vec<(String, usize, Conversion)>);

#[derive(Debug)]
struct Conversion {
    /// The column, and the fields within it.
    path: String,
    data_type: Type,
    /// Only such a column can have a placeholder that is not of its type.
    is_value_column: bool,
    form: Form,
    counters: Vec<WarningCounter>,
}

#[derive(Debug)]
enum Form {
    /// As in the format `json`.
    Plain,
    Time(Semantic),
    /// With its scale.
    Decimal(i32),
    /// A time or a decimal that no schema describes.
    Unknown,
    Array(Box<Conversion>),
    Struct(Fields),
}

impl Compiler {
    pub(super) fn fields(
        &self,
        fields: Vec<(usize, &str, &Type)>,
        schema: Option<&ConnectSchema>,
        prefix: &str,
    ) -> Fields {
        let field = |(index, name, data_type): (usize, &str, &Type)| {
            let schema = schema.and_then(|schema| schema.field(name, self.ignores_case));
            (name.to_owned(), index, self.conversion(format!("{prefix}{name}"), data_type, schema))
        };
        Fields(fields.into_iter().map(field).collect())
    }

    fn conversion(&self, path: String, data_type: &Type, schema: Option<&ConnectSchema>) -> Conversion {
        let is_time = data_type.is_timestamp()
            || data_type.is_time_of_day()
            || matches!(data_type, Type::Date | Type::Interval | Type::IntervalMicros);
        let form = match (data_type, schema.and_then(ConnectSchema::semantic)) {
            _ if self.has_native_events => Form::Plain,
            (Type::Array(item), _) => {
                Form::Array(Box::new(self.conversion(path.clone(), item, schema.and_then(|it| it.items.as_deref()))))
            }
            (Type::Struct(fields), _) => {
                let fields = fields.iter().enumerate().map(|(index, (name, field))| (index, name.as_str(), field));
                Form::Struct(self.fields(fields.collect(), schema, &format!("{path}.")))
            }
            (Type::Bytes | Type::Map(..), _) => Form::Plain,
            (_, Some(Semantic::Decimal | Semantic::VariableScaleDecimal)) => {
                Form::Decimal(schema.and_then(|it| it.parameter("scale")).unwrap_or(0))
            }
            (_, Some(semantic)) if semantic.converts_to(data_type) => Form::Time(semantic),
            (_, None) if is_time => Form::Unknown,
            (Type::Decimal(..) | Type::Double, _) if schema.is_none() => Form::Unknown,
            _ => Form::Plain,
        };
        let kinds = if matches!(form, Form::Plain) { &WARNINGS[..2] } else { &WARNINGS[..] };
        let counters = kinds.iter().map(|kind| self.warnings.counter(*kind, &path)).collect();
        Conversion { path, data_type: data_type.clone(), is_value_column: false, form, counters }
    }
}

impl Fields {
    /// For the columns of a table.
    pub(super) fn with_placeholders(mut self, is_value_column: impl Fn(usize) -> bool) -> Fields {
        self.0.iter_mut().for_each(|(_, index, conversion)| conversion.is_value_column = is_value_column(*index));
        self
    }

    /// Members mostly have the order of the columns, so `expected` is tried first. Also returns
    /// whether the name matches exactly.
    fn find(&self, name: &[u8], expected: usize, compiler: &Compiler) -> Option<(usize, bool)> {
        let mut indexes = (expected..self.0.len()).chain(0..expected);
        let exact = indexes.clone().find(|&index| self.0[index].0.as_bytes() == name);
        let is_similar =
            |index: &usize| compiler.ignores_case && self.0[*index].0.as_bytes().eq_ignore_ascii_case(name);
        Some((exact.or_else(|| indexes.find(is_similar))?, exact.is_some()))
    }

    /// Returns how many fields the object has.
    pub(super) fn read(
        &self,
        json: &[u8],
        compiler: &Compiler,
        is_from_connector: bool,
        row: &mut [Value],
    ) -> Result<usize, DecodeError> {
        let (mut expected, mut count, mut error) = (0, 0, None);
        let len = members(json, |name, json| {
            let len = value_len(json)?;
            if let Some((found, is_exact)) = self.find(name, expected, compiler) {
                let (_, index, conversion) = &self.0[found];
                if is_exact || row[*index] == Value::Null {
                    let value = match conversion.is_value_column && is_json_placeholder(&json[..len]) {
                        true => Ok(Value::string(PLACEHOLDER)),
                        false => conversion.read(&json[..len], compiler, is_from_connector),
                    };
                    row[*index] = value.map_err(|reason| error = Some(reason)).ok()?;
                }
                (expected, count) = (found + 1, count + 1);
            }
            Some(len)
        });
        len.map(|_| count).ok_or_else(|| error.unwrap_or_else(|| super::invalid("the name of a field is invalid")))
    }

    /// Warns of the columns that an object lacks, given the result of [`Fields::read`].
    pub(super) fn warn_of_absent(&self, json: &[u8], count: usize, compiler: &Compiler) {
        if count >= self.0.len() {
            return;
        }
        let (mut is_absent, mut expected) = (vec![true; self.0.len()], 0);
        members(json, |name, json| {
            if let Some((found, _)) = self.find(name, expected, compiler) {
                (is_absent[found], expected) = (false, found + 1);
            }
            value_len(json)
        });
        for ((_, _, conversion), _) in self.0.iter().zip(is_absent).filter(|(_, is_absent)| *is_absent) {
            conversion.warn(WarningKind::UnmatchedColumn);
        }
    }
}

impl Conversion {
    fn warn(&self, kind: WarningKind) {
        WARNINGS.iter().zip(&self.counters).filter(|(other, _)| **other == kind).for_each(|(_, it)| it.raise());
    }

    fn read(&self, json: &[u8], compiler: &Compiler, is_from_connector: bool) -> Result<Value, DecodeError> {
        let (data_type, mut unescaped) = (&self.data_type, Vec::new());
        let mut scanner = Scanner { rest: json, unescaped: &mut unescaped };
        let plain = || {
            read_json_value(json, data_type, compiler.options, compiler.ignores_case, self.counters.get(1))
                .map(|it| (it, None))
        };
        let int = |(int, warning): Converted<i64>| (Value::Int(int), warning);
        let converted = match (&self.form, json.first()) {
            (_, Some(b'n')) => return Ok(Value::Null),
            (Form::Array(item), Some(b'[')) => {
                let mut items = Vec::new();
                scanner.take(b'[');
                while scanner.next_item(items.is_empty(), b']') == Some(true)
                    && let Some(len) = scanner.peek().and_then(|_| value_len(scanner.rest))
                {
                    items.push(item.read(&scanner.rest[..len], compiler, is_from_connector)?);
                    scanner.rest = &scanner.rest[len..];
                }
                return Ok(Value::Array(items.into()));
            }
            (Form::Struct(fields), Some(b'{')) => {
                let mut values = vec![Value::Null; fields.0.len()];
                fields.read(json, compiler, is_from_connector, &mut values)?;
                return Ok(Value::Struct(values.into()));
            }
            (Form::Decimal(_) | Form::Unknown, Some(b'{')) => self.variable_scale_decimal(json),
            (Form::Decimal(scale), Some(b'"')) => scanner.string().and_then(|text| self.decimal(text, *scale)),
            (Form::Time(semantic), Some(b'"')) => {
                text(&mut scanner).and_then(|it| semantic.convert_text(it, data_type)).map(int)
            }
            (Form::Time(semantic), _) => integer(json).and_then(|raw| semantic.convert_int(raw, data_type)).map(int),
            (Form::Unknown, Some(b'"')) => {
                text(&mut scanner).and_then(|it| self.assume_text(it, compiler)).or_else(plain)
            }
            (Form::Unknown, _) if !matches!(data_type, Type::Interval | Type::IntervalMicros) || is_from_connector => {
                integer(json).and_then(|raw| self.assume_int(raw, compiler)).map(int).or_else(plain)
            }
            _ => plain(),
        };
        match converted {
            Some((value, warning)) => {
                if let Some(kind) = warning {
                    self.warn(kind);
                }
                Ok(value)
            }
            None if compiler.ignores_errors => Ok(Value::Null),
            None => {
                let mismatch = format!("expected {data_type}, found {}", shorten(&String::from_utf8_lossy(json)));
                Err(FormatError::field_type(&self.path, mismatch).in_part("value"))
            }
        }
    }

    fn decimal(&self, base64: &[u8], scale: i32) -> Option<Converted<Value>> {
        connect::decimal(&BASE64.decode(base64).ok().filter(|bytes| !bytes.is_empty())?, scale, &self.data_type)
    }

    fn variable_scale_decimal(&self, json: &[u8]) -> Option<Converted<Value>> {
        let (mut scale, mut value) = (None, None);
        members(json, |name, json| {
            let len = value_len(json)?;
            match name {
                b"scale" => scale = integer(&json[..len]),
                b"value" => value = Some(json),
                _ => {}
            }
            Some(len)
        })?;
        let mut scanner = Scanner { rest: value?, unescaped: &mut Vec::new() };
        self.decimal(scanner.string()?, scale?.try_into().ok()?)
    }

    fn assume_text(&self, text: &str, compiler: &Compiler) -> Option<Converted<Value>> {
        let semantic = match self.data_type {
            // `1234` is valid base64, but also what `decimal.handling.mode=string` writes.
            Type::Decimal(_, scale) if compiler.has_database_types => {
                return self.decimal(text.as_bytes(), scale.into());
            }
            Type::Decimal(_, scale) if Decimal::parse(text).is_none() && !text.eq_ignore_ascii_case("infinity") => {
                return Some((self.decimal(text.as_bytes(), scale.into())?.0, Some(WarningKind::AssumedUnit)));
            }
            Type::Timestamp | Type::TimestampMicros => Semantic::ZonedTimestamp,
            Type::Time | Type::TimeMicros => Semantic::ZonedTime,
            Type::Date if !text.contains(':') => Semantic::IsoDate,
            Type::Interval | Type::IntervalMicros => Semantic::Interval,
            _ => return None,
        };
        semantic.convert_text(text, &self.data_type).map(|(int, warning)| (Value::Int(int), warning))
    }

    fn assume_int(&self, raw: i64, compiler: &Compiler) -> Option<Converted<i64>> {
        let declared: i64 = if self.data_type.is_micros() { 1_000 } else { 1 };
        let units_up_to = |end_ms: u64| {
            let fits = |units: &i64| {
                *units >= declared && (compiler.has_database_types || (raw / units).unsigned_abs() <= end_ms)
            };
            [1, 1_000, 1_000_000].into_iter().find(fits)
        };
        let semantic = match self.data_type {
            Type::Date => return Semantic::Date.convert_int(raw, &self.data_type),
            Type::Interval | Type::IntervalMicros => {
                return Semantic::Duration(1_000).convert_int(raw, &self.data_type);
            }
            Type::Timestamp | Type::TimestampMicros if connect::is_infinite(raw, 1) => Semantic::Timestamp(1),
            Type::Timestamp | Type::TimestampMicros => Semantic::Timestamp(units_up_to(END_MS)?),
            Type::Time | Type::TimeMicros => Semantic::Time(units_up_to(86_400_000)?),
            _ => return None,
        };
        if !compiler.has_database_types {
            self.warn(WarningKind::AssumedUnit);
        }
        semantic.convert_int(raw, &self.data_type)
    }
}

fn integer(json: &[u8]) -> Option<i64> {
    str::from_utf8(json).ok()?.parse().ok()
}

fn text<'a>(scanner: &'a mut Scanner<'_, '_>) -> Option<&'a str> {
    str::from_utf8(scanner.string()?).ok()
}
