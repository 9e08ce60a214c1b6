//! Finds the declared columns that no version of a subject has.

use leat_formats::schema::{Fit, infer};
use leat_plan::{ColumnOrigin, Conventions, Encoding, SchemaFormat, Source};
use leat_values::value::Type;

use super::Part;
use super::choice::{Payload, SubjectVersions};
use crate::compile::catalog::Definition;

/// The columns of a key or value that are absent from its subject.
#[derive(Debug)]
pub struct AbsentColumns {
    /// The subject.
    pub subject: String,
    /// The path of each column or nested field.
    pub paths: Vec<Vec<String>>,
    /// The fields of the latest version.
    pub fields: Vec<String>,
}

/// Compares a declaration with its subjects, as far as they exist.
pub fn absent_columns(definition: &Definition, registry: &dyn SubjectVersions) -> Vec<AbsentColumns> {
    let check = |payload: Payload<'_>| {
        let declared = payload.part.of(&definition.schemas);
        let ids = payload.versions().into_iter().chain(declared.id);
        let schemas = Vec::from_iter(ids.filter_map(|id| payload.schema(id)));
        let latest = schemas.last().filter(|_| declared.text.is_none() && !payload.needs_record_types())?;
        let type_of =
            |schema: &leat_schema::Schema| Some(infer(payload.format, schema, payload.full_name()).ok()?.data_type());
        // The row of a change event is its field `after`.
        let root =
            Vec::from_iter((payload.part == Part::Value && definition.is_changelog()).then(|| "after".to_owned()));
        let (columns, mut paths) = (field_at(&payload.data_type, &root)?, Vec::new());
        if payload.format.encoding == Encoding::Json {
            let types =
                Vec::from_iter(schemas.iter().filter_map(|it| type_of(it)).filter(|it| !fields_of(it).is_empty()));
            let has = |path: &[String]| types.is_empty() || types.iter().any(|it| field_at(it, path).is_some());
            collect(columns, &[], &has, &mut paths);
        } else {
            let fits = schemas.iter().flat_map(|it| Fit::of_each_type(it, payload.full_name(), &payload.data_type));
            let fits = Vec::from_iter(fits.filter(|fit| fit.count() > 0));
            let has = |path: &[String]| fits.iter().any(|fit| fit.contains(&[&root[..], path].concat()));
            collect(columns, &[], &has, &mut paths);
        }
        paths.first()?;
        let latest = type_of(latest).unwrap_or(Type::Null);
        let fields = field_at(&latest, &root).into_iter().flat_map(fields_of).map(|(name, _)| name.clone()).collect();
        Some(AbsentColumns { subject: payload.subject(), paths, fields })
    };
    Payload::all(definition, registry).filter_map(check).collect()
}

/// The columns of a source that the latest JSON Schema of its values lacks. JSON is read without its
/// schema, so no decoder counts them.
pub fn absent_properties(source: &Source, registry: &dyn SubjectVersions) -> Vec<String> {
    let latest = || {
        let is_one_object = !source.unwrapped.value && source.schemas.value.record_types.is_empty();
        let format = source.value_format.schema_format().filter(|it| it.encoding == Encoding::Json && is_one_object)?;
        let schema = registry.schema(registry.ids(&format!("{}-value", source.topic)).pop()?)?;
        Some(infer(format, &schema, None).ok()?.data_type())
            .filter(|it| matches!(it, Type::Struct(fields) if !fields.is_empty()))
    };
    let Some(latest) = latest() else { return Vec::new() };
    let names = source.columns.iter().filter(|it| matches!(it.origin, ColumnOrigin::Value(_))).map(|it| &it.name);
    names.filter(|name| field_at(&latest, std::slice::from_ref(*name)).is_none()).cloned().collect()
}

/// The first `BIGINT` column of a stream without an event time that is a timestamp in its latest Avro schema.
pub fn absent_event_time(definition: &Definition, registry: &dyn SubjectVersions) -> Option<String> {
    let format = definition.value_format.schema_format();
    let format = format.filter(|it| it.encoding == Encoding::Avro && definition.event_time.is_none())?;
    let schema = registry.schema(registry.ids(&format!("{}-value", definition.topic)).pop()?)?;
    let format = SchemaFormat { conventions: Conventions::Standard, resolves: true, ..format };
    let latest = infer(format, &schema, None).ok()?.data_type();
    let mut names = definition.columns.iter().filter(|it| it.data_type == Type::BigInt).map(|it| &it.name);
    names.find(|name| field_at(&latest, std::slice::from_ref(*name)) == Some(&Type::TimestampMicros)).cloned()
}

/// The fields of a struct within any arrays and maps.
fn fields_of(data_type: &Type) -> &[(String, Type)] {
    match data_type {
        Type::Array(item) | Type::Map(_, item) => fields_of(item),
        Type::Struct(fields) => fields,
        _ => &[],
    }
}

fn field_at<'a>(data_type: &'a Type, path: &[String]) -> Option<&'a Type> {
    path.iter().try_fold(data_type, |parent, name| {
        fields_of(parent).iter().find(|(other, _)| other.eq_ignore_ascii_case(name)).map(|(_, field)| field)
    })
}

fn collect(data_type: &Type, parent: &[String], has: &dyn Fn(&[String]) -> bool, absent: &mut Vec<Vec<String>>) {
    let fields = fields_of(data_type).iter().map(|(name, it)| ([parent, std::slice::from_ref(name)].concat(), it));
    let (present, missing): (Vec<_>, Vec<_>) = fields.partition(|(path, _)| has(path));
    // A struct without any match may stand for something else than a record, such as JSON text.
    if parent.is_empty() || !present.is_empty() {
        absent.extend(missing.into_iter().map(|(path, _)| path));
    }
    present.into_iter().for_each(|(path, field)| collect(field, &path, has, absent));
}
