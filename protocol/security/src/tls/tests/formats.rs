//! Key stores as OpenSSL and `keytool` write them: each works, or its error has a command that
//! yields one that does.

use super::tools::{PASSWORD, Tools};
use crate::store::{self, Password};
use crate::tls::identity;

const SEPARATE: &str = "key.location=tls.key certificate.location=tls.crt";
const LEGACY: &str = "-provider legacy -provider default";

#[test]
#[ignore = "needs OpenSSL 3"]
fn every_supported_key_works_in_every_encoding() {
    let tools = Tools::new();
    let keys = ["RSA", "EC -pkeyopt ec_paramgen_curve:P-256", "EC -pkeyopt ec_paramgen_curve:P-384", "ED25519"];
    for key in keys {
        tools.run(&format!(
            "openssl genpkey -algorithm {key} -out tls.key; issue tls
             openssl pkey -in tls.key -outform DER -out traditional.der
             openssl pkcs8 -topk8 -nocrypt -in tls.key -outform DER -out pkcs8.der
             openssl pkey -in tls.key -traditional -out traditional.pem || cp tls.key traditional.pem"
        ));
        for file in ["tls.key", "traditional.der", "pkcs8.der", "traditional.pem"] {
            tools.assert_works(&format!("key.location={file} certificate.location=tls.crt"));
        }
    }
    // With a block of parameters first, and without the public key.
    tools.run(
        "openssl ecparam -genkey -name prime256v1 -out tls.key; issue tls
         openssl ec -in tls.key -no_public -out private.pem",
    );
    tools.assert_works(SEPARATE);
    tools.assert_works("key.location=private.pem certificate.location=tls.crt");
}

#[test]
#[ignore = "needs OpenSSL 3"]
fn an_unsupported_key_is_named_with_the_command_for_a_new_one() {
    let tools = Tools::new();
    let mut error = String::new();
    for (key, name) in [
        ("RSA -pkeyopt rsa_keygen_bits:1024", "RSA key of 1024 bits"),
        ("EC -pkeyopt ec_paramgen_curve:P-521", "P-521"),
        ("EC -pkeyopt ec_paramgen_curve:secp256k1", "this curve"),
        ("EC -pkeyopt ec_paramgen_curve:P-256 -pkeyopt ec_param_enc:explicit", "explicit parameters"),
        ("ED448", "this type of key"),
    ] {
        tools.run(&format!("openssl genpkey -algorithm {key} -out tls.key; issue tls"));
        error = tools.error(SEPARATE);
        assert!(error.contains(name) && error.contains("P-256 or P-384"), "{error}");
    }
    tools.run_suggestion(&error);
    tools.run("openssl x509 -req -in new.csr -CA ca.crt -CAkey ca.key -extfile host.ext -out new.crt");
    tools.assert_works("key.location=new.key certificate.location=new.crt");
}

#[test]
#[ignore = "needs OpenSSL 3"]
fn an_encrypted_key_works_with_its_password_only() {
    let tools = Tools::new();
    for scheme in [
        "",
        "-outform DER",
        "-v2 des3",
        "-v2 aes128 -v2prf hmacWithSHA1",
        "-v2 aes192 -v2prf hmacWithSHA512",
        "-scrypt -scrypt_N 16",
        "-v1 PBE-SHA1-3DES",
        "-v1 PBE-SHA1-2DES",
        "-v1 PBE-SHA1-RC2-128",
        "-v1 PBE-SHA1-RC2-40",
    ] {
        tools.run(&format!("openssl pkcs8 -topk8 {LEGACY} {scheme} -in tls.key -passout $P -out encrypted"));
        let settings = "key.location=encrypted certificate.location=tls.crt";
        tools.assert_works(&format!("{settings} key.password={PASSWORD}"));
        let (missing, wrong) = (tools.error(settings), tools.error(&format!("{settings} key.password=other")));
        assert!(missing.contains("set ssl.key.password"), "{scheme}: {missing}");
        assert!(wrong.contains("the password is wrong (ssl.key.password)"), "{scheme}: {wrong}");
    }
}

