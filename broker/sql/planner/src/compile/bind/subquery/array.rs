//! `ARRAY(query)`: the rows in the order of `ORDER BY`, and then of their values.

use super::Subquery;
use super::value::{Outer, call};
use crate::compile::aggregate::{MAX_LIMIT_ARGUMENT, sortable_row};
use crate::compile::bind::Binder;
use crate::compile::bind::relation::field_of;
use crate::compile::postgresql;
use crate::compile::scope::TypedExpr;
use crate::sql::Error;
use leat_plan::{AggregateCall, Function};
use leat_values::expr::Expr;
use leat_values::expr::function::CHECK_SIZE;
use leat_values::value::{Type, Value};

impl Binder<'_> {
    pub(super) fn array_of_rows(
        &mut self,
        outer: &mut Outer<'_, '_>,
        mut subquery: Subquery,
    ) -> Result<TypedExpr, Error> {
        let fields = subquery.selection.fields.selected();
        postgresql::note_widened(&fields[0].expr, "in an array", self.context);
        let column = self.append(&mut subquery.selection.relation, &fields)?[0];
        let rows = self.subquery_rows(outer, &subquery, false)?;
        let typed = |column: usize| TypedExpr::new(Expr::Column(column), self.columns(rows.node)[column].1.clone());
        let keys = subquery.selection.order_by.iter().map(|key| (typed(key.column), *key)).collect();
        let row = field_of("row".to_owned(), sortable_row(keys, typed(column)));
        let data_type = Type::Array(typed(column).data_type.into());
        let list =
            Function::SortedList { limit: MAX_LIMIT_ARGUMENT as usize + 1, is_distinct: false, takes_last: false };
        let list = AggregateCall { result_type: data_type.clone(), ..call(list, Some(row)) };
        let groups = self.group_node(rows.node, rows.keys, vec![list])?;
        let list = Expr::Column(self.join_groups(outer, groups, &rows.outer_keys)?);
        let message = format!("the subquery of ARRAY has more than {MAX_LIMIT_ARGUMENT} rows; add LIMIT");
        let arguments =
            vec![list, Expr::Literal(Value::Int(MAX_LIMIT_ARGUMENT)), Expr::Literal(Value::string(&message))];
        let or_empty = Expr::Coalesce(vec![Expr::Call(&CHECK_SIZE, arguments, None), Expr::Array(Vec::new())]);
        Ok(TypedExpr::new(or_empty, data_type))
    }
}
