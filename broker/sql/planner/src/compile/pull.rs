//! Pull queries: a `SELECT` that reads a table's state.

use super::catalog::{Catalog, Definition};
use super::context::CompileContext;
use super::logical::lineage::Lineage;
use super::query::{ItemValue, check_supported, items, scope_of, source_of};
use super::scope::{Scope, TypedExpr};
use super::session::{DialectRules, Session};
use super::typer::{Resolver, RowResolver, compile_expr, condition};
use super::{Action, Pull};
use crate::compile::logical::Hint;
use crate::optimize::encoded::reads_encoded_field;
use crate::sql::{Error, Query};
use leat_formats::schema::{PayloadWriter, Schemas};
use leat_formats::{Decoder, RecordInput};
use leat_plan::graph::FatalRows;
use leat_plan::{Column, ColumnOrigin, Field, Format, Source, StartPosition, TombstonePolicy};
use leat_values::expr::{CastRules, Comparison, EvalError, Expr};
use leat_values::value::{Type, Value};
use sqlparser::ast;

/// Resolves a table's columns; `WINDOWSTART` refers to its `window_start`.
struct TableResolver<'a>(RowResolver<'a>, &'a Scope);

impl Resolver for TableResolver<'_> {
    fn hint(&self, expr: &Expr) -> Hint {
        self.0.hint(expr)
    }

    fn rules(&self) -> DialectRules {
        self.1.rules
    }

    fn context(&self) -> CompileContext {
        self.1.context.clone()
    }

    fn resolve_name(&mut self, expr: &ast::Expr) -> Result<TypedExpr, Error> {
        if let ast::Expr::Identifier(ident) = expr {
            let column_name = match ident.value.to_ascii_uppercase().as_str() {
                "WINDOWSTART" => Some("window_start"),
                "WINDOWEND" => Some("window_end"),
                _ => None,
            };
            let identifier = |text: &str| crate::sql::Identifier {
                text: text.to_owned(),
                quoted: false,
                schema: None,
                at: ident.span.start,
            };
            if let Some(column) = column_name.and_then(|column_name| self.1.find(&identifier(column_name))) {
                return Ok(column.clone());
            }
        }
        self.0.resolve_name(expr)
    }

    fn compile_call(
        &mut self,
        call: &ast::Function,
        name: &str,
        at: sqlparser::tokenizer::Location,
    ) -> Result<Option<TypedExpr>, Error> {
        self.0.compile_call(call, name, at)
    }
}

/// Compiles a `SELECT` without `EMIT` over a table.
pub(super) fn pull(
    query: &Query,
    catalog: &Catalog,
    session: &Session,
    context: &CompileContext,
) -> Result<Action, Error> {
    check_supported(query)?;
    let table = source_of(query, catalog)?;
    if super::grouped::is_grouped(query) || query.window.is_some() || query.start.is_some() {
        return Err(Error::at(query.at, "a pull query cannot use GROUP BY, aggregates, a window or START FROM"));
    }
    let mut scope = scope_of(query, table, session, context)?;
    super::aggregate::add_row_marker(query, &mut scope);
    let mut resolver = TableResolver(RowResolver(&scope), &scope);
    let filter = query.select.selection.as_ref().map(|filter| condition(filter, &mut resolver)).transpose()?;
    let (lineage, mut columns, mut result_types) = (Lineage::of_definition(table), Vec::new(), Vec::new());
    for item in items(query, &scope, session)? {
        let typed = match &item.value {
            ItemValue::Expr(expr) => compile_expr(expr, &mut resolver)?,
            ItemValue::Column(_, typed) => typed.clone(),
        };
        let mut field = Field {
            name: super::postgresql::result_name(&item.name, scope.rules),
            data_type: typed.data_type,
            expr: typed.expr,
        };
        result_types.push(super::postgresql::result_type(&field, &lineage, scope.rules));
        super::postgresql::note_interval(&field, scope.rules, context);
        field.expr = super::postgresql::displayed(super::time::displayed(field.expr, &field.data_type, scope.rules));
        columns.push(field);
    }
    if !scope.exploded().is_empty() {
        return Err(Error::at(query.at, "a pull query cannot use EXPLODE or UNNEST"));
    }
    if query.min_offsets.is_empty() && columns.iter().map(|it| &it.expr).chain(&filter).any(reads_encoded_field) {
        return Err(Error::at(query.at, "a pull query cannot read a field as its record encodes it"));
    }
    // Of the pseudo columns, only the first is in a table's state.
    let mut reads_position = false;
    for expr in columns.iter().map(|field| &field.expr).chain(&filter) {
        expr.for_each_column(&mut |index| reads_position |= index > table.columns.len());
    }
    if reads_position && session.corrections().uses_binder {
        return Err(Error::at(query.at, "a pull query cannot use ROWPARTITION or ROWOFFSET"));
    }
    let mut pull = Pull {
        table: table.clone(),
        key: Vec::new(),
        start_from: None,
        start_before: None,
        filter: None,
        columns,
        result_types,
        limit: query.limit,
        rules: session.declared_rules(table.dialect),
        min_offsets: query.min_offsets.clone(),
        skips_errors: session.skips_errors(),
        fatal_rows: if scope.rules.is_strict && !session.skips_errors() { FatalRows::All } else { FatalRows::None },
    };
    pull.set_filter(super::bind::and_all(filter.into_iter().chain(table.row_checks()).collect()));
    Ok(Action::Pull(Box::new(pull)))
}

