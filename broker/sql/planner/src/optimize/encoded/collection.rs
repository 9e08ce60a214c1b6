//! Companions within arrays and maps. A lambda or a sort gets each element as a pair with its companion.

use leat_values::expr::function::{ENCODED_ELEMENTS, ENCODED_PAIRS};
use leat_values::expr::{Expr, Lambda, LambdaOp};
use leat_values::value::{Type, Value};

use super::row::{Row, either, element, is_collection};
use crate::optimize::expressions::{columns_of, size_of, substitute};

/// Pairing doubles an expression, also in each enclosing call, so a larger one loses its companion.
const PAIRED_NODES_MAX: usize = 1_000;

/// The fields of a pair.
const OWN: usize = 0;
const COMPANION: usize = 1;

impl Row<'_> {
    /// Turns a collection into one of pairs, and returns the type of its companion.
    fn pair(&self, collection: &mut Expr, keeps_nulls: bool) -> Option<Type> {
        if size_of(collection) > PAIRED_NODES_MAX {
            return None;
        }
        let (companion, data_type) = self.companion(collection).filter(|it| is_collection(&it.1))?;
        *collection = Expr::Call(
            &ENCODED_PAIRS,
            vec![collection.clone(), companion, Expr::Literal(Value::Bool(keeps_nulls))],
            None,
        );
        Some(data_type)
    }

    /// Lets `rewrite` use companions in the bodies of a lambda. Returns the result of [`Row::pair`].
    fn within(&self, lambda: &mut Lambda, rewrite: &mut dyn FnMut(&Row<'_>, &mut Expr)) -> Option<Type> {
        let (paired, captures) = (self.pair(&mut lambda.collection, false), lambda.captures.len());
        let parameters = |body: &Expr, of_array: usize| match &paired {
            Some(collection) => of_array + usize::from(matches!(collection, Type::Map(..))),
            // A body that converts uses its last capture.
            None => columns_of(body).into_iter().max().map_or(0, |last| (last + 1).saturating_sub(captures)),
        };
        let (first, bodies) = match &mut lambda.op {
            LambdaOp::Transform(body) => (1, vec![body]),
            LambdaOp::TransformMap(key, value) => (2, vec![key, value]),
            LambdaOp::Filter(body) => (parameters(body, 1), vec![body]),
            LambdaOp::Reduce(_, body) => (parameters(body, 2), vec![body]),
        };
        let mut row = Row::new(first + captures, self.outcome);
        for index in 0..captures {
            if let Some((companion, data_type)) = self.companion(&lambda.captures[index]) {
                lambda.captures.push(companion);
                row.companions.push((first + index, data_type));
            }
        }
        let mut columns = Vec::from_iter((0..first + lambda.captures.len()).map(Expr::Column));
        if let Some(item) = paired.clone().and_then(element) {
            row.companions.push((first - 1, item));
            columns[first - 1] = field(first - 1, OWN);
            columns.push(field(first - 1, COMPANION));
        }
        for body in bodies {
            rewrite(&row, body);
            substitute(body, &columns);
        }
        paired
    }

    /// Resolves the calls in the bodies of a lambda.
    pub(super) fn resolve_lambda(&self, expr: &mut Expr) {
        if let Expr::Lambda(lambda) = expr
            && let Some(paired) = self.within(lambda, &mut |row, body| row.resolve(body))
            && matches!(lambda.op, LambdaOp::Filter(_))
        {
            unpair(expr, OWN, &paired);
        }
    }

    /// [`Row::replace`] for a function whose result has elements of these arrays. It compares the values
    /// themselves, so that their companions cannot change which it keeps.
    pub(super) fn replace_elements(&self, expr: &mut Expr, mut arrays: Vec<Expr>) -> Option<Type> {
        let mut item = Type::Null;
        for array in arrays.iter_mut().filter(|it| **it != Expr::Literal(Value::Null)) {
            item = either(item, element(self.pair(array, true)?)?)?;
        }
        *expr = Expr::Call(&ENCODED_ELEMENTS, [vec![expr.clone()], arrays].concat(), None);
        Some(Type::Array(item.into()))
    }

    /// [`Row::replace`] for a lambda or a sort.
    pub(super) fn replace_collection(&self, expr: &mut Expr) -> Option<Type> {
        let paired = match expr {
            Expr::Call(_, arguments, _) => self.pair(arguments.first_mut()?, true)?,
            Expr::Lambda(lambda) if is_resolved_filter(lambda) => {
                let Expr::Lambda(filter) = &lambda.collection else { return None };
                let (_, paired) = self.companion(unpaired(&filter.collection)?)?;
                *expr = lambda.collection.clone();
                paired
            }
            Expr::Lambda(lambda) if matches!(lambda.op, LambdaOp::Filter(_)) => self.within(lambda, &mut |_, _| {})?,
            Expr::Lambda(lambda) if matches!(lambda.op, LambdaOp::Transform(_)) => {
                let mut item = None;
                self.within(lambda, &mut |row, body| item = row.replace(body));
                return Some(Type::Array(item?.into()));
            }
            _ => return None,
        };
        unpair(expr, COMPANION, &paired);
        Some(paired)
    }
}

fn field(column: usize, index: usize) -> Expr {
    Expr::Field(Expr::Column(column).into(), index)
}

/// Replaces each pair of a collection by one of its fields.
fn unpair(pairs: &mut Expr, index: usize, like: &Type) {
    let op = match like {
        Type::Map(..) => LambdaOp::TransformMap(Expr::Column(0), field(1, index)),
        _ => LambdaOp::Transform(field(0, index)),
    };
    *pairs = Expr::Lambda(Lambda { op, collection: pairs.clone(), captures: Vec::new() }.into());
}

/// The collection that [`Row::pair`] was given.
fn unpaired(pairs: &Expr) -> Option<&Expr> {
    let Expr::Call(function, arguments, _) = pairs else { return None };
    arguments.first().filter(|_| **function == ENCODED_PAIRS)
}

/// Whether [`Row::resolve_lambda`] made it of a filter.
fn is_resolved_filter(lambda: &Lambda) -> bool {
    let (LambdaOp::Transform(body) | LambdaOp::TransformMap(_, body)) = &lambda.op else { return false };
    let Expr::Lambda(filter) = &lambda.collection else { return false };
    matches!((body, &filter.op), (Expr::Field(_, OWN), LambdaOp::Filter(_))) && unpaired(&filter.collection).is_some()
}
