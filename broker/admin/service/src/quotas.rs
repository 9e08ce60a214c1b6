//! Describes and alters client quotas (KIP-546).

use std::collections::BTreeMap;

use leat_authorizer::operation::{AlterConfigs, DescribeConfigs};
use leat_authorizer::{Authorized, Caller, Cluster};
use leat_metadata::quota::{Entity, QuotaType};
use leat_metadata::record::Kind;
use leat_metadata::{Image, Record};

use crate::audit::Changes;
use crate::plan::Plan;
use crate::service::{errors, fail_all};
use crate::{Admin, Error, Result};

/// Selects quota entities.
#[derive(Debug, Clone)]
pub struct QuotaFilter<'a> {
    /// Entity types (`user`, `client-id`, `ip`), each with the names that match.
    pub components: Vec<(&'a str, NameMatch<'a>)>,
    /// Excludes entities that have an entity type that is not in `components`.
    pub strict: bool,
}

#[derive(Debug, Clone, Copy)]
pub enum NameMatch<'a> {
    Exact(&'a str),
    Default,
    Any,
    /// An exact match without a name, or another match with one. It makes the filter invalid.
    Contradictory,
    /// A match type that this release does not know, with its id.
    Unknown(i8),
}

/// The quotas of one entity.
#[derive(Debug)]
pub struct EntityQuotas {
    pub entity: Entity,
    pub values: Vec<(QuotaType, f64)>,
}

/// The changes to the quotas of one entity.
#[derive(Debug, Clone)]
pub struct QuotaAlteration<'a> {
    /// Entity types with their names; `None` is the default entity.
    pub entity: Vec<(&'a str, Option<&'a str>)>,
    /// Quota keys with their values; `None` removes the quota.
    pub changes: Vec<(&'a str, Option<f64>)>,
}

impl Admin<'_> {
    /// Returns the quotas of the entities that match `filter`. Needs DescribeConfigs on the
    /// cluster.
    pub fn describe_quotas(self, caller: &Caller, filter: &QuotaFilter<'_>) -> Result<Vec<EntityQuotas>> {
        describe(&self.authorize_cluster(caller)?, &self.server.image(), filter)
    }

    /// Returns one result per alteration. Needs AlterConfigs on the cluster.
    pub async fn alter_quotas(
        self,
        caller: &Caller,
        alterations: &[QuotaAlteration<'_>],
        validate_only: bool,
    ) -> Vec<Result<()>> {
        let mut changes = Changes::default();
        let results = match self.authorize_cluster(caller) {
            Ok(cluster) => {
                self.commit(&mut changes, |image| plan(&cluster, image, alterations).validate_only(validate_only)).await
            }
            Err(error) => fail_all(alterations.len(), &error),
        };
        let name = |alteration: &QuotaAlteration<'_>| {
            let parts =
                alteration.entity.iter().map(|(entity_type, name)| format!("{entity_type}={}", name.unwrap_or("*")));
            parts.collect::<Vec<_>>().join(" ")
        };
        self.audit(caller, "AlterClientQuotas", alterations.iter().map(name), errors(&results), changes);
        results
    }
}

fn describe(
    _: &Authorized<DescribeConfigs, Cluster>,
    image: &Image,
    filter: &QuotaFilter<'_>,
) -> Result<Vec<EntityQuotas>> {
    let components = filter.validate()?;
    let matches = |entity: &Entity| {
        let parts: BTreeMap<&str, Option<&str>> =
            entity.parts().map(|(entity_type, name)| (entity_type, name.map(|name| &**name))).collect();
        (!filter.strict || parts.len() == components.len())
            && components
                .iter()
                .all(|(entity_type, name_match)| parts.get(entity_type).is_some_and(|name| name_match.matches(*name)))
    };
    let entries = image.quotas().iter().filter(|(entity, _)| matches(entity)).map(|(entity, values)| {
        let values =
            QuotaType::ALL.into_iter().zip(values).filter_map(|(quota_type, value)| Some((quota_type, (*value)?)));
        EntityQuotas { entity: entity.clone(), values: values.collect() }
    });
    Ok(entries.collect())
}

impl NameMatch<'_> {
    fn matches(self, name: Option<&str>) -> bool {
        match self {
            NameMatch::Exact(exact) => name == Some(exact),
            NameMatch::Default => name.is_none(),
            NameMatch::Any => true,
            NameMatch::Contradictory | NameMatch::Unknown(_) => false,
        }
    }
}

impl<'a> QuotaFilter<'a> {
    fn validate(&self) -> Result<BTreeMap<&'a str, NameMatch<'a>>> {
        let mut components = BTreeMap::new();
        for &(entity_type, name) in &self.components {
            if !["user", "client-id", "ip"].contains(&entity_type) {
                return Err(Error::Unsupported(format!("Unsupported entity type {entity_type}").into()));
            }
            match name {
                NameMatch::Contradictory => {
                    return Err(Error::invalid(
                        "A filter component must have a name if and only if its match type is exact",
                    ));
                }
                NameMatch::Unknown(id) => return Err(Error::invalid(format!("Unknown match type {id}"))),
                _ => {}
            }
            if components.insert(entity_type, name).is_some() {
                return Err(Error::invalid(format!(
                    "Entity type {entity_type} cannot appear more than once in the filter."
                )));
            }
        }
        if components.contains_key("ip") && components.len() > 1 {
            return Err(Error::invalid(
                "Invalid entity filter component combination: IP cannot be combined with other entity types.",
            ));
        }
        Ok(components)
    }
}

fn plan(_: &Authorized<AlterConfigs, Cluster>, image: &Image, alterations: &[QuotaAlteration<'_>]) -> Plan<()> {
    Plan::from_changes(alterations.iter().map(|alteration| Ok(((), records(image, alteration)?))))
}

fn records(image: &Image, alteration: &QuotaAlteration<'_>) -> Result<Vec<Record>> {
    let entity =
        Entity::from_parts(alteration.entity.iter().copied()).map_err(|reason| Error::invalid(reason.to_string()))?;
    let mut records: Vec<(&str, Kind)> = Vec::new();
    for &(key, value) in &alteration.changes {
        if records.iter().any(|(seen_key, _)| *seen_key == key) {
            return Err(Error::invalid(format!("Duplicate quota key {key}")));
        }
        match QuotaType::check(key, value.unwrap_or(1.0), &entity) {
            Ok(quota_type) => records.push((key, Kind::QuotaChanged(quota_type.to_record(&entity, value)))),
            // Removing a quota that cannot exist succeeds, as in Kafka.
            Err(_) if value.is_none() => {}
            Err(reason) => return Err(Error::invalid(reason.to_string())),
        }
    }
    if records.is_empty() || image.quotas().is_empty() && alteration.changes.iter().all(|(_, value)| value.is_none()) {
        return Ok(Vec::new());
    }
    Ok(records.into_iter().map(|(_, record)| record.into()).collect())
}
