//! Responses that MinIO does not give, the other providers' requests, and TLS.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver};
use std::time::Duration;

use leat_object_store::{Store, StoreConfig};
use leat_tests::object_store::OPTIONS;
use rustls::pki_types::PrivateKeyDer;
use rustls::{ServerConfig, ServerConnection, StreamOwned};

const OBJECT_HEADERS: &str = "ETag: \"1\"\r\nLast-Modified: Sun, 06 Nov 1994 08:49:37 GMT\r\n";

fn response(status: &str, headers: &str, body: &str) -> String {
    format!("HTTP/1.1 {status}\r\nConnection: close\r\nContent-Length: {}\r\n{headers}\r\n{body}", body.len())
}

/// Serves the same response to every request, but has no marker. Returns the endpoint and the
/// requests' heads.
fn serve(response: String, tls: Option<Arc<ServerConfig>>) -> (String, Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = format!("http{}://{}", if tls.is_some() { "s" } else { "" }, listener.local_addr().unwrap());
    let (sender, heads) = mpsc::channel();
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let head = match &tls {
                Some(tls) => respond(StreamOwned::new(ServerConnection::new(tls.clone()).unwrap(), stream), &response),
                None => respond(stream, &response),
            };
            let _ = sender.send(head);
        }
    });
    (endpoint, heads)
}

fn respond(stream: impl Read + Write, response: &str) -> String {
    let (mut reader, mut head) = (BufReader::new(stream), String::new());
    while reader.read_line(&mut head).is_ok_and(|length| length > 2) {}
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    let _ = reader.read_exact(&mut vec![0; length.unwrap_or(0)]);
    let not_found =
        head.contains(".marker ").then(|| self::response("404 Not Found", "", "<Error><Code>NoSuchKey</Code></Error>"));
    let _ = reader.get_mut().write_all(not_found.as_deref().unwrap_or(response).as_bytes());
    head
}

fn open(url: &str, endpoint: &str, options: &str) -> leat_object_store::Result<Store> {
    Store::open(&StoreConfig::new(url, Some(endpoint), None)?.with_options(options)?)
}

fn s3_responding(response: String) -> Store {
    open("s3://b", &serve(response, None).0, OPTIONS).unwrap()
}

#[tokio::test]
async fn gcs_and_azure_requests_reach_the_endpoint_with_their_credentials() {
    let (endpoint, heads) = serve(response("200 OK", OBJECT_HEADERS, "data"), None);
    for (url, options, credential) in [
        ("gs://b/p", "google_bearer_token=dummytoken", "Bearer dummytoken"),
        ("az://b/p", "azure_storage_account_name=a,azure_storage_sas_token=sv=1&sig=dummytoken", "sig=dummytoken"),
    ] {
        assert_eq!(open(url, &endpoint, options).unwrap().get("x").await.unwrap(), "data");
        let head = heads.recv().unwrap();
        assert!(head.starts_with("GET /b/p") && head.contains(credential), "{head}");
    }
}

#[tokio::test]
async fn requests_share_the_timeout_of_a_credential_service() {
    const REQUESTS: usize = 48;
    let service = TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = format!("http://{}", service.local_addr().unwrap());
    let options = format!("azure_storage_account_name=a,azure_msi_endpoint={endpoint}/token");
    let config = StoreConfig::new("az://b", Some(&endpoint), None).unwrap().with_options(&options).unwrap();
    let store = Store::open(&config.with_timeout(Duration::from_millis(300))).unwrap();
    for outcome in futures_util::future::join_all((0..REQUESTS).map(|_| store.get("x"))).await {
        let error = outcome.unwrap_err().to_string();
        assert!(error.contains("did not respond"), "{error}");
    }
    service.set_nonblocking(true).unwrap();
    let connections = service.incoming().take_while(Result::is_ok).count();
    assert!((1..REQUESTS / 2).contains(&connections), "{connections}");
}

#[tokio::test]
async fn errors_contain_neither_the_query_nor_what_the_server_echoes() {
    let body = "<Error><Code>AuthenticationFailed</Code><Detail>Signature: derived</Detail></Error>";
    let (endpoint, _) = serve(response("403 Forbidden", "", body), None);
    let store = open("az://b", &endpoint, "account_name=a,sas_token=sv=1&sig=dummytoken").unwrap();
    let error = store.get("x").await.unwrap_err().to_string();
    assert!(
        error.contains("AuthenticationFailed") && !error.contains("dummy") && !error.contains("derived"),
        "{error}"
    );

    for options in ["hunter2=", "proxy_url=hunter2", "ca_file=/no/such/file", "aws_imdsv1_fallback=true"] {
        let error = open("s3://b", &endpoint, &format!("{OPTIONS},{options}")).unwrap_err().to_string();
        assert!(error.contains("option") && !error.contains("hunter2"), "{error}");
    }
}

#[tokio::test]
async fn wrong_responses_are_errors() {
    let ignores_range = s3_responding(response("200 OK", OBJECT_HEADERS, "data"));
    let short_range = s3_responding(response("206 Partial Content", "Content-Range: bytes 1-2/4\r\n", "a"));
    let huge = s3_responding("HTTP/1.1 200 OK\r\nContent-Length: 9000000000000\r\n\r\n".to_owned());
    let moved = s3_responding(response("301 Moved Permanently", "x-amz-bucket-region: eu-north-1\r\n", ""));
    let denial =
        "<DeleteResult><Error><Key>y</Key><Code>AccessDenied</Code><Message>no</Message></Error></DeleteResult>";
    let denies_one_key = s3_responding(response("200 OK", "", denial));
    let claim = crate::claim();
    let (whole, short, huge, moved, denied) = tokio::join!(
        ignores_range.get_range("x", 1..3),
        short_range.get_range("x", 1..3),
        huge.get("x"),
        moved.get("x"),
        denies_one_key.delete(&claim, vec!["x".to_owned(), "y".to_owned()]),
    );
    for (error, reason) in [
        (whole.unwrap_err(), "non-partial"),
        (short.unwrap_err(), "1 of 2 bytes"),
        (huge.unwrap_err(), "exceed the limit"),
        (moved.unwrap_err(), "eu-north-1; check leat.remote.region"),
        (denied.unwrap_err(), "AccessDenied"),
    ] {
        assert!(error.to_string().contains(reason), "{error}");
    }
}

#[tokio::test]
#[expect(deprecated, reason = "only the ring provider is built")]
async fn a_server_is_trusted_only_with_its_certificate_authority() {
    let identity = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let key = PrivateKeyDer::try_from(identity.signing_key.serialize_der()).unwrap();
    let tls = ServerConfig::builder().with_no_client_auth().with_single_cert(vec![identity.cert.der().clone()], key);
    let (endpoint, _) = serve(response("200 OK", OBJECT_HEADERS, "data"), Some(Arc::new(tls.unwrap())));
    let error = open("s3://b", &endpoint, OPTIONS).unwrap().get("x").await.unwrap_err();
    assert!(error.to_string().contains("ca_file"), "{error}");

    let ca_file = tempfile::NamedTempFile::new().unwrap();
    let encoded = base64::Engine::encode(&base64::engine::general_purpose::STANDARD, identity.cert.der());
    std::fs::write(&ca_file, format!("-----BEGIN CERTIFICATE-----\n{encoded}\n-----END CERTIFICATE-----\n")).unwrap();
    let store = open("s3://b", &endpoint, &format!("{OPTIONS},ca_file={}", ca_file.path().display())).unwrap();
    assert_eq!(store.get("x").await.unwrap(), "data");
}
