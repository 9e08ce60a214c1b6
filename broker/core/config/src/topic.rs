//! The definitions of a topic's keys, the [`TopicConfig`] generated from them, and the broker keys
//! that they fall back to.
//!
//! The list is Kafka 4.4.0's (`LogConfig.configDefCopy`), so that every tool finds every name.
//! It also has the keys of schema validation, under Confluent's names where those exist.

use std::collections::BTreeMap;

use super::Config;
use super::broker;
use super::error::{OverrideError, ValueError, suggest};
use super::field::{Field, Ignored};
use super::key::{Effect, Key, Kind, Unit, Update, int, long};
use super::policy::{CleanupPolicy, CompressionType, SubjectNameStrategy, TimestampType};
use super::settings::{Settings, Source, Synonym};

/// A topic's overrides by key, as canonical strings.
pub type Overrides = BTreeMap<String, String>;

/// A topic key and the broker keys that it falls back to, in order of precedence.
#[derive(Clone, Copy, Debug)]
pub struct TopicKey {
    /// The key's definition.
    pub key: Key,
    /// Broker keys that provide the value if the topic has no override.
    pub falls_back_to: &'static [&'static str],
}

macro_rules! topic_keys {
    (
        active { $($field:ident: $type:ty = $via:ident $name:literal, $kind:expr, $unit:ident, $default:literal, $broker:expr, $doc:literal;)* }
        inert { $($effect:ident $other:literal, $other_kind:expr, $other_unit:ident, $other_default:literal, $other_broker:expr, $other_doc:literal;)* }
    ) => {
        /// Every topic key, those with an effect first.
        pub const KEYS: &[TopicKey] = &[
            $(row($name, $kind, Unit::$unit, $default, Effect::Acts, $broker, $doc),)*
            $(row($other, $other_kind, Unit::$other_unit, $other_default, Effect::$effect, $other_broker, $other_doc),)*
        ];

        /// The effective configuration of a topic: its overrides on top of the broker's values.
        #[derive(Clone, Copy, Debug, PartialEq)]
        pub struct TopicConfig {
            $(#[doc = $doc] pub $field: $type,)*
        }

        impl TopicConfig {
            /// The configuration of a topic without overrides.
            pub(crate) fn of(settings: &Settings) -> Self {
                let mut rows = KEYS.iter();
                Self { $($field: default(rows.next(), settings, $via),)* }
            }

            /// Applies one override. Values in the metadata log were validated when they were
            /// proposed; one that this release cannot parse counts as not set.
            fn set(&mut self, name: &str, text: &str) {
                let Some(text) = key(name).and_then(|row| row.key.check(text).ok()) else { return };
                match name {
                    $($name => self.$field = $via(&text).unwrap_or(self.$field),)*
                    _ => {}
                }
            }
        }
    };
}

/// A local retention of -2, until it is resolved. No valid limit is this high.
const SAME_AS_RETENTION: Option<u64> = Some(u64::MAX);

const RATIO: Kind = Kind::Double(0.0, 1.0);
const STRATEGY: Kind = Kind::Choice(SubjectNameStrategy::WORDS);

topic_keys! {
    active {
    cleanup_policy: CleanupPolicy = plain "cleanup.policy", Kind::Choices(CleanupPolicy::WORDS), None, "delete", &["log.cleanup.policy"],
        "How old records are removed: `delete` by age and size, `compact` once a later record has the same \
         key, both, or empty for never.";
    compression_type: CompressionType = plain "compression.type", Kind::Choice(CompressionType::WORDS), None, "producer", &["compression.type"],
        "The codec that batches are stored with; `producer` keeps what was sent, byte for byte.";
    compression_gzip_level: i32 = plain "compression.gzip.level", Kind::Level(1, 9), None, "-1", &["compression.gzip.level"],
        "Level when compression.type is gzip; -1 is the codec's default.";
    compression_lz4_level: i32 = plain "compression.lz4.level", Kind::Int(1, 17), None, "9", &["compression.lz4.level"],
        "Level when compression.type is lz4.";
    compression_zstd_level: i32 = plain "compression.zstd.level", Kind::Int(-131_072, 22), None, "3", &["compression.zstd.level"],
        "Level when compression.type is zstd.";
    key_schema_validation: bool = plain "confluent.key.schema.validation", Kind::Bool, None, "false", &[],
        "Whether a key that is not null must name a schema that is registered under its subject.";
    key_subject_name_strategy: SubjectNameStrategy = plain "confluent.key.subject.name.strategy", STRATEGY, None, "io.confluent.kafka.serializers.subject.TopicNameStrategy", &[],
        "The subject of a validated key: `TOPIC-key`, the record's full name, or `TOPIC-` and that name.";
    value_schema_validation: bool = plain "confluent.value.schema.validation", Kind::Bool, None, "false", &[],
        "Whether a value that is not null must name a schema that is registered under its subject.";
    value_subject_name_strategy: SubjectNameStrategy = plain "confluent.value.subject.name.strategy", STRATEGY, None, "io.confluent.kafka.serializers.subject.TopicNameStrategy", &[],
        "The subject of a validated value: `TOPIC-value`, the record's full name, or `TOPIC-` and that name.";
    delete_retention_ms: u64 = plain "delete.retention.ms", long(0), Ms, "86400000", &["log.cleaner.delete.retention.ms"],
        "How long a compacted topic retains a tombstone (a record without a value), counted from the first \
         compaction that sees it.";
    dead_letters: bool = plain "errors.deadletterqueue.group.enable", Kind::Bool, None, "false", &[],
        "Whether share groups may use the topic as their dead-letter queue.";
    flush_messages: u64 = plain "flush.messages", long(1), Batches, "1", &["log.flush.interval.messages"],
        "1: the broker acknowledges acks=all after the record is on stable storage. Higher: it acknowledges \
         from the page cache, as Kafka does, and a power loss can lose the record.";
    flush_ms: u64 = plain "flush.ms", long(0), Ms, "9223372036854775807", &["log.flush.interval.ms"],
        "With flush.messages above 1: the maximum time until an acknowledged record is on stable storage.";
    follower_replication_throttled_replicas: Ignored = plain "follower.replication.throttled.replicas", Kind::Replicas, None, "", &[],
        "Kafka's tools set it for `--throttle`. The brokers' rates apply to every new replica, whether it is named here or not.";
    index_interval_bytes: u32 = plain "index.interval.bytes", int(0), Bytes, "4096", &["log.index.interval.bytes"],
        "Bytes of records between two entries of a segment's offset and time index.";
    leader_replication_throttled_replicas: Ignored = plain "leader.replication.throttled.replicas", Kind::Replicas, None, "", &[],
        "As follower.replication.throttled.replicas.";
    payload_validation: bool = plain "leat.schema.payload.validation", Kind::Bool, None, "false", &[],
        "Whether validated keys and values must also match the schema that they name.";
    local_retention_bytes: Option<u64> = local_limit "local.retention.bytes", long(-2), Bytes, "-2", &["log.local.retention.bytes"],
        "With remote.storage.enable: size above which a partition's oldest uploaded segments are deleted from \
         the brokers' disks; -1 is no limit, -2 is retention.bytes.";
    local_retention_ms: Option<u64> = local_limit "local.retention.ms", long(-2), Ms, "-2", &["log.local.retention.ms"],
        "With remote.storage.enable: age at which an uploaded segment is deleted from the brokers' disks; -1 is \
         no limit, -2 is retention.ms.";
    max_compaction_lag_ms: u64 = plain "max.compaction.lag.ms", long(1), Ms, "9223372036854775807", &["log.cleaner.max.compaction.lag.ms"],
        "The maximum time that a record waits for compaction, even if the uncompacted fraction is small. \
         Segments of compacted topics also roll at this age.";
    max_message_bytes: u32 = plain "max.message.bytes", int(0), Bytes, "1048588", &["message.max.bytes"],
        "The largest record batch, as sent (compressed).";
    message_timestamp_after_max_ms: i64 = plain "message.timestamp.after.max.ms", long(0), Ms, "3600000", &["log.message.timestamp.after.max.ms"],
        "How far ahead of the broker's clock a CreateTime timestamp may be.";
    message_timestamp_before_max_ms: i64 = plain "message.timestamp.before.max.ms", long(0), Ms, "9223372036854775807", &["log.message.timestamp.before.max.ms"],
        "How far behind the broker's clock a CreateTime timestamp may be.";
    message_timestamp_type: TimestampType = plain "message.timestamp.type", Kind::Choice(TimestampType::WORDS), None, "CreateTime", &["log.message.timestamp.type"],
        "Whose clock sets a record's timestamp: the producer's (CreateTime) or the leader's (LogAppendTime).";
    min_cleanable_dirty_ratio: f64 = plain "min.cleanable.dirty.ratio", RATIO, None, "0.5", &["log.cleaner.min.cleanable.ratio"],
        "Compaction starts once the uncompacted fraction of a log exceeds this.";
    min_compaction_lag_ms: u64 = plain "min.compaction.lag.ms", long(0), Ms, "0", &["log.cleaner.min.compaction.lag.ms"],
        "The age that a record must have before it is compacted.";
    min_insync_replicas: i32 = plain "min.insync.replicas", int(1), None, "1", &["min.insync.replicas"],
        "Number of replicas that must have a record before acks=all is acknowledged, if that is more than a \
         majority.";
    preallocate: bool = plain "preallocate", Kind::Bool, None, "false", &["log.preallocate"],
        "Has no effect: the journal, through which small writes are synced, is always preallocated.";
    remote_log_copy_disable: bool = plain "remote.log.copy.disable", Kind::Bool, None, "false", &[],
        "Stops the uploads of a tiered topic. Its records in the object store stay readable.";
    remote_log_delete_on_disable: bool = plain "remote.log.delete.on.disable", Kind::Bool, None, "false", &[],
        "Allows remote.storage.enable to be turned off, which deletes the records that are not on the disk of every replica.";
    remote_storage_enable: bool = plain "remote.storage.enable", Kind::Bool, None, "false", &[],
        "Whether records are uploaded to the object store (leat.remote.url), so that the brokers' disks hold \
         only those within local.retention.ms and local.retention.bytes.";
    retention_bytes: Option<u64> = limit "retention.bytes", long(-1), Bytes, "-1", &["log.retention.bytes"],
        "Size above which a partition's oldest segments are deleted; -1 is no limit.";
    retention_ms: Option<u64> = limit "retention.ms", long(-1), Ms, "604800000", &["log.retention.ms", "log.retention.minutes", "log.retention.hours"],
        "Age at which a closed segment is deleted; -1 means no limit.";
    segment_bytes: u32 = plain "segment.bytes", int(1024), Bytes, "1073741824", &["log.segment.bytes"],
        "Size at which a new segment is rolled.";
    segment_index_bytes: u32 = plain "segment.index.bytes", int(4), Bytes, "10485760", &["log.index.size.max.bytes"],
        "Index size at which a new segment is rolled.";
    segment_jitter_ms: u64 = plain "segment.jitter.ms", long(0), Ms, "0", &["log.roll.jitter.ms", "log.roll.jitter.hours"],
        "The maximum random jitter subtracted from segment.ms for each partition, so that segments do not \
         all roll together.";
    segment_ms: u64 = plain "segment.ms", long(1), Ms, "604800000", &["log.roll.ms", "log.roll.hours"],
        "Age at which a new segment is rolled even if the active one is not full.";
    }
    inert {
    Kept "file.delete.delay.ms", long(0), Ms, "60000", &["log.segment.delete.delay.ms"],
        "Leat deletes a file when its last reader has closed it.";
    Refused "max.decompressed.message.bytes", Kind::Int(1, 2_147_483_639), Bytes, "2147483639", &["max.decompressed.message.bytes"],
        "Leat does not limit the decompressed size of a record yet.";
    Refused "remote.copy.lag.bytes", long(-1), Bytes, "-1", &["log.remote.copy.lag.bytes"],
        "Leat uploads by leat.remote.chunk.bytes and leat.remote.upload.interval.ms.";
    Refused "remote.copy.lag.ms", long(-1), Ms, "0", &["log.remote.copy.lag.ms"],
        "Leat uploads by leat.remote.chunk.bytes and leat.remote.upload.interval.ms.";
    Kept "unclean.leader.election.enable", Kind::Bool, None, "false", &["unclean.leader.election.enable"],
        "Only an operator starts an unclean election: `leat topic recover`.";
    }
}

const fn row(
    name: &'static str,
    kind: Kind,
    unit: Unit,
    default: &'static str,
    effect: Effect,
    falls_back_to: &'static [&'static str],
    doc: &'static str,
) -> TopicKey {
    let (default, update) = (Some(default), Update::Dynamic);
    TopicKey { key: Key { name, kind, unit, default, update, effect, doc, why: "" }, falls_back_to }
}

