//! The schemas of formats whose records do not name one. Readers and writers derive them from the
//! columns.

use leat_formats::schema::derive;
use serde_json::Value as Json;
use sqlparser::tokenizer::Location;

use super::{Fields, Part};
use crate::compile::catalog::Definition;
use crate::sql::{self, Define, Error};
use leat_plan::{Encoding, Field, Format, Output, PayloadSchema};
use leat_values::logical::LogicalType;

/// Derives the schemas of a declared stream or table.
pub(in crate::compile) fn derive_for_declaration(define: &Define, definition: &mut Definition) -> Result<(), Error> {
    for (part, format) in Part::ALL.into_iter().zip([definition.key_format, definition.value_format]) {
        let (fields, at) = (definition.logical_fields(part), define.name.at);
        let schema = part.of_mut(&mut definition.schemas);
        derive_text(part, format, &fields, schema, at)?;
        let is_avro = format.schema_format().is_some_and(|it| it.encoding == Encoding::Avro && !it.is_framed);
        if let Some(text) = schema.text.as_mut().filter(|_| is_avro) {
            *text = with_declared_types(text, &fields, define)?;
        }
    }
    Ok(())
}

/// Derives the schemas of a pipeline's output. `key` has no window.
pub(in crate::compile) fn derive_for_output(
    output: &mut Output,
    (key, value): (&[Field], &[Field]),
    at: Location,
) -> Result<(), Error> {
    for (part, format, fields) in [(Part::Key, output.key_format, key), (Part::Value, output.value_format, value)] {
        let fields = fields.iter().map(|field| (field.name.clone(), LogicalType::from(&field.data_type))).collect();
        derive_text(part, format, &fields, part.of_mut(&mut output.schemas), at)?;
    }
    Ok(())
}

/// Derives the schemas of a pipeline's output again, once its columns have their logical types.
pub(in crate::compile) fn derive_with_logical_types(
    output: &mut Output,
    definition: &mut Definition,
) -> Result<(), Error> {
    for (part, format) in Part::ALL.into_iter().zip([output.key_format, output.value_format]) {
        let (fields, schema) = (definition.logical_fields(part), part.of_mut(&mut output.schemas));
        derive_text(part, format, &fields, schema, Location::new(0, 0))?;
        part.of_mut(&mut definition.schemas).text.clone_from(&schema.text);
    }
    Ok(())
}

fn derive_text(
    part: Part,
    format: Format,
    fields: &Fields,
    schema: &mut PayloadSchema,
    at: Location,
) -> Result<(), Error> {
    let Some(format) = format.schema_format().filter(|it| !it.is_framed && schema.id.is_none()) else { return Ok(()) };
    if part == Part::Value || !fields.is_empty() {
        // In the name of a Java class, `$` separates a nested class.
        let full_name = schema.full_name.as_ref().map(|name| name.replace('$', "."));
        // The types that earlier releases had must keep their bytes.
        let released = |it: &LogicalType| match it {
            LogicalType::UnsignedBigInt => it.clone(),
            _ if format.encoding == Encoding::Avro => LogicalType::from(it.data_type().in_millis()),
            _ => LogicalType::from(it.data_type()),
        };
        let fields: Fields = fields.iter().map(|(name, it)| (name.clone(), it.map_scalars(&released))).collect();
        let text = derive(format, &fields, full_name.as_deref(), false);
        let error = |reason| Error::at(at, format!("the columns of the {} have no schema: {reason}", part.name()));
        schema.text = Some(text.map_err(error)?);
    }
    Ok(())
}

/// Applies `NOT NULL`, `PRIMARY KEY` and `FLOAT` to an Avro schema. They change no result, but they
/// do change the bytes that Flink writes.
fn with_declared_types(text: &str, fields: &Fields, define: &Define) -> Result<String, Error> {
    let mut schema: Json = serde_json::from_str(text).map_err(|error| Error::at(define.name.at, error.to_string()))?;
    let avro_fields = schema["fields"].as_array_mut().into_iter().flatten().filter_map(Json::as_object_mut);
    for (field, (name, _)) in avro_fields.zip(fields) {
        let exact = define.columns.iter().find(|column| column.name.text == *name);
        let Some(column) = exact.or_else(|| define.columns.iter().find(|it| it.name.matches(name))) else { continue };
        let (declared, at) = (&column.data_type, column.name.at);
        if declared.precision.is_some_and(|digits| digits > 3) {
            return Err(Error::at(at, "the format avro has timestamps in milliseconds").expected("TIMESTAMP(3)"));
        }
        let is_float = |it: &LogicalType| *it == LogicalType::Float;
        if declared.logical_type.contains(&is_float) && !is_float(&declared.logical_type) {
            let error = Error::at(at, "FLOAT within another type is not supported in the format avro");
            return Err(error.expected("the format avro-confluent"));
        }
        let Some(Json::Array(branches)) = field.get_mut("type") else { continue };
        let Some(branch) = branches.iter_mut().find(|branch| **branch != "null") else { continue };
        if is_float(&declared.logical_type) {
            *branch = "float".into();
        }
        let is_primary_key = column.origin == sql::ColumnOrigin::Key
            || define.primary_key.iter().any(|key| key.matches(&column.name.text));
        if column.is_not_null || is_primary_key {
            let branch = branch.take();
            field.insert("type".to_owned(), branch);
            field.remove("default");
        }
    }
    Ok(schema.to_string())
}
