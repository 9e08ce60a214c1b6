//! The functions of the statement that is being compiled, and the limits on inlining them.

use super::{FUNCTION_PREFIX, UserFunction, UserFunctions};
use crate::compile::Session;
use crate::compile::context::CompileContext;
use crate::sql::{Error, walk};
use leat_values::SqlState;
use sqlparser::ast;
use sqlparser::tokenizer::Location;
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

#[derive(Debug, Default)]
pub(in crate::compile) struct Expansion {
    functions: UserFunctions,
    /// The functions whose bodies are being compiled, and the depths of those.
    stack: Vec<(String, usize)>,
    operands: usize,
}

/// Restores the previous functions.
pub(in crate::compile) struct ExpansionGuard {
    context: CompileContext,
    outer: UserFunctions,
}

impl Drop for ExpansionGuard {
    fn drop(&mut self) {
        self.context.expansion().functions = std::mem::take(&mut self.outer);
    }
}

/// Lets expressions call the functions of a statement or a view, as long as the result lives.
pub(in crate::compile) fn enter(session: &Session, context: &CompileContext) -> Result<ExpansionGuard, Error> {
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
    Ok(enter_with(functions, context))
}

pub(super) fn enter_with(functions: UserFunctions, context: &CompileContext) -> ExpansionGuard {
    let outer = std::mem::replace(&mut context.expansion().functions, functions);
    ExpansionGuard { context: context.clone(), outer }
}

pub(super) fn find(name: &str, context: &CompileContext) -> Option<Arc<UserFunction>> {
    context.expansion().functions.get(name).cloned()
}

/// Counts operands before they are created.
pub(super) fn reserve(operands: usize, at: Location, context: &CompileContext) -> Result<(), Error> {
    let mut expansion = context.expansion();
    expansion.operands = expansion.operands.saturating_add(operands);
    if expansion.operands > OPERANDS_MAX {
        return Err(too_complex(at, format!("the calls of functions expand to more than {OPERANDS_MAX} operands")));
    }
    Ok(())
}

/// Runs `compile` for the body of a function, unless that recurses or exceeds a limit.
pub(super) fn descend<T>(
    function: &UserFunction,
    at: Location,
    compile: impl FnOnce() -> Result<T, Error>,
    context: &CompileContext,
) -> Result<T, Error> {
    let (name, depth) = (function.name(), depth_of(&function.syntax.body) + 1);
    let is_nested = !context.expansion().stack.is_empty();
    reserve(function.text().len() / OPERAND_BYTES + usize::from(is_nested) * NESTED_CALL_OPERANDS, at, context)?;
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
    push(&mut context.expansion())?;
    let result = compile();
    context.expansion().stack.pop();
    result
}

fn depth_of(expr: &ast::Expr) -> usize {
    1 + walk::operands(expr).into_iter().map(depth_of).max().unwrap_or(0)
}

pub(super) fn too_complex(at: Location, message: String) -> Error {
    Error::of(SqlState::STATEMENT_TOO_COMPLEX, at, message)
        .expected("fewer nested calls: compute the inner ones as columns of a subquery")
}
