//! Renders the configuration for `leat config` and for docs/reference/configuration.md, which a test keeps in
//! sync.

use std::borrow::Cow;
use std::fmt::Write;

use serde::Serialize;

use super::key::{Effect, Key};
use super::security::SECURITY;
use super::{Config, broker, topic};

/// One key as `leat config --json` shows it.
#[derive(Debug, Serialize)]
pub struct Entry {
    /// The key.
    pub key: Cow<'static, str>,
    /// Its value; null if none is set.
    pub value: Option<String>,
    /// `default`, `file`, `environment`, `set`, `cluster` or `broker`.
    pub source: &'static str,
    /// The value if no source sets one.
    pub default: Option<&'static str>,
    /// Kafka's name for the type.
    pub r#type: &'static str,
    /// The unit of a numeric value; empty if it has none.
    pub unit: &'static str,
    /// `at start` or `at once`.
    pub update: &'static str,
    /// The key's documentation.
    pub doc: &'static str,
}

impl Config {
    /// Every key that has an effect, in documentation order, followed by the keys that are set but
    /// have none.
    pub fn entries(&self) -> Vec<Entry> {
        let keys = broker::KEYS.iter().chain(SECURITY).chain(self.ineffective());
        let listener_overrides = self.listener_overrides().map(|(name, key, value, source)| Entry {
            key: name.into(),
            value: Some(if key.is_sensitive() { "[hidden]" } else { value }.to_owned()),
            source: source.name(),
            default: None,
            ..self.entry(key)
        });
        keys.map(|key| self.entry(key)).chain(listener_overrides).collect()
    }

    fn entry(&self, key: &'static Key) -> Entry {
        let (value, source) = self.value(key);
        let value = if key.is_sensitive() { value.map(|_| "[hidden]") } else { value };
        Entry {
            key: key.name.into(),
            value: value.map(str::to_owned),
            source: source.name(),
            default: key.default,
            r#type: key.kind.name(),
            unit: key.unit.describe(),
            update: key.update.describe(),
            doc: key.doc,
        }
    }

    /// The configuration as a TOML file that loads to the same values, with a comment per key.
    pub fn render(&self) -> String {
        let mut text = String::new();
        for entry in self.entries() {
            let default = entry.default.unwrap_or("not set");
            let _ = writeln!(text, "# {}\n# From: {}. Default: {default}.", entry.doc, entry.source);
            let _ = match (&entry.value, entry.r#type) {
                (None, _) => writeln!(text, "# {} =\n", entry.key),
                (Some(value), "boolean" | "short" | "int" | "long" | "double") => {
                    writeln!(text, "{} = {value}\n", entry.key)
                }
                (Some(value), _) => writeln!(text, "{} = {}\n", entry.key, toml::Value::String(value.clone())),
            };
        }
        text
    }
}

const PREAMBLE: &str = "# Configuration

Generated from the tables in `broker/core/config/src`; a test fails when this page and the tables differ.

A broker reads these sources, each overriding the ones before: the defaults below, one file (`--config`: TOML, or
Kafka's `*.properties`), the environment, and `--set key=value`. A key has Kafka's property name if there is one. In TOML,
`log.retention.ms = 1000` is equivalent to:

```toml
[log.retention]
ms = 1000
```

The environment variable of a key is `LEAT_` followed by its name in upper case, with `_` for each dot and without a leading
`leat.`: `LEAT_LOG_RETENTION_MS`, `LEAT_SHARDS`. `broker.id` and `log.dir` are aliases of `node.id` and `log.dirs`. An
unknown key or an invalid value is an error that names it and describes the valid values. `leat config` prints the
effective configuration and the source of each value. A key that changes \"at once\" can also be altered at runtime with
`IncrementalAlterConfigs` or `AlterConfigs`, for one broker or as the cluster-wide default.
";

/// Generates the contents of docs/reference/configuration.md.
pub fn document() -> String {
    let mut text = PREAMBLE.to_owned();
    text.push_str("\n## Broker\n\n| key | type | default | changes | description, and the reason for the default |\n|---|---|---|---|---|\n");
    for key in broker::KEYS {
        let _ = writeln!(
            text,
            "| `{}` | {} | {} | {} | {} *{}* |",
            key.name,
            describe_type(key),
            describe_default(key.default),
            key.update.describe(),
            key.doc,
            key.why
        );
    }
    text.push_str(
        "\n## Encryption and authentication\n\nThese keys can be set per listener: `listener.name.NAME.KEY` overrides `KEY`, with the listener's name in \
         lower case. All are read at startup.\n\n| key | type | default | description, and the reason for the default |\n|---|---|---|---|\n",
    );
    for key in SECURITY {
        let _ = writeln!(
            text,
            "| `{}` | {} | {} | {} *{}* |",
            key.name,
            describe_type(key),
            describe_default(key.default),
            key.doc,
            key.why
        );
    }
    text.push_str(
        "\n## Topic\n\nA topic-level value overrides the broker keys listed with it, which are tried in that order.\n\n\
         | key | type | default | falls back to | description |\n|---|---|---|---|---|\n",
    );
    let topic = |effect| topic::KEYS.iter().filter(move |topic_key| topic_key.key.effect == effect);
    for topic_key in topic(Effect::Acts) {
        let broker: Vec<String> = topic_key.falls_back_to.iter().map(|name| format!("`{name}`")).collect();
        let (key, broker) = (&topic_key.key, broker.join(", "));
        let _ = writeln!(
            text,
            "| `{}` | {} | {} | {broker} | {} |",
            key.name,
            describe_type(key),
            describe_default(key.default),
            key.doc
        );
    }
    text.push_str(
        "\n## Kafka's keys without effect\n\nLeat validates, stores and describes them, so that programs and files written for Kafka work. Setting one\n\
         logs a warning once.\n\n| topic key | default | why |\n|---|---|---|\n",
    );
    for topic_key in topic(Effect::Kept) {
        let _ = writeln!(
            text,
            "| `{}` | {} | {} |",
            topic_key.key.name,
            describe_default(topic_key.key.default),
            topic_key.key.doc
        );
    }
    let ignored = broker::keys().filter(|key| key.effect == Effect::Kept);
    let _ = writeln!(text, "\nBroker keys: {}.", names(ignored));
    text.push_str(
        "\n## Kafka's keys that are rejected\n\nThey provide a safeguard in Kafka that Leat does not implement, so any value but the default is an error.\n\n\
         | why | keys |\n|---|---|\n",
    );
    let keys = broker::keys().chain(topic::KEYS.iter().map(|topic_key| &topic_key.key));
    let rejected: Vec<&Key> = keys.filter(|key| key.effect == Effect::Refused).collect();
    for same_reason in rejected.chunk_by(|one, next| one.doc == next.doc) {
        let _ = writeln!(text, "| {} | {} |", same_reason[0].doc, names(same_reason.iter().copied()));
    }
    text
}

fn names<'a>(keys: impl Iterator<Item = &'a Key>) -> String {
    keys.map(|key| format!("`{}`", key.name)).collect::<Vec<_>>().join(", ")
}

fn describe_type(key: &Key) -> String {
    let unit = key.unit.describe();
    let range = key.kind.describe();
    if unit.is_empty() {
        format!("{}: {range}", key.kind.name())
    } else {
        format!("{}, {unit}: {range}", key.kind.name())
    }
}

fn describe_default(default: Option<&str>) -> String {
    match default {
        None => "not set".into(),
        Some("") => "empty".into(),
        Some(default) => format!("`{default}`"),
    }
}
