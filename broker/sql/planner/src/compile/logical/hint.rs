//! What the compiler knows about a value beyond the type that the engine computes with.

use leat_values::logical::LogicalType;
use leat_values::postgres::PgType;
use leat_values::value::Type;

use crate::compile::catalog::DefinitionColumn;
use crate::compile::coercion::{Coercion, Conversion};

/// Together with the engine's type of a value, it gives the logical type.
#[derive(Debug, Clone, PartialEq)]
pub(in crate::compile) enum Hint {
    /// The engine's type says all.
    Plain,
    /// The value is always null.
    Null,
    /// A number that is computed from a `BIGINT UNSIGNED`, and from no decimal.
    WideInteger,
    /// A number that is computed from a decimal.
    Decimal,
    Scalar(LogicalType),
    /// A value that also converts implicitly to another type.
    Coercible(Box<Hint>, Coercion),
    Array(Box<Hint>),
    Map(Box<Hint>, Box<Hint>),
    Struct(Vec<Hint>),
}

impl From<&LogicalType> for Hint {
    fn from(logical_type: &LogicalType) -> Hint {
        Hint::new(logical_type, &mut [].iter(), 0)
    }
}

impl Hint {
    pub(in crate::compile) fn of_column(column: &DefinitionColumn) -> Hint {
        Hint::new(&column.exact_type(), &mut column.coercions.iter(), 0)
    }

    fn new(logical_type: &LogicalType, coercions: &mut std::slice::Iter<'_, Option<Coercion>>, depth: usize) -> Hint {
        let whole = coercions.as_slice().first().and_then(|first| first.as_ref()?.of_nested(depth));
        let mut part = |logical_type: &LogicalType| Hint::new(logical_type, coercions, depth + 1);
        let scalar = match logical_type {
            LogicalType::Array(item) => return part(item).array().with_whole(whole),
            LogicalType::Map(key, value) => {
                return Hint::Map(Hint::from(&**key).into(), part(value).into()).with_whole(whole);
            }
            LogicalType::Struct(fields) => {
                return Hint::Struct(fields.iter().map(|it| part(&it.1)).collect()).with_whole(whole);
            }
            LogicalType::Null => Hint::Null,
            scalar => Hint::Scalar(scalar.clone()),
        };
        scalar.with(coercions.next().cloned().flatten().filter(|it| !matches!(it.conversion, Conversion::Nested(_))))
    }

    /// The logical type of a value with this hint.
    pub(in crate::compile) fn refine(&self, data_type: &Type) -> LogicalType {
        self.template().refine(data_type)
    }

    /// Has a type that refines no other wherever nothing is known.
    fn template(&self) -> LogicalType {
        match self {
            Hint::Plain | Hint::Null => LogicalType::Boolean,
            Hint::WideInteger | Hint::Decimal => LogicalType::Decimal(1, 0),
            Hint::Scalar(scalar) => scalar.clone(),
            Hint::Coercible(own, _) => own.template(),
            Hint::Array(item) => LogicalType::Array(item.template().into()),
            Hint::Map(key, value) => LogicalType::Map(key.template().into(), value.template().into()),
            Hint::Struct(fields) => {
                LogicalType::Struct(fields.iter().map(|it| (String::new(), it.template())).collect())
            }
        }
    }

    /// Without its coercion.
    pub(super) fn own(&self) -> &Hint {
        if let Hint::Coercible(own, _) = self { own } else { self }
    }

    pub(in crate::compile) fn coercion(&self) -> Option<&Coercion> {
        if let Hint::Coercible(_, coercion) = self { Some(coercion) } else { None }
    }

    pub(super) fn with(self, coercion: Option<Coercion>) -> Hint {
        match coercion {
            Some(coercion) => Hint::Coercible(self.own().clone().into(), coercion),
            None => self,
        }
    }

