//! The numbers of one column or expression for the rows of a chunk, and the kernels over them.
//!
//! A kernel computes only results that are exact in 64 bits. It adds any other row to `failed`, and
//! the scalar evaluator decides whether that overflows, wraps around or has a wider result.

use leat_rows::chunk::{CHUNK_ROWS, Selection, indexes, is_selected, select};
use leat_rows::codec::{Reader, put_int, put_tagged_int, tag};
use leat_values::expr::time::DAY_MS;
use leat_values::expr::{NumericType, Operator, operations};
use leat_values::value::{Type, Value};

/// What the 64 bits of each value are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NumberKind {
    Int,
    Double,
    /// The unscaled value of a decimal with this scale.
    Decimal(u8),
}

#[derive(Debug, Clone)]
pub(crate) struct Vector {
    /// Arbitrary if no row is valid.
    pub(crate) kind: NumberKind,
    /// The rows that were selected, have not failed and are not null.
    pub(crate) valid: Selection,
    pub(crate) values: [i64; CHUNK_ROWS],
}

/// The result of a comparison. A row that is in none of these is null.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Orderings {
    pub(super) less: Selection,
    pub(super) equal: Selection,
    pub(super) greater: Selection,
}

#[inline(always)]
fn double(bits: i64) -> f64 {
    f64::from_bits(bits.cast_unsigned())
}

#[inline(always)]
fn bits(double: f64) -> i64 {
    double.to_bits().cast_signed()
}

impl Vector {
    pub(super) const NULLS: Vector = Vector { kind: NumberKind::Int, valid: 0, values: [0; CHUNK_ROWS] };

    pub(super) fn constant(value: &Value, selection: Selection) -> Option<Vector> {
        let (kind, value) = match *value {
            Value::Null => return Some(Vector::NULLS),
            Value::Int(int) => (NumberKind::Int, int),
            Value::Double(double) => (NumberKind::Double, bits(double)),
            Value::Decimal(scale, _) => {
                (NumberKind::Decimal(scale), i64::try_from(value.as_decimal()?.unscaled()).ok()?)
            }
            _ => return None,
        };
        Some(Vector { kind, valid: selection, values: [value; CHUNK_ROWS] })
    }

