//! Dumps what clients can read from a cluster, one line per item, so that two releases can be
//! compared line by line.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use leat_client::sql::{Event, Sql};
use leat_client::{
    Admin, ConfigEntry, ConfigResource, ConfigSource, Consumer, ConsumerRecord, IsolationLevel, OffsetSpec, Start,
    TopicPartition,
};
use leat_protocol::messages::{DescribeTransactionsRequest, ListTransactionsRequest};
use leat_tests::port::free_port;
use serde_json::Value as Json;

use crate::harness::Connection;

/// Longer keys and values are shown by their length and checksum.
const SHOWN_BYTES_MAX: usize = 80;

/// The addresses of a cluster.
#[derive(Debug)]
pub(super) struct Endpoints {
    pub(super) bootstrap: String,
    pub(super) http: String,
}

impl Endpoints {
    /// Free addresses for a standalone broker.
    pub(super) fn allocate() -> Endpoints {
        let [bootstrap, http] = [(); 2].map(|()| format!("127.0.0.1:{}", free_port()));
        Endpoints { bootstrap, http }
    }

    /// Runs statements in a new session.
    pub(super) async fn execute(&self, statements: &str) {
        Sql::new(self.http.as_str()).execute(statements).await.unwrap_or_else(|error| panic!("{error}"));
    }
}

/// Dumps the whole cluster: topics and their configurations, records, producers, groups,
/// transactions and pipelines.
pub(super) async fn read(endpoints: &Endpoints) -> Vec<String> {
    let admin = Admin::builder().bootstrap(&endpoints.bootstrap).build().await.expect("an admin");
    let mut lines = configs(&admin).await;
    let topics = topics(&admin, &mut lines).await;
    records(endpoints, &admin, &topics, &mut lines).await;
    groups(&admin, &mut lines).await;
    transactions(&admin, &mut lines).await;
    admin.close().await;
    pipelines(endpoints, &mut lines).await;
    lines
}

/// The output of all pipelines. For `EMIT CHANGES` and materialized views only the latest record of
/// each key is included, since the number of emitted changes depends on timing.
pub(super) async fn results(endpoints: &Endpoints) -> Vec<String> {
    let mut lines = Vec::new();
    let pipelines = rows(endpoints, "SHOW PIPELINES;").await;
    for row in pipelines.iter().filter(|row| !text(&row[0]).contains('$')) {
        let (topic, statement) = (text(&row[3]), text(&row[4]));
        let admin = Admin::builder().bootstrap(&endpoints.bootstrap).build().await.expect("an admin");
        let partitions = partitions(&admin, &[topic]).await;
        admin.close().await;
        let written = consume(endpoints, &partitions, IsolationLevel::ReadUncommitted).await;
        let mut shown: Vec<String> = if statement.contains("EMIT CHANGES") || statement.contains("MATERIALIZED VIEW") {
            let newest: BTreeMap<String, &ConsumerRecord> =
                written.iter().map(|record| (bytes(record.key.as_deref()), record)).collect();
            newest.iter().map(|(key, record)| format!("{topic} {key} {}", bytes(record.value.as_deref()))).collect()
        } else {
            written.iter().map(|record| format!("{topic} {}", record_line(record))).collect()
        };
        shown.sort();
        lines.extend(shown);
    }
    lines
}

/// Runs `statements` and returns their rows.
pub(super) async fn rows(endpoints: &Endpoints, statements: &str) -> Vec<Vec<Json>> {
    let mut sql = Sql::new(endpoints.http.as_str());
    let mut events = sql.run(statements).await.expect("a response");
    let mut rows = Vec::new();
    while let Some(event) = events.next().await.expect("statements that succeed") {
        if let Event::Row(row) = event {
            rows.push(row);
        }
    }
    rows
}

async fn configs(admin: &Admin) -> Vec<String> {
    let described = admin.describe_cluster().await.expect("a cluster");
    let mut resources: Vec<_> = described.brokers.iter().map(|broker| ConfigResource::broker(broker.id)).collect();
    resources.sort_by_key(|resource| resource.name.clone());
    let mut lines = vec![format!("cluster {}", described.cluster_id.unwrap_or_default())];
    for resource in resources {
        let sources = [ConfigSource::DynamicBroker, ConfigSource::DynamicDefaultBroker];
        lines.push(format!("broker {}{}", resource.name, explicit_configs(admin, &resource, &sources).await));
    }
    lines
}

/// The explicitly set configuration of a resource.
pub(super) async fn explicit_configs(admin: &Admin, resource: &ConfigResource, sources: &[ConfigSource]) -> String {
    let described = admin.describe_configs(std::slice::from_ref(resource)).await.expect("configurations").remove(0);
    let is_set = |entry: &ConfigEntry| sources.contains(&entry.source);
    let set = described.expect("configurations").into_iter().filter(is_set);
    let set: BTreeSet<String> =
        set.map(|entry| format!(" {}={}", entry.name, entry.value.unwrap_or_default())).collect();
    set.into_iter().collect()
}

