//! The tree that an expression is compiled to. Operands are evaluated in the same order as in
//! [`Expr::eval_with`], which decides the error that a row fails with.

use std::borrow::Cow;
use std::cell::OnceCell;
use std::cmp::Ordering;

use leat_rows::codec::{Reader, put_value, tag};
use leat_rows::{NULL, Row};
use leat_values::expr::function::ORDINAL;
use leat_values::expr::{
    CastRules, Comparison, EvalError, Expr, NumericType, Operator, Pattern, SuppressedFailures, operations,
};
use leat_values::guard;
use leat_values::value::{Type, Value};

use super::call::{Call, TimeCall};
use super::common::CommonCalls;
use super::operand::{Operand, compare_with_constant, struct_fields_from};

/// What the expressions of one row are evaluated with.
#[derive(Debug)]
pub(super) struct Scope<'a> {
    pub(super) row: Row<'a>,
    pub(super) failures: &'a SuppressedFailures,
    /// The results of the [`CommonCalls`] that the row has needed so far.
    pub(super) common: &'a [OnceCell<Value>],
}

/// See [`Expr`] for the variants that it has too.
#[derive(Debug)]
pub(super) enum Node {
    Path(Path),
    Constant(Value),
    Negate(NumericType, Box<Node>),
    Arithmetic(Operator, NumericType, Box<[Node; 2]>),
    /// The commonest predicate.
    CompareWithConstant(Comparison, Path, Value),
    /// The same for the [`ORDINAL`] of a double.
    CompareOrdinal(Comparison, Path, i64),
    /// `IS NULL` with true, `IS NOT NULL` with false.
    IsNull(bool, Path),
    /// The [`ORDINAL`] of a column.
    Ordinal(Path),
    Predicate(Box<Predicate>),
    Case(Vec<(Node, Node)>, Box<Node>),
    Cast(Box<Cast>),
    Field(Box<Node>, usize),
    Element(Box<[Node; 2]>),
    Entry(Box<[Node; 2]>),
    /// The constructor of an array or a struct, and the items.
    List(fn(Box<[Value]>) -> Value, Vec<Node>),
    OrNull(Box<Node>),
    Coalesce(Vec<Node>),
    Call(Call),
    TimeCall(Box<TimeCall>),
    /// One of the [`CommonCalls`], with its index.
    Common(usize, Box<Node>),
    /// An expression over the values of these columns.
    General(Box<Expr>, Vec<usize>),
}

/// A column, or a field within it: an index for each level of structs.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Path {
    pub(super) column: usize,
    pub(super) fields: Vec<usize>,
}

#[derive(Debug)]
pub(super) enum Predicate {
    Compare(Comparison, Node, Node),
    /// `AND` with false, `OR` with true: the value of an operand that decides the result.
    Junction(bool, Node, Node),
    Not(Node),
    IsNull(Node),
    Distinct(Node, Node),
    Between(Node, Node, Node),
    In(Node, Vec<Node>),
    Matches(Node, Pattern),
}

#[derive(Debug)]
pub(super) struct Cast {
    pub(super) operand: Node,
    pub(super) from: Type,
    pub(super) to: Type,
    lenient: bool,
    casts: CastRules,
}

impl Path {
    #[inline(always)]
    pub(super) fn is_null(&self, row: Row<'_>) -> bool {
        matches!(self.starting_at(row), [] | [tag::NULL, ..])
    }

    #[inline(always)]
    fn ordinal(&self, row: Row<'_>) -> Option<i64> {
        let [tag::DOUBLE, double @ ..] = self.starting_at(row) else { return None };
        Reader::new(double).double().ok().map(operations::ordinal)
    }

    #[inline(always)]
    pub(super) fn field<'a>(&self, row: Row<'a>) -> &'a [u8] {
        if self.fields.is_empty() {
            return row.field(self.column);
        }
        Reader::new(self.starting_at(row)).skip_value().unwrap_or(NULL)
    }

    /// The field with whatever follows it. That saves finding its end, and a number is read as one word.
    #[inline(always)]
    pub(super) fn starting_at<'a>(&self, row: Row<'a>) -> &'a [u8] {
        let mut field = row.starting_at(self.column);
        for &index in &self.fields {
            let Some((fields, 1..)) = struct_fields_from(field, index) else { return NULL };
            field = fields;
        }
        field
    }
}

