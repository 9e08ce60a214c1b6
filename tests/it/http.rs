//! `/metrics`, `/healthz` and `/readyz` over a socket. Also checks that the documented metrics
//! exist.

use std::collections::BTreeSet;
use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::thread;

use leat_protocol::ErrorCode;
use tempfile::TempDir;

use crate::harness::{
    Broker, Cluster, FAST_GROUP_SETTINGS, Member, Partition, TIMEOUT, Target, batch, skip_unless_leat, start,
    wait_until,
};
use crate::security::SecuredBroker;
use crate::tiering::fixture::{TieredBroker, fill};

/// Sends a raw request on its own connection and returns the status and the full response.
pub(crate) fn send_request(address: SocketAddr, request: &str) -> (u16, String) {
    let mut stream = TcpStream::connect(address).expect("a connection");
    stream.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
    let request = request.replacen("\r\n", "\r\nConnection: close\r\n", 1);
    stream.write_all(request.as_bytes()).expect("the broker reads");
    let mut response = String::new();
    stream.read_to_string(&mut response).expect("a response, then EOF");
    let status = response.split(' ').nth(1).and_then(|status| status.parse().ok()).expect("a status");
    (status, response)
}

pub(crate) fn get(address: SocketAddr, path: &str) -> (u16, String) {
    let (status, response) = send_request(address, &format!("GET {path} HTTP/1.1\r\nHost: here\r\n\r\n"));
    (status, response.split_once("\r\n\r\n").expect("a head and a body").1.to_owned())
}

/// Starts a broker with HTTP enabled and returns its HTTP address too.
pub(crate) fn start_with_http(sets: &[(&str, &str)]) -> (Broker, SocketAddr, TempDir) {
    let directory = tempfile::tempdir().expect("a directory");
    let http = [("leat.http.listen", "127.0.0.1:0")];
    let sets: Vec<_> = http.iter().chain(&FAST_GROUP_SETTINGS).chain(sets).copied().collect();
    let broker = start(directory.path(), &sets).expect("a broker");
    let address = broker.http_addresses()[0];
    (broker, address, directory)
}

/// The value of a sample, by its full name including labels.
pub(crate) fn sample(text: &str, name: &str) -> Option<f64> {
    let line = text.lines().find(|line| line.rsplit_once(' ').is_some_and(|(sample_name, _)| sample_name == name))?;
    line.rsplit_once(' ').and_then(|(_, value)| value.parse().ok())
}

/// Produces to a topic, fetches from it and commits an offset for it. Also produces to a topic that
/// does not exist.
fn generate_traffic(broker: &Broker) -> (Partition, Member) {
    let target = Target::of(broker);
    let mut partition = Partition::with_configs(&target, "measured", &[]);
    partition.append(batch(&["one", "two", "three"]));
    assert_eq!(partition.fetch(1).error_code, ErrorCode::NONE);
    let mut missing = Partition { topic: "not-there".to_owned(), connection: target.connect() };
    assert_ne!(missing.produce(batch(&["x"])).error_code, ErrorCode::NONE);
    let mut member = Member::in_new_group(&target, "measuring");
    assert_eq!(member.commit(&partition.topic, 1), ErrorCode::NONE);
    (partition, member)
}

#[test]
fn client_activity_is_counted() {
    if skip_unless_leat("client_activity_is_counted") {
        return;
    }
    let (broker, http, _directory) = start_with_http(&[]);
    let (partition, member) = generate_traffic(&broker);
    let (status, text) = get(http, "/metrics");
    assert_eq!(status, 200);
    let (topic, group) = (&partition.topic, &member.group);
    let metric = |name: &str| sample(&text, name);
    let topic_metric = |name: &str| metric(&format!("{name}{{topic=\"{topic}\"}}"));
    let partition_metric = |name: &str| metric(&format!("{name}{{topic=\"{topic}\",partition=\"0\"}}"));
    let group_metric =
        |name: &str| metric(&format!("{name}{{consumergroup=\"{group}\",topic=\"{topic}\",partition=\"0\"}}"));
    assert_eq!(topic_metric("kafka_server_brokertopicmetrics_messagesin_total"), Some(3.0));
    assert_eq!(topic_metric("leat_topic_records_out_total"), Some(2.0), "fetched from offset 1");
    let bytes_in = topic_metric("kafka_server_brokertopicmetrics_bytesin_total");
    assert!(bytes_in > Some(60.0), "{bytes_in:?}");
    assert_eq!(topic_metric("kafka_server_brokertopicmetrics_bytesout_total"), bytes_in, "a whole batch");
    assert!(partition_metric("kafka_log_log_size") > bytes_in);
    assert_eq!(partition_metric("kafka_topic_partition_oldest_offset"), Some(0.0));
    assert_eq!(partition_metric("kafka_topic_partition_current_offset"), Some(3.0));
    assert_eq!(group_metric("kafka_consumergroup_current_offset"), Some(1.0));
    assert_eq!(group_metric("kafka_consumergroup_lag"), Some(2.0));
    let rejected = "{error=\"UNKNOWN_TOPIC_OR_PARTITION\",request=\"Produce\"}";
    assert_eq!(metric(&format!("kafka_network_requestmetrics_errors_total{rejected}")), Some(1.0));
    assert_eq!(metric("leat_request_duration_seconds_count{request=\"Produce\"}"), Some(2.0));
    assert!(metric("leat_log_sync_duration_seconds_count") > Some(0.0));
    assert!(metric("leat_connections_open") >= Some(2.0));
    assert!(metric("process_resident_memory_bytes") > Some(1e6));
}

