//! Calls of scalar functions.

use std::borrow::Cow;
use std::cell::RefCell;
use std::ops::Range;

use leat_rows::codec::{SHORT_BYTES_MAX, put_first, put_value};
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
        self.eval_with(|argument| argument.known_value(scope), |_, argument| argument.value(scope))
    }

    /// `value` evaluates the argument at an index, unless `known` has it.
    #[inline(always)]
    fn eval_with<'a>(
        &'a self,
        known: impl Fn(&'a Node) -> Option<&'a Value>,
        value: impl Fn(usize, &'a Node) -> Result<Cow<'a, Value>, EvalError>,
    ) -> Result<Value, EvalError> {
        match self.arguments.len() {
            ..=FEW_ARGUMENTS => self.eval_in::<FEW_ARGUMENTS>(known, value),
            _ => self.eval_in::<ARGUMENTS_MAX>(known, value),
        }
    }

    fn eval_in<'a, const CAPACITY: usize>(
        &'a self,
        known: impl Fn(&'a Node) -> Option<&'a Value>,
        value: impl Fn(usize, &'a Node) -> Result<Cow<'a, Value>, EvalError>,
    ) -> Result<Value, EvalError> {
        let mut values = [const { Cow::Borrowed(&Value::Null) }; CAPACITY];
        for (index, (slot, argument)) in values.iter_mut().zip(&self.arguments).enumerate() {
            match known(argument) {
                Some(known) => *slot = Cow::Borrowed(known),
                None => *slot = value(index, argument)?,
            }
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
    latest: RefCell<TimeResult>,
}

#[derive(Debug, Default)]
pub(super) struct TimeResult {
    /// The times that have this result.
    times: Range<i64>,
    pub(super) value: Value,
    /// The encoded value, and padding for [`put_first`].
    encoded: Vec<u8>,
}

impl TimeResult {
    #[inline]
    pub(super) fn write(&self, out: &mut Vec<u8>) {
        put_first(out, &self.encoded, self.encoded.len() - SHORT_BYTES_MAX);
    }
}

impl TimeCall {
    pub(super) fn new(call: Call, resolution: Resolution) -> TimeCall {
        TimeCall { call, resolution, latest: RefCell::default() }
    }

    #[inline]
    pub(super) fn with_result<T>(
        &self,
        scope: &Scope<'_>,
        read: impl FnOnce(&TimeResult) -> T,
    ) -> Result<T, EvalError> {
        let time = self.call.arguments[self.resolution.argument].int(scope)?;
        let result = &mut *self.latest.borrow_mut();
        if !time.is_some_and(|time| result.times.contains(&time)) {
            self.evaluate(time, scope, result)?;
        }
        Ok(read(result))
    }

    #[inline(never)]
    fn evaluate(&self, time: Option<i64>, scope: &Scope<'_>, result: &mut TimeResult) -> Result<(), EvalError> {
        result.value = self.call.eval_with(
            |_| None,
            |index, other| match index == self.resolution.argument {
                true => Ok(Cow::Owned(time.map_or(Value::Null, Value::Int))),
                false => other.value(scope),
            },
        )?;
        result.times = time.map_or(0..0, |time| self.resolution.interval(time));
        result.encoded.clear();
        put_value(&mut result.encoded, &result.value);
        result.encoded.extend_from_slice(&[0; SHORT_BYTES_MAX]);
        Ok(())
    }
}
