//! The routes below `/subjects` and `/compatibility`.

use leat_admin::registry::{Error, Registry, SubjectVersion, VersionSelector, Visibility};
use serde_json::{Value, json};

use super::request::{Request, with_missing_field};
use super::response::{formatted_text, guid, ok, ok_text, ok_version, with_schema};
use crate::error::ApiError;
use crate::request::{ApiRequest, ApiResult};

pub(super) async fn list(request: ApiRequest) -> ApiResult {
    let request = Request::new(request).await?;
    let registry = request.registry().await?;
    let subjects = registry.subjects(request.subject_prefix(), request.visibility());
    ok(&request.page(subjects.map(|subject| Value::from(subject.name.as_str())).collect())?.into())
}

pub(super) async fn register(request: ApiRequest) -> ApiResult {
    let request = Request::new(request).await?;
    let body = request.body()?;
    let (schema, options) = (request.schema(&body)?, request.register_options(&body)?);
    let registered = request.admin().register_schema(request.caller(), request.subject(), schema, options).await;
    let registered = registered.map_err(|error| with_missing_field(error, &body))?;
    let SubjectVersion { version, schema, .. } = &registered;
    let text = match request.value("format") {
        "" => schema.definition.text.clone(),
        _ => formatted_text(&request, &request.registry().await?, schema).await?,
    };
    ok(&with_schema(json!({ "id": schema.id, "version": version, "guid": guid(schema) }), schema, text))
}

pub(super) async fn lookup(request: ApiRequest) -> ApiResult {
    let request = Request::new(request).await?;
    let body = request.body()?;
    let schema = request.schema(&body)?;
    let registry = request.registry().await?;
    let found = registry.lookup(request.subject(), schema, request.flag("deleted")).await;
    ok_version(&request, &registry, &found.map_err(|error| with_missing_field(error, &body))?).await
}

pub(super) async fn latest_with_metadata(request: ApiRequest) -> ApiResult {
    let request = Request::new(request).await?;
    let properties: Vec<_> = request.values("key").zip(request.values("value")).collect();
    let registry = request.registry().await?;
    let found = registry.latest_with_metadata(request.subject(), &properties, request.flag("deleted"))?;
    ok_version(&request, &registry, &found).await
}

pub(super) async fn versions(request: ApiRequest) -> ApiResult {
    let request = Request::new(request).await?;
    let (visibility, is_signed) = (request.visibility(), request.flag("deletedAsNegative"));
    let versions = request.registry().await?.versions(request.subject(), visibility != Visibility::Active)?;
    let listed = versions.iter().filter(|it| is_signed || visibility.includes(it.is_deleted));
    let numbers = listed.map(|it| Value::from(if is_signed && it.is_deleted { -it.version } else { it.version }));
    ok(&request.page(numbers.collect())?.into())
}

async fn find_version(request: &Request) -> Result<(Registry<'_>, SubjectVersion), ApiError> {
    let (subject, version) = (request.subject(), request.version()?.unwrap_or(VersionSelector::Latest));
    let registry = request.admin().registry_for_version(request.caller(), subject, version).await?;
    let found = registry.version(subject, version, request.flag("deleted"))?;
    Ok((registry, found))
}

pub(super) async fn version(request: ApiRequest) -> ApiResult {
    let request = Request::new(request).await?;
    let (registry, found) = find_version(&request).await?;
    ok_version(&request, &registry, &found).await
}

pub(super) async fn version_text(request: ApiRequest) -> ApiResult {
    let request = Request::new(request).await?;
    let (registry, found) = find_version(&request).await?;
    ok_text(formatted_text(&request, &registry, &found.schema).await?)
}

pub(super) async fn referenced_by(request: ApiRequest) -> ApiResult {
    let request = Request::new(request).await?;
    let version = request.version()?.unwrap_or(VersionSelector::Latest);
    let ids = request.registry().await?.referenced_by(request.subject(), version, request.flag("deleted"))?;
    ok(&request.page(ids.into_iter().map(Value::from).collect())?.into())
}

/// Deletes a subject, or the version in the path.
pub(super) async fn delete(request: ApiRequest) -> ApiResult {
    let request = Request::new(request).await?;
    let (subject, version, is_permanent) = (request.subject(), request.version()?, request.flag("permanent"));
    let deleted = request.admin().delete_schema_versions(request.caller(), subject, version, is_permanent).await?;
    ok(&if version.is_some() { deleted.first().copied().into() } else { deleted.into() })
}

pub(super) async fn check_compatibility(request: ApiRequest) -> ApiResult {
    let request = Request::new(request).await?;
    let (version, body) = (request.version()?, request.body()?);
    let schema = request.schema(&body)?;
    let checked = request.registry().await?.check_compatibility(request.subject(), schema, version).await;
    match (checked.map_err(|error| with_missing_field(error, &body)), request.flag("verbose")) {
        (Ok(reasons), false) => ok(&json!({ "is_compatible": reasons.is_empty() })),
        (Ok(reasons), true) => ok(&json!({ "is_compatible": reasons.is_empty(), "messages": reasons })),
        (Err(error @ (Error::InvalidSchema(_) | Error::EmptySchema)), true) => {
            ok(&json!({ "is_compatible": false, "messages": [error.to_string()] }))
        }
        (Err(error), _) => Err(error.into()),
    }
}
