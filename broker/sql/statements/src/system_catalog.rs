//! Takes the snapshot behind `pg_catalog` and `information_schema`, of only what the client may see.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use leat_metadata::Topic;
use leat_metadata::acl::Operation;
use leat_metadata::record::TopicRole;
use leat_planner::compile::system::{Relation, SystemCatalog, is_system_name, lists_columns};
use leat_planner::compile::{ClientInfo, DIALECT_SETTING, Definition, Dialect, JOINED_SUFFIX};
use leat_planner::notice::{Code, Notice};
use leat_planner::sql::{Binding, Identifier, Statement, StatementKind};
use leat_sql_catalog::{source_names, view_topics};
use leat_sql_runtime::Catalog;
use leat_storage::GroupId;
use leat_values::value::Value;

use crate::infer::{self, Context};
use crate::{Event, ScriptError};

/// Each query samples the topics that are new to the cache or older than this there, and at least
/// [`SAMPLED_MIN`]: first those that it mentions, then the oldest.
const CACHE_AGE_MAX: Duration = Duration::from_secs(600);
const SAMPLED_MIN: usize = 16;
const CONCURRENT_SAMPLES: usize = 8;

/// How long a query waits for all its samples.
const SAMPLING_TIMEOUT: Duration = Duration::from_secs(5);

fn runs_once(statement: &Statement) -> bool {
    matches!(statement.without_explain().kind, StatementKind::Select(_) | StatementKind::InsertValues { .. })
}

fn is_postgres(cx: Context<'_>) -> bool {
    cx.settings.get(DIALECT_SETTING).and_then(|name| Dialect::from_name(name)) == Some(Dialect::Postgres)
}

/// Whether a statement reads a relation of the system catalog. Other dialects need its schema.
pub(super) fn is_read_by(cx: Context<'_>, statement: &Statement) -> bool {
    let is_system = |name: &Identifier| name.has_system_schema() || (is_postgres(cx) && is_system_name(name));
    runs_once(statement) && statement.kind.source_names().into_iter().any(is_system)
}

/// Whether a statement that did not compile may lack the snapshot for a function or a cast.
pub(super) fn may_be_missing(cx: Context<'_>, catalog: &Catalog, statement: &Statement) -> bool {
    catalog.definitions.system().is_none() && runs_once(statement) && is_postgres(cx)
}

pub(super) async fn add_to(
    cx: Context<'_>,
    catalog: &mut Arc<Catalog>,
    statement: &Statement,
) -> Result<(), ScriptError> {
    let image = cx.authorizer.server.image();
    let listed = listed_definitions(cx, catalog, statement);
    let declared: BTreeSet<String> = listed.iter().map(|it| it.name.to_lowercase()).collect();
    let (joins, definitions): (Vec<&Definition>, Vec<&Definition>) =
        listed.iter().map(|it| &**it).partition(|it| it.name.ends_with(JOINED_SUFFIX));
    let is_listed = |topic: &Topic| {
        !topic.is_internal()
            && topic.role == TopicRole::User
            && !declared.contains(&topic.name.to_lowercase())
            && !joins.iter().any(|it| *it.topic == *topic.name)
            && cx.authorizer.can_describe(&topic.name)
    };
    let mut topics: Vec<&Topic> = image.topics().map(Arc::as_ref).filter(|topic| is_listed(topic)).collect();
    let mut relations: Vec<Relation> = definitions.into_iter().map(|it| relation_of(cx, catalog, it)).collect();
    relations.extend(topics.iter().map(|topic| with_privileges(cx, Relation::topic(&topic.name), &topic.name)));
    let client = cx.out.client.clone().unwrap_or_else(|| {
        let user = cx.out.caller().client().principal.trim_start_matches("User:").to_owned();
        Arc::new(ClientInfo { user, database: "leat".to_owned(), ..ClientInfo::default() })
    });
    let mut system = SystemCatalog::new(client, cx.authorizer.restricted_principal().is_none(), relations, statement);
    // A statement with parameters is compiled again with their values.
    let is_only_described = !statement.parameters.types.is_empty() && statement.parameters.binding == Binding::Unbound;
    if lists_columns(statement) && !is_only_described {
        topics.retain(|topic| cx.authorizer.can_read(&topic.name));
        add_columns(cx, &mut system, &topics, statement).await?;
    }
    Arc::make_mut(catalog).definitions.set_system(system);
    Ok(())
}

/// The definitions that the client can name, each with the name that the client uses.
fn listed_definitions<'a>(cx: Context<'_>, catalog: &'a Catalog, statement: &Statement) -> Vec<Cow<'a, Definition>> {
    let aliases = &catalog.definitions.aliases;
    let inferred = BTreeSet::from_iter(catalog.inferred_streams().map(|entry| &entry.statement.name));
    let listed = |it: &'a Definition| {
        // Queries infer its topic again.
        if inferred.contains(&it.name) {
            return None;
        }
        if aliases.contains(it) {
            return Some(Cow::Owned(Definition { name: it.declared_name().to_owned(), ..it.clone() }));
        }
        let name = Identifier { text: it.name.clone(), quoted: false, schema: None, at: statement.at };
        let is_ignored =
            cx.authorizer.with_auth_context(|auth| catalog.shadow(auth, &name)).is_some_and(|it| !it.is_in_effect);
        (!is_ignored && aliases.resolve(&name).is_none()).then_some(Cow::Borrowed(it))
    };
    catalog.definitions.iter().filter_map(listed).collect()
}

