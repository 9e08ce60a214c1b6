//! The values of each source, layer by layer, and which of them is effective.

use std::collections::BTreeMap;

use super::key::Key;

/// The source of a value. Later variants take precedence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Source {
    /// The built-in default.
    Default,
    /// The configuration file.
    File,
    /// An environment variable `LEAT_...`.
    Environment,
    /// `--set key=value`.
    Set,
    /// Dynamic configuration for all brokers in the cluster.
    Cluster,
    /// Dynamic configuration for this broker.
    Broker,
    /// Altered for one topic.
    Topic,
    /// Altered for one group.
    Group,
    /// The level of a logger.
    Logger,
}

impl Source {
    /// The code of this source in a `DescribeConfigs` response (`ConfigSource` of Kafka's
    /// protocol).
    pub fn code(self) -> i8 {
        match self {
            Self::Topic => 1,
            Self::Broker => 2,
            Self::Cluster => 3,
            Self::Set | Self::Environment | Self::File => 4,
            Self::Default => 5,
            Self::Logger => 6,
            Self::Group => 8,
        }
    }

    /// Describes the source in error messages.
    pub fn origin(self) -> &'static str {
        match self {
            Self::Default => "default",
            Self::File => "configuration file",
            Self::Environment => "environment",
            Self::Set => "--set",
            Self::Cluster => "the cluster's dynamic configuration",
            Self::Broker => "this broker's dynamic configuration",
            Self::Topic => "the topic's configuration",
            Self::Group => "the group's configuration",
            Self::Logger => "the environment variable LEAT_LOG",
        }
    }

    /// A short name for listings.
    pub fn name(self) -> &'static str {
        match self {
            Self::Default => "default",
            Self::File => "file",
            Self::Environment => "environment",
            Self::Set => "set",
            Self::Cluster => "cluster",
            Self::Broker => "broker",
            Self::Topic => "topic",
            Self::Group => "group",
            Self::Logger => "logger",
        }
    }
}

/// A value that a key has, or would fall back to, in one source: Kafka's config synonym.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Synonym {
    /// The key's name in that source.
    pub name: &'static str,
    /// The value in that source.
    pub value: String,
    /// The source.
    pub source: Source,
}

/// A key, and its value in each layer.
type Layers = (&'static Key, BTreeMap<Source, String>);

/// Values by key and source. Holds only canonical strings that were validated against their key.
#[derive(Clone, Debug, Default)]
pub struct Settings {
    values: BTreeMap<&'static str, BTreeMap<Source, String>>,
    /// Per-listener overrides, by lowercase listener name and key.
    listener_overrides: BTreeMap<(String, &'static str), Layers>,
}

impl Settings {
    /// Sets a validated value in a layer, replacing the previous one.
    pub fn put(&mut self, key: &Key, source: Source, value: String) {
        self.values.entry(key.name).or_default().insert(source, value);
    }

    /// Sets a validated override for one listener.
    pub fn put_own(&mut self, listener: String, key: &'static Key, source: Source, value: String) {
        let (_, layers) = self.listener_overrides.entry((listener, key.name)).or_insert_with(|| (key, BTreeMap::new()));
        layers.insert(source, value);
    }

    /// A listener's override of a key.
    pub fn own(&self, listener: &str, key: &Key) -> Option<&str> {
        let (_, layers) = self.listener_overrides.get(&(listener.to_owned(), key.name))?;
        layers.last_key_value().map(|(_, value)| value.as_str())
    }

    /// All per-listener overrides.
    pub fn owned(&self) -> impl Iterator<Item = (&str, &'static Key, &str, Source)> {
        self.listener_overrides.iter().filter_map(|((listener, _), (key, layers))| {
            let (source, value) = layers.last_key_value()?;
            Some((listener.as_str(), *key, value.as_str(), *source))
        })
    }

    /// Removes all values of a layer.
    pub fn clear(&mut self, source: Source) {
        for layers in self.values.values_mut() {
            layers.remove(&source);
        }
    }

    /// The effective value, and where it comes from.
    pub fn get(&self, key: &Key) -> (Option<&str>, Source) {
        match self.values.get(key.name).and_then(BTreeMap::last_key_value) {
            Some((source, value)) => (Some(value), *source),
            None => (key.default, Source::Default),
        }
    }

    /// Every value of a key, from the effective one to the built-in default. The sources that Kafka
    /// calls static (file, environment, `--set`) are one level, so only the one with the highest
    /// precedence is listed.
    pub fn synonyms(&self, key: &Key) -> Vec<Synonym> {
        let mut synonyms: Vec<Synonym> = Vec::new();
        for (source, value) in self.values.get(key.name).into_iter().flatten().rev() {
            if synonyms.last().is_none_or(|last| last.source.code() != source.code()) {
                synonyms.push(Synonym { name: key.name, value: value.clone(), source: *source });
            }
        }
        // A default that was lowered to fit the memory replaces the built-in one.
        if let Some(default) = key.default.filter(|_| synonyms.last().is_none_or(|it| it.source != Source::Default)) {
            synonyms.push(Synonym { name: key.name, value: default.to_owned(), source: Source::Default });
        }
        synonyms
    }
}
