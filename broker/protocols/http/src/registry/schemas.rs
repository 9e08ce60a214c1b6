//! The routes below `/schemas`, and those that describe the registry itself.

use std::collections::{BTreeMap, BTreeSet};

use leat_admin::registry::{Error, Registry, SubjectVersion, Visibility};
use leat_schema::framing::SchemaKey;
use serde_json::{Value, json};

use super::request::{Request, parse_guid};
use super::response::{formatted_text, guid, ok, ok_text, version_object, with_schema};
use crate::error::ApiError;
use crate::limits::SCHEMA_LIST_BYTES_MAX;
use crate::request::{ApiRequest, ApiResult};

pub(super) async fn list(request: ApiRequest) -> ApiResult {
    let request = Request::new(request).await?;
    let registry = request.registry().await?;
    let (prefix, rule_type) = (request.subject_prefix(), request.value("ruleType"));
    let visibility = if request.flag("deleted") { Visibility::All } else { Visibility::Active };
    let mut aliases = if request.flag("aliases") { registry.aliases() } else { Vec::new() };
    aliases.retain(|(_, alias)| alias.starts_with(prefix));
    aliases.sort_unstable();
    let aliases_of = |subject: &str| {
        let from_subject = &aliases[aliases.partition_point(|(target, _)| *target < subject)..];
        from_subject.iter().take_while(|(target, _)| *target == subject).map(|(_, alias)| *alias).collect::<Vec<_>>()
    };
    let is_listed = |subject: &str| subject.starts_with(prefix) || !aliases_of(subject).is_empty();
    let mut versions = registry.all_versions(&is_listed, visibility, request.flag("latestOnly"));
    if !rule_type.is_empty() {
        let mut has_rule = BTreeMap::new();
        versions.retain(|it| *has_rule.entry(it.schema.id).or_insert_with(|| it.has_rule_of_type(rule_type)));
    }
    let (mut body, mut separator) = (String::from("["), "");
    for version in request.page(versions)? {
        let mut object = version_object(&version, version.schema.definition.text.clone());
        if let names @ [_, ..] = &aliases_of(&version.subject)[..] {
            object["aliases"] = names.into();
        }
        body.extend([std::mem::replace(&mut separator, ","), &object.to_string()]);
        // Many subjects can share one large schema.
        if body.len() > SCHEMA_LIST_BYTES_MAX {
            let message =
                format!("the list is larger than {SCHEMA_LIST_BYTES_MAX} bytes: page it with offset and limit");
            return Err(Error::TooLarge(message).into());
        }
    }
    ok_text(body + "]")
}

/// The id or GUID in the path. The parameter `subject` only selects a context, so it is ignored.
fn schema_key(request: &Request) -> Result<SchemaKey, Error> {
    let (text, key) = match (request.path("id"), request.path("guid").unwrap_or_default()) {
        (Some(id), _) => (id, id.parse().ok().map(SchemaKey::Id)),
        (None, guid) => (guid, parse_guid(guid).map(SchemaKey::Guid)),
    };
    key.ok_or_else(|| Error::SchemaNotFound(Some(text.to_owned())))
}

/// The versions that have the schema in the path; at least one.
async fn find_usages(request: &Request) -> Result<(Registry<'_>, Vec<SubjectVersion>), ApiError> {
    let key = schema_key(request)?;
    let registry = request.admin().registry_for_schema(request.caller(), key).await?;
    let usages = registry.usages(key)?;
    Ok((registry, usages))
}

pub(super) async fn schema(request: ApiRequest) -> ApiResult {
    let request = Request::new(request).await?;
    let (registry, usages) = find_usages(&request).await?;
    let schema = &usages[0].schema;
    let object = if request.path("guid").is_some() { json!({ "guid": guid(schema) }) } else { json!({}) };
    let mut object = with_schema(object, schema, formatted_text(&request, &registry, schema).await?);
    if request.flag("fetchMaxId") {
        object["maxId"] = request.registry().await?.max_id().into();
    }
    ok(&object)
}

pub(super) async fn text(request: ApiRequest) -> ApiResult {
    let request = Request::new(request).await?;
    let (registry, usages) = find_usages(&request).await?;
    ok_text(formatted_text(&request, &registry, &usages[0].schema).await?)
}

/// The usages that the parameter `deleted` selects, each converted by `describe`.
async fn list_usages(request: ApiRequest, describe: fn(&SubjectVersion) -> Value) -> ApiResult {
    let request = Request::new(request).await?;
    let usages = request.registry().await?.usages(schema_key(&request)?)?;
    let include_deleted = request.flag("deleted");
    let mut items: Vec<_> = usages.iter().filter(|it| include_deleted || !it.is_deleted).map(describe).collect();
    items.dedup();
    ok(&request.page(items)?.into())
}

pub(super) async fn subjects(request: ApiRequest) -> ApiResult {
    list_usages(request, |it| it.subject.as_str().into()).await
}

pub(super) async fn versions(request: ApiRequest) -> ApiResult {
    list_usages(request, |it| json!({ "subject": it.subject, "version": it.version })).await
}

pub(super) async fn ids(request: ApiRequest) -> ApiResult {
    let request = Request::new(request).await?;
    let registry = request.registry().await?;
    let ids: BTreeSet<i32> = match schema_key(&request).and_then(|key| registry.usages(key)) {
        Err(Error::SchemaNotFound(_)) => BTreeSet::new(),
        usages => usages?.iter().map(|it| it.schema.id).collect(),
    };
    ok(&ids.into_iter().map(|id| json!({ "context": ".", "id": id })).collect())
}

pub(super) async fn types(_: ApiRequest) -> ApiResult {
    ok(&json!(["JSON", "PROTOBUF", "AVRO"]))
}

pub(super) async fn contexts(request: ApiRequest) -> ApiResult {
    let request = Request::new(request).await?;
    let contexts = ".".starts_with(request.value("contextPrefix")).then(|| Value::from("."));
    ok(&request.page(Vec::from_iter(contexts))?.into())
}

pub(super) async fn cluster_id(request: ApiRequest) -> ApiResult {
    let id = &request.services.server.cluster_id;
    ok(&json!({ "scope": { "path": [], "clusters": { "kafka-cluster": id, "schema-registry-cluster": id } } }))
}

pub(super) async fn server_version(_: ApiRequest) -> ApiResult {
    ok(&json!({ "version": env!("CARGO_PKG_VERSION"), "commitId": "" }))
}
