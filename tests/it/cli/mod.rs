//! End-to-end tests of the binary, run as a user or a script would.
//!
//! `LEAT_TEST_BOOTSTRAP=HOST:PORT` runs the client commands against another broker, such as Apache
//! Kafka.

mod bench;
mod broker;
mod certificates;
mod cluster_procedures;
mod completions;
mod demo;
mod doctor;
mod files;
mod first_use;
mod groups;
mod leat;
mod load;
mod log;
mod packages;
mod pages;
mod parquet;
mod permissions;
mod pipes;
mod properties;
mod records;
mod schemas;
mod secure;
mod security_procedures;
mod shell;
mod sql_access;
mod sql_output;
mod terminal;
mod topics;
mod usage;
mod users;
