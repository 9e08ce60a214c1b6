//! The client library of Leat: a producer, a consumer and an admin client for any Kafka-compatible broker.
//!
//! | to | start at |
//! |---|---|
//! | write records | [Producing](#producing) |
//! | share the reading among several programs | [Groups](#groups) |
//! | share jobs among workers | [Work queues](#work-queues) |
//! | read old records again | [Replay](#replay) |
//! | compute each result once | [Transactions](#transactions) |
//! | create topics, look after groups | [Administration](#administration) |
//! | use TLS, log in | [Security](#security) |
//!
//! Each has a whole program, which takes the address of a broker as its argument.
//!
//! # Properties
//!
//! Each client is built from properties with Kafka's names and defaults (those of Java's clients, 4.3). Set a property by its name, as text, or with
//! a typed method. A misspelt name is an error that suggests the nearest known one.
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
//! let slip = Producer::builder().set("linger_ms", "20").unwrap_err();
//! assert_eq!(slip.to_string(), r#"unknown property "linger_ms"; did you mean "linger.ms"?"#);
//! # Ok(())
//! # }
//! # guide().unwrap();
//! ```
//!
//! # Producing
//!
//! [`Producer::send`] queues a record and returns a [`Delivery`], a future of the record's offset. Send many records
//! before you wait for their deliveries, because records that wait together are sent together. A producer is idempotent
//! by default: a batch that is sent again after a lost answer is written only once, and each partition keeps its order.
//!
#![doc = "```no_run"]
#![doc = include_str!("../examples/produce.rs")]
#![doc = "```"]
//!
//! A record with a key goes to the partition that Java's producer would pick ([`partition_for_key`]). Records without a key go to one partition until
//! about a batch is full, then to another one; partitions with short queues are preferred. [`ProducerConfig::partitioner`] lets the program decide.
//!
//! [`Producer::try_send`] never waits. [`Producer::statistics`] counts what was delivered, also as metrics for Prometheus.
//!
//! # Consuming
//!
//! A [`Consumer`] reads the partitions that it is assigned, by the program or by its group. [`Consumer::recv`] waits for one record,
//! [`Consumer::poll`] returns many at once, [`Consumer::stream`] is a stream, and [`Consumer::split`] gives one partition a stream of its own.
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
//! Keys and values are slices of the broker's answer, so nothing is copied. But a record that you keep
//! holds the whole answer in memory. `queued.max.messages.kbytes` limits how much is fetched ahead.
//!
//! # Groups
//!
//! Consumers with the same `group.id` share the partitions of their topics. When a member joins or leaves, the group
//! assigns the partitions anew, and their owners continue from the committed offsets. Members can use any Kafka client.
//!
#![doc = "```no_run"]
#![doc = include_str!("../examples/consume_group.rs")]
#![doc = "```"]
//!
//! With `enable.auto.commit`, which is the default, polls commit every `auto.commit.interval.ms`: what the program has stored, or, with
//! `enable.auto.offset.store`, which is the default too, all records of earlier polls. A [`RebalanceListener`] learns when partitions come and go.
//!
//! Heartbeats run in the background. Partitions are taken away only during a poll, when the program has
//! processed its earlier records. A program that does not poll for `max.poll.interval.ms` loses its partitions.
//!
//! `partition.assignment.strategy` lists the assignors ([`Assignor`]); [`ConsumerConfig::assignor`] takes the program's own. With `cooperative-sticky`
//! alone, members continue to read while the group rebalances. `group.instance.id` makes a static member, which can restart without a rebalance.
//!
//! # Work queues
//!
//! The members of a share group (KIP-932) share records, not partitions: any number of workers take jobs from one topic, and each job goes to one of
//! them. A [`ShareConsumer`] says what became of each. If it does not, because it was killed or takes too long, another worker gets the job.
//!
#![doc = "```no_run"]
#![doc = include_str!("../examples/work_queue.rs")]
#![doc = "```"]
//!
//! [`ShareConsumer::recv`] takes one record at a time, which is fair for slow jobs; [`ShareConsumer::poll`] takes many, which is fast for short ones.
//! A worker has `share.record.lock.duration.ms` for a record, 30 seconds by default, and can ask for more time with [`Acknowledgement::Renew`]. After
//! `share.delivery.count.limit` deliveries, a record is not delivered again. Both are configs of the group ([`ConfigResource::group`]).
//!
//! With `share.acknowledgement.mode=implicit`, which is Kafka's default, a poll accepts the records of the polls before it.
//!
//! # Replay
//!
//! [`Consumer::seek`] sets where a partition is read: from the earliest or latest record, an offset, a time, or N records before the end. In a group,
//! partitions come while the program polls, so a listener seeks them:
//!
#![doc = "```no_run"]
#![doc = include_str!("../examples/replay_group.rs")]
#![doc = "```"]
//!
//! [`Consumer::commit_offsets`] and [`Admin::alter_group_offsets`] set the offsets from which a group continues. The examples `replay_earliest`,
//! `replay_latest`, `replay_timestamp` and `replay_committed` show the other ways.
//!
//! # Transactions
//!
//! With a `transactional.id`, a producer sends records and commits consumer offsets in one transaction.
//! Consumers with `isolation.level=read_committed` see either all of it or nothing. So a program that
//! reads, processes and writes records gives each result exactly once, whatever crashes in between.
//!
#![doc = "```no_run"]
#![doc = include_str!("../examples/exactly_once.rs")]
#![doc = "```"]
//!
//! If a call fails, [`Producer::abort_transaction`] discards what was sent, and the next transaction can begin.
//!
//! # Administration
//!
#![doc = "```no_run"]
#![doc = include_str!("../examples/admin.rs")]
#![doc = "```"]
//!
//! # Security
//!
//! [`ProducerConfig::login`] and its like on the other clients log in through TLS. The properties of Java's clients (`security.protocol`, `sasl.*`,
//! `ssl.*`) and those of librdkafka do the same, one by one or from a file ([`ProducerConfig::properties_file`]).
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
//! Programs that need no TLS can leave out the feature `tls`, which is on by default.
//!
//! # Errors
//!
//! All calls return the same [`Error`] type. Clients retry temporary errors (a leader that moves, a broker that restarts, a lost connection) for as
//! long as `delivery.timeout.ms` or `default.api.timeout.ms` allows. After that, [`Error::is_retryable`] tells whether a later attempt can succeed.
//!
//! # Dropped futures
//!
//! Any future can be dropped, by a timeout or a `select!`, and nothing is left half done:
//!
//! - Records that the program has not received are not consumed: the next poll or stream returns them.
//! - A record whose `send` was dropped is not sent.
//! - Calls that a broker has to complete (a commit, the end of a transaction, leaving a group,
//!   `close`) continue to their end once the future was polled. Call them again to learn the outcome.
//!
//! # How it is made
//!
//! ```text
//! producer  consumer  admin      what programs see
//!      │        │       │
//!      └── leaders, offsets      asking many partitions' leaders
//!          coordinator, committed   asking a group's coordinator
//!               │
//!            cluster             members and leaders; a connection to each broker, made on demand
//!               │
//!              net               one connection: versions, pipelined requests, frames
//! ```
//!
//! Dependencies point down. No call blocks a thread, and no bytes from a socket can cause a panic.

