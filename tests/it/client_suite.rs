//! Runs the client crate's test suite against the broker under test: Leat, or Apache Kafka.

mod schema_registry;
mod suite;

macro_rules! tests {
    (#[$runtime:meta] $($name:ident,)*) => {$(
        #[$runtime]
        async fn $name() {
            suite::$name(&crate::harness::target().bootstrap()).await;
        }
    )*};
}

suite::for_each_test!(tests);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sql_futures_are_cancellation_safe() {
    if crate::harness::skip_unless_leat("sql_futures_are_cancellation_safe") {
        return;
    }
    let directory = tempfile::tempdir().expect("a directory");
    let broker = crate::harness::start(directory.path(), &[("leat.http.listen", "127.0.0.1:0")]).expect("a broker");
    suite::sql_futures_are_cancellation_safe(&broker.http_addresses()[0].to_string()).await;
    broker.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn window_futures_are_cancellation_safe() {
    if crate::harness::skip_unless_leat("window_futures_are_cancellation_safe") {
        return;
    }
    suite::window_futures_are_cancellation_safe(&crate::harness::test_broker(&[]).bootstrap()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn registry_futures_are_cancellation_safe() {
    if crate::harness::skip_unless_leat("registry_futures_are_cancellation_safe") {
        return;
    }
    let broker = crate::harness::test_broker(&[]);
    suite::registry_futures_are_cancellation_safe(&broker.http_addresses()[0].to_string()).await;
}
