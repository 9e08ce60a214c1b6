//! Data that a broker stores only from feature levels 2 and 3 on: users, tokens, ACLs, quotas,
//! group configurations, the newer group types, and SQL with rules version 2.

use std::path::Path;
use std::time::Duration;

use leat_client::sql::Sql;
use leat_client::{
    Acknowledgement, Acl, AclFilter, AclOperation, AclResource, Admin, ConfigOperation, ConfigResource, ConfigSource,
    Consumer, Error, Login, NewDelegationToken, NewPartitions, NewTopic, Producer, ProducerRecord, QuotaChange,
    QuotaEntity, QuotaFilter, QuotaKind, ScramChange, ScramMechanism, SecurityProtocol, ShareConsumer, TopicPartition,
};
use leat_protocol::ErrorCode;
use leat_protocol::messages::{
    ShareGroupHeartbeatRequest, StreamsGroupDescribeRequest, StreamsGroupHeartbeatRequest, StreamsSubtopology,
    StreamsTopology,
};
use leat_tests::wait::{wait_until, wait_until_async};

use super::contents::{self, Endpoints};
use crate::harness::{Member, Process, Target};

/// The timeouts are long enough that neither members nor tokens expire, whenever a test opens the
/// directory.
const SETTINGS: [&str; 11] = [
    "offsets.topic.num.partitions=2",
    "leat.pipeline.base.bytes=4096",
    "log.retention.ms=-1",
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users=User:ANONYMOUS;User:admin",
    "delegation.token.secret.key=only for this test",
    "delegation.token.max.lifetime.ms=3153600000000",
    "delegation.token.expiry.time.ms=3153600000000",
    "group.consumer.session.timeout.ms=1800000",
    "group.share.session.timeout.ms=1800000",
    "group.streams.session.timeout.ms=1800000",
];

/// `AccessControlChanged`, as `formats.txt` names it.
const ACCESS_CONTROL_RECORD: &str = "__cluster_metadata 84 ";

const JOBS: &str = "jobs";
const SHARE_GROUP: &str = "workers";
const STREAMS_GROUP: &str = "counting";

const PIPELINES: &str = "
CREATE TYPE address AS STRUCT<city STRING, zip INT>;
CREATE STREAM orders (shop STRING KEY, amount DECIMAL(8, 2), place address, at BIGINT)
  WITH (kafka_topic='orders', value_format='JSON', partitions=2, timestamp='at', idle='never', future='never');
CREATE TABLE turnover AS SELECT shop, SUM(amount) AS total, LATEST_BY_OFFSET(place->city) AS city FROM orders
  GROUP BY shop EMIT CHANGES;
CREATE TABLE cities AS SELECT city, COUNT(*) AS shops FROM turnover GROUP BY city EMIT CHANGES;
CREATE TABLE recent AS SELECT shop, SUM(amount) AS total FROM orders
  WINDOW TUMBLING (SIZE 1 MINUTE, RETENTION 2 MINUTES, GRACE PERIOD 0 SECONDS) GROUP BY shop EMIT CHANGES;
CREATE STREAM large (shop STRING KEY, amount DECIMAL(8, 2)) WITH (kafka_topic='large', value_format='JSON', partitions=2);
INSERT INTO large SELECT shop, amount FROM orders WHERE amount > 10;
CREATE STREAM ended AS SELECT shop, amount FROM orders;";

/// Rows for the stored pipelines. The last windows stay open.
pub(super) fn follow_up_sql() -> String {
    orders(20..30)
}

fn orders(rows: std::ops::Range<i64>) -> String {
    let row = |row: i64| {
        let (shop, city, at) = (row % 3, row % 4, 1_357_034_400_000 + row * 20_000);
        format!("('shop {shop}', {row}.25, STRUCT(city := 'city {city}', zip := {row}), {at})")
    };
    format!("INSERT INTO orders (shop, amount, place, at) VALUES {};", rows.map(row).collect::<Vec<_>>().join(", "))
}

/// A broker with a SASL listener. It runs separately from the other steps, which do not
/// authenticate.
fn start_with_sasl(data: &Path, extra_settings: &[&str]) -> Process {
    let sasl_settings = ["listeners=SASL_PLAINTEXT://127.0.0.1:0", "connection.failed.authentication.delay.ms=0"];
    Process::start(data, "127.0.0.1:0", &[&SETTINGS[..], &sasl_settings, extra_settings].concat())
}

