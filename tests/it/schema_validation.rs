//! Topics that accept only records with a registered schema. Apache Kafka has no such topics, so
//! each test starts its own brokers.

use std::net::SocketAddr;

use leat_client::sql::Sql;
use leat_protocol::messages::produce::ProduceRequest;
use leat_protocol::messages::{CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig, CreateTopicsRequest};
use leat_protocol::records::{Builder, Compression, Header};
use leat_protocol::{Bytes, ErrorCode};
use serde_json::{Value as Json, json};

use crate::configs::{SET, TOPIC, alter_resource};
use crate::harness::{Cluster, Partition, Target, create_topic, now_ms, wait_until};
use crate::http::{send_request, start_with_http};
use crate::legacy::wire;

const VALUES: (&str, &str) = ("confluent.value.schema.validation", "true");
const PAYLOADS: (&str, &str) = ("leat.schema.payload.validation", "true");
const STRATEGY: &str = "confluent.value.subject.name.strategy";

const AVRO: (&str, &str) = ("AVRO", r#"{"type":"record","name":"shop.Sale","fields":[{"name":"n","type":"int"}]}"#);
const PROTOBUF: (&str, &str) =
    ("PROTOBUF", "syntax = \"proto3\"; package shop; message A {} message B { int32 n = 1; }");
const JSON: (&str, &str) = ("JSON", r#"{"title":"Refund","properties":{"n":{"type":"integer"}}}"#);
const UNNAMED: (&str, &str) = ("AVRO", r#""string""#);

/// The prefix that names the schema; `None` if the broker cannot register it now.
fn try_register(http: SocketAddr, subject: &str, (schema_type, schema): (&str, &str)) -> Option<Vec<u8>> {
    let body = json!({"schemaType": schema_type, "schema": schema}).to_string();
    let head = format!("POST /subjects/{subject}/versions HTTP/1.1\r\nHost: {http}\r\nContent-Type: application/json");
    let (status, response) = send_request(http, &format!("{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len()));
    assert!(status == 200 || status >= 500, "{response}");
    let response: Json = serde_json::from_str(response.split_once("\r\n\r\n")?.1).ok()?;
    Some([&[0][..], &i32::try_from(response["id"].as_i64()?).ok()?.to_be_bytes()].concat())
}

fn register(http: SocketAddr, subject: &str, schema: (&str, &str)) -> Vec<u8> {
    try_register(http, subject, schema).expect("a schema id")
}

fn framed(prefix: &[u8], payload: &[u8]) -> Vec<u8> {
    [prefix, payload].concat()
}

fn record(key: Option<&[u8]>, value: Option<&[u8]>, headers: &[Header]) -> Bytes {
    let mut builder = Builder::new(Compression::None, None);
    builder.push(now_ms(), key, value, headers);
    builder.finish().expect("a batch")
}

fn value(bytes: &[u8]) -> Bytes {
    record(None, Some(bytes), &[])
}

#[track_caller]
fn assert_rejected(partition: &mut Partition, batch: Bytes, expected: &str) {
    let response = partition.produce(batch);
    let message = response.error_message.unwrap_or_default();
    assert_eq!(response.error_code, ErrorCode::INVALID_RECORD, "{message}");
    assert!(message.contains(expected), "{message}");
}

#[test]
fn a_topic_accepts_only_records_with_the_schemas_of_its_subjects() {
    let (broker, http, _directory) = start_with_http(&[]);
    let topic = |configs: &[(&str, &str)]| Partition::with_configs(&Target::of(&broker), "validated", configs);
    ids_are_checked_in_every_kind_of_batch(http, topic(&[VALUES]));
    keys_and_headers_are_checked(http, topic(&[("confluent.key.schema.validation", "true")]));
    let by_class = "io.confluent.kafka.serializers.subject.RecordNameStrategy";
    record_names_decide_the_subject(http, topic(&[VALUES, (STRATEGY, by_class)]), "");
    let partition = topic(&[VALUES, (STRATEGY, "topic-record")]);
    let prefix = format!("{}-", partition.topic);
    record_names_decide_the_subject(http, partition, &prefix);
    payloads_are_checked_by_option(http, topic(&[VALUES, PAYLOADS, (STRATEGY, "topic-record")]));
    validation_applies_from_when_it_is_enabled_and_to_sql(http, topic(&[]));
}

fn ids_are_checked_in_every_kind_of_batch(http: SocketAddr, mut partition: Partition) {
    let subject = format!("{}-value", partition.topic);
    let valid = framed(&register(http, &subject, AVRO), b"only the id is checked");
    let foreign = register(http, "other-value", JSON);
    let batch = |compression, values: &[Option<&[u8]>]| {
        let mut builder = Builder::new(compression, None);
        values.iter().for_each(|&value| builder.push(now_ms(), Some(b"any key"), value, &[]));
        builder.finish().expect("a batch")
    };
    for (round, compression) in (0..).zip([Compression::None, Compression::Gzip, Compression::Zstd]) {
        let mixed: [Option<&[u8]>; 5] = [Some(&valid), Some(b"{}"), None, Some(&[0, 0, 0, 3, 231]), Some(&foreign)];
        let response = partition.produce(batch(compression, &mixed));
        assert_eq!(response.error_code, ErrorCode::INVALID_RECORD);
        let expected = [
            (1, "record 1 of the batch fails schema validation: its value is invalid: it does not start with a schema"),
            (3, "its value has schema 999, which is not in this cluster's registry"),
            (4, &format!("which is not registered under the subject {subject}")),
        ];
        assert_eq!(response.record_errors.len(), expected.len());
        for (error, (index, text)) in response.record_errors.iter().zip(expected) {
            let message = error.batch_index_error_message.as_deref().unwrap_or_default();
            assert!(error.batch_index == index && message.contains(text), "{error:?}");
        }
        assert_eq!(partition.append(batch(compression, &[Some(&valid), None])), 2 * round);
    }
    let message_set = |value| wire::wrapper(1, Compression::Gzip, &wire::message(1, Compression::None, 0, None, value));
    // Clients of these versions predate INVALID_RECORD.
    assert_eq!(wire::produce(&mut partition, &message_set(Some(&foreign))), Err(ErrorCode::CORRUPT_MESSAGE));
    assert_eq!(wire::produce(&mut partition, &message_set(Some(&valid))), Ok(6));

    let delete =
        |query| send_request(http, &format!("DELETE /subjects/{subject}{query} HTTP/1.1\r\nHost: {http}\r\n\r\n")).0;
    assert_eq!(delete(""), 200);
    partition.append(value(&valid));
    assert_eq!(delete("?permanent=true"), 200);
    assert_rejected(&mut partition, value(&valid), "is not registered under the subject");
}

fn keys_and_headers_are_checked(http: SocketAddr, mut partition: Partition) {
    let subject = format!("{}-key", partition.topic);
    let id = register(http, &subject, UNNAMED);
    let (_, response) =
        send_request(http, &format!("GET /subjects/{subject}/versions/1 HTTP/1.1\r\nHost: {http}\r\n\r\n"));
    let version: Json = serde_json::from_str(response.split_once("\r\n\r\n").expect("a body").1).expect("JSON");
    let guid = version["guid"].as_str().expect("a GUID").parse::<leat_protocol::Uuid>().expect("a UUID");
    let header = |key: &str, value: Vec<u8>| [Header { key: key.into(), value: Some(value.into()) }];
    let by_guid = framed(&[1], guid.as_bytes());
    partition.append(record(Some(&id), Some(b"any value"), &[]));
    partition.append(record(Some(b"bare"), None, &header("__key_schema_id", by_guid.clone())));
    assert_rejected(&mut partition, record(Some(b"bare"), None, &header("__value_schema_id", by_guid)), "its key is");
    let unknown = header("__key_schema_id", vec![1; 17]);
    assert_rejected(&mut partition, record(Some(&id), None, &unknown), "its key has schema 01010101-0101");
}

fn record_names_decide_the_subject(http: SocketAddr, mut partition: Partition, prefix: &str) {
    partition.append(value(&register(http, &format!("{prefix}shop.Sale"), AVRO)));
    partition.append(value(&register(http, &format!("{prefix}Refund"), JSON)));
    let file = register(http, &format!("{prefix}shop.B"), PROTOBUF);
    partition.append(value(&framed(&file, &[2, 2])));
    assert_rejected(&mut partition, value(&framed(&file, &[0])), &format!("under the subject {prefix}<record name>"));
    let unnamed = register(http, &format!("{}-value", partition.topic), UNNAMED);
    assert_rejected(&mut partition, value(&unnamed), "has no record name");
}

fn payloads_are_checked_by_option(http: SocketAddr, mut partition: Partition) {
    let cases: [(_, _, &[u8], &[u8], _); 3] = [
        ("shop.Sale", AVRO, &[2], &[0x80], "does not match its schema"),
        ("shop.B", PROTOBUF, &[2, 2, 8, 1], &[2, 2, 8], "does not match its schema"),
        ("Refund", JSON, br#"{"n":1}"#, br#"{"n":"1"}"#, r#"field n: expected integer, but found "1""#),
    ];
    for (name, schema, valid, invalid, expected) in cases {
        let id = register(http, &format!("{}-{name}", partition.topic), schema);
        partition.append(value(&framed(&id, valid)));
        assert_rejected(&mut partition, value(&framed(&id, invalid)), expected);
    }
}

fn validation_applies_from_when_it_is_enabled_and_to_sql(http: SocketAddr, mut partition: Partition) {
    partition.append(value(b"plain"));
    for configs in [&[PAYLOADS][..], &[VALUES, (STRATEGY, "com.example.Strategy")]] {
        assert_eq!(
            create_topic(&mut partition.connection, "refused", 1, configs).error_code,
            ErrorCode::INVALID_CONFIG
        );
    }
    let altered = alter_resource(&mut partition.connection, TOPIC, &partition.topic, SET, VALUES.0, Some("true"));
    assert_eq!(altered, ErrorCode::NONE);
    wait_until("validation", || partition.produce(value(b"plain")).error_code == ErrorCode::INVALID_RECORD);

    let end_offset = partition.list_offset(-1).offset;
    let (runtime, mut sql) = (tokio::runtime::Runtime::new().expect("a runtime"), Sql::new(http.to_string()));
    let options = format!("KAFKA_TOPIC='{}', VALUE_FORMAT='JSON'", partition.topic);
    let script = format!("CREATE STREAM plain (n INT) WITH ({options}); INSERT INTO plain (n) VALUES (1);");
    let error = runtime.block_on(sql.execute(&script)).expect_err("plain JSON has no schema id").to_string();
    assert!(error.contains("row 1 fails the schema validation of topic"), "{error}");
    assert_eq!(partition.list_offset(-1).offset, end_offset);

    // A null value passes.
    let options = format!("KAFKA_TOPIC='{}', VALUE_FORMAT='KAFKA'", partition.topic);
    let script = format!("CREATE STREAM nulls (k INT KEY, v INT) WITH ({options}); INSERT INTO nulls (k) VALUES (1);");
    runtime.block_on(sql.execute(&script)).expect("a valid row");
    assert_eq!(partition.list_offset(-1).offset, end_offset + 1);
}

#[test]
fn a_broker_that_lags_behind_the_metadata_does_not_reject_a_new_schema() {
    let cluster = Cluster::builder(3).proxies().timeouts(2_000, 3_000).start();
    let mut partition = Partition { topic: "lagging".to_owned(), connection: cluster.connect(3) };
    let topic = CreatableTopic {
        name: "lagging".into(),
        num_partitions: -1,
        replication_factor: -1,
        assignments: vec![CreatableReplicaAssignment { partition_index: 0, broker_ids: vec![3] }],
        configs: vec![CreatableTopicConfig { name: VALUES.0.into(), value: Some(VALUES.1.into()) }],
    };
    let create = CreateTopicsRequest { topics: vec![topic], ..CreateTopicsRequest::default() };
    wait_until("the topic", || {
        partition.connection.call(7, &create);
        partition.produce(record(None, None, &[])).error_code == ErrorCode::NONE
    });

    cluster.net().cut(&[3], &[1, 2]);
    let (http, mut id) = (cluster.http_address(1).parse().expect("an address"), None);
    wait_until("the registration", || {
        id = try_register(http, "lagging-value", AVRO);
        id.is_some()
    });
    let request = partition.produce_request(-1, value(&id.expect("an id")));
    partition.connection.send(9, &request);
    cluster.net().restore();
    wait_until("the append", || {
        let response =
            partition.connection.receive::<ProduceRequest>(9).responses.remove(0).partition_responses.remove(0);
        assert_ne!(response.error_code, ErrorCode::INVALID_RECORD, "{:?}", response.error_message);
        partition.connection.send(9, &request);
        response.error_code == ErrorCode::NONE
    });
}
