use std::time::Duration;

use leat_protocol::messages::fetch::{FetchPartition, FetchRequest, FetchTopic};
use leat_protocol::messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use leat_protocol::messages::{CreatableTopic, CreateTopicsRequest, MetadataRequest};
use leat_protocol::{Bytes, ErrorCode, Records, Str, Uuid};
use leat_security::authority::{CertificateAuthority, Validity};

use super::{Client, SecuredBroker, current_validity, write};
use crate::harness::{TIMEOUT_MS, batch, fetched_batches, skip_unless_leat, values, wait_until};
use crate::http::{get, sample};

const TOPIC: &str = "secret";

fn create_topic(client: &mut Client) {
    let topic = CreatableTopic { name: TOPIC.into(), num_partitions: 1, replication_factor: 1, ..Default::default() };
    let request = CreateTopicsRequest { topics: vec![topic], ..CreateTopicsRequest::default() };
    assert_eq!(client.call(7, &request).expect("a response").topics[0].error_code, ErrorCode::NONE);
}

fn produce(client: &mut Client, records: Bytes) {
    let data = PartitionProduceData { index: 0, records: Some(Records::from(records)) };
    let topic = TopicProduceData { name: TOPIC.into(), topic_id: Uuid::nil(), partition_data: vec![data] };
    let request = ProduceRequest { transactional_id: None, acks: -1, timeout_ms: TIMEOUT_MS, topic_data: vec![topic] };
    let response = client.call(9, &request).expect("a response");
    assert_eq!(response.responses[0].partition_responses[0].error_code, ErrorCode::NONE);
}

fn fetch(client: &mut Client, offset: i64) -> Vec<(i64, String)> {
    let partition =
        FetchPartition { partition: 0, fetch_offset: offset, partition_max_bytes: 32 << 20, ..Default::default() };
    let topic = FetchTopic { topic: Str::from(TOPIC), topic_id: Uuid::nil(), partitions: vec![partition] };
    let request =
        FetchRequest { max_wait_ms: 500, min_bytes: 1, max_bytes: 32 << 20, topics: vec![topic], ..Default::default() };
    let response = client.call(12, &request).expect("a response");
    values(&fetched_batches(&response.responses[0].partitions[0]))
}

#[test]
fn records_arrive_as_they_were_sent_over_each_version_of_tls() {
    if skip_unless_leat("records_arrive_as_they_were_sent_over_each_version_of_tls") {
        return;
    }
    let secured_broker = SecuredBroker::start("SSL", &[]);
    let mut client = secured_broker.connect();
    create_topic(&mut client);
    // Larger than every buffer on the path, and not a multiple of any.
    let large: Vec<String> = (0..9).map(|at| at.to_string().repeat(700_001)).collect();
    for value in &large {
        produce(&mut client, batch(&[value]));
    }
    produce(&mut client, batch(&["small"]));
    for version in ["TLSv1.2", "TLSv1.3"] {
        let mut client = secured_broker.connect_as(None, &[("ssl.enabled.protocols", version)]).expect("a connection");
        let read = fetch(&mut client, 0);
        assert_eq!(read.len(), 10, "{version}");
        assert!(read.iter().zip(&large).all(|((_, value), sent)| value == sent), "{version}");
        assert_eq!(fetch(&mut client, 9), [(9, "small".to_owned())], "{version}");
    }
}

#[test]
fn certificate_determines_the_clients_principal() {
    if skip_unless_leat("certificate_determines_the_clients_principal") {
        return;
    }
    // The mapping rule matches only alice.
    let rules = ("ssl.principal.mapping.rules", "RULE:^CN=(alice)$/$1/");
    let secured_broker = SecuredBroker::start("SSL", &[("ssl.client.auth", "required"), rules]);
    let alice = secured_broker.ca.issue("alice", &[], current_validity()).expect("a certificate");
    let bob = secured_broker.ca.issue("bob", &[], current_validity()).expect("a certificate");
    let untrusted_ca = CertificateAuthority::new("an authority", current_validity()).expect("a CA");
    let mallory = untrusted_ca.issue("alice", &[], current_validity()).expect("a certificate");
    let is_served = |identity| {
        let mut client = secured_broker.connect_as(identity, &[]).expect("the broker's certificate is right");
        client.call(12, &MetadataRequest::default()).is_some()
    };
    assert!(is_served(Some(&alice)));
    assert!(!is_served(Some(&bob)), "no mapping rule matches");
    // Use TLS 1.2: with TLS 1.3, a client learns of the rejection only on its first read.
    let handshake_error = |identity| match secured_broker.connect_as(identity, &[("ssl.enabled.protocols", "TLSv1.2")])
    {
        Ok(_) => panic!("an untrusted client was accepted"),
        Err(reason) => reason,
    };
    assert!(handshake_error(Some(&mallory)).contains("received fatal alert"));
    assert!(handshake_error(None).contains("received fatal alert"));
}

