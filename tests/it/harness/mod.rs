//! The harness for wire tests: a broker, connections, batches and topics. Its helpers panic on
//! failure.

mod batch;
mod broker;
mod cluster;
mod command;
mod connection;
mod consumer;
mod image;
mod member;
mod mount;
mod net;
pub(crate) mod networks;
mod partition;
mod process;
pub(crate) mod recorder;
mod registry;
mod shim;
pub(crate) mod slow;
mod target;
mod writer;

pub(crate) use leat_tests::port::{free_port, free_ports};
pub(crate) use leat_tests::wait::{TIMEOUT, wait_until, wait_until_async};

pub(crate) use self::batch::{
    batch, batch_of, keyed_batch, now_ms, patch_with_valid_crc, producer_batch, records_of, values,
};
pub(crate) use self::broker::{Broker, config, start, test_broker};
pub(crate) use self::cluster::{Cluster, TIMEOUT_SETTINGS};
pub(crate) use self::command::{
    CommandOutput, broker_command, clean_command, free_base_port, leat, leat_command, shell_command,
};
pub(crate) use self::connection::{Connection, EXPIRY_MS, FOREVER_MS, TIMEOUT_MS, frame};
pub(crate) use self::consumer::next_records;
pub(crate) use self::member::{Member, find_coordinator};
pub(crate) use self::mount::Mount;
pub(crate) use self::partition::{
    Partition, create_topic, delete_topic, describe_topic, fetched_batches, topic_id, unique,
};
pub(crate) use self::process::{Process, log_of, raise_open_file_limit, random};
pub(crate) use self::registry::Registry;
pub(crate) use self::shim::build_shim;
pub(crate) use self::target::{FAST_GROUP_SETTINGS, Target, is_leat, skip_unless_leat, supports_kafka_4_4, target};
pub(crate) use self::writer::{TransactionalProducer, with_retries};
