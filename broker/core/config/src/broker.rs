//! The definitions of the broker's keys, and the [`Config`] generated from them.
//!
//! Where Kafka has the key, its name, type and range are those of Kafka 4.4.0, as read from a
//! running broker. The descriptions and some defaults are Leat's; each definition explains its
//! default.

use std::net::SocketAddr;
use std::path::PathBuf;

use super::Error;
use super::address::Address;
use super::allowed_hosts::AllowedHosts;
use super::field::{Field, Ignored};
use super::ignored_keys::IGNORED_KAFKA_KEYS;
use super::key::{Effect, Key, Kind, Unit, Update, int, long};
use super::listener::{Listener, Protocols};
use super::policy::{CleanupPolicy, CompressionType, TimestampType};
use super::security::SECURITY;
use super::settings::{Settings, Source};
use super::topic::TopicConfig;
use super::unsupported::UNSUPPORTED;

/// The kinds of health problems that an operator may know of, and decide not to fix.
pub const ACCEPTABLE_RISKS: &[&str] = &[
    "rack_majority",
    "rack_violations",
    "missing_racks",
    "broken_link",
    "low_disk",
    "unverified_replicas",
    "object_store_not_owned",
    "object_store_unavailable",
    "failing_deletions",
    "unlisted_chunks",
    "damaged_restore_points",
    "unknown_transaction_outcomes",
];

/// The tag of the brokers that hold the state of pipelines.
pub const SQL_TAG: &str = "sql";

/// The replica selector that directs consumers to a replica in their rack.
pub const RACK_AWARE_SELECTOR: &str = "org.apache.kafka.common.replica.RackAwareReplicaSelector";

/// The class names of Kafka's two replica selectors.
const SELECTORS: &[&str] = &["org.apache.kafka.common.replica.LeaderSelector", RACK_AWARE_SELECTOR];

/// The class name of Kafka's authorizer.
pub const STANDARD_AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";

