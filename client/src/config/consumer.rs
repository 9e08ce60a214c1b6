//! The consumer's properties.

use std::sync::Arc;
use std::time::Duration;

use super::Assignor;
use super::common::{CommonConfig, common_setters};
use super::plugin::Plugin;
use super::table::{any, table};
use super::value::Value;
use crate::Error;
use crate::consumer::PartitionAssignor;

/// Where to start if a partition has no position, or its position is out of range.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OffsetReset {
    /// The first record of the log.
    Earliest,
    /// After the last record of the log.
    Latest,
    /// The first record whose timestamp is within this duration of the current time.
    ByDuration(Duration),
    /// Do not reset: `poll` returns [`Error::NoOffset`](crate::Error::NoOffset).
    None,
}

impl Value for OffsetReset {
    const EXPECTS: &'static str = "earliest, latest, none or by_duration:P1D";

    fn parse(text: &str) -> Option<Self> {
        Some(match text {
            "earliest" => OffsetReset::Earliest,
            "latest" => OffsetReset::Latest,
            "none" => OffsetReset::None,
            _ => OffsetReset::ByDuration(iso_duration(text.strip_prefix("by_duration:")?)?),
        })
    }

    fn show(&self) -> String {
        match self {
            OffsetReset::Earliest => "earliest".to_owned(),
            OffsetReset::Latest => "latest".to_owned(),
            OffsetReset::None => "none".to_owned(),
            OffsetReset::ByDuration(age) => format!("by_duration:PT{}S", age.as_secs_f64()),
        }
    }
}

/// Parses an ISO 8601 duration like `java.time.Duration`: days, hours, minutes and seconds.
fn iso_duration(text: &str) -> Option<Duration> {
    let mut rest = text.strip_prefix('P')?;
    let (mut seconds, mut is_time_part, mut component_count) = (0.0, false, 0);
    while !rest.is_empty() {
        if let Some(after) = rest.strip_prefix('T') {
            (rest, is_time_part) = (after, true);
            continue;
        }
        let end = rest.find(|c: char| !c.is_ascii_digit() && c != '.')?;
        let number: f64 = rest[..end].parse().ok()?;
        seconds += number
            * match (is_time_part, rest.as_bytes()[end]) {
                (false, b'D') => 86_400.0,
                (true, b'H') => 3_600.0,
                (true, b'M') => 60.0,
                (true, b'S') => 1.0,
                _ => return None,
            };
        component_count += 1;
        rest = &rest[end + 1..];
    }
    (component_count > 0).then(|| Duration::try_from_secs_f64(seconds).ok()).flatten()
}

/// Which transactional records are returned.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IsolationLevel {
    /// All records, including those of aborted and open transactions.
    ReadUncommitted,
    /// Only committed records, up to the first transaction that is still open.
    ReadCommitted,
}

impl IsolationLevel {
    pub(crate) fn wire(self) -> i8 {
        match self {
            IsolationLevel::ReadUncommitted => 0,
            IsolationLevel::ReadCommitted => 1,
        }
    }
}

impl Value for IsolationLevel {
    const EXPECTS: &'static str = "read_uncommitted or read_committed";

    fn parse(text: &str) -> Option<Self> {
        Some(match text {
            "read_uncommitted" => IsolationLevel::ReadUncommitted,
            "read_committed" => IsolationLevel::ReadCommitted,
            _ => return None,
        })
    }

    fn show(&self) -> String {
        match self {
            IsolationLevel::ReadUncommitted => "read_uncommitted",
            IsolationLevel::ReadCommitted => "read_committed",
        }
        .to_owned()
    }
}

/// The rebalance protocol of a consumer group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GroupProtocol {
    /// One member computes the assignment. Members either all stop for the rebalance (eager) or
    /// give up partitions incrementally (cooperative).
    Classic,
    /// The coordinator computes the assignment (KIP-848). Members keep consuming the partitions
    /// that they retain. Requires Leat or Apache Kafka 4.
    Consumer,
}

impl Value for GroupProtocol {
    const EXPECTS: &'static str = "classic or consumer";

