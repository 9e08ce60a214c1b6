//! Authorizes clients by the cluster's ACLs, combined with the broker's configuration.

use std::cell::RefCell;
use std::collections::HashMap;

use leat_config::Config;
use leat_metadata::Image;
use leat_metadata::acl::{Acls, CLUSTER, Client, Decision, Operation, Resource};
use leat_protocol::Str;

/// The most resources of one type whose decisions are cached.
const CACHED_RESOURCES_MAX: usize = 10_000;

/// Whether authorization is enabled.
#[inline]
pub fn is_authorization_enabled(config: &Config) -> bool {
    !config.authorizer_class_name.is_empty()
}

/// Whether a client may perform an operation on a resource.
pub fn authorize(
    config: &Config,
    acls: &Acls,
    client: Client<'_>,
    operation: Operation,
    resource_type: Resource,
    name: &str,
) -> bool {
    is_super_user(config, client) || is_allowed_by(config, acls.authorize(client, operation, resource_type, name))
}

/// Whether a client may alter ACLs, and so could grant itself every other permission.
pub fn can_alter_acls(config: &Config, image: &Image, client: Client<'_>) -> bool {
    !is_authorization_enabled(config)
        || authorize(config, image.acls(), client, Operation::Alter, Resource::Cluster, CLUSTER)
}

/// Whether a client may decide what the name of a topic means in other users' SQL.
pub fn can_define_name(config: &Config, image: &Image, client: Client<'_>, topic: &str) -> bool {
    let is_allowed = |operation| {
        authorize(config, image.acls(), client, operation, Resource::Cluster, CLUSTER)
            || authorize(config, image.acls(), client, operation, Resource::Topic, topic)
    };
    !is_authorization_enabled(config) || [Operation::Create, Operation::Alter].into_iter().any(is_allowed)
}

/// Whether a missing topic is left to the pipeline of a view, instead of being created on first use.
pub fn is_reserved_for_view(config: &Config, image: &Image, topic: &str) -> bool {
    let owner = image.statement(topic).and_then(|view| view.creator.as_ref());
    image.is_missing_view_topic(topic)
        && owner.is_none_or(|owner| can_define_name(config, image, owner.client(), topic))
}

/// Whether a client may send SQL, which needs some permission on at least one topic. Each statement
/// is authorized separately when it is executed.
pub fn can_use_sql(config: &Config, image: &Image, client: Client<'_>) -> bool {
    let is_allowed = |operation| is_allowed_by(config, image.acls().authorize_any(client, operation, Resource::Topic));
    let topic_operations = [Operation::Read, Operation::Write, Operation::Create, Operation::Describe];
    can_alter_acls(config, image, client) || topic_operations.into_iter().any(is_allowed)
}

fn is_super_user(config: &Config, client: Client<'_>) -> bool {
    config.super_users.split(';').any(|user| user.trim() == client.principal)
}

fn is_allowed_by(config: &Config, decision: Decision) -> bool {
    match decision {
        Decision::Allowed => true,
        Decision::Denied => false,
        Decision::NoAclFound => config.allow_everyone_if_no_acl_found,
    }
}

/// Per-connection authorizer that caches each decision until the ACLs or the principal change.
#[derive(Debug, Default)]
pub struct CachingAuthorizer(RefCell<DecisionCache>);

#[derive(Debug, Default)]
struct DecisionCache {
    acls: Acls,
    principal: Str,
    decisions: HashMap<Resource, HashMap<Str, Decisions>>,
}

/// Cached decisions for one resource. Each mask has one bit per operation; a bit of `allowed` is
/// valid only if it is set in `evaluated`.
#[derive(Debug, Default, Clone, Copy)]
struct Decisions {
    evaluated: u32,
    allowed: u32,
}

impl CachingAuthorizer {
    pub fn authorize(
        &self,
        (config, image): (&Config, &Image),
        client: Client<'_>,
        operation: Operation,
        resource_type: Resource,
        name: &str,
    ) -> bool {
        let evaluate = |acls: &Acls| authorize(config, acls, client, operation, resource_type, name);
        self.cache(image, client, operation, resource_type, name, evaluate)
    }

    /// Whether the client may perform an operation on at least one resource of a type.
    pub fn authorize_any(
        &self,
        (config, image): (&Config, &Image),
        client: Client<'_>,
        operation: Operation,
        resource_type: Resource,
    ) -> bool {
        let evaluate = |acls: &Acls| {
            is_super_user(config, client) || is_allowed_by(config, acls.authorize_any(client, operation, resource_type))
        };
        // Cache the decision under the empty name, which no resource has.
        self.cache(image, client, operation, resource_type, "", evaluate)
    }

    fn cache(
        &self,
        image: &Image,
        client: Client<'_>,
        operation: Operation,
        resource_type: Resource,
        name: &str,
        evaluate: impl FnOnce(&Acls) -> bool,
    ) -> bool {
        let mut cache = self.0.borrow_mut();
        if !cache.acls.ptr_eq(image.acls()) || *cache.principal != *client.principal {
            let (acls, principal) = (image.acls().clone(), client.principal.into());
            *cache = DecisionCache { acls, principal, decisions: HashMap::new() };
        }
        let bit = 1 << operation as u32;
        let decisions_by_name = cache.decisions.entry(resource_type).or_default();
        if let Some(cached) = decisions_by_name.get(name).filter(|cached| cached.evaluated & bit != 0) {
            return cached.allowed & bit != 0;
        }
        let allowed = evaluate(image.acls());
        if decisions_by_name.len() >= CACHED_RESOURCES_MAX {
            decisions_by_name.clear();
        }
        // Copy the name, so that it does not pin the request frame.
        let decisions = match decisions_by_name.get_mut(name) {
            Some(cached) => cached,
            None => decisions_by_name.entry(Str::from(name.to_owned())).or_default(),
        };
        decisions.evaluated |= bit;
        decisions.allowed |= if allowed { bit } else { 0 };
        allowed
    }
}
