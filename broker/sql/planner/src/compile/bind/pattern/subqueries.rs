//! The subqueries of `DEFINE` and `MEASURES`. They become columns of the input, so they cannot refer
//! to the match. `A.x IN (query)` is computed for every row, and read like a column of `A`.

use super::argument::{ArgumentResolver, reads_match};
use super::variables::Variables;
use crate::compile::bind::relation::Relation;
use crate::compile::bind::{Binder, Context, is_subquery};
use crate::compile::scope::Scope;
use crate::compile::typer::{compile_expr, location_of};
use crate::optimize::expressions::columns_of;
use crate::sql::walk::{contains, find_all, function_name, operands};
use crate::sql::{Error, MatchClause, Query};

impl Binder<'_> {
    /// Computes the subqueries, and returns the columns of those that are the same in all rows. As
    /// keys, these are available even for an empty match.
    pub(super) fn append_subqueries(
        &mut self,
        query: &Query,
        input: &mut Relation,
        clause: &MatchClause,
        variables: &Variables,
        cx: Context<'_>,
    ) -> Result<Vec<usize>, Error> {
        let mut constants = Vec::new();
        for expr in find_all(clause.expressions(), is_subquery) {
            if !self.is_batch {
                let error =
                    Error::unsupported(clause.at, "a subquery is not supported in a continuous MATCH_RECOGNIZE");
                return Err(error.expected("its result as a column of the input, from a lookup join"));
            }
            self.trace(input);
            let mut scope = Scope::empty(input.scope.rules, self.context);
            let mut resolver = ArgumentResolver::new(&input.scope, self.width(input.node), variables);
            for operand in operands(expr) {
                if contains(operand, |it| function_name(it).is_some_and(|name| reads_match(&name))) {
                    let message = "only the columns of one row can be compared with the rows of a subquery";
                    return Err(Error::unsupported(location_of(operand), message)
                        .expected("the navigation around the comparison, like PREV(x IN (SELECT ...))"));
                }
                scope.add_computed(operand, compile_expr(operand, &mut resolver)?);
            }
            let is_constant = resolver.rows.is_none();
            let rows = self.compute_subqueries(query, Relation { scope, ..input.clone() }, &[expr], cx)?;
            if let Some(value) = rows.scope.find_computed(expr) {
                if is_constant {
                    constants.extend(columns_of(&value.expr));
                }
                input.scope.add_computed(expr, value.clone());
            }
            *input = Relation { scope: input.scope.clone(), ..rows };
        }
        constants.sort_unstable();
        constants.dedup();
        Ok(constants)
    }
}
