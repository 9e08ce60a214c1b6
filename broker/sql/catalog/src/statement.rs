//! Authorizes SQL statements.

use leat_metadata::acl::Operation::{Alter, Create, Delete, Describe, Read, Write};
use leat_metadata::{Image, Statement, is_internal};
use leat_plan::PhysicalPlan;
use leat_planner::compile::{Action, FunctionAction, UserFunction};
use leat_planner::sql::AssertTarget;

use super::topics::{AuxiliaryTopics, topics_to_delete};
use super::{AuthContext, Catalog, CatalogEntry, CatalogError, MissingPermission, query_topics, sources, view_topics};

/// Why a client may not execute a statement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Denial {
    MissingPermission(MissingPermission),
    /// The permission is needed only because a definition has the name of the topic.
    TopicName(MissingPermission),
    /// An error that granting a permission would not fix.
    Other(CatalogError),
}

impl From<MissingPermission> for Denial {
    fn from(missing: MissingPermission) -> Denial {
        Denial::MissingPermission(missing)
    }
}

impl From<CatalogError> for Denial {
    fn from(reason: CatalogError) -> Denial {
        Denial::Other(reason)
    }
}

/// Rejects a statement that would create, write or delete an internal topic. No permission allows
/// that, so this applies to administrators too.
pub fn protect_internal_topics(image: &Image, catalog: &Catalog, action: &Action) -> Result<(), CatalogError> {
    let changed_topics: Vec<&str> = match action {
        Action::Define { definition, already_exists: false, .. } if image.topic(&definition.topic).is_none() => {
            vec![&definition.topic]
        }
        Action::Create { plan, already_exists: false, .. } | Action::Insert { plan, .. } => vec![&plan.output().topic],
        Action::InsertValues { topic, .. } | Action::Advance { topic, .. } => vec![topic],
        Action::Drop { name, is_missing: false, delete_topic: true, .. } => {
            let ids = topics_to_delete(image, catalog, catalog.find(name)?);
            ids.into_iter().filter_map(|id| Some(&*image.topic_by_id(id)?.name)).collect()
        }
        _ => Vec::new(),
    };
    match changed_topics.into_iter().find(|topic| is_internal(topic)) {
        Some(topic) => Err(CatalogError::InternalTopic { topic: topic.to_owned() }),
        None => Ok(()),
    }
}