impl Node {
    pub(super) fn new(expr: &Expr, common: &CommonCalls<'_>) -> Node {
        if let Some(value) = fold(expr) {
            return Node::Constant(value);
        }
        let new = |expr: &Expr| Node::new(expr, common);
        let boxed = |expr: &Expr| Box::new(new(expr));
        let pair = |left: &Expr, right: &Expr| Box::new([new(left), new(right)]);
        let list = |list: &[Expr]| list.iter().map(new).collect::<Vec<_>>();
        let predicate = |predicate| Node::Predicate(Box::new(predicate));
        match expr {
            Expr::Column(column) => Node::Path(Path { column: *column, fields: Vec::new() }),
            Expr::Outer { .. } => unreachable!("the planner replaces outer references"),
            Expr::Literal(value) => Node::Constant(value.clone()),
            Expr::Negate(numeric_type, operand) => Node::Negate(*numeric_type, boxed(operand)),
            Expr::Arithmetic(op, numeric_type, left, right) => Node::Arithmetic(*op, *numeric_type, pair(left, right)),
            Expr::Compare(op, left, right) => match (new(left), new(right)) {
                (Node::Path(path), Node::Constant(constant)) => Node::CompareWithConstant(*op, path, constant),
                (Node::Ordinal(path), Node::Constant(Value::Int(int))) => Node::CompareOrdinal(*op, path, int),
                (left, right) => predicate(Predicate::Compare(*op, left, right)),
            },
            Expr::And(left, right) => predicate(Predicate::Junction(false, new(left), new(right))),
            Expr::Or(left, right) => predicate(Predicate::Junction(true, new(left), new(right))),
            Expr::Not(operand) => match new(operand) {
                Node::IsNull(is_null, path) => Node::IsNull(!is_null, path),
                operand => predicate(Predicate::Not(operand)),
            },
            Expr::IsNull(operand) => match new(operand) {
                Node::Path(path) => Node::IsNull(true, path),
                operand => predicate(Predicate::IsNull(operand)),
            },
            Expr::Distinct(left, right) => predicate(Predicate::Distinct(new(left), new(right))),
            Expr::Between(operand, low, high) => predicate(Predicate::Between(new(operand), new(low), new(high))),
            Expr::In(operand, items) => predicate(Predicate::In(new(operand), list(items))),
            Expr::Matches(operand, pattern) => predicate(Predicate::Matches(new(operand), pattern.clone())),
            Expr::Case(branches, otherwise) => {
                let branches = branches.iter().map(|(condition, value)| (new(condition), new(value)));
                Node::Case(branches.collect(), boxed(otherwise))
            }
            Expr::Cast { operand, from, to, .. } if from == to => new(operand),
            Expr::Cast { operand, from, to, lenient, casts } => {
                let (operand, from, to) = (new(operand), from.clone(), to.clone());
                Node::Cast(Box::new(Cast { operand, from, to, lenient: *lenient, casts: *casts }))
            }
            Expr::Field(operand, index) => match new(operand) {
                Node::Path(mut path) => {
                    path.fields.push(*index);
                    Node::Path(path)
                }
                operand => Node::Field(Box::new(operand), *index),
            },
            Expr::Element(array, position) => Node::Element(pair(array, position)),
            Expr::Entry(map, key) => Node::Entry(pair(map, key)),
            Expr::Array(items) => Node::List(Value::Array, list(items)),
            Expr::Struct(items) => Node::List(Value::Struct, list(items)),
            Expr::OrNull(operand) => match new(operand) {
                infallible @ Node::Path(_) => infallible,
                operand => Node::OrNull(Box::new(operand)),
            },
            Expr::Coalesce(items) => Node::Coalesce(list(items)),
            Expr::Call(function, arguments, _) if **function == ORDINAL => match new(&arguments[0]) {
                Node::Path(path) => Node::Ordinal(path),
                operand => Node::Call(Call { function, arguments: vec![operand], context: None }),
            },
            Expr::Call(function, arguments, context) => {
                let resolution = function.resolution(arguments, context.as_deref());
                let argument = |argument| match (new(argument), common.position(argument)) {
                    (path @ Node::Path(_), Some(index)) if resolution.is_none() => Node::Common(index, Box::new(path)),
                    (node, _) => node,
                };
                let call =
                    Call { function, arguments: arguments.iter().map(argument).collect(), context: context.clone() };
                let node = match resolution {
                    Some(resolution) => Node::TimeCall(Box::new(TimeCall::new(call, resolution))),
                    None => Node::Call(call),
                };
                match common.position(expr) {
                    Some(index) => Node::Common(index, Box::new(node)),
                    None => node,
                }
            }
            Expr::Map(_) | Expr::Lambda(_) => general(expr),
        }
    }

