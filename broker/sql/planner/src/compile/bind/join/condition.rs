//! A join's condition: its equalities, which partition the rows, and the rest.

use crate::compile::bind::calc::{boolean, not, uses_column};
use crate::compile::bind::relation::Relation;
use crate::compile::coerce::coerce_pair;
use crate::compile::coercion;
use crate::compile::context::CompileContext;
use crate::compile::query::implicit_name;
use crate::compile::scope::{Scope, TypedExpr};
use crate::compile::session::{DialectRules, Session};
use crate::compile::strict;
use crate::compile::typer::{RowResolver, compile_expr, condition, location_of};
use crate::notice::{Code, Notice};
use crate::optimize::conditions::comparable_double;
use crate::sql::Error;
use leat_plan::Field;
use leat_values::expr::{Comparison, Expr};
use leat_values::value::Type;
use sqlparser::ast::{self, BinaryOperator};
use sqlparser::tokenizer::Location;

/// In an expression over both sides, the right columns are numbered from this index, because the
/// left side may still get more columns.
pub(in crate::compile::bind) const RIGHT: usize = usize::MAX / 4;

/// The conjuncts of a join.
#[derive(Debug, Default)]
pub(in crate::compile::bind) struct Condition {
    pub(in crate::compile::bind) equalities: Vec<Equality>,
    /// Expressions over both sides.
    pub(in crate::compile::bind) others: Vec<Expr>,
}

/// `left = right`. Each operand is an expression over its own side.
#[derive(Debug, Clone)]
pub(in crate::compile::bind) struct Equality {
    /// The operands, converted to `data_type`.
    pub(in crate::compile::bind) exprs: [Expr; 2],
    pub(super) data_type: Type,
    /// The operands as written, with their names if they have any.
    pub(super) operands: [(Option<String>, TypedExpr); 2],
    pub(super) nulls_match: bool,
    /// It matches an outer row with the rows of its subquery, and is no part of the record key.
    pub(super) is_correlation: bool,
    /// The rules of a comparison that the statement spells out.
    pub(super) rules: Option<DialectRules>,
}

/// Which sides an expression over both uses.
pub(super) fn sides_of(expr: &Expr) -> [bool; 2] {
    [uses_column(expr, |column| column < RIGHT), uses_column(expr, |column| column >= RIGHT)]
}

/// Renumbers the right columns of an expression over both sides to start at `first_right`.
pub(super) fn with_right_at(mut expr: Expr, first_right: usize) -> Expr {
    expr.map_columns(&|column| column.checked_sub(RIGHT).map_or(column, |column| first_right + column));
    expr
}

pub(super) fn shifted(mut expr: Expr, offset: usize) -> Expr {
    expr.map_columns(&|column| column + offset);
    expr
}

impl Equality {
    /// The equality as an expression over both sides.
    pub(super) fn to_expr(&self) -> Expr {
        let [left, right] =
            [self.exprs[0].clone(), shifted(self.exprs[1].clone(), RIGHT)].map(|expr| match self.rules {
                Some(rules) => Box::new(strict::comparable(expr, &self.data_type, rules)),
                None => Box::new(expr),
            });
        if self.nulls_match { not(Expr::Distinct(left, right)) } else { Expr::Compare(Comparison::Eq, left, right) }
    }

    /// An expression over both sides for whether the equality is true or unknown.
    pub(in crate::compile::bind) fn is_not_false(&self) -> Expr {
        Expr::Distinct(self.to_expr().into(), boolean(false).into())
    }

    /// Like [`Equality::field`], but its bytes are equal exactly if `=` is true: -0.0 becomes 0.0,
    /// and NaN becomes null unless it equals itself.
    pub(super) fn comparable_field(&self, side: usize) -> Field {
        let field = self.field(side);
        if self.data_type != Type::Double || self.nulls_match {
            return field;
        }
        if let Some(rules) = self.rules.filter(|rules| rules.has_one_zero) {
            return Field { expr: strict::canonical(field.expr, &self.data_type, rules), ..field };
        }
        Field { expr: comparable_double(&field.expr), ..field }
    }

