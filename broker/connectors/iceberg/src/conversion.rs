//! Converts a sink's rows to those of its table. A value is exact, or its row is rejected.

use leat_connector_api::Table;
use leat_values::expr::cast;
use leat_values::logical::LogicalType;
use leat_values::value::{self, Value};
use uuid::Uuid;

use crate::format::datum::{self, Row};
use crate::format::schema::{Field, Type, position};

const DAY_MICROS: i64 = 86_400_000_000;

/// For each field of the table, the sink's column and its conversion.
pub(crate) struct RowConverter {
    columns: Vec<(Option<usize>, Converter)>,
    /// The sink has the table's columns in their order.
    is_aligned: bool,
}

struct Converter {
    field: Field,
    conversion: Conversion,
}

enum Conversion {
    Primitive {
        is_millis: bool,
    },
    Struct(RowConverter),
    List(Box<Converter>),
    /// The type that the text of a key stands for, and the converters of the key and the value.
    Map(value::Type, Box<[Converter; 2]>),
}

impl RowConverter {
    /// The table has all columns of the sink. Also returns the indexes of the key's fields.
    pub(crate) fn of(table: &Table, fields: &[Field]) -> (RowConverter, Vec<usize>) {
        let columns = Vec::from_iter(table.columns.iter().map(|it| (it.name.clone(), it.data_type.clone())));
        let converter = RowConverter::new(&columns, fields);
        let key = table.primary_key.iter().filter_map(|key| converter.columns.iter().position(|it| it.0 == Some(*key)));
        let key = key.collect();
        (converter, key)
    }

    fn new(sources: &[(String, LogicalType)], fields: &[Field]) -> RowConverter {
        let names = fields.iter().map(|it| it.name.as_str());
        let targets = Vec::from_iter(sources.iter().map(|(name, _)| position(names.clone(), name)));
        let columns = Vec::from_iter(fields.iter().enumerate().map(|(index, field)| {
            let source = targets.iter().position(|it| *it == Some(index));
            (source, Converter::new(source.map_or(&LogicalType::Null, |it| &sources[it].1), field))
        }));
        RowConverter { columns, is_aligned: targets.into_iter().eq((0..fields.len()).map(Some)) }
    }

    /// A deletion has only its key, so its nulls are no error.
    pub(crate) fn convert(&self, mut row: Row, is_deletion: bool) -> Result<Row, String> {
        if !self.is_aligned {
            let mut take = |source: Option<usize>| source.and_then(|it| row.get_mut(it)).map(std::mem::take);
            row = self.columns.iter().map(|it| take(it.0).unwrap_or_default()).collect();
        }
        row.resize(self.columns.len(), Value::Null);
        for (value, (_, converter)) in row.iter_mut().zip(&self.columns).filter(|it| !is_deletion || !it.0.is_null()) {
            converter.convert(value).map_err(|problem| format!("{}: {problem}", converter.field.name))?;
        }
        Ok(row)
    }
}

impl Converter {
    fn new(source: &LogicalType, field: &Field) -> Converter {
        let conversion = match (source, &field.data_type) {
            (LogicalType::Struct(sources), Type::Struct(fields)) => {
                Conversion::Struct(RowConverter::new(sources, fields))
            }
            (LogicalType::Array(item), Type::List(element)) => {
                Conversion::List(Box::new(Converter::new(item, element)))
            }
            (LogicalType::Map(key, value), Type::Map(entry)) => {
                let converters = [Converter::new(key, &entry[0]), Converter::new(value, &entry[1])];
                Conversion::Map(key.data_type(), Box::new(converters))
            }
            _ => Conversion::Primitive { is_millis: !source.data_type().is_micros() },
        };
        Converter { field: field.clone(), conversion }
    }

    fn convert(&self, value: &mut Value) -> Result<(), String> {
        let misfit = || format!("the value does not fit Iceberg's {}", self.field.data_type);
        match (&self.conversion, &mut *value) {
            (_, Value::Null) if self.field.required => return Err("the Iceberg table requires a value".to_owned()),
            (_, Value::Null) => {}
            (Conversion::Primitive { is_millis }, _) => {
                fit(value, &self.field.data_type, *is_millis).ok_or_else(misfit)?
            }
            (Conversion::Struct(converter), Value::Struct(fields)) => {
                *fields = converter.convert(std::mem::take(fields).into(), false)?.into();
            }
            (Conversion::List(converter), Value::Array(items)) => {
                items.iter_mut().try_for_each(|item| converter.convert(item))?;
            }
            (Conversion::Map(key_type, converters), Value::Map(entries)) => {
                let entries = std::mem::take(entries).into_iter().map(|(key, value)| {
                    let key = cast(&Value::String(key), &value::Type::String, key_type).map_err(|it| it.to_string())?;
                    let mut entry = [key, value];
                    converters.iter().zip(&mut entry).try_for_each(|(converter, it)| converter.convert(it))?;
                    Ok(Value::Struct(entry.into()))
                });
                *value = Value::Array(entries.collect::<Result<_, String>>()?);
            }
            _ => return Err(misfit()),
        }
        Ok(())
    }
}

fn fit(value: &mut Value, data_type: &Type, is_millis: bool) -> Option<()> {
    let micros = |time: i64| if is_millis { time.checked_mul(1000) } else { Some(time) };
    match (&mut *value, data_type) {
        (Value::Int(_), Type::Long) | (Value::String(_), Type::String) | (Value::Double(_), Type::Double) => {}
        (Value::Bool(_), Type::Boolean) | (Value::Bytes(_), Type::Binary) => {}
        (Value::Int(int), Type::Int | Type::Date) => _ = i32::try_from(*int).ok()?,
        (Value::Int(time), Type::Timestamp | Type::TimestampTz) => *time = micros(*time)?,
        (Value::Int(time), Type::Time) => *time = micros(*time).filter(|it| (0..DAY_MICROS).contains(it))?,
        (Value::Double(double), Type::Float) => {
            *double = Some(*double as f32).filter(|it| it.is_finite() == double.is_finite())?.into();
        }
        (Value::Bytes(bytes), Type::Fixed(length)) if bytes.len() == *length as usize => {}
        (Value::String(text), Type::Uuid) => *value = Value::Bytes(Uuid::try_parse(text).ok()?.into_bytes().into()),
        (Value::Decimal(..) | Value::Int(_), &Type::Decimal(precision, scale)) => {
            let exact = value.as_decimal()?;
            let fitted = exact.fit(precision, scale).filter(|_| exact.trimmed(scale).scale() <= scale)?;
            *value = datum::decimal(fitted.unscaled(), scale)?;
        }
        _ => return None,
    }
    Some(())
}
