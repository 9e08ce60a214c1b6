//! Typed settings under Kafka's own property names.
//!
//! Each client has one table, in which a row gives a property's name, type, default and valid
//! values. The struct, its setters, `set`, `get` and the list of keys are generated from it. An
//! unknown key is an error that suggests the closest known key.

mod admin;
mod assignor;
pub(crate) mod common;
mod consumer;
mod credentials;
mod file;
pub(crate) mod plugin;
mod producer;
mod secret;
mod security;
mod share;
pub(crate) mod suggest;
mod table;
mod value;

pub use admin::AdminConfig;
pub use assignor::Assignor;
pub(crate) use common::CommonConfig;
pub use consumer::{ConsumerConfig, GroupProtocol, IsolationLevel, OffsetReset};
pub(crate) use credentials::Credentials;
pub use credentials::Login;
pub(crate) use plugin::Plugin;
pub use producer::{Acks, ProducerConfig};
pub(crate) use secret::Secret;
pub(crate) use security::SecurityConfig;
pub use security::SecurityProtocol;
pub use share::{AcknowledgementMode, AcquireMode, ShareConsumerConfig};