#[test]
fn a_group_whose_broker_was_restarted_has_its_lag() {
    if skip_unless_leat("a_group_whose_broker_was_restarted_has_its_lag") {
        return;
    }
    let (broker, _, directory) = start_with_http(&[]);
    let (partition, member) = generate_traffic(&broker);
    broker.stop();
    let broker = start(directory.path(), &[("leat.http.listen", "127.0.0.1:0")]).expect("a broker");
    let (topic, group) = (&partition.topic, &member.group);
    let name = format!("kafka_consumergroup_lag{{consumergroup=\"{group}\",topic=\"{topic}\",partition=\"0\"}}");
    let lag = || sample(&get(broker.http_addresses()[0], "/metrics").1, &name);
    wait_until("the group is loaded", || lag().is_some());
    assert_eq!(lag(), Some(2.0));
}

#[test]
fn partition_metrics_can_be_disabled() {
    if skip_unless_leat("partition_metrics_can_be_disabled") {
        return;
    }
    let (broker, http, _directory) = start_with_http(&[("leat.metrics.partitions", "false")]);
    let _used = generate_traffic(&broker);
    let (_, text) = get(http, "/metrics");
    assert!(!text.contains("kafka_log_log_size"));
    assert!(text.contains("kafka_server_replicamanager_partitioncount"));
}

#[test]
fn paths_methods_and_headers_are_checked() {
    if skip_unless_leat("paths_methods_and_headers_are_checked") {
        return;
    }
    let (_broker, http, _directory) = start_with_http(&[]);
    assert_eq!(get(http, "/healthz"), (200, "ok\n".to_owned()));
    assert_eq!(get(http, "/readyz"), (200, "ok\n".to_owned()));
    assert_eq!(get(http, "/readyz?verbose").0, 200);
    assert_eq!([get(http, "/").0, get(http, "/ui").0, get(http, "/ui/").0], [302, 302, 200]);
    assert_eq!([get(http, "/unknown").0, get(http, "/ui/../Cargo.toml").0], [404, 404]);
    assert_eq!(get(http, "/metrics/").0, 404);
    assert_eq!(get(http, "/v1/topics/").0, 404);
    assert_eq!(send_request(http, "GET //v1/metadata/id HTTP/1.1\r\nHost: localhost\r\n\r\n").0, 200);
    for method in ["POST", "PUT", "DELETE", "OPTIONS"] {
        let (status, response) =
            send_request(http, &format!("{method} /metrics HTTP/1.1\r\nHost: h\r\nContent-Length: 0\r\n\r\n"));
        assert_eq!(status, 405);
        assert!(response.to_lowercase().contains("allow: get, head"), "{response}");
    }
    let (status, response) = send_request(http, "HEAD /metrics HTTP/1.1\r\nHost: h\r\n\r\n");
    assert_eq!((status, response.split_once("\r\n\r\n").map(|(_, body)| body)), (200, Some("")));
    let long = format!("GET /metrics HTTP/1.1\r\nHost: h\r\nX: {}\r\n\r\n", "x".repeat(16 << 10));
    assert_eq!(send_request(http, &long).0, 431);
    assert_eq!(send_request(http, "rubbish\r\n\r\n").0, 400);
}

#[test]
fn clients_that_are_slow_or_many_are_closed_and_the_others_served() {
    if skip_unless_leat("clients_that_are_slow_or_many_are_closed_and_the_others_served") {
        return;
    }
    let (_broker, http, _directory) = start_with_http(&[]);
    let slow = |sent: &str| {
        let mut stream = TcpStream::connect(http).expect("a connection");
        stream.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
        stream.write_all(sent.as_bytes()).expect("the broker reads");
        stream
    };
    let silent: Vec<_> = (0..80).map(|_| slow("")).collect();
    let stalled = slow("GET /metrics HTTP/1.1\r\nHost:");
    assert_eq!(get(http, "/healthz").0, 200);
    let mut is_closed = |mut stream: &TcpStream| match stream.read(&mut [0; 1]) {
        Ok(bytes) => bytes == 0,
        Err(error) => error.kind() == ErrorKind::ConnectionReset,
    };
    assert!(silent.iter().all(&mut is_closed), "no request was sent");
    assert!(is_closed(&stalled), "the request was incomplete");
}