/// Dumps all topics and returns the partitions that users read.
async fn topics(admin: &Admin, lines: &mut Vec<String>) -> Vec<TopicPartition> {
    let mut topics = admin.list_topics().await.expect("topics");
    topics.sort_by(|a, b| a.name.cmp(&b.name));
    for topic in &topics {
        let count = partitions(admin, &[&topic.name]).await.len();
        let configs = explicit_configs(admin, &ConfigResource::topic(topic.name.clone()), &[ConfigSource::Topic]).await;
        lines.push(format!("topic {} {} partitions={count}{configs}", topic.name, topic.id));
    }
    // Intermediate pipeline topics are retained only as long as the stages need them.
    let is_intermediate =
        |name: &str| name.ends_with("-joined") || ["-partials", "-savepoint-"].iter().any(|part| name.contains(part));
    let names: Vec<&str> = topics
        .iter()
        .filter(|topic| !topic.internal && !is_intermediate(&topic.name))
        .map(|topic| &*topic.name)
        .collect();
    partitions(admin, &names).await
}

async fn partitions(admin: &Admin, topics: &[&str]) -> Vec<TopicPartition> {
    let described = admin.describe_topics(topics).await.expect("topics").into_iter();
    let described = described.map(|topic| topic.expect("a topic"));
    let all = described.flat_map(|topic| (0..topic.partitions.len()).map(move |number| (topic.name.clone(), number)));
    all.map(|(name, number)| TopicPartition::new(name, i32::try_from(number).expect("a few"))).collect()
}

async fn records(endpoints: &Endpoints, admin: &Admin, topics: &[TopicPartition], lines: &mut Vec<String>) {
    let all = consume(endpoints, topics, IsolationLevel::ReadUncommitted).await;
    let committed = consume(endpoints, topics, IsolationLevel::ReadCommitted).await;
    let position = |record: &ConsumerRecord| (record.topic.clone(), record.partition, record.offset);
    let committed: BTreeSet<_> = committed.iter().map(position).collect();
    // Query concurrently, because the admin client looks up unknown topics one at a time.
    let producers = topics.iter().map(|partition| admin.describe_producers(std::slice::from_ref(partition)));
    let producers = join_all(producers).await.into_iter().flatten();
    for (partition, producers) in topics.iter().zip(producers) {
        let partition_records: Vec<_> =
            all.iter().filter(|r| r.topic == partition.topic && r.partition == partition.partition).collect();
        // Look up the timestamp of every few records; the timestamps are out of order.
        let times = partition_records.iter().step_by(7).map(|record| OffsetSpec::Timestamp(record.timestamp));
        let specs: Vec<_> = [OffsetSpec::Earliest, OffsetSpec::Latest].into_iter().chain(times).collect();
        let queries: Vec<_> = specs.iter().map(|&spec| (partition.clone(), spec)).collect();
        let listed = admin.list_offsets(&queries, IsolationLevel::ReadUncommitted).await.expect("offsets");
        let offsets: Vec<String> =
            listed.iter().map(|listed| listed.offset.map_or_else(|| "none".to_owned(), |at| at.to_string())).collect();
        lines.push(format!("{partition} from {} to {}, by time {}", offsets[0], offsets[1], offsets[2..].join(" ")));
        for record in partition_records {
            let state = if committed.contains(&position(record)) { "" } else { " not committed" };
            lines.push(format!(
                "{partition} {} epoch {} {}{state}",
                record.offset,
                record.leader_epoch,
                record_line(record)
            ));
        }
        for producer in producers.expect("producers") {
            lines.push(format!(
                "{partition} producer {}/{} sequence {}{}",
                producer.producer_id,
                producer.producer_epoch,
                producer.last_sequence,
                producer.transaction_start.map_or_else(String::new, |at| format!(" in a transaction since {at}"))
            ));
        }
    }
}

/// Every record that exists at the time of the call, in log order.
pub(super) async fn consume(
    endpoints: &Endpoints,
    partitions: &[TopicPartition],
    isolation: IsolationLevel,
) -> Vec<ConsumerRecord> {
    let consumer = Consumer::builder().bootstrap(&endpoints.bootstrap).isolation_level(isolation);
    // The end of a partition may be a marker, which no fetch returns.
    let consumer = consumer.set("fetch.max.wait.ms", "10").expect("a property");
    let consumer = consumer.build().await.expect("a consumer");
    consumer.assign(partitions).await.expect("partitions");
    consumer.seek_all(Start::Earliest).await.expect("a start");
    let ends = consumer.end_offsets(partitions).await.expect("ends");
    let mut records = Vec::new();
    for (partition, end) in ends {
        while consumer.position(&partition).await.expect("a position") < end {
            records.extend(consumer.poll(std::time::Duration::from_millis(20)).await.expect("records"));
        }
    }
    consumer.close().await;
    records.sort_by(|a, b| (&a.topic, a.partition, a.offset).cmp(&(&b.topic, b.partition, b.offset)));
    records
}

