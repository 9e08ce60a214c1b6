//! Implicit conversions of inferred columns to the types that release 0.3.0 inferred, such as a number
//! for Avro's microseconds. A column has one type. A conversion applies to one operand, and depends
//! only on the operation that takes it, so no clause changes the value of another expression.
//!
//! ```text
//!   sources    which columns have a coercion
//!   outliers   that of a sampled column with a few values of another type
//!   operands   where an operation applies it
//!   floats     constants that are compared with a float of 32 bits
//!   output     where the columns of a result apply it
//!   value      the expression that converts
//! ```

mod floats;
mod operands;
mod outliers;
pub(super) mod output;
mod sources;
mod value;

use leat_values::value::Type;
use serde::{Deserialize, Serialize};

pub(super) use self::floats::{COMPARING_FUNCTIONS, match_floats};
pub(super) use self::operands::{Usage, align, align_default, implicit, resolve, resolve_expr, signed};
pub use self::outliers::{LENIENT_OPTION, keeps_original_text, nested_lenient_name};
pub use self::sources::encoding_settings;
pub(super) use self::sources::{annotate, is_coercible};
pub(super) use self::value::{assigned, counted_time, encoded_type};

/// The implicit conversion of a scalar. The definition of a pipeline's output stores it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Coercion {
    pub(super) conversion: Conversion,
    /// It applies in some operations that also take the scalar as it is; see [`Usage`].
    pub(super) is_preferred: bool,
    /// A pipeline has written the scalar, so its field has no more than its value.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_copied: bool,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) enum Conversion {
    /// From a time to the number that Avro encodes it as.
    Count(Unit),
    /// Back from such a number.
    Time(Unit),
    /// To another form of the record's field, such as the text of a JSON timestamp.
    Field { from: Type, to: Type },
    /// From the bytes of a loaded file to their text.
    Text,
    /// From the `INTEGER` of a loaded file to a `BIGINT`.
    Widen,
    /// Back from a `BIGINT` that is computed from it.
    Narrow,
    /// From a `BIGINT UNSIGNED`, or an integer that is computed from one, to a `BIGINT`.
    Signed,
    /// From a float of 32 bits to a constant that it is compared with, and that rounds to it.
    Float,
    /// From a lenient column to text: that of its field if this is preferred, and otherwise that of its value.
    Original,
    /// In place of the first scalar of an array, map or struct at this depth of a column: that has
    /// [`Conversion::Original`] as a whole.
    Nested(usize),
}

/// What a number counts: the unit of a temporal type, or nanoseconds.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Unit {
    time: Type,
    is_nanos: bool,
}

impl Coercion {
    fn preferred(conversion: Conversion) -> Coercion {
        Coercion { conversion, is_preferred: true, is_copied: false }
    }

    /// Whether it needs something that the value has dropped.
    pub(super) fn reads_field(&self) -> bool {
        self.is_lenient()
            || matches!(self.conversion, Conversion::Field { .. } | Conversion::Count(Unit { is_nanos: true, .. }))
    }

    /// Whether it gives the number for a time of this type.
    pub(super) fn counts(&self, time: &Type) -> bool {
        matches!(&self.conversion, Conversion::Count(unit) if unit.time == *time)
    }

    /// The same conversion, only for the operations that need it.
    pub(super) fn weakened(&self) -> Coercion {
        Coercion { conversion: self.conversion.clone(), is_preferred: false, is_copied: false }
    }

    /// That of a value which is either this one or another.
    pub(super) fn merge(self, other: Option<&Coercion>) -> Option<Coercion> {
        match (other, &self.conversion) {
            (Some(other), own) if other.conversion == *own => {
                Some(if other.is_preferred { self } else { other.clone() })
            }
            (None, Conversion::Field { to: Type::String, .. } | Conversion::Original) => Some(self),
            (_, Conversion::Count(_) | Conversion::Field { .. } | Conversion::Original | Conversion::Float)
            | (Some(_), Conversion::Time(_)) => None,
            (_, Conversion::Time(_)) => Some(self.weakened()),
            _ => Some(self),
        }
    }

    /// That of a number which is computed from this value.
    pub(super) fn of_result(&self) -> Option<Coercion> {
        match &self.conversion {
            Conversion::Widen | Conversion::Narrow => Some(Coercion::preferred(Conversion::Narrow).weakened()),
            Conversion::Signed => Some(self.clone()),
            Conversion::Time(unit) if unit.time.is_interval() => Some(self.weakened()),
            _ => None,
        }
    }
}