#![forbid(unsafe_code)]

mod admin;
mod cluster;
mod committed;
mod config;
mod consumer;
mod coordinator;
mod error;
mod leaders;
mod net;
mod offsets;
mod producer;
mod share;
pub mod sql;
mod statistics;
mod topic_name;
mod topic_partition;

pub use admin::{
    Acl, AclFilter, AclOperation, AclPattern, AclPatternFilter, AclPermission, AclResource, Admin, ClientQuotas,
    ClusterDescription, ConfigEntry, ConfigOperation, ConfigResource, ConfigSource, ConfigSynonym, ConfigType,
    CreatedTopic, DelegationToken, DeletedAcl, Election, Feature, FeatureDirection, FeatureUpdate, FencedProducer,
    GroupDescription, GroupListing, GroupMember, ListedOffset, LogDir, LogDirPartition, MemberName, NewDelegationToken,
    NewPartitions, NewTopic, Node, OffsetSpec, PartitionDescription, PartitionReassignment, PartitionRecovery,
    ProducerState, QuorumDescription, QuorumListener, QuorumNode, QuorumReplica, QuotaChange, QuotaEntity, QuotaFilter,
    QuotaKind, QuotaMatch, ResourceKind, ScramChange, ScramCredential, ScramMechanism, ShareGroupOffset,
    TopicDescription, TopicListing, TransactionDescription, TransactionFilter, TransactionListing,
};
pub use committed::CommittedOffset;
pub use config::{
    AcknowledgementMode, Acks, AcquireMode, AdminConfig, Assignor, ConsumerConfig, GroupProtocol, IsolationLevel,
    Login, OffsetReset, ProducerConfig, SecurityProtocol, ShareConsumerConfig,
};
pub use consumer::{
    Commit, Consumer, ConsumerRecord, Header, PartitionAssignor, PartitionStream, RebalanceListener, Start,
    SubscribedTopics, Subscriber, TimestampType,
};
pub use error::Error;
pub use leat_protocol::records::Compression;
pub use leat_protocol::{Bytes, ErrorCode, Str, Uuid};
pub use producer::{Delivery, Partitioner, Producer, ProducerRecord, RecordMetadata, partition_for_key};
pub use share::{Acknowledgement, ShareConsumer, ShareRecord};
pub use statistics::{ConsumerStatistics, PartitionStatistics, ProducerStatistics};
pub use topic_partition::TopicPartition;
