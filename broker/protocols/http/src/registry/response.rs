//! Confluent's JSON objects and error codes. An object has no empty field, and `schemaType` only if
//! it is not Avro, because old Java clients reject fields that they do not know.

use std::sync::Arc;

use leat_admin::registry::{Error, Registry, StoredSchema, SubjectVersion};
use leat_schema::framing::SchemaKey;
use leat_schema::{Schema, SchemaType};
use serde_json::{Value, json};

use super::request::Request;
use crate::error::{ApiError, CONTENT_TYPE_REGISTRY, response};
use crate::request::ApiResult;

pub(super) fn ok(body: &Value) -> ApiResult {
    ok_text(body.to_string())
}

pub(super) fn ok_text(body: String) -> ApiResult {
    Ok(response(CONTENT_TYPE_REGISTRY, body.into()))
}

/// The text of a schema in the request's `format`. As in Confluent's registry, a format that does
/// not apply to the schema's type selects the stored text.
pub(super) async fn formatted_text(
    request: &Request,
    registry: &Registry<'_>,
    schema: &Arc<StoredSchema>,
) -> Result<String, Error> {
    let format = request.value("format").to_ascii_lowercase();
    match (SchemaType::from_name(&schema.definition.schema_type), format.as_str()) {
        (Some(SchemaType::Protobuf), "serialized") | (Some(SchemaType::Avro), "resolved") => {
            let print = |schema: Arc<Schema>| match &*schema {
                Schema::Protobuf(file) => Ok(file.serialized()),
                Schema::Avro(avro) => avro.resolved_text(),
                Schema::Json(json) => Ok(json.canonical_text()),
            };
            Ok(registry.with_parsed(schema, print).await??)
        }
        _ => Ok(schema.definition.text.clone()),
    }
}

pub(super) fn guid(schema: &StoredSchema) -> Value {
    SchemaKey::Guid(schema.guid()).to_string().into()
}

/// Adds the fields of a schema to `object`.
pub(super) fn with_schema(mut object: Value, schema: &StoredSchema, text: String) -> Value {
    let definition = &schema.definition;
    if definition.schema_type != SchemaType::Avro.name() {
        object["schemaType"] = definition.schema_type.as_str().into();
    }
    if !definition.references.is_empty() {
        let references = definition.references.iter();
        object["references"] =
            references.map(|it| json!({ "name": it.name, "subject": it.subject, "version": it.version })).collect();
    }
    for (name, text) in [("metadata", &definition.metadata), ("ruleSet", &definition.rule_set)] {
        if let Some(Ok(value)) = text.as_deref().map(serde_json::from_str) {
            object[name] = value;
        }
    }
    object["schema"] = text.into();
    object
}

pub(super) fn version_object(version: &SubjectVersion, text: String) -> Value {
    let SubjectVersion { subject, version, is_deleted, schema } = version;
    let object = json!({ "subject": subject, "version": version, "id": schema.id, "guid": guid(schema) });
    let mut object = with_schema(object, schema, text);
    if *is_deleted {
        object["deleted"] = true.into();
    }
    object
}

pub(super) async fn ok_version(request: &Request, registry: &Registry<'_>, version: &SubjectVersion) -> ApiResult {
    ok(&version_object(version, formatted_text(request, registry, &version.schema).await?))
}

impl From<Error> for ApiError {
    fn from(error: Error) -> ApiError {
        let code = match error {
            Error::Denied(_) | Error::SchemaDenied(_) => 40301,
            Error::SubjectNotFound(_) => 40401,
            Error::VersionNotFound(_) => 40402,
            Error::SchemaNotFound(_) => 40403,
            Error::SubjectSoftDeleted(_) => 40404,
            Error::SubjectNotSoftDeleted(_) => 40405,
            Error::VersionSoftDeleted(..) => 40406,
            Error::VersionNotSoftDeleted(..) => 40407,
            Error::NoSubjectConfig(_) => 40408,
            Error::NoSubjectMode(_) => 40409,
            // The newest registries send 40901, but clients compare the code with 409.
            Error::Incompatible { .. } => 409,
            Error::InvalidSchema(_) | Error::EmptySchema => 42201,
            Error::NotPermitted(_) => 42205,
            Error::Referenced(_) => 42206,
            Error::InvalidSubject { .. } => 42208,
            Error::TooLarge(_) => 42209,
            Error::InvalidRuleSet(_) => 42210,
            Error::Internal(_) => 50001,
            Error::Timeout(_) => 50002,
            Error::NoLeader(_) => 50004,
        };
        ApiError::with_code(code, error.to_string())
    }
}
