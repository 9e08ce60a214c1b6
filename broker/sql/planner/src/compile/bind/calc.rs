//! The steps that work row by row, and the conversion of upserts to changes.

use super::decorrelate::is_correlated;
use super::relation::{Relation, Selection, WindowResults, column_of};
use super::subquery::checks_row_count;
use super::time::Time;
use super::{Binder, Changes};
use crate::compile::postgresql;
use crate::compile::scope::{Scope, TypedExpr};
use crate::notice::{Code, Notice};
use crate::sql::Error;
use leat_plan::graph::{Calc, NodeKind, Normalize, SortKey};
use leat_plan::{Emit, Field};
use leat_values::expr::Expr;
use leat_values::value::{Type, Value};
use sqlparser::tokenizer::Location;

pub(super) const NULL: Expr = Expr::Literal(Value::Null);

pub(super) const fn boolean(value: bool) -> Expr {
    Expr::Literal(Value::Bool(value))
}

pub(super) fn is_null(expr: Expr) -> Expr {
    Expr::IsNull(expr.into())
}

pub(super) fn not(expr: Expr) -> Expr {
    Expr::Not(expr.into())
}

/// Combines conditions into a tree of minimal depth.
pub(in crate::compile) fn and_all(mut conditions: Vec<Expr>) -> Option<Expr> {
    let right = conditions.split_off(conditions.len().div_ceil(2));
    if right.is_empty() {
        return conditions.pop();
    }
    Some(Expr::And(and_all(conditions)?.into(), and_all(right)?.into()))
}

/// Whether `predicate` holds for a column that an expression uses.
pub(super) fn uses_column(expr: &Expr, predicate: impl Fn(usize) -> bool) -> bool {
    let mut is_used = false;
    expr.for_each_column(&mut |column| is_used |= predicate(column));
    is_used
}

impl Relation {
    pub(super) fn with_failure_rule(&self, expr: Expr) -> Expr {
        let is_lenient = !self.scope.rules.is_strict
            && self.lenient_from.is_some_and(|first| uses_column(&expr, |column| column >= first));
        if is_lenient && !checks_row_count(&expr) && !matches!(expr, Expr::OrNull(_)) {
            Expr::OrNull(expr.into())
        } else {
            expr
        }
    }
}

