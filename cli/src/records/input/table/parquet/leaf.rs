//! The SQL type of a column of the file.

use arrow_schema::{DataType, TimeUnit as ArrowUnit};
use leat_values::decimal::DIGITS_MAX;
use leat_values::logical::LogicalType;
use parquet::basic::{ConvertedType, LogicalType as Annotation, TimeUnit, Type as PhysicalType};
use parquet::schema::types::ColumnDescriptor;

use super::super::super::time::Format;
use super::super::{DeclaredType, TableOptions};
use super::loss::Loss;

pub(super) const MILLI_NANOS: i128 = 1_000_000;

#[derive(Debug)]
pub(super) struct Leaf {
    pub(super) logical: LogicalType,
    /// The unit of a time or a duration.
    pub(super) unit_nanos: i128,
    /// The scale of a decimal, also of one that is too long for SQL.
    pub(super) scale: Option<usize>,
    /// An option applies to the values, so they are parsed like those of a text file.
    pub(super) is_parsed: bool,
}

impl Leaf {
    /// `writer` is the program that has created the file.
    pub(super) fn new(
        column: &ColumnDescriptor,
        arrow: Option<&DataType>,
        writer: Option<&str>,
    ) -> (Self, Option<Loss>) {
        use LogicalType as L;
        let (annotation, converted) = (column.logical_type_ref(), column.converted_type());
        let unit_nanos = unit_nanos(column, arrow);
        let by_unit = |millis: L, micros: L| if unit_nanos >= MILLI_NANOS { millis } else { micros };
        let (mut scale, mut loss) = (None, None);
        let logical = match (annotation, converted) {
            (Some(Annotation::Unknown), _) => L::Null,
            (Some(Annotation::Uuid), _) => L::Uuid,
            (Some(Annotation::Float16), _) => L::Float,
            (Some(Annotation::Timestamp(timestamp)), _) if !timestamp.is_adjusted_to_u_t_c => {
                by_unit(L::LocalTimestamp, L::LocalTimestampMicros)
            }
            (Some(Annotation::Timestamp(_)), _)
            | (_, ConvertedType::TIMESTAMP_MILLIS | ConvertedType::TIMESTAMP_MICROS) => {
                by_unit(L::Timestamp, L::TimestampMicros)
            }
            (Some(Annotation::Time(_)), _) | (_, ConvertedType::TIME_MILLIS | ConvertedType::TIME_MICROS) => {
                by_unit(L::Time, L::TimeMicros)
            }
            (_, ConvertedType::DECIMAL) => {
                scale = Some(usize::try_from(column.type_scale()).unwrap_or(0));
                match (u8::try_from(column.type_precision()), u8::try_from(column.type_scale())) {
                    (Ok(precision @ 1..=DIGITS_MAX), Ok(scale)) => L::Decimal(precision, scale),
                    _ => {
                        loss = Some(Loss::LongDecimal);
                        L::String
                    }
                }
            }
            (_, ConvertedType::UTF8 | ConvertedType::ENUM) => L::String,
            (_, ConvertedType::JSON) => L::Json,
            (_, ConvertedType::DATE) => L::Date,
            (_, ConvertedType::INTERVAL) => L::Interval,
            (_, ConvertedType::INT_8) => L::TinyInt,
            (_, ConvertedType::INT_16) => L::SmallInt,
            (_, ConvertedType::UINT_8) => L::UnsignedTinyInt,
            (_, ConvertedType::UINT_16) => L::UnsignedSmallInt,
            (_, ConvertedType::UINT_32) => L::UnsignedInteger,
            (_, ConvertedType::UINT_64) => L::UnsignedBigInt,
            _ => without_annotation(column, arrow, writer),
        };
        if logical == L::Bytes {
            loss = Some(if annotation.is_some() { Loss::Opaque } else { Loss::Unannotated });
        }
        (Leaf { logical, unit_nanos, scale, is_parsed: false }, loss)
    }

