//! Parsing and display of ACLs.

use std::collections::BTreeMap;

use leat_client::{Acl, AclOperation, AclPattern, AclPermission, AclResource};
use serde_json::{Value, json};

use crate::terminal::error::Result;
use crate::terminal::output::Out;
use crate::terminal::table::{Cell, Table, TableOptions};

/// The fixed name of the cluster resource.
const CLUSTER_ACL_RESOURCE_NAME: &str = "kafka-cluster";

/// The resources that ACLs apply to.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Resources")]
pub(super) struct Resources {
    /// A topic. A trailing * matches all names with that prefix. Can be repeated
    #[arg(long, value_name = "NAME")]
    topic: Vec<String>,

    /// A consumer group; a trailing * matches a prefix. Can be repeated
    #[arg(long, value_name = "NAME")]
    group: Vec<String>,

    /// A transactional id; a trailing * matches a prefix. Can be repeated
    #[arg(long, value_name = "NAME")]
    transactional_id: Vec<String>,

    /// The cluster resource: broker configs, cluster administration and topic creation
    #[arg(long)]
    cluster: bool,
}

/// The resource pattern of an ACL.
#[derive(Debug, Clone)]
pub(super) struct ResourcePattern {
    pub(super) resource_type: AclResource,
    pub(super) name: String,
    pub(super) pattern_type: AclPattern,
}

impl Resources {
    pub(super) fn patterns(&self) -> Vec<ResourcePattern> {
        let names_by_type = [
            (AclResource::Topic, &self.topic),
            (AclResource::Group, &self.group),
            (AclResource::TransactionalId, &self.transactional_id),
        ];
        let resources = names_by_type
            .into_iter()
            .flat_map(|(resource_type, names)| names.iter().map(move |name| (resource_type, name)));
        let mut patterns: Vec<ResourcePattern> = resources
            .map(|(resource_type, name)| match name.strip_suffix('*') {
                Some(prefix) if !prefix.is_empty() => {
                    ResourcePattern { resource_type, name: prefix.to_owned(), pattern_type: AclPattern::Prefixed }
                }
                _ => ResourcePattern { resource_type, name: name.clone(), pattern_type: AclPattern::Literal },
            })
            .collect();
        if self.cluster {
            let (resource_type, pattern_type) = (AclResource::Cluster, AclPattern::Literal);
            patterns.push(ResourcePattern { resource_type, name: CLUSTER_ACL_RESOURCE_NAME.to_owned(), pattern_type });
        }
        patterns
    }
}

/// Turns `ann` into `User:ann`: every authenticated principal is a user.
pub(super) fn principal(name: &str) -> String {
    if name.starts_with("User:") { name.to_owned() } else { format!("User:{name}") }
}

/// Parses an operation: `read`, `describe-configs`.
pub(super) fn operation(text: &str) -> Result<AclOperation, String> {
    let normalized = text.trim().replace(['-', '_'], "");
    let known = AclOperation::KNOWN;
    let matching = known.iter().find(|operation| format!("{operation:?}").eq_ignore_ascii_case(&normalized));
    matching.copied().ok_or_else(|| {
        let all: Vec<_> = known.iter().map(|operation| kebab_case(format!("{operation:?}"))).collect();
        format!("unknown operation `{text}`; expected one of {}", all.join(", "))
    })
}

/// Converts `DescribeConfigs` to `describe-configs`.
fn kebab_case(name: String) -> String {
    let mut converted = String::new();
    for char in name.chars() {
        if char.is_ascii_uppercase() && !converted.is_empty() {
            converted.push('-');
        }
        converted.push(char.to_ascii_lowercase());
    }
    converted
}

fn name(acl: &Acl) -> String {
    match acl.pattern {
        AclPattern::Prefixed => format!("{}*", acl.name),
        _ => acl.name.to_string(),
    }
}

fn effect(acl: &Acl) -> &'static str {
    if acl.permission == AclPermission::Allow { "allow" } else { "deny" }
}

pub(super) fn to_json(acl: &Acl) -> Value {
    json!({
        "principal": &*acl.principal,
        "effect": effect(acl),
        "operation": kebab_case(format!("{:?}", acl.operation)),
        "resource": kebab_case(format!("{:?}", acl.resource)),
        "name": &*acl.name,
        "prefixed": acl.pattern == AclPattern::Prefixed,
        "host": &*acl.host,
    })
}

/// Writes ACLs as one JSON object each, or as a table that merges ACLs differing only in their
/// operation.
pub(super) fn write(out: &mut Out, acls: &[Acl], as_json: bool, table_options: TableOptions) -> Result<()> {
    if as_json {
        return acls.iter().try_for_each(|acl| out.json(&to_json(acl)));
    }
    let mut rows: BTreeMap<[String; 5], Vec<String>> = BTreeMap::new();
    for acl in acls {
        let user = acl.principal.strip_prefix("User:").unwrap_or(&acl.principal).to_owned();
        let row =
            [user, kebab_case(format!("{:?}", acl.resource)), name(acl), effect(acl).to_owned(), acl.host.to_string()];
        rows.entry(row).or_default().push(kebab_case(format!("{:?}", acl.operation)));
    }
    let mut table = Table::list(&["user", "effect", "operations", "resource", "name", "host"]).optional(&["host"]);
    for ([user, resource, name, effect, host], operations) in rows {
        table.add_row([user, effect, operations.join(", "), resource, name, host].map(Cell::new));
    }
    out.table(table, table_options)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn operations_are_written_as_they_are_shown() {
        for known in AclOperation::KNOWN {
            assert_eq!(operation(&kebab_case(format!("{known:?}"))), Ok(*known));
        }
        assert_eq!(operation("DescribeConfigs"), Ok(AclOperation::DescribeConfigs));
        assert!(operation("raed").unwrap_err().contains("read, write"));
    }

    #[test]
    fn a_trailing_star_is_a_prefix_pattern() {
        let resources = Resources {
            topic: vec!["a".to_owned(), "b-*".to_owned(), "*".to_owned()],
            group: Vec::new(),
            transactional_id: Vec::new(),
            cluster: true,
        };
        let patterns: Vec<_> = resources.patterns().into_iter().map(|one| (one.name, one.pattern_type)).collect();
        let (literal, prefixed) = (AclPattern::Literal, AclPattern::Prefixed);
        let expected = [("a", literal), ("b-", prefixed), ("*", literal), (CLUSTER_ACL_RESOURCE_NAME, literal)];
        assert_eq!(patterns, expected.map(|(name, pattern)| (name.to_owned(), pattern)));
    }
}