    fn parse(text: &str) -> Option<Self> {
        // Case-insensitive, as in Java.
        match text.to_ascii_lowercase().as_str() {
            "classic" => Some(GroupProtocol::Classic),
            "consumer" => Some(GroupProtocol::Consumer),
            _ => None,
        }
    }

    fn show(&self) -> String {
        match self {
            GroupProtocol::Classic => "classic",
            GroupProtocol::Consumer => "consumer",
        }
        .to_owned()
    }
}

table! {
    /// Builds a [`Consumer`](crate::Consumer).
    pub struct ConsumerConfig with common: CommonConfig, assignors: Vec<Plugin<dyn PartitionAssignor>>,
        fails_on_recreated_topic: bool;

    /// The consumer group. Its members share the partitions of their topics, and offsets are
    /// committed under its name.
    "group.id", group_id: String = String::new(), any, "";
    /// The instance id of a static member. A static member keeps its partitions if it restarts
    /// within `session.timeout.ms`, and does not leave the group when it is closed.
    "group.instance.id", group_instance_id: String = String::new(), any, "";
    /// The rebalance protocol. With `consumer`, the broker controls the assignor, the heartbeat
    /// interval and the session timeout.
    "group.protocol", group_protocol: GroupProtocol = GroupProtocol::Classic, any, "";
    /// The server-side assignor, `uniform` or `range`, if `group.protocol` is `consumer`. If empty,
    /// the broker chooses.
    "group.remote.assignor", group_remote_assignor: String = String::new(), any, "";
    /// The assignors that this member supports, the preferred one first.
    "partition.assignment.strategy", partition_assignment_strategy: Vec<Assignor> = vec![Assignor::Range, Assignor::CooperativeSticky], |v| !v.is_empty(), "a list of range, roundrobin, sticky and cooperative-sticky";
    /// The group removes a member that sends no heartbeat for this long. With `group.protocol=consumer`,
    /// the broker sets that timeout, and this should equal it: it is how long the member returns
    /// records without a response to its heartbeats.
    "session.timeout.ms", session_timeout: Duration = Duration::from_millis(45_000), |v| !v.is_zero() && v.as_millis() <= i32::MAX as u128, "a number of milliseconds of at least 1";
    /// How often the member sends a heartbeat.
    "heartbeat.interval.ms", heartbeat_interval: Duration = Duration::from_millis(3_000), |v| !v.is_zero(), "a number of milliseconds of at least 1";
    /// If the application does not poll for this long, the consumer leaves the group until the next
    /// poll.
    "max.poll.interval.ms", max_poll_interval: Duration = Duration::from_millis(300_000), |v| !v.is_zero() && v.as_millis() <= i32::MAX as u128, "a number of milliseconds of at least 1";
    /// Whether polls commit positions automatically. Only with a `group.id`.
    "enable.auto.commit", enable_auto_commit: bool = true, any, "";
    /// Whether a record counts as processed once `poll` has returned it. If not, only offsets
    /// stored with [`store_records`](crate::Consumer::store_records) are committed. This is a
    /// librdkafka property.
    "enable.auto.offset.store", enable_auto_offset_store: bool = true, any, "";
    /// The time between two automatic commits.
    "auto.commit.interval.ms", auto_commit_interval: Duration = Duration::from_millis(5_000), any, "";
    /// The broker delays a fetch response until it has this many bytes.
    "fetch.min.bytes", fetch_min_bytes: i32 = 1, |v| *v >= 0, "a number of bytes of at least 0";
    /// The maximum time that the broker delays a fetch response.
    "fetch.max.wait.ms", fetch_max_wait: Duration = Duration::from_millis(500), |v| v.as_millis() <= i32::MAX as u128, "";
    /// The maximum bytes per fetch response. If the first batch is larger, it is still returned
    /// whole.
    "fetch.max.bytes", fetch_max_bytes: i32 = 50 << 20, |v| *v > 0, "a number of bytes of at least 1";
    /// The maximum bytes per partition in a fetch response. If the first batch is larger, it is
    /// still returned whole.
    "max.partition.fetch.bytes", max_partition_fetch_bytes: i32 = 1 << 20, |v| *v > 0, "a number of bytes of at least 1";
    /// The maximum number of records that one `poll` returns.
    "max.poll.records", max_poll_records: usize = 500, |v| *v > 0, "a whole number of at least 1";
    /// Where to start if a partition has no position, or its position is out of range.
    "auto.offset.reset", auto_offset_reset: OffsetReset = OffsetReset::Latest, any, "";
    /// Whether each batch's CRC-32C is checked.
    "check.crcs", check_crcs: bool = true, any, "";
    /// Which transactional records are returned.
    "isolation.level", isolation_level: IsolationLevel = IsolationLevel::ReadUncommitted, any, "";
    /// The rack of this client. Brokers may then direct fetches to a closer replica, and the group
    /// prefers to assign it partitions that have a replica in this rack.
    "client.rack", client_rack: String = String::new(), any, "";
    /// Whether a request for an unknown topic may create it, if the broker allows that.
    "allow.auto.create.topics", allow_auto_create_topics: bool = true, any, "";
    /// No fetch is sent while this many KiB are buffered. This is a librdkafka property; Java has
    /// no such limit. The default of 16 MiB is a quarter of librdkafka's: with more, a fetch buffer
    /// is evicted from the CPU cache before the next fetch reuses it. Beyond the limit, each split
    /// partition is still fetched until it has an equal share of it.
    "queued.max.messages.kbytes", queued_max_kbytes: u32 = 16_384, |v| *v > 0, "a number of KiB of at least 1";
}