fn record_line(record: &ConsumerRecord) -> String {
    let headers = record.headers.iter().map(|header| format!(" {}={}", header.key, bytes(header.value.as_deref())));
    let (key, value) = (bytes(record.key.as_deref()), bytes(record.value.as_deref()));
    format!("time {} {key} {value}{}", record.timestamp, headers.collect::<String>())
}

/// Formats short strings as JSON, and long or binary values as their length and CRC-32C.
fn bytes(bytes: Option<&[u8]>) -> String {
    match bytes.map(|bytes| (bytes, std::str::from_utf8(bytes))) {
        None => "null".to_owned(),
        Some((bytes, Ok(text))) if bytes.len() <= SHOWN_BYTES_MAX => Json::from(text).to_string(),
        Some((bytes, _)) => format!("{} bytes {:08x}", bytes.len(), crc32c::crc32c(bytes)),
    }
}

async fn groups(admin: &Admin, lines: &mut Vec<String>) {
    for group in admin.list_groups().await.expect("groups") {
        let described = admin.describe_groups(&[&group.group]).await.remove(0).expect("a group");
        lines.push(format!("group {} {} {:?}", group.group, described.state, described.assignor));
        for member in described.members {
            let assignment: Vec<_> = member.assignment.iter().map(ToString::to_string).collect();
            let (instance, host) = (member.instance.unwrap_or_default(), member.host);
            lines.push(format!("group {} member {instance} at {host} has {}", group.group, assignment.join(" ")));
        }
        if &*group.protocol_type == "share" {
            for (partition, offset) in admin.list_share_group_offsets(&group.group).await.expect("offsets") {
                lines.push(format!("group {} {partition} at {} lag {:?}", group.group, offset.start, offset.lag));
            }
            continue;
        }
        for (partition, committed) in admin.list_group_offsets(&group.group).await.expect("offsets") {
            let (offset, epoch) = (committed.offset, committed.leader_epoch.unwrap_or(-1));
            lines.push(format!("group {} {partition} at {offset} epoch {epoch} {:?}", group.group, committed.metadata));
        }
    }
}

async fn transactions(admin: &Admin, lines: &mut Vec<String>) {
    let mut states = BTreeMap::new();
    for broker in admin.describe_cluster().await.expect("a cluster").brokers {
        let mut connection = Connection::open(format!("{}:{}", broker.host, broker.port).parse().expect("an address"));
        let listed = connection.call(0, &ListTransactionsRequest::default()).transaction_states;
        let transactional_ids = listed.into_iter().map(|state| state.transactional_id).collect();
        let described = connection.call(0, &DescribeTransactionsRequest { transactional_ids });
        states.extend(described.transaction_states.into_iter().map(|state| (state.transactional_id.clone(), state)));
    }
    lines.extend(states.into_values().map(|state| {
        let (id, transaction_state, producer) = (state.transactional_id, state.transaction_state, state.producer_id);
        format!("transaction {id} {transaction_state} producer {producer}/{}", state.producer_epoch)
    }));
}

/// The number of columns of `name$counts` in the first release. Later releases append more columns.
const COUNTS_COLUMNS_IN_FIRST_RELEASE: usize = 11;

async fn pipelines(endpoints: &Endpoints, lines: &mut Vec<String>) {
    for object_kind in ["streams", "tables", "savepoints"] {
        let rows = rows(endpoints, &format!("SHOW {object_kind};")).await;
        lines.extend(rows.iter().map(|row| format!("{object_kind} {} {}", text(&row[0]), text(&row[1]))));
    }
    for pipeline in rows(endpoints, "SHOW PIPELINES;").await {
        let (name, state) = (text(&pipeline[0]), text(&pipeline[1]));
        lines.push(format!("pipeline {name} {state}: {}", pipeline[4]));
        if state == "runs" {
            let counts = rows(endpoints, &format!("SELECT * FROM {name}$counts;")).await;
            lines.extend(
                counts
                    .iter()
                    .map(|row| format!("pipeline {name} {}", Json::from(&row[..COUNTS_COLUMNS_IN_FIRST_RELEASE]))),
            );
        }
    }
}

fn text(value: &Json) -> &str {
    value.as_str().expect("text")
}
