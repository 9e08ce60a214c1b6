//! The columns of a topic with several record types: the fields of all, each name once.

use std::collections::BTreeMap;

use leat_formats::schema::is_named;
use leat_plan::Encoding;
use leat_values::logical::LogicalType;

use super::Fields;

/// Merges the fields of named types. Those with one name and no common SQL type become a column
/// `Type.field` each; in JSON they become one column of text.
pub(super) fn merge(types: &[(&str, Fields)], encoding: Encoding) -> Fields {
    let mut common: BTreeMap<&str, Option<LogicalType>> = BTreeMap::new();
    for (name, data_type) in types.iter().flat_map(|(_, fields)| fields) {
        let merged = common.entry(name.as_str()).or_insert_with(|| Some(data_type.clone()));
        *merged = merged.as_ref().and_then(|merged| common_type(merged, data_type));
    }
    let mut columns = Fields::new();
    for &(full_name, ref fields) in types {
        let simple = full_name.rsplit('.').next().unwrap_or_default();
        let is_ambiguous = types.iter().filter(|other| is_named(other.0, simple)).count() > 1;
        let qualifier = if is_ambiguous { full_name } else { simple };
        for (name, data_type) in fields {
            if encoding != Encoding::Json && common.get(name.as_str()).is_some_and(Option::is_none) {
                columns.push((format!("{qualifier}.{name}"), data_type.clone()));
            } else if let Some(merged) = common.remove(name.as_str()) {
                columns.push((name.clone(), merged.unwrap_or(LogicalType::String)));
            }
        }
    }
    columns
}

/// A type that holds the values of both exactly, and that readers can convert both to.
fn common_type(left: &LogicalType, right: &LogicalType) -> Option<LogicalType> {
    use LogicalType as T;
    let is_signed = |it: &T| it.integer_range().is_some() && *it != T::UnsignedBigInt;
    Some(match (left, right) {
        _ if left == right => left.clone(),
        _ if is_signed(left) && is_signed(right) => T::BigInt,
        (T::Timestamp | T::TimestampMicros, T::Timestamp | T::TimestampMicros) => T::TimestampMicros,
        (T::Array(left), T::Array(right)) => T::Array(common_type(left, right)?.into()),
        (T::Map(key, left), T::Map(other, right)) if key == other => {
            T::Map(key.clone(), common_type(left, right)?.into())
        }
        (T::Struct(left), T::Struct(right)) => {
            let mut fields = left.clone();
            for (name, other) in right {
                match fields.iter_mut().find(|field| field.0 == *name) {
                    Some(field) => field.1 = common_type(&field.1, other)?,
                    None => fields.push((name.clone(), other.clone())),
                }
            }
            T::Struct(fields)
        }
        _ if left.data_type() == right.data_type() => left.data_type().into(),
        _ => return None,
    })
}