impl TopicConfig {
    /// Resolves a topic's configuration: its overrides, then the broker's values, then the
    /// defaults.
    pub fn resolve(overrides: &Overrides, config: &Config) -> Self {
        let mut resolved = Self::as_configured(overrides, config);
        // Only a change of the broker's log.cleanup.policy can combine the two.
        resolved.cleanup_policy.compact &= !resolved.remote_storage_enable;
        resolved
    }

    /// As [`Self::resolve`], but keeps values that contradict each other.
    pub(crate) fn as_configured(overrides: &Overrides, config: &Config) -> Self {
        let mut configured = config.inherited_topic_values;
        for (name, text) in overrides {
            configured.set(name, text);
        }
        configured.with_local_retention()
    }

    /// Replaces a local retention of -2 by the total retention.
    pub(crate) fn with_local_retention(mut self) -> Self {
        if self.local_retention_ms == SAME_AS_RETENTION {
            self.local_retention_ms = self.retention_ms;
        }
        if self.local_retention_bytes == SAME_AS_RETENTION {
            self.local_retention_bytes = self.retention_bytes;
        }
        self
    }

    /// The age at which a partition's segment rolls: `segment.ms`, or for a compacted topic
    /// `max.compaction.lag.ms` if that is less, minus this partition's jitter. `seed` is any number
    /// that differs between partitions and is stable for each.
    pub fn roll_ms(&self, seed: u64) -> u64 {
        let roll_ms = match self.cleanup_policy.compact {
            true => self.segment_ms.min(self.max_compaction_lag_ms),
            false => self.segment_ms,
        };
        let max_jitter = self.segment_jitter_ms.min(roll_ms.saturating_sub(1));
        let mixed = seed.wrapping_add(1).wrapping_mul(0x9E37_79B9_7F4A_7C15);
        let mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9) >> 32;
        roll_ms - mixed.checked_rem(max_jitter.saturating_add(1)).unwrap_or(0)
    }

    /// Whether acks=all is acknowledged only once the records are on stable storage.
    pub fn is_durable(&self) -> bool {
        self.flush_messages == 1
    }

    /// Whether keys or values must name a registered schema.
    pub fn validates_schemas(&self) -> bool {
        self.key_schema_validation || self.value_schema_validation
    }

    /// The age at which retention deletes records; `None` if it deletes none by age.
    pub fn age_max_ms(&self) -> Option<u64> {
        self.retention_ms.filter(|_| self.cleanup_policy.delete)
    }
}