/// Starts the broker without authentication. From feature level 5, the cluster remembers that it
/// had authentication, and must be opened on purpose.
pub(super) fn start(data: &Path, endpoints: &Endpoints) -> Process {
    let is_secured = super::formats::used_formats(data).iter().any(|it| it.starts_with(ACCESS_CONTROL_RECORD));
    let settings = SETTINGS.into_iter().chain(is_secured.then_some("leat.security.downgrade=true"));
    super::start(data, endpoints, &Vec::from_iter(settings))
}

async fn authenticate(broker: &Process, login: Login) -> Result<Admin, Error> {
    let config = Admin::builder().security_protocol(SecurityProtocol::SaslPlaintext).login(login);
    config.bootstrap(broker.target.bootstrap()).build().await
}

fn expect_all<T>(results: Result<Vec<Result<T, Error>>, Error>) {
    for result in results.expect("a response") {
        result.expect("a change");
    }
}

/// Creates users and tokens, and removes one of each.
pub(super) async fn fill_credentials(data: &Path) {
    let broker = start_with_sasl(data, &["leat.bootstrap.user=admin:admin"]);
    let admin = authenticate(&broker, Login::scram_sha_256("admin", "admin")).await.expect("an admin");
    for change in [
        ScramChange::set("ann", ScramMechanism::Sha512, "ann").iterations(5000),
        ScramChange::set("bob", ScramMechanism::Sha256, "bob"),
        ScramChange::delete("bob", ScramMechanism::Sha256),
    ] {
        expect_all(admin.alter_scram_credentials(&[change]).await);
    }
    let new = NewDelegationToken { owner: Some("ann".into()), renewers: vec!["admin".into()], lifetime: None };
    admin.create_delegation_token(&new).await.expect("a token");
    let expired = admin.create_delegation_token(&new).await.expect("a token");
    admin.expire_delegation_token(&expired).await.expect("an expiry");
    admin.close().await;
    assert!(broker.terminate().0.success());
}

/// The stored password and token authenticate their user, whom the stored ACLs restrict.
pub(super) async fn check_credentials(data: &Path) {
    let broker = start_with_sasl(data, &[]);
    let admin = authenticate(&broker, Login::scram_sha_256("admin", "admin")).await.expect("an admin");
    let tokens = admin.describe_delegation_tokens(&[]).await.expect("tokens");
    assert_eq!(tokens.len(), 1, "{tokens:?}");
    for login in [Login::scram_sha_512("ann", "ann"), tokens[0].login()] {
        let ann = authenticate(&broker, login).await.expect("ann");
        let visible: Vec<_> = ann.list_topics().await.expect("topics").into_iter().map(|topic| topic.name).collect();
        assert_eq!(visible, [JOBS.into()] as [leat_client::Str; 1]);
        ann.close().await;
    }
    let removed = authenticate(&broker, Login::scram_sha_256("bob", "bob")).await;
    assert!(matches!(removed, Err(Error::Authentication { .. })), "{removed:?}");
    admin.close().await;
    assert!(broker.terminate().0.success());
}

/// Writes everything except credentials.
pub(super) async fn fill(endpoints: &Endpoints) {
    let admin = Admin::builder().bootstrap(&endpoints.bootstrap).build().await.expect("an admin");
    let all_brokers = ConfigResource { name: "".into(), ..ConfigResource::broker(0) };
    set(&admin, all_brokers, &[("num.network.threads", "4")]).await;
    acls_and_quotas(&admin).await;
    admin.create_topic(NewTopic::new(JOBS).partitions(1)).await.expect("a topic");
    produce(endpoints, 0, 6).await;
    share_group(endpoints, &admin).await;
    let consumer = static_member(endpoints).await;
    assert_eq!(consumer.recv().await.expect("a record").offset, 0);
    consumer.commit().await.expect("offsets");
    // A static member stays in its group.
    consumer.close().await;
    join_idle_members(&Target::at(endpoints.bootstrap.parse().expect("an address")));
    admin.close().await;

    let mut sql = Sql::new(endpoints.http.as_str());
    for text in [PIPELINES, &orders(0..10), "SAVEPOINT turnover 'first'; TERMINATE ended;", &orders(10..20)] {
        sql.execute(text).await.unwrap_or_else(|error| panic!("{error}: {text}"));
    }
}

async fn set(admin: &Admin, resource: ConfigResource, configs: &[(&str, &str)]) {
    let changes: Vec<_> =
        configs.iter().map(|&(key, value)| (key.into(), ConfigOperation::Set(value.into()))).collect();
    admin.incremental_alter_configs(&resource, &changes, false).await.expect("a configuration");
}

