//! Cancellation safety: every future of the client is dropped at every possible point: before its
//! first poll, after each poll, and after each wakeup. No drop may leave work half done: the next
//! call works, and no task leaks.
//!
//! `sources` finds every public future that the crate declares; one without a case here fails a
//! test.

mod admin;
mod consumer;
mod groups;
mod producer;
mod schemas;
mod sessions;
mod shares;
mod sources;
mod sql;
mod transactions;
mod windows;

use std::future::poll_fn;
use std::task::Poll;

use futures_util::future::LocalBoxFuture;
use leat_tests::wait::wait_until_async;
use tokio::runtime::Handle;

/// Drops one of the client's futures at every point, and checks the resulting state.
type Case = fn(String) -> LocalBoxFuture<'static, ()>;

/// Rows of `Type::method => case`.
macro_rules! cases {
    ($($of:ident :: $method:ident => $case:expr,)*) => {
        pub(super) const CASES: &[(&str, super::Case)] = &[$((
            concat!(stringify!($of), "::", stringify!($method)),
            |bootstrap| Box::pin($case(bootstrap)),
        ),)*];
    };
}
use cases;

pub(crate) async fn dropped_futures_of_a_producer_leave_nothing_half_done(bootstrap: &str) {
    run(bootstrap, producer::CASES).await;
}

pub(crate) async fn dropped_futures_of_transactions_leave_nothing_half_done(bootstrap: &str) {
    run(bootstrap, transactions::CASES).await;
}

pub(crate) async fn dropped_futures_of_a_session_leave_nothing_half_done(bootstrap: &str) {
    run(bootstrap, sessions::CASES).await;
}

pub(crate) async fn dropped_futures_of_a_consumer_leave_nothing_half_done(bootstrap: &str) {
    run(bootstrap, consumer::CASES).await;
}

pub(crate) async fn dropped_futures_of_a_group_leave_nothing_half_done(bootstrap: &str) {
    run(bootstrap, groups::CASES).await;
}

pub(crate) async fn dropped_futures_of_an_admin_leave_nothing_half_done(bootstrap: &str) {
    run(bootstrap, admin::CASES).await;
}

pub(crate) async fn dropped_futures_of_a_share_group_leave_nothing_half_done(bootstrap: &str) {
    run(bootstrap, shares::CASES).await;
}

/// Runs against Leat's HTTP address.
pub(crate) async fn sql_futures_are_cancellation_safe(http: &str) {
    run(http, sql::CASES).await;
}

/// Runs against Leat's HTTP address.
pub(crate) async fn registry_futures_are_cancellation_safe(http: &str) {
    run(http, schemas::CASES).await;
}

/// Runs against Leat's Kafka listener.
pub(crate) async fn window_futures_are_cancellation_safe(bootstrap: &str) {
    run(bootstrap, windows::CASES).await;
}

async fn run(address: &str, cases: &[(&str, Case)]) {
    for (name, case) in cases {
        eprintln!("{name}");
        case(address.to_owned()).await;
        assert_no_task_leaks(name).await;
    }
}

/// Each case must close or drop everything it created.
async fn assert_no_task_leaks(name: &str) {
    let tasks = || Handle::current().metrics().num_alive_tasks();
    wait_until_async(&format!("the tasks of {name} have ended"), async || tasks() == 0).await;
}

/// Polls a future up to a point and drops it there: at 0 before the first poll, at 1 after it, at 2
/// on its wakeup, at 3 after the next poll, and so on. Returns `Some` if it completed first.
async fn drop_at<F: Future>(point: usize, future: F) -> Option<F::Output> {
    let mut future = Box::pin(future);
    for at in 0..point {
        if at % 2 == 0 {
            if let Poll::Ready(output) = poll_fn(|cx| Poll::Ready(future.as_mut().poll(cx))).await {
                return Some(output);
            }
        } else {
            // Whatever wakes the future wakes this task.
            let mut is_woken = false;
            poll_fn(|_| if std::mem::replace(&mut is_woken, true) { Poll::Ready(()) } else { Poll::Pending }).await;
        }
    }
    None
}

/// Runs `attempt` with increasing drop points until its future completes.
async fn at_every_point<T>(mut attempt: impl AsyncFnMut(usize) -> Option<T>) -> T {
    for point in 0..1000 {
        if let Some(output) = attempt(point).await {
            return output;
        }
    }
    panic!("the future never completes");
}
