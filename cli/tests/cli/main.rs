//! The binary, run as a person or a script runs it.
//!
//! `LEAT_TEST_BOOTSTRAP=HOST:PORT` runs the client commands against another broker, such as Apache Kafka.

mod broker;
mod completions;
mod demo;
mod files;
mod groups;
mod leat;
mod log;
mod packages;
mod pages;
mod pipes;
mod properties;
mod records;
mod secure;
mod topics;
mod usage;
mod users;
mod way_in;
