//! Chooses how a scalar becomes the type of its column: by Avro's promotions, by ksqlDB's conversions
//! to strings, and between numbers where the value is preserved.
//!
//! The writer's logical type says what a value means. The reader's applies only if it has none.

use leat_plan::Conventions;
use leat_schema::avro::{Enum, Kind, LogicalType, Node};
use leat_values::expr::time::{DAY_MICROS, DAY_MS};
use leat_values::value::Type;

use super::Form;
use super::compile::Compiler;
use super::resolve::Pair;
use super::scalar::{Column, Number, Scalar, Symbol};
use crate::WarningKind;
use crate::schema::avro::types::{Meaning, Ratio, fixed_size, is_variable_decimal, semantic};

impl<'a> Compiler<'a> {
    /// How to read a scalar as this type, if that is possible.
    pub(super) fn conversion(&self, pair: Pair, data_type: &Type) -> Option<Form> {
        if let Some(scalar) = self.mapping.resolves.then(|| self.resolved_scalar(pair, data_type)).flatten() {
            return Some(Form::Scalar(scalar));
        }
        let node = &self.resolver.writer[pair.writer];
        let (meaning, size) = (Meaning::of(self.annotated(pair), self.mapping), fixed_size(node));
        let number = match (meaning, &node.kind) {
            (Meaning::Decimal(_, scale), _) => Some(Number::Decimal { size, scale: scale.try_into().ok()? }),
            (_, Kind::Int | Kind::Long) => Some(Number::Integer),
            _ => None,
        };
        Some(Form::Scalar(match (&node.kind, data_type, number) {
            (Kind::Null, ..) => Scalar::Null,
            (_, Type::Decimal(precision, scale), Some(number)) => Scalar::Decimal(number, *precision, *scale),
            (_, Type::String, Some(number)) => Scalar::NumberToString(number),
            (Kind::Int | Kind::Long, Type::Double, _) => Scalar::IntegerToDouble,
            (Kind::Int | Kind::Long, ..) => return self.integer(pair, meaning, data_type),
            (Kind::Double, Type::Double, _) => return Some(Form::Double),
            (Kind::String | Kind::Bytes, Type::String, _) => return Some(Form::String),
            (Kind::Boolean, Type::Boolean, _) => Scalar::Boolean,
            (Kind::Float, Type::Double, _) => Scalar::FloatToDouble,
            (Kind::Bytes | Kind::String | Kind::Fixed(_), Type::Bytes, _) => Scalar::Bytes(size),
            (Kind::Enum(enumeration), Type::String, _) => Scalar::Enum(self.symbols(pair, enumeration)),
            (Kind::Boolean, Type::String, _) => Scalar::BooleanToString,
            (Kind::Float, Type::String, _) => Scalar::FloatToString,
            (Kind::Double, Type::String, _) => Scalar::DoubleToString,
            _ => return None,
        }))
    }

    /// The conversions that plans from before feature level 5 lack.
    fn resolved_scalar(&self, pair: Pair, data_type: &Type) -> Option<Scalar> {
        let (schema, annotated) = (self.resolver.writer, self.annotated(pair));
        let node = &schema[pair.writer];
        let semantic = semantic(annotated).filter(|it| it.converts_to(data_type));
        let is_promoted = matches!(self.reader_kind(pair), Some(Kind::Double));
        let was_integer = matches!(self.reader_kind(pair), Some(Kind::Int | Kind::Long));
        let takes_decimals = matches!(data_type, Type::String | Type::Double | Type::Integer | Type::BigInt);
        if let (Meaning::Decimal(_, scale), true) = (Meaning::of(annotated, self.mapping), takes_decimals) {
            return Some(Scalar::WideDecimal(fixed_size(node), Some(scale.try_into().ok()?), self.column(data_type)));
        }
        Some(match (&node.kind, data_type, annotated.logical_type) {
            (Kind::Int | Kind::Long, ..) => Scalar::ConnectInteger(semantic?, self.column(data_type)),
            (Kind::String, ..) => Scalar::ConnectText(semantic?, self.column(data_type)),
            (Kind::Float, Type::Double, _) if !is_promoted && self.mapping.conventions != Conventions::Ksql => {
                Scalar::Float
            }
            (Kind::Float | Kind::Double, Type::Integer | Type::BigInt, _) if was_integer => {
                Scalar::WholeNumber { is_float: matches!(node.kind, Kind::Float), data_type: data_type.clone() }
            }
            (Kind::Fixed(_), Type::String, Some(LogicalType::Uuid)) => Scalar::Uuid,
            (Kind::Fixed(_), Type::Interval, Some(LogicalType::Duration)) => Scalar::Duration,
            _ if is_variable_decimal(schema, node) && (takes_decimals || matches!(data_type, Type::Decimal(..))) => {
                Scalar::WideDecimal(None, None, self.column(data_type))
            }
            _ => return None,
        })
    }

