//! The inferred times that Avro encodes as numbers. Release 0.3.0 inferred those numbers, so
//! expressions can still use them. The lineage carries this mark from a column to its uses.

use leat_values::logical::LogicalType;
use leat_values::value::Type;

use super::lineage::is_local;

/// What is known about such a time, or about the difference of two.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::compile) struct EncodedTime {
    /// The value equals the encoded number. It does not if that may count nanoseconds.
    pub(in crate::compile) is_exact: bool,
    pub(super) is_local: bool,
    pub(super) is_difference: bool,
}

impl EncodedTime {
    const EXACT: u8 = 1;
    const LOCAL: u8 = 2;
    const DIFFERENCE: u8 = 4;
    const MARK: u8 = 8;

    /// Its hint: a decimal without digits, which is no type, with flags as its scale.
    pub(super) fn hint(self) -> LogicalType {
        let flags =
            [(self.is_exact, Self::EXACT), (self.is_local, Self::LOCAL), (self.is_difference, Self::DIFFERENCE)];
        LogicalType::Decimal(
            0,
            flags.iter().filter(|(is_set, _)| *is_set).fold(Self::MARK, |all, (_, flag)| all | flag),
        )
    }

    pub(in crate::compile) fn of(hint: &LogicalType) -> Option<EncodedTime> {
        let LogicalType::Decimal(0, flags @ Self::MARK..) = *hint else { return None };
        let [is_exact, is_local, is_difference] =
            [Self::EXACT, Self::LOCAL, Self::DIFFERENCE].map(|it| flags & it != 0);
        Some(EncodedTime { is_exact, is_local, is_difference })
    }

    /// The sum or the difference of two.
    pub(super) fn combine(self, other: EncodedTime) -> EncodedTime {
        let is_difference = self.is_difference == other.is_difference;
        EncodedTime { is_exact: self.is_exact && other.is_exact, is_difference, ..self }
    }

    /// A multiple or a fraction of a difference, which is rounded unlike that of a number.
    pub(super) fn scaled(self) -> EncodedTime {
        EncodedTime { is_exact: false, ..self }
    }
}

/// The hint for a column, with a mark on each time that is a number in `released`.
pub(super) fn marked(own: &LogicalType, released: &LogicalType, is_exact: bool) -> LogicalType {
    use LogicalType::{Array, BigInt, Map, Struct};
    match (own, released) {
        (Array(own), Array(released)) => Array(marked(own, released, is_exact).into()),
        (Map(key, own), Map(_, released)) => Map(key.clone(), marked(own, released, is_exact).into()),
        (Struct(own), Struct(released)) => {
            let fields = own.iter().zip(released);
            Struct(fields.map(|((name, own), (_, released))| (name.clone(), marked(own, released, is_exact))).collect())
        }
        (_, BigInt) if matches!(own.data_type().in_millis(), Type::Timestamp | Type::Time) => {
            EncodedTime { is_exact, is_local: is_local(own), is_difference: false }.hint()
        }
        _ => own.clone(),
    }
}

/// A hint without its marks.
pub(in crate::compile) fn unmarked(hint: &LogicalType) -> LogicalType {
    hint.map_scalars(&|it| match EncodedTime::of(it) {
        Some(time) if time.is_local => LogicalType::LocalTimestampMicros,
        Some(_) => LogicalType::TimestampMicros,
        None => it.clone(),
    })
}
