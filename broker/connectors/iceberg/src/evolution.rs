//! Derives a table's schema and partitioning from a sink. Columns are only added and widened, and a
//! field id is never used twice.

use std::collections::BTreeSet;

use leat_connector_api::{Error, Result, Table};
use leat_values::logical::LogicalType;

use crate::format::metadata::{Metadata, Update};
use crate::format::partition::{PartitionField, Spec, Transform};
use crate::format::schema::{Field, Schema, Type, position};
use crate::settings::Settings;

/// What the table needs before the sink can write to it.
pub(crate) fn updates(metadata: &Metadata, table: &Table, settings: &Settings) -> Result<Vec<Update>> {
    let (old, mut updates) = (metadata.schema(), Vec::new());
    let names = || old.fields.iter().map(|it| it.name.as_str());
    let mut keys = table.primary_key.iter().map(|&index| &table.columns[index].name);
    if let Some(key) = keys.find(|key| position(names(), key).is_none()).filter(|_| metadata.head().is_some()) {
        return Err(Error::Fatal(format!(
            "the Iceberg table has rows, but not the key column {key}; rename the column there, or choose another \
             'catalog-table'"
        )));
    }
    let columns = Vec::from_iter(table.columns.iter().map(|it| (it.name.clone(), it.data_type.for_column())));
    let (mut schema, mut last_column_id) = (old.clone(), metadata.last_column_id);
    merge_fields(&mut schema.fields, &columns, &mut last_column_id).map_err(Error::Fatal)?;
    if let Some(name) = repeated_name(&schema.fields, "", &mut BTreeSet::new()).filter(|_| schema != *old) {
        return Err(Error::Fatal(format!(
            "both a column and a field of another are named {name}, which Iceberg forbids; rename one"
        )));
    }
    let partitions = Vec::from_iter(metadata.partition_specs.iter().flat_map(|it| &it.fields));
    if let Some(field) =
        schema.fields[old.fields.len()..].iter().find(|new| partitions.iter().any(|it| it.name == new.name))
    {
        return Err(Error::Fatal(format!(
            "the Iceberg table has a partition field {}; give the column another name",
            field.name
        )));
    }
    let spec = spec(metadata, &schema, settings)?;
    if schema != *old {
        let schema_id = metadata.schemas.iter().map(|it| it.schema_id + 1).max().unwrap_or(0);
        let schema = Schema { schema_id, ..schema };
        updates.extend([Update::AddSchema { schema, last_column_id }, Update::SetCurrentSchema { schema_id }]);
    }
    match (metadata.spec(spec.spec_id).is_some(), spec.spec_id) {
        (true, spec_id) if spec_id == metadata.default_spec_id => {}
        (true, spec_id) => updates.push(Update::SetDefaultSpec { spec_id }),
        (false, spec_id) => updates.extend([Update::AddSpec { spec }, Update::SetDefaultSpec { spec_id }]),
    }
    Ok(updates)
}

/// Iceberg joins the names of nested fields with dots.
fn repeated_name(fields: &[Field], prefix: &str, names: &mut BTreeSet<String>) -> Option<String> {
    fields.iter().find_map(|field| {
        let name = format!("{prefix}{}", field.name);
        let members = match &field.data_type {
            _ if !names.insert(name.clone()) => return Some(name),
            Type::Struct(fields) => fields,
            Type::List(element) => std::slice::from_ref(&**element),
            Type::Map(entry) => &entry[..],
            _ => &[],
        };
        repeated_name(members, &format!("{name}."), names)
    })
}

/// The fields of a struct get their ids before their members, as a catalog would assign them.
fn merge_fields(fields: &mut Vec<Field>, columns: &[(String, LogicalType)], last_id: &mut i32) -> Result<(), String> {
    let (old_count, mut targets) = (fields.len(), Vec::new());
    for (name, _) in columns {
        let index = position(fields.iter().map(|it| it.name.as_str()), name).unwrap_or(fields.len());
        if targets.contains(&index) {
            return Err(format!("{name} differs from another column only in case, which Iceberg's readers ignore"));
        }
        if index == fields.len() {
            fields.push(new_field(name, false, last_id));
        }
        targets.push(index);
    }
    if let Some((_, field)) = fields.iter().enumerate().find(|(index, it)| it.required && !targets.contains(index)) {
        return Err(format!("the Iceberg table requires {}; add that to the sink, or make it optional", field.name));
    }
    for ((name, logical), index) in columns.iter().zip(targets) {
        merge(&mut fields[index].data_type, logical, index >= old_count, last_id)
            .map_err(|problem| format!("the column {name}: {problem}"))?;
    }
    Ok(())
}

/// Its type is set by [`merge`].
fn new_field(name: &str, required: bool, last_id: &mut i32) -> Field {
    *last_id += 1;
    Field::new(*last_id, name, required, Type::Boolean)
}