    #[inline(always)]
    pub(super) fn eval<'a>(&'a self, scope: &Scope<'a>) -> Result<Operand<'a>, EvalError> {
        match self {
            Node::Path(path) => Ok(Operand::from_field(path.field(scope.row))),
            Node::Constant(value) => Ok(Operand::from_constant(value)),
            _ => self.eval_operation(scope),
        }
    }

    /// The result as a boolean; `None` is null.
    #[inline(always)]
    pub(super) fn truth(&self, scope: &Scope<'_>) -> Result<Option<bool>, EvalError> {
        match self {
            Node::CompareWithConstant(op, path, constant) => {
                Ok(compare_with_constant(path.starting_at(scope.row), constant).map(|order| op.accepts(order)))
            }
            Node::CompareOrdinal(op, path, constant) => {
                Ok(path.ordinal(scope.row).map(|ordinal| op.accepts(ordinal.cmp(constant))))
            }
            Node::IsNull(is_null, path) => Ok(Some(path.is_null(scope.row) == *is_null)),
            Node::Predicate(predicate) => predicate.eval(scope),
            _ => Ok(if let Operand::Bool(bool) = self.eval_operation(scope)? { Some(bool) } else { None }),
        }
    }

    /// Appends the result as an encoded field. After a failure, a part of it may remain.
    #[inline(always)]
    pub(super) fn write(&self, scope: &Scope<'_>, out: &mut Vec<u8>) -> Result<(), EvalError> {
        match self {
            Node::Path(path) if path.fields.is_empty() => scope.row.put_field(path.column, out),
            Node::Path(path) => out.extend_from_slice(path.field(scope.row)),
            _ => self.write_operation(scope, out)?,
        }
        Ok(())
    }

    #[inline(never)]
    fn write_operation(&self, scope: &Scope<'_>, out: &mut Vec<u8>) -> Result<(), EvalError> {
        match self {
            Node::Case(branches, otherwise) => case(branches, otherwise, scope)?.write(scope, out),
            Node::TimeCall(call) => call.with_result(scope, |result| result.write(out)),
            Node::Call(call) => call.eval(scope).map(|value| put_value(out, &value)),
            _ if let Some(value) = self.known_value(scope) => {
                put_value(out, value);
                Ok(())
            }
            _ => self.eval(scope).map(|operand| operand.write(out)),
        }
    }

    /// The result if it is an integer or a time.
    #[inline(always)]
    pub(super) fn int(&self, scope: &Scope<'_>) -> Result<Option<i64>, EvalError> {
        let node = if let Node::Case(branches, otherwise) = self { case(branches, otherwise, scope)? } else { self };
        Ok(match node {
            Node::Path(path) => match path.starting_at(scope.row) {
                [tag::INT, int @ ..] => Reader::new(int).int().ok(),
                _ => None,
            },
            _ => {
                if let Operand::Int(int) = node.eval_operation(scope)? {
                    Some(int)
                } else {
                    None
                }
            }
        })
    }

    #[inline(always)]
    pub(super) fn value<'a>(&'a self, scope: &Scope<'a>) -> Result<Cow<'a, Value>, EvalError> {
        match self.known_value(scope) {
            Some(value) => Ok(Cow::Borrowed(value)),
            None => self.compute_value(scope),
        }
    }

    /// The result if it needs no evaluation.
    #[inline(always)]
    pub(super) fn known_value<'a>(&'a self, scope: &Scope<'a>) -> Option<&'a Value> {
        match self {
            Node::Constant(value) => Some(value),
            Node::Common(index, _) => scope.common[*index].get(),
            _ => None,
        }
    }

