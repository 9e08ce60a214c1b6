//! Which changes of a type lose no value.

use super::LogicalType;

impl LogicalType {
    /// Whether a value of a narrower type has the same JSON text in this one, as a key must.
    pub fn has_text_of(&self, old: &LogicalType) -> bool {
        *old != LogicalType::Float && self.data_type().stored() == old.data_type().stored()
    }

    /// For an integer or a decimal, the most digits before and after the point.
    pub fn digits_and_places(&self) -> Option<(u8, u8)> {
        match self {
            LogicalType::Decimal(precision, scale) => Some((precision.saturating_sub(*scale), *scale)),
            _ => self.integer_range().map(|(_, max)| (max.ilog10() as u8 + 1, 0)),
        }
    }

    /// Whether it reads all JSON values of another type, and more.
    pub fn is_wider_than(&self, old: &LogicalType) -> bool {
        match (self, old) {
            _ if self == old => false,
            (LogicalType::Array(new), LogicalType::Array(old)) => new.is_wider_than(old),
            (LogicalType::Map(key, new), LogicalType::Map(old_key, old)) => key == old_key && new.is_wider_than(old),
            (LogicalType::Struct(new), LogicalType::Struct(old)) => old
                .iter()
                .all(|(name, old)| new.iter().any(|new| new.0 == *name && (new.1 == *old || new.1.is_wider_than(old)))),
            (LogicalType::Decimal(precision, scale), LogicalType::Decimal(old_precision, old_scale)) => {
                scale >= old_scale && precision.saturating_sub(*scale) >= old_precision.saturating_sub(*old_scale)
            }
            (LogicalType::Double, LogicalType::Float) => true,
            (LogicalType::Decimal(precision, scale), _) => {
                old.integer_range().is_some_and(|(_, max)| max.ilog10() < precision.saturating_sub(*scale).into())
            }
            _ => {
                let ranges = self.integer_range().zip(old.integer_range());
                ranges.is_some_and(|(new, old)| new.0 <= old.0 && new.1 >= old.1)
            }
        }
    }
}
