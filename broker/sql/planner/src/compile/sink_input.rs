//! `CREATE TABLE sink FROM input`: a sink that reads the topic of a stream, table or view.

use leat_connector_descriptors::Role;
use leat_plan::{ColumnOrigin, Source, StartPosition};
use leat_values::SqlState;
use leat_values::expr::Expr;
use serde::{Deserialize, Serialize};

use super::catalog::{Bound, DefinitionColumn};
use super::insert::resolve_source;
use super::{Catalog, Definition, Session, SourceKind, source};
use crate::sql::{Define, Error, Identifier};

/// How a sink gets its rows from the records of another topic.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct SinkInput {
    /// Has all columns of the input.
    pub source: Source,
    /// For each column of the sink, its index in the source.
    pub columns: Vec<usize>,
    /// Conditions over the source that fail for a row that violates a constraint.
    pub checks: Vec<Expr>,
    /// A record outside the partition of its key is from before a rescaling, and no row.
    pub is_placed: bool,
}

/// The sink has the stored columns and the primary key of its input.
pub(super) fn define(
    define: &Define,
    name: &Identifier,
    catalog: &Catalog,
    session: &Session,
) -> Result<Definition, Error> {
    let Some(kind) = define.connector_kind().filter(|kind| !kind.is_source()) else {
        return Err(Error::at(name.at, "only a sink can have FROM").expected("the 'connector' of a sink in WITH"));
    };
    if !define.columns.is_empty() || !define.primary_key.is_empty() || define.watermark.is_some() {
        let error = Error::at(name.at, "a sink with FROM has the columns and the key of its input");
        return Err(error.expected("no column list; a materialized view can select other columns"));
    }
    let is_topic_option = |name: &str| ["partitions", "replicas", "retention_ms"].contains(&name);
    if let Some(option) = define.settings.iter().find(|it| is_topic_option(&it.name)) {
        let error = Error::at(option.at, format!("a sink with FROM has no topic, and so no '{}'", option.name));
        return Err(error.expected("the statement without the option"));
    }
    let (input, session) = (resolve_source(name, catalog)?, &session.without_dialect());
    if let Some(reason) = needs_pipeline(input, kind.role) {
        let error = Error::unsupported(name.at, format!("a sink cannot read '{}' directly: {reason}", input.name));
        let is_keyless = input.kind == SourceKind::Table && input.key_columns().is_empty() && !input.topic.is_empty();
        return Err(error.expected(if is_keyless {
            "a materialized view of it"
        } else {
            "a sink with columns, and INSERT INTO it"
        }));
    }
    let (mut sink, ..) = source::without_columns(define, session)?;
    let key = if input.kind == SourceKind::Table { input.key_columns() } else { Vec::new() };
    let columns = input.physical_indexes();
    for (position, index) in columns.iter().enumerate() {
        let origin = key.iter().position(|it| it == index).map_or(ColumnOrigin::Value(position), ColumnOrigin::Key);
        sink.columns.push(DefinitionColumn { origin, coercions: Vec::new(), ..input.columns[*index].clone() });
    }
    let source = input.record_source(session.declared_rules(input.dialect), |index| columns.contains(&index));
    if let Some(connector) = &mut sink.connector {
        let is_placed = input.is_materialized_view && !input.windowed && input.key_window.is_none();
        connector.input = Some(Box::new(SinkInput { source, columns, checks: input.row_checks(), is_placed }));
    }
    Ok(Definition { kind: input.kind, ..sink })
}

/// Why the records of a topic are not simply the rows for a sink.
fn needs_pipeline(input: &Definition, role: Role) -> Option<&'static str> {
    if input.topic.is_empty() {
        Some("it has no topic")
    } else if input.is_changelog() {
        Some("its change events must first be put in order")
    } else if input.kind == SourceKind::Table && input.key_columns().is_empty() {
        Some("it is a table without a key")
    } else if input.bound != Bound::None || input.start.as_ref().is_some_and(|it| *it != StartPosition::Earliest) {
        Some("it has only a part of its topic")
    } else if role == Role::MessageSink && input.connector_role() == Some(Role::TableSource) {
        Some("each new snapshot would send all rows again")
    } else {
        None
    }
}

/// Fails for a sink with an input.
pub(super) fn check_has_rows(name: &Identifier, catalog: &Catalog) -> Result<(), Error> {
    let Some(input) = catalog.find(name).and_then(Definition::sink_input) else { return Ok(()) };
    let message = format!("'{}' is a sink that reads {}, and has no rows of its own", name.text, input.source.name);
    Err(Error::of(SqlState::WRONG_OBJECT_TYPE, name.at, message).expected(input.source.name.clone()))
}