/// Looks up a topic key by name.
pub fn key(name: &str) -> Option<&'static TopicKey> {
    KEYS.iter().find(|topic_key| topic_key.key.name == name)
}

/// Returns the canonical form of a topic's value. The error is the message of an INVALID_CONFIG
/// response.
pub fn check(name: &str, value: &str) -> Result<String, OverrideError> {
    let Some(topic_key) = key(name) else {
        let hint = suggest(name, KEYS.iter().map(|topic_key| topic_key.key.name));
        return Err(OverrideError::UnknownTopicKey { name: name.to_owned(), hint });
    };
    topic_key.key.check(value).map_err(|problem| OverrideError::InvalidValue {
        name: name.to_owned(),
        value: value.to_owned(),
        problem,
    })
}

/// Checks that a topic's values are consistent with each other. The error is the message of an
/// INVALID_CONFIG response.
pub fn check_together(overrides: &Overrides, config: &Config) -> Result<(), OverrideError> {
    let resolved = TopicConfig::resolve(overrides, config);
    let (min, max) = (resolved.min_compaction_lag_ms, resolved.max_compaction_lag_ms);
    if min > max {
        return Err(OverrideError::CompactionLag { min, max });
    }
    if resolved.payload_validation && !resolved.validates_schemas() {
        return Err(OverrideError::PayloadValidationAlone);
    }
    Ok(())
}

