//! `UNNEST` in `FROM`, and `EXPLODE` in expressions.

use super::check::expressions;
use super::from::check_name_count;
use super::relation::{Relation, field_of};
use super::set_functions::is_set_call;
use super::{Binder, Context, calc};
use crate::compile::postgresql;
use crate::compile::scope::{Scope, TypedExpr};
use crate::compile::typer::{RowResolver, compile_expr, condition, location_of};
use crate::compile::{call, nested};
use crate::sql::walk::{find_all, function_name, operands};
use crate::sql::{Error, Join, Query, TABLE_FUNCTION};
use leat_plan::Field;
use leat_plan::graph::{JoinKind, NodeKind, Unnest};
use leat_values::expr::Expr;
use leat_values::value::Type;
use sqlparser::ast;

/// During compilation the elements are numbered from this index, because the arrays are not columns
/// yet.
const FIRST_ELEMENT: usize = usize::MAX / 2;

pub(super) fn is_explode(expr: &ast::Expr) -> bool {
    function_name(expr).is_some_and(|name| ["EXPLODE", "UNNEST", "CUBE_EXPLODE"].contains(&name.as_str()))
}

/// Whether a join with `UNNEST` only repeats and filters rows. Any other is one with a lateral subquery.
pub(super) fn is_row_by_row(join: &Join) -> bool {
    let matches_all = join.on.iter().all(|on| on.to_string().eq_ignore_ascii_case("TRUE"));
    join.using.is_empty() && (join.kind == JoinKind::Inner || (join.kind == JoinKind::Left && matches_all))
}

