//! The HTTP port has the principals, session lifetimes and permissions of the Kafka listeners, and
//! no credentials travel to it unencrypted from another machine.

use std::io::ErrorKind;
use std::net::TcpListener;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use leat_client::sql::Sql;
use leat_client::{
    Acl, AclOperation, AclResource, Admin, AdminConfig, Error, Login, NewDelegationToken, NewTopic, ScramChange,
    ScramMechanism, SecurityProtocol,
};
use leat_security::authority::{CertificateAuthority, IssuedCertificate};
use tokio::time::timeout;

use super::fixture::{Fixture, audit_until, config, login};
use super::{SecuredBroker, current_validity, write};
use crate::harness::networks::rerun_in_namespace;
use crate::harness::{Broker, TIMEOUT, Target, create_topic, skip_unless_leat, start};
use crate::http::{get, start_with_http};
use crate::http_connections::HttpConnection;

const HTTP: (&str, &str) = ("leat.http.listen", "127.0.0.1:0");
const AUTHORIZER: (&str, &str) = ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");

/// The configuration of a client that trusts `ca`, with or without a certificate.
fn tls_config(ca: &CertificateAuthority, identity: Option<&IssuedCertificate>) -> AdminConfig {
    let mut properties = vec![("ssl.truststore.certificates", ca.certificate())];
    if let Some(IssuedCertificate { key, certificate }) = identity {
        properties
            .extend([("ssl.keystore.key", key.as_str()), ("ssl.keystore.certificate.chain", certificate.as_str())]);
    }
    let config = Admin::builder().security_protocol(SecurityProtocol::Ssl);
    properties.into_iter().fold(config, |config, (key, value)| config.set(key, value).expect("a property"))
}

async fn show_topics(broker: &Broker, config: &AdminConfig) -> Result<(), Error> {
    Sql::new(broker.http_addresses()[0].to_string()).secured(config)?.execute("SHOW TOPICS").await.map(drop)
}