/// The lookup for a valid query whose `ORDER BY` has no effect, because it fixes the whole key. Only
/// PostgreSQL clients receive the rows of pull queries and of graphs in the same encoding.
pub(super) fn without_order(
    query: &Query,
    catalog: &Catalog,
    session: &Session,
    context: &CompileContext,
) -> Option<Box<Pull>> {
    let cannot_fail = |order: &ast::OrderByExpr| {
        matches!(order.expr, ast::Expr::Identifier(_) | ast::Expr::CompoundIdentifier(_) | ast::Expr::Value(_))
    };
    let only_sorts = !query.order_by.is_empty() && query.offset == 0 && query.fetch.is_none();
    if !session.has_postgres_client() || !only_sorts || !query.order_by.iter().all(cannot_fail) {
        return None;
    }
    let query = super::query::flatten(&Query { order_by: Vec::new(), ..query.clone() }).ok()?;
    if query.select.selection.is_none() || !super::bind::is_pull_query(&query, catalog, session, context) {
        return None;
    }
    let Ok(Action::Pull(lookup)) = pull(&query, catalog, session, context) else { return None };
    let (table, fixed) = (&lookup.table, lookup.key_values().0.len());
    let has_other_key = table.windowed || table.key_window.is_some() || table.is_pipeline_stats_table();
    (fixed > 0 && fixed == table.key_columns().len() && !has_other_key).then_some(lookup)
}

impl Pull {
    /// The first key column, and the values to which `IN` or `= ANY` restricts it.
    pub fn key_list(&self) -> Option<(usize, Vec<Value>)> {
        let column = *self.table.key_columns().first()?;
        self.filter.iter().flat_map(conjuncts).find_map(|conjunct| {
            let (operand, list) = match conjunct {
                Expr::In(operand, list) => (&**operand, Expr::Array(list.clone())),
                other => super::quantifier::equals_any(other).map(|(operand, array)| (operand, array.clone()))?,
            };
            if *operand != Expr::Column(column) || !list.is_constant() {
                return None;
            }
            let Value::Array(values) = list.eval(&[]).ok()?.into_owned() else { return None };
            Some((column, values.into_iter().filter(|value| !value.is_null()).collect()))
        })
    }

    /// Replaces the predicate, and the constraints on the key that follow from it.
    pub fn set_filter(&mut self, filter: Option<Expr>) {
        self.key.clear();
        (self.filter, self.start_from, self.start_before) = (filter, None, None);
        for conjunct in self.filter.iter().flat_map(conjuncts) {
            narrow_scan_range(&mut self.key, &mut self.start_from, &mut self.start_before, &self.table, conjunct);
        }
    }

    /// Like [`Pull::source`], with only the key columns, in their order. All queries of a table have
    /// the same.
    pub fn key_source(&self) -> Source {
        let mut source = self.source();
        source.columns = self.table.key_columns().into_iter().map(|index| source.columns[index].clone()).collect();
        (source.value_format, source.unwrapped.value) = (Format::None, false);
        source.schemas.value = Default::default();
        source
    }

    /// Whether equalities fix the whole key, so that at most one row matches.
    pub fn selects_one_key(&self) -> bool {
        let is_fixed = |index: &usize| self.key.iter().any(|(column, _)| column == index);
        !self.table.windowed && !self.key.is_empty() && self.table.key_columns().iter().all(is_fixed)
    }

    /// The values of the leading key columns in all matching rows, as far as only identical values
    /// are equal. The flag is set if [`Pull::key_prefix`] can encode their types.
    pub fn key_values(&self) -> (Vec<&Value>, bool) {
        let (mut values, mut is_encodable) = (Vec::new(), true);
        for index in self.table.key_columns() {
            let Some((_, value)) = self.key.iter().find(|(constrained, _)| *constrained == index) else { break };
            match (&self.table.columns[index].data_type, value) {
                (data_type, _) if has_unique_encoding(data_type, value) => {}
                (
                    Type::Date | Type::Time | Type::TimeMicros | Type::Timestamp | Type::TimestampMicros,
                    Value::Int(_),
                )
                | (Type::Bytes, Value::Bytes(_)) => is_encodable = false,
                _ => break,
            }
            values.push(value);
        }
        (values, is_encodable)
    }

