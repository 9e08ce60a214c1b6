//! Compares the types of columns with those that a reader of their schema infers.

use leat_values::logical::LogicalType;
use leat_values::value::Type;

/// Whether two types have the same structure and names, and `is_same` holds for their scalars.
pub(super) fn correspond(
    own: &LogicalType,
    stored: &LogicalType,
    is_same: fn(&LogicalType, &LogicalType) -> bool,
) -> bool {
    match (own, stored) {
        (LogicalType::Array(own), LogicalType::Array(stored)) => correspond(own, stored, is_same),
        (LogicalType::Map(own_key, own), LogicalType::Map(key, stored)) => {
            is_same(own_key, key) && correspond(own, stored, is_same)
        }
        (LogicalType::Struct(own), LogicalType::Struct(stored)) => {
            own.len() == stored.len()
                && own
                    .iter()
                    .zip(stored)
                    .all(|(a, b)| a.0.to_uppercase() == b.0.to_uppercase() && correspond(&a.1, &b.1, is_same))
        }
        _ => is_same(own, stored),
    }
}

/// How many of the scalars that both types have under the same name meet a condition.
pub(super) fn count_pairs(
    own: &LogicalType,
    stored: &LogicalType,
    is_counted: fn(&LogicalType, &LogicalType) -> bool,
) -> usize {
    match (own, stored) {
        (LogicalType::Array(own), LogicalType::Array(stored))
        | (LogicalType::Map(_, own), LogicalType::Map(_, stored)) => count_pairs(own, stored, is_counted),
        (LogicalType::Struct(own), LogicalType::Struct(stored)) => {
            let count = |(name, own): &(String, LogicalType)| {
                let (_, stored) = stored.iter().find(|it| it.0.eq_ignore_ascii_case(name))?;
                Some(count_pairs(own, stored, is_counted))
            };
            own.iter().filter_map(count).sum()
        }
        _ => usize::from(is_counted(own, stored)),
    }
}

/// Whether two scalar types are computed alike, apart from the precision of a time.
pub(super) fn is_stored_as(own: &LogicalType, stored: &LogicalType) -> bool {
    own.data_type().in_millis() == stored.data_type().in_millis()
}

/// What a reader of the schema finds in place of a column, unless that is the same. `keeps_types` is
/// false for the schemas of ksqlDB, Flink and other producers, for which only lost digits count.
pub(super) fn difference(
    column: &(String, LogicalType),
    stored: &(String, LogicalType),
    keeps_types: bool,
) -> Option<String> {
    let ((name, own), (stored_name, stored)) = (column, stored);
    let has_millis = |it: &LogicalType| matches!(it.data_type(), Type::Timestamp | Type::Time);
    let drops_micros = own.contains(&|it| it.data_type().is_micros())
        && stored.contains(&has_millis)
        && !stored.contains(&|it| it.data_type().is_micros());
    let is_same =
        |own: &LogicalType, stored: &LogicalType| *own == LogicalType::Null || own.to_string() == stored.to_string();
    if drops_micros {
        Some(format!("'{name}' loses its microseconds"))
    } else if keeps_types && !correspond(own, stored, is_same) {
        Some(format!("'{name}' is a {own}, and is stored as a {stored}"))
    } else {
        (keeps_types && !name.eq_ignore_ascii_case(stored_name))
            .then(|| format!("'{name}' is stored as '{stored_name}'"))
    }
}