    /// Decodes the value that each row's bytes start with; `None` if they are not numbers.
    #[inline(always)]
    pub(super) fn decode<'a>(
        selection: Selection,
        field: impl Fn(usize) -> &'a [u8],
        failed: &mut Selection,
    ) -> Option<Vector> {
        let is_value = |index: usize| !matches!(field(index), [] | [tag::NULL, ..]);
        let Some(first) = indexes(selection).find(|&index| is_value(index)) else { return Some(Vector::NULLS) };
        let (mut vector, mut others) = (Vector { valid: selection, ..Vector::NULLS }, 0);
        match *field(first) {
            [tag::INT, ..] => vector.update(NumberKind::Int, &mut others, |index, _| match field(index) {
                [tag::INT, int @ ..] => Reader::new(int).int().ok(),
                _ => None,
            }),
            [tag::DOUBLE, ..] => vector.update(NumberKind::Double, &mut others, |index, _| match field(index) {
                [tag::DOUBLE, double @ ..] => double.first_chunk().map(|bytes| i64::from_le_bytes(*bytes)),
                _ => None,
            }),
            [tag::DECIMAL, scale, ..] => {
                vector.update(NumberKind::Decimal(scale), &mut others, |index, _| match field(index) {
                    [tag::DECIMAL, other, unscaled @ ..] if *other == scale => Reader::new(unscaled).int().ok(),
                    _ => None,
                })
            }
            _ => return None,
        }
        *failed |= select(others, is_value);
        Some(vector)
    }

    /// Appends a row's value as an encoded field.
    #[inline]
    pub(crate) fn write(&self, index: usize, out: &mut Vec<u8>) {
        let value = self.values[index];
        match self.kind {
            _ if !is_selected(self.valid, index) => out.push(tag::NULL),
            NumberKind::Int => put_tagged_int(out, value),
            NumberKind::Double => {
                out.push(tag::DOUBLE);
                out.extend_from_slice(&value.to_le_bytes());
            }
            NumberKind::Decimal(scale) => {
                out.extend_from_slice(&[tag::DECIMAL, scale]);
                put_int(out, value);
            }
        }
    }

    /// Replaces each valid value with what `compute` returns for its index and the value.
    #[inline(always)]
    fn update(&mut self, kind: NumberKind, failed: &mut Selection, compute: impl Fn(usize, i64) -> Option<i64>) {
        let mut missing: Selection = 0;
        for index in indexes(self.valid) {
            match compute(index, self.values[index]) {
                Some(value) => self.values[index] = value,
                None => missing |= 1 << index,
            }
        }
        (self.kind, self.valid) = (kind, self.valid & !missing);
        *failed |= missing;
    }

    /// Takes the valid rows of another vector. Like all kernels, returns `None` for unsupported kinds.
    pub(super) fn merge(&mut self, other: &Vector) -> Option<()> {
        if self.valid == 0 {
            self.kind = other.kind;
        }
        indexes(other.valid).for_each(|index| self.values[index] = other.values[index]);
        self.valid |= other.valid;
        (other.valid == 0 || other.kind == self.kind).then_some(())
    }

    /// See [`operations::compare`].
    pub(super) fn compare(&self, other: &Vector) -> Option<Orderings> {
        let (valid, a, b) = (self.valid & other.valid, &self.values, &other.values);
        if self.kind != other.kind {
            return (valid == 0).then(Orderings::default);
        }
        if self.kind == NumberKind::Double {
            let at_most = select(valid, |index| double(a[index]) <= double(b[index]));
            let at_least = select(valid, |index| double(a[index]) >= double(b[index]));
            return Some(Orderings {
                less: at_most & !at_least,
                equal: at_most & at_least,
                greater: at_least & !at_most,
            });
        }
        let (mut less, mut greater): (Selection, Selection) = (0, 0);
        for (a, b) in a.iter().zip(b).rev() {
            (less, greater) = (less << 1 | Selection::from(a < b), greater << 1 | Selection::from(a > b));
        }
        Some(Orderings { less: valid & less, equal: valid & !(less | greater), greater: valid & greater })
    }

    /// See [`operations::ordinal`].
    pub(super) fn into_ordinals(mut self) -> Option<Vector> {
        let is_supported = self.kind == NumberKind::Double || self.valid == 0;
        self.update(NumberKind::Int, &mut 0, |_, value| Some(operations::ordinal(double(value))));
        is_supported.then_some(self)
    }

    /// Whether a cast only widens, and so is the same under all rules.
    pub(super) fn can_cast(from: &Type, to: &Type) -> bool {
        matches!(
            (from, to),
            (Type::Integer | Type::BigInt | Type::Decimal(..), Type::Double | Type::Decimal(..))
                | (Type::Integer, Type::BigInt)
                | (Type::Date, Type::Timestamp)
        )
    }

    /// Requires [`Vector::can_cast`].
    pub(super) fn cast(&mut self, to: &Type, failed: &mut Selection) -> Option<()> {
        match (self.kind, to) {
            (NumberKind::Int, Type::BigInt) | (NumberKind::Double, Type::Double) => {}
            (NumberKind::Int, Type::Timestamp) => {
                self.update(NumberKind::Int, failed, |_, days| days.checked_mul(DAY_MS))
            }
            (NumberKind::Int, Type::Double) => self.update(NumberKind::Double, failed, |_, int| Some(bits(int as f64))),
            (NumberKind::Decimal(scale), Type::Double) => {
                // Both operands are exact, so the quotient is the nearest double.
                let power = 10_i64.checked_pow(scale.into())? as f64;
                self.update(NumberKind::Double, failed, |_, unscaled| {
                    (unscaled.unsigned_abs() <= 1 << f64::MANTISSA_DIGITS).then(|| bits(unscaled as f64 / power))
                });
            }
            (_, &Type::Decimal(precision, scale)) => {
                let (factor, fits) = (self.factor_to(scale)?, fits_precision(precision));
                self.update(NumberKind::Decimal(scale), failed, |_, value| value.checked_mul(factor).filter(fits));
            }
            _ => return None,
        }
        Some(())
    }

    fn scale(&self) -> Option<u8> {
        match self.kind {
            NumberKind::Int => Some(0),
            NumberKind::Decimal(scale) => Some(scale),
            NumberKind::Double => None,
        }
    }

    /// What the values are multiplied by to have a scale that is not smaller.
    fn factor_to(&self, scale: u8) -> Option<i64> {
        10_i64.checked_pow(scale.checked_sub(self.scale()?)?.into())
    }

    /// See [`operations::arithmetic`].
    pub(super) fn arithmetic(
        &mut self,
        op: Operator,
        numeric_type: NumericType,
        right: &mut Vector,
        failed: &mut Selection,
    ) -> Option<()> {
        if let NumericType::Double | NumericType::CheckedDouble = numeric_type {
            self.cast(&Type::Double, failed)?;
            right.cast(&Type::Double, failed)?;
        }
        self.valid &= right.valid;
        match numeric_type {
            _ if self.valid == 0 => {}
            NumericType::Double | NumericType::CheckedDouble => self.double_arithmetic(op, &right.values, failed),
            NumericType::Decimal(precision, scale) | NumericType::CheckedDecimal(precision, scale) => {
                self.decimal_arithmetic(op, (precision, scale), right, failed)?;
            }
            _ if (self.kind, right.kind) != (NumberKind::Int, NumberKind::Int) => return None,
            NumericType::BigInt | NumericType::Int64 => self.integer_arithmetic(op, &right.values, failed),
            NumericType::Integer | NumericType::Int32 => {
                self.integer_arithmetic(op, &right.values, failed);
                self.update(NumberKind::Int, failed, |_, int| i32::try_from(int).ok().map(i64::from));
            }
        }
        Some(())
    }

    fn integer_arithmetic(&mut self, op: Operator, right: &[i64; CHUNK_ROWS], failed: &mut Selection) {
        let kind = NumberKind::Int;
        match op {
            Operator::Add => self.update(kind, failed, |at, left| left.checked_add(right[at])),
            Operator::Subtract => self.update(kind, failed, |at, left| left.checked_sub(right[at])),
            Operator::Multiply => self.update(kind, failed, |at, left| left.checked_mul(right[at])),
            Operator::Divide => self.update(kind, failed, |at, left| left.checked_div(right[at])),
            Operator::Modulo => self.update(kind, failed, |at, left| left.checked_rem(right[at])),
        }
    }

    fn double_arithmetic(&mut self, op: Operator, right: &[i64; CHUNK_ROWS], failed: &mut Selection) {
        let (kind, finite) = (NumberKind::Double, |result: f64| result.is_finite().then(|| bits(result)));
        match op {
            Operator::Add => self.update(kind, failed, |at, left| finite(double(left) + double(right[at]))),
            Operator::Subtract => self.update(kind, failed, |at, left| finite(double(left) - double(right[at]))),
            Operator::Multiply => self.update(kind, failed, |at, left| finite(double(left) * double(right[at]))),
            Operator::Divide => self.update(kind, failed, |at, left| finite(double(left) / double(right[at]))),
            Operator::Modulo => self.update(kind, failed, |at, left| finite(double(left) % double(right[at]))),
        }
    }

    /// Supports the operations that do not round.
    fn decimal_arithmetic(
        &mut self,
        op: Operator,
        (precision, scale): (u8, u8),
        right: &Vector,
        failed: &mut Selection,
    ) -> Option<()> {
        let (kind, fits) = (NumberKind::Decimal(scale), fits_precision(precision));
        match op {
            Operator::Add | Operator::Subtract => {
                let sign = if op == Operator::Add { 1 } else { -1 };
                let factors = (self.factor_to(scale)?, right.factor_to(scale)? * sign);
                self.update(kind, failed, |at, left| {
                    left.checked_mul(factors.0)?.checked_add(right.values[at].checked_mul(factors.1)?).filter(fits)
                });
            }
            Operator::Multiply if self.scale()?.checked_add(right.scale()?)? == scale => {
                self.update(kind, failed, |at, left| left.checked_mul(right.values[at]).filter(fits));
            }
            Operator::Multiply | Operator::Divide | Operator::Modulo => return None,
        }
        Some(())
    }
}

fn fits_precision(precision: u8) -> impl Fn(&i64) -> bool + Copy {
    let limit = 10_u64.saturating_pow(precision.into());
    move |unscaled: &i64| unscaled.unsigned_abs() < limit
}
