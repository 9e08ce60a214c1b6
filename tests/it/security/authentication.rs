use std::fs;
use std::path::Path;
use std::thread;
use std::time::Duration;

use leat_protocol::messages::{
    AlterUserScramCredentialsRequest, ApiVersionsRequest, DescribeUserScramCredentialsRequest, MetadataRequest,
    SaslAuthenticateRequest, SaslHandshakeRequest, ScramCredentialDeletion, ScramCredentialUpsertion, UserName,
};
use leat_protocol::{Bytes, ErrorCode};
use leat_security::scram::{self, Mechanism};

use super::{Client, SecuredBroker};
use crate::harness::{frame, skip_unless_leat};

const ALL_MECHANISMS: (&str, &str) = ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512");

fn is_served(client: &mut Client) -> bool {
    client.call(12, &MetadataRequest::default()).is_some()
}

/// Sets a password, as Kafka's tools do.
fn scram_upsertion(user: &str, mechanism: Mechanism, password: &str, iterations: u32) -> ScramCredentialUpsertion {
    let salt = b"some salt of a tool";
    ScramCredentialUpsertion {
        name: user.into(),
        mechanism: mechanism.code(),
        iterations: iterations.cast_signed(),
        salt: Bytes::from_static(salt),
        salted_password: Bytes::copy_from_slice(&mechanism.salted_password(password, salt, iterations)),
    }
}

fn admin(secured_broker: &SecuredBroker) -> Client {
    let mut client = secured_broker.connect();
    assert_eq!(client.authenticate_scram(Mechanism::Sha512, "admin", "admin-secret").error_code, ErrorCode::NONE);
    client
}

#[test]
fn a_bootstrap_user_that_is_not_created_is_logged() {
    if skip_unless_leat("a_bootstrap_user_that_is_not_created_is_logged") {
        return;
    }
    let mut cluster = crate::harness::Cluster::start(1, &["leat.bootstrap.user=Admin:password"]);
    cluster.terminate(1);
    cluster.launch_command(1, cluster.command(1).args(["--set", "leat.bootstrap.user=admin:password"]));
    cluster.wait_until_serving();
    assert!(cluster.log(1).contains("ignoring leat.bootstrap.user"), "{}", cluster.log(1));
}

#[test]
fn bootstrap_user_authenticates_with_each_mechanism_and_creates_users() {
    if skip_unless_leat("bootstrap_user_authenticates_with_each_mechanism_and_creates_users") {
        return;
    }
    let secured_broker = SecuredBroker::start("SASL_SSL", &[ALL_MECHANISMS]);
    for mechanism in Mechanism::ALL {
        let mut client = secured_broker.connect();
        assert_eq!(client.authenticate_scram(mechanism, "admin", "admin-secret").error_code, ErrorCode::NONE);
        assert!(is_served(&mut client));
    }
    let mut client = secured_broker.connect();
    assert_eq!(client.authenticate_plain("admin", "admin-secret").error_code, ErrorCode::NONE);
    let upsertions = vec![
        scram_upsertion("alice", Mechanism::Sha256, "alice-secret", 8192),
        scram_upsertion("bob", Mechanism::Sha256, "b", 1),
    ];
    let deletions = vec![ScramCredentialDeletion { name: "nobody".into(), mechanism: 1 }];
    let altered = client.call(0, &AlterUserScramCredentialsRequest { deletions, upsertions }).expect("a response");
    let results: Vec<_> = altered.results.iter().map(|result| (&*result.user, result.error_code)).collect();
    let expected = [
        ("alice", ErrorCode::NONE),
        ("bob", ErrorCode::UNACCEPTABLE_CREDENTIAL),
        ("nobody", ErrorCode::RESOURCE_NOT_FOUND),
    ];
    assert_eq!(results, expected);

    let users = Some(["alice", "bob"].map(|name| UserName { name: name.into() }).into());
    let described = client.call(0, &DescribeUserScramCredentialsRequest { users }).expect("a response").results;
    let infos = &described[0].credential_infos;
    assert_eq!((infos.len(), infos[0].mechanism, infos[0].iterations), (1, 1, 8192));
    assert_eq!(described[1].error_code, ErrorCode::RESOURCE_NOT_FOUND);
    let all = client.call(0, &DescribeUserScramCredentialsRequest { users: None }).expect("a response").results;
    assert_eq!(all.iter().map(|result| &*result.user).collect::<Vec<_>>(), ["admin", "alice"]);

    assert_eq!(
        secured_broker.connect().authenticate_scram(Mechanism::Sha256, "alice", "alice-secret").error_code,
        ErrorCode::NONE
    );
    assert_eq!(secured_broker.connect().authenticate_plain("alice", "alice-secret").error_code, ErrorCode::NONE);
    let sha_512 = secured_broker.connect().authenticate_scram(Mechanism::Sha512, "alice", "alice-secret");
    assert_eq!(sha_512.error_code, ErrorCode::SASL_AUTHENTICATION_FAILED, "she has no password for it");
    let deletions = vec![ScramCredentialDeletion { name: "alice".into(), mechanism: 1 }];
    let delete_alice = AlterUserScramCredentialsRequest { deletions, upsertions: Vec::new() };
    assert_eq!(client.call(0, &delete_alice).expect("a response").results[0].error_code, ErrorCode::NONE);
    assert!(secured_broker.connect().authenticate_plain("alice", "alice-secret").error_code.is_err());
}

