//! Gives the columns of a statement's sources their coercions, which depend on the source alone.

use std::collections::BTreeMap;
use std::sync::Arc;

use leat_formats::schema::{infer, nanosecond_fields};
use leat_plan::{ColumnOrigin, Conventions, Encoding, SchemaFormat};
use leat_schema::Schema;
use leat_values::expr::shorten;
use leat_values::logical::LogicalType;
use leat_values::value::Type;

use super::{Coercion, Conversion, Unit};
use crate::compile::catalog::{Catalog, Definition, DefinitionColumn};
use crate::compile::logical::changed::ChangedColumn;
use crate::compile::schemas::{Part, SubjectVersions};
use crate::compile::time::is_temporal;
use crate::compile::{SCHEMA_SETTING_PREFIX, Session, TypeOrigin};
use crate::sql::Statement;

/// Whether an expression over the columns can have a coercion.
pub(in crate::compile) fn is_coercible(source: &Definition) -> bool {
    let is_unsigned = |it: &LogicalType| *it == LogicalType::UnsignedBigInt;
    source.columns.iter().any(|it| !it.coercions.is_empty() || it.logical_type.contains(&is_unsigned))
}

fn has_float(logical_type: &LogicalType) -> bool {
    logical_type.contains(&|it| *it == LogicalType::Float)
}

/// The streams and tables that a statement reads, also through views, and that are inferred or have a `FLOAT`.
fn annotated_sources<'a>(statement: &Statement, catalog: &'a Catalog) -> Vec<&'a Definition> {
    let named = statement.without_explain().kind.source_names().into_iter().filter_map(|name| catalog.find(name));
    let all = named.flat_map(|it| it.view.iter().flat_map(|view| view.inputs()).chain([it]));
    all.filter(|it| it.type_origin != TypeOrigin::Statement || it.columns.iter().any(|it| has_float(&it.logical_type)))
        .collect()
}

const NANOSECONDS: &str = "nanoseconds";
const FLOATS: &str = "floats";

fn setting_name(kind: &str, source: &Definition, part: Part) -> String {
    // The declarations of a topic can have different formats.
    format!(
        "{SCHEMA_SETTING_PREFIX}{kind}.{}.{}",
        part.name(),
        if kind == FLOATS { &source.name } else { &source.topic }
    )
}

/// The top-level fields of a schema that have floats of 32 bits. JSON keeps all digits, whatever its schema says.
fn float_fields(format: SchemaFormat, schema: &Schema, full_name: Option<&str>) -> Vec<String> {
    let inferred = infer(SchemaFormat { conventions: Conventions::Standard, ..format }, schema, full_name);
    let (Ok(LogicalType::Struct(fields)), false) = (inferred, format.encoding == Encoding::Json) else {
        return Vec::new();
    };
    let has_only_floats = |it: &LogicalType| has_float(it) && !it.contains(&|it| *it == LogicalType::Double);
    fields.into_iter().filter(|it| has_only_floats(&it.1)).map(|it| it.0).collect()
}

/// The settings that list the fields of a statement's sources which are in nanoseconds, or are floats of 32 bits. No
/// column's type shows that.
pub fn encoding_settings(
    statement: &Statement,
    catalog: &Catalog,
    registry: &dyn SubjectVersions,
) -> BTreeMap<String, String> {
    let mut settings = BTreeMap::new();
    for source in annotated_sources(statement, catalog) {
        for part in Part::ALL {
            let Some(format) = [source.key_format, source.value_format][part as usize].schema_format() else {
                continue;
            };
            let payload = part.of(&source.schemas);
            let id = payload.reader.as_ref().and_then(|it| it.id).or(payload.id);
            let latest = id.or_else(|| registry.ids(&part.subject(&source.topic, payload)).pop());
            let ids = latest.into_iter().chain(payload.record_types.iter().filter_map(|it| it.id));
            let schemas = Vec::from_iter(ids.filter_map(|id| registry.schema(id)));
            let mut add = |kind, fields: Vec<String>| {
                settings.extend((!fields.is_empty()).then(|| (setting_name(kind, source, part), fields.join(","))));
            };
            if source.type_origin != TypeOrigin::Statement {
                add(NANOSECONDS, schemas.iter().flat_map(|it| nanosecond_fields(format, it)).collect());
            }
            let own = payload.text.as_ref().and_then(|text| Schema::parse(format.schema_type(), text, &[]).ok());
            let schemas = schemas.iter().map(Arc::as_ref).filter(|_| own.is_none()).chain(&own);
            add(FLOATS, schemas.flat_map(|it| float_fields(format, it, payload.full_name.as_deref())).collect());
        }
    }
    settings
}

