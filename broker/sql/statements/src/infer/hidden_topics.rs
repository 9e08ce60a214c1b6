//! Reports a definition that has the name of a topic which it does not read. Whoever writes that
//! name may mean the topic.

use leat_planner::compile::{Action, Definition};
use leat_planner::notice::{Code, Notice};
use leat_planner::sql::Statement;
use leat_sql_runtime::Catalog;

use super::Context;
use crate::define::kind_name;
use crate::{Event, ScriptError};

/// Sends a notice for each such definition that a statement creates or names.
pub(crate) async fn report(
    cx: Context<'_>,
    catalog: &Catalog,
    statement: &Statement,
    action: &Action,
) -> Result<(), ScriptError> {
    let names = statement.kind.source_names().into_iter();
    let mut definitions: Vec<(&str, &Definition)> =
        names.filter_map(|name| Some((name.text.as_str(), catalog.definitions.find(name)?))).collect();
    // `CREATE VIEW` has its own notice about a topic of its name.
    if let Action::Define { definition, already_exists: false, .. }
    | Action::Create { definition, already_exists: false, .. } = action
    {
        definitions.push((&definition.name, definition));
    }
    let mut notices: Vec<Notice> =
        definitions.into_iter().filter_map(|(name, definition)| notice(cx, catalog, name, definition)).collect();
    notices.sort_unstable();
    notices.dedup();
    for notice in notices {
        cx.out.send(Event::Notice(notice)).await?;
    }
    Ok(())
}

/// `name` is the name of the definition as the statement writes it.
fn notice(cx: Context<'_>, catalog: &Catalog, name: &str, definition: &Definition) -> Option<Notice> {
    let image = cx.server().image();
    // A search of all topics, ignoring case, would slow down every lookup by key.
    let spellings = [name, &definition.name, &name.to_lowercase(), &name.to_uppercase()];
    let topic = spellings.into_iter().find_map(|spelling| image.topic(spelling))?;
    let reads_its_topic = definition.view.is_none() || catalog.definitions.is_orphaned(&definition.name);
    let is_written_by_pipeline = || {
        let mut pipelines = image.statements().filter_map(|statement| statement.topics.as_ref());
        pipelines.any(|it| [Some(it.output), it.partials, it.late, it.rejected].contains(&Some(topic.id)))
    };
    let topic = &*topic.name;
    if (reads_its_topic && definition.topic == topic) || !cx.authorizer.can_describe(topic) || is_written_by_pipeline()
    {
        return None;
    }
    let rows = match definition.view {
        Some(_) => "its query".to_owned(),
        None => format!("topic {}", definition.topic),
    };
    let (kind, name) = (kind_name(definition), &definition.name);
    Some(Notice::new(Code::NameResolution, format!("{kind} {name} hides topic {topic}: its rows come from {rows}.")))
}
