//! What SQL knows about each connector. These rows are apart from the drivers, so that the planner
//! depends on no client of another system. A driver describes the rest itself, such as its options.

#![forbid(unsafe_code)]

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// All connectors that have a driver.
pub static ALL: &[&Descriptor] = &[&POSTGRES_CDC, &RABBITMQ, &JDBC, &HTTP, &ICEBERG];

pub static POSTGRES_CDC: Descriptor = Descriptor {
    name: "postgres-cdc",
    role: Role::TableSource,
    system: "PostgreSQL",
    dialect: "postgresql",
    keywords: &["postgres"],
    feature_level: 5,
    evolves_target: false,
};

pub static RABBITMQ: Descriptor = Descriptor {
    name: "rabbitmq",
    role: Role::MessageSource,
    system: "RabbitMQ",
    dialect: "standard",
    keywords: &["amqp"],
    feature_level: 5,
    evolves_target: false,
};

pub static JDBC: Descriptor = Descriptor {
    name: "jdbc",
    role: Role::TableSink,
    system: "PostgreSQL",
    dialect: "postgresql",
    keywords: &["postgres"],
    feature_level: 5,
    evolves_target: false,
};

pub static HTTP: Descriptor = Descriptor {
    name: "http",
    role: Role::MessageSink,
    system: "a webhook",
    dialect: "standard",
    keywords: &["http", "webhook"],
    feature_level: 5,
    evolves_target: false,
};

pub static ICEBERG: Descriptor = Descriptor {
    name: "iceberg",
    role: Role::TableSink,
    system: "Iceberg",
    dialect: "standard",
    keywords: &["iceberg"],
    feature_level: 6,
    evolves_target: true,
};

/// A connector. It is stored as its name, so the role and the dialect of a released one never change.
#[derive(Debug, PartialEq, Eq)]
pub struct Descriptor {
    /// The value of `'connector'`.
    pub name: &'static str,
    pub role: Role,
    /// The other system, for messages.
    pub system: &'static str,
    /// The default dialect of queries over its tables.
    pub dialect: &'static str,
    /// It is suggested for an unknown name that starts with one of these.
    pub keywords: &'static [&'static str],
    /// The feature level from which all brokers know it.
    pub feature_level: u32,
    /// Whether it creates its target and adds columns to it. Such a sink can be created from a query, and
    /// follows the columns of its input.
    pub evolves_target: bool,
}

/// What a connector moves, which determines the topic of its table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// Writes a snapshot of a table and then its changes, as Debezium's JSON. The topic keeps all rows.
    TableSource,
    /// Writes messages as they arrive, in any format and without a key.
    MessageSource,
    /// Applies JSON rows to a table, from any number of partitions.
    TableSink,
    /// Sends each JSON row, from one partition by default.
    MessageSink,
}

impl Descriptor {
    pub fn find(name: &str) -> Option<&'static Descriptor> {
        ALL.iter().copied().find(|it| it.name == name)
    }

    /// Whether it writes the table's topic. A sink reads it.
    pub fn is_source(&self) -> bool {
        matches!(self.role, Role::TableSource | Role::MessageSource)
    }

    /// A phrase such as `'jdbc' to write to PostgreSQL`.
    pub fn usage(&self) -> String {
        format!("'{}' to {} {}", self.name, if self.is_source() { "read from" } else { "write to" }, self.system)
    }
}

/// All names, as `'a', 'b' or 'c'`.
pub fn choices() -> String {
    let mut names = Vec::from_iter(ALL.iter().map(|it| format!("'{}'", it.name)));
    let last = names.pop().unwrap_or_default();
    format!("{} or {last}", names.join(", "))
}

impl Serialize for Descriptor {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.name)
    }
}

impl<'de> Deserialize<'de> for &'static Descriptor {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let name = String::deserialize(deserializer)?;
        let unknown = || D::Error::custom(format!("this release has no connector '{name}'; upgrade the broker"));
        Descriptor::find(&name).ok_or_else(unknown)
    }
}
