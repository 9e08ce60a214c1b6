//! Collects the notices that arise deep inside the compilation of a statement, such as in an
//! expression. A statement is compiled on one thread, and its notices never affect its plan.

use super::Compiled;
use crate::notice::Notice;
use crate::sql::Error;
use std::cell::RefCell;

thread_local! {
    static NOTICES: RefCell<Option<Vec<Notice>>> = const { RefCell::new(None) };
}

/// Adds a notice to the statement that is being compiled, unless it already has it.
pub(super) fn add(notice: Notice) {
    NOTICES.with_borrow_mut(|notices| {
        if let Some(notices) = notices.as_mut().filter(|notices| !notices.contains(&notice)) {
            notices.push(notice);
        }
    });
}

/// Runs `compile`, and appends the notices that it added to its result.
pub(super) fn collect(compile: impl FnOnce() -> Result<Compiled, Error>) -> Result<Compiled, Error> {
    NOTICES.set(Some(Vec::new()));
    let (compiled, notices) = (compile(), NOTICES.take());
    let mut compiled = compiled?;
    compiled.notices.extend(notices.into_iter().flatten());
    Ok(compiled)
}

/// Runs `compile`, and discards the notices that it adds.
pub(super) fn muted<T>(compile: impl FnOnce() -> T) -> T {
    let (notices, result) = (NOTICES.take(), compile());
    NOTICES.set(notices);
    result
}

/// Runs `compile`, and discards `notice` if it adds that.
pub(super) fn without<T>(notice: &Notice, compile: impl FnOnce() -> T) -> T {
    let has_notice = NOTICES.with_borrow(|notices| notices.iter().flatten().any(|it| it == notice));
    let result = compile();
    NOTICES.with_borrow_mut(|notices| {
        if let Some(notices) = notices {
            notices.retain(|it| has_notice || it != notice);
        }
    });
    result
}
