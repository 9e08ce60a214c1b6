//! The functions of the statement that is being compiled, and the limits on inlining them. A
//! statement is compiled on one thread.

use super::{FUNCTION_PREFIX, UserFunction, UserFunctions};
use crate::compile::Session;
use crate::sql::{Error, walk};
use leat_values::SqlState;
use sqlparser::ast;
use sqlparser::tokenizer::Location;
use std::cell::RefCell;
use std::sync::Arc;

/// The operands that inlining may create for one statement.
const OPERANDS_MAX: usize = 500_000;

/// So much text counts as one operand.
pub(super) const OPERAND_BYTES: usize = 8;

/// What a call in a body counts as. Such calls multiply, and each takes time to compile.
const NESTED_CALL_OPERANDS: usize = 200;

/// The sum of the depths of bodies that call each other, which bounds the compiler's stack.
const DEPTH_MAX: usize = 200;

/// The size of the functions that are stored with one statement.
const STORED_BYTES_MAX: usize = 512 << 10;

thread_local! {
    static CURRENT: RefCell<Option<Expansion>> = const { RefCell::new(None) };
}

struct Expansion {
    functions: UserFunctions,
    /// The functions whose bodies are being compiled, and the depths of those.
    stack: Vec<(String, usize)>,
    operands: usize,
}

/// Restores the previous functions, also after a panic.
pub(in crate::compile) struct ExpansionGuard(Option<Expansion>);

impl Drop for ExpansionGuard {
    fn drop(&mut self) {
        let operands = CURRENT.take().map_or(0, |inner| inner.operands);
        CURRENT.set(self.0.take().map(|outer| Expansion { operands, ..outer }));
    }
}

/// Lets expressions call the functions of a statement or a view, as long as the result lives.
pub(in crate::compile) fn enter(session: &Session) -> Result<ExpansionGuard, Error> {
    let (mut functions, mut bytes, at) = (UserFunctions::default(), 0, Location::new(0, 0));
    let is_supported = session.corrections().has_user_functions;
    for (name, value) in session.iter().filter(|(name, _)| name.starts_with(FUNCTION_PREFIX) && is_supported) {
        bytes += value.len();
        if bytes > STORED_BYTES_MAX {
            return Err(too_complex(at, format!("the statement's functions have more than {STORED_BYTES_MAX} bytes")));
        }
        let unreadable = || Error::at(at, format!("the stored {name} cannot be read"));
        functions.put(Arc::new(UserFunction::decode(value).ok_or_else(unreadable)?));
    }
    Ok(enter_with(functions))
}

pub(super) fn enter_with(functions: UserFunctions) -> ExpansionGuard {
    let operands = CURRENT.with_borrow(|outer| outer.as_ref().map_or(0, |outer| outer.operands));
    ExpansionGuard(CURRENT.replace(Some(Expansion { functions, stack: Vec::new(), operands })))
}

fn with_current<T>(access: impl FnOnce(&mut Expansion) -> T) -> Option<T> {
    CURRENT.with_borrow_mut(|current| current.as_mut().map(access))
}

pub(super) fn find(name: &str) -> Option<Arc<UserFunction>> {
    with_current(|current| current.functions.get(name).cloned())?
}

/// Counts operands before they are created.
pub(super) fn reserve(operands: usize, at: Location) -> Result<(), Error> {
    let total = with_current(|current| {
        current.operands = current.operands.saturating_add(operands);
        current.operands
    });
    if total > Some(OPERANDS_MAX) {
        return Err(too_complex(at, format!("the calls of functions expand to more than {OPERANDS_MAX} operands")));
    }
    Ok(())
}

/// Runs `compile` for the body of a function, unless that recurses or exceeds a limit.
pub(super) fn descend<T>(
    function: &UserFunction,
    at: Location,
    compile: impl FnOnce() -> Result<T, Error>,
) -> Result<T, Error> {
    let (name, depth) = (function.name(), depth_of(&function.syntax.body) + 1);
    let is_nested = with_current(|current| !current.stack.is_empty()) == Some(true);
    reserve(function.text().len() / OPERAND_BYTES + usize::from(is_nested) * NESTED_CALL_OPERANDS, at)?;
    let push = |Expansion { stack, .. }: &mut Expansion| {
        if let Some(start) = stack.iter().position(|(caller, _)| caller == name) {
            let cycle: Vec<&str> = stack[start..].iter().map(|(caller, _)| caller.as_str()).chain([name]).collect();
            let message = format!("a function cannot be recursive, because it is inlined: {}", cycle.join(" calls "));
            return Err(Error::of(SqlState::INVALID_RECURSION, at, message)
                .expected("REDUCE or WITH RECURSIVE in place of the recursion"));
        }
        if stack.iter().map(|(_, depth)| depth).sum::<usize>() + depth > DEPTH_MAX {
            return Err(too_complex(at, format!("the expressions of functions are nested more than {DEPTH_MAX} deep")));
        }
        stack.push((name.to_owned(), depth));
        Ok(())
    };
    with_current(push).transpose()?;
    let result = compile();
    with_current(|current| current.stack.pop());
    result
}

fn depth_of(expr: &ast::Expr) -> usize {
    1 + walk::operands(expr).into_iter().map(depth_of).max().unwrap_or(0)
}

pub(super) fn too_complex(at: Location, message: String) -> Error {
    Error::of(SqlState::STATEMENT_TOO_COMPLEX, at, message)
        .expected("fewer nested calls: compute the inner ones as columns of a subquery")
}
