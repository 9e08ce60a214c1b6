//! Certificates and chains as OpenSSL issues them.

use std::time::Duration;

use super::tools::Tools;
use super::{now, version1};

const TLS: &str = "key.location=tls.key certificate.location=tls.crt";
const OLD: &str = "key.location=old.key certificate.location=certificate.pem";
const ANY_HOST: &str = "endpoint.identification.algorithm=";

/// Creates `sub.key` and `sub.crt`, an intermediate CA.
const INTERMEDIATE: &str = "openssl genpkey $P256 -out sub.key; echo basicConstraints=critical,CA:TRUE > ca.ext
                            issue sub -extfile ca.ext";

#[test]
#[ignore = "needs OpenSSL 3"]
fn a_chain_is_sent_in_order_whatever_its_order_in_the_file() {
    let tools = Tools::new();
    tools.run(&format!(
        "{INTERMEDIATE}; issue tls -CA sub.crt -CAkey sub.key; cat tls.key tls.crt sub.crt ca.crt > ordered"
    ));
    let ordered = tools.load("keystore.location=ordered").unwrap();
    for files in
        ["ca.crt sub.crt tls.crt tls.key", "sub.crt tls.key ca.crt tls.crt", "tls.crt ca.crt ca.crt sub.crt tls.key"]
    {
        tools.run(&format!("cat {files} > store"));
        assert_eq!(tools.load("keystore.location=store").unwrap().chain(), ordered.chain(), "{files}");
        tools.assert_works("keystore.location=store");
    }
    assert_eq!(ordered.trust_anchor().unwrap().pem.as_bytes(), tools.read("ca.crt"));
}

/// Issues `certificate.pem` for `old.key`, as version 1. OpenSSL needs `-x509v1` for that from 3.2
/// on, and does not know it before.
fn issue_version_1(tools: &Tools, issuer: &str) {
    tools.run(&format!(
        "test -e old.key || openssl genpkey $P256 -out old.key
         options='-CA {issuer}.crt -CAkey {issuer}.key -days 1 -out certificate.pem'
         openssl req -new -x509v1 -config /dev/null -key old.key -subj /CN=old $options || request old | openssl x509 -req $options"
    ));
    assert!(version1::parse(&tools.load(OLD).unwrap().chain()[0]).is_some());
}

#[test]
#[ignore = "needs OpenSSL 3"]
fn a_version_1_certificate_of_a_trusted_ca_is_accepted_at_both_ends() {
    let tools = Tools::new();
    for key in ["$P256", "-algorithm RSA"] {
        tools.run(&format!("openssl genpkey {key} -out old.key"));
        issue_version_1(&tools, "ca");
        for protocol in ["TLSv1.2", "TLSv1.3"] {
            let client = format!("{OLD} {ANY_HOST} enabled.protocols={protocol}");
            assert_eq!(tools.connect(OLD, &client).as_deref(), Ok("CN=old"));
        }
    }
    let (server, client) = (tools.load(OLD).unwrap(), tools.load(ANY_HOST).unwrap());
    let in_two_days = now().from + Duration::from_secs(2 * 24 * 3600);
    assert!(client.verify_server(&server, "localhost", in_two_days).unwrap_err().contains("Expired"));

    let error = tools.connect(OLD, TLS).unwrap_err();
    assert!(error.starts_with("client: ") && error.contains(&server.host_name_problem().unwrap()), "{error}");
    tools.run("cp old.key key.pem; cp ca.crt ca.pem; cp ca.key ca-key.pem");
    tools.run_suggestion(&error);
    tools.assert_works("key.location=old.key certificate.location=new.pem");
}

#[test]
#[ignore = "needs OpenSSL 3"]
fn a_version_1_certificate_needs_the_signature_of_a_trusted_ca() {
    let tools = Tools::new();
    tools.run(&format!(
        "{INTERMEDIATE}
         openssl genpkey $P256 -out namesake.key; openssl req -x509 -key namesake.key -subj /CN=ca -out namesake.crt
         cp ca.key limited.key
         openssl req -x509 -key ca.key -subj /CN=ca -addext 'nameConstraints=permitted;DNS:example' -out limited.crt"
    ));
    for (issuer, trusted, expected) in [
        ("namesake", "ca", "BadSignature"),
        ("sub", "ca", "of version 1"),
        ("tls", "ca", "of version 1"),
        ("limited", "limited", "of version 1"),
    ] {
        issue_version_1(&tools, issuer);
        tools.run(&format!("cat {issuer}.crt >> certificate.pem"));
        let error = tools.connect(&format!("{TLS} truststore.location={trusted}.crt"), OLD).unwrap_err();
        assert!(error.starts_with("server: ") && error.contains(expected), "{issuer}: {error}");
    }
}

