//! OAUTHBEARER authentication with tokens of an issuer whose keys the broker fetches.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{SystemTime, UNIX_EPOCH};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use leat_client::sql::Sql;
use leat_client::{Admin, AdminConfig, Error, Login, NewTopic, SecurityProtocol};
use leat_protocol::ErrorCode;
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::client::Client;
use super::postgres_client::Handshake;
use crate::harness::{Broker, TIMEOUT, free_port, skip_unless_leat, start, wait_until_async};

/// A signing key with its key id.
struct Key {
    id: &'static str,
    random: SystemRandom,
    pair: EcdsaKeyPair,
}

impl Key {
    fn new(id: &'static str) -> Self {
        let random = SystemRandom::new();
        let pkcs8 = EcdsaKeyPair::generate_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, &random).expect("a key");
        let pair = EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, pkcs8.as_ref(), &random);
        Self { id, random, pair: pair.expect("a pair") }
    }

    /// The JWKS document that the issuer publishes.
    fn jwks_document(&self) -> String {
        let point = &self.pair.public_key().as_ref()[1..];
        let (x, y) = (BASE64.encode(&point[..32]), BASE64.encode(&point[32..]));
        json!({"keys": [{"kty": "EC", "crv": "P-256", "use": "sig", "kid": self.id, "x": x, "y": y}]}).to_string()
    }

    fn sign(&self, claims: &Value) -> String {
        let head = json!({"alg": "ES256", "kid": self.id});
        let message = format!("{}.{}", BASE64.encode(head.to_string()), BASE64.encode(claims.to_string()));
        let signature = self.pair.sign(&self.random, message.as_bytes()).expect("a signature");
        format!("{message}.{}", BASE64.encode(signature))
    }

    /// A token that is valid for one minute.
    fn token(&self, user: &str) -> String {
        self.sign(&claims(user))
    }
}

fn claims(user: &str) -> Value {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("a clock").as_secs();
    json!({"iss": "https://issuer.example", "aud": ["leat"], "preferred_username": user, "iat": now, "exp": now + 60})
}

/// Serves `text` over HTTP until the test ends. `None` simulates an issuer outage.
fn serve(port: u16, text: Arc<Mutex<Option<String>>>) {
    let listener = TcpListener::bind(("127.0.0.1", port)).expect("a port");
    thread::spawn(move || {
        for stream in listener.incoming().map_while(Result::ok) {
            let mut reader = BufReader::new(&stream);
            let mut line = String::new();
            while reader.read_line(&mut line).is_ok_and(|read| read > 2) {
                line.clear();
            }
            let text = text.lock().expect("a lock").clone();
            let (status, body) = text.map_or(("500 Ill", String::new()), |text| ("200 OK", text));
            let length = body.len();
            let _ = write!(&stream, "HTTP/1.1 {status}\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n{body}");
        }
    });
}

fn broker(directory: &TempDir, jwks_url: &str) -> Broker {
    let sets = [
        ("listeners", "SASL_PLAINTEXT://127.0.0.1:0"),
        ("sasl.enabled.mechanisms", "SCRAM-SHA-512,OAUTHBEARER"),
        ("sasl.oauthbearer.expected.issuer", "https://issuer.example"),
        ("sasl.oauthbearer.expected.audience", "kafka,leat"),
        ("sasl.oauthbearer.sub.claim.name", "preferred_username"),
        // With the listener prefix, as in Kafka configuration files.
        ("listener.name.sasl_plaintext.oauthbearer.sasl.oauthbearer.jwks.endpoint.url", jwks_url),
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("super.users", "User:ann"),
        ("leat.http.listen", "127.0.0.1:0"),
        ("leat.postgres.listen", "127.0.0.1:0"),
        ("connection.failed.authentication.delay.ms", "0"),
    ];
    start(directory.path(), &sets).expect("a broker")
}

fn config(token: String) -> AdminConfig {
    let login = Login::token(move || std::future::ready(Ok::<_, Error>(token.clone())));
    Admin::builder().security_protocol(SecurityProtocol::SaslPlaintext).login(login)
}

async fn connect(broker: &Broker, token: String) -> Result<Admin, Error> {
    config(token).bootstrap(broker.bootstrap()).build().await
}

