//! The client library of Leat: a producer, a consumer and an admin client for any Kafka-compatible
//! broker.
//!
//! | Task | Section |
//! |---|---|
//! | write records | [Producing](#producing) |
//! | send and receive your own types | [Typed records](#typed-records) |
//! | use Avro, Protobuf or JSON Schema | [Schemas](#schemas) |
//! | distribute partitions among several consumers | [Groups](#groups) |
//! | build a service that shuts down cleanly | [A service](#a-service) |
//! | distribute jobs among workers | [Work queues](#work-queues) |
//! | reread old records | [Replay](#replay) |
//! | process records exactly once | [Transactions](#transactions) |
//! | aggregate by event time in the brokers | [Windows](#windows) |
//! | notice and survive outages | [Logging](#logging), [Failover](#failover) |
//! | follow records through services | [Tracing](#tracing) |
//! | create topics, manage groups | [Administration](#administration) |
//! | use TLS and authentication | [Security](#security) |
//! | test against a real broker | [Testing](#testing) |
//!
//! Each section includes a complete program that takes a broker address as its argument.
//!
//! # Properties
//!
//! Each client is built from properties that have Kafka's names and defaults (those of the Java
//! client 4.3). Set a property by name as a string, or with a typed method. A misspelled name is an
//! error that suggests the closest known name.
//!
//! ```
//! use std::time::Duration;
//! use leat_client::{Compression, Producer};
//!
//! # fn guide() -> Result<(), leat_client::Error> {
//! let by_name = Producer::builder().set("linger.ms", "20")?.set("compression.type", "zstd")?;
//! let typed = Producer::builder().linger(Duration::from_millis(20)).compression(Compression::Zstd);
//! assert_eq!(by_name.get("linger.ms"), typed.get("linger.ms"));
//!
//! let error = Producer::builder().set("linger_ms", "20").unwrap_err();
//! assert_eq!(error.to_string(), r#"unknown property "linger_ms"; did you mean "linger.ms"?"#);
//! # Ok(())
//! # }
//! # guide().unwrap();
//! ```
//!
//! # Producing
//!
//! [`Producer::send`] queues a record and returns a [`Delivery`], a future that resolves to the
//! record's offset. Send many records before awaiting their deliveries, so that they can be
//! batched. The producer is idempotent by default: a batch that is retried after a lost response is
//! written only once, and order is preserved within each partition.
//!
#![doc = "```no_run"]
#![doc = include_str!("../examples/produce.rs")]
#![doc = "```"]
//!
//! A record with a key goes to the partition that the Java producer would pick
//! ([`partition_for_key`]). Records without a key stick to one partition for about one batch, then
//! switch to another; partitions with short queues are preferred. Use
//! [`ProducerConfig::partitioner`] for custom partitioning.
//!
//! [`ProducerRecord::key`] and [`ProducerRecord::value`] take owned or static data without copying
//! it. [`ProducerRecord::copy_key`] and [`ProducerRecord::copy_value`] take a borrowed `&str` or
//! `&[u8]`.
//!
//! If you drop the deliveries, [`Producer::try_flush`] and [`Producer::try_close`] return a failure.
//!
//! Batches have up to 16 KiB. While a topic gets more than 256 KiB a second, they can grow to 1 MB,
//! within its `max.message.bytes`, which saves most of the brokers' CPU time. The producer reads that
//! limit with DescribeConfigs; without the permission, it learns it from a rejection.
//! Batches do not grow if you set `batch.size` or a `linger.ms` above 100, or if a rejected batch could be
//! overtaken: without idempotence, which needs `acks=all`, unless only one request is in flight.
//!
//! [`Producer::try_send`] never waits. [`Producer::statistics`] returns delivery counters, which
//! can also be formatted as Prometheus metrics.
//!
//! # Consuming
//!
//! A [`Consumer`] reads the partitions assigned to it, either manually or by its group.
//! [`Consumer::recv`] waits for one record, [`Consumer::poll`] returns many at once,
//! [`Consumer::stream`] returns a stream of records, and [`Consumer::split`] returns a dedicated
//! stream for one partition.
//!
//! ```no_run
//! # use leat_client::{Consumer, Error, Start};
//! # async fn guide() -> Result<(), Error> {
//! let consumer = Consumer::builder().bootstrap("localhost:9092").build().await?;
//! consumer.assign(&consumer.partitions("orders").await?).await?;
//! consumer.seek_all(Start::Last(10)).await?; // in each partition
//! let record = consumer.recv().await?;
//! println!("{} {:?}", record.offset, record.value);
//! # Ok(())
//! # }
//! ```
//!
//! Keys and values are zero-copy slices of the fetch response, so retaining a record keeps the
//! whole response in memory. `queued.max.messages.kbytes` limits how much is prefetched.
//!
//! [`ConsumerRecord::value_str`] borrows the value as a string, and [`ConsumerRecord::header`]
//! looks up a header by name.
//!
//! # Typed records
//!
//! A [`TypedTopic`] converts between records and your types. By default, keys are strings and
//! values are JSON, through serde. A null value, or tombstone, is `None`.
//!
#![doc = "```no_run"]
#![doc = include_str!("../examples/typed_records.rs")]
#![doc = "```"]
//!
//! A malformed record is an [`Error::Deserialize`] of that record alone. The application decides
//! whether to stop, skip it, or send it to a dead letter topic; the consumer continues either way.
//!
//! [`ProducerRecord::json`] and [`ConsumerRecord::json`] convert a single value. For another
//! format, implement [`Serializer`] and [`Deserializer`].
//!
//! # Schemas
//!
//! With the feature `schema-registry`, the module `schema_registry` has a client for Leat's schema
//! registry and for any other with Confluent's REST API. Its serializers write your types as Avro,
//! Protobuf or JSON Schema, in the format that Confluent's clients and Leat's SQL read. That module
//! starts with a complete program.
//!
//! # Groups
//!
//! Consumers with the same `group.id` share the partitions of their topics. When a member joins or
//! leaves, the group reassigns the partitions, and their new owners resume from the committed
//! offsets. Members can use any Kafka client.
//!
#![doc = "```no_run"]
#![doc = include_str!("../examples/consume_group.rs")]
#![doc = "```"]
//!
//! With `enable.auto.commit` (the default), polls commit the stored offsets every
//! `auto.commit.interval.ms`. With `enable.auto.offset.store` (also the default), these cover all
//! records returned by earlier polls; otherwise the application stores offsets itself. A
//! [`RebalanceListener`] is notified when partitions are assigned or revoked.
//!
//! Heartbeats run in the background. Partitions are revoked only during a poll, when the
//! application has processed the records of earlier polls. An application that does not poll for
//! `max.poll.interval.ms` loses its partitions. [`Consumer`](Consumer#guarantees) lists the guarantees.
//!
//! `partition.assignment.strategy` lists the assignors ([`Assignor`]); [`ConsumerConfig::assignor`]
//! sets a custom one. If `cooperative-sticky` is the only assignor, members keep consuming while
//! the group rebalances. Setting `group.instance.id` makes the consumer a static member, which can
//! restart without a rebalance. In a classic group, that holds even if its topics have changed: then
//! [remove the member](Admin::remove_group_members) before you restart it.
//!
//! With `group.protocol=consumer` ([`GroupProtocol::Consumer`], KIP-848), the broker computes the
//! assignment, and a rebalance pauses only the partitions that move. `group.remote.assignor` then
//! selects the assignor, and the broker sets the heartbeat interval and the session timeout. This
//! requires Leat or Apache Kafka 4; the default is `classic`.
//!
//! # A service
//!
//! This program buffers records, writes them to a file, and hands its partitions over on SIGTERM.
//! Its instances can be restarted in any order without losing a record.
//!
#![doc = "```no_run"]
#![doc = include_str!("../examples/service.rs")]
#![doc = "```"]
//!
//! # Work queues
//!
//! The members of a share group (KIP-932) share records, not partitions: any number of workers take
//! jobs from one topic, and each job goes to one of them. A [`ShareConsumer`] acknowledges each
//! record. If it does not, because it was killed or takes too long, the record is redelivered to
//! another worker.
//!
#![doc = "```no_run"]
#![doc = include_str!("../examples/work_queue.rs")]
#![doc = "```"]
//!
//! [`ShareConsumer::recv`] acquires one record at a time, which distributes slow jobs fairly;
//! [`ShareConsumer::poll`] acquires many, which is faster for short jobs. A worker holds a record
//! for `share.record.lock.duration.ms`, 30 seconds by default, and can extend the lock with
//! [`Acknowledgement::Renew`]. After `share.delivery.count.limit` deliveries, a record is not
//! delivered again. Both are group configs ([`ConfigResource::group`]).
//!
//! With `share.acknowledgement.mode=implicit`, which is Kafka's default, each poll accepts the
//! records returned by earlier polls.
//!
//! # Replay
//!
//! [`Consumer::seek`] sets a partition's position: the earliest or latest record, an offset, a
//! timestamp, or N records before the end. For a group, stop its members and call
//! [`Admin::reset_group`], as `leat group reset` does:
//!
#![doc = "```no_run"]
#![doc = include_str!("../examples/replay_group.rs")]
#![doc = "```"]
//!
//! The examples `replay_earliest`, `replay_latest`, `replay_timestamp` and `replay_committed` use a
//! consumer.
//!
//! # Transactions
//!
//! A [`TransactionalSession`] reads records, and commits their offsets and the results in one
//! transaction. Consumers with `isolation.level=read_committed` see either all of it or nothing, so
//! they see each result exactly once, even across crashes and rebalances.
//!
#![doc = "```no_run"]
#![doc = include_str!("../examples/exactly_once.rs")]
#![doc = "```"]
//!
//! A transaction aborts if it is dropped, exceeds `transaction.timeout.ms`, or its member was
//! removed from the group. The session then rewinds the consumer, and the records are processed
//! again, so effects outside Kafka have to be idempotent. Before Apache Kafka 4, a transaction
//! timeout is fatal instead.
//!
//! A [`Producer`] with a `transactional.id` can also run transactions itself, with
//! [`Producer::begin_transaction`] and [`Producer::commit_transaction`]. Its errors say how to
//! continue:
//!
//! | Error | What to do |
//! |---|---|
//! | [`Error::is_retryable`] | Repeat the call. |
//! | [`Error::requires_abort`] | Call [`Producer::abort_transaction`], and begin again. |
//! | [`Error::is_fatal`] | Close the producer. |
//!
//! An abort does not move a consumer. Without a session, seek back to the first records of the
//! aborted transaction before the next poll, or they are never processed.
//!
//! # Windows
//!
//! A Leat cluster can aggregate a topic itself, by windows of event time and exactly once. An
//! [`Aggregation`](windows::Aggregation) describes the work, and
//! [`Pipelines::create`](windows::Pipelines::create) starts it as a pipeline, which keeps running
//! when the application exits. The application looks up the windows of a key, or streams all
//! results.
//!
#![doc = "```no_run"]
#![doc = include_str!("../examples/windows.rs")]
#![doc = "```"]
//!
//! - **Event time** is the record's timestamp, or a field with [milliseconds](windows::Aggregation::event_time)
//!   or an [RFC 3339 time](windows::Aggregation::event_time_rfc3339). If the existing records are not
//!   sorted by it, call [`unordered_history`](windows::Aggregation::unordered_history).
//! - **Closing.** Each partition's watermark is the largest event time that it has seen. A window
//!   closes when all watermarks have passed its end plus the grace period. A partition without
//!   records holds windows open until the [idle timeout](windows::Aggregation::idle_timeout).
//! - **Results.** By default, a window has one result, when it closes.
//!   [`Emit::Changes`](windows::Emit::Changes) also reports open windows.
//! - **Late and malformed records** go to the topics `sales-late` and `sales-rejected`.
//!   [`WindowedTable::record_counts`](windows::WindowedTable::record_counts) counts them.
//! - **Restarts.** Creating the same pipeline again returns the running one. A changed definition is
//!   an error; give it a new output name, or [delete](windows::Pipelines::delete) the old pipeline.
//!
//! [`windows`] lists the fields, conditions and aggregates. For joins and everything else,
//! [`sql`] runs SQL statements and returns typed rows.
//!
//! # Logging
//!
//! The clients retry through outages, so their calls do not show one. They log with [`tracing`]:
//! install a subscriber, as the [service](#a-service) does.
//!
//! | Level | Events |
//! |---|---|
//! | `ERROR` | a panic in a callback |
//! | `WARN` | unreachable brokers and coordinators, failed records and commits, reset positions, lost partitions, topics that cannot be read |
//! | `INFO` | assigned and revoked partitions, a start without a committed offset, the end of an outage |
//!
//! A warning repeats at most every 30 seconds for one broker, topic or partition, and for at most 32
//! of them. Its field `suppressed` counts the repetitions, which have the level `DEBUG`.
//!
//! # Failover
//!
//! A broker that hangs, or whose machine vanishes, closes no connections. When a response is a second
//! overdue, a client asks the other brokers. As soon as they name another leader or coordinator, it
//! retries there, which takes less than five seconds with Leat's defaults. Otherwise the broker is
//! merely slow, and the client waits for `request.timeout.ms`. Window lookups change their broker if
//! it fails a health check, unless they have a [fixed address](windows::Pipelines::connect_to).
//! Most admin calls wait for `request.timeout.ms`, and with `acks=0` no response is ever overdue.
//!
//! # Tracing
//!
//! The clients create [`tracing`] spans at the debug level, with the target `leat_client::spans`.
//! Their fields follow OpenTelemetry's conventions for messaging, and include no keys or values.
//! While they are disabled, they allocate nothing.
//!
//! | Span | Covers |
//! |---|---|
//! | `send` | one record, until it is delivered or has failed |
//! | `poll` | a poll, or the wait for one record |
//! | `process` | what the application runs in [`ConsumerRecord::process_span`] |
//! | `commit` | a commit of offsets or acknowledgements that the application awaits |
//! | `commit_transaction`, `abort_transaction` | the end of a transaction |
//!
//! With [`ProducerConfig::propagate_trace_context`], records carry the W3C headers `traceparent`
//! and `tracestate`. [`ConsumerRecord::trace_context`] reads them.
//!
#![doc = "```no_run"]
#![doc = include_str!("../examples/trace_context.rs")]
#![doc = "```"]
//!
//! This crate does not depend on OpenTelemetry. With `tracing-opentelemetry`, pass the ids of the
//! span's `context()` to [`TraceContext::new`] in the producer's callback, and set the parent of
//! the `process` span from the record's context.
//!
//! # Administration
//!
#![doc = "```no_run"]
#![doc = include_str!("../examples/admin.rs")]
#![doc = "```"]
//!
//! # Security
//!
//! [`ProducerConfig::login`] and its equivalents on the other clients enable SASL authentication
//! over TLS. The properties of the Java client (`security.protocol`, `sasl.*`, `ssl.*`) and those
//! of librdkafka do the same, set individually or loaded from a file
//! ([`ProducerConfig::properties_file`]).
//!
//! ```no_run
//! # use leat_client::{Consumer, Error, Login};
//! # async fn guide() -> Result<(), Error> {
//! let builder = Consumer::builder().bootstrap("kafka.example:9093").set("ssl.truststore.location", "ca.pem")?;
//! let consumer = builder.login(Login::scram_sha_512("ann", std::env::var("PASSWORD").unwrap_or_default())).build().await?;
//! # Ok(())
//! # }
//! ```
//!
//! Applications that do not need TLS can disable the default `tls` feature.
//!
//! # Testing
//!
//! With the crate `leat-broker` as a dev-dependency, `leat_broker::TestBroker::start()` starts a real
//! broker in the test's process, on free ports and with a temporary directory. Pass its
//! `bootstrap()` to the clients. It stops when it is dropped.
//!
//! # Errors
//!
//! All calls return the same [`Error`] type. Clients retry transient errors (a leader change, a
//! broker restart, a lost connection) for as long as `delivery.timeout.ms` or
//! `default.api.timeout.ms` allows. After that, [`Error::is_retryable`] indicates whether a later
//! attempt can succeed. After an error that [is fatal](Error::is_fatal), the client can only be
//! closed. If a broker fails after it has applied an admin change, the retry is rejected, for example
//! because the topic exists: [`Error::may_have_been_applied`] identifies that case.
//!
//! [`Error::kind`] names the remedy as one [`ErrorKind`] to match on; messages may change. The `source()`
//! of a timeout is the last error before it. [`Consumer::close`] only logs a failed final commit, and
//! [`Consumer::try_close`] returns it.
//!
//! An admin change is not retried if it could affect something newer than the call: a recreated topic,
//! user or pipeline, or later offsets, ACLs, moves or schema versions. It then fails with
//! `OPERATION_NOT_ATTEMPTED`. A call that sets a value, such as a quota or a password, is retried, and
//! overwrites a concurrent change of that value. The check is a request of its own, just before each
//! attempt, and sees only what the caller is authorized to describe.
//!
//! # Cancel safety
//!
//! Any future can be dropped, for example by a timeout or a `select!`, without leaving an operation
//! half done:
//!
//! - Records that the application has not received are not consumed: the next poll or stream
//!   returns them.
//! - A record whose `send` was dropped is not sent.
//! - Calls that a broker has to complete (committing, ending a transaction, leaving a group,
//!   `close`) run to completion once the future has been polled. Call them again to get the
//!   outcome.
//!
//! # Architecture
//!
//! ```text
//! producer  consumer  admin      public API
//!      │        │       │
//!      └── leaders, offsets      requests to the leaders of many partitions
//!          coordinator, committed   requests to a group's coordinator
//!               │
//!            cluster             brokers and leaders; on-demand connections to each broker
//!               │
//!              net               one connection: versions, pipelined requests, frames
//! ```
//!
//! Dependencies point down. No call blocks a thread, and no bytes from a socket can cause a panic.