async fn acls_and_quotas(admin: &Admin) {
    let removed = Acl::allow("User:ann", AclOperation::Read, AclResource::Topic, "orders");
    let acls = [
        Acl::allow("User:ann", AclOperation::Read, AclResource::Topic, "jo").prefixed(),
        Acl::allow("User:ann", AclOperation::Read, AclResource::Group, SHARE_GROUP),
        Acl::deny("User:*", AclOperation::Delete, AclResource::Topic, "*").host("192.0.2.7"),
        removed.clone(),
    ];
    expect_all(admin.create_acls(&acls).await);
    expect_all(admin.delete_acls(&[AclFilter::from(&removed)]).await);
    let report = QuotaEntity::user("ann").and(QuotaEntity::client_id("report"));
    for change in [
        QuotaChange::of(QuotaEntity::user("ann")).set("producer_byte_rate", 1e6).set("consumer_byte_rate", 2e6),
        QuotaChange::of(QuotaEntity::user("ann")).remove("consumer_byte_rate"),
        QuotaChange::of(report).set("request_percentage", 25.0),
        QuotaChange::of(QuotaEntity::default_of(QuotaKind::ClientId)).set("consumer_byte_rate", 1e9),
        QuotaChange::of(QuotaEntity::ip("192.0.2.7")).set("connection_creation_rate", 10.0),
    ] {
        expect_all(admin.alter_client_quotas(&[change], false).await);
    }
}

async fn produce(endpoints: &Endpoints, partition: i32, count: usize) {
    let producer = Producer::builder().bootstrap(&endpoints.bootstrap).build().await.expect("a producer");
    for number in 0..count {
        let record = ProducerRecord::to(JOBS).partition(partition).value(format!("job {number}"));
        producer.send(record).await.expect("a delivery").await.expect("an offset");
    }
    producer.close().await;
}

/// Joins the share group and acknowledges records until it has seen `count`. Returns their
/// partitions and offsets.
async fn consume_share_records(
    endpoints: &Endpoints,
    count: usize,
    outcome: impl Fn(i64) -> Acknowledgement,
) -> Vec<(i32, i64)> {
    let worker = ShareConsumer::builder().bootstrap(&endpoints.bootstrap).group_id(SHARE_GROUP.to_owned());
    let worker = worker.set("share.acknowledgement.mode", "explicit").expect("a property");
    let worker = worker.build().await.expect("a share consumer");
    worker.subscribe(&[JOBS]).expect("a subscription");
    let mut seen = Vec::new();
    wait_until_async("the records are delivered", async || {
        for record in worker.poll(Duration::from_millis(100)).await.expect("records") {
            worker.acknowledge(&record, outcome(record.offset)).expect("an acknowledgement");
            seen.push((record.partition, record.offset));
        }
        if seen.len() >= count { Ok(()) } else { Err(seen.clone()) }
    })
    .await;
    worker.commit().await.expect("acknowledgements");
    worker.close().await;
    seen.sort_unstable();
    seen
}

/// Populates the share group: offsets 0 and 3 are accepted, 1 goes to the dead-letter queue, and
/// the others are released.
async fn share_group(endpoints: &Endpoints, admin: &Admin) {
    let queue = NewTopic::new("dlq.jobs").config("errors.deadletterqueue.group.enable", "true");
    admin.create_topic(queue).await.expect("a topic");
    let configs = [("errors.deadletterqueue.topic.name", "dlq.jobs"), ("share.delivery.count.limit", "10")];
    set(admin, ConfigResource::group(SHARE_GROUP), &configs).await;
    expect_all(admin.alter_share_group_offsets(SHARE_GROUP, &[(TopicPartition::new(JOBS, 0), 0)]).await);
    let outcome = |offset| match offset {
        0 | 3 => Acknowledgement::Accept,
        1 => Acknowledgement::Reject,
        _ => Acknowledgement::Release,
    };
    consume_share_records(endpoints, 6, outcome).await;
}

/// The member of a KIP-848 group, which gets one record at a time.
async fn static_member(endpoints: &Endpoints) -> Consumer {
    let settings = [
        ("group.id", "readers"),
        ("group.protocol", "consumer"),
        ("group.instance.id", "one"),
        ("auto.offset.reset", "earliest"),
        ("enable.auto.commit", "false"),
        ("max.poll.records", "1"),
    ];
    let consumer = Consumer::builder().bootstrap(&endpoints.bootstrap);
    let consumer = settings.iter().fold(consumer, |builder, (key, value)| builder.set(key, value).expect("a property"));
    let consumer = consumer.build().await.expect("a consumer");
    consumer.subscribe(&[JOBS]).await.expect("a subscription");
    consumer
}

