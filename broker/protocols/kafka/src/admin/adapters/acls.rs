//! DescribeAcls, CreateAcls and DeleteAcls.

use leat_admin::acls::{AclFilter, Match, NewAcl, PatternFilter};
use leat_metadata::acl::{Acl, Operation, Pattern, Permission, Resource};
use leat_protocol::messages::*;

use super::{Session, error_fields};

/// Kafka's wire values in an ACL filter: `ANY` matches every value of a field, and the pattern type
/// `MATCH` selects every pattern that applies to the resource name.
const ANY: i8 = 1;
const MATCH: i8 = 2;

fn filter_element<T>(id: i8, value: Option<T>) -> Match<T> {
    value.map_or(if id == ANY { Match::Any } else { Match::Unknown }, Match::Is)
}

fn filter(filter: &DeleteAclsFilter) -> AclFilter<'_> {
    AclFilter {
        resource_type: filter_element(filter.resource_type_filter, Resource::from_i8(filter.resource_type_filter)),
        name: filter.resource_name_filter.as_deref(),
        pattern_type: match filter.pattern_type_filter {
            MATCH => Match::Is(PatternFilter::Match),
            id => filter_element(id, Pattern::from_i8(id).map(PatternFilter::Exact)),
        },
        principal: filter.principal_filter.as_deref(),
        host: filter.host_filter.as_deref(),
        operation: filter_element(filter.operation, Operation::from_i8(filter.operation)),
        permission_type: filter_element(filter.permission_type, Permission::from_i8(filter.permission_type)),
    }
}

pub(crate) async fn describe(session: &Session<'_>, request: DescribeAclsRequest) -> DescribeAclsResponse {
    let request = DeleteAclsFilter {
        resource_type_filter: request.resource_type_filter,
        resource_name_filter: request.resource_name_filter,
        pattern_type_filter: request.pattern_type_filter,
        principal_filter: request.principal_filter,
        host_filter: request.host_filter,
        operation: request.operation,
        permission_type: request.permission_type,
    };
    let result = session.admin.describe_acls(session.caller, &filter(&request));
    let ((error_code, error_message), acls) = (error_fields(&result), result.unwrap_or_default());
    let to_description = |acl: &Acl| AclDescription {
        principal: acl.principal.clone(),
        host: acl.host.clone(),
        operation: acl.operation as i8,
        permission_type: acl.permission as i8,
    };
    let same_resource = |a: &Acl, b: &Acl| (a.resource, a.pattern, &a.name) == (b.resource, b.pattern, &b.name);
    let resources = acls.chunk_by(same_resource).map(|acls| DescribeAclsResource {
        resource_type: acls[0].resource as i8,
        resource_name: acls[0].name.clone(),
        pattern_type: acls[0].pattern as i8,
        acls: acls.iter().map(to_description).collect(),
    });
    DescribeAclsResponse { error_code, error_message, resources: resources.collect(), ..Default::default() }
}

pub(crate) async fn create(session: &Session<'_>, request: CreateAclsRequest) -> CreateAclsResponse {
    let acls = request.creations.into_iter().map(|creation| NewAcl {
        resource_type: Resource::from_i8(creation.resource_type),
        pattern_type: Pattern::from_i8(creation.resource_pattern_type),
        name: creation.resource_name,
        principal: creation.principal,
        host: creation.host,
        operation: Operation::from_i8(creation.operation),
        permission_type: Permission::from_i8(creation.permission_type),
    });
    let results = session.admin.create_acls(session.caller, &Vec::from_iter(acls)).await;
    let results = results
        .iter()
        .map(error_fields)
        .map(|(error_code, error_message)| AclCreationResult { error_code, error_message });
    CreateAclsResponse { results: results.collect(), ..Default::default() }
}

pub(crate) async fn delete(session: &Session<'_>, request: DeleteAclsRequest) -> DeleteAclsResponse {
    let filters: Vec<_> = request.filters.iter().map(filter).collect();
    let to_matching_acl = |acl: Acl| DeleteAclsMatchingAcl {
        resource_type: acl.resource as i8,
        resource_name: acl.name,
        pattern_type: acl.pattern as i8,
        principal: acl.principal,
        host: acl.host,
        operation: acl.operation as i8,
        permission_type: acl.permission as i8,
        ..Default::default()
    };
    let results = session.admin.delete_acls(session.caller, &filters).await.into_iter().map(|result| {
        let (error_code, error_message) = error_fields(&result);
        let matching_acls = result.into_iter().flatten().map(to_matching_acl).collect();
        DeleteAclsFilterResult { error_code, error_message, matching_acls }
    });
    DeleteAclsResponse { filter_results: results.collect(), ..Default::default() }
}