    /// `--time-zone` applies to local times. `--time-format` applies to all strings, unless an
    /// option names the columns that it is meant for.
    pub(super) fn with_options(self, options: &TableOptions) -> Self {
        let names_times = options.timestamp.is_some() || options.types.iter().any(|it| it.1 == DeclaredType::Timestamp);
        let is_parsed = match self.logical {
            LogicalType::LocalTimestamp | LogicalType::LocalTimestampMicros => options.time_parser.zone.is_some(),
            LogicalType::String => {
                !names_times && !matches!(options.time_parser.format, None | Some(Format::Number(_)))
            }
            _ => false,
        };
        Leaf { is_parsed, ..self }
    }

    /// The type of the loaded column; `Null` if the values decide.
    pub(super) fn declared_type(&self) -> LogicalType {
        match (&self.logical, self.is_parsed) {
            (logical, false) => logical.clone(),
            (LogicalType::String, true) => LogicalType::Null,
            (local, true) => local.data_type().into(),
        }
    }
}

fn without_annotation(column: &ColumnDescriptor, arrow: Option<&DataType>, writer: Option<&str>) -> LogicalType {
    match (column.physical_type(), arrow) {
        (PhysicalType::INT96, Some(DataType::Timestamp(_, Some(_)))) => LogicalType::TimestampMicros,
        (PhysicalType::INT96, _) => LogicalType::LocalTimestampMicros,
        (_, Some(DataType::Duration(ArrowUnit::Microsecond | ArrowUnit::Nanosecond))) => LogicalType::IntervalMicros,
        (_, Some(DataType::Duration(_))) => LogicalType::Interval,
        (_, Some(DataType::Timestamp(ArrowUnit::Second, Some(_)))) => LogicalType::Timestamp,
        (_, Some(DataType::Timestamp(ArrowUnit::Second, None) | DataType::Date64)) => LogicalType::LocalTimestamp,
        (_, Some(DataType::Time32(_))) => LogicalType::Time,
        (_, Some(DataType::Utf8 | DataType::LargeUtf8 | DataType::Utf8View)) => LogicalType::String,
        (PhysicalType::BOOLEAN, _) => LogicalType::Boolean,
        (PhysicalType::INT32, _) => LogicalType::Integer,
        (PhysicalType::INT64, _) => LogicalType::BigInt,
        (PhysicalType::FLOAT, _) => LogicalType::Float,
        (PhysicalType::DOUBLE, _) => LogicalType::Double,
        // Impala does not annotate its strings.
        (PhysicalType::BYTE_ARRAY, _) if writer.is_some_and(|name| name.starts_with("impala")) => LogicalType::String,
        (PhysicalType::BYTE_ARRAY, _) => LogicalType::Bytes,
        (PhysicalType::FIXED_LEN_BYTE_ARRAY, _) => LogicalType::Binary(column.type_length().cast_unsigned()),
    }
}

fn unit_nanos(column: &ColumnDescriptor, arrow: Option<&DataType>) -> i128 {
    match (column.logical_type_ref(), column.converted_type(), arrow) {
        (Some(Annotation::Time(time) | Annotation::Timestamp(time)), ..) => match time.unit {
            TimeUnit::MILLIS => MILLI_NANOS,
            TimeUnit::MICROS => 1_000,
            TimeUnit::NANOS => 1,
        },
        (_, ConvertedType::TIME_MICROS | ConvertedType::TIMESTAMP_MICROS, _) => 1_000,
        (.., Some(DataType::Duration(unit) | DataType::Timestamp(unit, _) | DataType::Time32(unit))) => match unit {
            ArrowUnit::Second => 1_000 * MILLI_NANOS,
            ArrowUnit::Millisecond => MILLI_NANOS,
            ArrowUnit::Microsecond => 1_000,
            ArrowUnit::Nanosecond => 1,
        },
        _ => MILLI_NANOS,
    }
}