/// The catalog with the coercions of a statement's sources; `None` if none of them can have one.
pub(in crate::compile) fn annotate(statement: &Statement, catalog: &Catalog, session: &Session) -> Option<Catalog> {
    annotated_sources(statement, catalog).first()?;
    let mut annotated = catalog.clone();
    for name in statement.without_explain().kind.source_names() {
        if let Some(source) = catalog.find(name).and_then(|source| annotated.get_mut(&source.name)) {
            annotate_source(source, session);
        }
    }
    Some(annotated)
}

fn annotate_source(source: &mut Definition, session: &Session) {
    if let Some(view) = &mut source.view {
        return Arc::make_mut(view).inputs.iter_mut().for_each(|input| annotate_source(input, session));
    }
    for (index, released) in released_types(source) {
        let column = &source.columns[index];
        let part = if matches!(column.origin, ColumnOrigin::Key(_)) { Part::Key } else { Part::Value };
        let path = match [source.unwrapped.key, source.unwrapped.value][part as usize] {
            true => "$".to_owned(),
            false => format!("$.{}", shorten(&column.name)),
        };
        let (nanos, mut coercions) =
            (session.get(&setting_name(NANOSECONDS, source, part)).unwrap_or_default(), Vec::new());
        add_coercions(&column.logical_type, &released, &path, nanos, &mut coercions);
        for (coercion, inherited) in coercions.iter_mut().zip(&column.coercions) {
            // Only its pipeline knows whether a FLOAT has 32 bits.
            if coercion.as_ref().is_none_or(|it| it.conversion == Conversion::Float)
                || inherited.as_ref().is_some_and(Coercion::is_lenient)
            {
                coercion.clone_from(inherited);
            }
        }
        if coercions.iter().any(Option::is_some) {
            source.columns[index].coercions = coercions;
        }
    }
    for part in Part::ALL {
        let floats = session.get(&setting_name(FLOATS, source, part)).unwrap_or_default();
        for index in source.payload_columns(part) {
            let DefinitionColumn { name, logical_type, coercions, .. } = &mut source.columns[index];
            if has_float(logical_type)
                && floats.split(',').any(|it| it.eq_ignore_ascii_case(name))
                && coercions.iter().all(Option::is_none)
            {
                coercions.clear();
                add_coercions(logical_type, logical_type, "", "", coercions);
            }
        }
    }
}

/// The positions of columns, with the types that release 0.3.0 inferred for them.
fn released_types(source: &Definition) -> Vec<(usize, LogicalType)> {
    match source.type_origin {
        TypeOrigin::Statement => Vec::new(),
        TypeOrigin::Schema(_) => {
            ChangedColumn::all(source).into_iter().filter_map(|it| Some((it.index, it.released_type?))).collect()
        }
        TypeOrigin::Header => {
            let types = source.columns.iter().map(|column| {
                let text = column.logical_type.replacing(&Type::Bytes, &LogicalType::String);
                let is_value = matches!(column.origin, ColumnOrigin::Value(_));
                if is_value { text.replacing(&Type::Integer, &LogicalType::BigInt) } else { text }
            });
            types.enumerate().collect()
        }
    }
}

fn add_coercions(own: &LogicalType, released: &LogicalType, path: &str, nanos: &str, out: &mut Vec<Option<Coercion>>) {
    match (own, released) {
        (LogicalType::Array(own), LogicalType::Array(released))
        | (LogicalType::Map(_, own), LogicalType::Map(_, released)) => add_coercions(own, released, path, nanos, out),
        (LogicalType::Struct(own), LogicalType::Struct(released)) => {
            for ((name, own), (_, released)) in own.iter().zip(released) {
                add_coercions(own, released, &format!("{path}.{}", shorten(name)), nanos, out);
            }
        }
        (LogicalType::Float, LogicalType::Float) => out.push(Some(Coercion::preferred(Conversion::Float))),
        _ if own == released => out.push(None),
        _ => out.push(Some(Coercion::preferred(match (own.data_type(), released.data_type()) {
            _ if *own == LogicalType::UnsignedBigInt => Conversion::Signed,
            (time, Type::Integer | Type::BigInt) if is_temporal(&time) => {
                let is_nanos = time.is_micros() && nanos.split(',').any(|it| it.eq_ignore_ascii_case(path));
                Conversion::Count(Unit { time, is_nanos })
            }
            (Type::Integer, Type::BigInt) => Conversion::Widen,
            (Type::Bytes, Type::String) => Conversion::Text,
            (from, to) => Conversion::Field { from, to },
        }))),
    }
}
