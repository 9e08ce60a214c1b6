//! Transactional sessions: whatever fails, each input record is in the output exactly once.

use std::time::Duration;

use futures_util::future::join_all;
use leat_client::{
    Assignor, Consumer, ConsumerConfig, Error, ErrorCode, GroupProtocol, NewTopic, OffsetReset, Producer,
    ProducerConfig, ProducerRecord, Start, Transaction, TransactionOutcome, TransactionalSession,
};
use leat_tests::wait::wait_until_async;

use super::groups::member;
use super::transaction_aborts::wait_until_settled;
use super::transactions::{committed, send};
use super::{TIMEOUT, admin, consumer, create, first, numbers, producer, read, topic, unique};
use crate::harness::{Cluster, skip_unless_leat};

const PARTITIONS: i64 = 4;
const RECORDS: i64 = 60;
const RECORDS_PER_TRANSACTION: usize = 10;

/// Copies the numbers `0..RECORDS` from `source` to `target`.
pub(super) struct CopyJob {
    bootstrap: String,
    group: String,
    source: String,
    target: String,
}

impl CopyJob {
    pub(super) async fn new(bootstrap: &str) -> Self {
        let job = Self::without_input(bootstrap).await;
        job.write_input().await;
        job
    }

    async fn without_input(bootstrap: &str) -> Self {
        let (source, target) = (topic(bootstrap, "copy-in", PARTITIONS as i32).await, unique("copy-out"));
        create(bootstrap, NewTopic::new(target.as_str()).partitions(1).config("max.message.bytes", "2000")).await;
        Self { bootstrap: bootstrap.to_owned(), group: unique("copy"), source, target }
    }

    async fn write_input(&self) {
        let producer = producer(&self.bootstrap).await;
        for number in 0..RECORDS {
            let record = ProducerRecord::to(&*self.source).partition((number % PARTITIONS) as i32);
            drop(producer.send(record.value(number.to_string())).await.unwrap());
        }
        producer.close().await;
    }

    pub(super) fn consumer(&self) -> ConsumerConfig {
        let builder = member(&self.bootstrap, &self.group).max_poll_records(RECORDS_PER_TRANSACTION);
        builder.set("retry.backoff.max.ms", "50").unwrap()
    }

    /// A consumer for each way in which a group rebalances.
    fn consumer_with(&self, rebalancing: usize) -> ConsumerConfig {
        match rebalancing {
            0 => self.consumer().assignor(Assignor::Range),
            1 => self.consumer().assignor(Assignor::CooperativeSticky),
            _ => self.consumer().group_protocol(GroupProtocol::Consumer),
        }
    }

    /// A producer with a new transactional id.
    pub(super) fn producer(&self) -> ProducerConfig {
        let builder = Producer::builder().bootstrap(&self.bootstrap).transactional(unique("copy"));
        builder.set("retry.backoff.ms", "10").unwrap().set("retry.backoff.max.ms", "50").unwrap()
    }

    pub(super) async fn session(&self, consumer: ConsumerConfig, producer: ProducerConfig) -> TransactionalSession {
        let session = TransactionalSession::build(consumer, producer).await.unwrap();
        session.consumer().subscribe(&[&self.source]).await.unwrap();
        session
    }

    pub(super) fn output(&self, number: i64) -> ProducerRecord {
        ProducerRecord::to(&*self.target).value(number.to_string())
    }

    pub(super) async fn copy(&self, transaction: &Transaction<'_>) {
        for number in numbers(transaction.records()) {
            transaction.send(self.output(number)).await.unwrap();
        }
    }