    pub(super) fn field(&self, side: usize) -> Field {
        let name = self.operands[side].0.clone().unwrap_or_else(|| "key".to_owned());
        Field { name, data_type: self.data_type.clone(), expr: self.exprs[side].clone() }
    }
}

impl Condition {
    /// Rows match if their fields, which have the same types, are pairwise equal or both null.
    pub(in crate::compile::bind) fn not_distinct(left: Vec<Field>, right: Vec<Field>) -> Condition {
        let equality = |(left, right): (Field, Field)| Equality {
            exprs: [left.expr.clone(), right.expr.clone()],
            data_type: left.data_type.clone(),
            operands: [left, right].map(|field| (Some(field.name), TypedExpr::new(field.expr, field.data_type))),
            nulls_match: true,
            is_correlation: false,
            rules: None,
        };
        Condition { equalities: left.into_iter().zip(right).map(equality).collect(), others: Vec::new() }
    }

    /// Rows match if these fields of the left one are identical to these columns of the right one.
    pub(in crate::compile::bind) fn identical(left: &[Field], right: impl IntoIterator<Item = usize>) -> Condition {
        let right = left.iter().zip(right).map(|(field, column)| Field { expr: Expr::Column(column), ..field.clone() });
        let mut condition = Condition::not_distinct(left.to_vec(), right.collect());
        condition.equalities.iter_mut().for_each(|equality| equality.is_correlation = true);
        condition
    }

    pub(in crate::compile::bind) fn is_empty(&self) -> bool {
        self.equalities.is_empty() && self.others.is_empty()
    }

