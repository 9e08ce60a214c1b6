//! `CREATE MATERIALIZED VIEW`: a table that has the rows and columns of its batch query.
//!
//! So nothing in it depends on a watermark or on the order of arrival: all joins are regular, windows
//! never close, no state expires, and its records lose no value.

use super::create::rename_columns;
use super::hidden_key::hidden_name;
use super::relation::{Record, Selection};
use super::sink::writes_null_as_default;
use super::time::Time;
use super::{Binder, Changes, STATEMENT};
use crate::compile::catalog::{Catalog, Definition, HIDDEN_KEY_PREFIX, is_hidden_column};
use crate::compile::context::CompileContext;
use crate::compile::session::Session;
use crate::compile::statement::{check_no_limit, existing};
use crate::compile::{Action, Compiled, ResultPosition};
use crate::sql::{CreateAs, Error};
use leat_plan::graph::{AggregateWindow, NodeKind};
use leat_plan::{Emit, Format, Output};
use leat_values::expr::Expr;
use leat_values::value::{Type, Value};
use sqlparser::tokenizer::Location;

/// Longer than the range of timestamps, and far from an overflow.
const ENDLESS_GRACE_MS: i64 = 1 << 61;

/// The options that can cost a row.
const REFUSED_OPTIONS: [&str; 2] = ["retention_ms", "timestamp"];

/// The error for a form whose continuous results differ from those of a batch query.
pub(super) fn not_maintainable(at: Location, form: &str) -> Error {
    Error::unsupported(at, format!("a materialized view cannot keep {form} equal to its batch query"))
        .expected("CREATE STREAM or TABLE ... AS, or this part in the queries that read the view")
}

/// Makes a window show its current result, and accept rows forever.
pub(super) fn keep_open(window: &mut AggregateWindow) {
    (window.emit, window.retention_ms) = (Emit::Changes, None);
    (window.grace_ms, window.is_grace_explicit) = (ENDLESS_GRACE_MS, true);
}

pub(super) fn create(
    create: &CreateAs,
    catalog: &Catalog,
    session: &Session,
    context: &CompileContext,
) -> Result<Compiled, Error> {
    let (already_exists, replaces) = existing(&create.name, create.if_not_exists, create.or_replace, catalog)?;
    if let Some(option) = create.settings.iter().find(|it| REFUSED_OPTIONS.contains(&it.name.as_str())) {
        return Err(not_maintainable(option.at, &format!("a table with the option {}", option.name)));
    }
    if create.query.order_by.is_empty() {
        check_no_limit(&create.query)?;
    }
    let mut binder = Binder { is_materialized_view: true, ..Binder::new(catalog, session, false, context) };
    let mut selection = binder.query(&create.query, binder.outermost(Changes::Expected))?;
    binder.ignore_order(&mut selection);
    rename_columns(create, session, &mut selection)?;
    if selection.fields.columns.iter().any(|column| is_hidden_column(&column.name)) {
        let error = Error::at(create.name.at, format!("names that start with {HIDDEN_KEY_PREFIX} are reserved"));
        return Err(error.expected("AS and another name"));
    }
    binder.check_independent_of_time()?;
    let mut selection = binder.choose_view_key(selection)?;
    binder.coerce_output(create, &mut selection);
    let (output, definition) = binder.define_view_output(create, &selection)?;
    binder.write(selection, output)?;
    let (graph, notices) = binder.finish(false)?;
    // A replacement starts anew, because the old state is that of another query.
    let (plan, has_start_position) = (graph.into(), true);
    let action = Action::Create { plan, definition, already_exists, replaces, has_start_position, upstream_join: None };
    Ok(Compiled { action, notices })
}

impl Binder<'_> {
    /// Whether the results are those of a batch query, once or at any time.
    pub(super) fn has_batch_results(&self) -> bool {
        self.is_batch || self.is_materialized_view
    }

    /// Refuses any operator that holds rows back or drops late ones, whichever form has added it.
    fn check_independent_of_time(&self) -> Result<(), Error> {
        let depends_on_time = |kind: &NodeKind| match kind {
            NodeKind::Aggregate(aggregate) => aggregate.window.as_ref().is_some_and(|it| it.emit != Emit::Changes),
            NodeKind::Join(_) | NodeKind::Rank(_) | NodeKind::Over(_) => {
                kind.waits_for_watermark(0) || kind.is_table_input(1)
            }
            _ => false,
        };
        match self.graph.nodes.iter().any(|node| depends_on_time(&node.kind)) {
            true => Err(not_maintainable(STATEMENT, "a join, rank or OVER by event time")),
            false => Ok(()),
        }
    }

    /// Gives the results a unique key, and hides those of its columns that are not selected.
    fn choose_view_key(&mut self, mut selection: Selection) -> Result<Selection, Error> {
        selection.relation = self.normalize(selection.relation)?;
        (selection.relation.record, selection.relation.time) = (Record::default(), Time::default());
        if !self.choose_unique_key(&mut selection)? {
            return self.add_hidden_key(selection);
        }
        let mut key = selection.fields.key.clone();
        if key.is_empty() {
            // The table that remains after `TERMINATE` needs a primary key.
            let column =
                self.append_one(&mut selection.relation, "key", Expr::Literal(Value::Int(0)), Type::Integer)?;
            key.push(self.field(&selection.relation, column));
        }
        key.iter_mut().enumerate().for_each(|(position, field)| field.name = hidden_name(position));
        // The selected columns get their names back.
        selection.fields = selection.fields.with_key(key);
        selection.relation.record = Record { is_key_unique: true, ..Record::keyed_by(selection.fields.key.clone()) };
        Ok(selection)
    }

    /// The output, and a definition with the selected columns in their order, then the hidden ones.
    fn define_view_output(&mut self, create: &CreateAs, selection: &Selection) -> Result<(Output, Definition), Error> {
        // An output inherits these formats, and not all formats can hold every value.
        for site in &mut self.scans {
            (site.definition.key_format, site.definition.value_format) = (Format::Json, Format::Json);
        }
        let (output, definition) = self.define_output(create, selection)?;
        let has_nulls = matches!(output.value_format, Format::Json | Format::Schema(_))
            && !writes_null_as_default(output.value_format)
            && !output.unwrapped.value;
        if output.key_format != Format::Json || !has_nulls {
            let error = Error::at(create.name.at, "a materialized view needs formats that keep every null");
            return Err(error.expected("JSON keys, and wrapped values with the value_format JSON, AVRO or JSON_SR"));
        }
        let selected = selection.fields.columns.iter().map(|column| match column.position {
            ResultPosition::Key(index) => &definition.columns[index],
            ResultPosition::Value(index) => &definition.columns[selection.fields.key.len() + index],
        });
        let hidden = definition.columns.iter().filter(|column| is_hidden_column(&column.name));
        let columns = selected.chain(hidden).cloned().collect();
        Ok((output, Definition { columns, is_materialized_view: true, ..definition }))
    }
}