#[test]
fn wrong_password_and_unknown_user_get_the_same_error_and_no_retry() {
    if skip_unless_leat("wrong_password_and_unknown_user_get_the_same_error_and_no_retry") {
        return;
    }
    let secured_broker = SecuredBroker::start("SASL_PLAINTEXT", &[ALL_MECHANISMS]);
    let connect = || Client::plain(secured_broker.broker.address());
    for (user, password) in [("admin", "wrong"), ("nobody", "admin-secret"), ("nobody", "wrong")] {
        let mut client = connect();
        let rejected = client.authenticate_scram(Mechanism::Sha256, user, password);
        let message =
            "Authentication failed during authentication due to invalid credentials with SASL mechanism SCRAM-SHA-256";
        assert_eq!(rejected.error_code, ErrorCode::SASL_AUTHENTICATION_FAILED);
        assert_eq!(rejected.error_message.as_deref(), Some(message));
        assert!(client.call(1, &SaslHandshakeRequest { mechanism: "PLAIN".into() }).is_none());
        let mut client = connect();
        let rejected = client.authenticate_plain(user, password);
        assert_eq!(rejected.error_code, ErrorCode::SASL_AUTHENTICATION_FAILED);
        assert!(!is_served(&mut client));
    }
}

#[test]
fn only_api_versions_and_sasl_are_served_before_authentication() {
    if skip_unless_leat("only_api_versions_and_sasl_are_served_before_authentication") {
        return;
    }
    let secured_broker = SecuredBroker::start("SASL_PLAINTEXT", &[]);
    let connect = || Client::plain(secured_broker.broker.address());
    let versions = ApiVersionsRequest {
        client_software_name: "t".into(),
        client_software_version: "1".into(),
        ..Default::default()
    };
    let mut client = connect();
    assert!(client.call(3, &versions).is_some());
    assert!(!is_served(&mut client));
    let mut client = connect();
    assert_eq!(client.authenticate(b"\0admin\0admin-secret").error_code, ErrorCode::ILLEGAL_SASL_STATE);

    let mut client = connect();
    let rejected = client.handshake("PLAIN");
    assert_eq!(rejected.error_code, ErrorCode::UNSUPPORTED_SASL_MECHANISM);
    assert_eq!(rejected.mechanisms.iter().map(|name| &**name).collect::<Vec<_>>(), ["SCRAM-SHA-256", "SCRAM-SHA-512"]);

    let mut client = connect();
    client.handshake("SCRAM-SHA-256");
    assert!(!is_served(&mut client), "authentication is incomplete");
}