macro_rules! broker_keys {
    ($($field:ident: $type:ty = $name:literal, $kind:expr, $unit:ident, $default:expr, $update:ident, $doc:literal, $why:literal;)*) => {
        /// The broker keys that have an effect, in documentation order.
        pub const KEYS: &[Key] = &[$(Key {
            name: $name, kind: $kind, unit: Unit::$unit, default: $default, update: Update::$update, effect: Effect::Acts, doc: $doc, why: $why,
        }),*];

        /// The broker's configuration: one field per key, named after the key with `_` for each
        /// dot, and the source of each value. Built by [`Config::load`]; every value has been
        /// validated.
        #[derive(Clone, Debug)]
        pub struct Config {
            $(#[doc = $doc] pub $field: $type,)*
            pub settings: Settings,
            topic_defaults: TopicConfig,
            /// As `topic_defaults`, before one key takes its value from another.
            pub(crate) inherited_topic_values: TopicConfig,
        }

        impl Config {
            /// Converts every value to its type. The error names the key whose value is invalid.
            pub fn from_settings(settings: Settings) -> Result<Self, Error> {
                let mut rows = KEYS.iter();
                let inherited_topic_values = TopicConfig::of(&settings);
                let mut config = Self {
                    $($field: field::<$type>($name, rows.next(), &settings)?,)*
                    topic_defaults: inherited_topic_values.with_local_retention(),
                    inherited_topic_values,
                    settings,
                };
                // Kubernetes passes a missing label as an empty variable.
                config.broker_rack.take_if(|rack| rack.trim().is_empty());
                for value in [&mut config.leat_remote_url, &mut config.leat_remote_endpoint, &mut config.leat_remote_region, &mut config.leat_connector_secret_key, &mut config.leat_iceberg_url, &mut config.leat_iceberg_endpoint, &mut config.leat_iceberg_region] {
                    value.take_if(|text| text.is_empty());
                }
                config.check()?;
                Ok(config)
            }
        }
    };
}

broker_keys! {
    node_id: i32 = "node.id", int(0), None, Some("0"), Start,
        "This broker's id in its cluster. It is stored in the data directory and cannot be changed afterwards.",
        "A single broker needs no particular id; 0 is valid.";
    listeners: Vec<Listener> = "listeners", Kind::List, None, Some("PLAINTEXT://127.0.0.1:9092"), Start,
        "The addresses on which the broker accepts Kafka clients: NAME://HOST:PORT,... Port 0 picks a free \
         port; an empty host means all interfaces. Clients receive the addresses of the listener that they \
         connected to.",
        "Only this machine has access until you configure otherwise.";
    advertised_listeners: Option<Vec<Listener>> = "advertised.listeners", Kind::List, None, None, Start,
        "The addresses that the broker gives to clients, if they differ from the bound ones (behind NAT, in a container): NAME://HOST:PORT,... for some or all of `listeners`. Without a host, it is this machine's name; port 0 is the bound port.",
        "Not set: the bound addresses. For a wildcard, it is this machine's name, or the address to which the client has connected if there is no other broker.";
    listener_security_protocol_map: Protocols = "listener.security.protocol.map", Kind::Text, None, Some("SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT"), Start,
        "The protocol of each listener: NAME:PROTOCOL,... A listener with any other name than that of a protocol needs an entry. The protocols are PLAINTEXT, SSL, SASL_PLAINTEXT and SASL_SSL.",
        "As Kafka: a listener that is named like a protocol has that protocol.";
    inter_broker_listener_name: Option<String> = "inter.broker.listener.name", Kind::Text, None, None, Start,
        "The listener whose advertised host other brokers connect to, at the port of `leat.peer.listen`, if \
         that key names no host. Leat's brokers do not use the Kafka protocol between each other, so they \
         need a separate port.",
        "Not set: `leat.peer.advertised` or `leat.peer.listen` names the host.";
    log_dirs: Vec<PathBuf> = "log.dirs", Kind::List, None, Some("leat-data"), Start,
        "The data directory, exactly one. The broker creates it if it does not exist.",
        "In the working directory, which needs no privilege. Kafka's /tmp is emptied at boot.";
    broker_rack: Option<String> = "broker.rack", Kind::Text, None, None, Start,
        "The rack or zone of this broker, as clients see it. The replicas of a partition are spread over as many racks as possible. Empty means no rack.",
        "Not set: all brokers count as one rack.";
    replica_selector_class: Option<String> = "replica.selector.class", Kind::Choice(SELECTORS), None, None, Start,
        "With RackAwareReplicaSelector, a consumer that sets client.rack reads from an in-sync replica in its rack.",
        "As Kafka: consumers read from leaders.";

    num_partitions: i32 = "num.partitions", int(1), None, Some("1"), Start,
        "Number of partitions of a topic, if the create request does not specify it.",
        "As Kafka.";
    default_replication_factor: i16 = "default.replication.factor", Kind::Int(1, 32_767), None, Some("1"), Start,
        "Replication factor of a topic, if the create request does not specify it.",
        "As Kafka; a value above the number of brokers is rejected.";
    auto_create_topics_enable: bool = "auto.create.topics.enable", Kind::Bool, None, Some("true"), Start,
        "Create a missing topic if a client requests its metadata and allows auto-creation.",
        "As Kafka, whose clients expect it.";
    delete_topic_enable: bool = "delete.topic.enable", Kind::Bool, None, Some("true"), Start,
        "Allow topics to be deleted.",
        "As Kafka.";
    min_insync_replicas: i32 = "min.insync.replicas", int(1), None, Some("1"), Dynamic,
        "Number of replicas that must have a record before acks=all is acknowledged, if that is more than a \
         majority.",
        "A majority is always needed, so 1 adds nothing to it.";
    max_request_partition_size_limit: i32 = "max.request.partition.size.limit", int(1), None, Some("2000"), Start,
        "The maximum number of partitions in one DescribeTopicPartitions response. Clients fetch the rest \
         with its cursor.",
        "As Kafka.";
    leat_max_partitions: u32 = "leat.max.partitions", Kind::Int(1, 10_000_000), None, Some("100000"), Start,
        "The maximum number of partitions in the cluster, without those of `__transaction_state`. \
         A request that would exceed it is rejected.",
        "The most that one machine is tested with. It limits the memory of the metadata.";

    authorizer_class_name: String = "authorizer.class.name", Kind::Text, None, Some(""), Start,
        "With `org.apache.kafka.metadata.authorizer.StandardAuthorizer`, clients can do only what ACLs \
         allow. Grant permissions with `super.users` and `kafka-acls`.",
        "As Kafka: every client that reaches the broker has full access.";
    super_users: String = "super.users", Kind::Text, None, Some(""), Start,
        "Users with full access regardless of ACLs: `User:NAME`, separated by `;`.",
        "None. A super user is needed to add the first ACL.";
    allow_everyone_if_no_acl_found: bool = "allow.everyone.if.no.acl.found", Kind::Bool, None, Some("false"), Start,
        "Whether clients have full access to a resource that no ACL covers.",
        "As Kafka: what is not allowed is denied.";
    delegation_token_secret_key: Option<String> = "delegation.token.secret.key", Kind::Password, None, None, Start,
        "The key from which the secrets of delegation tokens are derived; it must be the same on all \
         brokers. If it is set, users can create tokens with which programs authenticate as them.",
        "Not set: delegation tokens are disabled.";
    delegation_token_max_lifetime_ms: i64 = "delegation.token.max.lifetime.ms", long(1), Ms, Some("604800000"), Start,
        "How long a delegation token can be renewed.",
        "As Kafka: a week.";
    delegation_token_expiry_time_ms: i64 = "delegation.token.expiry.time.ms", long(1), Ms, Some("86400000"), Start,
        "How long a delegation token lasts unless it is renewed.",
        "As Kafka: a day.";
    leat_audit_file: Option<PathBuf> = "leat.audit.file", Kind::Text, None, None, Start,
        "A file to which the broker appends authentications, denials, changes and SQL statements, one JSON \
         object per line. It is recreated if it is moved away.",
        "Not set: no file.";
    leat_audit_topic_enable: bool = "leat.audit.topic.enable", Kind::Bool, None, Some("false"), Start,
        "Whether the brokers also write audit events to the topic `__leat_audit`, which they create.",
        "A busy cluster produces many audit events, which are useful only if they are read.";

    log_segment_bytes: u32 = "log.segment.bytes", int(1024), Bytes, Some("1073741824"), Dynamic,
        "Size at which a new segment is rolled.",
        "As Kafka: few files, and retention in steps of 1 GiB.";
    log_roll_ms: Option<i64> = "log.roll.ms", long(1), Ms, None, Dynamic,
        "Age at which a new segment is rolled even if the active one is not full. Overrides log.roll.hours.",
        "Not set: log.roll.hours applies.";
    log_roll_hours: i32 = "log.roll.hours", int(1), Hours, Some("168"), Start,
        "As log.roll.ms, in hours.",
        "As Kafka: a week, so that retention by time reaches slow topics too.";
    log_roll_jitter_ms: Option<i64> = "log.roll.jitter.ms", long(0), Ms, None, Dynamic,
        "The maximum random jitter subtracted from log.roll.ms for each partition, so that segments do not \
         all roll together.",
        "Not set: log.roll.jitter.hours applies.";
    log_roll_jitter_hours: i32 = "log.roll.jitter.hours", int(0), Hours, Some("0"), Start,
        "As log.roll.jitter.ms, in hours.",
        "As Kafka.";
    log_index_interval_bytes: u32 = "log.index.interval.bytes", int(0), Bytes, Some("4096"), Dynamic,
        "Bytes of records between two entries of a segment's offset and time index.",
        "As Kafka: one page, which a look-up reads anyway.";
    log_index_size_max_bytes: u32 = "log.index.size.max.bytes", int(4), Bytes, Some("10485760"), Dynamic,
        "Index size at which a new segment is rolled.",
        "As Kafka: enough for 5 GiB at one entry per page, so that the segment's size decides.";
    log_preallocate: bool = "log.preallocate", Kind::Bool, None, Some("false"), Dynamic,
        "Has no effect: the journal, through which small writes are synced, is always preallocated.",
        "As Kafka.";
    log_retention_ms: Option<i64> = "log.retention.ms", long(-1), Ms, None, Dynamic,
        "Age at which a closed segment is deleted; -1 means no limit. Overrides log.retention.minutes and \
         log.retention.hours.",
        "Not set: log.retention.minutes applies.";
    log_retention_minutes: Option<i32> = "log.retention.minutes", int(-1), Minutes, None, Start,
        "As log.retention.ms, in minutes. Overrides log.retention.hours.",
        "Not set: log.retention.hours applies.";
    log_retention_hours: i32 = "log.retention.hours", int(-1), Hours, Some("168"), Start,
        "As log.retention.ms, in hours.",
        "As Kafka: a week.";
    log_retention_bytes: i64 = "log.retention.bytes", long(-1), Bytes, Some("-1"), Dynamic,
        "Size above which a partition's oldest segments are deleted; -1 is no limit.",
        "As Kafka: only the time limit applies.";
    log_retention_check_interval_ms: u64 = "log.retention.check.interval.ms", long(1), Ms, Some("300000"), Start,
        "How often retention checks the segments.",
        "As Kafka.";
    log_cleanup_policy: CleanupPolicy = "log.cleanup.policy", Kind::Choices(CleanupPolicy::WORDS), None, Some("delete"), Dynamic,
        "How old records are removed: `delete` by age and size, `compact` once a later record has the same key, both, or empty for never.",
        "As Kafka.";

    leat_remote_url: Option<String> = "leat.remote.url", Kind::Text, None, None, Start,
        "The object store for tiered topics and backups: s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, \
         az://CONTAINER/PREFIX, or the absolute path of an existing directory. All brokers must reach the same store.",
        "Not set: no tiered storage and no backups.";
    leat_remote_endpoint: Option<String> = "leat.remote.endpoint", Kind::Text, None, None, Start,
        "The URL of the store's server, such as `https://minio.example:9000`.",
        "Not set: the cloud provider's own.";
    leat_remote_region: Option<String> = "leat.remote.region", Kind::Text, None, None, Start,
        "The region of an S3 bucket.",
        "Not set: `AWS_REGION`, or else us-east-1.";
    leat_remote_options: Option<String> = "leat.remote.options", Kind::Password, None, None, Start,
        "Credentials and other options of the store: NAME=VALUE,... The names are those of the provider's \
         environment variables, such as `aws_access_key_id` and `aws_secret_access_key`. `ca_file` names a PEM \
         file with further certificate authorities.",
        "Not set: credentials come from the provider's environment variables, or else from the machine's or the pod's identity.";
    leat_remote_timeout_ms: u64 = "leat.remote.timeout.ms", Kind::Long(100, 3_600_000), Ms, Some("30000"), Start,
        "How long a request to the store may make no progress. It is then retried once.",
        "Far above the latency of a healthy store.";
    leat_remote_cache_bytes: u64 = "leat.remote.cache.bytes", long(1_048_576), Bytes, Some("268435456"), Start,
        "The size of the cache for records that were read from the store.",
        "Enough for dozens of consumers that replay at once, each with its read-ahead.";
    leat_remote_chunk_bytes: u64 = "leat.remote.chunk.bytes", Kind::Long(1024, 67_108_864), Bytes, Some("67108864"), Dynamic,
        "The size of the objects that a tiered partition uploads. An upload starts once this much is waiting.",
        "16 uploads per GiB, each in one request.";
    leat_remote_upload_interval_ms: u64 = "leat.remote.upload.interval.ms", long(1), Ms, Some("3600000"), Dynamic,
        "The maximum time that records of a tiered topic wait for their upload. They are uploaded sooner if local retention needs it.",
        "An hour: a slow partition creates few objects.";
    leat_remote_delete_delay_ms: u64 = "leat.remote.delete.delay.ms", long(0), Ms, Some("600000"), Dynamic,
        "How long an object stays in the store after retention has removed its records.",
        "Ten minutes let reads that have already started finish.";
    leat_remote_scrub_interval_ms: u64 = "leat.remote.scrub.interval.ms", long(0), Ms, Some("2592000000"), Start,
        "How often each chunk in the store is downloaded and verified; 0 is never.",
        "30 days, since stores rarely damage objects and may charge for reads. Missing chunks are found daily.";
    leat_remote_scrub_bytes_per_second: u64 = "leat.remote.scrub.bytes.per.second", long(1), Bytes, Some("16777216"), Start,
        "The maximum bytes per second that this broker downloads for `leat.remote.scrub.interval.ms`.",
        "Enough for 40 TB per broker in 30 days.";
    remote_log_storage_system_enable: bool = "remote.log.storage.system.enable", Kind::Bool, None, Some("false"), Start,
        "Accepted for Kafka's configuration files if `leat.remote.url` is set, which alone enables tiered storage.",
        "As Kafka.";
    remote_log_manager_task_interval_ms: u64 = "remote.log.manager.task.interval.ms", long(1), Ms, Some("30000"), Start,
        "How often a leader checks its tiered partitions for records to upload and objects to delete.",
        "As Kafka.";
    remote_log_manager_copy_max_bytes_per_second: u64 = "remote.log.manager.copy.max.bytes.per.second", long(1), Bytes, Some("9223372036854775807"), Dynamic,
        "The maximum bytes per second that this broker uploads for tiered topics.",
        "As Kafka: no limit.";
    remote_log_manager_fetch_max_bytes_per_second: u64 = "remote.log.manager.fetch.max.bytes.per.second", long(1), Bytes, Some("9223372036854775807"), Dynamic,
        "The maximum bytes per second that this broker downloads for readers of tiered topics.",
        "As Kafka: no limit.";
    remote_fetch_max_wait_ms: u64 = "remote.fetch.max.wait.ms", int(1), Ms, Some("500"), Dynamic,
        "How long a fetch waits for records from the store. The download continues for the next fetch.",
        "As Kafka.";
    log_local_retention_ms: i64 = "log.local.retention.ms", long(-2), Ms, Some("-2"), Dynamic,
        "Age at which a tiered topic's uploaded segments are deleted from the brokers' disks; -1 is no limit, -2 is the topic's retention.ms.",
        "As Kafka.";
    log_local_retention_bytes: i64 = "log.local.retention.bytes", long(-2), Bytes, Some("-2"), Dynamic,
        "Size above which a tiered partition's oldest uploaded segments are deleted from the brokers' disks; -1 is no limit, -2 is the topic's retention.bytes.",
        "As Kafka.";
    leat_backup_interval_ms: u64 = "leat.backup.interval.ms", long(0), Ms, Some("0"), Dynamic,
        "How often the cluster takes a restore point; 0 is never. It needs `leat.remote.url`.",
        "A backup copies every topic to the store, which is for the operator to decide.";
    leat_backup_retention_count: u32 = "leat.backup.retention.count", Kind::Int(1, 10_000), None, Some("7"), Dynamic,
        "How many scheduled restore points are retained. Older ones are deleted.",
        "A week of daily restore points.";
    leat_backup_retry_timeout_ms: u64 = "leat.backup.retry.timeout.ms", long(0), Ms, Some("600000"), Start,
        "How long a backup, a verification or a restore retries one request during an outage of the store.",
        "Outlasts throttling, or a restart of the store.";
    leat_restore_allowed_sources: Vec<String> = "leat.restore.allowed.sources", Kind::List, None, Some(""), Start,
        "The ids of other clusters with access control from whose restore points this cluster can restore topics. Whoever has Alter on this cluster can then read all their records.",
        "Clusters that share a store do not share their users.";

    log_cleaner_enable: bool = "log.cleaner.enable", Kind::Bool, None, Some("true"), Start,
        "Compact the topics whose cleanup.policy contains `compact`. One thread does this, one partition at a time.",
        "As Kafka.";
    log_cleaner_backoff_ms: u64 = "log.cleaner.backoff.ms", long(1), Ms, Some("15000"), Dynamic,
        "How long compaction waits after it has found nothing to do.",
        "As Kafka.";
    log_cleaner_dedupe_buffer_size: usize = "log.cleaner.dedupe.buffer.size", long(1_048_576), Bytes, Some("134217728"), Dynamic,
        "The maximum memory for a partition's keys during compaction, at 24 bytes per key. If they do not \
         fit, compaction takes several passes.",
        "As Kafka: 5 million keys per pass. Compaction uses less memory for fewer keys, and none between passes.";
    log_cleaner_io_buffer_load_factor: f64 = "log.cleaner.io.buffer.load.factor", Kind::Double(0.01, 0.95), None, Some("0.9"), Dynamic,
        "The maximum load factor of the dedupe buffer. A higher value allows more keys per pass, but makes \
         lookups slower.",
        "As Kafka.";
    log_cleaner_io_max_bytes_per_second: f64 = "log.cleaner.io.max.bytes.per.second", Kind::Double(1.0, f64::MAX), Bytes, Some("1.7976931348623157E308"), Dynamic,
        "The maximum bytes per second that compaction reads and writes.",
        "As Kafka: no limit. The thread has a low priority and syncs a little at a time.";
    log_cleaner_min_cleanable_ratio: f64 = "log.cleaner.min.cleanable.ratio", Kind::Double(0.0, 1.0), None, Some("0.5"), Dynamic,
        "Compaction starts once the uncompacted fraction of a log exceeds this.",
        "As Kafka: at most half of a log consists of superseded records.";
    log_cleaner_delete_retention_ms: u64 = "log.cleaner.delete.retention.ms", long(0), Ms, Some("86400000"), Dynamic,
        "How long a compacted topic retains a tombstone (a record without a value), counted from the first \
         compaction that sees it.",
        "As Kafka: a consumer that reads from the start within a day sees what was deleted meanwhile.";
    log_cleaner_min_compaction_lag_ms: u64 = "log.cleaner.min.compaction.lag.ms", long(0), Ms, Some("0"), Dynamic,
        "The age that a record must have before it is compacted.",
        "As Kafka.";
    log_cleaner_max_compaction_lag_ms: u64 = "log.cleaner.max.compaction.lag.ms", long(1), Ms, Some("9223372036854775807"), Dynamic,
        "The maximum time that a record waits for compaction, even if the uncompacted fraction is small. \
         Segments of compacted topics also roll at this age.",
        "As Kafka: no limit, the ratio decides.";

    log_flush_interval_messages: u64 = "log.flush.interval.messages", long(1), Batches, Some("1"), Dynamic,
        "1: the broker acknowledges acks=all after the record is on stable storage. Higher: it acknowledges \
         from the page cache, as Kafka does, and a power loss can lose the record.",
        "Acknowledged records survive a power loss. Kafka's default, 9223372036854775807, relies on replicas \
         on other machines.";
    log_flush_interval_ms: Option<u64> = "log.flush.interval.ms", long(0), Ms, None, Dynamic,
        "With log.flush.interval.messages above 1: the maximum time until an acknowledged record is on \
         stable storage.",
        "Not set, as Kafka: the kernel decides.";
    message_max_bytes: u32 = "message.max.bytes", int(0), Bytes, Some("1048588"), Dynamic,
        "The largest record batch, as sent (compressed).",
        "As Kafka: 1 MiB and a batch's own overhead.";
    log_message_timestamp_type: TimestampType = "log.message.timestamp.type", Kind::Choice(TimestampType::WORDS), None, Some("CreateTime"), Dynamic,
        "Whose clock sets a record's timestamp: the producer's (CreateTime) or the leader's (LogAppendTime).",
        "As Kafka.";
    log_message_timestamp_before_max_ms: i64 = "log.message.timestamp.before.max.ms", long(0), Ms, Some("9223372036854775807"), Dynamic,
        "How far behind the broker's clock a CreateTime timestamp may be.",
        "As Kafka: old data can be loaded.";
    log_message_timestamp_after_max_ms: i64 = "log.message.timestamp.after.max.ms", long(0), Ms, Some("3600000"), Dynamic,
        "How far ahead of the broker's clock a CreateTime timestamp may be.",
        "As Kafka: one hour, since one bad clock would hold up retention and windows.";
    compression_type: CompressionType = "compression.type", Kind::Choice(CompressionType::WORDS), None, Some("producer"), Dynamic,
        "The codec that batches are stored with; `producer` keeps what was sent, byte for byte.",
        "As Kafka.";
    compression_gzip_level: i32 = "compression.gzip.level", Kind::Level(1, 9), None, Some("-1"), Dynamic,
        "Level when compression.type is gzip; -1 is the codec's default.",
        "As Kafka.";
    compression_lz4_level: i32 = "compression.lz4.level", Kind::Int(1, 17), None, Some("9"), Dynamic,
        "Level when compression.type is lz4.",
        "As Kafka.";
    compression_zstd_level: i32 = "compression.zstd.level", Kind::Int(-131_072, 22), None, Some("3"), Dynamic,
        "Level when compression.type is zstd.",
        "As Kafka.";

    producer_id_expiration_ms: u64 = "producer.id.expiration.ms", int(1), Ms, Some("86400000"), Dynamic,
        "How long the broker remembers an idempotent producer that sends nothing, measured by the log's own timestamps.",
        "As Kafka: a day.";
    queued_max_request_bytes: i64 = "queued.max.request.bytes", long(i64::MIN), Bytes, Some("-1"), Start,
        "The memory for requests in flight on all connections, at least 16 MiB. If not positive, it is 48 MiB at 2 GiB of memory, plus a 16th of any further memory, up to 1 GiB.",
        "Unlike in Kafka, the default is bounded, so that clients cannot exhaust the memory.";
    socket_request_max_bytes: u32 = "socket.request.max.bytes", int(1), Bytes, Some("104857600"), Start,
        "The largest request; a larger one closes its connection.",
        "As Kafka: 100 MiB.";
    socket_send_buffer_bytes: i32 = "socket.send.buffer.bytes", int(-1), Bytes, Some("-1"), Start,
        "The kernel's send buffer of a connection; -1 leaves it to the kernel.",
        "The kernel adapts it to the connection. Kafka's 100 KiB slows down a fast one.";
    socket_receive_buffer_bytes: i32 = "socket.receive.buffer.bytes", int(-1), Bytes, Some("-1"), Start,
        "The kernel's receive buffer of a connection; -1 leaves it to the kernel.",
        "The kernel adapts it to the connection. Kafka's 100 KiB slows down a fast one.";
    socket_listen_backlog_size: i32 = "socket.listen.backlog.size", int(1), None, Some("1024"), Start,
        "Connections that may wait to be accepted.",
        "A thousand clients may come back at once after a restart; Kafka's 50 lets them time out.";
    max_connections: u32 = "max.connections", int(1), None, Some("10000"), Start,
        "The maximum number of concurrent connections. Further ones are closed immediately.",
        "Far below the process's limit of open files. Kafka has no limit.";
    connections_max_idle_ms: i64 = "connections.max.idle.ms", long(-1), Ms, Some("600000"), Start,
        "A connection is closed after this time without a request; -1 is never.",
        "As Kafka: clients expect ten minutes.";
    connection_failed_authentication_delay_ms: i32 = "connection.failed.authentication.delay.ms", int(0), Ms, Some("100"), Start,
        "How long the response to a failed authentication is delayed.",
        "As Kafka: limits password guessing to ten attempts per second and connection.";
    fetch_max_bytes: u32 = "fetch.max.bytes", int(1024), Bytes, Some("57671680"), Start,
        "The maximum bytes that one fetch returns, regardless of what the client requests. A single larger \
         batch is still sent.",
        "As Kafka: 55 MiB.";
    max_incremental_fetch_session_cache_slots: usize = "max.incremental.fetch.session.cache.slots", int(0), None, Some("1000"), Start,
        "The maximum number of cached fetch sessions.",
        "As Kafka.";

    group_initial_rebalance_delay_ms: u64 = "group.initial.rebalance.delay.ms", int(0), Ms, Some("3000"), Start,
        "How long an empty group waits for more members after the first one joins, before it assigns partitions. If more join meanwhile, it waits as long again.",
        "As Kafka: consumers that are started together are assigned once.";
    group_min_session_timeout_ms: i32 = "group.min.session.timeout.ms", int(0), Ms, Some("6000"), Start,
        "The minimum session timeout that a member can request.",
        "As Kafka.";
    group_max_session_timeout_ms: i32 = "group.max.session.timeout.ms", int(0), Ms, Some("1800000"), Start,
        "The maximum session timeout that a member can request.",
        "As Kafka.";
    group_max_size: u32 = "group.max.size", int(1), None, Some("2147483647"), Start,
        "The maximum number of members of a group.",
        "As Kafka: only memory limits it (leat.group.bytes.max).";
    group_consumer_max_size: u32 = "group.consumer.max.size", int(1), None, Some("2147483647"), Start,
        "The maximum number of members of a consumer group (KIP-848).",
        "As Kafka: only memory limits it.";
    group_consumer_session_timeout_ms: u64 = "group.consumer.session.timeout.ms", int(1), Ms, Some("45000"), Start,
        "How long a member of a consumer group can go without a heartbeat.",
        "As Kafka.";
    group_consumer_heartbeat_interval_ms: u64 = "group.consumer.heartbeat.interval.ms", int(1), Ms, Some("5000"), Start,
        "How often a member of a consumer group sends a heartbeat, which is also how it receives its assignment.",
        "As Kafka.";
    group_consumer_assignment_interval_ms: u64 = "group.consumer.assignment.interval.ms", int(0), Ms, Some("1000"), Start,
        "The minimum time between two assignments of a consumer group with more than 100 members.",
        "As Kafka, which also applies it to small groups. Their assignments cost almost nothing, so Leat \
         does not delay them.";
    group_share_max_size: usize = "group.share.max.size", Kind::Int(1, 1000), None, Some("200"), Start,
        "The maximum number of members of a share group (KIP-932).",
        "As Kafka.";
    group_share_max_share_sessions: usize = "group.share.max.share.sessions", int(1), None, Some("2000"), Start,
        "The maximum number of share group members that can fetch from this broker concurrently.",
        "As Kafka.";
    group_share_session_timeout_ms: u64 = "group.share.session.timeout.ms", int(1), Ms, Some("45000"), Start,
        "How long a member of a share group can go without a heartbeat, unless the group sets \
         share.session.timeout.ms.",
        "As Kafka.";
    group_share_heartbeat_interval_ms: u64 = "group.share.heartbeat.interval.ms", int(1), Ms, Some("5000"), Start,
        "How often a member of a share group sends a heartbeat, unless the group sets share.heartbeat.interval.ms.",
        "As Kafka.";
    group_share_record_lock_duration_ms: u64 = "group.share.record.lock.duration.ms", Kind::Int(1000, 3_600_000), Ms, Some("30000"), Start,
        "How long a member of a share group holds a record before others can acquire it, unless the group \
         sets share.record.lock.duration.ms.",
        "As Kafka.";
    group_share_delivery_count_limit: u16 = "group.share.delivery.count.limit", Kind::Int(2, 10), None, Some("5"), Start,
        "The maximum number of times a record is delivered to a share group, unless the group sets \
         share.delivery.count.limit.",
        "As Kafka.";
    group_share_partition_max_record_locks: i64 = "group.share.partition.max.record.locks", Kind::Int(100, 10_000), None, Some("2000"), Start,
        "The maximum number of in-flight records per partition of a share group, unless the group sets \
         share.partition.max.record.locks.",
        "As Kafka.";
    errors_deadletterqueue_auto_create_topics_enable: bool = "errors.deadletterqueue.auto.create.topics.enable", Kind::Bool, None, Some("false"), Dynamic,
        "Create the dead-letter queue of a share group when its first record arrives, if there is no such topic.",
        "As Kafka.";
    errors_deadletterqueue_topic_name_prefix: String = "errors.deadletterqueue.topic.name.prefix", Kind::Text, None, Some("dlq."), Dynamic,
        "The required prefix of dead-letter queue names. If it is empty, any name is allowed.",
        "As Kafka.";
    group_streams_max_size: usize = "group.streams.max.size", int(1), None, Some("2147483647"), Start,
        "The maximum number of members of a streams group (KIP-1071).",
        "As Kafka: only memory limits it.";
    group_streams_session_timeout_ms: u64 = "group.streams.session.timeout.ms", int(1), Ms, Some("45000"), Start,
        "How long a member of a streams group can go without a heartbeat, unless the group sets \
         streams.session.timeout.ms.",
        "As Kafka.";
    group_streams_heartbeat_interval_ms: u64 = "group.streams.heartbeat.interval.ms", int(1), Ms, Some("5000"), Start,
        "How often a member of a streams group sends a heartbeat, unless the group sets \
         streams.heartbeat.interval.ms.",
        "As Kafka.";
    group_streams_initial_rebalance_delay_ms: u64 = "group.streams.initial.rebalance.delay.ms", int(0), Ms, Some("3000"), Start,
        "How long an empty streams group waits for more members before it assigns tasks, unless the group \
         sets streams.initial.rebalance.delay.ms.",
        "As Kafka: instances that are started together are assigned once.";
    group_streams_assignment_interval_ms: u64 = "group.streams.assignment.interval.ms", int(0), Ms, Some("1000"), Dynamic,
        "The minimum time between two assignments of a streams group, unless the group sets \
         streams.assignment.interval.ms.",
        "As Kafka.";
    group_streams_num_standby_replicas: usize = "group.streams.num.standby.replicas", int(0), None, Some("0"), Start,
        "The number of standby replicas of each task, unless the group sets streams.num.standby.replicas.",
        "As Kafka.";
    group_streams_rack_aware_assignment_tags: Vec<String> = "group.streams.rack.aware.assignment.tags", Kind::List, None, Some(""), Start,
        "The client tags across which standby replicas are spread, unless the group sets \
         streams.rack.aware.assignment.tags.",
        "As Kafka.";
    group_streams_task_offset_interval_ms: u64 = "group.streams.task.offset.interval.ms", int(1), Ms, Some("60000"), Start,
        "How often a member of a streams group reports its task offsets, unless the group sets \
         streams.task.offset.interval.ms.",
        "As Kafka.";
    group_streams_acceptable_recovery_lag: i64 = "group.streams.acceptable.recovery.lag", long(0), None, Some("10000"), Start,
        "The maximum lag, in records, of a restored state, unless the group sets streams.acceptable.recovery.lag.",
        "As Kafka.";
    leat_group_bytes_max: u32 = "leat.group.bytes.max", int(65_536), Bytes, Some("16777216"), Start,
        "The maximum memory for the members of one group, including subscriptions and assignments. A join \
         that would exceed it is rejected.",
        "Enough for thousands of members. A group is one record of its log, which Kafka limits to 1 MiB.";
    leat_groups_bytes_max: u64 = "leat.groups.bytes.max", long(1_048_576), Bytes, Some("268435456"), Start,
        "The maximum memory for all groups and their offsets. Once it is reached, new members and new \
         offsets are rejected.",
        "Enough for a million offsets.";
    offset_metadata_max_bytes: u32 = "offset.metadata.max.bytes", int(0), Bytes, Some("4096"), Start,
        "The maximum size of the metadata string that a client can commit with an offset.",
        "As Kafka.";
    offsets_retention_minutes: i64 = "offsets.retention.minutes", int(1), Minutes, Some("10080"), Start,
        "How long offsets are kept after their group has lost its last member or, if it never had members, after the commit.",
        "As Kafka: a week.";
    offsets_retention_check_interval_ms: u64 = "offsets.retention.check.interval.ms", long(1), Ms, Some("600000"), Start,
        "How often to check for expired offsets.",
        "As Kafka.";
    offsets_topic_num_partitions: i32 = "offsets.topic.num.partitions", int(1), None, Some("50"), Start,
        "Number of partitions of `__consumer_offsets`, which is created when the first group looks up its \
         coordinator.",
        "As Kafka, so that a group maps to the same partition as in Kafka.";
    offsets_topic_replication_factor: i16 = "offsets.topic.replication.factor", Kind::Short(1, 32_767), None, Some("3"), Start,
        "Replicas of each partition of `__consumer_offsets`, or one on each broker if there are fewer brokers.",
        "As Kafka, which refuses to create the topic on fewer brokers.";
    offsets_topic_segment_bytes: u32 = "offsets.topic.segment.bytes", int(1024), Bytes, Some("104857600"), Start,
        "Size of a segment of `__consumer_offsets`.",
        "As Kafka: small, so that compaction is quick and there is little to load.";

    transaction_max_timeout_ms: i32 = "transaction.max.timeout.ms", int(1), Ms, Some("900000"), Dynamic,
        "The maximum transaction timeout that a producer can request. A transaction that is open for longer \
         than its timeout is aborted.",
        "As Kafka: 15 minutes. Consumers of committed records wait for the oldest open one.";
    transactional_id_expiration_ms: i64 = "transactional.id.expiration.ms", int(1), Ms, Some("604800000"), Start,
        "How long the broker retains an unused transactional id.",
        "As Kafka: a week.";
    transaction_remove_expired_transaction_cleanup_interval_ms: u64 = "transaction.remove.expired.transaction.cleanup.interval.ms", int(1), Ms, Some("3600000"), Start,
        "How often to check for expired transactional ids.",
        "As Kafka.";
    transaction_state_log_num_partitions: i32 = "transaction.state.log.num.partitions", int(1), None, Some("50"), Start,
        "Number of partitions of `__transaction_state`, which is created when the first producer looks up \
         its coordinator.",
        "As Kafka, so that a transactional id maps to the same partition as in Kafka.";
    transaction_state_log_replication_factor: i16 = "transaction.state.log.replication.factor", Kind::Short(1, 32_767), None, Some("3"), Start,
        "Replicas of each partition of `__transaction_state`, or one on each broker if there are fewer brokers.",
        "As Kafka, which refuses to create the topic on fewer brokers.";
    transaction_state_log_min_isr: i32 = "transaction.state.log.min.isr", int(1), None, Some("2"), Start,
        "`min.insync.replicas` of `__transaction_state`.",
        "As Kafka; a majority is needed in any case.";
    transaction_state_log_segment_bytes: u32 = "transaction.state.log.segment.bytes", int(1024), Bytes, Some("104857600"), Start,
        "Size of a segment of `__transaction_state`.",
        "As Kafka: small, so that compaction is quick and there is little to load.";

    leat_node_id_from_hostname: bool = "leat.node.id.from.hostname", Kind::Bool, None, Some("false"), Start,
        "Takes `node.id` from the number at the end of the host name's first label: 2 for `leat-2.example.com`. Startup fails if there is no number, or if `node.id` is set to another one.",
        "The pods of a StatefulSet share one configuration, and differ only in that number.";
    leat_node_id_overrides: Vec<String> = "leat.node.id.overrides", Kind::List, None, Some(""), Start,
        "With `leat.node.id.from.hostname`: the hosts whose id differs from their number, as NUMBER:ID. With `3:103`, `leat-3` is broker 103.",
        "A StatefulSet reuses its ordinals, but a cluster never reuses the id of a removed broker.";
    leat_peer_listen: Option<Address> = "leat.peer.listen", Kind::Text, None, None, Start,
        "The address on which the broker accepts other brokers: HOST:PORT. Port 0 picks a free port. Without \
         it, the broker is standalone.",
        "A single broker needs none; with it, others can be added.";
    leat_peer_advertised: Option<Address> = "leat.peer.advertised", Kind::Text, None, None, Start,
        "The address that the broker gives to other brokers, if it differs from the bound one.",
        "Not set: the bound address, or for a wildcard the host of `inter.broker.listener.name`.";
    leat_peer_secret: Option<String> = "leat.peer.secret", Kind::Password, None, None, Start,
        "A secret that all brokers of the cluster share. A broker rejects connections from brokers without it.",
        "Not set: the broker accepts any process that reaches the port, so the port must be reachable only \
         by brokers.";
    leat_peer_alternate_secret: Option<String> = "leat.peer.alternate.secret", Kind::Password, None, None, Start,
        "A second secret that the broker accepts from other brokers, while `leat.peer.secret` is being rotated.",
        "Not set: only `leat.peer.secret` is accepted.";
    security_inter_broker_protocol: String = "security.inter.broker.protocol", Kind::Choice(&["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"]), None, Some("PLAINTEXT"), Start,
        "SSL or SASL_SSL: brokers encrypt their traffic and authenticate each other by certificate, using \
         the ssl.* keys below. If inter.broker.listener.name is set, the ssl.* keys of that listener apply, \
         and brokers also use TLS if that listener does.",
        "As Kafka.";
    leat_peer_plaintext: bool = "leat.peer.plaintext", Kind::Bool, None, Some("false"), Start,
        "With inter-broker encryption: also communicate with brokers that do not encrypt yet. Use it during \
         a rolling migration of a plaintext cluster to TLS, then turn it off.",
        "Encrypted connections never fall back to plaintext.";
    leat_cluster: Vec<Address> = "leat.cluster", Kind::List, None, Some(""), Start,
        "The brokers through which this one finds its cluster, as the HOST:PORT of each one's `leat.peer.listen`. \
         The initial brokers need the same list of all of them. A later broker can start with that list. Keep it up \
         to date when brokers join or leave, because recovery after a loss of data relies on it.",
        "A broker without a list forms a single-broker cluster.";
    metadata_log_segment_ms: i64 = "metadata.log.segment.ms", long(i64::MIN), Ms, Some("604800000"), Start,
        "Age at which a segment of the metadata log is rolled, if it has not reached 16 MiB. Below 1, only the size counts.",
        "As Kafka.";
    metadata_max_retention_ms: i64 = "metadata.max.retention.ms", long(i64::MIN), Ms, Some("-1"), Start,
        "Age at which segments of the metadata log are deleted. If negative, the last 64 MiB are kept.",
        "Unlike Kafka's 7 days: a broker that returns catches up from the log, without a snapshot transfer.";
    replica_lag_time_max_ms: i64 = "replica.lag.time.max.ms", long(i64::MIN), Ms, Some("30000"), Start,
        "A follower that has not reached the end of its leader's log for this long leaves the in-sync replicas. Values below 1000 count as 1000.",
        "As Kafka.";
    leat_election_timeout_ms: u64 = "leat.election.timeout.ms", Kind::Int(500, 60_000), Ms, Some("1000"), Start,
        "A follower that does not hear from an active leader for one to two times this long starts an election, and a \
         leader without a majority steps down. Rounded up to 100 ms. Use the same value on all brokers.",
        "Ten Raft heartbeats. Raise it if slow networks or overloaded machines cause elections.";
    leat_liveness_timeout_ms: u64 = "leat.liveness.timeout.ms", Kind::Int(500, 60_000), Ms, Some("1500"), Start,
        "A broker that sends no heartbeat for this long counts as down, and its partitions elect other leaders. A \
         broker whose process has exited counts as down at once. Use the same value on all brokers.",
        "Brokers send a heartbeat every 200 ms, so several can be late.";
    auto_leader_rebalance_enable: bool = "auto.leader.rebalance.enable", Kind::Bool, None, Some("true"), Start,
        "Whether this broker returns the partitions that it leads to their preferred leaders, checking every 10 seconds. \
         If not, `leat cluster elect-leaders` or Kafka's ElectLeaders does so on request.",
        "As Kafka.";
    leader_replication_throttled_rate: u64 = "leader.replication.throttled.rate", long(1), Bytes, Some("134217728"), Dynamic,
        "The maximum total bytes per second that this broker sends to new replicas and to replicas that need \
         a snapshot. Voters that replicate entry by entry are not throttled.",
        "128 MiB: a network of 1 Gbit/s, and a disk that also has other work. Kafka's default is no limit.";
    follower_replication_throttled_rate: Ignored = "follower.replication.throttled.rate", long(1), Bytes, Some("9223372036854775807"), Dynamic,
        "Accepted because Kafka's tools set it together with `leader.replication.throttled.rate`. It has no effect: that key already limits what brokers send.",
        "As Kafka.";
    leat_replica_repair_after_ms: u64 = "leat.replica.repair.after.ms", long(0), Ms, Some("900000"), Dynamic,
        "How long a broker must be down before its replicas are reassigned to others; 0 is never. If it \
         returns, only the balancer moves replicas back.",
        "15 minutes: a restart, an upgrade or a boot takes less, and a second loss within that time is unlikely.";
    leat_balancer_enable: Option<bool> = "leat.balancer.enable", Kind::Bool, None, None, Dynamic,
        "Whether the cluster moves replicas and leaders to keep the brokers even. `leat cluster balance` sets it.",
        "On in a cluster that was created by release 0.3.0 or later. Off in an upgraded one, whose replicas an operator may have placed.";
    leat_balancer_delay_ms: u64 = "leat.balancer.delay.ms", long(0), Ms, Some("60000"), Dynamic,
        "How long all brokers must have been up, out of maintenance and free of operators' moves before balancing starts.",
        "A minute: brokers that are added together are filled by one plan, and a rolling restart moves nothing.";
    leat_balancer_moves_max: u32 = "leat.balancer.moves.max", Kind::Int(1, 10_000), None, Some("10"), Dynamic,
        "The most partitions that balancing and decommissioning move at a time, besides nearly empty ones. `leader.replication.throttled.rate` limits their bandwidth.",
        "Enough to use the throttled rate, and few enough that each move ends soon.";
    leat_balancer_tolerance_percent: u32 = "leat.balancer.tolerance.percent", Kind::Int(1, 100), None, Some("10"), Dynamic,
        "How far a broker's bytes, replicas or leaders can differ from its even share before balancing starts.",
        "Logs grow and shrink by several percent as segments roll and expire, which should move nothing.";
    leat_balancer_disk_high_percent: u32 = "leat.balancer.disk.high.percent", Kind::Int(1, 100), None, Some("80"), Dynamic,
        "The share of a volume above which replicas move to brokers with more space, and none move to it.",
        "Leaves time to copy replicas before the disk is full.";
    leat_fence_suspend_enable: bool = "leat.fence.suspend.enable", Kind::Bool, None, Some("true"), Dynamic,
        "Whether a broker that is cut off from a majority of the metadata voters stops serving the partitions that have a replica on the other side. If not, a forced recovery there discards records that this broker goes on acknowledging.",
        "In Kafka, such partitions acknowledge no writes with acks=all either.";
    leat_health_accepted_risks: Vec<String> = "leat.health.accepted.risks", Kind::Choices(ACCEPTABLE_RISKS), None, Some(""), Dynamic,
        "The kinds of warnings that health checks list as notices, so that the cluster counts as healthy. Critical problems cannot be accepted.",
        "Only an operator can decide that a risk is acceptable.";
    leat_disk_low_percent: u32 = "leat.disk.low.percent", Kind::Int(0, 100), None, Some("10"), Start,
        "Health checks warn of a broker whose volume has less than this share free, and less than 20 GiB; 0 is never. Pipelines stop writing to it below this share and 2 GiB.",
        "On a large volume, 20 GiB leave time to act.";
    leat_scrub_bytes_per_second: u64 = "leat.scrub.bytes.per.second", long(0), Bytes, Some("8388608"), Dynamic,
        "The maximum rate at which the scrubber reads this broker's logs to find damage; 0 turns it off. Unless it is off, followers also read what their leaders' scrubbers compare. Replicas are always verified before a move drops others.",
        "8 MiB is a small share of any disk, and covers 5 TB in a week.";
    leat_scrub_interval_ms: u64 = "leat.scrub.interval.ms", long(1), Ms, Some("604800000"), Dynamic,
        "The longest time between the starts of two passes of the scrubber. Short passes repeat sooner. Health checks report a pass that takes longer.",
        "A week: a second copy of the same records is unlikely to fail within that time.";
    leat_stray_retention_ms: i64 = "leat.stray.retention.ms", long(-1), Ms, Some("604800000"), Dynamic,
        "How long a partition that is not in the metadata stays quarantined before it is deleted; -1 retains \
         it forever. Only time during which the broker runs with intact metadata counts.",
        "A week to notice that something is missing. `leat strays` lists, restores and removes such partitions.";
    leat_broker_tags: Vec<String> = "leat.broker.tags", Kind::Choices(&[SQL_TAG]), None, Some(""), Dynamic,
        "With `sql`, this broker is one of those that hold the [state of pipelines](../guides/pipelines.md#restrict-sql).",
        "Without tagged brokers, all brokers hold state.";
    leat_iceberg_url: Option<String> = "leat.iceberg.url", Kind::Text, None, None, Start,
        "Where [Iceberg sinks](../guides/connectors/iceberg.md) without a catalog keep their tables: a bucket or an existing \
         directory, written like `leat.remote.url` and apart from it. All brokers must reach the same store.",
        "Not set: Iceberg sinks need a REST catalog.";
    leat_iceberg_endpoint: Option<String> = "leat.iceberg.endpoint", Kind::Text, None, None, Start,
        "Like `leat.remote.endpoint`, for `leat.iceberg.url`.",
        "Not set: the cloud provider's own.";
    leat_iceberg_region: Option<String> = "leat.iceberg.region", Kind::Text, None, None, Start,
        "Like `leat.remote.region`, for `leat.iceberg.url`.",
        "Not set: `AWS_REGION`, or else us-east-1.";
    leat_iceberg_options: Option<String> = "leat.iceberg.options", Kind::Password, None, None, Start,
        "Like `leat.remote.options`, for `leat.iceberg.url`.",
        "Not set: credentials come from the provider's environment variables, or else from the machine's or the pod's identity.";
    leat_connector_allowed_hosts: AllowedHosts = "leat.connector.allowed.hosts", Kind::List, None, Some(""), Start,
        "The hosts to which [connectors](../guides/connectors/README.md) may connect: NAME, `*.DOMAIN`, an IP address, a CIDR \
         range or `*`, each with `:PORT` or for all ports. No wildcard covers a link-local address, and `*.DOMAIN` \
         covers no loopback address. Use the same value on all brokers.",
        "Empty: users of SQL cannot make a broker connect anywhere.";
    leat_connector_secret_key: Option<String> = "leat.connector.secret.key", Kind::Password, None, None, Start,
        "A long random string from which the keys that encrypt the secrets of connectors are derived; it must be the \
         same on all brokers. After a change, the secrets must be set again.",
        "Not set: brokers generate a key and store it in their data directories. Restore points lack it, so the \
         secrets must be set again after a restore.";
    leat_sql_enable: bool = "leat.sql.enable", Kind::Bool, None, Some("true"), Dynamic,
        "Whether this broker runs pipelines and queries. If not, it accepts only the statements that show, pause \
         and drop what exists.",
        "SQL costs nothing until it is used.";
    leat_sql_users: String = "leat.sql.users", Kind::Text, None, Some(""), Dynamic,
        "The users who may run SQL, in addition to `super.users`: `User:NAME`, separated by `;`. They still need \
         permissions on the topics.",
        "Empty: every user.";
    leat_pipeline_feedback_ratio: u64 = "leat.pipeline.feedback.ratio", long(1), None, Some("100"), Dynamic,
        "How many records the pipelines of a [cycle of topics](../guides/pipelines.md#cycles) may feed back for each record \
         that enters it. Beyond that, they are paused.",
        "Retries and most iterations end after far fewer rounds.";
    leat_sql_default_rules: Option<u32> = "leat.sql.default.rules", Kind::Int(1, 3), None, None, Start,
        "The [rules version](../compatibility/rules.md) of new statements in sessions without `SET 'rules'`: 2 runs scripts as \
         release 0.2.0 did. Use the same value on all brokers.",
        "Not set: the newest version.";
    leat_pipeline_base_bytes: u64 = "leat.pipeline.base.bytes", long(4096), Bytes, Some("16777216"), Dynamic,
        "Bytes of a partition's log after which a pipeline writes a state snapshot to the log. For a state \
         larger than this, the interval is the size of the state.",
        "After a restart, 16 MiB are read again in a fraction of a second.";
    leat_pipeline_cpu_share: f64 = "leat.pipeline.cpu.share", Kind::Double(0.01, 1.0), None, Some("0.25"), Dynamic,
        "The minimum share of one CPU for all pipelines that are far behind their sources, in total, while \
         other threads keep every CPU busy. Otherwise these pipelines use idle CPU time.",
        "A backfill does not slow down producers if CPUs are idle, and still finishes if none is.";
    leat_pipeline_held_bytes_max: i64 = "leat.pipeline.held.bytes.max", long(-1), Bytes, Some("-1"), Dynamic,
        "The most that a paused or stopped pipeline, or a savepoint, may [hold back](../guides/pipelines.md#retention-of-sources) \
         from retention or compaction in one partition; -1 is no limit, unless one that is not paused \
         [fills the disk](../guides/pipelines.md#memory-and-disk). Beyond it, the records are removed, \
         and the pipeline or savepoint can never continue.",
        "Only an operator can decide that disk space matters more than a pipeline's state.";
    leat_pipeline_standby: bool = "leat.pipeline.standby", Kind::Bool, None, Some("true"), Dynamic,
        "Whether followers also maintain the state of the pipelines that read their partition, so that a new \
         leader continues immediately. Each follower then needs as much CPU time and memory as the leader. \
         Without it, a new leader first reads the last state snapshot and the log after it.",
        "A failover takes equally long for large and small states, and replicas compare their states.";
    leat_pipeline_flush_ms: u64 = "leat.pipeline.flush.ms", long(1), Ms, Some("100"), Dynamic,
        "The maximum time that a pipeline with EMIT CHANGES waits before it emits a changed result.",
        "People do not notice the delay, and the log has few ticks.";
    leat_pipeline_flush_rows: u64 = "leat.pipeline.flush.rows", long(1), None, Some("10000"), Start,
        "Rows after which a pipeline with EMIT CHANGES emits changed results, even if `leat.pipeline.flush.ms` has not passed. A pipeline keeps the value that was set when it was created.",
        "Limits how much is held back if rows arrive fast, and still merges most changes of a key.";
    leat_pipeline_memory_bytes: u64 = "leat.pipeline.memory.bytes", long(65_536), Bytes, Some("268435456"), Dynamic,
        "The maximum memory for the state of all pipelines on this broker. Beyond it, parts that were not used \
         recently are spilled to disk until they are needed. Results do not depend on it.",
        "256 MiB hold a million groups, and all states of most pipelines.";
    leat_pipeline_state_bytes: u64 = "leat.pipeline.state.bytes", long(65_536), Bytes, Some("1073741824"), Dynamic,
        "If set, the maximum state size of all pipelines on this broker together, and of each query, in memory \
         and on disk. Beyond it, stages whose state grows stop, and resume once the limit is raised. The default \
         applies to each pipeline or query separately, and not to operator graphs, which only the disk limits.",
        "1 GiB holds some millions of groups. Only operator graphs write snapshots without holding them in memory.";
    leat_memory_bytes: u64 = "leat.memory.bytes", long(0), Bytes, Some("0"), Start,
        "The memory that the broker can use, or 0 for the limit of its cgroup. Below 2 GiB, it lowers the defaults of `leat.pipeline.memory.bytes`, `leat.remote.cache.bytes` and `log.cleaner.dedupe.buffer.size`, and its internal buffers, in proportion.",
        "In a container, exceeding the cgroup's limit kills the process.";
    leat_shards: u32 = "leat.shards", Kind::Int(0, 1024), None, Some("0"), Start,
        "Threads that own connections and partitions; 0 is one per core, or per whole CPU of the cgroup's quota.",
        "One thread per core never waits for another.";
    leat_connection_requests_max: u32 = "leat.connection.requests.max", Kind::Int(1, 100_000), None, Some("1000"), Start,
        "The maximum number of in-flight requests per connection. The next request is read when a response \
         has been sent.",
        "A limit that no common client reaches by itself.";
    leat_connection_bytes_max: u32 = "leat.connection.bytes.max", int(1024), Bytes, Some("8388608"), Start,
        "The maximum bytes of in-flight requests per connection. A single larger request is still read.",
        "Several full produce requests of any client, so that the pipe stays full while memory stays bounded.";
    leat_checkpoint_interval_bytes: u64 = "leat.checkpoint.interval.bytes", long(65_536), Bytes, Some("67108864"), Start,
        "Bytes of a partition's log after which its state is checkpointed. After a crash, the log after the last checkpoint is scanned.",
        "64 MiB is scanned in tens of milliseconds, and a checkpoint is a few hundred bytes.";
    leat_open_segments: usize = "leat.open.segments", Kind::Int(16, 1_000_000), None, Some("16384"), Start,
        "The maximum number of segments whose files and indexes are open at once. Beyond it, the least \
         recently used one is closed. An eighth of the limit on open files applies if that is lower, and never more than the default.",
        "The file limit decides; with three mappings each, this stays below the kernel's limit on mappings.";
    leat_postgres_listen: Vec<SocketAddr> = "leat.postgres.listen", Kind::List, None, Some(""), Start,
        "The address on which the broker serves SQL over PostgreSQL's protocol: ADDRESS:PORT. Port 0 picks a free \
         port. It has the users, certificates and ACLs of the listeners.",
        "Off, because PostgreSQL itself may use port 5432.";
    leat_postgres_max_connections: u32 = "leat.postgres.max.connections", int(1), None, Some("1000"), Start,
        "The maximum number of authenticated connections to leat.postgres.listen. Further ones get SQLSTATE 53300.",
        "Enough for dozens of connection pools; an idle connection holds no thread.";
    leat_http_listen: Vec<SocketAddr> = "leat.http.listen", Kind::List, None, Some("127.0.0.1:9644"), Start,
        "The address on which the broker serves metrics, health, SQL, the schema registry, the HTTP API and the \
         web console: ADDRESS:PORT. Port 0 picks a free port; empty turns HTTP off. With a certificate \
         (ssl.keystore.location), the same port serves HTTPS.",
        "Only this machine has access until you configure otherwise.";
    leat_http_allowed_hosts: Vec<String> = "leat.http.allowed.hosts", Kind::List, None, Some(""), Start,
        "The names by which clients may address the HTTP port, besides IP addresses, localhost, this machine's \
         names and the hosts of its listeners: NAME, `*.DOMAIN`, or `*` for any. If set, every request with \
         another `Host` is rejected. This protects against DNS rebinding.",
        "Not set: other names are rejected only if a browser may have sent the request.";
    leat_bootstrap_user: Option<String> = "leat.bootstrap.user", Kind::Password, None, None, Start,
        "The first user, as NAME:PASSWORD. A broker creates it at startup if the cluster has no users, but not \
         twice with the same password. Create further users with `leat` or `kafka-configs`.",
        "Not set: no client can authenticate until a user is created through a listener without authentication.";
    leat_security_downgrade: bool = "leat.security.downgrade", Kind::Bool, None, Some("false"), Start,
        "Lets a broker of a secured cluster start without authentication or without an authorizer. It is needed \
         for one start only.",
        "A forgotten flag must not open the data to everyone.";
    leat_http_metrics_open: bool = "leat.http.metrics.open", Kind::Bool, None, Some("false"), Start,
        "Serve `/metrics` without authentication. If no listener requires authentication, HTTP does not either.",
        "Metrics expose the names of topics and groups.";
    leat_schemas_bytes_max: u64 = "leat.schemas.bytes.max", Kind::Long(65_536, 268_435_456), Bytes, Some("67108864"), Start,
        "The maximum size of all schemas in the registry, including soft-deleted ones. One subject can use a quarter \
         of it. The value of the broker that receives a registration applies.",
        "Every broker keeps all schemas in memory, and in each checkpoint of the metadata.";
    leat_metrics_partitions: bool = "leat.metrics.partitions", Kind::Bool, None, Some("true"), Start,
        "Include the size and the offsets of each partition in the metrics.",
        "Dashboards for Kafka show them. With 100,000 partitions they take 20 MB of each scrape.";
    leat_stop_timeout_ms: u64 = "leat.stop.timeout.ms", long(0), Ms, Some("3000"), Start,
        "The maximum time that a clean shutdown waits for in-flight requests. It first hands over its leaderships, for as long as other brokers keep taking them.",
        "Docker gives a container 10 seconds to stop, which the handover and the last syncs need too.";
}

impl Config {
    /// The configuration of a topic without overrides.
    pub fn topic_defaults(&self) -> &TopicConfig {
        &self.topic_defaults
    }

    /// Whether a key has a value from any source other than its built-in default.
    pub fn is_set(&self, name: &str) -> bool {
        KEYS.iter().find(|key| key.name == name).is_some_and(|key| self.settings.get(key).1 != Source::Default)
    }
}

/// Parses a key's value into the type of its field.
fn field<T: Field>(name: &str, definition: Option<&Key>, settings: &Settings) -> Result<T, Error> {
    let (value, source) = definition.map_or((None, super::Source::Default), |key| settings.get(key));
    T::from_text(value).map_err(|problem| Error::Value {
        origin: source.origin().into(),
        key: name.to_owned(),
        value: value.unwrap_or("null").to_owned(),
        problem: problem.to_string(),
    })
}

/// Every broker key: those with an effect, then Kafka's others.
pub fn keys() -> impl Iterator<Item = &'static Key> {
    KEYS.iter().chain(SECURITY).chain(IGNORED_KAFKA_KEYS).chain(UNSUPPORTED)
}

/// Looks up a broker key by name.
pub fn key(name: &str) -> Option<&'static Key> {
    keys().find(|key| key.name == name)
}