    /// Begins a transaction and sends its output.
    pub(super) async fn begin<'a>(&self, session: &'a mut TransactionalSession) -> Transaction<'a> {
        let transaction = tokio::time::timeout(TIMEOUT, session.begin()).await.expect("records").unwrap();
        self.copy(&transaction).await;
        transaction
    }

    /// Waits until a transaction has written to the target, and then until none is open there.
    pub(super) async fn wait_until_written_and_ended(&self) {
        self.wait_until_written().await;
        wait_until_settled(&self.bootstrap, &self.target).await;
    }

    pub(super) async fn wait_until_written(&self) {
        let reader = consumer(&self.bootstrap, &self.target, Start::Earliest).await;
        tokio::time::timeout(TIMEOUT, reader.recv()).await.expect("output").unwrap();
    }

    /// Runs the sessions until the group has committed all input.
    pub(super) async fn run(&self, sessions: &mut [&mut TransactionalSession]) {
        let work = join_all(sessions.iter_mut().map(async |session| {
            loop {
                let result = async {
                    let transaction = session.begin().await?;
                    self.copy(&transaction).await;
                    transaction.commit().await
                };
                if let Err(error) = result.await {
                    assert!(error.is_retryable(), "{error}");
                }
            }
        }));
        let all_committed = async {
            let admin = admin(&self.bootstrap).await;
            let sum = async || {
                let offsets = admin.list_group_offsets(&self.group).await.unwrap();
                offsets.values().map(|committed| committed.offset).sum::<i64>()
            };
            wait_until_async("all input is committed", async || sum().await >= RECORDS).await;
        };
        tokio::select! {
            _ = work => {}
            () = all_committed => {}
        }
    }

    /// Copies the remaining input, closes the session and checks the output.
    pub(super) async fn finish(&self, mut session: TransactionalSession) {
        self.run(&mut [&mut session]).await;
        session.close().await;
        wait_until_settled(&self.bootstrap, &self.target).await;
        let (reader, partition) = (committed(&self.bootstrap, &self.target).await, first(&self.target));
        let end = reader.end_offsets(std::slice::from_ref(&partition)).await.unwrap()[&partition];
        let mut output = Vec::new();
        wait_until_async("the output is read to its end", async || {
            output.extend(numbers(&reader.poll(Duration::from_millis(20)).await.unwrap()));
            reader.position(&partition).await.unwrap() >= end
        })
        .await;
        reader.close().await;
        output.sort_unstable();
        assert_eq!(output, (0..RECORDS).collect::<Vec<_>>());
    }
}

/// Before the first commit, only the session knows where the aborted records start.
pub(crate) async fn a_session_reads_the_records_of_an_aborted_transaction_again(bootstrap: &str) {
    let job = CopyJob::without_input(bootstrap).await;
    let consumer = job.consumer().auto_offset_reset(OffsetReset::Latest);
    let mut session = TransactionalSession::build(consumer, job.producer()).await.unwrap();
    let partitions = session.consumer().partitions(&job.source).await.unwrap();
    session.consumer().assign(&partitions).await.unwrap();
    for partition in &partitions {
        assert_eq!(session.consumer().position(partition).await.unwrap(), 0);
    }
    job.write_input().await;

    let transaction = job.begin(&mut session).await;
    job.wait_until_written().await;
    drop(transaction);
    // The abort does not wait for the next call.
    job.wait_until_written_and_ended().await;
    job.begin(&mut session).await.abort().await.unwrap();
    assert_eq!(job.begin(&mut session).await.commit().await, Ok(TransactionOutcome::Committed));
    job.begin(&mut session).await.abort().await.unwrap();
    std::mem::forget(job.begin(&mut session).await);
    job.finish(session).await;
}

pub(crate) async fn a_seek_after_a_dropped_transaction_is_not_undone(bootstrap: &str) {
    let job = CopyJob::new(bootstrap).await;
    let mut session = TransactionalSession::build(job.consumer(), job.producer()).await.unwrap();
    let partition = first(&job.source);
    session.consumer().assign(std::slice::from_ref(&partition)).await.unwrap();
    session.consumer().seek(&partition, Start::Offset(5)).await.unwrap();
    assert_eq!(job.begin(&mut session).await.records()[0].offset, 5);
    session.consumer().seek(&partition, Start::Offset(2)).await.unwrap();
    assert_eq!(job.begin(&mut session).await.records()[0].offset, 2);
    session.close().await;
}

