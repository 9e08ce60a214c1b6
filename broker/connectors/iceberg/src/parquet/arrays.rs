//! Converts between values and Arrow's arrays.

use std::sync::Arc;

use arrow_array::cast::AsArray;
use arrow_array::types::{
    ArrowPrimitiveType, Date32Type, Decimal128Type, Float32Type, Float64Type, Int8Type, Int16Type, Int32Type,
    Int64Type, Time64MicrosecondType, TimestampMicrosecondType, TimestampMillisecondType, TimestampNanosecondType,
};
use arrow_array::{
    Array, ArrayRef, BinaryArray, BooleanArray, FixedSizeBinaryArray, ListArray, MapArray, PrimitiveArray, StringArray,
    StructArray,
};
use arrow_buffer::{NullBuffer, OffsetBuffer};
use arrow_schema::{ArrowError, DataType, Fields, TimeUnit};
use leat_values::value::Value;
use parquet::arrow::PARQUET_FIELD_ID_META_KEY;

use crate::format::datum::{self, Row};
use crate::format::schema::{Field, Type};

type Result<T> = std::result::Result<T, ArrowError>;

fn items(value: &Value) -> &[Value] {
    if let Value::Array(items) | Value::Struct(items) = value { items } else { &[] }
}

/// The values fit the type.
pub(super) fn to_array(values: &[&Value], data_type: &DataType) -> Result<ArrayRef> {
    fn primitives<T: ArrowPrimitiveType>(
        values: &[&Value],
        data_type: &DataType,
        convert: impl Fn(&Value) -> Option<T::Native>,
    ) -> ArrayRef {
        Arc::new(PrimitiveArray::<T>::from_iter(values.iter().map(|it| convert(it))).with_data_type(data_type.clone()))
    }
    let int = |value: &Value| value.as_int().map(|it| it as i32);
    let bytes = values.iter().map(|it| datum::as_bytes(it));
    let nulls = || Some(NullBuffer::from_iter(values.iter().map(|it| !it.is_null())));
    let offsets = || OffsetBuffer::from_lengths(values.iter().map(|it| items(it).len()));
    let elements = |data_type| to_array(&Vec::from_iter(values.iter().flat_map(|it| items(it))), data_type);
    Ok(match data_type {
        DataType::Boolean => Arc::new(BooleanArray::from_iter(values.iter().map(|it| it.as_bool()))),
        DataType::Int32 => primitives::<Int32Type>(values, data_type, int),
        DataType::Date32 => primitives::<Date32Type>(values, data_type, int),
        DataType::Int64 => primitives::<Int64Type>(values, data_type, Value::as_int),
        DataType::Time64(_) => primitives::<Time64MicrosecondType>(values, data_type, Value::as_int),
        DataType::Timestamp(..) => primitives::<TimestampMicrosecondType>(values, data_type, Value::as_int),
        DataType::Float32 => primitives::<Float32Type>(values, data_type, |it| it.as_double().map(|it| it as f32)),
        DataType::Float64 => primitives::<Float64Type>(values, data_type, Value::as_double),
        DataType::Decimal128(..) => {
            primitives::<Decimal128Type>(values, data_type, |it| it.as_decimal().map(|it| it.unscaled()))
        }
        DataType::Utf8 => Arc::new(StringArray::from_iter(values.iter().map(|it| it.as_str()))),
        DataType::Binary => Arc::new(BinaryArray::from_iter(bytes)),
        DataType::FixedSizeBinary(size) => {
            Arc::new(FixedSizeBinaryArray::try_from_sparse_iter_with_size(bytes, *size)?)
        }
        DataType::List(item) => {
            Arc::new(ListArray::try_new(item.clone(), offsets(), elements(item.data_type())?, nulls())?)
        }
        DataType::Map(entry, _) => {
            let entries = elements(entry.data_type())?.as_struct().clone();
            Arc::new(MapArray::try_new(entry.clone(), offsets(), entries, nulls(), false)?)
        }
        DataType::Struct(fields) => {
            let columns = fields.iter().enumerate().map(|(index, field)| {
                let column = values.iter().map(|it| items(it).get(index).unwrap_or(&Value::Null));
                to_array(&Vec::from_iter(column), field.data_type())
            });
            Arc::new(StructArray::try_new(fields.clone(), columns.collect::<Result<_>>()?, nulls())?)
        }
        _ => return Err(ArrowError::NotYetImplemented(format!("a column of type {data_type}"))),
    })
}

/// A value for each of `fields` in each row; null if the file lacks the field.
pub(super) fn to_rows(array: &StructArray, fields: &[Field]) -> Result<Vec<Row>> {
    let mut rows = Vec::from_iter((0..array.len()).map(|_| Vec::with_capacity(fields.len())));
    for field in fields {
        match position(array.fields(), field.id) {
            Some(index) => {
                rows.iter_mut().zip(to_values(array.column(index), field)?).for_each(|(row, value)| row.push(value));
            }
            None => rows.iter_mut().for_each(|row| row.push(Value::Null)),
        }
    }
    Ok(rows)
}