fn with_privileges(cx: Context<'_>, mut relation: Relation, topic: &str) -> Relation {
    relation.can_select = cx.authorizer.can_read(topic);
    relation.can_insert =
        cx.authorizer.with_auth_context(|auth| auth.is_admin() || auth.require(Operation::Write, topic).is_ok());
    relation
}

fn relation_of(cx: Context<'_>, catalog: &Catalog, definition: &Definition) -> Relation {
    let mut relation = with_privileges(cx, Relation::of(definition), &definition.topic);
    if definition.view.is_some() {
        relation.can_select = view_topics(definition).into_iter().all(|topic| cx.authorizer.can_read(topic));
    }
    if definition.view.is_some() || definition.is_materialized_view {
        relation.can_insert = false;
        let statement = catalog.find(&definition.name).ok().map(|entry| &entry.statement);
        relation.statement = statement.map(|statement| leat_planner::sql::redact(&statement.text));
        if let Some(statement) = statement.filter(|_| definition.is_materialized_view) {
            let inputs = source_names(statement).into_iter().filter_map(|name| catalog.definitions.find(&name));
            relation.inputs = BTreeSet::from_iter(inputs.map(|it| it.name.clone())).into_iter().collect();
        }
    }
    relation
}

/// The words of a statement and its parameters. They decide only which samples are taken first.
fn words(statement: &Statement) -> BTreeSet<String> {
    let mut text = statement.text.clone();
    if let Binding::Values(values) = &statement.parameters.binding {
        for value in values.iter() {
            match value {
                Value::String(word) => text += &format!(" {word}"),
                Value::Int(oid) => text += &format!(" {oid}"),
                _ => {}
            }
        }
    }
    let words = text.split(|char: char| !char.is_ascii_alphanumeric() && !"._-".contains(char));
    words.map(|word| word.trim_start_matches("public.").to_owned()).collect()
}

fn is_offline(cx: Context<'_>, topic: &Topic) -> bool {
    let mut groups = (0..topic.partition_count()).map(|partition| GroupId { topic_id: topic.id, partition });
    groups.any(|group| cx.authorizer.server.leader_of(group).is_none())
}

/// A topic that cannot be sampled keeps the columns that it had, or has none.
async fn add_columns(
    cx: Context<'_>,
    system: &mut SystemCatalog,
    topics: &[&Topic],
    statement: &Statement,
) -> Result<(), ScriptError> {
    let (cache, principal) = (&cx.pipelines.inferred_columns, cx.out.caller().client().principal);
    let (words, mut queue) = (words(statement), Vec::new());
    for &topic in topics {
        let (time, columns) = cache.get(topic.id, principal).unzip();
        system.set_columns(&topic.name, columns.unwrap_or_default());
        let has_oid = system.get(&topic.name).is_some_and(|it| words.contains(&it.oid().to_string()));
        queue.push((has_oid || words.contains(&*topic.name), time, topic));
    }
    queue.sort_by_key(|(is_mentioned, time, _)| (!is_mentioned, *time));
    let due = queue.iter().filter(|it| it.0 || it.1.is_none_or(|time| time.elapsed() > CACHE_AGE_MAX)).count();
    queue.truncate(due.max(SAMPLED_MIN));
    let mut pending: BTreeSet<&str> = queue.iter().map(|it| &*it.2.name).collect();
    // The sample of an offline topic would wait for a leader.
    let online = queue.iter().map(|it| it.2).filter(|topic| !is_offline(cx, topic));
    let samples = stream::iter(online).map(|topic| async move { (topic, infer::definition_of(cx, &topic.name).await) });
    let mut samples =
        Box::pin(samples.buffer_unordered(CONCURRENT_SAMPLES).take_until(cx.out.throttle(SAMPLING_TIMEOUT)));
    while let Some((topic, definition)) = samples.next().await {
        let columns = match definition {
            Ok(definition) => definition.map(|it| Relation::of(&it).columns).unwrap_or_default(),
            Err(ScriptError::Failed(_)) => continue,
            Err(disconnected) => return Err(disconnected),
        };
        pending.remove(&*topic.name);
        cache.put(topic.id, principal, columns.clone());
        system.set_columns(&topic.name, columns);
    }
    if !pending.is_empty() {
        let notice = Notice::warning(
            Code::IncompleteResult,
            format!(
                "the catalog may lack columns of these topics, which are offline or could not be sampled within {} s: \
                 {}. Repeat the query, or declare them with CREATE STREAM.",
                SAMPLING_TIMEOUT.as_secs(),
                infer::list(pending.iter().map(|name| (*name).to_owned()))
            ),
        );
        cx.out.send(Event::Notice(notice)).await?;
    }
    Ok(())
}
