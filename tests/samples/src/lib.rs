//! Seeded types and values for differential tests, with many edge cases.

#![forbid(unsafe_code)]

use std::collections::BTreeMap;

use leat_plan::{Format, KeySource, Output, Placement, TimestampFormat, Unwrapped};
use leat_rows::{Batch, Meta};
use leat_values::decimal::Decimal;
use leat_values::expr::format_value;
use leat_values::value::{Type, Value};

/// Field names, among them some that differ only in case, need escapes or are long.
pub const NAMES: [&str; 8] = [
    "a",
    "A",
    "price",
    "é",
    "q\"\n",
    "fifteen_letters",
    "a_name_of_more_than_thirty_two_bytes",
    "x_a_name_that_is_too_long_to_be_remembered_by_the_reader",
];

/// SplitMix64.
#[derive(Debug)]
pub struct Samples(pub u64);

impl Samples {
    fn bits(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ self.0 >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ mixed >> 31
    }

    pub fn below(&mut self, bound: usize) -> usize {
        (self.bits() % bound as u64) as usize
    }

    pub fn one_in(&mut self, count: usize) -> bool {
        self.below(count) == 0
    }

    pub fn pick<T: Clone>(&mut self, items: &[T]) -> T {
        items[self.below(items.len())].clone()
    }

    /// An integer of any magnitude.
    pub fn int(&mut self) -> i64 {
        match self.below(8) {
            0 => self.pick(&[i64::MIN, i64::MAX, i32::MIN.into(), i32::MAX.into()]),
            1..=3 => self.below(5) as i64 - 1,
            _ => self.bits().cast_signed() >> self.below(64),
        }
    }

    pub fn string(&mut self) -> String {
        let parts = ["a", "B", "7", "/", " ", ",", "é", "😀", "\"", "\\", "\n", "\u{8}\u{c}\r\t", "\0\u{1f}\u{7f}"];
        let long = "sixteen letters.".repeat(self.pick(&[0, 0, 0, 1, 9]));
        (0..self.below(4)).map(|_| self.pick(&parts)).collect::<String>() + &long + self.pick(&["", "", "\t"])
    }

    pub fn data_type(&mut self, depth: usize) -> Type {
        use Type::{BigInt, Boolean, Bytes, Date, Decimal, Double, Integer, String, Time, Timestamp};
        match self.below(if depth == 0 { 4 } else { 8 }) {
            0 => self.pick(&[
                Decimal(6, 2),
                Decimal(23, 0),
                Decimal(38, 20),
                Bytes,
                Date,
                Time,
                Type::TimestampMicros,
                Type::TimeMicros,
            ]),
            1..=3 => self.pick(&[Boolean, Integer, BigInt, Double, String, String, Timestamp]),
            4 => Type::Array(self.data_type(depth - 1).into()),
            5 => Type::Map(self.pick(&[String, String, Integer]).into(), self.data_type(depth - 1).into()),
            _ => Type::Struct(self.fields(depth - 1)),
        }
    }

    /// Up to four fields with distinct names.
    pub fn fields(&mut self, depth: usize) -> Vec<(String, Type)> {
        let first = self.below(NAMES.len());
        (0..self.below(5)).map(|at| (NAMES[(first + at) % NAMES.len()].to_owned(), self.data_type(depth))).collect()
    }

    pub fn value(&mut self, data_type: &Type) -> Value {
        if self.one_in(8) { Value::Null } else { self.non_null(data_type) }
    }

    fn non_null(&mut self, data_type: &Type) -> Value {
        match data_type {
            Type::Boolean => Value::Bool(self.one_in(2)),
            Type::Integer => Value::Int((self.int() as i32).into()),
            Type::Date => Value::Int(self.int() % 4_000_000),
            Type::Timestamp if !self.one_in(4) => Value::Int((self.bits() >> 22).cast_signed()),
            Type::BigInt | Type::Timestamp | Type::Time | Type::Interval => Value::Int(self.int()),
            Type::TimestampMicros | Type::TimeMicros | Type::IntervalMicros => Value::Int(self.int()),
            Type::Double => Value::Double(match self.below(4) {
                0 => self.pick(&[0.0, -0.0, f64::NAN, f64::INFINITY, f64::MIN, 5e-324]),
                1 => f64::from_bits(self.bits()),
                _ => self.int() as f64 / 100.0,
            }),
            Type::Decimal(precision, scale) => {
                let unscaled = i128::from(self.int()) * i128::from(self.int()) % 10_i128.pow((*precision).into());
                Decimal::new(unscaled, *scale).unwrap().into()
            }
            Type::String => Value::string(&self.string()),
            Type::Bytes => Value::Bytes((0..self.below(4)).map(|_| self.bits() as u8).collect()),
            Type::Array(item) => Value::Array((0..self.count(item)).map(|_| self.value(item)).collect()),
            Type::Map(key, item) => {
                let entry = |_| (format_value(&self.non_null(key), key).into(), self.value(item));
                Value::Map((0..3).map(entry).collect::<BTreeMap<_, _>>().into_iter().collect())
            }
            Type::Struct(fields) => Value::Struct(fields.iter().map(|(_, field)| self.value(field)).collect()),
            Type::Null => Value::Null,
        }
    }

    /// The length of an array; sometimes one whose encoding takes two bytes.
    fn count(&mut self, item: &Type) -> usize {
        if matches!(item, Type::Boolean | Type::Integer) && self.one_in(4) { 130 } else { self.below(4) }
    }

    pub fn timestamp_format(&mut self) -> TimestampFormat {
        self.pick(&[TimestampFormat::Number, TimestampFormat::Sql, TimestampFormat::Iso])
    }

    pub fn format(&mut self) -> Format {
        let delimited = Format::Delimited { separator: ',', ksql_quoting: self.one_in(2) };
        if self.one_in(3) { self.pick(&[Format::Kafka, Format::Kafka, delimited, Format::None]) } else { Format::Json }
    }

    pub fn unwrapped(&mut self) -> Unwrapped {
        Unwrapped { key: self.one_in(2), value: self.one_in(4) }
    }
}

/// A batch of one row.
pub fn batch_of(values: &[Value]) -> Batch {
    let mut batch = Batch::new(values.len());
    values.iter().for_each(|value| batch.push_value(value));
    batch.finish_row(Meta::new(1, 0)).unwrap();
    batch
}

/// An output with keys in the KAFKA format and values in JSON.
pub fn output() -> Output {
    Output {
        name: "o".into(),
        topic: "o".into(),
        partitions: None,
        is_table: false,
        key_format: Format::Kafka,
        value_format: Format::Json,
        unwrapped: Unwrapped::default(),
        schemas: leat_plan::RecordSchemas::default(),
        key_source: KeySource::Row,
        keeps_headers: false,
        time: None,
        timestamps: TimestampFormat::Number,
        placement: Placement::default(),
        key_window: None,
    }
}
