//! Expands `ROLLUP`, `CUBE` and `GROUPING SETS` into a list of sets, and computes `GROUPING`.

use crate::compile::call::arguments;
use crate::compile::context::CompileContext;
use crate::compile::scope::TypedExpr;
use crate::compile::typer::location_of;
use crate::sql::Error;
use crate::sql::walk::{called_name, function_name};
use leat_values::SqlState;
use leat_values::expr::Expr;
use leat_values::value::{Type, Value};
use sqlparser::ast;

/// The same limit as PostgreSQL's. Each row is aggregated once for each set.
const SETS_MAX: usize = 4096;

/// A set has a bit for each expression or key.
type Set = u128;

/// The sets of a `GROUP BY`, which are numbered from 1. The empty ones are last.
#[derive(Debug)]
pub(in crate::compile) struct GroupingSets(Vec<Set>);

/// Whether an element of `GROUP BY` stands for a list of sets.
pub(in crate::compile) fn is_set_list(expr: &ast::Expr) -> bool {
    function_name(expr).is_some_and(|name| ["ROLLUP", "CUBE", "GROUPING SETS"].contains(&name.as_str()))
}

impl GroupingSets {
    /// The distinct expressions in the elements of a `GROUP BY`, and the sets of these.
    pub(in crate::compile) fn expand<'a>(
        elements: &'a [ast::Expr],
        context: &CompileContext,
    ) -> Result<(Vec<&'a ast::Expr>, GroupingSets), Error> {
        let mut exprs = Vec::new();
        let sets = sets_of_all(elements, &mut exprs, context)?;
        Ok((exprs, GroupingSets(sets)))
    }

    /// Turns sets of expressions into sets of keys, given the key of each expression.
    pub(in crate::compile) fn of_keys(self, keys: &[Option<usize>]) -> GroupingSets {
        let convert = |set: Set| {
            let members = keys.iter().enumerate().filter(|(index, _)| (set >> index) & 1 == 1);
            members.filter_map(|(_, key)| *key).fold(0, |set: Set, key| set | (1 << key))
        };
        let mut sets: Vec<Set> = self.0.into_iter().map(convert).collect();
        sets.sort_by_key(|set| *set == 0);
        GroupingSets(sets)
    }

    pub(in crate::compile) fn count(&self) -> usize {
        self.0.len()
    }

    pub(in crate::compile) fn empty_count(&self) -> usize {
        self.0.iter().filter(|set| **set == 0).count()
    }

    pub(in crate::compile) fn contains(&self, number: usize, member: usize) -> bool {
        (self.0[number - 1] >> member) & 1 == 1
    }

    pub(in crate::compile) fn all_contain(&self, member: usize) -> bool {
        (1..=self.count()).all(|number| self.contains(number, member))
    }

    /// `GROUPING` of some keys, given the column with the number of the set.
    pub(super) fn grouping(&self, keys: &[usize], column: usize) -> TypedExpr {
        let bits = |set: &Set| keys.iter().fold(0_i64, |bits, key| (bits << 1) | i64::from((set >> key) & 1 == 0));
        let values = Expr::Literal(Value::Array(self.0.iter().map(bits).map(Value::Int).collect()));
        TypedExpr::new(Expr::Element(values.into(), Expr::Column(column).into()), Type::Integer)
    }
}

fn sets_of_all<'a>(
    elements: &'a [ast::Expr],
    exprs: &mut Vec<&'a ast::Expr>,
    context: &CompileContext,
) -> Result<Vec<Set>, Error> {
    elements
        .iter()
        .try_fold(vec![0], |sets: Vec<Set>, element| product(&sets, &sets_of(element, exprs, context)?, element))
}

fn sets_of<'a>(
    element: &'a ast::Expr,
    exprs: &mut Vec<&'a ast::Expr>,
    context: &CompileContext,
) -> Result<Vec<Set>, Error> {
    let at = location_of(element);
    let call = match element {
        ast::Expr::Nested(inner) => return sets_of(inner, exprs, context),
        ast::Expr::Tuple(elements) => return sets_of_all(elements, exprs, context),
        ast::Expr::Function(call) if is_set_list(element) => call,
        _ => {
            let index = exprs.iter().position(|other| *other == element).unwrap_or(exprs.len());
            if index == Set::BITS as usize {
                return Err(Error::at(at, format!("grouping sets can have at most {index} expressions")));
            }
            if index == exprs.len() {
                exprs.push(element);
            }
            return Ok(vec![1 << index]);
        }
    };
    let (name, items) = (called_name(call), arguments(call, at, context)?);
    if items.is_empty() || call.filter.is_some() || call.over.is_some() {
        return Err(Error::at(at, format!("invalid {name}")).expected(format!("{name} (a, (b, c), ...)")));
    }
    let mut sets: Vec<Set> = if name == "GROUPING SETS" { Vec::new() } else { vec![0] };
    for item in items {
        match (name.as_str(), sets_of(item, exprs, context)?.as_slice()) {
            ("GROUPING SETS", listed) => sets.extend_from_slice(listed),
            ("ROLLUP", &[set]) => sets.insert(0, sets[0] | set),
            (_, &[set]) => sets = product(&sets, &[set, 0], element)?,
            _ => {
                return Err(
                    Error::at(at, format!("{name} cannot contain other grouping sets")).expected("GROUPING SETS")
                );
            }
        }
        check_count(sets.len(), element)?;
    }
    Ok(sets)
}

fn product(left: &[Set], right: &[Set], element: &ast::Expr) -> Result<Vec<Set>, Error> {
    check_count(left.len() * right.len(), element)?;
    Ok(left.iter().flat_map(|left| right.iter().map(move |right| left | right)).collect())
}

fn check_count(count: usize, element: &ast::Expr) -> Result<(), Error> {
    if count <= SETS_MAX {
        return Ok(());
    }
    let error = Error::of(
        SqlState::STATEMENT_TOO_COMPLEX,
        location_of(element),
        format!("GROUP BY has more than {SETS_MAX} grouping sets"),
    );
    Err(error.expected("GROUPING SETS with only those that are needed"))
}
