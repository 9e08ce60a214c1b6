//! Runs the cluster procedures of docs/guides/security.md as written, on three brokers, while a producer
//! and a consumer run. `pages.rs` runs the page's `console` blocks, which need only one broker.
//!
//! ```text
//! page     the steps that a section prescribes
//! cluster  three brokers, and the shell of their operator
//! clients  the producer and the consumer
//! ```

mod clients;
mod cluster;
mod page;

use std::fs;
use std::time::{SystemTime, UNIX_EPOCH};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _};
use serde_json::json;

use self::clients::Clients;
use self::cluster::Deployment;
use self::page::Step;
use crate::harness::wait_until;

const PREPARE: &str = "Create certificates and the administrator's credentials";
const NEW_CLUSTER: &str = "Start a new cluster";
const RUNNING_CLUSTER: &str = "Secure a running cluster";
const ROTATE_PASSWORD: &str = "Rotate a password";
const RENEW_CERTIFICATES: &str = "Renew the certificates";
const REPLACE_CA: &str = "Replace the CA";
const OAUTH: &str = "OAuth";
/// Its `sh` block needs Kafka's tools, so tests/compat runs it.
const QUICK_START: &str = "Quick start";

/// Carries out a section's steps. The clients must make progress after each.
fn follow(section: &str, cluster: &mut Deployment, clients: &mut Clients) {
    let steps = page::steps(section);
    assert!(!steps.is_empty(), "the page has no procedure `{section}`");
    for step in steps {
        match step {
            Step::Save { name, contents } => fs::write(cluster.path(&name), contents).unwrap(),
            Step::Run(script) => cluster.run(&script),
            Step::Output { command, excerpt } => {
                let output = cluster.try_run(&command).out;
                assert!(output.contains(&excerpt), "{command} prints:\n{output}\nThe page shows:\n{excerpt}");
            }
            Step::Configure(diff) => {
                cluster.configure(&diff);
                for broker in cluster.running() {
                    cluster.restart(broker);
                    clients.wait_for_progress();
                }
            }
            Step::StartClients(file) => {
                cluster.wait_until_permitted(&file);
                clients.restart(&cluster.path(&file));
            }
        }
        clients.wait_for_progress();
    }
}

#[test]
fn every_procedure_of_the_page_has_a_test() {
    let tested =
        [QUICK_START, PREPARE, NEW_CLUSTER, RUNNING_CLUSTER, ROTATE_PASSWORD, RENEW_CERTIFICATES, REPLACE_CA, OAUTH];
    for section in page::headings().filter(|section| !page::steps(section).is_empty()) {
        assert!(tested.contains(&section), "no test follows `{section}`");
    }
}

#[test]
#[ignore = "needs bash and openssl"]
fn a_running_cluster_is_secured_and_a_password_rotated_without_losing_a_record() {
    let (mut cluster, mut clients) = (Deployment::new(), Clients::new());
    cluster.start_open();
    clients.restart(&cluster.path("anonymous.properties"));
    clients.wait_for_progress();

    follow(PREPARE, &mut cluster, &mut clients);
    follow(RUNNING_CLUSTER, &mut cluster, &mut clients);
    cluster.try_run("leat topic list --command-config anonymous.properties").failed(3);
    assert_eq!(cluster.scrape(None), [401; 3]);

    follow(ROTATE_PASSWORD, &mut cluster, &mut clients);
    wait_until("the old password is rejected", || {
        cluster.try_run("leat topic list --command-config ann.properties").err.contains("rejected user ann")
    });
    clients.finish();
}

#[test]
#[ignore = "needs bash and openssl"]
fn a_new_cluster_gets_new_certificates_a_new_ca_and_oauth_without_losing_a_record() {
    let (mut cluster, mut clients) = (Deployment::new(), Clients::new());
    follow(PREPARE, &mut cluster, &mut clients);
    follow(NEW_CLUSTER, &mut cluster, &mut clients);

    cluster.run("cp ca.pem first-ca.pem");
    for section in [RENEW_CERTIFICATES, REPLACE_CA] {
        let previous = cluster.served_certificates();
        follow(section, &mut cluster, &mut clients);
        assert!(cluster.served_certificates().iter().all(|certificate| !previous.contains(certificate)));
    }
    let error = cluster.try_run("leat topic list --property ssl.truststore.location=first-ca.pem").failed(1);
    assert!(error.contains("certificate"), "{error}");

    // The rolling restart also makes each broker connect to peers that have reloaded their files.
    act_as_identity_provider(&cluster);
    follow(OAUTH, &mut cluster, &mut clients);
    cluster.run("leat doctor");
    clients.finish();
    // Without --http, the address is discovered, and the certificate names only the host.
    assert!(cluster.try_run("leat sql -e 'SHOW TOPICS'").ok().contains("flights"));
}

/// Publishes a signing key, and issues the file `token` for the user `ann`.
fn act_as_identity_provider(cluster: &Deployment) {
    let (algorithm, random) = (&ECDSA_P256_SHA256_FIXED_SIGNING, SystemRandom::new());
    let pkcs8 = EcdsaKeyPair::generate_pkcs8(algorithm, &random).unwrap();
    let key = EcdsaKeyPair::from_pkcs8(algorithm, pkcs8.as_ref(), &random).unwrap();
    let (x, y) = key.public_key().as_ref()[1..].split_at(32);
    let public = json!({"kty": "EC", "crv": "P-256", "kid": "1", "x": BASE64.encode(x), "y": BASE64.encode(y)});
    fs::write(cluster.path(cluster::JWKS_FILE), json!({"keys": [public]}).to_string()).unwrap();

    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
    let claims =
        json!({"iss": "https://login.example/realms/main", "aud": "leat", "sub": "ann", "iat": now, "exp": now + 3600});
    let message = [json!({"alg": "ES256", "kid": "1"}), claims].map(|part| BASE64.encode(part.to_string())).join(".");
    let signature = BASE64.encode(key.sign(&random, message.as_bytes()).unwrap());
    fs::write(cluster.path("token"), format!("{message}.{signature}")).unwrap();
}