common_setters!(ConsumerConfig);

impl ConsumerConfig {
    /// The consumer group. Kafka's `group.id`.
    #[must_use]
    pub fn group(self, id: impl Into<String>) -> Self {
        self.group_id(id.into())
    }

    /// The instance id of a static member. Kafka's `group.instance.id`.
    #[must_use]
    pub fn instance(self, name: impl Into<String>) -> Self {
        self.group_instance_id(name.into())
    }

    /// The rack of this client. Kafka's `client.rack`.
    #[must_use]
    pub fn rack(self, name: impl Into<String>) -> Self {
        self.client_rack(name.into())
    }

    /// Adds a custom assignor or a built-in [`Assignor`], overriding
    /// `partition.assignment.strategy`. Call it repeatedly to list several, the preferred one
    /// first: while a group migrates from one assignor to another, all members must list both.
    #[must_use]
    pub fn assignor(mut self, assignor: impl PartitionAssignor) -> Self {
        self.assignors.push(Plugin(Arc::new(assignor)));
        self
    }

    /// The assignors that this member supports.
    pub(crate) fn assignors(&self) -> Vec<Plugin<dyn PartitionAssignor>> {
        if !self.assignors.is_empty() {
            return self.assignors.clone();
        }
        let to_plugin = |assignor: &Assignor| Plugin(Arc::new(*assignor) as Arc<dyn PartitionAssignor>);
        self.partition_assignment_strategy.iter().map(to_plugin).collect()
    }

    pub(crate) fn check(&self) -> Result<(), Error> {
        self.check_rows()?;
        let mut names: Vec<&str> = self.assignors.iter().map(|assignor| assignor.name()).collect();
        names.sort_unstable();
        if names.first() == Some(&"") || names.windows(2).any(|pair| pair[0] == pair[1]) {
            return Err(Error::Config(format!("assignor names must be unique and non-empty: {names:?}")));
        }
        if self.heartbeat_interval >= self.session_timeout && !self.group_id.is_empty() {
            let value = self.heartbeat_interval.show();
            return Err(Error::invalid_value("heartbeat.interval.ms", &value, "below session.timeout.ms"));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn iso_durations_parse_as_in_java() {
        assert_eq!(iso_duration("PT1H30M"), Some(Duration::from_secs(5400)));
        assert_eq!(iso_duration("P2D"), Some(Duration::from_secs(172_800)));
        assert_eq!(iso_duration("PT0.5S"), Some(Duration::from_millis(500)));
        assert_eq!(iso_duration("P1M"), None);
        assert_eq!(iso_duration("P"), None);
        assert_eq!(iso_duration("1D"), None);
    }
}
