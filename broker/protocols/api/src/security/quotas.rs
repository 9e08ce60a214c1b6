//! Quotas of users, client ids and IP addresses.

use std::collections::BTreeMap;

use leat_admin::quotas::{EntityQuotas, QuotaAlteration, QuotaFilter};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::parameters::{ListParameters, STRING_BYTES_MAX, check_length};
use crate::administration::{rejection, run_to_completion, single};
use crate::call::Call;
use crate::error::Error;
use crate::operation::{Json, NoParameters};

/// What a quota applies to: a user, a client id, both together, or an IP address.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct QuotaEntity {
    #[serde(skip_serializing_if = "Option::is_none")]
    user: Option<QuotaEntityName>,
    #[serde(skip_serializing_if = "Option::is_none")]
    client_id: Option<QuotaEntityName>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ip: Option<QuotaEntityName>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(extend("required" = ["name"]))]
struct QuotaEntityName {
    /// Null is the default entity, which covers all names without a quota of their own.
    // It cannot be omitted, so that a forgotten name does not limit everyone.
    #[serde(deserialize_with = "Option::deserialize")]
    #[schemars(length(min = 1, max = STRING_BYTES_MAX))]
    name: Option<String>,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct QuotaList {
    quotas: Vec<Quota>,
    /// The number of matches on all pages.
    total: usize,
}

#[derive(Serialize, JsonSchema)]
struct Quota {
    entity: QuotaEntity,
    /// By the name of the quota.
    values: BTreeMap<&'static str, f64>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct QuotaChange {
    entity: QuotaEntity,
    /// By name: `producer_byte_rate`, `consumer_byte_rate`, `request_percentage` and
    /// `controller_mutation_rate`, or for an IP address `connection_creation_rate`. Null removes a
    /// quota. Those that are not named stay as they are.
    #[schemars(extend("minProperties" = 1))]
    values: BTreeMap<String, Option<f64>>,
}

impl Quota {
    fn new(quotas: &EntityQuotas) -> Quota {
        let mut entity = QuotaEntity::default();
        for (entity_type, name) in quotas.entity.parts() {
            let part = match entity_type {
                "user" => &mut entity.user,
                "client-id" => &mut entity.client_id,
                _ => &mut entity.ip,
            };
            *part = Some(QuotaEntityName { name: name.map(ToString::to_string) });
        }
        Quota { entity, values: quotas.values.iter().map(|(quota, value)| (quota.key(), *value)).collect() }
    }
}

pub(super) async fn list(call: Call, parameters: ListParameters, (): ()) -> Result<Json<QuotaList>, Error> {
    let selection = parameters.selection()?;
    let filter = QuotaFilter { components: Vec::new(), strict: false };
    let mut quotas = call.admin_service().describe_quotas(call.caller(), &filter).map_err(rejection)?;
    quotas.retain(|quotas| quotas.entity.parts().any(|(_, name)| selection.matches(name.map_or("", |name| name))));
    let total = quotas.len();
    Ok(Json(QuotaList { quotas: selection.page(quotas).iter().map(Quota::new).collect(), total }))
}

pub(super) async fn alter(call: Call, _: NoParameters, Json(change): Json<QuotaChange>) -> Result<(), Error> {
    if change.values.is_empty() {
        return Err(Error::invalid("values is empty; give a quota a number to set it, or null to remove it"));
    }
    run_to_completion(async move {
        let QuotaEntity { user, client_id, ip } = &change.entity;
        let parts = [("user", user), ("client-id", client_id), ("ip", ip)].into_iter();
        let entity: Vec<_> = parts.filter_map(|(kind, part)| Some((kind, part.as_ref()?.name.as_deref()))).collect();
        entity.iter().filter_map(|(_, name)| *name).try_for_each(|name| check_length("name", name))?;
        let changes = change.values.iter().map(|(key, value)| (key.as_str(), *value)).collect();
        single(call.admin_service().alter_quotas(call.caller(), &[QuotaAlteration { entity, changes }], false).await)
    })
    .await
}