#[test]
#[ignore = "needs OpenSSL 3"]
fn a_key_with_other_encryption_is_converted_by_the_suggested_command() {
    let tools = Tools::new();
    for command in [
        "pkey -traditional -aes256",
        "pkey -traditional -des3",
        "pkcs8 -topk8 -v2 camellia256",
        "pkcs8 -topk8 -v2 aria128",
        "pkcs8 -topk8 -v2 des-cbc",
        "pkcs8 -topk8 -v2 rc2",
        "pkcs8 -topk8 -v2 aes256 -v2prf hmacWithSHA512-256",
        "pkcs8 -topk8 -v1 PBE-MD5-DES",
        "pkcs8 -topk8 -v1 PBE-SHA1-RC4-128",
        "pkcs8 -topk8 -v1 PBE-MD5-DES -outform DER",
    ] {
        tools.run(&format!("rm -f *.new.pem; openssl {command} {LEGACY} -in tls.key -passout $P -out \"it's\""));
        let rest = format!("certificate.location=tls.crt key.password={PASSWORD}");
        tools.run_suggestion(&tools.error(&format!("key.location=it's {rest}")));
        tools.assert_works(&format!("key.location=it's.new.pem {rest}"));
    }
    // The certificates in the key's file are carried over, and the key stays encrypted.
    tools.run("openssl pkey -traditional -aes256 -in tls.key -passout $P | cat tls.crt - > both");
    tools.run_suggestion(&tools.error("keystore.location=both"));
    tools.assert_works(&format!("keystore.location=both.new.pem key.password={PASSWORD}"));
    assert!(tools.error("keystore.location=both.new.pem").contains("protected by a password"));
}

#[test]
#[ignore = "needs OpenSSL 3"]
fn pkcs12_files_of_openssl_work_or_are_converted() {
    let tools = Tools::new();
    let export = |options: &str| {
        tools.run(&format!(
            "openssl pkcs12 -export -inkey tls.key -in tls.crt -certfile ca.crt -passout $P -out store {options}"
        ));
    };
    let settings = format!("keystore.location=store keystore.password={PASSWORD}");
    for options in
        ["", "-legacy", "-legacy -descert", "-macalg sha512", "-nomac", "-nomaciter", "-keypbe NONE -certpbe NONE"]
    {
        export(options);
        tools.assert_works(&format!("{settings} truststore.location=store truststore.password={PASSWORD}"));
        let (missing, wrong) = ("keystore.location=store", "keystore.location=store keystore.password=other");
        // Without a MAC, OpenSSL encrypts only the key.
        let key = if matches!(options, "-nomac") { "ssl.key.password" } else { "ssl.keystore.password" };
        assert!(tools.error(missing).contains(&format!("set {key}")), "{options}");
        assert!(tools.error(wrong).contains("the password is wrong (ssl.keystore.password)"), "{options}");
    }
    for password in ["", "pêche🍑"] {
        export(&format!("-legacy -passout pass:{password}"));
        tools.assert_works(&format!("keystore.location=store keystore.password={password}"));
    }
    for options in ["-legacy -certpbe PBE-SHA1-RC4-128", "-keypbe camellia-128-cbc", "-macalg md5"] {
        export(options);
        tools.run_suggestion(&tools.error(&settings));
        tools.assert_works(&format!("keystore.location=store.new.pem keystore.password={PASSWORD}"));
    }
}

#[test]
#[ignore = "needs OpenSSL 3 and keytool"]
fn stores_of_keytool_work_or_are_converted() {
    let tools = Tools::new();
    tools.run(&format!(
        "generate() {{ keytool -genkeypair -keyalg EC -dname CN=java -ext san=dns:localhost -storepass {PASSWORD} \"$@\"; }}
         generate -keystore ec.p12 -storetype pkcs12
         generate -keystore ec.jks -storetype jks -keypass another
         generate -keystore ec.jceks -storetype jceks -keypass {PASSWORD}
         keytool -importcert -noprompt -file ca.crt -keystore ca.jks -storetype jks -storepass {PASSWORD}"
    ));
    let self_signed = |file: &str| {
        format!(
            "keystore.location={file} keystore.password={PASSWORD} truststore.location={file} truststore.password={PASSWORD}"
        )
    };
    tools.assert_works(&self_signed("ec.p12"));
    tools.assert_works(&format!("{} key.password=another keystore.type=jks", self_signed("ec.jks")));
    assert!(tools.error(&self_signed("ec.jks")).contains("set ssl.key.password"));
    // As in Java, a JKS truststore needs no password, but a wrong one is an error.
    let trusting = format!("{SEPARATE} truststore.location=ca.jks");
    tools.assert_works(&trusting);
    assert!(tools.error(&format!("{trusting} truststore.password=other")).contains("(ssl.truststore.password)"));
    tools.run_suggestion(&tools.error(&self_signed("ec.jceks")));
    tools.assert_works(&self_signed("ec.jceks.new.p12"));
    assert_corruption_never_panics(&tools.read("ec.jks"), "another");
}

