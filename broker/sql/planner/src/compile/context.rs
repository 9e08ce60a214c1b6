//! What all parts of the compiler share for one statement. The compiler has no other mutable state,
//! and notices never affect a plan.

use super::system::SystemCatalog;
use super::user_function::Expansion;
use super::{Catalog, Compiled, parameters};
use crate::notice::Notice;
use crate::sql::{Error, Statement};
use sqlparser::tokenizer::Location;
use std::cell::{Cell, RefCell, RefMut};
use std::rc::Rc;
use std::sync::Arc;

/// A handle, so that each scope and resolver can have it. The default belongs to no statement: it has
/// no parameters, user functions or system catalog, and nobody reads its notices.
#[derive(Debug, Clone, Default)]
pub(super) struct CompileContext(Rc<State>);

#[derive(Debug, Default)]
struct State {
    notices: RefCell<Vec<Notice>>,
    parameters: RefCell<parameters::State>,
    expansion: RefCell<Expansion>,
    system: Option<Arc<SystemCatalog>>,
    has_read_time: Cell<bool>,
}

impl CompileContext {
    pub(super) fn new(statement: &Statement, catalog: &Catalog) -> CompileContext {
        let parameters = RefCell::new(parameters::State::new(&statement.parameters));
        CompileContext(Rc::new(State { parameters, system: catalog.system().cloned(), ..State::default() }))
    }

    /// Adds a notice, unless the statement already has it.
    pub(super) fn note(&self, notice: Notice) {
        let mut notices = self.0.notices.borrow_mut();
        if !notices.contains(&notice) {
            notices.push(notice);
        }
    }

    /// Runs `compile`, and moves the notices that it added to its result.
    pub(super) fn collect(&self, compile: impl FnOnce() -> Result<Compiled, Error>) -> Result<Compiled, Error> {
        let (compiled, notices) = self.capture(compile);
        let mut compiled = compiled?;
        compiled.notices.extend(notices);
        Ok(compiled)
    }

    /// Runs `compile`, and returns its notices instead of adding them.
    pub(super) fn capture<T>(&self, compile: impl FnOnce() -> T) -> (T, Vec<Notice>) {
        let (earlier, result) = (self.0.notices.take(), compile());
        (result, self.0.notices.replace(earlier))
    }

    /// Runs `compile`, and discards its notices.
    pub(super) fn muted<T>(&self, compile: impl FnOnce() -> T) -> T {
        self.capture(compile).0
    }

    /// Runs `compile`, and discards `notice` if it adds that.
    pub(super) fn without<T>(&self, notice: &Notice, compile: impl FnOnce() -> T) -> T {
        let (result, notices) = self.capture(compile);
        notices.into_iter().filter(|it| it != notice).for_each(|it| self.note(it));
        result
    }

    pub(super) fn parameters(&self) -> RefMut<'_, parameters::State> {
        self.0.parameters.borrow_mut()
    }

    pub(super) fn expansion(&self) -> RefMut<'_, Expansion> {
        self.0.expansion.borrow_mut()
    }

    /// The snapshot of the system catalog, which `name` needs. A stored statement has none.
    pub(super) fn system(&self, name: &str, at: Location) -> Result<Arc<SystemCatalog>, Error> {
        self.0.system.clone().ok_or_else(|| {
            Error::unsupported(at, format!("{name} depends on the catalog or the session, so it cannot be stored"))
                .expected("it in SELECT or INSERT ... VALUES")
        })
    }

    /// The milliseconds of a time, for a constant of the plan.
    pub(super) fn read_time(&self, time: StatementTime) -> i64 {
        self.0.has_read_time.set(true);
        time.0
    }

    /// Whether the plan may contain the current time, so that it must run only once.
    pub(super) fn has_read_time(&self) -> bool {
        self.0.has_read_time.get()
    }
}

/// The value of `NOW()`. Only the compile context can read it, so no plan contains it unnoticed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StatementTime(i64);

impl StatementTime {
    pub(super) fn from_millis(ms: i64) -> StatementTime {
        StatementTime(ms)
    }
}
