//! The broker's configuration: tables of keys, and the typed values built from them. No globals: it
//! is read once, validated and passed on. A dynamic update creates a new [`Config`].
//!
//! ```text
//! key        one key's definition: name, type, range, unit, default, documentation
//! broker     the broker's keys and Config        inert, unsupported   Kafka's keys that are ignored, or rejected
//! security   keys that can be overridden per listener
//! group      a group's keys
//! topic      a topic's keys and TopicConfig      policy, listener, address, field   value types
//! settings   values by source, with precedence   load, check, endpoints   from sources to Config
//! hostname   node.id from the host name          memory   default budgets by the available memory
//! remote     the object store's location, and the rules for tiered topics
//! allowed_hosts   the addresses to which connectors may connect
//! render     `leat config`, docs/reference/configuration.md
//! ```

mod address;
mod allowed_hosts;
pub mod broker;
mod check;
mod endpoints;
mod error;
mod field;
pub mod group;
mod hostname;
mod ignored_keys;
pub mod key;
mod listener;
mod load;
mod memory;
mod policy;
pub mod remote;
mod render;
pub mod security;
mod settings;
#[cfg(test)]
mod tests;
pub mod topic;
mod unsupported;

pub use address::Address;
pub use allowed_hosts::AllowedHosts;
pub use broker::Config;
pub use broker::RACK_AWARE_SELECTOR;
pub use error::{AddressError, Error, OverrideError, ValueError};
pub use key::Key;
pub use listener::{Listener, Protocol, Protocols};
pub use load::{ALIASES, secret_variable};
pub use policy::{CleanupPolicy, CompressionType, SubjectNameStrategy, TimestampType};
pub use render::{Entry, document};
pub use settings::{Settings, Source, Synonym};
pub use topic::{Overrides, TopicConfig, TopicKey};

/// Returns `; did you mean ...?` for a misspelled broker key, or an empty string.
pub fn suggest_broker_key(name: &str) -> String {
    error::suggest(name, broker::keys().map(|key| key.name))
}