    fn compute_value<'a>(&'a self, scope: &Scope<'a>) -> Result<Cow<'a, Value>, EvalError> {
        match self {
            Node::Path(path) if let [tag::STRING, text @ ..] = path.starting_at(scope.row) => {
                Ok(Cow::Owned(Reader::new(text).string().map_or(Value::Null, Value::string)))
            }
            Node::Call(call) => call.eval(scope).map(Cow::Owned),
            Node::Common(index, operand) => operand.common_value(&scope.common[*index], scope).map(Cow::Borrowed),
            _ => self.eval(scope).map(Operand::into_value),
        }
    }

    fn common_value<'a>(&self, result: &'a OnceCell<Value>, scope: &Scope<'_>) -> Result<&'a Value, EvalError> {
        if let Some(value) = result.get() {
            return Ok(value);
        }
        let value = self.compute_value(scope)?.into_owned();
        Ok(result.get_or_init(|| value))
    }

    fn eval_operation<'a>(&'a self, scope: &Scope<'a>) -> Result<Operand<'a>, EvalError> {
        match self {
            Node::Path(path) => Ok(Operand::from_field(path.field(scope.row))),
            Node::Constant(value) => Ok(Operand::from_constant(value)),
            Node::Ordinal(path) => Ok(path.ordinal(scope.row).map_or(Operand::Null, Operand::Int)),
            Node::CompareWithConstant(..) | Node::CompareOrdinal(..) | Node::IsNull(..) | Node::Predicate(_) => {
                self.truth(scope).map(Operand::from_truth)
            }
            Node::Arithmetic(op, numeric_type, operands) => {
                let (left, right) = (operands[0].eval(scope)?, operands[1].eval(scope)?);
                if let (Operand::Int(left), Operand::Int(right)) = (&left, &right)
                    && let Some(result) = operations::integer_arithmetic(*op, *numeric_type, *left, *right)
                {
                    return result.map(Operand::Int);
                }
                let (left, right) = (left.into_value(), right.into_value());
                operations::arithmetic(*op, *numeric_type, &left, &right).map(Operand::from_value)
            }
            Node::Negate(numeric_type, operand) => {
                operations::negate(*numeric_type, &*operand.value(scope)?).map(Operand::from_value)
            }
            Node::Case(branches, otherwise) => case(branches, otherwise, scope)?.eval_operation(scope),
            Node::Cast(cast) => cast.eval(scope).map(Operand::from_value),
            Node::Field(operand, index) => operand.eval_operation(scope).map(|operand| operand.field(*index)),
            Node::Element(operands) | Node::Entry(operands) => {
                subscript(matches!(self, Node::Element(_)), operands, scope)
            }
            Node::List(construct, items) => {
                let values = items.iter().map(|item| item.value(scope).map(Cow::into_owned));
                guard::collect(values).map(|values| Operand::Computed(construct(values)))
            }
            Node::OrNull(operand) => operand.eval_operation(scope).or_else(|_| {
                scope.failures.record();
                Ok(Operand::Null)
            }),
            Node::Coalesce(items) => {
                let mut results = items.iter().map(|item| item.eval_operation(scope));
                results.find(|result| !matches!(result, Ok(Operand::Null))).unwrap_or(Ok(Operand::Null))
            }
            Node::Call(call) => call.eval(scope).map(Operand::from_value),
            Node::TimeCall(call) => call.with_result(scope, |result| Operand::from_value(result.value.clone())),
            Node::Common(index, operand) => {
                operand.common_value(&scope.common[*index], scope).map(Operand::from_constant)
            }
            Node::General(expr, columns) => {
                let values: Vec<Value> = columns.iter().map(|&column| scope.row.value(column)).collect();
                expr.eval_with(&values, scope.failures).map(|value| Operand::from_value(value.into_owned()))
            }
        }
    }
}

/// Each partition keeps its own constants, so a larger one is computed for each row.
const CONSTANT_BYTES_MAX: usize = 256 << 10;

/// The value of a constant expression. One that fails, even into null, has to do so for each row.
fn fold(expr: &Expr) -> Option<Value> {
    let failures = SuppressedFailures::default();
    let evaluate = || guard::run_with_limit(CONSTANT_BYTES_MAX, || expr.eval_with(&[], &failures));
    let value = expr.is_constant().then(evaluate)?.ok()?.ok()?;
    (!failures.take()).then(|| value.into_owned())
}

/// The approximate memory of the nodes of an expression, with their folded constants.
pub(crate) fn prepared_bytes(expr: &Expr) -> usize {
    let mut bytes = size_of::<Node>();
    match fold(expr) {
        Some(value) => bytes += value.memory_bytes(),
        None => expr.for_each_child(&mut |child| bytes += prepared_bytes(child)),
    }
    bytes
}

