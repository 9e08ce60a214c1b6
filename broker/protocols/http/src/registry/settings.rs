//! The routes below `/config` and `/mode`.

use leat_admin::registry::{Config, ConfigUpdate, Error, Mode};
use leat_schema::CompatibilityLevel;
use serde_json::{Value, json};

use super::request::{Request, boolean, reject_unsupported, string, unqualified};
use super::response::ok;
use crate::error::ApiError;
use crate::request::{ApiRequest, ApiResult};

/// The fields of Confluent's configuration that Leat does not implement.
const UNSUPPORTED_FIELDS: [&str; 7] = [
    "defaultMetadata",
    "overrideMetadata",
    "defaultRuleSet",
    "overrideRuleSet",
    "validateFields",
    "validateRules",
    "aliasForDeks",
];

/// The subject in the path; `None` for the registry's own settings.
fn scope(request: &Request) -> Option<&str> {
    Some(request.subject()).filter(|subject| !matches!(*subject, "" | ":.__GLOBAL:"))
}

/// A response to PUT calls the level `compatibility`, and has it only if the request has set it.
/// The others call it `compatibilityLevel`.
fn ok_config(config: Config, level_field: Option<&str>) -> ApiResult {
    let Config { compatibility, normalize, alias, compatibility_group } = config;
    let fields: [(&str, Value); 4] = [
        ("alias", alias.into()),
        ("normalize", normalize.into()),
        (level_field.unwrap_or_default(), level_field.map(|_| compatibility.name()).into()),
        ("compatibilityGroup", compatibility_group.into()),
    ];
    ok(&fields.into_iter().filter(|(_, value)| !value.is_null()).collect())
}

pub(super) async fn config(request: ApiRequest) -> ApiResult {
    let request = Request::new(request).await?;
    let config = request.registry().await?.config(scope(&request), request.flag("defaultToGlobal"))?;
    ok_config(config, Some("compatibilityLevel"))
}

pub(super) async fn update_config(request: ApiRequest) -> ApiResult {
    let request = Request::new(request).await?;
    let update = config_update(&request.body()?)?;
    let level_field = update.compatibility.flatten().map(|_| "compatibility");
    ok_config(request.admin().update_schema_config(request.caller(), scope(&request), update).await?, level_field)
}

/// A field that is null removes its value.
fn config_update(body: &Value) -> Result<ConfigUpdate, ApiError> {
    reject_unsupported(body, &UNSUPPORTED_FIELDS)?;
    if string(body, "compatibilityPolicy")?.is_some_and(|policy| !policy.eq_ignore_ascii_case("STRICT")) {
        return Err(Error::NotPermitted("compatibilityPolicy can only be STRICT".to_owned()).into());
    }
    let invalid_level = || {
        let levels = "none, backward, forward, full, backward_transitive, forward_transitive, and full_transitive";
        ApiError::with_code(42203, format!("Invalid compatibility level. Valid values are {levels}"))
    };
    // Clients have one type for both directions, so some send the name that GET uses.
    let level = string(body, "compatibility")?.or(string(body, "compatibilityLevel")?);
    let level = level.map(|name| CompatibilityLevel::from_name(name).ok_or_else(invalid_level)).transpose()?;
    let has = |name: &str| body.get(name).is_some();
    Ok(ConfigUpdate {
        compatibility: (level.is_some() || has("compatibility")).then_some(level),
        normalize: has("normalize").then_some(boolean(body, "normalize")?),
        alias: has("alias").then_some(string(body, "alias")?.map(|alias| unqualified(alias).to_owned())),
        compatibility_group: has("compatibilityGroup")
            .then_some(string(body, "compatibilityGroup")?.map(str::to_owned)),
    })
}

pub(super) async fn delete_config(request: ApiRequest) -> ApiResult {
    let request = Request::new(request).await?;
    ok_config(
        request.admin().delete_schema_config(request.caller(), scope(&request)).await?,
        Some("compatibilityLevel"),
    )
}

fn ok_mode(mode: Option<Mode>) -> ApiResult {
    ok(&mode.map_or_else(|| json!({}), |mode| json!({ "mode": mode.name() })))
}

pub(super) async fn mode(request: ApiRequest) -> ApiResult {
    let request = Request::new(request).await?;
    let mode = request.registry().await?.mode(scope(&request), request.flag("defaultToGlobal"))?;
    ok_mode(Some(mode))
}

pub(super) async fn set_mode(request: ApiRequest) -> ApiResult {
    let request = Request::new(request).await?;
    let body = request.body()?;
    let mode = string(&body, "mode")?.and_then(Mode::from_name);
    if mode.is_none() && body.get("mode") != Some(&Value::Null) {
        let message = "Invalid mode. Valid values are READWRITE, READONLY, READONLY_OVERRIDE and IMPORT.";
        return Err(ApiError::with_code(42204, message));
    }
    request.admin().set_schema_mode(request.caller(), scope(&request), mode, request.flag("force")).await?;
    ok_mode(mode)
}

pub(super) async fn delete_mode(request: ApiRequest) -> ApiResult {
    let request = Request::new(request).await?;
    let subject = scope(&request);
    if subject.is_none() && request.flag("recursive") {
        return Err(
            Error::NotPermitted("recursive is not supported: delete the mode of each subject".to_owned()).into()
        );
    }
    match (request.admin().set_schema_mode(request.caller(), subject, None, false).await?, subject) {
        (None, Some(subject)) => Err(Error::SubjectNotFound(subject.to_owned()).into()),
        (previous, _) => ok_mode(previous.or(Some(Mode::ReadWrite))),
    }
}
