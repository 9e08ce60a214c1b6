//! Relations that read no topic: `VALUES`, and the one row of a `SELECT` without `FROM`.

use super::relation::{Relation, Selection};
use super::{Binder, Context, STATEMENT};
use crate::compile::Action;
use crate::compile::catalog::{Definition, Dialect, SourceKind};
use crate::compile::coerce::unify;
use crate::compile::postgresql;
use crate::compile::scope::{Scope, TypedExpr};
use crate::compile::session::DialectRules;
use crate::compile::typer::ConstantResolver;
use crate::compile::typer::{RowResolver, compile_expr, location_of};
use crate::sql::walk::item_expr;
use crate::sql::{Error, Query};
use leat_plan::graph::{NodeKind, Values};
use leat_plan::{Format, TimestampFormat};
use leat_values::expr::Expr;
use leat_values::guard::SizeCounter;
use leat_values::value::{Type, Value};
use sqlparser::ast;
use sqlparser::tokenizer::Location;
use std::sync::LazyLock;

/// Gives its formats to a statement that reads no topic.
static NO_SOURCE: LazyLock<Definition> = LazyLock::new(|| Definition {
    kind: SourceKind::Stream,
    dialect: Dialect::Standard,
    value_format: Format::Json,
    timestamps: TimestampFormat::Sql,
    materialized: false,
    ..Definition::virtual_table("VALUES".to_owned(), Vec::new())
});

pub(super) fn evaluate(expr: &Expr, row: &[Value], at: Location) -> Result<Value, Error> {
    expr.eval(row).map(std::borrow::Cow::into_owned).map_err(|error| Error::evaluating(at, error))
}

impl Context<'_> {
    /// The rules for a relation that reads no topic.
    pub(super) fn constant_rules(&self) -> DialectRules {
        self.session.rules(self.constant_dialect.unwrap_or(Dialect::Standard))
    }
}

impl Binder<'_> {
    /// The source whose dialect and formats a relation's results have. For a constant relation, that
    /// is the next source of the statement, or else its first.
    pub(super) fn source(&self, relation: &Relation) -> &Definition {
        self.scans.get(relation.scan).or(self.scans.first()).map_or(&*NO_SOURCE, |site| &site.definition)
    }

    /// Whether a relation reads no topic.
    pub(super) fn is_constant(&self, relation: &Relation) -> bool {
        self.graph.constant()[relation.node]
    }

    /// The dialect for the constant relations of a statement or view: that of its first source.
    pub(super) fn constant_dialect(&self, query: &Query, cx: Context<'_>) -> Dialect {
        match query.source_names().into_iter().find_map(|name| self.definition(name, cx).ok()) {
            Some(source) => source.dialect,
            // As in the releases in which this was the only query without a source.
            None if query.from.is_none() && query.nested_form().is_none() => Dialect::Flink,
            None => Dialect::Standard,
        }
    }

    pub(super) fn add_values(
        &mut self,
        values: Values,
        columns: Vec<(String, Type)>,
        rules: DialectRules,
    ) -> Result<Relation, Error> {
        if !self.is_batch {
            self.session.corrections().require_extended_syntax("a query without a topic in FROM", STATEMENT)?;
        }
        if let Values::Rows(rows) = &values {
            self.size += rows.len() * columns.len();
        }
        self.is_flat = false;
        let named = columns.iter().cloned().enumerate();
        let named = named.map(|(column, (name, data_type))| (name, TypedExpr::new(Expr::Column(column), data_type)));
        let scope = Scope::of_columns(rules, named.collect(), Vec::new(), None, self.context);
        let node = self.add(NodeKind::Values(values), Vec::new(), columns)?;
        Ok(Relation::new(node, scope, self.scans.len()))
    }

    /// One row without columns.
    pub(super) fn single_row(&mut self, rules: DialectRules) -> Result<Relation, Error> {
        self.add_values(Values::Rows(vec![Vec::new()]), Vec::new(), rules)
    }

    /// Evaluates the rows of `VALUES`, which have the same length.
    pub(super) fn values(&mut self, rows: &[Vec<ast::Expr>], rules: DialectRules) -> Result<Relation, Error> {
        let context = self.context;
        let (scope, mut size) = (Scope::empty(rules, context), SizeCounter::default());
        let (mut values, mut columns) = (vec![Vec::new(); rows.len()], Vec::new());
        let mut originals = Vec::new();
        for (column, first) in rows.first().into_iter().flatten().enumerate() {
            let typed = rows.iter().map(|row| compile_expr(&row[column], &mut RowResolver(&scope)));
            let mut typed = typed.collect::<Result<Vec<_>, _>>()?;
            postgresql::align(&mut typed, &ConstantResolver(rules, context), location_of(first))?;
            crate::compile::strict::align(&mut typed, rules, context);
            let (exprs, data_type) = unify(typed, location_of(first), context)?;
            for (index, expr) in exprs.iter().enumerate() {
                let value = evaluate(expr, &[], location_of(&rows[index][column]))?;
                size.add(value.memory_bytes());
                values[index].push(value);
            }
            originals.push((postgresql::representative(&exprs, &data_type, context), Expr::Coalesce(exprs)));
            columns.push((format!("column{}", column + 1), data_type));
        }
        let mut relation = self.add_values(Values::Rows(values), columns, rules)?;
        relation.scope.for_each_value(&mut |_, value| {
            if let Expr::Column(column) = value.expr {
                let (first, all) = &originals[column];
                value.expr = postgresql::retyped(
                    first,
                    postgresql::marked_like(value.clone(), all, &ConstantResolver(rules, context)).expr,
                    context,
                );
            }
        });
        Ok(relation)
    }

    /// The result of a query that only selects constants. It needs no operator, so `SELECT 1` never
    /// waits for other queries.
    pub(super) fn fold_to_row(&self, query: &Query, selection: &Selection) -> Result<Option<Action>, Error> {
        let has_series = !super::set_functions::selected_calls(query, selection.relation.scope.rules).is_empty();
        if query.from.is_some() || has_series || self.graph.nodes.len() > 1 {
            return Ok(None);
        }
        let (mut columns, mut values) = (Vec::new(), Vec::new());
        for (index, field) in selection.fields.selected().into_iter().enumerate() {
            let at = query.select.projection.get(index).and_then(item_expr).map_or(query.at, location_of);
            postgresql::note_interval(&field, selection.relation.scope.rules, self.context);
            let result_type =
                postgresql::result_type(&field, &self.lineage(selection.relation.node), selection.relation.scope.rules);
            let expr = crate::compile::time::displayed(field.expr, &field.data_type, selection.relation.scope.rules);
            values.push(evaluate(&postgresql::displayed(expr), &[], at)?);
            columns.push((postgresql::result_name(&field.name, selection.relation.scope.rules), result_type));
        }
        Ok(Some(Action::Row { columns, values }))
    }
}
