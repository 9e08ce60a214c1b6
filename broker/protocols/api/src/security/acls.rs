//! Access control lists. A deletion names each ACL in full: there is no filter that could match
//! more than intended.

use leat_admin::acls::{AclFilter, Match, NewAcl, PatternFilter};
use leat_metadata::acl::{self, Operation, Pattern, Permission, Resource};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::parameters::{STRING_BYTES_MAX, check_length};
use crate::administration::{rejection, run_to_completion};
use crate::call::Call;
use crate::error::Error;
use crate::operation::{Json, NoParameters};
use crate::selection::{LIMIT_MAX, SEARCH_CHARS_MAX, Selection};

const BATCH_MAX: usize = 1000;

/// Defines the JSON form of an enum of the metadata.
macro_rules! json_enum {
    ($name:ident for $stored:ident { $($variant:ident),* }) => {
        #[derive(Clone, Copy, Serialize, Deserialize, JsonSchema)]
        #[serde(rename_all = "snake_case")]
        enum $name {
            $($variant),*
        }

        impl From<$stored> for $name {
            fn from(value: $stored) -> $name {
                match value {
                    $($stored::$variant => $name::$variant),*
                }
            }
        }

        impl From<$name> for $stored {
            fn from(value: $name) -> $stored {
                match value {
                    $($name::$variant => $stored::$variant),*
                }
            }
        }
    };
}

json_enum!(AclResourceType for Resource { Topic, Group, Cluster, TransactionalId, DelegationToken, User });
json_enum!(AclPatternType for Pattern { Literal, Prefixed });
json_enum!(AclPermission for Permission { Allow, Deny });
json_enum!(AclOperation for Operation {
    All, Read, Write, Create, Delete, Alter, Describe, ClusterAction, DescribeConfigs, AlterConfigs,
    IdempotentWrite, CreateTokens, DescribeTokens, TwoPhaseCommit
});

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Acl {
    /// `User:NAME`, or `User:*` for all users.
    #[schemars(length(min = 1, max = STRING_BYTES_MAX))]
    principal: String,
    /// An IP address, a CIDR range, or `*` for any client.
    #[serde(default = "any_host")]
    #[schemars(length(min = 1))]
    host: String,
    resource_type: AclResourceType,
    /// The cluster's name is `kafka-cluster`. A literal `*` matches all names.
    #[schemars(length(min = 1, max = STRING_BYTES_MAX))]
    resource_name: String,
    #[serde(default = "literal")]
    pattern_type: AclPatternType,
    operation: AclOperation,
    permission: AclPermission,
}

fn any_host() -> String {
    "*".to_owned()
}

fn literal() -> AclPatternType {
    AclPatternType::Literal
}

impl Acl {
    fn from_stored(acl: acl::Acl) -> Acl {
        Acl {
            principal: acl.principal.to_string(),
            host: acl.host.to_string(),
            resource_type: acl.resource.into(),
            resource_name: acl.name.to_string(),
            pattern_type: acl.pattern.into(),
            operation: acl.operation.into(),
            permission: acl.permission.into(),
        }
    }

    fn check_lengths(&self) -> Result<(), Error> {
        check_length("principal", &self.principal)?;
        check_length("host", &self.host)?;
        check_length("resource_name", &self.resource_name)
    }

    fn to_new(&self) -> Result<NewAcl, Error> {
        self.check_lengths()?;
        Ok(NewAcl {
            resource_type: Some(self.resource_type.into()),
            pattern_type: Some(self.pattern_type.into()),
            name: self.resource_name.as_str().into(),
            principal: self.principal.as_str().into(),
            host: self.host.as_str().into(),
            operation: Some(self.operation.into()),
            permission_type: Some(self.permission.into()),
        })
    }