#[test]
fn memory_is_limited_before_authentication() {
    if skip_unless_leat("memory_is_limited_before_authentication") {
        return;
    }
    let secured_broker = SecuredBroker::start("SASL_PLAINTEXT", &[]);
    let mut client = Client::plain(secured_broker.broker.address());
    assert!(client.exchange(&(65_537_i32).to_be_bytes()).is_none(), "an announced frame of more than 64 KiB");
    let many = frame(0, 1, &SaslHandshakeRequest { mechanism: "x".into() }).repeat(1000);
    let mut client = Client::plain(secured_broker.broker.address());
    assert!(client.exchange(&many).is_none(), "many requests at once");
}

/// Sarama and older clients send SASL messages without request headers.
#[test]
fn sasl_without_request_headers_works() {
    if skip_unless_leat("sasl_without_request_headers_works") {
        return;
    }
    let secured_broker = SecuredBroker::start("SASL_PLAINTEXT", &[ALL_MECHANISMS]);
    let exchange_without_header = |client: &mut Client, message: &[u8]| {
        let size = u32::try_from(message.len()).expect("a size").to_be_bytes();
        client.exchange(&[&size, message].concat())
    };
    let mut client = Client::plain(secured_broker.broker.address());
    assert!(client.call(0, &SaslHandshakeRequest { mechanism: "PLAIN".into() }).is_some());
    assert_eq!(exchange_without_header(&mut client, b"\0admin\0admin-secret"), Some(Bytes::new()));
    assert!(is_served(&mut client));

    let mut client = Client::plain(secured_broker.broker.address());
    assert!(client.call(0, &SaslHandshakeRequest { mechanism: "SCRAM-SHA-256".into() }).is_some());
    let mut scram_client = scram::Client::new(Mechanism::Sha256, "admin", "admin-secret", scram::nonce([1; 24]));
    let challenge = exchange_without_header(&mut client, &scram_client.first()).expect("a SCRAM challenge");
    let server_final = exchange_without_header(&mut client, &scram_client.respond(&challenge).expect("a response"))
        .expect("the last message");
    scram_client.finish(&server_final).expect("a broker that knows the password");
    assert!(is_served(&mut client));

    let mut client = Client::plain(secured_broker.broker.address());
    assert!(client.call(0, &SaslHandshakeRequest { mechanism: "PLAIN".into() }).is_some());
    assert_eq!(exchange_without_header(&mut client, b"\0admin\0wrong"), None);
}

#[test]
fn session_expires_unless_the_same_user_reauthenticates() {
    if skip_unless_leat("session_expires_unless_the_same_user_reauthenticates") {
        return;
    }
    let secured_broker = SecuredBroker::start("SASL_SSL", &[ALL_MECHANISMS, ("connections.max.reauth.ms", "3600000")]);
    let mut client = admin(&secured_broker);
    let upsertions = vec![scram_upsertion("alice", Mechanism::Sha512, "alice-secret", 4096)];
    client.call(0, &AlterUserScramCredentialsRequest { deletions: Vec::new(), upsertions }).expect("a response");
    let again = client.authenticate_scram(Mechanism::Sha512, "admin", "admin-secret");
    assert_eq!((again.error_code, again.session_lifetime_ms), (ErrorCode::NONE, 3_600_000));
    assert!(is_served(&mut client));

    let other = client.authenticate_scram(Mechanism::Sha512, "alice", "alice-secret");
    assert_eq!(other.error_code, ErrorCode::SASL_AUTHENTICATION_FAILED);
    assert!(other.error_message.expect("a reason").contains("from User:admin to User:alice"));
    assert!(!is_served(&mut client));
    let mut client = admin(&secured_broker);
    let other = client.authenticate_plain("admin", "admin-secret");
    assert!(other.error_message.expect("a reason").contains("Cannot change SASL mechanisms"));

    let secured_broker = SecuredBroker::start("SASL_SSL", &[("connections.max.reauth.ms", "1")]);
    let mut client = admin(&secured_broker);
    thread::sleep(Duration::from_millis(5));
    assert!(!is_served(&mut client), "the session has expired");
}