    /// For an array, map or struct. Its scalars then convert to the text of their values.
    fn with_whole(self, coercion: Option<Coercion>) -> Hint {
        fn scalars(hint: Hint, coercion: &Coercion) -> Hint {
            match hint {
                Hint::Array(item) => scalars(*item, coercion).array(),
                Hint::Map(key, item) => Hint::Map(key, scalars(*item, coercion).into()),
                Hint::Struct(fields) => Hint::Struct(fields.into_iter().map(|it| scalars(it, coercion)).collect()),
                scalar => scalar.with(Some(coercion.weakened())),
            }
        }
        let Some(coercion) = coercion else { return self };
        scalars(self, &coercion).with(Some(coercion))
    }

    pub(super) fn is_local(&self) -> bool {
        matches!(self.own(), Hint::Scalar(LogicalType::LocalTimestamp | LogicalType::LocalTimestampMicros))
    }

    pub(in crate::compile) fn is_unsigned(&self) -> bool {
        *self.own() == Hint::Scalar(LogicalType::UnsignedBigInt)
    }

    /// Whether the value is an integer that is computed as a decimal only because of a `BIGINT UNSIGNED`.
    pub(in crate::compile) fn is_wide_integer(&self, data_type: &Type) -> bool {
        matches!(data_type, Type::Decimal(_, 0)) && (self.is_unsigned() || *self.own() == Hint::WideInteger)
    }

    pub(super) fn array(self) -> Hint {
        Hint::Array(Box::new(self))
    }

    /// For the elements of an array, or the values of a map.
    pub(in crate::compile) fn element(&self) -> Hint {
        if let Hint::Array(item) | Hint::Map(_, item) = self.own() { Hint::clone(item) } else { Hint::Plain }
    }

    pub(in crate::compile) fn field(&self, index: usize) -> Hint {
        if let Hint::Struct(fields) = self.own() {
            fields.get(index).cloned().unwrap_or(Hint::Plain)
        } else {
            Hint::Plain
        }
    }

    /// For a value that is either of two.
    pub(super) fn merge(self, other: Hint) -> Hint {
        use LogicalType::Postgres;
        match (self, other) {
            (Hint::Null, other) | (other, Hint::Null) => other,
            (Hint::Coercible(own, coercion), other) | (other, Hint::Coercible(own, coercion)) => {
                own.merge(other.own().clone()).with(coercion.merge(other.coercion()))
            }
            (Hint::Scalar(Postgres(a, first)), Hint::Scalar(Postgres(b, second))) if a == b && first != second => {
                Hint::Scalar(Postgres(a, -1))
            }
            (Hint::Array(a), Hint::Array(b)) => a.merge(*b).array(),
            (Hint::Map(a_key, a), Hint::Map(b_key, b)) => Hint::Map(a_key.merge(*b_key).into(), a.merge(*b).into()),
            (Hint::Struct(a), Hint::Struct(b)) => Hint::Struct(a.into_iter().zip(b).map(|(a, b)| a.merge(b)).collect()),
            (a, b) if a == b || (a.is_local() && b.is_local()) => a,
            (Hint::Scalar(exact @ Postgres(..)), other) | (other, Hint::Scalar(exact @ Postgres(..)))
                if PgType::of(&exact) == PgType::of(&other.template()) =>
            {
                other
            }
            (a, b) => Hint::computed(&[a, b]),
        }
    }

    /// For a value that is computed from these.
    pub(super) fn computed(operands: &[Hint]) -> Hint {
        let is_decimal = |it: &Hint| matches!(it.own(), Hint::Decimal | Hint::Scalar(LogicalType::Decimal(..)));
        let own = if operands.iter().any(is_decimal) {
            Hint::Decimal
        } else if operands.iter().any(|it| it.is_unsigned() || *it.own() == Hint::WideInteger) {
            Hint::WideInteger
        } else {
            Hint::Plain
        };
        let coercions = operands.iter().filter_map(|it| it.coercion()?.of_result());
        own.with(coercions.min_by_key(|it| (it.conversion == Conversion::Narrow, it.is_preferred)))
    }
}