    /// The table's topic as a source of all its columns. As in a push query, a field of the value
    /// that the query does not use is not read, so it cannot make a record unreadable.
    pub fn source(&self) -> Source {
        let table = &self.table;
        let mut is_used = vec![false; table.columns.len()];
        for expr in self.columns.iter().map(|field| &field.expr).chain(&self.filter) {
            expr.for_each_column(&mut |index| is_used.get_mut(index).into_iter().for_each(|is_used| *is_used = true));
        }
        table.record_source(self.rules, |index| is_used[index])
    }

    /// Whether a row satisfies the predicate.
    ///
    /// # Errors
    /// A conjunct fails, and no other excludes the row.
    pub fn matches(&self, row: &[Value]) -> Result<bool, EvalError> {
        let Some(filter) = &self.filter else { return Ok(true) };
        let is_excluded = || conjuncts(filter).iter().any(|conjunct| conjunct.is_true(row) == Ok(false));
        filter.is_true(row).or_else(|error| if is_excluded() { Ok(false) } else { Err(error) })
    }

    /// The row of a record, if it satisfies the predicate.
    ///
    /// # Errors
    /// The predicate fails, or the record is unreadable and its key does not exclude it.
    pub fn read(&self, decoder: &mut Decoder, record: &RecordInput<'_>) -> Result<Option<Vec<Value>>, EvalError> {
        if decoder.is_deletion_event(record.value) {
            return Ok(None);
        }
        if decoder.skips(record) {
            return Ok(None);
        }
        let mut row = Vec::new();
        let Err(error) = decoder.decode(record, &mut row) else { return Ok(self.matches(&row)?.then_some(row)) };
        decoder.decode_without_value(record, &mut row)?;
        let key_columns = self.table.key_columns();
        let is_excluded = self.filter.iter().flat_map(conjuncts).any(|conjunct| {
            let mut is_over_key = true;
            conjunct.for_each_column(&mut |column| is_over_key &= key_columns.contains(&column));
            is_over_key && conjunct.is_true(&row) == Ok(false)
        });
        if is_excluded { Ok(None) } else { Err(error.into()) }
    }

    /// The encoded key prefix that all matching rows share, derived from the equality constraints
    /// on the leading key columns; empty if there is none.
    pub fn key_prefix(&self, schemas: &Schemas) -> Vec<u8> {
        let key_columns = self.table.key_columns();
        let constrained_keys = key_columns.iter().map_while(|&index| {
            let column = &self.table.columns[index];
            let (_, value) = self.key.iter().find(|(constrained, _)| *constrained == index)?;
            has_unique_encoding(&column.data_type, value)
                .then(|| ((column.name.clone(), column.data_type.clone()), value.clone()))
        });
        let (fields, values): (Vec<_>, Vec<_>) = constrained_keys.unzip();
        let mut prefix = Vec::new();
        let table = &self.table;
        // Other producers may serialize the same JSON differently.
        let has_canonical_encoding = table.materialized || table.key_format == Format::Kafka;
        if fields.is_empty() || table.key_window.is_some() || !has_canonical_encoding {
            return prefix;
        }
        if let Format::Schema(format) = table.key_format {
            let writer = PayloadWriter::new(format, &table.schemas.key, &fields, table.unwrapped.key, schemas).ok();
            let writer = writer.filter(|_| fields.len() == key_columns.len());
            if writer.is_none_or(|mut writer| writer.write_values(&values, &mut prefix).is_err()) {
                prefix.clear();
            }
        } else if table.key_format == Format::Kafka || table.unwrapped.key {
            leat_formats::encode_unwrapped(&fields[0], &values[0], table.key_format, table.timestamps, &mut prefix);
        } else if table.key_format == Format::Json {
            leat_formats::encode(&fields, &values, Format::Json, table.timestamps, &mut prefix);
            prefix.pop();
            prefix.push(if fields.len() == key_columns.len() { b'}' } else { b',' });
        }
        prefix
    }
}

/// Whether a writer always encodes the values that equal this one in the same way.
fn has_unique_encoding(data_type: &Type, value: &Value) -> bool {
    matches!(
        (data_type, value),
        (Type::String, Value::String(_))
            | (Type::Integer | Type::BigInt, Value::Int(_))
            | (Type::Boolean, Value::Bool(_))
    )
}

/// The conditions that `AND` combines.
fn conjuncts(expr: &Expr) -> Vec<&Expr> {
    let (mut parts, mut pending) = (Vec::new(), vec![expr]);
    while let Some(expr) = pending.pop() {
        match expr {
            Expr::And(left, right) => pending.extend([left.as_ref(), right.as_ref()]),
            other => parts.push(other),
        }
    }
    parts
}