/// CVE-2024-56128: a proof is valid only for the exchange that it was computed for.
#[test]
fn cve_2024_56128_replayed_proof_is_rejected() {
    if skip_unless_leat("cve_2024_56128_replayed_proof_is_rejected") {
        return;
    }
    let secured_broker = SecuredBroker::start("SASL_PLAINTEXT", &[]);
    let start_exchange = || {
        let mut client = Client::plain(secured_broker.broker.address());
        client.handshake("SCRAM-SHA-256");
        let scram_client = scram::Client::new(Mechanism::Sha256, "admin", "admin-secret", scram::nonce([5; 24]));
        let challenge = client.authenticate(&scram_client.first()).auth_bytes;
        (client, scram_client, challenge)
    };
    let (mut client, mut scram_client, challenge) = start_exchange();
    let recorded = scram_client.respond(&challenge).expect("a response");
    assert_eq!(client.authenticate(&recorded).error_code, ErrorCode::NONE);
    let (mut client, ..) = start_exchange();
    assert_eq!(client.authenticate(&recorded).error_code, ErrorCode::SASL_AUTHENTICATION_FAILED);
}

/// CVE-2021-38153: `==` stops at the first differing byte, so its timing leaks how many bytes
/// matched.
#[test]
fn cve_2021_38153_nothing_compares_secrets_by_equality() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let directories = [
        "protocol/security/src",
        "broker/protocols/kafka/src/sasl",
        "broker/node/src/peers",
        "broker/admin/authorizer/src",
    ];
    let files = directories.iter().flat_map(|directory| crate::architecture::sources(&root.join(directory)));
    let secrets = ["password", "secret", "proof", "stored_key", "server_key", "signature", "hmac", "digest"];
    let mut constant_time_comparisons = 0;
    for path in files.filter(|path| !path.ends_with("tests.rs")) {
        let text = fs::read_to_string(&path).expect("a source");
        let code = text.split("#[cfg(test)]").next().expect("a part");
        constant_time_comparisons += code.matches("ct_eq(").count() + code.matches("verify_slice(").count();
        for line in code.lines().filter(|line| line.contains("==") || line.contains("!=")) {
            let operands = line.split(|char: char| !char.is_alphanumeric() && char != '_' && char != '.');
            let is_secret = |side: &str| secrets.iter().any(|secret| side.ends_with(secret));
            assert!(!operands.into_iter().any(is_secret), "{}: {line}", path.display());
        }
    }
    assert!(constant_time_comparisons >= 5, "only {constant_time_comparisons} comparisons in constant time");
}

/// CVE-2017-12610: a client that authenticates as one user cannot act as another.
#[test]
fn cve_2017_12610_user_cannot_impersonate_another() {
    if skip_unless_leat("cve_2017_12610_user_cannot_impersonate_another") {
        return;
    }
    let secured_broker = SecuredBroker::start("SASL_PLAINTEXT", &[ALL_MECHANISMS]);
    let mut client = Client::plain(secured_broker.broker.address());
    client.handshake("PLAIN");
    assert!(client.authenticate(b"other\0admin\0admin-secret").error_code.is_err());
    let mut client = Client::plain(secured_broker.broker.address());
    client.handshake("SCRAM-SHA-256");
    assert!(client.authenticate(b"n,a=other,n=admin,r=x").error_code.is_err());
}

#[test]
fn listener_without_sasl_rejects_sasl_requests() {
    if skip_unless_leat("listener_without_sasl_rejects_sasl_requests") {
        return;
    }
    let secured_broker = SecuredBroker::start("SSL", &[]);
    let mut client = secured_broker.connect();
    assert_eq!(client.handshake("PLAIN").error_code, ErrorCode::ILLEGAL_SASL_STATE);
    let request = SaslAuthenticateRequest { auth_bytes: Bytes::new() };
    assert_eq!(client.call(1, &request).expect("a response").error_code, ErrorCode::ILLEGAL_SASL_STATE);
}