pub(crate) async fn a_rebalance_waits_for_the_open_transaction(bootstrap: &str) {
    let scenario = async |rebalancing| {
        let job = CopyJob::new(bootstrap).await;
        let mut old = job.session(job.consumer_with(rebalancing), job.producer()).await;
        let transaction = job.begin(&mut old).await;
        let mut new = job.session(job.consumer_with(rebalancing), job.producer()).await;
        // The group has started to rebalance when this times out, unless the machine is very slow.
        let began = tokio::time::timeout(Duration::from_millis(500), new.begin()).await;
        assert!(began.map(|_| ()).is_err(), "partitions moved during a transaction");
        // A cooperative member rejoins in the background, which can invalidate its generation.
        let outcome = transaction.commit().await.unwrap();
        assert!(outcome == TransactionOutcome::Committed || rebalancing == 1, "{outcome:?}");
        // A rebalance waits for every member, so the new one has to poll meanwhile.
        let keep_polling = async {
            loop {
                new.begin().await.unwrap().abort().await.unwrap();
            }
        };
        tokio::select! {
            transaction = job.begin(&mut old) => transaction.abort().await.unwrap(),
            () = keep_polling => {}
        }
        job.run(&mut [&mut old, &mut new]).await;
        old.close().await;
        job.finish(new).await;
    };
    join_all((0..3).map(scenario)).await;
}

pub(crate) async fn the_transaction_of_a_removed_member_aborts(bootstrap: &str) {
    let scenario = async |rebalancing| {
        let job = CopyJob::new(bootstrap).await;
        let consumer = job.consumer_with(rebalancing).max_poll_interval(Duration::from_secs(1));
        let mut slow = job.session(consumer, job.producer()).await;
        let transaction = job.begin(&mut slow).await;
        // Another member takes over, and processes the same records.
        let mut other = job.session(job.consumer_with(rebalancing), job.producer()).await;
        job.run(&mut [&mut other]).await;
        other.close().await;
        let outcome = transaction.commit().await.unwrap();
        assert!(matches!(outcome, TransactionOutcome::Aborted(_)), "{outcome:?}");
        // It rejoins at the committed offsets, not at those to which it was rewound.
        let began = tokio::time::timeout(Duration::from_millis(500), slow.begin()).await;
        assert!(began.map(|_| ()).is_err(), "committed records were read again");
        job.finish(slow).await;
    };
    join_all((0..3).map(scenario)).await;
}

pub(crate) async fn a_session_continues_after_a_transaction_timeout(bootstrap: &str) {
    let scenario = async |sends_afterwards| {
        let job = CopyJob::new(bootstrap).await;
        let producer = job.producer().transaction_timeout(Duration::from_secs(2));
        let mut session = job.session(job.consumer(), producer).await;
        let transaction = job.begin(&mut session).await;
        job.wait_until_written_and_ended().await;
        if sends_afterwards {
            transaction.send(job.output(-1)).await.unwrap();
        }
        let outcome = transaction.commit().await.unwrap();
        assert!(matches!(outcome, TransactionOutcome::Aborted(_)), "{outcome:?}");
        job.finish(session).await;
    };
    join_all([false, true].map(scenario)).await;
}

pub(crate) async fn a_fenced_session_fails_for_good(bootstrap: &str) {
    let job = CopyJob::new(bootstrap).await;
    let producer = job.producer();
    let mut old = job.session(job.consumer(), producer.clone()).await;
    let transaction = job.begin(&mut old).await;
    job.wait_until_written().await;
    let new = job.session(job.consumer(), producer).await;
    let error = transaction.commit().await.unwrap_err();
    assert_eq!(classify(&error), "fatal", "{error}");
    assert_eq!(old.begin().await.unwrap_err(), error);
    old.close().await;
    job.finish(new).await;
}

pub(crate) async fn a_session_reports_a_failure_that_would_recur(bootstrap: &str) {
    let job = CopyJob::new(bootstrap).await;
    for (consumer, producer, key) in
        [(Consumer::builder(), job.producer(), "group.id"), (job.consumer(), Producer::builder(), "transactional.id")]
    {
        let error = TransactionalSession::build(consumer, producer).await.unwrap_err();
        assert!(matches!(&error, Error::Config(reason) if reason.starts_with(key)), "{error}");
    }
    let mut session = job.session(job.consumer(), job.producer()).await;
    let transaction = job.begin(&mut session).await;
    transaction.send(job.output(-1).value("x".repeat(5000))).await.unwrap();
    let error = transaction.commit().await.unwrap_err();
    assert!(error.code() == Some(ErrorCode::MESSAGE_TOO_LARGE) && !error.is_fatal(), "{error}");
    job.finish(session).await;
}