/// Joins one member to a share group and one to a streams group. Neither ever leaves.
fn join_idle_members(target: &Target) {
    let request = ShareGroupHeartbeatRequest {
        group_id: "idlers".into(),
        member_id: "idler".into(),
        subscribed_topic_names: Some(vec![JOBS.into()]),
        ..ShareGroupHeartbeatRequest::default()
    };
    let mut coordinator = Member::of(target, "idlers").connection;
    wait_until("the member has joined", || coordinator.call(1, &request).error_code == ErrorCode::NONE);

    let subtopology = StreamsSubtopology {
        subtopology_id: "0".into(),
        source_topics: vec![JOBS.into()],
        ..StreamsSubtopology::default()
    };
    let request = StreamsGroupHeartbeatRequest {
        group_id: STREAMS_GROUP.into(),
        member_id: "counter".into(),
        rebalance_timeout_ms: 1_800_000,
        topology: Some(StreamsTopology { epoch: 0, subtopologies: vec![subtopology] }),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        process_id: Some("process".into()),
        ..StreamsGroupHeartbeatRequest::default()
    };
    wait_until("the member has a task", || {
        let response = coordinator.call(0, &request);
        response.active_tasks.is_some_and(|tasks| !tasks.is_empty())
    });
}

/// The lines of [`contents::read`], plus the data that it omits because the first release does not
/// have it.
pub(super) async fn read(endpoints: &Endpoints) -> Vec<String> {
    let mut lines = contents::read(endpoints).await;
    let admin = Admin::builder().bootstrap(&endpoints.bootstrap).build().await.expect("an admin");
    let mut level3_lines = Vec::new();
    for (user, credentials) in admin.describe_scram_credentials(&[]).await.expect("users") {
        let credentials = credentials.expect("credentials").into_iter();
        level3_lines.extend(credentials.map(|it| format!("user {user} {:?} {}", it.mechanism, it.iterations)));
    }
    for acl in admin.describe_acls(&AclFilter::default()).await.expect("ACLs") {
        let Acl { resource, name, pattern, principal, host, operation, permission } = acl;
        level3_lines
            .push(format!("acl {permission:?} {principal} {host} {operation:?} {resource:?} {pattern:?} {name}"));
    }
    for quotas in admin.describe_client_quotas(&QuotaFilter::default()).await.expect("quotas") {
        level3_lines.push(format!("quota {:?} {:?}", quotas.entity.parts, quotas.quotas));
    }
    let configs = contents::explicit_configs(&admin, &ConfigResource::group(SHARE_GROUP), &[ConfigSource::Group]).await;
    level3_lines.push(format!("group {SHARE_GROUP}{configs}"));
    admin.close().await;

    let mut coordinator = Target::at(endpoints.bootstrap.parse().expect("an address")).connect();
    let request = StreamsGroupDescribeRequest { group_ids: vec![STREAMS_GROUP.into()], ..Default::default() };
    for member in coordinator.call(0, &request).groups.remove(0).members {
        let tasks =
            member.assignment.active_tasks.iter().map(|it| format!(" {}:{:?}", it.subtopology_id, it.partitions));
        level3_lines.push(format!(
            "group {STREAMS_GROUP} member {} has{}",
            member.member_id,
            tasks.collect::<String>()
        ));
    }
    for row in contents::rows(endpoints, "SHOW TYPES;").await {
        level3_lines.push(format!("type {} {}", row[0], row[1]));
    }
    level3_lines.sort();
    lines.extend(level3_lines);
    lines
}

/// Checks that the groups resume where they were.
pub(super) async fn resume(endpoints: &Endpoints) {
    let consumer = static_member(endpoints).await;
    assert_eq!(consumer.recv().await.expect("a record").offset, 1);
    consumer.close().await;

    let admin = Admin::builder().bootstrap(&endpoints.bootstrap).build().await.expect("an admin");
    expect_all(admin.create_partitions(&[NewPartitions::increase_to(JOBS, 2)], false).await);
    admin.close().await;
    produce(endpoints, 1, 1).await;
    assert_eq!(
        consume_share_records(endpoints, 4, |_| Acknowledgement::Accept).await,
        [(0, 2), (0, 4), (0, 5), (1, 0)]
    );
}