fn general(expr: &Expr) -> Node {
    let mut columns = Vec::new();
    expr.for_each_column(&mut |column| columns.push(column));
    columns.sort_unstable();
    columns.dedup();
    let mut expr = expr.clone();
    expr.map_columns(&|column| columns.partition_point(|&other| other < column));
    Node::General(Box::new(expr), columns)
}

/// The branch of a `CASE` that a row takes.
#[inline]
fn case<'a>(branches: &'a [(Node, Node)], otherwise: &'a Node, scope: &Scope<'_>) -> Result<&'a Node, EvalError> {
    for (condition, value) in branches {
        if condition.truth(scope)? == Some(true) {
            return Ok(value);
        }
    }
    Ok(otherwise)
}

fn subscript<'a>(
    is_array: bool,
    [collection, key]: &'a [Node; 2],
    scope: &Scope<'a>,
) -> Result<Operand<'a>, EvalError> {
    let (key, collection) = (key.eval(scope)?, collection.eval(scope)?);
    Ok(match (&key, key.as_str()) {
        (Operand::Int(position), _) if is_array => collection.element(*position),
        (_, Some(key)) if !is_array => collection.entry(key),
        _ => Operand::Null,
    })
}

impl Cast {
    fn eval(&self, scope: &Scope<'_>) -> Result<Value, EvalError> {
        match self.casts.cast(&*self.operand.value(scope)?, &self.from, &self.to) {
            Err(_) if self.lenient => {
                scope.failures.record();
                Ok(Value::Null)
            }
            result => result,
        }
    }
}

impl Predicate {
    fn eval(&self, scope: &Scope<'_>) -> Result<Option<bool>, EvalError> {
        match self {
            Predicate::Compare(op, left, Node::Constant(right)) if let Some(left) = left.known_value(scope) => {
                Ok(operations::compare(left, right).map(|order| op.accepts(order)))
            }
            Predicate::Compare(op, left, right) => {
                let (left, right) = (left.eval(scope)?, right.eval(scope)?);
                Ok(left.compare(&right).map(|order| op.accepts(order)))
            }
            Predicate::Junction(decisive, left, right) => {
                let left = left.truth(scope)?;
                if left == Some(*decisive) {
                    return Ok(left);
                }
                right.truth(scope).map(|right| if right == Some(*decisive) { right } else { left.and(right) })
            }
            Predicate::Not(operand) => operand.truth(scope).map(|truth| truth.map(|bool| !bool)),
            Predicate::IsNull(operand) => operand.eval_operation(scope).map(|operand| Some(operand.is_null())),
            Predicate::Distinct(left, right) => is_distinct(left, right, scope).map(Some),
            Predicate::Between(operand, low, high) => is_between([operand, low, high], scope),
            Predicate::In(operand, items) => is_in(operand, items, scope),
            Predicate::Matches(operand, pattern) => operand.eval(scope).map(|operand| operand.matches(pattern)),
        }
    }
}

fn is_distinct(left: &Node, right: &Node, scope: &Scope<'_>) -> Result<bool, EvalError> {
    let (left, right) = (left.eval(scope)?, right.eval(scope)?);
    Ok(!((left.is_null() && right.is_null()) || left.compare(&right) == Some(Ordering::Equal)))
}

fn is_between([operand, low, high]: [&Node; 3], scope: &Scope<'_>) -> Result<Option<bool>, EvalError> {
    let value = operand.eval(scope)?;
    let (to_low, to_high) = (value.compare(&low.eval(scope)?), value.compare(&high.eval(scope)?));
    Ok(operations::is_between(to_low, to_high))
}

fn is_in(operand: &Node, items: &[Node], scope: &Scope<'_>) -> Result<Option<bool>, EvalError> {
    let value = operand.eval(scope)?;
    let mut has_null = value.is_null();
    for item in items {
        let order = match item {
            Node::Constant(constant) => value.compare(&Operand::from_constant(constant)),
            _ => value.compare(&item.eval(scope)?),
        };
        match order {
            Some(Ordering::Equal) => return Ok(Some(true)),
            Some(_) => {}
            None => has_null = true,
        }
    }
    Ok((!has_null).then_some(false))
}