/// The value of a topic's key and where it comes from.
pub fn value(topic_key: &TopicKey, overrides: &Overrides, config: &Config) -> (String, Source) {
    if let Some(value) = overrides.get(topic_key.key.name) {
        return (value.clone(), Source::Topic);
    }
    inherited(topic_key, &config.settings)
}

/// The value that applies if the topic has no override.
fn inherited(topic_key: &TopicKey, settings: &Settings) -> (String, Source) {
    let broker = topic_key.falls_back_to.iter().filter_map(|name| broker::key(name)).find_map(|key| {
        let (value, source) = settings.get(key);
        Some((scale_to_ms(key.unit, value?), source))
    });
    broker.unwrap_or_else(|| (topic_key.key.default.unwrap_or_default().to_owned(), Source::Default))
}

/// The value of a topic's key in each source that has one, the effective one first.
pub fn synonyms(topic_key: &TopicKey, overrides: &Overrides, config: &Config) -> Vec<Synonym> {
    let overridden = overrides.get(topic_key.key.name);
    let overridden =
        overridden.map(|value| Synonym { name: topic_key.key.name, value: value.clone(), source: Source::Topic });
    let broker = topic_key
        .falls_back_to
        .iter()
        .filter_map(|name| broker::key(name))
        .flat_map(|key| config.settings.synonyms(key));
    overridden.into_iter().chain(broker).collect()
}

