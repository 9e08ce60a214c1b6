//! Runs the example programs of the client guide in the order a reader would.

use std::collections::BTreeSet;
use std::io::{BufRead as _, BufReader, Lines};
use std::os::unix::process::ExitStatusExt as _;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::Duration;
use std::{env, process};

use leat_client::{Admin, Consumer, NewTopic, Start};
use rustix::process::{Pid, Signal, kill_process};

use crate::harness::{next_records, target, test_broker, wait_until, wait_until_async};

/// Selects the example that a child process runs instead of the test.
const EXAMPLE_ENV: &str = "LEAT_TEST_EXAMPLE";
/// Separates the output of the test harness from that of the example.
const MARKER: &str = "example started";

/// Compiles the examples into this binary, so that they are never stale.
macro_rules! examples {
    ($($name:ident),*) => {
        $(mod $name {
            include!(concat!("../../client/examples/", stringify!($name), ".rs"));

            pub(super) fn run() {
                main().expect("the example succeeds");
            }
        })*

        fn run_example(name: &str) {
            match name {
                $(stringify!($name) => $name::run(),)*
                _ => panic!("unknown example {name}"),
            }
        }
    };
}

examples!(
    admin,
    consume_group,
    exactly_once,
    produce,
    replay_group,
    schemas,
    trace_context,
    typed_records,
    windows,
    work_queue
);

/// A running example program. It is killed on drop.
struct Program {
    name: &'static str,
    child: Child,
    printed: Lines<BufReader<ChildStdout>>,
}

impl Drop for Program {
    fn drop(&mut self) {
        _ = self.child.kill();
        _ = self.child.wait();
    }
}

impl Program {
    fn start(name: &'static str) -> Self {
        Self::start_on(&target().bootstrap(), name, &[])
    }

    fn start_on(bootstrap: &str, name: &'static str, variables: &[(&str, &str)]) -> Self {
        // The example takes the bootstrap address as its first argument. The test harness treats it
        // as a test filter that matches nothing. With more than one thread, the harness would print
        // a warning into the example's output after a minute.
        let mut command = Command::new(env::current_exe().unwrap());
        command
            .arg(bootstrap)
            .args(["guide::guide_examples", "--nocapture", "--test-threads=1"])
            .envs(variables.iter().copied())
            .env(EXAMPLE_ENV, name);
        let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
        let mut printed = BufReader::new(child.stdout.take().unwrap()).lines();
        assert!(printed.any(|line| line.unwrap().ends_with(MARKER)), "{name} did not start");
        Self { name, child, printed }
    }

    /// Kills the program after `lines` lines and returns everything it printed.
    fn lines_until_killed(mut self, lines: usize) -> BTreeSet<String> {
        let mut printed: BTreeSet<String> = self.printed.by_ref().take(lines).map(Result::unwrap).collect();
        self.child.kill().unwrap();
        printed.extend(self.printed.by_ref().map(Result::unwrap));
        printed
    }

    /// Stops the program with SIGINT, unless it has already exited.
    fn stop(mut self) {
        // A program that inherits an ignored SIGINT misses the signals before its main loop.
        wait_until("the program exits", || {
            kill_process(Pid::from_child(&self.child), Signal::INT).unwrap();
            self.child.try_wait().unwrap().is_some()
        });
        let status = self.child.wait().unwrap();
        // A program that has not reached its main loop yet is terminated by the signal.
        assert!(status.success() || status.signal() == Some(2), "{}: {status}", self.name);
    }
}

/// Runs an example and returns the first `lines` lines that it prints.
fn run(name: &'static str, lines: usize) -> Vec<String> {
    let mut program = Program::start(name);
    let printed: Vec<String> = program.printed.by_ref().map(Result::unwrap).take(lines).collect();
    assert_eq!(printed.len(), lines, "{name} printed {printed:?}");
    if !["admin", "produce", "replay_group", "trace_context", "typed_records"].contains(&name) {
        program.stop();
        return printed;
    }
    assert!(program.child.wait().unwrap().success(), "{name}");
    printed
}

#[test]
fn guide_examples_behave_as_documented() {
    if let Ok(name) = env::var(EXAMPLE_ENV) {
        println!("{MARKER}");
        run_example(&name);
        process::exit(0);
    }
    run_guide();
}