/// Returns what the error asks for. Panics if that is ambiguous.
fn classify(error: &Error) -> &'static str {
    match (error.is_retryable(), error.requires_abort(), error.is_fatal()) {
        (true, false, false) => "retry",
        (false, true, false) => "abort",
        (false, false, true) => "fatal",
        (false, false, false) => "nothing",
        _ => panic!("ambiguous: {error}"),
    }
}

pub(crate) async fn errors_of_a_transaction_say_how_to_continue(bootstrap: &str) {
    let job = CopyJob::without_input(bootstrap).await;
    let config = job.producer();
    let producer = config.clone().build().await.unwrap();
    assert_eq!(classify(&producer.commit_transaction().await.unwrap_err()), "nothing");

    producer.begin_transaction().unwrap();
    let rejected = producer.send(job.output(0).value("x".repeat(5000))).await.unwrap().await.unwrap_err();
    assert!(matches!(rejected, Error::Broker { code: ErrorCode::MESSAGE_TOO_LARGE, .. }), "{rejected}");
    let later = [producer.send(job.output(0)).await.unwrap_err(), producer.commit_transaction().await.unwrap_err()];
    for error in later.iter().chain([&rejected]) {
        assert_eq!(classify(error), "abort", "{error}");
        assert_eq!(error.to_string().matches("can only be aborted").count(), 1, "{error}");
    }
    producer.abort_transaction().await.unwrap();

    // The same failure requires an abort only in a transaction.
    let offsets = || [(first(&job.source), 1.into())];
    producer.begin_transaction().unwrap();
    let groupless = Consumer::builder().bootstrap(bootstrap).build().await.unwrap();
    assert_eq!(classify(&producer.commit_offsets(&groupless, offsets()).await.unwrap_err()), "abort");
    assert_eq!(classify(&groupless.commit_offsets(offsets()).await.unwrap_err()), "nothing");
    producer.abort_transaction().await.unwrap();

    producer.begin_transaction().unwrap();
    send(&producer, &job.target, 0..1).await;
    producer.flush().await;
    let next = config.build().await.unwrap();
    assert_eq!(classify(&producer.commit_transaction().await.unwrap_err()), "fatal");
    next.begin_transaction().unwrap();
    send(&next, &job.target, 1..2).await;
    next.commit_transaction().await.unwrap();
    assert_eq!(numbers(&read(&committed(bootstrap, &job.target).await, 1).await), [1]);
    next.close().await;
    assert_eq!(classify(&next.send(job.output(0)).await.unwrap_err()), "fatal");
}

/// Each broker is killed in turn, so every leader and coordinator is lost during a transaction.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_session_processes_each_record_once_while_brokers_are_killed() {
    if skip_unless_leat("a_session_processes_each_record_once_while_brokers_are_killed") {
        return;
    }
    let settings = [
        "transaction.state.log.num.partitions=1",
        "offsets.topic.num.partitions=1",
        "group.initial.rebalance.delay.ms=0",
    ];
    let mut cluster = Cluster::start(3, &settings);
    let mut workers = Vec::new();
    for rebalancing in [0, 2] {
        let job = CopyJob::new(&cluster.bootstrap()).await;
        let session = job.session(job.consumer_with(rebalancing), job.producer()).await;
        workers.push((job, session));
    }
    for node in 1..=3 {
        let transactions = join_all(workers.iter_mut().map(|(job, session)| job.begin(session))).await;
        cluster.kill(node);
        for outcome in join_all(transactions.into_iter().map(Transaction::commit)).await {
            outcome.unwrap();
        }
        cluster.restart(node);
    }
    for (job, session) in workers {
        job.finish(session).await;
    }
}

/// Compiles only if a session's loop can be spawned.
#[test]
fn a_session_can_run_in_a_task() {
    fn assert_spawnable<F: Future + Send + 'static>(_: impl FnOnce(TransactionalSession) -> F) {}
    assert_spawnable(|mut session| async move {
        let transaction = session.begin().await?;
        for record in transaction.records() {
            transaction.send(ProducerRecord::to(record.topic.clone())).await?;
        }
        transaction.commit().await?;
        session.close().await;
        Ok::<(), Error>(())
    });
}
