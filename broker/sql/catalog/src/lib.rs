//! The catalog of stored SQL statements, and their authorization. A client with ALTER on the
//! cluster is allowed everything, since it could grant itself every permission.
//!
//! A pipeline runs with its creator's permissions: it runs as long as the creator has READ on its
//! inputs and WRITE on its outputs.

#![forbid(unsafe_code)]

mod catalog;
mod connectors;
mod error;
mod lineage;
pub mod names;
pub mod shadows;
mod stages;
mod statement;
mod stored;
pub mod topics;

use std::fmt;

use leat_config::Config;
use leat_metadata::acl::Operation::{Describe, Read, Write};
use leat_metadata::acl::{CLUSTER, Client, Operation, Permission, Resource};
use leat_metadata::{Image, Statement};
use leat_plan::Source;
use leat_planner::compile::{Action, Definition, FunctionAction, JOINED_SUFFIX};

pub use self::catalog::{Catalog, CatalogEntry, INFERRED_SETTING, ORPHANED_SETTING, source_names};
pub use self::error::CatalogError;
pub use self::lineage::{Lineage, cycles, feeds};
pub use self::stages::StageTasks;
pub use self::statement::{Denial, authorize_change, authorize_statement, protect_internal_topics};
pub use self::stored::{
    FUNCTION_NAME_PREFIX, TYPE_PREFIX, function_statement_name, migration, recompile, redact_statements,
    type_statement_name, types_of,
};
use leat_authorizer::{authorize, can_alter_acls};

/// A client, with the broker configuration and the metadata image against which it is authorized.
#[derive(Debug, Clone, Copy)]
pub struct AuthContext<'a> {
    pub config: &'a Config,
    pub image: &'a Image,
    pub client: Client<'a>,
}

/// A permission that a client is missing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MissingPermission {
    /// The client's principal, as `User:NAME`.
    pub principal: String,
    pub operation: Operation,
    pub resource: Resource,
    pub name: String,
}

impl AuthContext<'_> {
    pub fn is_admin(self) -> bool {
        can_alter_acls(self.config, self.image, self.client)
    }

    /// Whether the client may know that a topic exists.
    pub fn can_describe(self, topic: &str) -> bool {
        self.require(Describe, topic).is_ok()
    }

    /// Whether the client created a statement.
    pub fn is_creator_of(self, statement: &Statement) -> bool {
        statement.creator.as_ref().is_some_and(|creator| creator.principal == self.client.principal)
    }

    /// Checks a permission on a topic.
    pub fn require(self, operation: Operation, topic: &str) -> Result<(), MissingPermission> {
        self.require_on(operation, Resource::Topic, topic)
    }

    /// Checks a permission on the cluster.
    pub fn require_cluster(self, operation: Operation) -> Result<(), MissingPermission> {
        self.require_on(operation, Resource::Cluster, CLUSTER)
    }

    fn require_on(self, operation: Operation, resource: Resource, name: &str) -> Result<(), MissingPermission> {
        match authorize(self.config, self.image.acls(), self.client, operation, resource, name) {
            true => Ok(()),
            false => {
                let (principal, name) = (self.client.principal.to_owned(), name.to_owned());
                Err(MissingPermission { principal, operation, resource, name })
            }
        }
    }
}

impl fmt::Display for MissingPermission {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let user = self.principal.strip_prefix("User:").unwrap_or(&self.principal);
        let operation = self.operation.name().to_lowercase();
        let (what, option) = match self.resource {
            Resource::Cluster => ("the cluster".to_owned(), "--cluster".to_owned()),
            _ => (format!("topic {}", self.name), format!("--topic {}", self.name)),
        };
        write!(
            f,
            "{user} is not authorized to {operation} {what}; `leat acl add '{user}' --allow {operation} {option}` allows it, unless an ACL denies it"
        )
    }
}

/// The missing permission that prevents a pipeline from running, if any.
pub fn missing_permission(config: &Config, image: &Image, entry: &CatalogEntry) -> Option<MissingPermission> {
    let pipeline: &Statement = &entry.statement;
    let (topics, creator) = (pipeline.topics.as_ref()?, pipeline.creator.as_ref()?);
    let auth = AuthContext { config, image, client: creator.client() };
    if auth.is_admin() {
        return None;
    }
    // The intermediate topic between a join and the aggregation that reads it belongs to the
    // pipeline, and needs no permission.
    let join_topics = image
        .statement(&format!("{}{JOINED_SUFFIX}", pipeline.name))
        .and_then(|join_topics| join_topics.topics.as_ref());
    let inputs = topics
        .inputs()
        .filter(|id| join_topics.is_none_or(|join_topics| join_topics.output != *id))
        .map(|id| (Read, id));
    // Nor does that of a table's copy, which had none in earlier releases.
    let graph = entry.plan.as_ref().and_then(|plan| plan.graph());
    let partials = topics.partials.filter(|_| graph.is_some_and(|graph| graph.is_table_copy()));
    let required_permissions = inputs.chain(topics.outputs().filter(|id| Some(*id) != partials).map(|id| (Write, id)));
    required_permissions
        .into_iter()
        .find_map(|(operation, id)| auth.require(operation, &image.topic_by_id(id)?.name).err())
}