/// Checks that a client may execute a statement. `catalog` is the client's view of the catalog.
pub fn authorize_statement(auth: AuthContext<'_>, catalog: &Catalog, action: &Action) -> Result<(), Denial> {
    let authorize_entry_change = |entry: &CatalogEntry| Ok(authorize_change(auth, Some(catalog), &entry.statement)?);
    let authorize_pipeline_change = |name: &str| authorize_entry_change(catalog.pipeline_or_view(name)?);
    super::names::authorize_name(auth, catalog, action)?;
    match action {
        Action::Define { definition, already_exists: false, .. } => {
            auth.require_connector(definition)?;
            if definition.connector.is_some() && auth.image.topic(&definition.topic).is_none() {
                authorize_create(auth, &format!("{}-rejected", definition.topic))?;
            }
            match auth.image.topic(&definition.topic) {
                Some(_) => Ok(auth.require(Describe, &definition.topic)?),
                None => Ok(authorize_create(auth, &definition.topic)?),
            }
        }
        Action::Create { plan, definition, upstream_join, already_exists: false, .. } => {
            if catalog.definitions.get(&definition.name).is_some_and(|old| definition.recreates_topic_of(old)) {
                auth.require(Delete, &definition.topic)?;
                authorize_create(auth, &definition.topic)?;
            }
            let mut plans = upstream_join.iter().map(|join| &join.0).chain([plan]);
            plans.try_for_each(|each_plan| {
                let replaced = auth.image.statement(&each_plan.output().name).map(|statement| &**statement);
                authorize_pipeline(auth, each_plan, &plan.output().topic, replaced)
            })
        }
        Action::Insert { plan, .. } => authorize_pipeline(auth, plan, &plan.output().topic, None),
        Action::InsertValues { topic, .. } | Action::Advance { topic, .. } => Ok(auth.require(Write, topic)?),
        Action::DefineView { definition, already_exists: false, .. } => {
            Ok(view_topics(definition).into_iter().try_for_each(|topic| auth.require(Read, topic))?)
        }
        Action::Query(_) | Action::Pull(_) | Action::Print(_) | Action::AssertRow(_) => {
            Ok(query_topics(action).into_iter().try_for_each(|topic| auth.require(Read, topic))?)
        }
        Action::Assert(assert) if assert.kind == AssertTarget::Topic => Ok(auth.require(Describe, &assert.name)?),
        // Types are shared by all clients.
        Action::DefineType { already_exists: false, .. } | Action::DropType { is_missing: false, .. } => {
            Ok(auth.require_cluster(Alter)?)
        }
        Action::Function(FunctionAction::Create { function, .. }) => {
            authorize_function_change(auth, catalog, function)?;
            Ok(authorize_create(auth, &function.name().to_lowercase())?)
        }
        Action::Function(FunctionAction::Drop(function)) => authorize_function_change(auth, catalog, function),
        Action::Connector(statement) => super::connectors::authorize(auth, catalog, statement),
        Action::Pause(Some(name)) | Action::Resume(Some(name)) if catalog.has_connector(name) => {
            authorize_entry_change(catalog.find(name)?)
        }
        Action::Pause(Some(name))
        | Action::Resume(Some(name))
        | Action::AcceptLoss(name)
        | Action::Terminate(Some(name))
        | Action::Upgrade(name)
        | Action::Savepoint { pipeline: name, .. } => authorize_pipeline_change(name),
        Action::Pause(None) | Action::Resume(None) => catalog.pipelines().try_for_each(authorize_entry_change),
        Action::Terminate(None) => catalog.pipelines_and_views().try_for_each(authorize_entry_change),
        Action::Drop { name, is_missing: false, delete_topic, .. } => {
            // A client can know the results of a pipeline that is hidden from it.
            if let Some(definition) = catalog.definitions.get(name)
                && catalog.find(name).is_err()
                && catalog.is_hidden(name)
            {
                auth.require(Alter, &definition.topic)?;
                return Err(CatalogError::HiddenSources { name: name.clone() }.into());
            }
            let entry = catalog.find(name)?;
            authorize_entry_change(entry)?;
            let topics = if *delete_topic { topics_to_delete(auth.image, catalog, entry) } else { Vec::new() };
            let existing_topics = topics.into_iter().filter_map(|id| auth.image.topic_by_id(id));
            Ok(existing_topics.into_iter().try_for_each(|topic| auth.require(Delete, &topic.name))?)
        }
        Action::DropSavepoint { name, .. } => match auth.image.savepoint(name) {
            Some(savepoint) if authorize_change(auth, None, &savepoint.pipeline).is_err() => {
                Err(CatalogError::UnknownSavepoint { name: name.to_string() }.into())
            }
            _ => Ok(()),
        },
        Action::Define { .. }
        | Action::DefineView { .. }
        | Action::Create { .. }
        | Action::DefineType { .. }
        | Action::IgnoreIndex
        | Action::DropType { .. } => Ok(()),
        // The remaining statements show only the client's view of the catalog.
        Action::Drop { .. }
        | Action::Row { .. }
        | Action::Set { .. }
        | Action::Assert(_)
        | Action::Show(_)
        | Action::ShowCreate(_)
        | Action::Refresh(_)
        | Action::DescribeAll(_)
        | Action::Function(FunctionAction::ShowCreate(_) | FunctionAction::Skip(_))
        | Action::DescribeFunction(_)
        | Action::Describe { .. }
        | Action::Explain(_)
        | Action::ExplainName(_) => Ok(()),
    }
}

/// Checks that the client may change a statement: the client is its creator, or has ALTER on its
/// topic (on the cluster, if the topic is unknown).
pub fn authorize_change(
    auth: AuthContext<'_>,
    catalog: Option<&Catalog>,
    statement: &Statement,
) -> Result<(), MissingPermission> {
    if auth.is_creator_of(statement) {
        return Ok(());
    }
    let topic = match &statement.topics {
        Some(topics) => auth.image.topic_by_id(topics.output).map(|topic| &*topic.name),
        None => catalog
            .and_then(|catalog| catalog.definitions.get(&statement.name))
            .map(|definition| definition.topic.as_str()),
    };
    topic.map_or_else(|| auth.require_cluster(Alter), |topic| auth.require(Alter, topic))
}

/// Other users call a function, so only its owner and administrators may change it.
fn authorize_function_change(auth: AuthContext<'_>, catalog: &Catalog, function: &UserFunction) -> Result<(), Denial> {
    catalog.function_statement(function).map_or(Ok(()), |statement| Ok(authorize_change(auth, None, statement)?))
}

/// Checks that the client may run a pipeline.
fn authorize_pipeline(
    auth: AuthContext<'_>,
    plan: &PhysicalPlan,
    side_output_prefix: &str,
    replaced: Option<&Statement>,
) -> Result<(), Denial> {
    sources(plan.sources()).try_for_each(|topic| auth.require(Read, topic))?;
    let AuxiliaryTopics { partials, late, rejected } =
        AuxiliaryTopics::for_plan(auth.image, plan, side_output_prefix, replaced);
    // In earlier releases a copy had no intermediate topic. It holds only what the output gets.
    let partials = partials.filter(|_| plan.graph().is_none_or(|graph| !graph.is_table_copy()));
    for topic in [Some(plan.output().topic.clone()), partials, late, Some(rejected)].iter().flatten() {
        auth.require(Write, topic)?;
        if auth.image.topic(topic).is_none() {
            authorize_create(auth, topic)?;
        }
    }
    Ok(())
}

fn authorize_create(auth: AuthContext<'_>, topic: &str) -> Result<(), MissingPermission> {
    auth.require_cluster(Create).or_else(|_| auth.require(Create, topic))
}