fn merge(current: &mut Type, logical: &LogicalType, is_new: bool, last_id: &mut i32) -> Result<(), String> {
    if is_new {
        *current = match logical {
            LogicalType::Struct(fields) if !fields.is_empty() => Type::Struct(Vec::new()),
            LogicalType::Array(_) => Type::List(Box::new(new_field("element", false, last_id))),
            LogicalType::Map(..) => {
                Type::Map(Box::new([new_field("key", true, last_id), new_field("value", false, last_id)]))
            }
            _ => primitive(logical).ok_or(format!("Iceberg has no type for {logical}; CAST it in a query"))?,
        };
    }
    match (current, logical, primitive(logical)) {
        (Type::Struct(fields), LogicalType::Struct(columns), _) => merge_fields(fields, columns, last_id),
        (Type::List(element), LogicalType::Array(item), _) => merge(&mut element.data_type, item, is_new, last_id),
        (Type::Map(entry), LogicalType::Map(key, value), _) => {
            merge(&mut entry[0].data_type, key, is_new, last_id)?;
            merge(&mut entry[1].data_type, value, is_new, last_id)
        }
        (Type::Decimal(precision, scale), _, Some(Type::Decimal(wanted, places))) if places <= *scale => {
            *precision = (wanted + (*scale - places)).clamp(*precision, 38);
            Ok(())
        }
        (current, _, Some(wanted)) if current.widens_to(&wanted) => {
            *current = wanted;
            Ok(())
        }
        (current, _, Some(wanted)) if can_store(current, &wanted) => Ok(()),
        (current, ..) => Err(format!(
            "it is {logical} in the sink, and Iceberg cannot change its {current} to that; CAST it, give it \
             another name, or write to a new table"
        )),
    }
}

/// A value that does not fit is rejected.
fn can_store(current: &Type, wanted: &Type) -> bool {
    use Type::{Binary, Fixed, Timestamp, TimestampTz};
    match (current, wanted) {
        (Binary | Fixed(_), Binary | Fixed(_)) => true,
        (Timestamp | TimestampTz, Timestamp | TimestampTz) | (Type::String | Type::Uuid, Type::String | Type::Uuid) => {
            true
        }
        _ => current == wanted || wanted.widens_to(current),
    }
}

fn primitive(logical: &LogicalType) -> Option<Type> {
    use LogicalType as L;
    Some(match logical {
        L::Boolean => Type::Boolean,
        L::TinyInt | L::SmallInt | L::Integer | L::UnsignedTinyInt | L::UnsignedSmallInt => Type::Int,
        L::BigInt | L::UnsignedInteger => Type::Long,
        L::UnsignedBigInt => Type::Decimal(20, 0),
        L::Float => Type::Float,
        L::Double => Type::Double,
        L::Decimal(precision, scale) => Type::Decimal(38.min(*precision), *scale),
        L::String | L::Json => Type::String,
        L::Uuid => Type::Uuid,
        L::Bytes => Type::Binary,
        L::Binary(length @ 1..=65_536) => Type::Fixed(*length),
        L::Binary(_) => Type::Binary,
        L::Timestamp | L::TimestampMicros => Type::TimestampTz,
        L::LocalTimestamp | L::LocalTimestampMicros => Type::Timestamp,
        L::Date => Type::Date,
        L::Time | L::TimeMicros => Type::Time,
        L::Interval | L::IntervalMicros | L::Array(_) | L::Map(..) | L::Struct(_) | L::Null | L::Postgres(..) => {
            return None;
        }
    })
}

/// The spec that the sink writes with. It has a new id unless the table knows it.
fn spec(metadata: &Metadata, schema: &Schema, settings: &Settings) -> Result<Spec> {
    let Some(partition_by) = &settings.partition_by else {
        return Ok(metadata.spec(metadata.default_spec_id).cloned().unwrap_or_default());
    };
    let (mut fields, mut last_id) = (Vec::<PartitionField>::new(), metadata.last_partition_id());
    let known = || metadata.partition_specs.iter().flat_map(|it| &it.fields);
    for &(transform, ref column) in partition_by {
        let invalid = |problem: &str| Error::Fatal(format!("'partition-by' has {column}, {problem}"));
        let index = position(schema.fields.iter().map(|it| it.name.as_str()), column);
        let source = &schema.fields[index.ok_or_else(|| invalid("which is no column"))?];
        if transform.result_type(&source.data_type).is_none() {
            return Err(invalid(&format!("but {transform} does not apply to its type {}", source.data_type)));
        }
        let is_time = |it| matches!(it, Transform::Year | Transform::Month | Transform::Day | Transform::Hour);
        let overlaps = |other| other == transform || (is_time(other) && is_time(transform));
        if fields.iter().any(|it| it.source_id == source.id && overlaps(it.transform)) {
            return Err(invalid("but twice; keep the finer partitioning"));
        }
        let field = known().find(|it| (it.source_id, it.transform) == (source.id, transform)).cloned();
        fields.push(field.unwrap_or_else(|| {
            let mut name = source.name.clone();
            if transform != Transform::Identity {
                name = format!("{name}_{}", transform.to_string().replace('[', "_").replace(']', ""));
                while schema.fields.iter().any(|it| it.name == name) || known().any(|it| it.name == name) {
                    name.push('_');
                }
            }
            last_id += 1;
            PartitionField { name, transform, source_id: source.id, field_id: last_id }
        }));
    }
    let specs = metadata.spec(metadata.default_spec_id).into_iter().chain(&metadata.partition_specs);
    let is_same = |it: &&Spec| it.fields.iter().map(|it| it.field_id).eq(fields.iter().map(|it| it.field_id));
    let (same, next_id) = (specs.clone().find(is_same).cloned(), specs.map(|it| it.spec_id + 1).max().unwrap_or(0));
    Ok(same.unwrap_or(Spec { spec_id: next_id, fields }))
}
