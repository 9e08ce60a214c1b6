//! Describes, creates and deletes ACLs. Without an authorizer there are none, as in Kafka.

use leat_authorizer::operation::{Alter, Describe};
use leat_authorizer::{Authorized, Caller, Cluster, is_authorization_enabled};
use leat_metadata::Image;
use leat_metadata::acl::{Acl, CLUSTER, Network, Operation, Pattern, Permission, Resource};
use leat_metadata::record::Kind;
use leat_protocol::Str;

use crate::audit::Changes;
use crate::plan::Plan;
use crate::service::{errors, fail_all};
use crate::{Admin, Error, Result};

/// The most ACLs that one request may create or delete, as in Kafka.
const ACL_CHANGES_MAX: usize = 10_000;

/// An ACL to create. A field is `None` if the request has a value that this release does not know.
#[derive(Debug, Clone)]
pub struct NewAcl {
    pub resource_type: Option<Resource>,
    pub pattern_type: Option<Pattern>,
    pub name: Str,
    pub principal: Str,
    pub host: Str,
    pub operation: Option<Operation>,
    pub permission_type: Option<Permission>,
}

/// Selects ACLs. `None` matches anything.
#[derive(Debug, Clone)]
pub struct AclFilter<'a> {
    pub resource_type: Match<Resource>,
    pub name: Option<&'a str>,
    pub pattern_type: Match<PatternFilter>,
    pub principal: Option<&'a str>,
    pub host: Option<&'a str>,
    pub operation: Match<Operation>,
    pub permission_type: Match<Permission>,
}

/// A filter on one enum field of an ACL.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Match<T> {
    Any,
    Is(T),
    /// A value that this release does not know. It makes the filter invalid.
    Unknown,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PatternFilter {
    /// Every pattern that applies to the filter's resource name: Kafka's `PatternType.MATCH`.
    Match,
    Exact(Pattern),
}

impl Admin<'_> {
    /// The matching ACLs, sorted by resource. Needs Describe on the cluster.
    pub fn describe_acls(self, caller: &Caller, filter: &AclFilter<'_>) -> Result<Vec<Acl>> {
        self.authorize_cluster::<Describe>(caller)?;
        self.check_authorizer()?;
        filter.select(&self.server.image())
    }

    /// Returns one result per ACL. Needs Alter on the cluster.
    pub async fn create_acls(self, caller: &Caller, acls: &[NewAcl]) -> Vec<Result<()>> {
        let mut changes = Changes::default();
        let results = match self.authorize_acl_change(caller) {
            Ok(_) if acls.len() > ACL_CHANGES_MAX => fail_all(acls.len(), &too_many_acls_error()),
            Ok(cluster) => self.commit(&mut changes, |image| plan_creation(&cluster, image, acls)).await,
            Err(error) => fail_all(acls.len(), &error),
        };
        let names = acls.iter().map(|acl| format!("{} {}", acl.principal, acl.name));
        self.audit(caller, "CreateAcls", names, errors(&results), changes);
        results
    }

    /// Returns the deleted ACLs of each filter. Needs Alter on the cluster.
    pub async fn delete_acls(self, caller: &Caller, filters: &[AclFilter<'_>]) -> Vec<Result<Vec<Acl>>> {
        let mut changes = Changes::default();
        let results = match self.authorize_acl_change(caller) {
            Ok(cluster) => self.commit(&mut changes, |image| plan_deletion(&cluster, image, filters)).await,
            Err(error) => fail_all(filters.len(), &error),
        };
        let name =
            |filter: &AclFilter<'_>| format!("{} {}", filter.principal.unwrap_or("*"), filter.name.unwrap_or("*"));
        self.audit(caller, "DeleteAcls", filters.iter().map(name), errors(&results), changes);
        results
    }

    fn authorize_acl_change(&self, caller: &Caller) -> Result<Authorized<Alter, Cluster>> {
        self.check_authorizer()?;
        self.authorize_cluster(caller)
    }

    fn check_authorizer(&self) -> Result<()> {
        if is_authorization_enabled(&self.server.config()) { Ok(()) } else { Err(Error::AuthorizerDisabled) }
    }
}

