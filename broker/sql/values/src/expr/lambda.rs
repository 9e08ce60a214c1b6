//! Higher-order functions: `TRANSFORM(numbers, x => x + 1)`.

use super::{EvalError, Expr, SuppressedFailures};
use crate::guard;
use crate::value::Value;
use std::collections::BTreeMap;

/// Maximum size of the `REDUCE` state in bytes, because it could double with each element.
const REDUCE_STATE_BYTES_MAX: usize = 1 << 20;

/// A call of `TRANSFORM`, `FILTER` or `REDUCE`.
///
/// A lambda body is evaluated over a separate row: first its parameters, then `captures`.
#[derive(Debug, Clone, PartialEq)]
pub struct Lambda {
    /// The operation applied to the elements.
    pub op: LambdaOp,
    /// The array or the map.
    pub collection: Expr,
    /// The values that the lambda captures from the enclosing row.
    pub captures: Vec<Expr>,
}

/// The operation applied to the elements of an array or to the entries of a map. For a map, a
/// lambda takes two parameters per entry.
#[derive(Debug, Clone, PartialEq)]
pub enum LambdaOp {
    /// Replaces each element.
    Transform(Expr),
    /// Replaces each entry of a map: the lambda bodies for the new key and for the new value.
    TransformMap(Expr, Expr),
    /// Retains the elements for which the predicate is true.
    Filter(Expr),
    /// The initial state, and the expression for the next state after each element.
    Reduce(Expr, Expr),
}

impl Lambda {
    /// The expressions over the enclosing row.
    pub(super) fn operands(&self) -> impl Iterator<Item = &Expr> {
        let state = if let LambdaOp::Reduce(state, _) = &self.op { Some(state) } else { None };
        std::iter::once(&self.collection).chain(state).chain(&self.captures)
    }

    pub(super) fn operands_mut(&mut self) -> impl Iterator<Item = &mut Expr> {
        let state = if let LambdaOp::Reduce(state, _) = &mut self.op { Some(state) } else { None };
        std::iter::once(&mut self.collection).chain(state).chain(&mut self.captures)
    }

    pub(super) fn eval(&self, row: &[Value], failures: &SuppressedFailures) -> Result<Value, EvalError> {
        let operand = self.collection.eval_with(row, failures)?;
        let captures: Vec<Value> = self
            .captures
            .iter()
            .map(|operand| Ok(operand.eval_with(row, failures)?.into_owned()))
            .collect::<Result<_, _>>()?;
        // Evaluates a lambda body with these parameters.
        let value = |operand: &Expr, parameters: Vec<Value>| -> Result<Value, EvalError> {
            let lambda_row: Vec<Value> = parameters.into_iter().chain(captures.iter().cloned()).collect();
            guard::check_value(lambda_row.iter().map(Value::memory_bytes).sum());
            Ok(operand.eval_with(&lambda_row, failures)?.into_owned())
        };
        if let LambdaOp::Reduce(state, next_state) = &self.op {
            let mut state = state.eval_with(row, failures)?.into_owned();
            if !state.is_null() {
                for parameters in parameter_lists(&operand) {
                    state = value(next_state, std::iter::once(state).chain(parameters).collect())?;
                    if estimated_bytes(&state) > REDUCE_STATE_BYTES_MAX {
                        return Err(EvalError::new("the state of REDUCE exceeds 1 MiB"));
                    }
                }
            }
            return Ok(state);
        }
        Ok(match (operand.as_ref(), &self.op) {
            (Value::Array(elements), LambdaOp::Transform(body)) => {
                Value::Array(guard::collect(elements.iter().map(|element| value(body, vec![element.clone()])))?)
            }
            (Value::Map(_), LambdaOp::TransformMap(key, body)) => {
                let (mut entries, mut size) = (BTreeMap::new(), guard::SizeCounter::default());
                for entry in parameter_lists(&operand) {
                    let key = value(key, entry.clone())?;
                    let key: Box<str> =
                        key.as_str().ok_or_else(|| EvalError::new("TRANSFORM returned a null key"))?.into();
                    let new_value = value(body, entry)?;
                    size.add(key.len() + new_value.memory_bytes());
                    if entries.insert(key.clone(), new_value).is_some() {
                        return Err(EvalError::new(format!("TRANSFORM returned the key '{key}' twice")));
                    }
                }
                Value::Map(entries.into_iter().collect())
            }
            (Value::Array(elements), LambdaOp::Filter(predicate)) => {
                let mut retained = Vec::new();
                for element in elements {
                    if value(predicate, vec![element.clone()])? == Value::Bool(true) {
                        retained.push(element.clone());
                    }
                }
                Value::Array(retained.into())
            }
            (Value::Map(entries), LambdaOp::Filter(predicate)) => {
                let mut retained = Vec::new();
                for (entry, parameters) in entries.iter().zip(parameter_lists(&operand)) {
                    if value(predicate, parameters)? == Value::Bool(true) {
                        retained.push(entry.clone());
                    }
                }
                Value::Map(retained.into())
            }
            _ => Value::Null,
        })
    }
}

/// The lambda parameters for each item: an array's element, or a map entry's key and value.
fn parameter_lists(collection: &Value) -> Box<dyn Iterator<Item = Vec<Value>> + '_> {
    match collection {
        Value::Array(elements) => Box::new(elements.iter().map(|element| vec![element.clone()])),
        Value::Map(entries) => Box::new(entries.iter().map(|(key, value)| vec![Value::string(key), value.clone()])),
        _ => Box::new(std::iter::empty()),
    }
}

/// The approximate size of a value in bytes.
fn estimated_bytes(item: &Value) -> usize {
    match item {
        Value::String(text) => text.len(),
        Value::Bytes(bytes) => bytes.len(),
        Value::Array(values) | Value::Struct(values) => values.iter().map(|value| 8 + estimated_bytes(value)).sum(),
        Value::Map(entries) => entries.iter().map(|(key, value)| 8 + key.len() + estimated_bytes(value)).sum(),
        _ => 8,
    }
}