#[test]
#[ignore = "needs OpenSSL 3 and keytool"]
fn a_jks_truststore_does_not_trust_the_issuers_of_its_key() {
    let tools = Tools::new();
    tools.run(&format!(
        "openssl pkcs12 -export -inkey tls.key -in tls.crt -certfile ca.crt -passout $P -out store.p12
         keytool -importkeystore -srckeystore store.p12 -srcstorepass {PASSWORD} \\
             -destkeystore store.jks -deststoretype jks -deststorepass {PASSWORD}
         openssl genpkey $P256 -out ann.key; issue ann"
    ));
    let both = format!("keystore.location=store.jks keystore.password={PASSWORD} truststore.location=store.jks");
    assert_eq!(tools.load(&both).unwrap().chain().len(), 2);
    tools.assert_works(&both);
    let error = tools.connect(&both, "key.location=ann.key certificate.location=ann.crt").unwrap_err();
    assert!(error.starts_with("server: ") && error.contains("UnknownIssuer"), "{error}");
}

#[test]
#[ignore = "needs OpenSSL 3"]
fn certificates_work_in_every_encoding_or_are_converted() {
    let tools = Tools::new();
    tools.run(
        r"for name in tls ca; do
              openssl x509 -in $name.crt -outform DER -out $name.der
              openssl x509 -in $name.crt -text -addtrust serverAuth -out $name.trusted
              { printf '\357\273\277caf\351\n'; awk '{ print $0 cr }' cr='\r' $name.crt; } > $name.windows
              openssl crl2pkcs7 -nocrl -certfile $name.crt -out $name.p7b
              openssl crl2pkcs7 -nocrl -certfile $name.crt -outform DER -out $name.p7c
          done
          awk '{ print $0 cr }' cr='\r' tls.key > windows.key",
    );
    let settings = |suffix: &str| {
        format!("key.location=windows.key certificate.location=tls.{suffix} truststore.location=ca.{suffix}")
    };
    for suffix in ["der", "trusted", "windows"] {
        tools.assert_works(&settings(suffix));
    }
    for suffix in ["p7b", "p7c"] {
        tools.run_suggestion(&tools.error(&settings(suffix)));
        tools.run_suggestion(&tools.error(&format!("truststore.location=ca.{suffix}")));
        tools.assert_works(&settings(&format!("{suffix}.new.pem")));
    }
}

#[test]
#[ignore = "needs OpenSSL 3"]
fn a_wrong_file_is_named_with_the_remedy() {
    let tools = Tools::new();
    tools.run("touch empty; openssl genpkey -algorithm ED25519 -out ed.key");
    for (settings, expected) in [
        ("key.location=ca.key certificate.location=tls.crt", "ca.key: the key belongs to another certificate"),
        ("key.location=ed.key certificate.location=tls.crt", "ed.key: the key belongs to another certificate"),
        ("key.location=tls.crt certificate.location=tls.key", "tls.crt: it has no key"),
        ("key.location=tls.key certificate.location=tls.key", "tls.key: it has no certificate"),
        ("keystore.location=tls.key", "set ssl.certificate.location"),
        ("certificate.location=tls.crt", "set ssl.key.location"),
        ("keystore.location=tls.key key.location=tls.key", "set only one"),
        ("keystore.location=.", "it is a directory"),
        ("keystore.location=empty", "in none of the formats"),
        ("keystore.type=P12", "none of PEM, PKCS12"),
    ] {
        let error = tools.error(settings);
        assert!(error.contains(expected), "{settings}: {error}");
    }
}

#[test]
#[ignore = "needs OpenSSL 3"]
fn corrupt_files_never_panic() {
    let tools = Tools::new();
    tools.run(
        "openssl pkcs12 -export -legacy -inkey tls.key -in tls.crt -passout $P -noiter -nomac -certpbe NONE -out store
         openssl pkcs8 -topk8 -in tls.key -passout $P -iter 1 -outform DER -out pbkdf2
         openssl pkcs8 -topk8 -in tls.key -passout $P -scrypt -scrypt_N 2 -scrypt_r 1 -outform DER -out scrypt",
    );
    for file in ["store", "pbkdf2", "scrypt"] {
        assert_corruption_never_panics(&tools.read(file), PASSWORD);
    }
}

/// Reads each prefix of a file with a key, and the file with each byte zeroed or flipped.
fn assert_corruption_never_panics(file: &[u8], password: &str) {
    let has_key = |file: &[u8]| {
        let store = store::read(file, Password { key: "", value: None }).ok()?;
        let key = store.key?.decrypt(Password { key: "", value: Some(password) }).ok()?;
        drop(identity::pair(&key, &store.certificates));
        Some(())
    };
    assert!(has_key(file).is_some());
    for at in 0..file.len() {
        assert!(has_key(&file[..at]).is_none(), "truncated to {at} bytes");
        for byte in [0, !file[at]] {
            has_key(&[&file[..at], &[byte], &file[at + 1..]].concat());
        }
    }
}
