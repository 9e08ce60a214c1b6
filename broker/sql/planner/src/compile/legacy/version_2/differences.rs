//! How the records of a statement differ between rules versions 2 and 3. Differences in decoding
//! depend on the input alone, so they are not reported: they would concern every JSON source.

use super::ignored::ignored_wrongly;
use super::{compile_as_released, plan_view, query_of};
use crate::compile::bind::expressions;
use crate::compile::edition::ENGINE_SETTING;
use crate::compile::typer::location_of;
use crate::compile::{Action, Catalog, Definition, DialectRules, MATERIALIZED_SETTING, Session, SourceKind, compile};
use crate::sql::walk::{find_all, function_name, item_expr, operands};
use crate::sql::{ColumnOrigin, Query, Statement, StatementKind, parse_type_name};
use leat_plan::graph::{JoinMode, NodeKind};
use leat_plan::{Body, Emit, Field, PhysicalPlan, Plan, Window};
use leat_values::expr::Expr;
use leat_values::expr::function::{self, Semantics};
use leat_values::value::Type;
use sqlparser::ast;

const VIEW_COLUMNS: &str = "* of the view has only its selected columns, in their order";

/// What version 3, which has compiled `statement` to `action`, writes differently. Empty if version
/// 2 refuses the statement, and for a query, which writes nothing.
pub fn differences(
    statement: &Statement,
    action: &Action,
    catalog: &Catalog,
    session: &Session,
    partition_count: &dyn Fn(&str) -> Option<i32>,
) -> Vec<String> {
    let mut linear = session.clone();
    linear.set(ENGINE_SETTING, None);
    let released = || compile_as_released(statement, catalog, &linear);
    match (&statement.kind, action) {
        (StatementKind::Explain(statement), Action::Explain(compiled)) => {
            differences(statement, &compiled.action, catalog, session, partition_count)
        }
        (StatementKind::Define(define), Action::Define { definition, already_exists: false, .. }) => {
            let Some(Action::Define { definition: old, .. }) = released() else { return Vec::new() };
            let computed = define.columns.iter().filter_map(|column| match &column.origin {
                ColumnOrigin::Computed(expr) => Some(&**expr),
                _ => None,
            });
            let is_reordered = old.key_columns() != definition.key_columns();
            let order = is_reordered.then(|| "the key's fields are in the order of PRIMARY KEY or key.fields".into());
            order.into_iter().chain(expression_difference(computed, definition)).collect()
        }
        (StatementKind::InsertValues { rows, .. }, Action::InsertValues { records, .. }) => {
            let difference = expression_difference(rows.iter().flatten(), &records.target);
            Vec::from_iter(difference.filter(|_| released().is_some_and(|old| old != *action)))
        }
        (_, Action::DefineView { already_exists: false, .. }) if released().is_some() => {
            let mut session = session.clone();
            session.set(MATERIALIZED_SETTING, Some("true"));
            match compile(statement, catalog, &session) {
                Ok(pipeline) => differences(statement, &pipeline.action, catalog, &session, partition_count),
                Err(_) => vec!["the view cannot have a topic".to_owned()],
            }
        }
        (_, Action::Create { already_exists: false, .. } | Action::Insert { .. }) => released()
            .and_then(|old| pipeline_differences(query_of(statement)?, &old, action, catalog, partition_count))
            .unwrap_or_default(),
        _ => Vec::new(),
    }
}

fn pipeline_differences(
    query: &Query,
    old_action: &Action,
    new_action: &Action,
    catalog: &Catalog,
    partition_count: &dyn Fn(&str) -> Option<i32>,
) -> Option<Vec<String>> {
    let source = catalog.find(query.source()?)?;
    let (old, new, upstream_join, mut found) = match (old_action, new_action) {
        (Action::Create { plan: old, upstream_join, .. }, Action::Create { plan, definition, .. }) => {
            let found = vec![(has_other_wildcard(definition), VIEW_COLUMNS)];
            (&**old.linear()?, plan, upstream_join.as_ref().and_then(|join| Some(&**join.0.linear()?)), found)
        }
        (Action::Insert { plan: old, into, .. }, Action::Insert { plan, .. }) => {
            let (old, target) = (&**old.linear()?, catalog.get(into)?);
            let has_wildcard = query.select.projection.iter().any(|item| item_expr(item).is_none());
            let found = vec![
                (has_wildcard && has_other_wildcard(source), VIEW_COLUMNS),
                (target.kind == SourceKind::Table && leaves_old_rows(old, source), "old rows are deleted"),
            ];
            (old, plan, None, found)
        }
        _ => return None,
    };
    let output = new.output();
    let partitions = partition_count(&output.topic).or(output.partitions).or(partition_count(&new.source().topic));
    found.extend(record_differences(old, new, partitions.unwrap_or(1)));
    found.extend(join_differences(upstream_join.unwrap_or(old), new, catalog));
    let found = found.into_iter().filter(|(is_present, _)| *is_present).map(|(_, text)| text.to_owned());
    let conditions = query.joins().iter().filter_map(|join| join.on.as_deref());
    let others = [
        upstream_join.map(|join| format!("there is no topic {}", join.output.topic)),
        ignored_wrongly(query, old_action, catalog).map(|clause| format!("version 2 ignores {clause}")),
        expression_difference(expressions(query).chain(conditions), source),
    ];
    Some(found.chain(others.into_iter().flatten()).collect())
}