#[tokio::main(worker_threads = 2)]
async fn run_guide() {
    let admin = Admin::builder().bootstrap(target().bootstrap()).build().await.unwrap();
    // An earlier run against the same broker may have left these topics behind.
    let topics = ["orders", "receipts", "customers", "payments"];
    wait_until_async("the topics are deleted", async || {
        _ = admin.delete_topics(&topics).await;
        !admin.list_topics().await.unwrap().iter().any(|topic| topics.contains(&&*topic.name))
    })
    .await;
    admin.delete_groups(&["billing", "receipts", "packers"]).await;

    assert!(run("admin", 2).iter().all(|line| line.starts_with("created ")));
    assert!(run("produce", 1000).iter().all(|line| line.starts_with("orders-") && line.contains(" offset ")));
    let billed: BTreeSet<String> = run("consume_group", 1000).into_iter().collect();
    assert!(billed.len() == 1000 && billed.iter().all(|line| line.starts_with("order ")));
    let committed = admin.list_group_offsets("billing").await.unwrap();
    assert_eq!(committed.values().map(|committed| committed.offset).sum::<i64>(), 1000);
    // One of two workers is killed; the other receives the records that it had acquired.
    let [killed, mut other] = ["work_queue"; 2].map(Program::start);
    let mut packed = killed.lines_until_killed(10);
    while packed.len() < 1000 {
        packed.insert(other.printed.next().unwrap().unwrap());
    }
    assert!(packed.iter().all(|line| line.starts_with("packed order ")));
    other.stop();

    for topic in ["customers", "payments"] {
        admin.create_topic(NewTopic::new(topic).partitions(1)).await.unwrap();
    }
    let customers = run("typed_records", 3);
    assert_eq!([&customers[0], &customers[2]], [r#"Some("ann"): Oslo (shop)"#, r#"Some("ann") was deleted"#]);
    assert!(customers[1].starts_with("cannot deserialize the value of customers-0 at offset 1: "), "{customers:?}");
    let payments = run("trace_context", 2);
    assert_eq!(payments[0].replace("requested", "settled"), payments[1]);

    // All orders are from the last hour.
    assert!(run("replay_group", 1)[0].ends_with("resumes at offset 0"));
    run("consume_group", 1000);

    // The program is stopped after its first transactions and resumes from there when restarted.
    run("exactly_once", 1);
    let again = Program::start("exactly_once");
    let consumer = Consumer::builder().bootstrap(target().bootstrap()).set("isolation.level", "read_committed");
    let consumer = consumer.unwrap().build().await.unwrap();
    consumer.assign(&consumer.partitions("receipts").await.unwrap()).await.unwrap();
    consumer.seek_all(Start::Earliest).await.unwrap();
    let mut receipts = BTreeSet::new();
    while receipts.len() < 1000 {
        for record in next_records(&consumer).await {
            assert!(receipts.insert(record.value.unwrap()), "a receipt came twice");
        }
    }
    assert_eq!(receipts.len(), 1000);
    again.stop();
    assert!(consumer.poll(Duration::from_millis(500)).await.unwrap().is_empty(), "there are more receipts than orders");
}

#[test]
fn the_windows_example_prints_its_results() {
    let broker = test_broker(&[]);
    let mut printed: Vec<String> =
        Program::start_on(&broker.bootstrap(), "windows", &[]).printed.by_ref().map(Result::unwrap).collect();
    printed.sort();
    let lookup = "tea: Sales { orders: 2, revenue: 5.5 }";
    assert_eq!(printed, ["milk from 0: 1 orders, 1.00", "tea from 0: 2 orders, 5.50", lookup]);
}

#[test]
fn the_schemas_example_reads_what_it_wrote() {
    let broker = test_broker(&[]);
    let url = format!("http://{}", broker.http_addresses()[0]);
    let mut program = Program::start_on(&broker.bootstrap(), "schemas", &[("SCHEMA_REGISTRY_URL", &url)]);
    let printed: Vec<String> = program.printed.by_ref().map(Result::unwrap).collect();
    assert_eq!(printed, [r#"Some(Shipment { city: "Oslo", parcels: 2 })"#]);
}
