//! `DISTINCT ON`: the first row of each key, which is a rank with the limit 1.

use super::rank::unlimited_rank;
use super::relation::{Record, Relation, Selection};
use super::{Binder, Changes, Context};
use crate::compile::postgresql::{is_column, retyped};
use crate::compile::query::implicit_name;
use crate::sql::{Error, Query};
use leat_plan::Field;
use leat_plan::graph::{Rank, RankFunction, RankMode, SortKey};
use leat_values::expr::Expr;
use sqlparser::ast;

impl Binder<'_> {
    /// Like [`Binder::select_from`], for a query with `DISTINCT ON (on)`.
    pub(super) fn select_distinct_on(
        &mut self,
        query: &Query,
        on: &[ast::Expr],
        input: Relation,
        conjuncts: Vec<&ast::Expr>,
        cx: Context<'_>,
    ) -> Result<Selection, Error> {
        self.session.corrections().require_extended_syntax("DISTINCT ON", query.at)?;
        // Its expressions are resolved like those of `ORDER BY`.
        let mut rows = Box::new(Query { offset: 0, limit: None, fetch: None, ..query.clone() });
        rows.select.distinct = None;
        let as_order = |expr| ast::OrderByExpr {
            expr,
            options: ast::OrderByOptions { sort: None, nulls_first: None },
            with_fill: None,
        };
        rows.order_by.extend(on.iter().cloned().map(as_order));
        let Selection { relation, mut fields, mut order_by, .. } = self.select_from(&rows, input, conjuncts, cx)?;
        let mut input = self.normalize_for(relation, cx.changes)?;
        let (mut partition, mut keys) = (Vec::new(), Vec::<Field>::new());
        for (key, expr) in order_by.split_off(order_by.len() - on.len()).into_iter().zip(on) {
            if !partition.contains(&key.column) {
                let is_unused = |name: &String| keys.iter().chain(&fields.selected()).all(|other| other.name != *name);
                let name = implicit_name(expr, cx.session).filter(is_unused);
                let name = name.unwrap_or_else(|| cx.session.generated_name(&format!("key_{}", keys.len())));
                let selected =
                    fields.selected().into_iter().find(|field| is_column(&field.expr, key.column, self.context));
                let expr = selected.map_or(Expr::Column(key.column), |field| field.expr);
                keys.push(Field { name, expr, ..self.field(&input, key.column) });
                partition.push(key.column);
            }
        }
        let order = order_by.iter().copied().filter(|key| !partition.contains(&key.column)).collect();
        let mut rank = Rank { limit: 1, ..unlimited_rank(partition, order, RankFunction::RowNumber) };
        if rank.order.is_empty()
            && cx.changes == Changes::Refused
            && !self.has_batch_results()
            && self.is_append_only(&input)
        {
            rank.mode = RankMode::OnArrival;
        } else {
            // The results break ties, so that a maintained query picks the row of its batch query.
            let selected = fields.selected();
            for (field, column) in selected.iter().zip(self.append(&mut input, &selected)?) {
                let all = fields.key.iter_mut().chain(&mut fields.value);
                if keys.iter().all(|key| key.expr != field.expr) {
                    all.filter(|it| it.expr == field.expr)
                        .for_each(|it| it.expr = retyped(&field.expr, Expr::Column(column), self.context));
                }
                rank.order.push(SortKey::ascending(column));
            }
        }
        let (mut relation, _) = self.add_rank(input, rank, Vec::new())?;
        self.expire_keys(relation.node, query, cx)?;
        let is_rekeyed = !query.partition_by.is_empty();
        let keys = if is_rekeyed { fields.key.clone() } else { keys };
        relation.record = Record { is_key_unique: !is_rekeyed, ..Record::keyed_by(keys.clone()) };
        self.limit(query, Selection { relation, fields: fields.with_key(keys), order_by, is_limited: true }, cx)
    }
}
