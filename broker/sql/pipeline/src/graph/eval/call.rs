//! Calls of scalar functions.

use std::borrow::Cow;
use std::cell::RefCell;
use std::ops::Range;

use leat_values::expr::function::{ARGUMENTS_MAX, Resolution};
use leat_values::expr::{CallContext, EvalError, Function};
use leat_values::value::Value;

use super::node::{Node, Scope};

/// Most calls have at most this many arguments, and need not initialize space for more.
const FEW_ARGUMENTS: usize = 3;

#[derive(Debug)]
pub(super) struct Call {
    pub(super) function: &'static Function,
    pub(super) arguments: Vec<Node>,
    pub(super) context: Option<Box<CallContext>>,
}

impl Call {
    pub(super) fn eval(&self, scope: &Scope<'_>) -> Result<Value, EvalError> {
        self.eval_with(|_, argument| argument.value(scope))
    }

    /// `value` evaluates the argument at an index.
    #[inline(always)]
    fn eval_with<'a>(
        &'a self,
        value: impl Fn(usize, &'a Node) -> Result<Cow<'a, Value>, EvalError>,
    ) -> Result<Value, EvalError> {
        match self.arguments.len() {
            ..=FEW_ARGUMENTS => self.eval_in::<FEW_ARGUMENTS>(value),
            _ => self.eval_in::<ARGUMENTS_MAX>(value),
        }
    }

    fn eval_in<'a, const CAPACITY: usize>(
        &'a self,
        value: impl Fn(usize, &'a Node) -> Result<Cow<'a, Value>, EvalError>,
    ) -> Result<Value, EvalError> {
        let mut values = [const { Cow::Borrowed(&Value::Null) }; CAPACITY];
        for (index, (slot, argument)) in values.iter_mut().zip(&self.arguments).enumerate() {
            *slot = value(index, argument)?;
            if slot.is_null() && !self.function.takes_null {
                return Ok(Value::Null);
            }
        }
        self.function.value(self.context.as_deref(), &values[..self.arguments.len().min(CAPACITY)])
    }
}

/// A call that has a [`Resolution`]. It reuses its latest result.
#[derive(Debug)]
pub(super) struct TimeCall {
    call: Call,
    resolution: Resolution,
    /// A result, and the times that have it.
    latest: RefCell<(Range<i64>, Value)>,
}

impl TimeCall {
    pub(super) fn new(call: Call, resolution: Resolution) -> TimeCall {
        TimeCall { call, resolution, latest: RefCell::default() }
    }

    #[inline]
    pub(super) fn with_result<T>(&self, scope: &Scope<'_>, read: impl FnOnce(&Value) -> T) -> Result<T, EvalError> {
        let time = self.call.arguments[self.resolution.argument].int(scope)?;
        let (interval, result) = &mut *self.latest.borrow_mut();
        if !time.is_some_and(|time| interval.contains(&time)) {
            *result = self.call.eval_with(|index, other| match index == self.resolution.argument {
                true => Ok(Cow::Owned(time.map_or(Value::Null, Value::Int))),
                false => other.value(scope),
            })?;
            *interval = time.map_or(0..0, |time| self.resolution.interval(time));
        }
        Ok(read(result))
    }
}