    fn integer(&self, pair: Pair, meaning: Meaning, data_type: &Type) -> Option<Form> {
        let declared = pair.reader.map(|id| Meaning::of(&self.resolver.reader[id], self.mapping));
        let ratio = match data_type {
            // A column of plain numbers has the unit of the reader.
            Type::Integer | Type::BigInt => declared.and_then(|it| meaning.ratio_to(it)).unwrap_or(Ratio::ONE),
            Type::Timestamp if self.mapping.resolves && meaning == Meaning::Date => {
                meaning.ratio_to(Meaning::Timestamp(1))?
            }
            Type::TimestampMicros if meaning == Meaning::Date => meaning.ratio_to(Meaning::Timestamp(1_000))?,
            _ => meaning.ratio(data_type)?,
        };
        let range = match data_type {
            Type::Integer if ratio == Ratio::ONE => return Some(Form::Int),
            Type::Integer | Type::Date => i32::MIN.into()..=i32::MAX.into(),
            Type::Time => 0..=DAY_MS - 1,
            Type::TimeMicros => 0..=DAY_MICROS - 1,
            _ if ratio == Ratio::ONE => return Some(Form::Long),
            _ => i64::MIN..=i64::MAX,
        };
        let dropped = (ratio.divisor > 1).then(|| self.counter(WarningKind::DroppedDigits, None));
        Some(Form::Scalar(Scalar::Integer { ratio, range, data_type: data_type.clone(), dropped }))
    }

    /// A symbol that the reader lacks becomes its default. Without one, it is still a string.
    pub(super) fn symbols(&self, pair: Pair, enumeration: &Enum) -> Vec<Symbol> {
        let reader = if let Some(Kind::Enum(reader)) = self.reader_kind(pair) { &**reader } else { enumeration };
        let symbol = |written: &String| {
            let text = reader.resolve(written).unwrap_or(written).to_owned();
            let is_unknown = text != *written && self.resolver.is_writer_newer;
            Symbol { text, warning: is_unknown.then(|| self.counter(WarningKind::UnmatchedValue, None)) }
        };
        enumeration.symbols.iter().map(symbol).collect()
    }

    /// The type whose annotations apply to the writer's values.
    pub(super) fn annotated(&self, pair: Pair) -> &'a Node {
        let (writer, reader) = (self.resolver.writer, self.resolver.reader);
        let written = &writer[pair.writer];
        let has_same_encoding = |read: &&Node| match (&written.kind, &read.kind) {
            (Kind::Int | Kind::Long, Kind::Int | Kind::Long) => true,
            (left, right) => left.keyword() == right.keyword() && fixed_size(written) == fixed_size(read),
        };
        let is_plain = written.logical_type.is_none()
            && semantic(written).is_none()
            && Meaning::of(written, self.mapping) == Meaning::Plain;
        pair.reader.filter(|_| is_plain).map(|id| &reader[id]).filter(has_same_encoding).unwrap_or(written)
    }

    pub(super) fn reader_kind(&self, pair: Pair) -> Option<&'a Kind> {
        let reader = self.resolver.reader;
        pair.reader.map(|id| &reader[id].kind)
    }

    fn column(&self, data_type: &Type) -> Column {
        let [dropped, nearest] =
            [WarningKind::DroppedDigits, WarningKind::NearestValue].map(|it| self.counter(it, None));
        Column { data_type: data_type.clone(), dropped, nearest }
    }
}