/// Narrows the key constraints and the bounds of the window start with one conjunct.
fn narrow_scan_range(
    key: &mut Vec<(usize, Value)>,
    start_from: &mut Option<i64>,
    start_before: &mut Option<i64>,
    table: &Definition,
    condition: &Expr,
) {
    let Expr::Compare(op, left, right) = condition else { return };
    let (op, index, value) = match (left.as_ref(), right.as_ref()) {
        (Expr::Column(index), value) => (*op, *index, value),
        (value, Expr::Column(index)) => (swap_operands(*op), *index, value),
        _ => return,
    };
    let Some(column) = table.columns.get(index) else { return };
    if !matches!(column.origin, ColumnOrigin::Key(_)) {
        return;
    }
    let Some(Ok(value)) = value.is_constant().then(|| value.eval(&[])) else { return };
    let is_window_start = table.windowed && column.name.eq_ignore_ascii_case("window_start");
    match (op, value.as_int()) {
        (Comparison::Eq, _) if !is_window_start => key.push((index, value.into_owned())),
        (Comparison::Eq, Some(ms)) => {
            *start_from = Some(start_from.map_or(ms, |current| current.max(ms)));
            *start_before =
                Some(start_before.map_or(ms.saturating_add(1), |current| current.min(ms.saturating_add(1))));
        }
        (Comparison::GtEq, Some(ms)) if is_window_start => {
            *start_from = Some(start_from.map_or(ms, |current| current.max(ms)))
        }
        (Comparison::Gt, Some(ms)) if is_window_start => {
            *start_from = Some(start_from.map_or(ms.saturating_add(1), |current| current.max(ms.saturating_add(1))));
        }
        (Comparison::Lt, Some(ms)) if is_window_start => {
            *start_before = Some(start_before.map_or(ms, |current| current.min(ms)))
        }
        (Comparison::LtEq, Some(ms)) if is_window_start => {
            *start_before =
                Some(start_before.map_or(ms.saturating_add(1), |current| current.min(ms.saturating_add(1))));
        }
        _ => {}
    }
}

fn swap_operands(op: Comparison) -> Comparison {
    match op {
        Comparison::Lt => Comparison::Gt,
        Comparison::LtEq => Comparison::GtEq,
        Comparison::Gt => Comparison::Lt,
        Comparison::GtEq => Comparison::LtEq,
        same => same,
    }
}

impl Definition {
    /// Its topic as a source of its columns and of `ROWTIME`, for a reader that is no graph.
    pub(super) fn record_source(&self, rules: DialectRules, is_used: impl Fn(usize) -> bool) -> Source {
        let columns = self.columns.iter().enumerate().map(|(index, column)| match column.origin {
            ColumnOrigin::Value(_) if !is_used(index) => {
                Column { name: column.name.clone(), data_type: Type::BigInt, origin: ColumnOrigin::RowOffset }
            }
            _ => {
                Column { name: column.name.clone(), data_type: column.data_type.clone(), origin: column.origin.clone() }
            }
        });
        let row_time = Column { name: "ROWTIME".to_owned(), data_type: Type::BigInt, origin: ColumnOrigin::RowTime };
        Source {
            name: self.name.clone(),
            topic: self.topic.clone(),
            key_format: if self.key_format == Format::None { Format::Json } else { self.key_format },
            key_window: self.key_window,
            value_format: self.value_format,
            unwrapped: self.unwrapped,
            schemas: self.schemas.clone(),
            columns: columns.chain([row_time]).collect(),
            event_time: None,
            out_of_orderness_ms: 0,
            idle_timeout_ms: None,
            max_future_ms: None,
            upstream_watermark: false,
            watermark_from_writer: false,
            writer: None,
            unordered_history: false,
            idle_keeps_empty_windows: false,
            final_results_only: false,
            // A pipeline writes NaN and infinity as strings, which version 1 cannot read back.
            casts: if self.materialized && !rules.corrections.has_non_finite_doubles {
                CastRules::Ksql
            } else {
                rules.decoding
            },
            case_insensitive_fields: self.ignores_field_case(),
            lossless_json: true,
            expanded_years: rules.corrections.reads_lossless_json,
            exact_numbers: rules.reads_exact_numbers,
            drops_null_keys: false,
            tombstones: TombstonePolicy::Delete,
            min_event_time_ms: None,
            null_on_error: self.ignore_parse_errors,
            lenient_columns: self.lenient_columns(),
            start: StartPosition::Earliest,
            timestamps: self.timestamps,
            bounded: true,
            uses_log_append_time: false,
        }
    }
}
