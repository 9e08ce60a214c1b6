//! DescribeClientQuotas and AlterClientQuotas.

use leat_admin::quotas::{self, EntityQuotas, NameMatch, QuotaFilter};
use leat_protocol::messages::*;

use super::{Session, error_fields};

/// Kafka's wire values for the `match_type` of a filter component.
const EXACT: i8 = 0;
const DEFAULT: i8 = 1;
const ANY: i8 = 2;

pub(crate) async fn describe(
    session: &Session<'_>,
    request: DescribeClientQuotasRequest,
) -> DescribeClientQuotasResponse {
    let components = request.components.iter().map(|component| {
        let name = match (component.match_type, component.r#match.as_deref()) {
            (EXACT, Some(name)) => NameMatch::Exact(name),
            (DEFAULT, None) => NameMatch::Default,
            (ANY, None) => NameMatch::Any,
            (EXACT | DEFAULT | ANY, _) => NameMatch::Contradictory,
            (other, _) => NameMatch::Unknown(other),
        };
        (&*component.entity_type, name)
    });
    let filter = QuotaFilter { components: components.collect(), strict: request.strict };
    let result = session.admin.describe_quotas(session.caller, &filter);
    let (error_code, error_message) = error_fields(&result);
    let entries = result.ok().map(|entities| entities.iter().map(entry).collect());
    DescribeClientQuotasResponse { error_code, error_message, entries, ..Default::default() }
}

fn entry(EntityQuotas { entity, values }: &EntityQuotas) -> QuotaEntry {
    let entity = entity
        .parts()
        .map(|(entity_type, name)| QuotaEntity { entity_type: entity_type.into(), entity_name: name.cloned() });
    let values = values.iter().map(|&(quota_type, value)| QuotaValue { key: quota_type.key().into(), value });
    QuotaEntry { entity: entity.collect(), values: values.collect() }
}

pub(crate) async fn alter(session: &Session<'_>, request: AlterClientQuotasRequest) -> AlterClientQuotasResponse {
    let alterations = request.entries.iter().map(|entry| quotas::QuotaAlteration {
        entity: entry.entity.iter().map(|part| (&*part.entity_type, part.entity_name.as_deref())).collect(),
        changes: entry.ops.iter().map(|op| (&*op.key, (!op.remove).then_some(op.value))).collect(),
    });
    let results = session.admin.alter_quotas(session.caller, &Vec::from_iter(alterations), request.validate_only).await;
    let entries = request.entries.iter().zip(results).map(|(entry, result)| {
        let (error_code, error_message) = error_fields(&result);
        QuotaAlterationResult { error_code, error_message, entity: entry.entity.clone() }
    });
    AlterClientQuotasResponse { entries: entries.collect(), ..Default::default() }
}