    /// The filter that matches only this ACL.
    fn to_filter(&self) -> AclFilter<'_> {
        AclFilter {
            resource_type: Match::Is(self.resource_type.into()),
            name: Some(&self.resource_name),
            pattern_type: Match::Is(PatternFilter::Exact(self.pattern_type.into())),
            principal: Some(&self.principal),
            host: Some(&self.host),
            operation: Match::Is(self.operation.into()),
            permission_type: Match::Is(self.permission.into()),
        }
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct AclParameters {
    /// Only the ACLs of exactly this principal.
    principal: Option<String>,
    resource_type: Option<AclResourceType>,
    /// Only the ACLs that apply to this name: literally, by a prefix, or by `*`.
    resource_name: Option<String>,
    /// A part of the principal or of the resource name, in any case.
    #[schemars(length(max = SEARCH_CHARS_MAX))]
    search: Option<String>,
    /// The number of ACLs to skip.
    #[schemars(range(max = u32::MAX))]
    offset: Option<u32>,
    /// By default 100.
    #[schemars(range(min = 1, max = LIMIT_MAX))]
    limit: Option<u32>,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct AclList {
    /// Sorted by principal, then by resource.
    acls: Vec<Acl>,
    /// The number of matches on all pages.
    total: usize,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct AclBatch {
    #[schemars(length(min = 1, max = BATCH_MAX))]
    acls: Vec<Acl>,
}

impl AclBatch {
    fn into_checked(self) -> Result<Vec<Acl>, Error> {
        match self.acls.len() {
            1..=BATCH_MAX => Ok(self.acls),
            count => Err(Error::invalid(format!("acls must have from 1 to {BATCH_MAX} entries, but has {count}"))),
        }
    }
}

#[derive(Serialize, JsonSchema)]
pub(super) struct AclDeletion {
    /// How many of the ACLs existed.
    deleted: usize,
}

pub(super) async fn list(call: Call, parameters: AclParameters, (): ()) -> Result<Json<AclList>, Error> {
    let selection = Selection::new(parameters.search.as_deref(), parameters.offset, parameters.limit)?;
    let filter = AclFilter {
        resource_type: parameters.resource_type.map_or(Match::Any, |resource| Match::Is(resource.into())),
        name: parameters.resource_name.as_deref(),
        pattern_type: if parameters.resource_name.is_some() { Match::Is(PatternFilter::Match) } else { Match::Any },
        principal: parameters.principal.as_deref(),
        host: None,
        operation: Match::Any,
        permission_type: Match::Any,
    };
    let mut acls = call.admin_service().describe_acls(call.caller(), &filter).map_err(rejection)?;
    acls.retain(|acl| selection.matches(&acl.principal) || selection.matches(&acl.name));
    acls.sort_by(|a, b| a.principal.cmp(&b.principal));
    let total = acls.len();
    Ok(Json(AclList { acls: selection.page(acls).into_iter().map(Acl::from_stored).collect(), total }))
}

pub(super) async fn create(call: Call, _: NoParameters, Json(batch): Json<AclBatch>) -> Result<(), Error> {
    let acls = batch.into_checked()?.iter().map(Acl::to_new).collect::<Result<Vec<_>, _>>()?;
    run_to_completion(async move { all(call.admin_service().create_acls(call.caller(), &acls).await).map(drop) }).await
}

pub(super) async fn delete(
    call: Call,
    _: NoParameters,
    Json(batch): Json<AclBatch>,
) -> Result<Json<AclDeletion>, Error> {
    let acls = batch.into_checked()?;
    acls.iter().try_for_each(Acl::check_lengths)?;
    run_to_completion(async move {
        let filters: Vec<_> = acls.iter().map(Acl::to_filter).collect();
        let mut deleted = all(call.admin_service().delete_acls(call.caller(), &filters).await)?.concat();
        deleted.sort();
        deleted.dedup();
        Ok(Json(AclDeletion { deleted: deleted.len() }))
    })
    .await
}

/// Fails with the first error of a batch. The entries succeed or fail independently.
fn all<T>(results: Vec<leat_admin::Result<T>>) -> Result<Vec<T>, Error> {
    let (count, succeeded) = (results.len(), results.iter().filter(|result| result.is_ok()).count());
    let check = |(index, result): (usize, leat_admin::Result<T>)| {
        let mut result = result.map_err(rejection);
        if let Err(Error { message, .. }) = &mut result
            && succeeded > 0
        {
            *message = format!("only {succeeded} of {count} ACLs were applied; acls[{index}]: {message}");
        }
        result
    };
    results.into_iter().enumerate().map(check).collect()
}