fn record_differences(old: &Plan, new: &PhysicalPlan, partitions: i32) -> [(bool, &'static str); 5] {
    let ([old_key, old_value], [key, value]) = (linear_field_names(old), field_names(new));
    let (output, has_key) = (new.output(), !key.is_empty());
    let is_moved = has_key && old.body.is_shuffled() && partitions > 1;
    [
        (has_key && old.output.key_encoding() != output.key_encoding(), "the key has another format"),
        (old.output.value_format != output.value_format, "the value has another format"),
        (old_key != key, "the key has other fields"),
        (old_value != value, "the value has other fields"),
        (is_moved, "Kafka's partitioner chooses the partition"),
    ]
}

fn join_differences(old: &Plan, new: &PhysicalPlan, catalog: &Catalog) -> Vec<(bool, &'static str)> {
    let mut nodes = new.graph().into_iter().flat_map(|graph| &graph.nodes);
    let join = nodes.rfind(|node| matches!(node.kind, NodeKind::Join(_))).map(|node| &node.kind);
    let (Body::Join(old), Some(NodeKind::Join(new))) = (&old.body, join) else { return Vec::new() };
    let has_event_time = catalog.get(&old.table.name).is_some_and(|table| table.event_time.is_some());
    vec![
        (matches!(new.mode, JoinMode::Regular(_)), "a change of the joined table updates earlier results"),
        (matches!(new.mode, JoinMode::Temporal(_)) && has_event_time, "the table's versions follow its event time"),
        (old.stream_keys.iter().any(|key| key.data_type == Type::Double), "-0.0 joins with 0.0"),
    ]
}

/// The names of the key's fields and of the value's.
fn field_names(plan: &PhysicalPlan) -> [Vec<String>; 2] {
    plan.written_fields().map(|fields| fields.into_iter().map(|(name, _)| name).collect())
}

fn linear_field_names(plan: &Plan) -> [Vec<String>; 2] {
    <[&[Field]; 2]>::from(plan.body.fields()).map(|fields| fields.iter().map(|field| field.name.clone()).collect())
}

/// Whether this is a view whose selected columns are not those of its key and then of its value.
fn has_other_wildcard(definition: &Definition) -> bool {
    definition.view.as_deref().and_then(plan_view).is_some_and(|planned| {
        planned.columns.iter().map(|column| &column.name).ne(linear_field_names(&planned.plan).iter().flatten())
    })
}

/// Whether a row can leave the result, or change its key, without a tombstone from a linear plan.
fn leaves_old_rows(plan: &Plan, source: &Definition) -> bool {
    match &plan.body {
        Body::Project { .. } => source.kind == SourceKind::Table,
        Body::Aggregate(aggregate) => {
            let mut group_columns = 0..aggregate.keys.len();
            let mut has_aggregate = false;
            for field in &aggregate.key {
                field.expr.for_each_column(&mut |column| has_aggregate |= column >= aggregate.keys.len() + 2);
            }
            let has_group = group_columns.all(|column| aggregate.key.iter().any(|it| it.expr == Expr::Column(column)));
            (aggregate.window == Window::None || aggregate.emit != Emit::Final) && (has_aggregate || !has_group)
        }
        Body::Over(_) | Body::Join(_) => false,
    }
}

/// The first cast or function that version 3 has corrected.
fn expression_difference<'a>(exprs: impl Iterator<Item = &'a ast::Expr>, source: &Definition) -> Option<String> {
    let difference = |expr: &ast::Expr| {
        if let ast::Expr::Cast { data_type, expr, .. } = expr {
            let precision = parse_type_name(&data_type.to_string(), location_of(expr)).ok()?.precision?;
            return (precision < 3 && DialectRules::latest(source.dialect).casts_apply_length)
                .then(|| format!("CAST to TIMESTAMP({precision}) truncates"));
        }
        let (name, argument_count) = (function_name(expr)?, operands(expr).len());
        let is_corrected = |overload: &'static function::Function| {
            (overload.required..=overload.parameters.len()).contains(&argument_count)
                && overload.since == function::Edition::Rules3
        };
        let is_corrected = function::find(&name, Semantics::All).into_iter().any(is_corrected);
        is_corrected.then(|| format!("{name} accepts more input"))
    };
    difference(find_all(exprs, |expr| difference(expr).is_some()).first()?)
}
