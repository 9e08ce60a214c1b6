//! All integration tests, in one binary.
//!
//! ```text
//! harness      the broker under test, connections, batches, topics
//! api_versions, compaction, configs, connections, features, produce, fetch, fetch_sessions, groups, idempotence, leader_epochs,
//! list_offsets, listeners, quorum, retention, topics, transactions, unsecured
//!              what a client sees on the wire, one file per subject
//! legacy       the versions and message formats that Kafka 4 removed
//! schema_validation   topics that require registered schemas
//! tiering      uploads to an object store, retention over both tiers, and reads of remote records
//! tools        requests from Kafka's tools and operators
//! bad_input    untrusted input: frames, lengths, batches, data directories, configuration
//! http         metrics and health; http_connections: keep-alive, errors and limits
//! security     encrypted listeners, authentication
//! resource_limits   brokers that are out of file descriptors, or on a slow disk
//! fetch_wakeups     fetches with an unbounded wait
//! cross_origin requests that a browser can send to the HTTP port
//! pipelines    SQL, and its results in ordinary topics
//! connectors   what needs no other server: statements, secrets and the HTTP sink
//! registry     the schema registry
//! durability   kill -9 under load, power losses and clean shutdowns of a `leat` process
//! cluster      three processes, of which some are killed, paused and started again
//! operator     wiped, restored and cloned directories, forced recovery, and a random operator
//! kills        thousands of kills and power losses, each with a thousand records in flight
//! file_ownership    files a broker must not touch; strays: partitions that are not in the metadata
//! security     ACLs, quotas, and regressions known from other brokers
//! released     the data of earlier releases; released_sql: their SQL
//! documents    references in the documentation; architecture: the dependency rules of ARCHITECTURE.md
//! cli          the commands of the binary, and those in the documentation
//! cluster_command   `leat cluster`: brokers that outlive the command that started them
//! client_suite the client crate's own suite; guide: the programs in its documentation
//! ```
//!
//! The wire tests run against a Leat broker started in this process, or from `LEAT_BIN`. With
//! `LEAT_TEST_BOOTSTRAP=host:port` they run against that broker instead, for example Apache Kafka
//! 4.4, and Leat-specific tests are skipped.

mod api;
mod api_versions;
mod architecture;
mod backup;
mod bad_input;
mod cli;
mod client_suite;
mod cluster;
mod cluster_command;
mod compaction;
mod configs;
mod connections;
mod connectors;
mod cross_origin;
mod documents;
mod durability;
mod features;
mod fetch;
mod fetch_sessions;
mod fetch_wakeups;
mod file_ownership;
mod groups;
mod guide;
mod harness;
mod http;
mod http_connections;
mod idempotence;
mod kills;
mod leader_epochs;
mod legacy;
mod list_offsets;
mod listeners;
mod operator;
mod pipelines;
mod postgres;
mod produce;
mod quorum;
mod reassignments;
mod registry;
mod released;
mod released_sql;
mod resource_limits;
mod retention;
mod schema_validation;
mod security;
mod strays;
mod tiering;
mod tools;
mod topics;
mod transactions;
mod unsecured;
mod windows;
