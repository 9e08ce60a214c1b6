//! The permissions of connections and connectors.
//!
//! Kafka's ACLs have no resource type for a connection, so it is the topic `connection:NAME`, a name
//! that no topic can have. A source needs READ on it, and a sink WRITE.

use leat_metadata::acl::Operation::{All, Alter, Read, Write};
use leat_metadata::acl::{Network, Operation, Pattern, Permission, Resource};
use leat_planner::compile::Definition;
use leat_planner::sql::ConnectorStatement;

use super::{AuthContext, Catalog, Denial, MissingPermission, authorize_change};

const PREFIX: &str = "connection:";

impl AuthContext<'_> {
    /// Checks a permission on a connection. An ACL for all topics does not grant it, since a connection
    /// gives access to data outside the cluster.
    pub fn require_connection(self, operation: Operation, connection: &str) -> Result<(), MissingPermission> {
        if self.is_admin() {
            return Ok(());
        }
        let name = format!("{PREFIX}{connection}");
        self.require(operation, &name)?;
        let is_granted = self.image.acls().iter().filter(|acl| acl.name.starts_with(PREFIX)).any(|acl| {
            (acl.resource, acl.permission) == (Resource::Topic, Permission::Allow)
                && (*acl.name == *name || (acl.pattern == Pattern::Prefixed && name.starts_with(&*acl.name)))
                && [self.client.principal, "User:*"].contains(&&*acl.principal)
                && [operation, All].contains(&acl.operation)
                && (&*acl.host == "*" || Network::parse(&acl.host).is_some_and(|it| it.contains(self.client.host)))
        });
        let principal = self.client.principal.to_owned();
        if is_granted {
            Ok(())
        } else {
            Err(MissingPermission { principal, operation, resource: Resource::Topic, name })
        }
    }

    /// Checks the permissions with which the connector of a table runs.
    pub fn require_connector(self, table: &Definition) -> Result<(), MissingPermission> {
        let Some(connector) = table.connector.as_ref().filter(|_| !self.is_admin()) else { return Ok(()) };
        let (on_connection, on_topic) = if connector.kind.is_source() { (Read, Write) } else { (Write, Read) };
        match &connector.connection {
            Some(connection) => self.require_connection(on_connection, connection)?,
            None => self.require_cluster(Alter)?,
        }
        self.require(on_topic, table.sink_input().map_or(&table.topic, |input| &input.source.topic))?;
        self.require(Write, &format!("{}-rejected", table.topic))
    }
}

pub(crate) fn authorize(
    auth: AuthContext<'_>,
    catalog: &Catalog,
    statement: &ConnectorStatement,
) -> Result<(), Denial> {
    use ConnectorStatement as Is;
    match statement {
        Is::CreateConnection { .. } | Is::AlterConnection { .. } | Is::DropConnection { .. } | Is::ForceDrop(_) => {
            auth.require_cluster(Alter)?;
        }
        Is::AlterTable { name, .. } => {
            let entry = catalog.find(&name.text)?;
            authorize_change(auth, Some(catalog), &entry.statement)?;
            entry.definition().into_iter().try_for_each(|table| auth.require_connector(table))?;
        }
        Is::Pause(name) | Is::Resume { name, .. } => {
            authorize_change(auth, Some(catalog), &catalog.find(&name.text)?.statement)?;
        }
        // These show only what the client may use.
        Is::ShowConnections | Is::ShowCreateConnection(_) | Is::DescribeConnection(_) | Is::ShowConnectors => {}
    }
    Ok(())
}

pub(crate) fn audit_entry(statement: &ConnectorStatement) -> Option<(&'static str, Vec<&str>)> {
    use ConnectorStatement as Is;
    match statement {
        Is::Resume { name, resync: true } => Some(("RESUME RESYNC", vec![&name.text])),
        Is::CreateConnection { name, .. }
        | Is::AlterConnection { name, .. }
        | Is::DropConnection { name, .. }
        | Is::AlterTable { name, .. }
        | Is::Pause(name)
        | Is::Resume { name, .. }
        | Is::ForceDrop(name) => Some((statement.tag(), vec![&name.text])),
        Is::ShowConnections | Is::ShowCreateConnection(_) | Is::DescribeConnection(_) | Is::ShowConnectors => None,
    }
}
