//! The registry client and its serializers, against a broker and against servers that misbehave.

use std::time::Duration;

use leat_client::schema_registry::{
    Deleted, Payload, SchemaDefinition, SchemaRegistry, SchemaSerializer, SubjectNameStrategy,
};
use leat_client::{ConsumerRecord, Error, ProducerRecord, RecordField, RegistryErrorCode, TimestampType, TypedTopic};
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;
use tokio::sync::mpsc;

use crate::harness::{skip_unless_leat, test_broker};

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Order {
    item_name: String,
    count: i64,
    price: Money,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Money {
    cents: i64,
}

/// For each format: the name of a reference, its schema, and a schema that uses it.
fn schemas() -> [(&'static str, SchemaDefinition, SchemaDefinition); 3] {
    [
        (
            "Money",
            SchemaDefinition::avro(r#"{"type":"record","name":"Money","fields":[{"name":"cents","type":"long"}]}"#),
            SchemaDefinition::avro(
                r#"{"type":"record","name":"Order","fields":[{"name":"item_name","type":"string"},
                    {"name":"count","type":"long"},{"name":"price","type":"Money"}]}"#,
            ),
        ),
        (
            "money.proto",
            SchemaDefinition::protobuf(r#"syntax = "proto3"; message Money { int64 cents = 1; }"#),
            SchemaDefinition::protobuf(
                r#"syntax = "proto3"; import "money.proto";
                   message Order { string item_name = 1; int64 count = 2; Money price = 3; }"#,
            ),
        ),
        (
            "money.json",
            SchemaDefinition::json(r#"{"type":"object","properties":{"cents":{"type":"integer"}}}"#),
            SchemaDefinition::json(r#"{"title":"Order","type":"object","properties":{"price":{"$ref":"money.json"}}}"#),
        ),
    ]
}

fn consumed(record: ProducerRecord) -> ConsumerRecord {
    let ProducerRecord { topic, key, value, headers, .. } = record;
    let timestamp_type = TimestampType::CreateTime;
    ConsumerRecord {
        topic,
        partition: 0,
        offset: 7,
        timestamp: 0,
        timestamp_type,
        leader_epoch: 0,
        key,
        value,
        headers,
    }
}

fn client(urls: &str) -> SchemaRegistry {
    SchemaRegistry::builder().url(urls).set("max.retries", "0").unwrap().build().unwrap()
}

/// A server that gives every request the same response, and reports the heads of the requests.
async fn serve(status: &'static str, body: String) -> (String, mpsc::UnboundedReceiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (address, (sender, heads)) = (listener.local_addr().unwrap(), mpsc::unbounded_channel());
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let (mut stream, mut head) = (BufReader::new(stream), String::new());
            while stream.read_line(&mut head).await.is_ok_and(|length| length > 2) {}
            _ = sender.send(head);
            let response = format!("HTTP/1.1 {status}\r\nconnection: close\r\ncontent-length: {}\r\n\r\n", body.len());
            _ = stream.write_all((response + &body).as_bytes()).await;
        }
    });
    (address.to_string(), heads)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn serde_types_round_trip_in_every_format() {
    if skip_unless_leat("serde_types_round_trip_in_every_format") {
        return;
    }
    let broker = test_broker(&[]);
    let url = format!("http://{}", broker.http_addresses()[0]);
    let registry = client(&url);
    for (name, money, order) in schemas() {
        let topic = format!("orders-{}", order.schema_type);
        let money_subject = format!("types/{name}");
        registry.register(&money_subject, &money, false).await.unwrap();
        let config = registry.serializer(&topic, RecordField::Value).schema(order.reference(name, money_subject, 1));
        let unregistered = config.clone().auto_register(false).build().await.unwrap_err();
        assert_eq!(unregistered.registry_code(), Some(RegistryErrorCode::SUBJECT_NOT_FOUND));

        let serializers = [
            config.clone().build().await.unwrap(),
            config.clone().auto_register(false).id_in_header(true).build().await.unwrap(),
            config.strategy(SubjectNameStrategy::TopicRecordName).build().await.unwrap(),
            registry.serializer(&topic, RecordField::Value).build().await.unwrap(),
        ];
        assert_eq!(registry.versions(&format!("{topic}-Order"), Deleted::Exclude).await.unwrap(), [1]);
        for serializer in serializers {
            check_round_trip(&url, &topic, serializer).await;
        }
    }

    let reader = TypedTopic::<String, Order>::new("t").value_format(registry.deserializer());
    let unknown_id = consumed(ProducerRecord::to("t").value(vec![0, 0, 0, 9, 9, 0]));
    let error = reader.fetch_and_deserialize(&unknown_id).await.unwrap_err();
    assert!(matches!(error, Error::Deserialize { offset: 7, .. }), "{error}");
    let error = registry.register("orders-AVRO-value", &SchemaDefinition::avro(r#""int""#), false).await.unwrap_err();
    assert_eq!(error.registry_code(), Some(RegistryErrorCode::INCOMPATIBLE_SCHEMA));
}

async fn check_round_trip(url: &str, topic: &str, serializer: SchemaSerializer) {
    let writer = TypedTopic::<String, Order>::new(topic.to_owned()).value_format(serializer.clone());
    // A new client has no cached schema.
    let deserializer = client(url).deserializer();
    let reader = TypedTopic::<String, Order>::new(topic.to_owned()).value_format(deserializer.clone());
    // Protobuf does not write zeros, and its JSON usually has 64-bit integers as strings.
    for (count, cents) in [(0, i64::MAX), (3, 0)] {
        let order = Order { item_name: "tea".to_owned(), count, price: Money { cents } };
        let record = consumed(writer.record("ann", &order).unwrap());
        assert_eq!(reader.fetch_and_deserialize(&record).await.unwrap().value, Some(order), "{topic}");

        let payload: Payload = deserializer.read(&record, RecordField::Value).await.unwrap().unwrap();
        let copy = ProducerRecord::to(topic.to_owned()).serialize_value(&serializer, &payload).unwrap();
        assert_eq!((copy.value, copy.headers), (record.value, record.headers));
    }
    let bad = json!({ "item_name": "tea", "count": 1, "price": { "cents": "many" } });
    let error = ProducerRecord::to(topic.to_owned()).serialize_value(&serializer, &bad).unwrap_err();
    assert!(error.to_string().contains("price.cents"), "{error}");
    let error = ProducerRecord::to("other").serialize_value(&serializer, &bad).unwrap_err();
    assert!(error.to_string().contains(&format!("built for values of {topic}")), "{error}");
}

#[tokio::test]
async fn requests_fail_over_and_each_url_keeps_its_credentials() {
    let (busy, mut busy_heads) = serve("503 Service Unavailable", "<html>".to_owned()).await;
    let (healthy, mut heads) = serve("200 OK", r#"["a"]"#.to_owned()).await;
    let urls = format!("http://ann:p%40ss@{busy}, http://{healthy}/base/");
    let registry = SchemaRegistry::builder().url(urls).set("bearer.auth.token", "t0ken").unwrap().build().unwrap();
    for _ in 0..2 {
        assert_eq!(registry.subjects(Deleted::Exclude).await.unwrap(), ["a"]);
        let head = heads.recv().await.unwrap();
        assert!(head.starts_with("GET /base/subjects ") && head.contains("Bearer t0ken"), "{head}");
    }
    assert!(busy_heads.recv().await.unwrap().contains("Basic YW5uOnBAc3M="));
    assert!(busy_heads.try_recv().is_err(), "the client returned to the server that failed");
    assert!(!format!("{registry:?}").contains("t0ken") && !format!("{registry:?}").contains("p@ss"));

    // An outage is not the record's fault.
    let record = consumed(ProducerRecord::to("t").value(vec![0, 0, 0, 0, 1, 0]));
    let deserializer = client(&format!("http://{busy}")).deserializer();
    let error = deserializer.read::<i32>(&record, RecordField::Value).await.unwrap_err();
    assert!(error.is_retryable() && error.registry_code().is_some_and(|code| code.0 == 503), "{error}");
}

#[tokio::test]
async fn a_silent_or_oversized_or_cyclic_registry_is_an_error() {
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let config = SchemaRegistry::builder().url(format!("http://{}", silent.local_addr().unwrap()));
    let registry = config.request_timeout(Duration::from_millis(20)).set("max.retries", "1").unwrap().build().unwrap();
    assert!(matches!(registry.schema(1).await, Err(Error::Timeout { .. })));

    let (garbled, _heads) = serve("no status", String::new()).await;
    let error = client(&format!("http://{garbled}")).schema(1).await.unwrap_err().to_string();
    assert!(error.starts_with(&format!("schema registry http://{garbled}: ")), "{error}");

    let (huge, _heads) = serve("200 OK", " ".repeat(65 << 20)).await;
    let error = client(&format!("http://{huge}")).schema(1).await.unwrap_err();
    assert!(error.to_string().contains("exceeds the limit"), "{error}");

    // Every version references the same names, including itself.
    let references: Vec<_> =
        (0..300).map(|n| json!({ "name": format!("n{n}"), "subject": "s", "version": 1 })).collect();
    let version = json!({ "subject": "s", "version": 1, "id": 1, "schema": "\"int\"", "references": references });
    let (cyclic, _heads) = serve("200 OK", version.to_string()).await;
    let registry = client(&format!("http://{cyclic}"));
    let error = registry.serializer("t", RecordField::Key).build().await.unwrap_err();
    assert!(error.to_string().contains("more than 256 direct and indirect references"), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_retried_delete_spares_a_newer_version() {
    if skip_unless_leat("a_retried_delete_spares_a_newer_version") {
        return;
    }
    let broker = test_broker(&[]);
    let url = format!("http://{}", broker.http_addresses()[0]);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (direct, failing) = (client(&url), client(&format!("http://{},{url}", listener.local_addr().unwrap())));
    direct.register("a", &SchemaDefinition::avro(r#""int""#), false).await.unwrap();
    // The first server describes the subject, and then deletes it without a response.
    let first_server = async {
        let mut lookup = BufReader::new(listener.accept().await.unwrap().0);
        while lookup.read_line(&mut String::new()).await.unwrap() > 2 {}
        let response = concat!("HTTP/1.1 200 OK\r\ncontent-length: 20\r\n\r\n", r#"{"version":1,"id":1}"#);
        lookup.write_all(response.as_bytes()).await.unwrap();
        let _deletion = listener.accept().await.unwrap();
        direct.delete_subject("a", false).await.unwrap();
        direct.register("a", &SchemaDefinition::avro(r#""long""#), false).await.unwrap();
    };
    let (result, ()) = tokio::join!(failing.delete_subject("a", false), first_server);
    assert!(result.unwrap_err().may_have_been_applied());
    assert_eq!(direct.delete_subject("a", false).await, Ok(vec![2]));
}