#[test]
fn a_broker_that_stops_is_alive_but_not_ready() {
    if skip_unless_leat("a_broker_that_stops_is_alive_but_not_ready") {
        return;
    }
    // An unread response delays the shutdown.
    let (broker, http, _directory) =
        start_with_http(&[("socket.send.buffer.bytes", "65536"), ("leat.stop.timeout.ms", "60000")]);
    let mut partition = Partition::with_configs(&Target::of(&broker), "large", &[]);
    let value = "x".repeat(900_000);
    for _ in 0..24 {
        partition.append(batch(&[&value]));
    }
    let mut request = partition.fetch_request(0);
    (request.max_bytes, request.topics[0].partitions[0].partition_max_bytes) = (i32::MAX, i32::MAX);
    let mut unread = partition.reconnect(&Target::of(&broker));
    unread.connection.send(12, &request);
    let completed = || sample(&get(http, "/metrics").1, "leat_request_duration_seconds_count{request=\"Fetch\"}");
    wait_until("the fetch completes", || completed() == Some(1.0));

    let stopping = thread::spawn(move || broker.stop());
    wait_until("it stops", || get(http, "/readyz").0 == 503);
    assert_eq!(get(http, "/readyz"), (503, "the broker is stopping\n".to_owned()));
    assert_eq!(get(http, "/healthz").0, 200);
    drop(unread);
    stopping.join().expect("a clean stop");
    assert!(TcpStream::connect(http).is_err(), "the listener is closed");
}

#[test]
fn documented_metrics_match_the_exported_ones() {
    if skip_unless_leat("documented_metrics_match_the_exported_ones") {
        return;
    }
    let (broker, http, _directory) = start_with_http(&[]);
    let _used = generate_traffic(&broker);
    run_pipeline(http);
    let (_, text) = get(http, "/metrics");
    // The metadata leader exports metrics about its followers.
    let cluster = Cluster::start(2, &[]);
    let scrape_node = |node| get(cluster.http_address(node).parse().expect("an address"), "/metrics").1;
    // Only listeners with TLS have certificates.
    let secured = SecuredBroker::start("SSL", &[("leat.http.listen", "127.0.0.1:0")]);
    let (_, tls_metrics) = get(secured.broker.http_addresses()[0], "/metrics");
    // Only a broker with an object store has the metrics of tiering.
    let tiered = TieredBroker::start(&[]);
    fill(&mut tiered.topic("tiered", &[]), 1);
    let text = [text, scrape_node(1), scrape_node(2), tls_metrics, tiered.get("/metrics")].concat();
    let exported: BTreeSet<&str> = text.lines().filter_map(|line| line.split(['{', ' ']).next()).collect();
    for document in ["guides/grafana.json", "reference/metrics.md", "guides/production.md"] {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs").join(document);
        let document_text = std::fs::read_to_string(path).expect("a document");
        let documented = metrics_in(&document_text);
        assert!(documented.len() > 10, "{document} names {documented:?}");
        let missing: Vec<_> = documented.iter().filter(|name| !is_exported(&exported, name)).collect();
        assert!(missing.is_empty(), "{document} names metrics that do not exist: {missing:?}");
        if document == "reference/metrics.md" {
            let families = text.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split(' ').next());
            let undocumented: Vec<_> = families.filter(|name| !documented.contains(name)).collect();
            assert!(undocumented.is_empty(), "{document} does not document {undocumented:?}");
        }
    }
}

/// Creates a pipeline and waits until it has applied one row.
fn run_pipeline(http: SocketAddr) {
    let sql = "CREATE STREAM readings (device VARCHAR, celsius DOUBLE)
            WITH (kafka_topic='readings', value_format='JSON', partitions=1);
        CREATE TABLE means AS SELECT device, AVG(celsius) AS mean FROM readings
            WINDOW TUMBLING (SIZE 1 HOUR) GROUP BY device EMIT CHANGES;
        INSERT INTO readings (device, celsius) VALUES ('a', 20.5);";
    let request = format!("POST /v1/sql HTTP/1.1\r\nHost: localhost\r\nContent-Length: {}\r\n\r\n{sql}", sql.len());
    let (status, response) = send_request(http, &request);
    assert!(status == 200 && !response.contains("error"), "{response}");
    let applied = || {
        let text = get(http, "/metrics").1;
        sample(&text, "leat_pipeline_rows_total{pipeline=\"means\",partition=\"0\",outcome=\"applied\"}") == Some(1.0)
            && text.contains("leat_pipeline_watermark_seconds")
    };
    wait_until("the row is applied", applied);
}

/// Whether the metric `name` is exported. A histogram may be named with or without the suffixes of
/// its samples.
fn is_exported(exported: &BTreeSet<&str>, name: &str) -> bool {
    exported.contains(name) || exported.contains(&*format!("{name}_count"))
}

/// Words that look like a metric's name.
fn metrics_in(text: &str) -> BTreeSet<&str> {
    let words = text.split(|c: char| !(c.is_ascii_alphanumeric() || c == '_'));
    let prefixes = ["leat_", "kafka_", "process_"];
    words.filter(|word| prefixes.iter().any(|start| word.len() > start.len() && word.starts_with(start))).collect()
}