/// Converts a broker key's hours or minutes to milliseconds; -1 (no limit) is unchanged.
fn scale_to_ms(unit: Unit, value: &str) -> String {
    let factor = match unit {
        Unit::Hours => 3_600_000,
        Unit::Minutes => 60_000,
        _ => return value.to_owned(),
    };
    match value.parse::<i64>() {
        Ok(number) if number >= 0 => number.saturating_mul(factor).to_string(),
        _ => value.to_owned(),
    }
}

fn plain<T: Field>(text: &str) -> Result<T, ValueError> {
    T::from_text(Some(text))
}

/// A limit; -1 means none.
fn limit(text: &str) -> Result<Option<u64>, ValueError> {
    i64::from_text(Some(text)).map(|number| u64::try_from(number).ok())
}

fn local_limit(text: &str) -> Result<Option<u64>, ValueError> {
    if text == "-2" { Ok(SAME_AS_RETENTION) } else { limit(text) }
}

#[expect(clippy::expect_used, reason = "a test parses every row's default; no input can reach it")]
fn default<T>(row: Option<&TopicKey>, settings: &Settings, via: fn(&str) -> Result<T, ValueError>) -> T {
    let row = row.expect("a row per field");
    let inherited = row.key.check(&inherited(row, settings).0).and_then(|text| via(&text));
    inherited.or_else(|_| via(row.key.default.unwrap_or_default())).expect("a default of its field's type")
}