/// The topics that a plan reads, except the intermediate topic of a join.
pub fn sources<'a>(sources: impl Iterator<Item = &'a Source>) -> impl Iterator<Item = &'a str> {
    sources.filter(|source| !source.upstream_watermark).map(|source| source.topic.as_str())
}

/// The topics that the readers of a view read.
pub fn view_topics(view: &Definition) -> Vec<&str> {
    let inputs = view.view.iter().flat_map(|view| view.inputs());
    inputs.filter(|input| input.view.is_none()).map(|input| input.topic.as_str()).collect()
}

/// Whether someone who may not read the sources of a view may read the topic with its name.
pub fn is_view_exposed(auth: AuthContext<'_>, view: &Definition) -> bool {
    let sources = view_topics(view);
    let is_exposed_to = |client: Client<'_>| {
        let can_read = |topic: &str| authorize(auth.config, auth.image.acls(), client, Read, Resource::Topic, topic);
        can_read(&view.name) && !sources.iter().all(|source| can_read(source))
    };
    // The wildcard stands for the users whom no ACL names.
    is_exposed_to(Client { principal: "User:*", ..auth.client })
        || auth.image.acls().iter().filter(|acl| acl.permission == Permission::Allow).any(|acl| {
            let host = acl.host.split('/').next().and_then(|host| host.parse().ok()).unwrap_or(auth.client.host);
            is_exposed_to(Client { principal: &acl.principal, host })
        })
}

/// The topics that a query reads.
pub fn query_topics(action: &Action) -> Vec<&str> {
    match action {
        Action::Query(query) => query.graph.sources().map(|source| source.topic.as_str()).collect(),
        // A view needs permissions on its sources even if its rows come from its topic.
        Action::Pull(pull) if !pull.table.is_pipeline_stats_table() => {
            [pull.table.topic.as_str()].into_iter().chain(view_topics(&pull.table)).collect()
        }
        Action::Print(print) => vec![&print.topic],
        Action::AssertRow(assertion) => query_topics(&assertion.query),
        _ => Vec::new(),
    }
}

/// The operation name and the identifiers to write to the audit log for a statement. Literal values
/// are never included. `None` if the statement neither reads records nor changes anything.
pub fn audit_entry(action: &Action) -> Option<(&'static str, Vec<&str>)> {
    fn name_or_all(name: &Option<String>) -> Vec<&str> {
        vec![name.as_deref().unwrap_or("ALL")]
    }
    Some(match action {
        Action::Define { definition, already_exists: false, .. } => {
            let connection = definition.connector.as_ref().and_then(|it| it.connection.as_deref());
            let topic = definition.sink_input().map_or(&definition.topic, |input| &input.source.topic);
            ("CREATE", [definition.name.as_str(), topic].into_iter().chain(connection).collect())
        }
        Action::DefineView { definition, already_exists: false, .. } => {
            ("CREATE VIEW", [definition.name.as_str()].into_iter().chain(view_topics(definition)).collect())
        }
        Action::Create { definition, plan, already_exists: false, .. } => {
            let inputs = action.sources().into_iter();
            let names = [definition.name.as_str(), &plan.output().topic].into_iter();
            ("CREATE AS SELECT", names.chain(sources(inputs)).collect())
        }
        Action::Insert { plan, into, .. } => {
            ("INSERT SELECT", [into.as_str()].into_iter().chain(sources(plan.sources())).collect())
        }
        Action::InsertValues { topic, .. } => ("INSERT VALUES", vec![topic]),
        Action::Query(_) | Action::Pull(_) => ("SELECT", query_topics(action)),
        Action::Print(_) => ("PRINT", query_topics(action)),
        Action::AssertRow(_) => ("ASSERT VALUES", query_topics(action)),
        Action::DefineType { name, already_exists: false, .. } => ("CREATE TYPE", vec![name]),
        Action::DropType { name, is_missing: false } => ("DROP TYPE", vec![name]),
        Action::Function(FunctionAction::Create { function, .. }) => ("CREATE FUNCTION", vec![function.name()]),
        Action::Function(FunctionAction::Drop(function)) => ("DROP FUNCTION", vec![function.name()]),
        Action::Connector(statement) => connectors::audit_entry(statement)?,
        Action::Pause(name) => ("PAUSE", name_or_all(name)),
        Action::Resume(name) => ("RESUME", name_or_all(name)),
        Action::AcceptLoss(name) => ("RESUME FORCE", vec![name]),
        Action::Upgrade(name) => ("UPGRADE", vec![name]),
        Action::Terminate(name) => ("TERMINATE", name_or_all(name)),
        Action::Drop { name, is_missing: false, delete_topic: false, .. } => ("DROP", vec![name]),
        Action::Drop { name, is_missing: false, .. } => ("DROP DELETE TOPIC", vec![name]),
        Action::Advance { stream, topic, .. } => ("ADVANCE", vec![stream, topic]),
        Action::Savepoint { pipeline, name } => ("SAVEPOINT", vec![pipeline, name]),
        Action::DropSavepoint { name, .. } => ("DROP SAVEPOINT", vec![name]),
        _ => return None,
    })
}