/// Whether authentication with this token succeeds within the broker's key refresh interval.
async fn wait_until_accepted(broker: &Broker, token: &str) {
    wait_until_async("the token is accepted", async || connect(broker, token.to_owned()).await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn issuer_token_authenticates_its_user() {
    if skip_unless_leat("issuer_token_authenticates_its_user") {
        return;
    }
    let (directory, port, old_key) = (tempfile::tempdir().expect("a directory"), free_port(), Key::new("old"));
    let published = Arc::new(Mutex::new(None));
    serve(port, published.clone());
    let running = broker(&directory, &format!("http://127.0.0.1:{port}/keys?version=1"));

    // An issuer outage blocks authentication only while it lasts.
    let rejected = connect(&running, old_key.token("ann")).await;
    assert!(matches!(rejected, Err(Error::Authentication { .. })), "{rejected:?}");
    *published.lock().expect("a lock") = Some(old_key.jwks_document());
    wait_until_accepted(&running, &old_key.token("ann")).await;

    // The token has the permissions of its user.
    let ann = connect(&running, old_key.token("ann")).await.expect("ann");
    let created = ann.create_topics(&[NewTopic::new("flights")], false).await.expect("a response");
    assert!(created[0].is_ok(), "{created:?}");
    let bob = connect(&running, old_key.token("bob")).await.expect("bob");
    let created = bob.create_topics(&[NewTopic::new("others")], false).await.expect("a response");
    assert_eq!(
        created[0].as_ref().expect_err("bob has no permissions").code(),
        Some(ErrorCode::TOPIC_AUTHORIZATION_FAILED)
    );

    // The broker picks up a key rotation.
    let new_key = Key::new("new");
    *published.lock().expect("a lock") = Some(new_key.jwks_document());
    wait_until_accepted(&running, &new_key.token("ann")).await;
    assert!(connect(&running, old_key.token("ann")).await.is_err());

    // SQL accepts the same tokens.
    let sql = |token| Sql::new(running.http_addresses()[0].to_string()).secured(&config(token)).expect("a session");
    sql(new_key.token("ann")).execute("SHOW TOPICS").await.expect("ann");
    assert!(sql(old_key.token("ann")).execute("SHOW TOPICS").await.is_err());

    // A waiting query ends with its token.
    let mut short_lived = claims("ann");
    short_lived["exp"] = json!(short_lived["iat"].as_u64().expect("a time") + 5);
    let result = tokio::time::timeout(TIMEOUT, sql(new_key.sign(&short_lived)).execute("PRINT flights")).await;
    let error = result.expect("an end").expect_err("an expiry").to_string();
    assert!(error.contains("session has expired"), "{error}");
}

#[test]
fn rejected_token_gets_the_standard_error_response() {
    if skip_unless_leat("rejected_token_gets_the_standard_error_response") {
        return;
    }
    let (directory, jwks_dir, key) =
        (tempfile::tempdir().expect("a directory"), tempfile::tempdir().expect("one"), Key::new("a"));
    let file = jwks_dir.path().join("keys.json");
    std::fs::write(&file, key.jwks_document()).expect("a file");
    let running = broker(&directory, &format!("file://{}", file.display()));
    let authenticate = |token: &str, user: &str| {
        let mut client = Client::plain(running.address());
        assert_eq!(client.handshake("OAUTHBEARER").error_code, ErrorCode::NONE);
        let response = client.authenticate(format!("n,{user},\u{1}auth=Bearer {token}\u{1}\u{1}").as_bytes());
        (client, response)
    };

    // The session expires with the token.
    let (_, response) = authenticate(&key.token("ann"), "a=ann");
    assert_eq!((response.error_code, response.auth_bytes.len()), (ErrorCode::NONE, 0));
    assert!((1..=60_000).contains(&response.session_lifetime_ms), "{response:?}");
    let (_, response) = authenticate(&key.token("ann"), "a=admin");
    assert_eq!(response.error_code, ErrorCode::SASL_AUTHENTICATION_FAILED);

    let token_with_claim = |claim: &str, value: Value| {
        let mut claims = claims("ann");
        claims[claim] = value;
        key.sign(&claims)
    };
    for token in [
        token_with_claim("iss", json!("https://other.example")),
        token_with_claim("aud", json!("another program")),
        token_with_claim("aud", Value::Null),
        token_with_claim("exp", json!(1_700_000_000)),
        Key::new("a").token("ann"),
        "a.b.c".to_owned(),
    ] {
        let (mut client, response) = authenticate(&token, "");
        assert_eq!(
            (response.error_code, &*response.auth_bytes),
            (ErrorCode::NONE, &br#"{"status":"invalid_token"}"#[..])
        );
        let last = client.authenticate(b"\x01");
        assert_eq!(last.error_code, ErrorCode::SASL_AUTHENTICATION_FAILED);
        assert_eq!(last.error_message.as_deref(), Some(r#"{"status":"invalid_token"}"#));
        assert!(client.call(1, &leat_protocol::messages::MetadataRequest::default()).is_none());
    }
}

/// Other brokers have accepted any token when part of the configuration was missing.
#[test]
fn oauthbearer_requires_issuer_audience_and_jwks_url() {
    let directory = tempfile::tempdir().expect("a directory");
    let all = [
        ("sasl.oauthbearer.jwks.endpoint.url", "http://127.0.0.1:1/keys"),
        ("sasl.oauthbearer.expected.issuer", "https://issuer.example"),
        ("sasl.oauthbearer.expected.audience", "leat"),
    ];
    for missing in all {
        let mut sets = vec![("listeners", "SASL_PLAINTEXT://127.0.0.1:0"), ("sasl.enabled.mechanisms", "OAUTHBEARER")];
        sets.extend(all.into_iter().filter(|set| *set != missing));
        let error = start(directory.path(), &sets).expect_err("an error");
        assert!(error.contains(missing.0), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_postgresql_client_sends_its_token_as_the_password() {
    if skip_unless_leat("a_postgresql_client_sends_its_token_as_the_password") {
        return;
    }
    let (key, port, directory) = (Key::new("one"), free_port(), tempfile::tempdir().expect("a directory"));
    serve(port, Arc::new(Mutex::new(Some(key.jwks_document()))));
    let broker = broker(&directory, &format!("http://127.0.0.1:{port}/keys"));
    wait_until_accepted(&broker, &key.token("ann")).await;
    let log_in = |user, token: String| Handshake::plain(&broker).log_in(user, &token);
    assert_eq!(log_in("oauthbearer", key.token("ann")), "password as ann");
    assert_eq!(log_in("oauthbearer", key.token("bob")), "password 42501");
    assert_eq!(log_in("oauthbearer", Key::new("one").token("ann")), "password 28P01");
    assert_eq!(log_in("ann", key.token("ann")), "password 28P01");
}
