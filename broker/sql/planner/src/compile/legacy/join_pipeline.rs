//! Compiles a join that also aggregates or has `OVER`. It needs two pipelines: the first joins, and
//! writes the columns that the second uses to an intermediate topic.

use super::join;
use super::output::output_definition;
use super::query::{self, PlannedQuery};
use crate::compile::catalog::{Catalog, Definition, DefinitionColumn};
use crate::compile::context::CompileContext;
use crate::compile::scope::Scope;
use crate::compile::session::Session;
use crate::sql::{Error, JoinClause, Query};
use leat_plan::{ColumnOrigin, Format, JOINED_SUFFIX, Source, StartPosition, Unwrapped};
use leat_values::expr::Expr;
use sqlparser::ast::{GroupByExpr, Select};

/// Plans both pipelines; the first is in [`PlannedQuery::upstream_join`].
pub(super) fn plan(
    query: &Query,
    clause: &JoinClause,
    stream: &Definition,
    catalog: &Catalog,
    session: &Session,
    context: &CompileContext,
) -> Result<PlannedQuery, Error> {
    if query.unnest().is_some() {
        let error =
            Error::unsupported(query.at, "UNNEST together with a join and GROUP BY or OVER is not supported yet");
        return Err(error.expected("CREATE STREAM joined AS SELECT ... JOIN ..., and a SELECT over that"));
    }
    let table = join::resolve_table(clause, stream, catalog)?;
    let joined_row = combined_row(stream, table);
    let scope = Scope::new(&joined_row, query.alias(), session, context);
    let scope = scope.with_joined_table(stream.columns.len(), table, clause.alias.as_ref());
    // Each pipeline has its own savepoint. Any other start position applies to the join, and the
    // downstream pipeline reads all of the join's output.
    let (join_start, downstream_start) = match &query.start {
        Some(StartPosition::Savepoint(name)) => {
            (Some(StartPosition::Savepoint(format!("{name}{JOINED_SUFFIX}"))), query.start.clone())
        }
        start => (start.clone(), Some(StartPosition::Earliest)),
    };
    let downstream_query = Query {
        select: Box::new(Select { selection: None, ..(*query.select).clone() }),
        start: downstream_start,
        ..query.clone()
    };
    let mut planned = query::plan_in_scope(&downstream_query, &joined_row, scope, session, context)?;
    let used_columns = &planned.plan.source.columns;
    if let Some(column) =
        used_columns.iter().find(|column| matches!(column.origin, ColumnOrigin::RowPartition | ColumnOrigin::RowOffset))
    {
        return Err(Error::at(query.at, format!("a joined row has no {}", column.name)));
    }
    let used_columns = joined_row
        .columns
        .iter()
        .enumerate()
        .filter(|(_, column)| used_columns.iter().any(|used_columns| used_columns.name == column.name));
    let used_columns: Vec<(usize, String)> = used_columns.map(|(index, column)| (index, column.name.clone())).collect();
    let select = Select {
        group_by: GroupByExpr::Expressions(Vec::new(), Vec::new()),
        having: None,
        qualify: None,
        named_window: Vec::new(),
        ..(*query.select).clone()
    };
    let join_query = Query {
        select: Box::new(select),
        window: None,
        partition_by: Vec::new(),
        emit: None,
        has_over: false,
        grace_ms: None,
        limit: None,
        start: join_start,
        ..query.clone()
    };
    let mut upstream_join = join::plan(&join_query, clause, stream, catalog, session, Some(&used_columns), context)?;
    (upstream_join.plan.output.key_format, upstream_join.plan.output.value_format) = (Format::Json, Format::Json);
    planned.notices.append(&mut upstream_join.notices);
    planned.upstream_join = Some(Box::new(upstream_join));
    Ok(planned)
}

/// The definition of a joined row: the stream's columns, then the table's, with unique names.
fn combined_row(stream: &Definition, table: &Definition) -> Definition {
    let mut columns: Vec<DefinitionColumn> = Vec::new();
    let rowtime_column = stream.columns.len() + table.columns.len();
    for (index, column) in stream.columns.iter().chain(&table.columns).enumerate() {
        let mut name = column.name.clone();
        while columns.iter().any(|other| other.name.eq_ignore_ascii_case(&name)) {
            name = format!("{}_{name}", table.declared_name());
        }
        // The joined row's record has the stream's event time as its timestamp.
        let computed = (stream.time_column == Some(index) && !column.data_type.is_micros())
            .then_some(Expr::Column(rowtime_column));
        columns.push(DefinitionColumn {
            name,
            data_type: column.data_type.clone(),
            logical_type: column.logical_type.clone(),
            origin: ColumnOrigin::Value(index),
            computed,
            is_read_as_text: column.is_read_as_text,
            coercions: Vec::new(),
            pg_type: column.pg_type,
            time_digits: None,
        });
    }
    Definition {
        columns,
        key_format: Format::Json,
        value_format: Format::Json,
        unwrapped: Unwrapped::default(),
        schemas: leat_plan::RecordSchemas::default(),
        event_time: None,
        max_future_ms: None,
        start: None,
        ..stream.clone()
    }
}

/// Makes the downstream pipeline read the output of its upstream join, and returns the definition
/// of that output; `None` if there is no join.
pub(super) fn connect(downstream: &mut PlannedQuery, replicas: Option<i16>, stream: &Definition) -> Option<Definition> {
    let upstream = downstream.upstream_join.as_mut()?;
    let output = &downstream.plan.output;
    upstream.plan.output.name = format!("{}{JOINED_SUFFIX}", output.name);
    upstream.plan.output.topic = format!("{}-joined", output.topic);
    let intermediate = output_definition(upstream, stream.dialect, replicas);
    let source = &mut downstream.plan.source;
    for column in &mut source.columns {
        if let Some(intermediate_column) =
            intermediate.columns.iter().find(|intermediate_column| intermediate_column.name == column.name)
        {
            column.origin = intermediate_column.origin.clone();
        }
    }
    // The join pipeline supplies the watermark, because joined rows are ordered by when they were
    // matched with their table rows, not by event time.
    let (name, topic) = (intermediate.name.clone(), intermediate.topic.clone());
    *source = Source { name, topic, upstream_watermark: true, ..source.clone() };
    Some(intermediate)
}