impl Binder<'_> {
    /// Repeats each row for the elements of the arrays. Returns these, followed by their position.
    pub(super) fn add_unnest(
        &mut self,
        input: Relation,
        arrays: Vec<TypedExpr>,
        is_outer: bool,
    ) -> Result<(Relation, Vec<TypedExpr>), Error> {
        let mut relation = self.normalize(input)?;
        let arrays: Vec<Field> = arrays.into_iter().map(|array| field_of("array".to_owned(), array)).collect();
        let unnest = Unnest { arrays: self.append(&mut relation, &arrays)?, is_outer };
        let mut columns = self.columns(relation.node).to_vec();
        let first = columns.len();
        columns.extend(arrays.into_iter().map(|array| match array.data_type {
            Type::Array(element) => ("element".to_owned(), *element),
            _ => ("element".to_owned(), Type::Null),
        }));
        columns.push(("ordinality".to_owned(), Type::Integer));
        let added = columns.iter().enumerate().skip(first);
        let added =
            added.map(|(column, (_, data_type))| TypedExpr::new(Expr::Column(column), data_type.clone())).collect();
        relation.node = self.add(NodeKind::Unnest(unnest), vec![relation.node], columns)?;
        (relation.record.is_key_unique, relation.record.is_windowed, relation.record.is_final) = (false, false, None);
        relation.versions = None;
        Ok((relation, added))
    }

    /// Computes the `EXPLODE` calls of a query. Their arrays are zipped.
    pub(super) fn explode(&mut self, query: &Query, input: Relation, cx: Context<'_>) -> Result<Relation, Error> {
        let calls = find_all(expressions(query), |it| {
            is_explode(it) && !(self.has_batch_results() && is_set_call(it, input.scope.rules))
        });
        if calls.is_empty() {
            return Ok(input);
        }
        let input = self.compute_operand_subqueries(query, input, &calls, cx)?;
        let collector = input.scope.clone().with_elements_from(FIRST_ELEMENT);
        let elements = calls.iter().map(|call| compile_expr(call, &mut RowResolver(&collector)));
        let elements: Vec<TypedExpr> = elements.collect::<Result<_, _>>()?;
        let arrays = collector.into_exploded();
        if arrays.iter().any(|array| calc::uses_column(&array.expr, |column| column >= FIRST_ELEMENT)) {
            let error = Error::unsupported(location_of(calls[0]), "EXPLODE within EXPLODE is not supported");
            return Err(error.expected("a subquery for the inner one"));
        }
        let (mut relation, added) = self.add_unnest(input, arrays, false)?;
        let first = self.width(relation.node) - added.len();
        for (call, mut element) in calls.into_iter().zip(elements) {
            element.expr.map_columns(&|column| column.checked_sub(FIRST_ELEMENT).map_or(column, |index| first + index));
            relation.scope.add_computed(call, element);
        }
        Ok(relation)
    }

    /// A join with `UNNEST(arrays)`.
    pub(super) fn join_unnest(
        &mut self,
        query: &Query,
        mut input: Relation,
        join: &Join,
        arrays: &[ast::Expr],
        with_ordinality: bool,
        cx: Context<'_>,
    ) -> Result<Relation, Error> {
        cx.enclose(&mut input.scope);
        self.resolve_outer_aggregates(arrays, &mut input.scope, cx)?;
        let input = self.compute_operand_subqueries(query, input, &Vec::from_iter(arrays), cx)?;
        let relation = self.unnest(input, join, arrays, with_ordinality)?;
        let on = join.on.as_deref().filter(|on| !on.to_string().eq_ignore_ascii_case("TRUE"));
        let mut relation = self.compute_operand_subqueries(query, relation, on.as_slice(), cx)?;
        let on = on.map(|on| condition(on, &mut RowResolver(&relation.scope))).transpose()?;
        self.filter(&mut relation, on.into_iter().collect())?;
        relation.scope.set_outer(None);
        Ok(relation)
    }

    fn unnest(
        &mut self,
        mut input: Relation,
        join: &Join,
        arrays: &[ast::Expr],
        with_ordinality: bool,
    ) -> Result<Relation, Error> {
        let (table, rules) = (&join.table, input.scope.rules);
        let function = arrays.first().filter(|it| function_name(it).is_some_and(|name| name == TABLE_FUNCTION));
        let (arrays, results) = match function.and_then(|it| operands(it).pop()) {
            Some(call)
                if !rules.has_postgres_types && function_name(call).is_some_and(|name| name != "GENERATE_SERIES") =>
            {
                let error = Error::unsupported(table.at, "this table function is not supported");
                return Err(error.expected("a name, a subquery, a window function, UNNEST or GENERATE_SERIES in FROM"));
            }
            Some(call) => self.rows_of_call(call, &mut input).map(|(array, results)| (vec![array], Some(results)))?,
            None => (arrays.iter().map(|array| array_of(array, &input.scope)).collect::<Result<Vec<_>, _>>()?, None),
        };
        let is_hidden = rules.wildcard_omits_elements && results.is_none() && !self.is_constant(&input);
        let (mut relation, mut elements) = self.add_unnest(input, arrays, join.kind == JoinKind::Left)?;
        if let Some(results) = results {
            elements[0] = results.value(elements[0].clone(), &elements[1], self.context)?;
        }
        let ordinality = elements.pop().filter(|_| with_ordinality);
        // A row becomes a column for each field, unless the alias names one column for it.
        let keeps_rows = table.columns.len() == elements.len() + usize::from(with_ordinality);
        let mut columns = Vec::new();
        for element in elements {
            match (&element.data_type, &table.alias) {
                (Type::Struct(_), _) if !keeps_rows => columns.extend(nested::fields(&element, table.at)?),
                (_, Some(alias)) if columns.is_empty() => columns.push((postgresql::folded(alias, rules), element)),
                _ if rules.has_postgres_types => columns.push(("unnest".to_owned(), element)),
                _ => columns.push((format!("EXPR${}", columns.len()), element)),
            }
        }
        columns.extend(ordinality.map(|ordinality| match rules.has_postgres_types {
            true => ("ordinality".to_owned(), TypedExpr::new(ordinality.expr, Type::BigInt)),
            false => ("ORDINALITY".to_owned(), ordinality),
        }));
        let name_count = if rules.has_postgres_types { table.columns.len() } else { columns.len() };
        check_name_count(&table.columns, name_count.min(columns.len()))?;
        columns.iter_mut().zip(&table.columns).for_each(|((name, _), alias)| *name = postgresql::folded(alias, rules));
        // ksqlDB's `*` has only the columns of sources.
        let (mut declared, mut hidden) = if is_hidden { (Vec::new(), columns) } else { (columns, Vec::new()) };
        let name = function.and_then(|it| function_name(operands(it).pop()?)).unwrap_or_default();
        if let Some(first) =
            declared.first_mut().filter(|_| name.contains("_ARRAY_ELEMENTS") && table.columns.is_empty())
        {
            // The column has a name of its own, and the alias stands for it too.
            hidden.push((std::mem::replace(&mut first.0, "value".to_owned()), first.1.clone()));
        }
        let qualifiers = table.alias.iter().map(|alias| alias.text.clone()).collect();
        let elements = Scope::of_columns(rules, declared, hidden, None, self.context).qualified(qualifiers);
        relation.scope = Scope::joined(relation.scope, elements, Vec::new());
        Ok(relation)
    }
}

/// Compiles an argument of `UNNEST`. A map is an array of its entries.
pub(super) fn array_of(expr: &ast::Expr, scope: &Scope) -> Result<TypedExpr, Error> {
    let (typed, at) = (compile_expr(expr, &mut RowResolver(scope))?, location_of(expr));
    match typed.data_type {
        Type::Array(_) => Ok(typed),
        Type::Map(..) => call::function("MAP_ENTRIES", scope.rules, vec![typed], at, &scope.context),
        other => Err(Error::at(at, format!("{other} has no elements")).expected("an array or a map")),
    }
}
