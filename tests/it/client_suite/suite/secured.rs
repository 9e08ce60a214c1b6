//! Clients of a broker with TLS and SASL authentication.

use std::sync::atomic::Ordering;
use std::time::Duration;

use leat_client::{Admin, AdminConfig, Consumer, Error, Login, Producer, ProducerRecord, SecurityProtocol, Start};
use leat_tests::wait::wait_until_async;

use super::auth_proxy::{PASSWORD, TOKEN, USER};
use super::faults::is_one_broker;
use super::{TIMEOUT, auth_proxy, first, numbers, read, topic};

/// Longer than any test.
const LONG_SESSION: Duration = Duration::from_secs(3600);

/// Short enough for several reauthentications during the test.
const SHORT_SESSION: Duration = Duration::from_secs(3);

pub(crate) async fn reauthentication_happens_while_records_flow(bootstrap: &str) {
    if !is_one_broker(bootstrap).await {
        return;
    }
    let topic = topic(bootstrap, "secured", 1).await;
    let proxy = auth_proxy::start(bootstrap, SHORT_SESSION).await;
    let directory = tempfile::tempdir().unwrap();
    let (ca, file) = (directory.path().join("ca.pem"), directory.path().join("client.properties"));
    std::fs::write(&ca, &proxy.ca).unwrap();
    let java = format!(
        "bootstrap.servers={}\nsecurity.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-512\nssl.truststore.type=PEM\n\
         ssl.truststore.location={}\nmetric.reporters=\nsasl.jaas.config=\
         org.apache.kafka.common.security.scram.ScramLoginModule required \\\n  username=\"{USER}\" password=\"{PASSWORD}\";\n",
        proxy.address,
        ca.display()
    );
    std::fs::write(&file, java).unwrap();
    let producer = Producer::builder().properties_file(&file).unwrap().build().await.unwrap();
    let consumer = Consumer::builder()
        .bootstrap(&proxy.address)
        .set("security.protocol", "sasl_ssl")
        .and_then(|config| config.set("sasl.mechanisms", "SCRAM-SHA-256"))
        .and_then(|config| config.set("sasl.username", USER))
        .and_then(|config| config.set("sasl.password", PASSWORD))
        .and_then(|config| config.set("ssl.ca.pem", &proxy.ca))
        .unwrap();
    let consumer = consumer.build().await.unwrap();
    consumer.assign(&[first(&topic)]).await.unwrap();
    consumer.seek_all(Start::Earliest).await.unwrap();
    let (mut sent, mut connections) = (0, None);
    wait_until_async("each connection has authenticated three times", async || {
        let record = ProducerRecord::to(topic.as_str()).partition(0).value(sent.to_string());
        producer.send(record).await.unwrap().await.unwrap();
        assert_eq!(numbers(&read(&consumer, 1).await), [sent]);
        sent += 1;
        let count = *connections.get_or_insert_with(|| proxy.connection_counter.load(Ordering::Relaxed));
        proxy.authentications.load(Ordering::Relaxed) >= 3 * count
    })
    .await;
    assert_eq!(Some(proxy.connection_counter.load(Ordering::Relaxed)), connections, "no connection was lost");
}

pub(crate) async fn a_rejected_client_gets_the_reason_at_once(bootstrap: &str) {
    if !is_one_broker(bootstrap).await {
        return;
    }
    let proxy = auth_proxy::start(bootstrap, LONG_SESSION).await;
    let trusting = || Admin::builder().bootstrap(&proxy.address).set("ssl.truststore.certificates", &proxy.ca).unwrap();
    for login in [
        Login::plain(USER, PASSWORD),
        Login::scram_sha_256(USER, PASSWORD),
        Login::token(async || Ok::<_, String>(TOKEN.to_owned())),
    ] {
        trusting().login(login).build().await.unwrap().describe_cluster().await.unwrap();
    }
    let rejected = async |config: AdminConfig| {
        let error = config.default_api_timeout(TIMEOUT).build().await.unwrap_err();
        assert!(matches!(error, Error::Authentication { .. }) && !error.is_retryable(), "{error:?}");
        error.to_string()
    };
    for login in [Login::plain(USER, "hunter2"), Login::scram_sha_512(USER, "hunter2")] {
        let message = rejected(trusting().login(login)).await;
        assert!(message.contains("rejected user ann") && message.contains("wrong credentials"), "{message}");
        assert!(!message.contains("hunter2"), "{message}");
    }
    let message = rejected(trusting().login(Login::token(async || Err::<String, _>("the issuer is away")))).await;
    assert!(message.contains("the issuer is away"), "{message}");
    let other = auth_proxy::start(bootstrap, LONG_SESSION).await;
    let untrusting = Admin::builder().bootstrap(&proxy.address).set("ssl.truststore.certificates", &other.ca).unwrap();
    let message = rejected(untrusting.login(Login::plain(USER, PASSWORD))).await;
    assert!(message.contains("not signed by a CA that this client trusts"), "{message}");
    let port = proxy.address.rsplit_once(':').unwrap().1;
    let message = rejected(trusting().bootstrap(format!("localhost:{port}")).login(Login::plain(USER, PASSWORD))).await;
    assert!(message.contains("not valid"), "{message}");
    let message = rejected(Admin::builder().bootstrap(&proxy.address)).await;
    assert!(message.contains("speaks TLS"), "{message}");
    let message =
        rejected(trusting().security_protocol(SecurityProtocol::SaslPlaintext).login(Login::plain(USER, PASSWORD)))
            .await;
    assert!(message.contains("speaks TLS"), "{message}");
}