impl Binder<'_> {
    fn add_calc(&mut self, relation: &mut Relation, filters: Vec<Expr>, appended: Vec<Field>) -> Result<(), Error> {
        let mut columns = self.columns(relation.node).to_vec();
        let mut projection: Vec<Expr> = (0..columns.len()).map(Expr::Column).collect();
        for Field { name, data_type, expr } in appended {
            columns.push((name, data_type));
            projection.push(expr);
        }
        relation.node = self.add(NodeKind::Calc(Calc { filters, projection }), vec![relation.node], columns)?;
        Ok(())
    }

    /// Returns a column with the value of each field. Those that are not columns yet are appended.
    pub(super) fn append(&mut self, relation: &mut Relation, fields: &[Field]) -> Result<Vec<usize>, Error> {
        self.normalize_if_correlated(relation, fields.iter().map(|field| &field.expr))?;
        let width = self.width(relation.node);
        let mut appended: Vec<Field> = Vec::new();
        let mut append = |field: &Field| {
            let mut expr = relation.with_failure_rule(field.expr.clone());
            if is_correlated(&expr) {
                // The lineage of a node ends at an outer reference.
                let row = crate::compile::typer::RowResolver(&relation.scope);
                expr = postgresql::marked_like(TypedExpr::new(expr, field.data_type.clone()), &field.expr, &row).expr;
            }
            if let Some(deleted) = relation.deleted.filter(|_| !expr.is_constant()) {
                // A deletion has no values, and must not fail for that.
                expr = Expr::Case(vec![(Expr::Column(deleted), NULL)], expr.into());
            }
            let existing = appended.iter().position(|other| other.expr == expr && other.data_type == field.data_type);
            width
                + existing.unwrap_or_else(|| {
                    appended.push(Field { expr, ..field.clone() });
                    appended.len() - 1
                })
        };
        let columns = fields.iter().map(|field| column_of(&field.expr).unwrap_or_else(|| append(field))).collect();
        if !appended.is_empty() {
            self.add_calc(relation, Vec::new(), appended)?;
        }
        Ok(columns)
    }

    /// Like [`Binder::append`], for one value.
    pub(super) fn append_one(
        &mut self,
        relation: &mut Relation,
        name: &str,
        expr: Expr,
        data_type: Type,
    ) -> Result<usize, Error> {
        Ok(self.append(relation, &[Field { name: name.to_owned(), data_type, expr }])?[0])
    }

    /// Adds a node with exactly these columns. Unlike the other steps, it renumbers them.
    pub(super) fn project(&mut self, mut relation: Relation, fields: &[Field]) -> Result<usize, Error> {
        let projection = self.append(&mut relation, fields)?.into_iter().map(Expr::Column).collect();
        let columns = fields.iter().map(|field| (field.name.clone(), field.data_type.clone())).collect();
        self.add(NodeKind::Calc(Calc { filters: Vec::new(), projection }), vec![relation.node], columns)
    }

    /// Updates the types that expressions over a relation see. Only coercions and the postgresql dialect
    /// depend on them.
    pub(super) fn trace(&self, relation: &mut Relation) {
        relation.scope.allow_coercions(self.sources());
        if relation.scope.traced_node != Some(relation.node)
            && (relation.scope.rules.has_postgres_types || relation.scope.rules.has_coercible_columns)
        {
            (relation.scope.lineage, relation.scope.traced_node) = (self.lineage(relation.node), Some(relation.node));
        }
    }

    /// A column of a relation as a field.
    pub(super) fn field(&self, relation: &Relation, column: usize) -> Field {
        self.node_field(relation.node, column)
    }

    /// Keeps the rows for which all conditions are true. An upsert that fails one becomes a deletion.
    pub(super) fn filter(&mut self, relation: &mut Relation, mut conditions: Vec<Expr>) -> Result<(), Error> {
        conditions.retain(|condition| !self.limit_rank(relation, condition));
        if conditions.is_empty() {
            return Ok(());
        }
        self.normalize_if_correlated(relation, conditions.iter())?;
        relation.versions = None;
        let conditions = conditions.into_iter().map(|condition| relation.with_failure_rule(condition));
        let Some(deleted) = relation.deleted else {
            let filters = conditions.collect();
            return self.add_calc(relation, filters, Vec::new());
        };
        let fails = conditions.map(|condition| Expr::Distinct(condition.into(), boolean(true).into()));
        let branches = std::iter::once(Expr::Column(deleted)).chain(fails).map(|when| (when, boolean(true))).collect();
        let expr = Expr::Case(branches, boolean(false).into());
        relation.deleted = Some(self.width(relation.node));
        self.add_calc(relation, Vec::new(), vec![Field { name: "deleted".to_owned(), data_type: Type::Boolean, expr }])
    }

    /// An outer reference becomes a join, which cannot read upserts.
    fn normalize_if_correlated<'e>(
        &mut self,
        relation: &mut Relation,
        mut exprs: impl Iterator<Item = &'e Expr>,
    ) -> Result<(), Error> {
        if relation.upsert_key.is_some() && exprs.any(is_correlated) {
            *relation = self.normalize(relation.clone())?;
        }
        Ok(())
    }

    /// Reads a table's upserts as a stream: each is a row, and deletions are dropped.
    pub(super) fn drop_deletions(&mut self, relation: &mut Relation) -> Result<(), Error> {
        relation.upsert_key = None;
        let deleted = relation.deleted.take();
        self.filter(relation, deleted.map(|deleted| not(Expr::Column(deleted))).into_iter().collect())
    }

    /// Turns a table's upserts into changes, which every operator understands.
    pub(super) fn normalize(&mut self, relation: Relation) -> Result<Relation, Error> {
        self.add_normalize(relation, false)
    }

    /// See [`Normalize::counts_copies`].
    pub(super) fn add_normalize(&mut self, relation: Relation, counts_copies: bool) -> Result<Relation, Error> {
        let Some(node) = self.push_normalize(&relation, Normalize { counts_copies, ..Normalize::default() })? else {
            return Ok(relation);
        };
        // Without key columns, only the bytes of the record key identify a row.
        let source_key = relation.record.source_key.filter(|_| relation.record.key.is_empty());
        let mut changes = relation.subset(node, Time::default());
        changes.record.source_key = source_key;
        Ok(changes)
    }

    /// Drops the upserts of a table that a later one in another partition has superseded.
    pub(super) fn reconcile(&mut self, relation: Relation) -> Result<Relation, Error> {
        let node = self.push_normalize(&relation, Normalize { keeps_upserts: true, ..Normalize::default() })?;
        Ok(Relation { node: node.unwrap_or(relation.node), ..relation })
    }

    /// Adds a node with these options, if the rows are upserts.
    fn push_normalize(&mut self, relation: &Relation, options: Normalize) -> Result<Option<usize>, Error> {
        let (Some(key), Some(deleted)) = (relation.upsert_key.clone(), relation.deleted) else { return Ok(None) };
        let is_ordered = self.session.corrections().reconciles_tables && !options.counts_copies;
        let timestamp = self.scans[relation.scan].record_time().filter(|_| is_ordered);
        let kind = NodeKind::Normalize(Normalize { key, deleted, timestamp, ..options });
        self.add(kind, vec![relation.node], self.columns(relation.node).to_vec()).map(Some)
    }

    /// Like [`Binder::normalize`], but where changes are refused, a windowed table is read as the
    /// stream of its final results.
    pub(super) fn normalize_for(&mut self, mut relation: Relation, changes: Changes) -> Result<Relation, Error> {
        if changes == Changes::Refused && matches!(relation.window_results, Some(WindowResults::Table(_))) {
            self.read_final_results(&mut relation)?;
        }
        self.normalize(relation)
    }

    /// Whether no row is ever replaced or deleted.
    pub(super) fn is_append_only(&self, relation: &Relation) -> bool {
        relation.upsert_key.is_none() && !self.graph.is_changing(relation.node)
    }

    /// Limits the results of windows to the final ones, which never change.
    pub(super) fn read_final_results(&mut self, relation: &mut Relation) -> Result<(), Error> {
        match relation.window_results.take() {
            _ if self.is_materialized_view => {}
            // A batch query reads the current rows, also those of open windows.
            Some(WindowResults::Table(_)) if self.is_batch => {}
            Some(WindowResults::Table(scan)) => {
                self.change_scan(scan, |site| site.read_final_results());
                self.drop_deletions(relation)?;
            }
            Some(WindowResults::Aggregate { node, .. }) => {
                if let NodeKind::Aggregate(aggregate) = &mut self.graph.nodes[node].kind
                    && let Some(window) = &mut aggregate.window
                {
                    (window.emit, window.retention_ms) = (Emit::Final, None);
                }
            }
            None => {}
        }
        Ok(())
    }

    /// Prepares the input of `operation`, which cannot handle retractions.
    pub(super) fn require_append_only(
        &mut self,
        relation: &mut Relation,
        operation: &str,
        at: Location,
    ) -> Result<(), Error> {
        self.read_final_results(relation)?;
        if self.is_batch {
            self.keep_final_rows(relation)?;
        }
        if self.is_append_only(relation) {
            return Ok(());
        }
        if self.is_materialized_view {
            return Err(super::materialized_view::not_maintainable(at, &format!("{operation} over changing rows")));
        }
        let error = Error::at(at, format!("this TABLE is not append-only, so it cannot be used with {operation}"));
        Err(error.expected("a STREAM, or a windowed table, whose final results are read; or CREATE MATERIALIZED VIEW"))
    }

    /// Makes the result of a query a table that another query can read.
    pub(super) fn relation_of(&mut self, selection: Selection) -> Result<Relation, Error> {
        let keeps_order = self.has_batch_results() && !selection.order_by.is_empty();
        if !selection.order_by.is_empty() && !selection.is_limited && !self.has_batch_results() {
            self.notice(Notice::new(Code::NoEffect, "ORDER BY without LIMIT has no effect in a subquery or view."));
        }
        let Selection { mut relation, fields, order_by, .. } = selection;
        let mut row_order = std::mem::take(&mut relation.scope.row_order);
        if keeps_order {
            let value = |column: usize| TypedExpr::new(Expr::Column(column), self.field(&relation, column).data_type);
            row_order = order_by.iter().map(|key| (value(key.column), *key)).collect();
        }
        relation.order = if self.has_batch_results() { order_by } else { Vec::new() };
        let selected_count = fields.columns.len();
        let mut all = fields.selected();
        all.extend(fields.key);
        let columns = self.append(&mut relation, &all)?;
        if keeps_order {
            // All calls must break ties alike, or their lists would not line up.
            for (field, &column) in all[..selected_count].iter().zip(&columns) {
                if row_order.iter().all(|(_, key)| key.column != column) {
                    let value = TypedExpr::new(Expr::Column(column), field.data_type.clone());
                    row_order.push((value, SortKey::ascending(column)));
                }
            }
        }
        all.iter_mut()
            .zip(columns)
            .for_each(|(it, column)| it.expr = postgresql::retyped(&it.expr, Expr::Column(column), self.context));
        relation.record.key = all.split_off(selected_count);
        let named = |field: Field| (field.name, TypedExpr::new(field.expr, field.data_type));
        // The row's time and window can be read even if they were not selected.
        let row_time = relation.time.row.map(|column| TypedExpr::new(Expr::Column(column), Type::BigInt));
        let mut hidden: Vec<_> = row_time.map(|time| ("ROWTIME".to_owned(), time)).into_iter().collect();
        hidden.extend(super::scan::window_bound_names(&relation.record));
        let record_time = relation.time.processing.first().copied();
        let declared = all.into_iter().map(named).collect();
        let has_lost_order = relation.scope.has_lost_order && !keeps_order;
        relation.scope = Scope::of_columns(relation.scope.rules, declared, hidden, record_time, self.context);
        relation.scope.row_order = row_order;
        relation.scope.has_lost_order = has_lost_order;
        relation.lenient_from = None;
        self.trace(&mut relation);
        Ok(relation)
    }

    /// Turns the computed columns of a relation's scope into columns of its node, so that an outer
    /// join makes them null.
    pub(super) fn compute_scope(&mut self, relation: &mut Relation) -> Result<(), Error> {
        let mut fields = Vec::new();
        relation.scope.for_each_value(&mut |name, value| {
            fields.push(super::relation::field_of(name.to_owned(), value.clone()));
        });
        let mut columns = self.append(relation, &fields)?.into_iter();
        relation.scope.for_each_value(&mut |_, value| {
            value.expr = postgresql::retyped(&value.expr, columns.next().map_or(NULL, Expr::Column), self.context)
        });
        Ok(())
    }
}
