//! The part of the integration tests' harness that runs one broker.

#![expect(dead_code, reason = "the integration tests use the rest of these modules")]

#[path = "../it/harness/broker.rs"]
mod broker;
#[path = "../it/harness/command.rs"]
mod command;
#[path = "../it/harness/connection.rs"]
mod connection;
#[path = "../it/harness/consumer.rs"]
mod consumer;
#[path = "../it/harness/process.rs"]
mod process;
#[path = "../it/harness/target.rs"]
mod target;

pub(crate) use leat_tests::port::{free_port, free_ports};
pub(crate) use leat_tests::wait::{TIMEOUT, wait_until, wait_until_async};

use self::broker::{Broker, start};
pub(crate) use self::command::{CommandOutput, broker_command, leat, leat_command};
use self::connection::Connection;
pub(crate) use self::consumer::next_records;
pub(crate) use self::process::Process;
use self::target::{FAST_GROUP_SETTINGS, Target};