    /// Adds a conjunct that is compiled in a scope over both sides. An equality of a constant with
    /// one of `right_key` counts as one between the sides. Returns an equality's right operand.
    pub(in crate::compile::bind) fn add<'q>(
        &mut self,
        conjunct: &'q ast::Expr,
        scope: &Scope,
        right_key: &[Expr],
        session: &Session,
    ) -> Result<Option<&'q ast::Expr>, Error> {
        let context = &scope.context;
        if let Some(expanded) = crate::compile::row_comparison::expand(conjunct, scope.rules)? {
            for part in crate::sql::walk::conjuncts(&expanded) {
                self.add(part, scope, right_key, session)?;
            }
            return Ok(None);
        }
        let operands = match conjunct {
            ast::Expr::BinaryOp { left, op: BinaryOperator::Eq, right } => Some((left, right, false)),
            ast::Expr::IsNotDistinctFrom(left, right) => Some((left, right, true)),
            _ => None,
        };
        if let Some((first, second, nulls_match)) = operands {
            let compile = |expr: &ast::Expr| compile_expr(expr, &mut RowResolver(scope));
            let values =
                coercion::align([compile(first)?, compile(second)?], [&RowResolver(scope), &RowResolver(scope)]);
            let [a, b] =
                crate::compile::postgresql::align_compared(values, &RowResolver(scope), location_of(conjunct))?;
            let (first, second) = ((&**first, a), (&**second, b));
            for ((left_ast, left), (right_ast, right)) in [(&first, &second), (&second, &first)] {
                let own_right = TypedExpr::new(with_right_at(right.expr.clone(), 0), right.data_type.clone());
                let is_left = sides_of(&left.expr) == [true, false]
                    || (left.expr.is_constant() && right_key.contains(&own_right.expr));
                if is_left && sides_of(&right.expr) == [false, true] {
                    let names = [left_ast, right_ast].map(|operand| implicit_name(operand, session));
                    let [left_name, right_name] = names;
                    self.add_equality(
                        [(left_name, left.clone()), (right_name, own_right)],
                        nulls_match,
                        scope.rules,
                        location_of(conjunct),
                        context,
                    )?;
                    return Ok(Some(*right_ast));
                }
            }
        }
        self.others.push(condition(conjunct, &mut RowResolver(scope))?);
        Ok(None)
    }

    pub(in crate::compile::bind) fn add_equality(
        &mut self,
        operands: [(Option<String>, TypedExpr); 2],
        nulls_match: bool,
        rules: DialectRules,
        at: Location,
        context: &CompileContext,
    ) -> Result<(), Error> {
        let mut values = [operands[0].1.clone(), operands[1].1.clone()];
        if let [(Some(a_name), a), (Some(b_name), b)] = &operands
            && a.data_type != b.data_type
            && a.data_type.in_millis() == b.data_type.in_millis()
        {
            context.note(Notice::warning(
                Code::InexactValue,
                format!(
                    "the join compares the {} '{a_name}' with the {} '{b_name}', so only whole milliseconds match. \
                     DATE_TRUNC('millisecond', ...) drops the microseconds.",
                    a.data_type, b.data_type
                ),
            ));
        }
        crate::compile::system::align(&mut values, rules, at, context)?;
        strict::align_compared(&mut values, rules, context);
        let [left, right] = values;
        let (left, right, data_type) = coerce_pair(left, right, at, context)?;
        self.equalities.push(Equality {
            exprs: [left, right],
            data_type,
            operands,
            nulls_match,
            is_correlation: false,
            rules: Some(rules),
        });
        Ok(())
    }

    /// Replaces the right operands of the first equalities, after an aggregation has renumbered them.
    pub(in crate::compile::bind) fn move_right_operands(
        &mut self,
        operands: Vec<Field>,
        rules: DialectRules,
        at: Location,
        context: &CompileContext,
    ) -> Result<(), Error> {
        let moved: Vec<Equality> = self.equalities.drain(..operands.len()).collect();
        for (Equality { operands: [left, _], nulls_match, .. }, right) in moved.into_iter().zip(operands) {
            self.add_equality(
                [left, (None, TypedExpr::new(right.expr, right.data_type))],
                nulls_match,
                rules,
                at,
                context,
            )?;
        }
        Ok(())
    }

    /// Whether a left row can match at most one row of the right side, because of its key.
    pub(in crate::compile::bind) fn covers_key(&self, right: &Relation) -> bool {
        let is_covered = |key: &Expr| self.equalities.iter().any(|equality| equality.exprs[1] == *key);
        right.unique_key().is_some_and(|key| key.iter().all(is_covered))
    }

    /// Like [`Condition::covers_key`], but the key may be converted for the comparison.
    pub(super) fn compares_key(&self, right: &Relation) -> bool {
        let is_compared = |key: &Expr| self.equalities.iter().any(|equality| equality.operands[1].1.expr == *key);
        right.unique_key().is_some_and(|key| key.iter().all(is_compared))
    }

    /// Keeps one equality for each expression of the right side's key, in their order. The others
    /// become further conditions.
    pub(super) fn limit_to_key(&mut self, key: &[Expr]) {
        let mut rest = std::mem::take(&mut self.equalities);
        for expr in key {
            let position = rest.iter().position(|equality| equality.exprs[1] == *expr);
            self.equalities.extend(position.map(|position| rest.remove(position)));
        }
        self.others.extend(rest.iter().map(Equality::to_expr));
    }
}

impl Relation {
    /// The expressions that identify a row, as far as the binder knows.
    pub(super) fn unique_key(&self) -> Option<Vec<Expr>> {
        match (&self.upsert_key, &self.versions) {
            (Some(key), _) => Some(key.iter().copied().map(Expr::Column).collect()),
            (None, Some(versions)) => Some(versions.key.iter().copied().map(Expr::Column).collect()),
            (None, None) => {
                self.record.is_key_unique.then(|| self.record.key.iter().map(|it| it.expr.clone()).collect())
            }
        }
    }
}