#[track_caller]
fn assert_rejected(result: Result<(), Error>, expected: &str) {
    assert!(matches!(&result, Err(Error::Authentication { reason, .. }) if reason.contains(expected)), "{result:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn client_certificates_are_required_and_mapped_as_on_the_listener() {
    if skip_unless_leat("client_certificates_are_required_and_mapped_as_on_the_listener") {
        return;
    }
    let directory = tempfile::tempdir().expect("a directory");
    let audit = directory.path().join("audit.log");
    let SecuredBroker { broker, ca, .. } = &SecuredBroker::start(
        "SSL",
        &[
            HTTP,
            AUTHORIZER,
            ("listener.name.ssl.ssl.client.auth", "required"),
            ("listener.name.ssl.ssl.principal.mapping.rules", "RULE:^CN=(ann|bob)$/$1/"),
            ("super.users", "User:ann"),
            ("leat.audit.file", audit.to_str().expect("a UTF-8 path")),
        ],
    );
    let http = broker.http_addresses()[0];
    assert_eq!(["/healthz", "/readyz", "/metrics"].map(|path| get(http, path).0), [200, 200, 401]);
    assert_rejected(show_topics(broker, &Admin::builder()).await, "client certificate");
    assert_rejected(show_topics(broker, &tls_config(ca, None)).await, "client certificate");
    // No listener accepts the password of the stored user.
    let with_password = tls_config(ca, None).login(Login::plain("admin", "admin-secret"));
    assert_rejected(show_topics(broker, &with_password).await, "client certificate");

    let as_user = |user| tls_config(ca, Some(&ca.issue(user, &[], current_validity()).expect("a certificate")));
    show_topics(broker, &as_user("ann")).await.expect("a super user");
    assert_rejected(show_topics(broker, &as_user("bob")).await, "SQL requires a permission");
    audit_until(&audit, |event| event["event"] == "refused" && event["name"] == "*");
    assert_rejected(show_topics(broker, &as_user("eve")).await, "401");
    audit_until(&audit, |event| event["user"] == "CN=eve" && event["mechanism"] == "HTTP");

    let other_ca = CertificateAuthority::new("another authority", current_validity()).expect("a CA");
    let untrusted = other_ca.issue("ann", &[], current_validity()).expect("a certificate");
    assert_rejected(show_topics(broker, &tls_config(ca, Some(&untrusted))).await, "rejected the client certificate");
    audit_until(&audit, |event| event["refused"].as_str().is_some_and(|reason| reason.contains("UnknownIssuer")));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_password_is_not_enough_if_its_listener_also_requires_a_certificate() {
    if skip_unless_leat("a_password_is_not_enough_if_its_listener_also_requires_a_certificate") {
        return;
    }
    let SecuredBroker { broker, ca, .. } =
        &SecuredBroker::start("SASL_SSL", &[HTTP, ("listener.name.sasl_ssl.ssl.client.auth", "required")]);
    let (certificate, password) =
        (ca.issue("ann", &[], current_validity()).expect("a certificate"), Login::plain("admin", "admin-secret"));
    assert_rejected(show_topics(broker, &tls_config(ca, None).login(password.clone())).await, "401");
    assert_rejected(show_topics(broker, &tls_config(ca, Some(&certificate))).await, "401");
    show_topics(broker, &tls_config(ca, Some(&certificate)).login(password)).await.expect("both");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_delegation_token_acts_as_its_owner_until_it_is_expired() {
    if skip_unless_leat("a_delegation_token_acts_as_its_owner_until_it_is_expired") {
        return;
    }
    let fixture = Fixture::start(&[]).await;
    let ann = fixture.connect(login("ann")).await.expect("ann");
    let token = ann.create_delegation_token(&NewDelegationToken::default()).await.expect("a token");
    assert_rejected(show_topics(&fixture.broker, &config(token.login())).await, "SQL requires a permission");
    fixture.allow_ann_all_topics().await;
    show_topics(&fixture.broker, &config(token.login())).await.expect("as ann");
    assert_eq!(fixture.metrics(&token.id, "d3Jvbmc=").0, 401);
    ann.expire_delegation_token(&token).await.expect("the owner");
    assert_rejected(show_topics(&fixture.broker, &config(token.login())).await, "401");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_request_of_a_connection_is_authenticated_with_the_current_password() {
    if skip_unless_leat("each_request_of_a_connection_is_authenticated_with_the_current_password") {
        return;
    }
    let fixture = Fixture::start(&[]).await;
    let mut connection = HttpConnection::open(fixture.http());
    let mut status = |credentials: &str| {
        let header = format!("Authorization: Basic {}\r\n", BASE64.encode(credentials));
        connection.request("GET /schemas/types", &header, "").status
    };
    let attempts = ["ann:ann", "ann:ann", "ann:wrong", "ann:", "admin:ann", "ann:ann"];
    assert_eq!(attempts.map(&mut status), [200, 200, 401, 401, 401, 200]);
    fixture.alter_user(ScramChange::set("ann", ScramMechanism::Sha512, "new: é")).await;
    assert_eq!(["ann:ann", "ann:new: é", "ann:new: é"].map(&mut status), [401, 200, 200]);
    fixture.alter_user(ScramChange::delete("ann", ScramMechanism::Sha512)).await;
    assert_eq!(["ann:new: é", "admin:admin"].map(&mut status), [401, 200]);
    connection.request("GET /schemas/types", "", "").assert_json_error(401);

    let is_login = |event: &serde_json::Value, principal: &str| {
        event["mechanism"] == "HTTP" && event["refused"].is_null() && event["principal"] == principal
    };
    let events = fixture.audit_until(|event| is_login(event, "User:admin"));
    assert_eq!(events.iter().filter(|event| is_login(event, "User:ann")).count(), 1, "{events:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_waiting_query_ends_with_its_session() {
    if skip_unless_leat("a_waiting_query_ends_with_its_session") {
        return;
    }
    let (broker, http, _directory) = start_with_http(&[
        ("listeners", "PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0"),
        ("leat.bootstrap.user", "admin:admin"),
        ("connections.max.reauth.ms", "1000"),
    ]);
    create_topic(&mut Target::of(&broker).connect(), "t", 1, &[]);
    let mut sql = Sql::new(http.to_string()).secured(&config(login("admin"))).expect("a session");
    let error = timeout(TIMEOUT, sql.execute("PRINT t")).await.expect("an end").expect_err("an expiry");
    assert!(error.to_string().contains("session has expired"), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn metrics_need_describe_on_the_cluster() {
    if skip_unless_leat("metrics_need_describe_on_the_cluster") {
        return;
    }
    let fixture = Fixture::start(&[]).await;
    fixture.admin.create_topic(NewTopic::new("merger-plans")).await.expect("a topic");
    let (status, response) = fixture.metrics("ann", "ann");
    assert!(status == 403 && response.contains("leat acl add 'ann' --allow describe --cluster"), "{response}");
    fixture.audit_until(|event| event["event"] == "refused" && event["resource"] == "Cluster");
    fixture.add_acl(Acl::allow("User:ann", AclOperation::Describe, AclResource::Cluster, "kafka-cluster")).await;
    let (status, response) = fixture.metrics("ann", "ann");
    assert!(status == 200 && response.contains("leat_connections_open"), "{response}");

    // Anonymous clients need the permission too, unless metrics are open. Probes never do.
    for (is_open, expected) in [("false", 403), ("true", 200)] {
        let (_broker, http, _directory) = start_with_http(&[AUTHORIZER, ("leat.http.metrics.open", is_open)]);
        assert_eq!(["/metrics", "/healthz", "/readyz"].map(|path| get(http, path).0), [expected, 200, 200]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn on_loopback_the_certificate_may_name_a_bootstrap_server() {
    if skip_unless_leat("on_loopback_the_certificate_may_name_a_bootstrap_server") {
        return;
    }
    let (directory, ca) =
        (tempfile::tempdir().expect("a directory"), CertificateAuthority::new("a", current_validity()));
    let (ca, keystore) = (ca.expect("a CA"), directory.path().join("node.pem"));
    let keystore = keystore.to_str().expect("a UTF-8 path");
    write(keystore, &ca.issue("node", &["one.example"], current_validity()).expect("a certificate"));
    // Only the listener has a keystore, so HTTPS uses that.
    let settings = [HTTP, ("listeners", "SSL://127.0.0.1:0"), ("listener.name.ssl.ssl.keystore.location", keystore)];
    let broker = start(&directory.path().join("data"), &settings).expect("a broker");
    // A SQL session uses these names only to verify the certificate.
    let with_bootstrap = |servers| tls_config(&ca, None).bootstrap(servers);
    assert_rejected(show_topics(&broker, &with_bootstrap("two.example:9092")).await, "certificate is not valid");
    show_topics(&broker, &with_bootstrap("two.example:9092,one.example:9092")).await.expect("the second");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ip, unshare and user namespaces"]
async fn no_credentials_travel_unencrypted_to_another_address() {
    if skip_unless_leat("no_credentials_travel_unencrypted_to_another_address") {
        return;
    }
    if !rerun_in_namespace("security::http_access::no_credentials_travel_unencrypted_to_another_address") {
        return;
    }
    crate::harness::networks::run("ip", "address add 10.1.0.1/32 dev lo");
    let server = TcpListener::bind("10.1.0.1:0").expect("a port");
    server.set_nonblocking(true).expect("a socket");
    let token = Login::token(async || Ok::<_, Error>("a.b.c".to_owned()));
    for login in [login("ann"), Login::plain("ann", "ann"), Login::delegation_token("id", "c2VjcmV0"), token] {
        let sql = Sql::new(server.local_addr().expect("an address").to_string()).secured(&config(login));
        let result = timeout(TIMEOUT, sql.expect("a session").execute("SHOW TOPICS")).await.expect("a refusal");
        assert_rejected(result.map(drop), "SASL_SSL");
        assert_eq!(server.accept().expect_err("no connection").kind(), ErrorKind::WouldBlock);
    }

    // The broker neither asks for credentials nor accepts them.
    let fixture =
        Fixture::start(&[("listeners", "SASL_PLAINTEXT://10.1.0.1:0"), ("leat.http.listen", "10.1.0.1:0")]).await;
    assert_eq!(["/metrics", "/healthz"].map(|path| get(fixture.http(), path).0), [403, 200]);
    let (status, response) = fixture.metrics("admin", "admin");
    assert!(status == 403 && response.contains("use https"), "{response}");
    // An explicit Kafka configuration keeps working.
    fixture.connect(Login::plain("ann", "ann")).await.expect("PLAIN over SASL_PLAINTEXT");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn logging_out_revokes_that_session_and_no_other() {
    if skip_unless_leat("logging_out_revokes_that_session_and_no_other") {
        return;
    }
    let fixture = Fixture::start(&[]).await;
    let mut connection = HttpConnection::open(fixture.http());
    let password = format!("Authorization: Basic {}\r\n", BASE64.encode("ann:ann"));
    let [ended, other] = [(); 2].map(|()| {
        let created = connection.request("POST /v1/session", &password, "");
        let created: serde_json::Value = serde_json::from_str(&created.body).unwrap();
        format!("Authorization: Session {}\r\n", created["token"].as_str().unwrap())
    });
    connection.request("DELETE /v1/session", &password, "").assert_json_error(403);
    assert_eq!(connection.request("DELETE /v1/session", &ended, "").status, 204);
    for request in ["GET /v1/session", "GET /schemas/types"] {
        assert_eq!([&ended, &other, &password].map(|it| connection.request(request, it, "").status), [401, 200, 200]);
    }
}