/// In TLS 1.3 the certificate shares its TLS record with later handshake messages, which are still
/// unprocessed when the certificate is rejected.
#[test]
fn a_rejected_certificate_gets_an_alert_and_leaves_no_connection() {
    if skip_unless_leat("a_rejected_certificate_gets_an_alert_and_leaves_no_connection") {
        return;
    }
    let secured_broker = SecuredBroker::start(
        "SSL",
        &[("ssl.client.auth", "required"), ("leat.http.listen", "127.0.0.1:0"), ("leat.http.metrics.open", "true")],
    );
    let other_ca = CertificateAuthority::new("another authority", current_validity()).expect("a CA");
    let untrusted = other_ca.issue("alice", &[], current_validity()).expect("a certificate");
    let yesterday = Validity { from: current_validity().from - Duration::from_secs(24 * 3600), ..current_validity() };
    let expired = secured_broker.ca.issue("alice", &[], yesterday).expect("a certificate");
    for (certificate, alert) in
        [(None, "CertificateRequired"), (Some(&untrusted), "UnknownCA"), (Some(&expired), "CertificateExpired")]
    {
        let mut client =
            secured_broker.connect_as(certificate, &[("ssl.enabled.protocols", "TLSv1.3")]).expect("a handshake");
        let error = client.read_error(12, &MetadataRequest::default());
        assert!(error.contains(alert), "{alert}: {error}");
    }
    let http = secured_broker.broker.http_addresses()[0];
    wait_until("no connection is open", || sample(&get(http, "/metrics").1, "leat_connections_open") == Some(0.0));
}

#[test]
fn renewed_certificate_is_loaded_without_a_restart() {
    if skip_unless_leat("renewed_certificate_is_loaded_without_a_restart") {
        return;
    }
    let secured_broker = SecuredBroker::start("SSL", &[]);
    let mut existing_client = secured_broker.connect();
    let file = |name: &str| secured_broker.directory.path().join(name).to_str().expect("a path").to_owned();
    std::fs::write(file("node.pem"), "half a file").expect("a file");
    assert!(existing_client.call(12, &MetadataRequest::default()).is_some());
    secured_broker.connect();

    let next_ca = CertificateAuthority::new("the next authority", current_validity()).expect("a CA");
    let node = next_ca.issue("node", &["localhost"], current_validity()).expect("a certificate");
    write(&file("node.pem"), &node);
    let truststore = [("ssl.truststore.certificates", next_ca.certificate())];
    wait_until("the new certificate", || Client::encrypted(secured_broker.broker.address(), &truststore).is_ok());
    assert!(existing_client.call(12, &MetadataRequest::default()).is_some(), "earlier connections stay");
}

#[test]
fn separate_key_and_certificate_files_serve_https_too_and_are_reloaded() {
    if skip_unless_leat("separate_key_and_certificate_files_serve_https_too_and_are_reloaded") {
        return;
    }
    let directory = tempfile::tempdir().expect("a directory");
    let [key, certificate] = ["tls.key", "tls.crt"].map(|name| directory.path().join(name).display().to_string());
    let issue = || {
        let ca = CertificateAuthority::new("an authority", current_validity()).expect("a CA");
        let issued = ca.issue("node", &["localhost", "127.0.0.1"], current_validity()).expect("a certificate");
        std::fs::write(&key, &*issued.key).expect("a file");
        std::fs::write(&certificate, &issued.certificate).expect("a file");
        ca
    };
    let first_ca = issue();
    let sets = [
        ("listeners", "SSL://127.0.0.1:0"),
        ("leat.http.listen", "127.0.0.1:0"),
        ("ssl.key.location", key.as_str()),
        ("ssl.certificate.location", certificate.as_str()),
    ];
    let broker = crate::harness::start(&directory.path().join("data"), &sets).expect("a broker");
    let connects = |address, ca: &CertificateAuthority| {
        Client::encrypted(address, &[("ssl.truststore.certificates", ca.certificate())]).is_ok()
    };
    assert!(connects(broker.address(), &first_ca) && connects(broker.http_addresses()[0], &first_ca));
    let second_ca = issue();
    wait_until("the broker has the new certificate", || connects(broker.address(), &second_ca));
}

#[test]
fn a_client_without_tls_learns_nothing() {
    if skip_unless_leat("a_client_without_tls_learns_nothing") {
        return;
    }
    let secured_broker = SecuredBroker::start("SSL", &[]);
    let mut client = Client::plain(secured_broker.broker.address());
    let frame = crate::harness::frame(12, 1, &MetadataRequest::default());
    // The broker sends a TLS alert, which is not a valid frame.
    let response = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| client.exchange(&frame)));
    assert!(response.map_or(true, |response| response.is_none()));
    secured_broker.connect();
}