#![forbid(unsafe_code)]

mod admin;
mod baseline;
mod cluster;
mod committed;
mod config;
mod consumer;
mod coordinator;
mod error;
mod error_kind;
mod leaders;
mod log_limit;
mod net;
mod offsets;
mod producer;
mod random;
#[cfg(feature = "schema-registry")]
pub mod schema_registry;
mod serialization;
mod share;
#[cfg(test)]
mod simulation;
pub mod sql;
mod statistics;
mod topic_name;
mod topic_partition;
mod trace;
mod transactional_session;
pub mod windows;

pub use admin::{
    Acl, AclFilter, AclOperation, AclPattern, AclPatternFilter, AclPermission, AclResource, Admin, ClientQuotas,
    ClusterDescription, ConfigEntry, ConfigOperation, ConfigResource, ConfigSource, ConfigSynonym, ConfigType,
    CreatedTopic, DelegationToken, DeletedAcl, Election, Feature, FeatureDirection, FeatureUpdate, FencedProducer,
    GroupDescription, GroupListing, GroupMember, GroupReset, ListedOffset, LogDir, LogDirPartition, MemberName,
    NewDelegationToken, NewPartitions, NewTopic, Node, OffsetChange, OffsetSpec, PartitionDescription,
    PartitionReassignment, PartitionRecovery, ProducerState, QuorumDescription, QuorumListener, QuorumNode,
    QuorumReplica, QuotaChange, QuotaEntity, QuotaFilter, QuotaKind, QuotaMatch, ResourceKind, ScramChange,
    ScramCredential, ScramMechanism, ShareGroupOffset, TopicDescription, TopicListing, TransactionDescription,
    TransactionFilter, TransactionListing,
};
pub use committed::CommittedOffset;
pub use config::{
    AcknowledgementMode, Acks, AcquireMode, AdminConfig, Assignor, ConsumerConfig, GroupProtocol, IsolationLevel,
    Login, OffsetReset, ProducerConfig, SecurityProtocol, ShareConsumerConfig,
};
#[doc(hidden)]
pub use consumer::raw;
pub use consumer::{
    Commit, Consumer, ConsumerRecord, Header, PartitionAssignor, PartitionStream, RebalanceListener, Start,
    SubscribedTopics, Subscriber, TimestampType,
};
pub use error::{Error, RegistryErrorCode};
pub use error_kind::ErrorKind;
/// The types of [`Admin::cluster_health`], [`Admin::cluster_status`] and [`Admin::execute_change`].
pub use leat_cluster_api as cluster_api;
pub use leat_protocol::records::Compression;
pub use leat_protocol::{Bytes, ErrorCode, Str, Uuid};
pub use producer::{Delivery, Partitioner, Producer, ProducerRecord, RecordMetadata, partition_for_key};
pub use serialization::{
    Deserializer, Json, Raw, RecordField, SerializationContext, Serializer, TypedRecord, TypedTopic, Utf8,
};
pub use share::{Acknowledgement, ShareConsumer, ShareRecord};
pub use statistics::{ConsumerStatistics, PartitionStatistics, ProducerStatistics};
pub use topic_partition::TopicPartition;
pub use trace::TraceContext;
pub use transactional_session::{Transaction, TransactionOutcome, TransactionalSession};