fn plan_creation(_: &Authorized<Alter, Cluster>, image: &Image, acls: &[NewAcl]) -> Plan<()> {
    Plan::from_changes(acls.iter().map(|new_acl| {
        let acl = new_acl.validate()?;
        Ok(((), if image.acls().contains(&acl) { Vec::new() } else { vec![Kind::AclAdded((&acl).into()).into()] }))
    }))
}

fn plan_deletion(_: &Authorized<Alter, Cluster>, image: &Image, filters: &[AclFilter<'_>]) -> Plan<Vec<Acl>> {
    let mut deleted_count = 0;
    Plan::from_changes(filters.iter().map(|filter| {
        if deleted_count > ACL_CHANGES_MAX {
            return Err(too_many_acls_error());
        }
        let matching = filter.select(image)?;
        deleted_count += matching.len();
        if deleted_count > ACL_CHANGES_MAX {
            return Err(too_many_acls_error());
        }
        let records = matching.iter().map(|acl| Kind::AclRemoved(acl.into()).into()).collect();
        Ok((matching, records))
    }))
}

fn too_many_acls_error() -> Error {
    Error::PolicyViolation(format!("A request can create or delete at most {ACL_CHANGES_MAX} ACLs.").into())
}

impl NewAcl {
    fn validate(&self) -> Result<Acl> {
        let acl = Acl {
            resource: self.resource_type.ok_or_else(|| Error::invalid("Invalid resourceType"))?,
            pattern: self.pattern_type.ok_or_else(|| Error::invalid("Invalid patternType"))?,
            name: self.name.clone(),
            principal: self.principal.clone(),
            host: self.host.clone(),
            operation: self.operation.ok_or_else(|| Error::invalid("Invalid operation"))?,
            permission: self.permission_type.ok_or_else(|| Error::invalid("Invalid permissionType"))?,
        };
        if acl.name.is_empty() {
            return Err(Error::invalid("Resource name should not be empty"));
        }
        if acl.resource == Resource::Cluster && *acl.name != *CLUSTER {
            return Err(Error::invalid("The only valid name for the CLUSTER resource is kafka-cluster"));
        }
        if !acl.principal.contains(':') {
            return Err(Error::invalid("The principal has the form TYPE:NAME, such as User:ann"));
        }
        // Host names are accepted, as in Kafka, but match no client.
        if acl.host.is_empty() || acl.host.contains('/') && Network::parse(&acl.host).is_none() {
            let message =
                format!("Invalid host '{:.64}': use *, an IP address, or a CIDR range such as 10.0.0.0/8", &*acl.host);
            return Err(Error::invalid(message));
        }
        Ok(acl)
    }
}

impl<T: PartialEq> Match<T> {
    fn matches(&self, value: T) -> bool {
        *self == Match::Any || *self == Match::Is(value)
    }
}

impl AclFilter<'_> {
    fn select(&self, image: &Image) -> Result<Vec<Acl>> {
        if self.resource_type == Match::Unknown
            || self.pattern_type == Match::Unknown
            || self.operation == Match::Unknown
            || self.permission_type == Match::Unknown
        {
            return Err(Error::invalid("The filter has an unknown element"));
        }
        Ok(image.acls().iter().filter(|acl| self.matches(acl)).map(|acl| Acl::clone(acl)).collect())
    }

    fn matches(&self, acl: &Acl) -> bool {
        let applies_to = |name: &str| match acl.pattern {
            Pattern::Literal => &*acl.name == name || &*acl.name == "*",
            Pattern::Prefixed => name.starts_with(&*acl.name),
        };
        let pattern = match self.pattern_type {
            Match::Is(PatternFilter::Match) => self.name.is_none_or(applies_to),
            pattern => {
                pattern.matches(PatternFilter::Exact(acl.pattern)) && self.name.is_none_or(|name| *acl.name == *name)
            }
        };
        pattern
            && self.resource_type.matches(acl.resource)
            && self.principal.is_none_or(|principal| *acl.principal == *principal)
            && self.host.is_none_or(|host| *acl.host == *host)
            && self.operation.matches(acl.operation)
            && self.permission_type.matches(acl.permission)
    }
}