fn position(fields: &Fields, id: i32) -> Option<usize> {
    fields.iter().position(|it| it.metadata().get(PARQUET_FIELD_ID_META_KEY).is_some_and(|it| it.parse() == Ok(id)))
}

/// The file may have a type that has been widened since.
fn to_values(array: &ArrayRef, field: &Field) -> Result<Vec<Value>> {
    fn all<T>(items: impl IntoIterator<Item = Option<T>>, convert: impl Fn(T) -> Value) -> Vec<Value> {
        items.into_iter().map(|item| item.map_or(Value::Null, &convert)).collect()
    }
    fn ints<T: ArrowPrimitiveType<Native: Into<i64>>>(array: &ArrayRef, scale: fn(i64) -> i64) -> Vec<Value> {
        all(array.as_primitive::<T>(), |it| Value::Int(scale(it.into())))
    }
    let nested = |values: Vec<Value>| {
        Vec::from_iter((0..).zip(values).map(|(index, it)| if array.is_null(index) { Value::Null } else { it }))
    };
    let lists = |offsets: &[i32], mut elements: Vec<Value>| {
        let lists = offsets.windows(2).map(|ends| {
            Value::Array(elements[ends[0] as usize..ends[1] as usize].iter_mut().map(std::mem::take).collect())
        });
        nested(lists.collect())
    };
    let bytes = |it: &[u8]| Value::Bytes(it.into());
    Ok(match (array.data_type(), &field.data_type) {
        (DataType::Boolean, Type::Boolean) => all(array.as_boolean(), Value::Bool),
        (DataType::Int8, Type::Int | Type::Long) => ints::<Int8Type>(array, |it| it),
        (DataType::Int16, Type::Int | Type::Long) => ints::<Int16Type>(array, |it| it),
        (DataType::Int32, Type::Int | Type::Long) => ints::<Int32Type>(array, |it| it),
        (DataType::Int64, Type::Long) => ints::<Int64Type>(array, |it| it),
        (DataType::Date32, Type::Date) => ints::<Date32Type>(array, |it| it),
        (DataType::Time64(TimeUnit::Microsecond), Type::Time) => ints::<Time64MicrosecondType>(array, |it| it),
        (DataType::Timestamp(TimeUnit::Millisecond, _), Type::Timestamp | Type::TimestampTz) => {
            ints::<TimestampMillisecondType>(array, |it| it.saturating_mul(1000))
        }
        (DataType::Timestamp(TimeUnit::Microsecond, _), Type::Timestamp | Type::TimestampTz) => {
            ints::<TimestampMicrosecondType>(array, |it| it)
        }
        (DataType::Timestamp(TimeUnit::Nanosecond, _), Type::Timestamp | Type::TimestampTz) => {
            ints::<TimestampNanosecondType>(array, |it| it.div_euclid(1000))
        }
        (DataType::Float32, Type::Float | Type::Double) => {
            all(array.as_primitive::<Float32Type>(), |it| Value::Double(it.into()))
        }
        (DataType::Float64, Type::Double) => all(array.as_primitive::<Float64Type>(), Value::Double),
        (&DataType::Decimal128(precision, scale), &Type::Decimal(wider, same))
            if precision <= wider && scale == same.cast_signed() =>
        {
            let array = array.as_primitive::<Decimal128Type>();
            array.validate_decimal_precision(wider)?;
            all(array, |it| datum::decimal(it, same).unwrap_or_default())
        }
        (DataType::Utf8, Type::String) => all(array.as_string::<i32>(), Value::string),
        (DataType::Binary, Type::Binary) => all(array.as_binary::<i32>(), bytes),
        (DataType::FixedSizeBinary(16), Type::Uuid) => all(array.as_fixed_size_binary(), bytes),
        (DataType::FixedSizeBinary(size), Type::Fixed(same)) if *size == same.cast_signed() => {
            all(array.as_fixed_size_binary(), bytes)
        }
        (DataType::Struct(_), Type::Struct(fields)) => {
            nested(to_rows(array.as_struct(), fields)?.into_iter().map(|row| Value::Struct(row.into())).collect())
        }
        (DataType::List(_), Type::List(element)) => {
            let array = array.as_list::<i32>();
            lists(array.value_offsets(), to_values(array.values(), element)?)
        }
        (DataType::Map(..), Type::Map(entry)) => {
            let array = array.as_map();
            let entries = to_values(array.keys(), &entry[0])?.into_iter().zip(to_values(array.values(), &entry[1])?);
            lists(array.value_offsets(), entries.map(|(key, value)| Value::Struct([key, value].into())).collect())
        }
        (found, expected) => {
            return Err(ArrowError::SchemaError(format!("{} has the type {found}, not {expected}", field.name)));
        }
    })
}