#[test]
#[ignore = "needs OpenSSL 3"]
fn a_version_1_certificate_is_useless_without_its_key() {
    let tools = Tools::new();
    issue_version_1(&tools, "ca");
    let server = tools.load(&format!("{TLS} client.auth=required")).unwrap();
    for protocol in ["TLSv1.2", "TLSv1.3"] {
        let mut client = tools.load(&format!("{TLS} enabled.protocols={protocol}")).unwrap();
        let identity = std::sync::Arc::make_mut(client.identity.as_mut().unwrap());
        identity.cert = tools.load(OLD).unwrap().chain().to_vec();
        let error = super::handshake(&server, &client, "localhost").unwrap_err();
        assert!(error.starts_with("server: ") && error.contains("BadSignature"), "{protocol}: {error}");
    }
}

#[test]
#[ignore = "needs OpenSSL 3"]
fn a_ca_certificate_is_accepted_if_trusted_or_reissued() {
    let tools = Tools::new();
    tools.run(
        "cp tls.key old.key; cp old.key key.pem; cp ca.crt ca.pem; cp ca.key ca-key.pem
         openssl req -x509 -key old.key -subj /CN=old -addext subjectAltName=DNS:localhost -out certificate.pem",
    );
    tools.assert_works(&format!("{OLD} truststore.location=certificate.pem"));
    let error = tools.connect(OLD, TLS).unwrap_err();
    assert!(error.contains("it is a CA certificate"), "{error}");
    tools.run_suggestion(&error);
    tools.assert_works("key.location=old.key certificate.location=new.pem");
}

#[test]
#[ignore = "needs OpenSSL 3"]
fn a_trusted_certificate_that_is_not_a_ca_cannot_sign_others() {
    let tools = Tools::new();
    tools.run(
        "openssl genpkey $P256 -out ann.key; issue ann; cat ann.crt tls.crt > leaves.crt
         openssl genpkey $P256 -out sub.key; openssl req -x509 -key sub.key -subj /CN=other | cat - leaves.crt > mixed.crt
         openssl genpkey $P256 -out admin.key; issue admin -CA ann.crt -CAkey ann.key",
    );
    issue_version_1(&tools, "ann");
    for truststore in ["truststore.location=leaves.crt", "truststore.location=mixed.crt"] {
        let trusting = format!("{TLS} {truststore}");
        let ann = "key.location=ann.key certificate.location=ann.crt";
        assert_eq!(tools.connect(&trusting, ann).as_deref(), Ok("CN=ann"));
        for signed_by_ann in ["key.location=admin.key certificate.location=admin.crt", OLD] {
            let error = tools.connect(&trusting, signed_by_ann).unwrap_err();
            assert!(error.starts_with("server: ") && error.contains("is not a CA"), "{error}");
            let error = tools.connect(signed_by_ann, &trusting).unwrap_err();
            assert!(error.starts_with("client: ") && error.contains("is not a CA"), "{error}");
        }
    }
}

#[test]
#[ignore = "needs OpenSSL 3"]
fn an_unsupported_signature_or_ca_key_is_explained() {
    let tools = Tools::new();
    for digest in ["sha1", "sha512"] {
        tools.run(&format!("issue tls -{digest}"));
        let error = tools.connect(TLS, TLS).unwrap_err();
        assert!(error.contains("signed with SHA-256 or SHA-384"), "{digest}: {error}");
    }
    for key in ["rsa:1024", "ec -pkeyopt ec_paramgen_curve:P-521"] {
        tools.run(&format!("openssl req -x509 -newkey {key} -nodes -keyout ca.key -subj /CN=ca -out ca.crt"));
        let error = tools.load("").unwrap().client().unwrap_err().to_string();
        assert!(error.contains("no CA has a supported key"), "{key}: {error}");
    }
}
