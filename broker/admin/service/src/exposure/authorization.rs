//! What the authorizer lets through, and the principals and ACLs that can never match.

use leat_authorizer::is_authorization_enabled;
use leat_config::Config;
use leat_metadata::Image;
use leat_metadata::acl::{Acl, Network, Permission};

use super::ports::{any_authenticates, authenticates};
use super::{Exposure, Kind};

pub(super) const AUTHORIZER: &str = "authorizer.class.name";
const ENABLE_AUTHORIZER: &str =
    "set authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer and super.users";
const ANONYMOUS: &str = "User:ANONYMOUS";

pub(super) fn assess_config(config: &Config) -> Vec<Exposure> {
    let mut exposures: Vec<Exposure> = super_users(config).filter_map(ignored_super_user).collect();
    if !is_authorization_enabled(config) {
        if any_authenticates(config) {
            let problem = "there is no authorizer, so every user has full access";
            exposures.push(Kind::NoAuthorizer.at(AUTHORIZER, problem, ENABLE_AUTHORIZER));
        }
        return exposures;
    }
    if config.allow_everyone_if_no_acl_found {
        exposures.push(Kind::AllowEveryone.at(
            "allow.everyone.if.no.acl.found",
            "every client has full access to each resource without an ACL, including the cluster and its ACLs",
            "grant permissions with `leat acl add`, and remove allow.everyone.if.no.acl.found",
        ));
    }
    if super_users(config).any(|user| user == ANONYMOUS) {
        exposures.push(Kind::AnonymousAccess.at(
            "super.users",
            "User:ANONYMOUS is a super user, so clients that do not authenticate bypass all ACLs",
            "remove it from super.users once all clients authenticate",
        ));
    }
    exposures
}

fn super_users(config: &Config) -> impl Iterator<Item = &str> {
    config.super_users.split(';').map(str::trim).filter(|user| !user.is_empty())
}

/// Reports an entry of `super.users` that no client can have as its principal.
fn ignored_super_user(entry: &str) -> Option<Exposure> {
    let remedy = match entry.strip_prefix("User:") {
        None | Some("") => "write User:NAME",
        Some("*") => "name each user: super.users has no wildcard",
        // A comma alone is valid: the subject of a certificate contains it.
        Some(name) if name.split([',', ' ']).skip(1).any(|part| part.starts_with("User:")) => {
            "separate the users with semicolons"
        }
        Some(name) if name.starts_with(' ') => "remove the space after the colon",
        Some(_) => return None,
    };
    Some(Kind::IgnoredPrincipal.at("super.users", format!("`{entry}` in super.users matches no client"), remedy))
}

pub(super) fn assess_metadata(config: &Config, image: &Image) -> Vec<Exposure> {
    let mut exposures = Vec::new();
    // Users and ACLs outlive the settings that enforce them, as after a start without `--secure`.
    if image.has_users() && !any_authenticates(config) {
        exposures.push(Kind::NoAuthentication.at(
            "listeners",
            "the cluster has users, but no listener of this broker authenticates its clients",
            "use a SASL_SSL listener; a broker that was set up with --secure needs that flag at every start",
        ));
    }
    let has_acl = |matches: fn(&Acl) -> bool| image.acls().iter().any(|acl| matches(acl));
    if !is_authorization_enabled(config) {
        // With authentication, the configuration alone shows that the authorizer is missing.
        if has_acl(|_| true) && !any_authenticates(config) {
            let problem = "the cluster has ACLs, but this broker does not enforce them";
            exposures.push(Kind::NoAuthorizer.at(AUTHORIZER, problem, ENABLE_AUTHORIZER));
        }
        return exposures;
    }
    if has_acl(allows_anonymous) && !config.listeners.iter().all(|listener| authenticates(config, listener)) {
        exposures.push(Kind::AnonymousAccess.at(
            "listeners",
            "ACLs for User:ANONYMOUS or User:* grant access to clients that do not authenticate",
            "remove the listeners that accept such clients, or those ACLs (`leat acl list`)",
        ));
    }
    if image.statements().any(|statement| statement.topics.is_some() && statement.creator.is_none()) {
        exposures.push(Kind::UnrestrictedPipeline.at(
            AUTHORIZER,
            "pipelines that were created without an authorizer have no owner, so no ACL restricts them",
            "give each an owner with CREATE OR REPLACE",
        ));
    }
    if has_acl(matches_no_client) {
        exposures.push(Kind::IgnoredAcl.at(
            AUTHORIZER,
            "ACLs with a host name, or with a principal other than User:NAME, match no client",
            "replace them (`leat acl list`); a host must be an IP address or a CIDR range",
        ));
    }
    exposures
}

fn allows_anonymous(acl: &Acl) -> bool {
    acl.permission == Permission::Allow && [ANONYMOUS, "User:*"].contains(&&*acl.principal)
}

fn matches_no_client(acl: &Acl) -> bool {
    !acl.principal.starts_with("User:") || &*acl.host != "*" && Network::parse(&acl.host).is_none()
}
